//! Decides whether the next sync waits for the clients that the last one has acknowledged.
//!
//! Clients that write again on each response fall into two groups: one is being synced while the
//! other queues, so every write takes two syncs. A short wait merges the groups. It only costs time
//! if the clients do not return, so it stops as soon as it no longer pays.

use oxkeeper_types::Zxid;
use std::time::Duration;

/// With faster syncs, clients take about as long to return as a second sync would.
const SLOW_SYNC: Duration = Duration::from_millis(1);
const WAIT_MAX: Duration = Duration::from_millis(10);

/// The sync time of a larger batch includes its transfer, which merging does not save.
const SMALL_BATCH_BYTES: usize = 64 << 10;

/// A useful wait earns one credit, and a useless one costs this many.
const FAILURE_COST: u32 = 2;
const CREDIT_MAX: u32 = 8;
const RETRY_CREDIT: u32 = 3;

/// Without credit, waiting is tried again after about this many times the writes in flight.
const RETRY_ROUNDS: usize = 32;

/// A batch of transactions that has just been synced.
#[derive(Clone, Copy, Debug)]
pub(super) struct Synced {
    pub count: usize,
    pub bytes: usize,
    pub last: Zxid,
    pub duration: Duration,
    /// How many were in the queue before any of this batch was acknowledged.
    pub queued: usize,
}

/// The next sync starts once `count` transactions are queued, or `timeout` after the last one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Wait {
    pub count: usize,
    pub timeout: Duration,
}

pub(super) struct GroupCommit {
    /// The sync times of the last two small batches, so that a single stall does not count.
    small_syncs: [Duration; 2],
    credit: u32,
}

impl GroupCommit {
    pub(crate) fn new() -> GroupCommit {
        GroupCommit {
            small_syncs: [Duration::ZERO; 2],
            credit: RETRY_CREDIT,
        }
    }

    /// The time that one more sync would take.
    fn latency(&self, synced: &Synced) -> Duration {
        self.small_syncs
            .into_iter()
            .fold(synced.duration, Duration::min)
    }

    /// Decides whether the next sync waits, and for how many transactions.
    pub(crate) fn on_synced(&mut self, synced: &Synced, batch_max: usize) -> Option<Wait> {
        if synced.bytes <= SMALL_BATCH_BYTES {
            self.small_syncs = [self.small_syncs[1], synced.duration];
        }

        // The groups merge only if a quorum waits, so all members retry at the same zxids.
        let in_flight = synced.count + synced.queued;
        let period = (RETRY_ROUNDS * in_flight).next_power_of_two();
        if synced.last.0 as usize % period < synced.count {
            self.credit = self.credit.max(RETRY_CREDIT);
        }

        let latency = self.latency(synced);
        let count = in_flight.min(batch_max);
        let can_grow = count > synced.queued.max(1);

        (can_grow && latency >= SLOW_SYNC && self.credit > 0).then(|| Wait {
            count,
            timeout: WAIT_MAX.min(latency / 2),
        })
    }

    /// The wait after `synced` has ended with `queued` transactions. Without any, it delayed
    /// nothing.
    pub(crate) fn on_waited(&mut self, synced: &Synced, waited: Duration, queued: usize) {
        if queued == 0 {
            return;
        }

        // Compare one sync after the wait with the two syncs that both groups would have taken.
        let rate =
            |count: usize, extra: Duration| count as f64 / (synced.duration + extra).as_secs_f64();
        let is_faster =
            rate(queued, waited) > rate(synced.count + synced.queued, self.latency(synced));
        let most_returned = 2 * (queued - synced.queued) > synced.count;

        self.credit = if is_faster && most_returned {
            CREDIT_MAX.min(self.credit + 1)
        } else {
            self.credit.saturating_sub(FAILURE_COST)
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BATCHES: u32 = 1000;

    /// A disk with clients that write again a fixed time after each response.
    struct Model {
        rule: GroupCommit,
        now: Duration,
        zxid: i64,
        /// When each client's next write arrives.
        arrivals: Vec<Duration>,
    }

    impl Model {
        fn new(clients: u32) -> Model {
            let arrivals = (0..clients)
                .map(|client| Duration::from_micros(100) * client)
                .collect();
            Model {
                rule: GroupCommit::new(),
                now: Duration::ZERO,
                zxid: 0,
                arrivals,
            }
        }

        fn queued(&self) -> usize {
            self.arrivals.partition_point(|at| *at <= self.now)
        }

        /// Returns the mean batch size, and the number of waits.
        fn run(&mut self, sync_micros: u64, return_micros: u64) -> (i64, u32) {
            let duration = Duration::from_micros(sync_micros);
            let first = self.zxid;
            let mut waits = 0;

            for _ in 0..BATCHES {
                self.now = self.now.max(self.arrivals[0]);
                let count = self.queued();
                self.now += duration;
                self.zxid += count as i64;
                self.arrivals[..count].fill(self.now + Duration::from_micros(return_micros));
                self.arrivals.sort();

                let synced = Synced {
                    count,
                    bytes: 0,
                    last: Zxid(self.zxid),
                    duration,
                    queued: self.queued(),
                };
                if let Some(wait) = self.rule.on_synced(&synced, 1000) {
                    let waited = wait.timeout.min(self.arrivals[wait.count - 1] - self.now);
                    self.now += waited;
                    self.rule.on_waited(&synced, waited, self.queued());
                    waits += 1;
                }
            }

            ((self.zxid - first) / i64::from(BATCHES), waits)
        }
    }

    #[test]
    fn prompt_clients_share_every_sync() {
        assert_eq!(Model::new(64).run(10_000, 1000).0, 63);
    }

    #[test]
    fn a_lone_writer_and_a_fast_disk_never_wait() {
        assert_eq!(Model::new(1).run(10_000, 1000).1, 0);
        assert_eq!(Model::new(64).run(500, 100).1, 0);
    }

    #[test]
    fn waiting_stops_for_distant_clients_and_resumes_for_prompt_ones() {
        let mut model = Model::new(64);

        let (batch, waits) = model.run(10_000, 8000);
        assert_eq!(batch, 32);
        assert!(waits < BATCHES / 25, "{waits} waits");

        assert!(model.run(10_000, 1000).0 >= 60);
    }

    #[test]
    fn a_stall_or_a_large_batch_does_not_make_a_disk_slow() {
        let mut rule = GroupCommit::new();

        for (bytes, micros) in [
            (100, 200),
            (100, 5_000_000),
            (100, 200),
            (1 << 20, 9000),
            (1 << 20, 9000),
        ] {
            let synced = Synced {
                count: 4,
                bytes,
                last: Zxid(9),
                duration: Duration::from_micros(micros),
                queued: 4,
            };
            assert_eq!(rule.on_synced(&synced, 1000), None);
        }
    }
}
