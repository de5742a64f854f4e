//! Delays the syncs of running servers, through the library that the Python tests also preload.

use super::{Ensemble, Failure, Member, expect, io, write};
use crate::servers::workspace_root;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const LIBRARY: &str = "slow_sync.so";
const DELAY_FILE: &str = "sync-delay";

/// Builds the library, and makes each server load it when it starts.
pub(super) fn preload(ensemble: &mut Ensemble) -> Result<(), Failure> {
    let source = workspace_root().join("tests/harness/slow_sync.c");
    let library = ensemble.dir.join(LIBRARY);
    let status = Command::new("cc")
        .arg(&source)
        .args(["-shared", "-fPIC", "-ldl", "-o"])
        .arg(&library)
        .status()
        .map_err(io("run", Path::new("cc")))?;
    expect(
        status.success(),
        format_args!("cannot compile {}: {status}", source.display()),
    )?;

    for member in &mut ensemble.members {
        member.environment = vec![
            ("LD_PRELOAD", library.clone()),
            ("SYNC_DELAY_FILE", member.dir.join(DELAY_FILE)),
        ];
    }
    Ok(())
}

/// Fails if a server has ignored the library, as a static binary does.
pub(super) fn verify(ensemble: &Ensemble) -> Result<(), Failure> {
    for pid in ensemble.members.iter().filter_map(Member::pid) {
        let path = PathBuf::from(format!("/proc/{pid}/maps"));
        let maps = std::fs::read_to_string(&path).map_err(io("read", &path))?;
        expect(
            maps.contains(LIBRARY),
            "cannot delay the servers' syncs; use a dynamically linked binary",
        )?;
    }
    Ok(())
}

pub(super) fn set_delay(member: &Member, delay: Duration) -> Result<(), Failure> {
    write(&member.dir.join(DELAY_FILE), &delay.as_micros().to_string())
}
