//! A background thread that ends with the value that it maintains.

use std::io;
use std::sync::Weak;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// Store this in the maintained value. Dropping it wakes and joins the thread.
#[derive(Debug)]
pub(crate) struct Periodic(Option<(Sender<()>, JoinHandle<()>)>);

impl Periodic {
    /// Calls `work` at once, and again after each pause that it returns.
    pub(crate) fn spawn<T: Send + Sync + 'static>(
        name: &str,
        owner: Weak<T>,
        mut work: impl FnMut(&T) -> Duration + Send + 'static,
    ) -> io::Result<Periodic> {
        let (stop, stopped) = channel();
        let thread = thread::Builder::new().name(name.into()).spawn(move || {
            while let Some(pause) = owner.upgrade().map(|owner| work(&owner))
                && stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout)
            {}
        })?;
        Ok(Periodic(Some((stop, thread))))
    }
}

impl Drop for Periodic {
    fn drop(&mut self) {
        let Some((stop, thread)) = self.0.take() else {
            return;
        };
        drop(stop);
        // The thread holds the owner during `work`, so it may be the one that drops it.
        if thread.thread().id() != thread::current().id() {
            let _ = thread.join();
        }
    }
}

// A `JoinHandle` is not unwind safe, but this one is used only in `drop`.
impl std::panic::UnwindSafe for Periodic {}

impl std::panic::RefUnwindSafe for Periodic {}
