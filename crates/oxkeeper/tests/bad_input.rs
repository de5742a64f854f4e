//! Ten thousand connections with bad input of every kind, while a well-behaved client continues.

use crate::processes::*;
use oxkeeper_client::blocking::{Client, Options};
use oxkeeper_client::{ClientError, CreateMode, Event, SessionState};
use oxkeeper_launcher::wire::{connect_request, dial, frame, get, request};
use oxkeeper_types::SessionId;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const WAVES: usize = 50;
const WAVES_AT_A_TIME: usize = 4;
const PER_WAVE: usize = 200;

/// Allowed growth of the server: less than 2 KiB per bad connection.
const GROWTH_KIB_MAX: u64 = 16 << 10;
const SLOW_READERS: usize = 10;

/// Kinds of bad connections.
const KINDS: usize = 12;

fn descriptors(server: &Single) -> usize {
    std::fs::read_dir(format!("/proc/{}/fd", server.child.id()))
        .unwrap()
        .count()
}

/// The number of log lines that explain a closed connection.
fn reasons(server: &Single) -> usize {
    server
        .said()
        .iter()
        .filter(|line| line.contains("closed the connection of"))
        .count()
}

fn handshake() -> Vec<u8> {
    connect_request(4000, 0, &[0; 16])
}

/// What a bad client sends, and whether it then shuts down its write side.
fn bad(kind: usize, random: &mut Rng) -> (Vec<u8>, bool) {
    let after_handshake = |bytes: Vec<u8>| [handshake(), bytes].concat();
    match kind {
        // Garbage instead of a handshake, its length in range or not.
        0 => (frame(&random.bytes(40)), true),
        1 => (random.bytes(64), true),
        // A truncated handshake or request.
        2 => (handshake()[..20].to_vec(), true),
        3 => (
            after_handshake(request(1, 1, b"\0\0\0\x02/a")[..14].to_vec()),
            true,
        ),
        // Invalid lengths.
        4 => (
            i32::to_be_bytes(-1 - (random.draw() % 1000) as i32).to_vec(),
            false,
        ),
        5 => (after_handshake(i32::MAX.to_be_bytes().to_vec()), false),
        6 => (after_handshake(2_000_000i32.to_be_bytes().to_vec()), false),
        // Unknown or internal operations.
        7 => (
            after_handshake(request(1, 1000 + (random.draw() % 1000) as i32, b"")),
            false,
        ),
        // A short header, a body of the wrong type, or wrong inner lengths.
        8 => (after_handshake(frame(&[1, 2])), false),
        9 => {
            let op = [1, 2, 3, 4, 5, 6, 7, 8, 14, 15, 101, 105, 106][(random.draw() % 13) as usize];
            (
                after_handshake(request(1, op, &[0x7f, 0xff, 0xff, 0xff, 1, 2])),
                true,
            )
        }
        10 => {
            let length = (random.draw() % 200) as usize;
            let noise = random.bytes(length);
            (after_handshake(frame(&noise)), true)
        }
        // Stays connected and silent.
        11 => (Vec::new(), false),
        _ => unreachable!("there are {KINDS} kinds"),
    }
}

/// Connects all clients of a wave, sends their input, and waits until the server has closed each.
fn wave(port: u16, number: usize) {
    let mut random = Rng(number as u64);
    let mut open: Vec<TcpStream> = Vec::new();
    for index in 0..PER_WAVE {
        let mut socket = dial(port);
        let (bytes, ends) = bad((number + index) % KINDS, &mut random);
        // The server may have closed it before everything is sent.
        let _ = socket.write_all(&bytes);
        if ends {
            let _ = socket.shutdown(Shutdown::Write);
        }
        open.push(socket);
    }

    for mut socket in open {
        let mut response = Vec::new();
        if let Err(error) = socket.read_to_end(&mut response) {
            assert_eq!(
                error.kind(),
                std::io::ErrorKind::ConnectionReset,
                "it was to be closed"
            );
        }
    }
}

/// Requests more than it reads, and stays connected until it is dropped.
fn slow_reader(port: u16) -> TcpStream {
    let mut socket = dial(port);
    socket.write_all(&handshake()).unwrap();
    for _ in 0..50 {
        socket.write_all(&get(1, "/big", false)).unwrap();
    }
    socket
}

/// Sends requests until `stop`. Returns their number. A stall fails one, because the client
/// disconnects.
fn good_work(client: &Client, stop: &AtomicBool) -> u64 {
    let mut rounds = 0u64;
    while !stop.load(Ordering::Relaxed) {
        let value = rounds.to_string();
        client.set("/good", value.as_bytes(), -1).unwrap();
        let (data, _) = client.get("/good", false).unwrap();
        assert_eq!(data.as_deref(), Some(value.as_bytes()));
        rounds += 1;
        std::thread::sleep(Duration::from_millis(1));
    }
    rounds
}

/// Runs concurrent waves and slow readers, and checks that each bad connection is closed and
/// logged.
fn siege(server: &Single, client: &Client, waves: usize) {
    let before = reasons(server);
    let port = server.port;
    let stop = AtomicBool::new(false);

    let rounds = std::thread::scope(|scope| {
        let good = scope.spawn(|| good_work(client, &stop));
        let slow: Vec<TcpStream> = (0..SLOW_READERS).map(|_| slow_reader(port)).collect();
        let threads: Vec<_> = (1..=WAVES_AT_A_TIME)
            .map(|first| {
                scope.spawn(move || {
                    (first..=waves)
                        .step_by(WAVES_AT_A_TIME)
                        .for_each(|n| wave(port, n))
                })
            })
            .collect();

        let failed_waves = threads
            .into_iter()
            .filter_map(|thread| thread.join().err())
            .count();
        drop(slow);
        stop.store(true, Ordering::Relaxed);
        // Only after the stop, because the scope waits for the good client.
        assert_eq!(failed_waves, 0);
        good.join().unwrap()
    });

    assert!(rounds > 0, "the good client has done nothing");
    let closed = waves * PER_WAVE + SLOW_READERS;
    eventually("each connection has its reason in the log", || {
        reasons(server) - before >= closed
    });
    assert_eq!(reasons(server) - before, closed, "one reason for each");
}

#[test]
fn ten_thousand_bad_connections_harm_no_other_client() {
    let scratch = Scratch::new("bad-input");
    let mut server =
        Single::start(&scratch.config("maxClientCnxns=0\nnio.sessionlessCnxnTimeout=500"));
    let client = server.client();
    create(&client, "/good", b"");
    client
        .create("/big", vec![b'x'; 500_000], CreateMode::Persistent)
        .unwrap();
    let open = descriptors(&server);

    // Warms up the allocator and the kernel before the baseline is measured.
    siege(&server, &client, 3 * WAVES_AT_A_TIME);
    let resident = server.status("VmRSS:");

    siege(&server, &client, WAVES);
    assert!(server.is_running(), "the server has ended");
    eventually("descriptors are given back", || {
        descriptors(&server) <= open
    });
    let grown = server.status("VmRSS:").saturating_sub(resident);
    assert!(
        grown < GROWTH_KIB_MAX,
        "the server grew by {grown} KiB from {resident} KiB"
    );
    println!("grown by {grown} KiB from {resident} KiB");

    client.close().unwrap();
    let said = server.stop();
    assert!(
        !said.iter().any(|line| line.contains("panicked")),
        "something panicked"
    );
}

#[test]
fn clients_cannot_use_up_the_descriptors_that_the_log_needs() {
    let scratch = Scratch::new("descriptors");
    let config = scratch.config(
        "maxClientCnxns=0\n\
         nio.numSelectorThreads=2\n\
         snapCount=10\n\
         nio.sessionlessCnxnTimeout=600000\n\
         4lw.commands.whitelist=mntr",
    );

    let mut command = std::process::Command::new("sh");
    command.args([
        "-c",
        "ulimit -Sn 64 && ulimit -Hn 200 && exec \"$@\"",
        "sh",
        env!("CARGO_BIN_EXE_oxkeeper"),
        "server",
    ]);
    command.arg(config);
    let server = Single::of(as_server(command));
    assert!(
        ask(server.port, "mntr").contains("zk_max_file_descriptor_count\t200\n"),
        "the soft limit is raised"
    );

    let client = server.client();
    let idle: Vec<_> = (0..200)
        .map(|_| TcpStream::connect(("127.0.0.1", server.port)).unwrap())
        .collect();
    eventually("a refusal", || {
        server
            .said()
            .iter()
            .any(|line| line.contains("under the open file limit of 200"))
    });

    let files = || {
        std::fs::read_dir(scratch.0.join("data/version-2"))
            .unwrap()
            .flatten()
    };
    eventually("the log rolls three times", || {
        client
            .create("/n", b"", CreateMode::PersistentSequential)
            .unwrap();
        files()
            .filter(|file| file.file_name().to_string_lossy().starts_with("log."))
            .count()
            > 3
    });

    drop(idle);
    eventually("clients are admitted again", || {
        ask(server.port, "mntr").contains("zk_snapshot_error_count\t0\n")
    });

    client.close().unwrap();
    server.stop();
}

#[test]
fn a_wrong_password_leaves_the_owner_of_the_session_alone() {
    let scratch = Scratch::new("wrong-password");
    let server = Single::start(&scratch.config(""));
    let owner = server.client();
    owner.create("/e", b"", CreateMode::Ephemeral).unwrap();

    let address = format!("127.0.0.1:{}", server.port);
    let session = owner.session();
    let mut password = owner.password();
    password[0] ^= 1;
    let sessions = [
        (session, password),
        (session, [0; 16]),
        (SessionId(session.0 ^ 1), owner.password()),
    ];
    for resume in sessions {
        let options = Options {
            resume: Some(resume),
            ..Options::default()
        };
        let refused = Client::connect(&address, options);
        assert!(
            matches!(refused, Err(ClientError::SessionExpired { .. })),
            "{resume:?}"
        );
    }

    // It is the same connection, because a reconnect would have reported a state change.
    owner.set("/e", b"still", -1).unwrap();
    let moved: Vec<_> = std::iter::from_fn(|| owner.next_event(Duration::ZERO)).collect();
    assert!(
        moved
            .iter()
            .all(|event| matches!(event, Event::State(SessionState::Connected))),
        "{moved:?}"
    );
    assert_eq!(owner.ephemerals("/").unwrap(), ["/e"]);

    owner.close().unwrap();
    server.stop();
}

#[test]
fn the_oldest_unread_four_letter_responses_are_dropped() {
    const NAME_BYTES: usize = 500_000;
    const NODES: usize = 24;

    let (_scratch, server) = single("unread-dumps", "memoryLimitInMb=160");
    let client = server.client();
    for n in 0..NODES {
        client
            .create(
                &format!("/{}{n}", "x".repeat(NAME_BYTES)),
                b"",
                CreateMode::Ephemeral,
            )
            .unwrap();
    }

    let request = || {
        let mut socket = dial(server.port);
        socket.write_all(b"dump").unwrap();
        socket.peek(&mut [0]).unwrap();
        socket
    };
    let sockets: Vec<_> = (0..8).map(|_| request()).collect();

    let is_whole = |mut socket: &TcpStream| {
        std::io::copy(&mut socket, &mut std::io::sink())
            .is_ok_and(|bytes| bytes as usize > NODES * NAME_BYTES)
    };
    assert_eq!(
        (is_whole(&sockets[0]), is_whole(&sockets[7])),
        (false, true)
    );
}
