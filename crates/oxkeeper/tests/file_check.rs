//! `oxkeeper verify` predicts the result of a start, a refused start advises an option that works,
//! and hashes agree between servers and files.

use crate::processes::{Scratch, Single, create, eventually, free_ports, server, signal, wait};
use oxkeeper_client::blocking::{Client, Options};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

fn oxkeeper(words: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_oxkeeper"))
        .args(words)
        .output()
        .unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The files of a server that wrote 60 nodes, with a snapshot after some of them, and was killed.
fn killed_server(scratch: &Scratch) -> PathBuf {
    let config = scratch.config("snapCount=20");
    let server = Single::start(&config);
    let client = server.client();

    let mut names: Vec<String> = Vec::new();
    // Snapshots are written in the background, so their timing varies.
    for n in 0.. {
        if names.len() > 3 {
            break;
        }
        create(&client, &format!("/n{n}"), "data");
        names = file_names(&scratch.0.join("data/version-2"), "snapshot.");
    }

    (0..10).for_each(|n| create(&client, &format!("/end{n}"), "data"));

    drop(server);
    config
}

/// In the order of their zxids.
fn file_names(dir: &Path, prefix: &str) -> Vec<String> {
    let names = std::fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<String> = names.filter(|name| name.starts_with(prefix)).collect();
    names.sort_by_key(|name| i64::from_str_radix(&name[prefix.len()..], 16).unwrap());
    names
}

fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = std::fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_file());
    paths
        .map(|path| (path.clone(), std::fs::read(path).unwrap()))
        .collect()
}

fn restore(dir: &Path, files: &BTreeMap<PathBuf, Vec<u8>>) {
    std::fs::remove_dir_all(dir).unwrap();
    std::fs::create_dir_all(dir).unwrap();
    files
        .iter()
        .for_each(|(path, bytes)| std::fs::write(path, bytes).unwrap());
}

/// The end of a log's records: its last non-zero byte.
fn end(path: &Path) -> usize {
    std::fs::read(path)
        .unwrap()
        .iter()
        .rposition(|byte| *byte != 0)
        .unwrap()
        + 1
}

fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = std::fs::read(path).unwrap();
    change(&mut bytes);
    std::fs::write(path, bytes).unwrap();
}

/// Starts and stops a server on the files. Returns whether it served, and its log.
fn start(config: &Path, more: &[&str]) -> (bool, String) {
    let words = [more, &[config.to_str().unwrap()]].concat();
    let mut child = server(&words).spawn().unwrap();
    let mut said = String::new();
    for line in std::io::BufRead::lines(std::io::BufReader::new(child.stderr.take().unwrap()))
        .map_while(Result::ok)
    {
        if line.contains("binding to port") {
            signal(&child, 9);
        }
        said.push_str(&line);
        said.push('\n');
    }
    wait(&mut child);
    (said.contains("binding to port"), said)
}

#[test]
fn verify_predicts_the_result_of_a_start() {
    let scratch = Scratch::new("verdicts");
    let config = killed_server(&scratch);
    let dir = scratch.0.join("data/version-2");
    let logs = file_names(&dir, "log.");
    let snapshots = file_names(&dir, "snapshot.");
    let first_log = dir.join(&logs[0]);
    let last_log = dir.join(logs.last().unwrap());
    let last_snapshot = dir.join(snapshots.last().unwrap());
    let last_end = end(&last_log);
    let good = contents(&dir);

    type Damage<'a> = Box<dyn Fn() + 'a>;
    let all: Vec<(&str, i32, Damage)> = vec![
        ("nothing", 0, Box::new(|| {})),
        (
            "a torn tail",
            1,
            Box::new(|| change(&last_log, |bytes| bytes.truncate(last_end - 5))),
        ),
        (
            "a flipped bit in the last log",
            2,
            Box::new(|| change(&last_log, |bytes| bytes[60] ^= 1)),
        ),
        (
            "a flipped bit in an obsolete log",
            1,
            Box::new(|| change(&first_log, |bytes| bytes[60] ^= 1)),
        ),
        (
            "a flipped bit in the newest snapshot",
            1,
            Box::new(|| change(&last_snapshot, |bytes| bytes[60] ^= 1)),
        ),
        (
            "half of the newest snapshot",
            1,
            Box::new(|| change(&last_snapshot, |bytes| bytes.truncate(300))),
        ),
        (
            "an empty last log",
            0,
            Box::new(|| std::fs::write(dir.join("log.7fffffff"), b"").unwrap()),
        ),
        (
            "no snapshots",
            2,
            Box::new(|| {
                snapshots
                    .iter()
                    .for_each(|name| std::fs::remove_file(dir.join(name)).unwrap())
            }),
        ),
        (
            "no logs between",
            2,
            Box::new(|| {
                change(&last_snapshot, |bytes| bytes[60] ^= 1);
                logs[1..logs.len() - 1]
                    .iter()
                    .for_each(|name| std::fs::remove_file(dir.join(name)).unwrap());
            }),
        ),
    ];

    for (damage, expected, make) in all {
        restore(&dir, &good);
        make();
        let before = contents(&dir);

        // Verifying changes nothing.
        let found = oxkeeper(&["verify", config.to_str().unwrap()]);
        let report = text(&found.stdout);
        assert_eq!(
            found.status.code(),
            Some(expected),
            "{damage}: {report}{}",
            text(&found.stderr)
        );
        assert!(contents(&dir) == before, "{damage}: files have changed");

        let data = scratch.0.join("data");
        let as_json = text(&oxkeeper(&["verify", "--json", data.to_str().unwrap()]).stdout);
        let verdict = ["fine", "repairable", "lost"][expected as usize];
        assert!(
            as_json.contains(&format!("\"verdict\": \"{verdict}\"")),
            "{damage}: {as_json}"
        );

        // The start behaves as predicted, with the same message.
        let (served, said) = start(&config, &[]);
        assert_eq!(served, expected < 2, "{damage}: {said}");
        let foretold = report.lines().filter_map(|line| {
            line.strip_prefix("  ")
                .or(line.strip_prefix("The server would refuse to start: "))
        });
        for line in foretold {
            assert!(
                said.contains(line.trim_end_matches('.')),
                "{damage}: {line:?} is not in {said}"
            );
        }
    }
}

#[test]
fn a_refused_start_succeeds_with_the_advised_option_and_deletes_nothing() {
    // A log with a corrupt record in the middle.
    let scratch = Scratch::new("accepted");
    let config = killed_server(&scratch);
    let dir = scratch.0.join("data/version-2");
    let last_log = dir.join(file_names(&dir, "log.").last().unwrap());
    let middle = end(&last_log) / 2;
    change(&last_log, |bytes| bytes[middle] ^= 1);
    let damaged = std::fs::read(&last_log).unwrap();

    // The start is refused.
    let (served, said) = start(&config, &[]);
    assert!(!served, "{said}");
    let named = said
        .split("oxkeeper resolve --keep ")
        .nth(1)
        .and_then(|rest| rest.split(' ').next());
    let words = [
        "--accept-data-loss-after",
        named.expect("it names the zxid"),
    ];

    // Only the zxid that the message names is accepted.
    let (served, other) = start(&config, &[words[0], "0x1"]);
    assert!(!served && other.contains("Nothing was changed"), "{other}");
    assert!(std::fs::read(&last_log).unwrap() == damaged);

    let (served, said) = start(&config, &words);
    assert!(served, "{said}");
    let aside = dir.join(format!("lost-after-{}", &words[1][2..]));
    assert!(
        std::fs::read(aside.join(last_log.file_name().unwrap())).unwrap() == damaged,
        "what was there is aside"
    );
    assert!(
        said.contains("recovered") && said.contains(aside.to_str().unwrap()),
        "{said}"
    );

    // Later starts need no option.
    assert!(start(&config, &[]).0);
    assert_eq!(
        oxkeeper(&["verify", config.to_str().unwrap()])
            .status
            .code(),
        Some(0)
    );
}

#[test]
fn the_hash_is_the_same_from_a_server_and_from_its_files() {
    let scratch = Scratch::new("hashes");
    let server = Single::start(&scratch.config("4lw.commands.whitelist=hash\nsnapCount=100"));
    let client = server.client();
    (0..300).for_each(|n| create(&client, &format!("/n{n}"), "data"));

    let address = format!("127.0.0.1:{}", server.port);
    let data = scratch.0.join("data");
    let data = data.to_str().unwrap();

    // A running server has the same hash as its files, at the latest zxid for which it has one.
    let mut both = oxkeeper(&["hash", &address, data]);
    eventually("the last transaction is written", || {
        both = oxkeeper(&["hash", &address, data]);
        both.status.code() == Some(0)
    });
    let said = text(&both.stdout);
    let hashes: Vec<&str> = said
        .lines()
        .map(|line| line.split("  ").next().unwrap())
        .collect();
    assert!(
        hashes.len() == 2 && hashes[0] == hashes[1] && hashes[0].starts_with("100: "),
        "{said}"
    );

    // An earlier zxid works too, unless the server no longer has it.
    assert_eq!(
        oxkeeper(&["hash", "--at", "0x80", &address, data])
            .status
            .code(),
        Some(0)
    );
    assert_eq!(
        oxkeeper(&["hash", "--at", "0x81", &address]).status.code(),
        Some(3)
    );

    // Different files have a different hash.
    create(&client, "/more", "");
    let other = Scratch::new("hashes-other");
    let server = Single::start(&other.config(""));
    let client = server.client();
    (0..300).for_each(|n| create(&client, &format!("/m{n}"), "data"));
    let differing = oxkeeper(&["hash", &address, other.0.join("data").to_str().unwrap()]);
    assert_eq!(
        differing.status.code(),
        Some(1),
        "{}",
        text(&differing.stdout)
    );

    // Verifying does not disturb a running server.
    let checked = oxkeeper(&["verify", data]);
    assert_eq!(checked.status.code(), Some(0), "{}", text(&checked.stdout));
    assert!(text(&checked.stdout).contains("A server is using these files"));
}

#[test]
#[ignore = "needs Java: the part `tools` of the tests runs it"]
fn zookeeper_reports_the_hash_of_its_files() {
    let scratch = Scratch::new("hash-reference");
    let port = free_ports(1)[0];
    let lines = format!(
        "clientPort={port}\n4lw.commands.whitelist=*\nadmin.enableServer=false\nsnapCount=100"
    );
    let mut command = Command::new("../../tests/reference/zookeeper");
    command.arg("3.9.6").arg(scratch.config(&lines));
    let mut zookeeper =
        oxkeeper_launcher::Process::spawn(&mut command, &scratch.0.join("log")).unwrap();
    zookeeper
        .wait_until_serving(([127, 0, 0, 1], port).into())
        .unwrap();

    let address = format!("127.0.0.1:{port}");
    let client = Client::connect(&address, Options::default()).unwrap();
    (0..300).for_each(|n| create(&client, &format!("/n{n}"), "data"));

    let data = scratch.0.join("data");
    let both = oxkeeper(&["hash", &address, data.to_str().unwrap()]);
    assert_eq!(
        both.status.code(),
        Some(0),
        "{}{}",
        text(&both.stdout),
        text(&both.stderr)
    );
    assert!(text(&both.stdout).starts_with("100: "));
}
