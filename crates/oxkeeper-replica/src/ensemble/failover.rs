//! Keeps client connections open through a change of leader. `docs/ZAB.md` gives the protocol and
//! why it is correct.
//!
//! This module decides when a hold begins, whether it is still safe, and when it ends.
//! `clients::suspension` keeps the requests and responses meanwhile. A planned transfer uses the
//! same hold.

use crate::clients::Clients;
use crate::consensus::Consensus;
use crate::ensemble::extension::{self, SendMessage};
use crate::interface::leadership::{DisconnectReason, FailoverEvent};
use crate::interface::options::Options;
use crate::interface::output::Outputs;
use crate::interface::step::Step;
use crate::pipeline::flight::Flight;
use oxkeeper_proto::extension::capability::{FAILOVER, TRANSFER};
use oxkeeper_proto::extension::message::{Message, SESSIONS_PER_MESSAGE};
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};
use oxkeeper_zab::{LinkId, RoleChange, Zab, ZabSettings};

/// The longest hold, or one tick if that is longer. A connection with a short session timeout is
/// closed earlier.
pub(crate) fn hold_max(options: &Options) -> Millis {
    Millis(2000).max(options.tick)
}

/// How long the other voters get to notice that the leader is gone, before a hold checks that it
/// is.
const NOTICE_TIME: Millis = Millis(300);

/// The most bytes of requests and transactions that a hold keeps in memory.
const HOLD_BYTES_MAX: usize = 64 << 20;

/// The epoch and role in which a server serves.
#[derive(Clone, Copy, Debug)]
struct Position {
    epoch: Epoch,
    leader: Option<ServerId>,
    is_observer: bool,
}

#[derive(Debug)]
struct Hold {
    since: Millis,
    deadline: Millis,
    /// Where the unanswered requests were sent. The history or the old leader accounts for every
    /// move in that epoch.
    left: Position,
    stage: Stage,
    /// The version of the membership that clients have seen.
    members: Zxid,
    /// When to check that this server is not the only one to have lost the leader.
    check_at: Option<Millis>,
    /// Its attempts to join that leader again.
    rejoins: u32,
}

impl Hold {
    /// Whether this server can neither replace its leader nor reach it, so that its clients are
    /// better off elsewhere.
    fn is_futile(&self, zab: &Zab) -> bool {
        let (Some(former), report) = (self.left.leader, zab.report()) else {
            return false;
        };
        match report.leader {
            None => self.rejoins > 0 || zab.cannot_replace(former),
            Some(leader) if leader != former || leader == report.me || report.epoch.is_some() => {
                false
            }
            Some(_) => self.rejoins > 1 || zab.leader_link().is_none(),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Stage {
    Electing,
    /// A learner has synchronised, and has yet to apply what it received.
    Synced,
    /// A learner waits for the response to its barrier.
    Claimed,
    /// The outcome of every unanswered request is committed, and is known once it is applied.
    Settled,
}

#[derive(Debug)]
pub(crate) struct Failover {
    is_enabled: bool,
    /// `None` while not synchronised.
    position: Option<Position>,
    /// Set if the current leader logs session moves. So did the leaders of all established epochs
    /// after this one.
    logged_after: Option<Epoch>,
    /// The last `logged_after`, and the epoch of the leader to which it applied.
    last_known: Option<(Epoch, Epoch)>,
    /// The role is about to end in a transfer that has closed all stale connections and left no
    /// request in flight.
    is_drained: bool,
    /// The leader's next SYNC responds to the barrier, even if the hold has ended.
    awaits_barrier: bool,
    /// `syncLimit`
    silence_max: Millis,
    /// On a learner: when the leader's last packet arrived.
    heard_at: Option<Millis>,
    hold: Option<Hold>,
}

impl Failover {
    pub(crate) fn new(is_enabled: bool, settings: &ZabSettings) -> Failover {
        let (position, logged_after, last_known, is_drained, awaits_barrier, heard_at, hold) =
            Default::default();
        let silence_max = Millis(settings.tick.0 * i64::from(settings.sync_limit));
        Failover {
            is_enabled,
            position,
            logged_after,
            last_known,
            is_drained,
            awaits_barrier,
            silence_max,
            heard_at,
            hold,
        }
    }

    #[inline]
    pub(crate) fn on_leader_packet(&mut self, now: Millis) {
        self.heard_at = Some(now);
    }

    /// Whether this server, as the leader, logs session moves.
    pub(crate) fn logs_moves(&self) -> bool {
        self.is_enabled
    }

    /// Whether the connections would be held if the current leader were lost.
    pub(crate) fn would_hold(&self) -> bool {
        self.is_enabled && self.logged_after.is_some()
    }

    pub(crate) fn set_drained(&mut self, is_drained: bool) {
        self.is_drained = is_drained;
    }

    /// Sees each role change before the clients do. An error means that the hold must end. None
    /// lasts beyond `hold_limit`.
    pub(crate) fn on_role(
        &mut self,
        cx: &mut Step,
        consensus: &Consensus,
        (options, clients, flight): (&Options, &mut Clients, &Flight),
        role: RoleChange,
        hold_limit: Millis,
    ) -> Result<(), DisconnectReason> {
        let report = consensus.zab().report();
        match (role, report.epoch) {
            (RoleChange::Looking, _) => {
                self.on_leader_lost(cx, consensus, options, clients, flight, hold_limit)
            }
            (RoleChange::Preparing { epoch: None }, _) => {
                // An established epoch is the currentEpoch of a quorum, so none is newer than a
                // leader's own.
                let known = self
                    .last_known
                    .filter(|(_, through)| *through >= report.current_epoch);
                self.logged_after = self
                    .is_enabled
                    .then(|| known.map_or(report.current_epoch, |(after, _)| after));
            }
            (RoleChange::Preparing { epoch: Some(epoch) }, _) => {
                self.logged_after
                    .into_iter()
                    .for_each(|after| self.on_announcement(epoch, after));
            }
            (_, Some(epoch)) if consensus.is_synced() => {
                let position = Position {
                    epoch,
                    leader: report.leader,
                    is_observer: matches!(role, RoleChange::Observing { .. }),
                };
                self.position = Some(position);
                return self.on_synced(consensus, position, options, clients, flight);
            }
            (RoleChange::Following { leader, .. } | RoleChange::Observing { leader, .. }, _) => {
                self.hold
                    .iter_mut()
                    .for_each(|hold| hold.rejoins += u32::from(hold.left.leader == Some(leader)));
            }
            _ => {}
        }
        Ok(())
    }

    fn on_leader_lost(
        &mut self,
        cx: &mut Step,
        consensus: &Consensus,
        options: &Options,
        clients: &mut Clients,
        flight: &Flight,
        hold_limit: Millis,
    ) {
        let are_moves_logged = self.logged_after.take().is_some();
        let is_drained = std::mem::take(&mut self.is_drained);
        self.awaits_barrier = false;
        let left = self.position.take();
        let heard_at = self.heard_at.take();
        let now = cx.now.monotonic;
        if let Some(hold) = &mut self.hold {
            hold.stage = Stage::Electing;
            return;
        }
        let Some(left) = left else { return };
        // Like ZooKeeper, a server lets its clients go within `syncLimit` of losing the leader, or
        // of the leader losing its quorum.
        let limit = heard_at.map_or(hold_limit, |heard| hold_limit.min(heard + self.silence_max));
        let deadline = limit.min(now + hold_max(options));
        let reason = match () {
            () if !is_drained && !self.is_enabled => DisconnectReason::Disabled,
            () if !is_drained && !are_moves_logged => DisconnectReason::Unsupported,
            () if deadline <= now => DisconnectReason::Timeout,
            () => {
                // The voters follow the old leader until a transfer reaches them.
                let check_at = (!is_drained).then_some(now + NOTICE_TIME);
                let members = consensus.zab().ensemble().version();
                self.hold = Some(Hold {
                    since: now,
                    deadline,
                    left,
                    stage: Stage::Electing,
                    members,
                    check_at,
                    rejoins: 0,
                });
                clients.suspend(cx, flight.transactions());
                return cx.signals.failover_events.push(FailoverEvent::Began);
            }
        };
        cx.signals.failover_events.push(FailoverEvent::Closed {
            held: Millis(0),
            reason,
        });
    }

    /// Precedes NEWLEADER, from a leader or an observer master.
    pub(crate) fn announce(&self, consensus: &Consensus, link: LinkId, out: &mut Outputs) {
        if let Some(after) = self
            .logged_after
            .filter(|_| consensus.supports(link, FAILOVER))
        {
            Message::LogsMoves { after }.send(link, out);
        }
    }

    /// A quorum has promised `epoch` to the current leader by now, so no other server can lead in
    /// it.
    pub(crate) fn on_announcement(&mut self, epoch: Epoch, after: Epoch) {
        self.logged_after = Some(after);
        self.last_known = Some((after, epoch));
    }

    fn on_synced(
        &mut self,
        consensus: &Consensus,
        now: Position,
        options: &Options,
        clients: &Clients,
        flight: &Flight,
    ) -> Result<(), DisconnectReason> {
        let Some(hold) = &mut self.hold else {
            return Ok(());
        };
        let leader = consensus.zab().leader_link();
        if leader.is_none() && !options.leader_serves {
            return Err(DisconnectReason::NotServing);
        }
        // A leader that logs no moves still remembers those of its own epoch.
        let is_next = now.epoch.0 == hold.left.epoch.0 + 1;
        let takes_sessions = leader.is_none_or(|link| consensus.supports(link, TRANSFER));
        match self.logged_after {
            Some(after) if after > hold.left.epoch => return Err(DisconnectReason::Uncertain),
            None if !(is_next && takes_sessions) => return Err(DisconnectReason::Unsupported),
            _ => {}
        }
        // An observer master may still deliver the old requests to this leader.
        if now.epoch == hold.left.epoch && (now.is_observer || hold.left.is_observer) {
            return Err(DisconnectReason::Uncertain);
        }
        // A leader can complete a change from its `.next` file. That fires no watch, and the
        // request would be replayed.
        let members = consensus.zab().ensemble().version();
        let is_in_flight = flight
            .transactions()
            .any(|proposed| proposed.prepared.entry.header.zxid == members);
        if members != hold.members && !is_in_flight && !clients.has_deferred(members) {
            return Err(DisconnectReason::Uncertain);
        }
        hold.stage = if leader.is_none() {
            Stage::Settled
        } else {
            Stage::Synced
        };
        Ok(())
    }

    /// Returns true if the leader's SYNC responds to the barrier rather than to a client.
    pub(crate) fn on_sync(&mut self) -> bool {
        let is_barrier = std::mem::take(&mut self.awaits_barrier);
        if let Some(hold) = self.hold.as_mut().filter(|_| is_barrier) {
            hold.stage = Stage::Settled;
        }
        is_barrier
    }

    /// Whether [`Failover::advance`] has work to do.
    pub(crate) fn is_due(&self) -> bool {
        self.hold
            .as_ref()
            .is_some_and(|hold| matches!(hold.stage, Stage::Synced | Stage::Settled))
    }

    /// Runs when all commits are applied, so stale connections are closed by then. Returns true if
    /// the hold is over.
    pub(crate) fn advance(
        &mut self,
        cx: &mut Step,
        consensus: &Consensus,
        clients: &mut Clients,
    ) -> bool {
        if let Some(hold) = self.hold.take_if(|hold| hold.stage == Stage::Settled) {
            let held = cx.now.monotonic - hold.since;
            let timed_out = clients.timed_out();
            cx.signals
                .failover_events
                .push(FailoverEvent::Kept { held, timed_out });
            return true;
        }
        if let Some(hold) = self
            .hold
            .as_mut()
            .filter(|hold| hold.stage == Stage::Synced)
        {
            let upstream = consensus
                .upstream()
                .expect("a synchronised learner has a leader");
            let list = if self.logged_after.is_some() {
                Message::Claim
            } else {
                Message::Connected
            };
            // The last reports of activity may have been lost with the link. A new leader renews
            // every session anyway.
            let is_same_epoch = self
                .position
                .is_some_and(|now| now.epoch == hold.left.epoch);
            if is_same_epoch && consensus.has_only_long_leases(upstream.link) {
                for chunk in clients
                    .sessions()
                    .remaining(cx.now.monotonic)
                    .chunks(SESSIONS_PER_MESSAGE)
                {
                    Message::Remaining(chunk.to_vec()).send(upstream.link, cx.out);
                }
            }
            extension::send_sessions(list, clients, upstream.link, cx.out);
            clients.send_barrier(upstream, cx.out);
            hold.stage = Stage::Claimed;
            self.awaits_barrier = true;
        }
        false
    }

    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        self.hold.as_ref().map(|hold| {
            hold.check_at
                .map_or(hold.deadline, |at| at.min(hold.deadline))
        })
    }

    /// Checks the limits of the hold.
    pub(crate) fn check(
        &mut self,
        now: Millis,
        consensus: &Consensus,
        clients: &Clients,
    ) -> Result<(), DisconnectReason> {
        let Some(hold) = &mut self.hold else {
            return Ok(());
        };
        let is_futile =
            hold.check_at.take_if(|at| now >= *at).is_some() && hold.is_futile(consensus.zab());
        match () {
            () if now >= hold.deadline || is_futile => Err(DisconnectReason::Timeout),
            () if clients.suspended_bytes() > HOLD_BYTES_MAX => Err(DisconnectReason::Overflow),
            () => Ok(()),
        }
    }

    /// Ends the hold, if there is one, and closes its connections.
    pub(crate) fn disconnect(
        &mut self,
        cx: &mut Step,
        clients: &mut Clients,
        reason: DisconnectReason,
    ) {
        let Some(hold) = self.hold.take() else { return };
        cx.signals.failover_events.push(FailoverEvent::Closed {
            held: cx.now.monotonic - hold.since,
            reason,
        });
        clients.disconnect_all(cx.out);
        // The hold can time out between becoming the leader and the next apply. A leader must know
        // every session.
        if clients.is_primary() {
            clients
                .sessions_mut()
                .restart(cx.tree.sessions().iter(), cx.now.monotonic);
        }
        clients.serve_role(cx.out);
    }
}
