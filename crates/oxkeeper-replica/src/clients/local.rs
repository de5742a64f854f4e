//! Request ordering for local sessions (`localSessionsEnabled`), which only their own server knows.
//!
//! Opening, closing and expiring one takes no transaction. Its writes go to the leader like any
//! other. Before its first ephemeral node it is upgraded: a createSession precedes the write on the
//! same ordered path, and from then on the session is global.

use crate::interface::input::Submitted;
use crate::interface::output::Delivery;
use oxkeeper_proto::client::keeper::{Write, Writes};
use oxkeeper_proto::client::{CreateRequest, MultiOp};
use oxkeeper_proto::jute::Reader;
use oxkeeper_proto::txn::TxnHeader;
use oxkeeper_tree::Applied;
use oxkeeper_types::{ConnId, CreateMode, ErrorCode, OpCode, SessionId};
use oxkeeper_zab::LinkId;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(super) struct LocalRequests {
    /// Connections of local sessions that wait for responses.
    in_flight: BTreeMap<ConnId, InFlight>,
    /// Forwarded ephemeral creates that the leader will reject, because upgrading is off.
    denied: BTreeSet<(SessionId, i32)>,
    probe: Option<Probe>,
    /// Requests that wait for the probe, in order.
    waiting: Vec<Submitted>,
}

#[derive(Debug, Default)]
struct InFlight {
    requests: usize,
    /// A closeSession to respond to after those requests.
    close: Option<Submitted>,
}

/// Finds out whether a leader accepts writes of sessions that it does not know.
///
/// The protocol cannot express this, and during a rolling restart the leader may not have local
/// sessions yet. The probe is a setData with an invalid path: it changes nothing, and every leader
/// checks the session before the path.
#[derive(Debug)]
pub(super) struct Probe {
    link: LinkId,
    session: SessionId,
    /// `None` while the probe is in flight.
    pub accepted: Option<bool>,
}

impl LocalRequests {
    pub(crate) fn probe(&self, link: LinkId) -> Option<&Probe> {
        self.probe.as_ref().filter(|probe| probe.link == link)
    }

    pub(crate) fn start_probe(&mut self, link: LinkId, session: SessionId) {
        self.probe = Some(Probe {
            link,
            session,
            accepted: None,
        });
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(super) fn waiting_weight(&self) -> usize {
        self.waiting.iter().map(Submitted::weight).sum()
    }

    pub(crate) fn wait_for_probe(&mut self, request: Submitted) {
        self.waiting.push(request);
    }

    /// The requests that waited for the probe, once it has a result.
    pub(crate) fn take_ready(&mut self) -> Vec<Submitted> {
        let is_ready = self
            .probe
            .as_ref()
            .is_some_and(|probe| probe.accepted.is_some());
        if is_ready {
            std::mem::take(&mut self.waiting)
        } else {
            Vec::new()
        }
    }

    /// Forgets the probe and the requests in flight. Returns the requests that waited for them.
    pub(crate) fn take_unsent(&mut self) -> Vec<Submitted> {
        let LocalRequests {
            in_flight, waiting, ..
        } = std::mem::take(self);
        in_flight
            .into_values()
            .filter_map(|in_flight| in_flight.close)
            .chain(waiting)
            .collect()
    }

    /// Records a request that goes ahead without an upgrade.
    pub(crate) fn on_submitted(&mut self, request: &Submitted, is_ephemeral: bool) {
        self.in_flight.entry(request.conn).or_default().requests += 1;
        if is_ephemeral {
            self.denied.insert((request.session, request.xid.0));
        }
    }

    /// Returns the closeSession unless it has to wait for earlier responses.
    pub(crate) fn on_close(&mut self, request: Submitted) -> Option<Submitted> {
        let Some(in_flight) = self.in_flight.get_mut(&request.conn) else {
            return Some(request);
        };
        in_flight.close = Some(request);
        None
    }

    /// Returns the closeSession requests that waited for these responses.
    pub(crate) fn on_delivered(&mut self, deliveries: &[Delivery]) -> Vec<Submitted> {
        let mut closes = Vec::new();
        for response in deliveries.iter().filter(|delivery| delivery.is_reply) {
            let Some(in_flight) = self.in_flight.get_mut(&response.conn) else {
                continue;
            };
            in_flight.requests -= 1;
            if in_flight.requests == 0 {
                closes.extend(self.forget(response.conn));
            }
        }
        closes
    }

    /// Stops counting the connection's requests, and returns its waiting closeSession.
    pub(crate) fn forget(&mut self, conn: ConnId) -> Option<Submitted> {
        self.in_flight.remove(&conn)?.close
    }

    /// Observes a transaction's result before it becomes a response.
    pub(crate) fn on_applied(&mut self, header: &TxnHeader, applied: &mut Applied) {
        if let Some(probe) = self
            .probe
            .as_mut()
            .filter(|probe| probe.session == header.session)
        {
            // The leader got as far as the invalid path, so the unknown session passed its check.
            probe.accepted = Some(applied.error == ErrorCode::BadArguments);
        }

        if self.denied.remove(&(header.session, header.cxid)) {
            // A ZooKeeper leader reports SessionExpired and leaves the real reason to the learner.
            let errors = applied
                .multi
                .iter_mut()
                .map(|part| &mut part.error)
                .chain([&mut applied.error]);
            for error in errors.filter(|error| **error == ErrorCode::SessionExpired) {
                *error = ErrorCode::EphemeralOnLocalSession;
            }
        }
    }
}

/// A malformed request counts as not ephemeral; the leader rejects it.
pub(super) fn creates_ephemeral(op: OpCode, body: &[u8]) -> bool {
    let is_ephemeral = |flags| CreateMode::from_flag(flags).is_some_and(CreateMode::is_ephemeral);
    let mut reader = Reader::unbounded(body);

    match op {
        OpCode::Create | OpCode::Create2 => {
            CreateRequest::read(&mut reader).is_ok_and(|r| is_ephemeral(r.flags))
        }
        OpCode::Multi => {
            let mut has_one = false;
            let on_part = |part| has_one |= create_flags(&part).is_some_and(is_ephemeral);
            Writes::visit_multi(body, on_part).is_ok() && has_one
        }
        _ => false,
    }
}

#[deny(
    clippy::wildcard_enum_match_arm,
    clippy::match_wildcard_for_single_variants
)]
fn create_flags(write: &Write) -> Option<i32> {
    match write {
        Write::Standard(op) => match op {
            MultiOp::Create { request, .. } => Some(request.flags),
            MultiOp::CreateTtl(request) => Some(request.flags),
            MultiOp::SetData(_)
            | MultiOp::Delete(_)
            | MultiOp::Check(_)
            | MultiOp::GetData(_)
            | MultiOp::GetChildren(_) => None,
        },
        Write::CreateIfNotExists(request) => Some(request.flags),
        Write::CheckNotExists(_) | Write::CheckStat(..) => None,
        _ => None,
    }
}
