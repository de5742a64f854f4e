//! File systems that lack a call. A seccomp filter makes the kernel return their error to the
//! server.

use crate::processes::*;
use libc::{c_int, c_long, sock_filter};
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::{fs, io};

/// Internal to Linux, but NFS returns it.
const ENOTSUPP: c_int = 524;

/// A server for which each of these system calls fails with its error.
fn failing(config: &Path, calls: &[(c_long, c_int)]) -> Command {
    let instruction = |code: u32, skipped_if_false, k| sock_filter {
        code: code as u16,
        jt: 0,
        jf: skipped_if_false,
        k,
    };

    let mut filter = vec![instruction(
        libc::BPF_LD | libc::BPF_W | libc::BPF_ABS,
        0,
        0,
    )];
    for (call, error) in calls {
        let failure = libc::SECCOMP_RET_ERRNO | *error as u32;
        filter.push(instruction(libc::BPF_JMP | libc::BPF_JEQ, 1, *call as u32));
        filter.push(instruction(libc::BPF_RET, 0, failure));
    }
    filter.push(instruction(libc::BPF_RET, 0, libc::SECCOMP_RET_ALLOW));

    let install = move || {
        let program = libc::sock_fprog {
            len: filter.len() as u16,
            filter: filter.as_mut_ptr(),
        };
        let mode = libc::SECCOMP_MODE_FILTER as c_long;
        let [zero, one]: [c_long; 2] = [0, 1];
        // SAFETY: the kernel only reads `program`, which outlives the call.
        let is_installed = unsafe {
            libc::prctl(libc::PR_SET_NO_NEW_PRIVS, one, zero, zero, zero) == 0
                && libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const program) == 0
        };
        is_installed
            .then_some(())
            .ok_or_else(io::Error::last_os_error)
    };

    let mut command = server(&[config.to_str().unwrap()]);
    // SAFETY: `install` makes two system calls, and neither allocates nor locks.
    unsafe { command.pre_exec(install) };
    command
}

/// Takes a server through log rolls, snapshots, a crash with a torn write, and a clean stop.
/// Returns the log of its last run.
fn live_without(calls: &[(c_long, c_int)]) -> String {
    let scratch = Scratch::new("file-system");
    let config = scratch.config("snapCount=10");
    let server = Single::of(failing(&config, calls));
    let client = server.client();
    for n in 0..25 {
        let path = format!("/{n}");
        create(&client, &path, "");
    }
    server.wait_for_log("wrote ");
    let before = tree(&client);
    drop((server, client));

    // The new session is the first transaction of a log, which has room after it.
    let config = scratch.config("");
    let server = Single::of(failing(&config, calls));
    let client = server.client();
    client.exists("/", false).unwrap();
    let newest = format!("data/version-2/log.{:x}", client.last_zxid().0);
    drop((server, client));
    let log = fs::File::options().write(true).open(scratch.0.join(newest));
    log.unwrap().write_all_at(b"torn", 8192).unwrap();

    let server = Single::of(failing(&config, calls));
    assert_eq!(tree(&server.client()), before);
    server.stop().join("\n")
}

#[test]
fn a_server_without_file_locks_serves_with_a_warning() {
    for error in [libc::ENOLCK, libc::EOPNOTSUPP, libc::EACCES, ENOTSUPP] {
        let log = live_without(&[(libc::SYS_flock, error)]);
        assert!(log.contains("Serving without a lock"), "{log}");
    }
}

/// Files are synced with `fdatasync`, so this affects only directories.
#[test]
fn a_server_serves_where_directories_cannot_be_synced() {
    for error in [libc::EINVAL, libc::EPERM] {
        live_without(&[(libc::SYS_fsync, error)]);
    }
}

#[test]
fn a_server_serves_without_truncation_allocation_links_or_file_times() {
    let calls = [
        libc::SYS_ftruncate,
        libc::SYS_fallocate,
        libc::SYS_linkat,
        libc::SYS_utimensat,
    ];
    for error in [libc::EOPNOTSUPP, ENOTSUPP] {
        live_without(&calls.map(|call| (call, error)));
    }
}

#[test]
fn an_upload_is_read_where_the_free_space_is_unknown() {
    let scratch = Scratch::new("no-statfs");
    let port = free_ports(1)[0];
    let config = scratch.config(&format!(
        "admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={port}"
    ));
    let server = Single::of(failing(&config, &[(libc::SYS_statfs, libc::ENOSYS)]));
    server.wait_for_log("Started AdminServer");

    let response = ask(
        port,
        "POST /commands/restore HTTP/1.1\r\nHost: localhost\r\nAuthorization: digest a:b\r\n\
         Connection: close\r\nContent-Length: 4\r\n\r\njunk",
    );
    assert!(response.contains("not a valid snapshot"), "{response}");
}

#[test]
fn a_member_stores_its_membership_where_permissions_are_fixed() {
    let trio = Trio::new("no-chmod", |_, text, _| text + "reconfigEnabled=true\n");
    let start = |id| {
        Single::of(failing(
            &trio.config(id),
            &[(libc::SYS_fchmod, libc::EPERM)],
        ))
    };

    for server in &[1, 2].map(start) {
        server.wait_for_log("stored the membership");
    }
}

#[test]
fn a_sync_that_fails_stops_the_server() {
    for failure in [
        (libc::SYS_fsync, libc::EIO),
        (libc::SYS_fdatasync, libc::EIO),
        (libc::SYS_fdatasync, libc::EINVAL),
    ] {
        let scratch = Scratch::new("failed-sync");
        let mut child = failing(&scratch.config(""), &[failure]).spawn().unwrap();
        assert_eq!(wait(&mut child).code(), Some(1), "{failure:?}");
    }
}
