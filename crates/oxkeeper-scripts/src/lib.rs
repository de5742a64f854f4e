//! The scripts that start, stop and query servers, under the names that operators, charts and
//! images call.
//!
//! They treat the server as a black box: they start the binary, read its configuration and send
//! four-letter words.

pub mod client_port;
mod client_tls;
pub mod container;
pub mod environment;
mod error;
pub mod four_letter;
pub mod initialize;
#[doc(hidden)]
pub mod internal;
mod legacy;
pub mod links;
mod process_state;
pub mod server_script;
mod shell_file;
pub mod zoo_cfg;

#[doc(hidden)]
pub use legacy::tls;

use std::fmt::Display;
use std::io::Write;
use std::process::ExitCode;

/// The exit status of ZooKeeper's scripts for any failure.
const FAILED: u8 = 1;

/// Writes to standard output and flushes. A closed pipe is ignored.
fn print_out(text: &str) {
    let mut out = std::io::stdout();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}

/// The path of this binary. On macOS `current_exe` may be the link that was called, whose name
/// would select a script.
fn own_binary() -> std::io::Result<std::path::PathBuf> {
    std::env::current_exe().map(|path| path.canonicalize().unwrap_or(path))
}

/// A line on standard error.
fn note(line: &(impl Display + ?Sized)) {
    // Standard error is unbuffered, so formatting into it would write the text in pieces.
    let line = line.to_string();
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// Prints a line on standard error, and returns the failure status.
fn fail(line: &(impl Display + ?Sized)) -> ExitCode {
    note(line);
    ExitCode::from(FAILED)
}
