//! `std::sync`, real or simulated. Types that never block are the standard library's.
//!
//! A simulated thread yields whenever it would block, and sometimes in [`Mutex::lock`].

pub mod mpsc;

use crate::simulation::{Simulation, ThreadId, simulation};
use std::ops::{Deref, DerefMut};
pub use std::sync::{
    Arc, LockResult, PoisonError, RwLockReadGuard, RwLockWriteGuard, Weak, atomic,
};
use std::sync::{TryLockError, TryLockResult};
use std::time::{Duration, Instant};

/// The first pause of a simulated thread that polls a contended lock.
const RETRY_PAUSE: Duration = Duration::from_micros(20);

/// Waits for a lock on a simulated machine.
fn wait_for<G>(machine: &dyn Simulation, try_lock: impl Fn() -> TryLockResult<G>) -> G {
    machine.pass();
    let mut pause = RETRY_PAUSE;
    loop {
        match try_lock() {
            Ok(guard) => return guard,
            Err(TryLockError::Poisoned(poisoned)) => return poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => machine.park(Some(machine.now() + pause)),
        }
        pause = (pause * 2).min(50 * RETRY_PAUSE);
    }
}

/// Counts the threads that are blocked on a lock.
///
/// The standard locks are unfair: a thread that unlocks and locks again in a loop wins every time,
/// because a blocked thread takes far longer to wake up. Such loops call `yield_to_waiters` in
/// between.
#[derive(Debug, Default)]
struct Waiters(atomic::AtomicU32);

impl Waiters {
    /// Bounds a yield, since new waiters may keep arriving.
    const YIELD_MAX: Duration = Duration::from_millis(1);

    #[inline]
    fn acquire<G>(
        &self,
        try_lock: impl Fn() -> TryLockResult<G>,
        lock: impl FnOnce() -> LockResult<G>,
    ) -> LockResult<G> {
        if let Some(machine) = simulation() {
            return Ok(wait_for(machine, try_lock));
        }
        if let Ok(guard) = try_lock() {
            return Ok(guard);
        }

        self.0.fetch_add(1, atomic::Ordering::Relaxed);
        let guard = lock();
        self.0.fetch_sub(1, atomic::Ordering::Relaxed);
        guard
    }

    fn let_in(&self) {
        let mut start = None;
        while self.0.load(atomic::Ordering::Relaxed) > 0
            && start.get_or_insert_with(Instant::now).elapsed() < Self::YIELD_MAX
        {
            std::thread::yield_now();
        }
    }
}

#[derive(Debug, Default)]
pub struct Mutex<T>(std::sync::Mutex<T>, Waiters);

/// Refers to its mutex, which a simulated [`Condvar`] must lock again.
#[derive(Debug)]
pub struct MutexGuard<'a, T> {
    guard: std::sync::MutexGuard<'a, T>,
    mutex: &'a Mutex<T>,
}

impl<T> Mutex<T> {
    pub const fn new(value: T) -> Mutex<T> {
        Mutex(
            std::sync::Mutex::new(value),
            Waiters(atomic::AtomicU32::new(0)),
        )
    }

    #[inline]
    pub fn lock(&self) -> LockResult<MutexGuard<'_, T>> {
        self.guarded(self.1.acquire(|| self.0.try_lock(), || self.0.lock()))
    }

    /// Lets blocked threads take the lock first. The caller must not hold it.
    pub fn yield_to_waiters(&self) {
        self.1.let_in();
    }

    #[inline]
    fn guarded<'a>(
        &'a self,
        guard: LockResult<std::sync::MutexGuard<'a, T>>,
    ) -> LockResult<MutexGuard<'a, T>> {
        match guard {
            Ok(guard) => Ok(MutexGuard { guard, mutex: self }),
            Err(poisoned) => Err(PoisonError::new(MutexGuard {
                guard: poisoned.into_inner(),
                mutex: self,
            })),
        }
    }

    /// Whether any thread holds the lock.
    pub fn is_locked(&self) -> bool {
        matches!(self.0.try_lock(), Err(TryLockError::WouldBlock))
    }
}

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.guard
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.guard
    }
}

#[derive(Debug, Default)]
pub struct RwLock<T>(std::sync::RwLock<T>, Waiters);

impl<T> RwLock<T> {
    pub const fn new(value: T) -> RwLock<T> {
        RwLock(
            std::sync::RwLock::new(value),
            Waiters(atomic::AtomicU32::new(0)),
        )
    }

    #[inline]
    pub fn read(&self) -> LockResult<RwLockReadGuard<'_, T>> {
        self.1.acquire(|| self.0.try_read(), || self.0.read())
    }

    pub fn try_read(&self) -> TryLockResult<RwLockReadGuard<'_, T>> {
        self.0.try_read()
    }

    #[inline]
    pub fn write(&self) -> LockResult<RwLockWriteGuard<'_, T>> {
        self.1.acquire(|| self.0.try_write(), || self.0.write())
    }

    /// Lets blocked threads take the lock first. The caller must not hold it.
    pub fn yield_to_waiters(&self) {
        self.1.let_in();
    }
}

#[derive(Debug, Default)]
pub struct Condvar {
    real: std::sync::Condvar,
    /// Simulated threads, oldest first.
    waiting: std::sync::Mutex<Vec<ThreadId>>,
}

impl Condvar {
    pub const fn new() -> Condvar {
        Condvar {
            real: std::sync::Condvar::new(),
            waiting: std::sync::Mutex::new(Vec::new()),
        }
    }

    pub fn wait<'a, T>(&self, guard: MutexGuard<'a, T>) -> LockResult<MutexGuard<'a, T>> {
        match simulation() {
            None => guard.mutex.guarded(self.real.wait(guard.guard)),
            Some(machine) => self.wait_simulated(machine, guard, None),
        }
    }

    /// Waits for a notification or the timeout, and may return spuriously.
    pub fn wait_timeout<'a, T>(
        &self,
        guard: MutexGuard<'a, T>,
        duration: Duration,
    ) -> LockResult<MutexGuard<'a, T>> {
        match simulation() {
            None => {
                let MutexGuard { guard, mutex } = guard;
                mutex.guarded(match self.real.wait_timeout(guard, duration) {
                    Ok((guard, _)) => Ok(guard),
                    Err(poisoned) => Err(PoisonError::new(poisoned.into_inner().0)),
                })
            }
            Some(machine) => self.wait_simulated(machine, guard, Some(machine.now() + duration)),
        }
    }

    fn wait_simulated<'a, T>(
        &self,
        machine: &dyn Simulation,
        guard: MutexGuard<'a, T>,
        until: Option<Duration>,
    ) -> LockResult<MutexGuard<'a, T>> {
        let mutex = guard.mutex;
        let current = machine.current();
        self.waiting().push(current);
        drop(guard);

        machine.park(until);
        self.waiting().retain(|waiting| *waiting != current);
        mutex.lock()
    }

    fn waiting(&self) -> std::sync::MutexGuard<'_, Vec<ThreadId>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[inline]
    pub fn notify_one(&self) {
        match simulation() {
            None => self.real.notify_one(),
            Some(machine) => {
                let mut waiting = self.waiting();
                if !waiting.is_empty() {
                    machine.unpark(waiting.remove(0));
                }
            }
        }
    }

    pub fn notify_all(&self) {
        match simulation() {
            None => self.real.notify_all(),
            Some(machine) => self
                .waiting()
                .drain(..)
                .for_each(|thread| machine.unpark(thread)),
        }
    }
}
