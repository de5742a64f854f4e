//! Which digest mismatches prove a gap, which are reported, and which are harmless.

use crate::server::Server;
use oxkeeper_launcher::records;
use oxkeeper_proto::txn::{DIGEST_VERSION, Txn, TxnDigest, TxnEntry};
use oxkeeper_storage::StorageError;
use oxkeeper_storage::recovery::accept_loss::accept_loss_after;
use oxkeeper_storage::recovery::identity::HistoryRecord;
use oxkeeper_tree::Tree;
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::history::{Term, TermKind};
use oxkeeper_types::persist::Persist;
use oxkeeper_types::{Epoch, OpCode, SessionId, Zxid};
use std::sync::Arc;

/// A leader's tree, and the files of a member that logs some of its transactions.
struct History {
    server: Server,
    leader: Tree,
    /// Added to the digests that the leader writes.
    digest_error: u64,
}

impl History {
    fn empty() -> History {
        let mut server = Server::new();
        let leader = server.recover().unwrap().tree;
        server.options.epochs = true;
        server.put_epochs(3, 3);
        History {
            server,
            leader,
            digest_error: 0,
        }
    }

    fn with_node(path: &str) -> History {
        let mut history = History::empty();
        history.log(0x1_0000_0001, create(path, 1));
        history
    }

    fn commit_without_logging(&mut self, zxid: i64, txn: Txn) -> TxnEntry {
        let entry = records::entry_at(1, SessionId(1), Zxid(zxid), txn);
        assert!(!self.leader.replay(&entry).refused);
        entry
    }

    fn log(&mut self, zxid: i64, txn: Txn) {
        let mut persister = self.server.persister(self.leader.last_processed());
        let mut entry = self.commit_without_logging(zxid, txn);
        entry.digest = Some(TxnDigest {
            version: DIGEST_VERSION,
            tree_digest: self.leader.digest() + self.digest_error,
        });

        let mut bytes = Vec::new();
        entry.write(&mut bytes);
        persister
            .persist(&[Persist::Append {
                zxid: Zxid(zxid),
                txn: bytes.into(),
            }])
            .unwrap();
    }

    fn record_second_epoch(&self, after: i64) {
        let mut record = HistoryRecord::default();
        record.terms.push(Term {
            epoch: Epoch(2),
            token: 1,
            after: Zxid(after),
            kind: TermKind::Restart,
        });
        record.store(&self.server.disk, &self.server.dirs).unwrap();
    }

    fn mismatch(&self) -> Option<i64> {
        self.server
            .recover()
            .unwrap()
            .tree
            .recovery_mismatch()
            .map(|zxid| zxid.0)
    }

    fn gap(&self) -> (i64, i64) {
        match self.server.recover() {
            Err(StorageError::Gap { last, got, .. }) => (last.0, got.0),
            other => panic!("no gap: {other:?}"),
        }
    }
}

fn create(path: &str, parent_cversion: i32) -> Txn {
    Txn::Create {
        op: OpCode::Create,
        path: path.into(),
        data: None,
        acl: open_acl(),
        ephemeral: false,
        parent_cversion,
    }
}

fn set(path: &str, version: i32) -> Txn {
    records::set_txn(path, None, version)
}

#[test]
fn a_write_that_depends_on_a_missing_one_proves_a_gap() {
    let set_acl = |version| Txn::SetAcl {
        path: "/a".into(),
        acl: open_acl(),
        version,
    };
    let dependents = [
        create("/c", 3),
        create("/b/c", 1),
        set("/a", 2),
        set("/b", 1),
        set_acl(2),
        Txn::Multi(vec![set("/b", 1)]),
    ];

    for dependent in dependents {
        let mut history = History::with_node("/a");
        history.commit_without_logging(
            0x1_0000_0002,
            Txn::Multi(vec![create("/b", 2), set("/a", 1), set_acl(1)]),
        );
        history.log(0x2_0000_0001, Txn::CreateSession { timeout_ms: 1000 });
        history.log(0x2_0000_0002, dependent);
        assert_eq!(history.gap(), (0x1_0000_0001, 0x2_0000_0001));
    }
}

#[test]
fn the_history_file_proves_a_gap_and_the_operator_can_keep_what_precedes_it() {
    let mut history = History::with_node("/a");
    history.commit_without_logging(0x1_0000_0002, set("/a", 1));
    history.log(0x2_0000_0001, create("/b", 2));
    assert_eq!(history.mismatch(), Some(0x2_0000_0001));

    history.record_second_epoch(0x1_0000_0002);
    assert_eq!(history.gap(), (0x1_0000_0001, 0x2_0000_0001));

    let server = &history.server;
    accept_loss_after(
        Arc::new(server.disk.clone()),
        &server.dirs,
        &server.options,
        Zxid(0x1_0000_0001),
    )
    .unwrap();
    assert_eq!(history.mismatch(), None);
}

#[test]
fn a_standalone_server_refuses_a_gap_after_its_snapshot() {
    let mut history = History::empty();
    history.server.options.epochs = false;
    history.commit_without_logging(1, create("/a", 1));
    history.log(2, create("/b", 2));
    assert_eq!(history.gap(), (0, 2));

    history.server.options.tree.digest_enabled = false;
    assert_eq!(history.mismatch(), None);
}

#[test]
fn a_member_refuses_a_log_that_continues_a_missing_standalone_run() {
    let mut history = History::empty();
    history.commit_without_logging(1, create("/a", 1));
    history.log(0x1_0000_0001, set("/a", 1));

    assert_eq!(history.gap(), (0, 0x1_0000_0001));
}

#[test]
fn a_leader_with_other_digests_proves_no_gap() {
    let mut history = History::with_node("/a");
    history.record_second_epoch(0x1_0000_0001);
    history.digest_error = 1;
    history.log(
        0x2_0000_0001,
        Txn::Multi(vec![create("/b", 2), create("/c", 3), set("/c", 1)]),
    );
    history.log(0x2_0000_0002, set("/a", 1));
    assert_eq!(history.mismatch(), Some(0x2_0000_0001));
}

#[test]
fn an_unknown_charset_proves_no_gap() {
    let mut history = History::empty();
    history.digest_error = 1;
    history.log(0x2_0000_0001, create("/日本", 1));
    assert_eq!(history.mismatch(), Some(0x2_0000_0001));
}

#[test]
fn only_the_same_leader_disproves_a_mismatch() {
    for (next, expected) in [(0x2_0000_0002, None), (0x3_0000_0001, Some(0x2_0000_0001))] {
        let mut history = History::with_node("/a");
        history.digest_error = 1;
        history.log(0x2_0000_0001, set("/a", 1));
        history.digest_error = 0;
        history.log(next, set("/a", 2));
        assert_eq!(history.mismatch(), expected);
    }
}
