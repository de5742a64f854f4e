//! The `sasl-N` threads, which verify Kerberos tickets for the I/O threads.

use crate::shared::connection::handle::ConnectionHandle;
use crate::util::lock::lock;
use oxkeeper_machine::sync::{Arc, Condvar, Mutex, PoisonError, Weak};
use oxkeeper_sasl::{Acceptor, Error, ServerExchange, ServerStep};
use oxkeeper_types::ConnId;
use std::collections::VecDeque;

/// About a second of work.
const QUEUE_MAX: usize = 8192;

type Evaluated = (ServerExchange, Result<ServerStep, Error>);

struct Job {
    io_thread: usize,
    conn: ConnId,
    token: Vec<u8>,
    result: Mutex<Option<Evaluated>>,
}

/// A submitted token. Dropping this cancels it.
pub(in crate::client) struct Pending(Arc<Job>);

impl Pending {
    pub(super) fn take_result(&self) -> Option<Evaluated> {
        lock(&self.0.result).take()
    }
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Weak<Job>>,
    stopped: bool,
}

#[derive(Default)]
pub(crate) struct Workers {
    queue: Mutex<Queue>,
    changed: Condvar,
}

impl Workers {
    pub(crate) const THREADS_MAX: usize = 4;

    /// The body of a thread. `wake` gets the I/O thread and the connection of each result.
    pub(crate) fn run(&self, acceptor: &Acceptor, wake: impl Fn(usize, ConnId)) {
        while let Some(job) = self.next() {
            let mut exchange = acceptor.start();
            let result = exchange.step(&job.token);
            *lock(&job.result) = Some((exchange, result));
            wake(job.io_thread, job.conn);
        }
    }

    /// Does not wait for the threads, which may be stuck on a file.
    pub(crate) fn stop(&self) {
        lock(&self.queue).stopped = true;
        self.changed.notify_all();
    }

    /// Queues the first token of a connection. `None` if the queue is full.
    pub(super) fn submit(&self, link: &ConnectionHandle, token: &[u8]) -> Option<Pending> {
        let job = Arc::new(Job {
            io_thread: link.thread,
            conn: link.conn,
            token: token.into(),
            result: Mutex::default(),
        });

        let mut queue = lock(&self.queue);
        if queue.jobs.len() >= QUEUE_MAX {
            return None;
        }
        queue.jobs.push_back(Arc::downgrade(&job));
        drop(queue);

        self.changed.notify_one();
        Some(Pending(job))
    }

    fn next(&self) -> Option<Arc<Job>> {
        let mut queue = lock(&self.queue);
        while !queue.stopped {
            match queue.jobs.pop_front().map(|job| job.upgrade()) {
                Some(Some(job)) => return Some(job),
                // Its connection has closed.
                Some(None) => {}
                None => {
                    queue = self
                        .changed
                        .wait(queue)
                        .unwrap_or_else(PoisonError::into_inner)
                }
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_types::Millis;

    #[test]
    fn the_queue_is_bounded_and_skips_closed_connections() {
        let workers = Workers::default();
        let link = ConnectionHandle::new(ConnId(1), 0, ([127, 0, 0, 1], 1).into(), Millis(0));
        (1..QUEUE_MAX).for_each(|_| drop(workers.submit(&link, b"closed").unwrap()));
        let _open = workers.submit(&link, b"open").unwrap();

        assert!(workers.submit(&link, b"too many").is_none());
        assert_eq!(workers.next().unwrap().token, b"open");

        workers.stop();
        assert!(workers.next().is_none());
    }
}
