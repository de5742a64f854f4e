//! Compares a server's audit log with the recorded one of Apache ZooKeeper 3.9.6.
//! `./test --only live` checks both the server under test and ZooKeeper; OXKEEPER_CANDIDATE works
//! as in `live.rs`. TEST_RECORD=1 records the log.

use oxkeeper_compat::audit_workload::{RECORDED, normalise, run};
use oxkeeper_compat::servers::{Server, ServerConfig, ServerKind, workspace_root};
use oxkeeper_launcher::eventually;

#[test]
#[ignore = "needs a server: run by `./test --only live`"]
fn every_operation_leaves_the_lines_of_the_reference() {
    let candidate =
        std::env::var("OXKEEPER_CANDIDATE").unwrap_or_else(|_| "java:3.9.6".to_string());
    let config = ServerConfig {
        audited: true,
        ..ServerConfig::default()
    };
    let mut server =
        Server::start(&ServerKind::parse(&candidate), &config).unwrap_or_else(|e| panic!("{e}"));

    // ZooKeeper serves before it audits its start.
    eventually("the start to be audited", || {
        let log = server.audit_log().unwrap_or_default();
        log.contains("serverStart")
    });

    let sessions = run(&server.address.to_string());
    server.end().unwrap();

    let log = server.audit_log().unwrap();
    let lines = normalise(&log, &sessions, &os_user());
    if std::env::var_os("TEST_RECORD").is_some() {
        std::fs::write(
            workspace_root().join("test-crates/oxkeeper-compat/golden/audit-3.9.6.txt"),
            &lines,
        )
        .unwrap();
        return;
    }

    assert_eq!(lines, RECORDED, "{log}");
}

/// The name of the process's user ID, as the JVM finds it.
fn os_user() -> String {
    let output = std::process::Command::new("id")
        .arg("-un")
        .output()
        .unwrap();
    String::from_utf8(output.stdout).unwrap().trim().to_string()
}
