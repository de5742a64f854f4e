//! Reads that arrive while their connection has a write or sync in flight. The core serves them
//! during apply, so that the connection's later writes need not wait. `clients::reads` decides
//! when.

use super::limits::MultiReadLimits;
use super::{ReadContext, ReadDone, ReadRequest, Reading, SlicedRead, write_refusal};
use crate::interface::input::Submitted;
use crate::interface::options::Options;
use crate::keeper::KeeperRead;
use crate::observability::namespaces::Namespaces;
use crate::state::{Caller, State, WatchAccess};
use crate::watch::{WatchKind, WatchTable};
use oxkeeper_proto::client::{MultiOp, read_multi_op};
use oxkeeper_proto::internal::Splices;
use oxkeeper_proto::jute::Reader;
use oxkeeper_tree::ViewId;
use oxkeeper_types::{ConnId, ErrorCode, OpCode, Zxid};
use std::cell::Cell;

/// Holds a stat and a small value without growing.
const FRAME_BYTES_TYPICAL: usize = 256;

/// A header, a length and a stat in the response to a multiRead.
const PART_BYTES: usize = 81;

/// Any read but setWatches. It must reach the replica before the connection's next write or sync,
/// and be served before its closeSession is submitted.
#[derive(Debug)]
pub struct PipelinedRead {
    pub submitted: Submitted,
    /// How many writes and syncs the connection has submitted before it.
    pub after: u64,
    pub keeper: Option<KeeperRead>,
    /// See [`ReadContext::work_max`].
    pub work_max: usize,
    /// For the I/O layer's metrics, in microseconds.
    pub arrived: u64,
}

#[derive(Debug)]
pub enum Response {
    Complete {
        done: ReadDone,
        frame: Vec<u8>,
        splices: Splices,
    },
    /// The I/O layer preserves the view, runs the slices, and withholds the connection's later
    /// output meanwhile. The batch ends here.
    Sliced { read: Box<SlicedRead>, view: ViewId },
}

impl Response {
    /// Its size so far.
    pub fn bytes(&self) -> usize {
        match self {
            Response::Complete { frame, splices, .. } => frame.len() + splices.bytes(),
            Response::Sliced { read, .. } => read.bytes(),
        }
    }
}

#[derive(Debug)]
pub struct ServedRead {
    pub read: PipelinedRead,
    /// The last transaction that it has seen.
    pub zxid: Zxid,
    pub response: Response,
}

#[derive(Debug, Default)]
pub struct ReadEffects {
    /// In order, each with the number of [deliveries](crate::Outputs::deliveries) that precede it.
    pub served: Vec<(usize, ServedRead)>,
    /// The totals of all pipelined reads.
    pub namespaces: Namespaces,
}

/// Notes the watch that a read sets, without registering it.
#[derive(Default)]
pub(crate) struct NotedWatch(pub Cell<Option<(String, WatchKind)>>, MultiReadLimits);

impl NotedWatch {
    /// For a read that stands in for one on `table`.
    pub(crate) fn instead_of(table: &mut WatchTable) -> NotedWatch {
        NotedWatch(Cell::default(), table.limits_mut().multi_read)
    }
}

impl WatchAccess for NotedWatch {
    fn with<R>(&self, f: impl FnOnce(&mut WatchTable) -> R) -> R {
        let mut table = WatchTable::default();
        table.limits_mut().multi_read = self.1;
        f(&mut table)
    }

    fn register(&self, _: ConnId, path: &str, kind: WatchKind) -> Result<(), ErrorCode> {
        self.0.set(Some((path.to_owned(), kind)));
        Ok(())
    }
}

impl PipelinedRead {
    pub fn request(&self) -> ReadRequest<'_> {
        ReadRequest {
            xid: self.submitted.xid,
            op: self.submitted.op,
            body: &self.submitted.body,
        }
    }

    /// A response of up to this size, normally 2 KiB, is sent as it was built.
    pub fn small_response_bytes(&self) -> usize {
        self.work_max / 128
    }

    /// Calls `read` with the identities that the connection had when the request arrived.
    pub fn with_context<W, T>(
        &self,
        options: &Options,
        watches: &W,
        reads: &mut Namespaces,
        read: impl FnOnce(ReadContext<W>) -> T,
    ) -> T {
        let Submitted {
            conn,
            session,
            ref auth,
            ..
        } = self.submitted;
        let caller = &Caller {
            conn,
            session,
            auth,
        };
        read(ReadContext {
            options,
            caller,
            watches,
            reads,
            work_max: self.work_max,
        })
    }

    /// Roughly the size of its response on the current tree. `None` if it is large and only slices
    /// could tell.
    pub fn estimate(&self, state: &State, options: &Options) -> Option<usize> {
        let ReadRequest { op, body, .. } = self.request();
        let mut reader = Reader::unbounded(body);
        let mut of_path = |bytes: fn(&State, &str) -> usize| {
            let path = reader.required_string();
            Some(path.map_or(0, |path| bytes(state, &path)))
        };

        match (op, self.keeper) {
            (
                OpCode::Exists
                | OpCode::Ping
                | OpCode::AddWatch
                | OpCode::CheckWatches
                | OpCode::RemoveWatches,
                _,
            ) => Some(0),
            (OpCode::GetData, _) => of_path(value_bytes),
            (OpCode::GetChildren | OpCode::GetChildren2, None) => of_path(listing_bytes),
            (OpCode::MultiRead, None) => {
                let parts = std::iter::from_fn(|| read_multi_op(&mut reader).ok().flatten());
                let sizes = parts.map(|part| match part {
                    MultiOp::GetData(get) => value_bytes(state, &get.path),
                    MultiOp::GetChildren(list) => listing_bytes(state, &list.path),
                    _ => 0,
                });
                Some(sizes.map(|bytes| PART_BYTES + bytes).sum())
            }
            _ => {
                let trial = self.try_serve(
                    state,
                    options,
                    &NotedWatch::default(),
                    &mut Namespaces::default(),
                );
                trial.map(|(response, _)| response.bytes())
            }
        }
    }

    /// Returns the response and its work, unless the read needs slices.
    fn try_serve(
        &self,
        state: &State,
        options: &Options,
        watches: &impl WatchAccess,
        reads: &mut Namespaces,
    ) -> Option<(Response, usize)> {
        let mut frame = Vec::with_capacity(FRAME_BYTES_TYPICAL);
        let mut splices = Splices::default();
        let (done, work) =
            self.with_context(options, watches, reads, |context| match self.keeper {
                Some(keeper) => keeper.serve_shared(
                    state,
                    context,
                    self.request(),
                    &mut frame,
                    Some(&mut splices),
                ),
                None => state.read_shared(context, self.request(), &mut frame, Some(&mut splices)),
            })?;

        let work = work.max(frame.len());
        Some((
            Response::Complete {
                done,
                frame,
                splices,
            },
            work,
        ))
    }

    /// Serves the read from the current tree, and also returns its work. That of a sliced read
    /// exceeds any limit, because the tree must not change until the I/O layer has preserved the
    /// view.
    pub(crate) fn serve(
        self,
        state: &State,
        options: &Options,
        watches: &impl WatchAccess,
        effects: &mut ReadEffects,
    ) -> (ServedRead, usize) {
        let complete = self.try_serve(state, options, watches, &mut effects.namespaces);
        let (response, work) = complete.unwrap_or_else(|| {
            let read = self.begin_sliced(state, options, watches, &mut effects.namespaces);
            let view = state.tree.view_id();
            (Response::Sliced { read, view }, usize::MAX)
        });

        let served = ServedRead {
            read: self,
            zxid: state.tree.last_processed(),
            response,
        };
        (served, work)
    }

    /// The response to a getData or a multiRead that has succeeded on this tree, with as few bytes of
    /// its own as possible. `None` for other reads.
    fn repeat_shared(
        &self,
        state: &State,
        options: &Options,
        watches: &impl WatchAccess,
    ) -> Option<(Vec<u8>, Splices)> {
        let request = self.request();
        if !matches!(
            (request.op, self.keeper),
            (OpCode::GetData | OpCode::MultiRead, None)
        ) {
            return None;
        }

        let mut frame = Vec::new();
        let mut splices = Splices::default();
        self.with_context(options, watches, &mut Namespaces::default(), |context| {
            let reading = Reading {
                shares_all: true,
                ..Reading::new(
                    state,
                    state.tree.current_view(),
                    context,
                    Some(&mut splices),
                )
            };
            reading.respond(request, &mut frame, |w| match request.op {
                OpCode::GetData => reading.repeat_get_data(request.body, w),
                _ => reading.multi_read(request.body, w),
            })
        })?;
        Some((frame, splices))
    }

    fn begin_sliced(
        &self,
        state: &State,
        options: &Options,
        watches: &impl WatchAccess,
        reads: &mut Namespaces,
    ) -> Box<SlicedRead> {
        let read = self.with_context(options, watches, reads, |context| match self.keeper {
            Some(keeper) => SlicedRead::begin_keeper(state, context, self.request(), keeper),
            None => SlicedRead::begin(state, context, self.request()),
        });
        Box::new(read)
    }
}

fn value_bytes(state: &State, path: &str) -> usize {
    let node = state.tree.current_view().node(path);
    node.and_then(|node| node.data()).map_or(0, <[u8]>::len)
}

/// Assumes that all names are as long as the first.
fn listing_bytes(state: &State, path: &str) -> usize {
    let view = state.tree.current_view();
    let Some(mut children) = view.node(path).map(|node| node.children()) else {
        return 0;
    };

    let count = children.remaining();
    view.next(&mut children)
        .map_or(0, |first| count * (size_of::<i32>() + first.name().len()))
}

impl ServedRead {
    /// Whether its response is worth [reducing](ServedRead::reduce) if there is no room for it.
    pub fn is_reducible(&self) -> bool {
        let Response::Complete { done, frame, .. } = &self.response else {
            return false;
        };

        frame.len() > self.read.small_response_bytes()
            && done.error == ErrorCode::Ok
            && matches!(
                self.read.submitted.op,
                OpCode::GetData
                    | OpCode::GetAcl
                    | OpCode::GetChildren
                    | OpCode::GetChildren2
                    | OpCode::GetEphemerals
                    | OpCode::MultiRead
            )
    }

    /// Replaces the response with one that shares its values with the tree. If that is still large,
    /// it is postponed: a sliced read builds it later, whose view may cost far more than it saves.
    ///
    /// Does nothing if the tree has changed, as it has for a read that a suspension has deferred.
    pub fn reduce(&mut self, state: &State, options: &Options, watches: &impl WatchAccess) {
        let Response::Complete { done, .. } = self.response else {
            return;
        };
        if self.zxid != state.tree.last_processed() {
            return;
        }

        let read = &self.read;
        let unused = &watches.with(NotedWatch::instead_of);
        let shared = read
            .repeat_shared(state, options, unused)
            .filter(|(frame, _)| {
                read.submitted.op == OpCode::GetData || frame.len() <= read.small_response_bytes()
            });

        self.response = match shared {
            Some((frame, splices)) => Response::Complete {
                done,
                frame,
                splices,
            },
            None => Response::Sliced {
                read: read.begin_sliced(state, options, unused, &mut Namespaces::default()),
                view: state.tree.view_id(),
            },
        };
    }

    /// For a read that was served with a [`NotedWatch`]: does its work on the real table, which may
    /// change the response.
    pub(crate) fn settle_watch(
        &mut self,
        noted: Option<(String, WatchKind)>,
        state: &State,
        options: &Options,
        watches: &impl WatchAccess,
    ) {
        let request = self.read.request();
        let status = if matches!(request.op, OpCode::CheckWatches | OpCode::RemoveWatches) {
            match self
                .read
                .try_serve(state, options, watches, &mut Namespaces::default())
            {
                Some((Response::Complete { done, .. }, _)) => Some(done.error),
                _ => unreachable!("{:?} always fits in one slice", request.op),
            }
        } else {
            noted.and_then(|(path, kind)| {
                watches
                    .register(self.read.submitted.conn, &path, kind)
                    .err()
            })
        };

        // The code may be `Ok`: a successful checkWatches or removeWatches has no body either.
        if let Some(code) = status {
            let mut frame = Vec::new();
            let done = write_refusal(request, self.zxid, code.into(), &mut frame);
            self.response = Response::Complete {
                done,
                frame,
                splices: Splices::default(),
            };
        }
    }
}
