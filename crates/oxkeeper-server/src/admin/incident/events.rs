//! `events`: the journals of all members, or of one data directory, as one list.

use super::members::Query;
use super::parameters::Parameters;
use super::timeline::{Journals, merge};
use super::{Error, ErrorKind, Notes, Result, Service};
use crate::observability::journal::Event;
use crate::shared::incidents::Caller;
use oxkeeper_export::internal::{EventRow, encode, encode_result};
use oxkeeper_incident::records::RecordFile;
use oxkeeper_incident::time::{Since, time_text};
use serde_json::Value;
use std::path::PathBuf;

impl Service {
    pub(super) fn events(
        &self,
        _: &Caller,
        parameters: &mut Parameters,
        notes: &mut Notes,
    ) -> Result {
        let since = start_time(parameters.since()?)
            .map_err(|error| Error(ErrorKind::Invalid, error.to_string()))?;
        let limit = parameters.number("limit", 100, 1..=100_000)?;
        parameters.finish()?;

        let journals = self.query_all(&Query::Events, (notes, "events"), |_| None);
        Ok(report(&journals, since, limit, notes))
    }
}

/// Why the stored events cannot be listed.
#[derive(Debug, thiserror::Error)]
pub enum StoredEventsError {
    #[error("since: events need a time, such as 2h, not a zxid")]
    SinceZxid,
    #[error("cannot read {path}: {error}")]
    Read {
        path: PathBuf,
        error: std::io::Error,
    },
    #[error(
        "{path} has no events: Oxkeeper has not run on this directory, or has \
         incidentCommands=false"
    )]
    Empty { path: PathBuf },
}

/// The result of `events` from the file of one server, which need not be running.
pub fn stored_events(
    file: &RecordFile,
    server: i64,
    since: Option<Since>,
    limit: usize,
) -> std::result::Result<Value, StoredEventsError> {
    let since = start_time(since)?;
    let path = || file.path().to_owned();
    let events: Vec<Event> = file
        .read(|_| true)
        .map_err(|error| StoredEventsError::Read {
            path: path(),
            error,
        })?;
    if events.is_empty() {
        return Err(StoredEventsError::Empty { path: path() });
    }

    let mut notes = Notes::default();
    notes.add(format!(
        "only server {server} recorded these events; one of its elections may have been a rejoin"
    ));
    let fields = report(
        &Journals::from([(server, events)]),
        since,
        limit,
        &mut notes,
    );
    Ok(notes.attach(fields))
}

fn start_time(since: Option<Since>) -> std::result::Result<Option<i64>, StoredEventsError> {
    match since {
        Some(Since::Zxid(_)) => Err(StoredEventsError::SinceZxid),
        Some(Since::Time(time)) => Ok(Some(time)),
        None => Ok(None),
    }
}

fn report(journals: &Journals, since: Option<i64>, limit: usize, notes: &mut Notes) -> Value {
    for (id, events) in journals {
        let oldest = events.iter().map(|event| event.time_ms).min();
        if let Some(oldest) = oldest.filter(|oldest| since.is_some_and(|since| since < *oldest)) {
            notes.add(format!(
                "the events of server {id} begin at {}",
                time_text(oldest)
            ));
        }
    }

    let mut rows = merge(journals);
    rows.retain(|(_, event)| since.is_none_or(|since| event.end_ms() >= since));
    if rows.len() > limit {
        notes.add(format!(
            "showing the newest {limit} of {} events",
            rows.len()
        ));
    } else if let Some(since) = since.filter(|_| rows.is_empty()) {
        notes.add(format!("no event was recorded since {}", time_text(since)));
    }

    let newest = &rows[rows.len().saturating_sub(limit)..];
    let rows = newest.iter().map(|(server, event)| EventRow {
        time_ms: event.time_ms.into(),
        server: (*server).into(),
        kind: encode(event.kind).as_str().into(),
        duration_ms: event.duration_ms.into(),
        text: event.text.as_str().into(),
    });
    encode_result(rows, ())
}
