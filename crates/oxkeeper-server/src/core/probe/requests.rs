//! Times this server's client requests through the stages of the core.

use super::Connections;
use crate::observability::metrics::groups::STAGES;
use crate::observability::metrics::{Metrics, bump};
use crate::observability::slow_log::{RequestLabel, SlowRequest};
use crate::observability::traffic::{Sample, Sampler};
use crate::util::clock::millis_between;
use crate::util::lock::lock;
use oxkeeper_replica::output::{Delivery, Mode};
use oxkeeper_types::{ConnId, OpCode};
use std::collections::VecDeque;

/// A queue that a burst grew beyond this shrinks once it is empty.
const CAPACITY_KEPT: usize = 2048;

#[derive(Clone, Copy, PartialEq)]
struct Times {
    arrived: u64,
    taken: u64,
    prepared: u64,
}

struct Pending {
    conn: ConnId,
    times: Times,
    label: RequestLabel,
    bytes: usize,
}

/// When the core learned that requests are committed, and when their responses were in the
/// outboxes.
#[derive(Clone, Copy)]
pub(super) struct Completion {
    pub committed: u64,
    pub responded: u64,
}

/// Requests in flight, in the order of submission, which is nearly always the order of the
/// responses too.
#[derive(Default)]
pub(super) struct Requests {
    pending: VecDeque<Pending>,
    /// How many at the back were taken in this round.
    fresh: usize,
    sampler: Sampler,
}

impl Requests {
    pub(crate) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(crate) fn fresh(&self) -> usize {
        self.fresh
    }

    /// Starts timing a request. Consecutive ones of a connection in one round share their arrival
    /// time.
    pub(crate) fn taken(
        &mut self,
        conn: ConnId,
        (label, bytes): (RequestLabel, usize),
        now: u64,
        connections: &Connections,
    ) {
        let arrived = match self.pending.back() {
            Some(previous) if self.fresh > 0 && previous.conn == conn => previous.times.arrived,
            _ => connections
                .get(&conn)
                .map_or(now, |link| link.figures.arrival.take().min(now)),
        };

        self.pending.push_back(Pending {
            conn,
            times: Times {
                arrived,
                taken: now,
                prepared: now,
            },
            label,
            bytes,
        });
        self.fresh += 1;
    }

    pub(crate) fn prepared(&mut self, now: u64) {
        let fresh = std::mem::take(&mut self.fresh);
        self.pending
            .iter_mut()
            .rev()
            .take(fresh)
            .for_each(|request| request.times.prepared = now);
    }

    /// Records the requests that `deliveries` complete, and returns how many of them were writes.
    pub(crate) fn responded(
        &mut self,
        metrics: &Metrics,
        role: Mode,
        deliveries: &[Delivery],
        done: Completion,
        connections: &Connections,
    ) -> u64 {
        // Pipelined requests have equal times, and are recorded together.
        let mut run: Option<((OpCode, Times), u64)> = None;
        let mut writes = 0;
        let mut bytes = 0;
        self.sampler.advance(done.responded);

        for reply in deliveries.iter().filter(|delivery| delivery.is_reply) {
            let Some(
                request @ Pending {
                    conn, times, label, ..
                },
            ) = &self.remove(reply.conn, connections)
            else {
                continue;
            };

            let size = request.bytes + reply.range.len();
            if let Some(weight) = self.sampler.weigh(Sampler::cost(size)) {
                sample(metrics, request, (weight, size), done, connections);
            }
            writes += u64::from(label.op.is_write());
            if label.op != OpCode::CreateSession {
                bytes += reply.range.len() as u64;
            }

            if metrics
                .slow_log
                .is_slow(done.responded.saturating_sub(times.arrived))
            {
                let client = connections.get(conn).map(|link| link.peer);
                let slow = SlowRequest {
                    label,
                    client,
                    stages: &STAGES,
                    micros: &times.stages(done),
                };
                metrics.slow_log.record(&slow, 1, done.responded);
            }

            if let Some((key, count)) = run.take_if(|(key, _)| *key != (label.op, *times)) {
                record(metrics, role, key, done, count);
            }
            let (_, count) = run.get_or_insert(((label.op, *times), 0));
            *count += 1;
        }

        if let Some((key, count)) = run {
            record(metrics, role, key, done, count);
            bump(&metrics.of_core().response_bytes, bytes);
        }

        self.drop_abandoned(None, connections);
        if self.pending.is_empty() {
            self.pending.shrink_to(CAPACITY_KEPT);
        }
        writes
    }

    /// The oldest request of `conn`.
    fn remove(&mut self, conn: ConnId, connections: &Connections) -> Option<Pending> {
        self.drop_abandoned(Some(conn), connections);
        if self.pending.front()?.conn == conn {
            return self.pending.pop_front();
        }
        // A closed connection's requests may be gone already, and searching for each would take
        // quadratic time.
        connections.get(&conn)?;
        self.pending.remove(
            self.pending
                .iter()
                .position(|request| request.conn == conn)?,
        )
    }

    /// Requests of closed connections may never get a response.
    fn drop_abandoned(&mut self, except: Option<ConnId>, connections: &Connections) {
        while self
            .pending
            .front()
            .is_some_and(|p| Some(p.conn) != except && !connections.contains_key(&p.conn))
        {
            self.pending.pop_front();
        }
    }
}

impl Times {
    fn stages(&self, done: Completion) -> [u64; STAGES.len()] {
        let ends = [
            self.arrived,
            self.taken,
            self.prepared,
            done.committed.max(self.prepared),
            done.responded,
        ];
        std::array::from_fn(|stage| ends[stage + 1].saturating_sub(ends[stage]))
    }
}

#[cold]
fn sample(
    metrics: &Metrics,
    request: &Pending,
    (weight, bytes): (f64, usize),
    done: Completion,
    connections: &Connections,
) {
    let Some(client) = connections
        .get(&request.conn)
        .and_then(|link| lock(&link.client).clone())
    else {
        return;
    };

    let path = request.label.path().into();
    let micros = done.responded.saturating_sub(request.times.taken) as f64;
    let is_write = request.label.op.is_write();
    metrics.traffic.add(Sample {
        at: done.responded,
        client,
        path,
        is_write,
        weight,
        bytes,
        micros,
    });
}

fn record(
    metrics: &Metrics,
    role: Mode,
    (op, times): (OpCode, Times),
    done: Completion,
    count: u64,
) {
    let pipeline = &metrics.pipeline;
    let stages = times.stages(done);

    metrics
        .of_core()
        .requests
        .duration
        .of(op)
        .add(stages.iter().sum(), count);
    pipeline
        .stages
        .iter()
        .zip(stages)
        .for_each(|(histogram, micros)| histogram.add(micros, count));

    if matches!(role, Mode::Standalone | Mode::Leader) {
        pipeline
            .prep_queue_ms
            .add_many(millis_between(times.arrived, times.taken), count);
    }
    if role != Mode::Standalone {
        pipeline
            .commit_wait_ms
            .add_many(millis_between(times.prepared, done.committed), count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observability::metrics::histogram::HistogramView;
    use crate::shared::connection::handle::ConnectionHandle;
    use oxkeeper_types::{Millis, SessionId, Xid};

    #[test]
    fn responses_are_matched_out_of_order_and_abandoned_requests_are_dropped() {
        let metrics = Metrics::new(1);
        let mut requests = Requests::default();
        let mut connections = Connections::default();
        for (id, op) in [
            (1, OpCode::Sync),
            (2, OpCode::SetData),
            (2, OpCode::SetData),
            (3, OpCode::Delete),
        ] {
            let link = ConnectionHandle::new(ConnId(id), 0, ([127, 0, 0, 1], 1).into(), Millis(0));
            link.figures.arrival.note(9);
            connections.insert(ConnId(id), link.into());
            requests.taken(
                ConnId(id),
                (RequestLabel::new(SessionId(1), Xid(1), op, &[]), 0),
                10,
                &connections,
            );
        }
        requests.prepared(30);

        let replies = [2, 2].map(|id| Delivery {
            conn: ConnId(id),
            range: 0..20,
            is_reply: true,
        });
        let done = Completion {
            committed: 330,
            responded: 4330,
        };
        assert_eq!(
            requests.responded(&metrics, Mode::Leader, &replies, done, &connections),
            2
        );

        let stages = metrics
            .pipeline
            .stages
            .each_ref()
            .map(|stage| HistogramView::of([stage]).sum_micros / 2);
        assert_eq!(stages, [1, 20, 300, 4000]);
        let total = HistogramView::of([metrics.of_core().requests.duration.of(OpCode::SetData)]);
        assert_eq!(
            (total.count(), total.sum_micros, requests.len()),
            (2, 2 * 4321, 2)
        );

        requests.responded(&metrics, Mode::Leader, &[], done, &Connections::default());
        assert_eq!(requests.len(), 0);
    }
}
