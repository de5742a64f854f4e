//! Turns requests into encoded transactions, and applies committed transactions to the tree and the
//! watches.

use super::prep::{Prep, PrepRequest, Prepared};
use crate::interface::options::Options;
use crate::interface::output::Outputs;
use crate::interface::step::Step;
use crate::observability::audit;
use crate::observability::report::{Counters, DigestMismatch, WriteStats};
use crate::watch::WatchTable;
use oxkeeper_proto::txn::TxnEntry;
use oxkeeper_tree::{Applied, Change, DigestCheck, Tree};
use oxkeeper_types::arena::Arena;
use oxkeeper_types::persist::TxnBytes;
use oxkeeper_types::{OpCode, Zxid};

#[derive(Debug)]
pub(crate) struct Writes {
    prep: Prep,
    /// A reused buffer: a transaction is encoded here, and copied once its length is known.
    encoded: Vec<u8>,
    transactions: Arena,
    /// The watched changes of the last applied transaction, and the number of all its changes.
    changes: Vec<Change>,
    pub change_count: usize,
    /// Only the transaction and watch counters are used.
    counters: Counters,
    stats: WriteStats,
}

impl Writes {
    pub(crate) fn new(seed: u64, session_ephemerals_max: Option<usize>) -> Writes {
        let mut prep = Prep::new(seed);
        prep.session_ephemerals_max = session_ephemerals_max;

        Writes {
            prep,
            encoded: Vec::new(),
            transactions: Arena::default(),
            changes: Vec::new(),
            change_count: 0,
            counters: Counters::default(),
            stats: WriteStats::default(),
        }
    }

    pub(crate) fn prep(&self) -> &Prep {
        &self.prep
    }

    pub(crate) fn prep_mut(&mut self) -> &mut Prep {
        &mut self.prep
    }

    pub(crate) fn stats(&self) -> &WriteStats {
        &self.stats
    }

    /// Fills in this component's part of `counters`.
    pub(crate) fn count(&self, counters: Counters) -> Counters {
        let Counters {
            prepared,
            refused,
            applied,
            watch_events,
            digest_mismatches,
            ..
        } = self.counters;
        Counters {
            prepared,
            refused,
            applied,
            watch_events,
            digest_mismatches,
            ..counters
        }
    }

    #[inline]
    pub(crate) fn prepare(
        &mut self,
        cx: &mut Step,
        options: &Options,
        request: &PrepRequest<'_>,
        zxid: Zxid,
        is_local_session: bool,
    ) -> Prepared {
        self.prep.is_local_session = is_local_session;
        let mut prepared = self
            .prep
            .prepare(cx.tree, options, request, zxid, cx.now.wall);

        self.counters.prepared += 1;
        self.counters.refused += u64::from(prepared.refused.is_some());
        cx.out.quotas_exceeded.append(&mut prepared.quotas_exceeded);
        prepared
    }

    /// Forgets the changes that are prepared but not applied.
    pub(crate) fn clear_pending(&mut self) {
        self.prep.clear();
    }

    #[inline]
    pub(crate) fn encode(&mut self, entry: &TxnEntry) -> TxnBytes {
        self.encoded.clear();
        entry.write(&mut self.encoded);
        self.transactions.copy(&self.encoded)
    }

    /// Applies a committed transaction to the tree and updates the statistics. It keeps the changes
    /// to the paths that `is_watched` accepts, for [`Writes::trigger`].
    #[inline]
    pub(crate) fn apply(
        &mut self,
        tree: &mut Tree,
        options: &Options,
        prepared: &Prepared,
        is_watched: impl Fn(&str) -> bool,
        out: &mut Outputs,
    ) -> Applied {
        let header = prepared.entry.header;
        let (added_before, removed_before) = tree.ttl_turnover();

        self.changes.clear();
        self.change_count = 0;
        let applied = tree.apply_with(
            &prepared.entry,
            &prepared.content_crcs,
            &mut |kind, path, acl| {
                self.change_count += 1;
                self.changes
                    .extend(is_watched(path).then(|| Change::new(kind, path, header.zxid, acl)));
            },
        );
        if let DigestCheck::Mismatch { expected, actual } = applied.digest {
            self.counters.digest_mismatches += 1;
            out.digest_mismatches.push(DigestMismatch {
                zxid: header.zxid,
                op: applied.op,
                expected,
                actual,
            });
        }

        self.prep.applied(header.zxid);
        self.counters.applied += 1;
        self.stats.namespaces.wrote(&prepared.entry.txn, &applied);
        let (ttl_added, ttl_removed) = tree.ttl_turnover();
        self.stats.ttl_nodes_created += ttl_added - added_before;
        self.stats.ttl_nodes_deleted += ttl_removed - removed_before;

        if options.audit && applied.op == OpCode::CloseSession {
            audit::session_ended(
                header.session,
                &applied.deleted_ephemerals,
                &mut out.audited,
            );
        }

        applied
    }

    /// The changes of the last applied transaction, for [`Writes::trigger_deferred`].
    pub(crate) fn take_changes(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.changes)
    }

    pub(crate) fn trigger_deferred(
        &mut self,
        changes: &[Change],
        watches: &mut WatchTable,
        options: &Options,
        first: usize,
        out: &mut Outputs,
    ) {
        self.counters.watch_events += watches.trigger_after(options, changes, first, out);
    }

    /// Fires the watches of the last applied transaction.
    #[inline]
    pub(crate) fn trigger(
        &mut self,
        watches: &mut WatchTable,
        options: &Options,
        out: &mut Outputs,
    ) {
        if !self.changes.is_empty() {
            self.counters.watch_events += watches.trigger(options, &self.changes, out);
        }
    }
}
