//! Limits quantiles to about the last ten minutes, as ZooKeeper's Prometheus provider does.
//!
//! Writers only ever add. Scrapes save checkpoints and subtract an old one, so the window costs
//! requests nothing.

use super::SummaryView;
use crate::util::lock::lock;
use oxkeeper_machine::sync::Mutex;
use oxkeeper_types::Millis;
use std::collections::{BTreeMap, VecDeque};
use std::sync::OnceLock;

const WINDOW: Millis = Millis(600_000);
const CHECKPOINTS: i64 = 5;

type Checkpoints = VecDeque<(Millis, SummaryView)>;

/// Checkpoints by metric name and label value, and the configured window.
#[derive(Debug, Default)]
pub struct QuantileWindows(
    Mutex<BTreeMap<(&'static str, String), Checkpoints>>,
    OnceLock<Millis>,
);

impl QuantileWindows {
    pub(crate) fn set_length(&self, seconds: u64) {
        self.1.get_or_init(|| Millis(seconds as i64 * 1000));
    }

    fn length(&self) -> Millis {
        self.1.get().copied().unwrap_or(WINDOW)
    }

    /// The recent part of `total`. If scrapes are further apart than the window, it reaches back to
    /// the previous one.
    pub(crate) fn recent(
        &self,
        name: &'static str,
        key: &str,
        total: &SummaryView,
        now: Millis,
    ) -> SummaryView {
        let mut all = lock(&self.0);
        let checkpoints = all.entry((name, key.to_owned())).or_default();

        // A lower count means that the summary was reset.
        if checkpoints
            .back()
            .is_none_or(|(_, saved)| saved.count > total.count)
        {
            *checkpoints = [(now, SummaryView::empty())].into();
        }

        while checkpoints.len() > 1 && now - checkpoints[0].0 > self.length() {
            checkpoints.pop_front();
        }
        if checkpoints
            .back()
            .is_some_and(|(at, _)| (now - *at).0 >= self.length().0 / CHECKPOINTS)
        {
            checkpoints.push_back((now, total.clone()));
        }

        total.since(&checkpoints[0].1)
    }

    /// Forgets series that are no longer reported, such as those of a removed server.
    pub(crate) fn prune(&self, now: Millis) {
        lock(&self.0).retain(|_, checkpoints| {
            checkpoints
                .back()
                .is_some_and(|(at, _)| now - *at <= self.length())
        });
    }
}

#[cfg(test)]
mod tests {
    use super::super::Summary;
    use super::*;

    #[test]
    fn old_samples_leave_the_window() {
        let windows = QuantileWindows::default();
        let summary = Summary::default();
        let at_minute =
            |minute: i64| windows.recent("x", "", &summary.view(), Millis(minute * 60_000));

        summary.add_many(512, 100);
        (0..=10).for_each(|minute| assert_eq!(at_minute(minute).quantile(0.5), 512));
        assert_eq!(at_minute(11).count, 0);
        summary.add(3);
        assert_eq!(at_minute(12).quantile(0.99), 3);

        summary.reset();
        summary.add(512);
        assert_eq!(at_minute(13).count, 1);

        windows.prune(Millis(3_600_000));
        assert!(lock(&windows.0).is_empty());
    }
}
