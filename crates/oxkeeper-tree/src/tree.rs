//! The tree's structure, its initial state, and the primitive changes: insert, unlink, update a
//! stat.
//!
//! Each primitive maintains the index, child ring, owner list, ACL counts, size, digest and the
//! pre-images of frozen images. Transactions are in `apply`.
//!
//! A node is a [`Record`] in a slab, and stores its name and its parent instead of a path. The
//! index finds a child by parent and name, and siblings form a doubly linked ring. Fields that a
//! plain leaf does not need are in an [`Extension`].
//!
//! Images (for snapshots) and views (for large reads) show earlier states of the tree. A node must
//! therefore be saved for them *before* it changes. Views also follow the links between nodes, so
//! [`Tree::record_mut`] and [`Tree::extension_mut`] save for them. Images hold only a node's data,
//! ACL and stat, which are modified inside [`Tree::change`].

use crate::acl_cache::{AclCache, OPEN};
use crate::content::{Content, Modified, content_bytes};
use crate::digest::{self, ContentCrc, DigestState};
use crate::ephemeral::lists::Owned;
use crate::image::state::Image;
use crate::index::Index;
use crate::node::{AclIndex, Extension, Link, NodeId, Record};
use crate::quota::table::Quotas;
use crate::saved::SavedTable;
use crate::segment::table::Segments;
use crate::sessions::Sessions;
use crate::slab::Slab;
use crate::slice::bounds::SliceBounds;
use crate::view::undo::Undo;
use oxkeeper_types::node::OwnerRules;
use oxkeeper_types::{Acl, Id, Millis, Owner, Perms, SessionId, StatPersisted, Zxid, path};
use std::num::NonZeroU32;

/// The server settings that affect a tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TreeOptions {
    /// `digest.enabled`
    pub digest_enabled: bool,
    pub owner_rules: OwnerRules,
    /// Spreads names over the hash tables, so that clients cannot choose names that collide.
    /// Changes nothing visible.
    pub hash_seed: u64,
}

impl Default for TreeOptions {
    fn default() -> TreeOptions {
        TreeOptions {
            digest_enabled: true,
            owner_rules: OwnerRules::default(),
            hash_seed: 0,
        }
    }
}

/// The replicated state: znodes and sessions. Reads take `&self`, transactions `&mut self`.
pub struct Tree {
    pub(crate) options: TreeOptions,
    /// Most nodes were left out to save memory, so the tree must not be served or changed.
    pub(crate) is_outline: bool,
    /// Set while a tool rebuilds a [slice](crate::slice).
    pub(crate) bounds: Option<Box<SliceBounds>>,
    pub(crate) nodes: Slab<Record>,
    pub(crate) extensions: Slab<Extension>,
    /// The encoded listings of large directories.
    pub(crate) segments: Segments,
    pub(crate) index: Index,
    pub(crate) acls: AclCache,
    /// The lists of ephemeral, container and TTL nodes.
    pub(crate) owned: Owned,
    pub(crate) sessions: Sessions,
    pub(crate) quotas: Quotas,
    pub(crate) digest: DigestState,
    pub(crate) images: Vec<Image>,
    pub(crate) images_made: u64,
    /// The pre-images of thawed images. They are freed in parts, because freeing millions at once
    /// would stall clients.
    pub(crate) garbage: Vec<SavedTable>,
    pub(crate) views: Undo,
    /// See [`Tree::take_dropped_bytes`].
    pub(crate) dropped_bytes: usize,
    /// The number of the current [`crate::ViewId`].
    pub(crate) generation: u64,
    pub(crate) last_processed: Zxid,
    pub(crate) last_write: Zxid,
    pub(crate) last_write_time: Option<Millis>,
    /// Sum of path lengths, in UTF-16 units as Java counts, and data lengths.
    pub(crate) data_size: i64,
    /// The allocations of all names and data.
    pub(crate) content_bytes: usize,
}

impl std::fmt::Debug for Tree {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let nodes = self.nodes.len();
        let sessions = self.sessions.len();
        let digest = self.digest.value;
        write!(
            f,
            "Tree(at {}, {nodes} nodes, {sessions} sessions, digest {digest:x})",
            self.last_processed
        )
    }
}

/// A node to insert. The parent is in the tree and has no child of that name.
pub(crate) struct NewNode<'a> {
    pub(crate) parent: NodeId,
    pub(crate) path: &'a str,
    pub(crate) name: &'a str,
    /// The [`Index::hash`] of `parent` and `name`.
    pub(crate) hash: u32,
    pub(crate) data: Option<&'a [u8]>,
    pub(crate) acl: AclIndex,
    pub(crate) stat: StatPersisted,
    /// The CRC of path and data where the caller has it.
    pub(crate) crc: Option<ContentCrc>,
}

/// `world:anyone` with READ: what the config node carries (ZooKeeper's `READ_ACL_UNSAFE`).
fn read_only_acl() -> [Acl; 1] {
    [Acl::new(Perms::READ, Id::anyone())]
}

impl Tree {
    /// The nodes of a new ZooKeeper `DataTree`: `/`, `/zookeeper`, `/zookeeper/quota`,
    /// `/zookeeper/config`.
    pub fn new(options: TreeOptions) -> Tree {
        let mut tree = Tree::empty(options);
        let stat = StatPersisted::default();
        tree.insert_root(Some(b""), OPEN, stat);
        for path in [path::SYSTEM, path::QUOTA] {
            tree.insert_system_node(path, OPEN, stat);
        }
        tree.insert_config_node();
        tree
    }

    /// A tree without a root, for the loader.
    pub(crate) fn empty(options: TreeOptions) -> Tree {
        Tree {
            nodes: Slab::new(),
            extensions: Slab::new(),
            segments: Segments::new(),
            index: Index::new(options.hash_seed),
            acls: AclCache::new(options.hash_seed),
            owned: Owned::default(),
            sessions: Sessions::default(),
            quotas: Quotas::default(),
            digest: DigestState::new(options.digest_enabled),
            is_outline: false,
            bounds: None,
            images: Vec::new(),
            images_made: 0,
            garbage: Vec::new(),
            views: Undo::new(),
            dropped_bytes: 0,
            generation: 0,
            last_processed: Zxid::ZERO,
            last_write: Zxid::ZERO,
            last_write_time: None,
            data_size: 0,
            content_bytes: 0,
            options,
        }
    }

    pub(crate) fn insert_root(&mut self, data: Option<&[u8]>, acl: AclIndex, stat: StatPersisted) {
        assert_eq!(self.nodes.len(), 0, "the root is the first node");

        let hash = self.index.hash(NodeId::NONE, "");
        let new = NewNode {
            parent: NodeId::NONE,
            path: "",
            name: "",
            hash,
            data,
            acl,
            stat,
            crc: None,
        };
        let root = self.insert(new);
        assert_eq!(root, NodeId::ROOT);

        // ZooKeeper counts the root twice, as "" and as "/".
        self.data_size += 1 + self.record(root).content.data_len() as i64;
    }

    /// Inserts a system node without changing its parent's stat.
    fn insert_system_node(&mut self, path: &str, acl: AclIndex, stat: StatPersisted) {
        let (parent_path, name) = path.rsplit_once('/').expect("system paths have a slash");
        let parent = self
            .lookup(parent_path)
            .expect("system nodes are created parents first");
        let hash = self.index.hash(parent, name);
        self.insert(NewNode {
            parent,
            path,
            name,
            hash,
            data: Some(b""),
            acl,
            stat,
            crc: None,
        });
    }

    /// Its ACL version is -1, since ZooKeeper sets its ACL without a check (`addConfigNode`).
    pub(crate) fn insert_config_node(&mut self) {
        let acl = self.acls.intern(&read_only_acl());
        self.insert_system_node(
            path::CONFIG,
            acl,
            StatPersisted {
                aversion: -1,
                ..StatPersisted::default()
            },
        );
    }

    // Lookup.

    #[inline]
    pub(crate) fn record(&self, id: NodeId) -> &Record {
        self.nodes.get(id.0)
    }

    pub(crate) fn record_mut(&mut self, id: NodeId) -> &mut Record {
        self.save_for_views(id);
        self.nodes.get_mut(id.0)
    }

    /// The node at `path`; "" is the root, as for ZooKeeper.
    pub(crate) fn lookup(&self, path: &str) -> Option<NodeId> {
        if path.is_empty() || path == "/" {
            return Some(NodeId::ROOT);
        }

        let mut at = NodeId::ROOT;
        let mut rest = path.strip_prefix('/')?;
        // Names are short, so a plain scan beats `split`.
        while let Some(slash) = rest.bytes().position(|byte| byte == b'/') {
            at = self.child(at, &rest[..slash])?;
            rest = &rest[slash + 1..];
        }
        self.child(at, rest)
    }

    #[inline]
    pub(crate) fn child(&self, parent: NodeId, name: &str) -> Option<NodeId> {
        self.index
            .find(&self.nodes, parent, name, self.index.hash(parent, name))
    }

    #[inline]
    pub(crate) fn extension(&self, id: NodeId) -> Option<&Extension> {
        self.record(id)
            .link
            .extension()
            .map(|slot| self.extensions.get(slot))
    }

    pub(crate) fn num_children(&self, id: NodeId) -> u32 {
        self.extension(id).map_or(0, |e| e.num_children)
    }

    pub(crate) fn stat_persisted(&self, id: NodeId) -> StatPersisted {
        self.record(id).stat_persisted(self.extension(id))
    }

    pub(crate) fn owner(&self, id: NodeId) -> Owner {
        self.extension(id)
            .map_or(Owner::None, |e| self.owner_of_raw(e.owner))
    }

    /// A raw owner with reserved bits set is a session to us; the loader refuses such nodes.
    pub(crate) fn owner_of_raw(&self, raw: i64) -> Owner {
        Owner::from_raw(raw, self.options.owner_rules).unwrap_or(Owner::Session(SessionId(raw)))
    }

    /// Appends the path of a node: "" for the root.
    pub(crate) fn push_path(&self, id: NodeId, path: &mut String) {
        let mut names = Vec::new();
        let mut at = id;
        while at != NodeId::ROOT {
            let node = self.record(at);
            names.push(node.content.name());
            at = node.parent;
        }

        for name in names.iter().rev() {
            path.push('/');
            path.push_str(name);
        }
    }

    // Changes.

    /// The node's extension, created if it is missing.
    pub(crate) fn extension_mut(&mut self, id: NodeId) -> &mut Extension {
        self.save_for_views(id);
        let node = self.nodes.get_mut(id.0);
        let slot = node.link.extension().unwrap_or_else(|| {
            let slot = self
                .extensions
                .insert(Extension::absent(node.czxid, node.link));
            node.link = Link::to_extension(slot);
            slot
        });
        self.extensions.get_mut(slot)
    }

    /// Whether the node at `path` counts towards the digest.
    pub(crate) fn covers(&self, path: &str) -> bool {
        self.digest.enabled && digest::is_digested(path)
    }

    /// Replaces the node's share of the digest after a change.
    fn rehash(&mut self, id: NodeId, path: &str) {
        if self.covers(path) {
            let new = digest::node_digest_of(
                ContentCrc(self.record(id).content_crc),
                &self.stat_persisted(id),
            );
            let old = std::mem::replace(&mut self.nodes.get_mut(id.0).digest, new as u32);
            self.digest.replace(old, new as u32);
            self.add_to_charset_offsets(id, path);
        }
    }

    /// Changes a node, saving its pre-image and updating the digest.
    pub(crate) fn change(&mut self, id: NodeId, path: &str, change: impl FnOnce(&mut Tree)) {
        self.save_for_images(id, false);
        self.save_for_views(id);
        self.remove_from_charset_offsets(id, path);
        change(self);
        self.rehash(id, path);
    }

    /// Replaces the data, and mzxid and mtime if given. Goes inside [`Tree::change`].
    pub(crate) fn replace_data(
        &mut self,
        id: NodeId,
        path: &str,
        data: Option<&[u8]>,
        crc: Option<ContentCrc>,
        modified: Option<Modified>,
    ) {
        let covered = self.covers(path);
        let node = self.nodes.get_mut(id.0);
        let before = node.content.data_len();
        let is_resized = data.map_or(0, <[u8]>::len) != before;

        if is_resized {
            self.content_bytes -= content_bytes(&node.content);
        }
        self.views.note_dropped_data(&node.content);
        self.dropped_bytes = self.dropped_bytes.saturating_add(before);
        node.content.set(modified.or(node.content.modified()), data);
        if is_resized {
            self.content_bytes += content_bytes(&node.content);
        }

        if covered {
            node.content_crc = known_or_computed(crc, path, data).0;
        }

        // ZooKeeper's data size counts the root twice.
        let grown = node.content.data_len() as i64 - before as i64;
        self.data_size += if id == NodeId::ROOT { 2 * grown } else { grown };
        if grown != 0 {
            self.grow_ancestors(id, 0, grown);
        }
    }

    /// Updates the subtree totals above a node. Neither images nor views read them.
    fn grow_ancestors(&mut self, id: NodeId, nodes: i32, bytes: i64) {
        let mut at = self.record(id).parent;
        while at != NodeId::NONE {
            let ancestor = self.nodes.get(at.0);
            let totals = self.extensions.get_mut(
                ancestor
                    .link
                    .extension()
                    .expect("a parent has an extension"),
            );

            let count = totals.subtree_nodes.get().wrapping_add_signed(nodes);
            totals.subtree_nodes = NonZeroU32::new(count).expect("a subtree contains its root");
            totals.bytes_below = totals.bytes_below.wrapping_add_signed(bytes);
            at = ancestor.parent;
        }
    }

    /// Adds a node, which takes over the caller's reference to its ACL. The caller updates the
    /// parent's cversion and pzxid.
    pub(crate) fn insert(&mut self, new: NewNode<'_>) -> NodeId {
        let stat = &new.stat;
        let content_crc = if self.covers(new.path) {
            known_or_computed(new.crc, new.path, new.data)
        } else {
            ContentCrc(0)
        };
        // The last write is stored only if it differs from the creation.
        let modified = Some(Modified {
            zxid: stat.mzxid,
            time: stat.mtime,
        })
        .filter(|m| (m.zxid, m.time) != (stat.czxid, stat.ctime));

        let id = NodeId(self.nodes.insert(Record {
            czxid: stat.czxid,
            ctime: stat.ctime,
            content: Content::new(new.name, modified, new.data),
            parent: new.parent,
            next: NodeId::NONE,
            prev: NodeId::NONE,
            acl: new.acl,
            link: Link::NONE,
            version: stat.version,
            content_crc: content_crc.0,
            digest: 0,
        }));
        self.content_bytes += content_bytes(&self.record(id).content);

        self.note_created_for_images(id);
        self.note_created_for_views(id);

        if Extension::is_needed(stat) {
            let extension = self.extension_mut(id);
            extension.pzxid = stat.pzxid;
            extension.owner = stat.ephemeral_owner;
            extension.cversion = stat.cversion;
            extension.aversion = stat.aversion;
        }

        if new.parent != NodeId::NONE {
            self.index.insert(new.hash, id);
            self.link_child(new.parent, id);
            self.grow_ancestors(id, 1, new.data.map_or(0, <[u8]>::len) as i64);
        }
        self.link_owner(id, self.owner_of_raw(stat.ephemeral_owner));

        self.data_size +=
            (path::utf16_length(new.path) + self.record(id).content.data_len()) as i64;
        self.rehash(id, new.path);
        id
    }

    /// Removes a childless node and releases its ACL. The caller updates the parent's pzxid and the
    /// quota usage.
    pub(crate) fn unlink(&mut self, id: NodeId, path: &str) -> Record {
        assert_ne!(id, NodeId::ROOT, "the root cannot be removed");
        assert_eq!(
            self.num_children(id),
            0,
            "{path} is removed while it has children"
        );

        self.save_for_images(id, true);
        self.note_deleted_for_views(id);

        self.grow_ancestors(id, -1, -(self.record(id).content.data_len() as i64));
        self.remove_from_charset_offsets(id, path);
        self.digest.replace(self.record(id).digest, 0);
        self.data_size -= (path::utf16_length(path) + self.record(id).content.data_len()) as i64;

        self.unlink_owner(id);
        self.unlink_child(id);

        let record = self.nodes.remove(id.0);
        self.content_bytes -= content_bytes(&record.content);
        self.index
            .remove(self.index.hash(record.parent, record.content.name()), id);
        if let Some(slot) = record.link.extension() {
            self.extensions.remove(slot);
        }
        self.views.note_dropped_data(&record.content);
        self.dropped_bytes = self.dropped_bytes.saturating_add(record.content.data_len());
        self.release_acl(record.acl);
        record
    }

    pub(crate) fn release_acl(&mut self, index: AclIndex) {
        if let Some(list) = self.acls.release(index) {
            self.views.note_dropped_acl(&list);
        }
    }

    /// Appends to the ring of the parent's children.
    fn link_child(&mut self, parent: NodeId, id: NodeId) {
        let extension = self.extension_mut(parent);
        extension.num_children += 1;
        let num_children = extension.num_children;
        let first = extension.first_child;

        if first == NodeId::NONE {
            extension.first_child = id;
            let node = self.record_mut(id);
            node.next = id;
            node.prev = id;
            return;
        }

        let last = std::mem::replace(&mut self.record_mut(first).prev, id);
        self.record_mut(last).next = id;
        let node = self.record_mut(id);
        node.next = first;
        node.prev = last;

        self.join_segment(id, num_children);
    }

    /// Removes a node from the ring of its parent's children.
    fn unlink_child(&mut self, id: NodeId) {
        let node = self.record(id);
        let parent = node.parent;
        let next = node.next;
        let prev = node.prev;

        let extension = self.extension_mut(parent);
        extension.num_children -= 1;
        if extension.first_child == id {
            extension.first_child = if next == id { NodeId::NONE } else { next };
        }

        self.record_mut(prev).next = next;
        self.record_mut(next).prev = prev;
        self.leave_segment(id);
    }
}

fn known_or_computed(known: Option<ContentCrc>, path: &str, data: Option<&[u8]>) -> ContentCrc {
    match known {
        Some(crc) => {
            debug_assert_eq!(
                crc,
                digest::content_crc(path, data),
                "the CRC handed in for {path} is of other content"
            );
            crc
        }
        None => digest::content_crc(path, data),
    }
}
