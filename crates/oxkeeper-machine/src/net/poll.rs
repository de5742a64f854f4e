//! Edge-triggered polling: after a readable event, the caller must read until the socket would
//! block.

use super::{Event, Listener, Stream, TcpListener, TcpStream};
use crate::simulation::{PollId, SocketId, simulation};
use mio::unix::SourceFd;
use mio::{Interest, Token};
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug)]
pub struct Poll {
    /// The poller and its event buffer; `None` on a simulated machine.
    real: Option<(mio::Poll, mio::Events)>,
    registry: Registry,
}

/// Registers sockets with a [`Poll`].
#[derive(Debug)]
pub struct Registry(Kind);

#[derive(Debug)]
enum Kind {
    Real(mio::Registry),
    Simulated(PollId),
}

/// A socket that can be registered.
pub trait Source {
    #[doc(hidden)]
    fn place(&self) -> SocketHandle;
}

/// How a poller refers to a socket.
#[doc(hidden)]
pub enum SocketHandle {
    Real(RawFd, Interest),
    Simulated(SocketId),
}

impl Source for TcpStream {
    fn place(&self) -> SocketHandle {
        match &self.0 {
            Stream::Real(socket) => {
                SocketHandle::Real(socket.as_raw_fd(), Interest::READABLE | Interest::WRITABLE)
            }
            Stream::Simulated(socket) => SocketHandle::Simulated(socket.id),
            Stream::Secured(secured) => SocketHandle::Real(
                secured.socket().as_raw_fd(),
                Interest::READABLE | Interest::WRITABLE,
            ),
        }
    }
}

impl Source for TcpListener {
    fn place(&self) -> SocketHandle {
        match &self.0 {
            Listener::Real(listener) => {
                SocketHandle::Real(listener.as_raw_fd(), Interest::READABLE)
            }
            Listener::Simulated(id) => SocketHandle::Simulated(*id),
        }
    }
}

impl Poll {
    /// `events_max` limits the events of one poll.
    pub fn new(events_max: usize) -> io::Result<Poll> {
        if let Some(machine) = simulation() {
            return Ok(Poll {
                real: None,
                registry: Registry(Kind::Simulated(machine.open_poll())),
            });
        }

        let poll = mio::Poll::new()?;
        let registry = Registry(Kind::Real(poll.registry().try_clone()?));
        Ok(Poll {
            real: Some((poll, mio::Events::with_capacity(events_max))),
            registry,
        })
    }

    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Waits for at most `timeout`, and replaces the content of `events`.
    pub fn poll(&mut self, events: &mut Vec<Event>, timeout: Duration) -> io::Result<()> {
        events.clear();
        match (&mut self.real, &self.registry.0) {
            (Some((poll, ready)), _) => {
                poll.poll(ready, Some(timeout))?;
                events.extend(ready.iter().map(|event| Event {
                    token: event.token().0,
                    readable: event.is_readable(),
                    closed: event.is_read_closed() || event.is_error(),
                }));
            }
            (None, Kind::Simulated(poll)) => {
                let machine = simulation().expect("a simulated poll has a machine");
                machine.poll(*poll, Some(machine.now() + timeout), events);
            }
            (None, Kind::Real(_)) => unreachable!("a real registry has a real poll"),
        }
        Ok(())
    }
}

impl Registry {
    /// Raises an event whenever `poll` has a new one. A simulated machine does not support this.
    pub fn register_poll(&self, poll: &Poll, token: usize) -> io::Result<()> {
        let (Kind::Real(registry), Some((poll, _))) = (&self.0, &poll.real) else {
            return Err(io::ErrorKind::Unsupported.into());
        };
        registry.register(
            &mut SourceFd(&poll.as_raw_fd()),
            Token(token),
            Interest::READABLE,
        )
    }

    pub fn deregister_poll(&self, poll: &Poll) -> io::Result<()> {
        let (Kind::Real(registry), Some((poll, _))) = (&self.0, &poll.real) else {
            return Err(io::ErrorKind::Unsupported.into());
        };
        registry.deregister(&mut SourceFd(&poll.as_raw_fd()))
    }

    pub fn register(&self, source: &impl Source, token: usize) -> io::Result<()> {
        match (&self.0, source.place()) {
            (Kind::Real(registry), SocketHandle::Real(fd, interest)) => {
                registry.register(&mut SourceFd(&fd), Token(token), interest)
            }
            (Kind::Simulated(poll), SocketHandle::Simulated(socket)) => {
                simulation()
                    .expect("a simulated poll has a machine")
                    .watch(socket, *poll, token);
                Ok(())
            }
            _ => unreachable!("a machine is simulated or not"),
        }
    }

    pub fn deregister(&self, source: &impl Source) -> io::Result<()> {
        match (&self.0, source.place()) {
            (Kind::Real(registry), SocketHandle::Real(fd, _)) => {
                registry.deregister(&mut SourceFd(&fd))
            }
            (_, SocketHandle::Simulated(socket)) => {
                simulation()
                    .expect("a simulated poll has a machine")
                    .unwatch(socket);
                Ok(())
            }
            _ => unreachable!("a machine is simulated or not"),
        }
    }
}

/// Wakes the polling thread with an event that has no socket.
#[derive(Clone, Debug)]
pub struct Waker(Wake);

#[derive(Clone, Debug)]
enum Wake {
    Real(Arc<mio::Waker>),
    Simulated(PollId, usize),
}

impl Waker {
    pub fn new(registry: &Registry, token: usize) -> io::Result<Waker> {
        Ok(Waker(match &registry.0 {
            Kind::Real(registry) => Wake::Real(Arc::new(mio::Waker::new(registry, Token(token))?)),
            Kind::Simulated(poll) => Wake::Simulated(*poll, token),
        }))
    }

    pub fn wake(&self) -> io::Result<()> {
        match &self.0 {
            Wake::Real(waker) => waker.wake(),
            Wake::Simulated(poll, token) => {
                simulation()
                    .expect("a simulated poll has a machine")
                    .wake(*poll, *token);
                Ok(())
            }
        }
    }
}
