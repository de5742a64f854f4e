//! `oxkeeper quickstart` as a process.

use crate::processes::*;
use oxkeeper_client::blocking::{Client, Options};
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};

fn quickstart(dir: &Path, servers: u16, base: u16) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
    command
        .args([
            "quickstart",
            "--servers",
            &servers.to_string(),
            "--base-port",
            &base.to_string(),
            "--dir",
        ])
        .arg(dir);
    command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .env_remove("SERVER_JVMFLAGS")
        .env_remove("JVMFLAGS");
    command.spawn().unwrap()
}

/// The first client port. The peer ports are 700 and 1700 higher.
fn base(servers: u16) -> u16 {
    free_base(
        &(0..servers)
            .flat_map(|n| [n, 700 + n, 1700 + n, 2700 + n])
            .collect::<Vec<_>>(),
    )
}

/// Reads the output up to a line with `text`.
fn read_until(lines: &mut impl Iterator<Item = String>, text: &str) -> Vec<String> {
    let mut read = Vec::new();
    for line in lines {
        let found = line.contains(text);
        read.push(line);
        if found {
            return read;
        }
    }
    panic!("it ended without {text:?}: {read:?}");
}

fn output(child: &mut Child) -> impl Iterator<Item = String> + use<> {
    BufReader::new(child.stdout.take().unwrap())
        .lines()
        .map_while(Result::ok)
}

#[test]
fn starts_three_servers_prints_next_steps_and_keeps_the_data() {
    let scratch = Scratch::new("quickstart");
    let base = base(3);
    let connect = format!(
        "127.0.0.1:{base},127.0.0.1:{},127.0.0.1:{}",
        base + 1,
        base + 2
    );
    let mut child = quickstart(&scratch.0, 3, base);
    let mut lines = output(&mut child);
    let welcome = read_until(&mut lines, "Ctrl-C").join("\n");
    assert!(
        welcome.contains(&connect) && welcome.contains("leader       server "),
        "{welcome}"
    );
    assert!(
        welcome.contains(scratch.0.to_str().unwrap()) && welcome.contains("kill -9"),
        "{welcome}"
    );
    let urls: Vec<_> = welcome
        .split_whitespace()
        .filter_map(|word| word.strip_prefix("http://127.0.0.1:"))
        .collect();
    assert_eq!(urls.len(), 7, "{welcome}");
    assert!(urls[0].ends_with("/ui"), "{welcome}");
    for (port, path) in urls.iter().map(|url| url.split_once('/').unwrap()) {
        assert!(
            ask(
                port.parse().unwrap(),
                &format!("GET /{path} HTTP/1.0\r\nHost: localhost\r\n\r\n")
            )
            .starts_with("HTTP/1.0 200"),
            "{path}"
        );
    }
    let client = Client::connect(&connect, Options::default()).unwrap();
    create(&client, "/kept", b"yes");
    client.close().unwrap();
    // A server that exits is reported, and not restarted.
    let victim = victim_of(&child);
    signal_descendant(&victim, 9);
    read_until(&mut lines, "was killed (signal: 9");
    signal(&child, 15);
    read_until(&mut lines, "stopped; the data is in");
    assert!(wait(&mut child).success());
    assert!(
        (0..3).all(|n| TcpListener::bind(("127.0.0.1", base + n)).is_ok()),
        "no server is left"
    );

    let mut child = quickstart(&scratch.0, 3, base);
    let mut lines = output(&mut child);
    read_until(&mut lines, "Ctrl-C");
    let client = Client::connect(&connect, Options::default()).unwrap();
    assert_eq!(
        client.get("/kept", false).unwrap().0.as_deref(),
        Some(&b"yes"[..])
    );
    drop(client);
    signal(&child, 2);
    read_until(&mut lines, "stopped");
    assert!(wait(&mut child).success());
}

/// The process of one of its servers.
fn victim_of(parent: &Child) -> String {
    let path = format!("/proc/{0}/task/{0}/children", parent.id());
    std::fs::read_to_string(path)
        .unwrap()
        .split_whitespace()
        .next()
        .unwrap()
        .to_owned()
}

#[test]
fn one_server_runs_on_its_own() {
    let scratch = Scratch::new("quickstart-one");
    let base = base(1);
    let mut child = quickstart(&scratch.0, 1, base);
    let mut lines = output(&mut child);
    let welcome = read_until(&mut lines, "Ctrl-C").join("\n");
    assert!(welcome.contains("standalone"), "{welcome}");
    assert!(ask(base, "srvr").contains("Mode: standalone"));
    signal(&child, 15);
    assert!(wait(&mut child).success());
}

#[test]
fn a_port_in_use_is_named_and_nothing_is_left_behind() {
    let scratch = Scratch::new("quickstart-port");
    let base = base(3);
    let _taken = TcpListener::bind(("127.0.0.1", base + 1)).unwrap();
    let child = quickstart(&scratch.0, 3, base);
    let ended = child.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&ended.stderr);
    assert!(
        !ended.status.success() && said.contains(&format!("port {} is in use", base + 1)),
        "{said}"
    );
    assert!(
        said.contains("--base-port") && !scratch.0.join("server1").exists(),
        "{said}"
    );
}

#[test]
fn another_size_in_the_same_directory_is_refused() {
    let scratch = Scratch::new("quickstart-size");
    let base = base(3);
    let mut child = quickstart(&scratch.0, 1, base);
    read_until(&mut output(&mut child), "Ctrl-C");
    // As when the terminal is closed.
    signal(&child, 1);
    assert!(wait(&mut child).success());
    let ended = quickstart(&scratch.0, 3, base).wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&ended.stderr);
    assert!(
        !ended.status.success() && said.contains("another number of servers"),
        "{said}"
    );
}
