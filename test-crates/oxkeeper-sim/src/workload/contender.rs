//! A lock contender: it queues with the production recipe's state machines, holds the lock, writes
//! under it and releases it. It can also give up or lose its session at any step.
//!
//! This module decides the timing; `oxkeeper_recipes::core` decides the requests and when the lock
//! is held.

pub(crate) mod state;

use super::requests::Operation;
use crate::check::{Holder, STORE};
use crate::mutants::Mutant;
use crate::trace::Actor;
use crate::variants::Locks;
use crate::world::World;
use oxkeeper_client::core::call::{self, Reply, Request};
use oxkeeper_client::core::session::WatchEvent;
use oxkeeper_client::{ClientError, ErrorCode};
use oxkeeper_proto::client::{CheckVersionRequest, MultiOp, SetDataRequest, read_multi_results};
use oxkeeper_proto::jute::Reader;
use oxkeeper_recipes::core::{Answer, Ask, Input, Placed, is_certain};
use oxkeeper_types::internal::Rng;
use oxkeeper_types::{CreateMode, acl};
use state::{KIND, Next, Phase};

/// How often a client moves to another server while its create is in flight.
const MOVES_PERCENT: u64 = 8;

/// How often a holder writes when it could.
const WRITES_PERCENT: u64 = 8;

/// The mean pause between two attempts to lock.
const REST_US: u64 = 500_000;

impl Locks {
    pub fn draw(r: &mut Rng) -> Locks {
        *r.pick(&[
            Locks::None,
            Locks::None,
            Locks::None,
            Locks::Any,
            Locks::Any,
        ])
    }
}

impl World {
    /// The clients other than `c` that assume that they hold the lock.
    fn other_holders(&self, c: usize) -> Vec<Holder> {
        (0..self.clients.len())
            .filter(|other| *other != c)
            .filter_map(|other| self.holder(other))
            .collect()
    }

    /// Extends the current hold by `us`, and returns the holder.
    pub(crate) fn hold_on(&mut self, us: u64) -> Option<usize> {
        let c = (0..self.clients.len()).find(|c| self.holder(*c).is_some())?;
        self.clients[c]
            .contender
            .iter_mut()
            .for_each(|contender| contender.until = self.now + us);
        Some(c)
    }

    /// `None` unless the client assumes that it holds the lock.
    fn holder(&self, c: usize) -> Option<Holder> {
        let client = &self.clients[c];
        let contender = client.contender.as_ref()?;
        let Phase::Holding {
            placed,
            lost: false,
            ..
        } = &contender.phase
        else {
            return None;
        };
        self.is_certain(c).then(|| Holder {
            client: c,
            session: client.session.id(),
            fence: placed.fence,
            certain: self.is_guaranteed(c),
        })
    }

    fn is_certain(&self, c: usize) -> bool {
        let client = &self.clients[c];
        let until = match (self.options.mutant, &client.contender) {
            (Some(Mutant::LockForever), _) => return !client.session.is_closing(),
            (Some(Mutant::LockWhileClosing), Some(contender)) if client.session.is_closing() => {
                contender.lived_until
            }
            _ => client.session.lives_until(),
        };
        is_certain(self.client_millis(c), Some(until))
    }

    /// Takes the contender's next step, if one is due.
    pub(super) fn contend(&mut self, c: usize) {
        let client = &self.clients[c];
        let able = client.session.state().is_connected()
            && !client.session.is_closing()
            && !client.retired;
        if !able || client.contender.is_none() {
            return;
        }

        let lives_until = client.session.lives_until();
        self.clients[c]
            .contender
            .iter_mut()
            .for_each(|contender| contender.lived_until = lives_until);
        self.contender_decides(c);

        let contender = self.clients[c].contender.as_mut().expect("checked above");
        if contender.next == Next::Ask {
            let ask = contender.ask.clone().expect("a request is due");
            let moves = !self.faults_ended
                && matches!(ask, Ask::Create { .. })
                && contender.random.chance(MOVES_PERCENT);
            self.submit_lock_request(c, &ask);
            if moves {
                self.flush_client(c);
                self.clients[c].hasty = true;
                self.client_disconnects(c, true);
            }
        }
    }

    fn contender_decides(&mut self, c: usize) {
        let now = self.now;
        let faults_ended = self.faults_ended;
        let certain = self.is_certain(c);
        let contender = self.clients[c].contender.as_mut().expect("there is one");
        let due = now >= contender.until;
        let writes = contender.writing.is_none();

        match &contender.phase {
            Phase::Resting if due => contender.enter_line(now, faults_ended),
            Phase::InLine(turn) if due => {
                let leave = turn.leave();
                contender.leave(leave);
            }
            Phase::Holding {
                turn, placed, lost, ..
            } if due || *lost || !certain => {
                contender.left = Some(placed.clone());
                let leave = turn.leave();
                contender.leave(leave);
            }
            Phase::Holding { placed, .. } if writes && contender.random.chance(WRITES_PERCENT) => {
                let placed = placed.clone();
                self.write_under_lock(c, &placed);
            }
            _ if writes && contender.left.is_some() && contender.random.chance(5) => {
                let placed = contender.left.take().expect("checked above");
                self.write_under_lock(c, &placed);
            }
            _ => {}
        }
    }

    /// Like [`oxkeeper_recipes::Seat::transaction`]: the write succeeds only while the lock node
    /// exists.
    fn write_under_lock(&mut self, c: usize, placed: &Placed) {
        let fence = placed.fence.0.to_string();
        let check = match self.options.mutant {
            Some(Mutant::LockLateWrite) => "/".to_string(),
            _ => placed.node.clone(),
        };
        let ops = [
            MultiOp::Check(CheckVersionRequest {
                path: check.into(),
                version: -1,
            }),
            MultiOp::SetData(SetDataRequest {
                path: STORE.into(),
                data: Some(fence.as_bytes()),
                version: -1,
            }),
        ];

        let number = self.submit(
            c,
            Operation::Multi { parts: ops.len() },
            call::multi(&ops).request,
        );
        self.clients[c]
            .contender
            .as_mut()
            .expect("there is one")
            .writing = Some(number);
    }

    fn submit_lock_request(&mut self, c: usize, ask: &Ask) {
        if let Some(result) = self.mutant_response(c, ask) {
            self.lock_steps(
                c,
                Input::Answer {
                    session: self.clients[c].session.id(),
                    result,
                },
            );
            return;
        }

        let unwatched = self.options.mutant == Some(Mutant::LockUnwatched);
        let (op, request) = requested(ask, unwatched);
        let number = self.submit(c, op, request);
        self.clients[c]
            .contender
            .as_mut()
            .expect("there is one")
            .next = Next::Response(number);
    }

    /// The response that a mutant forges instead of sending the request.
    fn mutant_response(&self, c: usize, ask: &Ask) -> Option<Result<Answer, ClientError>> {
        let contender = self.clients[c].contender.as_ref()?;
        match (self.options.mutant?, ask, &contender.phase) {
            (Mutant::LockSecondNode, Ask::Delete { .. }, Phase::InLine(_)) => {
                Some(Ok(Answer::Done))
            }
            _ => None,
        }
    }

    /// Called for every response to this client.
    pub(super) fn on_lock_response(
        &mut self,
        c: usize,
        number: u64,
        result: Result<&Reply, ClientError>,
    ) {
        let client = &mut self.clients[c];
        let Some(contender) = &mut client.contender else {
            return;
        };

        if contender.writing == Some(number) {
            contender.writing = None;
            let missing = |reply: &Reply| {
                let results =
                    read_multi_results(&mut Reader::unbounded(&reply.body)).unwrap_or_default();
                call::multi_failure(&results) == Some((1, ErrorCode::NoNode))
            };
            if result.is_ok_and(missing) && !client.session.is_closing() {
                let path = STORE.to_string();
                let data = b"0".to_vec();
                let request =
                    call::create2(&path, Some(&data), &acl::open_acl(), CreateMode::Persistent)
                        .request;
                self.submit(
                    c,
                    Operation::Create {
                        path,
                        data,
                        sequential: false,
                    },
                    request,
                );
            }
            return;
        }

        if contender.next != Next::Response(number) {
            return;
        }

        let ask = contender.ask.clone().expect("a request is in flight");
        if matches!(ask, Ask::Create { .. }) && result.is_err() && contender.random.chance(30) {
            // It gives up without knowing whether its node was created.
            contender.until = contender.until.min(self.now);
        }

        let mut result = result.and_then(|reply| read(&ask, reply));
        let mut session = client.session.id();
        match (contender.mutant, &mut result) {
            (Some(Mutant::LockByName), Ok(Answer::Stat(Some(stat)))) => {
                session.0 = stat.ephemeral_owner
            }
            (Some(Mutant::LockSecondNode), Ok(Answer::Names(names)))
                if matches!(contender.phase, Phase::Leaving(_)) =>
            {
                names.retain(|name| name.starts_with(&contender.prefix));
                names.sort();
                names.truncate(1);
            }
            (Some(Mutant::LockAfterEvent), Ok(Answer::Names(names)))
                if !contender.watched.is_empty() =>
            {
                names.retain(|name| name.starts_with(&contender.prefix));
            }
            _ => {}
        }

        self.lock_steps(c, Input::Answer { session, result });
    }

    /// Called for every watch event of this client.
    pub(super) fn lock_changed(&mut self, c: usize, event: &WatchEvent) {
        let Some(contender) = &mut self.clients[c].contender else {
            return;
        };
        if contender.next == Next::Event && contender.watched == event.path {
            self.lock_steps(c, Input::Changed(event.kind));
        }
    }

    fn lock_steps(&mut self, c: usize, input: Input) {
        let now = self.now;
        let faults_ended = self.faults_ended;
        let client = &mut self.clients[c];
        let contender = client.contender.as_mut().expect("there is one");
        let Some(outcome) = contender.advance(input) else {
            return;
        };

        let rest = now + contender.random.around(REST_US);
        match (
            outcome,
            std::mem::replace(&mut contender.phase, Phase::Resting),
        ) {
            (Ok(Some(mut placed)), Phase::InLine(turn)) => {
                if contender.mutant == Some(Mutant::LockFenceOfName) {
                    placed.fence.0 = placed.node[placed.node.len() - 10..]
                        .parse()
                        .expect("the server has put a number there");
                }
                contender.hold(turn, placed.clone(), now, faults_ended);
                self.lock_is_held(c, placed);
            }
            (
                _,
                Phase::Holding {
                    turn,
                    placed,
                    vigil,
                    ..
                },
            ) => {
                contender.phase = Phase::Holding {
                    turn,
                    placed,
                    vigil,
                    lost: true,
                };
            }
            (Ok(None), Phase::Leaving(_)) => {
                let prefix = format!("{}{KIND}", contender.prefix);
                let session = client.session.id();
                contender.rest(rest);
                if !client.session.state().is_final() {
                    self.check.on_lock_left(session, &prefix);
                }
            }
            (_, Phase::InLine(turn)) => contender.leave(turn.leave()),
            _ => contender.rest(rest),
        }
    }

    fn lock_is_held(&mut self, c: usize, placed: Placed) {
        self.trace.note(
            self.now,
            Actor::Client(c),
            "holds lock",
            &[placed.fence.0],
            || placed.node.clone(),
        );

        let others = self.other_holders(c);
        let Some(holder) = self.holder(c) else { return };
        let contender = self.clients[c].contender.as_mut().expect("there is one");
        contender.had_turn |= self.faults_ended;
        self.check.on_lock_held(holder, &placed, &others);
    }
}

/// Converts a recipe's request into a client request.
fn requested(ask: &Ask, unwatched: bool) -> (Operation, Request) {
    match ask.clone() {
        Ask::Create { path, data, mode } => {
            let request = call::create2(&path, Some(&data), &acl::open_acl(), mode).request;
            (
                Operation::Create {
                    path,
                    data,
                    sequential: mode.is_sequential(),
                },
                request,
            )
        }
        Ask::Delete { path } => {
            let request = call::delete(&path, -1).request;
            (Operation::Delete { path }, request)
        }
        Ask::Children { path } => {
            let request = call::get_children2(&path, false).request;
            (Operation::Children { path, watch: false }, request)
        }
        Ask::Exists { path, watch } => {
            let watch = watch && !unwatched;
            let request = call::exists(&path, watch).request;
            (Operation::Exists { path, watch }, request)
        }
        Ask::Sync { path } => {
            let request = call::sync(&path).request;
            (Operation::Sync { path }, request)
        }
    }
}

fn read(ask: &Ask, reply: &Reply) -> Result<Answer, ClientError> {
    match ask {
        Ask::Create { path, data, mode } => call::create2(path, Some(data), &[], *mode)
            .reader()
            .read(reply, "")
            .map(|_| Answer::Done),
        Ask::Delete { path } => call::delete(path, -1)
            .reader()
            .read(reply, "")
            .map(|()| Answer::Done),
        Ask::Children { path } => call::get_children2(path, false)
            .reader()
            .read(reply, "")
            .map(|(names, _)| Answer::Names(names)),
        Ask::Exists { path, watch } => call::exists(path, *watch)
            .reader()
            .read(reply, "")
            .map(Answer::Stat),
        Ask::Sync { path } => call::sync(path)
            .reader()
            .read(reply, "")
            .map(|_| Answer::Done),
    }
}
