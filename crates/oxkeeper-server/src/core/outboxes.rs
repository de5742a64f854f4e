//! Puts the core's responses and watch events into the connections' outboxes, in order.
//!
//! A large pipelined read takes one slice per round. Its connection's later output waits in a
//! backlog meanwhile, and no other connection's does. The slices do not wait for the client, so a
//! client that does not read keeps no view alive.

use super::probe::Connections;
use super::read_metrics::ReadMetrics;
use crate::client::port::ClientPort;
use crate::client::{SMALL_OUTPUT_BYTES, is_watch_denied};
use crate::observability::metrics::bump;
use crate::shared::connection::handle::{ConnectionHandle, Notice};
use crate::shared::connection::restriction::Restriction;
use crate::shared::memory::Account;
use crate::shared::server_state::LockedWatches;
use crate::shared::state::{ReadResponses, Waiting};
use crate::shared::views::ViewGuard;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_proto::internal::Splices;
use oxkeeper_replica::internal::{BATCH_DELIVERIES_MAX, Denial, Response, ServedRead};
use oxkeeper_replica::namespaces::Namespaces;
use oxkeeper_replica::output::Delivery;
use oxkeeper_replica::read::Slice;
use oxkeeper_replica::{CloseReason, Outputs};
use oxkeeper_types::ConnId;
use std::collections::{BTreeMap, VecDeque};

/// The connections with something new in their outboxes, by I/O thread.
type Dirty = [Vec<ConnId>];

enum Output {
    Frame { bytes: Vec<u8>, is_reply: bool },
    Read(Box<ServedRead>),
}

impl Output {
    /// Its memory so far.
    fn bytes(&self) -> usize {
        match self {
            Output::Frame { bytes, .. } => bytes.capacity(),
            Output::Read(served) => match &served.response {
                Response::Complete { frame, .. } => frame.capacity(),
                Response::Sliced { read, .. } => read.bytes(),
            },
        }
    }

    fn is_complete(&self) -> bool {
        !matches!(self, Output::Read(served) if matches!(served.response, Response::Sliced { .. }))
    }
}

struct Backlog {
    link: Arc<ConnectionHandle>,
    /// The sum of [`Output::bytes`].
    bytes: usize,
    /// The first is a sliced read.
    outputs: VecDeque<Output>,
    /// When that read became the first, in microseconds.
    since: u64,
    /// One for each sliced read.
    views: VecDeque<ViewGuard>,
}

impl Backlog {
    /// A connection that a shortage closes gets no more output: its next slice discards the
    /// backlog.
    fn push(&mut self, port: &ClientPort, output: Output) {
        if !self.link.restriction.closes() {
            self.set_bytes(port, self.bytes + output.bytes());
            self.outputs.push_back(output);
        }
    }

    fn set_bytes(&mut self, port: &ClientPort, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        let now = || port.serving.clock.micros();
        self.link
            .buffered
            .set_backlog(&port.core.memory.ledger, bytes, now);

        // Not for every event, because each call scans the connections until the evicted ones close.
        if bytes / SMALL_OUTPUT_BYTES > before / SMALL_OUTPUT_BYTES {
            port.evict_if_short();
        }
    }
}

pub(super) struct Outboxes {
    port: Arc<ClientPort>,
    backlogs: BTreeMap<ConnId, Backlog>,
    /// Their connections, in the order of their next slices.
    turns: VecDeque<ConnId>,
    metrics: ReadMetrics,
}

impl Outboxes {
    pub(crate) fn new(port: Arc<ClientPort>) -> Outboxes {
        Outboxes {
            port,
            backlogs: BTreeMap::new(),
            turns: VecDeque::new(),
            metrics: ReadMetrics::default(),
        }
    }

    /// Delivers the frames of `out` and the pipelined `reads`, merged in the order in which the
    /// replica produced them. `began` is when that work began, in microseconds.
    pub(crate) fn deliver(
        &mut self,
        links: &Connections,
        out: &Outputs,
        reads: &mut Vec<(usize, ServedRead)>,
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
                self.deliver_read(links, served, dirty);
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
        match self.backlogs.get_mut(&conn) {
            Some(backlog) => backlog.push(
                &self.port,
                Output::Frame {
                    bytes: frame.to_vec(),
                    is_reply,
                },
            ),
            None => fill(&self.port, link, dirty, |waiting, _| {
                append_frame(link, waiting, frame, is_reply)
            }),
        }
    }

    fn deliver_read(&mut self, links: &Connections, served: ServedRead, dirty: &mut Dirty) {
        let conn = served.read.submitted.conn;
        let Some(link) = links.get(&conn) else { return };

        if matches!(served.response, Response::Complete { done, .. } if is_watch_denied(done)) {
            self.port.restrict(link, Restriction::WatchDenied);
        } else if let Response::Sliced { view, .. } = served.response {
            let backlog = self.backlogs.entry(conn).or_insert_with(|| {
                self.turns.push_back(conn);
                let since = self.port.serving.clock.micros();
                Backlog {
                    link: link.clone(),
                    bytes: 0,
                    outputs: VecDeque::new(),
                    since,
                    views: VecDeque::new(),
                }
            });
            backlog.views.push_back(self.port.views.pin_id(view));
            backlog.push(&self.port, Output::Read(Box::new(served)));
        } else if let Some(backlog) = self.backlogs.get_mut(&conn) {
            backlog.push(&self.port, Output::Read(Box::new(served)));
        } else {
            self.metrics.record(&self.port, link, &served);
            fill(&self.port, link, dirty, |waiting, reads| {
                append_read(link, waiting, reads, served)
            });
        }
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

    pub(crate) fn has_sliced_reads(&self) -> bool {
        !self.turns.is_empty()
    }

    /// Runs one slice for the connection whose turn it is. The caller holds no lock.
    pub(crate) fn run_slice(
        &mut self,
        links: &mut Connections,
        namespaces: &mut Namespaces,
        dirty: &mut Dirty,
    ) {
        self.discard_closed(links);
        let Some(conn) = self.turns.pop_front() else {
            return;
        };
        let mut backlog = self
            .backlogs
            .remove(&conn)
            .expect("each turn has a backlog");
        let link = &backlog.link.clone();

        let later_bytes = backlog.bytes - backlog.outputs[0].bytes();
        let Some(Output::Read(served)) = backlog.outputs.front_mut() else {
            unreachable!("a backlog begins with a read")
        };
        let Response::Sliced { read, .. } = &mut served.response else {
            unreachable!("that read is sliced")
        };

        let serving = &self.port.serving;
        let watches = &LockedWatches(&serving.watches);
        let slice = served
            .read
            .with_context(&serving.options, watches, namespaces, |context| {
                read.advance_shared(&serving.handover.read(), context)
            });

        // Reads that take turns all grow before the first can be sent.
        let keeps_turn =
            matches!(slice, Slice::More) && self.port.core.memory.are_buffers_half_full();

        match slice {
            Slice::More => backlog.set_bytes(&self.port, later_bytes + backlog.outputs[0].bytes()),
            Slice::Done(done, _) if is_watch_denied(done) => {
                self.port.restrict(link, Restriction::WatchDenied);
                return backlog.set_bytes(&self.port, 0);
            }
            Slice::Done(done, chunks) => {
                let mut frame = Vec::with_capacity(chunks.iter().map(Vec::len).sum());
                let mut splices = Splices::default();
                for (chunk, shared) in chunks.into_iter().zip(read.take_splices()) {
                    splices.append(frame.len(), shared);
                    frame.extend(chunk);
                }

                served.response = Response::Complete {
                    done,
                    frame,
                    splices,
                };
                backlog.views.pop_front();
                backlog.bytes = later_bytes + backlog.outputs[0].bytes();
                self.flush(link, &mut backlog, dirty);
            }
            Slice::ViewLost => {
                link.outbox
                    .put(|waiting| waiting.notices.push(Notice::Close(CloseReason::NotServing)));
                dirty[link.thread].push(conn);
                links.remove(&conn);
                return backlog.set_bytes(&self.port, 0);
            }
        }

        if !backlog.outputs.is_empty() {
            self.backlogs.insert(conn, backlog);
            if keeps_turn {
                self.turns.push_front(conn);
            } else {
                self.turns.push_back(conn);
            }
        }
    }

    fn discard_closed(&mut self, links: &mut Connections) {
        self.turns.retain(|conn| {
            let is_open = links
                .get(conn)
                .is_some_and(|link| !link.restriction.closes());
            if !is_open {
                links.remove(conn);
                let mut backlog = self.backlogs.remove(conn).expect("each turn has a backlog");
                backlog.set_bytes(&self.port, 0);
            }
            is_open
        });
    }

    /// Delivers everything before the next sliced read. That takes one step, because the I/O thread
    /// serves reads again once it has the last response, and they must follow the watch events.
    fn flush(&mut self, link: &ConnectionHandle, backlog: &mut Backlog, dirty: &mut Dirty) {
        let count = backlog
            .outputs
            .iter()
            .take_while(|output| output.is_complete())
            .count();

        self.metrics
            .begin_batch(&self.port, backlog.since, 1, count);
        backlog.since = self.port.serving.clock.micros();
        for output in backlog.outputs.range(..count) {
            if let Output::Read(served) = output {
                self.metrics.record(&self.port, link, served);
            }
        }

        let flushed: usize = backlog.outputs.range(..count).map(Output::bytes).sum();
        backlog.set_bytes(&self.port, backlog.bytes - flushed);

        // They must leave the backlog even if the outbox has been discarded, in which case the
        // closure does not run.
        let complete = backlog.outputs.drain(..count);
        fill(&self.port, link, dirty, |waiting, reads| {
            for output in complete {
                match output {
                    Output::Frame { bytes, is_reply } => {
                        append_frame(link, waiting, &bytes, is_reply)
                    }
                    Output::Read(served) => append_read(link, waiting, reads, *served),
                }
            }
        });
    }
}

/// Runs `append` under the outbox's lock, and charges the outbox to the memory limit.
#[inline]
fn fill(
    port: &ClientPort,
    link: &ConnectionHandle,
    dirty: &mut Dirty,
    append: impl FnOnce(&mut Waiting<Notice>, &mut ReadResponses),
) {
    let mut has_grown = false;

    let was_empty = link.outbox.put_with_reads(|waiting, reads| {
        if waiting.overflowed {
            return;
        }

        append(waiting, reads);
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

fn append_read(
    link: &ConnectionHandle,
    waiting: &mut Waiting<Notice>,
    reads: &mut ReadResponses,
    served: ServedRead,
) {
    let Response::Complete { frame, splices, .. } = served.response else {
        unreachable!("a sliced read stays in its backlog")
    };
    link.figures.last_zxid.store(served.zxid.0, Relaxed);

    reads.bytes += frame.len();
    reads.splices.append(waiting.bytes.len(), splices);
    waiting.bytes.extend_from_slice(&frame);
    waiting.frames += 1;
    waiting.replies += 1;
}
