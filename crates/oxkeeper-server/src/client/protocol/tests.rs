//! The protocol state machine, driven with bytes and no socket.

use super::*;
use crate::shared::connection::order::InCore;
use oxkeeper_proto::client::ReplyHeader;
use oxkeeper_proto::jute::Writer;

const XID: Xid = Xid(7);

struct Harness {
    protocol: Protocol,
    order: Order,
    auth: AuthOptions,
    out: Vec<u8>,
}

impl Harness {
    fn fresh() -> Harness {
        let protocol = Protocol::new(IpAddr::from([127, 0, 0, 1]), 1000, Millis(5));
        Harness {
            protocol,
            order: Order::default(),
            auth: oxkeeper_replica::Options::default().auth,
            out: Vec::new(),
        }
    }

    fn established() -> Harness {
        let mut harness = Harness::fresh();
        harness.decode(&connect()).unwrap();
        harness.protocol.establish(SessionId(9));
        harness
    }

    fn decode<'a>(
        &mut self,
        input: &'a [u8],
    ) -> Result<Option<(Message<'a>, usize)>, ProtocolError> {
        self.protocol.decode(input)
    }

    /// `None` if the request must wait.
    fn send(&mut self, input: &[u8]) -> Result<Option<Action>, ProtocolError> {
        match self.decode(input)? {
            None => Ok(None),
            Some((Message::Request(request), _))
                if !self
                    .order
                    .may_take(class_of(request.route, &self.order), false) =>
            {
                Ok(None)
            }
            Some((Message::Request(request), _)) => self
                .protocol
                .dispatch(&request, &self.auth, &mut self.out)
                .map(Some),
            Some(other) => panic!("not a request: {other:?}"),
        }
    }

    #[track_caller]
    fn expect_response(&mut self, code: ErrorCode) {
        let out = std::mem::take(&mut self.out);
        let header = ReplyHeader::read(&mut Reader::unbounded(&out[4..])).unwrap();
        assert_eq!((header.xid, header.error), (XID, code.number()));
    }

    fn schemes(&self) -> Vec<&str> {
        self.protocol.ids().iter().map(|id| &*id.scheme).collect()
    }
}

fn framed(write: impl FnOnce(&mut Writer)) -> Vec<u8> {
    let mut out = Vec::new();
    frame::append(&mut out, |body| write(&mut Writer::new(body)));
    out
}

fn connect() -> Vec<u8> {
    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: Zxid::ZERO,
        timeout_ms: 4000,
        session: SessionId::NONE,
        password: vec![0; 16],
        read_only: None,
    };
    framed(|writer| request.write(writer))
}

fn request(op: OpCode, buffers: &[Option<&str>]) -> Vec<u8> {
    framed(|writer| {
        RequestHeader {
            xid: XID,
            op: op.number(),
        }
        .write(writer);
        for buffer in buffers {
            writer.buffer(buffer.map(str::as_bytes));
        }
    })
}

fn auth(scheme: &str) -> Vec<u8> {
    // The empty buffer encodes the packet's type, 0.
    request(OpCode::Auth, &[Some(""), Some(scheme), Some("user:secret")])
}

#[test]
fn requests_are_taken_only_between_the_handshake_and_the_close() {
    let mut h = Harness::fresh();
    let hello = connect();
    let ping = request(OpCode::Ping, &[]);

    for cut in 0..hello.len() {
        assert!(h.decode(&hello[..cut]).unwrap().is_none());
    }
    assert_eq!(h.protocol.waiting_since(), Some(Millis(5)));

    let pipelined = [&hello[..], &ping].concat();
    let decoded = h.decode(&pipelined).unwrap();
    assert!(matches!(decoded, Some((Message::Connect(_), length)) if length == hello.len()));
    assert_eq!(
        (h.send(&ping).unwrap(), h.protocol.waiting_since()),
        (None, None)
    );

    h.protocol.establish(SessionId(9));
    assert_eq!(h.send(&ping).unwrap(), Some(Action::Read(OpCode::Ping)));

    h.protocol.close(Millis(80));
    assert_eq!(
        (h.send(&ping).unwrap(), h.protocol.waiting_since()),
        (None, Some(Millis(80)))
    );
}

#[test]
fn a_four_letter_word_is_recognised_only_as_the_first_input() {
    let mut h = Harness::fresh();
    let command = h.decode(b"stmk\0\0\0\0\0\0\0\x03\n").unwrap();
    assert!(matches!(
        command,
        Some((
            Message::Command {
                word: FourLetterWord::Stmk,
                mask: Some(3)
            },
            13
        ))
    ));
    assert!(h.decode(b"ruok").unwrap().is_none());

    assert!(matches!(
        Harness::established().decode(b"ruok"),
        Err(ProtocolError::FrameLength { .. })
    ));
    assert!(matches!(
        Harness::fresh().decode(&TELNET_CLOSE),
        Ok(Some((Message::Interrupt, _)))
    ));
}

#[test]
fn only_writes_and_reads_may_follow_a_write_in_flight() {
    let mut h = Harness::established();
    let write = request(OpCode::SetData, &[]);
    h.order.submitted(InCore {
        xid: Xid(6),
        op: OpCode::SetData.number(),
        since: Millis(0),
        large_bytes: 0,
    });

    for input in [
        request(OpCode::SetWatches, &[]),
        auth("digest"),
        request(OpCode::Check, &[]),
    ] {
        assert_eq!(h.send(&input).unwrap(), None);
    }

    assert_eq!(
        h.send(&write).unwrap(),
        Some(Action::Submit(OpCode::SetData))
    );
    assert!(h.out.is_empty());

    assert_eq!(
        h.send(&request(OpCode::GetData, &[])).unwrap(),
        Some(Action::Read(OpCode::GetData))
    );
}

#[test]
fn reads_and_close_wait_once_only_reads_are_in_flight() {
    let mut h = Harness::established();
    h.order.submitted(InCore {
        xid: Xid(6),
        op: OpCode::GetData.number(),
        since: Millis(0),
        large_bytes: 0,
    });
    for op in [OpCode::GetData, OpCode::CloseSession] {
        assert_eq!(h.send(&request(op, &[])).unwrap(), None);
    }

    h.order.complete_oldest();
    assert_eq!(
        h.send(&request(OpCode::GetData, &[])).unwrap(),
        Some(Action::Read(OpCode::GetData))
    );
}

#[test]
fn identities_accumulate_and_a_failure_adds_none() {
    let mut h = Harness::established();
    h.protocol.certify(&h.auth, "CN=app");
    assert_eq!(
        h.send(&auth("digest")).unwrap(),
        Some(Action::Authenticated)
    );
    h.expect_response(ErrorCode::Ok);

    assert!(matches!(
        h.send(&auth("bogus")),
        Err(ProtocolError::AuthFailed(_))
    ));
    h.expect_response(ErrorCode::AuthFailed);
    assert_eq!(h.schemes(), ["ip", "x509", "digest"]);
}

#[test]
fn enforcement_admits_only_authentication_until_it_is_met() {
    let mut h = Harness::established();
    let ping = request(OpCode::Ping, &[]);
    h.auth.enforced_schemes = vec!["digest".into(), "sasl".into()];

    assert_eq!(
        h.send(&request(OpCode::Sasl, &[Some("token")])).unwrap(),
        Some(Action::Responded)
    );
    h.expect_response(ErrorCode::Ok);
    assert!(matches!(h.send(&ping), Err(ProtocolError::AuthRequired)));
    h.expect_response(ErrorCode::SessionClosedRequireSaslAuth);

    h.send(&auth("digest")).unwrap();
    assert_eq!(h.send(&ping).unwrap(), Some(Action::Read(OpCode::Ping)));
}

#[test]
fn malformed_input_is_an_error() {
    assert!(matches!(
        Harness::fresh().decode(&[0; 4]),
        Err(ProtocolError::MalformedConnect(_))
    ));

    let mut h = Harness::established();
    assert!(matches!(
        h.send(&1001_i32.to_be_bytes()),
        Err(ProtocolError::FrameLength {
            length: 1001,
            max: 1000
        })
    ));
    assert!(matches!(
        h.send(&[0; 4]),
        Err(ProtocolError::MissingHeader(0))
    ));
    assert!(matches!(
        h.send(&request(OpCode::Auth, &[])),
        Err(ProtocolError::MalformedAuth(_))
    ));
    assert!(matches!(
        h.send(&request(OpCode::Sasl, &[])),
        Err(ProtocolError::MalformedSasl(_))
    ));
    assert!(matches!(
        h.send(&request(OpCode::Sasl, &[None])),
        Err(ProtocolError::NullSaslToken)
    ));
    assert!(h.out.is_empty());

    assert!(matches!(
        h.send(&request(OpCode::CreateSession, &[])),
        Err(ProtocolError::UnknownOp(-10))
    ));
    h.expect_response(ErrorCode::Unimplemented);
}

#[test]
fn only_a_completed_sasl_exchange_meets_enforcement() {
    let mut h = Harness::established();
    h.protocol = h.protocol.with_sasl(true);
    h.auth.enforced_schemes = vec!["sasl".into()];
    h.auth.sasl_super_users = vec!["root".into()];

    assert_eq!(
        h.send(&request(OpCode::Sasl, &[Some("")])).unwrap(),
        Some(Action::Sasl)
    );
    h.protocol
        .on_sasl_step(XID, &ServerStep::Challenge(vec![1]), &h.auth, &mut h.out);
    h.expect_response(ErrorCode::Ok);
    assert_eq!(h.protocol.unauthenticated_since(&h.auth), Some(Millis(5)));

    h.protocol.on_sasl_step(
        XID,
        &ServerStep::Done {
            token: None,
            identity: "root".into(),
        },
        &h.auth,
        &mut h.out,
    );
    assert_eq!(h.schemes(), ["ip", "sasl", "super"]);
    assert_eq!(h.protocol.unauthenticated_since(&h.auth), None);
}

#[test]
fn authentication_attempts_are_bounded() {
    let mut h = Harness::established();
    let tolerated = (0..100)
        .take_while(|_| h.protocol.on_sasl_failure(XID, true, &h.auth, &mut h.out))
        .count();
    assert_eq!(tolerated, usize::from(identity::SASL_FAILURES_MAX));

    let mut h = Harness::established();
    h.auth.enforced_schemes = vec!["sasl".into()];
    let accepted = (0..2000)
        .take_while(|_| h.send(&request(OpCode::Sasl, &[Some("")])).is_ok())
        .count();
    assert_eq!(accepted, usize::from(identity::ATTEMPTS_MAX));
}
