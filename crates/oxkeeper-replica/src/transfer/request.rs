//! Requests for a transfer, from a client or the I/O layer of any member, and their results.
//!
//! A client sends a `sync` whose path is `move-leader ID`, which is no valid znode path. The response carries `ok` or
//! `error: REASON` in place of the path. A server without this feature echoes the request and does nothing.

use super::message::Message;
use super::{Transfer, TransferError, TransferEvent, TransferGoal};
use crate::auth;
use crate::input::{Input, Now, Submitted};
use crate::output::Outputs;
use crate::replica::Replica;
use crate::state::State;
use oxkeeper_proto::jute::{Reader, Writer};
use oxkeeper_types::{Id, Millis, Perms, ServerId, SessionId};
use std::sync::Arc;

/// Covers all phases, and an election if the transfer falls back to one.
const WAIT_MAX: Millis = Millis(10_000);

/// A client's `move-leader` command and its result, for the audit log and metrics.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct FinishedCommand {
    pub session: SessionId,
    pub auth: Arc<[Id]>,
    pub target: ServerId,
    pub result: Result<(), TransferError>,
}

/// The request whose result this server owes.
#[derive(Debug)]
pub(super) struct Waiter {
    goal: TransferGoal,
    pub deadline: Millis,
    has_role_changed: bool,
    /// A client's command and its later requests, which must not overtake it. Empty if the I/O layer is waiting.
    requests: Vec<Submitted>,
}

impl Waiter {
    /// Keeps the request if it follows the command on the same connection.
    pub fn queues(&mut self, request: &Submitted) -> bool {
        let follows = self.requests.first().is_some_and(|command| command.conn == request.conn);
        if follows {
            self.requests.push(request.clone());
        }
        follows
    }
}

impl Transfer {
    pub(super) fn finish(&mut self, goal: TransferGoal, result: Result<ServerId, TransferError>) {
        let Some(mut waiter) = self.waiter.take_if(|waiter| waiter.goal == goal) else { return };
        match (waiter.requests.first_mut(), goal) {
            (Some(command), TransferGoal::Server(target)) => self.set_result(command, target, result.map(drop)),
            _ => self.events.push_back(TransferEvent::Finished(result)),
        }
        self.held.extend(waiter.requests.into_iter().map(Input::Submit));
    }

    pub(super) fn on_role_change(&mut self) {
        self.finish(TransferGoal::Shutdown, Err(TransferError::Interrupted));
        if let Some(waiter) = &mut self.waiter {
            waiter.has_role_changed = true;
        }
    }

    /// Turns the command into an ordinary `sync`, whose response echoes the result in request order.
    fn set_result(&mut self, command: &mut Submitted, target: ServerId, result: Result<(), TransferError>) {
        let mut body = Vec::new();
        Writer::new(&mut body).string(&result.map_or_else(|error| format!("error: {error}"), |()| "ok".to_owned()));
        command.body = body.into();
        self.commands.push_back(FinishedCommand {
            session: command.session,
            auth: command.auth.clone(),
            target,
            result,
        });
    }
}

fn parse_command(body: &[u8]) -> Option<ServerId> {
    Reader::unbounded(body).required_string().ok()?.strip_prefix("move-leader ")?.parse().ok().map(ServerId)
}

impl Replica {
    /// The next client command that has its result. The I/O layer takes them all after each step.
    pub fn next_finished_command(&mut self) -> Option<FinishedCommand> {
        self.transfer.commands.pop_front()
    }

    /// Starts a transfer for an authorised caller. Returns the result, or `None` if [`TransferEvent::Finished`] will.
    pub fn transfer_leadership(
        &mut self,
        now: Now,
        goal: TransferGoal,
        out: &mut Outputs,
    ) -> Option<Result<ServerId, TransferError>> {
        let Some(peers) = &self.ensemble else { return Some(Err(TransferError::Standalone)) };
        let started = match (goal, peers.zab.leader_link()) {
            _ if self.transfer.waiter.is_some() || self.transfer.is_paused() => Err(TransferError::InProgress),
            _ if !peers.is_settled() => Err(TransferError::NoLeader),
            (TransferGoal::Server(target), _) if peers.zab.report().leader == Some(target) => return Some(Ok(target)),
            (_, None) => self.begin_attempt(now, goal, None, out),
            (TransferGoal::Server(target), Some(link)) if self.transfer.capable.contains(&link) => {
                Message::Request { target }.send(link, out);
                Ok(())
            }
            (TransferGoal::Server(_), Some(_)) => Err(TransferError::LeaderUnsupported),
            (TransferGoal::Shutdown, Some(_)) => Err(TransferError::Interrupted),
        };
        if started.is_ok() {
            let deadline = now.monotonic + WAIT_MAX;
            self.transfer.waiter = Some(Waiter { goal, deadline, has_role_changed: false, requests: Vec::new() });
        }
        started.err().map(Err)
    }

    /// Returns the `sync` to process now, or `None` if it has started a transfer.
    pub(crate) fn run_transfer_command(
        &mut self,
        state: &State,
        now: Now,
        mut request: Submitted,
        out: &mut Outputs,
    ) -> Option<Submitted> {
        let Some(target) = parse_command(&request.body) else { return Some(request) };
        let grants = |permission| {
            let root = state.tree.node("/");
            root.is_some_and(|root| auth::allowed(&self.options, Some(root.acl()), permission, &request.auth))
        };
        let result = if !self.sessions.contains_key(&request.conn) {
            Some(Err(TransferError::Interrupted))
        } else if [Perms::READ, Perms::WRITE, Perms::CREATE, Perms::DELETE, Perms::ADMIN].into_iter().all(grants) {
            self.transfer_leadership(now, TransferGoal::Server(target), out)
        } else {
            Some(Err(TransferError::NotAuthorised))
        };
        let Some(result) = result else {
            self.transfer.waiter.as_mut().expect("the transfer has started").requests.push(request);
            return None;
        };
        self.transfer.set_result(&mut request, target, result.map(drop));
        Some(request)
    }

    /// A transfer has succeeded once this server is in sync under the target.
    pub(super) fn check_waiter(&mut self, now: Now) {
        let Some(Waiter { goal, deadline, has_role_changed, .. }) = self.transfer.waiter else { return };
        let has_new_leader = has_role_changed && self.peers().is_settled();
        if has_new_leader || now.monotonic >= deadline {
            let leader = self.peers().zab.report().leader;
            let target = leader.filter(|leader| has_new_leader && goal == TransferGoal::Server(*leader));
            self.transfer.finish(goal, target.ok_or(TransferError::Interrupted));
        }
    }
}
