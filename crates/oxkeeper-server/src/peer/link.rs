//! One quorum connection, on the leader or on a learner.
//!
//! The core writes each batch directly to the socket. Only what the socket does not accept, or what
//! must follow a snapshot, goes to the writer thread ([`super::link_threads`]). The connection is
//! closed when more than [`LINK_BYTES_MAX`] is queued, or earlier for a learner that lags behind
//! the quorum. For a follower that keeps reading, writers are slowed before that
//! ([`super::flow_control`]).

use super::batch::Batch;
use super::catch_up;
use super::held_requests::HeldRequests;
use super::link_stats::LinkStats;
use crate::observability::metrics::SummaryView;
use crate::observability::metrics::send_queue::SendQueueMetrics;
use crate::shared::memory::MemoryState;
use crate::shared::write_pause::{SharedPause, pause_for};
use crate::util::lock::lock;
use oxkeeper_machine::internal::SendWindow;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use oxkeeper_machine::sync::{Condvar, Mutex, PoisonError};
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_proto::internal::WritePause;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_proto::status::{is_handshake, write_handshake};
use oxkeeper_tree::ImageId;
use oxkeeper_types::ServerId;
use oxkeeper_types::history::MemberStatus;
use oxkeeper_types::limits::LINK_BYTES_MAX;
use oxkeeper_zab::{LinkEnd, LinkId};
use std::collections::VecDeque;
use std::io;
use std::net::{Shutdown, SocketAddr};

/// Queued buffers are coalesced up to this size.
const COALESCED_BYTES_MAX: usize = 1 << 20;

/// Committed data that may be queued for an observer or a stalled follower. Beyond it, the learner
/// is disconnected and resyncs.
const LAG_BYTES_MAX: usize = 128 << 20;

/// A follower has stalled if it takes longer than this to read that much. Writers then no longer
/// wait for it.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(2);
const PROGRESS_BYTES: usize = 256 << 10;

/// This server's end of the connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// A learner connected to this server.
    Leader,
    /// This server connected to that leader.
    Learner(ServerId),
}

pub struct PeerLink {
    pub id: LinkId,
    pub address: SocketAddr,
    pub(crate) stats: LinkStats,
    pub(super) side: Side,
    pub(super) socket: TcpStream,
    /// What the leader or observer master last asked for.
    pub(super) leader_pause: SharedPause,
    queue: Mutex<Queue>,
    wake: Condvar,
    /// The peer's server ID, or -1 until it has sent one.
    server: AtomicI64,
    /// The learner has not identified itself yet.
    unidentified: AtomicBool,
    /// The core closed the link, so it needs no `LinkClosed`.
    closed: AtomicBool,
}

#[derive(Default)]
struct Queue {
    /// Encoded by the core since the last flush.
    fresh: Batch,
    /// For the writer thread.
    items: VecDeque<Item>,
    /// Follows `items` and `fresh`.
    held: HeldRequests,
    window: SendWindow,
    /// Unsent bytes in `items` and in the buffer being written.
    waiting: usize,
    /// Raises the queue limit by the size of the history being sent to the peer.
    allowance: usize,
    /// Raises the queue limit by the snapshot bytes sent since the queue was last empty. Live
    /// traffic queues after a snapshot, and a peer that reads faster than that traffic grows is not
    /// slow, however large the snapshot.
    image_taken: usize,
    /// From a snapshot until UPTODATE: when it was queued, and the memory that the learner needs
    /// for the later transactions.
    catching_up: Option<(Instant, u64)>,
    is_sending_image: bool,
    is_follower: bool,
    /// When the writer thread last completed [`PROGRESS_BYTES`], and what it has written since.
    progress_at: Option<Instant>,
    progress_bytes: usize,
    /// The pause that the learner knows of. `None` if it does not support flow control.
    announced: Option<WritePause>,
    /// UPTODATE has been queued.
    is_up_to_date: bool,
    /// Sizes of the proposals on this link that have no COMMIT yet, oldest first.
    uncommitted: VecDeque<usize>,
    /// The writer thread is sending an item.
    writing: bool,
    ended: bool,
    metrics: SendQueueMetrics,
}

/// What the writer thread sends.
pub(super) enum Item {
    Bytes(Vec<u8>),
    Image { image: ImageId, generation: u64 },
}

impl PeerLink {
    pub(super) fn new(id: LinkId, socket: TcpStream, address: SocketAddr, side: Side) -> PeerLink {
        PeerLink {
            id,
            address,
            stats: LinkStats::new(),
            side,
            socket,
            leader_pause: SharedPause::default(),
            queue: Mutex::default(),
            wake: Condvar::new(),
            server: AtomicI64::new(match side {
                Side::Leader => -1,
                Side::Learner(leader) => leader.0,
            }),
            unidentified: AtomicBool::new(side == Side::Leader),
            closed: AtomicBool::new(false),
        }
    }

    pub(super) fn server(&self) -> ServerId {
        ServerId(self.server.load(Relaxed))
    }

    /// The peer's ID and address, for log messages.
    pub(super) fn peer(&self) -> String {
        match self.server.load(Relaxed) {
            -1 => self.address.to_string(),
            id => format!("server {id} at {}", self.address),
        }
    }

    /// Whether the link has been neither closed nor ended locally.
    pub(super) fn is_open(&self) -> bool {
        !self.closed.load(Relaxed) && !lock(&self.queue).ended
    }

    /// The batches of packets and the bytes that wait for the socket.
    pub(crate) fn queued(&self) -> (usize, usize) {
        let queue = lock(&self.queue);
        (queue.items.len(), queue.unsent_bytes())
    }

    /// Whether the learner has yet to identify itself.
    pub fn is_nameless(&self) -> bool {
        self.unidentified.load(Relaxed)
    }

    /// Records the learner's ID; -1 if it sent none.
    pub(super) fn introduced(&self, server: i64, is_follower: bool, has_flow_control: bool) {
        let mut queue = lock(&self.queue);
        queue.is_follower = is_follower;
        queue.announced = has_flow_control.then_some(WritePause::None);

        self.server.store(server, Relaxed);
        self.unidentified.store(false, Relaxed);
    }

    /// Evicts this unidentified connection in favour of newer ones.
    pub fn make_room(&self) {
        tracing::info!(
            "closed the connection of learner {}: too many pending handshakes",
            self.address
        );
        self.unidentified.store(false, Relaxed);
        self.shut_down();
    }

    // ---- sending, by the core

    /// Adds a packet to what the next flush sends.
    pub fn put(&self, packet: &Packet) {
        self.sender(None)(packet);
    }

    /// Does what [`PeerLink::put`] does for any number of packets, under one lock. A handshake
    /// packet carries `status`.
    pub(super) fn sender(&self, status: Option<&MemberStatus>) -> impl FnMut(&Packet) {
        let mut queue = lock(&self.queue);
        let peer = self.server();
        move |packet| {
            self.stats.on_send(packet);
            match packet {
                Packet::Proposal { txn, .. } => queue.uncommitted.push_back(txn.len()),
                Packet::Commit { .. } | Packet::CommitAndActivate { .. } => {
                    queue.uncommitted.pop_front();
                }
                Packet::UpToDate { .. } => {
                    queue.is_up_to_date = true;
                    queue.catching_up = None;
                }
                _ => {}
            }

            if let Some((_, held)) = &mut queue.catching_up
                && let Packet::Proposal { txn, .. } | Packet::Inform { txn, .. } = packet
            {
                *held += catch_up::held_bytes(txn.len());
            }
            queue.metrics.packet_added();

            let ahead = queue.waiting + queue.fresh.len();
            if self.side != Side::Leader && queue.held.hold(packet, ahead) {
                return;
            }

            match status.filter(|_| is_handshake(packet)) {
                Some(status) => {
                    write_handshake(packet, &status.for_peer(peer), queue.fresh.encoded())
                }
                None => queue.fresh.push(packet),
            }
        }
    }

    pub(super) fn send_queue_metrics(&self) -> (SummaryView, SummaryView) {
        lock(&self.queue).metrics.view()
    }

    /// Queues a snapshot after the packets added so far. `generation` is the image's history
    /// generation.
    pub fn put_image(&self, image: ImageId, generation: u64) {
        let mut queue = lock(&self.queue);
        queue.defer_fresh(0);
        queue.catching_up = Some((Instant::now(), 0));
        queue.is_sending_image = true;
        queue.items.push_back(Item::Image { image, generation });
        drop(queue);
        self.wake.notify_one();
    }

    /// Raises the queue limit for `bytes` of history that are about to be sent.
    pub fn allow(&self, bytes: usize) {
        lock(&self.queue).allowance += bytes;
    }

    /// Sends the packets added since the last flush without blocking, and queues the remainder.
    pub fn flush(&self) {
        self.flush_within(&MemoryState::default());
    }

    /// Like [`PeerLink::flush`], and also disconnects a lagging learner for which there is no
    /// memory. Returns whether anything is left to the writer thread, or the learner is catching
    /// up.
    pub(super) fn flush_within(&self, memory: &MemoryState) -> bool {
        let mut queue = lock(&self.queue);
        if queue.fresh.is_empty() && queue.held.bytes() == 0 {
            return false;
        }
        if queue.ended {
            queue.fresh.clear();
            return false;
        }

        // A direct write must not overtake what the writer thread still has to send.
        let mut sent = 0;
        if queue.items.is_empty() && !queue.writing {
            let Queue { fresh, window, .. } = &mut *queue;
            match fresh.send_now(&self.socket, window) {
                Ok(n) if n == queue.fresh.len() => {
                    queue.metrics.sent_directly();
                    queue.fresh.clear();
                    if queue.held.bytes() == 0 && queue.catching_up.is_none() {
                        return false;
                    }
                }
                Ok(n) => sent = n,
                // The lost bytes leave a gap in the stream, so the link must end. The reader would
                // not notice a resource shortage, or that only this direction is closed.
                Err(error) => {
                    queue.fresh.clear();
                    drop(queue);
                    tracing::warn!(
                        "closing the connection with {}: write failed: {error}",
                        self.peer()
                    );
                    self.shut_down();
                    return false;
                }
            }
        }

        queue.defer_fresh(sent);
        let waiting = queue.unsent_bytes();
        let max = queue.limit(self.side);
        let lag = queue.catching_up.map_or(waiting as u64, |(_, held)| held);
        let lacks_memory = self.side == Side::Leader && queue.lacks_memory(memory);
        drop(queue);

        if lacks_memory {
            tracing::warn!(
                "closing the connection with {}: it lags by {lag} bytes, and memory is short \
                 (memoryLimitInMb). Check its load and the network",
                self.peer()
            );
            self.shut_down();
        } else if waiting > max {
            tracing::warn!(
                "closing the connection with {}: {waiting} bytes are queued, the limit is {max}. \
                 Check its load and the network",
                self.peer()
            );
            self.shut_down();
        }

        self.wake.notify_one();
        true
    }

    /// The pause that keeps this link's queue within its limits.
    pub(super) fn needed_pause(&self, memory: &MemoryState) -> WritePause {
        lock(&self.queue).needed_pause(memory, Instant::now())
    }

    /// Notifies a serving learner, unless it knows already.
    pub(super) fn announce_pause(&self, pause: WritePause) {
        let mut queue = lock(&self.queue);
        if !queue.is_up_to_date || queue.announced.is_none_or(|announced| announced == pause) {
            return;
        }
        queue.announced = Some(pause);
        drop(queue);

        self.put(&pause.encode());
        self.flush();
    }

    /// Flushes without blocking, and closes. The core gets no `LinkClosed`.
    pub fn close(&self, reason: &LinkEnd) {
        self.closed.store(true, Relaxed);
        self.flush();
        self.shut_down();

        match reason {
            LinkEnd::RoleOver => {
                tracing::info!(
                    "closed the connection with {}: this server changed its role",
                    self.peer()
                )
            }
            LinkEnd::Replaced => {
                tracing::info!(
                    "closed the connection with {}: replaced by a newer connection",
                    self.peer()
                )
            }
            LinkEnd::Silent => {
                tracing::warn!(
                    "closed the connection with {}: no response within initLimit or syncLimit",
                    self.peer()
                )
            }
            LinkEnd::Unheard => {
                tracing::warn!(
                    "closed the connection with {}: a quorum has lost contact with this leader",
                    self.peer()
                );
            }
            LinkEnd::DiskSilent => {
                tracing::info!(
                    "closed the connection with {}: the local disk is not responding",
                    self.peer()
                )
            }
            LinkEnd::CannotTruncate => tracing::warn!(
                "closed the connection with {}: cannot truncate the log to the leader's zxid; \
                 requesting a snapshot instead",
                self.peer()
            ),
            LinkEnd::Misbehaved(violation) => {
                tracing::warn!("closed the connection with {}: {violation}", self.peer())
            }
        }
    }

    /// Shuts down both directions, which ends the link's threads.
    pub fn shut_down(&self) {
        // Either side may have closed it already.
        let _ = self.socket.shutdown(Shutdown::Both);
    }

    // ---- for its threads

    /// Blocks until the writer has an item to send. `None` once the link has ended.
    pub(super) fn next_item(&self) -> Option<Item> {
        let mut queue = lock(&self.queue);
        loop {
            if queue.ended {
                return None;
            }
            if let Some(item) = queue.items.pop_front().or_else(|| queue.release_held()) {
                queue.writing = true;
                return Some(item);
            }

            queue.image_taken = 0;
            queue = self
                .wake
                .wait(queue)
                .unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// How many of `wanted` bytes the writer may send now.
    pub(super) fn reserve(&self, wanted: usize) -> io::Result<usize> {
        let mut queue = lock(&self.queue);
        if queue.ended {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        Ok(queue.window.reserve(&self.socket, wanted))
    }

    /// Records the progress of a snapshot transfer.
    pub(super) fn image_taken(&self, bytes: usize) {
        let mut queue = lock(&self.queue);
        queue.image_taken += bytes;
        queue.record_progress(bytes, Instant::now());
    }

    pub(super) fn image_sent(&self) {
        lock(&self.queue).is_sending_image = false;
    }

    /// Records the progress of any other item.
    pub(super) fn bytes_taken(&self, bytes: usize) {
        let mut queue = lock(&self.queue);
        queue.waiting -= bytes;
        queue.metrics.written(bytes);
        queue.record_progress(bytes, Instant::now());
    }

    /// Completes an item. A failed write ends the link.
    pub(super) fn written(&self, succeeded: bool) {
        let mut queue = lock(&self.queue);
        queue.writing = false;
        if !succeeded {
            queue.ended = true;
            // The reader thread then ends too, and notifies the core.
            self.shut_down();
        }
    }

    /// Takes the items that will never be sent.
    pub(super) fn unsent(&self) -> VecDeque<Item> {
        std::mem::take(&mut lock(&self.queue).items)
    }

    /// Ends the link after its last read. Returns whether the core must be notified.
    pub(super) fn end(&self) -> bool {
        lock(&self.queue).ended = true;
        self.wake.notify_one();
        self.shut_down();
        !self.closed.load(Relaxed)
    }
}

impl Queue {
    fn unsent_bytes(&self) -> usize {
        self.waiting + self.held.bytes()
    }

    fn record_progress(&mut self, bytes: usize, now: Instant) {
        self.progress_bytes += bytes;
        if self.progress_bytes >= PROGRESS_BYTES {
            self.progress_bytes = 0;
            self.progress_at = Some(now);
        }
    }

    fn is_progressing_follower(&self, now: Instant) -> bool {
        self.is_follower
            && self
                .progress_at
                .is_some_and(|at| now - at < PROGRESS_TIMEOUT)
    }

    /// The strictest of three pauses: for the memory of a follower that is catching up, for the
    /// queue's limit, and for this server's memory. Observers cause none.
    fn needed_pause(&self, memory: &MemoryState, now: Instant) -> WritePause {
        let for_learner = match self.catching_up {
            Some((since, held)) if self.is_follower => {
                catch_up::needed_pause(held, memory.lag_max(), memory.used(), now - since)
            }
            _ => WritePause::None,
        };
        if !self.is_progressing_follower(now) {
            // A follower that is loading its snapshot shows no progress.
            return if self.is_sending_image {
                WritePause::None
            } else {
                for_learner
            };
        }

        let live = self.waiting.saturating_sub(self.allowance);
        let for_link =
            pause_for(live.saturating_sub(self.image_taken), LINK_BYTES_MAX).max(for_learner);
        // No memory is freed before the snapshot ends, which writers cannot wait for.
        if self.is_sending_image {
            return for_link;
        }

        let memory_max = usize::try_from(memory.lag_max()).unwrap_or(usize::MAX);
        for_link.max(pause_for(live, memory_max))
    }

    /// The unsent bytes beyond which the link is closed.
    ///
    /// Uncommitted proposals are no sign of lag: the quorum may be waiting for this very follower.
    fn limit(&self, side: Side) -> usize {
        let is_lagging = side == Side::Leader
            && self.waiting > LAG_BYTES_MAX
            && !self.is_progressing_follower(Instant::now());
        let live = if is_lagging {
            LINK_BYTES_MAX.min(LAG_BYTES_MAX + self.uncommitted.iter().sum::<usize>())
        } else {
            LINK_BYTES_MAX
        };
        live + self.allowance + self.image_taken
    }

    /// Whether the queued committed data exceeds the memory for lagging learners, or a learner that
    /// is catching up would have to hold more than twice that much.
    fn lacks_memory(&self, memory: &MemoryState) -> bool {
        let excess =
            (self.waiting.saturating_sub(self.allowance) as u64).saturating_sub(memory.lag_max());
        let is_queue_too_large =
            excess > 0 && excess > self.uncommitted.iter().sum::<usize>() as u64;

        is_queue_too_large
            || self
                .catching_up
                .is_some_and(|(_, held)| held / 2 > memory.lag_max())
    }

    /// Takes the oldest held requests, unless earlier ones may still be in `fresh`, whose flush
    /// wakes the writer again.
    fn release_held(&mut self) -> Option<Item> {
        if !self.fresh.is_empty() {
            return None;
        }

        let bytes = self.held.release()?;
        self.waiting += bytes.len();
        self.metrics.deferred(bytes.len());
        Some(Item::Bytes(bytes))
    }

    /// Leaves the batch, apart from its first `sent` bytes, to the writer thread.
    fn defer_fresh(&mut self, sent: usize) {
        if self.fresh.is_empty() {
            return;
        }

        let mut rest = self.fresh.take_after(sent);
        self.waiting += rest.len();
        self.metrics.deferred(rest.len());

        match self.items.back_mut() {
            Some(Item::Bytes(last)) if last.len() + rest.len() <= COALESCED_BYTES_MAX => {
                last.append(&mut rest)
            }
            _ => self.items.push_back(Item::Bytes(rest)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::held_requests::AHEAD_BYTES_MAX;
    use crate::shared::memory::MemoryLimit;
    use oxkeeper_proto::quorum::Forwarded;
    use oxkeeper_tree::{Tree, TreeOptions};
    use oxkeeper_types::{OpCode, SessionId, Xid, Zxid};
    use std::io::{ErrorKind, Read};
    use std::net::TcpListener;

    /// A link without its threads, and its peer.
    fn link() -> (PeerLink, std::net::TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (peer, address) = listener.accept().unwrap();
        for side in [&socket, &peer] {
            side.set_read_timeout(Some(Duration::from_secs(60)))
                .unwrap();
        }
        (
            PeerLink::new(
                LinkId(1),
                socket.into(),
                address,
                Side::Learner(ServerId(1)),
            ),
            peer,
        )
    }

    fn send(link: &PeerLink) {
        link.put(&Packet::Ack { zxid: Zxid(1) });
        link.flush();
    }

    #[test]
    fn failed_send_ends_the_link_without_input_from_the_peer() {
        let (link, _peer) = link();
        link.socket.shutdown(Shutdown::Write).unwrap();
        send(&link);
        // The reader must see the end of the stream, or a request lost in the failed send would
        // never get a response.
        assert_eq!((&link.socket).read(&mut [0; 1]).unwrap(), 0);
    }

    #[test]
    fn queue_limit_grows_with_snapshot_progress() {
        let (link, mut peer) = link();
        link.put_image(Tree::new(TreeOptions::default()).freeze(), 0);
        link.image_taken(LINK_BYTES_MAX);
        lock(&link.queue).waiting = 2 * LINK_BYTES_MAX - 100;
        send(&link);

        peer.set_nonblocking(true).unwrap();
        assert_eq!(
            peer.read(&mut [0; 1]).unwrap_err().kind(),
            ErrorKind::WouldBlock,
            "it is open"
        );

        peer.set_nonblocking(false).unwrap();
        lock(&link.queue).waiting = 2 * LINK_BYTES_MAX;
        send(&link);
        assert_eq!(
            peer.read(&mut [0; 1]).unwrap(),
            0,
            "it reads slower than the traffic grows"
        );
    }

    fn encode(packets: &[Packet]) -> Vec<u8> {
        let mut bytes = Vec::new();
        packets.iter().for_each(|packet| packet.write(&mut bytes));
        bytes
    }

    /// Takes everything that is queued, as the writer thread does.
    fn drain(link: &PeerLink) -> Vec<u8> {
        let mut sent = Vec::new();
        while link.queued().1 > 0 {
            let Some(Item::Bytes(bytes)) = link.next_item() else {
                panic!("only packets were queued")
            };
            link.bytes_taken(bytes.len());
            sent.extend(bytes);
        }
        sent
    }

    #[test]
    fn acks_overtake_a_backlog_of_requests_and_both_keep_their_order() {
        let ack = |zxid| Packet::Ack { zxid: Zxid(zxid) };
        let request = |xid, bytes| {
            let body = vec![0; bytes].into();
            let request = Forwarded {
                session: SessionId(1),
                xid: Xid(xid),
                op: OpCode::SetData.number(),
                body,
            };
            Packet::Request {
                request,
                auth: [].into(),
            }
        };
        let large = |xid| request(xid, AHEAD_BYTES_MAX);

        let (link, _peer) = link();
        lock(&link.queue).writing = true;
        for packet in [large(1), large(2), ack(1), request(3, 1), ack(2)] {
            link.put(&packet);
            link.flush();
        }

        assert!(drain(&link) == encode(&[large(1), ack(1), ack(2), large(2), request(3, 1)]));
    }

    #[test]
    fn a_pause_is_announced_once_and_only_to_a_serving_learner_that_supports_it() {
        let packets = [
            Packet::UpToDate { zxid: Zxid::NONE },
            WritePause::Large.encode(),
            WritePause::None.encode(),
        ];
        for (has_flow_control, expected) in [(true, &packets[..]), (false, &packets[..1])] {
            let (mut link, _peer) = link();
            link.side = Side::Leader;
            link.introduced(2, true, has_flow_control);
            lock(&link.queue).writing = true;

            link.announce_pause(WritePause::Large);
            link.put(&packets[0]);
            link.flush();
            for pause in [WritePause::Large, WritePause::Large, WritePause::None] {
                link.announce_pause(pause);
            }

            assert_eq!(drain(&link), encode(expected));
        }
    }

    #[test]
    fn writers_wait_only_for_a_follower_that_makes_progress() {
        let now = Instant::now();
        let memory = MemoryState::default();
        let mut queue = Queue {
            is_follower: true,
            ..Queue::default()
        };
        queue.record_progress(PROGRESS_BYTES, now);
        for (mib, pause) in [
            (128, WritePause::None),
            (129, WritePause::Large),
            (225, WritePause::All),
        ] {
            queue.waiting = mib << 20;
            assert_eq!(queue.needed_pause(&memory, now), pause);
        }

        let later = now + PROGRESS_TIMEOUT;
        queue.record_progress(1, later);
        assert_eq!(
            queue.needed_pause(&memory, later),
            WritePause::None,
            "a trickle"
        );

        queue.is_follower = false;
        assert_eq!(
            queue.needed_pause(&memory, now),
            WritePause::None,
            "an observer"
        );
    }

    #[test]
    fn writers_wait_before_memory_is_short_but_not_for_a_snapshot() {
        let now = Instant::now();
        let memory = MemoryState::default();
        memory.set_limit(
            MemoryLimit {
                bytes: 64 << 20,
                source: "the test",
            },
            1 << 20,
        );
        let mut queue = Queue {
            is_follower: true,
            waiting: 16 << 20,
            progress_at: Some(now),
            ..Queue::default()
        };
        assert_eq!(queue.needed_pause(&memory, now), WritePause::Large);
        assert!(!queue.lacks_memory(&memory));

        queue.is_sending_image = true;
        assert_eq!(queue.needed_pause(&memory, now), WritePause::None);
    }

    #[test]
    fn only_committed_data_counts_as_the_lag_of_a_learner() {
        let (mut link, mut peer) = link();
        link.side = Side::Leader;
        lock(&link.queue).writing = true;
        lock(&link.queue).waiting = LAG_BYTES_MAX - 100;
        link.put(&Packet::Proposal {
            zxid: Zxid(1),
            txn: vec![0; 1000].into(),
        });
        link.flush();

        peer.set_nonblocking(true).unwrap();
        assert_eq!(
            peer.read(&mut [0; 1]).unwrap_err().kind(),
            ErrorKind::WouldBlock,
            "still open"
        );

        peer.set_nonblocking(false).unwrap();
        link.put(&Packet::Commit { zxid: Zxid(1) });
        link.flush();
        assert_eq!(peer.read(&mut [0; 1]).unwrap(), 0);
    }
}
