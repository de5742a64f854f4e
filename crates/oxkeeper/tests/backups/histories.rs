//! An archive never mistakes one history for another.

use super::*;
use oxkeeper_client::CreateMode::Persistent;
use oxkeeper_client::blocking::Client;
use oxkeeper_types::history::HistoryId;

fn status(archive: &Path) -> Value {
    serde_json::from_slice(&run("backup --json --status", &[&archive]).out).unwrap()
}

fn write(client: &Client, path: &str, updates: usize) {
    client.create(path, "", Persistent).unwrap();
    for _ in 0..updates {
        client.set(path, "", -1).unwrap();
    }
}

fn restart(trio: &mut Trio, between: impl Fn(&Trio, usize)) {
    trio.stop();
    (1..=3).for_each(|id| between(trio, id));
    trio.start_all();
    trio.wait_for_leader(3);
}

#[test]
fn an_ensemble_that_restarted_empty_is_refused_until_it_is_restored() {
    let mut trio = Trio::start("backup-emptied");
    trio.wait_for_leader(3);
    // The emptied ensemble will be in a lower epoch.
    restart(&mut trio, |_, _| {});
    let config = trio.config(1);
    let archive = trio.dir().join("archive");
    let client = trio.client(1);
    write(&client, "/real", 0);
    let mut follower = Follower::start(&config, &archive, "--keep 1ms");
    follower.wait_for(client.last_zxid().0);
    let restore = format!("restore --replace --at {}", client.last_zxid());
    client.set("/real", "undone by the restore", -1).unwrap();
    follower.wait_for(client.last_zxid().0);

    restart(&mut trio, |trio, id| {
        fs::remove_dir_all(trio.data(id).join("version-2")).unwrap()
    });
    assert_eq!(wait(&mut follower.child).code(), Some(1));
    assert_refused(
        run("backup --status", &[&archive]),
        "the last backup refused the server",
    );
    // Now it is ahead of the archive.
    (0..2).for_each(|_| restart(&mut trio, |_, _| {}));
    write(&trio.client(1), "/impostor", 20);
    for command in ["backup --keep 1ms", "backup --follow --keep 1ms"] {
        assert_refused(
            run(command, &[&config, &archive]),
            "belongs to another ensemble",
        );
    }
    assert!(status(&archive)["refused"].is_string());
    assert_eq!(run("backup --verify", &[&archive]).code, 0);

    restart(&mut trio, |trio, id| {
        drop(run(&restore, &[&archive, &trio.config(id)]).ok())
    });
    assert!(tree(&trio.client(2)).contains_key("/real"));
    let before = status(&archive)["segments"].as_array().unwrap().clone();
    for path in ["/a", "/b", "/c"] {
        write(&trio.client(1), path, 0);
        run("backup --keep 1ms", &[&config, &archive]).ok();
    }
    run("backup --status", &[&archive]).ok();
    let after = status(&archive)["segments"].as_array().unwrap().clone();
    let (old, new) = after.split_at(before.len());
    assert_eq!(old, before);
    let [archived, restored] = [old, new].map(|segments| {
        segments[0]["identity"]
            .as_str()
            .unwrap()
            .parse::<HistoryId>()
    });
    assert!(restored.unwrap().descends_from(archived.unwrap()));
    assert!(
        new.len() == 2 && new.iter().all(|segment| segment["history"] == 1),
        "{new:?}"
    );
}

#[test]
fn the_same_nodes_under_another_identity_are_refused() {
    let scratch = Scratch::new("backup-identity");
    let source = archives::golden("archive");
    let config = scratch.config("extendedTypesEnabled=true");
    let archive = scratch.0.join("archive");
    let restore_and_back_up = |options: &str, from: &Path| {
        run(&format!("restore --replace {options}"), &[&from, &config]).ok();
        let _server = Single::start(&config);
        run("backup", &[&config, &archive])
    };

    restore_and_back_up("", &source).ok();
    assert_refused(
        restore_and_back_up("--epoch 150", &source),
        "it holds history",
    );
    restore_and_back_up("", &archive).ok();

    let status = status(&archive);
    let [first, second] = [0, 1].map(|at| {
        status["segments"][at]["identity"]
            .as_str()
            .unwrap()
            .parse::<HistoryId>()
    });
    assert!(
        second.unwrap().descends_from(first.unwrap()) && status["refused"].is_null(),
        "{status}"
    );
}

/// Only the data can show the difference here, as with ZooKeeper.
#[test]
fn a_server_that_lost_its_snapshots_and_logs_is_refused() {
    for lines in ["", "digest.enabled=false"] {
        let scratch = Scratch::new("backup-wiped");
        let config = scratch.config(lines);
        let archive = scratch.0.join("archive");

        let server = Single::start(&config);
        let follower = Follower::start(&config, &archive, "");
        follower.wait_for(0);
        let client = server.client();
        write(&client, "/app", 2);
        follower.wait_for(client.last_zxid().0);
        follower.stop();
        server.stop();

        for file in fs::read_dir(scratch.0.join("data/version-2"))
            .unwrap()
            .map(Result::unwrap)
        {
            if ["log.", "snapshot."]
                .iter()
                .any(|prefix| file.file_name().to_str().unwrap().starts_with(prefix))
            {
                fs::remove_file(file.path()).unwrap();
            }
        }
        fs::write(scratch.0.join("data/initialize"), "").unwrap();

        let server = Single::start(&config);
        write(&server.client(), "/app", 20);
        for command in ["backup --follow", "backup"] {
            assert_refused(
                run(command, &[&config, &archive]),
                "belongs to another ensemble",
            );
        }
        assert_refused(run("backup --status", &[&archive]), "refused the server");
    }
}

#[test]
fn the_metrics_file_shows_how_far_the_archive_is_complete() {
    let (scratch, _server) = single("backup-metrics", "");
    let config = scratch.0.join("zoo.cfg");
    let archive = scratch.0.join("archive");
    let file = scratch.0.join("lag.prom");
    let metric = |name: &str| -> f64 {
        let text = fs::read_to_string(&file).unwrap();
        let series = format!("{name}{{archive={archive:?}}} ");
        text.lines()
            .find_map(|line| line.strip_prefix(&series))
            .expect(&text)
            .parse()
            .unwrap()
    };
    let down = Trio::new("backup-metrics", |_, text, _| text);
    assert_refused(
        run(
            "backup --timeout 1ms --metrics-file",
            &[&file, &down.config(1), &archive],
        ),
        "no leader",
    );
    assert!(metric("oxkeeper_backup_lag_seconds") > 1e9);

    let follower = Follower::start(
        &config,
        &archive,
        &format!("--metrics-file {}", file.display()),
    );
    let started = jiff::Timestamp::now().as_millisecond() as f64 / 1000.0;
    eventually("the metric advances", || {
        metric("oxkeeper_backup_safe_timestamp_seconds") > started
    });
    follower.stop();
    let safe: jiff::Timestamp = status(&archive)["safe_time"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap();
    assert_eq!(
        (metric("oxkeeper_backup_safe_timestamp_seconds") * 1000.0).round() as i64,
        safe.as_millisecond()
    );
    assert_eq!(
        std::os::unix::fs::MetadataExt::mode(&file.metadata().unwrap()) & 0o777,
        0o644
    );
    assert_refused(
        run(
            "backup --metrics-file",
            &[&scratch.0.join("absent/lag"), &config, &archive],
        ),
        "absent/lag",
    );
}
