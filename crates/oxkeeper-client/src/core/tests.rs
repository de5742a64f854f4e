//! Session tests without a socket: requests, responses, and what is resent after a reconnect.

use super::call::{self, Reply};
use super::hosts::{ConnectString, Hosts, Servers};
use super::sasl::Sasl;
use super::session::*;
use super::watches::{SET_WATCHES_BYTES_MAX, WatchKind, Watches};
use crate::ClientError;
use oxkeeper_proto::client::*;
use oxkeeper_proto::frame::{self, Frame};
use oxkeeper_proto::jute::{Reader, Writer};
use oxkeeper_types::{Millis, OpCode, SessionId, Xid, Zxid};

const PASSWORD: Password = [7; 16];

fn session() -> Session {
    Session::new(SessionOptions {
        timeout_ms: 3000,
        ..SessionOptions::default()
    })
}

fn framed(write: impl FnOnce(&mut Writer)) -> Vec<u8> {
    let mut out = Vec::new();
    frame::append(&mut out, |b| write(&mut Writer::new(b)));
    out
}

fn granted() -> Vec<u8> {
    let response = ConnectResponse {
        protocol_version: 0,
        timeout_ms: 3000,
        session: SessionId(0x77),
        password: PASSWORD,
        read_only: Some(false),
    };
    framed(|w| response.write(w))
}

fn reply(xid: i32, zxid: i64, error: i32, body: &[u8]) -> Vec<u8> {
    framed(|w| {
        ReplyHeader {
            xid: Xid(xid),
            zxid: Zxid(zxid),
            error,
        }
        .write(w);
        w.out.extend_from_slice(body);
    })
}

fn event(kind: EventType, path: &str) -> Vec<u8> {
    framed(|w| {
        ReplyHeader {
            xid: XID_EVENT,
            zxid: Zxid(9),
            error: 0,
        }
        .write(w);
        WatcherEvent::write(kind, path, w);
    })
}

/// Headers of all frames in `bytes`.
fn headers(bytes: &[u8]) -> Vec<(i32, i32)> {
    let mut at = 0;
    let mut found = Vec::new();
    while let Frame::Whole { body, consumed } = frame::next(&bytes[at..], usize::MAX) {
        let header = RequestHeader::read(&mut Reader::unbounded(body)).unwrap();
        found.push((header.xid.0, header.op));
        at += consumed;
    }
    assert_eq!(at, bytes.len(), "the output holds only whole frames");
    found
}

fn connected() -> Session {
    let mut s = session();
    s.on_connected("a:1", Millis(0));
    s.take_output();
    s.on_bytes(&granted(), Millis(1)).unwrap();
    assert_eq!(
        s.take_outcomes(),
        [Outcome::Event(Event::State(SessionState::Connected))]
    );
    s
}

fn done(s: &mut Session) -> Vec<(u64, Result<Reply, ClientError>)> {
    let only_done = |o| match o {
        Outcome::Done { ticket, result } => Some((ticket.0, result)),
        Outcome::Event(_) => None,
    };
    s.take_outcomes()
        .into_iter()
        .filter_map(only_done)
        .collect()
}

#[test]
fn responses_are_matched_in_order() {
    let mut s = connected();
    s.submit(Ticket(1), call::delete("/a", -1).request, Millis(2))
        .unwrap();
    s.submit(Ticket(2), call::get_data("/b", true).request, Millis(2))
        .unwrap();
    assert_eq!(headers(&s.take_output()), [(1, 2), (2, 4)]);

    // Frames are reassembled wherever the input is split.
    let bytes = [reply(1, 5, -101, &[]), reply(2, 5, 0, b"body")].concat();
    s.on_bytes(&bytes[..7], Millis(3)).unwrap();
    s.on_bytes(&bytes[7..], Millis(3)).unwrap();

    let results = done(&mut s);
    assert_eq!(results[0].1.as_ref().unwrap().error, -101);
    assert_eq!(results[1].1.as_ref().unwrap().body.as_ref(), b"body");
    assert_eq!(s.last_zxid(), Zxid(5));
    assert!(s.watches().has(WatchKind::Data, "/b"));

    assert_eq!(
        s.on_bytes(&reply(9, 5, 0, &[]), Millis(3)),
        Err(ServerMisbehaved::OutOfOrder {
            got: Xid(9),
            expected: None
        })
    );
}

#[test]
fn a_reconnect_resumes_the_session_and_sends_credentials_and_watches_first() {
    let mut s = connected();
    s.submit(Ticket(1), call::auth("digest", b"u:p").request, Millis(2))
        .unwrap();
    s.submit(Ticket(2), call::exists("/none", true).request, Millis(2))
        .unwrap();
    s.submit(Ticket(3), call::add_watch("/r", true).request, Millis(2))
        .unwrap();
    s.submit(Ticket(4), call::get_data("/lost", false).request, Millis(2))
        .unwrap();
    s.on_bytes(
        &[
            reply(-4, 0, 0, &[]),
            reply(1, 6, -101, &[]),
            reply(2, 6, 0, &[0; 4]),
        ]
        .concat(),
        Millis(3),
    )
    .unwrap();
    assert_eq!(done(&mut s).len(), 3);
    s.on_disconnected();
    assert!(matches!(
        &done(&mut s)[..],
        [(
            4,
            Err(ClientError::ConnectionLost {
                op: OpCode::GetData,
                ..
            })
        )]
    ));
    s.submit(Ticket(5), call::delete("/later", -1).request, Millis(4))
        .unwrap();

    s.take_output();
    s.on_connected("b:1", Millis(5));
    let hello = s.take_output();
    let request = ConnectRequest::read(&mut Reader::unbounded(&hello[4..])).unwrap();
    assert_eq!(
        (request.session, request.password, request.last_zxid_seen),
        (SessionId(0x77), PASSWORD.to_vec(), Zxid(6))
    );
    s.on_bytes(&granted(), Millis(6)).unwrap();
    assert_eq!(headers(&s.take_output()), [(-4, 100), (-8, 105), (4, 2)]);
}

#[test]
fn restoring_watches_reports_missed_transactions() {
    let mut s = connected();
    s.submit(Ticket(1), call::add_watch("/r", true).request, Millis(2))
        .unwrap();
    s.on_bytes(&reply(1, 6, 0, &[]), Millis(3)).unwrap();
    for (zxid, missed) in [(6, false), (7, true)] {
        s.on_disconnected();
        s.on_connected("b:1", Millis(5));
        s.on_bytes(&[granted(), reply(-8, zxid, 0, &[])].concat(), Millis(6))
            .unwrap();
        assert_eq!(
            s.take_outcomes().last(),
            Some(&Outcome::Event(Event::Rewatched { missed }))
        );
    }
}

#[test]
fn a_response_confirms_the_session_for_two_thirds_of_its_timeout() {
    let mut s = connected();
    assert_eq!(s.lives_until(), Millis(2000), "the handshake left at 0");

    s.submit(Ticket(1), call::sync("/").request, Millis(100))
        .unwrap();
    assert_eq!(
        s.lives_until(),
        Millis(2000),
        "the request has no response yet"
    );

    s.on_bytes(&reply(1, 6, 0, &[0; 4]), Millis(900)).unwrap();
    assert_eq!(
        s.lives_until(),
        Millis(2100),
        "the response may have been delayed"
    );

    let mut closing = connected();
    closing
        .submit(Ticket(1), call::close_session().request, Millis(100))
        .unwrap();
    assert_eq!(
        closing.lives_until(),
        Millis(i64::MIN),
        "it may be closed before the response arrives"
    );

    s.abandon(SessionState::Closed);
    assert_eq!(s.lives_until(), Millis(i64::MIN));
}

#[test]
fn a_read_only_session_is_not_resumed_elsewhere() {
    let mut s = Session::new(SessionOptions {
        read_only: true,
        ..SessionOptions::default()
    });
    s.on_connected("a:1", Millis(0));
    let response = ConnectResponse {
        protocol_version: 0,
        timeout_ms: 3000,
        session: SessionId(0x55),
        password: PASSWORD,
        read_only: Some(true),
    };
    s.on_bytes(&framed(|w| response.write(w)), Millis(1))
        .unwrap();
    assert_eq!(s.state(), SessionState::ConnectedReadOnly);

    s.on_disconnected();
    s.take_output();
    s.on_connected("b:1", Millis(2));

    let hello = s.take_output();
    let request = ConnectRequest::read(&mut Reader::unbounded(&hello[4..])).unwrap();
    assert_eq!(
        (request.session, request.password),
        (SessionId::NONE, vec![0; 16])
    );
}

#[test]
fn an_oversized_request_is_never_sent() {
    let mut s = connected();
    let big = call::set_data("/a", Some(&[0; 0xfffff]), -1).request;
    assert!(matches!(
        s.submit(Ticket(1), big, Millis(2)),
        Err(ClientError::TooLarge { max: 0xfffff, .. })
    ));
    assert!(!s.has_output());
}

#[test]
fn a_refused_handshake_ends_the_session() {
    let mut s = session();
    s.submit(Ticket(1), call::sync("/").request, Millis(0))
        .unwrap();
    s.on_connected("a:1", Millis(0));

    s.on_bytes(
        &framed(|w| ConnectResponse::refused(Some(false)).write(w)),
        Millis(1),
    )
    .unwrap();

    assert_eq!(s.state(), SessionState::Expired);
    assert!(matches!(
        &done(&mut s)[..],
        [(1, Err(ClientError::SessionExpired { .. }))]
    ));
    assert!(
        s.submit(Ticket(2), call::sync("/").request, Millis(2))
            .is_err()
    );
}

#[test]
fn pings_when_idle_and_detects_a_read_timeout() {
    let mut s = connected();
    assert!(!s.on_tick(Millis(500)));
    assert!(!s.has_output());
    assert!(!s.on_tick(Millis(1001)));
    assert_eq!(headers(&s.take_output()), [(-2, 11)]);
    assert!(
        s.on_tick(Millis(2001)),
        "2000 ms of silence are two thirds of the timeout"
    );
}

#[test]
fn a_server_without_a_response_for_a_third_of_the_timeout_is_stuck() {
    let mut s = connected();
    s.submit(Ticket(1), call::sync("/").request, Millis(100))
        .unwrap();
    assert!(!s.is_stuck(Millis(1099)));
    assert!(s.is_stuck(Millis(1100)));
    // Any input shows that the server is alive.
    s.on_bytes(&event(EventType::NodeCreated, "/a"), Millis(1000))
        .unwrap();
    assert!(!s.is_stuck(Millis(1999)));
    s.on_bytes(
        &reply(1, 5, 0, &framed(|w| w.string("/"))[4..]),
        Millis(1500),
    )
    .unwrap();
    assert!(!s.is_stuck(Millis(9000)), "nothing is owed");
}

#[test]
fn events_use_up_one_shot_watches_only() {
    let mut s = connected();
    s.submit(Ticket(1), call::get_data("/a", true).request, Millis(2))
        .unwrap();
    s.submit(Ticket(2), call::add_watch("/a", false).request, Millis(2))
        .unwrap();
    s.on_bytes(
        &[reply(1, 6, 0, &[]), reply(2, 6, 0, &[])].concat(),
        Millis(3),
    )
    .unwrap();
    s.take_outcomes();

    s.on_bytes(&event(EventType::NodeDataChanged, "/a"), Millis(4))
        .unwrap();
    let fired = WatchEvent {
        kind: EventType::NodeDataChanged,
        path: "/a".into(),
        zxid: Zxid(9),
    };
    assert_eq!(s.take_outcomes(), [Outcome::Event(Event::Watch(fired))]);
    assert!(
        !s.watches().has(WatchKind::Data, "/a") && s.watches().has(WatchKind::Persistent, "/a")
    );

    s.submit(Ticket(3), call::remove_watches("/a", 4).request, Millis(5))
        .unwrap();
    s.on_bytes(&reply(3, 6, 0, &[]), Millis(6)).unwrap();
    assert!(s.watches().is_empty());
}

#[test]
fn a_withdrawn_request_is_never_sent() {
    let mut s = session();
    s.submit(Ticket(1), call::delete("/a", -1).request, Millis(0))
        .unwrap();
    assert!(s.withdraw(Ticket(1)));
    s.on_connected("a:1", Millis(0));
    s.take_output();
    s.on_bytes(&granted(), Millis(1)).unwrap();
    assert!(!s.has_output());
}

#[test]
fn a_close_succeeds_even_if_its_response_is_lost() {
    let mut s = connected();
    s.submit(Ticket(1), call::close_session().request, Millis(2))
        .unwrap();
    s.on_disconnected();
    assert!(matches!(&done(&mut s)[..], [(1, Ok(_))]));
    assert_eq!(s.state(), SessionState::Closed);
}

#[test]
fn a_failed_authentication_ends_the_client() {
    let mut s = connected();
    s.submit(Ticket(1), call::auth("digest", b"bad").request, Millis(2))
        .unwrap();
    s.on_bytes(&reply(-4, 0, -115, &[]), Millis(3)).unwrap();
    assert_eq!(
        done(&mut s),
        [(
            1,
            Err(ClientError::AuthFailed {
                scheme: "digest".into()
            })
        )]
    );
    assert_eq!(s.state(), SessionState::AuthFailed);
}

#[test]
fn restored_watches_are_split_to_fit_the_request_limit() {
    let mut watches = Watches::default();
    for i in 0..10_000 {
        watches.add(
            if i % 2 == 0 {
                WatchKind::Data
            } else {
                WatchKind::Child
            },
            &format!("/some/path/that/is/long/{i:05}"),
        );
    }

    for (request_bytes_max, expected_max) in [
        (REQUEST_BYTES_MAX, SET_WATCHES_BYTES_MAX + 28),
        (4096, 4096 - 8),
    ] {
        let packets = watches.packets(Zxid(7), request_bytes_max);
        assert!(packets.len() > 1);

        let mut seen = 0;
        for packet in &packets {
            assert!(packet.1.len() <= expected_max, "{} bytes", packet.1.len());
            assert_eq!(
                packet.0,
                OpCode::SetWatches,
                "only persistent watches need setWatches2"
            );
            let request = SetWatchesRequest::read(&mut Reader::unbounded(&packet.1)).unwrap();
            assert_eq!(request.relative_zxid, Zxid(7));
            seen += request.data.len() + request.child.len();
        }
        assert_eq!(seen, 10_000);
    }
}

#[test]
fn parses_connect_strings_and_rejects_malformed_ones() {
    let parsed = ConnectString::parse("a:1, b,[::1]:3,fe80::1/x/y").unwrap();
    let Servers::Hosts(hosts) = &parsed.servers else {
        panic!("{parsed:?} has no servers")
    };
    let hosts: Vec<_> = hosts.iter().map(|(h, p)| (h.as_str(), *p)).collect();
    assert_eq!(
        hosts,
        [("a", 1), ("b", 2181), ("::1", 3), ("fe80::1", 2181)]
    );
    assert_eq!(parsed.chroot, "/x/y");

    assert_eq!(ConnectString::parse("a/").unwrap().chroot, "");
    for wrong in ["", "/x", "a:port", "a//x", "a/x/", "[::1"] {
        assert!(
            matches!(
                ConnectString::parse(wrong),
                Err(ClientError::ConnectString { .. })
            ),
            "{wrong}"
        );
    }
}

#[test]
fn every_server_is_tried_before_the_client_pauses() {
    let list: Vec<_> = (0..5).map(|i| (format!("h{i}"), 1)).collect();
    let mut hosts = Hosts::shuffled(list.clone(), 42);
    let mut round: Vec<_> = (0..5).map(|_| hosts.next_server()).collect();
    assert!(round.iter().all(|(_, pause)| *pause == 0));
    round.sort();
    assert_eq!(
        round.into_iter().map(|(host, _)| host).collect::<Vec<_>>(),
        list
    );
    assert_eq!(hosts.next_server().1, 20);
    hosts.connected();
    assert_eq!(hosts.next_server().1, 0);
}

#[test]
fn messages_say_what_to_do() {
    let failed = ClientError::Server {
        code: -101,
        op: OpCode::GetData,
        path: "/a".into(),
        zxid: Zxid(1),
    };
    assert_eq!(
        failed.to_string(),
        "KeeperErrorCode = NoNode for getData /a (code -101)"
    );

    let late = ClientError::Timeout {
        op: OpCode::SetData,
        path: "/a".into(),
        after_ms: 10,
        sent: false,
    };
    assert_eq!(
        late.to_string(),
        "no response to setData /a within 10 ms: it was never sent, so it is safe to retry; check \
         that a server is reachable"
    );
}

#[test]
fn withdrawn_credentials_are_never_sent() {
    let mut s = session();
    for (ticket, user) in [(1, b"kept:x"), (2, b"late:x")] {
        s.submit(
            Ticket(ticket),
            call::auth("digest", user).request,
            Millis(0),
        )
        .unwrap();
    }
    assert!(s.withdraw(Ticket(2)));

    for tickets in [vec![1], vec![]] {
        s.on_connected("a:1", Millis(0));
        s.take_output();
        s.on_bytes(&granted(), Millis(1)).unwrap();

        let sent = s.take_output();
        assert_eq!(headers(&sent), [(XID_AUTH.0, OpCode::Auth.number())]);
        assert!(sent.ends_with(b"kept:x"));

        s.on_bytes(&reply(XID_AUTH.0, 0, 0, &[]), Millis(2))
            .unwrap();
        let completed = done(&mut s).into_iter().map(|(ticket, _)| ticket);
        assert_eq!(Vec::from_iter(completed), tickets);
        s.on_disconnected();
    }
}

/// A mechanism that sends the password twice and then completes.
struct TwoStepSasl {
    challenges: usize,
}

impl Sasl for TwoStepSasl {
    fn start(&mut self) -> Result<Vec<u8>, String> {
        self.challenges = 0;
        Ok(b"begin".to_vec())
    }

    fn answer(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, String> {
        self.challenges += 1;
        match (challenge, self.challenges) {
            (b"no", _) => Err("not my server".to_string()),
            (_, 1) => Ok(Some(b"secret".to_vec())),
            _ => Ok(None),
        }
    }
}

fn challenge(xid: i32, token: &[u8]) -> Vec<u8> {
    let mut body = Vec::new();
    Writer::new(&mut body).buffer(Some(token));
    reply(xid, 0, 0, &body)
}

#[test]
fn a_sasl_exchange_comes_before_everything_else_on_each_connection() {
    let mut s = session().with_sasl(Box::new(TwoStepSasl { challenges: 0 }));
    s.submit(Ticket(1), call::auth("digest", b"a:b").request, Millis(0))
        .unwrap();
    s.submit(Ticket(2), call::sync("/").request, Millis(0))
        .unwrap();

    for connection in 0..2 {
        let first_xid = 1 + 3 * connection;
        s.on_connected("a:1", Millis(0));
        s.take_output();
        s.on_bytes(&granted(), Millis(1)).unwrap();
        assert_eq!(
            headers(&s.take_output()),
            [(first_xid, OpCode::Sasl.number())]
        );
        assert_eq!(
            s.state(),
            SessionState::Handshake,
            "the session is unusable until it is authenticated"
        );

        s.on_bytes(&challenge(first_xid, b"who"), Millis(2))
            .unwrap();
        assert_eq!(
            headers(&s.take_output()),
            [(first_xid + 1, OpCode::Sasl.number())]
        );

        s.on_bytes(&challenge(first_xid + 1, b"welcome"), Millis(3))
            .unwrap();
        assert_eq!(s.state(), SessionState::Connected);
        let sent: Vec<i32> = headers(&s.take_output())
            .iter()
            .map(|(_, op)| *op)
            .collect();
        assert_eq!(sent[0], OpCode::Auth.number());
        assert_eq!(
            sent[1..],
            [OpCode::Sync.number()][..if connection == 0 { 1 } else { 0 }]
        );

        if connection == 0 {
            s.on_disconnected();
        }
    }
}

#[test]
fn a_sasl_exchange_that_fails_on_either_side_ends_the_session() {
    let refused = |body: Vec<u8>| {
        let mut s = session().with_sasl(Box::new(TwoStepSasl { challenges: 0 }));
        s.submit(Ticket(1), call::sync("/").request, Millis(0))
            .unwrap();
        s.on_connected("a:1", Millis(0));
        s.on_bytes(&granted(), Millis(1)).unwrap();
        s.on_bytes(&body, Millis(2)).unwrap();
        assert_eq!(s.state(), SessionState::AuthFailed);
        let (_, result) = done(&mut s).pop().unwrap();
        result.unwrap_err().to_string()
    };

    assert!(refused(challenge(1, b"no")).contains("sasl (not my server)"));
    assert!(refused(reply(1, 0, -115, &[])).contains("sasl (the server returned code -115)"));

    let mut s = session().with_sasl(Box::new(TwoStepSasl { challenges: 0 }));
    s.on_connected("a:1", Millis(0));
    s.on_bytes(&granted(), Millis(1)).unwrap();
    assert!(matches!(
        s.on_bytes(&challenge(7, b""), Millis(2)),
        Err(ServerMisbehaved::OutOfOrder { .. })
    ));
}

#[test]
fn a_read_only_server_does_not_extend_the_guaranteed_session_lifetime() {
    let read_only = ConnectResponse {
        protocol_version: 0,
        timeout_ms: 9000,
        session: SessionId(0x77),
        password: PASSWORD,
        read_only: Some(true),
    };
    for (mut s, until) in [(connected(), Millis(2000)), (session(), Millis(i64::MIN))] {
        s.on_disconnected();
        s.on_connected("b:1", Millis(1000));
        s.on_bytes(&framed(|w| read_only.write(w)), Millis(1001))
            .unwrap();
        s.on_tick(Millis(5000));
        s.on_bytes(&reply(XID_PING.0, 0, 0, &[]), Millis(5001))
            .unwrap();
        assert_eq!(
            (s.state(), s.lives_until()),
            (SessionState::ConnectedReadOnly, until)
        );

        s.on_disconnected();
        s.on_connected("a:1", Millis(6000));
        s.on_bytes(&granted(), Millis(6001)).unwrap();
        assert_eq!(s.lives_until(), Millis(8000));
    }
}

#[test]
fn the_advice_for_an_unreachable_server_fits_the_cause() {
    let text = |last: &str| {
        ClientError::Unreachable {
            hosts: "a:1".into(),
            after_ms: 5,
            last: last.into(),
        }
        .to_string()
    };
    assert!(
        text("a:1: Connection refused (os error 111)")
            .ends_with("a server is listening on that port")
    );
    assert!(text("a:1: TLS: invalid peer certificate").ends_with("invalid peer certificate)"));
}

#[test]
fn a_silent_server_leaves_half_of_the_connect_timeout_to_the_others() {
    let gives_up_at = |has_others, start| {
        let mut session = Session::new(SessionOptions {
            timeout_ms: 60_000,
            ..SessionOptions::default()
        });
        session.connect_deadline = Millis(15_000);
        session.begin_attempt(Millis(start), has_others);
        session.on_connected("silent", Millis(start));
        (start..).find(|now| session.on_tick(Millis(*now))).unwrap()
    };

    assert_eq!(gives_up_at(true, 0), 7_500);
    assert_eq!(gives_up_at(true, 7_000), 11_000);
    assert_eq!(gives_up_at(false, 0), 20_000, "there is no other server");
    assert_eq!(
        gives_up_at(true, 15_000),
        35_000,
        "the caller no longer waits"
    );
}
