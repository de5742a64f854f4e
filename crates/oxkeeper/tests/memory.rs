//! Huge pages, and tools in a container that is short of memory. The container is a directory of
//! ordinary files, which is mounted in place of the cgroups.

use crate::full_disks::with_own_mounts;
use crate::processes::{Scratch, Single, create, single};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

const VALUE_BYTES: usize = 100_000;
const VALUES: usize = 400;

/// A server whose tree is much larger than a tool without one.
fn large_server(name: &str) -> (Scratch, Single) {
    let (scratch, server) = single(name, "forceSync=no\npreAllocSize=1024");
    let client = server.client();
    for n in 0..VALUES {
        let data = vec![n as u8; VALUE_BYTES];
        create(&client, &format!("/{n}"), data);
    }
    (scratch, server)
}

/// Leaves this much to a tool. The usage does not follow the tool's growth.
fn enter_container(dir: &Path, headroom_mib: u64) {
    const LIMIT: u64 = 128 << 20;
    const RESERVE: u64 = 8 << 20;

    let cgroup = dir.join("cgroup");
    let used = LIMIT - RESERVE - (headroom_mib << 20);
    fs::create_dir(&cgroup).unwrap();
    fs::write(cgroup.join("memory.max"), format!("{LIMIT}\n")).unwrap();
    fs::write(cgroup.join("memory.stat"), format!("anon {used}\n")).unwrap();

    let mut mount = Command::new("mount");
    mount.arg("--bind").arg(cgroup).arg("/sys/fs/cgroup");
    assert!(mount.status().unwrap().success());
}

fn tool(dir: &Path, words: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
    command.current_dir(dir).args(words.split(' '));
    command
}

#[track_caller]
fn succeed(dir: &Path, words: &str) {
    let output = tool(dir, words).output().unwrap();
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{words}: {err}");
}

/// Runs a tool that must succeed, and returns the highest resident memory that it was seen to have.
fn peak_bytes(dir: &Path, words: &str) -> usize {
    let mut child = tool(dir, words).spawn().unwrap();
    let file = format!("/proc/{}/status", child.id());
    let mut peak = 0;

    while child.try_wait().unwrap().is_none() {
        let status = fs::read_to_string(&file).unwrap();
        let line = status.lines().find(|line| line.starts_with("RssAnon:"));
        let kib = line.and_then(|line| line.split_whitespace().nth(1)?.parse::<usize>().ok());
        peak = peak.max(kib.unwrap_or(0) << 10);
        std::thread::sleep(std::time::Duration::from_millis(1));
    }

    assert!(child.wait().unwrap().success(), "{words}");
    peak
}

fn snapshot_in(archive: &Path) -> PathBuf {
    let mut paths = fs::read_dir(archive).unwrap().map(|it| it.unwrap().path());
    let is_snapshot = |path: &PathBuf| path.file_stem().is_some_and(|stem| stem == "snapshot");
    paths.find(is_snapshot).unwrap()
}

#[test]
fn the_kernel_gives_a_server_no_huge_pages_by_itself() {
    let (_scratch, server) = single("huge-pages", "");
    assert_eq!(server.status("THP_enabled:"), 0);
}

#[test]
#[ignore = "needs a mount namespace"]
fn every_tool_that_loads_a_tree_stops_when_memory_is_short() {
    with_own_mounts(|| {
        let (scratch, _server) = large_server("short-memory");
        let dir = &scratch.0;
        succeed(dir, "backup zoo.cfg archive");
        fs::copy(snapshot_in(&dir.join("archive")), dir.join("snapshot.1")).unwrap();
        succeed(dir, "install-links .");
        enter_container(dir, 0);

        let mut script = Command::new(dir.join("zkSnapShotToolkit.sh"));
        script.arg(dir.join("snapshot.1"));
        let commands = [
            "check zoo.cfg",
            "verify zoo.cfg",
            "hash zoo.cfg",
            "backup --follow zoo.cfg second",
            "restore archive restored",
            "snapshot snapshot.1",
            "snapshot-summary snapshot.1 / 1",
            "snapshot-compare -l snapshot.1 -r snapshot.1 -b 1 -n 1",
        ];

        for mut command in commands
            .map(|words| tool(dir, words))
            .into_iter()
            .chain([script])
        {
            let Output { status, stderr, .. } = command.output().unwrap();
            let err = String::from_utf8_lossy(&stderr);
            assert_eq!(status.code(), Some(3), "{command:?}: {err}");
            assert!(err.contains("run out of memory"), "{command:?}: {err}");
        }
        succeed(dir, "backup --status archive");
    });
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_backup_and_an_export_need_no_memory_for_the_tree() {
    with_own_mounts(|| {
        let (scratch, server) = large_server("sliced-backup");
        let dir = &scratch.0;
        succeed(dir, "backup zoo.cfg archive");
        server.client().set("/7", "changed", -1).unwrap();
        enter_container(dir, 16);

        for words in [
            "backup zoo.cfg archive",
            "backup --verify archive",
            "restore --subtree /7 archive export.json",
        ] {
            let peak = peak_bytes(dir, words);
            assert!(peak < VALUES * VALUE_BYTES / 2, "{words}: {peak} bytes");
        }
        let export = fs::read_to_string(dir.join("export.json")).unwrap();
        assert!(export.contains("changed"), "{export}");
    });
}
