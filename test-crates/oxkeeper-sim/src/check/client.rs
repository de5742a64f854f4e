//! Checks responses against the committed transactions and the model: in session order, and in
//! real-time order for writes and for reads after a sync.

use super::Checks;
use crate::keeper::KeeperRequest;
use crate::workload::{Operation, Pending};
use oxkeeper_client::core::call::Reply;
use oxkeeper_proto::client::{MultiResult, read_multi_results};
use oxkeeper_proto::jute::{Reader, read_acl_list, read_stat};
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_types::{ErrorCode, OpCode, SessionId, Stat, Zxid};
use std::fmt;

/// Formatted only when a rule is violated.
struct RequestLabel<'a> {
    client: usize,
    session: SessionId,
    op: &'a Operation,
}

impl fmt::Display for RequestLabel<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "client {} (session {}), {:?}",
            self.client + 1,
            self.session,
            self.op
        )
    }
}

impl Checks {
    /// Checks a response. `seen` is the latest zxid that the session saw before it. `keeper` is
    /// set if the request uses Keeper's extensions.
    pub(crate) fn on_reply(
        &mut self,
        client: usize,
        session: SessionId,
        seen: Zxid,
        pending: &Pending,
        keeper: Option<&KeeperRequest>,
        reply: &Reply,
    ) {
        let Reply { zxid, error, .. } = *reply;
        let label = RequestLabel {
            client,
            session,
            op: &pending.operation,
        };

        if error == ErrorCode::SessionExpired.number() || error == ErrorCode::SessionMoved.number()
        {
            return;
        }
        if zxid < seen {
            self.fail(
                "SessionOrder",
                format!("{label} gets a response at {zxid} after {seen}"),
            );
        }

        if pending.operation == Operation::Close && self.is_local(session) {
            // Closing a local session has no transaction.
            return;
        }

        if error == ErrorCode::EphemeralOnLocalSession.number() && self.upgrades_sessions {
            self.fail("LocalSession", format!("{label} was not upgraded"));
        }

        if pending.operation.is_write() {
            if zxid == seen {
                self.fail(
                    "SessionOrder",
                    format!("{label} is committed at {zxid}, which an earlier request has seen"),
                );
            }
            self.on_write(&label, session, pending, reply);
        } else if matches!(pending.operation, Operation::Sync { .. }) {
            self.counts.syncs_checked += 1;
            if zxid < pending.acked_before && !self.has_foreign_led {
                let text = format!(
                    "{label} gets a response at {zxid}; {} was visible before it began",
                    pending.acked_before
                );
                self.fail("LinearizableSync", text);
            }
        } else {
            if zxid < pending.synced_before && !self.has_foreign_led {
                let text = format!(
                    "{label} reads at {zxid} after a sync that began after {}",
                    pending.synced_before
                );
                self.fail("LinearizableRead", text);
            }

            self.counts.linearizable_reads +=
                u64::from(pending.synced_before > Zxid::ZERO && !self.has_foreign_led);
            self.read_max = self.read_max.max(self.last_txn(zxid));
            if keeper.is_none() {
                self.on_read(&label, pending, reply);
            }
        }

        if let Some(request) = keeper {
            self.on_keeper_reply(&label, request, reply);
        }
    }

    /// Checks a response from a read-only server, which accepts no writes and may expose
    /// uncommitted state.
    pub fn on_read_only_reply(
        &mut self,
        client: usize,
        session: SessionId,
        pending: &Pending,
        reply: &Reply,
    ) {
        let label = RequestLabel {
            client,
            session,
            op: &pending.operation,
        };

        let needs_leader =
            pending.operation.is_write() || matches!(pending.operation, Operation::Sync { .. });
        if needs_leader
            && pending.operation != Operation::Close
            && reply.error != ErrorCode::NotReadOnly.number()
        {
            self.fail(
                "ReadOnly",
                format!(
                    "{label} gets the code {} by a server without a leader",
                    reply.error
                ),
            );
        }

        self.counts.read_only += 1;
        if !needs_leader && self.model.digests.contains_key(&reply.zxid) {
            self.on_read(&label, pending, reply);
        }
    }

    fn on_write(
        &mut self,
        label: &RequestLabel,
        session: SessionId,
        pending: &Pending,
        reply: &Reply,
    ) {
        let Reply { zxid, error, .. } = *reply;
        self.counts.writes_acked += 1;

        let Some(entry) = self.committed.get(&zxid) else {
            return self.fail(
                "Durability",
                format!("{label} is acknowledged at {zxid}, which no server has delivered"),
            );
        };

        if entry.header.session != session || !matches_txn(&pending.operation, entry, error) {
            let text =
                format!("{label} is acknowledged at {zxid} with {error}, which is {entry:?}");
            return self.fail("Integrity", text);
        }

        if zxid <= pending.acked_before {
            let text = format!(
                "{label} is committed at {zxid}, but {} was acknowledged before it began",
                pending.acked_before
            );
            return self.fail("LinearizableWrite", text);
        }

        self.acked_max = self.acked_max.max(zxid);
        if error == 0
            && let Operation::Set { path, .. } = &pending.operation
        {
            let actual = read_stat(&mut Reader::unbounded(&reply.body)).ok();
            let expected = self.model.stat(path, zxid);
            if actual != expected {
                self.fail(
                    "WriteResult",
                    format!("{label} at {zxid} gets {actual:?}, the model has {expected:?}"),
                );
            }
        }
    }

    fn on_read(&mut self, label: &RequestLabel, pending: &Pending, reply: &Reply) {
        let Reply { zxid, error, .. } = *reply;
        if self.last_txn(zxid) > self.model.last {
            return self.fail(
                "ReadUncommitted",
                format!("{label} reads at {zxid}; nothing is delivered there"),
            );
        }

        let mut r = Reader::unbounded(&reply.body);
        let no_node = ErrorCode::NoNode.number();
        let wrong: Option<(String, String)> = match &pending.operation {
            Operation::Get { path, .. } => {
                let expected = self
                    .model
                    .node(path, zxid)
                    .map(|n| (n.data.clone(), self.model.stat(path, zxid)));
                let actual = (error == 0).then(|| {
                    (
                        r.buffer().ok().flatten().map(<[u8]>::to_vec),
                        read_stat(&mut r).ok(),
                    )
                });
                difference(error, no_node, actual, expected)
            }
            Operation::Exists { path, .. } => {
                let actual: Option<Stat> = if error == 0 {
                    read_stat(&mut r).ok()
                } else {
                    None
                };
                difference(error, no_node, actual, self.model.stat(path, zxid))
            }
            Operation::Children { path, .. } => {
                let actual = (error == 0).then(|| {
                    let mut names: Vec<String> = r
                        .strings()
                        .map(|l| l.into_iter().map(|n| n.into_owned()).collect())
                        .unwrap_or_default();
                    names.sort();
                    (names, read_stat(&mut r).ok())
                });
                let expected = self
                    .model
                    .stat(path, zxid)
                    .map(|stat| (self.model.children(path, zxid), Some(stat)));
                difference(error, no_node, actual, expected)
            }
            op => match self.rare_read(label.session, op, reply) {
                Some((actual, expected)) => (actual != expected).then_some((actual, expected)),
                None => return,
            },
        };

        self.counts.reads_checked += 1;
        if let Some((actual, expected)) = wrong {
            self.fail(
                "Read",
                format!("{label} at {zxid} gets {actual}, the model has {expected}"),
            );
        }
    }
}

impl Checks {
    /// The actual and the expected result, as text.
    fn rare_read(
        &self,
        session: SessionId,
        op: &Operation,
        reply: &Reply,
    ) -> Option<(String, String)> {
        let zxid = reply.zxid;
        let error = reply.error;
        let no_node = ErrorCode::NoNode.number();
        let mut r = Reader::unbounded(&reply.body);

        Some(match op {
            Operation::GetAcl { path } => {
                let actual = (error == 0)
                    .then(|| (read_acl_list(&mut r).ok().flatten(), read_stat(&mut r).ok()));
                let expected = self
                    .model
                    .node(path, zxid)
                    .map(|n| (Some(n.acl.clone()), self.model.stat(path, zxid)));
                (
                    describe(error, no_node, &actual),
                    describe(error, no_node, &expected),
                )
            }
            Operation::Count { path } => {
                let actual = (error == 0).then(|| r.int().ok());
                let expected = self
                    .model
                    .node(path, zxid)
                    .map(|_| Some(self.model.descendants(path, zxid)));
                (
                    describe(error, no_node, &actual),
                    describe(error, no_node, &expected),
                )
            }
            Operation::Ephemerals { prefix } => {
                let mut actual: Vec<String> = r
                    .strings()
                    .map(|l| l.into_iter().map(|n| n.into_owned()).collect())
                    .unwrap_or_default();
                actual.sort();
                let mut expected = self.model.ephemerals_at(session, zxid);
                expected.retain(|path| path.starts_with(prefix.as_str()));
                (format!("{error} {actual:?}"), format!("0 {expected:?}"))
            }
            Operation::MultiRead { parts } => {
                let actual = read_multi_results(&mut r)
                    .unwrap_or_default()
                    .into_iter()
                    .map(|result| match result {
                        MultiResult::GetChildren { mut names } => {
                            names.sort();
                            MultiResult::GetChildren { names }
                        }
                        other => other,
                    });
                let expected: Vec<MultiResult> = parts
                    .iter()
                    .map(|(data, path)| self.part(*data, path, zxid))
                    .collect();
                (
                    format!("{error} {:?}", actual.collect::<Vec<_>>()),
                    format!("0 {expected:?}"),
                )
            }
            _ => return None,
        })
    }

    fn part(&self, data: bool, path: &str, at: Zxid) -> MultiResult {
        match (self.model.node(path, at), self.model.stat(path, at)) {
            (Some(node), Some(stat)) if data => MultiResult::GetData {
                data: node.data.clone(),
                stat,
            },
            (Some(_), _) => MultiResult::GetChildren {
                names: self.model.children(path, at),
            },
            _ => MultiResult::Error(ErrorCode::NoNode.number()),
        }
    }
}

/// Formats one side of a comparison, including any unexpected error code.
fn describe<T: std::fmt::Debug>(error: i32, no_node: i32, value: &Option<T>) -> String {
    let code = if error == 0 || error == no_node {
        0
    } else {
        error
    };
    format!("{code} {value:?}")
}

/// The actual and the expected result as text, if they differ.
fn difference<T: PartialEq + fmt::Debug>(
    error: i32,
    no_node: i32,
    actual: Option<T>,
    expected: Option<T>,
) -> Option<(String, String)> {
    (actual != expected).then(|| {
        (
            describe(error, no_node, &actual),
            describe(error, no_node, &expected),
        )
    })
}

/// Whether the transaction and the error code match the request.
fn matches_txn(op: &Operation, entry: &TxnEntry, error: i32) -> bool {
    if let Txn::Error { code } = entry.txn {
        return code == error;
    }

    match (op, &entry.txn) {
        (
            Operation::Create {
                path,
                data,
                sequential,
            },
            Txn::Create {
                path: made,
                data: with,
                ..
            }
            | Txn::CreateContainer {
                path: made,
                data: with,
                ..
            }
            | Txn::CreateTtl {
                path: made,
                data: with,
                ..
            },
        ) => {
            let named = if *sequential {
                made.starts_with(path) && made.len() == path.len() + 10
            } else {
                made == path
            };
            error == 0 && named && with.as_deref() == Some(data)
        }
        (
            Operation::Set { path, data },
            Txn::SetData {
                path: set,
                data: with,
                ..
            },
        ) => error == 0 && path == set && with.as_deref() == Some(data),
        (Operation::Delete { path }, Txn::Delete { path: deleted, .. }) => {
            error == 0 && path == deleted
        }
        (Operation::SetAcl { path, list }, Txn::SetAcl { path: set, acl, .. }) => {
            error == 0 && path == set && list == acl
        }
        (Operation::Multi { parts }, Txn::Multi(txns)) => txns.len() == *parts,
        (
            Operation::Reconfig,
            Txn::SetData {
                op: OpCode::Reconfig,
                ..
            },
        ) => error == 0,
        (Operation::Close, Txn::CloseSession { .. }) => error == 0,
        _ => false,
    }
}
