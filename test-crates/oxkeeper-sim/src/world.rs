//! The world: servers, clients, the network, the checkers and one event queue ordered by (time,
//! number). Nothing depends on hash order, real time or real threads, so a seed determines the run.

mod setup;

use crate::check::Checks;
use crate::fault::kinds::{Fault, Step, Undo};
use crate::foreign::port::state::{ForeignPeers, PortEvent};
use crate::host::Host;
use crate::machine;
use crate::members::changes::Changes;
use crate::network::{ConnKey, Kind, Message, Network, Node, Side};
use crate::operator::state::Operator;
use crate::oracle::Detector;
use crate::swarm::RunOptions;
use crate::trace::Trace;
use crate::wires::wire::Wires;
use crate::workload::{Burst, Client};
use oxkeeper_storage::fault_disk::Loss;
use oxkeeper_types::internal::Rng;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// More events than this at one instant indicate a livelock.
const STEPS_AT_ONCE_MAX: u64 = 100_000;

pub enum Event {
    /// The head of a pipe is due.
    Arrive(ConnKey, Side),
    /// A thread of a server wakes, if it still waits for this.
    Thread(u64, u64),
    /// A server's connection attempt completes.
    Dialled {
        machine: usize,
        socket: u64,
        target: usize,
        port: u16,
        /// The number of SYNs that were lost.
        lost: u32,
    },
    Start(usize),
    Resume(usize),
    Client(usize, u64, ClientEvent),
    Fault(usize),
    Undo(Undo),
    Burst(Burst),
    Failover(Step),
    /// An event of a simulated peer, with its process's incarnation.
    Foreign(usize, u64, PortEvent),
    /// Starts the next membership change once the previous one is in force.
    NextList {
        pause_us: u64,
        seed: u64,
    },
    /// The next server gets the new membership.
    GiveList,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientEvent {
    /// Drives pings, timeouts and the next request.
    Tick,
    /// A client that blocks while sending looks for room.
    Writable,
    /// Try to connect to the next server.
    Connect,
    /// The connection attempt completes.
    Dialled { server: usize },
}

/// How a process ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Crash {
    /// The machine survives: the page cache is kept, and peers see the connections close.
    Killed,
    /// Unsynced data may be lost, and peers are not notified.
    Power(Loss),
}

struct Entry {
    at: u64,
    number: u64,
    event: Event,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Entry) -> bool {
        self.number == other.number
    }
}

impl Eq for Entry {}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Entry) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Entry {
    fn cmp(&self, other: &Entry) -> std::cmp::Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

pub struct World {
    pub now: u64,
    pub options: RunOptions,
    pub hosts: Vec<Host>,
    pub clients: Vec<Client>,
    pub net: Network,
    pub check: Checks,
    pub trace: Trace,
    pub faults: Vec<(u64, Fault)>,
    pub(crate) random: Rng,
    pub(crate) disk_random: Rng,
    queue: BinaryHeap<Reverse<Entry>>,
    numbers: u64,
    /// Events at the current instant.
    steps_here: u64,
    /// Faults are over: nothing may fail from here on.
    pub faults_ended: bool,
    /// Quorum links whose learner takes its leader for release 0.1.0, which accepts no lease
    /// connections.
    pub(crate) links_without_status: Vec<ConnKey>,
    /// The learner and the leader of [`Fault::LeaderLeavesHalf`]. The leader dies when the learner
    /// installs a snapshot.
    pub(crate) snapshot_abort: Option<(usize, usize)>,
    /// The third voter, which is partitioned until then.
    pub(crate) alone: Option<usize>,
    /// That leader has died.
    pub(crate) died: bool,
    pub(crate) changes: Changes,
    pub(crate) foreign_peers: ForeignPeers,
    pub(crate) wires: Wires,
    /// Set in the last phase of some runs.
    pub(crate) operator: Option<Operator>,
    /// Set in runs with `oraclePath`.
    pub(crate) detector: Option<Detector>,
}

/// No server outlives its world.
impl Drop for World {
    fn drop(&mut self) {
        for h in 0..self.hosts.len() {
            self.end_process(h);
        }
    }
}

impl World {
    pub fn at(&mut self, at: u64, event: Event) {
        self.numbers += 1;
        self.queue.push(Reverse(Entry {
            at: at.max(self.now),
            number: self.numbers,
            event,
        }));
    }

    pub fn after(&mut self, us: u64, event: Event) {
        self.at(self.now + us, event);
    }

    pub fn client_node(&self, client: usize) -> Node {
        self.hosts.len() + client
    }

    /// Processes the events up to `until`. Stops and returns false on a violation.
    pub fn run_until(&mut self, until: u64) -> bool {
        while self.check.violation.is_none() {
            match self.queue.peek() {
                Some(Reverse(entry)) if entry.at <= until => {}
                _ => break,
            }

            let Reverse(Entry { at, event, .. }) = self.queue.pop().expect("checked above");
            self.steps_here = if at == self.now {
                self.steps_here + 1
            } else {
                0
            };
            if self.steps_here > STEPS_AT_ONCE_MAX {
                self.check.fail(
                    "Standstill",
                    format!("{STEPS_AT_ONCE_MAX} events without time passing"),
                );
            }

            self.now = at;
            self.check.now = at;
            machine::with(|kernel| kernel.now = at);

            self.handle(event);
            self.process_orders();
            self.check_expiries();
            self.run_detector();
            self.schedule_pipes();
        }

        self.now = self.now.max(until);
        self.check.now = self.now;
        self.check.violation.is_none()
    }

    pub(crate) fn schedule_pipes(&mut self) {
        let mut due = std::mem::take(&mut self.net.due);
        for (at, key, side) in due.drain(..) {
            self.at(at, Event::Arrive(key, side));
        }
        self.net.due = due;
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Arrive(key, side) => {
                let other = self.net.conn(key).map(|conn| conn.names[side]);
                let Some((node, kind, name, message)) = self.net.arrive(self.now, key, side) else {
                    return;
                };

                // Clients name their ends themselves.
                let taken = if kind == Kind::Client {
                    Some(message)
                } else {
                    self.take_foreign(other, name, message)
                };
                let Some(message) = taken else { return };

                if node < self.hosts.len() {
                    return self.deliver(node, kind, name, message);
                }

                let c = node - self.hosts.len();
                let offered = match message {
                    Message::Bytes(bytes) => self.offer_to_client(c, name, key, bytes),
                    Message::Closed => Some(message),
                };
                let Some(message) = offered else { return };

                match &mut self.operator {
                    Some(operator) => operator.inbox.push((name, message)),
                    None => self.on_client_message(c, name, message),
                }
            }
            Event::Thread(thread, number) => self.on_thread(thread, number),
            Event::Dialled {
                machine,
                socket,
                target,
                port,
                lost,
            } => self.on_dialled(machine, socket, target, port, lost),
            Event::Start(h) => self.start(h),
            Event::Resume(h) => self.resume(h),
            Event::Client(c, generation, event) => {
                if self.clients[c].generation == generation {
                    self.on_client_event(c, event);
                }
            }
            Event::Fault(n) => self.inject(n),
            Event::Undo(undo) => self.undo(undo),
            Event::Failover(step) => self.take_failover_step(step),
            Event::Burst(burst) => self.burst(burst),
            Event::Foreign(h, life, event) => self.on_foreign_event(h, life, event),
            Event::NextList { pause_us, seed } => self.next_list(pause_us, seed),
            Event::GiveList => self.give_list(),
        }
    }
}
