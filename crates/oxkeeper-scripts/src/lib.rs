//! The scripts that start, stop and query servers, under the names that operators, charts and
//! images call.
//!
//! They treat the server as a black box: they start the binary, read its configuration and send
//! four-letter words.

pub mod client_port;
pub mod container;
pub mod environment;
pub mod four_letter;
pub mod initialize;
pub mod links;
mod process_state;
pub mod server_script;
mod shell_file;
pub mod tls;
pub mod zoo_cfg;

use std::io::Write;
use std::process::ExitCode;

/// The exit status of ZooKeeper's scripts for any failure.
const FAILED: u8 = 1;

/// Writes to standard output and flushes. A closed pipe is ignored.
fn say(text: &str) {
    let mut out = std::io::stdout();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}

/// The path of this binary. On macOS `current_exe` may be the link that was called, whose name
/// would select a script.
fn own_binary() -> std::io::Result<std::path::PathBuf> {
    std::env::current_exe().map(|path| path.canonicalize().unwrap_or(path))
}

/// A line on standard error.
fn note(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// Prints a line on standard error, and returns the failure status.
fn fail(line: &str) -> ExitCode {
    note(line);
    ExitCode::from(FAILED)
}
