//! Servers and `cleanup` on small tmpfs volumes. Each test runs itself again in a private mount
//! namespace.

use crate::processes::{Scratch, Single, Trio, ask, eventually, free_ports, server, skip, tree};
use oxkeeper_client::blocking::Client;
use oxkeeper_client::{ClientError, CreateMode, ErrorCode, call};
use oxkeeper_launcher::records;
use oxkeeper_proto::client::MultiOp;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

const IN_NAMESPACE: &str = "OXKEEPER_TEST_OWN_MOUNTS";
const VOLUME_MIB: usize = 16;
const VALUE_BYTES: usize = 50_000;

/// This many writes fill a volume.
const WRITES_PER_VOLUME: usize = (VOLUME_MIB << 20) / VALUE_BYTES;

pub(crate) fn with_own_mounts(test: fn()) {
    if std::env::var_os(IN_NAMESPACE).is_some() {
        return test();
    }

    let name = std::thread::current().name().unwrap().to_owned();
    let unshare = |flags: &str| {
        let mut command = Command::new("unshare");
        command.arg(flags);
        command
    };
    let works = |flags: &&str| {
        unshare(flags)
            .arg("true")
            .output()
            .is_ok_and(|output| output.status.success())
    };
    let Some(flags) = ["-m", "-rm"].into_iter().find(works) else {
        return skip(&format!("{name}: needs a mount namespace"));
    };

    let scratch = Scratch::new("mounts");
    let mut command = unshare(flags);
    command
        .arg(std::env::current_exe().unwrap())
        .args(["--ignored", "--exact", &name]);
    let output = command
        .env(IN_NAMESPACE, "1")
        .env("TMPDIR", &scratch.0)
        .output()
        .unwrap();

    // Indented, so that `./test` does not count the child's result as another one.
    let text = String::from_utf8_lossy(&output.stdout).replace('\n', "\n    ");
    assert!(
        output.status.success() && text.contains("1 passed"),
        "{text}"
    );
}

fn mount(dir: PathBuf) -> PathBuf {
    mount_with(dir, &format!("size={VOLUME_MIB}m"))
}

fn mount_with(dir: PathBuf, options: &str) -> PathBuf {
    fs::create_dir_all(&dir).unwrap();
    assert!(
        Command::new("mount")
            .args(["-t", "tmpfs", "-o", options, "tmpfs"])
            .arg(&dir)
            .status()
            .unwrap()
            .success()
    );
    dir
}

/// Another program takes every free byte.
fn fill(dir: &Path) {
    let mut file = File::options()
        .create(true)
        .append(true)
        .open(dir.join("filler"))
        .unwrap();
    while file.write_all(&[1; 4096]).is_ok() {}
}

fn unfill(dir: &Path) {
    fs::remove_file(dir.join("filler")).unwrap();
}

fn cleanup(dirs: &[&Path]) -> (bool, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_oxkeeper"))
        .arg("cleanup")
        .args(dirs)
        .args(["-n", "3"])
        .output()
        .unwrap();
    (
        output.status.success(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

fn files(dir: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir.join("version-2")).unwrap().flatten();
    let mut paths: Vec<_> = entries
        .filter(|e| e.file_name().to_string_lossy().starts_with(prefix))
        .map(|e| e.path())
        .collect();
    paths.sort();
    paths
}

fn is_accepted<T>(result: Result<T, ClientError>) -> bool {
    result
        .inspect_err(|error| assert!(error.is(ErrorCode::NotReadOnly), "{error}"))
        .is_ok()
}

fn rewrite(client: &Client) -> bool {
    is_accepted(client.set("/node", [7; VALUE_BYTES], -1))
}

/// Returns how many writes were accepted.
fn rewrite_until_refused(client: &Client) -> usize {
    (0..2 * WRITES_PER_VOLUME)
        .find(|_| !rewrite(client))
        .expect("a write is refused")
}

fn create(client: &Client, paths: &[&str]) {
    for path in paths {
        client.create(path, "", CreateMode::Persistent).unwrap();
    }
}

fn metric(port: u16, series: &str) -> f64 {
    let text = ask(port, "GET /metrics HTTP/1.0\r\n\r\n");
    text.lines()
        .find_map(|line| line.strip_prefix(series)?.trim().parse().ok())
        .inspect(|value| oxkeeper_launcher::note_metric(series, *value))
        .expect(series)
}

/// Three servers on their own volumes, with the leader first.
fn trio(lines: &str) -> (Trio, [usize; 3]) {
    let mut trio = Trio::new("full", |_, text, _| text + lines);
    for id in 1..=3 {
        fs::write(mount(trio.data(id)).join("myid"), id.to_string()).unwrap();
        trio.start_again(id);
    }
    let (leader, followers) = trio.wait_for_leader(3);
    create(&trio.client(leader), &["/node", "/old"]);
    (trio, [leader, followers[0], followers[1]])
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_full_server_refuses_growth_serves_the_rest_and_resumes_after_cleanup() {
    with_own_mounts(|| {
        let scratch = Scratch::new("full");
        let port = free_ports(1)[0];
        let data = mount(scratch.0.join("data"));
        let server = Single::start(&scratch.config(&format!(
            "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n\
             metricsProvider.httpHost=127.0.0.1\n\
             metricsProvider.httpPort={port}"
        )));
        let client = server.client();
        create(&client, &["/node", "/a", "/b"]);
        assert_eq!(metric(port, "oxkeeper_disk_full"), 0.0);
        assert!(metric(port, r#"oxkeeper_disk_free_bytes{dir="dataDir"}"#) > 10e6);
        assert!(rewrite_until_refused(&client) > WRITES_PER_VOLUME * 3 / 4);
        // The low disk has rolled the log, but no more often than a cleanup by count allows.
        assert!((2..=4).contains(&files(&data, "log.").len()));

        fill(&data);
        eventually("the metrics show it", || {
            metric(port, r#"oxkeeper_disk_free_bytes{dir="dataLogDir"}"#) < 1e5
        });
        assert_eq!(metric(port, "oxkeeper_disk_full"), 1.0);
        let zxid = client.last_zxid();
        let delete = || MultiOp::Delete(records::delete("/b", -1));
        let set = MultiOp::SetData(records::set("/a", Some(&[7; VALUE_BYTES])));
        assert!(!is_accepted(client.multi(&[delete(), set])));
        assert!(!is_accepted(client.create(
            "/c",
            [7; VALUE_BYTES],
            CreateMode::Ephemeral
        )));
        assert_eq!(
            client.last_zxid(),
            zxid,
            "refusals take no space in the log"
        );
        client.create("/c", "", CreateMode::Ephemeral).unwrap();
        client.multi(&[delete()]).unwrap();
        let other = server.client();
        other.delete("/a", -1).unwrap();
        assert_eq!(
            other.get("/node", false).unwrap().0.unwrap().len(),
            VALUE_BYTES
        );
        other.close().unwrap();

        eventually("cleanup succeeds", || cleanup(&[&data]).0);
        eventually("writes resume", || rewrite(&client));
        let log = server.stop().join("\n");
        assert!(
            log.contains("is full: ") && log.contains("refusing creates and updates"),
            "{log}"
        );
    });
}

#[test]
#[ignore = "needs a mount namespace"]
fn autopurge_frees_one_volume_or_two_in_time() {
    with_own_mounts(|| {
        for has_log_volume in [false, true] {
            let scratch = Scratch::new("autopurge");
            let data = mount(scratch.0.join("data"));
            let logs = if has_log_volume {
                mount(scratch.0.join("logs"))
            } else {
                data
            };
            let config = scratch.config(&format!(
                "autopurge.purgeInterval=24\ndataLogDir={}",
                logs.display()
            ));

            let server = Single::start(&config);
            let client = server.client();
            create(&client, &["/node"]);
            // A starved space thread may cause a refusal, but never a lasting one.
            (0..3 * WRITES_PER_VOLUME)
                .for_each(|_| eventually("the write is accepted", || rewrite(&client)));

            drop((client, server));
            let version = Single::start(&config)
                .client()
                .get("/node", false)
                .unwrap()
                .1
                .version;
            assert_eq!(version as usize, 3 * WRITES_PER_VOLUME);
        }
    });
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_full_snapshot_volume_stops_growth_too() {
    with_own_mounts(|| {
        let scratch = Scratch::new("snapshots");
        let data = mount(scratch.0.join("data"));
        let server = Single::start(
            &scratch.config(&format!("dataLogDir={}", scratch.0.join("logs").display())),
        );
        let client = server.client();
        create(&client, &["/node"]);
        fill(&data);
        eventually("writes are refused", || !rewrite(&client));
        unfill(&data);
        eventually("writes resume", || rewrite(&client));
    });
}

/// Leaves a stopped server with one snapshot and several logs on a volume without a free byte.
fn stopped_on_a_full_disk(
    scratch: &Scratch,
    lines: &str,
) -> (PathBuf, PathBuf, impl Fn(&Single) + use<>) {
    let data = mount(scratch.0.join("data"));
    let config = scratch.config(&format!(
        "extendedTypesEnabled=true\ntxnLogSizeLimitInKb=1024\n{lines}"
    ));
    let server = Single::start(&config);
    let client = server.client();

    create(&client, &["/node"]);
    client
        .create_ttl(
            "/ttl",
            None,
            &oxkeeper_types::acl::open_acl(),
            CreateMode::PersistentWithTtl,
            3_600_000,
        )
        .unwrap();
    assert!((0..WRITES_PER_VOLUME / 3).all(|_| rewrite(&client)));

    let before = (tree(&client), client.get("/node", false).unwrap().1);
    drop(client);
    server.stop();
    assert!(files(&data, "snapshot.").len() == 1 && files(&data, "log.").len() > 2);
    fill(&data);

    (data, config, move |server: &Single| {
        let client = server.client();
        assert!(
            (tree(&client), client.get("/node", false).unwrap().1) == before,
            "the data has changed"
        );
        eventually("writes resume", || rewrite(&client));
    })
}

#[test]
#[ignore = "needs a mount namespace"]
fn cleanup_frees_a_disk_without_a_free_byte_while_a_start_waits() {
    with_own_mounts(|| {
        let scratch = Scratch::new("cleanup");
        let (data, config, check) = stopped_on_a_full_disk(&scratch, "");
        let logs = files(&data, "log.");
        let as_zookeeper_would = File::options()
            .append(true)
            .open(logs.last().unwrap())
            .unwrap();
        let (is_freed, text) = cleanup(&[&data]);
        assert!(
            !is_freed && text.contains("another server") && files(&data, "log.") == logs,
            "{text}"
        );
        drop(as_zookeeper_would);

        let mut waiting = server(&[config.to_str().unwrap()]).spawn().unwrap();
        let mut lines = BufReader::new(waiting.stderr.take().unwrap())
            .lines()
            .map_while(Result::ok);
        let has_waited = lines.any(|line| line.contains("waits before it starts"));
        let (is_freed, text) = cleanup(&[&data]);
        let has_started = is_freed && lines.any(|line| line.contains("binding to port"));
        waiting.kill().unwrap();
        waiting.wait().unwrap();
        assert!(
            has_waited && has_started && text.contains("Moved it to"),
            "{text}"
        );
        assert!(files(&data, "log.").is_empty() && !files(&data, "snapshot.")[0].is_symlink());
        check(&Single::start(&config));
    });
}

#[test]
#[ignore = "needs a mount namespace"]
fn cleanup_removes_the_partial_snapshots_that_a_full_disk_leaves() {
    with_own_mounts(|| {
        let scratch = Scratch::new("partial");
        let (data, config, check) = stopped_on_a_full_disk(&scratch, "");
        // ZooKeeper writes to the final name.
        let partial =
            ["snapshot.20", ".snapshot.30.0.tmp"].map(|name| data.join("version-2").join(name));
        partial
            .iter()
            .for_each(|path| drop(File::create(path).unwrap()));
        let (is_freed, text) = cleanup(&[&data]);
        assert!(
            is_freed && partial.iter().all(|path| !path.exists()),
            "{text}"
        );
        check(&Single::start(&config));
    });
}

#[test]
#[ignore = "needs a mount namespace"]
fn cleanup_frees_a_stopped_member_that_then_rejoins_intact() {
    with_own_mounts(|| {
        let (mut trio, [leader, full, _]) = trio("");
        let client = trio.client(full);
        assert!((0..WRITES_PER_VOLUME / 3).all(|_| rewrite(&client)));
        drop(client);

        trio.kill(full);
        fill(&trio.data(full));
        let (is_freed, text) = cleanup(&[&trio.data(full)]);
        assert!(
            is_freed && files(&trio.data(full), "log.").is_empty(),
            "{text}"
        );

        // A degraded member could not form this quorum.
        trio.kill(leader);
        for _ in 0..2 {
            trio.start_again(full);
            trio.wait_for_leader(2);
            assert_eq!(
                trio.client(full).get("/node", false).unwrap().1.version as usize,
                WRITES_PER_VOLUME / 3
            );
            trio.kill(full);
        }
    });
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_member_keeps_a_long_tail_without_space_for_a_copy_of_its_log() {
    with_own_mounts(|| {
        let (mut trio, [old_leader, second, third]) = trio("syncLimit=600\n");
        let data = trio.data(old_leader);
        let client = trio.client(old_leader);
        assert!((0..WRITES_PER_VOLUME / 2).all(|_| rewrite(&client)));

        // Its transaction exceeds 1 MiB, so a roomy disk would keep the whole log.
        let value = vec![9; 1_048_530];
        trio.signal(second, libc::SIGSTOP);
        trio.signal(third, libc::SIGSTOP);
        let _pending = client
            .send(call::set_data("/node", Some(&value), -1))
            .unwrap();
        let has_value = |log: &Path| {
            let bytes = fs::read(log).unwrap();
            bytes.split(|byte| *byte != 9).any(|run| run == value)
        };
        eventually("the leader has logged it", || {
            has_value(files(&data, "log.").last().unwrap())
        });
        for id in [old_leader, second, third] {
            trio.kill(id);
        }

        trio.start_again(second);
        trio.start_again(third);
        trio.wait_for_leader(2);
        create(&trio.client(second), &["/later"]);

        fs::write(data.join("spare"), vec![1; 2 << 20]).unwrap();
        fill(&data);
        fs::remove_file(data.join("spare")).unwrap();
        trio.start_again(old_leader);
        trio.wait_for_leader(3);
        assert_eq!(tree(&trio.client(old_leader))["/node"], [7; VALUE_BYTES]);

        let copy = fs::read_dir(&files(&data, "replaced-")[0]).unwrap();
        let kept = Vec::from_iter(copy.map(|file| file.unwrap().path()));
        assert!(kept.len() == 1 && has_value(&kept[0]), "{kept:?}");
    });
}

#[test]
#[ignore = "needs a mount namespace"]
fn cleanup_completes_an_interrupted_run() {
    with_own_mounts(|| {
        let scratch = Scratch::new("interrupted");
        let (data, config, check) = stopped_on_a_full_disk(&scratch, "");
        assert!(cleanup(&[&data]).0);
        let link = files(&data, "snapshot.").remove(0);
        let staged = scratch.0.join("oxkeeper-cleanup-1");
        fs::create_dir(&staged).unwrap();
        fs::copy(&link, staged.join("snapshot")).unwrap();
        fs::remove_file(&link).unwrap();
        std::os::unix::fs::symlink(staged.join("snapshot"), &link).unwrap();
        assert!(cleanup(&[&data]).0 && !link.is_symlink() && !staged.exists());
        check(&Single::start(&config));
    });
}

#[test]
#[ignore = "needs a mount namespace"]
fn with_autopurge_a_start_frees_a_full_disk() {
    with_own_mounts(|| {
        let scratch = Scratch::new("start");
        let (_, config, check) = stopped_on_a_full_disk(&scratch, "autopurge.purgeInterval=24");
        check(&Single::start(&config));
    });
}

#[test]
#[ignore = "needs a mount namespace"]
fn cleanup_keeps_and_names_what_it_must_not_delete() {
    with_own_mounts(|| {
        let scratch = Scratch::new("kept");
        let (data, ..) = stopped_on_a_full_disk(&scratch, "");

        unfill(&data);
        let replaced = data.join("version-2/replaced-1");
        fs::create_dir(&replaced).unwrap();
        fs::write(replaced.join("log.1"), vec![1; 2 << 20]).unwrap();
        fill(&data);
        let logs = files(&data, "log.");
        File::options()
            .write(true)
            .open(&logs[0])
            .unwrap()
            .write_all(&[9; 100])
            .unwrap();

        let (is_freed, text) = cleanup(&[&data]);
        assert!(
            !is_freed && text.contains("replaced-1 holds 2048 KiB"),
            "{text}"
        );
        assert!(
            files(&data, "log.") == logs && replaced.join("log.1").exists(),
            "{text}"
        );
    });
}

#[test]
#[ignore = "needs a mount namespace"]
fn one_full_member_stops_no_writes() {
    with_own_mounts(|| {
        // Connections are held for one tick, which must outlast the handover on a slow machine.
        let (trio, [full, ..]) = trio("autopurge.purgeInterval=24\ntickTime=10000\n");
        let pinned = trio.client(full);
        fill(&trio.data(full));
        eventually("the full leader hands over", || {
            pinned.set("/node", "", -1).unwrap();
            trio.mode(full).as_deref() == Some("follower")
        });
        pinned.set("/node", "", -1).unwrap();
        drop(pinned);

        let client = trio.client(trio.wait_for_leader(3).0);
        eventually("it uses up its reserve", || {
            // Snapshots and purges cannot keep up with a growing tree.
            client
                .create("/n", [7; VALUE_BYTES], CreateMode::PersistentSequential)
                .unwrap();
            trio.log(full).contains("the reserve is used up")
                || client.children("/", false).unwrap().0.len() > 40
        });
        trio.wait_for_log(full, "the reserve is used up");
        assert!(rewrite(&client));
        unfill(&trio.data(full));
        eventually("it catches up", || {
            trio.ask(full, "srvr")
                .contains(&format!("Zxid: {:#x}\n", client.last_zxid().0))
        });
    });
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_full_majority_makes_every_member_refuse_growth() {
    with_own_mounts(|| {
        let (trio, ids) = trio("");
        let clients = ids.map(|id| trio.client(id));
        ids[1..].iter().for_each(|id| fill(&trio.data(*id)));
        eventually("all refuse", || {
            ids.iter()
                .all(|id| trio.log(*id).contains("refusing creates and updates"))
        });
        clients[1].delete("/old", -1).unwrap();
        let zxid = clients[1].last_zxid();
        for client in &clients {
            assert!(!rewrite(client));
            assert_eq!(
                client.last_zxid(),
                zxid,
                "refusals take no space in the log"
            );
        }
        trio.client(ids[2]).close().unwrap();

        unfill(&trio.data(ids[1]));
        clients
            .iter()
            .for_each(|client| eventually("writes resume", || rewrite(client)));
    });
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_volume_without_inodes_is_full_and_its_log_still_rolls() {
    with_own_mounts(|| {
        let scratch = Scratch::new("inodes");
        let data = mount_with(scratch.0.join("data"), "size=16m,nr_inodes=100");
        let server = Single::start(&scratch.config("txnLogSizeLimitInKb=1"));
        let client = server.client();
        create(&client, &["/node"]);
        assert!(rewrite(&client));

        let fillers = Vec::from_iter(
            (0..)
                .map(|n| data.join(format!("f{n}")))
                .take_while(|f| File::create(f).is_ok()),
        );
        eventually("it names the cause", || {
            server
                .said()
                .iter()
                .any(|line| line.contains("it has no free inodes"))
        });
        assert!(!rewrite(&client));

        client.delete("/node", -1).unwrap();
        fillers
            .iter()
            .for_each(|file| fs::remove_file(file).unwrap());
        eventually("writes resume", || {
            is_accepted(client.create("/again", [7; VALUE_BYTES], CreateMode::Persistent))
        });
    });
}

#[test]
#[ignore = "needs a mount namespace"]
fn little_data_needs_little_of_a_large_shared_volume() {
    with_own_mounts(|| {
        let scratch = Scratch::new("shared");
        let data = mount_with(scratch.0.join("data"), "size=512m");
        let filler = File::create(data.join("filler")).unwrap();
        let config = scratch.config("snapCount=2");

        let server = Single::start(&config);
        let client = server.client();
        create(&client, &["/node"]);
        eventually("it has snapshots", || {
            client.set("/node", "", -1).is_ok() && files(&data, "snapshot.").len() > 5
        });
        drop(client);
        server.stop();

        rustix::fs::fallocate(&filler, rustix::fs::FallocateFlags::empty(), 0, 470 << 20).unwrap();
        let kept = files(&data, "snapshot.");
        let server = Single::start(
            &scratch.config("autopurge.purgeInterval=24\nautopurge.snapRetainCount=100"),
        );
        assert!(rewrite(&server.client()));
        server.stop();
        assert!(kept.iter().all(|file| file.exists()));

        let server = Single::start(&scratch.config("diskMarginInMb=64"));
        assert!(!rewrite(&server.client()));
    });
}
