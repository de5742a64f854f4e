//! Passes `start`, `stop` and `restart` to systemd where its unit runs the server.
//!
//! The unit writes no PID file, and a server that root starts alongside it would leave files that
//! the unit cannot write.

use super::Script;
use crate::{FAILED, fail, note, print_out};
use std::path::Path;
use std::process::{Command, ExitCode};

const UNIT: &str = "oxkeeper.service";
const UNIT_CONFIG: &str = "/etc/oxkeeper/zoo.cfg";

/// Whether the unit is in charge of this configuration. It is not if the script started the server,
/// or is the unit's own command.
pub(crate) fn manages(script: &Script) -> bool {
    is_unit_config(Path::new(&script.config))
        && script
            .pid_file()
            .ok()
            .and_then(|file| file.server())
            .is_none()
        && !is_inside_unit()
        && is_unit_in_use()
}

/// Whether systemd runs here, and this is the file that the unit names.
pub(super) fn is_unit_config(config: &Path) -> bool {
    let paths = config.canonicalize().ok();
    let paths = paths.zip(Path::new(UNIT_CONFIG).canonicalize().ok());
    paths.is_some_and(|(own, units)| own == units) && Path::new("/run/systemd/system").is_dir()
}

/// Whether this process belongs to the unit.
fn is_inside_unit() -> bool {
    std::fs::read_to_string("/proc/self/cgroup")
        .is_ok_and(|text| text.contains(&format!("/{UNIT}")))
}

/// Whether the unit is running or enabled.
pub(super) fn is_unit_in_use() -> bool {
    let show = Command::new("systemctl")
        .args(["show", "--value", "-p", "ActiveState,UnitFileState", UNIT])
        .output();
    let states = show
        .map(|show| String::from_utf8_lossy(&show.stdout).into_owned())
        .unwrap_or_default();
    states
        .lines()
        .any(|state| matches!(state, "active" | "activating" | "deactivating" | "enabled"))
}

/// Runs `systemctl ACTION` between the script's usual messages.
pub(crate) fn run(action: &str, before: &str, after: &str) -> ExitCode {
    note(&format!(
        "{UNIT} runs this server: using systemctl {action}"
    ));
    print_out(before);

    match Command::new("systemctl").args([action, UNIT]).status() {
        Ok(status) if status.success() => {
            print_out(after);
            ExitCode::SUCCESS
        }
        Ok(_) => {
            print_out("FAILED\n");
            ExitCode::from(FAILED)
        }
        Err(error) => fail(&format!("cannot run systemctl: {error}")),
    }
}
