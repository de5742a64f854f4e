//! Low-level requests: one function per protocol operation. Each builds a [`Call`] without sending
//! it. No chroot is applied.

use super::watches::WatchKind;
use crate::ClientError;
use bytes::Bytes;
use oxkeeper_proto::client::*;
use oxkeeper_proto::jute::{DecodeError, Reader, Writer, read_acl_list, read_stat};
use oxkeeper_types::{Acl, CreateMode, ErrorCode, Id, OpCode, Stat, Xid, Zxid};

/// An encoded request, as queued by the session.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    pub op: OpCode,
    /// Used for error messages and watch registration.
    pub path: String,
    pub body: Vec<u8>,
    /// A reserved xid, or `None` for the next free one.
    pub xid: Option<Xid>,
    pub watch: WatchEffect,
}

/// How a successful response changes the client's set of watches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatchEffect {
    None,
    Add(WatchKind),
    /// For `exists`: a data watch if the node exists, otherwise an exist watch.
    AddForExists,
    /// removeWatches with this watcher type.
    Remove(i32),
}

/// A response: the header fields and, if the error code is 0, the body.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reply {
    pub zxid: Zxid,
    pub error: i32,
    pub body: Bytes,
}

/// Room for the other fields of most requests, so that the body is reallocated at most once.
const FIELDS_BYTES: usize = 40;

type Decode<T> = fn(&mut Reader) -> Result<T, DecodeError>;

/// A request together with the decoder for its response.
pub struct Call<T> {
    pub request: Request,
    decode: Decode<T>,
    /// An error code that is a valid result, with the value to return for it.
    absent: Option<(ErrorCode, fn() -> T)>,
}

impl<T> Call<T> {
    pub(super) fn new(
        op: OpCode,
        path: &str,
        body: impl FnOnce(&mut Writer),
        decode: Decode<T>,
    ) -> Call<T> {
        let mut out = Vec::with_capacity(path.len() + FIELDS_BYTES);
        body(&mut Writer::new(&mut out));

        let request = Request {
            op,
            path: path.to_string(),
            body: out,
            xid: None,
            watch: WatchEffect::None,
        };
        Call {
            request,
            decode,
            absent: None,
        }
    }

    fn watching(mut self, watch: bool, effect: WatchEffect) -> Call<T> {
        if watch {
            self.request.watch = effect;
        }
        self
    }

    /// The same request with another decoder.
    pub(crate) fn decoded<U>(self, decode: Decode<U>) -> Call<U> {
        Call {
            request: self.request,
            decode,
            absent: None,
        }
    }

    /// Returns the decoder for the response.
    pub fn reader(&self) -> ReplyReader<T> {
        ReplyReader {
            decode: self.decode,
            absent: self.absent,
            op: self.request.op,
            path: self.request.path.clone(),
        }
    }
}

/// Decodes the response to a [`Call`].
pub struct ReplyReader<T> {
    decode: Decode<T>,
    absent: Option<(ErrorCode, fn() -> T)>,
    pub op: OpCode,
    pub path: String,
}

impl<T> ReplyReader<T> {
    /// Decodes `reply`. `host` is used in error messages.
    pub fn read(&self, reply: &Reply, host: &str) -> Result<T, ClientError> {
        if reply.error != 0 {
            if let Some((code, value)) = self.absent
                && code.number() == reply.error
            {
                return Ok(value());
            }
            return Err(ClientError::Server {
                code: reply.error,
                op: self.op,
                path: self.path.clone(),
                zxid: reply.zxid,
            });
        }

        (self.decode)(&mut Reader::unbounded(&reply.body)).map_err(|error| ClientError::Malformed {
            op: self.op,
            path: self.path.clone(),
            host: host.to_string(),
            error,
        })
    }
}

fn nothing(_: &mut Reader) -> Result<(), DecodeError> {
    Ok(())
}

fn text(r: &mut Reader) -> Result<String, DecodeError> {
    Ok(r.required_string()?.into_owned())
}

pub(super) fn texts(r: &mut Reader) -> Result<Vec<String>, DecodeError> {
    Ok(r.strings()?.into_iter().map(|s| s.into_owned()).collect())
}

fn text_and_stat(r: &mut Reader) -> Result<(String, Stat), DecodeError> {
    Ok((text(r)?, read_stat(r)?))
}

fn data_and_stat(r: &mut Reader) -> Result<(Option<Vec<u8>>, Stat), DecodeError> {
    Ok((r.buffer()?.map(<[u8]>::to_vec), read_stat(r)?))
}

pub(crate) fn data(r: &mut Reader) -> Result<(Vec<u8>, Stat), DecodeError> {
    let (data, stat) = data_and_stat(r)?;
    Ok((data.unwrap_or_default(), stat))
}

pub(super) fn create_body<'a>(
    path: &'a str,
    data: Option<&'a [u8]>,
    acl: &[Acl],
    mode: CreateMode,
) -> CreateRequest<'a> {
    CreateRequest {
        path: path.into(),
        data,
        acl: Some(acl.to_vec()),
        flags: mode.flag(),
    }
}

/// `create` (1): returns only the path.
pub fn create(path: &str, data: Option<&[u8]>, acl: &[Acl], mode: CreateMode) -> Call<String> {
    Call::new(
        OpCode::Create,
        path,
        |w| create_body(path, data, acl, mode).write(w),
        text,
    )
}

/// `create2` (15), or `createContainer` (19) for the container mode: path and stat.
pub fn create2(
    path: &str,
    data: Option<&[u8]>,
    acl: &[Acl],
    mode: CreateMode,
) -> Call<(String, Stat)> {
    Call::new(
        create_op(mode),
        path,
        |w| create_body(path, data, acl, mode).write(w),
        text_and_stat,
    )
}

/// The operation that creates a node of this mode and returns its stat. TTL modes use
/// [`create_ttl`].
pub(crate) fn create_op(mode: CreateMode) -> OpCode {
    if mode == CreateMode::Container {
        OpCode::CreateContainer
    } else {
        OpCode::Create2
    }
}

/// `createTTL` (21): `mode` must be one of the two TTL modes.
pub fn create_ttl(
    path: &str,
    data: Option<&[u8]>,
    acl: &[Acl],
    mode: CreateMode,
    ttl_ms: i64,
) -> Call<(String, Stat)> {
    let body = CreateTtlRequest {
        path: path.into(),
        data,
        acl: Some(acl.to_vec()),
        flags: mode.flag(),
        ttl_ms,
    };
    Call::new(OpCode::CreateTtl, path, |w| body.write(w), text_and_stat)
}

/// `version` -1 matches any.
pub fn delete(path: &str, version: i32) -> Call<()> {
    let body = DeleteRequest {
        path: path.into(),
        version,
    };
    Call::new(OpCode::Delete, path, |w| body.write(w), nothing)
}

/// Returns `None` if the node does not exist. A watch is set in either case.
pub fn exists(path: &str, watch: bool) -> Call<Option<Stat>> {
    let body = PathWatchRequest {
        path: path.into(),
        watch,
    };
    let mut call = Call::new(
        OpCode::Exists,
        path,
        |w| body.write(w),
        |r: &mut Reader| read_stat(r).map(Some),
    )
    .watching(watch, WatchEffect::AddForExists);
    call.absent = Some((ErrorCode::NoNode, || None));
    call
}

pub fn get_data(path: &str, watch: bool) -> Call<(Option<Vec<u8>>, Stat)> {
    let body = PathWatchRequest {
        path: path.into(),
        watch,
    };
    Call::new(OpCode::GetData, path, |w| body.write(w), data_and_stat)
        .watching(watch, WatchEffect::Add(WatchKind::Data))
}

/// Like [`get_data`], but returns null data as empty.
pub fn get(path: &str, watch: bool) -> Call<(Vec<u8>, Stat)> {
    get_data(path, watch).decoded(data)
}

pub fn set_data(path: &str, data: Option<&[u8]>, version: i32) -> Call<Stat> {
    let body = SetDataRequest {
        path: path.into(),
        data,
        version,
    };
    Call::new(OpCode::SetData, path, |w| body.write(w), read_stat)
}

pub fn get_acl(path: &str) -> Call<(Vec<Acl>, Stat)> {
    Call::new(
        OpCode::GetAcl,
        path,
        |w| w.string(path),
        |r| Ok((read_acl_list(r)?.unwrap_or_default(), read_stat(r)?)),
    )
}

pub fn set_acl(path: &str, acl: &[Acl], version: i32) -> Call<Stat> {
    let body = SetAclRequest {
        path: path.into(),
        acl: Some(acl.to_vec()),
        version,
    };
    Call::new(OpCode::SetAcl, path, |w| body.write(w), read_stat)
}

/// `getChildren` (8): returns only the names.
pub fn get_children(path: &str, watch: bool) -> Call<Vec<String>> {
    let body = PathWatchRequest {
        path: path.into(),
        watch,
    };
    Call::new(OpCode::GetChildren, path, |w| body.write(w), texts)
        .watching(watch, WatchEffect::Add(WatchKind::Child))
}

/// `getChildren2` (12): names and the node's stat.
pub fn get_children2(path: &str, watch: bool) -> Call<(Vec<String>, Stat)> {
    let body = PathWatchRequest {
        path: path.into(),
        watch,
    };
    Call::new(
        OpCode::GetChildren2,
        path,
        |w| body.write(w),
        |r| Ok((texts(r)?, read_stat(r)?)),
    )
    .watching(watch, WatchEffect::Add(WatchKind::Child))
}

pub fn sync(path: &str) -> Call<String> {
    Call::new(OpCode::Sync, path, |w| w.string(path), text)
}

/// An atomic transaction. A rejected one also decodes as `Ok`, so check [`multi_failure`].
pub fn multi(ops: &[MultiOp]) -> Call<Vec<MultiResult>> {
    let path = ops.first().map_or("", |op| op.path());
    Call::new(
        OpCode::Multi,
        path,
        |w| write_multi(ops, w),
        |r: &mut Reader| read_multi_results(r),
    )
}

/// A batch of `getData` and `getChildren` operations that succeed or fail independently.
pub fn multi_read(ops: &[MultiOp]) -> Call<Vec<MultiResult>> {
    let path = ops.first().map_or("", |op| op.path());
    Call::new(
        OpCode::MultiRead,
        path,
        |w| write_multi(ops, w),
        |r: &mut Reader| read_multi_results(r),
    )
}

/// The index and error code of the operation that failed a multi, or `None` if it succeeded.
pub fn multi_failure(results: &[MultiResult]) -> Option<(usize, ErrorCode)> {
    results
        .iter()
        .enumerate()
        .find_map(|(at, result)| match result {
            MultiResult::Error(code) if *code != 0 => Some((
                at,
                ErrorCode::from_number(*code).unwrap_or(ErrorCode::SystemError),
            )),
            _ => None,
        })
}

/// `watcher_type`: 1 children, 2 data, 3 any, 4 persistent, 5 persistent recursive.
pub fn check_watches(path: &str, watcher_type: i32) -> Call<()> {
    let body = WatchesRequest {
        path: Some(path.into()),
        watcher_type,
    };
    Call::new(OpCode::CheckWatches, path, |w| body.write(w), nothing)
}

pub fn remove_watches(path: &str, watcher_type: i32) -> Call<()> {
    let body = WatchesRequest {
        path: Some(path.into()),
        watcher_type,
    };
    Call::new(OpCode::RemoveWatches, path, |w| body.write(w), nothing)
        .watching(true, WatchEffect::Remove(watcher_type))
}

/// A persistent watch on the node and its list of children or, if `recursive`, on the whole
/// subtree.
pub fn add_watch(path: &str, recursive: bool) -> Call<()> {
    let body = AddWatchRequest {
        path: Some(path.into()),
        mode: recursive as i32,
    };
    let kind = if recursive {
        WatchKind::Recursive
    } else {
        WatchKind::Persistent
    };
    Call::new(OpCode::AddWatch, path, |w| body.write(w), nothing)
        .watching(true, WatchEffect::Add(kind))
}

/// A raw `setWatches2`. The client does not track these watches; it restores its own automatically.
pub fn set_watches(request: &SetWatches2Request) -> Call<()> {
    let mut call = Call::new(OpCode::SetWatches2, "", |w| request.write(w), nothing);
    call.request.xid = Some(XID_SET_WATCHES);
    call
}

/// The ephemeral nodes of this session whose path starts with `prefix`.
pub fn get_ephemerals(prefix: &str) -> Call<Vec<String>> {
    Call::new(OpCode::GetEphemerals, prefix, |w| w.string(prefix), texts)
}

/// The number of descendants of `path`.
pub fn get_all_children_number(path: &str) -> Call<i32> {
    Call::new(
        OpCode::GetAllChildrenNumber,
        path,
        |w| w.string(path),
        |r: &mut Reader| r.int(),
    )
}

/// The identities that the server has authenticated on this connection.
pub fn who_am_i() -> Call<Vec<Id>> {
    Call::new(
        OpCode::WhoAmI,
        "",
        |_| {},
        |r: &mut Reader| oxkeeper_proto::jute::read_id_list(r),
    )
}

pub fn auth(scheme: &str, auth: &[u8]) -> Call<()> {
    let body = AuthRequest {
        kind: 0,
        scheme: Some(scheme.into()),
        auth: Some(auth),
    };
    let mut call = Call::new(OpCode::Auth, scheme, |w| body.write(w), nothing);
    call.request.xid = Some(XID_AUTH);
    call
}

/// One step of a SASL exchange. Returns `None` if the server has no SASL support.
pub fn sasl(token: &[u8]) -> Call<Option<Vec<u8>>> {
    Call::new(
        OpCode::Sasl,
        "",
        |w| w.buffer(Some(token)),
        |r| Ok(r.buffer()?.map(<[u8]>::to_vec)),
    )
}

/// Changes the membership incrementally (`joining`, `leaving`) or replaces it (`new_members`).
/// Returns the new configuration.
pub fn reconfig(
    joining: Option<&str>,
    leaving: Option<&str>,
    new_members: Option<&str>,
    config_version: i64,
) -> Call<(Option<Vec<u8>>, Stat)> {
    let body = ReconfigRequest {
        joining: joining.map(Into::into),
        leaving: leaving.map(Into::into),
        new_members: new_members.map(Into::into),
        config_version,
    };
    Call::new(
        OpCode::Reconfig,
        oxkeeper_types::path::CONFIG,
        |w| body.write(w),
        data_and_stat,
    )
}

/// A ping, for measuring latency. Keep-alive pings are automatic.
pub fn ping() -> Call<()> {
    let mut call = Call::new(OpCode::Ping, "", |_| {}, nothing);
    call.request.xid = Some(XID_PING);
    call
}

/// An arbitrary request, for tools and tests. `path` is used in error messages.
pub fn raw(op: OpCode, path: &str, body: Vec<u8>) -> Call<Bytes> {
    Call::new(
        op,
        path,
        |w| w.out.extend_from_slice(&body),
        |r| Ok(Bytes::copy_from_slice(r.remaining())),
    )
}

pub(crate) fn close_session() -> Call<()> {
    Call::new(OpCode::CloseSession, "", |_| {}, nothing)
}
