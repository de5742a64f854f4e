//! A terminal emulator of a chosen size that runs a program.

use super::TIMEOUT;
use rexpect::process::PtyProcess;
use rustix::termios::{LocalModes, Winsize, tcgetattr, tcsetwinsize};
use std::fs::File;
use std::io::{Read, Write};
use std::num::NonZeroU16;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

pub(crate) struct Window {
    process: PtyProcess,
    terminal: File,
    shown: Arc<Mutex<vt100::Parser>>,
}

fn size(columns: u16, rows: u16) -> Winsize {
    Winsize {
        ws_row: rows,
        ws_col: columns,
        ws_xpixel: 0,
        ws_ypixel: 0,
    }
}

impl Window {
    pub(crate) fn open(mut command: Command, columns: u16, rows: u16) -> Window {
        // SAFETY: between fork and exec there is one system call, which allocates nothing and takes
        // no lock.
        unsafe {
            command.pre_exec(move || Ok(tcsetwinsize(std::io::stdin(), size(columns, rows))?))
        };
        let process = PtyProcess::new(command).unwrap();
        let terminal = process.get_file_handle().unwrap();

        let number = |count| NonZeroU16::new(count).unwrap();
        let shown = Arc::new(Mutex::new(vt100::Parser::new(
            number(rows),
            number(columns),
            0,
        )));

        let mut output = process.get_file_handle().unwrap();
        let parser = shown.clone();
        // The read fails when the program exits.
        std::thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = output.read(&mut bytes) {
                parser.lock().unwrap().process(&bytes[..count]);
            }
        });

        Window {
            process,
            terminal,
            shown,
        }
    }

    /// The current screen.
    pub(crate) fn screen(&self) -> vt100::Screen {
        self.shown.lock().unwrap().screen().clone()
    }

    /// The rows as text, without trailing spaces.
    pub(crate) fn rows(&self) -> Vec<String> {
        let screen = self.screen();
        screen
            .rows(0, screen.size().1.get())
            .map(|row| row.trim_end().to_owned())
            .collect()
    }

    /// Waits until the screen satisfies `is_so`.
    pub(crate) fn becomes(&self, what: &str, is_so: impl Fn(&vt100::Screen) -> bool) {
        let end = Instant::now() + TIMEOUT;
        while !is_so(&self.screen()) {
            assert!(
                Instant::now() < end,
                "never: {what}\n{}",
                self.rows().join("\n")
            );
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Waits for a text, which may wrap.
    pub(crate) fn shows(&self, text: &str) {
        self.becomes(text, |screen| screen.contents().contains(text));
    }

    pub(crate) fn types(&mut self, keys: &str) {
        self.terminal.write_all(keys.as_bytes()).unwrap();
    }

    pub(crate) fn resize(&mut self, columns: u16, rows: u16) {
        let number = |count| NonZeroU16::new(count).unwrap();
        self.shown
            .lock()
            .unwrap()
            .set_size(number(rows), number(columns));
        tcsetwinsize(&self.terminal, size(columns, rows)).unwrap();
    }

    /// Whether the terminal is in canonical mode with signals, as a program must leave it.
    pub(crate) fn is_plain(&self) -> bool {
        let modes = tcgetattr(&self.terminal).unwrap().local_modes;
        modes.contains(LocalModes::ICANON | LocalModes::ISIG)
    }

    /// Waits for a successful exit.
    pub(crate) fn ends(&self) {
        self.ends_with(0);
    }

    pub(crate) fn ends_with(&self, code: i32) {
        let status = format!("{:?}", self.process.wait().unwrap());
        assert!(
            status.contains("Exited") && status.ends_with(&format!(", {code})")),
            "{status}"
        );
    }

    /// Sends the program a termination signal.
    pub(crate) fn terminate(&mut self) {
        self.process
            .signal(rexpect::process::Signal::SIGTERM)
            .unwrap();
    }
}
