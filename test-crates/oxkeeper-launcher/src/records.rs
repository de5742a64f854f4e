//! Requests and transactions for tests that drive the tree, the storage or a replica directly.

use bytes::Bytes;
use oxkeeper_proto::client::{CreateRequest, DeleteRequest, PathWatchRequest, SetDataRequest};
use oxkeeper_proto::txn::{Txn, TxnEntry, TxnHeader};
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::{Acl, OpCode, SessionId, Zxid};

/// The node gets the open ACL.
pub fn create<'a>(path: &'a str, data: Option<&'a [u8]>, flags: i32) -> CreateRequest<'a> {
    CreateRequest {
        path: path.into(),
        data,
        acl: Some(open_acl()),
        flags,
    }
}

pub fn create_with_acl(path: &str, acl: Option<Vec<Acl>>, flags: i32) -> CreateRequest<'_> {
    CreateRequest {
        acl,
        ..create(path, None, flags)
    }
}

/// It matches any version.
pub fn set<'a>(path: &'a str, data: Option<&'a [u8]>) -> SetDataRequest<'a> {
    SetDataRequest {
        path: path.into(),
        data,
        version: -1,
    }
}

pub fn delete(path: &str, version: i32) -> DeleteRequest<'_> {
    let path = path.into();
    DeleteRequest { path, version }
}

pub fn read(path: &str, watch: bool) -> PathWatchRequest<'_> {
    let path = path.into();
    PathWatchRequest { path, watch }
}

/// A persistent node with the open ACL.
pub fn create_txn(path: &str, data: Option<Bytes>) -> Txn {
    create_txn_with(path, data, open_acl(), false)
}

pub fn create_txn_with(path: &str, data: Option<Bytes>, acl: Vec<Acl>, ephemeral: bool) -> Txn {
    Txn::Create {
        op: OpCode::Create,
        path: path.into(),
        data,
        acl,
        ephemeral,
        parent_cversion: -1,
    }
}

pub fn set_txn(path: &str, data: Option<Bytes>, version: i32) -> Txn {
    Txn::SetData {
        op: OpCode::SetData,
        path: path.into(),
        data,
        version,
    }
}

pub fn delete_txn(path: &str) -> Txn {
    Txn::Delete {
        op: OpCode::Delete,
        path: path.into(),
    }
}

/// It has no digest, and its time is 0.
pub fn entry(session: SessionId, zxid: Zxid, txn: Txn) -> TxnEntry {
    entry_at(0, session, zxid, txn)
}

pub fn entry_at(time: i64, session: SessionId, zxid: Zxid, txn: Txn) -> TxnEntry {
    let header = TxnHeader {
        session,
        cxid: 0,
        zxid,
        time,
    };
    TxnEntry {
        header,
        txn,
        digest: None,
    }
}
