//! The views of the tree that sliced reads are using. The core preserves them whenever it changes
//! the tree.

use crate::util::lock::lock;
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_tree::{Tree, ViewId};

#[derive(Clone, Default)]
pub(crate) struct Views(Arc<Mutex<Vec<ViewId>>>);

/// Keeps a view alive.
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
        lock(&self.0).push(id);
        ViewGuard {
            id,
            views: self.clone(),
        }
    }

    /// For the core, each time it takes the write lock.
    pub(crate) fn preserve(&self, tree: &mut Tree) {
        tree.keep_views(&lock(&self.0));
    }
}

impl Drop for ViewGuard {
    fn drop(&mut self) {
        let mut pinned = lock(&self.views.0);
        let at = pinned
            .iter()
            .position(|id| *id == self.id)
            .expect("each guard has an entry");
        pinned.swap_remove(at);
    }
}
