//! The log writer thread, which keeps a slow disk or a blocked console from stalling the server.
//!
//! The queue is bounded; further lines are dropped and counted. Logging an error blocks until it is
//! written, for at most [`FLUSH_TIMEOUT`], because the process may exit next.

use super::{ALWAYS, filter_of};
use oxkeeper_config::ServerLog;
use oxkeeper_machine::journal;
use oxkeeper_server::util::rotating_file::RotatingFile;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;
use tracing::level_filters::LevelFilter;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// The capacity of the queue.
const LINES_MAX: usize = 16_384;
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

enum Message {
    Line {
        bytes: Vec<u8>,
        level: Level,
        to_console: bool,
        to_file: bool,
    },
    /// Acknowledged once all earlier lines are written.
    Flush(SyncSender<()>),
}

/// The sending side of the queue.
#[derive(Clone)]
pub(crate) struct Sink {
    messages: SyncSender<Message>,
    dropped: Arc<AtomicU64>,
    console: LevelFilter,
    file: LevelFilter,
}

impl Sink {
    pub(crate) fn start(log: &ServerLog) -> Sink {
        let (messages, receiver) = sync_channel(LINES_MAX);
        let dropped = Arc::new(AtomicU64::new(0));
        let file = log
            .file
            .as_ref()
            .map(|file| RotatingFile::new(file.path.clone(), file.bytes_max, file.files_kept));
        let writer = Writer {
            file,
            dropped: dropped.clone(),
            failing: false,
            to_journal: journal::is_stderr(),
        };

        let spawned = std::thread::Builder::new()
            .name("log".into())
            .spawn(move || writer.run(&receiver));
        if let Err(error) = spawned {
            let _ = writeln!(
                io::stderr(),
                "logging is disabled: cannot start the log thread: {error}"
            );
        }

        let threshold = log
            .file
            .as_ref()
            .map_or(LevelFilter::OFF, |file| filter_of(file.threshold));
        Sink {
            messages,
            dropped,
            console: filter_of(log.console_threshold),
            file: threshold,
        }
    }

    /// Waits until all queued lines are written, for at most [`FLUSH_TIMEOUT`].
    pub(crate) fn flush(&self) {
        let (done, written) = sync_channel(1);
        // If the send fails, the thread is overloaded or gone, and waiting would not help.
        if self.messages.try_send(Message::Flush(done)).is_ok() {
            let _ = written.recv_timeout(FLUSH_TIMEOUT);
        }
    }
}

/// The writer for one line.
pub(crate) struct Line<'a> {
    sink: &'a Sink,
    level: Level,
    ignores_thresholds: bool,
}

impl<'a> MakeWriter<'a> for Sink {
    type Writer = Line<'a>;

    fn make_writer(&'a self) -> Line<'a> {
        Line {
            sink: self,
            level: Level::INFO,
            ignores_thresholds: false,
        }
    }

    fn make_writer_for(&'a self, metadata: &Metadata<'_>) -> Line<'a> {
        Line {
            sink: self,
            level: *metadata.level(),
            ignores_thresholds: metadata.target() == ALWAYS,
        }
    }
}

impl Write for Line<'_> {
    /// The formatter passes a whole line at once.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let to_console = self.ignores_thresholds || self.level <= self.sink.console;
        let to_file = self.ignores_thresholds || self.level <= self.sink.file;
        if !to_console && !to_file {
            return Ok(bytes.len());
        }

        let line = Message::Line {
            bytes: bytes.to_vec(),
            level: self.level,
            to_console,
            to_file,
        };
        if self.sink.messages.try_send(line).is_err() {
            self.sink.dropped.fetch_add(1, Relaxed);
        }

        if self.level == Level::ERROR {
            self.sink.flush();
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The state of the log thread.
struct Writer {
    file: Option<RotatingFile>,
    dropped: Arc<AtomicU64>,
    /// The last write to the file failed.
    failing: bool,
    to_journal: bool,
}

impl Writer {
    /// Runs until all senders are dropped.
    fn run(mut self, messages: &Receiver<Message>) {
        for message in messages {
            match message {
                Message::Line {
                    bytes,
                    level,
                    to_console,
                    to_file,
                } => self.write(&bytes, level, to_console, to_file),
                // The caller may have timed out.
                Message::Flush(done) => drop(done.try_send(())),
            }

            let dropped = self.dropped.swap(0, Relaxed);
            if dropped > 0 {
                let text = format!(
                    "{dropped} log lines were dropped because the output could not keep up\n"
                );
                self.write(text.as_bytes(), Level::WARN, true, true);
            }
        }
    }

    fn write(&mut self, bytes: &[u8], level: Level, to_console: bool, to_file: bool) {
        if to_console {
            self.print(bytes, level);
        }

        let Some(file) = self.file.as_mut().filter(|_| to_file) else {
            return;
        };
        let appended = file.append(bytes);
        let path = file.path().to_owned();
        if let Err(error) = &appended
            && !self.failing
        {
            let advice = "logging to the console only; make room on the disk, or set \
                          zookeeper.log.dir to a directory that this user may write to";
            let text = format!(
                "the log file {} cannot be written ({error}): {advice}\n",
                path.display()
            );
            self.print(text.as_bytes(), Level::ERROR);
        }

        self.failing = appended.is_err();
        if self.failing && !to_console {
            self.print(bytes, level);
        }
    }

    fn print(&self, line: &[u8], level: Level) {
        let prefix = match level {
            _ if !self.to_journal => "",
            Level::ERROR => journal::ERROR,
            Level::WARN => journal::WARNING,
            Level::INFO => journal::INFO,
            _ => journal::DEBUG,
        };

        // stderr may be closed.
        let _ = io::stderr().write_all(&[prefix.as_bytes(), line].concat());
    }
}
