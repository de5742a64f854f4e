//! Keeps client connections open through a change of leader. `docs/internals/ZAB.md` gives the
//! protocol and why it is correct.
//!
//! This module decides when a hold begins, whether it is still safe, and when it ends.
//! `clients::suspension` keeps the requests and responses meanwhile. A planned transfer uses the
//! same hold.
//!
//! A *hold* is the time in which the connections are open but not served. It passes through the
//! [`Stage`]s in order, and starts again from the first if the next leader is lost too. Closing the
//! connections is always safe, so every doubt ends the hold with a [`DisconnectReason`].
//!
//! # Moved sessions
//!
//! At its end, a hold replays the requests that have no response. That is wrong for a client that
//! has meanwhile resumed its session elsewhere, and has seen that its write did not happen. Leaders
//! therefore log a *move record* for each resumption, which makes this server close the old
//! connection. A hold survives only if no move can be missing from the log.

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

/// The epoch and role in which a server serves.
#[derive(Clone, Copy, Debug)]
struct Position {
    epoch: Epoch,
    /// The leader of that epoch, which may be this server.
    leader: Option<ServerId>,
    is_observer: bool,
}

#[derive(Debug)]
struct Hold {
    since: Millis,
    deadline: Millis,
    /// Where the outstanding requests were sent. The history or the old leader accounts for every
    /// move in that epoch.
    left: Position,
    stage: Stage,
    /// The version of the membership that clients have seen.
    members: Zxid,
    /// When to check that this server is not the only one to have lost the leader.
    check_at: Option<Millis>,
    /// How often this server has tried to join the lost leader again.
    rejoins: u32,
}

impl Hold {
    /// Whether this server can neither replace its leader nor reach it, so that its clients are
    /// better off elsewhere.
    fn is_futile(&self, zab: &Zab) -> bool {
        let Some(former) = self.left.leader else {
            return false;
        };
        let report = zab.report();

        let Some(leader) = report.leader else {
            // An election is running. If an earlier one led back to the former leader, the other
            // voters still follow it.
            return self.rejoins > 0 || zab.cannot_replace(former);
        };

        // A learner knows the epoch as soon as its leader has responded.
        let is_waiting_for_former =
            leader == former && leader != report.me && report.epoch.is_none();
        let is_unreachable = self.rejoins > 1 || zab.leader_link().is_none();
        is_waiting_for_former && is_unreachable
    }

    /// Checks that no session can have moved unnoticed since the hold began.
    ///
    /// Take a hold that began in epoch 5, and a new leader of epoch 7. If `logged_after` is 5 or
    /// less, any leader of epoch 6 logged its moves, and this server has received them. If it is 6,
    /// a session may have moved in epoch 6 without a record.
    fn check_moves_are_known(
        &self,
        consensus: &Consensus,
        joined: Position,
        logged_after: Option<Epoch>,
    ) -> Result<(), DisconnectReason> {
        // A leader that logs no moves still remembers those of its own epoch. That suffices if no
        // epoch lies in between, and it takes our list of connected sessions.
        let is_next_epoch = joined.epoch.0 == self.left.epoch.0 + 1;
        let takes_sessions = consensus
            .zab()
            .leader_link()
            .is_none_or(|link| consensus.supports(link, TRANSFER));

        match logged_after {
            Some(after) if after <= self.left.epoch => Ok(()),
            Some(_) => Err(DisconnectReason::Uncertain),
            None if is_next_epoch && takes_sessions => Ok(()),
            None => Err(DisconnectReason::Unsupported),
        }
    }

    /// Whether an observer master may still deliver the old requests to this leader, so that a
    /// replay could execute them twice. A follower's old link is closed when its new one opens.
    fn may_duplicate_requests(&self, joined: Position) -> bool {
        joined.epoch == self.left.epoch && (joined.is_observer || self.left.is_observer)
    }

    /// Whether the membership has changed without a transaction, as when a leader completes a
    /// change from its `.next` file. That fires no watch, and the request would be replayed.
    fn has_missed_reconfiguration(&self, zab: &Zab, clients: &Clients, flight: &Flight) -> bool {
        // A membership's version is the zxid of its transaction.
        let members = zab.ensemble().version();
        let is_in_flight = flight
            .transactions()
            .any(|proposed| proposed.prepared.entry.header.zxid == members);

        members != self.members && !is_in_flight && !clients.has_deferred(members)
    }
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Stage {
    /// The server has no leader, or is still synchronising.
    Electing,
    /// A learner has synchronised, and has yet to apply what it received.
    Synced,
    /// A learner has claimed its sessions, and waits for the response to its *barrier*: a sync that
    /// follows everything that the leader has proposed.
    Claimed,
    /// The outcome of every outstanding request is committed, and is known once it is applied.
    Settled,
}

/// A range of epochs whose established leaders all logged session moves.
#[derive(Clone, Copy, Debug)]
struct LoggedEpochs {
    after: Epoch,
    through: Epoch,
}

#[derive(Debug)]
pub(crate) struct Failover {
    /// `keepConnectionsOnLeaderLoss`
    is_enabled: bool,
    /// `None` while not synchronised.
    position: Option<Position>,
    /// Set if the current leader logs session moves. So did the leaders of all established epochs
    /// after this one.
    logged_after: Option<Epoch>,
    /// From the last announcement. It outlasts a role, so that this server can repeat it as leader.
    last_known: Option<LoggedEpochs>,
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
        Failover {
            is_enabled,
            position: None,
            logged_after: None,
            last_known: None,
            is_drained: false,
            awaits_barrier: false,
            silence_max: Millis(settings.tick.0 * i64::from(settings.sync_limit)),
            heard_at: None,
            hold: None,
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

    pub(crate) fn sync_time(&self) -> Millis {
        self.silence_max
    }

    /// Whether the current leader logs session moves.
    pub(crate) fn are_moves_logged(&self) -> bool {
        self.logged_after.is_some()
    }

    /// Whether the connections would be held if the current leader were lost.
    pub(crate) fn would_hold(&self) -> bool {
        self.is_enabled && self.are_moves_logged()
    }

    pub(crate) fn set_drained(&mut self, is_drained: bool) {
        self.is_drained = is_drained;
    }

    /// Sees each role change before the clients do. An error means that the hold must end. A hold
    /// that begins now ends by `hold_limit`.
    pub(crate) fn on_role(
        &mut self,
        cx: &mut Step,
        consensus: &Consensus,
        options: &Options,
        clients: &mut Clients,
        flight: &Flight,
        hold_limit: Millis,
    ) -> Result<(), DisconnectReason> {
        let role = consensus.role();
        let report = consensus.zab().report();

        match (role, report.epoch) {
            (RoleChange::Looking, _) => {
                self.on_leader_lost(cx, consensus, options, clients, flight, hold_limit)
            }
            // This server is elected, and has yet to choose its epoch.
            (RoleChange::Preparing { epoch: None }, _) => {
                self.logged_after = self
                    .is_enabled
                    .then(|| self.epoch_to_announce(report.current_epoch));
            }
            (RoleChange::Preparing { epoch: Some(epoch) }, _) => {
                if let Some(after) = self.logged_after {
                    self.on_announcement(epoch, after);
                }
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
                if let Some(hold) = &mut self.hold
                    && hold.left.leader == Some(leader)
                {
                    hold.rejoins += 1;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// On an elected leader: the earliest epoch after which all leaders are known to log moves.
    ///
    /// An established epoch is the currentEpoch of a quorum, so none lies between this server's
    /// `current_epoch` and the one that it is about to lead. It can therefore always name
    /// `current_epoch`, or extend a known range that reaches that far.
    fn epoch_to_announce(&self, current_epoch: Epoch) -> Epoch {
        match self.last_known {
            Some(known) if known.through >= current_epoch => known.after,
            _ => current_epoch,
        }
    }

    /// Begins a hold if this server was serving and may keep its connections. Otherwise
    /// [`Clients::on_role`] closes them next.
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
            // The next leader is lost too. The hold keeps its original deadline.
            hold.stage = Stage::Electing;
            return;
        }
        let Some(left) = left else { return };

        // Like ZooKeeper, a server lets its clients go within `syncLimit` of losing the leader, or
        // of the leader losing its quorum.
        let limit = heard_at.map_or(hold_limit, |heard| hold_limit.min(heard + self.silence_max));
        let deadline = limit.min(now + hold_max(options));

        // A drained transfer leaves no request to replay, so it needs no move records.
        let refusal = if !is_drained && !self.is_enabled {
            Some(DisconnectReason::Disabled)
        } else if !is_drained && !are_moves_logged {
            Some(DisconnectReason::Unsupported)
        } else if deadline <= now {
            Some(DisconnectReason::Timeout)
        } else {
            None
        };
        if let Some(reason) = refusal {
            cx.signals.failover_events.push(FailoverEvent::Closed {
                held: Millis(0),
                reason,
            });
            return;
        }

        // The voters follow the old leader until a transfer reaches them, which would make the hold
        // look futile.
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
        cx.signals.failover_events.push(FailoverEvent::Began);
    }

    /// On a leader or an observer master: tells a learner, just before NEWLEADER, since when moves
    /// have been logged.
    pub(crate) fn announce(&self, consensus: &Consensus, link: LinkId, out: &mut Outputs) {
        if let Some(after) = self.logged_after
            && consensus.supports(link, FAILOVER)
        {
            Message::LogsMoves { after }.send(link, out);
        }
    }

    /// Records that all leaders after the epoch `after` have logged moves, up to the current one. A
    /// quorum has promised `epoch` to that leader by now, so no other server can lead in it.
    pub(crate) fn on_announcement(&mut self, epoch: Epoch, after: Epoch) {
        self.logged_after = Some(after);
        self.last_known = Some(LoggedEpochs {
            after,
            through: epoch,
        });
    }

    /// Decides whether the held connections can continue in the role that this server has `joined`.
    fn on_synced(
        &mut self,
        consensus: &Consensus,
        joined: Position,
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

        hold.check_moves_are_known(consensus, joined, self.logged_after)?;
        if hold.may_duplicate_requests(joined)
            || hold.has_missed_reconfiguration(consensus.zab(), clients, flight)
        {
            return Err(DisconnectReason::Uncertain);
        }

        // A new leader needs no barrier: what its own history lacks can never commit.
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
        if is_barrier && let Some(hold) = &mut self.hold {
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

        if let Some(hold) = &mut self.hold
            && hold.stage == Stage::Synced
        {
            hold.stage = Stage::Claimed;
            let left = hold.left;
            self.claim_sessions(cx, consensus, clients, left);
        }
        false
    }

    /// On a learner: lists the sessions that are still connected here, and then sends the barrier.
    /// Once that returns, each write from before the hold has committed or never will.
    fn claim_sessions(
        &mut self,
        cx: &mut Step,
        consensus: &Consensus,
        clients: &mut Clients,
        left: Position,
    ) {
        let upstream = consensus
            .upstream(false)
            .expect("a synchronised learner has a leader");

        // The last reports of activity may have been lost with the link. A new leader renews every
        // session anyway.
        let is_same_epoch = self
            .position
            .is_some_and(|joined| joined.epoch == left.epoch);
        if is_same_epoch && consensus.has_only_long_leases(upstream.link) {
            let remaining = clients.sessions().remaining(cx.now.monotonic);
            for chunk in remaining.chunks(SESSIONS_PER_MESSAGE) {
                Message::Remaining(chunk.to_vec()).send(upstream.link, cx.out);
            }
        }

        // A leader that logs no moves takes the list as part of the transfer protocol.
        let list = if self.are_moves_logged() {
            Message::Claim
        } else {
            Message::Connected
        };
        extension::send_sessions(list, clients, upstream.link, cx.out);

        clients.send_barrier(upstream, cx.out);
        self.awaits_barrier = true;
    }

    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        self.hold.as_ref().map(|hold| {
            hold.check_at
                .map_or(hold.deadline, |at| at.min(hold.deadline))
        })
    }

    /// Returns an error if the hold has exceeded its time or memory limit, or is futile.
    pub(crate) fn check(
        &mut self,
        now: Millis,
        consensus: &Consensus,
        clients: &Clients,
    ) -> Result<(), DisconnectReason> {
        let Some(hold) = &mut self.hold else {
            return Ok(());
        };

        let is_check_due = hold.check_at.take_if(|at| now >= *at).is_some();
        let is_futile = is_check_due && hold.is_futile(consensus.zab());
        if now >= hold.deadline || is_futile {
            return Err(DisconnectReason::Timeout);
        }

        if clients.suspends_too_much() {
            return Err(DisconnectReason::Overflow);
        }
        Ok(())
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
