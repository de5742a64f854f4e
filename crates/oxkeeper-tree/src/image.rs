//! Serializes a point-in-time image of the tree while the tree keeps changing.
//!
//! [`Tree::freeze`] records the sessions, the ACL lists and the size of the slab. From then on, the
//! first change of each node saves its old state (the pre-image). Nodes never move and are never
//! renamed, so the slab lists what to write: each slot's pre-image, or its live node if it has
//! none. The layout is ZooKeeper's (`SerializeUtils.serializeSnapshot`): sessions, ACL lists,
//! nodes, "/". This module does no I/O.
//!
//! Any order is valid in which parents come first. When memory is short, a cursor therefore writes
//! the pre-images first, and [`Tree::free_written`] frees them.

pub(crate) mod state;

use crate::acl_cache::OPEN;
use crate::content::Content;
use crate::node::{AclIndex, NodeId};
use crate::saved::{PreImage, SavedNodes};
use crate::tree::Tree;
use oxkeeper_proto::jute::Writer;
use oxkeeper_types::{StatPersisted, Zxid};
use state::{Image, ImageId, SlotSet};

/// Whether an image has more bytes to give.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ImageProgress {
    More,
    Done,
}

/// What a cursor has written, for [`Tree::free_written`].
#[derive(Clone, Copy, Debug)]
pub struct ImageMark {
    image: ImageId,
    next_slot: u32,
    next_saved: usize,
}

/// How far an image was read. One image can be read by several cursors.
#[derive(Debug)]
pub struct ImageCursor {
    image: ImageId,
    at: Position,
    /// Parents are written before their children, also where their slot comes later.
    written: SlotSet,
    /// The position in the queue of pre-images.
    next_saved: usize,
    /// The path of the node whose children were written last.
    parent: NodeId,
    parent_path: String,
}

impl ImageCursor {
    /// The cursor's progress, for [`Tree::free_written`]. Not API.
    #[doc(hidden)]
    pub fn mark(&self) -> ImageMark {
        let next_slot = match self.at {
            Position::Sessions(_) | Position::Acls(_) => 0,
            Position::Slot(slot) => slot,
            Position::Done => u32::MAX,
        };
        ImageMark {
            image: self.image,
            next_slot,
            next_saved: self.next_saved,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Position {
    /// The next session; the count goes before the first.
    Sessions(usize),
    Acls(usize),
    Slot(u32),
    Done,
}

/// A node as it was when the image was frozen.
struct Frozen<'a> {
    parent: NodeId,
    content: &'a Content,
    acl: AclIndex,
    stat: StatPersisted,
}

impl Tree {
    /// Freezes the current state as an image, to be read by [`Tree::image_next`] and dropped by
    /// [`Tree::thaw`].
    pub fn freeze(&mut self) -> ImageId {
        assert!(!self.is_outline, "an outline was frozen");

        self.images_made += 1;
        let id = ImageId(self.images_made);
        let slots = self.nodes.slots();
        self.images.push(Image {
            id,
            zxid: self.last_processed,
            digest: self.digest.value,
            sessions: self.sessions.iter().collect(),
            acls: self
                .acls
                .iter()
                .map(|(index, list)| (index, list.clone()))
                .collect(),
            slots,
            nodes: self.nodes.len(),
            saved: SavedNodes::new(slots),
            written_below: 0,
            written: SlotSet::new(slots),
        });
        id
    }

    /// Drops an image. Later transactions and [`Tree::free_thawed`] free its pre-images.
    pub fn thaw(&mut self, id: ImageId) {
        let at = self
            .images
            .iter()
            .position(|image| image.id == id)
            .unwrap_or_else(|| panic!("{id:?} is not frozen"));
        self.garbage
            .extend(self.images.remove(at).saved.into_tables());
    }

    /// Frees a few thousand pre-images of thawed images. Returns whether more are left.
    pub fn free_thawed(&mut self) -> bool {
        const TABLES: usize = 16;
        self.garbage
            .truncate(self.garbage.len().saturating_sub(TABLES));
        !self.garbage.is_empty()
    }

    /// Frees the pre-images that a cursor has written, and saves no more for the nodes that it has
    /// passed. No other cursor may read the image afterwards. It does nothing if the image is gone.
    /// Not API.
    #[doc(hidden)]
    pub fn free_written(&mut self, mark: ImageMark) {
        let Some(image) = self.images.iter_mut().find(|image| image.id == mark.image) else {
            return;
        };

        image.written_below = image.written_below.max(mark.next_slot);
        while let Some(slot) = image.saved.dequeue_before(mark.next_saved) {
            image.written.insert(slot);
        }
    }

    /// Drops the image with the most saved bytes, or the oldest view if the views have more. Its reader notices through
    /// [`Tree::has_image`] or [`Tree::view`]. Not API.
    #[doc(hidden)]
    pub fn abandon_largest_reader(&mut self) {
        // The largest image, as its bytes and its position.
        let image = self
            .images
            .iter()
            .map(|image| image.saved.bytes)
            .zip(0..)
            .max();

        match image {
            Some((bytes, at)) if bytes >= self.views.bytes() => drop(self.images.remove(at)),
            _ => self.views.remove_oldest(),
        }
    }

    /// Whether the image belongs to this tree. It does not after the tree was replaced.
    pub fn has_image(&self, id: ImageId) -> bool {
        self.images.iter().any(|image| image.id == id)
    }

    /// Records that this tree replaces `predecessor`, so that their images are never confused.
    pub fn succeed(&mut self, predecessor: &Tree) {
        assert!(
            self.images.is_empty(),
            "a tree has images before it is served"
        );
        self.images_made = predecessor.images_made;
        self.generation = self.generation.max(predecessor.generation + 1);
    }

    fn image(&self, id: ImageId) -> &Image {
        self.images
            .iter()
            .find(|image| image.id == id)
            .unwrap_or_else(|| panic!("{id:?} is not frozen"))
    }

    /// About the size of an uncompressed snapshot.
    pub fn image_bytes(&self) -> u64 {
        /// Two lengths, the ACL's number and the stat.
        const NODE_OVERHEAD_BYTES: u64 = 76;
        const SESSION_BYTES: u64 = 12;
        let data = u64::try_from(self.data_size).unwrap_or(0);
        data + NODE_OVERHEAD_BYTES * self.node_count() as u64
            + SESSION_BYTES * self.sessions.len() as u64
    }

    /// The last transaction that the image holds.
    pub fn image_zxid(&self, id: ImageId) -> Zxid {
        self.image(id).zxid
    }

    /// The digest of the tree at that point.
    pub fn image_digest(&self, id: ImageId) -> u64 {
        self.image(id).digest
    }

    /// How many nodes the image holds, the root counted once.
    pub fn image_nodes(&self, id: ImageId) -> usize {
        self.image(id).nodes
    }

    /// How many slots changed since the image was frozen: what it costs in memory.
    pub fn image_changed(&self, id: ImageId) -> usize {
        self.image(id).saved.count
    }

    /// A cursor at the image's first byte.
    pub fn image_cursor(&self, id: ImageId) -> ImageCursor {
        let written = SlotSet::new(self.image(id).slots);
        ImageCursor {
            image: id,
            at: Position::Sessions(0),
            written,
            next_saved: 0,
            parent: NodeId::ROOT,
            parent_path: String::new(),
        }
    }

    /// Saves the pre-image of a node that is about to change or be deleted, for each image that
    /// lacks it.
    #[inline]
    pub(crate) fn save_for_images(&mut self, id: NodeId, is_deleted: bool) {
        if !self.images.is_empty() {
            self.save_for_images_slow(id, is_deleted);
        }
    }

    fn save_for_images_slow(&mut self, id: NodeId, is_deleted: bool) {
        let stat = self.stat_persisted(id);
        let node = self.nodes.get(id.0);
        // The paths of its former children may still need its name. Every parent has an extension.
        let keeps_name = is_deleted && node.link.extension().is_some();

        for image in self.images.iter_mut().filter(|image| id.0 < image.slots) {
            let is_needed = image.needs(id.0);
            if is_needed || keeps_name {
                image.saved.save(id.0, is_deleted, || {
                    let content = if is_needed {
                        node.content.clone()
                    } else {
                        Content::new(node.content.name(), None, None)
                    };
                    Some(Box::new(PreImage {
                        parent: node.parent,
                        content,
                        stat,
                        acl: node.acl,
                    }))
                });
            }
        }
    }

    /// Records that a slot was empty when the images were frozen.
    #[inline]
    pub(crate) fn note_created_for_images(&mut self, id: NodeId) {
        for image in self.images.iter_mut().filter(|image| image.needs(id.0)) {
            image.saved.save(id.0, true, || None);
        }
    }

    /// The slot's pre-image, or else its live node. `None` if the slot was empty.
    fn frozen<'a>(&'a self, image: &'a Image, slot: u32) -> Option<Frozen<'a>> {
        match image.saved.get(slot) {
            Some(saved) => {
                let pre = saved.node.as_ref()?;
                Some(Frozen {
                    parent: pre.parent,
                    content: &pre.content,
                    acl: pre.acl,
                    stat: pre.stat,
                })
            }
            None => self.nodes.try_get(slot).map(|node| Frozen {
                parent: node.parent,
                content: &node.content,
                acl: node.acl,
                stat: self.stat_persisted(NodeId(slot)),
            }),
        }
    }

    /// Appends whole records of the image to `out` until at least `bytes_wanted` bytes were added
    /// or the end is reached. The tree may change between calls.
    pub fn image_next(
        &self,
        cursor: &mut ImageCursor,
        out: &mut Vec<u8>,
        bytes_wanted: usize,
    ) -> ImageProgress {
        let image = self.image(cursor.image);
        let end = out.len().saturating_add(bytes_wanted.max(1));
        let mut w = Writer::new(out);

        while w.out.len() < end {
            cursor.at = match cursor.at {
                Position::Sessions(n) => write_session(image, n, &mut w),
                Position::Acls(n) => write_acl(image, n, &mut w),
                Position::Slot(slot) if slot < image.slots => {
                    self.write_slot(image, cursor, slot, &mut w);
                    Position::Slot(slot + 1)
                }
                Position::Slot(_) => {
                    w.string("/");
                    Position::Done
                }
                Position::Done => break,
            }
        }

        if cursor.at == Position::Done {
            ImageProgress::Done
        } else {
            ImageProgress::More
        }
    }

    /// Like [`Tree::image_next`], but begins with the nodes that have changed, so that
    /// [`Tree::free_written`] can free them. Not API.
    #[doc(hidden)]
    pub fn image_next_saved_first(
        &self,
        cursor: &mut ImageCursor,
        out: &mut Vec<u8>,
        bytes_wanted: usize,
    ) -> ImageProgress {
        /// Bounds the work for pre-images that need no output, here and when they are freed.
        const SLOTS_MAX: usize = 8192;

        let image = self.image(cursor.image);
        let end = out.len().saturating_add(bytes_wanted.max(1));

        // The sessions, the ACLs and the root come first.
        if matches!(cursor.at, Position::Slot(1..)) {
            for slot in (cursor.next_saved..)
                .map_while(|position| image.saved.queued(position))
                .take(SLOTS_MAX)
            {
                self.write_slot(image, cursor, slot, &mut Writer::new(out));
                cursor.next_saved += 1;
                if out.len() >= end {
                    return ImageProgress::More;
                }
            }
        }

        let rest = end - out.len();
        self.image_next(cursor, out, rest)
    }

    /// Writes the node in a slot, and before it those of its ancestors that are not written yet.
    fn write_slot(&self, image: &Image, cursor: &mut ImageCursor, slot: u32, w: &mut Writer<'_>) {
        if cursor.written.contains(slot) {
            return;
        }
        let Some(frozen) = self.frozen(image, slot) else {
            // Once the pre-image is freed, nothing else shows that the slot was empty.
            cursor.written.insert(slot);
            return;
        };

        if slot == NodeId::ROOT.0 || cursor.written.contains(frozen.parent.0) {
            self.write_node(image, cursor, slot, &frozen, w);
            return;
        }

        // Slots are reused, so a child can come up before its parent.
        let mut parent = frozen.parent.0;
        let mut chain = vec![(slot, frozen)];
        while !cursor.written.contains(parent) {
            let ancestor = self
                .frozen(image, parent)
                .unwrap_or_else(|| panic!("slot {slot}: ancestor {parent} is not in the image"));
            let grandparent = ancestor.parent.0;
            chain.push((parent, ancestor));
            parent = grandparent;
        }

        for (slot, frozen) in chain.iter().rev() {
            self.write_node(image, cursor, *slot, frozen, w);
        }
    }

    fn write_node(
        &self,
        image: &Image,
        cursor: &mut ImageCursor,
        slot: u32,
        node: &Frozen<'_>,
        w: &mut Writer<'_>,
    ) {
        cursor.written.insert(slot);

        let data = node.content.data();
        let acl = acl_number(node.acl);
        if slot == NodeId::ROOT.0 {
            return encode_node("", data, acl, &node.stat, w);
        }

        if cursor.parent != node.parent {
            cursor.parent = node.parent;
            cursor.parent_path.clear();
            self.push_frozen_path(image, node.parent, &mut cursor.parent_path);
        }

        let parent_len = cursor.parent_path.len();
        cursor.parent_path.push('/');
        cursor.parent_path.push_str(node.content.name());
        encode_node(&cursor.parent_path, data, acl, &node.stat, w);
        cursor.parent_path.truncate(parent_len);
    }

    fn push_frozen_path(&self, image: &Image, id: NodeId, path: &mut String) {
        let mut names = Vec::new();
        let mut at = id;
        while at != NodeId::ROOT {
            let node = self
                .frozen(image, at.0)
                .unwrap_or_else(|| panic!("ancestor {at:?} is not in the image"));
            names.push(node.content.name());
            at = node.parent;
        }

        for name in names.iter().rev() {
            path.push('/');
            path.push_str(name);
        }
    }
}

/// A node's record in a snapshot. The root's path is empty.
#[inline]
pub fn encode_node(
    path: &str,
    data: Option<&[u8]>,
    acl: i64,
    stat: &StatPersisted,
    w: &mut Writer<'_>,
) {
    // A snapshot from another tool may have names with characters above U+FFFF. Written as a jute
    // string, those read back as U+FFFD, which can make two names equal.
    w.buffer(Some(path.as_bytes()));
    w.buffer(data);
    w.long(acl);
    w.stat_persisted(stat);
}

/// The id of an ACL list in files: -1 is the open one, which is never listed.
fn acl_number(index: AclIndex) -> i64 {
    if index == OPEN { -1 } else { index.0 as i64 }
}

fn write_session(image: &Image, n: usize, w: &mut Writer<'_>) -> Position {
    if n == 0 {
        w.count(image.sessions.len());
    }
    let Some((session, timeout)) = image.sessions.get(n) else {
        return Position::Acls(0);
    };

    w.long(session.0);
    w.int(timeout.0.clamp(i32::MIN as i64, i32::MAX as i64) as i32);
    Position::Sessions(n + 1)
}

fn write_acl(image: &Image, n: usize, w: &mut Writer<'_>) -> Position {
    if n == 0 {
        w.count(image.acls.len());
    }
    let Some((index, list)) = image.acls.get(n) else {
        return Position::Slot(0);
    };

    w.long(acl_number(*index));
    w.acl_list(list);
    Position::Acls(n + 1)
}
