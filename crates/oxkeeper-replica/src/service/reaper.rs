//! Removes empty containers and expired TTL nodes (ZooKeeper's `ContainerManager`). It scans once
//! per interval, and releases the deletes at a bounded rate.

use crate::interface::options::Options;
use oxkeeper_tree::Tree;
use oxkeeper_types::Millis;
use std::collections::VecDeque;

#[derive(Debug)]
pub(crate) struct Reaper {
    /// Monotonic: the next scan.
    next_check: Millis,
    /// Found but not yet proposed.
    candidates: VecDeque<String>,
    /// Monotonic: when the next candidate may be proposed.
    next_delete: Millis,
    reaped: u64,
}

impl Reaper {
    pub(crate) fn new(options: &Options, now: Millis) -> Reaper {
        let next_check = now + options.container_check_interval;
        Reaper {
            next_check,
            candidates: VecDeque::new(),
            next_delete: now,
            reaped: 0,
        }
    }

    pub(crate) fn restart(&mut self, options: &Options, now: Millis) {
        *self = Reaper {
            reaped: self.reaped,
            ..Reaper::new(options, now)
        };
    }

    pub(crate) fn reaped(&self) -> u64 {
        self.reaped
    }

    pub(crate) fn next_deadline(&self) -> Millis {
        if self.candidates.is_empty() {
            self.next_check.max(self.next_delete)
        } else {
            self.next_delete
        }
    }

    /// The paths to delete now. `wall` is compared with ctime and mtime.
    pub(crate) fn due(
        &mut self,
        tree: &Tree,
        options: &Options,
        now: Millis,
        wall: Millis,
    ) -> Vec<String> {
        // A scan starts only after the previous one's deletes, as with ZooKeeper's single timer
        // thread.
        if now >= self.next_check && self.candidates.is_empty() {
            let never_used_max = options.container_never_used_max.unwrap_or_default();
            self.candidates
                .extend(tree.reaper_candidates(wall, never_used_max));
            self.next_check = now + options.container_check_interval;
            self.next_delete = self.next_delete.max(now);
        }

        let pause = Millis(60_000 / i64::from(options.containers_per_minute_max.max(1)));
        let mut due = Vec::new();
        while now >= self.next_delete
            && let Some(path) = self.candidates.pop_front()
        {
            due.push(path);
            self.next_delete = self.next_delete + pause;
        }

        self.reaped += due.len() as u64;
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_tree::TreeOptions;

    #[test]
    fn a_backlog_that_outlasts_the_interval_takes_one_wake_up_per_delete() {
        let options = Options {
            container_check_interval: Millis(20),
            ..Options::default()
        };
        let tree = Tree::new(TreeOptions::default());
        let mut reaper = Reaper::new(&options, Millis(0));
        reaper.candidates.extend((0..100).map(|n| format!("/{n}")));

        for _ in 0..100 {
            let now = reaper.next_deadline();
            assert_eq!(reaper.due(&tree, &options, now, now).len(), 1);
            assert!(reaper.next_deadline() > now);
        }
    }

    #[test]
    fn a_scan_does_not_shorten_the_pause_after_a_delete() {
        let options = Options {
            container_check_interval: Millis(20),
            containers_per_minute_max: 60,
            ..Options::default()
        };
        let tree = Tree::new(TreeOptions::default());
        let mut reaper = Reaper::new(&options, Millis(0));
        let due_with = |reaper: &mut Reaper, path: &str, now| {
            reaper.candidates.push_back(path.into());
            reaper.due(&tree, &options, Millis(now), Millis(now))
        };

        assert_eq!(due_with(&mut reaper, "/first", 0), ["/first"]);
        assert!(
            reaper
                .due(&tree, &options, Millis(20), Millis(20))
                .is_empty()
        );
        assert!(due_with(&mut reaper, "/second", 999).is_empty());
        assert_eq!(reaper.next_deadline(), Millis(1000));
    }
}
