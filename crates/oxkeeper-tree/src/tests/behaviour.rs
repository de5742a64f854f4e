//! Single behaviours that operators and clients rely on.

use super::model::options;
use crate::*;
use bytes::Bytes;
use oxkeeper_launcher::records;
use oxkeeper_proto::txn::{DIGEST_VERSION, Txn, TxnDigest, TxnEntry, TxnHeader};
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::*;

/// A tree that numbers its transactions consecutively, all by session 7.
struct Fixture {
    tree: Tree,
    zxid: i64,
    changes: Vec<Change>,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture {
            tree: Tree::new(options()),
            zxid: 0,
            changes: vec![],
        }
    }

    fn apply(&mut self, txn: Txn) -> Applied {
        self.zxid += 1;
        self.changes.clear();
        self.tree.apply(
            &records::entry_at(1000 * self.zxid, SessionId(7), Zxid(self.zxid), txn),
            &mut self.changes,
        )
    }

    fn create(&mut self, path: &str, data: Option<&[u8]>) -> Applied {
        self.apply(create(path, data, open_acl(), false))
    }

    fn create_ephemeral(&mut self, path: &str) -> Applied {
        self.apply(create(path, None, open_acl(), true))
    }

    fn delete(&mut self, path: &str) -> Applied {
        self.apply(records::delete_txn(path))
    }

    fn set_data(&mut self, path: &str, data: &str, version: i32) -> Applied {
        let data = Some(Bytes::copy_from_slice(data.as_bytes()));
        self.apply(records::set_txn(path, data, version))
    }

    fn text(&self, path: &str) -> String {
        String::from_utf8(self.tree.node(path).unwrap().data().unwrap().to_vec()).unwrap()
    }

    fn kinds(&self) -> Vec<(ChangeKind, &str)> {
        self.changes
            .iter()
            .map(|c| (c.kind, c.path.as_str()))
            .collect()
    }
}

fn create(path: &str, data: Option<&[u8]>, acl: Vec<Acl>, ephemeral: bool) -> Txn {
    let data = data.map(Bytes::copy_from_slice);
    Txn::Create {
        op: OpCode::Create2,
        path: path.into(),
        data,
        acl,
        ephemeral,
        parent_cversion: -1,
    }
}

fn read_by(id: &str) -> Vec<Acl> {
    vec![Acl::new(Perms::READ, Id::new("digest", id))]
}

#[test]
fn a_new_tree_has_zookeepers_counts() {
    let tree = Tree::new(options());
    assert_eq!(
        (
            tree.node_count(),
            tree.approximate_data_size(),
            tree.descendants("/")
        ),
        (5, 44, 3)
    );

    let root = tree.node("/").unwrap();
    assert_eq!(
        (root.stat().cversion, root.stat().num_children, root.data()),
        (-1, 1, Some(&b""[..]))
    );

    let config = tree.node("/zookeeper/config").unwrap();
    assert_eq!(
        (config.stat().aversion, &config.acl()[..]),
        (-1, &[Acl::new(Perms::READ, Id::anyone())][..])
    );
    assert_eq!(
        tree.digest(),
        node_digest("", None, &StatPersisted::default())
            + node_digest("/zookeeper", None, &StatPersisted::default())
    );
}

#[test]
fn malformed_paths_find_nothing_and_the_root_has_two_names() {
    let mut fixture = Fixture::new();
    fixture.create("/a", None);
    for path in ["a", "//a", "/a/", "/a//", "//", "/a/b", "zookeeper"] {
        assert!(!fixture.tree.contains(path), "{path}");
    }
    assert!(fixture.tree.contains("") && fixture.tree.contains("/"));
    assert_eq!(
        (fixture.delete("/").error, fixture.create("/", None).error),
        (ErrorCode::NoNode, ErrorCode::NodeExists)
    );
}

#[test]
fn the_parent_counts_creates_and_shows_changes() {
    let mut fixture = Fixture::new();
    fixture.create("/a", None);
    fixture.create("/a/x", None);
    fixture.create("/a/y", None);
    fixture.delete("/a/x");
    let stat = fixture.tree.node("/a").unwrap().stat();
    assert_eq!(
        (stat.cversion, stat.num_children, stat.pzxid, stat.mzxid),
        (3, 1, Zxid(4), Zxid(1))
    );
    assert_eq!(
        fixture.tree.node("/a").unwrap().stat_persisted().cversion,
        2
    );
}

#[test]
fn null_and_empty_data_are_distinct() {
    let mut fixture = Fixture::new();
    fixture.create("/null", None);
    fixture.create("/empty", Some(b""));
    assert_eq!(fixture.tree.node("/null").unwrap().data(), None);
    assert_eq!(fixture.tree.node("/empty").unwrap().data(), Some(&b""[..]));
}

#[test]
fn changes_carry_the_acl_that_guards_them() {
    let mut fixture = Fixture::new();
    fixture.apply(create("/p", None, read_by("parent"), false));
    let applied = fixture.apply(create("/p/c", Some(b"x"), read_by("child"), false));
    assert_eq!(
        (applied.path.as_deref(), applied.stat.unwrap().data_length),
        (Some("/p/c"), 1)
    );

    let guards = |fixture: &Fixture| {
        let guard = |c: &Change| {
            (
                c.kind,
                c.path.clone(),
                c.acl.as_ref().unwrap()[0].id.id.clone(),
            )
        };
        fixture.changes.iter().map(guard).collect::<Vec<_>>()
    };
    let child = |kind| (kind, "/p/c".to_owned(), "child".to_owned());
    let parent = (
        ChangeKind::ChildrenChanged,
        "/p".to_owned(),
        "parent".to_owned(),
    );
    assert_eq!(
        guards(&fixture),
        [child(ChangeKind::Created), parent.clone()]
    );

    fixture.set_data("/p/c", "y", 1);
    assert_eq!(guards(&fixture), [child(ChangeKind::DataChanged)]);

    fixture.delete("/p/c");
    assert_eq!(guards(&fixture), [child(ChangeKind::Deleted), parent]);
    assert_eq!(fixture.changes[0].zxid, Zxid(4));
}

#[test]
fn closing_a_session_deletes_in_the_order_of_the_transaction_then_the_rest() {
    let mut fixture = Fixture::new();
    fixture.apply(Txn::CreateSession { timeout_ms: 5000 });
    assert_eq!(
        fixture.tree.sessions().get(SessionId(7)),
        Some(Millis(5000))
    );

    fixture.create("/d", None);
    for path in ["/d/1", "/d/2", "/d/3"] {
        fixture.create_ephemeral(path);
    }
    assert_eq!(
        fixture.tree.ephemerals_of(SessionId(7)).collect::<Vec<_>>(),
        ["/d/1", "/d/2", "/d/3"]
    );
    assert_eq!(fixture.tree.node("/d/1").unwrap().stat().ephemeral_owner, 7);

    let paths = Some(vec![
        "/d/3".to_owned(),
        "/gone".to_owned(),
        "/d/1".to_owned(),
    ]);
    let applied = fixture.apply(Txn::CloseSession { paths });
    assert_eq!(applied.deleted_ephemerals, ["/d/3", "/d/1", "/d/2"]);
    use ChangeKind::{ChildrenChanged as Children, Deleted};
    assert_eq!(
        fixture.kinds(),
        [
            (Deleted, "/d/3"),
            (Children, "/d"),
            (Deleted, "/d/1"),
            (Children, "/d"),
            (Deleted, "/d/2"),
            (Children, "/d")
        ]
    );
    assert_eq!(
        (
            fixture.tree.sessions().len(),
            fixture.tree.ephemerals_count()
        ),
        (0, 0)
    );
}

#[test]
fn a_multi_has_one_zxid_and_a_failed_one_does_nothing() {
    let mut fixture = Fixture::new();
    let applied = fixture.apply(Txn::Multi(vec![
        Txn::Check {
            path: "/".into(),
            version: -1,
        },
        create("/m", None, open_acl(), false),
        create("/m/n", None, open_acl(), false),
        records::delete_txn("/m/n"),
    ]));

    assert_eq!(
        applied.multi.iter().map(|a| a.op).collect::<Vec<_>>(),
        [
            OpCode::Check,
            OpCode::Create2,
            OpCode::Create2,
            OpCode::Delete
        ]
    );
    let stat = fixture.tree.node("/m").unwrap().stat();
    assert_eq!(
        (stat.czxid, stat.pzxid, stat.cversion),
        (Zxid(1), Zxid(1), 2)
    );

    let digest = fixture.tree.digest();
    let codes = [
        0,
        ErrorCode::BadVersion.number(),
        ErrorCode::RuntimeInconsistency.number(),
    ];
    let applied = fixture.apply(Txn::Multi(codes.map(|code| Txn::Error { code }).into()));
    assert_eq!(
        (applied.error, applied.is_refused()),
        (ErrorCode::BadVersion, false)
    );
    assert_eq!(
        applied
            .multi
            .iter()
            .map(|a| a.error.number())
            .collect::<Vec<_>>(),
        codes
    );
    assert_eq!(
        (
            fixture.tree.digest(),
            fixture.changes.len(),
            fixture.tree.last_processed()
        ),
        (digest, 0, Zxid(2))
    );
}

#[test]
fn an_error_fails_every_part_of_a_multi() {
    let mut fixture = Fixture::new();
    let part = |path| create(path, None, open_acl(), false);
    let applied = fixture.apply(Txn::Multi(vec![
        part("/a"),
        Txn::Error { code: -101 },
        part("/b"),
    ]));

    let parts: Vec<_> = applied
        .multi
        .iter()
        .map(|a| (a.op, a.error.number()))
        .collect();
    assert_eq!(
        parts,
        [
            (OpCode::Error, 0),
            (OpCode::Error, -101),
            (OpCode::Error, -2)
        ]
    );
    assert!(!fixture.tree.contains("/a") && !fixture.tree.contains("/b"));
}

#[test]
fn quota_usage_follows_without_touching_the_stat() {
    let mut fixture = Fixture::new();
    fixture.create("/a", Some(b"12345"));
    fixture.create("/a/b", Some(b"123"));
    let digest = fixture.tree.digest();

    fixture.create("/zookeeper/quota/a", None);
    let limits = b"count=2,bytes=-1=;byteHardLimit=100;countHardLimit=9";
    fixture.create("/zookeeper/quota/a/zookeeper_limits", Some(limits));
    assert_eq!(
        fixture.tree.digest(),
        digest,
        "the system's nodes are no part of it"
    );
    assert_eq!(
        fixture.set_data("/a", "1", 1).error,
        ErrorCode::Ok,
        "the statistics node may be missing"
    );

    fixture.create(
        "/zookeeper/quota/a/zookeeper_stats",
        Some(b"count=0,bytes=0"),
    );
    let stats = "/zookeeper/quota/a/zookeeper_stats";
    let stat = fixture.tree.node(stats).unwrap().stat_persisted();
    assert_eq!(fixture.text(stats), "count=2,bytes=4");

    fixture.create("/a/b/c", Some(b"1234567"));
    fixture.set_data("/a/b", "", 1);
    fixture.delete("/a/b/c");
    assert_eq!(fixture.text(stats), "count=2,bytes=1");
    assert_eq!(fixture.tree.node(stats).unwrap().stat_persisted(), stat);

    let quota = fixture.tree.quota_for("/a/b/any/where").unwrap();
    let limits = quota.limits.unwrap();
    let usage = quota.usage.unwrap();
    assert_eq!(
        (
            quota.prefix.as_str(),
            limits.count(),
            limits.bytes_hard_limit()
        ),
        ("/a", 2, 100)
    );
    assert_eq!(
        (usage.count(), limits.count_hard_limit(), limits.bytes()),
        (2, 9, -1)
    );
    assert_eq!(fixture.tree.quota_for("/ab"), None);

    // Malformed statistics read as -1, and counting continues from there.
    fixture.set_data(stats, "spoiled", 1);
    fixture.create("/a/d", Some(b"1234567"));
    assert_eq!(fixture.text(stats), "count=0,bytes=6");

    fixture.delete("/zookeeper/quota/a/zookeeper_limits");
    assert_eq!(fixture.tree.quota_for("/a/b"), None);
}

#[test]
fn reaper_finds_used_containers_and_overdue_ttl_nodes() {
    let mut fixture = Fixture::new();
    let container = |path: &str| Txn::CreateContainer {
        path: path.into(),
        data: None,
        acl: open_acl(),
        parent_cversion: -1,
    };
    fixture.apply(container("/used"));
    fixture.apply(container("/unused"));
    fixture.create("/used/x", None);
    let path = "/ttl".to_owned();
    let acl = open_acl();
    fixture.apply(Txn::CreateTtl {
        path,
        data: None,
        acl,
        parent_cversion: -1,
        ttl_ms: 500,
    });

    let candidates =
        |fixture: &Fixture, now, never| fixture.tree.reaper_candidates(Millis(now), Millis(never));
    assert!(candidates(&fixture, 4500, 0).is_empty());

    fixture.delete("/used/x");
    assert_eq!(candidates(&fixture, 4501, 0), ["/used", "/ttl"]);
    assert_eq!(candidates(&fixture, 3001, 1000), ["/used", "/unused"]);

    fixture.set_data("/ttl", "again", 1);
    assert_eq!(candidates(&fixture, 6500, 0), ["/used"]);

    fixture.delete("/used");
    assert_eq!(
        fixture
            .tree
            .containers()
            .map(|n| n.path())
            .collect::<Vec<_>>(),
        ["/unused"]
    );

    let stat = fixture.tree.node("/ttl").unwrap().stat();
    assert_eq!(
        (
            stat.ephemeral_owner,
            fixture.tree.node("/ttl").unwrap().owner()
        ),
        (0, Owner::Ttl { ttl_ms: 500 })
    );
}

#[test]
fn the_config_node_is_filled_without_a_transaction() {
    let mut fixture = Fixture::new();
    let digest = fixture.tree.digest();
    fixture
        .tree
        .write_config("server.1=x", Zxid(0x100), Millis(5));
    let stat = fixture.tree.node("/zookeeper/config").unwrap().stat();
    assert_eq!(
        (stat.version, stat.mzxid, stat.mtime, stat.data_length),
        (-1, Zxid(0x100), 5, 10)
    );
    assert_eq!(
        (fixture.tree.digest(), fixture.tree.last_processed()),
        (digest, Zxid::ZERO)
    );
}

#[test]
fn stale_ephemerals_go_after_recovery() {
    let mut fixture = Fixture::new();
    fixture.create_ephemeral("/left");
    assert_eq!(fixture.tree.remove_stale_ephemerals(), [SessionId(7)]);
    assert!(!fixture.tree.contains("/left"));
    fixture.apply(Txn::CreateSession { timeout_ms: 1 });
    fixture.create_ephemeral("/kept");
    assert!(fixture.tree.remove_stale_ephemerals().is_empty() && fixture.tree.contains("/kept"));
}

#[test]
fn the_digest_is_logged_every_128_zxids_and_mismatches_are_counted() {
    let mut fixture = Fixture::new();
    for n in 0..300 {
        fixture.create(&format!("/n{n}"), None);
    }
    assert_eq!(
        fixture
            .tree
            .digest_log()
            .map(|(zxid, _)| zxid.0)
            .collect::<Vec<_>>(),
        [128, 256]
    );

    let header = TxnHeader {
        session: SessionId(7),
        cxid: 0,
        zxid: Zxid(301),
        time: 0,
    };
    let txn = Txn::Error { code: -101 };
    let right = fixture.tree.digest();
    let mut with = |version, tree_digest| {
        let entry = TxnEntry {
            header,
            txn: txn.clone(),
            digest: Some(TxnDigest {
                version,
                tree_digest,
            }),
        };
        fixture.tree.apply(&entry, &mut vec![]).digest
    };

    assert_eq!(with(DIGEST_VERSION, right), DigestCheck::Match);
    assert_eq!(
        with(DIGEST_VERSION, 1),
        DigestCheck::Mismatch {
            expected: 1,
            actual: right
        }
    );
    assert_eq!(with(DIGEST_VERSION + 1, 1), DigestCheck::Unchecked);
    assert_eq!(fixture.tree.digest_mismatches(), 1);
}

#[test]
fn a_logged_digest_is_the_trees_at_its_zxid() {
    let mut fixture = Fixture::new();
    for n in 1..=128 {
        fixture.create(&format!("/n{n}"), None);
    }
    let then = fixture.tree.digest();
    fixture.create("/later", None);
    assert_eq!(
        fixture.tree.digest_log().collect::<Vec<_>>(),
        [(Zxid(128), then)]
    );
    assert_ne!(fixture.tree.digest(), then);
}

#[test]
fn the_last_1024_digests_are_kept() {
    let mut fixture = Fixture::new();
    for zxid in [128, 256, 300, 128 * 1024, 128 * 1025] {
        fixture.zxid = zxid - 1;
        fixture.apply(Txn::Error { code: -101 });
    }
    assert_eq!(fixture.tree.digest_log().count(), 4);
    for n in 3..=1030 {
        fixture.zxid = 128 * n - 1;
        fixture.apply(Txn::Error { code: -101 });
    }
    assert_eq!(fixture.tree.digest_log().count(), 1024);
}

/// The tree after `/a`, `/b` and `/c`, with the digest of a snapshot awaited after `/a`.
fn with_awaited(zxid: i64, digest: u64, snapshot: i64) -> (Tree, Vec<DigestCheck>) {
    let mut fixture = Fixture::new();
    fixture.create("/a", None);
    fixture
        .tree
        .await_snapshot_digest(Zxid(zxid), DIGEST_VERSION, digest, Zxid(snapshot));

    let checks = ["/b", "/c"].map(|path| {
        fixture.zxid += 1;
        let header = TxnHeader {
            session: SessionId(7),
            cxid: 0,
            zxid: Zxid(fixture.zxid),
            time: 1000 * fixture.zxid,
        };
        let digest = Some(TxnDigest {
            version: DIGEST_VERSION,
            tree_digest: 1,
        });
        fixture
            .tree
            .replay(&TxnEntry {
                header,
                txn: create(path, None, open_acl(), false),
                digest,
            })
            .digest
    });

    (fixture.tree, checks.to_vec())
}

#[test]
fn the_digest_of_a_fuzzy_snapshot_is_compared_at_its_own_transaction_and_none_before_it() {
    let (right, _) = with_awaited(0, 0, 0);
    let right = right.digest();
    for (digest, differ) in [(right, 1), (right ^ 1, 2)] {
        let (tree, checks) = with_awaited(3, digest, 1);
        assert_eq!(
            checks[0],
            DigestCheck::Unchecked,
            "the tree may mix two moments"
        );
        // The transaction that ends the wait is compared as well, and here it is always wrong.
        assert_eq!(
            (tree.digest_mismatches(), tree.is_awaiting_snapshot_digest()),
            (differ, false)
        );
    }
}

#[test]
fn the_digest_of_a_snapshot_that_is_older_than_its_name_is_ignored() {
    // Both transactions carry a wrong digest. The snapshot's, also wrong, makes a third mismatch
    // only if it is compared.
    for (snapshot, mismatches) in [(2, 3), (3, 2)] {
        let (tree, _) = with_awaited(2, 0, snapshot);
        assert_eq!(
            (tree.digest_mismatches(), tree.is_awaiting_snapshot_digest()),
            (mismatches, false)
        );
    }
}

#[test]
fn without_digests_nothing_is_computed_or_compared() {
    let mut tree = Tree::new(TreeOptions {
        digest_enabled: false,
        ..options()
    });
    let header = TxnHeader {
        session: SessionId(7),
        cxid: 0,
        zxid: Zxid(128),
        time: 0,
    };
    let digest = Some(TxnDigest {
        version: DIGEST_VERSION,
        tree_digest: 1,
    });
    let entry = TxnEntry {
        header,
        txn: create("/a", None, open_acl(), false),
        digest,
    };

    assert_eq!(
        tree.apply(&entry, &mut vec![]).digest,
        DigestCheck::Unchecked
    );
    assert_eq!(
        (
            tree.digest(),
            tree.digest_log().count(),
            tree.digest_mismatches()
        ),
        (0, 0, 0)
    );
}

fn record(path: &str, acl: i64, owner: i64) -> Vec<u8> {
    let mut out = Vec::new();
    let mut w = oxkeeper_proto::jute::Writer::new(&mut out);
    w.buffer(Some(path.as_bytes()));
    w.buffer(Some(b"d"));
    w.long(acl);
    w.stat_persisted(&StatPersisted {
        ephemeral_owner: owner,
        ..StatPersisted::default()
    });
    out
}

fn load(records: &[Vec<u8>]) -> Result<Loaded, LoadError> {
    let end = [0, 0, 0, 1, b'/'];
    let bytes = [&[0; 8][..], &records.concat(), &end].concat();
    ImageLoader::load(options(), &bytes).map(|(loaded, _)| loaded)
}

#[test]
fn loaded_names_that_no_client_can_create_survive_the_next_snapshot() {
    let paths = ["", "/a\u{1f600}", "/a\u{1f601}", "/a\u{fffd}\u{fffd}"];
    let mut tree = load(&paths.map(|path| record(path, -1, 0))).unwrap().tree;

    let image = tree.freeze();
    let mut cursor = tree.image_cursor(image);
    let mut bytes = Vec::new();
    while tree.image_next(&mut cursor, &mut bytes, 1024) == ImageProgress::More {}

    let (reloaded, _) = ImageLoader::load(options(), &bytes).unwrap();
    assert!(paths[1..].iter().all(|path| reloaded.tree.contains(path)));
    assert_eq!(reloaded.tree.digest(), tree.digest());
}

#[test]
fn bad_snapshots_are_refused_with_path_and_offset() {
    let root = || record("", -1, 0);
    let error = load(&[root(), record("/a", -1, 0), record("/b/c", -1, 0)]).unwrap_err();
    assert_eq!(
        error.kind,
        LoadErrorKind::MissingParent {
            path: "/b/c".into()
        }
    );
    assert_eq!(
        (error.at as usize, error.nodes, &error.last_path[..]),
        (8 + root().len() * 2 + 2, 2, "/a")
    );

    let kind = |records: &[Vec<u8>]| load(records).unwrap_err().kind;
    assert_eq!(kind(&[]), LoadErrorKind::MissingRoot);
    assert_eq!(kind(&[record("/a", -1, 0)]), LoadErrorKind::MissingRoot);
    assert_eq!(
        kind(&[root(), root()]),
        LoadErrorKind::Duplicate { path: "/".into() }
    );
    assert_eq!(
        kind(&[root(), record("/a", -1, 0), record("/a", -1, 0)]),
        LoadErrorKind::Duplicate { path: "/a".into() }
    );
    assert_eq!(
        kind(&[root(), record("a", -1, 0)]),
        LoadErrorKind::BadPath { path: "a".into() }
    );
    assert_eq!(
        kind(&[root(), record("/a/", -1, 0)]),
        LoadErrorKind::BadPath { path: "/a/".into() }
    );

    let raw = 0xff00_0100_0000_0001_u64 as i64;
    assert_eq!(
        kind(&[root(), record("/a", -1, raw)]),
        LoadErrorKind::UnknownOwner {
            path: "/a".into(),
            raw
        }
    );

    let mut loader = ImageLoader::new(options());
    loader.feed(&[0, 0, 0, 0, 0, 0]).unwrap();
    assert_eq!(
        loader.finish().unwrap_err().kind,
        LoadErrorKind::Truncated { left: 2 }
    );

    let negative = ImageLoader::load(options(), &[0xff; 8]).unwrap_err();
    assert_eq!(
        negative.kind,
        LoadErrorKind::NegativeCount {
            what: "sessions",
            count: -1
        }
    );
}

#[test]
fn a_node_with_an_unlisted_acl_denies_access_until_replay() {
    let loaded = load(&[record("", -1, 0), record("/a", 5, 0)]).unwrap();
    assert_eq!(loaded.acls_missing, 1);
    let mut tree = loaded.tree;
    assert_eq!(tree.node("/a").unwrap().acl()[0].perms, Perms(0));

    let entry = records::entry(
        SessionId(7),
        Zxid(3),
        create("/a", None, read_by("x"), false),
    );
    let outcome = tree.replay(&entry);

    assert_eq!(
        (outcome.error, outcome.refused),
        (ErrorCode::NodeExists, true)
    );
    assert_eq!(
        (&tree.node("/a").unwrap().acl()[..], tree.acl_count()),
        (&read_by("x")[..], 1)
    );
}

#[test]
fn writing_the_config_tolerates_a_missing_system_node() {
    let mut fixture = Fixture::new();
    for path in ["/zookeeper/config", "/zookeeper/quota", "/zookeeper"] {
        assert_eq!(fixture.delete(path).error, ErrorCode::Ok);
    }
    fixture
        .tree
        .write_config("version=0", Zxid::ZERO, Millis(1));
    assert!(fixture.tree.node("/zookeeper/config").is_none());
}

#[test]
fn a_deep_tree_is_walked_without_deep_recursion() {
    let mut fixture = Fixture::new();
    let mut path = String::new();
    for _ in 0..5000 {
        path.push_str("/d");
        fixture.create(&path, None);
    }
    assert_eq!(
        (
            fixture.tree.descendants("/d"),
            fixture.tree.node(&path).unwrap().path()
        ),
        (4999, path)
    );
}

#[test]
fn an_image_costs_memory_only_for_what_changes() {
    let mut fixture = Fixture::new();
    for n in 0..1000 {
        fixture.create(&format!("/n{n}"), None);
    }

    let id = fixture.tree.freeze();
    assert_eq!(
        (fixture.tree.image_changed(id), fixture.tree.image_zxid(id)),
        (0, Zxid(1000))
    );

    for version in 1..=5 {
        fixture.set_data("/n1", "x", version);
    }
    fixture.create("/new", None);
    assert_eq!(
        fixture.tree.image_changed(id),
        2,
        "the node that was written, and the root as a parent"
    );

    fixture.tree.thaw(id);
}

#[test]
fn readers_on_other_threads_may_share_the_tree() {
    fn check<T: Send + Sync>(_: &T) {}
    check(&Tree::new(options()));
}

#[test]
fn the_time_of_the_last_write_survives_a_snapshot() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.tree.last_write_time(), None);

    fixture.create("/a", None);
    fixture.create("/b", None);
    fixture.set_data("/a", "x", 1);
    fixture.apply(Txn::CreateSession { timeout_ms: 1 });
    fixture
        .tree
        .write_config("version=9", Zxid(9), Millis(9000));
    assert_eq!(fixture.tree.last_write_time(), Some(Millis(3000)));

    let mut bytes = Vec::new();
    let image = fixture.tree.freeze();
    let mut cursor = fixture.tree.image_cursor(image);
    fixture.tree.image_next(&mut cursor, &mut bytes, 1 << 20);
    let (loaded, _) = ImageLoader::load(options(), &bytes).unwrap();
    assert_eq!(loaded.tree.last_write_time(), Some(Millis(3000)));

    fixture.tree.reduce_to_outline();
    assert_eq!(fixture.tree.last_write_time(), Some(Millis(3000)));
}

/// The digest of a JVM that encodes the non-ASCII paths as given.
fn digest_with_paths(tree: &Tree, encoded: &[(&str, &[u8])]) -> u64 {
    let mut digest = tree.digest();
    for (path, bytes) in encoded {
        let Some(node) = tree.node(path) else {
            continue;
        };
        let content = [bytes, node.data().unwrap_or_default()].concat();
        digest += node_digest_of(
            ContentCrc(crc32fast::hash(&content)),
            &node.stat_persisted(),
        );
        digest -= u64::from(node.digest());
    }
    digest
}

#[test]
fn digests_match_in_the_charsets_of_other_locales() {
    let ascii: [(&str, &[u8]); 3] = [("/é", b"/?"), ("/é/a", b"/?/a"), ("/é/a/ü日", b"/?/a/??")];
    let latin1: [(&str, &[u8]); 3] = [
        ("/é", b"/\xe9"),
        ("/é/a", b"/\xe9/a"),
        ("/é/a/ü日", b"/\xe9/a/\xfc?"),
    ];
    let txns = [
        create("/é", Some(b"one"), open_acl(), false),
        create("/é/a", None, open_acl(), false),
        create("/é/a/ü日", Some(b"two"), open_acl(), true),
        create("/zookeeper/é", None, open_acl(), false),
        records::set_txn("/é/a", Some("three".into()), 1),
        Txn::SetAcl {
            path: "/é".into(),
            acl: read_by("ann:x"),
            version: 1,
        },
        Txn::CloseSession { paths: None },
        records::delete_txn("/é/a"),
        records::delete_txn("/é"),
    ];

    for first_compared in 0..txns.len() {
        let mut fixture = Fixture::new();
        for (index, txn) in txns.iter().enumerate() {
            assert!(!fixture.apply(txn.clone()).is_refused());
            if index < first_compared {
                continue;
            }

            for encoded in [&ascii[..], &latin1, &[]] {
                let digest = digest_with_paths(&fixture.tree, encoded);
                assert!(fixture.tree.matches_digest(digest), "{txn:?}");
                assert!(!fixture.tree.matches_digest(digest + 1), "{txn:?}");
            }
            assert_eq!(
                fixture.tree.digest_depends_on_charset(),
                fixture.tree.contains("/é")
            );
        }
    }
}

#[test]
fn other_data_under_a_non_ascii_path_is_a_mismatch() {
    let mut leader = Fixture::new();
    leader.create("/é", Some(b"right"));
    let digest = digest_with_paths(&leader.tree, &[("/é", b"/?")]);

    for (data, is_same) in [(b"right", true), (b"wrong", false)] {
        let mut follower = Fixture::new();
        follower.create("/é", Some(data));
        assert_eq!(follower.tree.matches_digest(digest), is_same);
    }
}
