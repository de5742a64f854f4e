//! What operators do to data directories: restore, wipe, copy as another user, or take over from
//! ZooKeeper.

use crate::processes::*;
use oxkeeper_client::blocking::Client;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Output};

const BINARY: &str = env!("CARGO_BIN_EXE_oxkeeper");
const RESTORE: &str = "rm -rf version-2/*; cp ../backup/* version-2";

pub(crate) fn try_sh(dir: &Path, script: &str) -> Output {
    let script = format!("oxkeeper() {{ \"$0\" \"$@\"; }}; {script}");
    Command::new("sh")
        .args(["-ec", &script, BINARY])
        .current_dir(dir)
        .output()
        .unwrap()
}

pub(crate) fn sh(dir: &Path, script: &str) {
    let output = try_sh(dir, script);
    assert!(output.status.success(), "{script}: {output:?}");
}

pub(crate) fn nodes(client: &Client) -> Vec<String> {
    client.sync("/").unwrap();
    tree(client)
        .into_keys()
        .filter(|path| path != "/" && !path.starts_with("/zookeeper"))
        .collect()
}

/// Starts the servers `ids` to complete the ensemble, creates `path`, checks the nodes of all three
/// and stops them.
fn serve(trio: &mut Trio, ids: &[usize], path: &str, expected: &[&str]) {
    ids.iter().for_each(|id| trio.start_again(*id));
    let (leader, _) = trio.wait_for_leader(3);
    create(&trio.client(leader), path, b"");
    (1..=3).for_each(|id| assert_eq!(nodes(&trio.client(id)), expected, "server {id}"));
    trio.stop();
}

/// A stopped ensemble that holds /a and /b, and a backup that holds /a.
fn with_backup(name: &str) -> Trio {
    let mut trio = Trio::new(name, |_, text, _| text);
    serve(&mut trio, &[1, 2, 3], "/a", &["/a"]);
    sh(trio.dir(), "mkdir backup; cp data1/version-2/* backup");
    serve(&mut trio, &[1, 2, 3], "/b", &["/a", "/b"]);
    trio
}

#[test]
fn an_ensemble_serves_after_all_members_were_rolled_back() {
    let mut trio = with_backup("restore-all");
    for (routine, expected) in [
        (RESTORE, &["/a", "/new"][..]),
        (RESTORE, &["/a", "/new"]),
        ("rm version-2/log.* version-2/snapshot.*", &["/new"]),
        ("rm version-2/log.*", &["/new"]),
        ("rm -r version-2/*", &["/new"]),
        (
            "rm -r version-2/*; cp ../backup/log.* ../backup/snapshot.* version-2",
            &["/a", "/new"],
        ),
    ] {
        println!("{routine}");
        (1..=3).for_each(|id| sh(&trio.data(id), routine));
        serve(&mut trio, &[1, 2, 3], "/new", expected);
    }
}

#[test]
fn a_restored_minority_does_not_vote_and_is_repaired() {
    let mut trio = with_backup("restore-one");
    sh(&trio.data(1), RESTORE);
    (1..=2).for_each(|id| trio.start_again(id));
    trio.wait_for_log(1, "server 3 may hold more");
    assert_eq!((trio.mode(1), trio.mode(2)), (None, None));
    serve(&mut trio, &[3], "/c", &["/a", "/b", "/c"]);
}

#[test]
fn with_a_voter_missing_the_logged_command_completes_the_restore() {
    let mut trio = with_backup("restore-two");
    for id in 1..=2 {
        sh(&trio.data(id), RESTORE);
        trio.start_again(id);
    }

    eventually("both wait", || {
        (1..=2).all(|id| trio.log(id).contains("server 3 may hold more"))
    });
    assert_eq!((trio.mode(1), trio.mode(2)), (None, None));

    trio.wait_for_log(2, "`oxkeeper resolve --keep");
    sh(
        trio.dir(),
        trio.log(2)
            .rsplit('`')
            .find(|text| text.starts_with("oxkeeper resolve --keep"))
            .unwrap(),
    );

    trio.wait_for_leader(2);
    serve(&mut trio, &[3], "/c", &["/a", "/c"]);
}

#[test]
fn trust_empty_works_after_a_start_without_it() {
    let mut trio = with_backup("trust-empty");
    // Servers 2 and 3 look as if ZooKeeper had written their files.
    sh(
        trio.dir(),
        "rm data?/version-2/snapshot.* data[23]/version-2/.lastSynced",
    );
    sh(
        trio.dir(),
        "for n in 2 3; do rm data$n/version-2/log.*; cp data1/version-2/log.* data$n/version-2; \
         done",
    );

    trio.start_all();
    eventually("the log names the setting", || {
        (1..=3).all(|id| trio.log(id).contains("snapshot.trust.empty=true"))
    });

    trio.stop();
    sh(
        trio.dir(),
        "for file in zoo?.cfg; do echo snapshot.trust.empty=true >>$file; done",
    );
    serve(&mut trio, &[1, 2, 3], "/c", &["/a", "/b", "/c"]);
}

/// The directory of a stopped standalone server that holds /a.
fn standalone(name: &str) -> Scratch {
    let scratch = Scratch::new(name);
    let server = Single::start(&scratch.config(""));
    create(&server.client(), "/a", b"");
    server.stop();
    scratch
}

#[test]
fn unwritable_files_in_writable_directories_do_not_stop_the_start() {
    const NOBODY: u32 = 65534;
    let scratch = standalone("other-user");
    // The torn tail must be truncated.
    sh(
        &scratch.0,
        "printf torn >>data/version-2/log.1; chmod 444 zoo.cfg data/version-2/*",
    );
    sh(
        &scratch.0,
        "chmod 0 data/.oxkeeper.lock; chmod 777 . data data/version-2; ln \"$0\" . || cp \"$0\" .",
    );

    let mut command = Command::new(scratch.0.join("oxkeeper"));
    command.arg("server").arg(scratch.0.join("zoo.cfg"));
    if scratch.0.metadata().unwrap().uid() == 0 {
        command.uid(NOBODY).gid(NOBODY);
    }
    let server = Single::of(as_server(command));
    assert_eq!(nodes(&server.client()), ["/a"]);

    let second = try_sh(
        &scratch.0,
        "oxkeeper verify --accept-data-loss-after 0 data",
    );
    assert!(
        String::from_utf8_lossy(&second.stderr).contains("another server uses"),
        "{second:?}"
    );
    assert!(server.stop().concat().contains("truncated at offset"));
}

#[test]
fn a_directory_that_zookeeper_named_in_latin1_is_found() {
    let scratch = standalone("latin1");
    sh(&scratch.0, "mv data donnÃ©es; mkdir données");
    let config = scratch.config(&format!("dataDir={}/données", scratch.0.display()));
    let running = Single::start(&config);
    assert_eq!(nodes(&running.client()), ["/a"]);
    running.stop();
    sh(&scratch.0, "cp -R donnÃ©es/version-2 données");
    let mut refused = server(&[config.to_str().unwrap()]).spawn().unwrap();
    assert_eq!(wait(&mut refused).code(), Some(2));
    let error = std::io::read_to_string(refused.stderr.take().unwrap()).unwrap();
    assert!(
        error.contains("/données and ") && error.contains("/donnÃ©es hold data"),
        "{error}"
    );
    sh(&scratch.0, "rm -r donnÃ©es");
    assert_eq!(nodes(&Single::start(&config).client()), ["/a"]);
}

#[test]
fn verify_warns_without_logs_and_fails_without_data() {
    let scratch = standalone("verify-empty");
    for (removed, status, text) in [
        ("log", 1, "holds no transaction log"),
        ("snapshot", 3, "there is no data"),
    ] {
        let output = try_sh(
            &scratch.0,
            &format!("rm data/version-2/{removed}.*; oxkeeper verify data 2>&1"),
        );
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        assert!(
            String::from_utf8_lossy(&output.stdout).contains(text),
            "{output:?}"
        );
    }
}
