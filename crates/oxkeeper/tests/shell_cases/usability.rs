//! Protected nodes, missing parents, mistyped command lines, and what `status` reports about an
//! ensemble.

use crate::processes::Trio;
use crate::processes::shell::run;
use crate::shell_subtrees::Stage;
use serde_json::Value;
use std::process::Command;

#[test]
fn searches_skip_protected_nodes_and_fail_at_the_end() {
    let stage = Stage::new("shell-protected");
    stage.ok(&["create", "/app/z", "timeout=1"]);
    stage.ok(&["setAcl", "/app/config", "world:anyone:c"]);

    let report = "Insufficient permission : /app/config\n\
                  skipped 1 subtree(s) without READ permission; see 'help addauth'\n";
    for (command, output) in [
        (
            "tree /app",
            "/app\n├── config  (no READ permission)\n├── two words\n└── z\n",
        ),
        ("find /app", "/app\n/app/config\n/app/two words\n/app/z\n"),
        (
            "find -b 9 /app",
            "         9  /app/z\n         5  /app\n         3  /app/two words\n",
        ),
        ("grep timeout /app", "/app/z:1:timeout=1\n"),
        ("du /app", "          17          4  /app\n"),
        (
            "--output json find /app/config",
            "{\"path\":\"/app/config\",\"bytes\":null,\"children\":null}\n",
        ),
    ] {
        let ran = stage.run(&Vec::from_iter(command.split(' ')));
        assert_eq!(
            (ran.code, ran.text(), ran.err.as_str()),
            (1, output, report),
            "{command}"
        );
    }

    assert_eq!(
        stage.run(&["diff", "/app", "/app"]).refused(),
        "Insufficient permission : /app/config"
    );
}

#[test]
fn create_adds_missing_parents_on_request() {
    let stage = Stage::new("shell-parents");
    assert_eq!(
        stage.run(&["create", "/a/b/c"]).refused(),
        "Node does not exist: /a/b/c"
    );
    stage.ok(&["create", "-p", "/a/b/c", "leaf", "world:anyone:r"]);
    assert_eq!(
        (stage.data("/a/b"), stage.data("/a/b/c")),
        ("".into(), "leaf".into())
    );
    assert_eq!(
        stage.run(&["create", "-p", "/a/b/c"]).refused(),
        "Node already exists: /a/b/c"
    );
    assert_eq!(
        stage.run(&["create", "-p", "/a/b/c/d/e"]).refused(),
        "Insufficient permission : /a/b/c/d"
    );

    stage.ok(&["setAcl", "/app/config", "world:anyone:c"]);
    stage.ok(&[
        "--server",
        &format!("{}/app", stage.address()),
        "create",
        "-p",
        "-e",
        "-s",
        "/config/queue/",
    ]);
    assert!(stage.has("/app/config/queue/0000000000"));
    assert!(
        stage
            .run(&["txn", "create -p /x/y"])
            .refused()
            .contains("-p is not atomic")
    );
}

#[test]
fn mistyped_command_lines_name_the_fix() {
    let stage = Stage::new("shell-mistyped");
    for (command, message) in [
        ("ls / --server zk1", "--server must come before the command"),
        ("ls / -server zk1", "-server must come before the command"),
        (
            "status --server zk1",
            "--server must come before the command",
        ),
        (
            "get /app --login=ann:secret",
            "--login must come before the command",
        ),
        ("ls -z /", "ls: Unrecognized option: -z; expected 'ls "),
        ("setquota -n 1k /app", "'1k' is not a valid limit"),
        (
            "-Dzookeeper.client.secur=true ls /",
            "did you mean zookeeper.client.secure?",
        ),
    ] {
        let error = stage.run(&Vec::from_iter(command.split(' '))).refused();
        assert!(
            error.contains(message) && !error.contains("Exception") && !error.contains("secret"),
            "{error}"
        );
    }
    let ran = stage.run(&["-Dzookeeper.request.timout=5000", "get", "/app"]);
    assert!(
        ran.code == 0 && ran.err.contains("did you mean zookeeper.request.timeout?"),
        "{}",
        ran.err
    );

    let output = Command::new(env!("CARGO_BIN_EXE_oxkeeper"))
        .arg("status")
        .output()
        .unwrap();
    assert!(
        String::from_utf8_lossy(&output.stderr)
            .contains("oxkeeper cli [--server HOST:PORT] status"),
        "{output:?}"
    );
    assert_eq!(output.status.code(), Some(2));
}

#[test]
fn status_names_the_product_and_the_ids_with_only_srvr_allowed() {
    let mut trio = Trio::start_edited("shell-status", |_, text, _| {
        text.replace("whitelist=*", "whitelist=srvr")
    });
    trio.wait_for_leader(3);
    let servers = [3, 1, 2]
        .map(|id| format!("127.0.0.1:{}", trio.port(id)))
        .join(",");
    let output = |words: &[&str]| {
        run(
            trio.port(1),
            trio.dir(),
            &[&["--server", &servers], words].concat(),
            b"",
        )
        .ok()
    };
    let product = concat!("Oxkeeper ", env!("CARGO_PKG_VERSION"));

    let table = output(&["status"]);
    assert_eq!(
        Vec::from_iter(
            table
                .lines()
                .filter_map(|row| row.split_whitespace().nth(1))
        ),
        ["id", "3", "1", "2"]
    );
    assert!(
        table.lines().skip(1).all(|row| row.ends_with(product)),
        "{table}"
    );

    let rows = output(&["--output", "json", "top", "-n", "2", "-s", "0.1"]);
    let rows: Vec<Value> = rows
        .lines()
        .map(|row| serde_json::from_str(row).unwrap())
        .collect();
    assert_eq!(
        Vec::from_iter(rows.iter().map(|row| row["id"].clone())),
        [3, 1, 2, 3, 1, 2]
    );
    assert!(
        rows.iter()
            .all(|row| row["product"] == product && row["version"] == "3.9.6"),
        "{rows:?}"
    );
    trio.stop();
}
