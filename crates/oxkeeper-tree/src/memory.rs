//! Estimates the memory that the tree takes, in constant time and including the allocator's
//! rounding.

use crate::content::content_bytes;
use crate::node::{Extension, NodeId, Record};
use crate::segment::table::Segment;
use crate::slab::Slab;
use crate::tree::Tree;
use oxkeeper_types::Acl;

/// A node's slot, and its entry in an index that is half full.
const SLOT_BYTES: usize = Slab::<Record>::SLOT_BYTES + 16;

/// The session table's entry, and those of the expiry buckets.
const SESSION_BYTES: usize = 128;

/// The memory of a tree, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Memory {
    /// Nodes, ACLs and sessions: what a copy of the tree would take.
    pub live: u64,
    /// The slots of deleted nodes, until new nodes reuse them or compaction frees them.
    pub vacant: u64,
    /// The old states of nodes that have changed since a snapshot or a large read in progress
    /// began.
    pub saved: u64,
    /// Encoded listings, which [`Tree::trim_listings`] bounds. Not API.
    #[doc(hidden)]
    pub listings: u64,
}

impl Memory {
    /// What counts against a server's memory budget.
    pub fn needed(&self) -> u64 {
        self.live + self.vacant
    }
}

impl Tree {
    /// The size of the values that were replaced or deleted since the last call. Responses may still
    /// hold them. Not API.
    #[doc(hidden)]
    pub fn take_dropped_bytes(&mut self) -> usize {
        std::mem::take(&mut self.dropped_bytes)
    }

    pub fn memory(&self) -> Memory {
        let nodes = self.nodes.len();
        let extensions = self.extensions.len();
        let extension_bytes = Slab::<Extension>::SLOT_BYTES;
        let slots =
            nodes * SLOT_BYTES + extensions * extension_bytes + self.sessions.len() * SESSION_BYTES;
        let vacant = self.nodes.vacant() * SLOT_BYTES + self.extensions.vacant() * extension_bytes;
        let segments = self.segments.slab.len() * Slab::<Segment>::SLOT_BYTES;

        let for_images: usize = self.images.iter().map(|image| image.saved.bytes).sum();

        Memory {
            live: (slots + segments + self.content_bytes + self.acls.bytes()) as u64,
            vacant: vacant as u64,
            saved: (for_images + self.views.bytes()) as u64,
            listings: self.segments.cached_bytes() as u64,
        }
    }

    /// A node's part of [`Memory::live`], without its ACL.
    pub(crate) fn node_bytes(&self, id: NodeId) -> u64 {
        let extension = self
            .extension(id)
            .map_or(0, |_| Slab::<Extension>::SLOT_BYTES);
        (SLOT_BYTES + extension + content_bytes(&self.record(id).content)) as u64
    }

    /// Whether giving a node this ACL takes no more memory.
    pub fn shares_acl(&self, acl: &[Acl]) -> bool {
        self.acls.contains(acl)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TreeOptions;
    use crate::content::{Content, SHARING_BYTES};
    use crate::sizes::PRE_IMAGE_BYTES;
    use crate::tests::apply;
    use oxkeeper_launcher::records;
    use oxkeeper_proto::txn::Txn;
    use oxkeeper_types::{Id, OpCode, Perms};

    #[test]
    fn data_acls_and_pre_images_count_until_they_are_gone() {
        let mut tree = Tree::new(TreeOptions::default());
        let path = "/a".to_owned();
        let empty = tree.memory();
        let data = Some(vec![0; 32 << 10].into());
        let acl = vec![Acl::new(
            Perms::READ,
            Id::new("digest", "x".repeat(100_000)),
        )];
        let op = OpCode::Create;
        let ephemeral = false;
        let parent_cversion = 1;
        assert!(!tree.shares_acl(&acl));

        let create = Txn::Create {
            op,
            path: path.clone(),
            data: data.clone(),
            acl: acl.clone(),
            ephemeral,
            parent_cversion,
        };
        apply(&mut tree, create);
        let full = tree.memory();
        assert!(
            tree.shares_acl(&acl) && (140_960..160_000).contains(&(full.live - empty.live)),
            "{full:?}"
        );

        let image = tree.freeze();
        apply(&mut tree, records::set_txn(&path, data, 1));
        assert_eq!(
            tree.memory(),
            Memory {
                saved: ((32 << 10) + 32 + SHARING_BYTES + PRE_IMAGE_BYTES) as u64,
                ..full
            }
        );

        tree.thaw(image);
        apply(&mut tree, records::delete_txn(&path));
        assert_eq!(
            tree.memory(),
            Memory {
                vacant: SLOT_BYTES as u64,
                ..empty
            }
        );
    }

    #[test]
    fn common_sizes_lose_little_to_rounding() {
        for size in [
            2 << 10,
            4000,
            4 << 10,
            8 << 10,
            10_000,
            32_000,
            32 << 10,
            100_000,
            300_000,
            1_000_000,
        ] {
            let bytes = content_bytes(&Content::new("node-0000000001", None, Some(&vec![0; size])));
            assert!(
                (size..size + size / 20).contains(&bytes),
                "{size} bytes take {bytes}"
            );
        }
    }
}
