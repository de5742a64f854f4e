//! multiRead: several getData and getChildren in one request. Each has an error of its own; watch
//! flags are ignored.

use super::children::Listing;
use super::limits::MultiReadLimits;
use super::{ITEM_WORK, PATH_WORK, Reading, Refusal};
use crate::interface::options::Options;
use crate::state::WatchAccess;
use oxkeeper_proto::client::{
    MultiOp, MultiResult, read_multi, read_multi_op, write_multi_result, write_multi_result_header,
    write_multi_results,
};
use oxkeeper_proto::jute::{Reader, Writer};
use oxkeeper_tree::ViewNode;
use oxkeeper_types::ErrorCode;
use std::collections::BTreeSet;

/// The most data and child names that one response may carry. Admits the `TreeCache` recipe's
/// batches of 100 full nodes.
const RESPONSE_BYTES_MAX: usize = 128 << 20;

/// How much of that may come from repeated reads, which would otherwise turn one large node into a
/// huge response.
const REPEATED_BYTES_MAX: usize = 4 << 20;

/// The same as [`RESPONSE_BYTES_MAX`] for Keeper's reads. ClickHouse never splits one, and could
/// read that much node by node.
const KEEPER_BYTES_MAX: usize = 1 << 30;

/// Bounds the size of a response that combines many nodes.
#[derive(Debug, Default)]
pub(crate) struct ResponseLimits {
    configured: MultiReadLimits,
    ops: usize,
    /// The operations so far, by opcode and node.
    seen: BTreeSet<(i32, u32)>,
    bytes: usize,
    payload_bytes: usize,
    repeated_bytes: usize,
    /// What Keeper's reads may add to the limit: data that the response carries for the first time.
    allowance: usize,
}

impl ResponseLimits {
    pub(crate) fn of_multi_read(reading: &Reading<impl WatchAccess>) -> ResponseLimits {
        ResponseLimits {
            configured: reading.watches.with(|table| table.limits_mut().multi_read),
            ..ResponseLimits::default()
        }
    }

    /// Counts an operation, whether or not it succeeds.
    pub(crate) fn add_op(&mut self) -> Result<(), ErrorCode> {
        self.ops += 1;
        match self.configured.ops_max {
            Some(max) if self.ops > max => Err(ErrorCode::BadArguments),
            _ => Ok(()),
        }
    }

    /// Exempts these bytes from the standard limit, up to [`KEEPER_BYTES_MAX`]. The tree's size
    /// bounds them.
    pub(crate) fn allow(&mut self, bytes: usize) {
        self.allowance = (self.allowance + bytes).min(KEEPER_BYTES_MAX - RESPONSE_BYTES_MAX);
    }

    /// Records an operation, and returns whether it repeats an earlier one.
    pub(crate) fn is_repeated(&mut self, op: i32, node: ViewNode) -> bool {
        !self.seen.insert((op, node.slot()))
    }

    /// Fails once the response exceeds a limit. The configured one applies to `payload_bytes`,
    /// which is what ZooKeeper counts: data, and 4 plus the UTF-16 length of each child's name.
    pub(crate) fn add(
        &mut self,
        options: &Options,
        bytes: usize,
        payload_bytes: usize,
        is_repeated: bool,
    ) -> Result<(), ErrorCode> {
        self.bytes += bytes;
        self.payload_bytes += payload_bytes;
        self.repeated_bytes += if is_repeated { bytes } else { 0 };

        // A raised `jute.maxbuffer` raises both built-in limits.
        let floor = options.record_bytes_max;
        let is_within_built_in = self.bytes <= (RESPONSE_BYTES_MAX + self.allowance).max(floor)
            && self.repeated_bytes <= REPEATED_BYTES_MAX.max(floor);

        match self.configured.bytes_max {
            Some(max) if self.payload_bytes > max => Err(ErrorCode::BadArguments),
            None if !is_within_built_in => Err(ErrorCode::MarshallingError),
            _ => Ok(()),
        }
    }
}

/// The progress of a multiRead.
#[derive(Debug)]
pub(super) struct MultiRead {
    /// The offset of the current operation in the request's body.
    offset: usize,
    /// Its unfinished list, and whether that repeats an earlier operation.
    listing: Option<(Listing, bool)>,
    limits: ResponseLimits,
}

/// The operations that succeeded and the sizes of their results, for the metrics.
pub(super) type Completed<'b> = Vec<(MultiOp<'b>, usize)>;

impl MultiRead {
    pub(super) fn new(reading: &Reading<impl WatchAccess>) -> MultiRead {
        MultiRead {
            offset: 0,
            listing: None,
            limits: ResponseLimits::of_multi_read(reading),
        }
    }

    /// Writes results until the work limit is reached. Returns whether the response is complete.
    pub(crate) fn advance<'b>(
        &mut self,
        reading: &Reading<impl WatchAccess>,
        body: &'b [u8],
        w: &mut Writer,
        completed: &mut Completed<'b>,
    ) -> Result<bool, Refusal> {
        loop {
            let mut r = Reader::unbounded(&body[self.offset..]);
            let op = match read_multi_op(&mut r) {
                Ok(Some(op)) if op.is_read() => op,
                Ok(None) => break,
                // The error depends on the whole request.
                _ => {
                    return Err(read_multi(&mut Reader::unbounded(body))
                        .map_or_else(Refusal::from, |_| Refusal::WritesInMultiRead));
                }
            };

            // `begin` completes a getData or an error at once. A getChildren leaves a listing,
            // which may span slices: `offset` stays at its operation until it is complete.
            if self.listing.is_none()
                && let Some(bytes) = self.begin(reading, &op, w)?
            {
                completed.push((op, bytes));
            } else if let Some((mut listing, is_repeated)) = self.listing.take() {
                let start = reading.position(w);
                let names_before = listing.remaining();
                let length_before = listing.length;
                let is_complete = listing.advance(reading, w);

                let bytes = reading.position(w) - start;
                let payload_bytes =
                    4 * (names_before - listing.remaining()) + listing.length - length_before;
                self.limits
                    .add(reading.options, bytes, payload_bytes, is_repeated)?;
                if !is_complete {
                    self.listing = Some((listing, is_repeated));
                    return Ok(false);
                }
                completed.push((op, listing.length));
            }

            self.offset += r.position();
            if !reading.spend(ITEM_WORK + PATH_WORK * r.position()) {
                return Ok(false);
            }
        }

        // An empty list is just the end marker.
        write_multi_results(&[], w);
        Ok(true)
    }

    /// Writes an error, the start of a list, or a node's data, whose length it returns.
    fn begin(
        &mut self,
        reading: &Reading<impl WatchAccess>,
        op: &MultiOp,
        w: &mut Writer,
    ) -> Result<Option<usize>, ErrorCode> {
        self.limits.add_op()?;
        let node = match reading.readable(op.path()) {
            Ok(node) => node,
            Err(code) => {
                write_multi_result(&MultiResult::Error(code.number()), w);
                return Ok(None);
            }
        };

        let is_repeated = self.limits.is_repeated(op.op().number(), node);
        write_multi_result_header(op.op(), w);
        if let MultiOp::GetChildren(_) = op {
            self.listing = Some((Listing::begin(node, false, w), is_repeated));
            return Ok(None);
        }

        let bytes = node.data().map_or(0, <[u8]>::len);
        self.limits
            .add(reading.options, bytes, bytes, is_repeated)?;
        reading.spend(reading.write_data(node.data(), reading.shared_data_of(node), w));
        w.stat(&node.stat());
        Ok(Some(bytes))
    }
}

impl<W: WatchAccess> Reading<'_, W> {
    pub(super) fn multi_read(&self, body: &[u8], w: &mut Writer) -> Result<(), Refusal> {
        self.require_room(PATH_WORK * body.len())?;
        let mut completed = Vec::new();
        if !MultiRead::new(self).advance(self, body, w, &mut completed)? {
            return Err(Refusal::TooLarge);
        }

        self.count_all(completed);
        Ok(())
    }

    pub(super) fn count_all(&self, completed: Completed) {
        completed
            .iter()
            .for_each(|(op, bytes)| self.count(op.path(), *bytes));
    }
}
