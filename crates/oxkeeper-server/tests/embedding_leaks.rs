//! A stopped server leaves no thread, descriptor or memory behind. The counts are per process, so
//! this file has one test.
#![cfg(target_os = "linux")]

use oxkeeper_server::oxkeeper_client::CreateMode;
use oxkeeper_server::oxkeeper_client::blocking::Client;
use oxkeeper_server::{Server, ServerBuilder, TestEnsemble};
use std::alloc::{GlobalAlloc, Layout, System};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

static LIVE_BYTES: AtomicUsize = AtomicUsize::new(0);

struct Counting;

// SAFETY: both methods forward to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        LIVE_BYTES.fetch_add(layout.size(), Relaxed);
        // SAFETY: the caller upholds the same contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        LIVE_BYTES.fetch_sub(layout.size(), Relaxed);
        // SAFETY: the caller upholds the same contract.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Larger than the tolerance, so that a single leaked tree fails the test.
const NODE_BYTES: usize = 64 << 10;
const TOLERANCE_BYTES: usize = 16 << 10;

/// Threads and descriptors.
fn counts() -> [usize; 2] {
    ["/proc/self/task", "/proc/self/fd"].map(|dir| std::fs::read_dir(dir).unwrap().count())
}

fn check_cycles(name: &str, threads: usize, cycles: usize, cycle: impl Fn(usize)) {
    // The first cycle initialises the libraries' statics, some of which hold descriptors.
    cycle(0);
    let before = [threads, counts()[1]];
    let bytes_max = LIVE_BYTES.load(Relaxed) + TOLERANCE_BYTES;
    (1..=cycles).for_each(&cycle);
    // The kernel lists a thread for a moment after it was joined.
    let start = Instant::now();
    while counts() != before && start.elapsed() < oxkeeper_launcher::TIMEOUT {
        std::thread::sleep(Duration::from_millis(1));
    }
    assert_eq!(counts(), before, "{name}: threads and descriptors");
    let bytes = LIVE_BYTES.load(Relaxed);
    assert!(
        bytes <= bytes_max,
        "{name}: {bytes} bytes are live, expected at most {bytes_max}"
    );
}

fn fill(client: &Client) {
    client
        .create(
            "/node-",
            vec![0; NODE_BYTES],
            CreateMode::PersistentSequential,
        )
        .unwrap();
}

/// Switches on HTTP, TLS and the optional threads.
fn with_features(builder: ServerBuilder, dir: &Path) -> ServerBuilder {
    let own = oxkeeper_launcher::store("member.pem");
    let trusted = oxkeeper_launcher::store("ca.pem");
    builder
        .config_text(
            "admin.enableServer=true\n\
             admin.serverPort=0\n\
             jvm.pause.monitor=true\n\
             pathStats.enabled=true",
        )
        .config_text("secureClientPort=0\naudit.enable=true")
        .set("log.dir", dir.display())
        .set("ssl.keyStore.location", own.display())
        .set("ssl.trustStore.location", trusted.display())
        .config_text("sslQuorum=true\nssl.quorum.hostnameVerification=false")
        .set("ssl.quorum.keyStore.location", own.display())
        .set("ssl.quorum.trustStore.location", trusted.display())
}

/// Starts an HTTP worker. The connection stays open.
fn query_admin_server(server: &Server) -> TcpStream {
    let mut socket = oxkeeper_launcher::wire::dial(server.admin_port().unwrap());
    socket
        .write_all(b"GET /commands/mntr HTTP/1.1\r\nHost: localhost\r\n\r\n")
        .unwrap();
    let mut status = [0; 12];
    socket.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 200");
    socket
}

#[test]
fn start_and_stop_cycles_leak_nothing() {
    let [threads, _] = counts();
    let long = if std::env::var("TEST_FULL").is_ok_and(|full| full == "yes") {
        100
    } else {
        6
    };

    check_cycles("standalone", threads, 100, |n| {
        let mut server = Server::builder().start().unwrap();
        let client = server.connect().unwrap();
        fill(&client);
        match n % 3 {
            0 => server.stop().unwrap(),
            1 => server.kill(),
            _ => drop(server),
        }
    });

    check_cycles("directory, HTTP and TLS", threads, long, |n| {
        let dir = tempfile::tempdir().unwrap();
        let mut server = with_features(Server::builder(), dir.path())
            .data_dir(dir.path())
            .start()
            .unwrap();
        fill(&server.connect().unwrap());
        let _socket = query_admin_server(&server);
        if n % 2 == 0 {
            server.stop().unwrap()
        } else {
            server.kill()
        }
    });

    check_cycles("ensemble", threads, long, |n| {
        let dir = tempfile::tempdir().unwrap();
        let mut ensemble = TestEnsemble::builder()
            .configure(|_, member| with_features(member, dir.path()))
            .start()
            .unwrap();
        fill(&ensemble.connect().unwrap());
        ensemble.restart(n as i64 % 3 + 1).unwrap();
    });
}
