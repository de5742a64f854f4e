//! ClickHouse Keeper's extensions: the requests that clients draw, and the rule that checks them
//! against the model.
//!
//! The other checkers see each request as its closest standard [`Operation`].

use crate::check::Checks;
use crate::model::{Model, parent_of};
use crate::swarm::RunOptions;
use crate::workload::Operation;
use crate::workload::requests::{any, top};
use oxkeeper_client::core::call::Reply;
use oxkeeper_client::core::keeper::{self as calls, ChildFilter, Extended, Flags};
use oxkeeper_proto::client::keeper::Write;
use oxkeeper_proto::client::{
    CheckVersionRequest, CreateRequest, DeleteRequest, MultiOp, SetDataRequest,
};
use oxkeeper_proto::jute::Writer;
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_types::internal::Rng;
use oxkeeper_types::{ErrorCode, OpCode, Stat, Zxid, acl};

/// The data of every write that this module draws.
const DATA: &[u8] = b"keeper";

/// A request, as this module's checker remembers it.
#[derive(Clone, Debug)]
pub(crate) enum KeeperRequest {
    Flags,
    List {
        path: String,
        filter: ChildFilter,
        with_data: bool,
    },
    Writes {
        parts: Vec<Write<'static>>,
        is_lone: bool,
    },
}

/// Runs with a built-in mutant leave the extensions out, so that they do not shift the seeds that
/// are known to find it.
pub(crate) fn is_simulated(options: &RunOptions) -> bool {
    options.mutant.is_none()
}

/// `keeperExtensions` of a machine: mostly on everywhere, sometimes off or mixed.
pub(crate) fn is_enabled(options: &RunOptions, machine: usize) -> bool {
    let r = &mut Rng::named(options.seed, "keeper extensions");
    match r.below(10) {
        _ if !is_simulated(options) => false,
        0 => false,
        1 => (r.draw() >> machine) & 1 != 0,
        _ => true,
    }
}

/// Draws a request. Checks take their values from the model, so that many of them succeed.
pub(crate) fn draw(
    r: &mut Rng,
    model: &Model,
    may_watch: bool,
) -> (Operation, KeeperRequest, Extended) {
    if r.chance(30) {
        let path = if r.chance(20) {
            "/".to_string()
        } else {
            top(r)
        };
        let filter = [
            ChildFilter::All,
            ChildFilter::Persistent,
            ChildFilter::Ephemeral,
        ][r.index(3)];
        let watch = may_watch && r.chance(35);
        let with_data = r.chance(50);
        let request = match with_data {
            true => calls::list_with_data(&path, filter, watch).0,
            false => calls::filtered_list(&path, filter, watch).0,
        };

        let operation = Operation::Children {
            path: path.clone(),
            watch,
        };
        return (
            operation,
            KeeperRequest::List {
                path,
                filter,
                with_data,
            },
            request,
        );
    }

    let is_lone = r.chance(50);
    let mut parts = vec![draw_extension(r, model)];
    let more_parts = if is_lone { 0 } else { r.below(4) };
    for _ in 0..more_parts {
        let part = if r.chance(50) {
            draw_extension(r, model)
        } else {
            draw_standard(r)
        };
        parts.insert(r.index(parts.len() + 1), part);
    }

    let request = if is_lone {
        calls::raw_write(&parts[0]).0
    } else {
        calls::raw_multi(&parts).0
    };
    (
        Operation::Multi { parts: parts.len() },
        KeeperRequest::Writes { parts, is_lone },
        request,
    )
}

fn draw_extension(r: &mut Rng, model: &Model) -> Write<'static> {
    let path = if r.chance(30) { top(r) } else { any(r) };
    let stat = model.stat(&path, model.last).unwrap_or_default();
    let version = if r.chance(60) {
        -1
    } else {
        stat.version + r.below(2) as i32
    };

    match r.below(3) {
        0 => Write::CheckNotExists(CheckVersionRequest {
            path: path.into(),
            version,
        }),
        1 => {
            // An ephemeral parent would keep most other writes from succeeding.
            let flags = i32::from(path.contains("/e"));
            Write::CreateIfNotExists(CreateRequest {
                path: path.into(),
                data: Some(DATA),
                acl: Some(acl::open_acl()),
                flags,
            })
        }
        _ => {
            let mzxid = if r.chance(50) { Zxid(-1) } else { stat.mzxid };
            let cversion = if r.chance(50) { -1 } else { stat.cversion };
            Write::CheckStat(
                CheckVersionRequest {
                    path: path.into(),
                    version,
                },
                Stat {
                    mzxid,
                    cversion,
                    ..stat
                },
            )
        }
    }
}

fn draw_standard(r: &mut Rng) -> Write<'static> {
    let path = any(r).into();
    Write::Standard(match r.below(3) {
        0 => {
            let request = CreateRequest {
                path,
                data: Some(DATA),
                acl: Some(acl::open_acl()),
                flags: 0,
            };
            MultiOp::Create {
                op: OpCode::Create,
                request,
            }
        }
        1 => MultiOp::SetData(SetDataRequest {
            path,
            data: Some(DATA),
            version: -1,
        }),
        _ => MultiOp::Delete(DeleteRequest { path, version: -1 }),
    })
}

impl Checks {
    /// Keeper: a response, and a write's transaction, are what the model requires.
    pub(crate) fn on_keeper_reply(
        &mut self,
        label: &dyn std::fmt::Display,
        request: &KeeperRequest,
        reply: &Reply,
    ) {
        let (name, verdict) = match request {
            KeeperRequest::Flags => ("keeper flags", check_flags(reply)),
            KeeperRequest::List {
                path,
                filter,
                with_data,
            } => (
                "keeper lists",
                check_list(&self.model, path, *filter, *with_data, reply),
            ),
            KeeperRequest::Writes { parts, is_lone } => {
                // The rule for all writes reports a missing transaction.
                let Some(entry) = self.committed.get(&reply.zxid) else {
                    return;
                };
                (
                    "keeper writes",
                    check_writes(&self.model, parts, *is_lone, entry, reply),
                )
            }
        };

        self.count(name);
        if let Err(text) = verdict {
            self.fail(
                "Keeper",
                format!("{label}, which is {request:?}, at {}: {text}", reply.zxid),
            );
        }
    }
}

fn expect<T: PartialEq + std::fmt::Debug>(
    what: &str,
    actual: T,
    expected: T,
) -> Result<(), String> {
    if actual == expected {
        Ok(())
    } else {
        Err(format!("{what} is {actual:?}, the model has {expected:?}"))
    }
}

fn check_flags(reply: &Reply) -> Result<(), String> {
    match calls::read_flags().reader().read(reply, "") {
        Ok((data, _)) if [Flags::ALL, Flags::READS].contains(&Flags::from_data(&data)) => Ok(()),
        Err(error) if error.is(ErrorCode::NoNode) => Ok(()),
        other => Err(format!("the flags are {other:?}")),
    }
}

fn check_list(
    model: &Model,
    path: &str,
    filter: ChildFilter,
    with_data: bool,
    reply: &Reply,
) -> Result<(), String> {
    let Some(parent) = model.stat(path, reply.zxid) else {
        return expect("the error", reply.error, ErrorCode::NoNode.number());
    };

    let mut expected = Vec::new();
    for name in model.children(path, reply.zxid) {
        let child = format!("{}/{name}", path.trim_end_matches('/'));
        let (node, stat) = model
            .node(&child, reply.zxid)
            .zip(model.stat(&child, reply.zxid))
            .expect("it is listed");
        let excluded = if stat.ephemeral_owner == 0 {
            ChildFilter::Ephemeral
        } else {
            ChildFilter::Persistent
        };
        if filter != excluded {
            expected.push((
                name,
                with_data.then(|| (node.data.clone().unwrap_or_default(), stat)),
            ));
        }
    }

    let actual = match with_data {
        true => calls::list_with_data(path, filter, false)
            .1
            .read(reply, "")
            .map(|(children, parent)| {
                (
                    children
                        .into_iter()
                        .map(|child| (child.name, Some((child.data, child.stat))))
                        .collect(),
                    parent,
                )
            }),
        false => {
            (calls::filtered_list(path, filter, false).1.read(reply, "")).map(|(names, parent)| {
                (
                    names
                        .into_iter()
                        .map(|name| (name, None))
                        .collect::<Vec<_>>(),
                    parent,
                )
            })
        }
    };

    let mut actual = actual.map_err(|error| error.to_string())?;
    actual.0.sort_by(|a, b| a.0.cmp(&b.0));
    expect("the list", actual, (expected, parent))
}

fn check_writes(
    model: &Model,
    parts: &[Write],
    is_lone: bool,
    entry: &TxnEntry,
    reply: &Reply,
) -> Result<(), String> {
    use ErrorCode::{EphemeralOnLocalSession, SessionExpired, SessionMoved};
    let Txn::Multi(records) = &entry.txn else {
        return Ok(());
    };

    let error_of = |record: &Txn| {
        if let Txn::Error { code } = record {
            *code
        } else {
            0
        }
    };
    let failure = records
        .iter()
        .map(error_of)
        .enumerate()
        .find(|(_, code)| *code != 0);

    // The session checkers cover these.
    let is_session_error = failure.is_some_and(|(_, code)| {
        [EphemeralOnLocalSession, SessionExpired, SessionMoved]
            .iter()
            .any(|e| e.number() == code)
    });
    if is_session_error {
        return Ok(());
    }

    let decided = failure.map_or(records.len(), |(at, _)| at + 1);
    for (at, (part, record)) in parts.iter().zip(records).enumerate().take(decided) {
        let Some(expected) = outcome(part, |path| stat_before(model, entry, &records[..at], path))
        else {
            continue;
        };
        let actual = match record {
            Txn::Error { code } => Err(*code),
            Txn::Create {
                path,
                data,
                ephemeral,
                ..
            } if path == part.path() && data.as_deref() == Some(DATA) => Ok(Some(*ephemeral)),
            Txn::Check { .. } => Ok(None),
            other => return Err(format!("part {at} is logged as {other:?}")),
        };
        expect(
            &format!("part {at}"),
            actual,
            expected.map_err(ErrorCode::number),
        )?;
    }

    let mut body = Vec::new();
    let w = &mut Writer::new(&mut body);
    let header = |w: &mut Writer, op: i32, is_done: bool, error: i32| {
        if !is_lone {
            w.int(op);
            w.boolean(is_done);
            w.int(error);
        }
    };

    for (at, (part, record)) in parts
        .iter()
        .zip(records)
        .enumerate()
        .filter(|_| !is_lone || failure.is_none())
    {
        if failure.is_some() {
            header(w, -1, false, error_of(record));
            w.int(error_of(record));
            continue;
        }

        header(w, part.op(), false, 0);
        match part {
            Write::CreateIfNotExists(_) | Write::Standard(MultiOp::Create { .. }) => {
                w.string(part.path())
            }
            Write::Standard(MultiOp::SetData(set)) => {
                w.stat(&stat_before(model, entry, &records[..=at], &set.path).unwrap_or_default());
            }
            _ => {}
        }
    }
    header(w, -1, true, -1);

    let error = failure.filter(|_| is_lone).map_or(0, |(_, code)| code);
    expect(
        "the response",
        (reply.error, &reply.body[..]),
        (error, &body),
    )
}

/// What an extension must do: fail, change nothing (`None`), or create a node that is ephemeral or
/// not.
fn outcome(
    part: &Write,
    stat_of: impl Fn(&str) -> Option<Stat>,
) -> Option<Result<Option<bool>, ErrorCode>> {
    let has_version =
        |check: &CheckVersionRequest, stat: &Stat| [-1, stat.version].contains(&check.version);
    Some(match (part, stat_of(part.path())) {
        (Write::CheckNotExists(check), Some(stat)) if has_version(check, &stat) => {
            Err(ErrorCode::NodeExists)
        }
        (Write::CheckNotExists(_), _) | (Write::CreateIfNotExists(_), Some(_)) => Ok(None),
        (Write::CreateIfNotExists(create), None) => match stat_of(parent_of(&create.path)) {
            None => Err(ErrorCode::NoNode),
            Some(parent) if parent.ephemeral_owner != 0 => Err(ErrorCode::NoChildrenForEphemerals),
            Some(_) => Ok(Some(create.flags == 1)),
        },
        (Write::CheckStat(..), None) => Err(ErrorCode::NoNode),
        (Write::CheckStat(check, wanted), Some(stat)) => {
            let mzxid = if wanted.mzxid == Zxid(-1) {
                stat.mzxid
            } else {
                wanted.mzxid
            };
            let cversion = if wanted.cversion == -1 {
                stat.cversion
            } else {
                wanted.cversion
            };
            let is_equal = has_version(check, &stat)
                && stat
                    == Stat {
                        mzxid,
                        cversion,
                        ..*wanted
                    };
            if is_equal {
                Ok(None)
            } else {
                Err(ErrorCode::BadVersion)
            }
        }
        _ => return None,
    })
}

/// A node's stat after the `earlier` records of a multi.
fn stat_before(model: &Model, entry: &TxnEntry, earlier: &[Txn], path: &str) -> Option<Stat> {
    let zxid = entry.header.zxid;
    let time = entry.header.time;
    let mut node = model.stat(path, Zxid(zxid.0 - 1));
    let data_length = DATA.len() as i32;

    for record in earlier {
        node = match record {
            Txn::Create {
                path: changed,
                ephemeral,
                ..
            } if changed == path => Some(Stat {
                czxid: zxid,
                mzxid: zxid,
                pzxid: zxid,
                ctime: time,
                mtime: time,
                ephemeral_owner: if *ephemeral {
                    entry.header.session.0
                } else {
                    0
                },
                data_length,
                ..Stat::default()
            }),
            Txn::Delete { path: changed, .. } if changed == path => None,
            Txn::SetData { path: changed, .. } if changed == path => node.map(|stat| Stat {
                mzxid: zxid,
                mtime: time,
                version: stat.version + 1,
                data_length,
                ..stat
            }),
            Txn::Create { path: child, .. } | Txn::Delete { path: child, .. }
                if parent_of(child) == path =>
            {
                let added = if matches!(record, Txn::Create { .. }) {
                    1
                } else {
                    -1
                };
                node.map(|s| Stat {
                    pzxid: zxid,
                    cversion: s.cversion + 1,
                    num_children: s.num_children + added,
                    ..s
                })
            }
            _ => node,
        };
    }

    node
}
