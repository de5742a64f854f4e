//! `status`: whether each member serves, and why not. The shell adds it to what the servers of its
//! connect string report.

use super::members::{Query, Response};
use super::parameters::Parameters;
use super::{Notes, Result, Service};
use crate::admin::text::mode_name;
use crate::shared::incidents::Caller;
use crate::shared::server_state::NotServing;
use crate::util::lock::lock;
use oxkeeper_replica::output::Mode;
use oxkeeper_types::ServerId;
use oxkeeper_types::internal::describe;
use serde_json::{Value, json};

impl Service {
    pub(super) fn local_status(&self) -> Value {
        let status = self.reporter.status();
        let member = lock(&self.server().history.member.status).clone();
        let problem = match self.server().admission() {
            _ if member.as_ref().is_some_and(|member| member.is_chosen) => Some(
                "has no leader, and a pending `resolve --keep` that may replace the others' data"
                    .to_owned(),
            ),
            Ok(()) if status.mode == Mode::ReadOnly => {
                Some("has no quorum, and serves only reads".to_owned())
            }
            Ok(()) | Err(NotServing::DedicatedLeader) => None,
            Err(NotServing::NoLeader) => Some("is running, but has no leader".to_owned()),
            Err(why) => Some(why.to_string().replacen("this server ", "", 1).replacen(
                "this server's",
                "is excluded: its",
                1,
            )),
        };
        json!({
            "mode": mode_name(status.mode),
            "zxid": status.zxid.to_string(),
            "problem": problem,
            // Admission does not update it for each write.
            "history": member.filter(|member| !member.is_serving).as_ref().map(describe),
            "warning": self.reporter.warning(),
            "enforce_quota": self.server().options.enforce_quota,
        })
    }

    /// Another member that is serving with a quorum. It blocks for a few seconds at most.
    pub(crate) fn serving_peer(&self) -> Option<ServerId> {
        let mut rows = self
            .query_others(&Query::Srvr, || {})
            .into_iter()
            .map(|(id, response)| (id, from_srvr(response)));

        rows.find(|(_, row)| matches!(row["mode"].as_str(), Some("leader" | "follower")))
            .map(|(id, _)| id)
    }

    pub(super) fn status(&self, _: &Caller, parameters: &mut Parameters, _: &mut Notes) -> Result {
        parameters.finish()?;
        let mut responses = self.query_others(&Query::Status, || {});
        responses.insert(ServerId(self.own_id()), Response::Json(self.local_status()));
        let row = |(member, response): (ServerId, Response)| {
            let mut row = match response {
                Response::Json(status) if status.is_object() => status,
                // Release 0.1.1 knows only the older query.
                Response::Unsupported(None) => from_srvr(self.query_member(member, &Query::Srvr)),
                response => from_srvr(response),
            };
            row["server"] = member.0.into();
            row
        };
        Ok(json!({ "rows": responses.into_iter().map(row).collect::<Value>() }))
    }
}

fn from_srvr(response: Response) -> Value {
    let problem = |text: &str| json!({ "problem": text });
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
    let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
    match field("Mode: ") {
        Some("read-only") => problem("has no quorum, and serves only reads"),
        Some(mode) => json!({ "mode": mode, "zxid": field("Zxid: "), "problem": null }),
        None if text.contains("not currently serving") => problem("is running, but not serving"),
        None => problem("is running, but does not report its state"),
    }
}
