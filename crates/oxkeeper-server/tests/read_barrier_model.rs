//! Model check that a read sees every COMMIT that arrived before it: all interleavings of the core,
//! the thread that queues a COMMIT, and a reading connection.
//!
//! The production file is compiled a second time, against loom's locks. Besides the rule itself,
//! each of its steps is shown to be needed: without it the check fails.

#[allow(dead_code)]
mod primitives {
    pub(crate) use loom::sync::atomic::{AtomicU64, Ordering};
    pub(crate) use loom::sync::{Mutex, MutexGuard};
}

#[allow(dead_code)]
#[allow(unreachable_pub)]
#[path = "../src/shared/read_barrier.rs"]
mod read_barrier;

use loom::sync::atomic::{AtomicBool, Ordering::SeqCst};
use loom::sync::{Arc, Condvar, Mutex, RwLock};
use loom::thread;
use read_barrier::ReadBarrier;

const READER: usize = 7;

/// The core's queue of COMMITs, the tree, and the reader's waker.
#[derive(Default)]
struct Server {
    queue: Mutex<usize>,
    wake: Condvar,
    rounds: ReadBarrier<usize>,
    tree: RwLock<usize>,
    woken: Mutex<bool>,
    bell: Condvar,
}

impl Server {
    /// What a reader thread does with a COMMIT.
    fn arrives(&self, said: bool) {
        let mut queue = self.queue.lock().unwrap();
        *queue += 1;
        if said {
            self.rounds.commit_arrived();
        }
        self.wake.notify_one();
    }

    fn wait_for_events(&self) {
        let mut queue = self.queue.lock().unwrap();
        while *queue == 0 {
            queue = self.wake.wait(queue).unwrap();
        }
    }

    /// One round of the core. `own`: a quorum has just acknowledged a proposal of this leader,
    /// which notifies its followers (`tells`) before it applies.
    fn round(&self, own: Option<bool>, tell: impl FnOnce()) {
        let taken = {
            let mut queue = self.queue.lock().unwrap();
            self.rounds.begin();
            std::mem::take(&mut *queue)
        };
        if own == Some(true) {
            self.rounds.committed_here();
        }
        tell();
        *self.tree.write().unwrap() += taken + usize::from(own.is_some());
        self.rounds.end(|who| {
            assert_eq!(who, READER);
            *self.woken.lock().unwrap() = true;
            self.bell.notify_one();
        });
    }

    /// What a connection does before it reads.
    fn read(&self) -> usize {
        match self.rounds.outstanding() {
            Some(round) => self.read_behind(round),
            None => *self.tree.read().unwrap(),
        }
    }

    fn read_behind(&self, round: u64) -> usize {
        if self.rounds.wait(round, READER) {
            let mut woken = self.woken.lock().unwrap();
            while !*woken {
                woken = self.bell.wait(woken).unwrap();
            }
            assert!(self.rounds.is_over(round));
        }
        *self.tree.read().unwrap()
    }
}

/// On a learner: the COMMIT is in the queue before the read begins; the core takes it, or goes
/// round once before.
fn learner(said: bool) {
    loom::model(move || {
        let server = Arc::new(Server::default());
        let core = {
            let server = server.clone();
            thread::spawn(move || {
                server.round(None, || {});
                if *server.tree.read().unwrap() == 0 {
                    server.wait_for_events();
                    server.round(None, || {});
                }
            })
        };
        server.arrives(said);
        let seen = server.read();
        core.join().unwrap();
        assert_eq!(seen, 1, "the read missed a queued commit");
    });
}

#[test]
fn a_read_sees_a_commit_that_was_in_the_queue_before_it() {
    learner(true);
}

#[test]
#[should_panic(expected = "the read missed a queued commit")]
fn a_commit_that_is_not_counted_is_not_waited_for() {
    learner(false);
}

/// On a leader: the read begins after a client has seen the COMMIT on another server.
fn leader(said: bool) {
    loom::model(move || {
        let server = Arc::new(Server::default());
        let heard = Arc::new(AtomicBool::new(false));
        let core = {
            let server = server.clone();
            let heard = heard.clone();
            thread::spawn(move || server.round(Some(said), || heard.store(true, SeqCst)))
        };
        let seen = heard.load(SeqCst).then(|| server.read());
        core.join().unwrap();
        assert!(
            seen.is_none_or(|seen| seen == 1),
            "the read missed a commit sent to followers"
        );
    });
}

#[test]
fn leader_read_sees_commits_sent_to_followers() {
    leader(true);
}

#[test]
#[should_panic(expected = "the read missed a commit sent to followers")]
fn leader_that_does_not_count_its_commits_lags_its_followers() {
    leader(false);
}

/// Writes may never stop, so a read does not wait for later COMMITs.
#[test]
fn a_read_waits_for_one_round_and_no_more() {
    loom::model(|| {
        let server = Arc::new(Server::default());
        server.arrives(true);
        let round = server.rounds.outstanding().expect("it is not applied yet");
        let core = {
            let server = server.clone();
            thread::spawn(move || {
                server.round(None, || {});
                // No round takes this one.
                server.arrives(true);
            })
        };
        assert_eq!(server.read_behind(round), 1);
        core.join().unwrap();
        assert!(!server.rounds.is_over(round + 1));
    });
}
