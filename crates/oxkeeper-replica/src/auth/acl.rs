//! ACL checks, validation and masking.

use super::{SUPER, Scheme};
use crate::interface::options::{AuthOptions, Options};
use oxkeeper_types::acl::is_open_acl;
use oxkeeper_types::{Acl, ErrorCode, Id, Perms};
use std::collections::BTreeSet;

/// With more identities and ACL entries than this, a check indexes the identities instead of
/// comparing every pair.
const SCAN_MAX: usize = 8;

fn is_anyone(id: &Id) -> bool {
    id.scheme == "world" && id.id == "anyone"
}

/// Whether `acl` grants `caller` any of `perms` (`ZooKeeperServer.checkACL`). A missing or empty
/// ACL allows everything.
pub fn allowed(options: &Options, acl: Option<&[Acl]>, perms: Perms, caller: &[Id]) -> bool {
    let Some(acl) = acl else { return true };
    if options.skip_acl || acl.is_empty() {
        return true;
    }

    // Fast path: `world:anyone` does not depend on the caller.
    if acl
        .iter()
        .any(|entry| entry.perms.grants_any(perms) && is_anyone(&entry.id))
    {
        return true;
    }
    if caller.iter().any(|id| id.scheme == SUPER) {
        return true;
    }

    let mut granted = acl
        .iter()
        .filter(|entry| entry.perms.grants_any(perms))
        .map(|entry| &entry.id);
    if caller.len().min(acl.len()) <= SCAN_MAX {
        return granted.any(|wanted| matches_caller(&options.auth, wanted, caller));
    }

    // Digest is the only scheme in which a client can add many identities, and it matches by
    // equality.
    let (digests, others): (BTreeSet<&Id>, BTreeSet<&Id>) =
        caller.iter().partition(|id| id.scheme == "digest");
    granted.any(|wanted| {
        matches_caller(
            &options.auth,
            wanted,
            others.iter().chain(digests.get(wanted)).copied(),
        )
    })
}

fn matches_caller<'a>(
    options: &AuthOptions,
    wanted: &Id,
    caller: impl IntoIterator<Item = &'a Id>,
) -> bool {
    let Some(scheme) = Scheme::known(options, &wanted.scheme) else {
        return false;
    };
    caller
        .into_iter()
        .any(|id| id.scheme == wanted.scheme && scheme.matches(options, &id.id, &wanted.id))
}

/// The ACL to store for the one a client sent: duplicates are removed, and `auth` is replaced by
/// the caller's authenticated identities. Fails with `InvalidAcl` for a null or empty list, an
/// unknown scheme or a malformed id, and with `MarshallingError` if the expansion cannot fit in a
/// transaction.
pub fn fixup_acl(
    options: &Options,
    caller: &[Id],
    acl: Option<Vec<Acl>>,
) -> Result<Vec<Acl>, ErrorCode> {
    let mut budget = options.record_bytes_max;
    ValidAcl::new(options, caller, acl)?.expand(&mut budget)
}

/// Keeps the first of equal entries. It works in place, because a list can take megabytes.
fn remove_duplicates(entries: &mut Vec<Acl>) {
    let mut is_first = {
        let mut seen = BTreeSet::new();
        let flags: Vec<bool> = entries.iter().map(|entry| seen.insert(entry)).collect();
        flags.into_iter()
    };

    entries.retain(|_| is_first.next() == Some(true));
    entries.shrink_to_fit();
}

/// A validated, deduplicated ACL whose `auth` entries are not expanded yet. ZooKeeper reports
/// `InvalidAcl` before `NoAuth`, so validation must precede authorisation; the expansion, which
/// multiplies the size, follows it.
pub(crate) struct ValidAcl<'a> {
    entries: Vec<Acl>,
    /// What each `auth` entry stands for. Empty if there is no such entry.
    identities: Vec<&'a Id>,
}

impl<'a> ValidAcl<'a> {
    pub(crate) fn new(
        options: &Options,
        caller: &'a [Id],
        acl: Option<Vec<Acl>>,
    ) -> Result<Self, ErrorCode> {
        let mut entries = acl
            .filter(|acl| !acl.is_empty())
            .ok_or(ErrorCode::InvalidAcl)?;
        let mut identities = Vec::new();
        if is_open_acl(&entries) {
            return Ok(ValidAcl {
                entries,
                identities,
            });
        }

        let scheme = |id: &Id| Scheme::known(&options.auth, &id.scheme);
        if entries.iter().any(is_auth) {
            identities.extend(
                caller
                    .iter()
                    .filter(|id| scheme(id).is_some_and(Scheme::is_authenticated)),
            );
        }

        let is_valid = |entry: &Acl| {
            is_anyone(&entry.id)
                || (is_auth(entry) && !identities.is_empty())
                || scheme(&entry.id).is_some_and(|scheme| scheme.is_valid(&entry.id.id))
        };
        if !entries.iter().all(is_valid) {
            return Err(ErrorCode::InvalidAcl);
        }

        if entries.len() > 1 {
            remove_duplicates(&mut entries);
        }

        Ok(ValidAcl {
            entries,
            identities,
        })
    }

    /// Expands the `auth` entries and charges their encoded size to `budget`. Fails before
    /// allocating if they exceed it.
    pub(crate) fn expand(self, budget: &mut usize) -> Result<Vec<Acl>, ErrorCode> {
        if self.identities.is_empty() {
            return Ok(self.entries);
        }

        let bytes_per_entry: usize = self.identities.iter().map(|id| entry_bytes(id)).sum();
        let bytes = bytes_per_entry
            .saturating_mul(self.entries.iter().filter(|entry| is_auth(entry)).count());
        *budget = budget
            .checked_sub(bytes)
            .ok_or(ErrorCode::MarshallingError)?;

        let mut expanded = Vec::with_capacity(self.entries.len());
        for entry in self.entries {
            if is_auth(&entry) {
                expanded.extend(
                    self.identities
                        .iter()
                        .map(|&id| Acl::new(entry.perms, id.clone())),
                );
            } else {
                expanded.push(entry);
            }
        }

        Ok(expanded)
    }
}

pub(crate) fn is_auth(entry: &Acl) -> bool {
    entry.id.scheme == "auth"
}

/// The encoded size of an ACL entry for `id`: the permissions and two length-prefixed strings.
pub(crate) fn entry_bytes(id: &Id) -> usize {
    12 + id.scheme.len() + id.id.len()
}

/// What getACL shows to a caller without ADMIN: password hashes of digest ids become `x` (CW111).
pub fn masked_acl(acl: &[Acl]) -> Vec<Acl> {
    let mask = |entry: &Acl| match entry.id.id.split_once(':') {
        Some((user, _)) if entry.id.scheme == "digest" => {
            Acl::new(entry.perms, Id::new("digest", format!("{user}:x")))
        }
        _ => entry.clone(),
    };
    acl.iter().map(mask).collect()
}
