//! A separate index of the paths with recursive watches. They are few, and every change looks up
//! all of its ancestors.

use super::kinds::Modes;
use super::paths::{PathHash, PathId, Paths};
use super::watchers::{Slot, Watchers};
use hashbrown::HashTable;
use std::collections::BTreeSet;

struct Root {
    hash: PathHash,
    /// Valid as long as the path has a watcher.
    id: PathId,
    watchers: Watchers,
}

#[derive(Default)]
pub(super) struct Recursive {
    roots: HashTable<Root>,
    /// Path length and id of each root. Hashing every ancestor of a deep path is quadratic, so only
    /// these lengths are tried.
    lengths: BTreeSet<(usize, u32)>,
}

impl Recursive {
    pub(crate) fn is_empty(&self) -> bool {
        self.roots.is_empty()
    }

    /// The recursive watchers of exactly this path.
    pub(crate) fn at(&self, paths: &Paths, path: &str) -> Option<&Watchers> {
        self.lengths
            .range((path.len(), 0)..=(path.len(), u32::MAX))
            .next()?;

        let hash = paths.hash(path);
        let root = self.roots.find(hash.spread(), |root| {
            root.hash == hash && paths.text(root.id) == path
        });
        root.map(|root| &root.watchers)
    }

    pub(crate) fn add(&mut self, paths: &Paths, id: PathId, slot: Slot) {
        let hash = paths.hash(paths.text(id));
        let root = self
            .roots
            .entry(
                hash.spread(),
                |root| root.id == id,
                |root| root.hash.spread(),
            )
            .or_insert_with(|| Root {
                hash,
                id,
                watchers: Watchers::default(),
            });
        root.into_mut().watchers.set(slot, Modes::RECURSIVE);
        self.lengths.insert((paths.text(id).len(), id.0));
    }

    /// Call this before removing the path from `paths`.
    pub(crate) fn remove(&mut self, paths: &Paths, id: PathId, slot: Slot) {
        let hash = paths.hash(paths.text(id));
        let Ok(mut root) = self.roots.find_entry(hash.spread(), |root| root.id == id) else {
            panic!(
                "no recursive watch on {:?} to remove for slot {slot:?}",
                paths.text(id)
            );
        };

        root.get_mut().watchers.set(slot, Modes::NONE);
        if root.get().watchers.len() == 0 {
            root.remove();
            self.lengths.remove(&(paths.text(id).len(), id.0));
        }
    }
}
