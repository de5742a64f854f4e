//! A simulated connection. Blocking calls are built from the simulation's non-blocking ones.

use super::would_block;
use crate::simulation::{Simulation, SocketId, simulation};
use std::io::{self, ErrorKind};
use std::net::{Shutdown, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct Simulated {
    pub id: SocketId,
    nonblocking: AtomicBool,
    /// In microseconds; 0 means no timeout.
    read_timeout: AtomicU64,
    write_timeout: AtomicU64,
}

fn machine() -> &'static dyn Simulation {
    simulation().expect("simulated sockets have a machine")
}

impl Simulated {
    pub(crate) fn new(id: SocketId, nonblocking: bool) -> Simulated {
        Simulated {
            id,
            nonblocking: AtomicBool::new(nonblocking),
            read_timeout: AtomicU64::new(0),
            write_timeout: AtomicU64::new(0),
        }
    }

    /// Waits until it is connected.
    pub(crate) fn connect(id: SocketId, duration: Duration) -> io::Result<Simulated> {
        let socket = Simulated::new(id, false);
        let until = machine().now() + duration;

        loop {
            if let Some(error) = machine().take_error(id) {
                return Err(error);
            }
            if machine().peer(id).is_ok() {
                return Ok(socket);
            }
            if machine().now() >= until {
                return Err(ErrorKind::TimedOut.into());
            }

            machine().wait(id, Some(until));
        }
    }

    pub(crate) fn waits(&self) -> bool {
        !self.nonblocking.load(Relaxed)
    }

    pub(crate) fn receive(&self, into: &mut [u8], keeps: bool, waits: bool) -> io::Result<usize> {
        self.retry(waits, &self.read_timeout, || {
            machine().receive(self.id, into, keeps)
        })
    }

    pub(crate) fn send(&self, bytes: &[u8], waits: bool) -> io::Result<usize> {
        self.retry(waits, &self.write_timeout, || {
            machine().send(self.id, bytes)
        })
    }

    fn retry(
        &self,
        waits: bool,
        timeout: &AtomicU64,
        mut call: impl FnMut() -> io::Result<usize>,
    ) -> io::Result<usize> {
        machine().pass();
        let timeout =
            Some(Duration::from_micros(timeout.load(Relaxed))).filter(|timeout| !timeout.is_zero());
        let until = timeout.map(|timeout| machine().now() + timeout);

        loop {
            match call() {
                Err(error) if error.kind() == ErrorKind::WouldBlock && waits => {}
                done => return done,
            }

            if until.is_some_and(|until| machine().now() >= until) {
                return Err(would_block());
            }
            machine().wait(self.id, until);
        }
    }

    pub(crate) fn arrived(&self) -> usize {
        machine().arrived(self.id)
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        machine().own(self.id)
    }

    pub(crate) fn peer_addr(&self) -> io::Result<SocketAddr> {
        machine().peer(self.id)
    }

    pub(crate) fn take_error(&self) -> io::Result<Option<io::Error>> {
        Ok(machine().take_error(self.id))
    }

    pub(crate) fn shutdown(&self, how: Shutdown) -> io::Result<()> {
        machine().shut_down(self.id, how);
        Ok(())
    }

    pub(crate) fn set_nonblocking(&self, nonblocking: bool) -> io::Result<()> {
        self.nonblocking.store(nonblocking, Relaxed);
        Ok(())
    }

    pub(crate) fn set_read_timeout(&self, duration: Option<Duration>) -> io::Result<()> {
        self.read_timeout.store(
            duration.map_or(0, |duration| duration.as_micros() as u64),
            Relaxed,
        );
        Ok(())
    }

    pub(crate) fn set_write_timeout(&self, duration: Option<Duration>) -> io::Result<()> {
        self.write_timeout.store(
            duration.map_or(0, |duration| duration.as_micros() as u64),
            Relaxed,
        );
        Ok(())
    }
}

impl Drop for Simulated {
    fn drop(&mut self) {
        machine().close(self.id);
    }
}
