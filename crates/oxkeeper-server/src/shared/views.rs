//! The views of the tree that sliced reads are using. The core preserves them whenever it changes
//! the tree.

use crate::util::lock::lock;
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_tree::{Tree, ViewId};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub(crate) struct Views(Arc<Mutex<Pins>>);

#[derive(Debug, Default)]
struct Pins {
    counts: BTreeMap<ViewId, usize>,
    /// The views that have lost their last pin since the tree was last changed.
    unused: Vec<ViewId>,
}

/// Keeps a view alive.
#[derive(Debug)]
pub(crate) struct ViewGuard {
    pub id: ViewId,
    views: Views,
}

impl Views {
    /// Pins the current state. The caller holds the read lock, so the core sees the pin before its
    /// next change.
    pub(crate) fn pin(&self, tree: &Tree) -> ViewGuard {
        self.pin_id(tree.view_id())
    }

    /// The same for a caller that has held a lock since it took the ID.
    pub(crate) fn pin_id(&self, id: ViewId) -> ViewGuard {
        *lock(&self.0).counts.entry(id).or_default() += 1;
        ViewGuard {
            id,
            views: self.clone(),
        }
    }

    /// Whether [`Views::preserve`] would drop one.
    pub(crate) fn has_unused(&self) -> bool {
        !lock(&self.0).unused.is_empty()
    }

    /// For the core, each time it takes the write lock.
    pub(crate) fn preserve(&self, tree: &mut Tree) {
        let mut pins = lock(&self.0);
        let is_current_used = pins.counts.contains_key(&tree.view_id());
        let mut unused = std::mem::take(&mut pins.unused);
        drop(pins);

        // Oldest first, so that no view inherits what it is about to drop.
        unused.sort_unstable();
        tree.update_views(&unused, is_current_used);
    }
}

impl Drop for ViewGuard {
    fn drop(&mut self) {
        let pins = &mut *lock(&self.views.0);
        let count = pins
            .counts
            .get_mut(&self.id)
            .expect("each guard is counted");

        *count -= 1;
        if *count == 0 {
            pins.counts.remove(&self.id);
            // Without writes, all reads have the same view.
            if pins.unused.last() != Some(&self.id) {
                pins.unused.push(self.id);
            }
        }
    }
}
