//! The digests that a JVM without a UTF-8 locale computes for the same tree.
//!
//! ZooKeeper hashes a path in the JVM's default charset, which up to Java 17 depends on the locale.
//! Its digest then differs from [`Tree::digest`] as soon as one path is not ASCII.
//! [`Tree::matches_digest`] is the rule for comparing the two.
//!
//! The differences are computed at the first comparison that fails, and maintained from then on.
//! Other trees pay one branch per change.

use crate::digest::{CHARSETS, CharsetOffsets, ContentCrc, node_digest_of};
use crate::node::NodeId;
use crate::tree::Tree;

impl Tree {
    /// Whether another server's digest describes this tree, with paths hashed as UTF-8, US-ASCII or
    /// ISO-8859-1.
    ///
    /// The first digest that differs from [`Tree::digest`] costs one pass over the nodes. Not API.
    #[doc(hidden)]
    #[inline]
    pub fn matches_digest(&mut self, digest: u64) -> bool {
        digest == self.digest.value || self.matches_in_other_charset(digest)
    }

    /// Whether the digest depends on the charset, so that a mismatch may come from one that
    /// [`Tree::matches_digest`] does not know. Not API.
    #[doc(hidden)]
    pub fn digest_depends_on_charset(&mut self) -> bool {
        self.charset_offsets() != CharsetOffsets::default()
    }

    #[cold]
    fn matches_in_other_charset(&mut self, digest: u64) -> bool {
        let offset = digest.wrapping_sub(self.digest.value);
        self.charset_offsets().contains(&offset)
    }

    fn charset_offsets(&mut self) -> CharsetOffsets {
        if self.digest.charset_offsets.is_none() {
            self.digest.charset_offsets = Some(CharsetOffsets::default());
            for id in self.nodes_with_non_ascii_paths() {
                self.add_to_charset_offsets(id, &self.path_of(id));
            }
        }

        self.digest.charset_offsets.unwrap_or_default()
    }

    pub(crate) fn charset_offsets_without(&mut self, excluded: &[NodeId]) -> CharsetOffsets {
        let all = self.charset_offsets();
        for id in excluded {
            self.remove_from_charset_offsets(*id, &self.path_of(*id));
        }
        self.digest.charset_offsets.replace(all).unwrap_or_default()
    }

    fn nodes_with_non_ascii_paths(&self) -> Vec<NodeId> {
        let mut found = Vec::new();
        self.visit_below(NodeId::ROOT, |id| {
            let node = self.record(id);
            // Start only at the topmost such name, so that no node is listed twice.
            if !node.content.name().is_ascii() && self.path_of(node.parent).is_ascii() {
                found.push(id);
                self.visit_below(id, |descendant| found.push(descendant));
            }
        });

        found
    }

    /// Call this after a node was inserted or changed.
    #[inline]
    pub(crate) fn add_to_charset_offsets(&mut self, id: NodeId, path: &str) {
        if self.digest.charset_offsets.is_some() {
            self.update_charset_offsets(id, path, u64::wrapping_add);
        }
    }

    /// Call this before a node is changed or removed.
    #[inline]
    pub(crate) fn remove_from_charset_offsets(&mut self, id: NodeId, path: &str) {
        if self.digest.charset_offsets.is_some() {
            self.update_charset_offsets(id, path, u64::wrapping_sub);
        }
    }

    /// Adds or subtracts, for each charset, how much the node's digest differs from its UTF-8 one.
    #[cold]
    fn update_charset_offsets(&mut self, id: NodeId, path: &str, combine: fn(u64, u64) -> u64) {
        if path.is_ascii() || !self.covers(path) {
            return;
        }

        let stat = self.stat_persisted(id);
        let node = self.nodes.get(id.0);
        for (offset, highest) in self
            .digest
            .charset_offsets
            .iter_mut()
            .flatten()
            .zip(CHARSETS)
        {
            let mut hasher = crc32fast::Hasher::new();
            hasher.update(&encode(path, highest));
            hasher.update(node.content.data().unwrap_or_default());

            let digest = node_digest_of(ContentCrc(hasher.finalize()), &stat);
            *offset = combine(*offset, digest.wrapping_sub(node.digest.into()));
        }
    }
}

fn encode(path: &str, highest: u8) -> Vec<u8> {
    let to_byte = |character| {
        u8::try_from(character)
            .ok()
            .filter(|byte| *byte <= highest)
            .unwrap_or(b'?')
    };
    path.chars().map(to_byte).collect()
}
