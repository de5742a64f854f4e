//! Model check of flat combining: every interleaving of the core thread and two submitting threads.
//!
//! The production file is compiled again with loom's locks. A missed wake-up shows as a deadlock.

#[allow(dead_code)]
mod primitives {
    pub(crate) use loom::sync::{Mutex, MutexGuard};
    use std::time::Duration;

    /// Timeouts never expire here: a thread that is not woken sleeps for ever.
    #[derive(Debug)]
    pub(crate) struct Condvar(loom::sync::Condvar);

    impl Condvar {
        pub(crate) fn new() -> Condvar {
            Condvar(loom::sync::Condvar::new())
        }

        pub(crate) fn wait<'a, T>(
            &self,
            guard: MutexGuard<'a, T>,
        ) -> std::sync::LockResult<MutexGuard<'a, T>> {
            self.0.wait(guard)
        }

        pub(crate) fn wait_timeout<'a, T>(
            &self,
            guard: MutexGuard<'a, T>,
            _: Duration,
        ) -> std::sync::LockResult<MutexGuard<'a, T>> {
            self.0.wait(guard)
        }

        pub(crate) fn notify_one(&self) {
            self.0.notify_one();
        }

        pub(crate) fn notify_all(&self) {
            self.0.notify_all();
        }
    }
}

#[allow(dead_code)]
#[allow(unreachable_pub)]
#[path = "../src/shared/combiner.rs"]
mod combiner;

use combiner::{Combiner, Who};
use loom::sync::{Arc, Mutex};
use oxkeeper_types::Millis;
use std::time::Duration;

const LATER: Millis = Millis(i64::MAX);

/// The last event.
const STOP: u8 = 0;

struct Core {
    duty: Combiner<u8>,
    /// The processed events.
    done: Mutex<Vec<u8>>,
    more: loom::sync::Condvar,
    /// Never contended, because there is one combiner at a time.
    at_work: Mutex<()>,
}

impl Core {
    fn work(&self, rounds_max: usize) {
        let mut events = Vec::new();
        for round in 1.. {
            self.duty.take(&mut events, || {});
            let is_last = events.contains(&STOP);

            let at_work = self
                .at_work
                .try_lock()
                .expect("only one combiner runs at a time");
            self.done.lock().unwrap().append(&mut events);
            self.more.notify_one();
            drop(at_work);

            if is_last {
                return self.duty.end();
            }
            if !self.duty.goes_on(LATER, round < rounds_max) {
                return;
            }
        }
    }

    fn run(&self) {
        while self.duty.wait(|_| Duration::from_secs(1)) {
            self.work(usize::MAX);
        }
    }
}

/// Two threads submit one event each, followed by the stop; `bring` is how the first submits.
fn check(submit: fn(&Core)) {
    loom::model(move || {
        let done = Mutex::new(Vec::new());
        let more = loom::sync::Condvar::new();
        let at_work = Mutex::new(());
        let core = Arc::new(Core {
            duty: Combiner::default(),
            done,
            more,
            at_work,
        });
        core.duty.share();

        let own = {
            let core = core.clone();
            loom::thread::spawn(move || core.run())
        };
        let first = {
            let core = core.clone();
            loom::thread::spawn(move || submit(&core))
        };
        if core.duty.put(&mut vec![2], Who::Bringer) {
            core.work(1);
        }
        first.join().unwrap();

        let mut done = core.done.lock().unwrap();
        while done.len() < 2 {
            done = core.more.wait(done).unwrap();
        }
        drop(done);
        assert!(!core.duty.put(&mut vec![STOP], Who::CoreThread));
        own.join().unwrap();

        let mut done = core.done.lock().unwrap().clone();
        assert_eq!(done.pop(), Some(STOP), "{done:?}");
        done.sort_unstable();
        assert_eq!(done, [1, 2]);
    });
}

#[test]
fn submitted_events_are_always_processed() {
    check(|core| {
        if core.duty.put(&mut vec![1], Who::Bringer) {
            core.work(1);
        }
    });
}

#[test]
fn pending_events_are_processed_when_the_submitter_returns() {
    check(|core| {
        core.duty.leave_when_room(&mut vec![1], 8, || {});
        if core.duty.offer() {
            core.work(1);
        }
    });
}

#[test]
fn core_thread_processes_events_when_woken() {
    check(|core| assert!(!core.duty.put(&mut vec![1], Who::CoreThread)));
}
