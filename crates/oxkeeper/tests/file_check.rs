//! `oxkeeper verify` foretells what a start then does, a start goes on where its own words say how, and hashes agree between servers and files.

use crate::processes::{Scratch, Single, eventually, free_ports, server, signal, wait};
use oxkeeper_client::CreateMode;
use oxkeeper_client::blocking::{Client, Options};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

fn oxkeeper(words: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_oxkeeper")).args(words).output().unwrap()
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
    // Snapshots are written beside the requests: they come when they come.
    for n in 0.. {
        if names.len() > 3 {
            break;
        }
        client.create(&format!("/n{n}"), "data", CreateMode::Persistent).unwrap();
        names = file_names(&scratch.0.join("data/version-2"), "snapshot.");
    }
    (0..10).for_each(|n| drop(client.create(&format!("/end{n}"), "data", CreateMode::Persistent).unwrap()));
    drop(server);
    config
}

/// In the order of their zxids.
fn file_names(dir: &Path, prefix: &str) -> Vec<String> {
    let names = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<String> = names.filter(|name| name.starts_with(prefix)).collect();
    names.sort_by_key(|name| i64::from_str_radix(&name[prefix.len()..], 16).unwrap());
    names
}

fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_file());
    paths.map(|path| (path.clone(), std::fs::read(path).unwrap())).collect()
}

fn restore(dir: &Path, files: &BTreeMap<PathBuf, Vec<u8>>) {
    std::fs::remove_dir_all(dir).unwrap();
    std::fs::create_dir_all(dir).unwrap();
    files.iter().for_each(|(path, bytes)| std::fs::write(path, bytes).unwrap());
}

/// Where the records of a log end: its last byte that is not zero.
fn end(path: &Path) -> usize {
    std::fs::read(path).unwrap().iter().rposition(|byte| *byte != 0).unwrap() + 1
}

fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = std::fs::read(path).unwrap();
    change(&mut bytes);
    std::fs::write(path, bytes).unwrap();
}

/// Starts a server on the files and stops it; whether it served, and what it said.
fn start(config: &Path, more: &[&str]) -> (bool, String) {
    let words = [more, &[config.to_str().unwrap()]].concat();
    let mut child = server(&words).spawn().unwrap();
    let mut said = String::new();
    for line in std::io::BufRead::lines(std::io::BufReader::new(child.stderr.take().unwrap())).map_while(Result::ok) {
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
fn the_verdict_is_what_a_start_then_does() {
    let scratch = Scratch::new("verdicts");
    let config = killed_server(&scratch);
    let dir = scratch.0.join("data/version-2");
    let (logs, snapshots) = (file_names(&dir, "log."), file_names(&dir, "snapshot."));
    let (first_log, last_log) = (dir.join(&logs[0]), dir.join(logs.last().unwrap()));
    let last_snapshot = dir.join(snapshots.last().unwrap());
    let last_end = end(&last_log);
    let good = contents(&dir);
    type Damage<'a> = Box<dyn Fn() + 'a>;
    let all: Vec<(&str, i32, Damage)> = vec![
        ("nothing", 0, Box::new(|| {})),
        ("a torn tail", 1, Box::new(|| change(&last_log, |bytes| bytes.truncate(last_end - 5)))),
        ("a flipped bit in the last log", 2, Box::new(|| change(&last_log, |bytes| bytes[60] ^= 1))),
        ("a flipped bit in a log that nobody needs", 1, Box::new(|| change(&first_log, |bytes| bytes[60] ^= 1))),
        ("a flipped bit in the newest snapshot", 1, Box::new(|| change(&last_snapshot, |bytes| bytes[60] ^= 1))),
        ("half of the newest snapshot", 1, Box::new(|| change(&last_snapshot, |bytes| bytes.truncate(300)))),
        ("an empty last log", 0, Box::new(|| std::fs::write(dir.join("log.7fffffff"), b"").unwrap())),
        (
            "no snapshots",
            2,
            Box::new(|| snapshots.iter().for_each(|name| std::fs::remove_file(dir.join(name)).unwrap())),
        ),
        (
            "no logs between",
            2,
            Box::new(|| {
                change(&last_snapshot, |bytes| bytes[60] ^= 1);
                logs[1..logs.len() - 1].iter().for_each(|name| std::fs::remove_file(dir.join(name)).unwrap());
            }),
        ),
    ];
    for (damage, expected, make) in all {
        restore(&dir, &good);
        make();
        let before = contents(&dir);
        // When it is looked at, then nothing is changed
        let found = oxkeeper(&["verify", config.to_str().unwrap()]);
        let report = text(&found.stdout);
        assert_eq!(found.status.code(), Some(expected), "{damage}: {report}{}", text(&found.stderr));
        assert!(contents(&dir) == before, "{damage}: files have changed");
        let data = scratch.0.join("data");
        let as_json = text(&oxkeeper(&["verify", "--json", data.to_str().unwrap()]).stdout);
        let verdict = ["fine", "repairable", "lost"][expected as usize];
        assert!(as_json.contains(&format!("\"verdict\": \"{verdict}\"")), "{damage}: {as_json}");
        // And a start does as was said, and says the same
        let (served, said) = start(&config, &[]);
        assert_eq!(served, expected < 2, "{damage}: {said}");
        let foretold = report
            .lines()
            .filter_map(|line| line.strip_prefix("  ").or(line.strip_prefix("The server would refuse to start: ")));
        for line in foretold {
            assert!(said.contains(line.trim_end_matches('.')), "{damage}: {line:?} is not in {said}");
        }
    }
}

#[test]
fn a_refused_start_goes_on_with_the_option_that_it_names_and_nothing_is_gone() {
    // Given a log with a damaged record in its middle
    let scratch = Scratch::new("accepted");
    let config = killed_server(&scratch);
    let dir = scratch.0.join("data/version-2");
    let last_log = dir.join(file_names(&dir, "log.").last().unwrap());
    let middle = end(&last_log) / 2;
    change(&last_log, |bytes| bytes[middle] ^= 1);
    let damaged = std::fs::read(&last_log).unwrap();
    // When a start is refused
    let (served, said) = start(&config, &[]);
    assert!(!served, "{said}");
    let named = said.split("oxkeeper resolve --keep ").nth(1).and_then(|rest| rest.split(' ').next());
    let words = ["--accept-data-loss-after", named.expect("it names the zxid")];
    // Then another zxid is refused as well, and the one it names is taken
    let (served, other) = start(&config, &[words[0], "0x1"]);
    assert!(!served && other.contains("Nothing was changed"), "{other}");
    assert!(std::fs::read(&last_log).unwrap() == damaged);
    let (served, said) = start(&config, &words);
    assert!(served, "{said}");
    let aside = dir.join(format!("lost-after-{}", &words[1][2..]));
    assert!(std::fs::read(aside.join(last_log.file_name().unwrap())).unwrap() == damaged, "what was there is aside");
    assert!(said.contains("recovered") && said.contains(aside.to_str().unwrap()), "{said}");
    // And later starts need nothing
    assert!(start(&config, &[]).0);
    assert_eq!(oxkeeper(&["verify", config.to_str().unwrap()]).status.code(), Some(0));
}

#[test]
fn the_hash_is_the_same_from_a_server_and_from_its_files() {
    let scratch = Scratch::new("hashes");
    let server = Single::start(&scratch.config("4lw.commands.whitelist=hash\nsnapCount=100"));
    let client = server.client();
    (0..300).for_each(|n| drop(client.create(&format!("/n{n}"), "data", CreateMode::Persistent).unwrap()));
    let (address, data) = (format!("127.0.0.1:{}", server.port), scratch.0.join("data"));
    let data = data.to_str().unwrap();
    // Given a running server, then it tells the same as its files, at the latest zxid that it can tell
    let mut both = oxkeeper(&["hash", &address, data]);
    eventually("the last transaction is written", || {
        both = oxkeeper(&["hash", &address, data]);
        both.status.code() == Some(0)
    });
    let said = text(&both.stdout);
    let hashes: Vec<&str> = said.lines().map(|line| line.split("  ").next().unwrap()).collect();
    assert!(hashes.len() == 2 && hashes[0] == hashes[1] && hashes[0].starts_with("100: "), "{said}");
    // And so at an earlier one, but not at one that the server did not keep
    assert_eq!(oxkeeper(&["hash", "--at", "0x80", &address, data]).status.code(), Some(0));
    assert_eq!(oxkeeper(&["hash", "--at", "0x81", &address]).status.code(), Some(3));
    // When something else is in the files, then the hashes differ
    client.create("/more", "", CreateMode::Persistent).unwrap();
    let other = Scratch::new("hashes-other");
    let server = Single::start(&other.config(""));
    let client = server.client();
    (0..300).for_each(|n| drop(client.create(&format!("/m{n}"), "data", CreateMode::Persistent).unwrap()));
    let differing = oxkeeper(&["hash", &address, other.0.join("data").to_str().unwrap()]);
    assert_eq!(differing.status.code(), Some(1), "{}", text(&differing.stdout));
    // A server that runs is checked without harm to it
    let checked = oxkeeper(&["verify", data]);
    assert_eq!(checked.status.code(), Some(0), "{}", text(&checked.stdout));
    assert!(text(&checked.stdout).contains("A server is using these files"));
}

#[test]
#[ignore = "needs Java: the part `tools` of the tests runs it"]
fn a_server_of_the_reference_tells_the_hash_that_its_files_have() {
    let (scratch, port) = (Scratch::new("hash-reference"), free_ports(1)[0]);
    let lines = format!("clientPort={port}\n4lw.commands.whitelist=*\nadmin.enableServer=false\nsnapCount=100");
    let mut command = Command::new("../../tests/reference/zookeeper");
    command.arg("3.9.5").arg(scratch.config(&lines));
    let mut zookeeper = oxkeeper_launcher::Process::spawn(&mut command, &scratch.0.join("log")).unwrap();
    zookeeper.wait_until_serving(([127, 0, 0, 1], port).into()).unwrap();
    let address = format!("127.0.0.1:{port}");
    let client = Client::connect(&address, Options::default()).unwrap();
    (0..300).for_each(|n| drop(client.create(&format!("/n{n}"), "data", CreateMode::Persistent).unwrap()));
    let data = scratch.0.join("data");
    let both = oxkeeper(&["hash", &address, data.to_str().unwrap()]);
    assert_eq!(both.status.code(), Some(0), "{}{}", text(&both.stdout), text(&both.stderr));
    assert!(text(&both.stdout).starts_with("100: "));
}
