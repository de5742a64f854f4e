//! The components that every server has, standalone or not, and the stages of a write that span several of them.

use crate::clients::{Clients, Deferred};
use crate::input::Now;
use crate::options::Options;
use crate::output::{Mode, Outputs};
use crate::pipeline::flight::{Due, Flight, Origin, Proposed};
use crate::pipeline::prep::PrepRequest;
use crate::pipeline::writes::Writes;
use crate::reaper::Reaper;
use crate::reconfigure;
use crate::snapshots::Snapshots;
use crate::space::DiskSpace;
use crate::step::Step;
use crate::watch::WatchTable;
use oxkeeper_tree::Tree;
use oxkeeper_types::persist::TxnBytes;
use oxkeeper_types::{OpCode, Zxid};
use oxkeeper_zab::Zab;

#[derive(Debug)]
pub(crate) struct Service {
    pub options: Options,
    pub clients: Clients,
    pub writes: Writes,
    pub flight: Flight,
    pub snapshots: Snapshots,
    pub space: DiskSpace,
    pub reaper: Reaper,
}

impl Service {
    /// Prepares the transaction `zxid` and puts it in flight. The caller logs it and then calls [`Service::on_logged`].
    #[inline]
    pub fn prepare(
        &mut self,
        cx: &mut Step,
        zab: Option<&Zab>,
        zxid: Zxid,
        origin: Origin,
        request: &PrepRequest<'_>,
    ) -> TxnBytes {
        let members = (request.op == OpCode::Reconfig)
            .then(|| reconfigure::new_members(&self.options, self.writes.prep(), zab, cx.tree, zxid, request));
        let members = members.as_ref().map_or(request.members, |members| members.as_deref().map_err(|code| *code));
        let request = &PrepRequest { members, ..*request };
        let is_local_session = self.clients.sessions().is_presumed_local(request.session);
        let prepared = self.writes.prepare(cx, &self.options, request, zxid, is_local_session);
        if request.op == OpCode::CloseSession {
            self.clients.sessions_mut().set_closing(request.session);
        }
        self.enqueue(Proposed { prepared, origin })
    }

    /// Puts a transaction in flight, and returns its encoding.
    #[inline]
    pub fn enqueue(&mut self, proposed: Proposed) -> TxnBytes {
        let txn = self.writes.encode(&proposed.prepared.entry);
        self.flight.push(proposed);
        txn
    }

    pub fn on_logged(&mut self, bytes: usize, out: &mut Outputs) {
        self.space.on_logged(bytes);
        self.clients.on_logged(bytes);
        self.snapshots.on_logged(bytes, out);
    }

    /// Applies up to [`Options::apply_batch_max`] committed transactions, and responds to the syncs between them.
    pub fn apply_batch(&mut self, tree: &mut Tree, watches: &mut WatchTable, now: Now, out: &mut Outputs) {
        for _ in 0..self.options.apply_batch_max {
            match self.flight.pop_due() {
                None => break,
                Some(Due::Txn(proposed)) => self.apply(tree, watches, now, proposed, out),
                Some(Due::Sync(sync)) => self.clients.respond_to_sync(&sync, tree.last_processed(), out),
            }
        }
    }

    /// A transaction's watch events precede its response.
    fn apply(
        &mut self,
        tree: &mut Tree,
        watches: &mut WatchTable,
        now: Now,
        mut proposed: Proposed,
        out: &mut Outputs,
    ) {
        let entry = &proposed.prepared.entry;
        let mut applied = self.writes.apply(tree, &self.options, &proposed.prepared, out);
        if self.clients.is_primary() {
            assert!(!applied.is_refused(), "{entry:?} was prepared and cannot be applied: {applied:?}");
        }
        self.clients.on_applied(entry, &mut applied, now, out);
        // Without a leader this is the uncommitted tail of the log, which no client may see.
        if !matches!(self.clients.mode(), Mode::Looking | Mode::ReadOnly) {
            self.writes.trigger(watches, &self.options, out);
            self.clients.respond(now, &mut proposed, &applied, out);
        } else if self.clients.is_suspended() {
            self.clients.defer(Deferred { proposed, applied, changes: self.writes.take_changes() });
        }
    }

    /// Ends a hold: sends the deferred watch events and responses in their usual order, and serves again.
    pub fn resume(&mut self, cx: &mut Step, watches: &mut WatchTable) {
        for deferred in self.clients.take_deferred() {
            self.writes.trigger_deferred(&deferred.changes, watches, &self.options, cx.out);
            self.clients.respond_deferred(cx.now, deferred, cx.out);
        }
        self.clients.resume(cx);
    }

    /// Whether this server's clients are refused writes that add data.
    pub fn refuses_growth(&self) -> bool {
        self.space.refuses_growth(self.clients.is_primary())
    }

    #[inline]
    pub fn lacks_space_for(&self, op: OpCode, body: &[u8]) -> bool {
        self.refuses_growth() && crate::space::adds_data(op, body)
    }
}
