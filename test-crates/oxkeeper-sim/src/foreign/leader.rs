//! A model of ZooKeeper's leader (`Leader`, `LearnerHandler`, `SessionTrackerImpl`).
//!
//! Each learner has a queue, which is sent once it contains NEWLEADER. An ACK counts only for the
//! transaction that it names. Outstanding proposals are sent without a COMMIT, which follows later.
//! A SYNC follows the COMMIT of the last proposal.

mod sync;

use super::stream::Stream;
use super::{Core, End, Input, Output, PeerEvent, Release};
use bytes::Bytes;
use oxkeeper_proto::client::keeper::is_envelope;
use oxkeeper_proto::quorum::{
    AckEpoch, Forwarded, LEARNER_PROTOCOL, LearnerInfo, Packet, Revalidate,
};
use oxkeeper_proto::txn::{TxnEntry, TxnHeader};
use oxkeeper_replica::pipeline::prep::{Prep, PrepRequest, Prepared};
use oxkeeper_replica::session::{Speaker, Tracker};
use oxkeeper_tree::Tree;
use oxkeeper_types::{Epoch, ErrorCode, Id, Millis, OpCode, ServerId, SessionId, Zxid};
use oxkeeper_zab::LinkId;
use std::collections::{BTreeMap, BTreeSet};

/// Snapshot nodes serialised between two transactions.
const NODES_AT_ONCE: usize = 3;

enum Stage {
    Connected,
    /// Until the epoch is chosen.
    Introduced,
    EpochSent,
    /// Until a quorum has promised.
    Promised {
        last: Zxid,
    },
    /// Later packets are queued; the snapshot starts at `due`.
    Waiting {
        due: Millis,
    },
    Streaming {
        stream: Stream,
        due: Millis,
    },
    /// Until its ACK of NEWLEADER.
    Syncing,
    /// Until the leader serves.
    Accepted,
    Serving,
}

struct Handler {
    id: ServerId,
    observer: bool,
    stage: Stage,
    last_received: Millis,
    /// Packets not yet sent.
    queue: Vec<Packet>,
    /// The sender thread has started.
    sends: bool,
}

struct Proposal {
    since: Millis,
    entry: TxnEntry,
    txn: Bytes,
    acks: BTreeSet<ServerId>,
}

pub struct Leader {
    /// The currentEpoch and last zxid at the election.
    summary: (Epoch, Zxid),
    /// The lowest epoch that no connected learner has accepted.
    epoch: Epoch,
    has_epoch: bool,
    connecting: BTreeSet<ServerId>,
    promised: BTreeSet<ServerId>,
    accepted: BTreeSet<ServerId>,
    step: Step,
    /// When the current step began.
    since: Millis,
    handlers: BTreeMap<LinkId, Handler>,
    tree: Tree,
    prep: Prep,
    tracker: Tracker,
    outstanding: BTreeMap<Zxid, Proposal>,
    last_proposed: Zxid,
    /// SYNCs to send after a transaction's COMMIT.
    syncs: BTreeMap<Zxid, Vec<LinkId>>,
    next_half_tick: Millis,
    is_half: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Debug)]
enum Step {
    /// Until a quorum has connected and acceptedEpoch is durable.
    Epoch,
    /// Until a quorum has sent ACKEPOCH and currentEpoch is durable.
    Promises,
    /// Until a quorum has acknowledged NEWLEADER.
    Accepts,
    Serves,
}

impl Leader {
    pub(super) fn begin(core: &mut Core) -> Leader {
        let now = core.now.monotonic;
        let mut tree = core.history.tree(core.settings.tree);
        tree.set_last_processed(core.history.last_shown());
        let mut leader = Leader {
            summary: (core.history.current, core.history.last_shown()),
            epoch: Epoch(-1),
            has_epoch: false,
            connecting: BTreeSet::new(),
            promised: BTreeSet::new(),
            accepted: BTreeSet::new(),
            step: Step::Epoch,
            since: now,
            handlers: BTreeMap::new(),
            tracker: Tracker::new(core.settings.tick, std::iter::empty(), now),
            tree,
            prep: Prep::new(core.settings.seed),
            outstanding: BTreeMap::new(),
            last_proposed: Zxid::ZERO,
            syncs: BTreeMap::new(),
            next_half_tick: now + Millis(core.settings.tick.0 / 2),
            is_half: true,
        };

        leader.on_promise_before(core, core.settings.me, core.history.accepted);
        leader
    }

    pub(super) fn links(&self) -> Vec<LinkId> {
        self.handlers.keys().copied().collect()
    }

    pub(super) fn deadline(&self) -> Millis {
        let streams = self
            .handlers
            .values()
            .filter_map(|handler| match &handler.stage {
                Stage::Waiting { due } | Stage::Streaming { due, .. } => Some(*due),
                _ => None,
            });
        streams.fold(self.next_half_tick, Millis::min)
    }

    fn epoch_zxid(&self) -> Zxid {
        Zxid::new(self.epoch, 0)
    }

    pub(super) fn on_input(&mut self, core: &mut Core, input: Input) -> Result<(), End> {
        let now = core.now.monotonic;
        match input {
            Input::Tick => self.on_tick(core),
            Input::Accepted { link } => {
                let id = ServerId(0);
                let handler = Handler {
                    id,
                    observer: false,
                    stage: Stage::Connected,
                    last_received: now,
                    queue: Vec::new(),
                    sends: false,
                };
                self.handlers.insert(link, handler);
                Ok(())
            }
            Input::Closed { link } => {
                self.handlers.remove(&link);
                Ok(())
            }
            Input::Packet { link, packet } => {
                if let Some(handler) = self.handlers.get_mut(&link) {
                    handler.last_received = now;
                    self.on_packet(core, link, packet)?;
                }
                Ok(())
            }
            Input::Image { .. } => Err(End::Violation("a learner sends a snapshot".to_string())),
            Input::Connected { link } => {
                core.out.push(Output::Close { link });
                Ok(())
            }
            Input::Unreachable => Ok(()),
            Input::Notification { .. } | Input::Written => unreachable!("handled by Peer::step"),
        }
    }

    fn drop_learner(&mut self, core: &mut Core, link: LinkId) {
        self.handlers.remove(&link);
        core.out.push(Output::Close { link });
    }

    fn on_packet(&mut self, core: &mut Core, link: LinkId, packet: Packet) -> Result<(), End> {
        let stage = &self.handlers[&link].stage;
        match (stage, packet) {
            (
                Stage::Connected,
                Packet::FollowerInfo {
                    accepted_epoch,
                    info,
                },
            ) => {
                self.on_introduced(core, link, accepted_epoch, info, false);
            }
            (
                Stage::Connected,
                Packet::ObserverInfo {
                    accepted_epoch,
                    info,
                },
            ) => {
                self.on_introduced(core, link, accepted_epoch, info, true);
            }
            (Stage::EpochSent, Packet::AckEpoch(ack)) => self.on_ack_epoch(core, link, ack),
            (Stage::Syncing, Packet::Ack { zxid }) => self.on_accepted(core, link, zxid),
            (Stage::Serving, Packet::Ack { zxid }) => {
                let id = self.handlers[&link].id;
                self.on_ack(core, id, zxid);
            }
            (
                Stage::Serving,
                Packet::Ping {
                    touched: Some(touched),
                    ..
                },
            ) => {
                touched
                    .iter()
                    .for_each(|touch| self.tracker.touch(touch.session, core.now.monotonic));
            }
            (
                Stage::Serving,
                Packet::Revalidate(Revalidate::Ask {
                    session,
                    timeout_ms,
                }),
            ) => {
                self.on_revalidate(core, link, session, timeout_ms);
            }
            (Stage::Serving, Packet::Request { request, auth }) => {
                self.on_request(core, link, &request, &auth)?
            }
            // ZooKeeper's handler thread reads nothing in this stage.
            (Stage::Accepted, _) => {}
            (Stage::Connected | Stage::EpochSent | Stage::Syncing, packet) => {
                return Err(End::Violation(format!(
                    "a learner sends {} in its handshake",
                    packet.name()
                )));
            }
            (_, packet) => {
                return Err(End::Violation(format!("a learner sends {}", packet.name())));
            }
        }

        Ok(())
    }

    fn on_introduced(
        &mut self,
        core: &mut Core,
        link: LinkId,
        accepted: Epoch,
        info: LearnerInfo,
        observer: bool,
    ) {
        let handler = self.handlers.get_mut(&link).expect("it has sent a packet");
        let id = info.server.unwrap_or(ServerId(-1));
        handler.id = id;
        handler.observer = observer;
        handler.stage = Stage::Introduced;

        self.on_promise_before(core, id, accepted);
        self.send_leader_info(core);
    }

    /// A server reports its acceptedEpoch (`getEpochToPropose`).
    fn on_promise_before(&mut self, core: &mut Core, id: ServerId, accepted: Epoch) {
        if self.has_epoch {
            if core.votes.is_voter(id) && accepted > self.epoch {
                core.report(PeerEvent::LocksOut { id });
            }
            return;
        }

        self.epoch = self.epoch.max(Epoch(accepted.0 + 1));
        if core.votes.is_voter(id) {
            self.connecting.insert(id);
        }

        if core.votes.has_quorum(&self.connecting) {
            self.has_epoch = true;
            core.history.accepted = self.epoch;
            core.wait_for_disk();
        }
    }

    /// The disk has written an epoch.
    pub(super) fn on_waited(&mut self, core: &mut Core) -> Result<(), End> {
        self.since = core.now.monotonic;
        match self.step {
            Step::Epoch => {
                self.step = Step::Promises;
                self.promised.insert(core.settings.me);
                self.send_leader_info(core);
                self.count_promises(core);
            }
            Step::Promises => {
                self.step = Step::Accepts;
                self.accepted.insert(core.settings.me);
                self.count_accepted(core);
            }
            step => unreachable!("nothing is written in step {step:?}"),
        }

        Ok(())
    }

    fn send_leader_info(&mut self, core: &mut Core) {
        if self.step == Step::Epoch {
            return;
        }

        let packet = Packet::LeaderInfo {
            epoch: self.epoch,
            protocol_version: LEARNER_PROTOCOL,
        };
        for (link, handler) in self
            .handlers
            .iter_mut()
            .filter(|(_, h)| matches!(h.stage, Stage::Introduced))
        {
            handler.stage = Stage::EpochSent;
            core.send(*link, packet.clone());
        }
    }

    /// `waitForEpochAck`: a learner that is ahead of the leader is disconnected and not counted.
    fn on_ack_epoch(&mut self, core: &mut Core, link: LinkId, ack: AckEpoch) {
        let handler = self.handlers.get_mut(&link).expect("it has sent a packet");
        handler.stage = Stage::Promised {
            last: ack.last_zxid,
        };
        let id = handler.id;

        if self.step == Step::Promises
            && let Some(current) = ack.current_epoch
        {
            if (current, ack.last_zxid) > self.summary {
                return self.drop_learner(core, link);
            }
            if ack.last_zxid != Zxid::NONE && core.votes.is_voter(id) {
                self.promised.insert(id);
            }
            self.count_promises(core);
        }

        self.synchronise(core);
    }

    fn count_promises(&mut self, core: &mut Core) {
        if core.votes.has_quorum(&self.promised) && core.history.current < self.epoch {
            core.history.current = self.epoch;
            core.wait_for_disk();
            self.synchronise(core);
        }
    }

    /// Synchronises each learner that has sent ACKEPOCH, once a quorum has.
    fn synchronise(&mut self, core: &mut Core) {
        if !core.votes.has_quorum(&self.promised) {
            return;
        }

        let links: Vec<(LinkId, Zxid)> = self
            .handlers
            .iter()
            .filter_map(|(link, handler)| match handler.stage {
                Stage::Promised { last } => Some((*link, last)),
                _ => None,
            })
            .collect();
        for (link, last) in links {
            self.choose(core, link, last);
        }
    }

    /// `waitForNewLeaderAck`: the first ACK is taken for that of NEWLEADER, whatever its zxid.
    fn on_accepted(&mut self, core: &mut Core, link: LinkId, zxid: Zxid) {
        let is_right = zxid == self.epoch_zxid();
        let handler = self.handlers.get_mut(&link).expect("it has sent a packet");
        handler.stage = Stage::Accepted;
        let id = handler.id;

        if self.step == Step::Serves {
            self.send_up_to_date(core);
        } else if is_right && core.votes.is_voter(id) {
            self.accepted.insert(id);
            self.count_accepted(core);
        }
    }

    fn count_accepted(&mut self, core: &mut Core) {
        let me = core.settings.me;
        if self.step != Step::Accepts
            || !self.accepted.contains(&me)
            || !core.votes.has_quorum(&self.accepted)
        {
            return;
        }

        self.step = Step::Serves;
        core.report(PeerEvent::Leads { epoch: self.epoch });
        core.report(PeerEvent::Delivers {
            through: core.history.last_logged(),
        });

        core.votes.establish(self.epoch);
        core.history.epoch_start = self.epoch_zxid();
        self.tree.set_last_processed(self.epoch_zxid());
        self.last_proposed = self.epoch_zxid();
        self.tracker = Tracker::new(
            core.settings.tick,
            self.tree.sessions().iter(),
            core.now.monotonic,
        );

        self.send_up_to_date(core);
    }

    fn send_up_to_date(&mut self, core: &mut Core) {
        for (link, handler) in self
            .handlers
            .iter_mut()
            .filter(|(_, h)| matches!(h.stage, Stage::Accepted))
        {
            handler.stage = Stage::Serving;
            core.send(*link, Packet::UpToDate { zxid: Zxid::NONE });
        }
    }

    /// Sends a packet to one learner, or queues it.
    fn send(&mut self, core: &mut Core, link: LinkId, packet: Packet) {
        let Some(handler) = self.handlers.get_mut(&link) else {
            return;
        };
        if handler.sends {
            core.send(link, packet);
        } else {
            handler.queue.push(packet);
        }
    }

    fn send_all(&mut self, core: &mut Core, observers: bool, packet: &Packet) {
        let gets = |handler: &Handler| {
            handler.observer == observers
                && (handler.sends
                    || matches!(
                        handler.stage,
                        Stage::Waiting { .. } | Stage::Streaming { .. }
                    ))
        };

        let links: Vec<LinkId> = self
            .handlers
            .iter()
            .filter(|(_, h)| gets(h))
            .map(|(link, _)| *link)
            .collect();
        links
            .into_iter()
            .for_each(|link| self.send(core, link, packet.clone()));
    }

    fn on_revalidate(
        &mut self,
        core: &mut Core,
        link: LinkId,
        session: SessionId,
        timeout_ms: i32,
    ) {
        let valid = self.tracker.get(session).is_some_and(|live| !live.closing);
        if valid {
            let timeout = Millis(i64::from(timeout_ms));
            self.tracker.track(
                session,
                timeout,
                Some(Speaker::Learner(link)),
                core.now.monotonic,
            );
        }

        self.send(
            core,
            link,
            Packet::Revalidate(Revalidate::Answer { session, valid }),
        );
    }

    fn on_request(
        &mut self,
        core: &mut Core,
        link: LinkId,
        request: &Forwarded,
        auth: &[Id],
    ) -> Result<(), End> {
        let Forwarded {
            session,
            xid,
            op,
            ref body,
        } = *request;
        let speaker = Speaker::Learner(link);

        let op = match OpCode::from_number(op) {
            Some(OpCode::Sync) => {
                match self.outstanding.is_empty() {
                    true => self.send(core, link, Packet::Sync { zxid: Zxid::ZERO }),
                    false => self.syncs.entry(self.last_proposed).or_default().push(link),
                }
                return Ok(());
            }
            Some(OpCode::CreateSession) => {
                let timeout = body.first_chunk().map_or(0, |ms| i32::from_be_bytes(*ms));
                self.tracker.track(
                    session,
                    Millis(i64::from(timeout)),
                    Some(speaker),
                    core.now.monotonic,
                );
                OpCode::CreateSession
            }
            Some(op) if is_envelope(op, body) => {
                panic!("a ZooKeeper leader is sent a Keeper write of session {session}")
            }
            Some(op) if op.is_write() => op,
            _ => {
                let zxid = self.next_zxid(core)?;
                let header = TxnHeader {
                    session,
                    cxid: xid.0,
                    zxid,
                    time: core.now.wall.0,
                };
                self.propose(core, Prepared::refusal(header, ErrorCode::Unimplemented));
                return Ok(());
            }
        };

        self.tracker.touch(session, core.now.monotonic);
        let session_check = self.tracker.check(session, speaker);
        self.prepare(
            core,
            &PrepRequest {
                xid,
                auth,
                session_check,
                ..PrepRequest::own(session, op, body)
            },
        )
    }

    /// A leader with an exhausted counter resigns, dropping its outstanding proposals
    /// (ZOOKEEPER-1277).
    fn next_zxid(&self, core: &Core) -> Result<Zxid, End> {
        let next = Zxid(self.last_proposed.0 + 1);
        if next.counter() > core.settings.counter_max {
            Err(End::Looking)
        } else {
            Ok(next)
        }
    }

    fn prepare(&mut self, core: &mut Core, request: &PrepRequest<'_>) -> Result<(), End> {
        let zxid = self.next_zxid(core)?;
        let mut prepared = self.prep.prepare(
            &self.tree,
            &core.settings.prep,
            request,
            zxid,
            core.now.wall,
        );

        if core.settings.release == Release::V34 {
            prepared.entry.digest = None;
        }
        if request.op == OpCode::CloseSession {
            self.tracker.set_closing(request.session);
        }

        self.propose(core, prepared);
        Ok(())
    }

    fn propose(&mut self, core: &mut Core, prepared: Prepared) {
        let entry = prepared.entry;
        let zxid = entry.header.zxid;
        let mut txn = Vec::new();
        entry.write(&mut txn);
        let txn = Bytes::from(txn);
        core.report(PeerEvent::Proposes {
            zxid,
            txn: txn.clone(),
        });

        self.last_proposed = zxid;
        core.history.append(zxid, txn.clone());
        core.sync_log();

        let since = core.now.monotonic;
        self.outstanding.insert(
            zxid,
            Proposal {
                since,
                entry,
                txn: txn.clone(),
                acks: BTreeSet::new(),
            },
        );
        self.send_all(core, false, &Packet::Proposal { zxid, txn });
    }

    /// The leader's own log counts as an ACK.
    pub(super) fn on_logged(
        &mut self,
        core: &mut Core,
        before: Zxid,
        through: Zxid,
    ) -> Result<(), End> {
        let logged: Vec<Zxid> = self
            .outstanding
            .range(Zxid(before.0 + 1)..=through)
            .map(|(zxid, _)| *zxid)
            .collect();
        logged
            .into_iter()
            .for_each(|zxid| self.on_ack(core, core.settings.me, zxid));
        Ok(())
    }

    /// `processAck` and `tryToCommit`: one transaction at a time, in order.
    fn on_ack(&mut self, core: &mut Core, id: ServerId, zxid: Zxid) {
        let Some(proposal) = self.outstanding.get_mut(&zxid) else {
            return;
        };

        proposal.acks.insert(id);
        if !core.votes.has_quorum(&proposal.acks)
            || self.outstanding.contains_key(&Zxid(zxid.0 - 1))
        {
            return;
        }

        let Proposal { entry, txn, .. } = self.outstanding.remove(&zxid).expect("looked up above");
        self.send_all(core, false, &Packet::Commit { zxid });
        self.send_all(core, true, &Packet::Inform { zxid, txn });

        self.apply(core, &entry);
        for link in self.syncs.remove(&zxid).unwrap_or_default() {
            self.send(core, link, Packet::Sync { zxid: Zxid::ZERO });
        }
    }

    /// Snapshots in progress advance between transactions.
    fn apply(&mut self, core: &mut Core, entry: &TxnEntry) {
        for handler in self.handlers.values_mut() {
            if let Stage::Streaming { stream, .. } = &mut handler.stage {
                stream.write_nodes(&self.tree, NODES_AT_ONCE);
            }
        }

        let zxid = entry.header.zxid;
        self.tree.apply(entry, &mut Vec::new());
        self.prep.applied(zxid);
        if entry.txn.op() == OpCode::CloseSession {
            self.tracker.remove(entry.header.session);
        }

        core.report(PeerEvent::Delivers { through: zxid });
    }

    fn on_tick(&mut self, core: &mut Core) -> Result<(), End> {
        let now = core.now.monotonic;
        self.write_streams(core);

        if now < self.next_half_tick {
            return Ok(());
        }
        self.next_half_tick = now + Millis(core.settings.tick.0 / 2);

        self.drop_late_learners(core);

        if self.step != Step::Serves {
            return if now >= self.since + core.settings.init_time() {
                Err(End::Looking)
            } else {
                Ok(())
            };
        }

        self.is_half = !self.is_half;
        if self.is_half {
            let synced = self.handlers.values().filter(|h| !h.observer).map(|h| h.id);
            if !core
                .votes
                .has_quorum(&synced.chain([core.settings.me]).collect())
            {
                return Err(End::Looking);
            }
        }

        let ping = Packet::Ping {
            zxid: self.last_proposed,
            touched: None,
        };
        let links: Vec<LinkId> = self
            .handlers
            .iter()
            .filter(|(_, h)| h.sends)
            .map(|(link, _)| *link)
            .collect();
        links
            .into_iter()
            .for_each(|link| core.send(link, ping.clone()));

        for session in self.tracker.expire(now) {
            self.prepare(
                core,
                &PrepRequest::own(session, OpCode::CloseSession, &Bytes::new()),
            )?;
        }

        Ok(())
    }

    /// Closes the links on which `initLimit` or `syncLimit` has passed.
    fn drop_late_learners(&mut self, core: &mut Core) {
        let now = core.now.monotonic;
        let init = core.settings.init_time();
        let sync = core.settings.sync_time();

        // `SyncLimitCheck`: drops a follower whose ACK is overdue.
        let oldest = self
            .outstanding
            .first_key_value()
            .map(|(_, p)| p)
            .filter(|p| now >= p.since + sync);
        let owes =
            |h: &Handler| !h.observer && oldest.is_some_and(|oldest| !oldest.acks.contains(&h.id));
        let is_late = |handler: &Handler| match handler.stage {
            Stage::Connected | Stage::EpochSent | Stage::Syncing => {
                now >= handler.last_received + init
            }
            Stage::Serving => now >= handler.last_received + sync || owes(handler),
            _ => false,
        };

        let late: Vec<LinkId> = self
            .handlers
            .iter()
            .filter(|(_, h)| is_late(h))
            .map(|(link, _)| *link)
            .collect();
        late.into_iter()
            .for_each(|link| self.drop_learner(core, link));
    }
}
