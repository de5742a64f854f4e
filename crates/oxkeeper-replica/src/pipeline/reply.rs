//! Responses to writes and syncs.

use super::flight::ClientSync;
use super::keeper;
use super::prep::Failure;
use crate::interface::input::Submitted;
use crate::interface::output::{CloseReason, Outputs};
use oxkeeper_proto::client::keeper::Writes;
use oxkeeper_proto::client::{MultiResult, ReplyHeader, SyncRequest, write_multi_results};
use oxkeeper_proto::jute::{Reader, Writer};
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_tree::Applied;
use oxkeeper_types::{ConnId, ErrorCode, OpCode, Stat, Xid, Zxid};

/// Responds to a write, or closes the connection and returns false if its session has moved.
/// `extended` is the request, if it uses Keeper's extensions.
pub(crate) fn send_reply(
    conn: ConnId,
    xid: Xid,
    extended: Option<Writes>,
    txn: &TxnEntry,
    applied: &Applied,
    refused: Option<ErrorCode>,
    out: &mut Outputs,
) -> bool {
    let moved = refused == Some(ErrorCode::SessionMoved)
        || applied
            .multi
            .iter()
            .any(|part| part.error == ErrorCode::SessionMoved);
    if moved {
        // A response would suggest to the client that its old connection is still valid
        // (ZOOKEEPER-710).
        out.close(conn, CloseReason::SessionMoved);
        return false;
    }

    out.send(conn, true, |b| match &extended {
        Some(request) if applied.op == OpCode::Multi => {
            keeper::write_reply(xid, request, applied, b)
        }
        _ => write_reply(xid, txn, applied, refused, b),
    });
    true
}

/// The response echoes the request's path without validating it.
pub(crate) fn send_sync_reply(
    ClientSync { request, refused }: &ClientSync,
    last_processed: Zxid,
    out: &mut Outputs,
) {
    let decoded = SyncRequest::read(&mut Reader::unbounded(&request.body))
        .map_err(|_| ErrorCode::MarshallingError);
    match refused.map_or(decoded, Err) {
        Err(code) => send_status(request, last_processed, code, out),
        Ok(sync) => out.send(request.conn, true, |b| {
            let mut w = Writer::new(b);
            ReplyHeader {
                xid: request.xid,
                zxid: last_processed,
                error: 0,
            }
            .write(&mut w);
            w.optional_string(sync.path.as_deref());
        }),
    }
}

/// Sends a response without a body.
pub(crate) fn send_status(request: &Submitted, zxid: Zxid, code: ErrorCode, out: &mut Outputs) {
    let header = ReplyHeader {
        xid: request.xid,
        zxid,
        error: code.number(),
    };
    out.send(request.conn, true, |b| header.write(&mut Writer::new(b)));
}

/// Responds to a write that has failed without a transaction.
pub(crate) fn send_failure(request: &Submitted, zxid: Zxid, failure: Failure, out: &mut Outputs) {
    let (code, index, count) = match failure {
        Failure::Request(code) => return send_status(request, zxid, code, out),
        Failure::Part { code, index, count } => (code, index, count),
    };

    // As in any failed multi, the parts before the failure report 0.
    let mut results = vec![MultiResult::Error(0); index];
    results.push(MultiResult::Error(code.number()));
    results.resize(
        count,
        MultiResult::Error(ErrorCode::RuntimeInconsistency.number()),
    );

    out.send(request.conn, true, |b| {
        let mut w = Writer::new(b);
        ReplyHeader {
            xid: request.xid,
            zxid,
            error: 0,
        }
        .write(&mut w);
        write_multi_results(&results, &mut w);
    });
}

/// Encodes the response to a request whose transaction was applied. `refused` is prep's error. A
/// multi carries it in its results instead, and its header reports success.
pub fn write_reply(
    xid: Xid,
    txn: &TxnEntry,
    applied: &Applied,
    refused: Option<ErrorCode>,
    out: &mut Vec<u8>,
) {
    let mut w = Writer::new(out);
    // A failed multi succeeds as a request: its results show which part failed. One that could not
    // be decoded became an error transaction.
    let error = if applied.op == OpCode::Multi {
        ErrorCode::Ok
    } else {
        refused.unwrap_or(applied.error)
    };
    ReplyHeader {
        xid,
        zxid: txn.header.zxid,
        error: error.number(),
    }
    .write(&mut w);
    if error != ErrorCode::Ok {
        return;
    }

    match applied.op {
        OpCode::Create => w.string(path(applied)),
        OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => {
            w.string(path(applied));
            w.stat(&stat(applied));
        }
        OpCode::SetData | OpCode::SetAcl => w.stat(&stat(applied)),
        OpCode::Reconfig => {
            let Txn::SetData { data, .. } = &txn.txn else {
                unreachable!("a reconfig is {:?}", txn.txn)
            };
            w.buffer(data.as_deref());
            w.stat(&stat(applied));
        }
        OpCode::Delete | OpCode::DeleteContainer | OpCode::CloseSession => {}
        OpCode::Multi => write_multi_results(
            &applied.multi.iter().map(multi_result).collect::<Vec<_>>(),
            &mut w,
        ),
        op => unreachable!("{op:?} has no reply of its own"),
    }
}

fn path(applied: &Applied) -> &str {
    applied.path.as_deref().unwrap_or_else(|| {
        panic!(
            "{:?} applied at {} without a path",
            applied.op, applied.zxid
        )
    })
}

fn stat(applied: &Applied) -> Stat {
    applied.stat.unwrap_or_else(|| {
        panic!(
            "{:?} applied at {} without a stat",
            applied.op, applied.zxid
        )
    })
}

pub(crate) fn multi_result(part: &Applied) -> MultiResult {
    match part.op {
        // Within the span of a leader's fuzzy snapshot, a learner's tree may already contain the
        // transaction.
        _ if part.is_refused() => MultiResult::Error(part.error.number()),
        OpCode::Create => MultiResult::Create {
            path: path(part).to_owned(),
        },
        OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => MultiResult::Create2 {
            path: path(part).to_owned(),
            stat: stat(part),
        },
        OpCode::Delete | OpCode::DeleteContainer => MultiResult::Delete,
        OpCode::SetData => MultiResult::SetData { stat: stat(part) },
        OpCode::Check => MultiResult::Check,
        OpCode::Error => MultiResult::Error(part.error.number()),
        op => unreachable!("{op:?} inside a multi at {}", part.zxid),
    }
}
