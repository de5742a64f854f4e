//! addWatch, checkWatches, removeWatches, setWatches, setWatches2.

use super::{PATH_WORK, ReadRequest, Reading, Refusal};
use crate::auth::AclMemo;
use crate::interface::options::Options;
use crate::state::{Caller, State, WatchAccess};
use crate::watch::{self, WatchKind, WatchTable, WatcherType};
use oxkeeper_proto::client::{
    AddWatchRequest, SetWatches2Request, SetWatchesRequest, WatchesRequest,
};
use oxkeeper_proto::jute::{DecodeError, Reader, Strings, Writer};
use oxkeeper_types::{Acl, ErrorCode, Id, OpCode, Perms, Zxid};

/// Restoring a watch also updates the watch table.
const RESTORE_WORK: usize = 2 * PATH_WORK;

/// The progress of a sliced setWatches. Each watch is restored atomically against the current tree,
/// as if the client had split its request, which ZooKeeper's clients do too.
#[derive(Debug)]
pub(super) struct Restore {
    relative_zxid: Zxid,
    /// The lengths of the request's lists, without the paths that are done.
    left: Vec<usize>,
    /// The current list, and the offset of its next path in the request's body.
    list: usize,
    offset: usize,
}

impl Restore {
    pub(crate) fn begin(
        reading: &Reading<impl WatchAccess>,
        op: OpCode,
        body: &[u8],
    ) -> Result<Restore, Refusal> {
        let mut request = reading.admit_restore(op, body)?;
        let left = lists(&mut request).map(|list| list.len()).into();
        // The first path follows the zxid and a count.
        Ok(Restore {
            relative_zxid: request.relative_zxid,
            left,
            list: 0,
            offset: 12,
        })
    }

    /// Appends missed events. Returns whether all watches are restored.
    pub(crate) fn advance(
        &mut self,
        reading: &Reading<impl WatchAccess>,
        body: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<bool, DecodeError> {
        // The paths that fit in this slice form a request of their own.
        let mut part = SetWatches2Request {
            relative_zxid: self.relative_zxid,
            data: Vec::new(),
            exist: Vec::new(),
            child: Vec::new(),
            persistent: Vec::new(),
            recursive: Vec::new(),
        };

        while let Some(left) = self.left.get_mut(self.list) {
            if *left == 0 {
                // Skip the next list's count.
                self.list += 1;
                self.offset += 4;
                continue;
            }

            let mut r = Reader::unbounded(&body[self.offset..]);
            lists(&mut part)[self.list].push(r.required_string()?);
            *left -= 1;
            self.offset += r.position();
            if !reading.spend(RESTORE_WORK * r.position()) {
                break;
            }
        }

        reading.restore(&part, out);
        Ok(self.list == self.left.len())
    }
}

/// In wire order.
fn lists<'r, 'a>(request: &'r mut SetWatches2Request<'a>) -> [&'r mut Strings<'a>; 5] {
    let SetWatches2Request {
        data,
        exist,
        child,
        persistent,
        recursive,
        ..
    } = request;
    [data, exist, child, persistent, recursive]
}

fn read_set_watches(op: OpCode, body: &[u8]) -> Result<SetWatches2Request<'_>, DecodeError> {
    let r = &mut Reader::unbounded(body);
    if op == OpCode::SetWatches2 {
        return SetWatches2Request::read(r);
    }

    let SetWatchesRequest {
        relative_zxid,
        data,
        exist,
        child,
    } = SetWatchesRequest::read(r)?;
    Ok(SetWatches2Request {
        relative_zxid,
        data,
        exist,
        child,
        persistent: Vec::new(),
        recursive: Vec::new(),
    })
}

impl WatchTable {
    /// Whether a setWatches would fail for lack of memory. Not API.
    #[doc(hidden)]
    pub fn denies_restore(&self, request: ReadRequest) -> bool {
        read_set_watches(request.op, request.body).is_ok_and(|mut watches| {
            self.admit_restored(path_count(&mut watches), request.body.len())
                .is_err()
        })
    }
}

fn path_count(request: &mut SetWatches2Request) -> usize {
    lists(request).iter().map(|list| list.len()).sum()
}

impl State {
    /// The size of the events that a setWatches would send. It changes nothing. Not API.
    #[doc(hidden)]
    pub fn missed_events_bytes(
        &self,
        options: &Options,
        caller: &Caller,
        request: ReadRequest,
    ) -> usize {
        let acl_memo = AclMemo::default();
        let may_read =
            |acl: Option<&[Acl]>, ids: &[Id]| acl_memo.allowed(options, acl, Perms::READ, ids);

        read_set_watches(request.op, request.body).map_or(0, |request| {
            watch::missed_bytes(&self.tree, caller, &request, &may_read)
        })
    }
}

impl<W: WatchAccess> Reading<'_, W> {
    /// A successful response carries the error code 0 as its body. ACLs are checked when events
    /// fire, not here.
    pub(super) fn add_watch(&self, r: &mut Reader, w: &mut Writer) -> Result<(), Refusal> {
        let request = AddWatchRequest::read(r)?;
        let kind = match request.mode {
            0 => WatchKind::Persistent,
            1 => WatchKind::PersistentRecursive,
            mode => {
                return Err(DecodeError::Unknown {
                    at: r.position(),
                    what: "watch mode",
                    value: mode.into(),
                }
                .into());
            }
        };

        // ZooKeeper accepts a null path. No event can match it, so nothing is stored.
        if let Some(path) = request.path {
            self.register(&path, kind)?;
        }
        w.int(0);
        Ok(())
    }

    pub(super) fn check_watches(&self, r: &mut Reader) -> Result<(), Refusal> {
        let (request, kind) = read_watches_request(r)?;
        let found = request.path.is_some_and(|path| {
            self.watches
                .with(|table| table.contains(self.caller.conn, &path, kind))
        });
        if found {
            Ok(())
        } else {
            Err(ErrorCode::NoWatcher.into())
        }
    }

    pub(super) fn remove_watches(&self, r: &mut Reader) -> Result<(), Refusal> {
        let (request, kind) = read_watches_request(r)?;
        let found = request.path.is_some_and(|path| {
            self.watches
                .with(|table| table.remove(self.caller.conn, &path, kind))
        });
        if found {
            Ok(())
        } else {
            Err(ErrorCode::NoWatcher.into())
        }
    }

    /// Registers what a client had before it reconnected, and appends an event for each thing it
    /// missed.
    pub(super) fn restore_watches(
        &self,
        op: OpCode,
        body: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        self.require_room(RESTORE_WORK * body.len())?;
        self.spend(RESTORE_WORK * body.len());
        self.restore(&self.admit_restore(op, body)?, out);
        Ok(())
    }

    /// Decodes a setWatches, and checks that the table has memory for all of it.
    ///
    /// A client ignores the error of a setWatches, so the I/O layer must close its connection
    /// instead of responding.
    fn admit_restore<'b>(
        &self,
        op: OpCode,
        body: &'b [u8],
    ) -> Result<SetWatches2Request<'b>, Refusal> {
        let mut request = read_set_watches(op, body)?;
        let paths = path_count(&mut request);
        self.watches
            .with(|table| table.admit_restored(paths, body.len()))?;
        Ok(request)
    }

    fn restore(&self, request: &SetWatches2Request, out: &mut Vec<u8>) {
        let Reading {
            state,
            options,
            caller,
            watches,
            acl_memo,
            ..
        } = self;
        let may_read =
            |acl: Option<&[Acl]>, ids: &[Id]| acl_memo.allowed(options, acl, Perms::READ, ids);
        watches.with(|table| watch::restore(&state.tree, table, caller, request, &may_read, out));
    }
}

fn read_watches_request<'a>(
    r: &mut Reader<'a>,
) -> Result<(WatchesRequest<'a>, WatcherType), DecodeError> {
    let request = WatchesRequest::read(r)?;
    let value = request.watcher_type;
    let unknown = DecodeError::Unknown {
        at: r.position(),
        what: "watcher type",
        value: value.into(),
    };
    Ok((request, WatcherType::from_number(value).ok_or(unknown)?))
}
