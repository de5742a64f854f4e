//! Samples request paths and periodically logs the most frequent ones (`pathStats.*`).

use super::slow_log::path_of;
use crate::util::lock::lock;
use crate::util::supervisor::Supervisor;
use oxkeeper_machine::sync::atomic::{AtomicU64, Ordering::Relaxed};
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_machine::time::Duration;
use oxkeeper_types::OpCode;
use oxkeeper_types::internal::Rng;
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::io;

/// ZooKeeper's log aggregates at this depth.
const DEPTH_MAX: usize = 4;

/// Clients choose the paths, so their number per slot and their length are bounded.
const PATHS_MAX: usize = 2048;
const PATH_BYTES_MAX: usize = 256;
const OVERFLOW: &str = "(other)";

/// Samples by whether the request writes, and by path.
type Slot = BTreeMap<(bool, String), u64>;

pub(crate) struct PathStats {
    options: oxkeeper_config::PathStats,
    requests: AtomicU64,
    current: Mutex<Slot>,
}

impl PathStats {
    /// The logging thread exits when the server halts.
    pub(crate) fn start(
        options: oxkeeper_config::PathStats,
        supervisor: &Supervisor,
    ) -> io::Result<Arc<PathStats>> {
        let mut next_report = options.initial_delay;
        let stats = Arc::new(PathStats {
            options,
            requests: AtomicU64::new(0),
            current: Mutex::default(),
        });

        let weak = Arc::downgrade(&stats);
        let mut slots = VecDeque::new();
        let mut elapsed = Duration::ZERO;
        let sleeper = supervisor.clone();
        supervisor.spawn("path-stats", move || {
            while let Some(stats) = weak.upgrade()
                && sleeper.sleep(stats.options.slot_duration)
            {
                let options = &stats.options;
                elapsed += options.slot_duration;
                slots.push_front(std::mem::take(&mut *lock(&stats.current)));
                slots.truncate(options.slots);
                if elapsed >= next_report {
                    next_report = elapsed.saturating_add(options.delay);
                    log(&slots, options.paths_logged);
                }
            }
        })?;

        Ok(stats)
    }

    #[cold]
    pub(crate) fn record(&self, op: OpCode, body: &[u8]) {
        let is_sampled =
            Rng(self.requests.fetch_add(1, Relaxed)).fraction() < self.options.sample_rate;
        let Some(path) = path_of(op, body).filter(|path| is_sampled && path.starts_with(b"/"))
        else {
            return;
        };

        let path = String::from_utf8_lossy(&path[..path.len().min(PATH_BYTES_MAX)]);
        let end = path
            .match_indices('/')
            .nth(self.options.depth_max.min(DEPTH_MAX))
            .map_or(path.len(), |(at, _)| at);
        let mut key = (op.is_write() || op == OpCode::Sync, path[..end].to_owned());

        let mut slot = lock(&self.current);
        if slot.len() >= PATHS_MAX && !slot.contains_key(&key) {
            key.1 = OVERFLOW.to_owned();
        }
        *slot.entry(key).or_default() += 1;
    }
}

fn log(slots: &VecDeque<Slot>, paths_logged: usize) {
    for (writes, kind) in [(false, "Read"), (true, "Write")] {
        let mut totals = BTreeMap::<&str, u64>::new();
        for ((_, path), count) in slots.iter().flatten().filter(|(key, _)| key.0 == writes) {
            *totals.entry(path).or_default() += count;
        }
        let mut totals = Vec::from_iter(totals);
        totals.sort_by_key(|(_, count)| Reverse(*count));

        tracing::info!("Here are the top {kind} paths:");
        totals
            .iter()
            .take(paths_logged)
            .for_each(|(path, count)| tracing::info!("{} : {count}", path.escape_debug()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::testing::configuration;

    #[test]
    fn the_number_and_length_of_paths_are_bounded() {
        let text = "dataDir=/data\nclientPort=0\npathStats.enabled=true\npathStats.sampleRate=1";
        let options = configuration(text, &[]).path_stats.unwrap();
        let stats = PathStats {
            options,
            requests: AtomicU64::new(0),
            current: Mutex::default(),
        };

        for n in 0..PATHS_MAX + 10 {
            let path = format!("/{n:x<1000}");
            stats.record(
                OpCode::GetData,
                &[&(path.len() as u32).to_be_bytes(), path.as_bytes(), &[0]].concat(),
            );
        }

        let slot = lock(&stats.current);
        assert_eq!(
            (slot.len(), slot[&(false, OVERFLOW.to_owned())]),
            (PATHS_MAX + 1, 10)
        );
        assert!(slot.keys().all(|(_, path)| path.len() <= PATH_BYTES_MAX));
    }
}
