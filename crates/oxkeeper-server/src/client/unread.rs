//! Bounds the memory of four-letter responses that clients have not read yet, as `http::unsent`
//! does for HTTP.

use crate::shared::connection::handle::ConnectionHandle;
use oxkeeper_machine::sync::{Arc, Weak};
use std::collections::VecDeque;

const BYTES_MAX: usize = 64 << 20;

/// The connection limits bound responses up to this size.
const SMALL_BYTES: usize = 64 << 10;

/// Clients need a chance to read the newest responses, whatever their size.
const SPARED: usize = 4;

/// The connections with a large response and its size, oldest first. A connection closes once it
/// has sent its response.
#[derive(Default)]
pub(super) struct Unread(VecDeque<(Weak<ConnectionHandle>, usize)>);

impl Unread {
    /// Returns the connections to close in order to make room.
    pub(crate) fn add(
        &mut self,
        link: &Arc<ConnectionHandle>,
        bytes: usize,
    ) -> Vec<Arc<ConnectionHandle>> {
        let mut evicted = Vec::new();
        if bytes <= SMALL_BYTES {
            return evicted;
        }

        self.0.retain(|(link, _)| link.strong_count() > 0);
        self.0.push_back((Arc::downgrade(link), bytes));

        let mut total: usize = self.0.iter().map(|(_, bytes)| bytes).sum();
        while total > BYTES_MAX && self.0.len() > SPARED {
            let (oldest, bytes) = self.0.pop_front().expect("the queue is not empty");
            total -= bytes;
            evicted.extend(oldest.upgrade());
        }

        evicted
    }
}
