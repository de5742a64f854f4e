//! `oxkeeper backup` and `oxkeeper restore`. tests/ensemble/test_backup.py runs them against
//! ZooKeeper.

mod archives;
mod credentials;
mod histories;
mod live;

use crate::processes::shell::Ran;
use crate::processes::*;
use oxkeeper_launcher::Process;
use serde_json::Value;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// `oxkeeper` with the words of `options`, then the paths.
fn command(options: &str, paths: &[&dyn AsRef<OsStr>]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
    command
        .env_clear()
        .args(options.split_whitespace())
        .args(paths);
    command
}

fn run(options: &str, paths: &[&dyn AsRef<OsStr>]) -> Ran {
    let output = command(options, paths).output().unwrap();
    Ran {
        code: output.status.code().unwrap(),
        out: output.stdout,
        err: String::from_utf8(output.stderr).unwrap(),
    }
}

#[track_caller]
fn assert_refused(ran: Ran, reason: &str) {
    assert!(
        ran.code != 0 && ran.err.contains(reason),
        "status {}, expected '{reason}': {}",
        ran.code,
        ran.err
    );
}

fn json(ran: Ran) -> Value {
    serde_json::from_str(&ran.ok()).unwrap()
}

/// The nodes of a subtree.
fn export(archive: &Path, options: &str) -> Vec<Value> {
    json(run(&format!("restore {options}"), &[&archive, &"-"]))["nodes"]
        .as_array()
        .unwrap()
        .clone()
}

/// A running `backup --follow`.
struct Follower {
    child: Process,
}

impl Follower {
    fn start(config: &Path, archive: &Path, options: &str) -> Follower {
        let reports = archive.with_extension("out");
        // Drops the reports of an earlier run.
        fs::write(&reports, "").unwrap();
        let options = format!("backup --follow --json --timeout 60s --interval 20ms {options}");
        let child = Process::spawn(&mut command(&options, &[&config, &archive]), &reports);
        Follower {
            child: child.unwrap(),
        }
    }

    /// The last zxid that it reported as safe.
    fn safe(&self) -> Option<i64> {
        let text = self.child.log();
        let report: Value = text
            .lines()
            .rev()
            .find_map(|line| serde_json::from_str(line).ok())?;
        Some(i64::from_str_radix(&report["safe_zxid"].as_str().unwrap()[2..], 16).unwrap())
    }

    fn wait_for(&self, zxid: i64) {
        eventually("the backup reports the write as safe", || {
            self.safe() >= Some(zxid)
        });
    }

    fn stop(mut self) {
        signal(&self.child, 15);
        assert!(wait(&mut self.child).success());
    }
}
