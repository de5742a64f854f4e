//! `std::sync::mpsc`, real or simulated.

use crate::simulation::{ThreadId, simulation};
use std::sync::mpsc::{self, TryRecvError};
pub use std::sync::mpsc::{RecvError, RecvTimeoutError, SendError};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The simulated thread that is blocked in a receive.
type Waiting = Arc<Mutex<Option<ThreadId>>>;

pub fn channel<T>() -> (Sender<T>, Receiver<T>) {
    let (sender, receiver) = mpsc::channel();
    let waiting = Waiting::default();
    (
        Sender {
            inner: Some(sender),
            waiting: waiting.clone(),
        },
        Receiver {
            inner: receiver,
            waiting,
        },
    )
}

#[derive(Debug)]
pub struct Sender<T> {
    /// `None` only during the drop.
    inner: Option<mpsc::Sender<T>>,
    waiting: Waiting,
}

#[derive(Debug)]
pub struct Receiver<T> {
    inner: mpsc::Receiver<T>,
    waiting: Waiting,
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Sender<T> {
        Sender {
            inner: self.inner.clone(),
            waiting: self.waiting.clone(),
        }
    }
}

impl<T> Sender<T> {
    pub fn send(&self, value: T) -> Result<(), SendError<T>> {
        let sent = self
            .inner
            .as_ref()
            .expect("the sender is taken only on drop")
            .send(value);
        self.wake_receiver();
        sent
    }

    fn wake_receiver(&self) {
        if let Some(machine) = simulation()
            && let Some(thread) = self
                .waiting
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .take()
        {
            machine.unpark(thread);
        }
    }
}

/// Wakes a simulated receiver, so that it sees the disconnection.
impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        self.inner = None;
        self.wake_receiver();
    }
}

impl<T> Receiver<T> {
    pub fn recv(&self) -> Result<T, RecvError> {
        match simulation() {
            None => self.inner.recv(),
            Some(_) => self.receive(None).map_err(|_| RecvError),
        }
    }

    pub fn recv_timeout(&self, duration: Duration) -> Result<T, RecvTimeoutError> {
        match simulation() {
            None => self.inner.recv_timeout(duration),
            Some(machine) => self.receive(Some(machine.now() + duration)),
        }
    }

    fn receive(&self, until: Option<Duration>) -> Result<T, RecvTimeoutError> {
        let machine = simulation().expect("only simulated threads call this");
        loop {
            match self.inner.try_recv() {
                Ok(value) => return Ok(value),
                Err(TryRecvError::Disconnected) => return Err(RecvTimeoutError::Disconnected),
                Err(TryRecvError::Empty) if until.is_some_and(|until| machine.now() >= until) => {
                    return Err(RecvTimeoutError::Timeout);
                }
                Err(TryRecvError::Empty) => {}
            }

            *self.waiting.lock().unwrap_or_else(PoisonError::into_inner) = Some(machine.current());
            machine.park(until);
        }
    }
}
