//! The memory layout of a znode: 64 bytes, its name and data, and an extension for rarely used
//! fields.
//!
//! Lookups and changes are in other modules.

use crate::content::{Content, Modified};
use crate::slab::Slab;
use oxkeeper_types::{StatPersisted, Zxid};
use std::num::NonZeroU32;

/// A node's slot in the slab. It is stable while the node exists, and reused afterwards.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct NodeId(pub(crate) u32);

impl NodeId {
    /// The root is the first node of every tree and is never removed.
    pub(crate) const ROOT: NodeId = NodeId(0);
    pub(crate) const NONE: NodeId = NodeId(u32::MAX);
}

/// Index of an ACL list in the tree's cache.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct AclIndex(pub(crate) u32);

/// A node. `parent` and the name never change while it lives, which images rely on.
#[derive(Clone)]
pub(crate) struct Record {
    pub(crate) czxid: Zxid,
    pub(crate) ctime: i64,
    pub(crate) content: Content,
    pub(crate) parent: NodeId,
    /// Siblings form a ring in order of creation; the parent knows the first.
    pub(crate) next: NodeId,
    pub(crate) prev: NodeId,
    pub(crate) acl: AclIndex,
    pub(crate) link: Link,
    pub(crate) version: i32,
    /// CRC-32 of path and data, from which the node's digest follows by hashing the stat only.
    /// Unused (0) where the digest is off or does not cover the node.
    pub(crate) content_crc: u32,
    /// What the node adds to the tree's digest.
    pub(crate) digest: u32,
}

/// The slot of a node's [`Extension`], of its [segment](crate::segment), or neither. A node with
/// both keeps the segment in its extension, so that segments make no node larger.
#[derive(Clone, Copy)]
pub(crate) struct Link(u32);

impl Link {
    pub(crate) const NONE: Link = Link(u32::MAX);
    const FIRST_SEGMENT: u32 = 3 << 30;

    pub(crate) fn to_extension(slot: u32) -> Link {
        assert!(slot < Link::FIRST_SEGMENT, "{slot} extensions in one tree");
        Link(slot)
    }

    pub(crate) fn to_segment(slot: u32) -> Link {
        assert!(
            slot < Link::NONE.0 - Link::FIRST_SEGMENT,
            "{slot} segments in one tree"
        );
        Link(Link::FIRST_SEGMENT + slot)
    }

    pub(crate) fn extension(self) -> Option<u32> {
        (self.0 < Link::FIRST_SEGMENT).then_some(self.0)
    }

    fn segment(self) -> Option<u32> {
        self.0
            .checked_sub(Link::FIRST_SEGMENT)
            .filter(|_| self.0 != Link::NONE.0)
    }
}

const _: () = assert!(
    Slab::<Record>::SLOT_BYTES == 64,
    "every byte here is a megabyte per million znodes"
);

/// The fields of a node that has ever had children, an owner or a changed ACL.
#[derive(Clone)]
pub(crate) struct Extension {
    pub(crate) pzxid: Zxid,
    /// Raw `ephemeralOwner`.
    pub(crate) owner: i64,
    /// Counts creates of children only, as snapshots do.
    pub(crate) cversion: i32,
    pub(crate) aversion: i32,
    pub(crate) first_child: NodeId,
    pub(crate) num_children: u32,
    /// Neighbours among the nodes of the same owner: session, container or TTL.
    pub(crate) owner_next: NodeId,
    pub(crate) owner_prev: NodeId,
    /// This node and its descendants. Never zero, which gives the slab a niche for its tag.
    pub(crate) subtree_nodes: NonZeroU32,
    /// The data of its descendants.
    pub(crate) bytes_below: u64,
    /// What [`Record::link`] would be without the extension.
    pub(crate) link: Link,
}

const _: () = assert!(
    Slab::<Extension>::SLOT_BYTES == 56,
    "every ephemeral znode has one"
);

impl Record {
    pub(crate) fn segment(&self, extension: Option<&Extension>) -> Option<u32> {
        extension.map_or(self.link, |e| e.link).segment()
    }

    pub(crate) fn stat_persisted(&self, extension: Option<&Extension>) -> StatPersisted {
        let (pzxid, owner, cversion, aversion) = match extension {
            Some(e) => (e.pzxid, e.owner, e.cversion, e.aversion),
            None => (self.czxid, 0, 0, 0),
        };
        let modified = self.content.modified().unwrap_or(Modified {
            zxid: self.czxid,
            time: self.ctime,
        });

        StatPersisted {
            czxid: self.czxid,
            mzxid: modified.zxid,
            ctime: self.ctime,
            mtime: modified.time,
            version: self.version,
            cversion,
            aversion,
            ephemeral_owner: owner,
            pzxid,
        }
    }
}

impl Extension {
    /// The default values, for a node without an extension.
    pub(crate) fn absent(czxid: Zxid, link: Link) -> Extension {
        Extension {
            pzxid: czxid,
            owner: 0,
            cversion: 0,
            aversion: 0,
            first_child: NodeId::NONE,
            num_children: 0,
            owner_next: NodeId::NONE,
            owner_prev: NodeId::NONE,
            subtree_nodes: NonZeroU32::MIN,
            bytes_below: 0,
            link,
        }
    }

    /// Whether a node with this stat needs an extension even without children.
    pub(crate) fn is_needed(stat: &StatPersisted) -> bool {
        stat.pzxid != stat.czxid
            || stat.ephemeral_owner != 0
            || stat.cversion != 0
            || stat.aversion != 0
    }
}
