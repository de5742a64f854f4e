//! Sessions whose requests or output are held up: a client that keeps sending keeps its session, a
//! silent one loses it, and no backlog delays the news.

use crate::common::*;
use crate::watched_disk::{Gate, WatchedDisk};
use socket2::SockRef;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

const CONFIG: &str = "tickTime=100\nminSessionTimeout=1000\nmaxSessionTimeout=600000\n";
const SHORT_MS: i32 = 3000;
const SHORT: Duration = Duration::from_millis(SHORT_MS as u64);
const FOR_EVER_MS: i32 = 600_000;
const EVENT_BYTES: usize = 500_000;
const CLIENT_BUFFER_BYTES: usize = 128 << 10;

fn open(socket: TcpStream, timeout_ms: i32) -> Client {
    Client::resume(socket, timeout_ms, 0, &[0; 16])
}

fn ping() -> Vec<u8> {
    request(-2, PING, b"")
}

fn add_persistent_watch(client: &mut Client, path: &str) {
    assert_eq!(
        client
            .call(&request(1, 106, &[text(path), vec![0; 4]].concat()))
            .error,
        0
    );
}

/// Calls `step` every few milliseconds while `run` runs.
fn repeating<T>(mut step: impl FnMut() + Send, run: impl FnOnce() -> T) -> T {
    let (running, stopped) = channel::<()>();
    scope(|scope| {
        scope.spawn(move || {
            while stopped.recv_timeout(Duration::from_millis(20)) == Err(RecvTimeoutError::Timeout)
            {
                step();
            }
        });
        let _running = running;
        run()
    })
}

fn pinging<T>(mut socket: &TcpStream, run: impl FnOnce() -> T) -> T {
    repeating(move || drop(socket.write_all(&ping())), run)
}

/// Returns once a new, silent session has expired.
fn outlast_a_session(server: &TestServer) {
    assert!(is_closed(&mut open(server.socket(), SHORT_MS).socket));
}

/// A client that holds the node `/lock`, and has not read its watch events.
struct Flooded {
    slow: Client,
    writer: Client,
}

impl Flooded {
    fn new(server: &TestServer, socket: TcpStream, timeout_ms: i32, events: i32) -> Flooded {
        SockRef::from(&socket)
            .set_recv_buffer_size(CLIENT_BUFFER_BYTES)
            .unwrap();
        let mut writer = open(server.socket(), FOR_EVER_MS);
        let path = format!("/{}", "p".repeat(EVENT_BYTES));
        assert_eq!(writer.call(&create(1, &path, b"", 0)).error, 0);
        let mut slow = open(socket, timeout_ms);
        assert_eq!(slow.call(&create(1, "/lock", b"", 1)).error, 0);
        add_persistent_watch(&mut slow, &path);
        pinging(&slow.socket, || {
            (0..events).for_each(|xid| assert_eq!(writer.call(&set(xid, &path, b"")).error, 0))
        });
        Flooded { slow, writer }
    }

    fn has_session(&mut self) -> bool {
        self.writer.call(&get(1, "/lock", false)).error == 0
    }

    /// Only what has already reached the client's host may precede the end of the connection.
    fn assert_backlog_is_dropped(&mut self, server: &TestServer) {
        let port = format!(":{}[", self.slow.socket.local_addr().unwrap().port());
        eventually("the connection is closed", || {
            !server.query("cons").contains(&port)
        });
        let mut received = Vec::new();
        let end = self.slow.socket.read_to_end(&mut received);
        let is_supported = cfg!(target_os = "linux");
        assert!(
            received.len() <= 4 * CLIENT_BUFFER_BYTES || !is_supported,
            "{} bytes, then {end:?}",
            received.len()
        );
    }
}

#[test]
fn pings_behind_unread_output_keep_the_session_until_they_stop() {
    let server = TestServer::start(CONFIG);
    let mut flooded = Flooded::new(&server, server.socket(), SHORT_MS, 52);
    pinging(&flooded.slow.socket, || outlast_a_session(&server));
    assert!(flooded.has_session());
    eventually("the session expires", || !flooded.has_session());
    flooded.assert_backlog_is_dropped(&server);
}

#[test]
fn pings_behind_unread_output_keep_the_session_under_tls() {
    let server = TestServer::start(&format!("{CONFIG}{}ssl.clientAuth=want", tls::port_lines()));
    let socket = tls::relayed(
        TcpStream::connect(server.secure_address.unwrap()).unwrap(),
        &tls::client(None),
    );
    let mut flooded = Flooded::new(&server, socket, SHORT_MS, 100);
    pinging(&flooded.slow.socket, || outlast_a_session(&server));
    assert!(flooded.has_session());
    eventually("the session expires", || !flooded.has_session());
}

/// Reads at most 5 MB a second, during `first` and then for two session timeouts.
fn read_slowly(server: &TestServer, mut socket: &TcpStream, first: impl FnOnce()) {
    let read = move || drop(socket.read_exact(&mut [0; 100_000]));
    repeating(read, || {
        first();
        (0..2).for_each(|_| outlast_a_session(server));
    });
}

#[test]
fn a_client_that_cannot_send_keeps_its_session_while_it_reads() {
    // The events leave no memory to read its input ahead.
    let server = TestServer::start(&format!("{CONFIG}memoryLimitInMb=240"));
    let mut flooded = Flooded::new(&server, server.socket(), SHORT_MS, 120);
    let mut socket = &flooded.slow.socket;
    let reads = get(2, "/lock", false).repeat(1000);
    socket
        .set_write_timeout(Some(Duration::from_millis(100)))
        .unwrap();

    // A client that neither reads nor can send would be served until it is closed for its buffers.
    read_slowly(
        &server,
        socket,
        || while socket.write_all(&reads).is_ok() {},
    );
    assert!(flooded.has_session());
    eventually("the session expires", || !flooded.has_session());
}

#[test]
fn reading_does_not_keep_the_session_of_a_silent_client() {
    let server = TestServer::start(CONFIG);
    let mut flooded = Flooded::new(&server, server.socket(), SHORT_MS, 120);
    read_slowly(&server, &flooded.slow.socket, || {});
    assert!(!flooded.has_session());
}

#[test]
fn a_moved_session_drops_the_backlog_of_its_old_connection() {
    let server = TestServer::start(CONFIG);
    let mut flooded = Flooded::new(&server, server.socket(), FOR_EVER_MS, 20);
    let _new = Client::resume(
        server.socket(),
        FOR_EVER_MS,
        flooded.slow.session,
        &flooded.slow.password,
    );
    flooded.assert_backlog_is_dropped(&server);
}

#[test]
fn the_response_to_close_session_follows_the_backlog() {
    let server = TestServer::start(&format!("{CONFIG}nio.sessionlessCnxnTimeout=600000"));
    let mut flooded = Flooded::new(&server, server.socket(), FOR_EVER_MS, 6);
    flooded.slow.send(&request(7, CLOSE, b""));
    eventually("the session is closed", || !flooded.has_session());
    while flooded.slow.receive().xid != 7 {}
    assert!(is_closed(&mut flooded.slow.socket));
}

#[test]
fn a_request_that_arrives_slowly_keeps_the_session() {
    let server = TestServer::start(CONFIG);
    let mut client = open(server.socket(), SHORT_MS);
    let request = create(1, "/a", &vec![0; 100_000], 1);
    let mut sent = 0;
    let send_byte = || sent += client.socket.write(&request[sent..=sent]).unwrap_or(0);
    repeating(send_byte, || {
        (0..2).for_each(|_| outlast_a_session(&server))
    });
    assert_eq!(client.call(&request[sent..]).error, 0);
}

#[test]
fn pings_behind_a_write_keep_the_session_through_a_disk_stall() {
    let gate = Gate::default();
    let server = TestServer::start_on(Arc::new(gate.disk()), CONFIG);
    let mut client = open(server.socket(), SHORT_MS);
    let mut other = open(server.socket(), FOR_EVER_MS);
    let shut = gate.shut();
    client.send(&create(1, "/lock", b"", 1));
    pinging(&client.socket, || sleep(SHORT * 3 / 2));
    drop(shut);
    assert_eq!(client.receive().error, 0);
    // This write follows any expiry in the log.
    assert_eq!(other.call(&set(1, "/lock", b"")).error, 0);
}

#[test]
fn a_late_response_renews_the_session() {
    let gate = Gate::default();
    let server = TestServer::start_on(Arc::new(gate.disk()), CONFIG);
    let mut client = open(server.socket(), SHORT_MS);

    let shut = gate.shut();
    client.send(&create(1, "/lock", b"", 1));
    server.wait_for_metric("outstanding_requests", "1");
    sleep(SHORT / 4);

    let before_response = Instant::now();
    drop(shut);
    assert_eq!(client.receive().error, 0);

    assert!(is_closed(&mut client.socket));
    assert!(
        before_response.elapsed() >= SHORT,
        "expired after {:?}",
        before_response.elapsed()
    );
}

/// The race needs a response while the core applies a transaction, so the transactions are large.
#[test]
fn a_throttled_response_follows_the_events_up_to_its_zxid() {
    const THROTTLED: i32 = -127;
    let lines =
        "request_throttle_max_requests=1\nrequest_throttle_stall_time=1\nthrottled_op_wait_time=1";
    let disk = WatchedDisk::new(|_| sleep(Duration::from_millis(5)));
    let server = TestServer::start_on(Arc::new(disk), &format!("{CONFIG}{lines}"));

    let mut watcher = open(server.socket(), FOR_EVER_MS);
    let mut writer = open(server.socket(), FOR_EVER_MS);
    for path in ["/watched", "/other"] {
        assert_eq!(writer.call(&create(1, path, b"", 0)).error, 0);
    }
    add_persistent_watch(&mut watcher, "/watched");

    let header = |op: i32, is_last: u8| [&op.to_be_bytes()[..], &[is_last], &[0xff; 4]].concat();
    let part = |path: &str| [&header(5, 0), &set(0, path, b"")[12..]].concat();
    let multi = request(
        1,
        14,
        &[part("/watched"), part("/other").repeat(5000), header(-1, 1)].concat(),
    );

    let mut seen = 0;
    let mut events = 0;
    let mut throttled = 0;
    repeating(
        || drop(writer.call(&multi)),
        || {
            let end = Instant::now() + TIMEOUT;
            watcher.send(&set(1, "/other", b""));
            while (events < 30 || throttled == 0) && Instant::now() < end {
                let reply = watcher.receive();
                if reply.xid == -1 {
                    assert!(
                        reply.zxid > seen,
                        "the event of {:#x} came after a response with {seen:#x}",
                        reply.zxid
                    );
                    events += 1;
                } else {
                    seen = reply.zxid;
                    throttled += i32::from(reply.error == THROTTLED);
                    watcher.send(&set(1, "/other", b""));
                }
            }
        },
    );

    assert!(
        events > 0 && throttled > 0,
        "{events} events, {throttled} throttled requests"
    );
}
