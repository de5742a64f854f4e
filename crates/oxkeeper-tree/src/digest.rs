//! The digest of the tree as ZooKeeper computes it (`DigestCalculator` version 2, `AdHash`): the
//! sum, modulo 2^64, of a CRC-32 per node over path, data and stat.
//!
//! The CRC of path and data is kept per node; a change of the stat alone then hashes 60 bytes,
//! however large the data.

mod verify;

use oxkeeper_types::limits::{DIGEST_LOG_ENTRIES_MAX, DIGEST_LOG_INTERVAL};
use oxkeeper_types::{StatPersisted, Zxid};
use std::collections::VecDeque;

/// CRC-32 of path and data: the part of a node's digest that changes of the stat leave alone.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ContentCrc(pub u32);

/// Nodes below this prefix do not count; `/zookeeper` itself does. Quota statistics there differ
/// between servers.
const EXCLUDED_PREFIX: &str = "/zookeeper/";

/// Whether the digest covers the node at `path`.
pub fn is_digested(path: &str) -> bool {
    !path.starts_with(EXCLUDED_PREFIX)
}

/// The CRC of path and data, 0 where the digest leaves the node out. The root is hashed as "".
pub fn content_crc(path: &str, data: Option<&[u8]>) -> ContentCrc {
    if !is_digested(path) {
        return ContentCrc(0);
    }

    let path = if path == "/" { "" } else { path };
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(path.as_bytes());
    hasher.update(data.unwrap_or_default());
    ContentCrc(hasher.finalize())
}

/// The digest of a node that the digest covers, from the CRC of its path and data.
pub fn node_digest_of(crc: ContentCrc, stat: &StatPersisted) -> u64 {
    let mut bytes = [0; 60];
    bytes[0..8].copy_from_slice(&stat.czxid.0.to_be_bytes());
    bytes[8..16].copy_from_slice(&stat.mzxid.0.to_be_bytes());
    bytes[16..24].copy_from_slice(&stat.pzxid.0.to_be_bytes());
    bytes[24..32].copy_from_slice(&stat.ctime.to_be_bytes());
    bytes[32..40].copy_from_slice(&stat.mtime.to_be_bytes());
    bytes[40..44].copy_from_slice(&stat.version.to_be_bytes());
    bytes[44..48].copy_from_slice(&stat.cversion.to_be_bytes());
    bytes[48..52].copy_from_slice(&stat.aversion.to_be_bytes());
    bytes[52..60].copy_from_slice(&stat.ephemeral_owner.to_be_bytes());

    let mut hasher = crc32fast::Hasher::new_with_initial(crc.0);
    hasher.update(&bytes);
    hasher.finalize() as u64
}

/// The digest of one node, 0 where the digest leaves it out.
pub fn node_digest(path: &str, data: Option<&[u8]>, stat: &StatPersisted) -> u64 {
    if is_digested(path) {
        node_digest_of(content_crc(path, data), stat)
    } else {
        0
    }
}

/// The result of comparing a transaction's digest with the tree's.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DigestCheck {
    /// The transaction has no digest or another version of it, digests are off, or replay is still
    /// within a fuzzy snapshot.
    #[default]
    Unchecked,
    Match,
    Mismatch {
        expected: u64,
        actual: u64,
    },
}

/// The running digest, its log, and any pending snapshot check.
pub(crate) struct DigestState {
    pub(crate) enabled: bool,
    pub(crate) value: u64,
    /// The last transaction that may have changed the value, and the value after it.
    pub(crate) changed: (Zxid, u64),
    /// `None` until a digest has differed from `value`.
    pub(crate) charset_offsets: Option<CharsetOffsets>,
    pub(crate) recovery_mismatch: Option<Zxid>,
    log: VecDeque<(Zxid, u64)>,
    mismatches: u64,
    /// From the trailer of a loaded snapshot: its nodes are a mixture of states until this zxid is
    /// replayed. The digest's version and value follow the zxid.
    awaited: Option<(Zxid, i32, u64)>,
}

impl DigestState {
    pub(crate) fn new(enabled: bool) -> DigestState {
        DigestState {
            enabled,
            value: 0,
            changed: (Zxid::ZERO, 0),
            charset_offsets: None,
            recovery_mismatch: None,
            log: VecDeque::new(),
            mismatches: 0,
            awaited: None,
        }
    }

    pub(crate) fn replace(&mut self, old: u32, new: u32) {
        self.value = self.value.wrapping_sub(old.into()).wrapping_add(new.into());
    }

    pub(crate) fn log(&self) -> impl Iterator<Item = (Zxid, u64)> + '_ {
        self.log.iter().copied()
    }

    pub(crate) fn mismatches(&self) -> u64 {
        self.mismatches
    }

    pub(crate) fn awaited(&self) -> Option<(Zxid, i32, u64)> {
        self.awaited
    }

    /// Suspends checks until the transaction `zxid` is applied. A zxid before the snapshot's own is
    /// ignored.
    pub(crate) fn await_snapshot(&mut self, zxid: Zxid, version: i32, digest: u64, snapshot: Zxid) {
        self.awaited = (self.enabled && zxid > Zxid::ZERO && zxid >= snapshot)
            .then_some((zxid, version, digest));
    }

    /// Appends to the digest log if `zxid` is a multiple of its interval.
    fn remember(&mut self, zxid: Zxid) {
        if zxid.0 % DIGEST_LOG_INTERVAL == 0 {
            if self.log.len() == DIGEST_LOG_ENTRIES_MAX {
                self.log.pop_front();
            }
            self.log.push_back((zxid, self.value));
        }
    }
}

/// The highest code points of US-ASCII and ISO-8859-1. Java encodes higher ones as `?`.
pub(crate) const CHARSETS: [u8; 2] = [0x7f, 0xff];

/// For each charset, its digest minus the UTF-8 digest.
pub(crate) type CharsetOffsets = [u64; CHARSETS.len()];
