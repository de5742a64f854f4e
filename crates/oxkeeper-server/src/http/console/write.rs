//! Sets, creates and deletes znodes. Each write opens a session and enters the core as a client's
//! request does, so ACL checks, quotas, forwarding and the audit log apply unchanged.

use super::viewer::{Viewer, existing};
use super::{Console, Query, Result, bad_request, forbidden, unavailable};
use crate::http::response::Failure;
use crate::shared::connection::handle::{ConnectionHandle, Notice};
use crate::shared::core_message::CoreMessage;
use crate::util::clock::Clock;
use axum::body::Body;
use axum::http::{Method, StatusCode};
use oxkeeper_incident::changes::CONSOLE_XIDS;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::{AtomicU64, Ordering::Relaxed};
use oxkeeper_proto::client::{ConnectRequest, MultiResult, ReplyHeader, read_multi_results};
use oxkeeper_proto::jute::{Reader, Writer};
use oxkeeper_replica::internal::request_weight;
use oxkeeper_replica::{Event, Submitted};
use oxkeeper_types::{ConnId, ErrorCode, OpCode, SessionId, Xid, Zxid, path};
use serde_json::json;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};

const CONCURRENT_MAX: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(20);

/// The core only wakes I/O threads. Polling spares the request path a branch for these rare writes.
const POLL: Duration = Duration::from_millis(2);

/// The I/O threads count connection IDs up from zero and never reach this.
const FIRST_CONNECTION: u64 = 1 << 63;
const REQUEST_HEADER_BYTES: usize = 8;
const PERSISTENT: i32 = 0;

pub(super) struct Writes {
    slots: Semaphore,
    next_connection: AtomicU64,
}

impl Default for Writes {
    fn default() -> Writes {
        Writes {
            slots: Semaphore::new(CONCURRENT_MAX),
            next_connection: AtomicU64::new(FIRST_CONNECTION),
        }
    }
}

/// Every write starts here, and holds the permit until it ends.
pub(super) async fn admit(console: &Console) -> Result<SemaphorePermit<'_>> {
    if !console.options.writable {
        return Err(forbidden(
            "the console is read-only; set admin.console.writable=true to allow changes",
        ));
    }
    console
        .writes
        .slots
        .acquire()
        .await
        .map_err(Failure::internal)
}

pub(super) fn request_bytes_max(console: &Console) -> usize {
    console.app.backend.reporter.port.options.frame_bytes_max
}

pub(super) async fn run(
    console: &Console,
    viewer: Viewer,
    method: &Method,
    query: Query,
    body: Body,
) -> Result {
    let _slot = admit(console).await?;
    let op = match *method {
        Method::PUT => OpCode::SetData,
        Method::POST => OpCode::Create,
        _ => OpCode::Delete,
    };

    let data = console.read_body(body, request_bytes_max(console)).await?;
    let user = viewer.clone();
    let request = console
        .on_worker(move |_| encode(&user, op, &query, &data))
        .await?;
    once(console, &viewer, op, request).await
}

/// Sends one request in a session of its own.
pub(super) async fn once(
    console: &Console,
    viewer: &Viewer,
    op: OpCode,
    request: Vec<u8>,
) -> Result {
    let mut session = Session::open(console, viewer).await?;
    let code = session.submit(op, request).await;
    session.close().await;
    outcome(code?)
}

/// The version that the user saw. The wildcard -1 is refused.
pub(super) fn version(query: &Query) -> Result<i32> {
    let version = query.number("version")?.filter(|version| *version != -1);
    version.ok_or_else(|| bad_request("the node's version is required"))
}

fn encode(viewer: &Viewer, op: OpCode, query: &Query, data: &[u8]) -> Result<Vec<u8>> {
    let path = query.path()?;
    let mut request = Vec::new();
    let mut writer = Writer::new(&mut request);
    writer.string(&path);
    if op != OpCode::Delete {
        writer.buffer(Some(data));
    }

    let tree = &viewer.state()?.tree;
    if op == OpCode::Create {
        // An open ACL, the shell's default, would leave an unprotected node in a protected subtree.
        writer.acl_list(existing(tree, path::parent(&path).unwrap_or("/"))?.acl());
        writer.int(PERSISTENT);
    } else {
        writer.int(version(query)?);
        // A node that was deleted and created again can have the same version.
        if viewer
            .readable(tree, &path)
            .is_ok_and(|node| node.stat().czxid.to_string() != query.text("czxid"))
        {
            outcome(ErrorCode::BadVersion)?;
        }
    }
    Ok(request)
}

pub(super) fn outcome(code: ErrorCode) -> Result {
    let (status, reason) = match code {
        ErrorCode::Ok => return Ok(json!({})),
        ErrorCode::BadVersion => (
            StatusCode::CONFLICT,
            "the node has changed since you opened it",
        ),
        ErrorCode::NodeExists => (StatusCode::CONFLICT, "a node with this name already exists"),
        ErrorCode::NotEmpty => (
            StatusCode::CONFLICT,
            "the node has children; delete them first",
        ),
        ErrorCode::NoNode => (StatusCode::NOT_FOUND, "the node no longer exists"),
        ErrorCode::NoAuth => (
            StatusCode::FORBIDDEN,
            "the ACL does not allow you this change",
        ),
        ErrorCode::QuotaExceeded => (StatusCode::FORBIDDEN, "the change exceeds a hard quota"),
        other => {
            return Err(bad_request(format!(
                "the server refused the change: {other}"
            )));
        }
    };
    Err(Failure::new(status, reason))
}

fn check_backlog(viewer: &Viewer) -> Result<()> {
    if viewer.server.history.backlog.room_for_clients() == 0 {
        return Err(unavailable(
            "the server's disk is overloaded; the change was not made",
        ));
    }
    Ok(())
}

/// A client connection without a socket. If it is dropped early, its session expires.
pub(super) struct Session<'a> {
    console: &'a Console,
    viewer: &'a Viewer,
    link: Arc<ConnectionHandle>,
    id: SessionId,
    xid: i32,
    /// False after a request that got no response.
    is_usable: bool,
}

impl<'a> Session<'a> {
    pub(crate) async fn open(console: &'a Console, viewer: &'a Viewer) -> Result<Session<'a>> {
        check_backlog(viewer)?;

        let conn = ConnId(console.writes.next_connection.fetch_add(1, Relaxed));
        let link = Arc::new(ConnectionHandle::new(
            conn,
            0,
            (viewer.address, 0).into(),
            Clock::wall(),
        ));
        let mut session = Session {
            console,
            viewer,
            link,
            id: SessionId::NONE,
            xid: CONSOLE_XIDS.start,
            is_usable: true,
        };

        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: TIMEOUT.as_millis() as i32,
            session: SessionId::NONE,
            password: vec![0; 16],
            read_only: None,
        };
        session.send(CoreMessage::Opened(session.link.clone(), request));

        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            sleep(POLL).await;
            match session.link.outbox.drain(&mut Vec::new()).notices[..] {
                [] => {}
                [Notice::Established { session: id, .. }] => {
                    session.id = id;
                    viewer.server.identify(
                        &console.app.backend.reporter.core.incidents,
                        &session.link,
                        id,
                        &viewer.ids,
                    );
                    return Ok(session);
                }
                _ => break,
            }
        }

        Err(unavailable(
            "the server cannot reach a quorum; the change was not made",
        ))
    }

    /// For a multi, returns the code of the operation that failed.
    pub(crate) async fn submit(&mut self, op: OpCode, request: Vec<u8>) -> Result<ErrorCode> {
        let bytes_max = request_bytes_max(self.console);
        if REQUEST_HEADER_BYTES + request.len() > bytes_max {
            let reason = format!("the request exceeds {bytes_max} bytes (jute.maxbuffer)");
            return Err(Failure::new(StatusCode::PAYLOAD_TOO_LARGE, reason));
        }
        check_backlog(self.viewer)?;

        let code = self.call(op, request).await;
        self.is_usable = code.is_some();
        code.ok_or_else(|| {
            unavailable("the leader did not respond; check whether the change was applied")
        })
    }

    pub(crate) async fn close(mut self) {
        if self.is_usable {
            self.call(OpCode::CloseSession, Vec::new()).await;
        }
    }

    /// `None` if the core closed the connection or the time ran out.
    async fn call(&mut self, op: OpCode, body: Vec<u8>) -> Option<ErrorCode> {
        self.viewer.server.history.backlog.on_submitted(body.len());
        let core = &self.console.app.backend.reporter.core;
        core.writes
            .on_submitted(request_weight(op, &body, &self.viewer.ids));

        let conn = self.link.conn;
        let auth = self.viewer.ids.as_slice().into();
        self.xid += 1;
        let xid = Xid(self.xid);
        let deadline = Instant::now() + TIMEOUT;
        self.send(CoreMessage::Replica(Event::Submit(Submitted {
            conn,
            session: self.id,
            xid,
            op,
            body: body.into(),
            auth,
        })));

        let mut frame = Vec::new();
        let mut is_open = true;
        while frame.is_empty() && is_open && Instant::now() < deadline {
            sleep(POLL).await;
            is_open = self.link.outbox.drain(&mut frame).notices.is_empty();
        }

        let (_length, response) = frame.split_first_chunk::<4>()?;
        let mut reader = Reader::unbounded(response);
        let mut error = ReplyHeader::read(&mut reader).ok()?.error;

        if op == OpCode::Multi && error == 0 {
            let failure = |result| {
                if let MultiResult::Error(code @ ..0) = result {
                    Some(code)
                } else {
                    None
                }
            };
            error = read_multi_results(&mut reader)
                .ok()?
                .into_iter()
                .find_map(failure)
                .unwrap_or(0);
        }
        ErrorCode::from_number(error)
    }

    fn send(&self, event: CoreMessage) {
        self.link
            .figures
            .arrival
            .note(self.viewer.server.clock.micros());
        self.console.app.backend.reporter.core.enqueue(event);
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        self.send(CoreMessage::Replica(Event::Disconnected {
            conn: self.link.conn,
        }));
    }
}
