//! `oxkeeper backup` and `oxkeeper restore`. tests/ensemble/test_backup.py runs them against ZooKeeper.

mod archives;
mod credentials;
mod histories;
mod live;

use crate::processes::shell::Ran;
use crate::processes::*;
use serde_json::Value;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

/// `oxkeeper` with the words of `options`, then the paths.
fn command(options: &str, paths: &[&dyn AsRef<OsStr>]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
    command.env_clear().args(options.split_whitespace()).args(paths);
    command
}

fn run(options: &str, paths: &[&dyn AsRef<OsStr>]) -> Ran {
    let output = command(options, paths).output().unwrap();
    Ran { code: output.status.code().unwrap(), out: output.stdout, err: String::from_utf8(output.stderr).unwrap() }
}

#[track_caller]
fn assert_refused(ran: Ran, reason: &str) {
    assert!(ran.code != 0 && ran.err.contains(reason), "status {}, expected '{reason}': {}", ran.code, ran.err);
}

fn json(ran: Ran) -> Value {
    serde_json::from_str(&ran.ok()).unwrap()
}

/// The nodes of a subtree.
fn export(archive: &Path, options: &str) -> Vec<Value> {
    json(run(&format!("restore {options}"), &[&archive, &"-"]))["nodes"].as_array().unwrap().clone()
}

/// A running `backup --follow`.
struct Follower {
    child: Child,
    reports: PathBuf,
}

impl Follower {
    fn start(config: &Path, archive: &Path, options: &str) -> Follower {
        let reports = archive.with_extension("out");
        let options = format!("backup --follow --json --timeout 60s --interval 20ms {options}");
        let child = command(&options, &[&config, &archive]).stdout(fs::File::create(&reports).unwrap()).spawn();
        Follower { child: child.unwrap(), reports }
    }

    /// The last zxid that it reported as safe.
    fn safe(&self) -> Option<i64> {
        let text = fs::read_to_string(&self.reports).unwrap();
        let report: Value = text.lines().rev().find_map(|line| serde_json::from_str(line).ok())?;
        Some(i64::from_str_radix(&report["safe_zxid"].as_str().unwrap()[2..], 16).unwrap())
    }

    fn wait_for(&self, zxid: i64) {
        eventually("the backup reports the write as safe", || self.safe() >= Some(zxid));
    }

    fn stop(mut self) {
        signal(&self.child, 15);
        assert!(wait(&mut self.child).success());
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
