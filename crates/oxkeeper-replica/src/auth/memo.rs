//! Caches expensive ACL checks for the duration of one request.
//!
//! A multi, multiRead or setWatches can name one node tens of thousands of times, and that node's
//! ACL can have as many entries. With the cache the cost is their sum, not their product.

use super::allowed;
use crate::interface::options::Options;
use hashbrown::HashMap;
use oxkeeper_types::{Acl, AclList, Id, Perms};
use std::cell::RefCell;

/// A check with at most this many (entry, identity) pairs, none of them long, is cheaper to repeat
/// than to cache.
const CHEAP_PAIRS_MAX: usize = 32;
const CHEAP_ID_BYTES_MAX: usize = 256;

/// Lists are identified by address, because comparing their contents would cost as much as the
/// check.
type Key = (*const [Acl], Perms, *const [Id]);

#[derive(Default)]
pub(crate) struct AclMemo {
    verdicts: RefCell<HashMap<Key, bool, foldhash::fast::FixedState>>,
    /// Keeps lists alive so that their addresses are not reused.
    pinned: RefCell<Vec<AclList>>,
}

impl AclMemo {
    /// Like [`allowed`]. `acl` and `caller` must stay allocated and unchanged for as long as the
    /// memo is used.
    #[inline]
    pub(crate) fn allowed(
        &self,
        options: &Options,
        acl: Option<&[Acl]>,
        perms: Perms,
        caller: &[Id],
    ) -> bool {
        let check = || allowed(options, acl, perms, caller);
        match acl.filter(|acl| is_expensive(acl, caller)) {
            Some(acl) => *self
                .verdicts
                .borrow_mut()
                .entry((acl, perms, caller))
                .or_insert_with(check),
            None => check(),
        }
    }

    /// Like [`AclMemo::allowed`], for an ACL that its owner may drop during the request.
    pub(crate) fn allowed_pinned(
        &self,
        options: &Options,
        acl: Option<&AclList>,
        perms: Perms,
        caller: &[Id],
    ) -> bool {
        if let Some(acl) = acl.filter(|acl| is_expensive(acl, caller)) {
            self.pinned.borrow_mut().push(acl.clone());
        }
        self.allowed(options, acl.map(|acl| &**acl), perms, caller)
    }
}

#[inline]
fn is_expensive(acl: &[Acl], caller: &[Id]) -> bool {
    acl.len().saturating_mul(caller.len().max(1)) > CHEAP_PAIRS_MAX
        || acl
            .iter()
            .any(|entry| entry.id.id.len() > CHEAP_ID_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn users(numbers: std::ops::Range<u32>) -> Vec<Id> {
        numbers
            .map(|n| Id::new("digest", format!("user{n}:hash")))
            .collect()
    }

    fn readable_by(ids: Vec<Id>) -> AclList {
        ids.into_iter()
            .map(|id| Acl::new(Perms::READ, id))
            .collect()
    }

    #[test]
    fn a_large_acl_is_checked_once_per_permission_and_caller() {
        let memo = AclMemo::default();
        let options = Options::default();
        let acl = readable_by([users(0..100), vec![Id::new("ip", "10.0.0.0/8")]].concat());
        let member = users(99..120);
        let stranger = users(100..120);
        let by_address = [users(100..120), vec![Id::new("ip", "10.1.2.3")]].concat();

        for _ in 0..3 {
            assert!(memo.allowed(&options, Some(&acl), Perms::READ, &member));
            assert!(memo.allowed(&options, Some(&acl), Perms::READ, &by_address));
            assert!(!memo.allowed(&options, Some(&acl), Perms::WRITE, &member));
            assert!(!memo.allowed(&options, Some(&acl), Perms::READ, &stranger));
        }

        assert_eq!(memo.verdicts.borrow().len(), 4);
    }

    #[test]
    fn a_new_acl_never_inherits_the_verdict_of_a_dropped_one() {
        let memo = AclMemo::default();
        let options = Options::default();
        let caller = users(0..1);

        for first in [0, 1, 0, 1] {
            let acl = readable_by(users(first..first + 100));
            assert_eq!(
                memo.allowed_pinned(&options, Some(&acl), Perms::READ, &caller),
                first == 0
            );
        }
    }
}
