//! The bytes of one znode: its name and its data, in one allocation behind one thin pointer.
//!
//! This is the crate's only module with raw memory. A safe pair (`Box<str>`, `Option<Box<[u8]>>`)
//! costs 32 bytes and two allocations per znode, a sixth of the memory of a tree with small data.
//!
//! Large data has its own allocation, which responses, images and views share.

use crate::relocation::Relocation;
use crate::sizes::block_bytes;
use oxkeeper_proto::internal::SharedBytes;
use oxkeeper_types::Zxid;
use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::mem::ManuallyDrop;
use std::ptr::{NonNull, copy_nonoverlapping};

/// A data length that stands for null data, which clients can tell from empty data.
const NULL_DATA: u32 = u32::MAX;

/// Set in `name_word` if a [`Modified`] follows the name.
const IS_MODIFIED: u32 = 1 << 31;

/// Data from this size has its own allocation, so that the name does not push a value of 4 KiB into
/// a block of 5 KiB. It lies within a size class of the allocator, so that a value which shrinks
/// below it does not need a larger block for its name.
pub(crate) const SEPARATE_BYTES_MIN: usize = 15 << 7;

/// Responses share data from this size, and copy smaller data.
pub(crate) const SHARED_BYTES_MIN: usize = 15 << 10;

/// A [`SharedBytes`] after `into_raw`.
type SharedPtr = *const Vec<u8>;

/// The last write. It is stored only if it differs from the creation, since many znodes are written
/// once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Modified {
    pub(crate) zxid: Zxid,
    pub(crate) time: i64,
}

/// Invariant: `ptr` is an exclusive allocation of `self.capacity()` bytes. It holds the name as
/// UTF-8, an unaligned [`Modified`] if flagged, and the data. From [`SEPARATE_BYTES_MIN`], an
/// unaligned [`SharedPtr`] that owns one reference replaces the data.
pub(crate) struct Content {
    ptr: NonNull<u8>,
    /// The name's length and [`IS_MODIFIED`].
    name_word: u32,
    data_len: u32,
}

// SAFETY: the allocation is owned by this value alone and is only written through `&mut self`.
// `SharedBytes` is `Send` and `Sync`.
unsafe impl Send for Content {}

// SAFETY: as above; `&self` only reads.
unsafe impl Sync for Content {}

/// Allocators round up to at least 8 bytes, so data that stays within one step is overwritten in
/// place.
fn capacity(used_bytes: usize) -> usize {
    used_bytes.max(1).next_multiple_of(8)
}

fn layout(capacity: usize) -> Layout {
    Layout::from_size_align(capacity, 1)
        .expect("name and data together stay far below the address space")
}

fn allocate(capacity: usize) -> NonNull<u8> {
    let layout = layout(capacity);
    // SAFETY: the layout has a size of at least 8.
    let ptr = unsafe { alloc(layout) };
    NonNull::new(ptr).unwrap_or_else(|| handle_alloc_error(layout))
}

fn checked_length(n: usize, what: &str) -> u32 {
    u32::try_from(n)
        .ok()
        .filter(|n| *n < IS_MODIFIED)
        .unwrap_or_else(|| panic!("{what} of {n} bytes in one znode"))
}

/// The room that data takes in the node's own allocation.
fn inline_len(data_len: usize) -> usize {
    if data_len < SEPARATE_BYTES_MIN {
        data_len
    } else {
        size_of::<SharedPtr>()
    }
}

fn used_bytes(name_len: usize, modified: Option<Modified>, data: Option<&[u8]>) -> usize {
    name_len
        + modified.map_or(0, |_| size_of::<Modified>())
        + data.map_or(0, |d| inline_len(checked_length(d.len(), "data") as usize))
}

impl Content {
    pub(crate) fn new(name: &str, modified: Option<Modified>, data: Option<&[u8]>) -> Content {
        let name_word = checked_length(name.len(), "name");
        let ptr = allocate(capacity(used_bytes(name.len(), modified, data)));
        let mut content = Content {
            ptr,
            name_word,
            data_len: 0,
        };

        // SAFETY: the new allocation has the capacity for all three, and overlaps none.
        unsafe {
            copy_nonoverlapping(name.as_ptr(), ptr.as_ptr(), name.len());
            content.overwrite(modified, data);
        }
        content
    }

    #[inline]
    fn name_len(&self) -> usize {
        (self.name_word & !IS_MODIFIED) as usize
    }

    #[inline]
    fn data_offset(&self) -> usize {
        self.name_len()
            + if self.name_word & IS_MODIFIED == 0 {
                0
            } else {
                size_of::<Modified>()
            }
    }

    fn capacity(&self) -> usize {
        capacity(self.data_offset() + inline_len(self.data_len()))
    }

    #[inline]
    fn shared_ptr(&self) -> Option<SharedPtr> {
        let is_shared = self.data_len() >= SEPARATE_BYTES_MIN;
        // SAFETY: by the invariant, a pointer was written at this offset.
        is_shared.then(|| unsafe { self.ptr.add(self.data_offset()).cast().read_unaligned() })
    }

    /// Another reference to the data, if it is large.
    #[inline]
    pub(crate) fn shared(&self) -> Option<SharedBytes> {
        if self.data_len() < SHARED_BYTES_MIN {
            return None;
        }
        self.shared_if_separate()
    }

    /// The same for any data that has its own allocation.
    #[inline]
    pub(crate) fn shared_if_separate(&self) -> Option<SharedBytes> {
        // SAFETY: the pointer owns a reference, which `ManuallyDrop` leaves to it.
        let own = ManuallyDrop::new(unsafe { SharedBytes::from_raw(self.shared_ptr()?) });
        Some(SharedBytes::clone(&own))
    }

    /// The data, if it has its own allocation.
    pub(crate) fn separate_data(&self) -> Option<&[u8]> {
        self.data().filter(|data| data.len() >= SEPARATE_BYTES_MIN)
    }

    #[inline]
    pub(crate) fn name(&self) -> &str {
        // SAFETY: the first `name_len` bytes were copied from a `&str` and are never changed.
        unsafe {
            std::str::from_utf8_unchecked(std::slice::from_raw_parts(
                self.ptr.as_ptr(),
                self.name_len(),
            ))
        }
    }

    #[inline]
    pub(crate) fn modified(&self) -> Option<Modified> {
        // SAFETY: the flag says that one was written after the name.
        (self.name_word & IS_MODIFIED != 0)
            .then(|| unsafe { self.ptr.add(self.name_len()).cast().read_unaligned() })
    }

    #[inline]
    pub(crate) fn data(&self) -> Option<&[u8]> {
        if self.data_len == NULL_DATA {
            return None;
        }
        if let Some(shared) = self.shared_ptr() {
            // SAFETY: this value's reference keeps the buffer alive and unchanged.
            return Some(unsafe { &*shared });
        }

        // SAFETY: `data_len` initialized bytes start at this offset.
        Some(unsafe {
            std::slice::from_raw_parts(
                self.ptr.as_ptr().add(self.data_offset()),
                self.data_len as usize,
            )
        })
    }

    /// Bytes of data; 0 for null data.
    #[inline]
    pub(crate) fn data_len(&self) -> usize {
        if self.data_len == NULL_DATA {
            0
        } else {
            self.data_len as usize
        }
    }

    /// Replaces all but the name: in place where the allocation's size stays the same.
    pub(crate) fn set(&mut self, modified: Option<Modified>, data: Option<&[u8]>) {
        if capacity(used_bytes(self.name_len(), modified, data)) == self.capacity() {
            // SAFETY: the capacity was just checked.
            unsafe { self.overwrite(modified, data) };
        } else {
            *self = Content::new(self.name(), modified, data);
        }
    }

    /// Offers both allocations to a compaction pass, which moves them if their pages are sparse.
    pub(crate) fn relocate(&mut self, relocation: &mut Relocation) {
        relocation.visit(self.ptr.addr().get(), self.capacity(), || {
            *self = self.clone();
            self.ptr.addr().get()
        });

        let Some(shared) = self.shared_ptr() else {
            return;
        };
        // SAFETY: the pointer owns a reference, which `ManuallyDrop` leaves to it.
        let mut own = ManuallyDrop::new(unsafe { SharedBytes::from_raw(shared) });
        // Data that a response or an image also holds stays in place.
        if let Some(data) = SharedBytes::get_mut(&mut own) {
            relocation.visit_vec(data);
        }
    }

    /// # Safety
    ///
    /// The allocation must have the capacity that [`used_bytes`] leads to for the name and the
    /// arguments.
    unsafe fn overwrite(&mut self, modified: Option<Modified>, data: Option<&[u8]>) {
        let replaced = self.shared_ptr();
        self.name_word = (self.name_word & !IS_MODIFIED) | modified.map_or(0, |_| IS_MODIFIED);
        self.data_len = data.map_or(NULL_DATA, |d| d.len() as u32);
        let bytes = data.unwrap_or_default();

        // SAFETY: both fit, and `bytes` cannot overlap what `&mut self` owns. The replaced pointer
        // is not read again.
        unsafe {
            if let Some(modified) = modified {
                self.ptr
                    .add(self.name_len())
                    .cast()
                    .write_unaligned(modified);
            }
            if let Some(replaced) = replaced {
                SharedBytes::decrement_strong_count(replaced);
            }

            let target = self.ptr.add(self.data_offset());
            if bytes.len() < SEPARATE_BYTES_MIN {
                copy_nonoverlapping(bytes.as_ptr(), target.as_ptr(), bytes.len());
            } else {
                target
                    .cast::<SharedPtr>()
                    .write_unaligned(SharedBytes::into_raw(SharedBytes::new(bytes.to_vec())));
            }
        }
    }
}

impl Clone for Content {
    fn clone(&self) -> Content {
        let ptr = allocate(self.capacity());
        // SAFETY: both allocations have this capacity, and a copied pointer gets its own reference.
        unsafe {
            copy_nonoverlapping(self.ptr.as_ptr(), ptr.as_ptr(), self.capacity());
            if let Some(shared) = self.shared_ptr() {
                SharedBytes::increment_strong_count(shared);
            }
        }
        Content { ptr, ..*self }
    }
}

impl Drop for Content {
    fn drop(&mut self) {
        // SAFETY: by the invariant, the pointer owns a reference and the allocation has this
        // capacity.
        unsafe {
            if let Some(shared) = self.shared_ptr() {
                SharedBytes::decrement_strong_count(shared);
            }
            dealloc(self.ptr.as_ptr(), layout(self.capacity()));
        }
    }
}

/// The pointer to a shared buffer, and the block with its reference counts.
pub(crate) const SHARING_BYTES: usize = 64;

const OS_PAGE_BYTES: usize = 4 << 10;

/// Always includes [`Modified`], so that rewriting a node with as many bytes changes nothing.
pub(crate) fn content_bytes(content: &Content) -> usize {
    let head = content.name().len() + size_of::<Modified>();
    match content.data_len() {
        data @ ..SEPARATE_BYTES_MIN => block_bytes(head + data),
        data => block_bytes(head) + separate_bytes(data),
    }
}

/// The part of [`content_bytes`] that clones share, for data from [`SEPARATE_BYTES_MIN`].
pub(crate) fn separate_bytes(data_len: usize) -> usize {
    // The rest of a large block is never written, so it does not become resident.
    SHARING_BYTES + block_bytes(data_len).min(data_len.next_multiple_of(OS_PAGE_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn null_and_empty_data_stay_apart() {
        let mut content = Content::new("n", None, None);
        assert_eq!(
            (content.name(), content.data(), content.data_len()),
            ("n", None, 0)
        );
        content.set(None, Some(b""));
        assert_eq!(
            (content.name(), content.data(), content.data_len()),
            ("n", Some(&b""[..]), 0)
        );
        content.set(None, None);
        assert_eq!(content.data(), None);
    }

    #[test]
    fn shared_data_outlives_its_replacement() {
        let old = vec![1; SHARED_BYTES_MIN];
        let modified = Some(Modified {
            zxid: Zxid(3),
            time: 4,
        });
        for length in [
            0,
            size_of::<SharedPtr>(),
            SEPARATE_BYTES_MIN - 1,
            SEPARATE_BYTES_MIN,
            SHARED_BYTES_MIN,
            2 * SHARED_BYTES_MIN,
        ] {
            for before in [None, modified] {
                let mut content = Content::new("odd", before, Some(&old));
                let response = content.shared().unwrap();
                let copy = content.clone();
                assert_eq!(SharedBytes::strong_count(&response), 3);

                let new = vec![2; length];
                content.set(modified, Some(&new));
                assert_eq!(
                    (content.name(), content.modified(), content.data()),
                    ("odd", modified, Some(&new[..]))
                );
                assert_eq!(content.shared().is_some(), length >= SHARED_BYTES_MIN);

                content.set(before, Some(&old));
                assert_eq!(content.data(), copy.data());

                drop(copy);
                assert_eq!(SharedBytes::into_inner(response).as_ref(), Some(&old));
            }
        }
    }

    #[test]
    fn data_of_every_size_replaces_data_of_every_size() {
        let bytes: Vec<u8> = (0..200u8).collect();
        for name in ["", "a", "a name of some length"] {
            for from in [0, 1, 6, 7, 8, 9, 100, 200] {
                let modified = |flag: usize| {
                    (flag != 0).then_some(Modified {
                        zxid: Zxid(flag as i64),
                        time: -7,
                    })
                };
                for (to, flags) in (0..4 * bytes.len()).map(|n| (n / 4, n % 4)) {
                    let mut content = Content::new(name, modified(flags & 1), Some(&bytes[..from]));
                    content.set(modified(flags & 2), Some(&bytes[..to]));
                    assert_eq!((content.name(), content.data()), (name, Some(&bytes[..to])));
                    let copy = content.clone();
                    assert_eq!(copy.modified(), modified(flags & 2));
                    content.set(None, None);
                    assert_eq!((copy.name(), copy.data()), (name, Some(&bytes[..to])));
                }
            }
        }
    }

    #[test]
    fn data_is_relocated_unless_a_response_holds_it() {
        let data = vec![7; SHARED_BYTES_MIN];
        for is_held in [false, true] {
            let mut content = Content::new("n", None, Some(&data));
            let address = content.data().unwrap().as_ptr();
            let _response = content.shared().filter(|_| is_held);

            let mut relocation = Relocation::default();
            content.relocate(&mut relocation);
            relocation.end_census();
            content.relocate(&mut relocation);

            assert_eq!((content.name(), content.data()), ("n", Some(&data[..])));
            assert_eq!(content.data().unwrap().as_ptr() == address, is_held);
        }
    }
}
