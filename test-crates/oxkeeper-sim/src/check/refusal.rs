//! Checks the writes that fail without a transaction during a shortage of memory or disk space.
//!
//! Such a write changes nothing, so it is correct if it behaves like a sync followed by a read: it
//! sees everything that was acknowledged before it began, and its error is true of that state.

use super::Checks;
use crate::model::parent_of;
use crate::workload::{Operation, Pending};
use oxkeeper_client::core::call::Reply;
use oxkeeper_types::{ConnId, ErrorCode, OpCode, SessionId, Zxid};

impl Checks {
    /// The server paces the next request of this connection's client.
    pub(crate) fn on_write_denied(&mut self, h: usize, conn: ConnId) {
        if let Some((session, _)) = self.holds[h].connections.get(&conn) {
            self.on_session_paced(h, *session);
        }
    }

    pub(crate) fn is_unlogged_failure(
        &self,
        session: SessionId,
        operation: &Operation,
        reply: &Reply,
    ) -> bool {
        let is_failed_multi = matches!(operation, Operation::Multi { .. })
            && reply
                .body
                .starts_with(&OpCode::Error.number().to_be_bytes());
        let has_failed = reply.error != 0 || is_failed_multi;

        operation.adds_data() && has_failed && self.ledger.unlogged.contains(&(session, reply.zxid))
    }

    /// `seen` is the latest zxid that the session saw before.
    pub(crate) fn on_unlogged_failure(
        &mut self,
        client: usize,
        seen: Zxid,
        pending: &Pending,
        reply: &Reply,
    ) {
        let Reply { zxid, error, .. } = *reply;
        let label = format!(
            "client {}, {:?}, gets {error} at {zxid}",
            client + 1,
            pending.operation
        );

        let earliest = if self.has_foreign_led {
            seen
        } else {
            seen.max(pending.acked_before)
        };
        if zxid < earliest {
            return self.fail(
                "LinearizableWrite",
                format!("{label}, although {earliest} was visible"),
            );
        }

        let exists = |path: &str| self.model.node(path, zxid).is_some();
        let is_true = match (&pending.operation, ErrorCode::from_number(error)) {
            (
                Operation::Create {
                    path,
                    sequential: false,
                    ..
                },
                Some(ErrorCode::NodeExists),
            ) => exists(path),
            (Operation::Create { path, .. }, Some(ErrorCode::NoNode)) => !exists(parent_of(path)),
            (
                Operation::Set { path, .. } | Operation::SetAcl { path, .. },
                Some(ErrorCode::NoNode),
            ) => !exists(path),
            _ => true,
        };
        if !is_true {
            self.fail(
                "WriteResult",
                format!("{label}, which the model contradicts"),
            );
        }
    }
}
