//! Sends incident queries to the server, which responds for the whole ensemble, and prints their
//! results.

pub(crate) mod cell;
pub(crate) mod changes;
pub(crate) mod columns;

use crate::arguments::Arguments;
use crate::failure::{EXIT_PARTIAL, Failure, Outcome};
use crate::locate;
use crate::printer::Printer;
use crate::shell::{Shell, parse};
use crate::signals::Signals;
use oxkeeper_client::{Builder, Client, ClientError, OpCode, SessionState, call};
use oxkeeper_export::internal::{
    Field, PendingScan, QueryResult, Rejection, Remarks, ScanProgress, StatusRow, decode,
};
use oxkeeper_export::time::{Since, time_text};
use oxkeeper_proto::extension::command::IncidentQuery;
use serde_json::Value;
use std::time::Duration;
use tokio::time::timeout;

/// The server also cancels a scan that is no longer polled.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(1);

/// By default the server closes such a connection after this time.
const SESSIONLESS_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Query {
    name: &'static str,
    parameters: Vec<(&'static str, String)>,
}

impl Query {
    pub(crate) fn new(name: &'static str) -> Query {
        Query {
            name,
            parameters: Vec::new(),
        }
    }

    pub(crate) fn with(mut self, name: &'static str, value: impl ToString) -> Query {
        self.parameters.push((name, value.to_string()));
        self
    }

    /// Passes on long options under their own names. The server validates them.
    pub(crate) fn with_options(self, arguments: &Arguments, names: &[&'static str]) -> Query {
        let given = names
            .iter()
            .filter_map(|name| Some((*name, arguments.value(&format!("-{name}"))?)));
        given.fold(self, |query, (name, value)| query.with(name, value))
    }

    pub(crate) fn with_path(self, shell: &Shell, word: &str) -> Result<Query, Failure> {
        match shell.client().chroot() {
            "" => Ok(self.with("path", locate::or_here(shell, Some(word))?)),
            // The results, and the commands in them, have full paths.
            chroot => Err(Failure::new(format!(
                "this command needs full paths; connect without the chroot {chroot}"
            ))),
        }
    }

    /// Resolves `--since` here, because the server may be in another time zone.
    pub(crate) fn with_since(self, arguments: &Arguments) -> Result<Query, Failure> {
        let Some(text) = arguments.value("-since") else {
            return Ok(self);
        };

        let since = Since::from_text(text)
            .map_err(|error| Failure::new(format!("--since {text}: {error}")))?;
        Ok(match since {
            Since::Time(millis) => self.with("since", time_text(millis)),
            Since::Zxid(zxid) => self.with("since", zxid),
        })
    }

    /// `T` is the [`QueryResult`] of this command.
    pub(crate) async fn send<T: From<Value>>(&self, shell: &Shell) -> Result<T, Failure> {
        checked(self.exchange(shell.client()).await?)
    }

    /// For `events` and `status`, which must not wait for a quorum. Older servers need the shell's
    /// session.
    pub(crate) async fn send_without_session<T: From<Value>>(
        &self,
        shell: &Shell,
    ) -> Result<T, Failure> {
        let client = shell.connect_without_session()?;
        let result = timeout(SESSIONLESS_TIMEOUT, self.exchange(&client)).await;
        let is_refused = client.current_state() == SessionState::AuthFailed;
        client.abandon();

        match result {
            Ok(Ok(result)) => checked(result),
            Ok(Err(failure)) if is_refused => Err(failure),
            _ => self.send(shell).await,
        }
    }

    async fn exchange(&self, client: &Client) -> Result<Value, Failure> {
        let parameters = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(&self.parameters)
            .finish();
        let request = IncidentQuery::path(self.name, &parameters);

        // The result replaces the path of this sync. A server without the feature echoes it.
        let body = [&(request.len() as u32).to_be_bytes(), request.as_bytes()].concat();
        let send = || client.call(call::raw(OpCode::Sync, "", body.clone()));
        let mut response = send().await;
        let is_read_only = !matches!(self.name, "kill_session" | "limit");
        if is_read_only && matches!(response, Err(ClientError::ConnectionLost { .. })) {
            response = send().await;
        }

        let response = response.map_err(|error| Failure::of(error, "/"))?;
        let unsupported = "this server runs ZooKeeper or an older Oxkeeper, or has \
                           incidentCommands=false; connect to another member";
        serde_json::from_slice(response.get(4..).unwrap_or_default())
            .map_err(|_| Failure::new(unsupported))
    }

    /// Sends a query that starts a scan of the logs, and waits for its result.
    pub(crate) async fn scan<T: From<Value>>(&self, shell: &Shell) -> Result<T, Failure> {
        // A follower may lag. If this fails for lack of a leader, the result says so.
        let _ = shell.client().sync("/").await;
        let mut signals = Signals::catch()?;
        let progress = shell.printer.progress("");
        let mut scan: Option<String> = None;
        loop {
            let poll = scan
                .as_ref()
                .map(|id| Query::new(self.name).with("scan", id));
            let result: Value = tokio::select! {
                result = poll.as_ref().unwrap_or(self).send(shell) => result?,
                signal = signals.next() => {
                    if let Some(poll) = poll {
                        let cancel = poll.with("cancel", true);
                        let _ = timeout(CANCEL_TIMEOUT, cancel.send::<Value>(shell)).await;
                    }
                    return Err(Failure::signalled(signal, "cancelled"));
                }
            };

            let pending: PendingScan = decode(&result);
            let Some(id) = pending.scan.get() else {
                return Ok(result.into());
            };

            let unknown = ScanProgress::default();
            let read = pending.progress.get().unwrap_or(&unknown);
            let count = |field: &Field<u64>| field.get().copied().unwrap_or(0);
            progress.show_scan(
                count(&read.transactions),
                count(&read.bytes),
                count(&read.total_bytes),
            );
            scan = Some(id.to_owned());
        }
    }
}

/// The rows of `status` for all members, if `server` reports them. It needs no quorum.
pub async fn member_rows(builder: Builder, server: &str) -> Option<Vec<StatusRow>> {
    let (session, password) = IncidentQuery::SESSIONLESS;
    let client = builder
        .resume(session, password)
        .impatient()
        .start(&parse(server).ok()?)
        .ok()?;
    let result = timeout(SESSIONLESS_TIMEOUT, Query::new("status").exchange(&client)).await;
    client.abandon();

    let status: QueryResult<StatusRow> = checked(result.ok()?.ok()?).ok()?;
    Some(status.rows)
}

fn checked<T: From<Value>>(result: Value) -> Result<T, Failure> {
    let Rejection { error } = decode(&result);
    if error.is_null() {
        Ok(result.into())
    } else {
        Err(Failure::new(cell::text(&error)))
    }
}

/// One line each.
pub(crate) fn notes(remarks: &Remarks) -> impl Iterator<Item = String> {
    remarks
        .notes
        .get()
        .into_iter()
        .flatten()
        .map(|note| format!("note: {}", cell::text(note)))
}

pub(crate) fn check_complete(remarks: &Remarks) -> Outcome {
    match remarks.partial.is_true() {
        true => Err(Failure {
            message: "this result is partial; see the notes above".into(),
            exit_code: EXIT_PARTIAL,
        }),
        false => Ok(()),
    }
}

/// Prints the notes below the rows.
pub(crate) fn finish(printer: &Printer, remarks: &Remarks) -> Outcome {
    printer.end_result();
    notes(remarks).for_each(|note| printer.err(&note));
    check_complete(remarks)
}
