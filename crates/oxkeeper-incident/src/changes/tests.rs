//! Scans of handmade data directories.

use super::*;
use crate::internal::{export_before, find_changes};
use oxkeeper_launcher::records::{self, delete_txn};
use oxkeeper_proto::txn::Txn;
use oxkeeper_storage::log::format::{header, write_record};
use oxkeeper_storage::snapshot::{SnapshotOptions, write_snapshot};
use oxkeeper_storage::{Dirs, RealDisk};
use oxkeeper_tree::{Tree, TreeOptions};
use oxkeeper_types::{Id, SessionId, acl};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Transaction N has the time N seconds.
struct Fixture {
    _dir: tempfile::TempDir,
    dirs: Dirs,
    tree: Tree,
    log: (Zxid, Vec<u8>),
    session: SessionId,
    cxid: i32,
}

impl Fixture {
    fn new() -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        let dirs = Dirs::new(dir.path(), None);
        std::fs::create_dir(&dirs.logs).unwrap();
        let mut history = Fixture {
            _dir: dir,
            dirs,
            tree: Tree::new(TreeOptions::default()),
            log: (Zxid(1), Vec::new()),
            session: SessionId(7),
            cxid: 1,
        };
        history.snapshot();
        history
    }

    fn snapshot(&mut self) {
        self.snapshot_named(self.tree.last_processed());
    }

    fn snapshot_named(&mut self, zxid: Zxid) {
        let image = self.tree.freeze();
        let mut cursor = self.tree.image_cursor(image);
        let mut next = |out: &mut Vec<u8>, bytes| self.tree.image_next(&mut cursor, out, bytes);
        write_snapshot(
            Arc::new(RealDisk),
            &self.dirs,
            zxid,
            &SnapshotOptions::default(),
            0,
            &mut next,
        )
        .unwrap();
        self.tree.thaw(image);
        self.log = (Zxid(self.tree.last_processed().0 + 1), header().to_vec());
    }

    fn add(&mut self, txn: Txn) {
        let zxid = Zxid(self.tree.last_processed().0 + 1);
        let header = TxnHeader {
            session: self.session,
            cxid: self.cxid,
            zxid,
            time: zxid.0 * 1000,
        };
        let entry = TxnEntry {
            header,
            txn,
            digest: None,
        };
        let mut body = Vec::new();
        self.tree.replay(&entry);
        entry.write(&mut body);
        write_record(&mut self.log.1, &body);
        std::fs::write(self.dirs.log_path(self.log.0), &self.log.1).unwrap();
    }

    fn create(&mut self, path: &str, data: &str) {
        self.add(records::create_txn(path, Some(data.to_owned().into())));
    }

    fn set(&mut self, path: &str, data: &str) {
        self.add(records::set_txn(path, Some(data.to_owned().into()), 1));
    }

    fn files(&self, should_continue: impl Fn() -> bool + Send + Sync + 'static) -> Files {
        Files::list(
            Arc::new(RealDisk),
            self.dirs.clone(),
            None,
            Arc::default(),
            Arc::new(should_continue),
        )
        .unwrap()
    }

    fn scan(&self, request: &Request, access: &dyn Access) -> Value {
        find_changes(&self.files(|| true), request, access)
            .unwrap()
            .into_json(&Clients::default())
    }
}

fn request(path: &str, is_recursive: bool) -> Request {
    Request {
        path: path.into(),
        is_recursive,
        since: None,
        limit: 100,
    }
}

fn summary(result: &Value) -> Vec<String> {
    let text = |value: &Value| value.as_str().unwrap_or("-").to_owned();
    let line = |row: &Value| {
        [
            &row["operation"],
            &row["path"],
            &row["old"]["text"],
            &row["new"]["text"],
        ]
        .map(text)
        .join(" ")
    };
    result["rows"]
        .as_array()
        .unwrap()
        .iter()
        .map(line)
        .collect()
}

struct Anonymous;

impl Access for Anonymous {
    fn allows(&self, acl: &[Acl], perms: Perms) -> bool {
        acl.iter()
            .any(|entry| entry.id == Id::anyone() && entry.perms.grants_any(perms))
    }

    fn visible_acl(&self, acl: &[Acl]) -> Vec<Acl> {
        acl.to_vec()
    }
}

#[test]
fn old_values_come_from_the_snapshot_or_the_log_and_failed_writes_do_not_count() {
    let mut history = Fixture::new();
    history.create("/a", "1");
    history.create("/ab", "other");
    history.snapshot();
    history.set("/a", "2");
    history.add(Txn::Multi(vec![
        delete_txn("/a"),
        Txn::Error { code: -101 },
    ]));
    history.add(delete_txn("/a"));

    let all = history.scan(&request("/a", true), &FullAccess);
    assert_eq!(
        summary(&all),
        ["create /a - 1", "set /a 1 2", "delete /a 2 -"]
    );
    assert_eq!(
        (&all["partial"], &all["rows"][2]["undo"]),
        (&json!(false), &json!("recover /a 0x5"))
    );
    for request in [
        Request {
            limit: 2,
            ..request("/a", false)
        },
        Request {
            since: Some(Since::Time(2500)),
            ..request("/a", false)
        },
    ] {
        assert_eq!(
            summary(&history.scan(&request, &FullAccess)),
            ["set /a 1 2", "delete /a 2 -"]
        );
    }
}

#[test]
fn a_recursive_delete_is_undone_from_its_start() {
    let mut history = Fixture::new();
    ["/it's", "/it's/a", "/it's/a/x", "/it's/b", "/it's/old"]
        .iter()
        .for_each(|path| history.create(path, path));
    history.add(delete_txn("/it's/old"));
    (0..11).for_each(|_| history.set("/it's/b", "new"));
    ["/it's/a/x", "/it's/a", "/it's/b", "/it's"]
        .iter()
        .for_each(|path| history.add(delete_txn(path)));

    let result = history.scan(
        &Request {
            limit: 1,
            ..request("/it's", false)
        },
        &FullAccess,
    );
    assert_eq!(result["rows"][0]["undo"], r#"recover -R "/it's" 0x12"#);

    let export = |bytes_max| {
        export_before(
            &history.files(|| true),
            &request("/it's", true),
            Zxid(0x12),
            &FullAccess,
            bytes_max,
        )
    };
    let entries = oxkeeper_export::json::Export::decode(&export(1 << 20).unwrap().document)
        .unwrap()
        .entries;
    assert_eq!(
        Vec::from_iter(entries.iter().map(|entry| entry.path.as_str())),
        ["", "/a", "/a/x", "/b"]
    );
    assert_eq!(entries[3].data, b"new");
    assert!(
        export(200)
            .err()
            .unwrap()
            .to_string()
            .contains("held more than")
    );
}

#[test]
fn the_limit_of_an_export_covers_escapes_and_acls() {
    let mut history = Fixture::new();
    history.create("/a", &"\0".repeat(9000));
    let acl = vec![Acl::new(Perms::ALL, Id::new("sasl", "\"".repeat(1000)))];
    history.add(Txn::SetAcl {
        path: "/a".into(),
        acl,
        version: 1,
    });
    history.set("/a", "");

    let export = |before| {
        export_before(
            &history.files(|| true),
            &request("/a", true),
            Zxid(before),
            &FullAccess,
            10_000,
        )
    };
    let document = String::from_utf8(export(2).unwrap().document).unwrap();
    assert!(json!(document).to_string().len() < 13_400);
    assert!(
        export(3)
            .err()
            .unwrap()
            .to_string()
            .contains("held more than")
    );
}

#[test]
fn the_acls_of_the_time_decide_what_is_shown() {
    let mut history = Fixture::new();
    let set_acl = |acl| Txn::SetAcl {
        path: "/a".into(),
        acl,
        version: 1,
    };
    history.create("/a", "public");
    history.add(set_acl(vec![Acl::new(Perms::ALL, Id::new("sasl", "ann"))]));
    history.snapshot();
    history.set("/a", "secret");
    history.create("/a/secret-name", "");
    history.set("/a", "public again");
    history.add(set_acl(acl::open_acl()));
    history.set("/a", "last");

    let result = history.scan(&request("/a", true), &Anonymous);
    assert_eq!(
        summary(&result),
        [
            "create /a - public",
            "setAcl /a - -",
            "set /a public again last"
        ]
    );
    assert!(
        result["partial"] == true
            && result["notes"]
                .to_string()
                .contains("4 change(s) are hidden"),
        "{result}"
    );

    let export = export_before(
        &history.files(|| true),
        &request("/a", true),
        Zxid(5),
        &Anonymous,
        1 << 20,
    )
    .unwrap();
    assert!(
        export.notes[0].starts_with("2 node(s) are left out")
            && !String::from_utf8(export.document)
                .unwrap()
                .contains("secret")
    );
}

#[test]
fn missing_logs_are_reported_and_never_yield_a_wrong_old_value() {
    let mut history = Fixture::new();
    history.create("/a", "1");
    for value in ["2", "3", "4"] {
        history.snapshot();
        history.set("/a", value);
    }

    // After the scan has listed the files and opened the first log.
    let progress = Arc::<Progress>::default();
    let purged = history.dirs.log_path(Zxid(3));
    let reads = std::sync::atomic::AtomicUsize::new(0);
    let purge = move || reads.fetch_add(1, Relaxed) != 3 || std::fs::remove_file(&purged).is_ok();
    let files = Files::list(
        Arc::new(RealDisk),
        history.dirs.clone(),
        None,
        progress,
        Arc::new(purge),
    )
    .unwrap();

    let result = find_changes(&files, &request("/a", false), &FullAccess)
        .unwrap()
        .into_json(&Clients::default());
    assert_eq!(
        summary(&result),
        ["create /a - 1", "set /a 1 2", "set /a 3 4"]
    );
    assert!(
        result["partial"] == true
            && result["notes"]
                .to_string()
                .contains("log.3 was purged during the read"),
        "{result}"
    );

    let result = history.scan(&request("/a", false), &FullAccess);
    assert!(
        result["notes"]
            .to_string()
            .contains("changes after 0x2 and up to 0x3 may be missing"),
        "{result}"
    );

    std::fs::remove_file(history.dirs.log_path(Zxid(1))).unwrap();
    let result = history.scan(
        &Request {
            since: Some(Since::Time(0)),
            ..request("/a", false)
        },
        &FullAccess,
    );
    assert_eq!(
        (&result["from_zxid"], &result["from_ms"]),
        (&json!("0x2"), &json!(2000))
    );
    assert!(
        result["notes"][0]
            .as_str()
            .unwrap()
            .contains("later than requested"),
        "{result}"
    );
}

#[test]
fn a_scan_can_be_cancelled_and_stops_at_the_committed_transaction() {
    let mut history = Fixture::new();
    history.create("/a", &"\u{e9}".repeat(VALUE_BYTES_MAX));
    history.set("/a", "uncommitted");
    assert!(find_changes(&history.files(|| false), &request("/a", false), &FullAccess).is_err());

    let files = Files::list(
        Arc::new(RealDisk),
        history.dirs.clone(),
        Some(Zxid(1)),
        Arc::default(),
        Arc::new(|| true),
    );
    let result = find_changes(&files.unwrap(), &request("/a", false), &FullAccess)
        .unwrap()
        .into_json(&Clients::default());
    let value = json!({
        "text": "\u{e9}".repeat(VALUE_BYTES_MAX / 2),
        "bytes": 2 * VALUE_BYTES_MAX,
        "truncated": true,
    });
    assert_eq!(
        (
            result["rows"].as_array().unwrap().len(),
            &result["rows"][0]["new"]
        ),
        (1, &value)
    );
}

fn exported(history: &Fixture, before: i64) -> Result<(Vec<String>, Export), ScanError> {
    let export = export_before(
        &history.files(|| true),
        &request("/a", true),
        Zxid(before),
        &FullAccess,
        1 << 20,
    )?;
    let entries = oxkeeper_export::json::Export::decode(&export.document)
        .unwrap()
        .entries;
    Ok((
        entries.into_iter().map(|entry| entry.path).collect(),
        export,
    ))
}

#[test]
fn an_undo_says_what_it_leaves_out() {
    let mut history = Fixture::new();
    ["/a", "/a/1", "/a/2", "/a/3"]
        .iter()
        .for_each(|path| history.create(path, ""));
    history.add(delete_txn("/a/1"));
    history.snapshot();
    history.session = SessionId(8);
    history.add(delete_txn("/a/2"));
    history.session = SessionId(9);
    history.create("/a/4", "");
    history.session = SessionId(8);
    ["/a/3", "/a/4", "/a"]
        .iter()
        .for_each(|path| history.add(delete_txn(path)));
    history.create("/a", "again");

    assert_eq!(
        history.scan(&request("/a", false), &FullAccess)["rows"][1]["undo"],
        "recover -R /a 0x6"
    );

    let (paths, export) = exported(&history, 6).unwrap();
    assert_eq!(paths, ["", "/2", "/3"]);
    let [earlier, writes] = &export.notes[..] else {
        panic!("{:?}", export.notes)
    };
    assert!(
        earlier.starts_with("1 node(s)") && earlier.ends_with("recover -R /a 0x5"),
        "{earlier}"
    );
    assert!(
        export.is_partial && writes.starts_with("1 write(s)"),
        "{writes}"
    );

    std::fs::remove_file(history.dirs.log_path(Zxid(1))).unwrap();
    assert!(
        exported(&history, 6).unwrap().1.notes[0].contains("may have begun before the oldest log")
    );
}

#[test]
fn a_fuzzy_snapshot_is_no_base_for_the_time_in_which_it_was_written() {
    let mut history = Fixture::new();
    ["/a", "/a/1", "/a/2"]
        .iter()
        .for_each(|path| history.create(path, "old"));
    history.log = (Zxid(4), header().to_vec());
    history.add(delete_txn("/a/1"));
    history.snapshot_named(Zxid(3));
    history.add(delete_txn("/a/2"));
    let deletes = || {
        history.scan(
            &Request {
                since: Some(Since::Zxid(Zxid(4))),
                ..request("/a", true)
            },
            &FullAccess,
        )
    };

    assert_eq!(exported(&history, 4).unwrap().0, ["", "/1", "/2"]);
    assert_eq!(
        summary(&deletes()),
        ["delete /a/1 old -", "delete /a/2 old -"]
    );

    std::fs::remove_file(history.dirs.snapshots.join("snapshot.0")).unwrap();
    assert!(
        exported(&history, 4)
            .err()
            .unwrap()
            .to_string()
            .contains("still writing")
    );
    assert_eq!(
        (summary(&deletes()), &deletes()["partial"]),
        (vec!["delete /a/2 old -".to_owned()], &json!(true))
    );
}

#[test]
fn only_the_first_change_of_a_node_in_a_multi_has_an_undo() {
    let mut history = Fixture::new();
    history.create("/a", "1");
    let set = records::set_txn("/a", None, 1);
    history.add(Txn::Multi(vec![set, delete_txn("/a")]));

    let rows = history.scan(&request("/a", false), &FullAccess)["rows"].take();
    assert_eq!(
        (&rows[1]["undo"], &rows[2]["undo"]),
        (&json!("recover /a 0x2"), &Value::Null)
    );
    assert_eq!(
        summary(&history.scan(
            &Request {
                limit: 1,
                ..request("/a", false)
            },
            &FullAccess
        )),
        ["delete /a  -"]
    );
}

#[test]
fn the_sessions_of_a_deletion_in_the_console_count_as_one() {
    let mut history = Fixture::new();
    ["/a", "/a/1", "/a/2"]
        .iter()
        .for_each(|path| history.create(path, ""));
    for (path, session) in ["/a/1", "/a/2", "/a"].into_iter().zip(10..) {
        history.session = SessionId(session);
        history.cxid = CONSOLE_XIDS.start + 1;
        history.add(delete_txn(path));
    }

    assert_eq!(
        history.scan(&request("/a", false), &FullAccess)["rows"][1]["undo"],
        "recover -R /a 0x4"
    );
}
