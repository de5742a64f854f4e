//! Full-screen mode for a command: the alternate screen, which is restored when the command ends,
//! and the key that ends it.

use crate::printer::Printer;
use crate::terminal;
use rustix::process::getpgrp;
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcgetpgrp, tcgetwinsize,
    tcsetattr,
};
use std::io::{stdin, stdout};
use std::time::Duration;
use tokio::time::sleep;

/// Enables the alternate screen, hides the cursor and turns off line wrapping. The next constant
/// undoes that.
const OPEN: &str = "\x1b[?1049h\x1b[?25l\x1b[?7l";
const CLOSE: &str = "\x1b[?7h\x1b[?25h\x1b[?1049l";

/// How long a key waits at most.
const KEY_TIMEOUT: Duration = Duration::from_millis(50);
const CTRL_C: u8 = 3;

pub(crate) struct Screen {
    printer: Printer,
    before: Termios,
}

impl Screen {
    /// `None` without a terminal, or in a background process, which would be stopped for taking it.
    pub(crate) fn open(printer: &Printer) -> Option<Screen> {
        if !terminal::is_interactive() || tcgetpgrp(stdin()).ok()? != getpgrp() {
            return None;
        }

        let before = tcgetattr(stdin()).ok()?;
        let mut keys = before.clone();
        // Keys arrive at once and without echo. That includes Ctrl-C, so that the terminal is
        // restored before exiting.
        keys.local_modes -= LocalModes::ICANON | LocalModes::ECHO | LocalModes::ISIG;
        keys.special_codes[SpecialCodeIndex::VMIN] = 0;
        keys.special_codes[SpecialCodeIndex::VTIME] = 0;
        tcsetattr(stdin(), OptionalActions::Now, &keys).ok()?;

        printer.set_holds_events(true);
        printer.prompt(OPEN);
        Some(Screen {
            printer: printer.clone(),
            before,
        })
    }

    /// Replaces the screen's content. Lines below the bottom edge are omitted.
    pub(crate) fn show(&self, text: &str) {
        let rows = tcgetwinsize(stdout()).map_or(0, |size| usize::from(size.ws_row));
        let rows = if rows == 0 { usize::MAX } else { rows };
        let lines: Vec<&str> = text.lines().take(rows).collect();
        // Each line clears the rest of its row, and the last one everything below, which avoids
        // flicker.
        self.printer
            .prompt(&format!("\x1b[H{}\x1b[K\x1b[J", lines.join("\x1b[K\n")));
    }

    /// Waits until the user presses q or Ctrl-C, or the terminal is closed.
    pub(crate) async fn is_left(&self) {
        let mut keys = [0; 64];
        while let Ok(count) = rustix::io::read(stdin(), &mut keys) {
            if keys[..count].iter().any(|key| [b'q', CTRL_C].contains(key)) {
                return;
            }
            sleep(KEY_TIMEOUT).await;
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        self.printer.prompt(CLOSE);
        // A closed terminal needs no restoring.
        let _ = tcsetattr(stdin(), OptionalActions::Now, &self.before);
        self.printer.set_holds_events(false);
    }
}
