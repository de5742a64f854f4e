//! Keeper's check-not-exists, create-if-not-exists and check-stat: their transaction records and
//! their responses.

use crate::pipeline::prep::{Context, Prep};
use crate::pipeline::reply::multi_result;
use oxkeeper_proto::client::keeper::{Write, Writes, write_part_header, write_parts_end};
use oxkeeper_proto::client::{
    CheckVersionRequest, CreateRequest, MultiResult, ReplyHeader, write_multi_result,
};
use oxkeeper_proto::jute::Writer;
use oxkeeper_proto::txn::Txn;
use oxkeeper_tree::Applied;
use oxkeeper_types::{CreateMode, ErrorCode, OpCode, Perms, Stat, Xid};

/// Decides one part of a multi. An extension that changes nothing becomes a check record, which
/// ZooKeeper applies without looking at the tree.
#[inline]
#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn prepare(
    prep: &mut Prep,
    cx: &Context<'_>,
    part: Write<'_>,
) -> Result<Txn, ErrorCode> {
    // -1 is a wildcard, here and in each field of an expected stat.
    let has_version = |check: &CheckVersionRequest, stat: &Stat| {
        check.version == -1 || check.version == stat.version
    };

    let path = match part {
        Write::Standard(op) => return prep.part(cx, op),
        Write::CheckNotExists(check) => {
            // Like the create that it replaces in ClickHouse, a test of mere existence needs no
            // READ.
            let perms = (check.version != -1).then_some(Perms::READ);
            if prep
                .pending_stat(cx, &check.path, perms)?
                .is_some_and(|stat| has_version(&check, &stat))
            {
                return Err(ErrorCode::NodeExists);
            }
            check.path
        }
        Write::CheckStat(check, expected) => {
            let stat = prep
                .pending_stat(cx, &check.path, Some(Perms::READ))?
                .ok_or(ErrorCode::NoNode)?;
            let is_equal = fields(&expected)
                .into_iter()
                .zip(fields(&stat))
                .all(|(expected, actual)| expected == -1 || expected == actual);
            if !has_version(&check, &stat) || !is_equal {
                return Err(ErrorCode::BadVersion);
            }
            check.path
        }
        Write::CreateIfNotExists(create) => return create_if_not_exists(prep, cx, create),
        _ => return Err(ErrorCode::Unimplemented),
    };

    Ok(Txn::Check {
        path: path.into_owned(),
        version: -1,
    })
}

fn create_if_not_exists(
    prep: &mut Prep,
    cx: &Context<'_>,
    create: CreateRequest<'_>,
) -> Result<Txn, ErrorCode> {
    let exists = prep.pending_stat(cx, &create.path, None)?.is_some();
    let op = match CreateMode::from_flag(create.flags) {
        Some(CreateMode::Persistent | CreateMode::Ephemeral) => OpCode::Create,
        Some(CreateMode::Container) => OpCode::CreateContainer,
        _ => return Err(ErrorCode::BadArguments),
    };
    if !exists {
        return prep.create(cx, op, create);
    }

    // Keeper needs CREATE on the parent even now. But ClickHouse sends this for every ancestor of a
    // path, so a protected root would stop it, although it works there without the extensions.
    Ok(Txn::Check {
        path: create.path.into_owned(),
        version: -1,
    })
}

fn fields(stat: &Stat) -> [i64; 11] {
    [
        stat.czxid.0,
        stat.mzxid.0,
        stat.ctime,
        stat.mtime,
        stat.version.into(),
        stat.cversion.into(),
        stat.aversion.into(),
        stat.ephemeral_owner,
        stat.data_length.into(),
        stat.num_children.into(),
        stat.pzxid.0,
    ]
}

/// Encodes the response to an envelope whose multi transaction was applied.
pub(crate) fn write_reply(xid: Xid, request: &Writes, applied: &Applied, out: &mut Vec<u8>) {
    let w = &mut Writer::new(out);
    let error = if request.is_lone {
        applied.error
    } else {
        ErrorCode::Ok
    };
    ReplyHeader {
        xid,
        zxid: applied.zxid,
        error: error.number(),
    }
    .write(w);
    if error != ErrorCode::Ok {
        return;
    }

    for (part, record) in request.parts.iter().zip(&applied.multi) {
        let result = multi_result(record);
        if part.extension().is_none() || matches!(result, MultiResult::Error(_)) {
            write_multi_result(&result, w);
            continue;
        }

        if !request.is_lone {
            write_part_header(part.op(), 0, w);
        }
        if let Write::CreateIfNotExists(create) = part {
            w.string(&create.path);
        }
    }

    if !request.is_lone {
        write_parts_end(w);
    }
}
