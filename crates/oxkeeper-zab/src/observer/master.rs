//! The observer master: a follower that synchronises observers and relays commits to them in place
//! of the leader.
//!
//! It exists only while the follower is in the broadcast phase, so the epoch is established and no
//! step waits for a quorum. Observers get only what this server knows to be committed. The replica
//! relays their requests.

use std::collections::BTreeMap;

use oxkeeper_proto::quorum::{LEARNER_PROTOCOL, LearnerInfo, Packet};
use oxkeeper_types::persist::TxnBytes;
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};

use super::pacing::PingPacing;
use crate::core::{Core, send};
use crate::input::LinkId;
use crate::misbehaved::{Misbehaved, unexpected};
use crate::output::{LinkEnd, Output};
use crate::report::LearnerReport;
use crate::sync_plan::{self, Means, SyncPlan};

#[derive(Clone, Debug)]
pub(crate) struct Master {
    epoch: Epoch,
    observers: BTreeMap<LinkId, Observer>,
    /// The last commit that was relayed.
    relayed: Zxid,
    /// The last committed reconfiguration, and the leader that it named.
    activation: Option<(Zxid, ServerId)>,
    next_ping: Millis,
    pacing: PingPacing,
    next_check: Millis,
}

#[derive(Clone, Debug)]
struct Observer {
    id: Option<ServerId>,
    /// The last packet or change of state.
    since: Millis,
    state: State,
    unanswered_pings: u64,
}

impl Observer {
    fn ping(&mut self, link: LinkId, zxid: Zxid, out: &mut Vec<Output>) {
        if self.state == State::Synced {
            self.unanswered_pings += 1;
            let touched = None;
            send(link, Packet::Ping { zxid, touched }, out);
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Connected,
    EpochSent,
    /// The observer's previous master was ahead of this one. It waits until `seen` is committed
    /// here.
    Ahead {
        last: Zxid,
        seen: Zxid,
    },
    /// Waits for a free slot under the concurrent sync limits.
    Queued {
        last: Zxid,
    },
    ReadingLog {
        last: Zxid,
    },
    Freezing,
    SendingSnapshot,
    SnapshotSent,
    DiffSent,
    Synced,
}

impl State {
    fn awaits_ack(self) -> bool {
        matches!(
            self,
            State::SendingSnapshot | State::SnapshotSent | State::DiffSent
        )
    }
}

impl Master {
    pub(crate) fn new(core: &Core, now: Millis, epoch: Epoch) -> Master {
        Master {
            epoch,
            observers: BTreeMap::new(),
            relayed: core.committed,
            activation: None,
            next_ping: now,
            pacing: PingPacing::default(),
            next_check: now,
        }
    }

    pub(crate) fn is_synced(&self, link: LinkId) -> bool {
        self.state(link) == Some(State::Synced)
    }

    pub(crate) fn id_of(&self, link: LinkId) -> Option<ServerId> {
        self.observers.get(&link)?.id
    }

    pub(crate) fn unanswered_pings(&self, link: LinkId) -> u64 {
        let observer = self.observers.get(&link);
        observer.map_or(0, |observer| observer.unanswered_pings)
    }

    pub(crate) fn report(&self) -> Vec<LearnerReport> {
        let report = |(&link, observer): (&LinkId, &Observer)| {
            let server = observer.id.unwrap_or(ServerId(-1));
            let synced = observer.state == State::Synced;
            LearnerReport {
                server,
                link,
                observer: true,
                synced,
                acked: Zxid::ZERO,
            }
        };

        self.observers
            .iter()
            .filter(|(_, observer)| observer.state != State::Connected)
            .map(report)
            .collect()
    }

    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        (!self.observers.is_empty()).then_some(self.next_check)
    }

    pub(crate) fn stop(self, out: &mut Vec<Output>) {
        out.extend(self.observers.into_keys().map(|link| Output::CloseLink {
            link,
            why: LinkEnd::RoleOver,
        }));
    }

    pub(crate) fn has_link(&self, link: LinkId) -> bool {
        self.observers.contains_key(&link)
    }

    pub(crate) fn on_connected(&mut self, now: Millis, link: LinkId) {
        self.observers.insert(
            link,
            Observer {
                id: None,
                since: now,
                state: State::Connected,
                unanswered_pings: 0,
            },
        );
    }

    pub(crate) fn on_closed(&mut self, link: LinkId) {
        self.observers.remove(&link);
    }

    /// A packet from the leader, before the follower handles it.
    pub(crate) fn on_leader_packet(
        &mut self,
        core: &Core,
        now: Millis,
        packet: &Packet,
        out: &mut Vec<Output>,
    ) {
        match *packet {
            Packet::CommitAndActivate { zxid, leader } => self.activation = Some((zxid, leader)),
            Packet::Ping { .. } => self.ping(core, now, out),
            // On a slow link, the leader's pings queue behind its proposals.
            Packet::Proposal { .. } if now - self.next_ping >= core.half_tick() => {
                self.ping(core, now, out)
            }
            _ => {}
        }
    }

    /// A packet from an observer.
    pub(crate) fn on_packet(
        &mut self,
        core: &mut Core,
        now: Millis,
        link: LinkId,
        packet: &Packet,
        out: &mut Vec<Output>,
    ) {
        if let (Packet::Ping { .. }, Some(observer)) = (packet, self.observers.get_mut(&link)) {
            observer.unanswered_pings = observer.unanswered_pings.saturating_sub(1);
        }

        if let Err(violation) = self.try_packet(core, now, link, packet, out) {
            self.close(link, violation.into(), out);
        }
    }

    pub(crate) fn on_history_read(
        &mut self,
        core: &Core,
        now: Millis,
        link: LinkId,
        txns: Option<&[(Zxid, TxnBytes)]>,
        out: &mut Vec<Output>,
    ) {
        let Some(State::ReadingLog { last }) = self.state(link) else {
            return;
        };

        let plan = sync_plan::choose_with_log(&core.history, last, txns, false);
        // If the snapshot has to wait for a slot, the log is not read again.
        let last = if plan == SyncPlan::Snap {
            Zxid::NONE
        } else {
            last
        };

        let state = self.synchronise(core, link, last, plan, txns.unwrap_or_default(), out);
        self.enter(link, state, now);
    }

    pub(crate) fn on_image_frozen(
        &mut self,
        core: &Core,
        now: Millis,
        link: LinkId,
        zxid: Zxid,
        out: &mut Vec<Output>,
    ) {
        if self.state(link) == Some(State::Freezing) {
            self.send_history(core, link, zxid, &[], out);
            self.enter(link, State::SendingSnapshot, now);
        }
    }

    pub(crate) fn on_image_sent(&mut self, now: Millis, link: LinkId) {
        if self.state(link) == Some(State::SendingSnapshot) {
            self.enter(link, State::SnapshotSent, now);
        }
    }

    /// Relays new commits first, so that the history of a new observer ends where its INFORM
    /// packets begin.
    pub(crate) fn advance(&mut self, core: &Core, now: Millis, out: &mut Vec<Output>) {
        if self.relayed < core.committed {
            self.relay_commits(core, out);
        }

        let ready = |(&link, observer): (&LinkId, &Observer)| match observer.state {
            State::Ahead { last, seen } if seen <= core.committed => Some((link, last)),
            State::Queued { last } => Some((link, last)),
            _ => None,
        };
        for (link, last) in self.observers.iter().filter_map(ready).collect::<Vec<_>>() {
            let means = Means {
                force_snapshot: core.settings.force_snapshot_sync,
                log: core.settings.sync_from_disk,
                across_epochs: false,
            };
            let plan = sync_plan::choose(&core.history, last, means);
            let state = self.synchronise(core, link, last, plan, &[], out);
            self.enter(link, state, now);
        }
    }

    /// Sends the new commits to every observer whose history has been queued. One that has yet to
    /// acknowledge NEWLEADER would otherwise miss them.
    fn relay_commits(&mut self, core: &Core, out: &mut Vec<Output>) {
        for (zxid, txn) in committed_after(core, self.relayed).cloned() {
            let is_ping_due = self.pacing.is_due_after(txn.len());
            let packet = match self.activation {
                Some((at, leader)) if at == zxid => Packet::InformAndActivate { zxid, leader, txn },
                _ => Packet::Inform { zxid, txn },
            };

            for (link, observer) in self
                .observers
                .iter_mut()
                .filter(|(_, o)| o.state == State::Synced || o.state.awaits_ack())
            {
                send(*link, packet.clone(), out);
                if is_ping_due {
                    observer.ping(*link, zxid, out);
                }
            }
        }

        self.relayed = core.committed;
    }

    /// Pings follow the leader's, so observers notice a lost leader as early as this server does.
    /// They are rate-limited because the leader also pings for each `sync`.
    fn ping(&mut self, core: &Core, now: Millis, out: &mut Vec<Output>) {
        if now < self.next_ping {
            return;
        }

        self.next_ping = now + Millis(core.half_tick().0 / 4);
        self.ping_now(out);
    }

    pub(crate) fn ping_now(&mut self, out: &mut Vec<Output>) {
        for (link, observer) in &mut self.observers {
            observer.ping(*link, self.relayed, out);
        }
    }

    /// Advances an observer's handshake. Any valid packet restarts its timeout.
    fn try_packet(
        &mut self,
        core: &mut Core,
        now: Millis,
        link: LinkId,
        packet: &Packet,
        out: &mut Vec<Output>,
    ) -> Result<(), Misbehaved> {
        let Some(&Observer { id, state, .. }) = self.observers.get(&link) else {
            return Ok(());
        };

        let next = match (state, packet) {
            (State::Connected, Packet::ObserverInfo { info, .. }) => {
                self.register(core, link, info, out)?;
                send(
                    link,
                    Packet::LeaderInfo {
                        epoch: self.epoch,
                        protocol_version: LEARNER_PROTOCOL,
                    },
                    out,
                );
                State::EpochSent
            }
            (State::Connected, _) => {
                return Err(unexpected("OBSERVERINFO on observerMasterPort", packet));
            }
            (State::EpochSent, Packet::AckEpoch(ack)) => match ack.end_of_history() {
                // Transactions of this epoch come from the current leader, so they must not be
                // truncated.
                Some(seen) if seen > Zxid::new(self.epoch, 0) => State::Ahead {
                    last: ack.last_zxid,
                    seen,
                },
                _ => State::Queued {
                    last: ack.last_zxid,
                },
            },
            (State::EpochSent, _) => return Err(unexpected("ACKEPOCH", packet)),
            (_, Packet::Ack { zxid })
                if state.awaits_ack() && *zxid == Zxid::new(self.epoch, 0) =>
            {
                if let Some(id) = id {
                    core.catch_up_limits.reset(id);
                }
                send(link, Packet::UpToDate { zxid: Zxid::NONE }, out);
                State::Synced
            }
            (State::Synced, Packet::Ack { .. } | Packet::Ping { .. }) => State::Synced,
            (State::Synced, _) => return Err(unexpected("ACK or PING", packet)),
            _ => {
                return Err(unexpected(
                    "only the ACK of NEWLEADER during synchronisation",
                    packet,
                ));
            }
        };

        self.enter(link, next, now);
        Ok(())
    }

    /// Validates OBSERVERINFO, records the observer's ID and closes its older connection.
    fn register(
        &mut self,
        core: &Core,
        link: LinkId,
        info: &LearnerInfo,
        out: &mut Vec<Output>,
    ) -> Result<(), Misbehaved> {
        if info.protocol_version < LEARNER_PROTOCOL {
            return Err(Misbehaved::OldProtocol {
                got: info.protocol_version,
            });
        }
        let ours = core.election.ensemble().version();
        if info.config_version > ours {
            return Err(Misbehaved::ConfigAhead {
                ours,
                got: info.config_version,
            });
        }
        if info.server == Some(core.me()) {
            return Err(Misbehaved::OurId { id: core.me() });
        }

        // Observers outside the membership may share a negative ID.
        let is_same = |observer: &Observer| {
            observer.id == info.server && observer.id.is_some_and(|id| id.0 >= 0)
        };
        if let Some((&earlier, _)) = self
            .observers
            .iter()
            .find(|(_, observer)| is_same(observer))
        {
            self.close(earlier, LinkEnd::Replaced, out);
        }

        self.observers
            .entry(link)
            .and_modify(|observer| observer.id = info.server);
        Ok(())
    }

    /// Starts `plan` and returns the observer's next state. `older` is what was read from the log
    /// on disk.
    fn synchronise(
        &self,
        core: &Core,
        link: LinkId,
        last: Zxid,
        plan: SyncPlan,
        older: &[(Zxid, TxnBytes)],
        out: &mut Vec<Output>,
    ) -> State {
        if !self.has_slot(core, link, plan == SyncPlan::Snap) {
            return State::Queued { last };
        }

        let (first, after) = match plan {
            SyncPlan::ReadLog => {
                out.push(Output::ReadHistory { link, after: last });
                return State::ReadingLog { last };
            }
            SyncPlan::Snap => {
                out.push(Output::FreezeImage { link });
                return State::Freezing;
            }
            SyncPlan::Trunc { to } => (Packet::Trunc { zxid: to }, to),
            SyncPlan::Diff { after } => (
                Packet::Diff {
                    zxid: core.committed,
                },
                after,
            ),
        };

        send(link, first, out);
        self.send_history(core, link, after, older, out);
        State::DiffSent
    }

    /// Sends the commits after `after`, and then NEWLEADER. `older` supplies only those that
    /// precede the window in memory, because the log on disk also has uncommitted proposals.
    fn send_history(
        &self,
        core: &Core,
        link: LinkId,
        after: Zxid,
        older: &[(Zxid, TxnBytes)],
        out: &mut Vec<Output>,
    ) {
        let older = older
            .iter()
            .filter(|(zxid, _)| *zxid > after && *zxid <= core.history.after());
        for (zxid, txn) in older.chain(committed_after(core, after)).cloned() {
            send(link, Packet::Proposal { zxid, txn }, out);
            send(link, Packet::Commit { zxid }, out);
        }

        send(
            link,
            Packet::NewLeader {
                epoch: self.epoch,
                config: Some(core.election.ensemble().to_string()),
            },
            out,
        );
    }

    /// Whether another synchronisation of this kind may start. Snapshots have their own limit.
    fn has_slot(&self, core: &Core, link: LinkId, is_snapshot: bool) -> bool {
        let competes = |(other, observer): &(&LinkId, &Observer)| match observer.state {
            State::Freezing | State::SendingSnapshot | State::SnapshotSent => is_snapshot,
            State::ReadingLog { .. } | State::DiffSent => !is_snapshot && **other != link,
            _ => false,
        };

        let max = if is_snapshot {
            core.settings.snapshot_syncs_max
        } else {
            core.settings.diff_syncs_max
        };
        self.observers.iter().filter(competes).count() < max as usize
    }

    /// Closes the connections of observers that have timed out.
    pub(crate) fn on_tick(&mut self, core: &mut Core, now: Millis, out: &mut Vec<Output>) {
        if now < self.next_check {
            return;
        }

        self.next_check = now + core.half_tick();
        self.observers.retain(|&link, observer| {
            let catching_up = observer.id.filter(|_| observer.state.awaits_ack());
            let limit = match observer.state {
                State::Queued { .. }
                | State::ReadingLog { .. }
                | State::Freezing
                | State::SendingSnapshot => {
                    return true;
                }
                State::Ahead { .. } | State::Synced => core.sync_time(),
                _ => catching_up.map_or(core.init_time(), |id| core.catch_up_time(id)),
            };
            if now < observer.since + limit {
                return true;
            }

            if let Some(id) = catching_up {
                core.catch_up_limits.double(id);
            }
            out.push(Output::CloseLink {
                link,
                why: LinkEnd::Silent,
            });
            false
        });
    }

    fn state(&self, link: LinkId) -> Option<State> {
        self.observers.get(&link).map(|observer| observer.state)
    }

    fn enter(&mut self, link: LinkId, state: State, now: Millis) {
        if let Some(observer) = self.observers.get_mut(&link) {
            observer.state = state;
            observer.since = now;
        }
    }

    fn close(&mut self, link: LinkId, reason: LinkEnd, out: &mut Vec<Output>) {
        self.observers.remove(&link);
        out.push(Output::CloseLink { link, why: reason });
    }
}

fn committed_after(core: &Core, after: Zxid) -> impl Iterator<Item = &(Zxid, TxnBytes)> {
    core.history
        .entries_after(after)
        .take_while(|(zxid, _)| *zxid <= core.committed)
}
