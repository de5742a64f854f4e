//! Writes results and events to standard output, and messages to standard error, each in order.
//!
//! An event that the server sent before a response is printed before that result, even during a
//! command. So the output keeps the connection's order.

use crate::failure::{Failure, Outcome};
use crate::output::{Fields, Output, OutputBuffer};
use crate::print;
use crate::progress::Progress;
use crate::terminal::{self, Colour, Colours};
use indicatif::WeakProgressBar;
use oxkeeper_client::{Client, Event, EventStream, SessionState, Stat};
use std::borrow::Cow;
use std::future::poll_fn;
use std::io::{self, BufWriter, ErrorKind, IsTerminal, Stdout, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

/// Shared by the prompt, the commands and the task that prints events between commands.
#[derive(Clone)]
pub(crate) struct Printer {
    /// Of standard output.
    pub colours: Colours,
    inner: Arc<Mutex<Inner>>,
}

struct Inner {
    out: BufWriter<Stdout>,
    /// The events of the current session.
    events: Option<EventStream>,
    prints_events: bool,
    /// They wait until a command gives the screen back.
    holds_events: bool,
    /// No state of this session has been printed yet, so its initial disconnected state is skipped.
    is_new: bool,
    /// The task of [`Printer::print_events`], while there is nothing for it to do.
    idle: Option<Waker>,
    /// Buffered output, for formats other than the simple one.
    buffer: OutputBuffer,
    is_quiet: bool,
    /// The output's reader has gone.
    is_closed: bool,
    /// The first unreported error of standard output, other than a closed pipe.
    write_error: Option<io::Error>,
    /// Standard output is a terminal.
    is_screen: bool,
    progress: WeakProgressBar,
    /// The shell is interactive, and the prompt shows the session's state.
    is_terminal: bool,
    /// Prints above the line that is being typed.
    above: Option<Above>,
    colours: Colours,
}

type Above = Box<dyn FnMut(String) + Send>;

impl Printer {
    pub(crate) fn new(output: Output, is_quiet: bool) -> Printer {
        let colours = Colours::of_output();
        let inner = Inner {
            out: BufWriter::new(io::stdout()),
            events: None,
            prints_events: !is_quiet,
            holds_events: false,
            is_new: true,
            idle: None,
            buffer: OutputBuffer::new(output),
            is_quiet,
            is_closed: false,
            write_error: None,
            is_screen: io::stdout().is_terminal(),
            progress: WeakProgressBar::new(),
            is_terminal: false,
            above: None,
            colours,
        };
        Printer {
            colours,
            inner: Arc::new(Mutex::new(inner)),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Prints a plain-text result to standard output.
    pub(crate) fn out(&self, text: &str) {
        let mut inner = self.lock();
        inner.print_pending();
        match inner.buffer.output {
            Output::Simple => inner.line(text),
            _ => inner.buffer.line(text),
        }
    }

    /// Prints a greeting, only in the simple format and without `--quiet`.
    pub(crate) fn greet(&self, text: &str) {
        let mut inner = self.lock();
        if inner.buffer.output == Output::Simple && !inner.is_quiet {
            inner.line(text);
        }
    }

    /// Prints a result: its text, or its fields in the other formats.
    pub(crate) fn fields(&self, text: &str, fields: impl FnOnce() -> Fields) {
        let mut inner = self.lock();
        inner.print_pending();
        match inner.buffer.output {
            Output::Simple if inner.is_screen => inner.line(&terminal::escaped(text)),
            Output::Simple => inner.line(text),
            _ => inner.buffer.fields(fields()),
        }
    }

    /// As [`Printer::fields`], for one of many.
    pub(crate) fn row(&self, text: &str, fields: impl FnOnce() -> Fields) {
        let mut inner = self.lock();
        inner.print_pending();
        match inner.buffer.output {
            Output::Simple => inner.line(text),
            _ => {
                if let Some(text) = inner.buffer.row(fields()) {
                    inner.line(&text);
                }
            }
        }
    }

    /// A result that ZooKeeper prints to standard error. The other formats treat it as an ordinary
    /// result.
    pub(crate) fn note(&self, text: &str, fields: impl FnOnce() -> Fields) {
        if self.output() == Output::Simple {
            self.err(text);
        } else {
            self.fields(text, fields);
        }
    }

    pub(crate) fn stat(&self, stat: &Stat) {
        self.fields(&print::stat(stat), || Fields::stat(stat));
    }

    pub(crate) fn begin_result(&self) {
        self.lock().buffer.begin();
    }

    pub(crate) fn end_result(&self) {
        let mut inner = self.lock();
        if let Some(text) = inner.buffer.end() {
            inner.line(&text);
        }
    }

    pub(crate) fn output(&self) -> Output {
        self.lock().buffer.output
    }

    pub(crate) fn set_output(&self, output: Output) {
        self.lock().buffer.output = output;
    }

    /// Whether the output's reader has gone (`| head`), so that long commands can stop.
    pub(crate) fn is_closed(&self) -> bool {
        self.lock().is_closed
    }

    /// Switches to interactive output, which prints only watch events, one line each.
    pub(crate) fn set_terminal(&self) {
        self.lock().is_terminal = true;
    }

    /// Prints events above the line that is being typed.
    pub(crate) fn print_events_above(&self, above: Above) {
        self.lock().above = Some(above);
    }

    /// A name as it is shown: at a terminal so that it can be pasted into a line.
    pub(crate) fn name<'a>(&self, name: &'a str) -> Cow<'a, str> {
        if terminal::is_interactive() {
            terminal::quoted(name).into()
        } else {
            name.into()
        }
    }

    /// A line, or several, to standard error.
    pub(crate) fn err(&self, text: &str) {
        let mut inner = self.lock();
        inner.print_pending();
        inner.flush();
        match inner.progress.upgrade() {
            Some(bar) => bar.suspend(|| terminal::report(text)),
            None => terminal::report(text),
        }
    }

    /// A progress bar that stays below the lines printed meanwhile. `--quiet` hides it.
    pub(crate) fn progress(&self, action: &'static str) -> Progress {
        let mut inner = self.lock();
        inner.flush();
        let progress = if inner.is_quiet {
            Progress::hidden()
        } else {
            Progress::new(action)
        };
        inner.progress = progress.downgrade();
        progress
    }

    /// Flushes standard output, and fails if any output since the last call was lost.
    pub(crate) fn check_output(&self) -> Outcome {
        self.flush();
        let error = self.lock().write_error.take();
        error.map_or(Ok(()), |error| {
            Err(Failure::new(format!(
                "standard output cannot be written: {error}"
            )))
        })
    }

    /// Prints without a newline, and flushes.
    pub(crate) fn prompt(&self, text: &str) {
        let mut inner = self.lock();
        inner.print_pending();
        inner.write(text.as_bytes());
        inner.flush();
    }

    /// Call this after each command, because a reader may be waiting for its output.
    pub(crate) fn flush(&self) {
        let mut inner = self.lock();
        inner.print_pending();
        inner.flush();
    }

    pub(crate) fn prints_events(&self) -> bool {
        self.lock().prints_events
    }

    pub(crate) fn set_prints_events(&self, on: bool) {
        self.lock().prints_events = on;
    }

    /// Holds events back, or releases them in order.
    pub(crate) fn set_holds_events(&self, on: bool) {
        let mut inner = self.lock();
        inner.holds_events = on;
        let idle = inner.idle.take_if(|_| !on);
        drop(inner);
        idle.into_iter().for_each(Waker::wake);
    }

    /// Prints an event that the shell itself has caused.
    pub(crate) fn event(&self, text: &str, fields: impl FnOnce() -> Fields) {
        let mut inner = self.lock();
        inner.print_pending();
        if inner.prints_events {
            match inner.buffer.output {
                Output::Simple => inner.line(text),
                _ => inner.line(&fields().json()),
            }
        }
    }

    /// Prints this session's events from now on, after the remaining ones of the previous session.
    pub(crate) fn follow(&self, client: &Client) {
        let mut inner = self.lock();
        inner.print_pending();
        inner.events = Some(client.events());
        inner.is_new = true;
        let idle = inner.idle.take();
        drop(inner);
        idle.into_iter().for_each(Waker::wake);
    }

    /// Prints the pending events, and ignores later ones.
    pub(crate) fn forget_session(&self) {
        let mut inner = self.lock();
        inner.print_pending();
        inner.events = None;
    }

    /// Prints events as they arrive. Never returns.
    pub(crate) async fn print_events(self) {
        poll_fn(|cx| self.lock().poll(cx)).await
    }
}

impl Inner {
    fn poll(&mut self, cx: &mut Context) -> Poll<()> {
        while let Some(events) = self.events.as_mut().filter(|_| !self.holds_events) {
            match events.poll_next(cx) {
                Poll::Pending => break,
                Poll::Ready(None) => self.events = None,
                Poll::Ready(Some(event)) => {
                    self.print_event(&event);
                    self.flush();
                }
            }
        }
        self.idle = Some(cx.waker().clone());
        Poll::Pending
    }

    fn print_pending(&mut self) {
        if self.holds_events {
            return;
        }
        while let Some(event) = self.events.as_mut().and_then(EventStream::try_next) {
            self.print_event(&event);
        }
    }

    fn print_event(&mut self, event: &Event) {
        let is_initial_state = std::mem::take(&mut self.is_new)
            && matches!(
                event,
                Event::State(SessionState::Disconnected | SessionState::Handshake)
            );
        if !self.prints_events || is_initial_state {
            return;
        }

        if self.buffer.output != Output::Simple {
            if let Event::Watch(event) = event {
                self.line(&Fields::event(event).json());
            }
            return;
        }

        if !self.is_terminal {
            if let Some(text) = print::event(event) {
                self.line(&text);
            }
            return;
        }

        let Event::Watch(event) = event else { return };
        let text = format!("{:?} {} 0x{:x}", event.kind, event.path, event.zxid.0);
        let text = self.colours.paint(Colour::Yellow, &text);
        match &mut self.above {
            Some(above) => {
                // What cannot be written stays buffered, and the next flush reports it.
                let _ = self.out.flush();
                above(format!("{text}\n"));
            }
            None => self.line(&text),
        }
    }

    fn line(&mut self, text: &str) {
        let result = match self.progress.upgrade().filter(|_| self.is_screen) {
            Some(bar) => {
                bar.suspend(|| writeln!(self.out, "{text}").and_then(|()| self.out.flush()))
            }
            None => writeln!(self.out, "{text}"),
        };
        self.record(result);
    }

    fn write(&mut self, bytes: &[u8]) {
        let result = self.out.write_all(bytes);
        self.record(result);
    }

    fn flush(&mut self) {
        let result = self.out.flush();
        self.record(result);
    }

    /// A closed pipe (`| head`) is not a failure, and later commands still run, as in ZooKeeper.
    fn record(&mut self, result: io::Result<()>) {
        let Err(error) = result else { return };
        self.is_closed = true;
        if error.kind() != ErrorKind::BrokenPipe {
            self.write_error.get_or_insert(error);
        }
    }
}
