//! `std::thread`, real or simulated.

mod group;

pub use group::{Group, Member};

use crate::simulation::simulation;
use crate::sync::{Condvar, Mutex, PoisonError};
use std::io;
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug)]
pub struct JoinHandle {
    name: String,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Real(std::thread::JoinHandle<()>),
    Simulated(Arc<(Mutex<bool>, Condvar)>),
}

/// The joined thread panicked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Panicked;

impl JoinHandle {
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn join(self) -> Result<(), Panicked> {
        match self.kind {
            Kind::Real(thread) => thread.join().map_err(|_| Panicked),
            Kind::Simulated(done) => {
                let (is_done, changed) = &*done;
                let mut is_done = is_done.lock().unwrap_or_else(PoisonError::into_inner);
                while !*is_done {
                    is_done = changed
                        .wait(is_done)
                        .unwrap_or_else(PoisonError::into_inner);
                }
                Ok(())
            }
        }
    }
}

/// Starts a named thread.
pub fn spawn(
    name: impl Into<String>,
    work: impl FnOnce() + Send + 'static,
) -> io::Result<JoinHandle> {
    let name = name.into();
    let kind = match simulation() {
        None => Kind::Real(std::thread::Builder::new().name(name.clone()).spawn(work)?),
        Some(machine) => {
            let done = Arc::new((Mutex::new(false), Condvar::new()));
            let ended = done.clone();
            let work = move || {
                work();
                *ended.0.lock().unwrap_or_else(PoisonError::into_inner) = true;
                ended.1.notify_all();
            };
            machine.spawn(name.clone(), Box::new(work));
            Kind::Simulated(done)
        }
    };

    Ok(JoinHandle { name, kind })
}

/// Describes a panic in `work`. A simulation catches nothing, because it kills threads by unwinding
/// them.
pub fn catch_panic<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    if simulation().is_some() {
        return Ok(work());
    }

    std::panic::catch_unwind(std::panic::AssertUnwindSafe(work)).map_err(|payload| {
        let text = payload
            .downcast_ref::<String>()
            .map(String::as_str)
            .or_else(|| payload.downcast_ref().copied());
        format!(
            "thread {} panicked: {}",
            std::thread::current().name().unwrap_or("<unnamed>"),
            text.unwrap_or("no message")
        )
    })
}

pub fn sleep(duration: Duration) {
    match simulation() {
        None => std::thread::sleep(duration),
        Some(machine) => {
            let until = machine.now() + duration;
            while machine.now() < until {
                machine.park(Some(until));
            }
        }
    }
}
