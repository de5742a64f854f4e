//! `status`: whether each member serves, and why not. The shell adds it to what the servers of its
//! connect string report.

use super::members::{Query, Response};
use super::parameters::Parameters;
use super::{Notes, Result, Service};
use crate::admin::text::mode_name;
use crate::shared::incidents::Caller;
use crate::shared::server_state::NotServing;
use crate::util::lock::lock;
use oxkeeper_export::internal::{StatusRow, encode, encode_result};
use oxkeeper_replica::output::Mode;
use oxkeeper_types::ServerId;
use oxkeeper_types::internal::{Srvr, describe};
use serde_json::Value;

impl Service {
    pub(super) fn local_status(&self) -> StatusRow {
        let status = self.reporter.status();
        let member = lock(&self.server().history.member.status).clone();
        let is_chosen = member.as_ref().is_some_and(|member| member.is_chosen);

        let problem = match self.server().admission() {
            _ if is_chosen => Some(
                "has no leader, and a pending `resolve --keep` that may replace the others' data",
            ),
            Ok(()) if status.mode == Mode::ReadOnly => Some("has no quorum, and serves only reads"),
            Ok(()) | Err(NotServing::DedicatedLeader) => None,
            Err(NotServing::NoLeader) => Some("is running, but has no leader"),
            Err(NotServing::Stopping) => Some("is shutting down"),
            Err(NotServing::NoLease) => {
                Some("is not serving clients until it hears from a quorum again")
            }
            Err(NotServing::OtherHistory) => Some(
                "is excluded: its data belongs to another history than its peers'; see its log",
            ),
            Err(NotServing::Lagging) => {
                Some("is not serving clients until it has caught up with the leader")
            }
            Err(NotServing::DigestMismatch) => {
                Some("is not serving clients until a quorum has confirmed its digest")
            }
        };

        // A serving member's history is out of date: admission does not update it for each write.
        let history = member.filter(|member| !member.is_serving);
        StatusRow {
            mode: mode_name(status.mode).into(),
            zxid: status.zxid.to_string().into(),
            problem: problem.into(),
            history: history.as_ref().map(describe).into(),
            warning: self.reporter.warning().into(),
            enforce_quota: self.server().options.enforce_quota.into(),
            ..StatusRow::default()
        }
    }

    /// Another member that is serving with a quorum. It blocks for a few seconds at most.
    pub(crate) fn serving_peer(&self) -> Option<ServerId> {
        let mut rows = self
            .query_others(&Query::Srvr, || {})
            .into_iter()
            .map(|(id, response)| (id, from_srvr(response)));

        let is_voting = |mode: &String| mode == "leader" || mode == "follower";
        rows.find(|(_, row)| row.mode.get().is_some_and(is_voting))
            .map(|(id, _)| id)
    }

    pub(super) fn status(&self, _: &Caller, parameters: &mut Parameters, _: &mut Notes) -> Result {
        parameters.finish()?;
        let mut responses = self.query_others(&Query::Status, || {});
        responses.insert(
            ServerId(self.own_id()),
            Response::Json(encode(self.local_status())),
        );

        let row = |(member, response): (ServerId, Response)| {
            let row = match response {
                Response::Json(status) if status.is_object() => status,
                // Release 0.1.1 knows only the older query.
                Response::Unsupported(None) => {
                    encode(from_srvr(self.query_member(member, &Query::Srvr)))
                }
                response => encode(from_srvr(response)),
            };
            StatusRow::with_server(row, member.0)
        };
        Ok(encode_result(responses.into_iter().map(row), ()))
    }
}

fn from_srvr(response: Response) -> StatusRow {
    let problem = |text: &str| StatusRow {
        problem: text.into(),
        ..StatusRow::default()
    };
    let text = match response {
        Response::Json(Value::String(text)) | Response::Unsupported(Some(Ok(text))) => text,
        Response::Unsupported(Some(Err(error))) => {
            return problem(&format!("is unreachable on its client port ({error})"));
        }
        Response::Unreachable(error) => {
            return problem(&format!("is unreachable on its election port ({error})"));
        }
        Response::Json(_) | Response::Unsupported(None) => String::new(),
    };

    let srvr = Srvr(&text);
    match srvr.mode() {
        Some("read-only") => problem("has no quorum, and serves only reads"),
        Some(mode) => StatusRow {
            mode: mode.into(),
            zxid: srvr.field("Zxid").into(),
            ..StatusRow::default()
        },
        None if srvr.is_not_serving() => problem("is running, but not serving"),
        None => problem("is running, but does not report its state"),
    }
}
