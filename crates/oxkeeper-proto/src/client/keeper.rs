//! ClickHouse Keeper's extensions: the feature flags, the requests, and the envelope that takes a
//! write to the leader.

use super::multi::{MultiHeader, read_one};
use super::{CheckVersionRequest, CreateRequest, MultiOp, PathWatchRequest};
use crate::jute::{DecodeError, Reader, Writer, read_stat};
use oxkeeper_types::{OpCode, Stat};
use std::borrow::Cow;

/// A client that reads this node's data learns the [`Flags`], and may use them on that connection.
pub const FLAGS_PATH: &str = "/keeper/feature_flags";

/// A request type that ZooKeeper does not have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(i32)]
#[non_exhaustive]
pub enum Extension {
    FilteredList = 500,
    CheckNotExists = 501,
    CreateIfNotExists = 502,
    CheckStat = 504,
    ListWithData = 506,
}

impl Extension {
    pub const fn number(self) -> i32 {
        self as i32
    }

    pub const fn from_number(number: i32) -> Option<Extension> {
        Some(match number {
            500 => Extension::FilteredList,
            501 => Extension::CheckNotExists,
            502 => Extension::CreateIfNotExists,
            504 => Extension::CheckStat,
            506 => Extension::ListWithData,
            _ => return None,
        })
    }

    pub const fn is_write(self) -> bool {
        !matches!(self, Extension::FilteredList | Extension::ListWithData)
    }

    /// The flag that announces it.
    pub const fn flag(self) -> Flags {
        let bit = match self {
            Extension::FilteredList => 0,
            Extension::CheckNotExists => 2,
            Extension::CreateIfNotExists => 3,
            Extension::CheckStat => 6,
            Extension::ListWithData => 10,
        };
        Flags(0x8000 >> bit)
    }
}

/// The first 16 feature flags. Flag 0 is the top bit of the first byte.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Flags(u16);

impl Flags {
    pub const NONE: Flags = Flags(0);

    /// Filtered list, multi-read and list-with-data.
    pub const READS: Flags = Flags(0xc020);

    /// Check-not-exists, create-if-not-exists and check-stat.
    pub const WRITES: Flags = Flags(0x3200);
    pub const ALL: Flags = Flags::READS.union(Flags::WRITES);

    /// Flags beyond the end of `data` are off.
    pub fn from_data(data: &[u8]) -> Flags {
        Flags(u16::from_be_bytes(
            [0, 1].map(|at| data.get(at).copied().unwrap_or(0)),
        ))
    }

    pub const fn data(self) -> [u8; 2] {
        self.0.to_be_bytes()
    }

    pub const fn union(self, other: Flags) -> Flags {
        Flags(self.0 | other.0)
    }

    pub const fn contains(self, other: Flags) -> bool {
        self.0 & other.0 == other.0
    }
}

/// The children that a list returns. Container and TTL nodes count as persistent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChildFilter {
    /// Every child.
    All = 0,
    /// Children that no session owns.
    Persistent = 1,
    /// Children that a session owns.
    Ephemeral = 2,
}

impl ChildFilter {
    /// Whether a child with this stat is listed.
    pub fn admits(self, stat: &Stat) -> bool {
        self == ChildFilter::All || (self == ChildFilter::Ephemeral) == (stat.ephemeral_owner != 0)
    }
}

/// A read, alone or in a multiRead: exists, getData or one of the four lists. Fields that `op`
/// lacks have no effect.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Read<'a> {
    pub op: i32,
    pub path: Cow<'a, str>,
    pub watch: bool,
    pub filter: ChildFilter,
    pub with_stats: bool,
    pub with_data: bool,
}

impl<'a> Read<'a> {
    /// A read without a watch, a filter or the children's contents.
    pub fn new(op: i32, path: impl Into<Cow<'a, str>>) -> Read<'a> {
        Read {
            op,
            path: path.into(),
            watch: false,
            filter: ChildFilter::All,
            with_stats: false,
            with_data: false,
        }
    }

    /// Decodes the body of a request of type `op`.
    #[expect(
        clippy::self_named_constructors,
        reason = "every record has read and write"
    )]
    pub fn read(op: i32, r: &mut Reader<'a>) -> Result<Read<'a>, DecodeError> {
        use OpCode::{Exists, GetChildren, GetChildren2, GetData};
        let list = Extension::from_number(op).filter(|extension| !extension.is_write());
        let is_standard_read = || {
            matches!(
                OpCode::from_number(op),
                Some(Exists | GetData | GetChildren | GetChildren2)
            )
        };
        if list.is_none() && !is_standard_read() {
            return Err(DecodeError::Unknown {
                at: r.position(),
                what: "operation in multiRead",
                value: op.into(),
            });
        }

        let PathWatchRequest { path, watch } = PathWatchRequest::read(r)?;
        let mut read = Read {
            watch,
            ..Read::new(op, path)
        };

        if list.is_some() {
            let at = r.position();
            read.filter = match r.take(1)?[0] {
                0 => ChildFilter::All,
                1 => ChildFilter::Persistent,
                2 => ChildFilter::Ephemeral,
                other => {
                    return Err(DecodeError::Unknown {
                        at,
                        what: "list filter",
                        value: other.into(),
                    });
                }
            };
        }
        if list == Some(Extension::ListWithData) {
            read.with_stats = r.boolean()?;
            read.with_data = r.boolean()?;
        }

        Ok(read)
    }

    /// Decodes the next part of a multiRead. `None` at its end.
    pub fn read_part(r: &mut Reader<'a>) -> Result<Option<Read<'a>>, DecodeError> {
        let header = MultiHeader::read(r)?;
        if header.done {
            Ok(None)
        } else {
            Read::read(header.op, r).map(Some)
        }
    }

    pub fn write(&self, w: &mut Writer) {
        w.string(&self.path);
        w.boolean(self.watch);
        if Extension::from_number(self.op).is_some() {
            w.out.push(self.filter as u8);
        }
        if self.op == Extension::ListWithData.number() {
            w.boolean(self.with_stats);
            w.boolean(self.with_data);
        }
    }
}

/// A write, alone or in a multi.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Write<'a> {
    /// Never a read.
    Standard(MultiOp<'a>),
    CheckNotExists(CheckVersionRequest<'a>),
    CreateIfNotExists(CreateRequest<'a>),
    /// Fields of the stat that are -1 match any value.
    CheckStat(CheckVersionRequest<'a>, Stat),
}

impl<'a> Write<'a> {
    fn read(op: i32, at: usize, r: &mut Reader<'a>) -> Result<Write<'a>, DecodeError> {
        Ok(match Extension::from_number(op) {
            Some(Extension::CheckNotExists) => Write::CheckNotExists(CheckVersionRequest::read(r)?),
            Some(Extension::CreateIfNotExists) => Write::CreateIfNotExists(CreateRequest::read(r)?),
            Some(Extension::CheckStat) => {
                Write::CheckStat(CheckVersionRequest::read(r)?, read_stat(r)?)
            }
            _ => match read_one(r, op, at)? {
                read if read.is_read() => return Err(DecodeError::MixedMulti { at }),
                write => Write::Standard(write),
            },
        })
    }

    pub fn extension(&self) -> Option<Extension> {
        match self {
            Write::Standard(_) => None,
            Write::CheckNotExists(_) => Some(Extension::CheckNotExists),
            Write::CreateIfNotExists(_) => Some(Extension::CreateIfNotExists),
            Write::CheckStat(..) => Some(Extension::CheckStat),
        }
    }

    /// The request type.
    pub fn op(&self) -> i32 {
        match (self, self.extension()) {
            (Write::Standard(op), _) => op.op().number(),
            (_, extension) => extension.expect("all other writes are extensions").number(),
        }
    }

    pub fn path(&self) -> &str {
        match self {
            Write::Standard(op) => op.path(),
            Write::CheckNotExists(check) | Write::CheckStat(check, _) => &check.path,
            Write::CreateIfNotExists(create) => &create.path,
        }
    }

    pub fn write(&self, w: &mut Writer) {
        match self {
            Write::Standard(op) => op.write(w),
            Write::CheckNotExists(check) => check.write(w),
            Write::CreateIfNotExists(create) => create.write(w),
            Write::CheckStat(check, stat) => {
                check.write(w);
                w.stat(stat);
            }
        }
    }
}

/// The parts of a multi, or an extension that was sent alone.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Writes<'a> {
    pub parts: Vec<Write<'a>>,
    pub is_lone: bool,
}

impl<'a> Writes<'a> {
    /// Decodes a client's request of type `op`. It may use only the extensions in `allowed`.
    pub fn of_client(op: i32, body: &'a [u8], allowed: Flags) -> Result<Writes<'a>, DecodeError> {
        let mut parts = Vec::new();
        Writes::visit_of_client(op, body, allowed, |part| parts.push(part))?;

        let is_lone = op != OpCode::Multi.number();
        Ok(Writes { parts, is_lone })
    }

    /// Like [`Writes::of_client`], but one part at a time, because small parts take several times
    /// their size when they are decoded. Not API.
    #[doc(hidden)]
    pub fn visit_of_client(
        op: i32,
        body: &'a [u8],
        allowed: Flags,
        mut on_part: impl FnMut(Write<'a>),
    ) -> Result<(), DecodeError> {
        let r = &mut Reader::unbounded(body);
        let read = |op: i32, at: usize, r: &mut Reader<'a>| match Extension::from_number(op) {
            Some(extension) if !allowed.contains(extension.flag()) => Err(DecodeError::Unknown {
                at,
                what: "operation in multi",
                value: op.into(),
            }),
            _ => Write::read(op, at, r),
        };

        if op != OpCode::Multi.number() {
            return read(op, 0, r).map(on_part);
        }

        loop {
            let at = r.position();
            let header = MultiHeader::read(r)?;
            if header.done {
                return Ok(());
            }
            on_part(read(header.op, at, r)?);
        }
    }

    /// Decodes the body of a multi inside a server, where it may be an envelope.
    pub fn of_multi(body: &'a [u8]) -> Result<Writes<'a>, DecodeError> {
        let (op, body, allowed) = as_client_request(body);
        Writes::of_client(op, body, allowed)
    }

    /// Like [`Writes::of_multi`], but `None` if it has more parts. Not API.
    #[doc(hidden)]
    pub fn of_multi_within(
        body: &'a [u8],
        parts_max: usize,
    ) -> Result<Option<Writes<'a>>, DecodeError> {
        let (op, body, allowed) = as_client_request(body);
        let mut parts = Some(Vec::new());
        Writes::visit_of_client(op, body, allowed, |part| match &mut parts {
            Some(parts) if parts.len() < parts_max => parts.push(part),
            _ => parts = None,
        })?;

        let is_lone = op != OpCode::Multi.number();
        Ok(parts.map(|parts| Writes { parts, is_lone }))
    }

    /// Like [`Writes::of_multi`], but one part at a time. Not API.
    #[doc(hidden)]
    pub fn visit_multi(body: &'a [u8], on_part: impl FnMut(Write<'a>)) -> Result<(), DecodeError> {
        let (op, body, allowed) = as_client_request(body);
        Writes::visit_of_client(op, body, allowed, on_part)
    }
}

/// The type, body and extensions with which a multi inside a server came from its client.
fn as_client_request(multi: &[u8]) -> (i32, &[u8], Flags) {
    match open_envelope(multi) {
        Some((op, body)) => (op, body, Flags::WRITES),
        None => (OpCode::Multi.number(), multi, Flags::NONE),
    }
}

/// Begins a part of a multi or multiRead. `error` is -1 in a request, and the part's error code in
/// a response.
pub fn write_part_header(op: i32, error: i32, w: &mut Writer) {
    MultiHeader::write(op, false, error, w);
}

/// Ends a request's or a response's list of parts.
pub fn write_parts_end(w: &mut Writer) {
    MultiHeader::write(-1, true, -1, w);
}

/// The start of a multi header with a private type, so that every other decoder rejects an
/// envelope.
const MARKER: &[u8] = b"OX\x00\x20\x00";

/// Replaces a multi that looks like an envelope but comes from a client. It is just as undecodable
/// to ZooKeeper.
pub const NOT_AN_ENVELOPE: &[u8] = b"OX\x00\x21\x00\xff\xff\xff\xff";

/// Wraps a request that uses a write extension. It then travels between servers as the body of a
/// multi.
pub fn envelope(op: i32, body: &[u8]) -> Vec<u8> {
    [MARKER, &op.to_be_bytes(), body].concat()
}

/// The type and body of the request in an envelope, or `None` for any other multi.
#[inline]
pub fn open_envelope(multi: &[u8]) -> Option<(i32, &[u8])> {
    let (op, body) = multi.strip_prefix(MARKER)?.split_first_chunk()?;
    Some((i32::from_be_bytes(*op), body))
}

/// Whether a request inside a server is an envelope.
#[inline]
pub fn is_envelope(op: OpCode, body: &[u8]) -> bool {
    op == OpCode::Multi && open_envelope(body).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::{DeleteRequest, MultiResult, read_multi, read_multi_results};

    fn encoded(write: impl FnOnce(&mut Writer)) -> Vec<u8> {
        let mut out = Vec::new();
        write(&mut Writer::new(&mut out));
        out
    }

    #[test]
    fn flags_have_keepers_bit_order() {
        assert_eq!(
            (Flags::ALL.data(), Flags::READS.data()),
            ([0xf2, 0x20], [0xc0, 0x20])
        );
        for extension in (500..510).filter_map(Extension::from_number) {
            assert_eq!(
                Flags::WRITES.contains(extension.flag()),
                extension.is_write(),
                "{extension:?}"
            );
            assert_eq!(
                Flags::READS.contains(extension.flag()),
                !extension.is_write(),
                "{extension:?}"
            );
        }
        assert_eq!(Flags::from_data(&[0x80]), Extension::FilteredList.flag());
        assert_eq!(Flags::from_data(&[0xf2, 0x20, 0xff]), Flags::ALL);
    }

    #[test]
    fn extensions_decode_only_inside_an_envelope() {
        let check = CheckVersionRequest {
            path: "/a".into(),
            version: 3,
        };
        let parts = vec![
            Write::Standard(MultiOp::Delete(DeleteRequest {
                path: "/b".into(),
                version: -1,
            })),
            Write::CheckNotExists(check.clone()),
            Write::CreateIfNotExists(CreateRequest {
                path: "/c".into(),
                data: Some(b"x"),
                acl: None,
                flags: 1,
            }),
            Write::CheckStat(
                check,
                Stat {
                    cversion: 7,
                    ..Stat::default()
                },
            ),
        ];

        let body = encoded(|w| {
            for part in &parts {
                write_part_header(part.op(), -1, w);
                part.write(w);
            }
            write_parts_end(w);
        });
        let wrapped = envelope(OpCode::Multi.number(), &body);

        assert_eq!(
            Writes::of_multi(&wrapped),
            Ok(Writes {
                parts,
                is_lone: false
            })
        );
        for (parts_max, expected) in [(3, None), (4, Writes::of_multi(&wrapped).ok())] {
            assert_eq!(Writes::of_multi_within(&wrapped, parts_max), Ok(expected));
        }
        assert!(Writes::of_multi(&body).is_err() && Writes::of_multi(NOT_AN_ENVELOPE).is_err());
        assert!(read_multi(&mut Reader::unbounded(&wrapped)).is_err());
        assert!(
            Writes::of_multi(&envelope(OpCode::Multi.number(), &wrapped)).is_err(),
            "envelopes do not nest"
        );
        (0..wrapped.len())
            .for_each(|end| assert!(Writes::of_multi(&wrapped[..end]).is_err(), "{end}"));
    }

    #[test]
    fn a_failed_read_decodes_in_keepers_form() {
        let results = encoded(|w| {
            write_part_header(OpCode::GetData.number(), -101, w);
            write_parts_end(w);
        });
        assert_eq!(
            read_multi_results(&mut Reader::unbounded(&results)),
            Ok(vec![MultiResult::Error(-101)])
        );
    }
}
