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

use super::confirm::{Confirm, Next};
use super::learner::{Learner, Progress, State};
use super::{Leader, Phase};
use crate::core::{Core, Verdict, send};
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
    is_told: bool,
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
        let own_acked = Zxid::ZERO;
        let confirm = Confirm::default();
        let scratch = Vec::new();
        let pacing = PingPacing::default();
        self.phase = Phase::Broadcast(Broadcast {
            epoch,
            own_acked,
            confirm,
            successor: None,
            scratch,
            pacing,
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
    ) -> Verdict {
        let Phase::Broadcast(broadcast) = &mut self.phase else {
            return Verdict::Stay;
        };
        let Some(last) = zxids.last() else {
            return Verdict::Stay;
        };
        broadcast.own_acked = *last;
        self.commit_acked(core, out)
    }

    pub(super) fn on_ack(
        &mut self,
        core: &mut Core,
        now: Millis,
        link: LinkId,
        zxid: Zxid,
        out: &mut Vec<Output>,
    ) -> Result<Verdict, Misbehaved> {
        let learner = self
            .learners
            .get_mut(&link)
            .expect("an ACK comes from a learner");
        if zxid.counter() == 0 {
            core.snapshot_limits.reset(learner.id);
        }
        // Counter 0 acknowledges UPTODATE. An observer's ACK is ignored (QP084).
        if zxid.counter() == 0 || learner.observer {
            return Ok(Verdict::Stay);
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
            return Ok(Verdict::Stay);
        }
        Ok(self.commit_acked(core, out))
    }

    /// Commits what is durable on a quorum. Call it whenever an ACK arrives or starts to count.
    pub(crate) fn commit_acked(&mut self, core: &mut Core, out: &mut Vec<Output>) -> Verdict {
        loop {
            let Some(through) = self.acked_by_quorum(core) else {
                // A proposal sent after a request of confirmation may have been acknowledged.
                self.check_confirmation(core, out);
                return Verdict::Stay;
            };
            // Stop at a reconfiguration: only the new membership counts for later proposals.
            let list = core
                .election
                .proposed()
                .map(Ensemble::version)
                .filter(|list| *list <= through);
            match self.commit(core, list.unwrap_or(through), out) {
                Verdict::Stay if list.is_some() => {}
                verdict => return verdict,
            }
        }
    }

    /// The highest uncommitted zxid that is durable on a quorum.
    fn acked_by_quorum(&mut self, core: &Core) -> Option<Zxid> {
        let Phase::Broadcast(broadcast) = &mut self.phase else {
            return None;
        };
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
    fn commit(&mut self, core: &mut Core, through: Zxid, out: &mut Vec<Output>) -> Verdict {
        let next_leader = self.next_leader(core, through);
        let Phase::Broadcast(broadcast) = &mut self.phase else {
            unreachable!("only in broadcast")
        };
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
                if is_ping_due
                    && let (true, State::Broadcast(progress)) =
                        (learner.observer, &mut learner.state)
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
            return Verdict::Over(LinkEnd::RoleOver);
        }
        Verdict::Stay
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
                is_told: false,
            });
        }
    }

    /// The next leader, if `settled` commits the proposed membership: this server if it still votes
    /// at the same address, otherwise the voter that has acknowledged most (ZooKeeper's
    /// `Leader.getDesignatedLeader`).
    fn next_leader(&self, core: &Core, settled: Zxid) -> Option<ServerId> {
        let me = core.me();
        let list = core
            .election
            .proposed()
            .filter(|list| list.version() <= settled)?;
        let is_voter = |server: ServerId| {
            list.member(server)
                .is_some_and(|member| member.role == Role::Participant)
        };
        let places = |ensemble: &Ensemble| {
            let addresses = ensemble
                .member(me)
                .map_or(&[][..], |member| &member.addresses);
            addresses
                .iter()
                .map(|address| (address.host.clone(), address.quorum_port))
                .collect::<Vec<_>>()
        };
        if is_voter(me) && places(list) == places(core.election.ensemble()) {
            return Some(me);
        }
        let has_history =
            |learner: &&Learner| matches!(learner.state, State::Synced | State::Broadcast(_));
        let voters = self
            .learners
            .values()
            .filter(has_history)
            .filter(|learner| is_voter(learner.id));
        Some(
            voters
                .max_by_key(|learner| (learner.acked, learner.id))
                .map_or(me, |learner| learner.id),
        )
    }

    /// The successor, from the second call on. The delay lets COMMITANDACTIVATE reach the learners.
    pub(super) fn leaves_for(&mut self) -> Option<ServerId> {
        let Phase::Broadcast(Broadcast {
            successor: Some(successor),
            ..
        }) = &mut self.phase
        else {
            return None;
        };
        std::mem::replace(&mut successor.is_told, true).then_some(successor.leader)
    }
}

/// Confirmation of leadership, see [`super::confirm`].
impl Leader {
    pub(crate) fn confirm_leadership(&mut self, core: &mut Core, out: &mut Vec<Output>) {
        let Phase::Broadcast(broadcast) = &mut self.phase else {
            panic!("confirmation was asked of a leader that is not established");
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

    fn begin_confirmation(&mut self, core: &Core, out: &mut Vec<Output>) {
        self.send_pings(core, None, out);
        for learner in self.learners.values_mut() {
            if let State::Broadcast(progress) = &mut learner.state {
                progress.round_begins();
            }
        }
    }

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
                    || self.learners.values().any(|learner| match &learner.state {
                        State::Broadcast(progress) if learner.id == server && !learner.observer => {
                            progress.answered_round() || learner.acked > round.proposed
                        }
                        _ => false,
                    })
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
