//! A member's host name moves to another address. The servers get their own hosts file in a mount
//! namespace.
#![cfg(target_os = "linux")]

use crate::processes::*;
use std::fs;
use std::path::Path;
use std::process::Command;

/// Runs the arguments that the caller adds. Names come from `dir/hosts` only, so no query leaves
/// the machine.
fn with_hosts(dir: &Path) -> Command {
    let script = "mount --bind hosts /etc/hosts && mount --bind nsswitch.conf /etc/nsswitch.conf \
                  && exec \"$@\"";
    let mut command = Command::new("unshare");
    command.current_dir(dir).args([
        "--user",
        "--map-root-user",
        "--mount",
        "sh",
        "-c",
        script,
        "sh",
    ]);
    as_server(command)
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_running_server_finds_a_peer_whose_address_has_changed() {
    let trio = Trio::new("peer-dns", |_, text, _| {
        text.replace("server.2=127.0.0.1", "server.2=moving.test")
    });
    fs::write(trio.dir().join("nsswitch.conf"), "hosts: files\n").unwrap();
    let point_to =
        |address| fs::write(trio.dir().join("hosts"), format!("{address} moving.test\n")).unwrap();
    point_to("127.0.0.2");

    let probe = with_hosts(trio.dir()).arg("true").output();
    if !probe.as_ref().is_ok_and(|output| output.status.success()) {
        return skip(&format!("user namespaces: {probe:?}"));
    }

    let start = |id| {
        let mut command = with_hosts(trio.dir());
        command
            .args([env!("CARGO_BIN_EXE_oxkeeper"), "server"])
            .arg(trio.config(id));
        Single::of(command)
    };

    let _first = start(1);
    for address in ["127.0.0.2", "127.0.0.3"] {
        point_to(address);
        let second = start(2);
        // The higher ID leads, so server 1 has to dial the name.
        assert_eq!(trio.wait_for_leader(2), (2, vec![1]));
        assert!(std::net::TcpStream::connect((address, trio.peer_port(2, true))).is_ok());

        drop(second);
        eventually("server 1 loses its leader", || trio.mode(1).is_none());
    }
}
