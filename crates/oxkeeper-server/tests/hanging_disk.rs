//! A server with a hung disk accepts a bounded amount of work, leaves the quorum, and rejoins when the disk recovers.

mod common;
mod watched_disk;

use common::*;
use oxkeeper_types::limits::DISK_BYTES_MAX;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};
use watched_disk::Gate;

#[test]
fn hung_disk_blocks_clients_with_bounded_memory() {
    // Each connection has one such write in flight.
    const REQUESTS: usize = 120;
    let gate = Gate::default();
    let server = TestServer::start_on(
        Arc::new(gate.disk()),
        "maxClientCnxns=0\nminSessionTimeout=600000\nmaxSessionTimeout=600000",
    );
    let mut clients: Vec<Client> = (0..REQUESTS).map(|_| server.client()).collect();
    assert_eq!(clients[0].call(&create(1, "/a", b"", 0)).error, 0);
    let outstanding = || server.metric("outstanding_requests").parse::<usize>().unwrap();
    let data = vec![b'x'; 900_000];
    let shut = gate.shut();
    let sockets: Vec<TcpStream> = clients.iter().map(|client| client.socket.try_clone().unwrap()).collect();
    let request = set(2, "/a", &data);
    let sender = std::thread::spawn(move || {
        sockets.into_iter().for_each(|mut socket| std::io::Write::write_all(&mut socket, &request).unwrap());
    });
    // Waits until the number of outstanding requests stops growing.
    let (mut last, mut since, end) = (0, Instant::now(), Instant::now() + TIMEOUT);
    while last * data.len() < DISK_BYTES_MAX || since.elapsed() < Duration::from_secs(1) {
        assert!(Instant::now() < end, "{last} requests wait");
        let now = outstanding();
        if now != last {
            (last, since) = (now, Instant::now());
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    assert!(last < DISK_BYTES_MAX / data.len() + 30, "{last} requests of {REQUESTS} were accepted");
    drop(shut);
    clients.iter_mut().for_each(|client| assert_eq!(client.receive().xid, 2));
    sender.join().unwrap();
}

/// Three servers in this process.
struct Trio {
    servers: Vec<TestServer>,
    gates: Vec<Gate>,
}

fn start() -> Trio {
    let members = three_members();
    let lines = format!("{members}tickTime=500\ninitLimit=20\nsyncLimit=6\nmaxSessionTimeout=60000");
    let gates: Vec<Gate> = (0..3).map(|_| Gate::default()).collect();
    let member = |n: usize| TestServer::start_member(Arc::new(gates[n].disk()), &lines, n + 1);
    Trio { servers: (0..3).map(member).collect(), gates }
}

impl Trio {
    fn mode(&self, n: usize) -> Option<String> {
        let response = self.servers[n].query("srvr");
        response.lines().find_map(|line| line.strip_prefix("Mode: ")).map(ToOwned::to_owned)
    }
    fn is(&self, n: usize, mode: &str) -> bool {
        self.mode(n).as_deref() == Some(mode)
    }
    fn leader(&self) -> usize {
        let mut found = None;
        eventually("a leader and two followers", || {
            found = (0..3).find(|n| self.is(*n, "leader"));
            found.is_some() && (0..3).filter(|n| self.is(*n, "follower")).count() == 2
        });
        found.unwrap()
    }
    /// Retries on one server until the node exists.
    fn create(&self, n: usize, path: &str) {
        eventually(path, || {
            let Ok(socket) = TcpStream::connect(self.servers[n].address) else { return false };
            socket.set_read_timeout(Some(TIMEOUT)).unwrap();
            // NodeExists (-110): an earlier attempt succeeded, but its response was lost.
            let tried = std::panic::catch_unwind(|| Client::open(socket).call(&create(1, path, b"", 0)).error);
            matches!(tried, Ok(0 | -110))
        });
    }
}

#[test]
fn leader_with_a_hung_disk_steps_down_and_later_follows() {
    let trio = start();
    let first = trio.leader();
    trio.create(first, "/before");
    let shut = trio.gates[first].shut();
    // The others are a quorum without its disk.
    trio.create((first + 1) % 3, "/meanwhile");
    eventually("another server leads", || (0..3).any(|n| n != first && trio.is(n, "leader")));
    assert_eq!(trio.mode(first), None, "it does not serve");
    trio.create((first + 1) % 3, "/after");
    drop(shut);
    eventually("it follows", || trio.is(first, "follower"));
    trio.create(first, "/again");
    let mut client = trio.servers[first].client();
    for (xid, path) in ["/before", "/meanwhile", "/after", "/again"].iter().enumerate() {
        assert_eq!(client.call(&get(xid as i32, path, false)).error, 0, "{path}");
    }
}
