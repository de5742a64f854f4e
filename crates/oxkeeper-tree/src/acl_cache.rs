//! Each distinct ACL list is stored once, with a count of the nodes that carry it (ZooKeeper's
//! `ReferenceCountedACLCache`).
//!
//! This module does not check permissions.

use crate::node::AclIndex;
use crate::sizes::acl_bytes;
use foldhash::fast::FixedState;
use hashbrown::HashTable;
use oxkeeper_types::acl::{is_open_acl, open_acl};
use oxkeeper_types::{Acl, AclList};
use std::hash::BuildHasher;

/// `world:anyone` with all permissions: always there, never counted, -1 in files.
pub(crate) const OPEN: AclIndex = AclIndex(0);

struct Entry {
    /// `None` where the index is free.
    list: Option<AclList>,
    users: u64,
}

pub(crate) struct AclCache {
    entries: Vec<Entry>,
    free: Vec<u32>,
    by_list: HashTable<u32>,
    state: FixedState,
    /// The most recent list, tried before the table because writers tend to reuse one.
    last: AclIndex,
    bytes: usize,
}

impl AclCache {
    pub(crate) fn new(seed: u64) -> AclCache {
        AclCache {
            entries: vec![Entry {
                list: Some(open_acl().into()),
                users: 0,
            }],
            free: Vec::new(),
            by_list: HashTable::new(),
            state: FixedState::with_seed(seed),
            last: OPEN,
            bytes: 0,
        }
    }

    #[inline]
    pub(crate) fn list(&self, index: AclIndex) -> &AclList {
        match self
            .entries
            .get(index.0 as usize)
            .and_then(|e| e.list.as_ref())
        {
            Some(list) => list,
            None => panic!(
                "ACL {index:?} is not in the cache of {} entries",
                self.entries.len()
            ),
        }
    }

    /// Returns the index of `acl` and increments its reference count. A new list gets an entry.
    pub(crate) fn intern(&mut self, acl: &[Acl]) -> AclIndex {
        if is_open_acl(acl) {
            return OPEN;
        }

        let last = self.last;
        if last != OPEN && self.entries[last.0 as usize].list.as_deref() == Some(acl) {
            self.entries[last.0 as usize].users += 1;
            return last;
        }

        let hash = self.state.hash_one(acl);
        let entries = &self.entries;
        let found = self
            .by_list
            .find(hash, |i| entries[*i as usize].list.as_deref() == Some(acl))
            .copied();
        let index = found.unwrap_or_else(|| self.add(acl, hash));

        self.entries[index as usize].users += 1;
        self.last = AclIndex(index);
        AclIndex(index)
    }

    /// Stores a new list with a reference count of zero, and returns its index.
    fn add(&mut self, acl: &[Acl], hash: u64) -> u32 {
        self.bytes += acl_bytes(acl);
        let entry = Entry {
            list: Some(acl.into()),
            users: 0,
        };
        let index = match self.free.pop() {
            Some(index) => {
                self.entries[index as usize] = entry;
                index
            }
            None => {
                self.entries.push(entry);
                (self.entries.len() - 1) as u32
            }
        };

        self.by_list.insert_unique(hash, index, |i| {
            let list = self.entries[*i as usize].list.as_deref();
            self.state.hash_one(list.expect("listed ACLs are in use"))
        });
        index
    }

    /// Increments the reference count.
    pub(crate) fn retain(&mut self, index: AclIndex) {
        if index != OPEN {
            self.entries[index.0 as usize].users += 1;
        }
    }

    /// Decrements the reference count, and frees the entry at zero, whose list it then returns.
    pub(crate) fn release(&mut self, index: AclIndex) -> Option<AclList> {
        if index == OPEN {
            return None;
        }

        let entry = &mut self.entries[index.0 as usize];
        assert!(entry.users > 0, "ACL {index:?} is released without a user");
        entry.users -= 1;
        if entry.users > 0 {
            return None;
        }

        let list = entry.list.take().expect("an ACL with users has a list");
        self.bytes -= acl_bytes(&list);
        let hash = self.state.hash_one(&*list);
        match self.by_list.find_entry(hash, |i| *i == index.0) {
            Ok(entry) => drop(entry.remove()),
            Err(_) => panic!("ACL {index:?} {list:?} is not in the table"),
        }
        self.free.push(index.0);
        self.last = OPEN;
        Some(list)
    }

    /// All lists but the open one, in the order of their indices.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (AclIndex, &AclList)> {
        let listed = self.entries.iter().enumerate().skip(1);
        listed.filter_map(|(i, e)| e.list.as_ref().map(|list| (AclIndex(i as u32), list)))
    }

    pub(crate) fn contains(&self, acl: &[Acl]) -> bool {
        let is_equal = |index: &u32| self.entries[*index as usize].list.as_deref() == Some(acl);
        is_open_acl(acl)
            || self
                .by_list
                .find(self.state.hash_one(acl), is_equal)
                .is_some()
    }

    /// The memory of all lists.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The number of distinct lists, excluding the open one.
    pub(crate) fn len(&self) -> usize {
        self.by_list.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_types::{Id, Perms};

    fn acl(id: &str) -> Vec<Acl> {
        vec![Acl::new(Perms::READ, Id::new("digest", id))]
    }

    #[test]
    fn equal_lists_share_an_index_until_the_last_user_leaves() {
        let mut cache = AclCache::new(1);
        let a = cache.intern(&acl("a"));
        let b = cache.intern(&acl("b"));
        assert_eq!((cache.intern(&acl("a")), cache.len()), (a, 2));
        cache.release(a);
        assert_eq!(cache.list(a)[..], acl("a")[..]);
        cache.release(a);
        assert_eq!(
            (
                cache.len(),
                cache.iter().map(|(i, _)| i).collect::<Vec<_>>()
            ),
            (1, vec![b])
        );
        assert_eq!(cache.intern(&acl("c")), a, "a free index is used again");
        assert_eq!(cache.list(a)[..], acl("c")[..]);
    }

    #[test]
    fn the_open_acl_is_always_cached() {
        let mut cache = AclCache::new(1);
        assert_eq!(cache.intern(&open_acl()), OPEN);
        cache.release(OPEN);
        assert_eq!((cache.len(), &cache.list(OPEN)[..]), (0, &open_acl()[..]));
    }
}
