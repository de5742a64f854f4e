//! Reads that take several acquisitions of the read lock.
//!
//! The response shows the tree as it was when the read began, and a watch is registered at that
//! moment. The connection must send nothing else until the response is complete, so that it
//! precedes the events of all later changes.

use super::children::Listing;
use super::multi::MultiRead;
use super::session::Ephemerals;
use super::watches::Restore;
use super::{ReadContext, ReadDone, ReadRequest, Reading, Refusal, write_refusal};
use crate::keeper::{self, KeeperRead};
use crate::state::{State, WatchAccess};
use oxkeeper_proto::client::{PathWatchRequest, ReplyHeader};
use oxkeeper_proto::internal::Splices;
use oxkeeper_proto::jute::{Reader, Writer};
use oxkeeper_tree::ViewId;
use oxkeeper_types::{ErrorCode, OpCode, Xid, Zxid};

/// The size of a response's xid, zxid and error.
const HEADER_BYTES: usize = 16;

/// A read for which [`State::read_within`] had no room. The owner must keep the view of its
/// beginning alive ([`oxkeeper_tree::Tree::keep_views`]).
#[derive(Debug)]
pub struct SlicedRead {
    view: ViewId,
    zxid: Zxid,
    xid: Xid,
    op: OpCode,
    body: Vec<u8>,
    job: Result<Job, Refusal>,
    /// The output so far, without the response's header. Separate buffers, because growing one
    /// would copy it.
    chunks: Vec<Vec<u8>>,
    /// One for each chunk.
    splices: Vec<Splices>,
    bytes: usize,
}

#[derive(Debug)]
enum Job {
    Acl,
    Children(Listing),
    Ephemerals(Ephemerals),
    Keeper(keeper::Job),
    Multi(MultiRead),
    Watches(Restore),
}

/// The result of one slice.
#[derive(Debug)]
pub enum Slice {
    More,
    /// The output, to be sent in this order.
    Done(ReadDone, Vec<Vec<u8>>),
    /// The tree was replaced, so the read cannot be completed.
    ViewLost,
}

impl SlicedRead {
    /// Begins a read for which [`State::read_within`] had no room. The first slice reports any
    /// error.
    pub fn begin(
        state: &State,
        context: ReadContext<impl WatchAccess>,
        request: ReadRequest,
    ) -> SlicedRead {
        let reading = Reading::new(state, state.tree.current_view(), context, None);
        let mut first = Vec::new();
        let job = Job::begin(&reading, request, &mut Writer::new(&mut first));
        SlicedRead::new(state, request, job, first)
    }

    /// Begins a read for which [`KeeperRead::serve`] had no room.
    pub fn begin_keeper(
        state: &State,
        context: ReadContext<impl WatchAccess>,
        request: ReadRequest,
        read: KeeperRead,
    ) -> SlicedRead {
        let reading = Reading::new(state, state.tree.current_view(), context, None);
        SlicedRead::new(
            state,
            request,
            keeper::Job::begin(read, &reading, request.body).map(Job::Keeper),
            Vec::new(),
        )
    }

    fn new(
        State { tree }: &State,
        request: ReadRequest,
        job: Result<Job, Refusal>,
        first: Vec<u8>,
    ) -> SlicedRead {
        let ReadRequest { xid, op, body } = request;
        let view = tree.view_id();
        let zxid = tree.last_processed();
        let body = body.to_vec();
        let splices = vec![Splices::default()];
        SlicedRead {
            view,
            zxid,
            xid,
            op,
            body,
            job,
            bytes: first.len(),
            chunks: vec![first],
            splices,
        }
    }

    /// Whether each slice reads the current tree instead of the view. It must then wait while the
    /// server has no leader.
    pub fn reads_current_tree(&self) -> bool {
        matches!(self.job, Ok(Job::Watches(_)))
    }

    /// The tree's zxid when the read began.
    pub fn zxid(&self) -> Zxid {
        self.zxid
    }

    /// The memory of the request, and of the output so far.
    pub fn bytes(&self) -> usize {
        self.body.len() + self.bytes
    }

    pub fn request(&self) -> ReadRequest<'_> {
        ReadRequest {
            xid: self.xid,
            op: self.op,
            body: &self.body,
        }
    }

    /// Does about [`ReadContext::work_max`] of work. Must not be called again once it has returned
    /// anything but `More`.
    pub fn advance(&mut self, state: &State, context: ReadContext<impl WatchAccess>) -> Slice {
        self.run_slice(state, context, false)
    }

    /// Like [`SlicedRead::advance`], but the chunks leave out large values and listings; see
    /// [`SlicedRead::take_splices`]. Not API.
    #[doc(hidden)]
    pub fn advance_shared(
        &mut self,
        state: &State,
        context: ReadContext<impl WatchAccess>,
    ) -> Slice {
        self.run_slice(state, context, true)
    }

    /// The shared buffers of each chunk of [`Slice::Done`]. Not API.
    #[doc(hidden)]
    pub fn take_splices(&mut self) -> Vec<Splices> {
        std::mem::take(&mut self.splices)
    }

    /// Produces the next chunk. With `share_buffers`, large values are spliced instead of copied.
    fn run_slice(
        &mut self,
        state: &State,
        context: ReadContext<impl WatchAccess>,
        share_buffers: bool,
    ) -> Slice {
        let view = if self.reads_current_tree() {
            Some(state.tree.current_view())
        } else {
            state.tree.view(self.view)
        };
        let Some(view) = view.filter(|_| !state.tree.is_outline()) else {
            return Slice::ViewLost;
        };

        let mut chunk = Vec::new();
        let mut splices = Splices::default();
        let reading = Reading::new(state, view, context, share_buffers.then_some(&mut splices));
        let job = self.job.as_mut().map_err(|refusal| *refusal);
        let advanced =
            job.and_then(|job| job.advance(&reading, &self.body, &mut Writer::new(&mut chunk)));

        self.bytes += chunk.len() + splices.bytes();
        self.chunks.push(chunk);
        self.splices.push(splices);

        // A frame's length must fit in an `i32`.
        match (advanced, i32::try_from(HEADER_BYTES + self.bytes)) {
            (Err(refusal), _) => self.refuse(refusal),
            (_, Err(_)) => self.refuse(ErrorCode::MarshallingError.into()),
            (Ok(false), _) => Slice::More,
            (Ok(true), Ok(length)) => self.finish(length),
        }
    }

    /// Ends the read with an error response in place of the output so far.
    fn refuse(&mut self, refusal: Refusal) -> Slice {
        self.splices = vec![Splices::default()];
        let mut out = Vec::new();
        Slice::Done(
            write_refusal(self.request(), self.zxid, refusal, &mut out),
            vec![out],
        )
    }

    /// Inserts the frame's length and the response header among the chunks.
    fn finish(&mut self, mut length: i32) -> Slice {
        let mut chunks = std::mem::take(&mut self.chunks);
        let mut header_at = 0;
        match &self.job {
            Ok(Job::Ephemerals(list)) => list.write_count(&mut chunks[0]),
            // Its output consists of event frames, which precede an empty response.
            Ok(Job::Watches(_)) => {
                length = HEADER_BYTES as i32;
                header_at = chunks.len();
            }
            _ => {}
        }

        let mut header = length.to_be_bytes().to_vec();
        ReplyHeader {
            xid: self.xid,
            zxid: self.zxid,
            error: 0,
        }
        .write(&mut Writer::new(&mut header));
        chunks.insert(header_at, header);
        self.splices.insert(header_at, Splices::default());

        Slice::Done(
            ReadDone {
                error: ErrorCode::Ok,
                malformed: None,
            },
            chunks,
        )
    }
}

impl Job {
    fn begin(
        reading: &Reading<impl WatchAccess>,
        request: ReadRequest,
        w: &mut Writer,
    ) -> Result<Job, Refusal> {
        let ReadRequest { op, body, .. } = request;
        Ok(match op {
            OpCode::GetChildren | OpCode::GetChildren2 => {
                let request = PathWatchRequest::read(&mut Reader::unbounded(body))?;
                let node = reading.readable(&request.path)?;
                reading.watch_children(&request)?;
                Job::Children(Listing::begin(node, op == OpCode::GetChildren2, w))
            }
            // It is never too large, but its response can be postponed.
            OpCode::GetAcl => Job::Acl,
            OpCode::GetEphemerals => Job::Ephemerals(Ephemerals::begin(reading, body, w)?),
            OpCode::MultiRead => Job::Multi(MultiRead::new(reading)),
            OpCode::SetWatches | OpCode::SetWatches2 => {
                Job::Watches(Restore::begin(reading, op, body)?)
            }
            op => unreachable!("{op:?} always fits in one slice"),
        })
    }

    /// Returns whether the output is complete.
    fn advance(
        &mut self,
        reading: &Reading<impl WatchAccess>,
        body: &[u8],
        w: &mut Writer,
    ) -> Result<bool, Refusal> {
        match self {
            Job::Children(listing) => {
                let is_complete = listing.advance(reading, w);
                if is_complete {
                    reading.count(
                        &PathWatchRequest::read(&mut Reader::unbounded(body))?.path,
                        listing.length,
                    );
                }
                Ok(is_complete)
            }
            Job::Acl => reading
                .get_acl(&mut Reader::unbounded(body), w)
                .map(|()| true),
            Job::Ephemerals(list) => Ok(list.advance(reading, w)),
            Job::Keeper(job) => job.advance(reading, body, w),
            Job::Multi(multi) => {
                let mut completed = Vec::new();
                let is_complete = multi.advance(reading, body, w, &mut completed)?;
                reading.count_all(completed);
                Ok(is_complete)
            }
            Job::Watches(restore) => Ok(restore.advance(reading, body, w.out)?),
        }
    }
}
