//! Phase 3 on a leader: PROPOSAL, ACK, COMMIT and INFORM.
//!
//! Invariant: the committed transactions are a prefix of the log, and each is durable on a quorum
//! of every membership in force.
//!
//! ACKs are cumulative, and the quorum need not include the leader. A follower's ACKs count from
//! UPTODATE on; earlier ones, which ZooKeeper 3.8 sends, are remembered until then.

use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::ensemble::{Ensemble, Role};
use oxkeeper_types::persist::TxnBytes;
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};

use super::confirm::{Confirm, Next, Round};
use super::learner::{Learner, Progress, State};
use super::{Leader, Phase};
use crate::core::{Core, RoleOutcome, send};
use crate::input::LinkId;
use crate::misbehaved::Misbehaved;
use crate::observer::pacing::PingPacing;
use crate::output::{LinkEnd, Output, RoleChange};

#[derive(Clone, Debug)]
pub(super) struct Broadcast {
    pub epoch: Epoch,
    /// Our own log is durable up to this zxid. Zero until the epoch's first proposal is.
    own_acked: Zxid,
    confirm: Confirm,
    /// The leader that a committed reconfiguration designated, if it is another server. It commits
    /// all later proposals. This server steps down by the second liveness check.
    successor: Option<Successor>,
    /// A scratch buffer for each voter's highest ACK.
    scratch: Vec<(Zxid, ServerId)>,
    pacing: PingPacing,
}

#[derive(Clone, Copy, Debug)]
struct Successor {
    leader: ServerId,
    /// A liveness check has passed, so this server steps down at the next.
    is_due: bool,
}

impl Broadcast {
    pub(crate) fn successor(&self) -> Option<ServerId> {
        self.successor.map(|successor| successor.leader)
    }
}

/// The zxid of the next proposal; `None` when the counter of the epoch is used up (QP082).
pub(super) fn next_zxid(core: &Core, epoch: Epoch) -> Option<Zxid> {
    let last = core
        .history
        .last_logged()
        .max(Zxid::new(epoch, core.settings.counter_initial));
    last.next()
        .filter(|next| next.counter() <= core.settings.counter_max)
}

impl Leader {
    /// A quorum has our history, which establishes the epoch and commits that history.
    pub(super) fn establish(
        &mut self,
        core: &mut Core,
        now: Millis,
        epoch: Epoch,
        out: &mut Vec<Output>,
    ) {
        self.phase = Phase::Broadcast(Broadcast {
            epoch,
            own_acked: Zxid::ZERO,
            confirm: Confirm::default(),
            successor: None,
            scratch: Vec::new(),
            pacing: PingPacing::default(),
        });
        core.election.set_peer_epoch(epoch);

        // This commits all proposals of earlier epochs.
        let settled = Zxid::new(epoch, 0);
        if let Some(leader) = self.next_leader(core, settled) {
            self.activate(core, settled, leader);
        }

        out.push(Output::Role(RoleChange::Leading { epoch }));
        core.deliver(core.history.last_logged(), out);
        self.update_led_at(core, now);

        let synced = |link: &LinkId| matches!(self.learners[link].state, State::Synced);
        let links: Vec<LinkId> = self.learners.keys().copied().filter(synced).collect();
        for link in links {
            self.send_up_to_date(link, now, out);
        }

        if self.led_at + core.settings.tick < now {
            // The synchronisation took long, so the lease needs newer evidence at once.
            self.next_check = now;
        }
    }

    /// From UPTODATE on, the learner serves clients, acknowledges proposals and responds to PING.
    pub(super) fn send_up_to_date(&mut self, link: LinkId, now: Millis, out: &mut Vec<Output>) {
        send(link, Packet::UpToDate { zxid: Zxid::NONE }, out);
        let learner = self.learners.get_mut(&link).expect("a synced learner");
        learner.enter(State::Broadcast(Progress::default()), now);
    }

    /// Logs a transaction and sends it to the followers. Observers get it when it commits.
    pub(crate) fn propose(
        &mut self,
        core: &mut Core,
        now: Millis,
        zxid: Zxid,
        txn: TxnBytes,
        out: &mut Vec<Output>,
    ) {
        let Phase::Broadcast(broadcast) = &self.phase else {
            panic!("{zxid} was proposed by a leader that is not established");
        };
        let expected = next_zxid(core, broadcast.epoch);
        assert_eq!(
            Some(zxid),
            expected,
            "the zxid of a proposal is the next one"
        );

        core.append(zxid, txn.clone(), out);
        core.note_reconfiguration(&txn);

        for (link, learner) in self
            .learners
            .iter_mut()
            .filter(|(_, l)| !l.observer && l.is_forwarded_to())
        {
            send(
                *link,
                Packet::Proposal {
                    zxid,
                    txn: txn.clone(),
                },
                out,
            );
            learner.on_proposed(zxid, now);
        }
    }

    /// The leader's own log counts like a follower's ACK (QP052).
    pub(crate) fn on_logged(
        &mut self,
        core: &mut Core,
        zxids: &[Zxid],
        out: &mut Vec<Output>,
    ) -> RoleOutcome {
        let Phase::Broadcast(broadcast) = &mut self.phase else {
            return RoleOutcome::Stay;
        };
        let Some(last) = zxids.last() else {
            return RoleOutcome::Stay;
        };

        broadcast.own_acked = *last;
        self.commit_acked(core, out)
    }

    /// Records a follower's ACK, and commits what now has a quorum.
    pub(super) fn on_ack(
        &mut self,
        core: &mut Core,
        now: Millis,
        link: LinkId,
        zxid: Zxid,
        out: &mut Vec<Output>,
    ) -> Result<RoleOutcome, Misbehaved> {
        let learner = self
            .learners
            .get_mut(&link)
            .expect("an ACK comes from a learner");
        if zxid.counter() == 0 {
            core.catch_up_limits.reset(learner.id);
        }

        // Counter 0 acknowledges UPTODATE. An observer's ACK is ignored (QP084).
        if zxid.counter() == 0 || learner.observer {
            return Ok(RoleOutcome::Stay);
        }

        let proposed = core.history.last_logged();
        if zxid > proposed {
            return Err(Misbehaved::AckAhead {
                proposed,
                got: zxid,
            });
        }

        learner.on_ack(zxid, now);
        if zxid <= core.committed {
            return Ok(RoleOutcome::Stay);
        }
        Ok(self.commit_acked(core, out))
    }

    /// Commits what is durable on a quorum. Call it whenever an ACK arrives or starts to count.
    pub(crate) fn commit_acked(&mut self, core: &mut Core, out: &mut Vec<Output>) -> RoleOutcome {
        loop {
            let Some(through) = self.acked_by_quorum(core) else {
                // A proposal sent after a request of confirmation may have been acknowledged.
                self.check_confirmation(core, out);
                return RoleOutcome::Stay;
            };

            // Stop at a reconfiguration: only the new membership counts for later proposals.
            let reconfiguration = core
                .election
                .proposed()
                .map(Ensemble::version)
                .filter(|reconfiguration| *reconfiguration <= through);
            match self.commit(core, reconfiguration.unwrap_or(through), out) {
                RoleOutcome::Stay if reconfiguration.is_some() => {}
                verdict => return verdict,
            }
        }
    }

    /// The highest uncommitted zxid that is durable on a quorum.
    ///
    /// An ACK covers all earlier proposals. If five voters have acknowledged up to 9, 8, 6, 4 and
    /// 4, then three of them have 6, which is the result.
    fn acked_by_quorum(&mut self, core: &Core) -> Option<Zxid> {
        let Phase::Broadcast(broadcast) = &mut self.phase else {
            return None;
        };
        // The proposals after the reconfiguration are left to the successor.
        if broadcast.successor.is_some() {
            return None;
        }

        let committed = core.committed;
        let acks = &mut broadcast.scratch;
        acks.clear();
        acks.push((broadcast.own_acked, core.me()));
        acks.extend(
            self.learners
                .values()
                .filter_map(|l| l.acked_as_voter().map(|acked| (acked, l.id))),
        );
        acks.retain(|(acked, _)| *acked > committed);
        acks.sort_unstable_by(|a, b| b.cmp(a));

        let quorums = core.quorums();
        let has_quorum = |through: Zxid| {
            quorums.contains_where(|server| {
                acks.iter()
                    .any(|(acked, id)| *id == server && *acked >= through)
            })
        };
        acks.iter()
            .map(|(acked, _)| *acked)
            .find(|acked| has_quorum(*acked))
    }

    /// Sends COMMIT and INFORM in zxid order on each link (QP083, QP085). Only `through` itself may
    /// be a reconfiguration.
    fn commit(&mut self, core: &mut Core, through: Zxid, out: &mut Vec<Output>) -> RoleOutcome {
        let next_leader = self.next_leader(core, through);
        let Phase::Broadcast(broadcast) = &mut self.phase else {
            unreachable!("only in broadcast")
        };

        // A quorum has acknowledged `through`, which confirms the rounds that were requested before
        // it was proposed.
        let (confirmed, next) = broadcast.confirm.committed(through);
        let epoch = broadcast.epoch;
        if let Some(number) = confirmed {
            out.push(Output::LeadershipConfirmed { number });
        }

        let committed = core.committed;
        for (zxid, txn) in core
            .history
            .entries_after(committed)
            .take_while(|(zxid, _)| *zxid <= through)
        {
            let activates = next_leader.filter(|_| *zxid == through);
            let is_ping_due = broadcast.pacing.is_due_after(txn.len());
            for (link, learner) in self
                .learners
                .iter_mut()
                .filter(|(_, learner)| learner.is_forwarded_to())
            {
                send(
                    *link,
                    commit_packet(learner.observer, *zxid, txn, activates),
                    out,
                );
                // An observer sends no ACKs, so only PINGs show that it is alive during a burst.
                if is_ping_due
                    && learner.observer
                    && let State::Broadcast(progress) = &mut learner.state
                {
                    progress.ping_sent(None);
                    send(
                        *link,
                        Packet::Ping {
                            zxid: *zxid,
                            touched: None,
                        },
                        out,
                    );
                }
            }
        }

        core.deliver(through, out);
        if let Some(leader) = next_leader {
            self.activate(core, through, leader);
        }

        if next == Next::Ping {
            self.begin_confirmation(core, out);
        }
        self.check_confirmation(core, out);

        // The counter is exhausted and everything is committed, so start a new epoch. ZooKeeper
        // drops the outstanding proposals instead (`XidRolloverException`).
        if next_zxid(core, epoch).is_none() && core.history.outstanding() == 0 {
            return RoleOutcome::Over(LinkEnd::RoleOver);
        }
        RoleOutcome::Stay
    }
}

/// COMMIT, or INFORM for an observer. For a reconfiguration, `activates` names the next leader.
fn commit_packet(
    observer: bool,
    zxid: Zxid,
    txn: &TxnBytes,
    activates: Option<ServerId>,
) -> Packet {
    match (observer, activates) {
        (false, None) => Packet::Commit { zxid },
        (true, None) => Packet::Inform {
            zxid,
            txn: txn.clone(),
        },
        (false, Some(leader)) => Packet::CommitAndActivate { zxid, leader },
        (true, Some(leader)) => Packet::InformAndActivate {
            zxid,
            leader,
            txn: txn.clone(),
        },
    }
}

/// Reconfiguration.
impl Leader {
    /// Activates the membership that `settled` commits, with `leader` as its leader.
    fn activate(&mut self, core: &mut Core, settled: Zxid, leader: ServerId) {
        core.activate_configuration(settled);
        if let Phase::Broadcast(broadcast) = &mut self.phase
            && leader != core.me()
        {
            broadcast.successor = Some(Successor {
                leader,
                is_due: false,
            });
        }
    }

    /// The next leader, if `settled` commits the proposed membership: this server if it still votes
    /// at the same address, otherwise the voter that has acknowledged most (ZooKeeper's
    /// `Leader.getDesignatedLeader`).
    fn next_leader(&self, core: &Core, settled: Zxid) -> Option<ServerId> {
        let me = core.me();
        let proposed = core
            .election
            .proposed()
            .filter(|proposed| proposed.version() <= settled)?;
        let is_voter = |server: ServerId| {
            proposed
                .member(server)
                .is_some_and(|member| member.role == Role::Participant)
        };

        let keeps_address =
            quorum_addresses(proposed, me).eq(quorum_addresses(core.election.ensemble(), me));
        if is_voter(me) && keeps_address {
            return Some(me);
        }

        let most_advanced = self
            .learners
            .values()
            .filter(|learner| matches!(learner.state, State::Synced | State::Broadcast(_)))
            .filter(|learner| is_voter(learner.id))
            .max_by_key(|learner| (learner.acked, learner.id));
        Some(most_advanced.map_or(me, |learner| learner.id))
    }

    /// The successor, from the second call on. The delay lets COMMITANDACTIVATE reach the learners.
    pub(super) fn poll_successor(&mut self) -> Option<ServerId> {
        let Phase::Broadcast(Broadcast {
            successor: Some(successor),
            ..
        }) = &mut self.phase
        else {
            return None;
        };
        std::mem::replace(&mut successor.is_due, true).then_some(successor.leader)
    }
}

/// Confirmation of leadership, see [`super::confirm`].
impl Leader {
    /// Starts a confirmation round. If one is open, the request waits for the next, because the
    /// open one sent its PINGs before the request arrived.
    pub(crate) fn confirm_leadership(&mut self, core: &mut Core, out: &mut Vec<Output>) {
        let Phase::Broadcast(broadcast) = &mut self.phase else {
            panic!("a leader that is not established cannot confirm its leadership");
        };

        if broadcast.confirm.takes_new_number() {
            core.confirm_number += 1;
        }
        if broadcast
            .confirm
            .request(core.confirm_number, core.history.last_logged())
            == Next::Ping
        {
            self.begin_confirmation(core, out);
            self.check_confirmation(core, out);
        }
    }

    /// Sends a PING to each learner, and marks it as the round's so that responses to earlier ones
    /// do not count.
    fn begin_confirmation(&mut self, core: &Core, out: &mut Vec<Output>) {
        self.send_pings(core, None, out);
        for learner in self.learners.values_mut() {
            if let State::Broadcast(progress) = &mut learner.state {
                progress.round_begins();
            }
        }
    }

    /// Completes the open round if a quorum has responded, and starts the waiting one.
    pub(super) fn check_confirmation(&mut self, core: &Core, out: &mut Vec<Output>) {
        loop {
            let Phase::Broadcast(broadcast) = &mut self.phase else {
                return;
            };
            let Some(round) = broadcast.confirm.open() else {
                return;
            };

            let has_confirmed = |server: ServerId| {
                server == core.me()
                    || self
                        .learners
                        .values()
                        .any(|learner| learner.id == server && confirms(learner, round))
            };
            if !core.quorums().contains_where(has_confirmed) {
                return;
            }

            out.push(Output::LeadershipConfirmed {
                number: round.number,
            });
            if broadcast.confirm.confirmed() == Next::Wait {
                return;
            }
            self.begin_confirmation(core, out);
        }
    }

    /// `now` is set for the periodic PINGs, whose responses renew the lease.
    pub(super) fn send_pings(&mut self, core: &Core, now: Option<Millis>, out: &mut Vec<Output>) {
        let Phase::Broadcast(Broadcast { epoch, .. }) = self.phase else {
            return;
        };

        let zxid = core.history.last_logged().max(Zxid::new(epoch, 0));
        for (link, learner) in &mut self.learners {
            if let State::Broadcast(progress) = &mut learner.state {
                progress.ping_sent(now);
                send(
                    *link,
                    Packet::Ping {
                        zxid,
                        touched: None,
                    },
                    out,
                );
            }
        }
    }
}

/// Whether `learner` is a follower that has responded to a PING or proposal sent after the round's
/// requests.
fn confirms(learner: &Learner, round: Round) -> bool {
    match &learner.state {
        State::Broadcast(progress) if !learner.observer => {
            progress.has_responded_in_round() || learner.acked > round.proposed
        }
        _ => false,
    }
}

/// The hosts and ports on which `server` accepts learners.
fn quorum_addresses(ensemble: &Ensemble, server: ServerId) -> impl Iterator<Item = (&str, u16)> {
    ensemble
        .member(server)
        .into_iter()
        .flat_map(|member| &member.addresses)
        .map(|address| (address.host.as_str(), address.quorum_port))
}
