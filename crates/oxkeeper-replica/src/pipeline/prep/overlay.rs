//! The effects of transactions that are prepared but not yet applied: one record per changed path,
//! and the resulting tree digest (ZooKeeper's `outstandingChanges` and
//! `outstandingChangesForPath`).
//!
//! A closeSession adds no record for a node that only the tree holds; lookups hide such nodes by
//! their owner.
//!
//! A lookup takes one hash probe. Records are removed in transaction order, so nothing depends on
//! hash table order.

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet, HashTable};
use oxkeeper_tree::{ContentCrc, Node, Tree, is_digested, node_digest_of};
use oxkeeper_types::{AclList, Owner, SessionId, StatPersisted, Zxid, path};
use std::collections::VecDeque;
use std::hash::BuildHasher;

/// A node's state after the pending transactions.
#[derive(Clone, Debug)]
pub(super) struct NodeState {
    pub stat: StatPersisted,
    pub owner: Owner,
    pub children: usize,
    pub data_length: usize,
    /// `None` for an empty ACL, which allows everything.
    pub acl: Option<AclList>,
    /// CRC of path and data. Unused if digests are disabled or exclude this path.
    pub content_crc: ContentCrc,
    /// What the node adds to the digest. The overlay computes it.
    pub digest: u32,
}

#[derive(Clone, Debug)]
struct Record {
    /// The last transaction that touched the path.
    zxid: Zxid,
    /// `None`: deleted.
    state: Option<NodeState>,
}

/// An entry in the slab of records. A free slot keeps its path buffer for reuse.
#[derive(Debug)]
struct Slot {
    path: String,
    hash: u64,
    /// `None`: free.
    record: Option<Record>,
    /// The session whose list of pending ephemerals holds this slot, and the index in that list.
    listed: Option<(SessionId, usize)>,
}

/// The result of a path lookup: its record, or else its node in the tree.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lookup<'t> {
    hash: u64,
    slot: Option<u32>,
    node: Option<Node<'t>>,
}

/// A record of an earlier transaction that has been replaced since [`Overlay::begin`].
#[derive(Debug)]
struct Undo {
    slot: u32,
    before: Record,
}

/// An empty overlay with more slots is freed, because the ledger does not count unused ones.
const KEPT_SLOTS_MAX: usize = 4096;

#[derive(Debug)]
pub(super) struct Overlay {
    slots: Vec<Slot>,
    free: Vec<u32>,
    index: HashTable<u32>,
    hasher: FixedState,
    seed: u64,
    /// Which transaction touched which record, oldest first.
    log: VecDeque<(Zxid, u32)>,
    ephemerals: HashMap<SessionId, Vec<u32>, FixedState>,
    /// The sessions whose nodes in the tree a pending closeSession deletes.
    closed: HashSet<SessionId, FixedState>,
    /// The same sessions, in the order of those transactions.
    closes: VecDeque<(Zxid, SessionId)>,
    /// The tree digest after the last transaction in `log`. Unused while `log` is empty.
    digest: u64,
    undo: Vec<Undo>,
    /// The log length and digest at [`Overlay::begin`], while a rollback is possible.
    savepoint: Option<(usize, u64)>,
}

/// "" is an alias of the root.
fn normalized(path: &str) -> &str {
    if path.is_empty() { "/" } else { path }
}

impl Overlay {
    /// `seed` spreads paths over the table, so that clients cannot choose paths that collide.
    pub(crate) fn new(seed: u64) -> Overlay {
        Overlay {
            seed,
            slots: Vec::new(),
            free: Vec::new(),
            index: HashTable::new(),
            hasher: FixedState::with_seed(seed),
            log: VecDeque::new(),
            ephemerals: HashMap::with_hasher(FixedState::with_seed(seed)),
            closed: HashSet::with_hasher(FixedState::with_seed(seed)),
            closes: VecDeque::new(),
            digest: 0,
            undo: Vec::new(),
            savepoint: None,
        }
    }

    /// How many paths have a record.
    pub(crate) fn len(&self) -> usize {
        self.index.len()
    }

    pub(crate) fn clear(&mut self) {
        *self = Overlay::new(self.seed);
    }

    /// The digest of the tree once all pending transactions are applied (ZooKeeper's
    /// `getCurrentTreeDigest`).
    pub(crate) fn digest(&self, tree: &Tree) -> u64 {
        if self.log.is_empty() {
            tree.digest()
        } else {
            self.digest
        }
    }

    /// Looks up a path as it will be once all pending transactions are applied.
    pub(crate) fn find<'t>(&self, tree: &'t Tree, path: &str) -> Lookup<'t> {
        let lookup = self.find_record(path);
        let survives_closes = |node: &Node| match node.owner() {
            Owner::Session(owner) => !self.closed.contains(&owner),
            _ => true,
        };
        let node = if lookup.slot.is_some() {
            None
        } else {
            tree.node(path)
        };
        Lookup {
            node: node.filter(|node| self.closes.is_empty() || survives_closes(node)),
            ..lookup
        }
    }

    /// Looks only at the pending records, not at the tree.
    fn find_record(&self, path: &str) -> Lookup<'static> {
        let path = normalized(path);
        let hash = self.hasher.hash_one(path);
        Lookup {
            hash,
            slot: self
                .index
                .find(hash, |i| self.slots[*i as usize].path == path)
                .copied(),
            node: None,
        }
    }

    fn state(&self, slot: u32) -> Option<&NodeState> {
        self.slots[slot as usize]
            .record
            .as_ref()
            .expect("indexed slots have a record")
            .state
            .as_ref()
    }

    pub(crate) fn exists(&self, lookup: &Lookup) -> bool {
        match lookup.slot {
            Some(slot) => self.state(slot).is_some(),
            None => lookup.node.is_some(),
        }
    }

    pub(crate) fn stat(&self, lookup: &Lookup) -> Option<StatPersisted> {
        match lookup.slot {
            Some(slot) => self.state(slot).map(|s| s.stat),
            None => lookup.node.map(|n| n.stat_persisted()),
        }
    }

    pub(crate) fn owner(&self, lookup: &Lookup) -> Option<Owner> {
        match lookup.slot {
            Some(slot) => self.state(slot).map(|s| s.owner),
            None => lookup.node.map(|n| n.owner()),
        }
    }

    pub(crate) fn children(&self, lookup: &Lookup) -> usize {
        match lookup.slot {
            Some(slot) => self.state(slot).map_or(0, |s| s.children),
            None => lookup.node.map_or(0, |n| n.num_children()),
        }
    }

    pub(crate) fn data_length(&self, lookup: &Lookup) -> usize {
        match lookup.slot {
            Some(slot) => self.state(slot).map_or(0, |s| s.data_length),
            None => lookup.node.and_then(|n| n.data()).map_or(0, <[u8]>::len),
        }
    }

    pub(crate) fn acl<'s>(&'s self, lookup: &Lookup<'s>) -> Option<&'s AclList> {
        match lookup.slot {
            Some(slot) => self.state(slot).and_then(|s| s.acl.as_ref()),
            None => lookup.node.map(|n| n.acl()),
        }
    }

    /// Changes an existing node and updates the digest.
    pub(crate) fn update(
        &mut self,
        tree: &Tree,
        path: &str,
        lookup: &Lookup<'_>,
        zxid: Zxid,
        change: impl FnOnce(&mut NodeState),
    ) {
        let mut state = match lookup.slot {
            Some(slot) => self.state(slot).cloned(),
            None => lookup.node.map(|node| from_tree(tree, &node)),
        }
        .unwrap_or_else(|| panic!("{path} is changed by {zxid} but does not exist"));

        change(&mut state);
        self.put(
            tree,
            path,
            lookup,
            Record {
                zxid,
                state: Some(state),
            },
        );
    }

    /// Records the creation of a node, which must not exist.
    pub(crate) fn create(
        &mut self,
        tree: &Tree,
        path: &str,
        lookup: &Lookup<'_>,
        zxid: Zxid,
        state: NodeState,
    ) {
        assert!(
            !self.exists(lookup),
            "{path} is created by {zxid} but exists"
        );
        self.put(
            tree,
            path,
            lookup,
            Record {
                zxid,
                state: Some(state),
            },
        );
    }

    /// Records the deletion of an existing node.
    pub(crate) fn delete(&mut self, tree: &Tree, path: &str, lookup: &Lookup<'_>, zxid: Zxid) {
        assert!(
            self.exists(lookup),
            "{path} is deleted by {zxid} but does not exist"
        );
        self.put(tree, path, lookup, Record { zxid, state: None });
    }

    /// Records that an existing node loses `count` children.
    pub(crate) fn remove_children(
        &mut self,
        tree: &Tree,
        path: &str,
        lookup: &Lookup<'_>,
        zxid: Zxid,
        count: usize,
    ) {
        self.update(tree, path, lookup, zxid, |state| {
            assert!(
                state.children >= count,
                "{zxid} deletes {count} of the {} children of {path}",
                state.children
            );
            state.children -= count;
            state.stat.pzxid = zxid;
        });
    }

    /// Replaces the path's record, or allocates a slot for its first one, and updates the digest.
    fn put(&mut self, tree: &Tree, path: &str, lookup: &Lookup<'_>, mut record: Record) {
        // The tree's digest is the wrapping sum of its nodes' digests.
        let old = match lookup.slot {
            Some(slot) => self.state(slot).map_or(0, |state| state.digest),
            None => lookup.node.map_or(0, |node| node.digest()),
        };
        self.digest = self.digest(tree).wrapping_sub(old.into());
        if let Some(state) = record
            .state
            .as_mut()
            .filter(|_| tree.options().digest_enabled && is_digested(path))
        {
            state.digest = node_digest_of(state.content_crc, &state.stat) as u32;
            self.digest = self.digest.wrapping_add(state.digest.into());
        }

        let zxid = record.zxid;
        let (slot, before) = match lookup.slot {
            Some(slot) => (slot, self.slots[slot as usize].record.replace(record)),
            None => (self.insert(normalized(path), lookup.hash, record), None),
        };
        self.relist(slot);

        // A transaction is logged once per path, however often it changes that path.
        if before.as_ref().is_none_or(|r| r.zxid != zxid) {
            let last = self.log.back().map_or(zxid, |(last, _)| *last);
            assert!(last <= zxid, "{path} is changed by {zxid} after {last}");
            self.log.push_back((zxid, slot));

            if self.savepoint.is_some() {
                self.undo.extend(before.map(|before| Undo { slot, before }));
            }
        }
    }

    /// Stores a path's first record, and returns its slot.
    fn insert(&mut self, path: &str, hash: u64, record: Record) -> u32 {
        let slot = match self.free.pop() {
            Some(slot) => {
                let entry = &mut self.slots[slot as usize];
                assert!(
                    entry.record.is_none() && entry.listed.is_none(),
                    "slot {slot} ({}) is not free",
                    entry.path
                );
                entry.path.clear();
                entry.path.push_str(path);
                entry.hash = hash;
                entry.record = Some(record);
                slot
            }
            None => {
                self.slots.push(Slot {
                    path: path.to_owned(),
                    hash,
                    record: Some(record),
                    listed: None,
                });
                u32::try_from(self.slots.len() - 1).expect("pending paths are counted in 32 bits")
            }
        };

        let slots = &self.slots;
        self.index
            .insert_unique(hash, slot, |i| slots[*i as usize].hash);
        slot
    }

    fn remove(&mut self, slot: u32) {
        self.slots[slot as usize].record = None;
        self.relist(slot);
        match self
            .index
            .find_entry(self.slots[slot as usize].hash, |i| *i == slot)
        {
            Ok(entry) => drop(entry.remove()),
            Err(_) => panic!(
                "slot {slot} ({}) is not in the index",
                self.slots[slot as usize].path
            ),
        }

        let entry = &mut self.slots[slot as usize];
        // Release the buffer of an unusually long path.
        if entry.path.capacity() > 1024 {
            entry.path = String::new();
        }
        self.free.push(slot);
    }

    /// Updates the lists of pending ephemerals after a change to `slot`.
    fn relist(&mut self, slot: u32) {
        let entry = &self.slots[slot as usize];
        let owner = entry
            .record
            .as_ref()
            .and_then(|r| r.state.as_ref())
            .map(|s| s.owner);
        let wanted = if let Some(Owner::Session(session)) = owner {
            Some(session)
        } else {
            None
        };
        if wanted == entry.listed.map(|(session, _)| session) {
            return;
        }

        if let Some((session, at)) = self.slots[slot as usize].listed.take() {
            let list = self
                .ephemerals
                .get_mut(&session)
                .expect("a listed slot has a list");
            assert_eq!(
                list.swap_remove(at),
                slot,
                "list of session {session} at {at}"
            );
            // `swap_remove` has moved the list's last slot to `at`, unless this one was the last.
            match list.get(at) {
                Some(moved) => self.slots[*moved as usize].listed = Some((session, at)),
                None if list.is_empty() => drop(self.ephemerals.remove(&session)),
                None => {}
            }
        }

        if let Some(session) = wanted {
            let list = self.ephemerals.entry(session).or_default();
            self.slots[slot as usize].listed = Some((session, list.len()));
            list.push(slot);
        }
    }

    /// Deletes a session's ephemeral nodes. Returns the unchanged ones in tree order, then the
    /// pending ones sorted by path.
    pub(crate) fn close_session(
        &mut self,
        tree: &Tree,
        session: SessionId,
        zxid: Zxid,
    ) -> Vec<String> {
        let mut paths = Vec::new();
        let mut removed_digest = 0u64;
        // An earlier pending close has already deleted the nodes in the tree.
        for (path, node) in tree
            .ephemeral_nodes(session)
            .take_while(|_| !self.closed.contains(&session))
        {
            if self.find_record(&path).slot.is_none() {
                removed_digest = removed_digest.wrapping_add(node.digest().into());
                paths.push(path);
            }
        }

        let unchanged = paths.len();
        let pending = self.ephemerals.get(&session).map_or(&[][..], Vec::as_slice);
        paths.extend(
            pending
                .iter()
                .map(|slot| self.slots[*slot as usize].path.clone()),
        );
        paths[unchanged..].sort_unstable();

        for siblings in paths.chunk_by(|a, b| path::parent(a) == path::parent(b)) {
            let parent = path::parent(&siblings[0]).expect("the root is not ephemeral");
            self.remove_children(tree, parent, &self.find(tree, parent), zxid, siblings.len());
        }
        paths[unchanged..]
            .iter()
            .for_each(|path| self.delete(tree, path, &self.find_record(path), zxid));

        // The unchanged nodes get no records: `find` hides them while the session is in `closed`.
        if unchanged > 0 {
            self.digest = self.digest.wrapping_sub(removed_digest);
            self.closed.insert(session);
            self.closes.push_back((zxid, session));
        }

        paths
    }

    /// Whether the session has `count` ephemeral nodes or more after all pending transactions.
    pub(crate) fn owns_at_least(&self, tree: &Tree, session: SessionId, count: usize) -> bool {
        // This overcounts the tree's nodes that have a pending record. Finding those takes a scan,
        // which is needed only if the bound reaches `count`.
        let upper_bound =
            tree.ephemerals_count_of(session) + self.ephemerals.get(&session).map_or(0, Vec::len);
        let is_superseded = |slot: &&u32| {
            tree.node(&self.slots[**slot as usize].path)
                .is_some_and(|node| node.owner() == Owner::Session(session))
        };
        upper_bound >= count
            && upper_bound - self.index.iter().filter(is_superseded).count() >= count
    }

    /// Makes room for this many new paths at once. Doubling would leave as much again in freed
    /// blocks.
    pub(crate) fn reserve(&mut self, paths: usize) {
        self.slots.reserve(paths.saturating_sub(self.free.len()));
    }

    /// Sets a savepoint before a transaction's first change. [`Overlay::keep`] or
    /// [`Overlay::roll_back`] ends it.
    pub(crate) fn begin(&mut self, tree: &Tree) {
        assert!(
            self.savepoint.is_none() && self.undo.is_empty(),
            "{} changes are neither kept nor undone",
            self.undo.len()
        );
        self.savepoint = Some((self.log.len(), self.digest(tree)));
    }

    pub(crate) fn keep(&mut self) {
        self.undo.clear();
        self.savepoint = None;
    }

    /// Reverts all changes since [`Overlay::begin`] (ZooKeeper's `rollbackPendingChanges`,
    /// ZOOKEEPER-1624).
    pub(crate) fn roll_back(&mut self) {
        let (log, digest) = self.savepoint.take().expect("rollback needs a savepoint");
        while self.log.len() > log {
            let (_, slot) = self.log.pop_back().expect("it is not empty");
            match self.undo.pop_if(|undo| undo.slot == slot) {
                None => self.remove(slot),
                Some(Undo { before, .. }) => {
                    self.slots[slot as usize].record = Some(before);
                    self.relist(slot);
                }
            }
        }

        self.digest = digest;
        self.free_unused_slots();
    }

    #[inline]
    fn free_unused_slots(&mut self) {
        if self.slots.capacity() > KEPT_SLOTS_MAX && self.log.is_empty() && self.closes.is_empty() {
            self.clear();
        }
    }

    /// Drops the records of transactions up to `through`, unless a later transaction changed the
    /// same path.
    pub(crate) fn applied(&mut self, through: Zxid) {
        assert!(
            self.savepoint.is_none(),
            "{through} is applied in the middle of a transaction"
        );

        while let Some((zxid, slot)) = self
            .log
            .front()
            .copied()
            .filter(|(zxid, _)| *zxid <= through)
        {
            self.log.pop_front();
            if self.slots[slot as usize]
                .record
                .as_ref()
                .is_some_and(|r| r.zxid == zxid)
            {
                self.remove(slot);
            }
        }

        while let Some((_, session)) = self
            .closes
            .front()
            .copied()
            .filter(|(zxid, _)| *zxid <= through)
        {
            self.closes.pop_front();
            self.closed.remove(&session);
        }

        assert!(
            !self.log.is_empty() || self.index.is_empty(),
            "{} records without a transaction",
            self.index.len()
        );
        self.free_unused_slots();
    }
}

fn from_tree(tree: &Tree, node: &Node<'_>) -> NodeState {
    NodeState {
        stat: node.stat_persisted(),
        owner: node.owner(),
        children: node.num_children(),
        data_length: node.data().map_or(0, <[u8]>::len),
        acl: tree.acl_of(node).cloned(),
        content_crc: node.content_crc(),
        digest: node.digest(),
    }
}
