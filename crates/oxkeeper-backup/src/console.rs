//! Results on stdout; notes and progress on stderr. A closed pipe does not stop a backup.

use indicatif::{HumanBytes, ProgressBar, ProgressFinish, ProgressStyle};
use oxkeeper_machine::journal;
use oxkeeper_storage::scrub::read_only_view;
use oxkeeper_storage::{Disk, RealDisk};
use std::fmt::Display;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const SECONDS_PER_LINE: u64 = 2;

pub(crate) fn print(line: impl Display) {
    let _ = io::stdout().write_all(format!("{line}\n").as_bytes());
}

/// Escapes control characters, since a line may quote a file or a server.
pub fn printable(line: impl Display) -> String {
    let escape = |c: char| {
        if c.is_control() {
            c.escape_default().to_string()
        } else {
            c.to_string()
        }
    };
    line.to_string().chars().map(escape).collect()
}

/// Prints a line on stderr.
pub fn note(line: impl Display) {
    let line = printable(line);
    let priority = match line.split_once(": ") {
        Some(("error", _)) if journal::is_stderr() => journal::ERROR,
        Some(("warning", _)) if journal::is_stderr() => journal::WARNING,
        _ => "",
    };
    let _ = io::stderr().write_all(format!("{priority}{line}\n").as_bytes());
}

/// Counts the bytes of a long step: a bar on a terminal, otherwise a line every few seconds.
#[derive(Clone)]
pub(crate) struct Progress {
    bar: ProgressBar,
    lines: Arc<AtomicU64>,
}

impl Progress {
    pub(crate) fn new(step: impl Display, total: Option<u64>) -> Progress {
        let (bar, template) = match total {
            Some(total) => (ProgressBar::new(total), "{msg} {wide_bar} {percent:>3}%"),
            None => (ProgressBar::no_length(), "{msg}: {bytes}"),
        };

        let style = ProgressStyle::with_template(template).expect("both templates are valid");
        let bar = bar
            .with_style(style)
            .with_message(step.to_string())
            .with_finish(ProgressFinish::AndClear);
        Progress {
            bar,
            lines: Arc::default(),
        }
    }

    pub(crate) fn advance(&self, bytes: usize) {
        self.bar.inc(bytes as u64);

        let due = self.bar.elapsed().as_secs() / SECONDS_PER_LINE;
        if self.lines.swap(due, Relaxed) < due && self.bar.is_hidden() {
            let total = self
                .bar
                .length()
                .map(|total| format!(" of {}", HumanBytes(total)))
                .unwrap_or_default();
            note(format!(
                "{}: {}{total}",
                self.bar.message(),
                HumanBytes(self.bar.position())
            ));
        }
    }

    /// A disk whose reads advance this step.
    pub(crate) fn disk(self) -> Arc<dyn Disk> {
        let on_read = move |bytes| {
            self.advance(bytes);
            Ok(())
        };
        read_only_view(Arc::new(RealDisk), Arc::new(on_read))
    }
}
