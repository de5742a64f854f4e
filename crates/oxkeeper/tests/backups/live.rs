//! Backups of running servers.

use super::*;
use oxkeeper_client::CreateMode::{Ephemeral, Persistent};
use oxkeeper_client::blocking::Client;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

#[test]
fn a_backup_follows_a_new_leader_and_restores_a_new_ensemble_to_a_time() {
    let mut old = Trio::start("backup-old");
    let (leader, followers) = old.wait_for_leader(3);
    let archive = old.dir().join("archive");
    // As on a host that is no member.
    let config = old.dir().join("remote.cfg");
    fs::write(
        &config,
        fs::read_to_string(old.config(1))
            .unwrap()
            .replace("/data1", "/absent"),
    )
    .unwrap();
    let client = old.client(followers[0]);
    client.create("/app", "first", Persistent).unwrap();
    let follower = Follower::start(&config, &archive, "");
    follower.wait_for(client.last_zxid().0);
    assert_refused(
        run("backup", &[&config, &archive]),
        "another backup is writing",
    );
    assert_eq!(
        archive.metadata().unwrap().permissions().mode() & 0o777,
        0o700
    );

    old.kill(leader);
    eventually("writes resume", || client.set("/app", "second", -1).is_ok());
    client.create("/app/lock", "", Ephemeral).unwrap();
    let good = client.set("/app", "good", -1).unwrap();
    std::thread::sleep(Duration::from_millis(5));
    let bad = client.set("/app", "bad", -1).unwrap();
    follower.wait_for(bad.mzxid.0);
    follower.stop();
    assert_eq!(
        json(run("backup --json --verify", &[&archive]))["segments"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    assert_eq!(export(&archive, "--subtree /app")[0]["text"], "bad");

    let mut new = Trio::new("backup-new", |_, text, _| text);
    let time = jiff::Timestamp::from_millisecond(good.mtime).unwrap();
    for id in 1..=3 {
        let printed = run(
            &format!("restore --at {time}"),
            &[&archive, &new.config(id)],
        )
        .ok();
        assert!(
            printed.contains("removed 1 session(s) and 1 ephemeral"),
            "{printed}"
        );
        new.start_again(id);
    }
    new.wait_for_leader(3);
    for id in 1..=3 {
        let (data, stat) = new.client(id).get("/app", false).unwrap();
        assert_eq!(
            (data.unwrap(), stat.mzxid, stat.num_children),
            (b"good".to_vec(), good.mzxid, 0)
        );
    }
    assert!(new.client(1).set("/app", "", -1).unwrap().mzxid.epoch().0 > bad.mzxid.epoch().0 + 100);
    assert_refused(
        run("backup", &[&new.config(1), &archive]),
        "belongs to another ensemble",
    );
}

/// Kills backups at random moments while a client counts, and restores whatever each one last
/// reported.
fn kill_at_random(config: &Path, client: Client) {
    let rounds = if std::env::var("TEST_FULL").as_deref() == Ok("yes") {
        150
    } else {
        12
    };
    let archive = config.with_file_name("archive");
    client
        .create("/ballast", vec![7; 50_000], Persistent)
        .unwrap();
    client.create("/counter", "0", Persistent).unwrap();

    let (running, ended) = channel::<()>();
    let counting = std::thread::spawn(move || {
        let mut zxids = Vec::new();
        while ended.recv_timeout(Duration::from_millis(3)) == Err(RecvTimeoutError::Timeout) {
            zxids.push(
                client
                    .set("/counter", (zxids.len() + 1).to_string(), -1)
                    .unwrap()
                    .mzxid
                    .0,
            );
        }
        zxids
    });

    let mut random = Rng(33);
    let mut safe = None;
    let mut restored = Vec::new();
    for round in 0..rounds {
        let keep = if round % 4 == 3 { "--keep 100ms" } else { "" };
        let mut follower =
            Follower::start(config, &archive, &format!("--snapshot-every 50ms {keep}"));
        if round % 2 == 1 {
            follower.wait_for(0);
        }

        std::thread::sleep(Duration::from_micros(random.draw() % 150_000));
        assert_eq!(follower.child.try_wait().unwrap(), None, "round {round}");
        follower.child.kill().unwrap();
        follower.child.wait().unwrap();

        safe = follower.safe().or(safe);
        let Some(reported) = safe else { continue };
        let status = json(run("backup --json --verify", &[&archive]));
        let oldest = i64::from_str_radix(
            &status["segments"][0]["first_zxid"].as_str().unwrap()[2..],
            16,
        )
        .unwrap();
        // Only retention may drop a reported point, in favour of a later one.
        let zxid = *safe.insert(if keep.is_empty() {
            reported
        } else {
            reported.max(oldest)
        });
        restored.push((
            zxid,
            export(&archive, &format!("--subtree /counter --at {zxid:#x}")),
        ));
    }

    drop(running);
    let zxids = counting.join().unwrap();
    assert!(restored.len() >= rounds - 1);
    for (zxid, nodes) in restored {
        assert_eq!(
            nodes[0]["text"],
            zxids
                .partition_point(|written| *written <= zxid)
                .to_string(),
            "{zxid:#x}"
        );
    }
}

#[test]
fn a_killed_backup_of_an_ensemble_restores_what_it_reported() {
    let trio = Trio::start("backup-kills");
    let (leader, _) = trio.wait_for_leader(3);
    kill_at_random(&trio.config(1), trio.client(leader));
}

#[test]
fn a_killed_backup_of_a_standalone_server_restores_what_it_reported() {
    let scratch = Scratch::new("backup-kills");
    let config = scratch.config("snapCount=100");
    let server = Single::start(&config);
    kill_at_random(&config, server.client());
}

#[test]
fn a_rebuilt_server_cannot_add_to_the_old_archive() {
    let scratch = Scratch::new("backup-rebuilt");
    let config = scratch.config("");
    let archive = scratch.0.join("archive");
    let fill = |text: &str| {
        let server = Single::start(&config);
        server.client().create("/app", text, Persistent).unwrap();
        server.stop();
    };

    fill("old");
    run("backup", &[&config, &archive]).ok();
    run("backup", &[&config, &archive]).ok();

    fs::remove_dir_all(scratch.0.join("data")).unwrap();
    fill("new");

    for command in ["backup", "backup --follow"] {
        assert_refused(
            run(command, &[&config, &archive]),
            "belongs to another ensemble",
        );
    }
    assert_eq!(export(&archive, "--subtree /app")[0]["text"], "old");
}

#[test]
fn a_full_disk_ends_the_backup_and_keeps_the_archive_intact() {
    let scratch = Scratch::new("backup-full");
    let config = scratch.config("");
    let archive = scratch.0.join("archive");
    let server = Single::start(&config);
    let client = server.client();
    run("backup", &[&config, &archive]).ok();

    client
        .create("/large", vec![b'x'; 100_000], Persistent)
        .unwrap();
    for options in ["--json", "--follow"] {
        let script = "trap '' XFSZ; ulimit -f 20; exec \"$@\"";
        let words = [
            "-c",
            script,
            "sh",
            env!("CARGO_BIN_EXE_oxkeeper"),
            "backup",
            options,
        ];
        let output = Command::new("sh")
            .args(words)
            .args([&config, &archive])
            .output()
            .unwrap();

        assert!(
            output.status.code() == Some(1) && output.stdout.is_empty(),
            "{output:?}"
        );
        assert_eq!(export(&archive, "--subtree /").len(), 1);
    }

    Follower::start(&config, &archive, "").wait_for(client.last_zxid().0);
    assert_eq!(export(&archive, "--subtree /").len(), 2);
}

#[test]
fn a_backup_follows_reconfigurations_and_leader_transfers_without_a_gap() {
    let line = |trio: &Trio, id| {
        format!(
            "server.{id}={};127.0.0.1:{}",
            trio.member(id),
            trio.port(id)
        )
    };

    // Only server 3 knows of itself, so the backup has to learn its address from the stream.
    let mut trio = Trio::new("backup-reconfig", |id, text, trio| {
        let members = Vec::from_iter((1..=id.max(2)).map(|id| line(trio, id))).join("\n");
        format!(
            "{}{members}\nreconfigEnabled=true\nskipACL=yes\n",
            text.split_once("server.1=").unwrap().0
        )
    });
    (1..=2).for_each(|id| trio.start_again(id));
    trio.wait_for_leader(2);

    let client = trio.client(1);
    let archive = trio.dir().join("archive");
    client.create("/app", "", Persistent).unwrap();
    let follower = Follower::start(&trio.config(1), &archive, "");
    let mut written = Vec::new();
    let mut write = |text: &'static str| {
        eventually("writes resume", || client.set("/app", text, -1).is_ok());
        follower.wait_for(client.last_zxid().0);
        written.push((client.last_zxid(), text));
    };
    write("two members");

    trio.start_again(3);
    trio.wait_for_leader(3);
    client
        .reconfig(Some(&line(&trio, 3)), None, None, -1)
        .unwrap();
    write("three members");

    eventually("server 3 takes over", || {
        shell::run(trio.port(1), trio.dir(), &["move-leader", "3"], b"").code == 0
    });
    write("transferred");

    // Removing the leader may close the connection before the response.
    let removed = client.reconfig(None, Some("3"), None, -1);
    assert!(
        removed
            .as_ref()
            .err()
            .is_none_or(|error| error.is_of_the_connection()),
        "{removed:?}"
    );
    eventually("server 3 steps down", || {
        trio.mode(3).as_deref() != Some("leader")
    });
    write("leader removed");

    follower.stop();
    assert_eq!(
        json(run("backup --json --verify", &[&archive]))["segments"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    for (zxid, text) in written {
        assert_eq!(
            export(&archive, &format!("--subtree /app --at {zxid}"))[0]["text"],
            text
        );
    }
}

#[test]
fn long_steps_report_progress_on_stderr() {
    let down = Trio::new("backup-progress", |_, text, _| text);
    let archive = down.dir().join("archive");
    let reports = down.dir().join("stderr");
    let mut command_line = command(
        "backup --timeout 60s",
        &[&down.config(1), &down.dir().join("unused")],
    );
    let waiting = Process::spawn(&mut command_line, &reports).unwrap();

    let (scratch, server) = single("backup-progress", "");
    for path in ["/a", "/b"] {
        server
            .client()
            .create(path, vec![b'x'; 900_000], Persistent)
            .unwrap();
    }
    server.client().create("/c", "", Persistent).unwrap();
    run("backup", &[&scratch.0.join("zoo.cfg"), &archive]).ok();
    let mut restore = command("restore --subtree /", &[&archive, &"-"]);
    let mut child = restore
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // A full pipe makes the export slow on any machine.
    let mut first = [0];
    child
        .stdout
        .as_mut()
        .unwrap()
        .read_exact(&mut first)
        .unwrap();
    std::thread::sleep(Duration::from_secs(2));
    let output = child.wait_with_output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(stderr.contains("Exporting: 1.72 MiB\n"), "{stderr}");
    serde_json::from_slice::<Value>(&[&first, &output.stdout[..]].concat()).unwrap();
    eventually("the wait is reported", || {
        waiting.log().contains("Waiting up to 60s")
    });
}
