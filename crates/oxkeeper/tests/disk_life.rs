//! A running server's files over time: failed snapshots are retried, and old files are purged.

use crate::processes::*;
use oxkeeper_client::CreateMode;
use std::io::Read;
use std::path::Path;

/// The sorted file names with this prefix.
fn files(data: &Path, prefix: &str) -> Vec<String> {
    let entries = std::fs::read_dir(data.join("version-2")).unwrap().flatten();
    let mut names: Vec<String> = entries
        .map(|entry| entry.file_name().into_string().unwrap())
        .collect();
    names.retain(|name| name.starts_with(prefix));
    names.sort_by_key(|name| (name.len(), name.clone()));
    names
}

/// The zxid of the newest snapshot.
fn newest(data: &Path) -> i64 {
    files(data, "snapshot.").last().map_or(0, |name| {
        i64::from_str_radix(&name["snapshot.".len()..], 16).unwrap()
    })
}

#[test]
fn a_failed_snapshot_blocks_no_client_and_is_retried() {
    let scratch = Scratch::new("failing-snapshots");
    let config = scratch.config("snapCount=20");
    let data = scratch.0.join("data");
    // The tree exceeds the file size limit. The log does not, because it rolls for each snapshot,
    // even a failed one.
    let mut server = Single::of(with_small_files(&config, 1024));
    let client = server.client();
    let failed = |server: &Single| {
        let said = server.said();
        said.iter()
            .filter(|line| {
                line.contains("no snapshot was written; the next one is tried after snapCount")
            })
            .count()
    };
    let mut written = 0;
    eventually("a snapshot failed, and so did the next", || {
        client
            .create(
                &format!("/n{written}"),
                vec![b'x'; 15_000],
                CreateMode::Persistent,
            )
            .unwrap();
        written += 1;
        failed(&server) >= 2
    });
    let before = newest(&data);
    assert!(server.is_running());
    eventually("nothing half made is left", || {
        files(&data, ".") == [".history"]
    });
    (1..written).for_each(|n| client.delete(&format!("/n{n}"), -1).unwrap());
    eventually("a snapshot of the smaller tree", || {
        client.set("/n0", b"small", -1).unwrap();
        newest(&data) > before
    });
    drop(client);
    let said = server.stop().join("\n");
    assert!(
        said.contains(" ERROR ") && said.contains("snapshot."),
        "{said}"
    );

    let server = Single::start(&config);
    let client = server.client();
    assert_eq!(client.get("/n0", false).unwrap().0.unwrap(), b"small");
    assert_eq!(client.children("/", false).unwrap().0.len(), 2);
    drop(client);
    server.stop();
}

#[test]
fn a_running_server_purges_periodically() {
    let scratch = Scratch::new("purging");
    // ZooKeeper 3.10 accepts units too; a bare number is hours.
    let config =
        scratch.config("snapCount=4\nautopurge.snapRetainCount=3\nautopurge.purgeInterval=100ms");
    let data = scratch.0.join("data");
    let server = Single::start(&config);
    let client = server.client();

    let removed = |kind: &str| {
        let said = server.said();
        let name = format!("/version-2/{kind}.");
        said.iter()
            .filter(|line| line.contains(" removed ") && line.contains(&name))
            .count()
    };

    create(&client, "/a", b"");
    for round in 1..=3 {
        let snapshots = removed("snapshot");
        let logs = removed("log");
        eventually(
            &format!("purge {round} takes snapshots and logs away"),
            || {
                client.set("/a", b"more", -1).unwrap();
                removed("snapshot") > snapshots && removed("log") > logs
            },
        );
    }

    let (_, stat) = client.get("/a", false).unwrap();
    // The log that covers the oldest snapshot is kept, and every later one.
    let number = |name: &str| i64::from_str_radix(name.rsplit_once('.').unwrap().1, 16).unwrap();
    eventually("what is to be kept is left", || {
        let snapshots = files(&data, "snapshot.");
        let logs = files(&data, "log.");
        snapshots.len() == 3
            && logs
                .first()
                .is_some_and(|log| number(log) <= number(&snapshots[0]) + 1)
    });

    drop(client);
    server.stop();
    let server = Single::start(&config);
    assert_eq!(
        server.client().get("/a", false).unwrap().1.version,
        stat.version
    );
    server.stop();
}

#[test]
fn a_server_without_an_interval_purges_nothing() {
    let scratch = Scratch::new("not-purging");
    let data = scratch.0.join("data");
    let server = Single::start(&scratch.config("snapCount=4"));
    let client = server.client();
    create(&client, "/a", b"");
    eventually("more snapshots than any purge keeps", || {
        client.set("/a", b"more", -1).unwrap();
        files(&data, "snapshot.").len() > 6
    });
    let first = files(&data, "snapshot.").remove(0);
    assert_eq!(first, "snapshot.0");
    drop(client);
    assert!(!server.stop().iter().any(|line| line.contains(" removed ")));
}

#[test]
fn an_observer_with_sync_enabled_false_keeps_no_log_and_writes_no_snapshots() {
    let mut trio = Trio::start_edited("diskless", |id, text, _| {
        let observer = text
            .lines()
            .map(|line| match line.starts_with("server.3=") {
                true => format!("{line}:observer\n"),
                false => format!("{line}\n"),
            });
        let more = if id == 3 { "syncEnabled=false\n" } else { "" };
        format!("{}snapCount=4\n{more}", observer.collect::<String>())
    });
    let (leader, _) = trio.wait_for_leader(2);
    let observes = |trio: &Trio| {
        eventually("it observes", || {
            trio.mode(3).as_deref() == Some("observer")
        })
    };
    observes(&trio);
    let everywhere = |trio: &Trio, path: &str, written: usize| {
        let client = trio.client(3);
        create(&client, path, b"0");
        for n in 1..=written {
            client.set(path, n.to_string(), -1).unwrap();
        }
        assert_eq!(
            client.get(path, false).unwrap().0.unwrap(),
            written.to_string().as_bytes()
        );
        client.close().unwrap();
        let zxid = |id| {
            trio.ask(id, "srvr")
                .lines()
                .find(|line| line.starts_with("Zxid: "))
                .map(str::to_owned)
        };
        eventually("all have it", || {
            zxid(1).is_some() && (2..=3).all(|id| zxid(id) == zxid(1))
        });
    };
    everywhere(&trio, "/a", 50);
    let voter = trio.data(leader);
    eventually("voters write snapshots", || {
        newest(&voter) > 0 && !files(&voter, "log.").is_empty()
    });
    let before = files(&trio.data(3), "snapshot.");
    assert!(files(&trio.data(3), "log.").is_empty());

    // Under a new leader it continues from its in-memory state.
    trio.kill(leader);
    trio.start_again(leader);
    trio.wait_for_leader(2);
    observes(&trio);
    everywhere(&trio, "/b", 50);
    assert!(files(&trio.data(3), "log.").is_empty());
    assert_eq!(
        files(&trio.data(3), "snapshot."),
        before,
        "nothing but what a leader has sent"
    );

    // It also recovers from its incomplete files after a restart.
    trio.kill(3);
    trio.start_again(3);
    observes(&trio);
    everywhere(&trio, "/c", 5);
    let voter = trio.client(leader);
    let observer = trio.client(3);
    observer.sync("/").unwrap();
    voter.sync("/").unwrap();
    assert_eq!(tree(&observer), tree(&voter));
    assert!(files(&trio.data(3), "log.").is_empty());
    drop((voter, observer));
    trio.stop();
}

#[test]
fn a_start_writes_a_snapshot_only_of_new_transactions() {
    let scratch = Scratch::new("starts");
    let data = scratch.0.join("data");
    let server = Single::start(&scratch.config("snapCount=1000"));
    let client = server.client();
    (0..30).for_each(|n| create(&client, &format!("/n{n}"), b""));
    drop(client);
    server.stop();

    Single::start(&scratch.config("snapCount=1000")).stop();
    assert!(newest(&data) > 30);

    let server = Single::start(&scratch.config("snapCount=1000"));
    assert_eq!(server.client().children("/", false).unwrap().0.len(), 31);
    assert!(!server.stop().iter().any(|line| line.contains("wrote ")));
}

/// No member can vote, so no leader can repair them.
#[test]
fn three_members_with_different_losses_repair_each_other() {
    repair_each_other(Trio::start("holes"));
}

#[test]
fn repair_requests_authenticate_with_sasl() {
    repair_each_other(crate::quorum_sasl::start("holes-sasl", 3));
}

fn repair_each_other(mut trio: Trio) {
    let (leader, _) = trio.wait_for_leader(3);
    let client = trio.client(leader);
    (1..=60).for_each(|n| {
        drop(
            client
                .create(&format!("/n{n}"), [n; 1000], CreateMode::Persistent)
                .unwrap(),
        )
    });
    let written = tree(&client);
    drop(client);
    let zxid = |id| {
        trio.ask(id, "srvr")
            .lines()
            .find(|line| line.starts_with("Zxid: "))
            .map(str::to_owned)
    };
    eventually("all have it", || {
        zxid(1).is_some() && (2..=3).all(|id| zxid(id) == zxid(1))
    });

    // A member can apply a commit before its own log has it.
    let has_logged = |id| {
        let start = |log| {
            std::fs::File::open(trio.data(id).join("version-2").join(log))
                .unwrap()
                .take(128 << 10)
        };
        let mut bytes = Vec::new();
        for log in files(&trio.data(id), "log.") {
            start(log).read_to_end(&mut bytes).unwrap();
        }
        bytes.windows(1000).any(|data| data == [60; 1000])
    };
    eventually("the last write in every log", || (1..=3).all(has_logged));

    (1..=3).for_each(|id| trio.kill(id));
    for id in 1..=3 {
        let log = files(&trio.data(id), "log.").pop().unwrap();
        let path = trio.data(id).join("version-2").join(log);
        let mut bytes = std::fs::read(&path).unwrap();
        let lost = [15 * id as u8; 1000];
        let place = bytes
            .windows(lost.len())
            .position(|data| data == lost)
            .unwrap();
        bytes[place + 500] ^= 1;
        std::fs::write(&path, bytes).unwrap();
    }
    trio.start_all();
    trio.wait_for_leader(3);
    for id in 1..=3 {
        let client = trio.client(id);
        client.sync("/").unwrap();
        assert_eq!(tree(&client), written, "server {id}");
        assert!(files(&trio.data(id), "wounded").is_empty());
    }
    // Two are a quorum, and may finish before the third.
    let repaired = || {
        (1..=3)
            .filter(|id| trio.log(*id).contains("are back in the log"))
            .count()
    };
    eventually("two servers log their repair", || repaired() >= 2);
    trio.stop();
}
