//! Puts the core's responses and watch events into the connections' outboxes, in order.
//!
//! The core cannot wait for room. A response to a pipelined read that has none shares its values with
//! the tree, or else is [postponed](crate::shared::connection::postponed).

use super::probe::Connections;
use crate::client::is_watch_denied;
use crate::client::port::ClientPort;
use crate::client::read_metrics::ReadMetrics;
use crate::observability::metrics::bump;
use crate::shared::connection::handle::{ConnectionHandle, Notice};
use crate::shared::connection::postponed::PostponedRead;
use crate::shared::connection::restriction::Restriction;
use crate::shared::memory::Account;
use crate::shared::server_state::LockedWatches;
use crate::shared::state::Waiting;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_proto::internal::Splices;
use oxkeeper_replica::internal::{BATCH_DELIVERIES_MAX, Denial, Response, ServedRead};
use oxkeeper_replica::output::Delivery;
use oxkeeper_replica::{Outputs, State};
use oxkeeper_types::ConnId;
use oxkeeper_types::limits::OUTBOX_BYTES_HIGH;
use std::collections::BTreeMap;

/// The connections with something new in their outboxes, by I/O thread.
type Dirty = [Vec<ConnId>];

pub(super) struct Outboxes {
    port: Arc<ClientPort>,
    metrics: ReadMetrics,
}

impl Outboxes {
    pub(crate) fn new(port: Arc<ClientPort>) -> Outboxes {
        Outboxes {
            port,
            metrics: ReadMetrics::default(),
        }
    }

    /// Delivers the frames of `out` and the pipelined `reads`, merged in the order in which the
    /// replica produced them. `began` is when that work began, in microseconds. There is a `state`
    /// during an apply.
    pub(crate) fn deliver(
        &mut self,
        links: &Connections,
        out: &Outputs,
        reads: &mut Vec<(usize, ServedRead)>,
        state: Option<&State>,
        began: u64,
        dirty: &mut Dirty,
    ) {
        // The list of a huge batch leaves less room for the outboxes.
        let _list = (out.deliveries.len() > BATCH_DELIVERIES_MAX).then(|| {
            let mut list = self.port.core.memory.ledger.open(Account::Writes);
            list.resize(size_of_val(out.deliveries.as_slice()));
            list
        });
        let mut deliveries = out.deliveries.iter();

        if !reads.is_empty() {
            self.metrics.begin_batch(
                &self.port,
                self.port.metrics.of_core(),
                began,
                reads.len(),
                reads.len() + deliveries.len(),
            );
            // A read's position is the number of frames that precede it.
            let mut delivered = 0;
            for (position, served) in reads.drain(..) {
                for delivery in deliveries.by_ref().take(position - delivered) {
                    self.deliver_frame(links, out, delivery, dirty);
                }
                delivered = position;
                self.deliver_read(links, served, state, dirty);
            }
        }

        deliveries.for_each(|delivery| self.deliver_frame(links, out, delivery, dirty));
    }

    #[inline]
    fn deliver_frame(
        &mut self,
        links: &Connections,
        out: &Outputs,
        delivery: &Delivery,
        dirty: &mut Dirty,
    ) {
        let Delivery { conn, is_reply, .. } = *delivery;
        let Some(link) = links.get(&conn) else {
            let stale = is_reply && self.port.options.stale_by_connection;
            return bump(&self.port.metrics.core.stale_replies, u64::from(stale));
        };

        let frame = &out.frames[delivery.range.clone()];
        fill(&self.port, link, dirty, |waiting, _| {
            append_frame(link, waiting, frame, is_reply)
        });
    }

    fn deliver_read(
        &mut self,
        links: &Connections,
        mut served: ServedRead,
        state: Option<&State>,
        dirty: &mut Dirty,
    ) {
        let Some(link) = links.get(&served.read.submitted.conn) else {
            return;
        };
        let port = &self.port;

        let mut known_bytes = None;
        if let Response::Complete { done, .. } = served.response {
            if is_watch_denied(done) {
                return port.restrict(link, Restriction::WatchDenied);
            }

            let bytes = *known_bytes.insert(served.response.bytes());
            self.metrics.record(
                port,
                port.metrics.of_core(),
                link,
                &served.read,
                (done, bytes),
            );
        }

        if served.is_reducible()
            && !has_room(port, link)
            && let Some(state) = state
        {
            let serving = &port.serving;
            served.reduce(state, &serving.options, &LockedWatches(&serving.watches));
        }

        link.figures.last_zxid.store(served.zxid.0, Relaxed);
        fill(port, link, dirty, |waiting, shared| {
            waiting.frames += 1;
            waiting.replies += 1;

            match served.response {
                Response::Complete { frame, splices, .. } => {
                    shared.append(waiting.bytes.len(), splices);
                    waiting.bytes.extend_from_slice(&frame);
                }
                Response::Sliced { read, view } => {
                    shared.push_gap(waiting.bytes.len());
                    link.postponed.push(PostponedRead {
                        request: served.read,
                        read,
                        _view: port.views.pin_id(view),
                        known_bytes,
                    });
                }
            }
        });
    }

    /// Restricts the connections whose writes a shortage has denied. Call this before
    /// [`Outboxes::deliver`], so that the restriction is in force when a client retries.
    #[cold]
    pub(crate) fn restrict(&self, links: &Connections, denials: &mut BTreeMap<ConnId, Denial>) {
        for (conn, denial) in std::mem::take(denials) {
            let Some(link) = links.get(&conn) else {
                continue;
            };
            let restriction = match denial {
                Denial::Refused => Restriction::Paused,
                Denial::Disconnected => Restriction::WriteDenied,
            };
            self.port.restrict(link, restriction);
        }
    }

    /// Evicts the connections for whose watch events there was no memory. Call this before
    /// [`Outboxes::deliver`].
    #[cold]
    pub(crate) fn evict(&self, links: &Connections, overrun: &[ConnId]) {
        for link in overrun.iter().filter_map(|conn| links.get(conn)) {
            self.port.restrict(link, Restriction::Evicted);
        }
    }
}

/// Whether the connection may get another response of any size. One after a gap would take the room
/// that the gap waits for.
fn has_room(port: &ClientPort, link: &ConnectionHandle) -> bool {
    link.postponed.bytes() == 0
        && link.buffered.bytes() <= OUTBOX_BYTES_HIGH
        && !port.core.memory.are_buffers_half_full()
}

/// Runs `append` under the outbox's lock, and charges the outbox to the memory limit.
#[inline]
fn fill(
    port: &ClientPort,
    link: &ConnectionHandle,
    dirty: &mut Dirty,
    append: impl FnOnce(&mut Waiting<Notice>, &mut Splices),
) {
    let mut has_grown = false;

    let was_empty = link.outbox.put_spliced(|waiting, shared| {
        if waiting.overflowed {
            return;
        }

        append(waiting, shared);
        has_grown = port.count_outbox(link, waiting);
    });

    if has_grown {
        port.evict_if_outboxes_full();
    }
    if was_empty {
        dirty[link.thread].push(link.conn);
    }
}

#[inline]
fn append_frame(
    link: &ConnectionHandle,
    waiting: &mut Waiting<Notice>,
    frame: &[u8],
    is_reply: bool,
) {
    waiting.bytes.extend_from_slice(frame);
    waiting.frames += 1;
    waiting.replies += usize::from(is_reply);

    if is_reply && link.figures.session.load(Relaxed) != 0 {
        // The zxid and the error follow the length and the xid.
        let zxid = frame[8..16].try_into().expect("a reply has a header");
        link.figures
            .last_zxid
            .store(i64::from_be_bytes(zxid), Relaxed);
        link.figures.refused.store(frame[16..20] != [0; 4], Relaxed);
    }
}
