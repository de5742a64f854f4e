//! One quorum connection, on the leader or on a learner.
//!
//! The core writes each batch directly to the socket. Only what the socket does not accept, or what
//! must follow a snapshot, goes to the writer thread ([`super::link_threads`]). The connection is
//! closed if that [queue](super::link_queue) exceeds the memory for it, or [`LINK_BYTES_MAX`].

use super::link_queue::{COALESCED_BYTES_MAX, Item, Phase, Queue};
use super::link_stats::LinkStats;
use crate::observability::metrics::SummaryView;
use crate::shared::history::DataFiles;
use crate::shared::memory::{Account, MemoryState, Reservation, WINDOW_BYTES_MAX};
use crate::shared::write_pause::SharedPause;
use crate::util::lock::lock;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering::Relaxed};
use oxkeeper_machine::sync::{Arc, Condvar, Mutex, PoisonError};
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_proto::internal::{
    FLOW_CONTROL, LAG_NOTICES, LagNotice, Permit, WRITE_PERMITS, WritePause,
};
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
    pub(crate) side: Side,
    pub(crate) socket: TcpStream,
    /// What the leader or observer master last asked for.
    pub(super) leader_pause: SharedPause,
    /// What the leader or observer master last reported of this server.
    pub(super) own_lag: Mutex<LagNotice>,
    /// The size of the write for which the learner has requested a permit, until the core takes it.
    pub(super) permit_request: AtomicUsize,
    /// The learner has yet to use its permit.
    pub(super) awaits_write: AtomicBool,
    /// The learner has introduced itself as an observer.
    pub(crate) is_observer: AtomicBool,
    /// When the writer's current read of the log began, or was last reported as stalled.
    reading_since: Mutex<Option<Instant>>,
    queue: Mutex<Queue>,
    wake: Condvar,
    /// The peer's server ID, or -1 until it has sent one.
    server: AtomicI64,
    /// The learner has not identified itself yet.
    unidentified: AtomicBool,
    /// The core closed the link, so it needs no `LinkClosed`.
    closed: AtomicBool,
    is_shut_down: AtomicBool,
}

impl PeerLink {
    pub(crate) fn new(
        id: LinkId,
        socket: TcpStream,
        address: SocketAddr,
        side: Side,
        memory: &MemoryState,
        files: Arc<DataFiles>,
    ) -> PeerLink {
        let account = match side {
            Side::Leader => Account::LearnerQueues,
            Side::Learner(_) => Account::Writes,
        };

        PeerLink {
            id,
            address,
            stats: LinkStats::new(),
            side,
            socket,
            leader_pause: SharedPause::default(),
            own_lag: Mutex::default(),
            permit_request: AtomicUsize::new(0),
            awaits_write: AtomicBool::new(false),
            is_observer: AtomicBool::new(false),
            reading_since: Mutex::default(),
            queue: Mutex::new(Queue::new(memory.ledger.open(account), files)),
            wake: Condvar::new(),
            server: AtomicI64::new(match side {
                Side::Leader => -1,
                Side::Learner(leader) => leader.0,
            }),
            unidentified: AtomicBool::new(side == Side::Leader),
            closed: AtomicBool::new(false),
            is_shut_down: AtomicBool::new(false),
        }
    }

    pub(crate) fn server(&self) -> ServerId {
        ServerId(self.server.load(Relaxed))
    }

    /// The peer's ID and address, for log messages.
    pub(crate) fn peer(&self) -> String {
        match self.server.load(Relaxed) {
            -1 => self.address.to_string(),
            id => format!("server {id} at {}", self.address),
        }
    }

    /// False once this server has shut the link down, for example after a failed write.
    pub(crate) fn is_open(&self) -> bool {
        !self.is_shut_down.load(Relaxed)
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
    pub(super) fn introduced(&self, server: i64, protocol_version: i32) {
        let mut queue = lock(&self.queue);
        queue.announced = FLOW_CONTROL
            .any_in(protocol_version)
            .then_some(WritePause::None);
        queue.announced_window = WRITE_PERMITS
            .any_in(protocol_version)
            .then_some(WINDOW_BYTES_MAX);
        queue.lag.notified = LAG_NOTICES
            .any_in(protocol_version)
            .then_some(LagNotice::Current);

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
        self.sender(None, None)(packet);
    }

    /// Does what [`PeerLink::put`] does for any number of packets, under one lock. A handshake
    /// packet carries `status`, and a transaction for which `memory` has no room is left in the log.
    pub(crate) fn sender(
        &self,
        status: Option<&MemberStatus>,
        memory: Option<&MemoryState>,
    ) -> impl FnMut(&Packet) {
        let mut queue = lock(&self.queue);
        let peer = self.server();
        move |packet| {
            self.stats.on_send(packet);
            queue.metrics.packet_added();

            let ahead = queue.waiting + queue.fresh.len();
            if self.side != Side::Leader && queue.held.hold(packet, ahead) {
                return;
            }

            let handshake = status.filter(|_| is_handshake(packet)).map(|status| {
                let mut encoded = Vec::new();
                write_handshake(packet, &status.for_peer(peer), &mut encoded);
                encoded
            });
            queue.push(packet, handshake, memory);

            if queue.fresh.len() >= COALESCED_BYTES_MAX && self.side == Side::Leader {
                queue.defer_large_batch(memory);
            }
        }
    }

    pub(crate) fn send_queue_metrics(&self) -> (SummaryView, SummaryView) {
        lock(&self.queue).metrics.view()
    }

    /// Queues a snapshot after the packets added so far. `generation` is the image's history
    /// generation.
    pub fn put_image(&self, image: ImageId, generation: u64) {
        let mut queue = lock(&self.queue);
        queue.defer_fresh(0);
        queue.phase = Phase::Syncing { has_snapshot: true };
        queue.is_sending_image = true;
        queue.items.push_back(Item::Image { image, generation });
        drop(queue);
        self.wake.notify_one();
    }

    /// Raises the queue limit for `bytes` of history that are about to be sent.
    pub fn allow(&self, bytes: usize) {
        lock(&self.queue).allowance += bytes;
    }

    /// Keeps the reservation for that history until it is in the queue.
    pub(crate) fn keep_until_queued(&self, memory: Option<Reservation>) {
        lock(&self.queue).diff_memory = memory;
    }

    /// Sends the packets added since the last flush without blocking, and queues the remainder.
    pub fn flush(&self) {
        self.flush_within(None);
    }

    /// Like [`PeerLink::flush`], and also disconnects a learner for which there is no memory.
    /// Returns whether anything is left to the writer thread.
    pub(crate) fn flush_within(&self, memory: Option<&MemoryState>) -> bool {
        let mut queue = lock(&self.queue);
        if queue.fresh.is_empty() && queue.unsent_bytes() == 0 {
            return false;
        }
        if queue.ended {
            queue.fresh.clear();
            return false;
        }

        let memory = memory.filter(|_| self.side == Side::Leader);
        if let Some(memory) = memory {
            queue.announce_window(memory.window());
        }

        // A direct write must not overtake what the writer thread still has to send.
        let mut sent = 0;
        if queue.items.is_empty() && !queue.writing {
            let Queue { fresh, window, .. } = &mut *queue;
            match fresh.send_now(&self.socket, window) {
                Ok(n) if n == queue.fresh.len() => {
                    queue.metrics.sent_directly();
                    queue.lag.sent += n as u64;
                    queue.fresh.clear();
                    if queue.held.bytes() == 0 {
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
        queue.lag.sample(Instant::now());
        queue.count_memory();
        queue.limits = memory.map(MemoryState::queue_limits).or(queue.limits);

        let waiting = queue.memory_bytes();
        let max = LINK_BYTES_MAX + queue.allowance;
        let lacks_memory = memory.is_some_and(|memory| queue.lacks_memory(memory));
        drop(queue);

        if lacks_memory {
            tracing::warn!(
                "closing the connection with {}: it lags by {waiting} bytes, and memory is short \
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

    /// Whether a serving learner should be disconnected, so that it returns for a snapshot. That is
    /// also the only way to send away the clients of one that takes no lag notices.
    pub(crate) fn needs_snapshot(&self, limit: Duration, tree_bytes: u64) -> bool {
        let mut queue = lock(&self.queue);
        if queue.phase != Phase::Serving || queue.ended || queue.lag.bytes() == 0 {
            return false;
        }

        queue.lag.should_rejoin(limit, tree_bytes, Instant::now())
    }

    /// Whether a read of the log has held up the queue for `time`, since the last such result.
    pub(super) fn take_read_stall(&self, time: Duration) -> bool {
        let mut since = lock(&self.reading_since);
        let is_stalled = since.is_some_and(|since| since.elapsed() >= time);
        if is_stalled {
            *since = Some(Instant::now());
        }
        is_stalled
    }

    /// Notifies a serving learner, unless it knows already.
    pub(super) fn announce_pause(&self, pause: WritePause) {
        let mut queue = lock(&self.queue);
        if queue.phase != Phase::Serving
            || queue.announced.is_none_or(|announced| announced == pause)
        {
            return;
        }
        queue.announced = Some(pause);
        drop(queue);

        self.put(&pause.encode());
        self.flush();
    }

    /// The writer sends it ahead of the queue, or it would expire behind a backlog.
    pub(super) fn give_permit(&self) {
        self.awaits_write.store(true, Relaxed);
        lock(&self.queue).owes_permit = true;
        self.wake.notify_one();
    }

    /// On a learner: what its leader or observer master has announced.
    pub(super) fn leader_window(&self) -> Option<usize> {
        lock(&self.queue).held.window
    }

    /// Whether the learner forwards writes without regard to this server's memory.
    pub(super) fn ignores_pauses(&self) -> bool {
        lock(&self.queue).announced.is_none()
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
        self.is_shut_down.store(true, Relaxed);
        // Either side may have closed it already.
        let _ = self.socket.shutdown(Shutdown::Both);
    }

    // ---- for its threads

    /// Returns false if the peer's role does not send this message.
    pub(super) fn on_permit_message(&self, message: Permit) -> bool {
        match (self.side, message) {
            (Side::Leader, Permit::Request(bytes)) => {
                self.permit_request.store(bytes.max(1), Relaxed);
            }
            (Side::Learner(_), Permit::Window(bytes)) => {
                lock(&self.queue).held.window = Some(bytes)
            }
            (Side::Learner(_), Permit::Given) => {
                lock(&self.queue).held.on_permit();
                self.wake.notify_one();
            }
            _ => return false,
        }
        true
    }

    /// Blocks until the writer has an item to send. `None` once the link has ended.
    pub(super) fn next_item(&self) -> Option<Item> {
        let mut queue = lock(&self.queue);
        loop {
            if queue.ended {
                return None;
            }
            if let Some(item) = queue.pop() {
                queue.writing = true;
                return Some(item);
            }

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

    pub(super) fn time_read<T>(&self, read: impl FnOnce() -> T) -> T {
        *lock(&self.reading_since) = Some(Instant::now());
        let result = read();
        *lock(&self.reading_since) = None;
        result
    }

    pub(super) fn image_sent(&self) {
        lock(&self.queue).is_sending_image = false;
    }

    /// The writer has read this much of a logged run. Returns whether more runs follow.
    pub(crate) fn loaded(&self, bytes: usize) -> bool {
        let mut queue = lock(&self.queue);
        queue.logged -= bytes;
        queue.logged > 0
    }

    /// The notice to send ahead of the queue, if the learner's lag has changed. Call this between
    /// two packets.
    pub(super) fn take_lag_notice(
        &self,
        limit: Duration,
        request_bytes: impl FnOnce() -> Option<u64>,
    ) -> Option<LagNotice> {
        let mut queue = lock(&self.queue);
        if queue.is_sending_image {
            return None;
        }

        queue.lag.take_notice(limit, request_bytes, Instant::now)
    }

    /// The permit to send ahead of the queue, if one is due. Call this between two packets.
    pub(super) fn take_permit(&self) -> Option<Permit> {
        std::mem::take(&mut lock(&self.queue).owes_permit).then_some(Permit::Given)
    }

    /// Records the progress of the queued packets.
    pub(super) fn bytes_taken(&self, bytes: usize) {
        let mut queue = lock(&self.queue);
        queue.waiting -= bytes;
        queue.lag.sent += bytes as u64;
        queue.metrics.written(bytes);
        queue.count_memory();
    }

    /// Completes an item. A failed write ends the link.
    pub(crate) fn written(&self, succeeded: bool) {
        let mut queue = lock(&self.queue);
        queue.writing = false;
        queue.count_memory();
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
    pub(crate) fn end(&self) -> bool {
        lock(&self.queue).ended = true;
        self.wake.notify_one();
        self.shut_down();
        !self.closed.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::quorum::held_requests::AHEAD_BYTES_MAX;
    use crate::shared::memory::MemoryLimit;
    use oxkeeper_proto::quorum::Forwarded;
    use oxkeeper_types::{Epoch, OpCode, SessionId, Xid, Zxid};
    use std::io::Read;
    use std::net::TcpListener;

    /// A link without its threads, and its peer.
    fn link(side: Side, memory: &MemoryState) -> (PeerLink, std::net::TcpStream) {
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
                side,
                memory,
                Arc::default(),
            ),
            peer,
        )
    }

    fn link_to_leader() -> (PeerLink, std::net::TcpStream) {
        link(Side::Learner(ServerId(1)), &MemoryState::default())
    }

    fn send(link: &PeerLink) {
        link.put(&Packet::Ack { zxid: Zxid(1) });
        link.flush();
    }

    #[test]
    fn failed_send_ends_the_link_without_input_from_the_peer() {
        let (link, _peer) = link_to_leader();
        link.socket.shutdown(Shutdown::Write).unwrap();
        send(&link);
        // The reader must see the end of the stream, or a request lost in the failed send would
        // never get a response.
        assert_eq!((&link.socket).read(&mut [0; 1]).unwrap(), 0);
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

        let (link, _peer) = link_to_leader();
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
        for (version, expected) in [(FLOW_CONTROL.bits(), &packets[..]), (0, &packets[..1])] {
            let (link, _peer) = link(Side::Leader, &MemoryState::default());
            link.introduced(2, version);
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

    fn new_leader() -> Packet {
        Packet::NewLeader {
            epoch: Epoch(1),
            config: None,
        }
    }

    fn limited_to_64_mib() -> MemoryState {
        let memory = MemoryState::default();
        let limit = MemoryLimit {
            bytes: 64 << 20,
            source: "the test",
        };
        memory.set_limit(limit, 1 << 20);
        memory
    }

    /// Queues 200 MiB for a follower that reads nothing.
    fn backlog(memory: &MemoryState, is_committed: bool) -> (PeerLink, std::net::TcpStream) {
        let (link, peer) = link(Side::Leader, memory);
        link.introduced(2, LAG_NOTICES.bits());
        lock(&link.queue).writing = true;
        link.put(&new_leader());

        let txn = bytes::Bytes::from(vec![0; 1 << 20]);
        for zxid in (1..=200).map(Zxid) {
            let txn = txn.clone();
            link.put(&Packet::Proposal { zxid, txn });
            if is_committed {
                link.put(&Packet::Commit { zxid });
            }
            link.flush_within(Some(memory));
        }

        peer.set_nonblocking(true).unwrap();
        assert!((&peer).read(&mut [0; 1]).is_err(), "it is still open");
        (link, peer)
    }

    #[test]
    fn the_backlogs_of_all_spare_followers_together_take_little_memory() {
        let memory = limited_to_64_mib();
        let links = [(); 12].map(|()| backlog(&memory, true));
        assert!(links.iter().all(|(link, _)| link.queued().1 > 200 << 20));

        // Each may exceed the shared room by one transaction.
        let held = memory.ledger.balance(Account::LearnerQueues);
        assert!((1 << 20..26 << 20).contains(&held), "{held}");

        let notices = [Some(1 << 30), None, Some(1)]
            .map(|bytes| links[0].0.take_lag_notice(Duration::ZERO, || bytes));
        assert_eq!(notices, [None, None, Some(LagNotice::BeyondTree)]);

        drop(links);
        assert_eq!(memory.ledger.balance(Account::LearnerQueues), 0);
    }

    #[test]
    fn a_queued_diff_shares_its_transactions_with_the_history() {
        let memory = limited_to_64_mib();
        let txns: Vec<_> = (0..200)
            .map(|n| bytes::Bytes::from(vec![n; 100_000]))
            .collect();
        let proposal = |(zxid, txn)| Packet::Proposal {
            zxid: Zxid(zxid),
            txn,
        };
        let diff = || (1..).zip(txns.clone()).map(proposal).chain([new_leader()]);

        let (link, _peer) = link(Side::Leader, &memory);
        lock(&link.queue).writing = true;
        let mut send = link.sender(None, Some(&memory));
        diff().for_each(|packet| send(&packet));
        drop(send);
        link.flush_within(Some(&memory));

        let copied = txns.iter().filter(|txn| txn.is_unique()).count();
        assert!(copied <= 1, "{copied}");
        assert!(drain(&link) == encode(&diff().collect::<Vec<_>>()));
        assert!(txns.iter().all(bytes::Bytes::is_unique));
    }

    #[test]
    fn a_large_proposal_reaches_an_idle_follower_without_the_leaders_disk() {
        let memory = limited_to_64_mib();
        let txn = bytes::Bytes::from(vec![0; memory.queued_txn_max() + 1]);
        let proposal = |zxid| Packet::Proposal {
            zxid: Zxid(zxid),
            txn: txn.clone(),
        };

        let (link, _peer) = link(Side::Leader, &memory);
        link.put(&Packet::UpToDate { zxid: Zxid::NONE });
        link.flush();

        let logged = [1, 2].map(|zxid| {
            link.sender(None, Some(&memory))(&proposal(zxid));
            lock(&link.queue).logged
        });
        assert!(logged[0] == 0 && logged[1] > txn.len());
        assert!(lock(&link.queue).files.unsynced(Zxid(2)).is_some());
    }

    #[test]
    fn a_follower_that_the_quorum_needs_has_no_backlog_to_replace() {
        let (link, _peer) = backlog(&limited_to_64_mib(), false);
        assert_eq!(link.take_lag_notice(Duration::ZERO, || Some(0)), None);
    }

    #[test]
    fn after_a_snapshot_uptodate_overtakes_the_later_transactions() {
        let proposal = |zxid| Packet::Proposal {
            zxid: Zxid(zxid),
            txn: bytes::Bytes::new(),
        };
        let up_to_date = Packet::UpToDate { zxid: Zxid::NONE };
        let queued = [
            proposal(1),
            new_leader(),
            proposal(2),
            up_to_date,
            proposal(3),
        ];

        let [oxkeeper, zookeeper] = [Some(LagNotice::Current), None];
        let leases = oxkeeper_proto::internal::SESSION_LEASES.bits();
        for (has_snapshot, notified, protocol_version, order) in [
            (false, oxkeeper, leases, [0, 1, 2, 3, 4]),
            (true, oxkeeper, leases, [0, 1, 3, 2, 4]),
            (true, oxkeeper, 0, [0, 1, 2, 3, 4]),
            (true, zookeeper, leases, [0, 1, 2, 3, 4]),
        ] {
            let (link, _peer) = link(Side::Leader, &MemoryState::default());
            lock(&link.queue).writing = true;
            link.put(&Packet::LeaderInfo {
                epoch: Epoch(1),
                protocol_version,
            });
            lock(&link.queue).fresh.clear();
            lock(&link.queue).phase = Phase::Syncing { has_snapshot };
            lock(&link.queue).lag.notified = notified;

            queued.iter().for_each(|packet| link.put(packet));
            link.flush();
            assert_eq!(drain(&link), encode(&order.map(|at| queued[at].clone())));
        }
    }
}
