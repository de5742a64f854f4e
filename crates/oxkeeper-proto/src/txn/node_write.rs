//! Reads single facts from encoded writes, without decoding them.

use crate::jute::{DecodeError, Reader};
use oxkeeper_types::{Acl, OpCode};

/// Whether a transaction of this type writes to nodes, unlike the start or end of a session and a
/// refusal.
#[inline]
pub fn is_node_write(op: OpCode) -> bool {
    !matches!(
        op,
        OpCode::CreateSession | OpCode::CloseSession | OpCode::Error
    )
}

/// The number of parts of an encoded multi, or 0 for another transaction.
#[inline]
pub fn multi_parts(bytes: &[u8]) -> usize {
    /// A part has at least a type and a length.
    const PART_BYTES_MIN: usize = 8;

    let mut r = Reader::unbounded(bytes.get(super::TYPE_BYTES.start..).unwrap_or_default());
    match (r.int(), r.int()) {
        (Ok(op), Ok(count @ 0..)) if op == OpCode::Multi.number() => {
            (count as usize).min(bytes.len() / PART_BYTES_MIN)
        }
        _ => 0,
    }
}

/// The memory that decoding allocates for a transaction's paths and ACLs. Its values are shared
/// with `bytes`. A malformed record counts for nothing, since it cannot be decoded.
#[inline]
pub fn copied_bytes(bytes: &[u8]) -> usize {
    let mut r = Reader::unbounded(bytes.get(super::TYPE_BYTES.start..).unwrap_or_default());
    let copied = r.int().and_then(|op| {
        if op == OpCode::Multi.number() {
            copied_from_parts(&mut r)
        } else {
            copied_from_record(op, &mut r)
        }
    });
    copied.unwrap_or(0)
}

type Copied = Result<usize, DecodeError>;

// Every write pays for `copied_bytes`, so the functions with loops are kept out of line.
#[inline(never)]
fn copied_from_parts(r: &mut Reader) -> Copied {
    sum_over_items(r, |r| {
        let op = r.int()?;
        copied_from_record(op, &mut Reader::unbounded(r.buffer()?.unwrap_or_default()))
    })
}

#[inline(always)]
fn copied_from_record(op: i32, r: &mut Reader) -> Copied {
    use OpCode::*;

    match OpCode::from_number(op) {
        Some(Create | Create2 | CreateContainer | CreateTtl) => {
            let path = copied_text(r)?;
            let _value = r.buffer()?;
            Ok(path + copied_acl(r)?)
        }
        Some(SetAcl) => Ok(copied_text(r)? + copied_acl(r)?),
        Some(SetData | Reconfig | Delete | DeleteContainer | Check) => copied_text(r),
        Some(CloseSession) => copied_paths(r),
        _ => Ok(0),
    }
}

#[inline(never)]
pub(crate) fn copied_acl(r: &mut Reader) -> Copied {
    sum_over_items(r, |r| {
        let _perms = r.int()?;
        Ok(size_of::<Acl>() + copied_text(r)? + copied_text(r)?)
    })
}

#[inline(never)]
fn copied_paths(r: &mut Reader) -> Copied {
    sum_over_items(r, |r| Ok(size_of::<String>() + copied_text(r)?))
}

#[inline]
fn copied_text(r: &mut Reader) -> Copied {
    /// Allocators round small blocks up to a multiple of this.
    const ALIGNMENT_BYTES: usize = 16;

    let text = r.buffer()?.unwrap_or_default();
    Ok(text.len().next_multiple_of(ALIGNMENT_BYTES))
}

fn sum_over_items(r: &mut Reader, item: impl Fn(&mut Reader) -> Copied) -> Copied {
    (0..r.count()?.unwrap_or(0)).map(|_| item(r)).sum()
}

/// The time of an encoded transaction, if it [`is_node_write`].
#[inline]
pub fn write_time(bytes: &[u8]) -> Option<i64> {
    const TIME_OFFSET: usize = 20;

    let mut r = Reader::unbounded(bytes.get(TIME_OFFSET..)?);
    let time = r.long().ok()?;
    let op = OpCode::from_number(r.int().ok()?)?;

    is_node_write(op).then_some(time)
}
