//! The scheduler for the threads of all machines. One thread runs at a time, until it parks; each
//! wake-up is an event in the world's queue.

use super::heap::{self, Heap};
use super::observation::Observation;
use super::sockets::Sockets;
use super::stack::ThreadStack;
use crate::check::LeaseObservation;
use crate::clock::Clock;
use crate::network::{ConnKey, Side};
use crate::swarm::RunOptions;
use corosensei::{Coroutine, CoroutineResult, Yielder};
use oxkeeper_types::internal::Rng;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The usual maximum wake-up latency.
const WAKE_US: u64 = 40;

/// The usual and the worst latency of link readers in runs with `late_readers`.
const LATE_US: u64 = 400;
const LATE_US_MAX: u64 = 20_000;

/// The longest preemption.
const PREEMPTED_US_MAX: u64 = 4_000;

type Thread = Coroutine<(), (), (), ThreadStack>;

/// A thread, as the scheduler sees it.
struct Task {
    machine: usize,
    name: String,
    /// It reads a quorum link.
    reads_link: bool,
    /// Taken out while it runs.
    thread: Option<Thread>,
    yielder: *const Yielder<(), ()>,
    /// Incremented at each park, to detect stale wake-ups.
    number: u64,
    parked: bool,
    /// A wake-up is scheduled.
    waking: bool,
    /// It was unparked while running, so the next park returns at once.
    token: bool,
    /// The timeout of the current park, and the earliest scheduled timer event. Few timeouts fire,
    /// so timer events are reused.
    deadline: u64,
    timer: u64,
}

/// The wake-up number of a timer event.
const TIMER: u64 = 0;

/// An effect that a machine requests from the world.
pub enum Order {
    /// `number` identifies the park that this ends.
    Wake {
        at: u64,
        thread: u64,
        number: u64,
    },
    Dial {
        machine: usize,
        socket: u64,
        to: SocketAddr,
    },
    Send {
        key: ConnKey,
        side: Side,
        bytes: Vec<u8>,
    },
    Close {
        key: ConnKey,
        side: Side,
    },
    /// The process exits.
    Exit {
        machine: usize,
        code: i32,
    },
    /// The process has reached its armed crash point.
    Fail {
        machine: usize,
        point: &'static str,
    },
}

/// One machine, as its threads see it.
#[derive(Default)]
struct Machine {
    /// Crash at the nth pass of this point; 0 once it is reached.
    armed: Option<(&'static str, u32)>,
    /// The number of sends and disk operations before the crash.
    crash_countdown: Option<u32>,
}

/// Pending orders for the world, and observations with their machine for the checkers.
type Left = (Vec<Order>, Vec<(usize, Observation)>);

#[derive(Default)]
pub struct Kernel {
    /// Simulated microseconds.
    pub now: u64,
    /// The clock of the running thread's machine.
    pub clock: Option<Clock>,
    pub(super) sockets: Sockets,
    pub orders: Vec<Order>,
    pub seen: Vec<(usize, Observation)>,
    /// The checkers take these as soon as the thread yields, before anything in `seen`.
    pub(crate) seen_leases: Vec<(usize, LeaseObservation)>,
    /// Reused buffers: a run passes millions of orders.
    pub spare: Left,
    /// How often each point was passed, by the address of its name, which is quick to compare.
    pub points: BTreeMap<usize, (&'static str, u64)>,
    /// The file at `oraclePath`, by machine.
    pub(crate) oracle_files: BTreeMap<usize, crate::oracle::OracleFile>,
    machines: Vec<Machine>,
    /// By machine: the rounds that its core has begun.
    pub(super) core_rounds: Vec<u64>,
    /// By machine: the heap of its process, if that is measured.
    heaps: Vec<Option<Heap>>,
    current: Option<u64>,
    tasks: BTreeMap<u64, Task>,
    names: u64,
    random: Option<Rng>,
    /// The probability of yielding at a lock or socket, in thousandths.
    passes: u64,
    /// Some yields last much longer, as on an overloaded machine.
    preempts: bool,
    late_readers: bool,
    /// Unused stacks, and the number allocated.
    stacks: Vec<ThreadStack>,
    stacks_made: usize,
}

thread_local! {
    static KERNEL: RefCell<Kernel> = RefCell::default();
}

/// `f` must not run a thread.
pub fn with<R>(f: impl FnOnce(&mut Kernel) -> R) -> R {
    heap::unmeasured(|| KERNEL.with_borrow_mut(f))
}

/// Resets the machines for another run.
pub fn reset(options: &RunOptions) {
    let random = &mut Rng::named(options.seed, "threads");
    let passes = *random.pick(&[0, 0, 5, 50]);
    with(|kernel| {
        *kernel = Kernel {
            machines: (0..options.machines())
                .map(|_| Machine::default())
                .collect(),
            core_rounds: vec![0; options.machines()],
            heaps: vec![None; options.machines()],
            random: Some(random.clone()),
            passes,
            preempts: options.wide,
            sockets: Sockets::with_windows(options.knobs.window_bytes),
            late_readers: options.late_readers,
            stacks: std::mem::take(&mut kernel.stacks),
            stacks_made: kernel.stacks_made,
            ..Kernel::default()
        };
    });
}

pub(crate) fn core_round(machine: usize) -> u64 {
    with(|kernel| kernel.core_rounds[machine])
}

/// Measures the heap of the process that the machine starts next.
pub(crate) fn measure_heap(machine: usize) {
    with(|kernel| kernel.heaps[machine] = Some(Heap::new()));
}

pub(crate) fn heap_bytes(machine: usize) -> Option<u64> {
    with(|kernel| kernel.heaps[machine]).map(Heap::bytes)
}

/// Raises the TCP window to at least this size.
pub fn widen_windows(window: usize) {
    with(|kernel| kernel.sockets.window = kernel.sockets.window.max(window));
}

/// Starts a process with its main thread.
pub fn boot(machine: usize, work: impl FnOnce() + 'static) {
    with(|kernel| {
        kernel.machines[machine] = Machine {
            armed: kernel.machines[machine].armed,
            crash_countdown: None,
        }
    });
    spawn(machine, "main".into(), Box::new(work));
}

pub fn spawn(machine: usize, name: String, work: Box<dyn FnOnce()>) {
    let (id, stack) = with(|kernel| {
        let stack = kernel.stacks.pop().unwrap_or_else(|| {
            kernel.stacks_made += 1;
            ThreadStack::new(kernel.stacks_made)
        });
        (kernel.name(), stack)
    });

    let thread = Coroutine::with_stack(stack, move |yielder: &Yielder<(), ()>, ()| {
        with(|kernel| kernel.tasks.get_mut(&id).expect("it runs").yielder = yielder);
        work();
    });

    with(|kernel| {
        let reads_link = name.starts_with("link-") && name.ends_with("-in");
        let task = Task {
            machine,
            name,
            reads_link,
            thread: Some(thread),
            yielder: std::ptr::null(),
            number: 1,
            parked: true,
            waking: false,
            token: false,
            deadline: u64::MAX,
            timer: u64::MAX,
        };

        kernel.tasks.insert(id, task);
        kernel.unpark(id);
    });
}

/// Runs a thread until it parks or ends. Its panics propagate to the caller.
pub fn resume(thread: u64) {
    let Some(mut running) = with(|kernel| kernel.begin(thread)) else {
        return;
    };

    let heap = with(|kernel| kernel.heaps[kernel.tasks[&thread].machine]);
    let result = heap::within(heap, || running.resume(()));
    let is_over = matches!(result, CoroutineResult::Return(()));
    with(|kernel| {
        kernel.current = None;
        if is_over {
            kernel.tasks.remove(&thread);
            kernel.stacks.push(running.into_stack());
        } else {
            kernel
                .tasks
                .get_mut(&thread)
                .expect("it is there until it ends")
                .thread = Some(running);
        }
    });
}

/// Unwinds a process's threads and discards the effects of their destructors. Returns its
/// connections.
pub fn kill(machine: usize) -> Vec<(ConnKey, Side)> {
    let (conns, orders, seen) = with(|kernel| {
        let conns = kernel.sockets.forget(machine);
        (
            conns,
            std::mem::take(&mut kernel.orders),
            std::mem::take(&mut kernel.seen),
        )
    });

    let threads: Vec<u64> = with(|kernel| {
        kernel
            .tasks
            .iter()
            .filter(|(_, task)| task.machine == machine)
            .map(|(id, _)| *id)
            .collect()
    });
    for id in threads {
        if let Some(mut thread) = with(|kernel| kernel.begin(id)) {
            thread.force_unwind();
            with(|kernel| kernel.stacks.push(thread.into_stack()));
        }
        with(|kernel| {
            kernel.current = None;
            kernel.tasks.remove(&id);
        });
    }

    with(|kernel| {
        kernel.sockets.forget(machine);
        kernel.orders = orders;
        kernel.seen = seen;
    });
    conns
}

/// Parks the running thread until it is unparked or its machine's clock reaches `until`
/// microseconds.
pub(super) fn park(until: Option<u64>) {
    // Destructors must not block while a process is unwound.
    if std::thread::panicking() {
        return;
    }

    let yielder = with(|kernel| {
        let current = kernel.current.expect("only threads of a machine wait");
        let at = until.map(|until| kernel.clock().when_us(until).max(kernel.now + 1));
        let task = kernel.tasks.get_mut(&current).expect("it runs");
        task.number += 1;
        task.parked = true;
        let number = task.number;

        if std::mem::take(&mut task.token) {
            task.waking = true;
            kernel.orders.push(Order::Wake {
                at: kernel.now + 1,
                thread: current,
                number,
            });
        }

        task.deadline = at.unwrap_or(u64::MAX);
        if !task.waking && task.deadline < task.timer {
            task.timer = task.deadline;
            kernel.orders.push(Order::Wake {
                at: task.deadline,
                thread: current,
                number: TIMER,
            });
        }
        task.yielder
    });

    // SAFETY: the yielder belongs to the coroutine that runs this very code, and lives as long as
    // it.
    unsafe { (*yielder).suspend(()) }
}

impl Kernel {
    pub fn name(&mut self) -> u64 {
        self.names += 1;
        self.names
    }

    /// Takes the pending orders and observations, if any.
    pub fn take_left(&mut self) -> Option<Left> {
        if self.orders.is_empty() && self.seen.is_empty() {
            return None;
        }

        let (orders, seen) = std::mem::take(&mut self.spare);
        Some((
            std::mem::replace(&mut self.orders, orders),
            std::mem::replace(&mut self.seen, seen),
        ))
    }

    pub fn clock(&self) -> &Clock {
        self.clock.as_ref().expect("set before a thread runs")
    }

    pub(super) fn random(&mut self) -> &mut Rng {
        self.random.as_mut().expect("set at the start of a run")
    }

    /// The running thread's machine; `None` if the world is the caller.
    pub(super) fn machine(&self) -> Option<usize> {
        Some(self.tasks[&self.current?].machine)
    }

    pub(super) fn current(&self) -> Option<u64> {
        self.current
    }

    pub(super) fn thread_name(&self) -> &str {
        self.current
            .map_or("", |current| &self.tasks[&current].name)
    }

    /// If the running thread is to yield now, returns until when, by its machine's clock.
    pub(super) fn gives_way(&mut self) -> Option<u64> {
        let passes = self.passes;
        if passes == 0 || self.current.is_none() || self.random().below(1000) >= passes {
            return None;
        }

        let us = if self.preempts && self.random().chance(20) {
            self.random().below(PREEMPTED_US_MAX)
        } else {
            0
        };
        Some(self.clock().monotonic_us(self.now + us))
    }

    fn begin(&mut self, thread: u64) -> Option<Thread> {
        let task = self.tasks.get_mut(&thread)?;
        task.parked = false;
        task.waking = false;
        self.current = Some(thread);
        task.thread.take()
    }

    /// Resolves a wake-up to its machine and park number; `None` if it is stale.
    pub fn woken(&mut self, thread: u64, number: u64) -> Option<(usize, u64)> {
        let task = self.tasks.get_mut(&thread)?;
        if number != TIMER {
            return (task.parked && task.number == number).then_some((task.machine, number));
        }

        if task.timer != self.now {
            return None;
        }
        task.timer = u64::MAX;
        if !task.parked || task.waking || task.deadline == u64::MAX {
            return None;
        }

        if task.deadline <= self.now {
            return Some((task.machine, task.number));
        }

        task.timer = task.deadline;
        self.orders.push(Order::Wake {
            at: task.deadline,
            thread,
            number,
        });
        None
    }

    /// Wakes a machine's threads spuriously.
    pub(crate) fn unpark_all(&mut self, machine: usize) {
        let threads = self
            .tasks
            .iter()
            .filter(|(_, task)| task.machine == machine)
            .map(|(id, _)| *id);
        Vec::from_iter(threads)
            .into_iter()
            .for_each(|thread| self.unpark(thread));
    }

    pub fn unpark(&mut self, thread: u64) {
        let Some(task) = self.tasks.get_mut(&thread) else {
            return;
        };
        if !task.parked {
            task.token = true;
            return;
        }
        if std::mem::replace(&mut task.waking, true) {
            return;
        }

        let number = task.number;
        let is_late = self.late_readers && task.reads_link;
        let random = self.random();
        let us = match is_late {
            true if random.chance(5) => LATE_US_MAX,
            true => LATE_US,
            false => WAKE_US,
        };
        let at = 1 + random.below(us);

        self.orders.push(Order::Wake {
            at: self.now + at,
            thread,
            number,
        });
    }

    // ---- crash points

    pub fn arm(&mut self, machine: usize, point: Option<(&'static str, u32)>) {
        self.machines[machine] = Machine {
            armed: point,
            crash_countdown: None,
        };
    }

    /// The running thread passes a crash point. Returns whether it fires.
    pub(super) fn point(&mut self, name: &'static str) -> bool {
        self.points
            .entry(name.as_ptr() as usize)
            .or_insert((name, 0))
            .1 += 1;

        let Some(machine) = self.machine() else {
            return false;
        };
        let Some((armed, left)) = &mut self.machines[machine].armed else {
            return false;
        };
        if *armed != name || *left == 0 {
            return false;
        }

        *left -= 1;
        *left == 0
    }

    /// The process crashes after `length` more sends or disk operations.
    pub(super) fn crash_after(&mut self, length: u32) {
        if let Some(machine) = self.machine() {
            self.machines[machine].crash_countdown = Some(length);
        }
    }

    /// Counts a send or a disk operation. Returns whether the process crashes before it.
    pub(super) fn is_crash_due(&mut self) -> bool {
        let Some(machine) = self.machine() else {
            return false;
        };
        match &mut self.machines[machine].crash_countdown {
            None => false,
            Some(0) => true,
            Some(left) => {
                *left -= 1;
                false
            }
        }
    }
}

/// Crashes the running thread's process. The thread is never resumed.
pub(super) fn fail() {
    let Some(machine) = with(|kernel| kernel.machine()).filter(|_| !std::thread::panicking())
    else {
        return;
    };

    with(|kernel| {
        let point = kernel.machines[machine]
            .armed
            .map_or("", |(point, _)| point);
        kernel.orders.push(Order::Fail { machine, point });
    });

    loop {
        park(None);
    }
}
