//! Scripted ensemble members: their votes, and the quorum port's packets, as a learner or a leader.
#![allow(dead_code)]

use crate::processes::{TIMEOUT, Trio, eventually};
use bytes::{Bytes, BytesMut};
use oxkeeper_launcher::wire;
use oxkeeper_proto::election::{Greeting, Notification, PeerState};
use oxkeeper_proto::quorum::{AckEpoch, LEARNER_PROTOCOL, LearnerInfo, Packet, PacketRead, read};
use oxkeeper_types::{Epoch, ServerId, Zxid};
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The ID of the scripted member.
pub(crate) const SCRIPTED: usize = 3;

/// Larger than any packet in a test.
const PACKET_BYTES_MAX: usize = 16 << 20;

/// One connection of the quorum port.
pub(crate) struct Link {
    socket: TcpStream,
    buffer: BytesMut,
}

impl Link {
    fn of(socket: TcpStream) -> Link {
        socket.set_nonblocking(false).unwrap();
        socket.set_nodelay(true).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.set_write_timeout(Some(TIMEOUT)).unwrap();
        Link {
            socket,
            buffer: BytesMut::new(),
        }
    }

    pub(crate) fn dial(port: u16) -> Link {
        Link::of(TcpStream::connect(("127.0.0.1", port)).unwrap())
    }

    /// Accepts the next connection.
    pub(crate) fn accept(listener: &TcpListener) -> Link {
        listener.set_nonblocking(true).unwrap();
        let mut socket = None;
        eventually("a server connects", || {
            socket = listener.accept().ok();
            socket.is_some()
        });
        Link::of(socket.unwrap().0)
    }

    /// `None` if the port is closed.
    pub(crate) fn try_dial(port: u16) -> Option<Link> {
        TcpStream::connect(("127.0.0.1", port)).ok().map(Link::of)
    }

    /// The local address, which the peer's log names.
    pub(crate) fn address(&self) -> SocketAddr {
        self.socket.local_addr().unwrap()
    }

    pub(crate) fn send(&mut self, packet: &Packet) {
        assert!(self.try_send(packet), "closed before {packet:?}");
    }

    /// Returns false if the peer has closed the connection.
    pub(crate) fn try_send(&mut self, packet: &Packet) -> bool {
        let mut bytes = Vec::new();
        packet.write(&mut bytes);
        self.try_send_bytes(&bytes)
    }

    pub(crate) fn try_send_bytes(&mut self, bytes: &[u8]) -> bool {
        self.socket.write_all(bytes).is_ok()
    }

    pub(crate) fn send_bytes(&mut self, bytes: &[u8]) {
        self.socket.write_all(bytes).unwrap();
    }

    /// Shuts down the write side.
    pub(crate) fn end_sending(&self) {
        self.socket.shutdown(Shutdown::Write).unwrap();
    }

    /// The next packet; `None` after a close or a reset.
    pub(crate) fn next(&mut self) -> Option<Packet> {
        loop {
            if let PacketRead::Whole { packet, consumed } =
                read(&self.buffer.clone().freeze(), PACKET_BYTES_MAX).unwrap()
            {
                let _ = self.buffer.split_to(consumed);
                return Some(packet);
            }
            if !self.fill() {
                return None;
            }
        }
    }

    fn fill(&mut self) -> bool {
        let mut chunk = [0; 64 << 10];
        match self.socket.read(&mut chunk) {
            Ok(n) => {
                self.buffer.extend_from_slice(&chunk[..n]);
                n > 0
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => false,
            Err(error) => panic!("nothing came, and it was not closed: {error}"),
        }
    }

    pub(crate) fn expect(&mut self, what: &str) -> Packet {
        let packet = self.next();
        let packet = packet.unwrap_or_else(|| panic!("expected {what}, and it was closed"));
        assert_eq!(packet.name(), what, "{packet:?}");
        packet
    }

    /// Returns all packets until the peer closes the connection, without responding.
    pub(crate) fn closed(&mut self) -> Vec<Packet> {
        std::iter::from_fn(|| self.next()).collect()
    }

    /// Skips raw bytes through `mark`, calling `pace` before each read. Returns their number, or
    /// `None` if the link closes first.
    pub(crate) fn skip_through(&mut self, mark: &[u8], pace: impl Fn()) -> Option<usize> {
        let mut skipped = 0;
        loop {
            // `contains` is fast even in an unoptimised build.
            if self.buffer.contains(&mark[0])
                && let Some(at) = self
                    .buffer
                    .windows(mark.len())
                    .position(|window| window == mark)
            {
                let _ = self.buffer.split_to(at + mark.len());
                return Some(skipped + at + mark.len());
            }

            let kept = self.buffer.len().min(mark.len());
            let gone = self.buffer.len() - kept;
            let _ = self.buffer.split_to(gone);
            skipped += gone;

            pace();
            if !self.fill() {
                return None;
            }
        }
    }
}

// ---- as a learner

pub(crate) fn info(server: i64) -> LearnerInfo {
    LearnerInfo {
        server: Some(ServerId(server)),
        protocol_version: LEARNER_PROTOCOL,
        config_version: Zxid::ZERO,
    }
}

pub(crate) fn follower_info(server: i64) -> Packet {
    Packet::FollowerInfo {
        accepted_epoch: Epoch(0),
        info: info(server),
    }
}

impl Link {
    /// Connects to a leader, completes discovery with this last zxid, and returns the epoch.
    pub(crate) fn discover(port: u16, server: i64, last_zxid: Zxid) -> (Link, Epoch) {
        let mut link = Link::dial(port);
        link.send(&follower_info(server));
        let Packet::LeaderInfo { epoch, .. } = link.expect("LEADERINFO") else {
            unreachable!()
        };
        // As a learner that has already accepted the epoch, which does not count for a quorum.
        link.send(&Packet::AckEpoch(AckEpoch {
            current_epoch: None,
            last_zxid,
            kept: None,
        }));
        (link, epoch)
    }

    /// The leader's packets up to NEWLEADER, without a snapshot's raw bytes.
    pub(crate) fn history(&mut self) -> Vec<Packet> {
        let mut history = Vec::new();
        loop {
            match self.next().expect("it is closed before NEWLEADER") {
                Packet::NewLeader { .. } => return history,
                packet => {
                    let is_snapshot = matches!(packet, Packet::Snap { .. });
                    history.push(packet);
                    if is_snapshot {
                        self.skip_through(b"BenWasHere", || ())
                            .expect("the snapshot is complete");
                    }
                }
            }
        }
    }

    /// Joins as a learner that is caught up, and reads up to UPTODATE.
    pub(crate) fn in_sync(port: u16, server: i64) -> (Link, Epoch) {
        let (mut link, epoch) = Link::discover(port, server, Zxid::NONE);
        link.history();
        link.send(&Packet::Ack {
            zxid: Zxid::new(epoch, 0),
        });
        while link.expect_any().name() != "UPTODATE" {}
        link.send(&Packet::Ack {
            zxid: Zxid::new(epoch, 0),
        });
        (link, epoch)
    }

    fn expect_any(&mut self) -> Packet {
        self.next().expect("it is closed")
    }
}

// ---- as a leader

/// Member 3 as a candidate that wins every election of the server at this port.
pub(crate) struct Candidate {
    votes: Arc<Mutex<Vec<TcpStream>>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
    pub quorum_port: TcpListener,
}

impl Candidate {
    /// For server 1.
    pub(crate) fn of(trio: &Trio) -> Candidate {
        let quorum_port =
            TcpListener::bind(("127.0.0.1", trio.peer_port(SCRIPTED, false))).unwrap();
        Candidate::with(quorum_port, trio.peer_port(1, true))
    }

    pub(crate) fn with(quorum_port: TcpListener, election_port: u16) -> Candidate {
        let votes = Arc::new(Mutex::new(Vec::new()));
        let stop = Arc::new(AtomicBool::new(false));
        let thread = {
            let votes = votes.clone();
            let stop = stop.clone();
            std::thread::spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    if let Ok(socket) = TcpStream::connect(("127.0.0.1", election_port)) {
                        votes.lock().unwrap().push(socket.try_clone().unwrap());
                        // Ends with the server or the test.
                        let _ = be_elected(socket);
                    }
                    std::thread::sleep(Duration::from_millis(20));
                }
            })
        };

        Candidate {
            votes,
            stop,
            thread: Some(thread),
            quorum_port,
        }
    }

    pub(crate) fn accept(&self) -> Link {
        Link::accept(&self.quorum_port)
    }
}

impl Drop for Candidate {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for socket in self.votes.lock().unwrap().iter() {
            let _ = socket.shutdown(Shutdown::Both);
        }
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Responds to each vote for another member with a better vote for itself in the same round.
fn be_elected(mut socket: TcpStream) -> io::Result<()> {
    let leader = ServerId(SCRIPTED as i64);
    let mut bytes = Vec::new();
    Greeting {
        server: leader,
        addresses: vec!["127.0.0.1:1".into()],
    }
    .write(&mut bytes);
    socket.write_all(&bytes)?;

    loop {
        let body = wire::read_frame(&mut socket)?;
        let heard = Notification::read(&body).unwrap().unwrap();
        if heard.state != PeerState::Looking {
            continue;
        }

        let is_ours = heard.leader == leader;
        let peer_epoch = if is_ours {
            heard.peer_epoch
        } else {
            Epoch(heard.peer_epoch.0 + 1)
        };
        let zxid = Zxid::new(peer_epoch, 0);
        let state = PeerState::Looking;

        bytes.clear();
        Notification {
            state,
            leader,
            zxid,
            round: heard.round,
            peer_epoch,
            version: 2,
            config: Some(String::new()),
        }
        .write_frame(&mut bytes);
        socket.write_all(&bytes)?;
    }
}

impl Link {
    /// Completes discovery as the leader, and returns the follower's state.
    pub(crate) fn lead(&mut self, epoch: i64) -> AckEpoch {
        self.expect("FOLLOWERINFO");
        self.send(&Packet::LeaderInfo {
            epoch: Epoch(epoch),
            protocol_version: LEARNER_PROTOCOL,
        });
        let Packet::AckEpoch(ack) = self.expect("ACKEPOCH") else {
            unreachable!()
        };
        ack
    }

    /// Treats the follower as caught up, so that it serves.
    pub(crate) fn establish(&mut self, epoch: i64) {
        let ack = self.lead(epoch);
        self.send(&Packet::Diff {
            zxid: ack.last_zxid,
        });
        self.send(&Packet::NewLeader {
            epoch: Epoch(epoch),
            config: None,
        });
        self.expect("ACK");
        self.send(&Packet::UpToDate { zxid: Zxid::NONE });
        self.expect("ACK");
    }
}

// ---- unresponsive ports

/// A port with a full backlog. Connects hang until this is dropped or [`FullPort::free`] is called.
pub(crate) struct FullPort {
    listener: TcpListener,
    fillers: Vec<socket2::Socket>,
}

impl FullPort {
    pub(crate) fn on(port: u16) -> FullPort {
        let (listener, fillers) = oxkeeper_launcher::full_port(port);
        FullPort { listener, fillers }
    }

    /// Empties the backlog, and returns the listener.
    pub(crate) fn free(self) -> TcpListener {
        drop(self.fillers);
        socket2::SockRef::from(&self.listener).listen(128).unwrap();
        // The queued connections are closed; a server that connected meanwhile retries.
        self.listener.set_nonblocking(true).unwrap();
        while self.listener.accept().is_ok() {}
        self.listener
    }
}

/// A timeout may fire late, and only slightly early, because the server caches its clock.
pub(crate) fn assert_passed(since: Instant, limit: Duration, what: &str) {
    let passed = since.elapsed();
    assert!(
        passed >= limit / 2,
        "{what}: after {passed:?}, the limit is {limit:?}"
    );
}

/// Encodes a packet without checking that its data fits its type.
pub(crate) fn raw_packet(kind: i32, zxid: i64, data: Option<&[u8]>) -> Bytes {
    let length = data.map_or(-1, |data| data.len() as i32);
    let parts = [
        &kind.to_be_bytes()[..],
        &zxid.to_be_bytes(),
        &length.to_be_bytes(),
        data.unwrap_or_default(),
        &(-1i32).to_be_bytes(),
    ];
    parts.concat().into()
}
