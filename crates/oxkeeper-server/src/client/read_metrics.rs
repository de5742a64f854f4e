//! The metrics, traffic samples and slow-request log of pipelined reads.
//! `Sender::account` adds their latency and packet counts, as it does for writes.

use super::accounting::log_refused_read;
use super::port::ClientPort;
use crate::observability::metrics::IoMetrics;
use crate::observability::slow_log::{RequestLabel, SlowRequest, path_of};
use crate::observability::traffic::{Sample, Sampler, sample_path};
use crate::shared::connection::handle::ConnectionHandle;
use crate::util::clock::millis_between;
use crate::util::lock::lock;
use oxkeeper_replica::internal::PipelinedRead;
use oxkeeper_replica::read::ReadDone;
use oxkeeper_replica::{Mode, Submitted};
use oxkeeper_types::OpCode;

/// The reads of a batch share their clock readings, in microseconds.
#[derive(Default)]
pub(crate) struct ReadMetrics {
    sampler: Sampler,
    began: u64,
    ended: u64,
    /// Each read's share of that time.
    micros_each: f64,
}

impl ReadMetrics {
    /// Precedes the records of `reads` reads. The work that served them began at `began`, and
    /// produced `outputs` frames in all.
    pub(crate) fn begin_batch(
        &mut self,
        port: &ClientPort,
        metrics: &IoMetrics,
        began: u64,
        reads: usize,
        outputs: usize,
    ) {
        self.began = began;
        self.ended = port.serving.clock.micros().max(began);
        self.micros_each = (self.ended - began) as f64 / outputs as f64;
        self.sampler.advance(self.ended);

        // These belong to ZooKeeper's commit processor, which a standalone server does not have.
        if port.serving.role() != Mode::Standalone {
            metrics.requests.read_batch.add(reads as u64);
            metrics.requests.delayed_read_batch.add(reads as u64);
        }
    }

    pub(crate) fn record(
        &mut self,
        port: &ClientPort,
        metrics: &IoMetrics,
        link: &ConnectionHandle,
        read: &PipelinedRead,
        (done, bytes): (ReadDone, usize),
    ) {
        let Submitted {
            session,
            xid,
            op,
            ref body,
            ..
        } = read.submitted;
        let arrived = read.arrived.min(self.began);
        let total = self.ended - arrived;
        log_refused_read(session, op, done);

        metrics.responded(bytes);
        metrics.requests.duration.of(op).add(total, 1);
        if port.serving.role() != Mode::Standalone {
            metrics
                .requests
                .read_wait_ms
                .add(millis_between(arrived, self.began));
            metrics
                .requests
                .read_serve_ms
                .add(self.micros_each as u64 / 1000);
        }

        if op != OpCode::Ping
            && let Some(weight) = self.sampler.weigh(Sampler::cost(bytes))
            && let Some(client) = lock(&link.client).clone()
        {
            port.metrics.traffic.add(Sample {
                at: self.ended,
                client,
                path: sample_path(path_of(op, body).unwrap_or_default()),
                is_write: false,
                weight,
                bytes: body.len() + bytes,
                micros: self.micros_each,
            });
        }

        if port.metrics.slow_log.is_slow(total) {
            let slow = SlowRequest {
                label: &RequestLabel::new(session, xid, op, body),
                client: Some(link.peer),
                stages: &["queue", "read"],
                micros: &[self.began - arrived, self.ended - self.began],
            };
            port.metrics.slow_log.record(&slow, 1, self.ended);
        }
    }
}
