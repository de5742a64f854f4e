//! A client of a ZooKeeper learner whose queue to the leader is congested.
//!
//! It pipelines an ephemeral create, which a full leader denies, and further writes. A denial closes
//! its connection, and it resumes its session at once. As in ZooKeeper, that REVALIDATE overtakes the
//! old connection's requests (`Learner.validateSession`, `FollowerRequestProcessor`), none of which
//! may then pass the leader's check of the session.

use super::End;
use oxkeeper_client::core::call::{self, Request};
use oxkeeper_proto::quorum::{Forwarded, Packet, Revalidate, SessionTouch};
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_types::{CreateMode, ErrorCode, Millis, OpCode, SessionId, Xid, acl};
use std::collections::VecDeque;
use std::ops::RangeInclusive;

const SESSION_MS: i32 = 4_000;

/// The queue sends one request in this time.
const REQUEST_INTERVAL: Millis = Millis(4);
const ROUND_INTERVAL: Millis = Millis(400);
const LATER_WRITES: usize = 12;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Idle,
    /// Until the response to the last request.
    Writing,
    Resuming,
    Expired,
}

pub(super) struct Pipeliner {
    session: SessionId,
    stage: Stage,
    queue: VecDeque<Forwarded>,
    last_xid: i32,
    /// The xids of a closed connection's writes after the denied one.
    fenced: Option<RangeInclusive<i32>>,
    due: Millis,
}

impl Pipeliner {
    pub(super) fn new(session: SessionId, now: Millis) -> Pipeliner {
        let create_session = Forwarded {
            session,
            xid: Xid(0),
            op: OpCode::CreateSession.number(),
            body: SESSION_MS.to_be_bytes().to_vec().into(),
        };

        Pipeliner {
            session,
            stage: Stage::Writing,
            queue: [create_session].into(),
            last_xid: 0,
            fenced: None,
            due: now,
        }
    }

    pub(super) fn deadline(&self) -> Option<Millis> {
        (self.stage == Stage::Idle || !self.queue.is_empty()).then_some(self.due)
    }

    pub(super) fn touch(&self) -> SessionTouch {
        SessionTouch {
            session: self.session,
            timeout_ms: SESSION_MS,
        }
    }

    /// The next request, if one is due.
    pub(super) fn on_tick(&mut self, now: Millis) -> Option<Packet> {
        self.deadline().filter(|due| *due <= now)?;
        if self.queue.is_empty() {
            self.begin_round();
        }

        let request = self.queue.pop_front()?;
        let pause = if self.queue.is_empty() {
            ROUND_INTERVAL
        } else {
            REQUEST_INTERVAL
        };
        self.due = now + pause;

        let auth = [].into();
        Some(Packet::Request { request, auth })
    }

    fn begin_round(&mut self) {
        let path = format!("/z{:x}", self.session.0);
        let create = call::create(&path, None, &acl::open_acl(), CreateMode::Ephemeral);
        self.push(create.request);

        // These need no room, and their version check follows that of the session.
        for _ in 0..LATER_WRITES {
            self.push(call::delete(&path, i32::MAX).request);
        }
        self.push(call::delete(&path, -1).request);
        self.stage = Stage::Writing;
    }

    fn push(&mut self, request: Request) {
        self.last_xid += 1;
        self.queue.push_back(Forwarded {
            session: self.session,
            xid: Xid(self.last_xid),
            op: request.op.number(),
            body: request.body.into(),
        });
    }

    /// Returns the REVALIDATE of the next connection, if the transaction closes this one.
    pub(super) fn on_commit(&mut self, entry: &TxnEntry) -> Result<Option<Packet>, End> {
        let xid = entry.header.cxid;
        if entry.header.session != self.session || xid < 0 || self.stage == Stage::Expired {
            return Ok(None);
        }

        let has_error = |code: ErrorCode| {
            entry.txn
                == Txn::Error {
                    code: code.number(),
                }
        };
        if matches!(entry.txn, Txn::CloseSession { .. }) || has_error(ErrorCode::SessionExpired) {
            self.stage = Stage::Expired;
            return Ok(None);
        }

        let is_moved = has_error(ErrorCode::SessionMoved);
        let is_fenced = self.fenced.as_ref().is_some_and(|xids| xids.contains(&xid));
        match (is_fenced, is_moved) {
            (true, true) => Ok(None),
            (true, false) => Err(End::Violation(format!(
                "request {xid} of session {} passes, although an earlier one of its connection was \
                 denied",
                self.session
            ))),
            (false, true) => {
                self.fenced = Some(xid + 1..=self.last_xid);
                self.stage = Stage::Resuming;
                Ok(Some(Packet::Revalidate(Revalidate::Ask {
                    session: self.session,
                    timeout_ms: SESSION_MS,
                })))
            }
            (false, false) => {
                if xid == self.last_xid {
                    self.stage = Stage::Idle;
                }
                Ok(None)
            }
        }
    }

    /// Returns false if it has not asked for this response.
    pub(super) fn on_revalidated(&mut self, session: SessionId) -> bool {
        if self.stage == Stage::Resuming {
            self.stage = Stage::Idle;
        }
        session == self.session && self.fenced.is_some()
    }
}
