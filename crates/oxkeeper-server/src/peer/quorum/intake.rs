//! The receiving half of a quorum connection: decodes packets from the socket into the core's
//! queue.
//!
//! The link's reader thread blocks on the socket and submits all complete packets of a read
//! together. It stops reading while the core's queue is full. Once the link is synchronised, it
//! leaves the reading to the first I/O thread whenever that has room ([`crate::shared::hosting`]).
//! On the link to the leader, an I/O thread that is about to serve reads also drains the socket, so
//! that earlier commits are queued even if its usual reader is late.

use super::buffer_density::BufferDensity;
use super::flow_control::overruns_uplink;
use super::held_requests::UNPERMITTED_BYTES_MAX;
use super::link::{PeerLink, Side};
use super::uncommitted::Uncommitted;
use crate::peer::auth::log_accepted;
use crate::peer::catch_up::budget::{CatchUp, SnapshotNeed, held_bytes};
use crate::peer::catch_up::fuzzy_snapshot::FuzzySnapshot;
use crate::peer::catch_up::snapshot_receiver::{SnapshotError, SnapshotReceiver};
use crate::peer::certificates::{ForbiddenWrite, ReadOnlyLearner};
use crate::peer::directory::WrongCertificate;
use crate::peer::handshake::Handshake;
use crate::peer::shared::PeerShared;
use crate::shared::core_message::CoreMessage;
use crate::shared::core_queue::{Inlet, to_core};
use crate::shared::history::ReceivedSnapshot;
use crate::shared::hosting::{Guest, LoadMeter};
use crate::util::lock::lock;
use bytes::{Buf, Bytes, BytesMut};
use oxkeeper_machine::net::{Protection, Registry, TcpStream};
use oxkeeper_machine::sync::atomic::AtomicBool;
use oxkeeper_machine::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_proto::internal::{LagNotice, Permit, WritePause};
use oxkeeper_proto::jute::DecodeError;
use oxkeeper_proto::quorum::{Packet, PacketRead, PacketReader};
use oxkeeper_replica::Event;
use oxkeeper_replica::admission_io::AdmissionEvent;
use oxkeeper_zab::Event as ZabEvent;
use std::io::{self, ErrorKind};

/// Packets are slices of the receive buffer. It is renewed when less than the minimum is left, with
/// a size that grows between the other two whenever a read fills it, so that a batch arrives in one
/// piece.
const READ_BYTES_MIN: usize = 16 << 10;
const BUFFER_BYTES_MIN: usize = 64 << 10;
const BUFFER_BYTES_MAX: usize = 512 << 10;

/// How often a hosted link is read without an event.
const HOSTED_INTERVAL: Duration = Duration::from_secs(60);

/// The polling interval while the disk's backlog is full.
const DISK_PAUSE: Duration = Duration::from_millis(5);

/// How often a link's threads remind the core of a state that lasts.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The offset of a packet's data length, after the type and the zxid.
const LENGTH_AT: usize = 12;

/// The receiving half of a link.
pub struct Intake {
    shared: Arc<PeerShared>,
    link: Arc<PeerLink>,
    decoder: Mutex<FrameDecoder>,
    /// The holder of `decoder` may have read bytes from the socket that are not in the core's queue
    /// yet.
    taking: AtomicBool,
}

impl Intake {
    pub fn new(shared: &Arc<PeerShared>, link: &Arc<PeerLink>) -> Intake {
        let shared = shared.clone();
        let link = link.clone();
        Intake {
            shared,
            link,
            decoder: Mutex::default(),
            taking: AtomicBool::new(false),
        }
    }

    /// For the reader thread: reads until the link ends, and returns the reason.
    pub fn read_all(&self) -> String {
        self.read_until_end(|_| {})
    }

    /// Like [`Intake::read_all`], but lets the host (the first I/O thread) read when it can.
    pub(super) fn read_or_visit(self: &Arc<Intake>) -> String {
        // Decryption is worth a thread, and buffers input for which no event comes.
        let is_plain = self.link.socket.protection() == Protection::None;
        self.read_until_end(|load_percent| {
            if is_plain && lock(&self.decoder).is_steady() {
                self.shared.core.hosting.visit(self.clone(), load_percent);
            }
        })
    }

    /// Returns the reason for the end. `on_load` gets each new measurement of this thread's load,
    /// in percent.
    fn read_until_end(&self, on_load: impl Fn(u32)) -> String {
        let mut meter = LoadMeter::new();
        let is_sole_reader = self.link.side == Side::Leader;
        if is_sole_reader && let Err(error) = self.authenticate() {
            return error.to_string();
        }

        let mut has_small_pile = false;
        loop {
            meter.sample().into_iter().for_each(&on_load);
            if let Some(piled_up) = self.wait_for_the_disk() {
                // Behind a larger one, the learner's own queue may hold more.
                has_small_pile = (1..=BUFFER_BYTES_MIN).contains(&piled_up);

                // Reading the rest first would keep clients on a server that has lost its leader.
                if !self.link.is_open() {
                    let ended = &mut lock(&self.decoder).ended;
                    return ended.get_or_insert(EndReason::Broken.into()).to_string();
                }
            }

            // On a learner, I/O threads read this socket too, so wait without holding the lock.
            if !is_sole_reader
                && let Err(error) = self.link.socket.wait_readable()
                && error.kind() != ErrorKind::Interrupted
            {
                return lock(&self.decoder)
                    .classify_error(&self.shared, error)
                    .to_string();
            }

            let taken = self.take(&mut lock(&self.decoder), is_sole_reader);
            if has_small_pile && self.link.socket.arrived() == 0 {
                has_small_pile = false;
                self.report_unread(false);
            }
            self.shared.core.help();
            if let Err(reason) = taken {
                return reason.to_string();
            }
        }
    }

    /// No packet of a learner reaches the core before this succeeds.
    fn authenticate(&self) -> io::Result<()> {
        let Intake { shared, link, .. } = self;
        if shared.auth.is_enabled() {
            let mut handshake = Handshake::new(
                &link.socket,
                Instant::now() + shared.options.snapshot_pause_max,
            );
            log_accepted(
                link.address,
                shared
                    .auth
                    .accept(&mut handshake, &shared.directory.get().addresses(), None)?,
            );
            lock(&self.decoder)
                .buffer
                .extend_from_slice(&handshake.finish()?);
        }
        Ok(())
    }

    /// Back-pressure: input stays in the socket while the log or a snapshot lags. After a long wait
    /// the peer appears silent, but by then the local disk counts as stalled too.
    ///
    /// If it has waited, returns how much input has piled up in the socket.
    fn wait_for_the_disk(&self) -> Option<usize> {
        if !self.is_disk_behind() {
            return None;
        }

        self.report_unread(true);
        let mut reported_at = Instant::now();
        while self.link.is_open()
            && self.shared.core.supervisor.sleep(DISK_PAUSE)
            && self.is_disk_behind()
        {
            if reported_at.elapsed() >= REPORT_INTERVAL {
                reported_at = Instant::now();
                self.report_unread(true);
            }
        }

        let piled_up = self.link.socket.arrived();
        self.report_unread(piled_up > 0);
        Some(piled_up)
    }

    /// No session may expire because a PING or a report waits in the socket.
    fn report_unread(&self, is_unread: bool) {
        let link = self.link.id;
        let event = ZabEvent::LinkUnread { link, is_unread };
        self.shared.core.enqueue(to_core(event));
    }

    /// A leader needs its learners' ACKs, so it pauses their writers instead, and stops reading
    /// only if that has no effect.
    fn is_disk_behind(&self) -> bool {
        let backlog = &self.shared.server.history.backlog;
        let for_snapshots = self.shared.core.memory.snapshot_pause.get();
        match self.link.side {
            // An observer master logs nothing that it reads from its observers.
            Side::Leader if self.shared.is_serving_follower.load(Relaxed) => false,
            Side::Leader => backlog.is_overrun() || for_snapshots == WritePause::All,
            // What waits for the core goes to the disk next.
            Side::Learner(_) => {
                backlog.room() <= self.shared.core.queued_peer_bytes()
                    || for_snapshots != WritePause::None
            }
        }
    }

    /// Reads once and returns the number of bytes. An error ends the link.
    fn take(&self, decoder: &mut FrameDecoder, may_block: bool) -> Result<usize, Arc<EndReason>> {
        if let Some(reason) = &decoder.ended {
            return Err(reason.clone());
        }

        self.taking.store(true, Release);
        let taken = decoder.take(&self.shared, &self.link, may_block);
        self.taking.store(false, Release);

        taken.map_err(|reason| decoder.ended.insert(Arc::new(reason)).clone())
    }
}

impl Guest for Intake {
    fn register(&self, registry: &Registry, token: usize) -> io::Result<()> {
        registry.register(&self.link.socket, token)
    }

    fn deregister(&self, registry: &Registry) -> io::Result<()> {
        registry.deregister(&self.link.socket)
    }

    /// Reads once, on the host. Returns the time until the next call, or `None` to give the link
    /// back to the reader thread, which handles errors, back-pressure and snapshots.
    fn run(&self, is_closed: bool, _: &mut Vec<CoreMessage>) -> Option<Duration> {
        let mut decoder = lock(&self.decoder);
        if is_closed || !decoder.is_steady() || self.is_disk_behind() {
            return None;
        }

        if self.take(&mut decoder, false).is_err() {
            // Otherwise the reader thread would wait for more input before it reports the error.
            self.link.shut_down();
            return None;
        }

        decoder.is_steady().then_some(if decoder.was_filled {
            Duration::ZERO
        } else {
            HOSTED_INTERVAL
        })
    }
}

impl Inlet for Intake {
    /// Queues the packets that have reached the socket. Returns false if there was no input, and no
    /// other thread was in the middle of a read.
    ///
    /// Never blocks on the socket. An incomplete packet does not count as arrived, and neither does
    /// one for which a slow disk leaves no memory.
    fn take_arrived(&self) -> bool {
        let backlog = &self.shared.server.history.backlog;
        if backlog.is_overrun() {
            return false;
        }

        let mut arrived = self.link.socket.arrived();
        if arrived == 0 && !self.taking.load(Acquire) {
            return false;
        }

        let mut decoder = lock(&self.decoder);
        // Snapshots are left to the reader thread: they take long, and no client is served
        // meanwhile.
        while arrived > 0 && decoder.snapshot.is_none() && !backlog.is_overrun() {
            match self.take(&mut decoder, false) {
                Ok(0) => break,
                Ok(n) => arrived = arrived.saturating_sub(n),
                Err(_) => {
                    // This wakes the reader thread, which reports the error.
                    self.link.shut_down();
                    break;
                }
            }
        }

        true
    }
}

/// Decodes the byte stream into packets and snapshots.
#[derive(Default)]
struct FrameDecoder {
    /// The size of the next receive buffer.
    buffer_bytes: usize,
    /// The last read may have left input in the socket.
    was_filled: bool,
    /// A PING has arrived, so the handshake is over.
    has_pinged: bool,
    reader: PacketReader,
    /// Input that has not been decoded yet.
    buffer: BytesMut,
    density: BufferDensity,
    /// The minimum length of `buffer` for a complete packet.
    wanted: usize,
    events: Vec<CoreMessage>,
    /// The memory that the transactions and forwarded requests among them take.
    event_bytes: usize,
    /// A raw snapshot stream is being received.
    snapshot: Option<SnapshotReceiver>,
    /// The peer has sent a status. Its snapshots are exact, and its proposals have a window.
    is_oxkeeper: bool,
    fuzzy: Option<FuzzySnapshot>,
    held: CatchUp,
    uncommitted: Uncommitted,
    read_only: Option<ReadOnlyLearner>,
    /// The socket has a read timeout.
    has_timeout: bool,
    /// Why the link has ended. The reader thread reports it, whichever thread has found it.
    ended: Option<Arc<EndReason>>,
}

impl FrameDecoder {
    /// Reads once, and submits the complete packets to the core. Returns the number of bytes read.
    fn take(
        &mut self,
        shared: &PeerShared,
        link: &PeerLink,
        may_block: bool,
    ) -> Result<usize, EndReason> {
        if self.buffer.capacity() - self.buffer.len() < READ_BYTES_MIN {
            let missing = self
                .wanted
                .saturating_sub(self.buffer.len())
                .min(shared.options.packet_bytes_max);
            self.buffer.reserve(
                self.buffer_bytes
                    .max(BUFFER_BYTES_MIN)
                    .max(missing + READ_BYTES_MIN),
            );
            self.density.on_new_buffer(self.buffer.capacity());
        }

        let room = (self.buffer.capacity() - self.buffer.len()).min(BUFFER_BYTES_MAX);
        self.was_filled = false;
        match link.socket.receive_into(&mut self.buffer, room, may_block) {
            Ok(0) => Err(EndReason::Closed),
            Ok(n) => {
                let decoded = self
                    .decode(shared, link)
                    .and_then(|()| self.update_timeout(shared, &link.socket));
                self.submit(shared);
                self.was_filled = !link.socket.is_emptied(n, room);
                self.buffer_bytes = self
                    .buffer_bytes
                    .max(4 * n)
                    .min(buffer_bytes_max(shared, link));
                decoded.map(|()| n)
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {
                self.was_filled = true;
                Ok(0)
            }
            // Another thread has read the input.
            Err(error) if error.kind() == ErrorKind::WouldBlock && !may_block => Ok(0),
            Err(error) => Err(self.classify_error(shared, error)),
        }
    }

    fn submit(&mut self, shared: &PeerShared) {
        let bytes = std::mem::take(&mut self.event_bytes);
        let bytes_max = shared.server.history.backlog.overrun_bytes();
        shared
            .core
            .enqueue_with_bytes(&mut self.events, bytes, bytes_max);
    }

    /// Whether only ordinary packets are expected.
    fn is_steady(&self) -> bool {
        self.has_pinged && !self.withholds_snapshot() && self.ended.is_none()
    }

    /// Whether Zab waits for a snapshot, and so has no timeout of its own.
    fn withholds_snapshot(&self) -> bool {
        self.snapshot.is_some() || self.fuzzy.is_some()
    }

    /// `WouldBlock` during a snapshot means that the read timeout has expired.
    fn classify_error(&self, shared: &PeerShared, error: io::Error) -> EndReason {
        if self.withholds_snapshot() && error.kind() == ErrorKind::WouldBlock {
            return EndReason::SnapshotStalled(shared.options.snapshot_pause_max);
        }

        EndReason::Read(error)
    }

    /// Zab's timeouts see only packets, so a snapshot stream gets a timeout of `initLimit` per
    /// read, as in ZooKeeper.
    fn update_timeout(&mut self, shared: &PeerShared, socket: &TcpStream) -> Result<(), EndReason> {
        if self.has_timeout == self.withholds_snapshot() {
            return Ok(());
        }

        self.has_timeout = self.withholds_snapshot();
        let pause = shared.options.snapshot_pause_max;
        let result = socket.set_read_timeout(
            self.has_timeout
                .then_some(pause)
                .filter(|pause| !pause.is_zero()),
        );
        result.map_err(EndReason::SetTimeout)
    }

    /// Turns the buffer into events, and keeps the start of an incomplete packet in it.
    fn decode(&mut self, shared: &PeerShared, link: &PeerLink) -> Result<(), EndReason> {
        while self.buffer.len() >= self.wanted.max(1) {
            let stream = self.buffer.split().freeze();
            let consumed = match self.snapshot {
                Some(_) => self.take_snapshot(shared, link, &stream)?,
                None => self.take_packets(shared, link, &stream)?,
            };

            // The end of a large packet's buffer would keep all of it alive.
            if consumed > buffer_bytes_max(shared, link) {
                self.buffer = BytesMut::new();
            }

            let rest = &stream[consumed..];
            self.buffer.extend_from_slice(rest);
            if self.snapshot.is_some() {
                self.submit(shared);
            }

            // After an incomplete packet, nothing more can be decoded.
            self.wanted = if self.snapshot.is_some() {
                0
            } else {
                packet_bytes_min(rest)
            };
            if consumed == 0 {
                break;
            }
        }
        Ok(())
    }

    /// Decodes complete packets, up to and including a SNAP. Returns the number of bytes consumed.
    fn take_packets(
        &mut self,
        shared: &PeerShared,
        link: &PeerLink,
        stream: &Bytes,
    ) -> Result<usize, EndReason> {
        let mut rest = stream.clone();
        while !rest.is_empty() {
            let read = self.reader.read(&rest, shared.options.packet_bytes_max);
            match read.map_err(EndReason::Malformed)? {
                PacketRead::Partial => break,
                PacketRead::Whole {
                    mut packet,
                    consumed,
                } => {
                    self.identify_learner(shared, link, &packet)?;

                    if let Some(status) =
                        oxkeeper_proto::status::of_handshake(&packet, &rest[..consumed])
                    {
                        let event = AdmissionEvent::HandshakeStatus {
                            link: link.id,
                            status: status.into(),
                        };
                        self.events.push(Event::Admission(event).into());
                        self.is_oxkeeper = true;
                    }

                    rest.advance(consumed);
                    link.stats.on_receive(&packet);

                    if self.read_only.is_some() && !self.restrict(shared, link, &mut packet)? {
                        continue;
                    }

                    // These are not for Zab. The tick makes the core review its flow control.
                    if take_flow_control(link, &packet) {
                        shared.has_flow_news.store(true, Release);
                        self.events.push(Event::Tick.into());
                        continue;
                    }

                    if overruns_uplink(shared, link, &packet) {
                        tracing::warn!(
                            "closing the connection with {}: it forwards more than the link to the \
                             leader carries, and memory is short. Lower its \
                             globalOutstandingLimit, or raise memoryLimitInMb",
                            link.peer()
                        );
                        return Err(EndReason::OutOfMemory);
                    }

                    if link.side != Side::Leader {
                        self.admit_from_leader(&mut packet, shared)?;
                    } else if matches!(packet, Packet::Request { .. }) {
                        // A ZooKeeper learner can forward faster than the core prepares.
                        self.event_bytes += consumed;
                    }

                    self.advance_fuzzy_snapshot(link, &packet);
                    self.has_pinged |= matches!(packet, Packet::Ping { .. });
                    let snap = match packet {
                        Packet::Snap { zxid } if link.side != Side::Leader => Some(zxid),
                        _ => None,
                    };
                    self.events.pop_if(|previous| supersedes(&packet, previous));
                    self.events.push(to_core(ZabEvent::Packet {
                        link: link.id,
                        packet,
                    }));

                    // What follows a SNAP is a raw stream, not packets.
                    if let Some(zxid) = snap {
                        let room = shared.core.memory.second_tree_max();
                        let receiver = SnapshotReceiver::begin_within(
                            &shared.server,
                            link.address,
                            zxid,
                            room,
                        );
                        self.snapshot = Some(receiver.map_err(Box::new)?);
                        break;
                    }
                }
            }
        }

        Ok(stream.len() - rest.len())
    }

    /// Checks the certificate of a learner that introduces itself, and names the link after it.
    fn identify_learner(
        &mut self,
        shared: &PeerShared,
        link: &PeerLink,
        packet: &Packet,
    ) -> Result<(), EndReason> {
        if let Packet::FollowerInfo { info, .. } | Packet::ObserverInfo { info, .. } = packet {
            let directory = shared.directory.get();
            self.read_only = ReadOnlyLearner::of(&directory, info.server, &link.socket)?;

            let server = info.server.map_or(-1, |server| server.0);
            let is_observer = matches!(packet, Packet::ObserverInfo { .. });
            link.is_observer.store(is_observer, Relaxed);
            link.introduced(server, info.protocol_version);
            tracing::info!("{} connected as a learner", link.peer());
        }
        Ok(())
    }

    /// Returns whether to pass on the packet of a learner that could only read so far.
    #[cold]
    fn restrict(
        &mut self,
        shared: &PeerShared,
        link: &PeerLink,
        packet: &mut Packet,
    ) -> Result<bool, EndReason> {
        if let Some(learner) = self.read_only
            && !learner.is_verified_member(&shared.directory.get(), &link.socket)?
        {
            return Ok(ReadOnlyLearner::filter(packet)?);
        }

        self.read_only = None;
        Ok(true)
    }

    /// Fails if a learner has no memory for the packet.
    #[inline]
    fn admit_from_leader(
        &mut self,
        packet: &mut Packet,
        shared: &PeerShared,
    ) -> Result<(), EndReason> {
        let memory = &shared.core.memory;
        let may_ask = || self.is_oxkeeper && shared.snapshot_request_bytes().is_some();
        if let Err(need) = self.held.admit(packet, memory, may_ask) {
            return Err(self.request_snapshot(need));
        }
        if let Packet::Proposal { txn, .. } | Packet::Inform { txn, .. } = packet {
            self.event_bytes += held_bytes(txn);

            // ZooKeeper's transactions can fill the memory, so they may take no more than they count.
            if !self.is_oxkeeper || !self.density.shares(txn.len()) {
                *txn = Bytes::copy_from_slice(txn);
            }
        }
        if self.is_oxkeeper || self.uncommitted.admit(packet, memory) {
            return Ok(());
        }

        tracing::warn!(
            "disconnecting from the leader: there is no memory for the writes that ZooKeeper has \
             proposed and not committed. Lower its globalOutstandingLimit, or raise the memory limit"
        );
        Err(EndReason::OutOfMemory)
    }

    /// Gives up the synchronisation.
    #[cold]
    fn request_snapshot(&mut self, need: SnapshotNeed) -> EndReason {
        tracing::warn!("{need}");
        self.events.push(to_core(ZabEvent::PreferSnapshot));
        match need {
            SnapshotNeed::OutOfMemory => EndReason::OutOfMemory,
            SnapshotNeed::SlowDiff => EndReason::SlowDiff,
        }
    }

    /// Feeds the snapshot receiver, and returns how many bytes belonged to the snapshot.
    fn take_snapshot(
        &mut self,
        shared: &PeerShared,
        link: &PeerLink,
        bytes: &[u8],
    ) -> Result<usize, EndReason> {
        let mut snapshot = self.snapshot.take().expect("a snapshot is being received");
        snapshot.limit_memory(shared.core.memory.second_tree_max());
        let taken = snapshot.consume(bytes).map_err(Box::new)?;
        self.held
            .on_snapshot(snapshot.tree_bytes(), snapshot.resident_bytes());

        if snapshot.is_whole() {
            let snapshot = Box::new(snapshot.complete().map_err(Box::new)?);
            if oxkeeper_tree::content_proof::is_pristine(&snapshot.tree) {
                self.events
                    .push(Event::Admission(AdmissionEvent::EmptySnapshot { link: link.id }).into());
            }
            if self.is_oxkeeper {
                self.submit_snapshot(link, snapshot);
            } else {
                self.fuzzy = Some(FuzzySnapshot::new(snapshot));
            }
        } else {
            self.snapshot = Some(snapshot);
        }

        Ok(taken)
    }

    /// Submits a fuzzy snapshot just before NEWLEADER. Zab holds the packets in between.
    #[inline]
    fn advance_fuzzy_snapshot(&mut self, link: &PeerLink, packet: &Packet) {
        let is_new_leader = matches!(packet, Packet::NewLeader { .. });
        if let Some(fuzzy) = self.fuzzy.take_if(|_| is_new_leader) {
            self.submit_snapshot(link, fuzzy.finish());
        } else if let Some(fuzzy) = &mut self.fuzzy {
            fuzzy.on_packet(packet);
        }
    }

    fn submit_snapshot(&mut self, link: &PeerLink, snapshot: Box<ReceivedSnapshot>) {
        self.events.push(CoreMessage::SnapshotReceived {
            link: link.id,
            snapshot,
        });
    }
}

/// A learner sends no more than its window at once, and there may be many learners.
#[inline]
fn buffer_bytes_max(shared: &PeerShared, link: &PeerLink) -> usize {
    match link.side {
        Side::Leader => shared
            .core
            .memory
            .window()
            .clamp(BUFFER_BYTES_MIN, BUFFER_BYTES_MAX),
        Side::Learner(_) => BUFFER_BYTES_MAX,
    }
}

/// Returns whether the packet is a message of flow control, and records it if so.
#[inline]
fn take_flow_control(link: &PeerLink, packet: &Packet) -> bool {
    let Packet::Request { request, .. } = packet else {
        return false;
    };

    if let Some(message) = Permit::decode(packet) {
        return link.on_permit_message(message);
    } else if link.side == Side::Leader {
        if request.body.len() > UNPERMITTED_BYTES_MAX {
            link.awaits_write.store(false, Relaxed);
        }
        return false;
    }

    if let Some(pause) = WritePause::decode(packet) {
        link.leader_pause.set(pause);
    } else if let Some(notice) = LagNotice::decode(packet) {
        *lock(&link.own_lag) = notice;
    } else {
        return false;
    }
    true
}

/// ACKs of proposals are cumulative, so the core needs only the last of a consecutive run.
fn supersedes(packet: &Packet, previous: &CoreMessage) -> bool {
    let CoreMessage::Replica(Event::Peer(ZabEvent::Packet {
        packet: previous, ..
    })) = previous
    else {
        return false;
    };
    let (Packet::Ack { zxid: earlier }, Packet::Ack { zxid }) = (previous, packet) else {
        return false;
    };

    // Counter 0 acknowledges NEWLEADER or UPTODATE.
    earlier.counter() != 0 && earlier.next() == Some(*zxid)
}

/// Why no more is read from a link.
#[derive(Debug, thiserror::Error)]
enum EndReason {
    #[error("closed by the peer")]
    Closed,
    #[error("closed while its input waited for the disk")]
    Broken,
    #[error("read failed: {0}")]
    Read(io::Error),
    #[error("cannot set the read timeout: {0}")]
    SetTimeout(io::Error),
    #[error("malformed packet: {0}{advice}", advice = decode_advice(.0))]
    Malformed(DecodeError),
    #[error(transparent)]
    Certificate(#[from] WrongCertificate),
    #[error(transparent)]
    ReadOnly(#[from] ForbiddenWrite),
    #[error(transparent)]
    Snapshot(#[from] Box<SnapshotError>),
    #[error("received nothing for {} ms in the middle of a snapshot", .0.as_millis())]
    SnapshotStalled(Duration),
    #[error("memory is short")]
    OutOfMemory,
    #[error("a snapshot is smaller")]
    SlowDiff,
}

fn decode_advice(error: &DecodeError) -> &'static str {
    match error {
        DecodeError::UnreasonableLength { .. } => "; use the same jute.maxbuffer on all servers",
        _ => "",
    }
}

/// The minimum length of the packet that begins with `start`.
fn packet_bytes_min(start: &[u8]) -> usize {
    let Some(length) = start.get(LENGTH_AT..LENGTH_AT + 4) else {
        return LENGTH_AT + 4;
    };
    let data = i32::from_be_bytes(length.try_into().expect("4 bytes")).max(0);
    LENGTH_AT + 4 + data as usize + 4
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_types::Zxid;
    use oxkeeper_zab::LinkId;

    #[test]
    fn only_the_ack_of_the_next_proposal_supersedes_an_ack() {
        let ack = |zxid| Packet::Ack { zxid: Zxid(zxid) };
        let follows = |packet, next| {
            supersedes(
                &ack(next),
                &to_core(ZabEvent::Packet {
                    link: LinkId(1),
                    packet,
                }),
            )
        };

        assert!(follows(ack(0x1_0000_0001), 0x1_0000_0002));
        assert!(!follows(ack(0x1_0000_0000), 0x1_0000_0001), "NEWLEADER");
        assert!(
            !follows(ack(0x1_ffff_ffff), 0x2_0000_0000),
            "the next NEWLEADER"
        );
        assert!(!follows(ack(0x1_0000_0002), 0x1_0000_0001));
        assert!(!follows(Packet::Commit { zxid: Zxid(1) }, 2));
    }
}
