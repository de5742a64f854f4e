//! The components that every server has, standalone or not, and the stages of a write that span
//! several of them.

pub(crate) mod reaper;
pub(crate) mod reconfigure;
pub(crate) mod shortage;
pub(crate) mod snapshots;
pub mod space;
pub(crate) mod write_load;

use crate::clients::{Clients, Deferred, ReadStep};
use crate::interface::footprint::request_weight;
use crate::interface::input::Now;
use crate::interface::options::ReplicaSettings;
use crate::interface::output::{Effects, Mode, Outputs};
use crate::interface::step::Step;
use crate::pipeline::flight::{Due, Flight, NO_SPACE, Origin, Proposed};
use crate::pipeline::prep::PrepRequest;
use crate::pipeline::writes::Writes;
use crate::service::reaper::Reaper;
use crate::service::snapshots::Snapshots;
use crate::service::space::{Shortage, Space};
use crate::state::State;
use crate::watch::WatchTable;
use oxkeeper_proto::txn::Txn;
use oxkeeper_tree::Tree;
use oxkeeper_types::persist::TxnBytes;
use oxkeeper_types::{ErrorCode, OpCode, Zxid};
use oxkeeper_zab::Zab;

/// A batch ends once its data, changes and deliveries have taken about a millisecond. See
/// [`crate::read`] for the unit.
const APPLY_WORK_MAX: usize = 2 << 20;
const CHANGE_WORK: usize = 2048;
const DELIVERY_WORK: usize = 512;

#[derive(Debug)]
pub(crate) struct Service {
    pub settings: ReplicaSettings,
    pub clients: Clients,
    pub writes: Writes,
    pub flight: Flight,
    pub snapshots: Snapshots,
    pub space: Space,
    pub is_standalone: bool,
    pub reaper: Reaper,
}

impl Service {
    /// Prepares the transaction `zxid` and puts it in flight. The caller logs it and then calls
    /// [`Service::on_logged`].
    #[inline]
    pub(crate) fn prepare(
        &mut self,
        cx: &mut Step,
        zab: Option<&Zab>,
        zxid: Zxid,
        origin: Origin,
        request: &PrepRequest<'_>,
    ) -> TxnBytes {
        // Validating a new membership needs Zab's state, which prep does not have.
        let members = (request.op == OpCode::Reconfig).then(|| {
            reconfigure::new_members(
                &self.settings,
                self.writes.prep(),
                zab,
                cx.tree,
                zxid,
                request,
            )
        });
        let members = match &members {
            Some(Ok(text)) => Ok(text.as_str()),
            Some(Err(code)) => Err(*code),
            None => request.members,
        };
        let request = &PrepRequest {
            members,
            ..*request
        };

        let is_local_session = self.clients.sessions().is_presumed_local(request.session);
        let prepared = self
            .writes
            .prepare(cx, &self.settings, request, zxid, is_local_session);

        if request.op == OpCode::Multi {
            let multi = Some((request.session, request.body.len()));
            match prepared.refused {
                Some(ErrorCode::MarshallingError) => cx.signals.unloggable_multi = multi,
                Some(NO_SPACE) => cx.signals.multi_without_memory = multi,
                _ => {}
            }
        }
        if request.op == OpCode::CloseSession {
            self.clients.sessions_mut().set_closing(request.session);
        }

        let own_request = match origin {
            Origin::Client { .. } => request_weight(request.op, request.body, request.auth),
            _ => 0,
        };
        self.enqueue(Proposed { prepared, origin }, own_request)
    }

    /// Puts a transaction in flight, and returns its encoding. `own_request` is the weight of its
    /// request, if a client of this server has sent that.
    #[inline]
    pub(crate) fn enqueue(&mut self, proposed: Proposed, own_request: usize) -> TxnBytes {
        let txn = self.writes.encode(&proposed.prepared.entry);
        let weights = write_load::weights_of(&txn, own_request);
        self.flight.push_weighed(proposed, weights);
        txn
    }

    pub(crate) fn on_logged(&mut self, bytes: usize, tree: &Tree, out: &mut Outputs) {
        self.space.on_logged(bytes);
        self.clients.on_logged(bytes);
        self.snapshots.on_logged(bytes, tree, out);
    }

    /// Applies up to [`crate::Options::apply_batch_max`] committed transactions, and responds to
    /// the syncs and reads between them.
    pub(crate) fn apply_batch(
        &mut self,
        state: &mut State,
        watches: &mut WatchTable,
        now: Now,
        effects: &mut Effects,
    ) {
        let out = &mut effects.io;
        let mut budget = APPLY_WORK_MAX;

        for _ in 0..self.settings.apply_batch_max {
            // A pipelined read must not see its connection's next write, so it is served first.
            if !self.clients.reads.is_empty() {
                let step = &mut ReadStep {
                    state,
                    options: &self.settings,
                    watches,
                    out,
                    effects: &mut effects.signals.reads,
                };
                let earlier = step.effects.served.len();
                self.clients.serve_reads(step, &self.flight, &mut budget);

                // The I/O layer may reduce a response only while the tree is unchanged.
                let served = &step.effects.served[earlier..];
                if budget == 0 || served.iter().any(|(_, read)| read.is_reducible()) {
                    break;
                }
            }

            let first_delivery = out.deliveries.len();
            let mut work = 0;
            match self.flight.pop_due() {
                None => break,
                Some(Due::Txn(proposed)) => {
                    let entry = &proposed.prepared.entry;
                    if shortage::is_denial(&entry.txn) {
                        let cx = &mut Step {
                            tree: &state.tree,
                            now,
                            out,
                            signals: &mut effects.signals,
                        };
                        self.on_denied_by_leader(cx, entry);
                    }

                    work += data_bytes(&entry.txn);
                    self.apply(&mut state.tree, watches, now, proposed, out);
                    work += CHANGE_WORK * self.writes.change_count;
                }
                Some(Due::Sync(sync)) => {
                    let cx = &mut Step {
                        tree: &state.tree,
                        now,
                        out,
                        signals: &mut effects.signals,
                    };
                    self.respond_to_sync(cx, &sync);
                }
            }

            budget = budget
                .saturating_sub(work + DELIVERY_WORK * (out.deliveries.len() - first_delivery));
            if budget == 0 {
                break;
            }
        }
    }

    /// Applies one transaction, and sends its watch events and then its response. While connections
    /// are held for a change of leader, both are deferred until [`Service::resume`].
    fn apply(
        &mut self,
        tree: &mut Tree,
        watches: &mut WatchTable,
        now: Now,
        mut proposed: Proposed,
        out: &mut Outputs,
    ) {
        let entry = &proposed.prepared.entry;
        let previous = tree.last_processed();
        // Without a leader this is the uncommitted tail of the log, which no client may see.
        let is_visible = !matches!(self.clients.mode(), Mode::Looking | Mode::ReadOnly);
        let is_watched = |path: &str| !is_visible || watches.may_fire(path);
        let failures_before = if self.clients.is_suspended() {
            self.failures_before(tree, entry)
        } else {
            Vec::new()
        };

        let mut applied =
            self.writes
                .apply(tree, &self.settings, &proposed.prepared, is_watched, out);
        if self.clients.is_primary() {
            assert!(
                !applied.is_refused(),
                "{entry:?} was prepared and cannot be applied: {applied:?}"
            );
        }

        self.clients.on_applied(entry, &mut applied, now, out);
        if is_visible {
            self.writes.trigger(watches, &self.settings, out);
            self.clients.respond(now, &mut proposed, &applied, out);
        } else if self.clients.is_suspended() {
            self.clients.defer(Deferred {
                proposed,
                applied,
                changes: self.writes.take_changes(),
                previous,
                failures_before,
            });
        }
    }

    /// Ends a hold: sends the deferred watch events and responses in their usual order, and serves
    /// again.
    pub(crate) fn resume(&mut self, cx: &mut Step, state: &State, watches: &mut WatchTable) {
        let start = cx.out.deliveries.len();
        for mut deferred in self.clients.take_deferred() {
            let step = &mut ReadStep {
                state,
                options: &self.settings,
                watches,
                out: cx.out,
                effects: &mut cx.signals.reads,
            };
            self.clients.respond_before(step, &mut deferred);

            // Dropping an event before a read would shift that read's position.
            let last_read = cx.signals.reads.served.last();
            let first = last_read.map_or(start, |(position, _)| start.max(*position));
            self.writes
                .trigger_deferred(&deferred.changes, watches, &self.settings, first, cx.out);
            self.clients.respond_deferred(cx.now, deferred, cx.out);
        }
        self.clients.resume(cx);
    }

    /// For which shortage this server's clients are refused.
    #[inline]
    pub(crate) fn shortage(&self) -> Shortage {
        self.space
            .refusal(self.is_standalone, self.clients.is_primary())
    }

    #[inline]
    pub(crate) fn is_short(&self) -> bool {
        self.shortage() != Shortage::None
    }
}

fn data_bytes(txn: &Txn) -> usize {
    match txn {
        Txn::Create { data, .. }
        | Txn::CreateContainer { data, .. }
        | Txn::CreateTtl { data, .. }
        | Txn::SetData { data, .. } => data.as_ref().map_or(0, |data| data.len()),
        Txn::Multi(parts) => parts.iter().map(data_bytes).sum(),
        _ => 0,
    }
}
