//! The interface that a simulator implements.

use std::io;
use std::net::{Shutdown, SocketAddr};
use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

/// A thread of a simulated machine.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ThreadId(pub u64);

/// A socket of a simulated machine.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SocketId(pub u64);

/// A poller of a simulated machine.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PollId(pub u64);

/// A readiness change of the socket that is registered with `token`. It is reported once, as by
/// edge-triggered epoll.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Event {
    pub token: usize,
    pub readable: bool,
    /// The peer closed its half, or the connection is broken. A read shows which.
    pub closed: bool,
}

/// The system calls of simulated machines. Each applies to the machine of the calling thread. Only
/// [`Simulation::park`] lets other threads run. Each machine has its own time origin.
pub trait Simulation: Sync {
    /// The monotonic clock.
    fn now(&self) -> Duration;

    /// The machine's wall clock, since the Unix epoch.
    fn wall(&self) -> Duration;
    fn random(&self) -> u64;

    /// The content of a file that another program maintains; see [`crate::file`].
    fn read_file(&self, _path: &Path) -> io::Result<Vec<u8>> {
        Err(io::ErrorKind::NotFound.into())
    }

    fn spawn(&self, name: String, work: Box<dyn FnOnce()>);
    fn current(&self) -> ThreadId;

    /// Returns when the thread is unparked or at `until`, and may return spuriously.
    fn park(&self, until: Option<Duration>);
    fn unpark(&self, thread: ThreadId);

    /// A preemption point.
    fn pass(&self);

    /// Ends the simulated process.
    fn exit(&self, code: i32) -> !;

    fn listen(&self, address: SocketAddr) -> io::Result<SocketId>;

    /// Fails with `WouldBlock` if no connection is pending.
    fn accept(&self, listener: SocketId) -> io::Result<(SocketId, SocketAddr)>;

    /// Starts a connection. [`Simulation::peer`] and [`Simulation::take_error`] report its
    /// progress.
    fn connect(&self, to: SocketAddr) -> io::Result<SocketId>;
    fn own(&self, socket: SocketId) -> io::Result<SocketAddr>;
    fn peer(&self, socket: SocketId) -> io::Result<SocketAddr>;
    fn take_error(&self, socket: SocketId) -> Option<io::Error>;

    /// Sends as much as fits, or fails with `WouldBlock`.
    fn send(&self, socket: SocketId, bytes: &[u8]) -> io::Result<usize>;

    /// Reads what has arrived, or fails with `WouldBlock`. With `keeps`, it only peeks.
    fn receive(&self, socket: SocketId, into: &mut [u8], keeps: bool) -> io::Result<usize>;

    /// The number of unread bytes.
    fn arrived(&self, socket: SocketId) -> usize;

    /// As [`Simulation::park`], until something happens to the socket.
    fn wait(&self, socket: SocketId, until: Option<Duration>);
    fn shut_down(&self, socket: SocketId, how: Shutdown);
    fn close(&self, socket: SocketId);

    fn open_poll(&self) -> PollId;
    fn watch(&self, socket: SocketId, poll: PollId, token: usize);
    fn unwatch(&self, socket: SocketId);

    /// An event without a socket.
    fn wake(&self, poll: PollId, token: usize);

    /// Takes the pending events, and parks if there are none.
    fn poll(&self, poll: PollId, until: Option<Duration>, events: &mut Vec<Event>);
}

static SIMULATION: OnceLock<&'static dyn Simulation> = OnceLock::new();

/// Makes every thread of this process a simulated one. It cannot be undone.
pub fn install(simulation: &'static dyn Simulation) {
    SIMULATION.get_or_init(|| simulation);
}

pub fn is_simulated() -> bool {
    simulation().is_some()
}

#[inline]
pub(crate) fn simulation() -> Option<&'static dyn Simulation> {
    SIMULATION.get().copied()
}
