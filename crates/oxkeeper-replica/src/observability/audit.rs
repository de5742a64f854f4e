//! Audit records for applied transactions (ZooKeeper's `AuditHelper` and `DataTree.deleteNodes`).
//!
//! Records are plain data, built with the response and only if auditing is enabled. The I/O layer
//! formats and writes them.

// A new operation must not fall into a wildcard arm unnoticed.
#![deny(
    clippy::wildcard_enum_match_arm,
    clippy::match_wildcard_for_single_variants
)]

use crate::auth::joined_user_names;
use crate::interface::input::Submitted;
use crate::interface::operations::not_a_write;
use crate::interface::options::AuthOptions;
use bytes::Bytes;
use oxkeeper_proto::client::keeper::{Write, Writes, is_envelope};
use oxkeeper_proto::client::{
    CreateRequest, CreateTtlRequest, DeleteRequest, MultiOp, SetAclRequest, SetDataRequest,
};
use oxkeeper_proto::jute::{DecodeError, Reader};
use oxkeeper_tree::Applied;
use oxkeeper_types::{Acl, CreateMode, ErrorCode, Id, OpCode, SessionId};
use std::sync::Arc;

/// One line of the audit log. Fields that are `None` are omitted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuditRecord {
    pub session: SessionId,
    /// The client's identities; `None` for an operation by the server itself.
    pub client: Option<Arc<[Id]>>,
    pub operation: &'static str,
    pub znode: Option<String>,
    pub znode_type: Option<CreateMode>,
    pub acl: Option<Vec<Acl>>,
    pub succeeded: bool,
}

impl AuditRecord {
    /// The client's user names, joined by commas.
    pub fn users(&self, options: &AuthOptions) -> Option<String> {
        joined_user_names(options, self.client.as_deref()?)
    }

    /// The client's address, from the `ip` identity that every connection has.
    pub fn address(&self) -> Option<&str> {
        self.client
            .as_deref()?
            .iter()
            .find(|id| id.scheme == "ip")
            .map(|id| id.id.as_str())
    }

    /// Approximate memory use in bytes.
    pub fn size(&self) -> usize {
        let acl = self
            .acl
            .iter()
            .flatten()
            .map(|acl| size_of::<Acl>() + acl.id.scheme.len() + acl.id.id.len());
        size_of::<AuditRecord>() + self.znode.as_ref().map_or(0, String::len) + acl.sum::<usize>()
    }
}

/// A client's request, kept until its transaction is applied.
#[derive(Clone, Debug)]
pub struct Asked {
    op: OpCode,
    body: Bytes,
    auth: Arc<[Id]>,
}

impl Asked {
    /// Returns `None` if the operation is not audited.
    pub(crate) fn of(request: &Submitted) -> Option<Box<Asked>> {
        operation(request.op)?;
        Some(Box::new(Asked {
            op: request.op,
            body: request.body.clone(),
            auth: request.auth.clone(),
        }))
    }

    /// The decoded request, if it uses Keeper's extensions and has at most this many parts.
    pub(crate) fn extended(&self, parts_max: usize) -> Option<Writes<'_>> {
        if !is_envelope(self.op, &self.body) {
            return None;
        }
        Writes::of_multi_within(&self.body, parts_max).ok()?
    }

    /// Appends the records for the completed request. `refused` is the error that prep returned, if
    /// any.
    pub(crate) fn complete(
        self,
        session: SessionId,
        applied: Applied,
        refused: Option<ErrorCode>,
        out: &mut Vec<AuditRecord>,
    ) {
        let mut operation = operation(self.op).expect("only audited operations are kept");
        let succeeded = refused.is_none() && applied.error == ErrorCode::Ok;
        if self.op == OpCode::Multi && succeeded {
            return self.record_parts(session, applied, out);
        }

        // A request that cannot be decoded is recorded without details.
        let mut details = self.details().unwrap_or_default();
        if let Some(lone) = self.extended(1).filter(|request| request.is_lone) {
            // The other lone extensions are checks, which are not audited.
            let Some(create) = lone.parts.first().and_then(create_request) else {
                return;
            };
            operation = "create";
            details.path = Some(create.path.to_string());
            details.mode = CreateMode::from_flag(create.flags);
        }

        out.push(AuditRecord {
            session,
            client: Some(self.auth),
            operation,
            znode: applied.path.or(details.path),
            znode_type: details.mode,
            acl: details.acl,
            succeeded,
        });
    }

    /// Decodes the audited fields of the request.
    fn details(&self) -> Result<Details, DecodeError> {
        let mut r = Reader::unbounded(&self.body);
        let with_path = |path: &str| Details {
            path: Some(path.to_owned()),
            ..Details::default()
        };

        Ok(match self.op {
            OpCode::Create | OpCode::Create2 | OpCode::CreateContainer => {
                let request = CreateRequest::read(&mut r)?;
                Details {
                    mode: CreateMode::from_flag(request.flags),
                    ..with_path(&request.path)
                }
            }
            OpCode::CreateTtl => {
                let request = CreateTtlRequest::read(&mut r)?;
                Details {
                    mode: CreateMode::from_flag(request.flags),
                    ..with_path(&request.path)
                }
            }
            OpCode::Delete => with_path(&DeleteRequest::read(&mut r)?.path),
            OpCode::SetData => with_path(&SetDataRequest::read(&mut r)?.path),
            OpCode::SetAcl => {
                let request = SetAclRequest::read(&mut r)?;
                Details {
                    acl: request.acl,
                    ..with_path(&request.path)
                }
            }
            OpCode::Multi
            | OpCode::Reconfig
            | OpCode::DeleteContainer
            | OpCode::CreateSession
            | OpCode::CloseSession
            | not_a_write!() => Details::default(),
        })
    }

    /// Appends a record for each write of a multi. As in ZooKeeper, the node type is given only if
    /// the created path equals the requested one, and never for a TTL node.
    fn record_parts(self, session: SessionId, applied: Applied, out: &mut Vec<AuditRecord>) {
        let ops = Writes::of_multi(&self.body).unwrap_or_default().parts;
        for (op, part) in ops.into_iter().zip(applied.multi) {
            let Some(operation) = operation(part.op) else {
                continue;
            };

            let znode_type = create_request(&op)
                .filter(|request| part.path.as_deref() == Some(&*request.path))
                .and_then(|request| CreateMode::from_flag(request.flags));
            let client = Some(self.auth.clone());
            let znode = part.path;
            out.push(AuditRecord {
                session,
                client,
                operation,
                znode,
                znode_type,
                acl: None,
                succeeded: true,
            });
        }
    }
}

#[derive(Default)]
struct Details {
    path: Option<String>,
    mode: Option<CreateMode>,
    acl: Option<Vec<Acl>>,
}

/// The request, if `part` creates a node without a TTL. A new kind of write also needs a record in
/// [`Asked::complete`], for when it is sent alone and fails.
fn create_request<'a>(part: &'a Write<'a>) -> Option<&'a CreateRequest<'a>> {
    match part {
        Write::Standard(MultiOp::Create { request, .. }) | Write::CreateIfNotExists(request) => {
            Some(request)
        }
        Write::Standard(_) | Write::CheckNotExists(_) | Write::CheckStat(..) => None,
        // Required because `Write` is non-exhaustive. Clippy fails if a variant reaches it.
        _ => None,
    }
}

/// The operation's name in the audit log, or `None` if it is not audited.
fn operation(op: OpCode) -> Option<&'static str> {
    Some(match op {
        OpCode::Create | OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => "create",
        OpCode::Delete => "delete",
        OpCode::SetData => "setData",
        OpCode::SetAcl => "setAcl",
        OpCode::Multi => "multiOperation",
        OpCode::Reconfig => "reconfig",
        OpCode::DeleteContainer | OpCode::CreateSession | OpCode::CloseSession | not_a_write!() => {
            return None;
        }
    })
}

/// Records the ephemeral nodes deleted with a session. Every server that applies the transaction
/// does so.
pub(crate) fn session_ended(session: SessionId, deleted: &[String], out: &mut Vec<AuditRecord>) {
    out.extend(deleted.iter().map(|path| AuditRecord {
        session,
        client: None,
        operation: "ephemeralZNodeDeletionOnSessionCloseOrExpire",
        znode: Some(path.clone()),
        znode_type: None,
        acl: None,
        succeeded: true,
    }));
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_launcher::records;
    use oxkeeper_proto::jute::Writer;
    use oxkeeper_types::{ConnId, Xid, Zxid};

    fn applied(op: OpCode, error: ErrorCode, path: Option<&str>) -> Applied {
        Applied {
            zxid: Zxid(1),
            op,
            error,
            path: path.map(str::to_owned),
            stat: None,
            multi: Vec::new(),
            deleted_ephemerals: Vec::new(),
            digest: oxkeeper_tree::DigestCheck::Unchecked,
        }
    }

    fn asked(op: OpCode, body: Vec<u8>) -> Option<Box<Asked>> {
        let auth = vec![Id::new("ip", "10.0.0.7"), Id::new("digest", "alice:hash")].into();
        Asked::of(&Submitted {
            conn: ConnId(1),
            session: SessionId(5),
            xid: Xid(1),
            op,
            body: body.into(),
            auth,
        })
    }

    #[test]
    fn rejected_request_is_recorded_with_its_decodable_fields() {
        let mut body = Vec::new();
        records::create_with_acl("/a", None, 99).write(&mut Writer::new(&mut body));

        let mut out = Vec::new();
        for body in [body, vec![1]] {
            let refusal = applied(OpCode::Error, ErrorCode::BadArguments, None);
            asked(OpCode::Create, body).unwrap().complete(
                SessionId(5),
                refusal,
                Some(ErrorCode::BadArguments),
                &mut out,
            );
        }

        let recorded: Vec<_> = out
            .iter()
            .map(|r| (r.operation, r.znode.as_deref(), r.znode_type, r.succeeded))
            .collect();
        assert_eq!(
            recorded,
            [
                ("create", Some("/a"), None, false),
                ("create", None, None, false)
            ]
        );
        assert_eq!(out[0].address(), Some("10.0.0.7"));
        let options = AuthOptions {
            digest_enabled: true,
            ..AuthOptions::default()
        };
        assert_eq!(out[0].users(&options).as_deref(), Some("10.0.0.7,alice"));
    }

    #[test]
    fn unaudited_operations_are_not_kept() {
        for op in [OpCode::CloseSession, OpCode::Sync, OpCode::CreateSession] {
            assert!(asked(op, Vec::new()).is_none(), "{op:?}");
        }
    }
}
