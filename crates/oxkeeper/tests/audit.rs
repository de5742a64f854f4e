//! The audit log of server processes: compared with ZooKeeper's recorded lines, in an ensemble, and
//! when it cannot be written.

#[allow(unreachable_pub)]
#[path = "../../../test-crates/oxkeeper-compat/src/audit_workload.rs"]
mod workload;

use crate::processes::*;
use oxkeeper_client::CreateMode;
use std::io::Read;
use std::path::Path;
use std::process::Command;

fn os_user() -> String {
    let output = Command::new("id").arg("-un").output().unwrap();
    String::from_utf8(output.stdout).unwrap().trim().to_string()
}

fn audited(dir: &Path, lines: &str) -> String {
    format!("audit.enable=true\nlog.dir={}\n{lines}", dir.display())
}

fn read(dir: &Path) -> String {
    std::fs::read_to_string(dir.join("zookeeper_audit.log")).unwrap_or_default()
}

#[test]
fn every_operation_logs_zookeepers_recorded_lines() {
    let scratch = Scratch::new("audit");
    let logs = scratch.0.join("logs");
    let server = Single::start(&scratch.config(&audited(&logs, "extendedTypesEnabled=true")));
    let sessions = workload::run(&format!("127.0.0.1:{}", server.port));
    server.stop();
    let log = read(&logs);
    assert_eq!(
        workload::normalise(&log, &sessions, &os_user()),
        workload::RECORDED,
        "{log}"
    );
}

#[test]
fn a_failed_start_is_audited() {
    let scratch = Scratch::new("audit-start");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let config = scratch.config(&audited(
        &scratch.0,
        &format!("# the last one counts\nclientPort={port}"),
    ));

    assert_eq!(
        wait(&mut server(&[config.to_str().unwrap()]).spawn().unwrap()).code(),
        Some(1)
    );
    let expected = format!(
        "ERROR o.a.z.a.Slf4jAuditLogger: user={}\toperation=serverStart\tresult=failure\n",
        os_user()
    );
    assert!(
        read(&scratch.0).ends_with(&expected),
        "{}",
        read(&scratch.0)
    );
}

#[test]
fn members_audit_their_own_clients_and_all_ephemeral_deletions() {
    let mut trio = Trio::start_edited("audit-trio", |id, text, trio| {
        text + &audited(&trio.dir().join(format!("logs{id}")), "")
    });
    trio.wait_for_leader(3);

    for id in 1..=3 {
        let client = trio.client(id);
        client
            .create(&format!("/by{id}"), b"", CreateMode::Ephemeral)
            .unwrap();
        client
            .create(&format!("/by{id}"), b"", CreateMode::Persistent)
            .unwrap_err();
        client.close().unwrap();
    }

    let gone = |by: usize| {
        format!(
            "operation=ephemeralZNodeDeletionOnSessionCloseOrExpire\tznode=/by{by}\tresult=success"
        )
    };
    let log = |id: usize| read(&trio.dir().join(format!("logs{id}")));
    eventually("all have applied all", || {
        (1..=3).all(|id| (1..=3).all(|by| log(id).contains(&gone(by))))
    });

    for id in 1..=3 {
        let log = log(id);
        for by in 1..=3 {
            let own = usize::from(by == id);
            for line in ["ephemeral\tresult=success", "persistent\tresult=failure"] {
                let line = format!("operation=create\tznode=/by{by}\tznode_type={line}");
                assert_eq!(
                    log.matches(&line).count(),
                    own,
                    "{line} at server {id}:\n{log}"
                );
            }
            assert_eq!(log.matches(&gone(by)).count(), 1, "{log}");
        }
    }

    trio.stop();
}

/// An unread pipe simulates a hung disk.
#[test]
fn a_hung_audit_log_blocks_no_request_and_counts_dropped_entries() {
    let scratch = Scratch::new("audit-hangs");
    let pipe = scratch.0.join("zookeeper_audit.log");
    assert!(
        Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    let server = Single::start(&scratch.config(&audited(&scratch.0, "4lw.commands.whitelist=*")));
    let client = server.client();

    let long = "x".repeat(1_000_000);
    for _ in 0..20 {
        client
            .create(&long, b"", CreateMode::Persistent)
            .unwrap_err();
    }
    create(&client, "/a", b"");

    let mntr = ask(server.port, "mntr");
    let dropped = mntr
        .lines()
        .find_map(|line| line.strip_prefix("zk_audit_lines_dropped\t"))
        .unwrap();
    let dropped: usize = dropped.parse().unwrap();
    assert!((1..20).contains(&dropped), "{dropped}");

    let reader = std::thread::spawn(move || {
        let mut log = String::new();
        std::fs::File::open(pipe)
            .unwrap()
            .read_to_string(&mut log)
            .unwrap();
        log
    });
    // A stopping server waits only briefly for its audit log, so the backlog must be written first.
    let has_rotated = || scratch.0.join("zookeeper_audit.log").is_file();
    eventually("the backlog is written", || {
        has_rotated() && read(&scratch.0).contains("znode=/a\t")
    });

    client.close().unwrap();
    let said = server.stop();
    // The log has rotated, so the rest is in the next file.
    let log = reader.join().unwrap() + &read(&scratch.0);

    assert_eq!(log.matches("result=failure").count(), 20 - dropped);
    assert!(log.ends_with("operation=serverStop\tresult=invoked\n"));
    let warnings = said
        .iter()
        .filter(|line| line.contains("is dropping records"));
    assert_eq!(warnings.count(), 1, "{said:?}");
}
