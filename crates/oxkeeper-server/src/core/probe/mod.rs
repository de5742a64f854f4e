//! Derives metrics from the replica's inputs and outputs. It gets only shared references to them
//! and returns nothing, so it cannot affect a decision. The clock is read per round, never per
//! request.

mod quorum;
mod requests;
mod timeline;

use crate::observability::metrics::{Metrics, Summary, bump};
use crate::observability::slow_log::RequestLabel;
use crate::peer::outputs::Peers;
use crate::shared::connection::handle::ConnectionHandle;
use crate::util::clock::{Clock, Moment, millis_between};
use crate::util::lock::lock;
use oxkeeper_machine::sync::Arc;
use oxkeeper_replica::output::{Mode, PeerOutput};
use oxkeeper_replica::{Control, Event, Outputs};
use oxkeeper_types::persist::{Persist, Persisted};
use oxkeeper_types::{ConnId, Millis, OpCode, Xid, Zxid};
use quorum::Quorum;
use requests::{Completion, Requests};
use timeline::{Batch, Timeline};

pub(super) type Connections =
    hashbrown::HashMap<ConnId, Arc<ConnectionHandle>, foldhash::fast::FixedState>;

pub(super) struct Probe {
    metrics: Arc<Metrics>,
    clock: Clock,
    role: Mode,
    /// The start of the current round.
    round: Moment,
    /// The end of its most recent phase.
    phase_end: u64,
    /// Transactions that this round has prepared.
    prepared: u64,
    requests: Requests,
    unlogged: Timeline,
    unapplied: Timeline,
    quorum: Quorum,
}

impl Probe {
    pub(crate) fn new(metrics: Arc<Metrics>, clock: Clock, role: Mode) -> Probe {
        let round = clock.moment();
        Probe {
            metrics,
            clock,
            role,
            round,
            phase_end: 0,
            prepared: 0,
            requests: Requests::default(),
            unlogged: Timeline::default(),
            unapplied: Timeline::default(),
            quorum: Quorum::default(),
        }
    }

    pub(crate) fn begin_round(&mut self, at: Moment) {
        self.round = at;
        self.phase_end = at.micros;
    }

    pub(crate) fn input(&mut self, input: &Event, connections: &Connections) {
        let now = self.round.micros;
        match input {
            Event::Submit(request) => {
                let label =
                    RequestLabel::new(request.session, request.xid, request.op, &request.body);
                self.requests
                    .taken(request.conn, (label, request.body.len()), now, connections);
            }
            Event::Connect { conn, request } => {
                let label = RequestLabel::new(request.session, Xid(0), OpCode::CreateSession, &[]);
                self.requests.taken(*conn, (label, 0), now, connections);
            }
            Event::Persisted(Persisted::Log { through }) => {
                let pipeline = &self.metrics.pipeline;
                self.unlogged.release(*through, |batch| {
                    pipeline
                        .log_ms
                        .add_many(millis_between(batch.queued, now), batch.count);
                    if matches!(self.role, Mode::Leader | Mode::Follower) {
                        add_age(&pipeline.age_logged_ms, batch, self.round);
                    }
                });
            }
            Event::Peer(input) => self.quorum.input(input, now),
            _ => {}
        }
    }

    pub(crate) fn vote_processed(&self, outputs: &[PeerOutput]) {
        self.quorum.vote_processed(&self.metrics, outputs);
    }

    /// The replica has taken all of the round's inputs.
    pub(crate) fn stepped(&mut self, out: &Outputs, connections: &Connections) {
        let submitted = self.requests.fresh() as u64;
        if submitted > 0 || !out.persist.is_empty() {
            self.phase_end = self.clock.micros();
        }
        if submitted > 0 && matches!(self.role, Mode::Follower | Mode::Observer) {
            self.metrics.pipeline.forward_batch.add(submitted);
        }

        self.requests.prepared(self.phase_end);
        self.outputs(out, connections);
    }

    /// The round's transactions have gone to the disk thread and the followers.
    pub(crate) fn dispatched(&mut self) {
        let count = std::mem::take(&mut self.prepared);
        if count > 0 {
            let prepared = std::mem::replace(&mut self.phase_end, self.clock.micros());
            self.metrics.pipeline.prep_batch.add(count);
            self.metrics
                .core
                .prep_ms
                .add_shared(millis_between(self.round.micros, prepared), count);
            self.metrics
                .pipeline
                .propose_ms
                .add_shared(millis_between(prepared, self.phase_end), count);
        }
    }

    /// The replica got the write lock at `locked` and has applied everything up to `through`.
    pub(crate) fn applied(
        &mut self,
        locked: Moment,
        through: Zxid,
        out: &Outputs,
        connections: &Connections,
    ) {
        let ready = std::mem::replace(&mut self.phase_end, self.clock.micros());
        let waiting = self.requests.len() as u64;
        let local = self.outputs(out, connections);

        let Metrics {
            pipeline, peers, ..
        } = &*self.metrics;
        let count = self.unapplied.release(through, |batch| {
            add_age(&pipeline.age_applied_ms, batch, locked);
            match self.role {
                Mode::Standalone => {}
                Mode::Leader => add_age(&pipeline.age_quorum_ms, batch, self.round),
                _ => add_age(&pipeline.age_commit_received_ms, batch, self.round),
            }
        });
        if self.prepares() {
            bump(&pipeline.changes_removed, count);
        }

        // The rest belongs to ZooKeeper's commit processor, which a standalone server does not
        // have.
        if count == 0 || self.role == Mode::Standalone {
            return;
        }

        let commits = if self.role == Mode::Leader {
            &peers.commits
        } else {
            &peers.commits_received
        };
        bump(commits, count);
        bump(&pipeline.committed, count);

        let waited = millis_between(self.round.micros, locked.micros);
        let took = millis_between(locked.micros, self.phase_end);
        pipeline.awaiting_commit.add(waiting);
        pipeline
            .lock_wait_ms
            .add(millis_between(ready, locked.micros));
        pipeline.local_committed_ms.add_many(waited, local);
        pipeline
            .remote_committed_ms
            .add_many(waited, count.saturating_sub(local));
        pipeline.apply_batch.add(count);
        pipeline.apply_batch_ms.add(took);
        pipeline.apply_ms.add_shared(took, count);
    }

    /// Records the learners that this leader has lost.
    pub(crate) fn record_losses(&mut self, peers: &Peers) {
        self.quorum
            .losses
            .drain(..)
            .for_each(|event| peers.record_loss(event));
    }

    /// Makes the per-learner values available to a scrape.
    pub(crate) fn publish(&self, peers: &Peers) {
        let learners = self
            .quorum
            .learners(self.round.micros, |link| peers.send_queue_metrics(link));
        *lock(&self.metrics.quorum.learners) = learners;
    }

    fn prepares(&self) -> bool {
        matches!(self.role, Mode::Standalone | Mode::Leader)
    }

    /// Records the outputs of one phase. Returns the number of writes that got their response.
    fn outputs(&mut self, out: &Outputs, connections: &Connections) -> u64 {
        for control in &out.controls {
            if let Control::Serve { mode } = control {
                self.role = *mode;
                self.unlogged = Timeline::default();
                self.unapplied = Timeline::default();
            }
        }

        // History received while catching up is old by nature, and would distort the latencies.
        if !matches!(self.role, Mode::Looking | Mode::ReadOnly) {
            self.appends(&out.persist);
        }
        out.peers
            .iter()
            .for_each(|output| self.quorum.output(&self.metrics, output, self.round.micros));

        let done = Completion {
            committed: self.round.micros,
            responded: self.phase_end,
        };
        self.requests
            .responded(&self.metrics, self.role, &out.deliveries, done, connections)
    }

    /// Records the transactions that go to the log, in batches with the same creation time.
    fn appends(&mut self, requests: &[Persist]) {
        let mut run: Option<Batch> = None;
        for request in requests {
            let Persist::Append { zxid, txn } = request else {
                continue;
            };
            let Some((created, op)) = time_and_op(txn) else {
                continue;
            };

            if op == OpCode::CloseSession.number() && self.prepares() {
                self.metrics
                    .pipeline
                    .close_session_prep_ms
                    .add(millis_between(self.round.micros, self.phase_end));
            }

            if let Some(batch) = run.take_if(|batch| batch.created != created) {
                self.appended(batch);
            }
            let batch = run.get_or_insert(Batch {
                first: *zxid,
                count: 0,
                created,
                queued: self.phase_end,
            });
            batch.count += 1;
        }

        if let Some(batch) = run {
            self.appended(batch);
        }
    }

    fn appended(&mut self, batch: Batch) {
        self.unlogged.push(batch);
        self.unapplied.push(batch);
        if self.prepares() {
            self.prepared += batch.count;
        }

        let Metrics {
            pipeline, peers, ..
        } = &*self.metrics;
        bump(&pipeline.logged, batch.count);
        if self.role == Mode::Leader {
            bump(&peers.proposals, batch.count);
            self.quorum.proposed(batch);
        } else if self.role == Mode::Follower {
            bump(&peers.proposals_received, batch.count);
            add_age(&pipeline.age_received_ms, &batch, self.round);
        }
    }
}

/// The last two fields of an encoded transaction's header, after the session, cxid and zxid.
fn time_and_op(txn: &[u8]) -> Option<(Millis, i32)> {
    let (time, rest) = txn.get(8 + 4 + 8..)?.split_first_chunk()?;
    Some((
        Millis(i64::from_be_bytes(*time)),
        i32::from_be_bytes(*rest.first_chunk()?),
    ))
}

/// Skips negative ages, which clock skew between servers causes, as ZooKeeper does.
fn add_age(summary: &Summary, batch: &Batch, at: Moment) {
    if let Ok(age) = u64::try_from(at.now.wall.0.saturating_sub(batch.created.0)) {
        summary.add_many(age, batch.count);
    }
}
