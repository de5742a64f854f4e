//! Properties of the JVM that decide addresses, name lookups and times.

use crate::processes::*;
use std::fs;
use std::net::{TcpListener, TcpStream};
use std::process::Command;

const HOSTS: &str = "::1 both.test six.test\n127.0.0.1 both.test\n";

fn has_ipv6() -> bool {
    TcpListener::bind("[::1]:0")
        .inspect_err(|error| skip(&format!("no IPv6 on the loopback interface: {error}")))
        .is_ok()
}

/// Starts a server whose client port is on `host`, and returns whether it accepts connections over
/// IPv4 and IPv6.
fn families(host: &str, property: &str) -> [bool; 2] {
    let scratch = Scratch::new("families");
    let hosts = scratch.0.join("hosts");
    fs::write(&hosts, HOSTS).unwrap();

    let port = free_ports(1)[0];
    let config = scratch.config(&format!("clientPortAddress={host}\nclientPort={port}"));
    let mut command = server(&[config.to_str().unwrap()]);
    command.env(
        "SERVER_JVMFLAGS",
        format!(
            "-Djdk.net.hosts.file={} -Djava.net.{property}",
            hosts.display()
        ),
    );

    let server = Single::of(command);
    server.wait_for_log("ZooKeeper audit is");
    ["127.0.0.1", "::1"].map(|ip| TcpStream::connect((ip, port)).is_ok())
}

#[test]
fn a_server_listens_on_the_addresses_that_a_jvm_would_choose() {
    if !has_ipv6() {
        return;
    }

    for (host, property, expected) in [
        ("both.test", "preferIPv6Addresses=false", [true, false]),
        ("both.test", "preferIPv6Addresses=true", [false, true]),
        ("both.test", "preferIPv6Addresses=system", [false, true]),
        ("both.test", "preferIPv4Stack=true", [true, false]),
        ("six.test", "preferIPv6Addresses=false", [false, true]),
        ("0.0.0.0", "preferIPv4Stack=true", [true, false]),
    ] {
        assert_eq!(families(host, property), expected, "{host} {property}");
    }
}

#[test]
fn members_that_prefer_ipv6_use_it_between_them() {
    if !has_ipv6() {
        return;
    }

    let mut trio = Trio::new("ipv6", |_, text, _| {
        text.replace("=127.0.0.1:", "=both.test:")
    });
    let hosts = trio.dir().join("hosts");
    fs::write(&hosts, HOSTS).unwrap();

    let hosts_option = format!("-Djdk.net.hosts.file={}", hosts.display());
    for id in [1, 2] {
        trio.start_with(id, &[&hosts_option, "-Djava.net.preferIPv6Addresses=true"]);
    }

    let (leader, _) = trio.wait_for_leader(2);
    for is_election in [false, true] {
        TcpStream::connect(("::1", trio.peer_port(leader, is_election))).unwrap();
    }
}

#[test]
fn the_shell_and_the_probes_use_the_hosts_file() {
    let scratch = Scratch::new("tool-hosts");
    let hosts = scratch.0.join("hosts");
    fs::write(&hosts, HOSTS).unwrap();
    let flags = format!("-Djdk.net.hosts.file={}", hosts.display());

    let port = free_ports(1)[0];
    let config = scratch.config(&format!("clientPortAddress=both.test\nclientPort={port}"));
    let config = config.to_str().unwrap();
    let server = Single::of(server(&[&flags, config]));
    server.wait_for_log("ZooKeeper audit is");

    let address = format!("both.test:{port}");
    for words in [
        &["cli", "-server", &address, "ls", "/"][..],
        &["4lw", &address, "srvr"],
        &["healthcheck", "--config", config],
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
        let output = command
            .args(words)
            .env("JVMFLAGS", &flags)
            .output()
            .unwrap();
        assert!(output.status.success(), "{words:?}: {output:?}");
    }
}

#[test]
fn the_log_is_in_the_time_zone_of_the_property() {
    let scratch = Scratch::new("time-zone");
    let config = scratch.config("");
    for (flag, variable) in [
        ("-Duser.timezone=GMT+8", "UTC"),
        ("-Duser.timezone=", "GMT+8"),
        ("-Duser.timezone=", "CST-8"),
    ] {
        let mut command = server(&[flag, config.to_str().unwrap()]);
        command.env("TZ", variable);

        let before = jiff::Timestamp::now().as_second();
        let log = Single::of(command).stop();
        let after = jiff::Timestamp::now().as_second();

        let logged: jiff::Timestamp = format!("{}+08", &log[0][..19]).parse().unwrap();
        assert!((before..=after).contains(&logged.as_second()), "{}", log[0]);
    }
}
