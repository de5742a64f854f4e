//! Measures the ACLs of an encoded request, without decoding it.

use super::multi::MultiHeader;
use crate::jute::{DecodeError, Reader};
use crate::txn::node_write::copied_acl;
use oxkeeper_types::OpCode;

/// The memory that decoding allocates for a request's ACLs, which is several times their encoded
/// size. A malformed request counts for nothing, since it becomes no more than an error.
pub fn decoded_acl_bytes(op: OpCode, body: &[u8]) -> usize {
    let r = &mut Reader::unbounded(body);
    let bytes = match op {
        OpCode::Multi => of_parts(r),
        _ => of_operation(op, r),
    };
    bytes.unwrap_or(0)
}

fn of_parts(r: &mut Reader) -> Result<usize, DecodeError> {
    let mut bytes = 0;
    loop {
        let header = MultiHeader::read(r)?;
        match OpCode::from_number(header.op) {
            Some(op) if !header.done => bytes += of_operation(op, r)?,
            _ => return Ok(bytes),
        }
    }
}

/// Reads to the end of any write that a multi can contain.
fn of_operation(op: OpCode, r: &mut Reader) -> Result<usize, DecodeError> {
    use OpCode::*;

    let (has_value, has_acl) = match op {
        Create | Create2 | CreateContainer | CreateTtl => (true, true),
        SetAcl => (false, true),
        SetData => (true, false),
        Delete | Check => (false, false),
        _ => return Ok(0),
    };

    let _path = r.buffer()?;
    if has_value {
        r.buffer()?;
    }
    let bytes = if has_acl { copied_acl(r)? } else { 0 };
    let _flags_or_version = r.int()?;
    if op == CreateTtl {
        r.long()?;
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_types::Acl;

    const PATH: &[u8] = b"\0\0\0\x02/a";
    const VALUE: &[u8] = b"\0\0\0\x03abc";
    const INT: &[u8] = &[0; 4];
    const ENTRY: &[u8] = b"\0\0\0\x1f\0\0\0\x05world\0\0\0\x06anyone";
    const ENTRY_BYTES: usize = size_of::<Acl>() + 2 * 16;

    /// Each kind of write, and the number of its ACL entries.
    fn writes() -> [(OpCode, Vec<u8>, usize); 8] {
        let acl = &[&3_i32.to_be_bytes(), &ENTRY.repeat(3)[..]].concat();
        let create = [PATH, VALUE, acl, INT].concat();
        [
            (OpCode::SetAcl, [PATH, acl, INT].concat(), 3),
            (OpCode::Check, [PATH, INT].concat(), 0),
            (OpCode::CreateTtl, [&create, INT, INT].concat(), 3),
            (OpCode::SetData, [PATH, VALUE, INT].concat(), 0),
            (OpCode::Create, create.clone(), 3),
            (OpCode::Delete, [PATH, INT].concat(), 0),
            (OpCode::Create2, create.clone(), 3),
            (OpCode::CreateContainer, create, 3),
        ]
    }

    #[test]
    fn each_entry_counts_unless_the_request_is_truncated() {
        for (op, body, entries) in writes() {
            assert_eq!(decoded_acl_bytes(op, &body), entries * ENTRY_BYTES);
            for length in 0..body.len() {
                assert_eq!(decoded_acl_bytes(op, &body[..length]), 0, "{op:?}");
            }
        }
    }

    #[test]
    fn a_multi_counts_the_entries_of_all_its_parts() {
        let mut multi = Vec::new();
        for (op, body, _) in &writes()[1..] {
            multi.extend([&op.number().to_be_bytes()[..], b"\0", INT, body].concat());
        }
        multi.extend(b"\xff\xff\xff\xff\x01\xff\xff\xff\xff");

        assert_eq!(decoded_acl_bytes(OpCode::Multi, &multi), 12 * ENTRY_BYTES);
    }
}
