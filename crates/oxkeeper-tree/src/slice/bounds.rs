//! The paths that a slice holds.

use oxkeeper_types::SessionId;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The paths from `start` up to `end`, which is excluded. The root is "", and the default holds all
/// paths.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PathRange {
    pub(super) start: String,
    pub(super) end: Option<String>,
}

impl PathRange {
    pub fn contains(&self, path: &str) -> bool {
        let precedes = |bound: &str| path.split('/').lt(bound.split('/'));
        !precedes(&self.start) && self.end.as_deref().is_none_or(precedes)
    }

    /// All later paths, unless this is the last range.
    pub fn rest(&self) -> Option<PathRange> {
        self.end.clone().map(|start| PathRange { start, end: None })
    }

    pub(super) fn needs(&self, path: &str) -> bool {
        let is_ancestor = self
            .start
            .strip_prefix(path)
            .is_some_and(|below| below.starts_with('/'));
        is_ancestor || self.contains(path)
    }
}

/// Which nodes a tree keeps while it is rebuilt.
pub struct SliceBounds {
    pub(super) range: PathRange,
    pub(super) memory_max: u64,
    /// The size of the tree at which the range is measured again.
    pub(super) measure_at: u64,
    pub(super) closing: Arc<BTreeSet<SessionId>>,
}

impl SliceBounds {
    /// `closing` must hold every session that the transactions will close. `memory_max` bounds the
    /// nodes of the range, but not the sessions and the ACLs.
    pub fn new(
        range: PathRange,
        memory_max: u64,
        closing: Arc<BTreeSet<SessionId>>,
    ) -> SliceBounds {
        SliceBounds {
            range,
            memory_max,
            measure_at: memory_max,
            closing,
        }
    }

    pub(crate) fn keeps(&self, path: &str, owner: i64) -> bool {
        let will_change_parent = || {
            self.closing.contains(&SessionId(owner))
                && path
                    .rsplit_once('/')
                    .is_some_and(|(parent, _)| self.range.needs(parent))
        };
        self.range.needs(path) || will_change_parent()
    }
}
