//! Shows the progress of a trial. It has its own thread, because a terminal or a pipe can block.

use super::{join, spawn};
use crate::console::{note, printable};
use crate::error::Result;
use indicatif::{FormattedDuration, ProgressBar};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const REFRESH: Duration = Duration::from_millis(200);

/// Between two lines if stderr is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct ProgressLine {
    updates: SyncSender<String>,
    thread: JoinHandle<()>,
}

impl ProgressLine {
    pub(super) fn start(stop: Arc<AtomicBool>) -> Result<Self> {
        let (updates, received) = mpsc::sync_channel(4);
        let thread = spawn("progress", move || draw(&received, &stop))?;
        Ok(ProgressLine { updates, thread })
    }

    /// Drops the update if the output is blocked.
    pub(super) fn show(&self, text: String) {
        let _ = self.updates.try_send(text);
    }

    pub(super) fn finish(self) {
        drop(self.updates);
        join(self.thread);
    }
}

fn draw(updates: &Receiver<String>, stop: &AtomicBool) {
    note("Following the leader. Press Ctrl-C to end the trial and see the report.");
    let bar = ProgressBar::new_spinner();
    let mut printed = Instant::now();
    let mut text = String::new();
    let mut is_stopping = false;

    loop {
        match updates.recv_timeout(REFRESH) {
            Ok(update) => text = printable(update),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return bar.finish_and_clear(),
        }
        if !is_stopping && stop.load(Relaxed) {
            is_stopping = true;
            bar.suspend(|| note("Stopping. The report follows after the last transactions."));
        }

        let line = format!("{} {text}", FormattedDuration(bar.elapsed()));
        if !bar.is_hidden() {
            bar.set_message(line);
            bar.tick();
        } else if printed.elapsed() >= LINE_INTERVAL {
            printed = Instant::now();
            note(line);
        }
    }
}
