//! Follows the digests during replay, to find transactions that are missing between two epochs.
//!
//! Zxids do not show where an epoch ended, so a log that was overwritten with an older copy of
//! itself looks complete. The digests of the next epoch then differ. That alone proves nothing:
//! ZooKeeper writes some wrong digests, and its members can differ in ways that no client sees. A
//! gap therefore needs a second piece of evidence, from `.history` or from the transactions'
//! version counters.
//!
//! Suppose that epoch 1 ended at ⟨1, 9⟩, but the log goes from ⟨1, 5⟩ to ⟨2, 1⟩, and the digests
//! differ from there on. The gap is proven if `.history` records that the leader of epoch 2 started
//! after ⟨1, 9⟩. It is also proven if the digest matched at ⟨1, 5⟩, and a later transaction sets a
//! node's version from 3 to 5.

use super::history_file::HistoryRecord;
use crate::disk::Disk;
use crate::error::{StorageError, StorageResult};
use crate::log::RawRecord;
use crate::log::order::is_next_number;
use crate::names::Dirs;
use oxkeeper_proto::txn::Txn;
use oxkeeper_tree::{DigestCheck, Tree, is_digested};
use oxkeeper_types::Zxid;
use oxkeeper_types::history::{Term, TermKind};
use std::path::{Path, PathBuf};

const ADVICE: &str = "A log file is missing, or was overwritten with an older copy. If the rest \
                      of the ensemble is healthy, run `oxkeeper resolve --discard ZOO_CFG` so \
                      that this server resyncs. Otherwise restore a backup into an empty directory";

pub(super) struct Continuity {
    is_member: bool,
    last: Zxid,
    /// The last digest that was compared has matched.
    is_verified: bool,
    /// The places since the last matching digest where the zxids skip.
    boundaries: Vec<Boundary>,
    /// A transaction after one of the `boundaries` depends on a write that the tree lacks.
    lacks_a_write: bool,
    mismatch: Option<Mismatch>,
}

struct Boundary {
    path: PathBuf,
    offset: u64,
    last: Zxid,
    next: Zxid,
    /// The tree is known to be exact at `last`, which rules out a fuzzy snapshot.
    is_verified: bool,
}

struct Mismatch {
    zxid: Zxid,
    /// `None` for the digest of the snapshot.
    log: Option<PathBuf>,
}

impl Continuity {
    pub(super) fn new(snapshot: Zxid, snapshot_differs: bool, is_member: bool) -> Continuity {
        Continuity {
            is_member,
            last: snapshot,
            is_verified: false,
            boundaries: Vec::new(),
            lacks_a_write: false,
            mismatch: snapshot_differs.then_some(Mismatch {
                zxid: snapshot,
                log: None,
            }),
        }
    }

    pub(super) fn before_txn(&mut self, tree: &Tree, path: &Path, record: &RawRecord, txn: &Txn) {
        if !tree.options().digest_enabled {
            return;
        }

        if !is_next_number(self.last, record.zxid) {
            self.boundaries.push(Boundary {
                path: path.to_path_buf(),
                offset: record.offset,
                last: self.last,
                next: record.zxid,
                is_verified: self.is_verified,
            });
        }
        self.last = record.zxid;

        // Until replay has caught up with a fuzzy snapshot, a missing node may have been deleted
        // later.
        let needs_evidence = !self.boundaries.is_empty() && !self.lacks_a_write;
        if needs_evidence && !tree.is_awaiting_snapshot_digest() {
            self.lacks_a_write = depends_on_missing_write(tree, txn);
        }
    }

    pub(super) fn after_txn(&mut self, path: &Path, digest: DigestCheck) {
        match digest {
            DigestCheck::Unchecked => {}
            DigestCheck::Mismatch { .. } => {
                self.is_verified = false;
                self.mismatch.get_or_insert_with(|| Mismatch {
                    zxid: self.last,
                    log: Some(path.to_path_buf()),
                });
            }
            DigestCheck::Match => {
                self.is_verified = true;
                self.boundaries.clear();
                self.lacks_a_write = false;

                // A later writer may have recovered the same wrong tree. A standalone server starts
                // a new log with each run.
                self.mismatch.take_if(|mismatch| {
                    let is_same_log = mismatch.log.as_deref().is_none_or(|log| log == path);
                    mismatch.zxid.epoch() == self.last.epoch() && (self.is_member || is_same_log)
                });
            }
        }
    }

    /// The first mismatch that no later digest from the same writer has disproved.
    pub(super) fn lasting_mismatch(&self) -> Option<Zxid> {
        self.mismatch.as_ref().map(|mismatch| mismatch.zxid)
    }

    pub(super) fn lacks_a_write(&self) -> bool {
        self.lacks_a_write
    }

    /// Fails if transactions are proven to be missing, and the last digest shows that their effect
    /// is missing too.
    pub(super) fn refuse_gap(&self, disk: &dyn Disk, dirs: &Dirs) -> StorageResult<()> {
        let ends_in_mismatch = !self.is_verified && self.mismatch.is_some();
        if !ends_in_mismatch || self.boundaries.is_empty() {
            return Ok(());
        }

        let terms = HistoryRecord::load_matching(disk, dirs)?
            .unwrap_or_default()
            .terms;
        let by_history = self
            .boundaries
            .iter()
            .find(|boundary| terms.iter().any(|term| boundary.contradicts(term)));
        let by_counters = self
            .boundaries
            .first()
            .filter(|boundary| boundary.is_verified && self.lacks_a_write);
        let Some(gap) = by_history.or(by_counters) else {
            return Ok(());
        };

        Err(StorageError::Gap {
            path: gap.path.clone(),
            offset: gap.offset,
            last: gap.last,
            got: gap.next,
            advice: ADVICE,
        })
    }
}

impl Boundary {
    /// Whether the leader of the next epoch started after a transaction that is not in the log.
    fn contradicts(&self, term: &Term) -> bool {
        let is_next_leader = term.epoch == self.next.epoch() && term.kind != TermKind::Standalone;
        // The start of an epoch labels snapshots, and is not a transaction.
        is_next_leader && term.after > self.last && term.after.counter() != 0
    }
}

/// Whether `txn` changes a node that the tree lacks, or skips one of its versions.
fn depends_on_missing_write(tree: &Tree, txn: &Txn) -> bool {
    let stat = |path: &str| tree.node(path).map(|node| node.stat_persisted());
    let skips = |current: i32, new: i32| new != -1 && new.wrapping_sub(current) > 1;

    match txn {
        Txn::Create {
            path,
            parent_cversion,
            ..
        }
        | Txn::CreateContainer {
            path,
            parent_cversion,
            ..
        }
        | Txn::CreateTtl {
            path,
            parent_cversion,
            ..
        } if is_digested(path) => {
            let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
            stat(parent).is_none_or(|stat| skips(stat.cversion, *parent_cversion))
        }
        Txn::SetData { path, version, .. } if is_digested(path) => {
            stat(path).is_none_or(|stat| skips(stat.version, *version))
        }
        Txn::SetAcl { path, version, .. } if is_digested(path) => {
            stat(path).is_none_or(|stat| skips(stat.aversion, *version))
        }
        // Later writes may depend on the first, which is not applied yet.
        Txn::Multi(parts) => {
            let first_write = parts.iter().find(|part| !matches!(part, Txn::Check { .. }));
            first_write.is_some_and(|part| depends_on_missing_write(tree, part))
        }
        _ => false,
    }
}
