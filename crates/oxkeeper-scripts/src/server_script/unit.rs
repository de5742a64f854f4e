//! Passes `start`, `stop` and `restart` to systemd where its unit runs the server.
//!
//! The unit writes no PID file, and a server that root starts beside it would leave files that the
//! unit cannot write.

use super::Script;
use crate::{FAILED, fail, note, say};
use std::path::Path;
use std::process::{Command, ExitCode};

const UNIT: &str = "oxkeeper.service";
const UNIT_CONFIG: &str = "/etc/oxkeeper/zoo.cfg";

/// Whether the unit is in charge of this configuration. It is not if the script started the server,
/// or is the unit's own command.
pub(crate) fn manages(script: &Script) -> bool {
    let is_same = |own| {
        Path::new(UNIT_CONFIG)
            .canonicalize()
            .is_ok_and(|path| path == own)
    };
    let is_inside = || {
        std::fs::read_to_string("/proc/self/cgroup")
            .is_ok_and(|text| text.contains(&format!("/{UNIT}")))
    };
    let is_in_use = || {
        let show = Command::new("systemctl")
            .args(["show", "--value", "-p", "ActiveState,UnitFileState", UNIT])
            .output();
        let states = show
            .map(|show| String::from_utf8_lossy(&show.stdout).into_owned())
            .unwrap_or_default();
        states
            .lines()
            .any(|state| matches!(state, "active" | "activating" | "deactivating" | "enabled"))
    };
    Path::new(&script.config).canonicalize().is_ok_and(is_same)
        && Path::new("/run/systemd/system").is_dir()
        && script
            .pid_file()
            .ok()
            .and_then(|file| file.server())
            .is_none()
        && !is_inside()
        && is_in_use()
}

/// Runs `systemctl ACTION` between the script's usual messages.
pub(crate) fn run(action: &str, before: &str, after: &str) -> ExitCode {
    note(&format!(
        "{UNIT} runs this server: using systemctl {action}"
    ));
    say(before);
    match Command::new("systemctl").args([action, UNIT]).status() {
        Ok(status) if status.success() => {
            say(after);
            ExitCode::SUCCESS
        }
        Ok(_) => {
            say("FAILED\n");
            ExitCode::from(FAILED)
        }
        Err(error) => fail(&format!("cannot run systemctl: {error}")),
    }
}
