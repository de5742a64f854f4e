//! The server's signals. They have the effect that they have on a JVM, because operators and start
//! scripts were written for one.

use libc::c_int;
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR2, SIGXFSZ};
use signal_hook::flag;
use signal_hook::iterator::Signals;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::{io, mem, ptr};

const STOP_SIGNALS: [c_int; 3] = [SIGTERM, SIGINT, SIGHUP];

/// The exit status after a second signal.
const EXIT_INTERRUPTED: c_int = 130;

/// Keeps signals that a JVM survives from ending the process, and returns the requests for a thread
/// dump. Call it before any thread is started, because threads inherit the signal mask.
pub(crate) fn prepare() -> io::Result<Signals> {
    let dump_requests = Signals::new([SIGQUIT])?;

    // SAFETY: no handler is installed, and `sigemptyset` initialises the set.
    unsafe {
        // A write beyond `ulimit -f` then fails with an error that names the cause.
        libc::signal(SIGXFSZ, libc::SIG_IGN);
        libc::signal(SIGUSR2, libc::SIG_IGN);
        // A JVM uses this one to interrupt blocking I/O.
        #[cfg(target_os = "linux")]
        libc::signal(libc::SIGRTMAX() - 2, libc::SIG_IGN);

        // A parent may have blocked these. Java's `ProcessBuilder` blocks SIGQUIT.
        let mut handled = mem::zeroed();
        libc::sigemptyset(&mut handled);
        for signal in STOP_SIGNALS.into_iter().chain([SIGQUIT]) {
            libc::sigaddset(&mut handled, signal);
        }
        libc::pthread_sigmask(libc::SIG_UNBLOCK, &handled, ptr::null_mut());
    }

    Ok(dump_requests)
}

/// The signals that stop the server.
pub(crate) struct StopSignals {
    signals: Signals,
    is_stopping: Arc<AtomicBool>,
    /// Makes SIGTERM exit at once.
    has_sigterm_in_start: Arc<AtomicBool>,
    /// Sets that flag.
    start_handler: Option<signal_hook::SigId>,
}

impl StopSignals {
    /// A signal that the parent has set to be ignored stays so. `nohup` does that for SIGHUP, and a
    /// script's `&` for SIGINT, so that the script's Ctrl-C does not reach the server.
    pub(crate) fn register() -> io::Result<StopSignals> {
        let handled = Vec::from_iter(
            STOP_SIGNALS
                .into_iter()
                .filter(|signal| !is_ignored(*signal)),
        );
        let is_stopping = Arc::new(AtomicBool::new(false));
        let has_sigterm_in_start = Arc::new(AtomicBool::new(false));
        let mut start_handler = None;

        for &signal in &handled {
            if signal == SIGINT {
                flag::register_conditional_shutdown(signal, EXIT_INTERRUPTED, is_stopping.clone())?;
            } else if signal == SIGTERM {
                let is_second = has_sigterm_in_start.clone();
                flag::register_conditional_shutdown(signal, EXIT_INTERRUPTED, is_second.clone())?;
                start_handler = Some(flag::register(signal, is_second)?);
            }
            flag::register(signal, is_stopping.clone())?;
        }

        Ok(StopSignals {
            signals: Signals::new(handled)?,
            is_stopping,
            has_sigterm_in_start,
            start_handler,
        })
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(SeqCst)
    }

    /// A second SIGTERM may end a long recovery, but not a shutdown: a supervisor that signals both
    /// the process and its group would cut the leader transfer short.
    pub(crate) fn on_started(&mut self) {
        self.start_handler
            .take()
            .map(signal_hook::low_level::unregister);
        self.has_sigterm_in_start.store(false, SeqCst);
    }

    /// Returns the first signal, even if it came before this call.
    pub(crate) fn wait(&mut self) -> Option<c_int> {
        self.signals.forever().next()
    }
}

pub(crate) fn is_ignored(signal: c_int) -> bool {
    // SAFETY: all zeros are a valid `sigaction`, and without a new action the call only reads the
    // current one.
    unsafe {
        let mut current: libc::sigaction = mem::zeroed();
        libc::sigaction(signal, ptr::null(), &mut current);
        current.sa_sigaction == libc::SIG_IGN
    }
}
