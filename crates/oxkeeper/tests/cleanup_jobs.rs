//! Jobs that delete a server's files by count or by age, as operators run them beside ZooKeeper.

use crate::processes::*;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

const DAY: Duration = Duration::from_secs(24 * 3600);

/// The files with this prefix, in the order of their zxids.
fn files(data: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(data.join("version-2")).into_iter().flatten();
    let mut paths: Vec<_> = entries
        .flatten()
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix))
        .map(|entry| entry.path())
        .collect();
    paths.sort_by_key(|path| (path.as_os_str().len(), path.clone()));
    paths
}

fn data_files(data: &Path) -> Vec<PathBuf> {
    [files(data, "log."), files(data, "snapshot.")].concat()
}

fn remove(path: impl AsRef<Path>) {
    fs::remove_file(path).unwrap();
}

fn keep_newest(data: &Path, count: usize) {
    for prefix in ["log.", "snapshot."] {
        for path in files(data, prefix).iter().rev().skip(count) {
            fs::remove_file(path).unwrap();
        }
    }
}

fn make_old(data: &Path) {
    for path in data_files(data) {
        let file = File::open(path).unwrap();
        file.set_modified(SystemTime::now() - 8 * DAY).unwrap();
    }
}

fn is_old(path: &Path) -> bool {
    path.metadata().unwrap().modified().unwrap() < SystemTime::now() - 7 * DAY
}

/// Kills the server, runs `job`, and checks that a new start has all the data.
fn assert_survives(server: Single, config: &Path, job: impl FnOnce()) {
    let before = tree(&server.client());
    drop(server);
    job();
    assert!(tree(&Single::start(config).client()) == before);
}

#[test]
fn large_writes_leave_no_logs_that_a_cleanup_by_count_would_lose() {
    let scratch = Scratch::new("large-writes");
    let config = scratch.config("");
    let server = Single::start(&config);
    create(&server.client(), "/node", "");

    let client = server.client();
    for value in 0..60 {
        client.set("/node", vec![value; 1_000_000], -1).unwrap();
    }
    drop(client);

    assert_survives(server, &config, || keep_newest(&scratch.0.join("data"), 3));
}

#[test]
fn short_runs_leave_no_logs_that_a_cleanup_by_count_would_lose() {
    let scratch = Scratch::new("short-runs");
    let config = scratch.config("");
    let data = scratch.0.join("data");

    for run in 0..7 {
        let server = Single::start(&config);
        assert_eq!(tree(&server.client()).len(), 4 + run);
        create(&server.client(), &format!("/{run}"), "1");
        drop(server);
        keep_newest(&data, 1);
    }
}

#[test]
fn a_member_that_reads_three_logs_at_its_start_writes_a_snapshot() {
    let mut trio = Trio::start("member-runs");
    for run in 0..3 {
        trio.wait_for_leader(3);
        let client = trio.client(1);
        let path = format!("/{run}");
        create(&client, &path, "");
        client.close().unwrap();

        trio.stop();
        trio.start_all();
    }

    eventually("a snapshot of the first three runs", || {
        let snapshots = files(&trio.data(1), "snapshot.");
        let newest = snapshots.last().and_then(|path| path.extension()?.to_str());
        newest.is_some_and(|hex| i64::from_str_radix(hex, 16).unwrap() > 3 << 32)
    });
}

#[test]
fn after_a_standalone_start_the_newest_snapshot_has_everything() {
    let (scratch, server) = single("start-snapshot", "");
    let config = scratch.0.join("zoo.cfg");
    create(&server.client(), "/node", "1");
    server.stop();

    assert_survives(Single::start(&config), &config, || {
        for log in files(&scratch.0.join("data"), "log.") {
            fs::remove_file(log).unwrap();
        }
    });
}

#[test]
fn a_start_makes_the_needed_files_young_and_keeps_their_order() {
    let mut trio = Trio::new("young-start", |_, text, _| text);
    for _ in 0..2 {
        (1..=2).for_each(|id| trio.start_again(id));
        trio.wait_for_leader(2);
        trio.client(1).close().unwrap();
        (1..=2).for_each(|id| trio.kill(id));
    }

    let data = trio.data(1);
    make_old(&data);
    trio.start_again(1);
    eventually("no old file", || {
        !data_files(&data).iter().any(|path| is_old(path))
    });

    let logs = files(&data, "log.");
    let [older, newer] = [0, 1].map(|n| logs[n].metadata().unwrap().modified().unwrap());
    assert!(older < newer);
}

#[test]
fn a_large_tree_keeps_its_needed_files_young_between_snapshots() {
    let scratch = Scratch::new("young-tree");
    let data = scratch.0.join("data");

    let config = scratch.config("forceSync=no\nsnapCount=2000");
    let server = Single::start(&config);
    (0..17).for_each(|n| create(&server.client(), &format!("/{n}"), vec![7; 1_000_000]));
    server.stop();

    let server = Single::start(&config);
    eventually("its snapshot", || files(&data, "snapshot.").len() == 2);
    let needed = files(&data, "snapshot.").remove(1);

    // The file is visible before its directory is synced, and is not needed until then.
    server.wait_for_log(&format!("wrote {}", needed.display()));

    // ZooKeeper may write the next one after half of snapCount.
    let client = server.client();
    make_old(&data);
    for _ in 0..1100 {
        client.set("/", "", -1).unwrap();
    }

    // This server's own threshold is random, so it may have written one too.
    eventually("a young snapshot", || {
        files(&data, "snapshot.").iter().any(|file| !is_old(file))
    });
}

#[test]
fn a_running_server_replaces_deleted_files_and_raises_an_alert() {
    for victim in ["log.1", "snapshot.0", ""] {
        let (scratch, server) = single("deleted", "");
        let data = scratch.0.join("data");
        let client = server.client();
        create(&client, "/a", "1");

        // The server stops if it cannot record its first log.
        let dir = data.join("version-2");
        eventually("the log in .history", || {
            fs::read_to_string(dir.join(".history")).is_ok_and(|text| text.contains("\nlog=1:"))
        });
        match victim {
            "" => fs::rename(&dir, scratch.0.join("gone")).unwrap(),
            name => fs::remove_file(dir.join(name)).unwrap(),
        }
        // If the open log is gone, this write goes into it all the same.
        create(&client, "/b", "2");

        server.wait_for_log("is missing, and recovery needs it");
        let has = |name| dir.join(name).exists();
        eventually("files with all three transactions", || {
            has("snapshot.3") || (has("snapshot.2") && (has("log.1") || has("log.3")))
        });
        assert!(!ask(server.port, "mntr").contains("zk_damaged_files\t0"));

        drop(client);
        assert_survives(server, &scratch.0.join("zoo.cfg"), || {});
    }
}

#[test]
fn a_running_server_replaces_a_deleted_log_directory() {
    let scratch = Scratch::new("deleted-log-dir");
    let logs = scratch.0.join("logs");
    let config = scratch.config(&format!("dataLogDir={}", logs.display()));
    let dir = scratch.0.join("data/version-2");
    let server = Single::start(&config);
    let client = server.client();
    create(&client, "/a", "1");

    eventually("the log in .history", || {
        fs::read_to_string(dir.join(".history")).is_ok_and(|text| text.contains("\nlog=1:"))
    });
    fs::rename(logs.join("version-2"), scratch.0.join("gone")).unwrap();
    eventually("a new snapshot", || dir.join("snapshot.2").exists());

    drop(server);
    assert!(tree(&Single::start(&config).client()).contains_key("/a"));
}

#[test]
fn an_ensemble_survives_the_loss_of_every_needed_file_while_it_runs() {
    let mut trio = Trio::start("deleted-everywhere");
    let (leader, _) = trio.wait_for_leader(3);
    let client = trio.client(leader);
    create(&client, "/a", "1");
    let before = tree(&client);
    let last = client.last_zxid().0;

    for id in 1..=3 {
        eventually("the write is applied", || {
            let has_log = !files(&trio.data(id), "log.").is_empty();
            has_log && trio.ask(id, "srvr").contains(&format!("Zxid: {last:#x}\n"))
        });
        keep_newest(&trio.data(id), 0);
    }
    for id in 1..=3 {
        eventually("a snapshot of everything", || {
            let name = format!("snapshot.{last:x}");
            !files(&trio.data(id), &name).is_empty()
        });
    }

    (1..=3).for_each(|id| trio.kill(id));
    drop(client);
    trio.start_all();
    let (leader, _) = trio.wait_for_leader(3);
    assert_eq!(tree(&trio.client(leader)), before);

    // That session has begun a log of the next epoch, whose name does not show what precedes it.
    for id in 1..=3 {
        eventually("the new log", || !files(&trio.data(id), "log.2").is_empty());
    }
    trio.stop();
    trio.start_all();
    let (leader, _) = trio.wait_for_leader(3);
    assert_eq!(tree(&trio.client(leader)), before);
    assert!((1..=3).all(|id| !trio.log(id).contains("no snapshot covers")));
}

#[test]
fn a_member_whose_snapshot_has_replaced_its_log_still_counts_for_a_quorum() {
    for idle_starts in 0..2 {
        let mut trio = Trio::start("covered-log");
        trio.wait_for_leader(3);
        let client = trio.client(1);
        create(&client, "/a", "1");
        let last = client.last_zxid().0;
        eventually("its log", || {
            let record = fs::read_to_string(trio.data(1).join("version-2/.history"));
            record.is_ok_and(|text| text.contains("\nlog="))
        });

        // This makes it write a snapshot of everything.
        files(&trio.data(1), "snapshot.").iter().for_each(remove);
        trio.wait_for_log(1, &format!("snapshot.{last:x} in "));
        trio.stop();
        drop(client);

        for _ in 0..idle_starts {
            trio.start_again(1);
            eventually("its start", || {
                trio.ask(1, "srvr").contains("not currently serving")
            });
            trio.kill(1);
        }
        files(&trio.data(1), "log.").iter().for_each(remove);

        (1..=2).for_each(|id| trio.start_again(id));
        trio.wait_for_leader(2);
        assert!(tree(&trio.client(1)).contains_key("/a"));
    }
}
