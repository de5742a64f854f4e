//! The election port as peers see it: who dials, what is resent, and which failures are reported
//! when.

use crate::peer_common::*;
use oxkeeper_launcher::{eventually, full_port};
use oxkeeper_proto::election::{Greeting, Notification, PeerState};
use oxkeeper_replica::output::PeerOutput;
use oxkeeper_server::peer::learner_dial;
use oxkeeper_types::{ServerId, Zxid};
use std::io::Write;
use std::net::TcpListener;
use std::time::{Duration, Instant};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const SHORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Member 2 of three; 1 and 3 are scripted.
struct Between {
    member: Member,
    port: u16,
    one: TcpListener,
    three: TcpListener,
    one_port: u16,
    three_port: u16,
}

fn between() -> Between {
    between_with(TIMEOUT)
}

/// `greeting_timeout` also limits the wait for a response.
fn between_with(greeting_timeout: Duration) -> Between {
    between_with_timeouts(greeting_timeout, TIMEOUT)
}

fn between_with_timeouts(greeting_timeout: Duration, connect_timeout: Duration) -> Between {
    // Reserved ports, because some tests close a listener and open it again.
    let listen = || TcpListener::bind(("127.0.0.1", free_port())).unwrap();
    let one = listen();
    let three = listen();
    let one_port = one.local_addr().unwrap().port();
    let three_port = three.local_addr().unwrap().port();

    let port = free_port();
    let members = [
        (1, address(1, one_port)),
        (2, address(free_port(), port)),
        (3, address(3, three_port)),
    ];
    let mut options = options(2, &members);
    options.greeting_timeout = greeting_timeout;
    options.election_connect_timeout = connect_timeout;

    Between {
        member: Member::start(options),
        port,
        one,
        three,
        one_port,
        three_port,
    }
}

/// Server 1 was connected and has stopped. Also returns its closed election port.
fn without_one(connect_timeout: Duration) -> (Between, u16) {
    let mut t = between_with_timeouts(TIMEOUT, connect_timeout);
    notify(&mut t.member, 1, 0);
    drop(accept(&t.one));
    t.member.wait_link(1, true);
    t.member.wait_link(1, false);
    // Closes its listener by replacing it with one on an unadvertised port.
    t.one = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = t.one_port;
    (t, port)
}

fn notify(member: &mut Member, to: i64, round: i64) {
    let output = PeerOutput::Notify {
        to: ServerId(to),
        notification: vote(2, round),
    };
    member.peers.carry_out(&mut vec![output], &[]);
}

#[test]
fn a_member_with_a_smaller_id_is_dialled_and_kept() {
    let mut t = between();
    notify(&mut t.member, 1, 7);
    let mut one = accept(&t.one);
    assert_eq!(
        read_greeting(&mut one),
        (2, format!("127.0.0.1:{}", t.port))
    );
    assert_eq!(read_vote(&mut one), vote(2, 7));
    t.member.wait_link(1, true);
    one.write_all(&frame(&vote(1, 7))).unwrap();
    assert_eq!(t.member.wait_vote(), (1, vote(1, 7)));
    drop(one);
    t.member.wait_link(1, false);
}

#[test]
fn member_with_a_larger_id_is_greeted_and_dials_back() {
    let mut t = between();
    notify(&mut t.member, 3, 7);
    let mut three = accept(&t.three);
    assert_eq!(read_greeting(&mut three).0, 2);
    assert!(is_closed(&mut three), "it dials us");
    let mut back = dial(t.port);
    back.write_all(&greeting(3, t.three_port)).unwrap();
    assert_eq!(
        read_vote(&mut back),
        vote(2, 7),
        "what waited for the connection"
    );
    t.member.wait_link(3, true);
    back.write_all(&frame(&vote(3, 8))).unwrap();
    assert_eq!(t.member.wait_vote(), (3, vote(3, 8)));
}

#[test]
fn a_member_with_a_smaller_id_that_dials_is_dialled_back() {
    let mut t = between();
    let mut one = dial(t.port);
    one.write_all(&greeting(1, t.one_port)).unwrap();
    assert!(is_closed(&mut one));
    let mut back = accept(&t.one);
    assert_eq!(read_greeting(&mut back).0, 2);
    t.member.wait_link(1, true);
}

#[test]
fn fragmented_3_4_greeting_is_accepted() {
    let mut t = between();
    let mut three = dial(t.port);
    for byte in 3i64.to_be_bytes() {
        three.write_all(&[byte]).unwrap();
    }
    t.member.wait_link(3, true);
    // Followed by a 40-byte vote without a version.
    let whole = frame(&vote(3, 2));
    three.write_all(&40i32.to_be_bytes()).unwrap();
    three.write_all(&whole[4..40]).unwrap();
    three.write_all(&[0; 4]).unwrap();
    let (from, heard) = t.member.wait_vote();
    assert_eq!((from, heard.version, heard.round), (3, 0, 2));
}

#[test]
fn votes_sent_with_the_greeting_are_received() {
    let mut t = between();
    let mut three = dial(t.port);
    let mut bytes = greeting(3, t.three_port);
    bytes.extend(frame(&vote(3, 1)));
    bytes.extend(frame(&vote(3, 2)));
    three.write_all(&bytes).unwrap();
    assert_eq!(t.member.wait_vote().1.round, 1);
    assert_eq!(t.member.wait_vote().1.round, 2);
}

#[test]
fn newest_message_is_queued_and_resent_on_reconnect() {
    let mut t = between();
    for round in 1..=3 {
        notify(&mut t.member, 3, round);
    }

    let mut first = dial(t.port);
    first.write_all(&greeting(3, t.three_port)).unwrap();
    let heard = loop {
        let heard = read_vote(&mut first);
        if heard.round == 3 {
            break heard;
        }
    };
    assert_eq!(heard, vote(2, 3));

    // A newer connection replaces the old one without reporting the link as down.
    let mut second = dial(t.port);
    second.write_all(&greeting(3, t.three_port)).unwrap();
    assert_eq!(read_vote(&mut second), vote(2, 3), "the last one, again");
    assert!(is_closed(&mut first));
    notify(&mut t.member, 3, 4);
    assert_eq!(read_vote(&mut second).round, 4);

    t.member.wait_link(3, true);
    while let Ok(event) = t.member.events.recv_timeout(Duration::from_millis(200)) {
        assert!(!debug(&event).contains("up: false"));
    }
}

fn debug(event: &oxkeeper_server::internal::CoreMessage) -> String {
    match event {
        oxkeeper_server::internal::CoreMessage::Replica(input) => format!("{input:?}"),
        _ => String::new(),
    }
}

#[test]
fn a_refused_dial_is_reported_at_once_and_tried_again_while_a_message_waits() {
    // The test gives up long before this timeout, so only the refusal can cause the report.
    let (mut t, port) = without_one(10 * TIMEOUT);
    notify(&mut t.member, 1, 1);
    t.member.wait_link(1, false);
    let one = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let mut socket = accept(&one);
    assert_eq!(read_greeting(&mut socket).0, 2);
    assert_eq!(read_vote(&mut socket), vote(2, 1));
    t.member.wait_link(1, true);
}

#[test]
fn hanging_dial_times_out_without_blocking_other_peers() {
    let (mut t, port) = without_one(CONNECT_TIMEOUT);
    let (one, fillers) = full_port(port);
    let start = Instant::now();
    notify(&mut t.member, 1, 1);

    // Votes from other peers still arrive.
    let mut three = dial(t.port);
    three.write_all(&greeting(3, t.three_port)).unwrap();
    three.write_all(&frame(&vote(3, 5))).unwrap();
    assert_eq!(t.member.wait_vote(), (3, vote(3, 5)));

    t.member.wait_link(1, false);
    assert!(
        start.elapsed() >= CONNECT_TIMEOUT / 2,
        "{:?}",
        start.elapsed()
    );

    // The backlog has room again, and the queued message is delivered.
    drop(fillers);
    drop(one.accept().unwrap());
    let mut socket = accept(&one);
    assert_eq!(read_greeting(&mut socket).0, 2);
    assert_eq!(read_vote(&mut socket), vote(2, 1));
}

#[test]
fn a_host_that_does_not_resolve_is_a_server_that_is_down() {
    let three = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut nowhere = address(1, 2);
    nowhere.host = "no-such-host.invalid".into();
    let there = address(3, three.local_addr().unwrap().port());
    let members = [
        (1, nowhere),
        (2, address(free_port(), free_port())),
        (3, there),
    ];
    let mut member = Member::start(options(2, &members));
    notify(&mut member, 1, 1);
    notify(&mut member, 3, 1);
    assert_eq!(
        read_greeting(&mut accept(&three)).0,
        2,
        "the others are reached all the same"
    );
}

#[test]
fn garbage_closes_only_its_own_connection() {
    let mut t = between();
    let mut three = dial(t.port);
    three.write_all(&greeting(3, t.three_port)).unwrap();
    t.member.wait_link(3, true);

    let garbage: [&[u8]; 3] = [
        &(-5i64).to_be_bytes(),
        &[0xff; 64],
        b"GET / HTTP/1.1\r\n\r\n",
    ];
    // Address lists that are empty or too long.
    let lengths = [0i32, -1, 2049, i32::MAX].map(|length| {
        [
            &(-65536i64).to_be_bytes()[..],
            &3i64.to_be_bytes(),
            &length.to_be_bytes(),
            &[b'a'; 3000],
        ]
        .concat()
    });
    for bytes in garbage.into_iter().chain(lengths.iter().map(Vec::as_slice)) {
        let mut socket = dial(t.port);
        socket.write_all(bytes).unwrap();
        // Text parses as the ID of an unknown 3.4 server, followed by an invalid message.
        assert!(is_closed(&mut socket), "{bytes:?}");
    }

    three.write_all(&frame(&vote(3, 5))).unwrap();
    assert_eq!(t.member.wait_vote(), (3, vote(3, 5)));

    three.write_all(&(600_000i32).to_be_bytes()).unwrap();
    assert!(is_closed(&mut three), "no message is that long");
    t.member.wait_link(3, false);
}

#[test]
fn silent_connection_is_closed_without_blocking_other_peers() {
    let mut t = between_with(SHORT_TIMEOUT);
    let mut silent: Vec<_> = (0..80).map(|_| dial(t.port)).collect();
    let mut three = dial(t.port);
    three.write_all(&greeting(3, t.three_port)).unwrap();
    t.member.wait_link(3, true);
    for socket in &mut silent {
        assert!(is_closed(socket));
    }
    // After its greeting a peer may stay silent for longer.
    three.write_all(&frame(&vote(3, 5))).unwrap();
    assert_eq!(t.member.wait_vote(), (3, vote(3, 5)));
}

#[test]
fn an_unresponsive_connection_to_a_smaller_id_is_probed_and_redialled() {
    let mut t = between_with(SHORT_TIMEOUT);
    notify(&mut t.member, 1, 7);
    let mut dead = accept(&t.one);
    read_greeting(&mut dead);
    assert_eq!(read_vote(&mut dead), vote(2, 7));
    let probe = read_vote(&mut dead);
    assert_eq!(
        (probe.state, probe.round, probe.zxid),
        (PeerState::Looking, 0, Zxid::NONE)
    );
    assert!(is_closed(&mut dead));
    t.member.wait_link(1, false);
    let mut new = accept(&t.one);
    assert_eq!(read_greeting(&mut new).0, 2);
    assert_eq!(read_vote(&mut new), vote(2, 7));
}

#[test]
fn an_unresponsive_connection_from_a_larger_id_is_replaced_through_a_greeting() {
    let mut t = between_with(SHORT_TIMEOUT);
    let mut dead = dial(t.port);
    dead.write_all(&greeting(3, t.three_port)).unwrap();
    t.member.wait_link(3, true);
    t.member.peers.carry_out(
        &mut vec![PeerOutput::Ask {
            to: ServerId(3),
            notification: vote(2, 7),
        }],
        &[],
    );
    t.member.wait_link(3, false);
    assert_eq!(read_greeting(&mut accept(&t.three)).0, 2);
}

#[test]
fn a_connection_that_awaits_no_response_stays_open() {
    let mut t = between_with(SHORT_TIMEOUT);
    let mut three = dial(t.port);
    three.write_all(&greeting(3, t.three_port)).unwrap();
    t.member.wait_link(3, true);

    let following = Notification {
        state: PeerState::Following,
        ..vote(1, 7)
    };
    t.member.peers.carry_out(
        &mut vec![PeerOutput::Notify {
            to: ServerId(3),
            notification: following.clone(),
        }],
        &[],
    );
    assert_eq!(read_vote(&mut three), following);

    // The deadline of a later connection serves as the clock.
    notify(&mut t.member, 1, 7);
    t.member.wait_link(1, true);
    t.member.wait_link(1, false);

    notify(&mut t.member, 3, 8);
    assert_eq!(read_vote(&mut three), vote(2, 8));
}

#[test]
fn our_own_id_is_refused() {
    let mut t = between();
    let mut twin = dial(t.port);
    twin.write_all(&greeting(2, 1)).unwrap();
    assert!(is_closed(&mut twin));
    notify(&mut t.member, 1, 1);
    accept(&t.one);
}

#[test]
fn unknown_servers_are_dialled_back_at_their_advertised_address() {
    let mut t = between();
    for id in [0, i64::MAX] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut stranger = dial(t.port);
        stranger
            .write_all(&greeting(id, listener.local_addr().unwrap().port()))
            .unwrap();
        let mut back = accept(&listener);
        assert_eq!(read_greeting(&mut back).0, 2);
        back.write_all(&frame(&vote(1, 1))).unwrap();
        let (from, _) = t.member.wait_vote();
        assert!(if id == 0 { from == 0 } else { from < 0 }, "{from}");
    }
}

#[test]
fn at_most_32_unknown_servers_are_dialled_back() {
    let mut t = between();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let come = || {
        let mut stranger = dial(t.port);
        stranger
            .write_all(&greeting(i64::MAX, listener.local_addr().unwrap().port()))
            .unwrap();
        stranger
    };

    let kept: Vec<_> = (0..32).map(|_| (come(), accept(&listener))).collect();
    assert!(is_closed(&mut come()));

    // A member's vote still arrives; by then the unknown server would have been dialled.
    let mut three = dial(t.port);
    three.write_all(&greeting(3, t.three_port)).unwrap();
    t.member.wait_link(3, true);
    listener.set_nonblocking(true).unwrap();
    assert_eq!(
        listener.accept().unwrap_err().kind(),
        std::io::ErrorKind::WouldBlock
    );
    drop(kept);
}

#[test]
fn wildcard_addresses_are_not_dialled_back() {
    let t = between();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let wrong = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = |listener: &TcpListener| listener.local_addr().unwrap().port();
    let wildcards = [
        format!("0.0.0.0:{}", port(&wrong)),
        format!("[::]:{}", port(&wrong)),
    ];

    let say = |server, addresses: Vec<String>| {
        let mut bytes = Vec::new();
        Greeting {
            server: ServerId(server),
            addresses,
        }
        .write(&mut bytes);
        let mut link = dial(t.port);
        link.write_all(&bytes).unwrap();
        link
    };

    // An unknown server is dialled at its one specific address.
    let _stranger = say(
        0,
        [&wildcards[..], &[format!("127.0.0.1:{}", port(&listener))]].concat(),
    );
    assert_eq!(read_greeting(&mut accept(&listener)).0, 2);

    // A member is dialled at its configured address.
    let _one = say(1, wildcards.to_vec());
    assert_eq!(read_greeting(&mut accept(&t.one)).0, 2);

    wrong.set_nonblocking(true).unwrap();
    assert_eq!(
        wrong.accept().unwrap_err().kind(),
        std::io::ErrorKind::WouldBlock
    );
}

#[test]
fn two_members_that_dial_each_other_end_up_with_one_connection() {
    let ports: Vec<u16> = (0..4).map(|_| free_port()).collect();
    let members = [
        (1, address(ports[0], ports[1])),
        (2, address(ports[2], ports[3])),
    ];
    let mut one = Member::start(options(1, &members));
    let mut two = Member::start(options(2, &members));

    for round in 1..=50 {
        let to = |to| PeerOutput::Notify {
            to: ServerId(to),
            notification: vote(to, round),
        };
        one.peers.carry_out(&mut vec![to(2)], &[]);
        two.peers.carry_out(&mut vec![to(1)], &[]);
        while one.wait_vote().1.round != round {}
        while two.wait_vote().1.round != round {}
    }

    // One connection remains: the larger ID dialled it and the smaller ID accepted it.
    let open = || established(ports[1]) + established(ports[3]);
    eventually("one connection remains", || open() == 1);
    assert_eq!((established(ports[1]), established(ports[3])), (1, 0));
}

/// Open connections accepted on this loopback port.
fn established(port: u16) -> usize {
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let here = format!("0100007F:{port:04X}");
    table
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>())
        .filter(|f| f[1] == here && f[3] == "01")
        .count()
}

#[test]
fn a_connection_to_the_leader_that_completes_after_a_role_change_is_closed() {
    let port = free_port();
    let (listener, queued) = full_port(port);
    let members = [
        (1, address(port, free_port())),
        (2, address(free_port(), free_port())),
    ];
    let member = Member::start(options(2, &members));

    learner_dial::begin(&member.shared, ServerId(1), Duration::ZERO);
    // A dial that has not sent its SYN by then is cancelled earlier, and never connects.
    std::thread::sleep(Duration::from_millis(200));
    learner_dial::give_up(&member.shared);

    drop(queued);
    listener.set_nonblocking(true).unwrap();
    let end = Instant::now() + Duration::from_secs(3);
    while Instant::now() < end {
        if let Ok((mut socket, _)) = listener.accept() {
            socket.set_read_timeout(Some(TIMEOUT)).unwrap();
            assert!(is_closed(&mut socket));
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}
