//! A server that sends anything to a client, in every session state: garbage, split frames, and
//! responses that are out of order or unsolicited. The client may close the connection, but
//! completes each request once and sends only whole frames.
#![no_main]

use arbitrary::Arbitrary;
use libfuzzer_sys::fuzz_target;
use oxkeeper_client::core::call::{self, Call, ReplyReader};
use oxkeeper_client::core::sasl::Sasl;
use oxkeeper_client::core::session::{Outcome, Session, SessionOptions, SessionState, Ticket};
use oxkeeper_client::{ConnectString, CreateMode, MultiOp};
use oxkeeper_proto::client::{
    ConnectResponse, PathWatchRequest, ReplyHeader, XID_EVENT, XID_PING, XID_SET_WATCHES,
};
use oxkeeper_proto::frame::{self, Frame};
use oxkeeper_proto::jute::Writer;
use oxkeeper_types::{Millis, SessionId, Xid, Zxid};
use std::collections::HashMap;

#[derive(Arbitrary, Debug)]
enum Act<'a> {
    Ask(u8),
    Raw(&'a [u8]),
    Grant {
        timeout_ms: i32,
        read_only: Option<bool>,
    },
    Response {
        xid: Number,
        zxid: i64,
        error: i32,
        body: &'a [u8],
    },
    Time(u16),
    Break,
    Withdraw(u8),
    Look(&'a str),
}

#[derive(Arbitrary, Debug)]
enum Number {
    /// The one that is most likely next.
    Next(u8),
    Event,
    Ping,
    Watches,
    Any(i32),
}

#[derive(Arbitrary, Debug)]
struct Script<'a> {
    has_sasl: bool,
    /// The most bytes that reach the client at once.
    piece: u8,
    acts: Vec<Act<'a>>,
}

/// Accepts any challenge, a few times.
struct StepSasl(u8);

impl Sasl for StepSasl {
    fn start(&mut self) -> Result<Vec<u8>, String> {
        self.0 = 0;
        Ok(Vec::new())
    }

    fn answer(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, String> {
        self.0 += 1;
        match challenge.first() {
            Some(b'!') => Err("no".to_string()),
            _ => Ok((self.0 < 3).then(|| challenge.to_vec())),
        }
    }
}

type Read = Box<dyn Fn(&call::Reply)>;

fn read<T: 'static>(call: Call<T>) -> (call::Request, Read) {
    let reader: ReplyReader<T> = call.reader();
    // A malformed response is an ordinary error.
    (
        call.request,
        Box::new(move |reply| drop(reader.read(reply, "fuzz:1"))),
    )
}

fn ask(which: u8) -> (call::Request, Read) {
    let acl = oxkeeper_types::acl::open_acl();
    match which % 19 {
        0 => read(call::create("/a", None, &acl, CreateMode::Persistent)),
        1 => read(call::create2(
            "/a",
            Some(b"x"),
            &acl,
            CreateMode::EphemeralSequential,
        )),
        2 => read(call::delete("/a", -1)),
        3 => read(call::exists("/a", true)),
        4 => read(call::get("/a", true)),
        5 => read(call::set_data("/a", Some(b"y"), 3)),
        6 => read(call::get_acl("/a")),
        7 => read(call::get_children("/a", true)),
        8 => read(call::get_children2("/a", false)),
        9 => read(call::sync("/a")),
        10 => read(call::multi(&[MultiOp::GetData(PathWatchRequest {
            path: "/a".into(),
            watch: false,
        })])),
        11 => read(call::multi_read(&[MultiOp::GetChildren(
            PathWatchRequest {
                path: "/a".into(),
                watch: false,
            },
        )])),
        12 => read(call::add_watch("/a", which > 128)),
        13 => read(call::remove_watches("/a", i32::from(which % 7))),
        14 => read(call::get_ephemerals("/")),
        15 => read(call::get_all_children_number("/")),
        16 => read(call::who_am_i()),
        17 => read(call::auth("digest", b"a:b")),
        _ => read(call::reconfig(None, Some("1"), None, -1)),
    }
}

struct Client {
    session: Session,
    pending: HashMap<Ticket, Read>,
    asked: u64,
    now: Millis,
}

impl Client {
    fn connect(&mut self) {
        if self.session.state() == SessionState::Disconnected {
            self.session.on_connected("fuzz:1", self.now);
        }
    }

    fn take(&mut self, bytes: &[u8], piece: usize) {
        for piece in bytes.chunks(piece) {
            if self.session.on_bytes(piece, self.now).is_err() {
                self.session.on_disconnected();
                self.hear();
                self.connect();
                return;
            }
            self.hear();
        }
    }

    fn hear(&mut self) {
        for outcome in self.session.take_outcomes() {
            if let Outcome::Done { ticket, result } = outcome {
                let read = self
                    .pending
                    .remove(&ticket)
                    .expect("a request completes once");
                if let Ok(reply) = result {
                    read(&reply);
                }
            }
        }

        let sent = self.session.take_output();
        let mut at = 0;
        while let Frame::Whole { consumed, .. } = frame::next(&sent[at..], usize::MAX) {
            at += consumed;
        }
        assert_eq!(at, sent.len(), "only whole frames leave");

        if self.session.state().is_final() {
            assert!(
                self.pending.is_empty(),
                "a session that has ended has no pending request"
            );
        }
    }

    fn act(&mut self, act: Act, piece: usize) {
        match act {
            Act::Ask(which) => {
                let (request, read) = ask(which);
                let ticket = Ticket(self.asked);
                self.asked += 1;
                if self.session.submit(ticket, request, self.now).is_ok() {
                    self.pending.insert(ticket, read);
                }
            }
            Act::Raw(bytes) => self.take(bytes, piece),
            Act::Grant {
                timeout_ms,
                read_only,
            } => {
                let session = SessionId(7);
                let password = [1; 16];
                let response = ConnectResponse {
                    protocol_version: 0,
                    timeout_ms,
                    session,
                    password,
                    read_only,
                };
                self.take(&framed(|w| response.write(w)), piece);
            }
            Act::Response {
                xid,
                zxid,
                error,
                body,
            } => {
                let xid = match xid {
                    Number::Next(n) => Xid(i32::from(n)),
                    Number::Event => XID_EVENT,
                    Number::Ping => XID_PING,
                    Number::Watches => XID_SET_WATCHES,
                    Number::Any(number) => Xid(number),
                };
                let response = framed(|w| {
                    ReplyHeader {
                        xid,
                        zxid: Zxid(zxid),
                        error,
                    }
                    .write(w);
                    w.out.extend_from_slice(body);
                });
                self.take(&response, piece);
            }
            Act::Time(ms) => {
                self.now = Millis(self.now.0 + i64::from(ms));
                if self.session.on_tick(self.now) {
                    self.session.on_disconnected();
                }
            }
            Act::Break => self.session.on_disconnected(),
            Act::Withdraw(ticket) => {
                if self.session.withdraw(Ticket(u64::from(ticket))) {
                    drop(
                        self.pending
                            .remove(&Ticket(u64::from(ticket)))
                            .expect("it was waiting"),
                    );
                }
            }
            Act::Look(text) => {
                if let Ok(connect) = ConnectString::parse(text) {
                    assert!(connect.chroot.is_empty() || connect.chroot.starts_with('/'));
                }
            }
        }

        self.hear();
        self.connect();
    }
}

fn framed(write: impl FnOnce(&mut Writer)) -> Vec<u8> {
    let mut out = Vec::new();
    frame::append(&mut out, |b| write(&mut Writer::new(b)));
    out
}

fuzz_target!(|story: Script| {
    let mut session = Session::new(SessionOptions {
        read_only: true,
        ..SessionOptions::default()
    });
    if story.has_sasl {
        session = session.with_sasl(Box::new(StepSasl(0)));
    }
    let mut client = Client {
        session,
        pending: HashMap::new(),
        asked: 0,
        now: Millis(0),
    };
    client.connect();
    for act in story.acts {
        client.act(act, usize::from(story.piece).max(1));
    }
});
