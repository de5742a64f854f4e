//! Turns a source's fuzzy snapshot and its later transactions into one exact snapshot, without
//! memory for the tree. A single backup can therefore run beside a server whose budget is full.

use super::scratch::{Scratch, ScratchWriter};
use crate::archive::manifest::FileEntry;
use crate::archive::segment_writer::read_back;
use crate::archive::slices::{self, Closing};
use crate::console::Progress;
use crate::error::{Error, Result};
use crate::source::Stream;
use bytes::Bytes;
use oxkeeper_proto::jute::Writer;
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_storage::snapshot::{SnapshotOptions, SnapshotWriter};
use oxkeeper_storage::{Dirs, RealDisk};
use oxkeeper_tree::internal::{DigestSum, Slice, encode_node};
use oxkeeper_tree::{ImageLoader, Tree};
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::{AclList, Millis, SessionId, Zxid};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

/// The ID of the open ACL, which a snapshot does not list.
const OPEN_ACL: i64 = -1;

/// What the source has sent.
pub(super) struct Spool {
    snapshot: Scratch,
    /// Each transaction follows its length.
    log: ScratchWriter,
    closing: BTreeSet<SessionId>,
    pub last: Zxid,
}

impl Spool {
    pub(super) fn of_snapshot(stream: &mut dyn Stream, archive: &Path) -> Result<Spool> {
        let mut snapshot = ScratchWriter::create(archive)?;
        let last = stream.copy_snapshot(&mut |bytes| snapshot.append(bytes))?;

        Ok(Spool {
            snapshot: snapshot.finish()?,
            log: ScratchWriter::create(archive)?,
            closing: BTreeSet::new(),
            last,
        })
    }

    /// `entry` is the decoded `txn`.
    pub(super) fn append(&mut self, entry: &TxnEntry, txn: &[u8]) {
        self.log.append(&txn.len().to_ne_bytes());
        self.log.append(txn);

        self.last = entry.header.zxid;
        if matches!(entry.txn, Txn::CloseSession { .. }) {
            self.closing.insert(entry.header.session);
        }
    }

    /// Replays the transactions on the snapshot, and shows each slice of the result to `visit`.
    pub(super) fn merge(
        self,
        archive: &Path,
        memory_max: u64,
        mut visit: impl FnMut(&Slice) -> Result,
    ) -> Result<ExactState> {
        let log = self.log.finish()?;
        let progress = Progress::new("Merging the snapshot and the log", None);
        let mut nodes = ScratchWriter::create(archive)?;
        let mut acls = BTreeMap::new();
        let mut sessions = Vec::new();

        let digest = slices::for_each(
            memory_max,
            &Closing::new(self.closing),
            |loader| rebuild(loader, &self.snapshot, &log),
            |slice| {
                sessions = slice.tree.sessions().iter().collect();
                encode_nodes(&slice, &mut acls, |record| {
                    nodes.append(record);
                    progress.advance(record.len());
                });
                visit(&slice)
            },
        )?;

        Ok(ExactState {
            zxid: self.last,
            digest,
            sessions,
            acls,
            nodes: nodes.finish()?,
        })
    }
}

fn rebuild(mut loader: ImageLoader, snapshot: &Scratch, log: &Scratch) -> Result<Tree> {
    let invalid = |error| Error::Inconsistent(format!("cannot load the server's {error}"));
    snapshot.read_chunks(|chunk| loader.feed(chunk).map(drop).map_err(invalid))?;
    let mut tree = loader.finish().map_err(invalid)?.tree;

    log.read(|reader| {
        let mut txn = vec![0; usize::from_ne_bytes(reader.array()?)];
        reader.fill(&mut txn)?;
        tree.replay_within_bounds(&super::recorder::decode(&Bytes::from(txn))?);
        Ok(())
    })?;
    Ok(tree)
}

/// Passes each node to `out` as a snapshot's record, and gives new ACLs the next IDs.
fn encode_nodes(slice: &Slice, acls: &mut BTreeMap<AclList, i64>, mut out: impl FnMut(&[u8])) {
    let open = open_acl();
    let mut record = Vec::new();

    for (path, node) in slice.nodes("") {
        let next = acls.len() as i64 + 1;
        let acl = if node.acl()[..] == open[..] {
            OPEN_ACL
        } else {
            *acls.entry(node.acl().clone()).or_insert(next)
        };

        record.clear();
        let mut w = Writer::new(&mut record);
        encode_node(&path, node.data(), acl, &node.stat_persisted(), &mut w);
        out(&record);
    }
}

/// The parts of a snapshot's body.
pub(super) struct ExactState {
    pub zxid: Zxid,
    pub digest: DigestSum,
    sessions: Vec<(SessionId, Millis)>,
    acls: BTreeMap<AclList, i64>,
    nodes: Scratch,
}

impl ExactState {
    pub(super) fn write_snapshot(self, dir: &Path) -> Result<FileEntry> {
        let dirs = Dirs {
            snapshots: dir.into(),
            logs: dir.into(),
        };
        let options = SnapshotOptions::default();
        let mut file =
            SnapshotWriter::create(Arc::new(RealDisk), &dirs, self.zxid, options.compression)?;

        let progress = Progress::new("Writing the snapshot", None);
        file.write(&self.tables())?;
        self.nodes.read_chunks(|chunk| {
            progress.advance(chunk.len());
            Ok(file.write(chunk)?)
        })?;
        let mut end_mark = Vec::new();
        Writer::new(&mut end_mark).string("/");
        file.write(&end_mark)?;
        drop(progress);

        read_back(&file.finish(&options.trailers(self.zxid, self.digest.value()))?)
    }

    fn tables(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut w = Writer::new(&mut bytes);

        w.count(self.sessions.len());
        for (session, timeout) in &self.sessions {
            w.long(session.0);
            w.int(timeout.0 as i32);
        }
        w.count(self.acls.len());
        for (list, id) in &self.acls {
            w.long(*id);
            w.acl_list(list);
        }

        bytes
    }
}
