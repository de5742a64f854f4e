//! `mv`, `cp`, `import` and `deleteall` lose no data and open no node.

use crate::processes::window::Window;
use crate::processes::{Trio, create, eventually, signal, wait};
use crate::shell_subtrees::Stage;
use oxkeeper_client::{CreateMode, ErrorCode};
use serde_json::json;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

const OPEN: &str = "world:anyone:cdrwa";
const READ_ONLY: &str = "world:anyone:r";

/// An export of a root and one child for each further ACL.
fn export(root: &str, children: &[&str]) -> String {
    let mut nodes = vec![json!({"path": "", "text": "0", "acl": [root]})];
    nodes.extend(
        children
            .iter()
            .enumerate()
            .map(|(at, acl)| json!({"path": format!("/{at}"), "text": "0", "acl": [acl]})),
    );
    json!({"format": "oxkeeper-subtree-1", "path": "/", "nodes": nodes}).to_string()
}

#[test]
fn a_destination_inside_the_source_is_refused_under_any_address() {
    let stage = Stage::new("shell-within");
    let other = Stage::new("shell-within-other");
    for host in ["127.0.0.1", "localhost"] {
        let inside = format!("{host}:{}/app/old", stage.server.port);
        assert!(
            stage
                .run(&["mv", "/app", &inside])
                .refused()
                .contains("is within")
        );
        let chroot = format!("--server={}/app", stage.address());
        assert!(
            stage
                .run(&[&chroot, "cp", "-r", "/", &inside])
                .refused()
                .contains("is within")
        );
    }
    assert!(stage.has("/app/config/old") && !stage.has("/app/old"));

    stage.ok(&["set", "/app", "new"]);
    stage.ok(&[
        "cp",
        "-r",
        "-f",
        "/app",
        &format!("{}/app", other.address()),
    ]);
    assert_eq!(other.data("/app"), "new");
    let moved = stage.run(&["mv", "/app", &format!("{}/app/old", other.address())]);
    assert!(
        moved.code == 0 && moved.err.contains("TTL"),
        "{}",
        moved.err
    );
    assert!(!stage.has("/app") && other.has("/app/old/config/old"));

    let trio = Trio::start("shell-within-trio");
    trio.wait_for_leader(3);
    create(&trio.client(1), "/app", "");
    for (from, to) in [(1, 2), (2, 3), (3, 1)] {
        let [from, to] = [from, to].map(|id| format!("127.0.0.1:{}/app", trio.port(id)));
        assert!(
            stage
                .run(&["mv", &from, &format!("{to}/old")])
                .refused()
                .contains("is within")
        );
    }
}

#[test]
fn a_move_keeps_every_acknowledged_write() {
    let stage = Stage::new("shell-move-race");
    // In one transaction, and in several.
    for size in [1, 600] {
        let [from, to, later] = ["from", "to", "later"].map(|name| format!("/{name}{size}"));
        stage.save("tree.json", export(OPEN, &vec![OPEN; size]));
        stage.ok(&["import", "-R", &from, "tree.json"]);

        let client = stage.client();
        let node = format!("{from}/0");
        let is_over = AtomicBool::new(false);
        let (moved, last) = std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                (1..)
                    .take_while(|n: &u64| {
                        !is_over.load(SeqCst) && client.set(&node, n.to_string(), -1).is_ok()
                    })
                    .count()
            });
            let moved = stage.run(&["mv", &from, &to]);
            is_over.store(true, SeqCst);
            (moved, writer.join().unwrap())
        });

        assert!(
            moved.code == 0 || moved.err.contains("another client changed"),
            "{}",
            moved.err
        );

        let holder = if moved.code == 0 { &to } else { &from };
        stage.ok(&["mv", holder, &later]);
        assert_eq!(stage.data(&format!("{later}/0")), last.to_string());
        assert!(!stage.has(holder));
    }
}

#[test]
fn masked_digests_and_ephemerals_stop_a_transfer_before_it_writes() {
    let stage = Stage::new("shell-masked");
    stage
        .script(
            &[],
            b"addauth digest u:p\nsetAcl /app/config auth::cdrwa,world:anyone:r\n",
        )
        .ok();
    assert!(
        stage
            .run(&["export", "-R", "/app", "app.json"])
            .err
            .contains("masked")
    );
    for words in [
        &["mv", "/app", "/new"][..],
        &["cp", "-r", "/app", "/new"],
        &["import", "-R", "/new", "app.json"],
    ] {
        assert!(
            stage.run(words).refused().contains("digest:u:x is masked"),
            "{words:?}"
        );
        assert!(!stage.has("/new"));
    }
    stage.ok(&["import", "-R", "-f", "/forced", "app.json"]);
    assert_eq!(stage.data("/forced/config/old"), "timeout=4");
    stage
        .script(
            &[],
            b"addauth digest u:p\ncp -r /app /copy\nmv /app /new\ndiff /new /copy\n",
        )
        .ok();
    stage
        .script(&[], b"addauth digest u:p\nset /new/config mine\n")
        .ok();

    let owner = stage.client();
    owner.create("/new/a", "", CreateMode::Ephemeral).unwrap();
    assert!(
        stage
            .run(&["mv", "/new", "/app"])
            .refused()
            .contains("/new/a is ephemeral")
    );
    assert!(!stage.has("/app"));
}

#[test]
fn a_failed_or_killed_import_opens_no_node() {
    let stage = Stage::new("shell-import-fails");
    let client = stage.client();
    stage.save("bad.json", export(READ_ONLY, &["nonsense:x:r"]));
    assert!(
        stage
            .run(&["import", "-R", "/bad", "bad.json"])
            .refused()
            .contains("Acl is not valid : /bad/0")
    );
    assert_eq!(client.get_acl("/bad").unwrap().0.len(), 1);

    stage.save("large.json", export(READ_ONLY, &vec![OPEN; 10_000]));
    for (number, path) in [(2, "/interrupted"), (9, "/killed")] {
        let mut import = stage
            .command(&["--quiet", "import", "-R", path, "large.json"])
            .spawn()
            .unwrap();
        eventually("the import has begun", || {
            client.exists(path, false).unwrap().is_some()
        });
        signal(&import, number);
        wait(&mut import);
        assert!(
            client
                .create(&format!("{path}/x"), "", CreateMode::Persistent)
                .unwrap_err()
                .is(ErrorCode::NoAuth)
        );
    }
    assert_eq!(client.get_acl("/interrupted").unwrap().0.len(), 1);
}

#[test]
fn import_does_not_replace_data_by_accident() {
    let stage = Stage::new("shell-import-data");
    stage.ok(&["export", "-R", "/app", "app.json"]);
    assert!(
        stage
            .run(&["import", "/app", "app.json"])
            .refused()
            .contains("add -R")
    );
    let mut window = Window::open(stage.command(&[]), 120, 24);
    window.shows(") 0]");
    window.types("import -f /app app.json\r");
    window.shows("[y/N]");
    window.types("n\r");
    window.shows(") 1]");
    assert_eq!(stage.data("/app"), "hello");
    stage.ok(&["import", "-f", "/app", "app.json"]);
    assert!(stage.data("/app").starts_with("{\"format\""));
}

#[test]
fn deleteall_handles_paths_that_exceed_one_request() {
    let stage = Stage::new("shell-deep");
    let client = stage.client();
    let name = format!("/{}", "d".repeat(1000));
    for depth in 1..=60 {
        create(&client, &name.repeat(depth), "");
    }
    stage.ok(&["deleteall", &name]);
    assert!(!stage.has(&name));
}

#[test]
fn progress_is_shown_on_terminals_only() {
    let stage = Stage::new("shell-progress");
    let shown = |words: &[&str]| {
        rexpect::session::spawn_command(stage.command(words), Some(60_000))
            .unwrap()
            .exp_eof()
            .unwrap()
    };

    for (words, bar) in [
        (&["export", "-R", "/app", "app.json"][..], "Exporting ["),
        (&["import", "-R", "/new", "app.json"], "Importing ["),
        (&["cp", "-r", "-f", "/app", "/new"], "Copying ["),
        (&["diff", "/app", "/new"], "Comparing ["),
        (&["deleteall", "/new"], "Deleting ["),
    ] {
        assert!(shown(words).contains(bar), "{bar}");
    }

    assert_eq!(shown(&["--quiet", "diff", "/app", "/app"]), "");
    assert_eq!(
        stage
            .command(&["diff", "/app", "/app"])
            .output()
            .unwrap()
            .stderr,
        b""
    );
}
