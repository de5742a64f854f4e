//! How much a server's clients may have in flight, so that the quorum commits all of it soon.
//!
//! A commit takes a fixed *latency* for syncs and round trips, and further time for each byte. Only
//! the second part forms a queue, and the window keeps it near a second. One write at a time is the
//! *probe* that measures both.
//!
//! Learning the rate takes a few commits. Where those are quick, a burst therefore starts with a
//! small window. Where they are slow, it starts with the window that a fast link would need, unless
//! an earlier burst has shown that to be too large.

use oxkeeper_types::Millis;

/// An idle server takes ZooKeeper's usual limits at once: 1,000 small requests, or the largest one.
pub(super) const FLOOR_BYTES: usize = 1 << 20;

/// The intended queue. A longer latency counts as a stall.
const QUEUE_MS: usize = 1000;

/// A quicker commit says little about the rate.
const PROBE_MS_MIN: usize = 50;

/// The assumed range of links and disks: about 1 Mbit/s to 1 Gbit/s.
const BYTES_PER_MS_MIN: usize = 100;
const BYTES_PER_MS_MAX: usize = 100_000;

/// The state at the end of one round of the core. Sizes are in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Round {
    pub now: Millis,
    /// The requests of this server's clients: new in this round, and in flight after it.
    pub taken: usize,
    pub unfinished: usize,
    /// The transactions of all members: not applied yet, and passed to the log since the start.
    pub unapplied: usize,
    pub logged: u64,
    /// The latency of the log's syncs.
    pub sync_ms: usize,
    /// The same, once it is known to be neither a single stall nor due to their size. Otherwise 0.
    pub confirmed_sync_ms: usize,
}

#[derive(Clone, Copy, Debug)]
struct Probe {
    /// The round that took it, but with what was logged before.
    start: Round,
    /// What has been taken since. It is complete when no more than that is in flight.
    behind: usize,
}

#[derive(Debug, Default)]
pub(crate) struct CommitWindow {
    probe: Option<Probe>,
    /// As of the previous round.
    logged: u64,
    latency_ms: usize,
    /// The round that logged the newest transaction, while that is in flight without a probe.
    lone: Option<Round>,
    /// The latency of the last of those since a probe. It leaves out the way to the leader.
    lone_latency_ms: usize,
    /// How long the last measured commit took.
    last_commit_ms: Option<usize>,
    /// The quorum has committed faster than this server's slow disk syncs, so it does not wait for it.
    outruns_disk: bool,
    /// What recent probes have shown that the quorum commits in time.
    proven: usize,
    proven_until: Millis,
    /// The same without an expiry, once this server's writes have formed a longer queue.
    capacity: Option<usize>,
}

impl CommitWindow {
    /// Returns by how much the window exceeds its floor.
    #[inline]
    pub(crate) fn on_round(&mut self, round: Round) -> usize {
        if round.now >= self.proven_until {
            self.proven = 0;
        }

        let is_complete = |probe: &mut Probe| {
            probe.behind += round.taken;
            round.unfinished <= probe.behind
        };
        if let Some(probe) = self.probe.take_if(is_complete) {
            self.learn(probe.start, round);
        }

        let logged = std::mem::replace(&mut self.logged, round.logged);
        if self.probe.is_none() && round.taken > 0 && round.unfinished > 0 {
            let start = Round { logged, ..round };
            self.probe = Some(Probe { start, behind: 0 });
        }

        // A new session shows the latency even if all writes are large.
        if round.logged > logged {
            let is_lone = self.probe.is_none() && round.unapplied > 0;
            self.lone = is_lone.then_some(round);
        } else if let Some(start) = self.lone.take_if(|_| round.unapplied == 0) {
            self.lone_latency_ms = self.confirm_latency(start, round);
        }

        let latency_ms = self.latency_ms().max(self.awaited_sync_ms(round));
        let assumed = (latency_ms * BYTES_PER_MS_MAX).saturating_sub(FLOOR_BYTES);
        let capacity = self.capacity.unwrap_or(usize::MAX);
        self.proven.max(assumed.min(capacity))
    }

    fn latency_ms(&self) -> usize {
        self.latency_ms.max(self.lone_latency_ms)
    }

    /// The latency of this server's disk, if commits wait for it.
    fn awaited_sync_ms(&mut self, round: Round) -> usize {
        let sync_ms = round.confirmed_sync_ms;
        self.outruns_disk &= sync_ms > 0;
        if self.outruns_disk { 0 } else { sync_ms }
    }

    /// The latency that this commit shows, if the one before took as long. A single slow commit is a
    /// stall, which says nothing about the next burst.
    fn confirm_latency(&mut self, start: Round, end: Round) -> usize {
        let took_ms = ms_between(start, end);
        self.outruns_disk |= took_ms < end.confirmed_sync_ms / 2;

        let previous_ms = self.last_commit_ms.replace(took_ms);
        latency_ms_min(start, end).min(previous_ms.unwrap_or(usize::MAX))
    }

    fn learn(&mut self, start: Round, end: Round) {
        // A `sync` or a refused write needs no commit.
        if end.logged == start.logged {
            return;
        }

        let took_ms = ms_between(start, end);
        let confirmed_ms = self.confirm_latency(start, end);
        self.latency_ms = self.latency_ms().clamp(confirmed_ms, took_ms);
        self.lone_latency_ms = 0;

        // A write may wait for the sync in progress before its own. If syncs become slow while all
        // writes are large, only the disk shows that their size is not the cause.
        let target_ms = QUEUE_MS + 2 * self.latency_ms.max(end.sync_ms.min(QUEUE_MS));
        let in_time = start.unfinished.saturating_mul(target_ms) / took_ms.max(PROBE_MS_MIN);
        let is_late = took_ms > target_ms;
        if is_late || in_time >= self.proven {
            self.proven = in_time;
            self.proven_until = end.now + Millis(target_ms as i64);
        }

        // A few small writes are late only because of a stall or another member's clients.
        self.capacity = if is_late && start.unfinished >= FLOOR_BYTES / 2 {
            Some(in_time)
        } else {
            self.capacity.map(|capacity| capacity.max(in_time))
        };
    }
}

fn ms_between(start: Round, end: Round) -> usize {
    usize::try_from((end.now - start.now).0).unwrap_or(0)
}

/// The time that the bytes in flight would not explain even on the slowest link.
fn latency_ms_min(start: Round, end: Round) -> usize {
    let bytes = start.unfinished.max(start.unapplied) + (end.logged - start.logged) as usize;
    let unexplained_ms = ms_between(start, end).saturating_sub(bytes / BYTES_PER_MS_MIN);
    unexplained_ms.min(QUEUE_MS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    const SLOW: usize = 1250;
    const FAST: usize = 125_000;

    /// A quorum behind one link, in steps of a millisecond.
    struct Link {
        window: CommitWindow,
        round: Round,
        size: usize,
        bytes_per_ms: usize,
        queued: usize,
        in_transit: VecDeque<usize>,
    }

    struct Burst {
        took_ms: usize,
        queue_ms_max: usize,
    }

    impl Link {
        /// It has committed one small write.
        fn new(bytes_per_ms: usize, latency_ms: usize) -> Link {
            let mut link = Link {
                window: CommitWindow::default(),
                round: Round::default(),
                size: FLOOR_BYTES,
                bytes_per_ms,
                queued: 0,
                in_transit: vec![0; latency_ms].into(),
            };
            link.burst(300);
            link
        }

        fn step(&mut self, taken: usize) {
            self.queued += taken;
            let carried = self.queued.min(self.bytes_per_ms);
            self.queued -= carried;
            self.in_transit.push_back(carried);

            let unfinished = self.round.unfinished + taken - self.in_transit.pop_front().unwrap();
            self.round = Round {
                now: self.round.now + Millis(1),
                taken,
                unfinished,
                unapplied: unfinished,
                logged: self.round.logged + taken as u64,
                ..self.round
            };
            self.size = FLOOR_BYTES + self.window.on_round(self.round);
        }

        /// Writes as fast as the window allows, after a quiet minute.
        fn burst(&mut self, mut bytes: usize) -> Burst {
            self.round.now = self.round.now + Millis(60_000);
            self.step(0);

            let mut burst = Burst {
                took_ms: 0,
                queue_ms_max: 0,
            };
            while bytes + self.round.unfinished > 0 {
                let taken = bytes.min(self.size.saturating_sub(self.round.unfinished));
                bytes -= taken;
                self.step(taken);

                burst.took_ms += 1;
                burst.queue_ms_max = burst.queue_ms_max.max(self.queued / self.bytes_per_ms);
            }
            burst
        }
    }

    #[test]
    fn a_link_that_has_become_slow_stays_busy_with_a_short_queue() {
        let mut link = Link::new(FAST, 1);
        link.burst(1000 * FAST);
        link.bytes_per_ms = SLOW;

        let burst = link.burst(10_000 * SLOW);
        assert!(burst.queue_ms_max < 2000, "{} ms", burst.queue_ms_max);
        assert_eq!(burst.took_ms, 10_001);
    }

    #[test]
    fn a_burst_on_a_fast_link_takes_hardly_longer_than_without_a_window() {
        for latency_ms in [1, 10, 100, 250, 600, 1500] {
            for transfer_ms in [50, 10_000] {
                let took_ms = Link::new(FAST, latency_ms)
                    .burst(transfer_ms * FAST)
                    .took_ms;
                let unlimited_ms = transfer_ms + latency_ms;
                assert!(
                    took_ms <= unlimited_ms * 11 / 10,
                    "{latency_ms}: {took_ms} ms"
                );
            }
        }
    }

    #[test]
    fn a_long_link_is_taken_for_what_it_was_in_the_last_burst() {
        let mut link = Link::new(SLOW, 150);
        link.burst(10_000 * SLOW);
        assert!(link.burst(10_000 * SLOW).queue_ms_max < 2500);

        link.bytes_per_ms = FAST;
        link.burst(1000 * FAST);
        assert_eq!(link.burst(50 * FAST).took_ms, 200);
    }

    #[test]
    fn one_stall_does_not_open_the_window_for_a_later_burst() {
        let mut link = Link::new(SLOW, 1);
        link.in_transit = vec![0; 300].into();
        link.burst(300);
        link.in_transit = vec![0; 1].into();

        let queue_ms = link.burst(10_000 * SLOW).queue_ms_max;
        assert!(queue_ms < 2000, "{queue_ms} ms");
    }

    #[test]
    fn the_window_grows_if_syncs_become_slow_during_large_writes() {
        let mut link = Link::new(FAST, 1);
        link.in_transit = vec![0; 1000].into();
        link.round.sync_ms = 500;

        let took_ms = link.burst(50_000_000).took_ms;
        assert!(took_ms < 8000, "{took_ms} ms");
    }

    #[test]
    fn syncs_that_are_known_to_be_slow_open_the_window_at_once() {
        let mut link = Link::new(FAST, 1);
        link.in_transit = vec![0; 1000].into();
        link.round.confirmed_sync_ms = 500;

        assert_eq!(link.burst(50_000_000).took_ms, 1400);
    }

    #[test]
    fn slow_syncs_that_no_commit_waits_for_leave_the_window_small() {
        let mut link = Link::new(SLOW, 1);
        link.round.confirmed_sync_ms = 200;
        link.burst(300);

        let queue_ms = link.burst(10_000 * SLOW).queue_ms_max;
        assert!(queue_ms < 2000, "{queue_ms} ms");
    }

    #[test]
    fn a_slow_commit_of_a_session_opens_the_window() {
        let mut window = CommitWindow::default();
        let round = |now, unapplied| Round {
            now: Millis(now),
            unapplied,
            logged: 50,
            ..Round::default()
        };

        assert_eq!(window.on_round(round(0, 300)), 0);
        assert_eq!(FLOOR_BYTES + window.on_round(round(103, 0)), 10_000_000);
    }

    #[test]
    fn neither_a_sync_nor_another_members_queue_changes_the_latency() {
        for (took_ms, logged) in [(0, 0), (2000, 2_000_000)] {
            let mut link = Link::new(FAST, 100);
            let before = link.window.latency_ms;

            link.step(0);
            link.window.on_round(Round {
                taken: 300,
                unfinished: 300,
                ..link.round
            });
            link.window.on_round(Round {
                now: link.round.now + Millis(took_ms),
                logged: link.round.logged + logged,
                ..link.round
            });

            assert!(link.window.probe.is_none() && before > 90);
            assert_eq!(link.window.latency_ms, before);
        }
    }
}
