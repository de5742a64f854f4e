//! Low-level requests that use ClickHouse Keeper's extensions. Send [`read_flags`] first on each
//! connection, and then pass them to
//! [`Session::submit_extended`](super::session::Session::submit_extended). No chroot is applied.

use super::call::{self, Call, ReplyReader, Request, WatchEffect};
use super::watches::WatchKind;
use bytes::Bytes;
pub use oxkeeper_proto::client::keeper::{ChildFilter, FLAGS_PATH, Flags};
use oxkeeper_proto::client::keeper::{Extension, Read, Write, write_part_header, write_parts_end};
use oxkeeper_proto::jute::{DecodeError, Reader, Writer, read_stat};
use oxkeeper_types::{Acl, CreateMode, OpCode, Stat, Zxid};

/// An encoded request that only some connections support.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Extended {
    /// The request type on the wire.
    pub(super) op: i32,
    pub(super) needs: Flags,
    /// Its `op` is the closest standard type, for error messages.
    pub(crate) request: Request,
}

/// A child with its content.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Child {
    /// The last component of its path.
    pub name: String,
    /// Null data is returned as empty.
    pub data: Vec<u8>,
    /// Its stat.
    pub stat: Stat,
}

/// The session records the result. It is `NoNode` on a server without the extensions.
pub fn read_flags() -> Call<(Vec<u8>, Stat)> {
    call::get(FLAGS_PATH, false)
}

/// The flags in the body of a response to [`read_flags`]. A stored node of that name announces
/// nothing.
pub(super) fn announced(body: &[u8]) -> Flags {
    match call::data(&mut Reader::unbounded(body)) {
        Ok((data, stat)) if stat.czxid == Zxid::ZERO => Flags::from_data(&data),
        _ => Flags::NONE,
    }
}

fn extended<T>(op: i32, needs: Flags, call: Call<T>) -> (Extended, ReplyReader<T>) {
    let reader = call.reader();
    (
        Extended {
            op,
            needs,
            request: call.request,
        },
        reader,
    )
}

fn list<T>(
    op: Extension,
    read: &Read,
    decode: fn(&mut Reader) -> Result<T, DecodeError>,
) -> (Extended, ReplyReader<T>) {
    let mut call = Call::new(OpCode::GetChildren2, &read.path, |w| read.write(w), decode);
    if read.watch {
        call.request.watch = WatchEffect::Add(WatchKind::Child);
    }
    extended(op.number(), op.flag(), call)
}

/// `filteredList` (500): names and the parent's stat.
pub fn filtered_list(
    path: &str,
    filter: ChildFilter,
    watch: bool,
) -> (Extended, ReplyReader<(Vec<String>, Stat)>) {
    let op = Extension::FilteredList;
    list(
        op,
        &Read {
            watch,
            filter,
            ..Read::new(op.number(), path)
        },
        |r| Ok((call::texts(r)?, read_stat(r)?)),
    )
}

/// `listWithData` (506): children and the parent's stat.
pub fn list_with_data(
    path: &str,
    filter: ChildFilter,
    watch: bool,
) -> (Extended, ReplyReader<(Vec<Child>, Stat)>) {
    let op = Extension::ListWithData;
    list(
        op,
        &Read {
            watch,
            filter,
            with_stats: true,
            with_data: true,
            ..Read::new(op.number(), path)
        },
        children,
    )
}

fn children(r: &mut Reader) -> Result<(Vec<Child>, Stat), DecodeError> {
    let names = call::texts(r)?;
    let parent = read_stat(r)?;

    let count = |r: &mut Reader| match (r.position(), r.int()?) {
        (_, count) if usize::try_from(count) == Ok(names.len()) => Ok(names.len()),
        (at, count) => Err(DecodeError::Unknown {
            at,
            what: "number of children",
            value: count.into(),
        }),
    };
    let stats = count(r).and_then(|n| r.items(n, read_stat))?;
    let data =
        count(r).and_then(|n| r.items(n, |r| Ok(r.buffer()?.unwrap_or_default().to_vec())))?;

    let children = names
        .into_iter()
        .zip(data)
        .zip(stats)
        .map(|((name, data), stat)| Child { name, data, stat });
    Ok((children.collect(), parent))
}

/// `createIfNotExists` (502). The mode must be neither sequential nor one with a TTL.
pub fn create_if_not_exists(
    path: &str,
    data: &[u8],
    acl: &[Acl],
    mode: CreateMode,
) -> (Extended, ReplyReader<()>) {
    let op = Extension::CreateIfNotExists;
    let body = call::create_body(path, Some(data), acl, mode);
    extended(
        op.number(),
        op.flag(),
        Call::new(OpCode::Create, path, |w| body.write(w), |_| Ok(())),
    )
}

/// Any write on its own, with an undecoded response. For tools and tests.
pub fn raw_write(write: &Write) -> (Extended, ReplyReader<Bytes>) {
    raw(write.op(), std::slice::from_ref(write), |w| write.write(w))
}

/// A multi of any writes, with an undecoded response. For tools and tests.
pub fn raw_multi(writes: &[Write]) -> (Extended, ReplyReader<Bytes>) {
    raw(OpCode::Multi.number(), writes, |w| {
        for write in writes {
            write_part_header(write.op(), -1, w);
            write.write(w);
        }
        write_parts_end(w);
    })
}

fn raw(
    op: i32,
    writes: &[Write],
    encode: impl FnOnce(&mut Writer),
) -> (Extended, ReplyReader<Bytes>) {
    let needs = writes
        .iter()
        .filter_map(Write::extension)
        .map(Extension::flag)
        .fold(Flags::NONE, Flags::union);

    let mut body = Vec::new();
    encode(&mut Writer::new(&mut body));
    extended(
        op,
        needs,
        call::raw(OpCode::Multi, writes.first().map_or("", Write::path), body),
    )
}
