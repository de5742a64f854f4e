//! Decides what a learner must copy before its leader's history replaces it. Only a proof allows
//! deletion.

use crate::interface::admission_io::Retention;
use oxkeeper_tree::Tree;
use oxkeeper_tree::content_proof::{contradicts, unproven_after};
use oxkeeper_types::Zxid;
use oxkeeper_types::history::tail::Tail;

impl Retention {
    /// Before `snapshot` replaces `old`, or else before a truncation to `new_last`: the zxid after
    /// which the files must be kept, if any. It may visit every node, so the disk thread calls it.
    pub fn kept_after(&self, old: &Tree, snapshot: Option<&Tree>, new_last: Zxid) -> Option<Zxid> {
        self.kept_after_with(old, snapshot, new_last, |new| {
            unproven_after(old, new, self.has_same_leader)
        })
    }

    /// The same for a snapshot that may be an outline. `compare` takes the place of
    /// [`unproven_after`]. Not API.
    #[doc(hidden)]
    pub fn kept_after_with(
        &self,
        old: &Tree,
        snapshot: Option<&Tree>,
        new_last: Zxid,
        compare: impl FnOnce(&Tree) -> Option<Zxid>,
    ) -> Option<Zxid> {
        // `None` keeps nothing, and `Zxid::NONE` keeps everything.
        let shared = match (self.tail, snapshot) {
            // Content outranks the terms. An uncommitted tail may have deleted a node, so only a
            // prefix can be refuted.
            (Tail::Expendable, Some(new)) if self.is_prefix && contradicts(old, new) => {
                Some(Zxid::NONE)
            }
            (Tail::Expendable, _) => None,
            (Tail::After(shared) | Tail::Conflicting(shared), _) => Some(shared.min(new_last)),
            // A truncation brings no content that could prove the tail redundant.
            (Tail::Unknown, None) => Some(new_last),
            // A new leader has terms, and they do not vouch for any of these files.
            (Tail::Unknown, Some(_)) if self.leader_has_terms && !self.has_same_leader => {
                Some(Zxid::NONE)
            }
            (Tail::Unknown, Some(new)) => compare(new),
        };

        // The terms prove nothing about what another program may have written.
        let unverified = self.unverified_after.map(|after| after.min(new_last));
        shared.into_iter().chain(unverified).min()
    }
}
