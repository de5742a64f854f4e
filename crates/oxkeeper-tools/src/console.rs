//! A tool's standard streams, which tests can replace, and its exit status.

use std::io::{self, BufRead, BufWriter, Write};
use std::process::ExitCode;

/// Standard input, output and error.
pub struct Console<'a> {
    pub input: &'a mut dyn BufRead,
    pub out: &'a mut dyn Write,
    pub err: &'a mut dyn Write,
}

/// An early exit, with a message for standard error and an exit code.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stopped {
    pub text: String,
    pub code: u8,
}

pub type Outcome = Result<(), Stopped>;

impl Stopped {
    pub fn new(code: u8, text: impl Into<String>) -> Stopped {
        Stopped {
            text: text.into(),
            code,
        }
    }

    /// Exits with 1, like a Java program after an uncaught exception, but prints one line instead
    /// of a stack trace.
    pub fn uncaught(reason: impl std::fmt::Display) -> Stopped {
        Stopped::new(1, reason.to_string())
    }
}

/// Only console writes fail with a bare I/O error. A closed pipe, as with `head`, is not a failure.
impl From<io::Error> for Stopped {
    fn from(error: io::Error) -> Stopped {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Stopped::new(0, ""),
            _ => Stopped::new(1, format!("cannot write the output: {error}")),
        }
    }
}

/// Runs a tool on the process's own console.
pub fn run(tool: impl FnOnce(&mut Console<'_>) -> Outcome) -> ExitCode {
    let mut input = io::stdin().lock();
    let mut err = io::stderr().lock();
    let mut out = BufWriter::new(io::stdout().lock());
    ExitCode::from(finish(
        tool,
        &mut Console {
            input: &mut input,
            out: &mut out,
            err: &mut err,
        },
    ))
}

/// Runs a tool and returns its exit code.
pub fn finish(tool: impl FnOnce(&mut Console<'_>) -> Outcome, console: &mut Console<'_>) -> u8 {
    let outcome = tool(console).and_then(|()| Ok(console.out.flush()?));
    let Err(Stopped { text, code }) = outcome else {
        return 0;
    };

    // Flush the output before the error message. A failure to write either cannot be reported.
    let _ = console.out.flush();
    if !text.is_empty() {
        let _ = writeln!(console.err, "{text}");
    }
    code
}

/// Runs a tool on `input`, and returns its exit code, output and error output.
#[cfg(test)]
pub fn run_captured(
    input: &str,
    tool: impl FnOnce(&mut Console<'_>) -> Outcome,
) -> (u8, String, String) {
    let mut input = input.as_bytes();
    let mut out = Vec::new();
    let mut err = Vec::new();
    let code = finish(
        tool,
        &mut Console {
            input: &mut input,
            out: &mut out,
            err: &mut err,
        },
    );
    (
        code,
        String::from_utf8(out).unwrap(),
        String::from_utf8(err).unwrap(),
    )
}
