//! One member's quorum and election ports on loopback, with a channel in place of the core, and
//! scripted peers.

use oxkeeper_proto::election::{Greeting, Notification, PeerState};
use oxkeeper_replica::{Event as ReplicaEvent, State};
use oxkeeper_server::internal::{CoreMessage, RoundHandler};
use oxkeeper_server::peer::PeerOptions;
use oxkeeper_server::peer::directory::Directory;
use oxkeeper_server::peer::listeners::Listeners;
use oxkeeper_server::peer::outputs::Peers;
use oxkeeper_server::peer::poll_thread::{PollThread, WAKER};
use oxkeeper_server::peer::shared::PeerShared;
use oxkeeper_server::shared::core_queue::CoreQueue;
use oxkeeper_server::shared::history::{DataFiles, StorageContext};
use oxkeeper_server::shared::options::{Batching, FileOptions};
use oxkeeper_server::shared::state::SharedState;
use oxkeeper_server::util::clock::Clock;
use oxkeeper_storage::fault_disk::FaultDisk;
use oxkeeper_storage::{Dirs, Disk};
use oxkeeper_tree::{Tree, TreeOptions};
use oxkeeper_types::ensemble::MemberAddress;
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};
use oxkeeper_zab::Event;
use std::collections::BTreeMap;
use std::io::Read;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

pub(crate) use crate::common::free_port;
pub(crate) use oxkeeper_launcher::TIMEOUT;
pub(crate) use oxkeeper_launcher::wire::{dial, is_closed, read_frame};

/// A member whose core forwards its events to `events`.
pub(crate) struct Member {
    pub shared: Arc<PeerShared>,
    pub core: Arc<CoreQueue>,
    pub peers: Peers,
    pub events: Receiver<CoreMessage>,
    threads: Vec<JoinHandle<()>>,
}

struct Forwarder(Sender<CoreMessage>);

impl RoundHandler for Forwarder {
    fn round(&mut self, events: &mut Vec<CoreMessage>) -> bool {
        let is_last = events
            .iter()
            .any(|event| matches!(event, CoreMessage::Stop));
        // The test may have dropped the receiver.
        events.drain(..).for_each(|event| drop(self.0.send(event)));
        is_last
    }

    fn next_deadline(&self) -> Millis {
        Millis(i64::MAX)
    }
}

pub(crate) fn address(quorum_port: u16, election_port: u16) -> MemberAddress {
    MemberAddress {
        host: "127.0.0.1".into(),
        quorum_port,
        election_port,
    }
}

pub(crate) fn options(me: i64, members: &[(i64, MemberAddress)]) -> PeerOptions {
    PeerOptions {
        tls: None,
        me: ServerId(me),
        directory: Directory {
            me: ServerId(me),
            own: members
                .iter()
                .filter(|(id, _)| *id == me)
                .map(|(_, address)| address.clone())
                .collect(),
            is_observer: false,
            members: members
                .iter()
                .map(|(id, a)| (ServerId(*id), vec![a.clone()]))
                .collect::<BTreeMap<_, _>>(),
            proposed: BTreeMap::new(),
        },
        listen_on_all: false,
        bind_retries_max: Some(3),
        election_connect_timeout: Duration::from_secs(5),
        greeting_timeout: Duration::from_secs(10),
        keep_alive: true,
        multi_address: false,
        leader_connect_limit: Duration::from_secs(20),
        snapshot_pause_max: Duration::from_secs(20),
        leader_retry_delay: Duration::from_millis(100),
        observer_reconnect_delay: Duration::ZERO,
        leader_no_delay: true,
        learner_no_delay: true,
        packet_bytes_max: 1 << 20,
        history_factor: 0.33,
        members_file: None,
    }
}

impl Member {
    pub(crate) fn start(options: PeerOptions) -> Member {
        let core: Arc<CoreQueue> = Arc::default();
        let disk: Arc<dyn Disk> = Arc::new(FaultDisk::new());
        let handover = Arc::new(SharedState::new(State {
            tree: Tree::new(TreeOptions::default()),
        }));
        let files = file_options();
        disk.create_dir_all(&files.dirs.snapshots).unwrap();
        let history = Arc::new(DataFiles::default());
        let server = StorageContext {
            handover,
            history,
            disk,
            files,
        };

        let listeners = Listeners::bind(&options).unwrap();
        let poll = oxkeeper_machine::net::Poll::new(64).unwrap();
        let waker = oxkeeper_machine::net::Waker::new(poll.registry(), WAKER).unwrap();
        let shared = Arc::new(PeerShared::new(
            options,
            core.clone(),
            Arc::default(),
            server,
            waker,
        ));
        let thread = PollThread::new(shared.clone(), poll, listeners).unwrap();

        let (forwarded, events) = channel();
        let queue = core.clone();
        let core_thread = std::thread::spawn(move || {
            queue.run_rounds(Box::new(Forwarder(forwarded)), Clock::default())
        });
        let threads = vec![std::thread::spawn(move || thread.run()), core_thread];

        let peers = Peers::new(shared.clone(), Default::default());
        Member {
            shared,
            core,
            peers,
            events,
            threads,
        }
    }

    /// The next event for which `choose` has something; others are dropped.
    pub(crate) fn wait<T>(
        &mut self,
        what: &str,
        mut choose: impl FnMut(CoreMessage) -> Option<T>,
    ) -> T {
        let end = Instant::now() + TIMEOUT;
        loop {
            let event = self
                .events
                .recv_timeout(end.saturating_duration_since(Instant::now()));
            if let Some(found) =
                choose(event.unwrap_or_else(|_| panic!("timed out waiting for: {what}")))
            {
                return found;
            }
        }
    }

    pub(crate) fn wait_peer<T>(
        &mut self,
        what: &str,
        mut choose: impl FnMut(Event) -> Option<T>,
    ) -> T {
        self.wait(what, |event| match event {
            CoreMessage::Replica(ReplicaEvent::Peer(input)) => choose(input),
            _ => None,
        })
    }

    pub(crate) fn wait_link(&mut self, peer: i64, up: bool) {
        self.wait_peer(&format!("server {peer} up: {up}"), |input| match input {
            Event::ElectionLink { peer: of, up: now } if of == ServerId(peer) && now == up => {
                Some(())
            }
            _ => None,
        });
    }

    pub(crate) fn wait_vote(&mut self) -> (i64, Notification) {
        self.wait_peer("a notification", |input| match input {
            Event::Notification { from, notification } => Some((from.0, notification)),
            _ => None,
        })
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.shared.stop();
        self.core.enqueue(CoreMessage::Stop);
        for thread in self.threads.drain(..) {
            thread.join().unwrap();
        }
    }
}

pub(crate) fn file_options() -> FileOptions {
    FileOptions {
        dirs: Dirs::new(Path::new("/data"), None),
        log: Default::default(),
        keeps_log: true,
        recover: Default::default(),
        snapshot: Default::default(),
        slow_sync: Duration::from_secs(1),
        batching: Batching {
            transactions_max: 1000,
            delay: Duration::ZERO,
            poll: Duration::ZERO,
        },
        scrub_rate: None,
        image_piece_bytes: 256 << 10,
        snapshots_kept: 3,
        purge_interval: None,
    }
}

pub(crate) fn vote(leader: i64, round: i64) -> Notification {
    Notification {
        state: PeerState::Looking,
        leader: ServerId(leader),
        zxid: Zxid(0x1_0000_0001),
        round,
        peer_epoch: Epoch(1),
        version: 2,
        config: Some("version=0".into()),
    }
}

pub(crate) fn greeting(server: i64, port: u16) -> Vec<u8> {
    let mut bytes = Vec::new();
    Greeting {
        server: ServerId(server),
        addresses: vec![format!("127.0.0.1:{port}")],
    }
    .write(&mut bytes);
    bytes
}

pub(crate) fn frame(notification: &Notification) -> Vec<u8> {
    let mut bytes = Vec::new();
    notification.write_frame(&mut bytes);
    bytes
}

pub(crate) fn accept(listener: &TcpListener) -> TcpStream {
    let (socket, _) = listener.accept().unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket
}

/// A greeting with an address, as servers from 3.5 on send it.
pub(crate) fn read_greeting(socket: &mut TcpStream) -> (i64, String) {
    let mut head = [0; 20];
    socket.read_exact(&mut head).unwrap();
    assert_eq!(i64::from_be_bytes(head[..8].try_into().unwrap()), -65536);
    let mut text = vec![0; i32::from_be_bytes(head[16..].try_into().unwrap()) as usize];
    socket.read_exact(&mut text).unwrap();
    (
        i64::from_be_bytes(head[8..16].try_into().unwrap()),
        String::from_utf8(text).unwrap(),
    )
}

pub(crate) fn read_vote(socket: &mut TcpStream) -> Notification {
    Notification::read(&read_frame(socket).unwrap())
        .unwrap()
        .unwrap()
}
