//! The paths that have a quota.

use oxkeeper_types::path;
use std::collections::BTreeSet;

/// The paths that carry a quota.
#[derive(Default)]
pub(crate) struct Quotas {
    pub(super) prefixes: BTreeSet<String>,
}

impl Quotas {
    /// The deepest quota that `path` is under. `/zookeeper` and the root never count.
    pub(super) fn deepest<'a>(&self, path: &'a str) -> Option<&'a str> {
        if self.prefixes.is_empty() || is_system(path) {
            return None;
        }

        let mut at = path;
        while !at.is_empty() {
            if self.prefixes.contains(at) {
                return Some(at);
            }
            at = &at[..at.rfind('/')?];
        }
        None
    }
}

fn is_system(path: &str) -> bool {
    path.strip_prefix(path::SYSTEM)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
