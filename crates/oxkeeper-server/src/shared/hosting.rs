//! Lets a thread hand its work to the first I/O thread for as long as that thread has CPU to spare.
//!
//! Waking a thread costs more than most requests, and threads that are only partly busy compete for
//! the same cores. So one event loop, the *host*, also runs the other I/O threads' loops and reads
//! the quorum connections. These *guests* return to their own threads when the host saturates its
//! core.

use crate::shared::core_message::CoreMessage;
use crate::util::lock::lock;
use oxkeeper_machine::net::{Registry, Waker};
use oxkeeper_machine::sync::atomic::{AtomicU32, Ordering::Relaxed};
use oxkeeper_machine::sync::mpsc::{Sender, channel};
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_machine::time::{Duration, Instant, thread_cpu_time};
use std::io;

/// The period over which load is measured.
const LOAD_INTERVAL: Duration = Duration::from_millis(100);

/// Work that never blocks on a socket or the disk.
pub(crate) trait Guest: Send + Sync {
    /// Asks for an event whenever there may be input.
    fn register(&self, registry: &Registry, token: usize) -> io::Result<()>;
    fn deregister(&self, registry: &Registry) -> io::Result<()>;

    /// Does a bounded amount of work. The host submits `events`, and then helps the core. Returns
    /// the time after which to run again without an event, or `None` if the guest needs its own
    /// thread.
    fn run(&self, is_closed: bool, events: &mut Vec<CoreMessage>) -> Option<Duration>;
}

/// Dropping it returns the guest to its thread.
pub(crate) struct Visit {
    pub guest: Arc<dyn Guest>,
    _blocks_owner: Sender<()>,
}

/// Where guests reach the host.
#[derive(Default)]
pub(crate) struct Hosting {
    /// `None` unless the host is running.
    arrivals: Mutex<Option<(Waker, Vec<Visit>)>>,
    /// A guest's load must be below this. It is the host's last measured room, less the guests
    /// admitted since.
    room_percent: AtomicU32,
}

impl Hosting {
    /// Blocks while the host runs `guest`. Returns at once if it has no room for that much load.
    pub(crate) fn visit(&self, guest: Arc<dyn Guest>, load_percent: u32) {
        let admit = |room: u32| room.checked_sub(load_percent).filter(|left| *left > 0);
        if self
            .room_percent
            .try_update(Relaxed, Relaxed, admit)
            .is_err()
        {
            return;
        }

        let (sender, ended) = channel();
        match &mut *lock(&self.arrivals) {
            None => return,
            Some((waker, arrivals)) => {
                arrivals.push(Visit {
                    guest,
                    _blocks_owner: sender,
                });
                if let Err(error) = waker.wake() {
                    tracing::warn!("cannot wake an I/O thread: {error}");
                }
            }
        }

        // Returns when the host drops the `Visit`, and with it the sender.
        ended.recv().expect_err("nothing is ever sent");
    }

    pub(crate) fn open(&self, waker: Waker) {
        *lock(&self.arrivals) = Some((waker, Vec::new()));
    }

    pub(crate) fn close(&self) {
        let arrivals = lock(&self.arrivals).take();
        drop(arrivals);
    }

    pub(crate) fn take_arrivals(&self) -> Vec<Visit> {
        lock(&self.arrivals)
            .as_mut()
            .map(|(_, arrivals)| std::mem::take(arrivals))
            .unwrap_or_default()
    }

    pub(crate) fn set_room(&self, percent: u32) {
        self.room_percent.store(percent, Relaxed);
    }
}

/// Measures the CPU use of the thread that owns it.
pub(crate) struct LoadMeter {
    since: Instant,
    cpu_time: Duration,
}

impl LoadMeter {
    pub(crate) fn new() -> LoadMeter {
        LoadMeter {
            since: Instant::now(),
            cpu_time: thread_cpu_time(),
        }
    }

    /// The load in percent of a core, once per interval.
    pub(crate) fn sample(&mut self) -> Option<u32> {
        let elapsed = Some(self.since.elapsed()).filter(|elapsed| *elapsed >= LOAD_INTERVAL)?;
        let before = std::mem::replace(self, LoadMeter::new());
        Some(
            (100 * self.cpu_time.saturating_sub(before.cpu_time).as_micros() / elapsed.as_micros())
                as u32,
        )
    }
}
