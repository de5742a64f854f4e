//! Updates the metrics, the traffic samples and the slow-request log for the requests that a
//! connection took in one pass.

use super::port::ClientPort;
use crate::observability::metrics::histogram::OpCounts;
use crate::observability::metrics::{IoMetrics, bump};
use crate::observability::slow_log::{RequestLabel, SlowRequest, path_of};
use crate::observability::traffic::{Sample, Sampler, sample_path};
use crate::shared::connection::handle::ConnectionHandle;
use crate::util::clock::millis_between;
use crate::util::lock::lock;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_proto::client::AuthRequest;
use oxkeeper_proto::jute::Reader;
use oxkeeper_replica::output::Mode;
use oxkeeper_replica::read::{ReadDone, ReadRequest};
use oxkeeper_types::{ErrorCode, OpCode, SessionId, Xid, Zxid};
use std::net::IpAddr;

/// The requests of one pass. They share its clock readings.
#[derive(Default)]
pub(super) struct Tally<'a> {
    pub taken: u64,
    pub submitted: u64,
    reads: u64,
    read_ops: OpCounts,
    first_read: Option<(OpCode, Xid, &'a [u8])>,
    /// The cost of all reads, by which the samples share the time of the pass.
    cost: usize,
    samples: Vec<SampledRead<'a>>,
}

struct SampledRead<'a> {
    request: ReadRequest<'a>,
    response_bytes: usize,
    cost: usize,
    weight: f64,
}

impl<'a> Tally<'a> {
    /// Counts a request that the I/O thread served itself.
    pub(crate) fn read(&mut self, op: OpCode, xid: Xid, body: &'a [u8]) {
        self.reads += 1;
        self.read_ops.add(op);
        self.first_read.get_or_insert((op, xid, body));
    }

    /// Adds a read's cost to the pass, and keeps the read if the sampler picks it.
    #[inline]
    pub(crate) fn sample(
        &mut self,
        sampler: &mut Sampler,
        request: ReadRequest<'a>,
        response_bytes: usize,
        work: usize,
    ) {
        let cost = Sampler::cost(response_bytes + work);
        self.cost += cost;
        if let Some(weight) = sampler.weigh(cost) {
            self.samples.push(SampledRead {
                request,
                response_bytes,
                cost,
                weight,
            });
        }
    }
}

/// Records for one connection.
pub(super) struct Recorder<'a> {
    pub port: &'a ClientPort,
    pub link: &'a ConnectionHandle,
    pub session: SessionId,
}

impl Recorder<'_> {
    #[inline]
    pub(super) fn record_read(
        &self,
        request: ReadRequest,
        done: ReadDone,
        zxid: Zxid,
        bytes: usize,
    ) {
        let ReadRequest { xid, op, body } = request;
        log_refused_read(self.session, op, done);
        self.link.figures.last_zxid.store(zxid.0, Relaxed);
        if let Some(stats) = self.port.path_stats.get() {
            stats.record(op, body);
        }
        self.port.metrics.io[self.link.thread].responded(bytes);
        self.link.figures.record_last_op(op.number(), xid.0);
    }

    /// Records a pass over the input that has taken requests of `bytes`, and leaves `outstanding` in
    /// flight. They waited from `arrived` to `start`, in microseconds.
    pub(super) fn record_pass(
        &self,
        tally: &Tally,
        bytes: usize,
        outstanding: usize,
        (arrived, start): (u64, u64),
    ) {
        let metrics = &self.port.metrics.io[self.link.thread];
        let stats = &self.link.figures;
        bump(&metrics.packets_received, tally.taken);
        bump(&metrics.bytes_received, bytes as u64);
        bump(&stats.received, tally.taken);

        if tally.submitted > 0 {
            stats.arrival.note(arrived);
            metrics
                .requests
                .throttle_wait_ms
                .add_many(millis_between(arrived, start), tally.submitted);
            if self.port.serving.role() != Mode::Standalone {
                metrics.requests.connection_backlog.add(outstanding as u64);
            }
        }

        self.record_reads(tally, arrived, start);
    }

    /// A large read is always a sample.
    pub(super) fn record_large_read(
        &self,
        request: ReadRequest,
        response_bytes: usize,
        (arrived, start): (u64, u64),
    ) {
        let samples = vec![SampledRead {
            request,
            response_bytes,
            cost: 1,
            weight: 1.0,
        }];
        let mut tally = Tally {
            cost: 1,
            samples,
            ..Tally::default()
        };
        tally.read(request.op, request.xid, request.body);
        self.record_reads(&tally, arrived, start);
    }

    #[cold]
    fn record_samples(&self, tally: &Tally, start: u64, end: u64) {
        let Some(client) = lock(&self.link.client).clone() else {
            return;
        };

        for read in tally
            .samples
            .iter()
            .filter(|read| read.request.op != OpCode::Ping)
        {
            let ReadRequest { op, body, .. } = read.request;
            self.port.metrics.traffic.add(Sample {
                at: end,
                client: client.clone(),
                path: sample_path(path_of(op, body).unwrap_or_default()),
                is_write: false,
                weight: read.weight,
                bytes: body.len() + read.response_bytes,
                micros: end.saturating_sub(start) as f64 * read.cost as f64 / tally.cost as f64,
            });
        }
    }

    /// Records the reads of a pass. They waited from `arrived` to `start`, in microseconds.
    fn record_reads(&self, tally: &Tally, arrived: u64, start: u64) {
        let Some((op, xid, body)) = tally.first_read else {
            return;
        };

        let metrics = &self.port.metrics.io[self.link.thread];
        let stats = &self.link.figures;
        let reads = tally.reads;
        let end = self.port.serving.clock.moment();
        let total = end.micros.saturating_sub(arrived);
        let latency = millis_between(arrived, end.micros);

        bump(&metrics.packets_sent, reads);
        bump(&stats.sent, reads);
        metrics.read_latency.add_many(latency, reads);
        stats.record_latencies(reads, latency as i64, end.now.wall);
        metrics.requests.duration.add_batch(total, &tally.read_ops);

        // These belong to ZooKeeper's commit processor, which a standalone server does not have.
        if self.port.serving.role() != Mode::Standalone {
            metrics
                .requests
                .read_wait_ms
                .add_many(millis_between(arrived, start), reads);
            metrics
                .requests
                .read_serve_ms
                .add_shared(millis_between(start, end.micros), reads);
            metrics.requests.read_batch.add(reads);
            if arrived < start {
                metrics.requests.delayed_read_batch.add(reads);
            }
        }

        if !tally.samples.is_empty() {
            self.record_samples(tally, start, end.micros);
        }

        if self.port.metrics.slow_log.is_slow(total) {
            let slow = SlowRequest {
                label: &RequestLabel::new(self.session, xid, op, body),
                client: Some(self.link.peer),
                stages: &["queue", "read"],
                micros: &[
                    start.saturating_sub(arrived),
                    end.micros.saturating_sub(start),
                ],
            };
            self.port.metrics.slow_log.record(&slow, reads, end.micros);
        }
    }

    /// Counts an accepted auth packet of the `ensemble` scheme.
    pub(super) fn record_auth(&self, body: &[u8]) {
        let Ok(packet) = AuthRequest::read(&mut Reader::unbounded(body)) else {
            return;
        };

        if packet.scheme.as_deref() == Some("ensemble") {
            let metrics = &self.port.metrics.io[self.link.thread].requests;
            let skipped = packet.auth.is_none_or(<[u8]>::is_empty)
                || self.port.serving.options.auth.ensemble_names.is_empty();
            let counter = if skipped {
                &metrics.ensemble_auth_skipped
            } else {
                &metrics.ensemble_auth_passed
            };
            bump(counter, 1);
        }
    }
}

/// Logs a read that failed through the client's fault, if the error code does not explain it.
#[inline(always)]
pub(crate) fn log_refused_read(session: SessionId, op: OpCode, done: ReadDone) {
    if let Some(error) = done.malformed {
        tracing::info!(
            "session {session}: {} cannot be decoded: {error}",
            op.name()
        );
    } else if done.error == ErrorCode::BadArguments {
        super::keeper::log_oversized_response(session, op);
    }
}

/// Counts a connection without TLS on a port that accepts both.
pub(super) fn count_plaintext(metrics: &IoMetrics, peer: IpAddr) {
    let counter = if peer.is_loopback() {
        &metrics.plain_local
    } else {
        &metrics.plain_remote
    };
    bump(counter, 1);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn non_mtls_remote_conn_count_excludes_loopback() {
        let metrics = IoMetrics::default();
        ["127.0.0.1", "::1", "192.0.2.1"]
            .into_iter()
            .for_each(|ip| count_plaintext(&metrics, ip.parse().unwrap()));

        let remote = metrics.plain_remote.into_inner();
        assert_eq!((metrics.plain_local.into_inner(), remote), (2, 1));
        oxkeeper_launcher::note_metric("non_mtls_remote_conn_count", remote as f64);
    }
}
