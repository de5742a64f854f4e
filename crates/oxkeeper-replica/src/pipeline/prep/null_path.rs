//! Requests with a null path. ZooKeeper decodes them and fails when it first uses the path, so the
//! error code and the preceding checks depend on the operation. In a multi, a null path fails the
//! whole request as undecodable.

use super::create::create_mode;
use super::{Context, malformed};
use oxkeeper_proto::jute::{DecodeError, Reader, read_acl_list};
use oxkeeper_types::{ErrorCode, OpCode};

/// The error for a request with a null path. `None` if the path is not null or the operation has no
/// path.
#[inline(always)]
pub(super) fn refusal(cx: &Context<'_>) -> Option<ErrorCode> {
    let mut r = Reader::unbounded(cx.request.body);
    let has_path = !matches!(
        cx.request.op,
        OpCode::Multi
            | OpCode::Reconfig
            | OpCode::CreateSession
            | OpCode::CloseSession
            | OpCode::DeleteContainer
    );
    // The path comes first, and a length of -1 encodes null.
    if !has_path || r.int() != Ok(-1) {
        return None;
    }

    let checked = read_rest(cx.request.op, &mut r)
        .map_err(malformed)
        .and_then(|create| check_in_order(cx, create));
    Some(checked.unwrap_or_else(|code| code))
}

/// Flags and ttl of a create.
type CreateNumbers = Option<(i32, Option<i64>)>;

/// Decodes the fields after the path, because a malformed body takes precedence over all other
/// errors.
fn read_rest(op: OpCode, r: &mut Reader<'_>) -> Result<CreateNumbers, DecodeError> {
    match op {
        OpCode::Delete => r.int().map(|_| None),
        OpCode::SetData => {
            r.buffer()?;
            r.int().map(|_| None)
        }
        OpCode::SetAcl => {
            read_acl_list(r)?;
            r.int().map(|_| None)
        }
        _ => {
            r.buffer()?;
            read_acl_list(r)?;
            let flags = r.int()?;
            let ttl_ms = if op == OpCode::CreateTtl {
                Some(r.long()?)
            } else {
                None
            };
            Ok(Some((flags, ttl_ms)))
        }
    }
}

/// Runs the checks that precede the path check, then returns the error for the null path.
fn check_in_order(cx: &Context<'_>, create: CreateNumbers) -> Result<ErrorCode, ErrorCode> {
    if let Some((flags, ttl_ms)) = create {
        create_mode(cx, flags, ttl_ms)?;
    }
    cx.request.session_check?;

    match cx.request.op {
        OpCode::SetData | OpCode::SetAcl => Ok(ErrorCode::BadArguments),
        _ => Ok(ErrorCode::MarshallingError),
    }
}
