//! Compares the tree's digest with a transaction's.

use super::DigestCheck;
use crate::tree::Tree;
use oxkeeper_proto::txn::DIGEST_VERSION;
use oxkeeper_types::Zxid;

impl Tree {
    /// Compares the digest after a transaction with `expected`, the digest version and value that
    /// the transaction carries (ZooKeeper's `DataTree.processTxn` end, `compareDigest`).
    pub(crate) fn check_digest(&mut self, zxid: Zxid, expected: Option<(i32, u64)>) -> DigestCheck {
        if !self.digest.enabled || self.digest.value != self.digest.changed.1 {
            self.digest.changed = (zxid, self.digest.value);
        }
        if !self.digest.enabled {
            return DigestCheck::Unchecked;
        }

        match self.digest.awaited {
            None => self.digest.remember(zxid),
            Some((awaited, version, digest)) if zxid == awaited => {
                if version == DIGEST_VERSION && !self.matches_digest(digest) {
                    self.digest.mismatches += 1;
                }
                self.digest.awaited = None;
            }
            // The awaited transaction does not exist. Checks resume here, whereas ZooKeeper never
            // checks again.
            Some((awaited, ..)) if zxid > awaited => self.digest.awaited = None,
            Some(_) => {}
        }

        match expected {
            Some((DIGEST_VERSION, expected)) if self.digest.awaited.is_none() => {
                if self.matches_digest(expected) {
                    return DigestCheck::Match;
                }
                self.digest.mismatches += 1;
                DigestCheck::Mismatch {
                    expected,
                    actual: self.digest.value,
                }
            }
            _ => DigestCheck::Unchecked,
        }
    }
}
