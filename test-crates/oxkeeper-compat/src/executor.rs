//! Runs a program against one server. After each step, a ping on every open connection acts as a
//! barrier: output is ordered, so any event that the step caused arrives before the ping's
//! response.

use crate::malformed;
use crate::normalise::Names;
use crate::requests::{Data, Request};
use crate::step::{Identity, Step};
use crate::wire::{self, Connection, Received};
use oxkeeper_launcher::wire::{Handshake, request as request_frame};
use oxkeeper_proto::client::{ConnectResponse, ReplyHeader, XID_PING};
use oxkeeper_proto::jute::Reader;
use oxkeeper_types::{ErrorCode, OpCode, SessionId, Xid, Zxid};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// The response timeout.
const TIMEOUT: Duration = Duration::from_secs(8);

/// The first identity for sessions that the program does not name.
const UNFORESEEN: u32 = 1 << 30;

/// The text reported when the server is unreachable.
pub(crate) const NO_SERVER: &str = "cannot connect";

/// How long the reaper may take to delete a node.
const REAPER_TIMEOUT: Duration = Duration::from_secs(60);

/// The xid of [`filler`] requests.
const FILLER_XID: Xid = Xid(-77);

/// Takes a zxid and changes nothing.
fn filler() -> Request {
    Request::Delete {
        path: String::new(),
        version: -1,
    }
}

fn is_filler(line: &str) -> bool {
    line.contains(" reply xid=-77 ")
}

struct Open {
    connection: Connection,
    /// Whose session this is.
    identity: u32,
    last_zxid: Zxid,
    next_xid: i32,
}

#[derive(Clone)]
struct Known {
    session: SessionId,
    password: Vec<u8>,
}

/// One server's side of a program: its connections and sessions.
pub struct Executor {
    pub(crate) address: SocketAddr,
    slots: Vec<Option<Open>>,
    known: HashMap<u32, Known>,
    names: Names,
    /// Sessions opened that the program does not name.
    unforeseen: u32,
    /// Whether to run the steps on which the servers differ intentionally, which random programs
    /// skip.
    pub runs_departures: bool,
    /// Whether a malformed write consumes no zxid on this server; see [`Executor::fill`].
    repeats_zxids: bool,
}

impl Executor {
    /// `is_reference`: the server is ZooKeeper's.
    pub fn new(address: SocketAddr, is_reference: bool) -> Executor {
        Executor {
            address,
            slots: Vec::new(),
            known: HashMap::new(),
            names: Names::default(),
            unforeseen: 0,
            runs_departures: false,
            repeats_zxids: is_reference,
        }
    }

    /// Loses all connections. Sessions live on.
    pub fn drop_connections(&mut self) {
        self.slots.clear();
    }

    /// Sessions are stored in the files, so they are swapped with them.
    pub fn swap_sessions(&mut self, other: &mut Executor) {
        std::mem::swap(&mut self.known, &mut other.known);
        std::mem::swap(&mut self.names, &mut other.names);
    }

    /// Runs one step and returns everything received, one line each.
    pub fn execute(&mut self, step: &Step) -> Vec<String> {
        let mut lines = Vec::new();
        match step {
            Step::Open {
                slot,
                identity,
                timeout_ms,
                read_only,
                zxid_ahead,
            } => {
                self.open(
                    *slot,
                    *identity,
                    *timeout_ms,
                    *read_only,
                    *zxid_ahead,
                    &mut lines,
                );
            }
            Step::Drop { slot } => {
                if self.slot(*slot).is_none() {
                    lines.push(format!("c{slot} is not open"));
                }
                self.disconnect(*slot);
            }
            Step::Request { slot, xid, request } => {
                self.open_if_closed(*slot, &mut lines);
                self.request(*slot, *xid, request, &mut lines);
            }
            Step::Burst { slot, requests } => {
                self.open_if_closed(*slot, &mut lines);
                self.burst(*slot, requests, &mut lines);
            }
            Step::Bytes { slot, bytes } => {
                self.open_if_closed(*slot, &mut lines);
                if let Some(open) = self.slot(*slot) {
                    open.connection.send_bytes(bytes);
                    let received = open.connection.receive();
                    self.record_unsolicited(*slot, received, &mut lines);
                }
            }
            Step::AwaitGone { slot, path, after } => {
                self.open_if_closed(*slot, &mut lines);
                self.request(*slot, None, after, &mut lines);
                self.await_gone(*slot, path, &mut lines);
            }
            // The caller has restarted the server; check that it is reachable.
            Step::Restart { .. } => self.open_if_closed(0, &mut lines),
            Step::Dump => self.dump(&mut lines),
        }

        self.barrier(&mut lines);
        if step.deletes_ephemerals() {
            // ZooKeeper deletes a session's ephemeral nodes in hash order (`PrepRequestProcessor`,
            // closeSession), so the order of their events is unspecified.
            lines.sort();
        }
        lines
    }

    fn slot(&mut self, slot: usize) -> &mut Option<Open> {
        if self.slots.len() <= slot {
            self.slots.resize_with(slot + 1, || None);
        }
        &mut self.slots[slot]
    }

    /// ZooKeeper's close removes the session from `sessionMap`, whichever connection it has by then.
    /// If a resume overtakes that, the next resume leaves the previous connection open.
    fn disconnect(&mut self, slot: usize) {
        if let Some(open) = self.slot(slot).take() {
            open.connection.close();
        }
    }

    fn open(
        &mut self,
        slot: usize,
        identity: Identity,
        timeout_ms: i32,
        read_only: Option<bool>,
        zxid_ahead: bool,
        lines: &mut Vec<String>,
    ) {
        let (id, known) = match identity {
            Identity::New(id) => (
                id,
                Known {
                    session: SessionId(0),
                    password: vec![0; 16],
                },
            ),
            Identity::Resume { of, right_password } => {
                let Some(mut known) = self.known.get(&of).cloned() else {
                    lines.push(format!("c{slot} nothing to resume"));
                    return;
                };
                let live = self.slots.iter().flatten().any(|open| open.identity == of);
                if live && !right_password && !self.runs_departures {
                    // A departure: ZooKeeper closes the live connection, and Oxkeeper keeps it.
                    lines.push(format!(
                        "c{slot} wrong password for a live session: left out"
                    ));
                    return;
                }

                if !right_password {
                    known.password[0] ^= 0xff;
                }
                (of, known)
            }
        };

        // Close the slot's previous connection first. Its session stays open.
        self.disconnect(slot);
        let connection = match Connection::open(self.address, TIMEOUT) {
            Ok(connection) => connection,
            Err(e) => {
                lines.push(format!("c{slot} {NO_SERVER} ({:?})", e.kind()));
                return;
            }
        };

        let mut open = Open {
            connection,
            identity: id,
            last_zxid: Zxid(0),
            next_xid: 1,
        };
        let last_zxid = if zxid_ahead {
            Zxid(0x7_0000_0000)
        } else {
            Zxid(0)
        };
        let handshake = Handshake {
            session: known.session.0,
            password: &known.password,
            timeout_ms,
            last_zxid: last_zxid.0,
            read_only,
        };
        open.connection.send_bytes(&handshake.encode());

        let Received::Frame(body) = open.connection.receive() else {
            lines.push(format!("c{slot} closed without a response"));
            return;
        };

        lines.push(format!(
            "c{slot} connected {}",
            self.names.connect_response(&body)
        ));
        if let Ok(response) = ConnectResponse::read(&mut Reader::unbounded(&body))
            && response.session.0 != 0
        {
            let password = response.password.to_vec();
            self.known.insert(
                id,
                Known {
                    session: response.session,
                    password,
                },
            );
        }

        *self.slot(slot) = Some(open);
    }

    /// Opens a new session if the server has closed the connection, which programs cannot always
    /// predict.
    fn open_if_closed(&mut self, slot: usize, lines: &mut Vec<String>) {
        if self.slot(slot).is_none() {
            self.unforeseen += 1;
            self.open(
                slot,
                Identity::New(UNFORESEEN + self.unforeseen),
                150_000,
                Some(false),
                false,
                lines,
            );
        }
    }

    fn request(
        &mut self,
        slot: usize,
        xid: Option<i32>,
        request: &Request,
        lines: &mut Vec<String>,
    ) {
        let Some(open) = self.slot(slot) else {
            lines.push(format!("c{slot} is not open"));
            return;
        };

        let xid = xid.map_or_else(|| open.next_xid(), Xid);
        let body = request.body(open.last_zxid);
        let repeats = self.repeats(request);
        self.read_before_restore(slot, std::slice::from_ref(request), lines);
        let Some(open) = self.slot(slot) else { return };
        open.connection.send_request(xid, request.number(), &body);
        self.read_reply(slot, request, lines);
        if repeats {
            self.fill(slot, lines);
        }
    }

    /// Whether ZooKeeper responds to this with the previous transaction's zxid.
    fn repeats(&self, request: &Request) -> bool {
        self.repeats_zxids && !self.runs_departures && malformed::takes_no_zxid(request)
    }

    /// A malformed write consumes a zxid on Oxkeeper but not on ZooKeeper (a departure). There, a
    /// failing write consumes one instead, which keeps the two in step.
    fn fill(&mut self, slot: usize, lines: &mut Vec<String>) {
        let filler = filler();
        let Some(open) = self.slot(slot) else { return };
        open.connection
            .send_request(FILLER_XID, filler.number(), &filler.body(Zxid(0)));
        self.read_filler(slot, lines);
    }

    /// A setWatches that begins a connection gets the client's own zxid on Oxkeeper (a departure).
    /// After a read, both servers respond alike.
    fn read_before_restore(&mut self, slot: usize, requests: &[Request], lines: &mut Vec<String>) {
        let restores = [OpCode::SetWatches, OpCode::SetWatches2].map(OpCode::number);
        let has_restore = requests
            .iter()
            .any(|request| restores.contains(&request.number()));
        if !has_restore || self.runs_departures {
            return;
        }

        let read = Request::Read {
            op: OpCode::Exists,
            path: "/absent".into(),
            watch: false,
        };
        let Some(open) = self.slot(slot) else { return };
        open.connection
            .send_request(FILLER_XID, read.number(), &read.body(Zxid(0)));
        self.read_filler(slot, lines);
    }

    fn read_filler(&mut self, slot: usize, lines: &mut Vec<String>) {
        let mut response = Vec::new();
        self.read_reply(slot, &filler(), &mut response);
        lines.extend(response.into_iter().filter(|line| !is_filler(line)));
    }

    /// Sends all requests at once, then reads all responses.
    fn burst(&mut self, slot: usize, requests: &[Request], lines: &mut Vec<String>) {
        let repeats: Vec<bool> = requests
            .iter()
            .map(|request| self.repeats(request))
            .collect();
        let Some(open) = self.slot(slot) else {
            lines.push(format!("c{slot} is not open"));
            return;
        };

        let mut out = Vec::new();
        let filler = filler();
        for (request, repeats) in requests.iter().zip(&repeats) {
            let xid = open.next_xid();
            let body = request.body(open.last_zxid);
            out.extend(request_frame(xid.0, request.number(), &body));
            if *repeats {
                let body = filler.body(Zxid(0));
                out.extend(request_frame(FILLER_XID.0, filler.number(), &body));
            }
        }

        self.read_before_restore(slot, requests, lines);
        let Some(open) = self.slot(slot) else { return };
        open.connection.send_bytes(&out);

        for (request, repeats) in requests.iter().zip(&repeats) {
            self.read_reply(slot, request, lines);
            if *repeats {
                self.read_filler(slot, lines);
            }
        }
    }

    /// Reads up to the response to `request`, and reports earlier events in order.
    fn read_reply(&mut self, slot: usize, request: &Request, lines: &mut Vec<String>) {
        while let Some(open) = self.slot(slot) {
            match open.connection.receive() {
                Received::Frame(frame) if wire::is_event(&frame) => {
                    lines.push(format!("c{slot} event {}", self.names.event(&frame)));
                }
                Received::Frame(mut frame) => {
                    if self.repeats(request) {
                        malformed::count_zxid(&mut frame);
                    }

                    let Some(open) = self.slot(slot) else { return };
                    let closes = request.number() == OpCode::CloseSession.number();
                    let last = open.note_header(&frame) || closes;
                    lines.push(format!(
                        "c{slot} reply {}",
                        self.names.reply(request, &frame)
                    ));
                    if last {
                        self.await_close(slot, lines);
                    }
                    return;
                }
                ended => {
                    self.end(slot, &ended, lines);
                    return;
                }
            }
        }
    }

    /// Waits for the close that follows a final response. It sends no ping, because ZooKeeper may
    /// or may not respond to a request that arrives between the two.
    fn await_close(&mut self, slot: usize, lines: &mut Vec<String>) {
        if let Some(open) = self.slot(slot) {
            let received = open.connection.receive();
            self.record_unsolicited(slot, received, lines);
        }
    }

    fn record_unsolicited(&mut self, slot: usize, received: Received, lines: &mut Vec<String>) {
        match received {
            Received::Frame(frame) => {
                lines.push(format!("c{slot} frame {}", crate::normalise::hex(&frame)))
            }
            ended => self.end(slot, &ended, lines),
        }
    }

    fn end(&mut self, slot: usize, how: &Received, lines: &mut Vec<String>) {
        let how = if *how == Received::Closed {
            "closed"
        } else {
            "SILENT"
        };
        lines.push(format!("c{slot} {how}"));
        *self.slot(slot) = None;
    }

    /// Collects the events that the step caused on all connections, and detects closed ones.
    fn barrier(&mut self, lines: &mut Vec<String>) {
        for slot in 0..self.slots.len() {
            if let Some(open) = self.slot(slot) {
                open.connection
                    .send_request(XID_PING, OpCode::Ping.number(), &[]);
            }
        }

        for slot in 0..self.slots.len() {
            while let Some(open) = self.slot(slot) {
                match open.connection.receive() {
                    Received::Frame(frame) if wire::is_event(&frame) => {
                        lines.push(format!("c{slot} event {}", self.names.event(&frame)));
                    }
                    Received::Frame(frame) => {
                        let pong = self
                            .names
                            .reply(&Request::Bare { op: OpCode::Ping }, &frame);
                        lines.push(format!("c{slot} pong {pong}"));
                        break;
                    }
                    ended => {
                        self.end(slot, &ended, lines);
                    }
                }
            }
        }
    }

    /// Polls until the node is gone. Reads consume no zxid, so their number does not matter.
    fn await_gone(&mut self, slot: usize, path: &str, lines: &mut Vec<String>) {
        let deadline = Instant::now() + REAPER_TIMEOUT;
        let request = Request::Read {
            op: OpCode::Exists,
            path: path.to_string(),
            watch: false,
        };

        loop {
            let Some(open) = self.slot(slot) else { return };
            let body = request.body(open.last_zxid);
            open.connection
                .send_request(Xid(0), request.number(), &body);
            let mut response = Vec::new();
            self.read_reply(slot, &request, &mut response);

            let gone = response.last().is_none_or(|line| line.contains("err=-101"));
            let events = response
                .iter()
                .filter(|line| line.contains(" event "))
                .cloned();
            lines.extend(events);
            if gone || Instant::now() >= deadline {
                lines.push(format!(
                    "c{slot} {path} {}",
                    if gone { "is gone" } else { "STAYS" }
                ));
                return;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Executor {
    /// Reads the whole tree with the rights of the super user.
    fn dump(&mut self, lines: &mut Vec<String>) {
        const SLOT: usize = 0;
        self.open_if_closed(SLOT, lines);
        let auth = Request::Auth {
            scheme: Some("digest".into()),
            data: Data::text("super:secret"),
        };
        self.request(SLOT, Some(-4), &auth, lines);

        let mut paths = vec!["/".to_string()];
        while let Some(path) = paths.pop() {
            for op in [OpCode::GetData, OpCode::GetAcl] {
                let request = match op {
                    OpCode::GetAcl => Request::Path {
                        op,
                        path: Some(path.clone()),
                    },
                    op => Request::Read {
                        op,
                        path: path.clone(),
                        watch: false,
                    },
                };
                self.request(SLOT, Some(0), &request, lines);
            }

            let Some(open) = self.slot(SLOT) else { return };
            let request = Request::Read {
                op: OpCode::GetChildren,
                path: path.clone(),
                watch: false,
            };
            open.connection
                .send_request(Xid(0), request.number(), &request.body(Zxid(0)));
            let Received::Frame(frame) = open.connection.receive() else {
                return;
            };
            lines.push(format!("{path}: {}", self.names.reply(&request, &frame)));

            let mut r = Reader::unbounded(&frame);
            let mut names: Vec<String> = match ReplyHeader::read(&mut r).and_then(|_| r.strings()) {
                Ok(names) => names.into_iter().map(String::from).collect(),
                Err(_) => continue,
            };
            names.sort();
            paths.extend(
                names
                    .iter()
                    .rev()
                    .map(|name| oxkeeper_types::path::join(&path, name)),
            );
        }
    }
}

impl Open {
    fn next_xid(&mut self) -> Xid {
        self.next_xid += 1;
        Xid(self.next_xid - 1)
    }

    /// Records a response's zxid. Returns true if the server closes the connection after it: for an
    /// unknown operation or a failed authentication.
    fn note_header(&mut self, frame: &[u8]) -> bool {
        let Ok(header) = ReplyHeader::read(&mut Reader::unbounded(frame)) else {
            return false;
        };
        if header.zxid.0 > 0 {
            self.last_zxid = header.zxid;
        }
        let unknown = header.error == ErrorCode::Unimplemented.number() && header.zxid.0 == -1;
        unknown || header.error == ErrorCode::AuthFailed.number()
    }
}
