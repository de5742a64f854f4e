//! A connection whose connect response precedes [`Notice::Established`]. The test takes the place
//! of the core.

use super::*;
use crate::client::input::READ_BYTES;
use crate::observability::metrics::Metrics;
use crate::shared::options::ClientPortOptions;
use crate::shared::server_state::ServerState;
use crate::shared::state::SharedState;
use crate::util::clock::Clock;
use oxkeeper_machine::net::Poll;
use oxkeeper_machine::sync::mpsc::channel;
use oxkeeper_machine::time::Duration;
use oxkeeper_replica::{Mode, Options, State};
use oxkeeper_tree::{Tree, TreeOptions};
use std::io::Write;

const SESSION: SessionId = SessionId(7);
const RESPONSE: &[u8; 4] = b"resp";
const PING: [u8; 12] = [0, 0, 0, 8, 255, 255, 255, 254, 0, 0, 0, 11];
const TIMEOUT: Duration = Duration::from_secs(60);

struct Fixture {
    port: ClientPort,
    poll: Poll,
    scratch: Buffers,
    connection: Connection,
    client: std::net::TcpStream,
}

impl Fixture {
    /// The client has received its connect response.
    fn responded() -> Fixture {
        let state = Arc::new(SharedState::new(State {
            tree: Tree::new(TreeOptions::default()),
        }));
        let serving = ServerState::new(
            state,
            Arc::default(),
            Options::default(),
            Clock::default(),
            Mode::Standalone,
        );
        let metrics = Arc::new(Metrics::new(1));
        let options = ClientPortOptions::default();
        let port = ClientPort::new(
            Arc::new(serving),
            Arc::default(),
            metrics,
            options,
            Vec::new(),
            channel().0,
        );

        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        client.set_read_timeout(Some(TIMEOUT)).unwrap();
        let (socket, peer) = listener.accept().unwrap();
        let poll = Poll::new(1).unwrap();
        socket.set_nonblocking(true).unwrap();

        let connection = Connection::new(
            &port,
            0,
            ConnId(1),
            (socket.into(), peer),
            poll.registry(),
            0,
        )
        .unwrap();
        let scratch = Buffers {
            read: vec![0; READ_BYTES],
            ..Buffers::default()
        };
        let mut it = Fixture {
            port,
            poll,
            scratch,
            connection,
            client,
        };

        it.client
            .write_all(&[&[0, 0, 0, 28][..], &[0; 28]].concat())
            .unwrap();
        assert_eq!(it.turn_after_input(), Turn::Open);

        it.connection.link.outbox.put(|waiting| {
            waiting.bytes = RESPONSE.to_vec();
            waiting.replies = 1;
        });
        assert_eq!(it.turn(), Turn::Open);
        assert_eq!(&it.receive(), RESPONSE);
        it
    }

    fn turn(&mut self) -> Turn {
        self.connection.run_turn(&self.port, &mut self.scratch)
    }

    fn turn_after_input(&mut self) -> Turn {
        let mut events = Vec::new();
        loop {
            self.poll.poll(&mut events, TIMEOUT).unwrap();
            if events[0].readable {
                self.connection.on_event(true, events[0].closed);
                return self.turn();
            }
        }
    }

    fn receive<const N: usize>(&mut self) -> [u8; N] {
        let mut bytes = [0; N];
        self.client.read_exact(&mut bytes).unwrap();
        bytes
    }
}

#[test]
fn requests_wait_until_the_session_is_established() {
    let mut it = Fixture::responded();
    it.client.write_all(&PING).unwrap();
    assert_eq!(it.turn_after_input(), Turn::Open);
    assert_eq!(
        (
            it.connection.output.sender.socket.arrived(),
            it.scratch.touched.len()
        ),
        (PING.len(), 0)
    );

    let established = Notice::Established {
        session: SESSION,
        timeout: Millis(4000),
    };
    it.connection
        .link
        .outbox
        .put(|waiting| waiting.notices.push(established));
    assert_eq!(it.turn(), Turn::Open);
    assert_eq!(it.receive::<8>()[4..], PING[4..8], "the xid");
    assert_eq!(it.scratch.touched, [SESSION]);
}

#[test]
fn a_client_that_leaves_before_its_session_is_established_is_closed() {
    let mut it = Fixture::responded();
    it.client.shutdown(std::net::Shutdown::Both).unwrap();
    assert_eq!(it.turn_after_input(), Turn::Closed);
}

#[test]
fn only_an_unfinished_request_makes_a_client_stuck() {
    const CLOSE_SESSION: [u8; 12] = [0, 0, 0, 8, 0, 0, 0, 1, 255, 255, 255, 245];
    const MUCH_LATER: u64 = u64::MAX / 2;

    for (input, is_stuck) in [(&CLOSE_SESSION[..], false), (&CLOSE_SESSION[..8], true)] {
        let mut it = Fixture::responded();
        it.connection.input.pending = input.to_vec();

        it.connection.note_progress(&it.port, true);
        assert_eq!(it.connection.link.buffered.is_stuck(MUCH_LATER), is_stuck);
    }
}

/// A connection with an established session, whose client has little room to receive.
#[cfg(target_os = "linux")]
fn with_output(bytes: usize) -> Fixture {
    let mut it = Fixture::responded();
    socket2::SockRef::from(&it.client)
        .set_recv_buffer_size(64 << 10)
        .unwrap();
    it.connection.link.outbox.put(|waiting| {
        waiting.bytes = vec![0; bytes];
        waiting.notices.push(Notice::Established {
            session: SESSION,
            timeout: Millis(4000),
        });
    });
    while it.turn() == Turn::Again {}
    it
}

#[test]
#[cfg(target_os = "linux")]
fn the_socket_of_a_paused_reader_holds_a_bounded_amount() {
    /// The kernel completes the packet that it has begun.
    const PACKET_BYTES: usize = 64 << 10;

    let it = with_output(8 << 20);
    let bound = it.port.core.memory.socket_unsent_max() as usize;
    let unsent = it.connection.output.sender.socket.unsent_bytes();
    assert!((1..=bound + PACKET_BYTES).contains(&unsent), "{unsent}");
}

#[test]
#[cfg(target_os = "linux")]
fn output_in_the_socket_counts_until_the_client_has_read_it() {
    const OUTPUT_BYTES: usize = 512 << 10;

    let mut it = with_output(OUTPUT_BYTES);
    assert_eq!(it.connection.output.sender.waiting(), 0);
    assert!(it.port.core.memory.buffers() > OUTPUT_BYTES as u64 / 4);
    assert!(!it.scratch.timers.is_empty(), "no event will come");

    it.client.read_exact(&mut vec![0; OUTPUT_BYTES]).unwrap();
    it.turn();
    assert_eq!(it.port.core.memory.buffers(), 0);
}
