//! Splits a long read into many short acquisitions of the read lock, so that writes keep being
//! applied.

use super::Result;
use super::viewer::Viewer;
use oxkeeper_machine::thread;
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_tree::Tree;

const HOLD: Duration = Duration::from_micros(250);

/// Without a pause, this thread could retake the lock before the woken writer runs.
const PAUSE: Duration = Duration::from_micros(50);

/// Calls `step` until it returns false or `limit` has passed. The tree may change between any two
/// calls. Returns the longest hold of the lock.
pub(super) fn scan(
    viewer: &Viewer,
    limit: Duration,
    mut step: impl FnMut(&Tree) -> bool,
) -> Result<Duration> {
    let start = Instant::now();
    let mut longest = Duration::ZERO;
    loop {
        let state = viewer.state()?;
        let locked = Instant::now();
        let mut has_more = step(&state.tree);
        while has_more && locked.elapsed() < HOLD {
            has_more = step(&state.tree);
        }
        longest = longest.max(locked.elapsed());
        drop(state);

        if !has_more || start.elapsed() >= limit {
            return Ok(longest);
        }
        thread::sleep(PAUSE);
    }
}

pub(super) fn for_each<T>(
    viewer: &Viewer,
    items: impl IntoIterator<Item = T>,
    mut visit: impl FnMut(&Tree, T),
) -> Result<()> {
    let mut items = items.into_iter();
    scan(viewer, Duration::MAX, |tree| {
        items.next().map(|item| visit(tree, item)).is_some()
    })
    .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::server_state::ServerState;
    use crate::shared::state::SharedState;
    use crate::util::clock::Clock;
    use oxkeeper_machine::sync::Arc;
    use oxkeeper_machine::sync::atomic::{AtomicBool, Ordering::SeqCst};
    use oxkeeper_replica::{Mode, Options, State};
    use oxkeeper_tree::TreeOptions;

    #[test]
    fn a_writer_gets_the_lock_during_a_scan() {
        let state = Arc::new(SharedState::new(State {
            tree: Tree::new(TreeOptions::default()),
        }));
        let server = ServerState::new(
            state.clone(),
            Arc::default(),
            Options::default(),
            Clock::default(),
            Mode::Standalone,
        );
        let viewer = Viewer {
            server: Arc::new(server),
            name: None,
            address: [127, 0, 0, 1].into(),
            ids: Vec::new(),
        };

        let written = AtomicBool::new(false);
        let write = || {
            let _lock = state.write();
            written.store(true, SeqCst);
        };

        std::thread::scope(|scope| {
            let mut writer = None;
            let mut saw_write = false;
            let step = |_: &Tree| {
                writer.get_or_insert_with(|| scope.spawn(write));
                saw_write = written.load(SeqCst);
                !saw_write
            };
            scan(&viewer, Duration::from_secs(60), step).unwrap();
            assert!(saw_write);
        });
    }
}
