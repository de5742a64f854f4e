//! Process exit, re-execution and entropy. Only the binary and the simulator may end the process.

use crate::simulation::simulation;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::os::unix::process::CommandExt;
use std::process::Command;

pub fn exit(code: i32) -> ! {
    match simulation() {
        None => std::process::exit(code),
        Some(machine) => machine.exit(code),
    }
}

/// The exit code that reports a [`restart`] to a simulation.
pub const BEGINS_ANEW: i32 = -1;

/// Re-executes the program with the same arguments and without any cleanup, as if it had crashed
/// and been restarted.
pub fn restart() -> ! {
    if let Some(machine) = simulation() {
        machine.exit(BEGINS_ANEW);
    }

    let mut arguments = std::env::args_os();
    // An upgrade may have replaced the binary, and then its old path no longer exists.
    let program = std::env::current_exe()
        .ok()
        .filter(|path| path.exists())
        .unwrap_or("/proc/self/exe".into());
    let mut command = Command::new(program);
    if let Some(name) = arguments.next() {
        command.arg0(name);
    }

    let error = command.args(arguments).exec();
    eprintln!("cannot restart the server process: {error}. Exiting; start it again.");
    std::process::exit(1)
}

/// A number that differs from process to process. The standard library seeds its hashers from the
/// operating system.
pub fn random() -> u64 {
    match simulation() {
        None => RandomState::new().build_hasher().finish(),
        Some(machine) => machine.random(),
    }
}
