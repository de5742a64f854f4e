//! A model of ZooKeeper's follower and observer (`Learner`, `Follower`, `Observer`,
//! `CommitProcessor`).
//!
//! One thread reads the link, and blocks while it writes an epoch or a snapshot; another syncs the
//! log and acknowledges. The model reports a violation for any packet order that would make
//! ZooKeeper exit (status 12 or 13), close the link or misbehave.

use super::database::read;
use super::pipeliner::Pipeliner;
use super::{Core, End, Input, Output, PeerEvent, Release};
use bytes::Bytes;
use oxkeeper_proto::jute::Writer;
use oxkeeper_proto::quorum::{
    AckEpoch, Forwarded, LEARNER_PROTOCOL, LearnerInfo, Packet, Revalidate, SessionTouch,
};
use oxkeeper_tree::ImageLoader;
use oxkeeper_types::{Epoch, Millis, OpCode, ServerId, SessionId, Xid, Zxid};
use oxkeeper_zab::LinkId;
use std::collections::VecDeque;

/// The timeout of the learner's own session, and the minimum interval between its requests.
const SESSION_MS: i32 = 4_000;
const REQUEST_INTERVAL_MS: i64 = 150;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Dialling,
    /// Until LEADERINFO.
    Introduced,
    /// Writing acceptedEpoch.
    Promising {
        counts: bool,
    },
    /// Until DIFF, TRUNC or SNAP.
    Promised,
    /// Reading the snapshot after SNAP.
    Reading {
        zxid: Zxid,
    },
    /// Until NEWLEADER.
    Syncing,
    /// Writing what the ACK of NEWLEADER promises.
    Accepting,
    /// Until UPTODATE.
    Accepted,
    Serving,
}

pub struct Learner {
    leader: ServerId,
    observer: bool,
    stage: Stage,
    link: Option<LinkId>,
    last_received: Millis,
    epoch: Epoch,
    /// After DIFF, transactions are logged. After SNAP or TRUNC, commits are applied in memory
    /// until NEWLEADER.
    logs: bool,
    last_queued: Zxid,
    not_logged: VecDeque<(Zxid, Bytes)>,
    committed: VecDeque<Zxid>,
    /// Logged before UPTODATE, and acknowledged after it.
    to_ack: Vec<Zxid>,
    /// Logged but not committed (`pendingTxns`).
    pending: VecDeque<(Zxid, Bytes)>,
    /// Input that arrived while the reader was blocked.
    unread: VecDeque<Input>,
    queued: RequestQueue,
    /// In runs with a full tree.
    pipeliner: Option<Pipeliner>,
}

/// This server's pending writes and syncs, in order. A response belongs to the first of them or to
/// another server (`CommitProcessor.queuedWriteRequests`).
#[derive(Default)]
struct RequestQueue {
    session: SessionId,
    /// The xid of each write; `None` for a sync.
    requests: VecDeque<Option<i32>>,
    next: i32,
    due: Millis,
}

impl Learner {
    pub(super) fn begin(core: &mut Core, leader: ServerId) -> Learner {
        core.out.push(Output::Dial { leader });
        Learner {
            leader,
            observer: !core.votes.is_voter(core.settings.me),
            stage: Stage::Dialling,
            link: None,
            last_received: core.now.monotonic,
            epoch: Epoch(0),
            logs: true,
            last_queued: Zxid::ZERO,
            not_logged: VecDeque::new(),
            committed: VecDeque::new(),
            to_ack: Vec::new(),
            pending: VecDeque::new(),
            unread: VecDeque::new(),
            queued: RequestQueue::default(),
            pipeliner: None,
        }
    }

    pub fn leader(&self) -> ServerId {
        self.leader
    }

    pub(super) fn links(&self) -> Vec<LinkId> {
        self.link.into_iter().collect()
    }

    fn link(&self) -> LinkId {
        self.link.expect("a connected learner has a link")
    }

    fn timeout(&self, core: &Core) -> Millis {
        let is_late = match core.settings.release {
            Release::V34 => self.stage == Stage::Serving,
            _ => matches!(self.stage, Stage::Accepted | Stage::Serving),
        };
        if is_late {
            core.settings.sync_time()
        } else {
            core.settings.init_time()
        }
    }

    /// A blocked reader cannot time out.
    fn is_blocked(&self) -> bool {
        matches!(self.stage, Stage::Promising { .. } | Stage::Accepting)
    }

    pub(super) fn deadline(&self, core: &Core) -> Millis {
        if self.is_blocked() {
            return Millis(i64::MAX);
        }

        let silent = self.last_received + self.timeout(core);
        if self.stage == Stage::Serving {
            let pipelined = self.pipeliner.as_ref().and_then(Pipeliner::deadline);
            silent.min(self.queued.due).min(pipelined.unwrap_or(silent))
        } else {
            silent
        }
    }

    /// Ends the role, and logs what the ACK of NEWLEADER promised. Releases before 3.9 can lose
    /// that here (ZOOKEEPER-4643, 4646, 4785); no ensemble survives those bugs, so the model omits
    /// them.
    pub(super) fn end(&mut self, core: &mut Core) {
        if !matches!(self.stage, Stage::Accepting | Stage::Accepted) {
            return;
        }

        for zxid in self.committed.drain(..) {
            match self.not_logged.pop_front() {
                Some((first, txn)) if first == zxid => core.history.append(zxid, txn),
                _ => return,
            }
        }
    }

    pub(super) fn on_input(&mut self, core: &mut Core, input: Input) -> Result<(), End> {
        match input {
            Input::Tick => self.on_tick(core),
            Input::Unreachable => Err(End::Looking),
            Input::Connected { link } if self.stage == Stage::Dialling => {
                self.link = Some(link);
                self.last_received = core.now.monotonic;
                self.introduce(core);
                Ok(())
            }
            // The port is only open while it leads.
            Input::Connected { link } | Input::Accepted { link } => {
                core.out.push(Output::Close { link });
                Ok(())
            }
            Input::Packet { link, .. } | Input::Image { link, .. } | Input::Closed { link }
                if self.link != Some(link) =>
            {
                Ok(())
            }
            input if self.is_blocked() => {
                self.unread.push_back(input);
                Ok(())
            }
            input => self.take(core, input),
        }
    }

    fn on_tick(&mut self, core: &mut Core) -> Result<(), End> {
        if !self.is_blocked() && core.now.monotonic >= self.last_received + self.timeout(core) {
            return Err(End::Looking);
        }

        if self.stage == Stage::Serving && core.now.monotonic >= self.queued.due {
            self.submit_requests(core);
        }
        if let Some(pipeliner) = &mut self.pipeliner
            && let Some(request) = pipeliner.on_tick(core.now.monotonic)
        {
            core.send(self.link(), request);
        }
        Ok(())
    }

    fn take(&mut self, core: &mut Core, input: Input) -> Result<(), End> {
        self.last_received = core.now.monotonic;
        match input {
            Input::Packet { packet, .. } => self.on_packet(core, packet),
            Input::Image { image, .. } => self.on_image(core, image),
            Input::Closed { .. } => Err(End::Looking),
            _ => unreachable!("only what comes over the link waits"),
        }
    }

    /// The write that blocked the reader has completed.
    pub(super) fn on_waited(&mut self, core: &mut Core) -> Result<(), End> {
        let link = self.link();
        match self.stage {
            Stage::Promising { counts } => {
                // Accepting an epoch does not change currentEpoch.
                let current_epoch = counts.then_some(core.history.current);
                let last_zxid = core.history.last_shown();
                core.send(
                    link,
                    Packet::AckEpoch(AckEpoch {
                        current_epoch,
                        last_zxid,
                        kept: None,
                    }),
                );
                self.stage = Stage::Promised;
            }
            Stage::Accepting => {
                core.send(
                    link,
                    Packet::Ack {
                        zxid: Zxid::new(self.epoch, 0),
                    },
                );
                self.stage = Stage::Accepted;
            }
            stage => unreachable!("no write is pending in {stage:?}"),
        }

        self.last_received = core.now.monotonic;
        while !self.is_blocked()
            && let Some(input) = self.unread.pop_front()
        {
            self.take(core, input)?;
        }

        Ok(())
    }

    fn introduce(&mut self, core: &mut Core) {
        let info = LearnerInfo {
            server: Some(core.settings.me),
            protocol_version: LEARNER_PROTOCOL,
            config_version: Zxid::ZERO,
        };
        let accepted_epoch = core.history.accepted;
        let packet = if self.observer {
            Packet::ObserverInfo {
                accepted_epoch,
                info,
            }
        } else {
            Packet::FollowerInfo {
                accepted_epoch,
                info,
            }
        };

        core.send(self.link(), packet);
        self.stage = Stage::Introduced;
    }

    fn on_packet(&mut self, core: &mut Core, packet: Packet) -> Result<(), End> {
        match self.stage {
            Stage::Introduced => self.on_leader_info(core, &packet),
            Stage::Promised => self.on_plan(core, &packet),
            Stage::Syncing | Stage::Accepted => self.on_sync_packet(core, packet),
            Stage::Serving => self.on_broadcast(core, packet),
            Stage::Reading { .. } => {
                Err(violation("a packet in the middle of a snapshot", &packet))
            }
            Stage::Dialling | Stage::Promising { .. } | Stage::Accepting => {
                unreachable!("nothing is read in {:?}", self.stage)
            }
        }
    }

    fn on_leader_info(&mut self, core: &mut Core, packet: &Packet) -> Result<(), End> {
        let Packet::LeaderInfo { epoch, .. } = *packet else {
            return Err(violation("no LEADERINFO", packet));
        };
        if epoch < core.history.accepted {
            return Err(End::Looking);
        }

        let counts = epoch > core.history.accepted;
        core.history.accepted = epoch;
        self.epoch = epoch;
        self.stage = Stage::Promising { counts };
        core.wait_for_disk();
        Ok(())
    }

    fn on_plan(&mut self, core: &mut Core, packet: &Packet) -> Result<(), End> {
        self.stage = Stage::Syncing;
        match *packet {
            Packet::Diff { .. } => {}
            Packet::Trunc { zxid } => {
                self.logs = false;
                if !core.history.truncate(zxid) {
                    return Err(End::NeedsHelp);
                }
                core.synced = core.synced.min(zxid);
                if core.history.last_logged() != zxid {
                    let text = format!(
                        "TRUNC to {zxid}, which its log does not have: {}",
                        core.history.last_logged()
                    );
                    return Err(End::Violation(text));
                }
            }
            Packet::Snap { zxid } => {
                self.logs = false;
                self.stage = Stage::Reading { zxid };
            }
            _ => return Err(violation("neither DIFF, TRUNC nor SNAP", packet)),
        }

        Ok(())
    }

    fn on_image(&mut self, core: &mut Core, image: Bytes) -> Result<(), End> {
        let Stage::Reading { zxid } = self.stage else {
            return Err(End::Violation("a snapshot without SNAP".to_string()));
        };
        if let Err(error) = ImageLoader::load(core.settings.tree, &image) {
            return Err(End::Violation(format!(
                "a snapshot at {zxid} that cannot be read: {error}"
            )));
        }

        core.history.install(zxid, image);
        core.synced = zxid;
        self.stage = Stage::Syncing;
        Ok(())
    }

    fn on_sync_packet(&mut self, core: &mut Core, packet: Packet) -> Result<(), End> {
        match packet {
            Packet::Proposal { zxid, txn } => self.queue(core, zxid, txn)?,
            Packet::Inform { zxid, txn } => {
                self.queue(core, zxid, txn)?;
                return self.on_sync_commit(core, zxid);
            }
            Packet::Commit { zxid } => return self.on_sync_commit(core, zxid),
            Packet::NewLeader { epoch, .. } if self.stage == Stage::Syncing => {
                if epoch != self.epoch {
                    return Err(End::Violation(format!(
                        "NEWLEADER of {epoch:?} behind LEADERINFO of {:?}",
                        self.epoch
                    )));
                }
                return self.accept(core);
            }
            Packet::UpToDate { .. } if self.stage == Stage::Accepted => self.serve(core)?,
            Packet::UpToDate { .. } => {
                return Err(End::Violation(
                    "UPTODATE before NEWLEADER was acknowledged".into(),
                ));
            }
            // ZooKeeper's switch ignores other packets.
            _ => {}
        }

        Ok(())
    }

    /// Queues a proposal during synchronisation (`enforceContinuousProposal`). Since 3.9.5 a gap
    /// closes the link; earlier releases only warn.
    fn queue(&mut self, core: &Core, zxid: Zxid, txn: Bytes) -> Result<(), End> {
        let last = self.last_queued;
        if last != Zxid::ZERO && zxid.0 != last.0 + 1 && zxid.epoch() <= last.epoch() {
            return Err(End::Violation(format!("a proposal of {zxid} after {last}")));
        }

        self.last_queued = zxid;
        // A leader also forwards transactions that its snapshot already contains.
        if zxid > core.history.base.zxid || core.history.base.image.is_none() {
            self.not_logged.push_back((zxid, txn));
        }
        Ok(())
    }

    fn on_sync_commit(&mut self, core: &mut Core, zxid: Zxid) -> Result<(), End> {
        if core.history.base.image.is_some() && zxid <= core.history.base.zxid {
            return Ok(());
        }

        let first = self.not_logged.front().map(|(zxid, _)| *zxid);
        if first.is_none() {
            // These releases log all proposals at NEWLEADER, then find none for this COMMIT and
            // drop the link (ZOOKEEPER-4394).
            let is_known = matches!(core.settings.release, Release::V380 | Release::V386);
            return Err(if is_known && self.stage == Stage::Accepted {
                End::Looking
            } else {
                End::Violation(format!("COMMIT of {zxid} without a proposal"))
            });
        }

        if self.logs {
            self.committed.push_back(zxid);
            return Ok(());
        }

        if first != Some(zxid) {
            return Err(End::Violation(format!(
                "COMMIT of {zxid}, where {first:?} comes next"
            )));
        }
        let (zxid, txn) = self.not_logged.pop_front().expect("checked above");
        core.history.append(zxid, txn);
        Ok(())
    }

    /// Handles NEWLEADER. The releases differ in what is durable before the ACK.
    fn accept(&mut self, core: &mut Core) -> Result<(), End> {
        core.history.current = self.epoch;
        self.logs = true;
        self.stage = Stage::Accepting;

        if self.observer {
            core.wait_for_disk();
            return Ok(());
        }

        match core.settings.release {
            Release::V34 => {}
            Release::V380 => {
                let acks_first = core.random.chance(50);
                self.log_all(core);
                if !acks_first {
                    // The log's sync thread loses the race.
                    self.stage = Stage::Accepted;
                    core.send(
                        self.link(),
                        Packet::Ack {
                            zxid: Zxid::new(self.epoch, 0),
                        },
                    );
                    core.sync_log();
                    return Ok(());
                }
                core.sync_log();
            }
            Release::V386 => {
                let before = core.history.last_logged();
                self.log_all(core);
                self.to_ack = core
                    .history
                    .log
                    .iter()
                    .map(|(zxid, _)| *zxid)
                    .filter(|zxid| *zxid > before)
                    .collect();
            }
            Release::V395 => {
                while let Some(zxid) = self.committed.pop_front() {
                    let Some((first, txn)) = self
                        .not_logged
                        .pop_front()
                        .filter(|(first, _)| *first == zxid)
                    else {
                        return Err(End::Violation(format!(
                            "COMMIT of {zxid}, and another proposal comes next"
                        )));
                    };
                    core.history.append(first, txn);
                }
            }
        }

        core.wait_for_disk();
        Ok(())
    }

    /// Logs all proposals, committed or not.
    fn log_all(&mut self, core: &mut Core) {
        for (zxid, txn) in self.not_logged.drain(..) {
            core.history.append(zxid, txn.clone());
            self.pending.push_back((zxid, txn));
        }
    }

    /// Handles UPTODATE: logs what has arrived since NEWLEADER, and starts serving.
    fn serve(&mut self, core: &mut Core) -> Result<(), End> {
        let link = self.link();
        core.send(
            link,
            Packet::Ack {
                zxid: Zxid::new(self.epoch, 0),
            },
        );
        core.votes.establish(self.epoch);

        for zxid in std::mem::take(&mut self.to_ack) {
            core.send(link, Packet::Ack { zxid });
            core.report(PeerEvent::Acknowledges { zxid });
        }

        self.stage = Stage::Serving;
        self.log_all(core);
        if core.synced < core.history.last_logged() {
            core.sync_log();
        }
        while let Some(zxid) = self.committed.pop_front() {
            self.commit(core, zxid)?;
        }

        self.queued = RequestQueue {
            due: core.now.monotonic + Millis(REQUEST_INTERVAL_MS),
            ..RequestQueue::default()
        };
        if core.settings.has_pipeliner {
            self.pipeliner = Some(Pipeliner::new(new_session(core, 0x60), core.now.monotonic));
        }
        Ok(())
    }

    fn on_broadcast(&mut self, core: &mut Core, packet: Packet) -> Result<(), End> {
        match packet {
            Packet::Proposal { zxid, txn } if !self.observer => {
                self.log(core, zxid, txn)?;
                core.sync_log();
            }
            Packet::Commit { zxid } if !self.observer => self.commit(core, zxid)?,
            Packet::Inform { zxid, txn } if self.observer => {
                self.log(core, zxid, txn)?;
                core.sync_log();
                self.commit(core, zxid)?;
            }
            Packet::Ping { zxid, .. } => {
                let session = self.queued.session;
                let touched = (session != SessionId::NONE).then_some(SessionTouch {
                    session,
                    timeout_ms: SESSION_MS,
                });
                let pipelined = self.pipeliner.as_ref().map(Pipeliner::touch);
                core.send(
                    self.link(),
                    Packet::Ping {
                        zxid,
                        touched: Some(touched.into_iter().chain(pipelined).collect()),
                    },
                );
            }
            Packet::Sync { .. } => match self.queued.requests.pop_front() {
                Some(None) => {}
                other => {
                    return Err(End::Violation(format!(
                        "SYNC, where {other:?} waits for its response"
                    )));
                }
            },
            Packet::Revalidate(Revalidate::Answer { session, .. })
                if self
                    .pipeliner
                    .as_mut()
                    .is_some_and(|it| it.on_revalidated(session)) =>
            {
                core.report(PeerEvent::Resumes);
            }
            Packet::Revalidate(_) => return Err(violation("an unsolicited response", &packet)),
            _ => return Err(violation("out of place while it serves", &packet)),
        }

        Ok(())
    }

    fn log(&mut self, core: &mut Core, zxid: Zxid, txn: Bytes) -> Result<(), End> {
        let last = core.history.last_shown();
        if !zxid.follows(last) {
            return Err(End::Violation(format!("a proposal of {zxid} after {last}")));
        }

        core.history.append(zxid, txn.clone());
        self.pending.push_back((zxid, txn));
        Ok(())
    }

    /// `FollowerZooKeeperServer.commit` exits with status 12 unless this is the oldest pending
    /// transaction.
    fn commit(&mut self, core: &mut Core, zxid: Zxid) -> Result<(), End> {
        match self.pending.pop_front() {
            Some((first, txn)) if first == zxid => {
                if let Some(pipeliner) = &mut self.pipeliner
                    && let Some(revalidate) = pipeliner.on_commit(&read(&txn))?
                {
                    core.send(self.link(), revalidate);
                }
                self.match_response(&txn)
            }
            other => Err(End::Violation(format!(
                "COMMIT of {zxid}, where {:?} comes next",
                other.map(|(zxid, _)| zxid)
            ))),
        }
    }

    /// Matches a commit with the pending requests. One that is not the oldest would never get its
    /// response.
    fn match_response(&mut self, txn: &Bytes) -> Result<(), End> {
        let header = read(txn).header;
        if header.session != self.queued.session || self.queued.requests.is_empty() {
            return Ok(());
        }

        if self.queued.requests.front() == Some(&Some(header.cxid)) {
            self.queued.requests.pop_front();
            return Ok(());
        }

        if self.queued.requests.contains(&Some(header.cxid)) {
            let text = format!(
                "request {} gets its response before {:?}",
                header.cxid,
                self.queued.requests.front()
            );
            return Err(End::Violation(text));
        }

        // The leader has expired the session.
        Ok(())
    }

    /// The log is durable up to `through`. Sends one ACK per transaction.
    pub(super) fn on_logged(&mut self, core: &mut Core, before: Zxid, through: Zxid) {
        if self.observer
            || !matches!(
                self.stage,
                Stage::Accepting | Stage::Accepted | Stage::Serving
            )
        {
            return;
        }

        let log = &core.history.log;
        let from = log.partition_point(|(zxid, _)| *zxid <= before);
        let upto = log.partition_point(|(zxid, _)| *zxid <= through);
        let zxids: Vec<Zxid> = log[from..upto.max(from)]
            .iter()
            .map(|(zxid, _)| *zxid)
            .collect();

        for zxid in zxids {
            core.send(self.link(), Packet::Ack { zxid });
            core.report(PeerEvent::Acknowledges { zxid });
        }
    }

    /// This server's own workload: a session, then pipelined writes and syncs.
    fn submit_requests(&mut self, core: &mut Core) {
        self.queued.due =
            core.now.monotonic + Millis(REQUEST_INTERVAL_MS + core.random.below(1_000) as i64);
        if self.queued.requests.len() > 6 {
            return;
        }

        if self.queued.session == SessionId::NONE {
            self.queued.session = new_session(core, 0x40);
            self.forward(
                core,
                OpCode::CreateSession,
                Xid(0),
                SESSION_MS.to_be_bytes().to_vec(),
            );
            return;
        }

        for _ in 0..core.random.between(1, 3) {
            let mut body = Vec::new();
            let mut w = Writer::new(&mut body);
            w.string("/");
            if core.random.chance(50) {
                self.forward(core, OpCode::Sync, Xid(self.queued.next), body);
            } else {
                // The version check fails, which still produces a transaction.
                w.buffer(None);
                w.int(i32::MAX);
                self.forward(core, OpCode::SetData, Xid(self.queued.next), body);
            }
        }
    }

    fn forward(&mut self, core: &mut Core, op: OpCode, xid: Xid, body: Vec<u8>) {
        self.queued
            .requests
            .push_back((op != OpCode::Sync).then_some(xid.0));
        self.queued.next = xid.0 + 1;

        let request = Forwarded {
            session: self.queued.session,
            xid,
            op: op.number(),
            body: body.into(),
        };
        core.send(
            self.link(),
            Packet::Request {
                request,
                auth: [].into(),
            },
        );
    }
}

/// No Oxkeeper server issues this ID, whose first byte is the server's ID plus `base`.
fn new_session(core: &mut Core, base: i64) -> SessionId {
    let time = core.now.wall.0 & 0xff_ffff_ffff;
    let me = core.settings.me.0;
    SessionId((base + me) << 56 | time << 8 | core.random.below(256) as i64)
}

fn violation(reason: &str, packet: &Packet) -> End {
    End::Violation(format!("{reason}: {}", packet.name()))
}
