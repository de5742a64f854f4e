//! A queue still works after `import`, `cp` and `mv`.

use crate::shell_subtrees::Stage;
use oxkeeper_client::CreateMode::{Persistent, PersistentSequential};
use oxkeeper_client::{Acl, Id, Perms};
use serde_json::json;

/// Adds `created` items to a new queue, and deletes all but those in `kept`.
fn queue(stage: &Stage, path: &str, created: u32, kept: std::ops::Range<u32>) {
    let client = stage.client();
    client.create(path, "", Persistent).unwrap();
    for number in 0..created {
        let item = client
            .create(&format!("{path}/n-"), "", PersistentSequential)
            .unwrap();
        if !kept.contains(&number) {
            client.delete(&item, -1).unwrap();
        }
    }
}

fn next_number(stage: &Stage, path: &str) -> u32 {
    let item = stage
        .client()
        .create(&format!("{path}/n-"), "", PersistentSequential)
        .unwrap();
    item.rsplit_once('-').unwrap().1.parse().unwrap()
}

#[test]
fn import_keeps_every_counter_and_the_acls() {
    let stage = Stage::new("sequence-import");
    queue(&stage, "/app/busy", 9, 3..6);
    queue(&stage, "/app/drained", 4, 0..0);
    let producers = [Acl::new(
        Perms(Perms::CREATE.0 | Perms::READ.0),
        Id::anyone(),
    )];
    stage
        .client()
        .set_acl("/app/drained", &producers, -1)
        .unwrap();

    stage.ok(&["export", "-R", "/app", "app.json"]);
    assert!(
        stage
            .ok(&["import", "-R", "-n", "/copy", "app.json"])
            .contains("sequence /copy/busy  (3 -> 9)\n")
    );
    stage.ok(&["import", "-R", "/copy", "app.json"]);

    assert_eq!(stage.ok(&["diff", "/app", "/copy"]), "");
    assert_eq!(
        (
            next_number(&stage, "/copy/busy"),
            next_number(&stage, "/copy/drained")
        ),
        (9, 4)
    );
    assert!(
        stage
            .run(&["import", "-R", "/copy", "app.json"])
            .err
            .ends_with("changes: 0\n")
    );
}

#[test]
fn an_export_without_counters_gets_them_from_the_names() {
    let stage = Stage::new("sequence-old");
    let node = |path| json!({"path": path, "text": "", "acl": ["world:anyone:cdrwa"]});
    let nodes = ["", "/n-0000012000", "/n-0000012001", "/at-1798182149"].map(node);
    let mut export = json!({"format": "oxkeeper-subtree-1", "path": "/queue", "nodes": nodes});
    std::fs::write(stage.scratch.0.join("old.json"), export.to_string()).unwrap();
    stage.ok(&["import", "-R", "/queue", "old.json"]);
    assert_eq!(next_number(&stage, "/queue"), 12002);

    export["sequences"] = json!({"": 2_000_000_000});
    std::fs::write(stage.scratch.0.join("huge.json"), export.to_string()).unwrap();
    let error = stage.run(&["import", "-R", "/huge", "huge.json"]).refused();
    assert!(
        error.contains("/huge: the sequence counter is 3 instead of 2000000000"),
        "{error}"
    );
    assert!(
        stage
            .ok(&["import", "-R", "-n", "-f", "/huge", "huge.json"])
            .contains("(3 -> 2000000000)")
    );
}

#[test]
fn a_copied_or_moved_queue_continues_its_numbers() {
    let stage = Stage::new("sequence-copy");
    let other = Stage::new("sequence-copy-other");
    queue(&stage, "/queue", 7, 2..5);
    stage.ok(&["cp", "-r", "/queue", "/copied"]);
    stage.ok(&["mv", "/queue", "/moved"]);
    assert_eq!(
        (
            next_number(&stage, "/copied"),
            next_number(&stage, "/moved")
        ),
        (7, 7)
    );
    stage.ok(&["mv", "/moved", &format!("{}/far", other.address())]);
    assert_eq!(next_number(&other, "/far"), 8);
}

#[test]
fn a_copied_or_moved_empty_queue_continues_its_numbers() {
    let stage = Stage::new("sequence-empty");
    let other = Stage::new("sequence-empty-other");
    queue(&stage, "/queue", 7, 0..0);

    stage.ok(&["cp", "/queue", "/alone"]);
    stage.ok(&["cp", "-r", "/queue", "/copied"]);
    stage.ok(&["mv", "/queue", "/moved"]);
    stage.ok(&["mv", "/moved", &format!("{}/far", other.address())]);

    assert_eq!(next_number(&stage, "/alone"), 0);
    assert_eq!(next_number(&stage, "/copied"), 7);
    assert_eq!(next_number(&other, "/far"), 7);
}

#[test]
fn a_counter_that_is_not_kept_is_named_with_its_remedy() {
    let stage = Stage::new("sequence-unkept");
    queue(&stage, "/queue", 7, 0..0);
    let client = stage.client();
    let acl = [Acl::new(
        Perms(Perms::READ.0 | Perms::ADMIN.0),
        Id::anyone(),
    )];
    client.set_acl("/queue", &acl, -1).unwrap();

    for (words, path) in [
        (&["cp", "-r", "/queue", "/copied"][..], "/copied"),
        (&["mv", "/queue", "/moved"], "/moved"),
    ] {
        let ran = stage.run(words);
        let note = format!("these sequence counters were not kept: {path} (7). To set one");
        assert!(ran.code == 0 && ran.err.contains(&note), "{}", ran.err);
    }

    client
        .set_acl("/moved", &[Acl::new(Perms::ALL, Id::anyone())], -1)
        .unwrap();
    let mut export: serde_json::Value =
        serde_json::from_str(&stage.ok(&["export", "-R", "/moved", "-"])).unwrap();
    export["sequences"] = json!({"": 7});
    std::fs::write(stage.scratch.0.join("moved.json"), export.to_string()).unwrap();
    stage.ok(&["import", "-R", "-f", "/moved", "moved.json"]);
    assert_eq!(next_number(&stage, "/moved"), 7);
}
