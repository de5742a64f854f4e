//! Lets a command clean up before SIGINT, SIGTERM or SIGHUP ends the shell.
//!
//! tokio never removes a handler, so the default action is emulated while no command catches
//! signals.

use crate::failure::Failure;
use rustix::process::Signal;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, LazyLock};
use std::task::Poll;
use std::{io, mem, ptr};
use tokio::signal::unix;

static UNCAUGHT: LazyLock<Arc<AtomicBool>> = LazyLock::new(|| Arc::new(AtomicBool::new(true)));
static MUST_EXIT: AtomicBool = AtomicBool::new(false);
static SURVIVES_INTERRUPT: AtomicBool = AtomicBool::new(false);

/// Signals are delivered here while this value lives. There is at most one at a time.
pub(crate) struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    pub(crate) fn catch() -> Result<Signals, Failure> {
        let mut streams = Vec::new();
        for signal in [Signal::INT, Signal::TERM, Signal::HUP] {
            let stream = listen(signal)
                .map_err(|error| Failure::new(format!("cannot handle signals: {error}")))?;
            streams.extend(stream.map(|stream| (signal, stream)));
        }

        UNCAUGHT.store(false, SeqCst);
        Ok(Signals(streams))
    }

    pub(crate) async fn next(&mut self) -> Signal {
        let signal = poll_fn(|cx| {
            let ready = self
                .0
                .iter_mut()
                .find_map(|(signal, stream)| stream.poll_recv(cx).is_ready().then_some(*signal));
            ready.map_or(Poll::Pending, Poll::Ready)
        })
        .await;

        MUST_EXIT.fetch_or(
            signal != Signal::INT || !SURVIVES_INTERRUPT.load(SeqCst),
            SeqCst,
        );
        signal
    }
}

impl Drop for Signals {
    fn drop(&mut self) {
        UNCAUGHT.store(true, SeqCst);
    }
}

/// Whether a command has caught a signal that would otherwise have ended the shell.
pub(crate) fn must_exit() -> bool {
    MUST_EXIT.load(SeqCst)
}

/// For the interactive shell: resolves at the first Ctrl-C that the running command does not catch
/// itself.
pub(crate) fn uncaught_interrupt() -> io::Result<impl Future<Output = ()>> {
    let mut stream = unix::signal(unix::SignalKind::interrupt())?;
    SURVIVES_INTERRUPT.store(true, SeqCst);
    Ok(async move { while stream.recv().await.is_some() && !UNCAUGHT.load(SeqCst) {} })
}

fn handler(signal: Signal) -> libc::sighandler_t {
    // SAFETY: all zeros is a valid `sigaction`, and with a null new action the call only writes the
    // current one to it.
    unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        libc::sigaction(signal.as_raw(), ptr::null(), &mut action);
        action.sa_sigaction
    }
}

/// Whether this process ignores SIGHUP, as under `nohup`.
pub fn ignores_hangup() -> bool {
    handler(Signal::HUP) == libc::SIG_IGN
}

fn listen(signal: Signal) -> io::Result<Option<unix::Signal>> {
    match handler(signal) {
        _ if signal == Signal::HUP && ignores_hangup() => return Ok(None),
        libc::SIG_DFL => {
            signal_hook::flag::register_conditional_default(signal.as_raw(), UNCAUGHT.clone())?;
        }
        _ => {}
    }
    unix::signal(unix::SignalKind::from_raw(signal.as_raw())).map(Some)
}
