//! Runs one shell command as a process.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

pub(crate) struct Ran {
    pub code: i32,
    pub out: Vec<u8>,
    pub err: String,
}

impl Ran {
    pub(crate) fn text(&self) -> &str {
        std::str::from_utf8(&self.out).expect("it is text")
    }

    /// Asserts success, and returns the output.
    pub(crate) fn ok(self) -> String {
        assert_eq!(self.code, 0, "{}{}", self.text(), self.err);
        self.text().to_owned()
    }

    /// Asserts failure, and returns the one-line message.
    pub(crate) fn refused(self) -> String {
        assert!(
            self.code != 0 && self.err.trim_end().lines().count() == 1,
            "{} {}{}",
            self.code,
            self.text(),
            self.err
        );
        self.err.trim_end().to_owned()
    }
}

/// `oxkeeper cli`, connected to this port, in a directory of its own.
pub(crate) fn shell(port: u16, dir: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
    command
        .arg("cli")
        .args(["-server", &format!("127.0.0.1:{port}")])
        .current_dir(dir);
    command
        .env("XDG_STATE_HOME", dir.join("state"))
        .env("TERM", "xterm")
        .env("NO_COLOR", "1");
    for name in ["EDITOR", "VISUAL", "JVMFLAGS", "CLIENT_JVMFLAGS"] {
        command.env_remove(name);
    }
    command
}

/// One command with its words, `input` on its standard input.
pub(crate) fn run(port: u16, dir: &Path, words: &[&str], input: &[u8]) -> Ran {
    let mut command = shell(port, dir);
    command
        .arg("--quiet")
        .args(words)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    // A command that reads no input may have exited already.
    let _ = child.stdin.take().unwrap().write_all(input);
    let output = child.wait_with_output().unwrap();
    let code = output.status.code().expect("no signal has ended it");
    Ran {
        code,
        out: output.stdout,
        err: String::from_utf8(output.stderr).unwrap(),
    }
}
