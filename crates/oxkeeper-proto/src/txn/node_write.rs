//! Reads single facts from encoded writes, without decoding them.

use crate::jute::Reader;
use oxkeeper_types::OpCode;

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

/// The time of an encoded transaction, if it [`is_node_write`].
#[inline]
pub fn write_time(bytes: &[u8]) -> Option<i64> {
    const TIME_OFFSET: usize = 20;

    let mut r = Reader::unbounded(bytes.get(TIME_OFFSET..)?);
    let time = r.long().ok()?;
    let op = OpCode::from_number(r.int().ok()?)?;

    is_node_write(op).then_some(time)
}
