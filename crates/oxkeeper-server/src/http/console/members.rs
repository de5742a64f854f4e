//! Caches the other members' status for the ensemble page. Responses are shared between browsers,
//! and nothing is sent while no console is open.

use super::Console;
use crate::admin::incident::members::{Query, Response as MemberResponse};
use crate::http::App;
use oxkeeper_machine::sync::Arc;
use oxkeeper_types::ServerId;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Members that have nothing to report are missing.
pub(super) type Responses = BTreeMap<ServerId, Response>;

pub(super) struct Response {
    pub text: io::Result<String>,
    /// This server's monotonic clock, in milliseconds.
    pub at: i64,
    /// It came through the client port, and counts that connection.
    pub is_four_letter_word: bool,
}

pub(super) struct Queries {
    pub srvr: Cached,
    pub dirs: Cached,
    pub console: Cached,
}

pub(super) struct Cached {
    query: Query,
    age_max: Duration,
    last: tokio::sync::Mutex<Option<(Instant, Arc<Responses>)>>,
}

impl Default for Queries {
    fn default() -> Queries {
        let cached = |query, millis| Cached {
            query,
            age_max: Duration::from_millis(millis),
            last: None.into(),
        };
        Queries {
            srvr: cached(Query::Srvr, 500),
            dirs: cached(Query::Dirs, 10_000),
            console: cached(Query::Console, 10_000),
        }
    }
}

impl Cached {
    pub(crate) async fn responses(&self, console: &Console) -> Arc<Responses> {
        let mut last = self.last.lock().await;
        if let Some((_, responses)) = last.as_ref().filter(|(at, _)| at.elapsed() < self.age_max) {
            return responses.clone();
        }

        // A silent member must not occupy the HTTP workers.
        let app = console.app.clone();
        let query = self.query.clone();
        let (sender, received) = oneshot::channel();
        let supervisor = &console.app.backend.reporter.core.supervisor;
        let started = supervisor.spawn("query", move || drop(sender.send(run(&app, &query))));
        let responses = Arc::new(if started.is_ok() {
            received.await.unwrap_or_default()
        } else {
            Responses::new()
        });

        *last = Some((Instant::now(), responses.clone()));
        responses
    }
}

fn run(app: &App, query: &Query) -> Responses {
    let at = app.backend.reporter.serving.clock.monotonic().0;
    let convert = |(id, response)| {
        let (text, is_four_letter_word) = match response {
            MemberResponse::Json(json) => (Ok(json.as_str()?.to_owned()), false),
            MemberResponse::Unsupported(text) => (text?, true),
            MemberResponse::Unreachable(error) => (Err(error), false),
        };
        Some((
            id,
            Response {
                text,
                at,
                is_four_letter_word,
            },
        ))
    };

    app.backend
        .incidents
        .query_others(query, || {})
        .into_iter()
        .filter_map(convert)
        .collect()
}
