//! The pipelined reads whose responses the core leaves to a connection's I/O thread, which can wait
//! for room. Each has a *gap* at its place in the connection's output.

use crate::shared::views::ViewGuard;
use crate::util::lock::lock;
use oxkeeper_machine::sync::Mutex;
use oxkeeper_machine::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use oxkeeper_replica::internal::PipelinedRead;
use oxkeeper_replica::read::SlicedRead;
use std::collections::VecDeque;

#[derive(Debug)]
pub(crate) struct PostponedRead {
    pub request: PipelinedRead,
    pub read: Box<SlicedRead>,
    pub _view: ViewGuard,
    /// The size of the response, if the core has built it, recorded it and dropped it.
    pub known_bytes: Option<usize>,
}

impl PostponedRead {
    /// Without the response. The queue may be half empty, and `read` has a copy of the request.
    fn bytes(&self) -> usize {
        2 * (size_of::<PostponedRead>() + self.request.submitted.body.len())
            + size_of::<SlicedRead>()
    }
}

/// In the order of their gaps.
#[derive(Debug, Default)]
pub(crate) struct PostponedReads {
    queue: Mutex<VecDeque<PostponedRead>>,
    /// Includes a read that has been taken, until it is finished.
    bytes: AtomicUsize,
    /// The same for their [known](PostponedRead::known_bytes) responses.
    response_bytes: AtomicUsize,
}

impl PostponedReads {
    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    pub(crate) fn response_bytes(&self) -> usize {
        self.response_bytes.load(Relaxed)
    }

    pub(crate) fn push(&self, read: PostponedRead) {
        self.response_bytes
            .fetch_add(read.known_bytes.unwrap_or(0), Relaxed);
        self.bytes.fetch_add(read.bytes(), Relaxed);
        lock(&self.queue).push_back(read);
    }

    pub(crate) fn take_first(&self) -> PostponedRead {
        let mut queue = lock(&self.queue);
        let first = queue.pop_front().expect("each gap has a read");
        if queue.is_empty() {
            *queue = VecDeque::new();
        }
        first
    }

    pub(crate) fn finish(&self, read: PostponedRead) {
        self.response_bytes
            .fetch_sub(read.known_bytes.unwrap_or(0), Relaxed);
        self.bytes.fetch_sub(read.bytes(), Relaxed);
    }

    /// Discards the later reads, and so releases their views.
    pub(crate) fn truncate(&self, kept: usize) {
        if self.bytes() == 0 {
            return;
        }

        let mut queue = lock(&self.queue);
        let at = kept.min(queue.len());
        let discarded = queue.split_off(at);
        drop(queue);
        discarded.into_iter().for_each(|read| self.finish(read));
    }
}
