//! The core's input queue, and the loop that drains it on the thread that holds the combiner role.

use crate::shared::combiner::{Combiner, Who};
use crate::shared::core_message::{CoreMessage, RoundHandler};
use crate::shared::hosting::Hosting;
use crate::shared::incidents::Incidents;
use crate::shared::memory::MemoryState;
use crate::shared::read_barrier::ReadBarrier;
use crate::shared::space::SpaceState;
use crate::shared::transfer::TransferMailbox;
use crate::shared::write_pause::SharedPause;
use crate::shared::write_queue::WriteQueue;
use crate::util::clock::Clock;
use crate::util::lock::lock;
use crate::util::supervisor::Supervisor;
use oxkeeper_machine::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use oxkeeper_machine::sync::mpsc::channel;
use oxkeeper_machine::sync::{Arc, Mutex, PoisonError, RwLock};
use oxkeeper_machine::time::Duration;
use oxkeeper_replica::Event;
use oxkeeper_types::ConnId;
use oxkeeper_types::limits::CORE_EVENTS_MAX;
use oxkeeper_zab::LinkId;

#[allow(deprecated)]
pub use crate::legacy::core_events::{Core, CoreEvent, QueuedEvent};

/// The leader's connection, which a read can drain without waiting for the link's reader thread.
pub trait Inlet: Send + Sync {
    /// Queues the packets that have arrived. Returns true if the caller must then call
    /// [`CoreQueue::help`].
    fn take_arrived(&self) -> bool;
}

/// The longest that the core thread sleeps.
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// Events submitted together are processed in the same round.
#[derive(Default)]
pub struct CoreQueue {
    /// Readers are identified by I/O thread and connection.
    pub rounds: ReadBarrier<(usize, ConnId)>,
    /// The connection to the leader, if there is one.
    inlet: RwLock<Option<(LinkId, Arc<dyn Inlet>)>>,
    combiner: Combiner<CoreMessage>,
    pub(crate) transfer: TransferMailbox,
    pub(crate) supervisor: Supervisor,
    pub(crate) hosting: Hosting,
    pub(crate) incidents: Incidents,
    /// The budget that the core reads before each round.
    pub(crate) space: Arc<SpaceState>,
    pub(crate) memory: MemoryState,
    pub(crate) writes: Arc<WriteQueue>,
    pub(crate) write_pause: SharedPause,
    /// This server is a learner and the disks are full. Every write that follows a denied one would
    /// take space in the leader's log, so connections do not pipeline.
    pub(crate) logs_failures_on_full_disk: AtomicBool,
    /// Grows under the queue's lock, and shrinks after each round.
    peer_bytes: AtomicUsize,
    /// Locked by the combiner. Present while the core thread runs.
    worker: Mutex<Option<Worker>>,
}

struct Worker {
    core: Box<dyn RoundHandler>,
    /// A buffer reused by each round.
    events: Vec<CoreMessage>,
}

impl CoreQueue {
    /// A queue that closes when the server halts.
    pub(crate) fn supervised(supervisor: &Supervisor) -> Arc<CoreQueue> {
        let queue = Arc::new(CoreQueue {
            supervisor: supervisor.clone(),
            ..CoreQueue::default()
        });
        supervisor.on_halt(&queue, |queue| queue.combiner.close());
        queue
    }

    /// Queues `event` for the core thread or the current combiner. Not API.
    #[doc(hidden)]
    pub fn enqueue(&self, event: impl Into<CoreMessage>) {
        self.enqueue_all([event]);
    }

    /// Queues `events` for the same round.
    pub(crate) fn enqueue_all(&self, events: impl IntoIterator<Item: Into<CoreMessage>>) {
        let has_role = self
            .combiner
            .put_all(events.into_iter().map(Into::into), Who::CoreThread);
        assert!(!has_role, "the role must go to the core thread");
    }

    /// Queues `event`, and waits briefly until its packets have been sent.
    pub(crate) fn run_to_completion(&self, event: Event) {
        self.enqueue(event);

        // The first report may come from the event's own round, which sends its packets last.
        for _ in 0..2 {
            let (sender, report) = channel();
            self.enqueue(CoreMessage::Report(sender));
            drop(report.recv_timeout(SLEEP_MAX));
        }
    }

    /// Like [`CoreQueue::enqueue_all`], but runs one round itself if the core is idle. The caller
    /// must hold no lock.
    pub(crate) fn enqueue_and_work(&self, events: &mut Vec<CoreMessage>) {
        if !events.is_empty() && self.combiner.put_all(events.drain(..), Who::Bringer) {
            self.work(1);
        }
    }

    /// Runs one round if events are pending and the core is idle. The caller must hold no lock.
    pub fn help(&self) {
        if self.combiner.offer() {
            self.work(1);
        }
    }

    /// Queues events from a peer, blocking while [`CORE_EVENTS_MAX`] are pending so that TCP
    /// applies back-pressure. The caller must call [`CoreQueue::help`] once it has released its
    /// locks.
    pub(crate) fn enqueue_when_room(&self, events: &mut Vec<CoreMessage>) {
        self.enqueue_with_bytes(events, 0, usize::MAX);
    }

    /// The same for events whose transactions or forwarded requests take `bytes`. It also blocks while
    /// the earlier ones take more than `bytes_max`.
    #[inline]
    pub(crate) fn enqueue_with_bytes(
        &self,
        events: &mut Vec<CoreMessage>,
        bytes: usize,
        bytes_max: usize,
    ) {
        if events.is_empty() {
            return;
        }

        let commits = events.iter().any(CoreMessage::commits);
        let is_full = |pending| {
            pending >= CORE_EVENTS_MAX || bytes > 0 && self.queued_peer_bytes() > bytes_max
        };
        self.combiner.leave_unless_full(events, is_full, || {
            if bytes > 0 {
                self.peer_bytes.fetch_add(bytes, Relaxed);
            }
            if commits {
                self.rounds.commit_arrived();
            }
        });
    }

    /// The memory that the queued transactions and forwarded requests take.
    #[inline]
    pub(crate) fn queued_peer_bytes(&self) -> usize {
        self.peer_bytes.load(Relaxed)
    }

    /// Registers the connection to the leader.
    pub fn open_inlet(&self, link: LinkId, inlet: Arc<dyn Inlet>) {
        *self.inlet.write().unwrap_or_else(PoisonError::into_inner) = Some((link, inlet));
    }

    /// Unregisters the connection to the leader, if it is `link`.
    pub fn close_inlet(&self, link: LinkId) {
        self.inlet
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .take_if(|(open, _)| *open == link);
    }

    /// Breaks the reference cycle between the inlet, the core and the queue. Call it after all
    /// threads have ended.
    pub fn abandon(&self) {
        *self.inlet.write().unwrap_or_else(PoisonError::into_inner) = None;
        *lock(&self.worker) = None;
        self.combiner.clear();
    }

    /// On return, every packet that had arrived from the leader is queued or processed, unless
    /// the disk's backlog leaves no memory for it. The caller must hold no lock.
    pub fn take_arrived(&self) {
        // Without the lock: the inlet may wait for the core, and the core for a dial that opens
        // the next inlet.
        let inlet = self
            .inlet
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        if inlet.is_some_and(|(_, inlet)| inlet.take_arrived()) {
            self.help();
        }
    }

    /// Runs the core thread until the core stops. Not API.
    #[doc(hidden)]
    pub fn run_rounds(&self, core: Box<dyn RoundHandler>, clock: Clock) {
        *lock(&self.worker) = Some(Worker {
            core,
            events: Vec::new(),
        });
        self.combiner.share();

        while self
            .combiner
            .wait(|deadline| clock.until(deadline).min(SLEEP_MAX))
        {
            self.work(usize::MAX);
        }

        *lock(&self.worker) = None;
    }

    /// Runs up to `rounds_max` rounds. The caller holds the combiner role.
    fn work(&self, rounds_max: usize) {
        let mut worker = lock(&self.worker);
        // A halt may have removed the core since the caller took the role.
        let Some(Worker { core, events }) = worker.as_mut() else {
            return;
        };

        for round in 1.. {
            self.combiner.take(events, || self.rounds.begin());
            // Read after the take, so that nothing stays counted once its round is over.
            let peer_bytes = self.queued_peer_bytes();
            if core.round(events) {
                return self.combiner.end();
            }

            if peer_bytes > 0 {
                self.peer_bytes.fetch_sub(peer_bytes, Relaxed);
            }
            if !self
                .combiner
                .goes_on(core.next_deadline(), round < rounds_max)
            {
                return;
            }
        }
    }
}

/// Wraps an event for Zab.
pub(crate) fn to_core(event: oxkeeper_zab::Event) -> CoreMessage {
    Event::Peer(event).into()
}
