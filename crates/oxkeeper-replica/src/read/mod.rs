//! Serves reads from [`State`] under the read lock, on the thread that received them. Each appends
//! its response frame; setWatches puts the missed events before it. Reading and setting a watch are
//! atomic.
//!
//! The checks follow ZooKeeper's order (`FinalRequestProcessor.processRequest`): decoding,
//! existence, ACL. The common paths do not allocate.
//!
//! Work is measured in bytes: what a read copies, plus a weight for each node that it visits. A
//! read that needs more than its caller allows becomes a [`SlicedRead`].

mod acl;
mod children;
mod data;
pub(crate) mod limits;
pub(crate) mod multi;
pub(crate) mod pipelined;
mod session;
mod sliced;
mod watches;

use crate::auth::AclMemo;
use crate::interface::options::Options;
use crate::observability::namespaces::Namespaces;
use crate::state::{Caller, State, WatchAccess};
pub(crate) use multi::ResponseLimits;
use oxkeeper_proto::client::{ReplyHeader, XID_PING, write_multi_results};
use oxkeeper_proto::frame;
use oxkeeper_proto::internal::{SharedBytes, Splices};
use oxkeeper_proto::jute::{DecodeError, Reader, Writer};
use oxkeeper_tree::{Node, View, ViewNode};
use oxkeeper_types::{AclList, ErrorCode, OpCode, Perms, Xid, Zxid};
pub use sliced::{Slice, SlicedRead};
use std::cell::{Cell, RefCell};

/// The work of visiting a node, which is mostly a cache miss.
pub(crate) const ITEM_WORK: usize = 96;

/// The work per byte of a request that consists of paths to look up.
pub(crate) const PATH_WORK: usize = 12;

/// Copying fewer bytes is cheaper than another part in a vectored write.
const SPLICED_BYTES_MIN: usize = 1 << 10;

/// Why a read fails.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Refusal {
    /// Not an error: the read exceeds [`ReadContext::work_max`], and has had no effect.
    TooLarge,
    Code(ErrorCode),
    /// Reported as `MarshallingError`; the connection stays open.
    Malformed(DecodeError),
    /// Like a malformed request, but ZooKeeper has already begun its response: an empty result list
    /// follows the header.
    WritesInMultiRead,
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Refusal {
        Refusal::Code(code)
    }
}

impl From<DecodeError> for Refusal {
    fn from(error: DecodeError) -> Refusal {
        Refusal::Malformed(error)
    }
}

/// The outcome of a read, for the metrics and the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReadDone {
    pub error: ErrorCode,
    /// Why the body could not be decoded, where that is the error.
    pub malformed: Option<DecodeError>,
}

/// A read (see [`OpCode::is_read`]). `body` follows the request header.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest<'a> {
    pub xid: Xid,
    pub op: OpCode,
    pub body: &'a [u8],
}

/// What a read needs besides the tree.
pub struct ReadContext<'a, W> {
    pub options: &'a Options,
    pub caller: &'a Caller<'a>,
    pub watches: &'a W,
    /// Records the read.
    pub reads: &'a mut Namespaces,
    /// The limit for one acquisition of the lock. A single node is never split.
    pub work_max: usize,
}

/// One read, or one slice of it.
pub(crate) struct Reading<'a, W> {
    pub state: &'a State,
    pub view: View<'a>,
    pub options: &'a Options,
    pub caller: &'a Caller<'a>,
    pub watches: &'a W,
    pub reads: RefCell<&'a mut Namespaces>,
    pub acl_memo: AclMemo,
    /// Receives the shared buffers. Without it they are copied.
    splices: Option<RefCell<&'a mut Splices>>,
    spliced_bytes: Cell<usize>,
    /// Memory is short, so it also shares the values that are faster to copy.
    shares_all: bool,
    work: Cell<usize>,
    work_max: usize,
}

impl State {
    /// Like [`State::read_within`], without a limit.
    #[allow(clippy::too_many_arguments)] // Each has a different owner.
    pub fn read(
        &self,
        options: &Options,
        caller: &Caller,
        watches: &impl WatchAccess,
        reads: &mut Namespaces,
        xid: Xid,
        op: OpCode,
        body: &[u8],
        out: &mut Vec<u8>,
    ) -> ReadDone {
        let context = ReadContext {
            options,
            caller,
            watches,
            reads,
            work_max: usize::MAX,
        };
        self.read_within(context, ReadRequest { xid, op, body }, out)
            .expect("there is no limit")
            .0
    }

    /// Serves one read, and also returns the work that it did on lists. `None` if it must become a
    /// [`SlicedRead`].
    #[inline]
    pub fn read_within(
        &self,
        context: ReadContext<impl WatchAccess>,
        request: ReadRequest,
        out: &mut Vec<u8>,
    ) -> Option<(ReadDone, usize)> {
        self.read_shared(context, request, out, None)
    }

    /// Like [`State::read_within`]. Given the `splices` of `out`, it adds large values and listings
    /// there without a copy. Not API.
    #[inline]
    #[doc(hidden)]
    pub fn read_shared(
        &self,
        context: ReadContext<impl WatchAccess>,
        mut request: ReadRequest,
        out: &mut Vec<u8>,
        splices: Option<&mut Splices>,
    ) -> Option<(ReadDone, usize)> {
        let reading = Reading::new(self, self.tree.current_view(), context, splices);
        // The events that a setWatches has missed precede its response.
        let restored = match request.op {
            OpCode::SetWatches | OpCode::SetWatches2 => {
                reading.restore_watches(request.op, request.body, out)
            }
            _ => Ok(()),
        };
        if request.op == OpCode::Ping {
            request.xid = XID_PING;
        }

        reading.respond(request, out, |w| {
            restored.and_then(|()| reading.write_body(request.op, request.body, w))
        })
    }
}

/// Appends an error response.
fn write_refusal(
    request: ReadRequest,
    zxid: Zxid,
    refusal: Refusal,
    out: &mut Vec<u8>,
) -> ReadDone {
    let malformed = |error| ReadDone {
        error: ErrorCode::MarshallingError,
        malformed: Some(error),
    };
    let (done, empty_results) = match refusal {
        Refusal::Code(error) => (
            ReadDone {
                error,
                malformed: None,
            },
            false,
        ),
        // ZooKeeper has already begun the result list when it finds a null path in a multiRead.
        Refusal::Malformed(error) => (
            malformed(error),
            request.op == OpCode::MultiRead && matches!(error, DecodeError::Null { .. }),
        ),
        Refusal::WritesInMultiRead => (malformed(DecodeError::MixedMulti { at: 0 }), true),
        Refusal::TooLarge => unreachable!("{:?} is sliced instead", request.op),
    };

    frame::append(out, |out| {
        ReplyHeader {
            xid: request.xid,
            zxid,
            error: done.error.number(),
        }
        .write(&mut Writer::new(out));
        if empty_results {
            write_multi_results(&[], &mut Writer::new(out));
        }
    });
    done
}

impl<'a, W: WatchAccess> Reading<'a, W> {
    pub(crate) fn new(
        state: &'a State,
        view: View<'a>,
        context: ReadContext<'a, W>,
        splices: Option<&'a mut Splices>,
    ) -> Reading<'a, W> {
        let ReadContext {
            options,
            caller,
            watches,
            reads,
            work_max,
        } = context;
        let reads = RefCell::new(reads);
        let acl_memo = AclMemo::default();
        let work = Cell::new(0);
        let splices = splices.map(RefCell::new);
        let spliced_bytes = Cell::new(0);
        Reading {
            state,
            view,
            options,
            caller,
            watches,
            reads,
            acl_memo,
            splices,
            spliced_bytes,
            shares_all: false,
            work,
            work_max,
        }
    }

    /// Appends the response whose body `write_body` writes, or its error. Returns what
    /// [`State::read_within`] does.
    #[inline]
    pub(crate) fn respond(
        &self,
        request: ReadRequest,
        out: &mut Vec<u8>,
        write_body: impl FnOnce(&mut Writer) -> Result<(), Refusal>,
    ) -> Option<(ReadDone, usize)> {
        let start = out.len();
        let zxid = self.state.tree.last_processed();
        let mut result = Ok(());
        frame::append(out, |out| {
            let mut w = Writer::new(out);
            ReplyHeader {
                xid: request.xid,
                zxid,
                error: 0,
            }
            .write(&mut w);
            result = write_body(&mut w);
        });
        if self.spliced_bytes.get() > 0 {
            result = result.and_then(|()| self.correct_length(&mut out[start..]));
        }

        let Err(refusal) = result else {
            return Some((
                ReadDone {
                    error: ErrorCode::Ok,
                    malformed: None,
                },
                self.work.get(),
            ));
        };

        // Discard the partial response.
        out.truncate(start);
        if let Some(splices) = &self.splices {
            splices.borrow_mut().truncate(start);
        }
        match refusal {
            Refusal::TooLarge => None,
            _ => Some((write_refusal(request, zxid, refusal, out), self.work.get())),
        }
    }

    /// Includes the shared buffers in the frame's length.
    fn correct_length(&self, frame: &mut [u8]) -> Result<(), Refusal> {
        let (word, body) = frame
            .split_first_chunk_mut()
            .expect("a frame starts with its length");
        let length = i32::try_from(body.len() + self.spliced_bytes.get())
            .map_err(|_| ErrorCode::MarshallingError)?;
        *word = length.to_be_bytes();
        Ok(())
    }

    /// Writes a node's data, which it has as `shared` too if it is large. Returns the number of
    /// bytes that it copied.
    #[inline]
    pub(crate) fn write_data(
        &self,
        data: Option<&[u8]>,
        shared: Option<SharedBytes>,
        w: &mut Writer,
    ) -> usize {
        let Some(shared) = shared else {
            w.buffer(data);
            return data.map_or(0, <[u8]>::len);
        };

        w.count(shared.len());
        self.write_shared(&shared, w)
    }

    /// The data of a node, if it should be shared.
    fn shared_data_of(&self, node: ViewNode) -> Option<SharedBytes> {
        if self.shares_all {
            node.shareable_data()
        } else {
            node.shared_data()
        }
    }

    /// Splices a shared buffer into the output if that is possible and worthwhile, and copies it
    /// otherwise. Returns the number of bytes that it copied.
    fn write_shared(&self, buffer: &SharedBytes, w: &mut Writer) -> usize {
        let Some(splices) = self
            .splices
            .as_ref()
            .filter(|_| buffer.len() >= SPLICED_BYTES_MIN)
        else {
            w.out.extend_from_slice(buffer);
            return buffer.len();
        };

        splices.borrow_mut().push(w.out.len(), buffer.clone());
        self.spliced_bytes
            .set(self.spliced_bytes.get() + buffer.len());
        0
    }

    /// The position in the output, including this read's shared buffers.
    fn position(&self, w: &Writer) -> usize {
        w.out.len() + self.spliced_bytes.get()
    }

    /// Records work. Returns whether there is room for more.
    #[inline]
    pub(crate) fn spend(&self, work: usize) -> bool {
        self.work.set(self.work.get() + work);
        self.work.get() < self.work_max
    }

    /// Fails early for a read that is known to need this much work.
    pub(crate) fn require_room(&self, work: usize) -> Result<(), Refusal> {
        if work > self.work_max {
            Err(Refusal::TooLarge)
        } else {
            Ok(())
        }
    }

    fn write_body(&self, op: OpCode, body: &[u8], w: &mut Writer) -> Result<(), Refusal> {
        let r = &mut Reader::unbounded(body);
        match op {
            OpCode::Ping | OpCode::SetWatches | OpCode::SetWatches2 => Ok(()),
            OpCode::Exists => self.exists(r, w),
            OpCode::GetData => self.get_data(r, w),
            OpCode::GetAcl => self.get_acl(r, w),
            OpCode::GetChildren => self.get_children(r, w, false),
            OpCode::GetChildren2 => self.get_children(r, w, true),
            OpCode::GetAllChildrenNumber => self.get_all_children_number(r, w),
            OpCode::GetEphemerals => self.get_ephemerals(body, w),
            OpCode::WhoAmI => self.who_am_i(w),
            OpCode::MultiRead => self.multi_read(body, w),
            OpCode::AddWatch => self.add_watch(r, w),
            OpCode::CheckWatches => self.check_watches(r),
            OpCode::RemoveWatches => self.remove_watches(r),
            op => unreachable!("{op:?} is not a read"),
        }
    }

    /// The node at `path`, if it is there and the caller has one of `perms` on it.
    fn node_with(&self, path: &str, perms: Perms) -> Result<Node<'_>, ErrorCode> {
        let node = self.state.tree.node(path).ok_or(ErrorCode::NoNode)?;
        self.check(&node, perms)?;
        Ok(node)
    }

    /// The node at `path` in this read's view, if the caller may read it.
    pub(crate) fn readable(&self, path: &str) -> Result<ViewNode<'a>, ErrorCode> {
        let node = self.view.node(path).ok_or(ErrorCode::NoNode)?;
        self.check_acl(node.acl(), Perms::READ)?;
        Ok(node)
    }

    /// Records a read of `bytes` in the metrics of the path's namespace.
    pub(crate) fn count(&self, path: &str, bytes: usize) {
        self.reads.borrow_mut().read(path, bytes);
    }

    fn check(&self, node: &Node, perms: Perms) -> Result<(), ErrorCode> {
        self.check_acl(self.state.tree.acl_of(node), perms)
    }

    pub(crate) fn check_acl(&self, acl: Option<&AclList>, perms: Perms) -> Result<(), ErrorCode> {
        let acl = acl.map(|list| &**list);
        if self
            .acl_memo
            .allowed(self.options, acl, perms, self.caller.auth)
        {
            Ok(())
        } else {
            Err(ErrorCode::NoAuth)
        }
    }
}
