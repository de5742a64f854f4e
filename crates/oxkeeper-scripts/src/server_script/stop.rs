//! `zkServer.sh stop`.

use super::{Script, unit};
use crate::{fail, note, print_out};
use std::io::ErrorKind;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// How long a clean shutdown may take.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// Waits until the server has exited, so that another can start. ZooKeeper's script only sleeps for
/// a second.
pub(crate) fn stop(script: Script) -> ExitCode {
    if unit::manages(&script) {
        return unit::run("stop", "Stopping zookeeper ... ", "STOPPED\n");
    }

    let pid_file = match script.pid_file() {
        Ok(pid_file) => pid_file,
        Err(error) => return fail(&error),
    };
    let path = pid_file.path.display();

    print_out("Stopping zookeeper ... ");
    match std::fs::read(&pid_file.path) {
        Ok(_) => {}
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            print_out(&format!(
                "no zookeeper to stop (could not find file {path})\n"
            ));
            return ExitCode::SUCCESS;
        }
        Err(error) => {
            print_out("FAILED\n");
            return fail(&format!(
                "{path}: cannot read the PID file: {error}; the server may still be running"
            ));
        }
    }

    match pid_file.server() {
        None => note(&format!("{path}: stale PID file, no server has that PID")),
        Some(server) => {
            if let Err(error) = server.terminate() {
                print_out("FAILED\n");
                return fail(&format!(
                    "process {} cannot be stopped: {error}; run this as the server's user",
                    server.number()
                ));
            }

            let deadline = Instant::now() + STOP_TIMEOUT;
            while server.is_running() {
                if Instant::now() > deadline {
                    print_out("FAILED\n");
                    let number = server.number();
                    return fail(&format!(
                        "process {number} is still running after {STOP_TIMEOUT:?}; force it with \
                         kill -9 {number}"
                    ));
                }
                std::thread::sleep(Duration::from_millis(10));
            }
        }
    }

    if let Err(error) = std::fs::remove_file(&pid_file.path) {
        note(&format!("{path}: cannot be removed: {error}"));
    }
    print_out("STOPPED\n");
    ExitCode::SUCCESS
}
