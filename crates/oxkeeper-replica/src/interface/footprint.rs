//! What a replica holds in memory besides the tree, for the I/O layer's flow control.

use oxkeeper_proto::internal::{copied_bytes, decoded_acl_bytes, multi_parts};
use oxkeeper_types::{Id, Millis, OpCode};

/// The memory of a request, a transaction or a part of a multi, apart from its body.
const OVERHEAD_BYTES: usize = 256;

/// That includes this much for a usual path and ACL.
const USUAL_COPIED_BYTES: usize = 128;

/// ZooKeeper's default for `globalOutstandingLimit`.
pub(crate) const DEFAULT_OUTSTANDING_LIMIT: usize = 1000;

/// The memory of an identity or an ACL entry, apart from its text.
const ID_OVERHEAD_BYTES: usize = 32;

/// An apply batch has more deliveries only if one transaction fires that many events. Their memory is
/// then no longer negligible.
pub const BATCH_DELIVERIES_MAX: usize = 16 << 10;

/// The scheme `auth`, as a request encodes it.
const AUTH_SCHEME: &[u8] = b"\0\0\0\x04auth";

/// The end of a part's header in a multi, as clients encode it.
const PART_HEADER_END: &[u8] = b"\0\xff\xff\xff\xff";

/// A part has at least a header, a path and a version.
const PART_BYTES_MIN: usize = 18;

/// What a single operation with a body of this size counts for.
#[inline]
pub fn weight(body_bytes: usize) -> usize {
    body_bytes + OVERHEAD_BYTES
}

/// What the parts of a multi add to that.
#[inline]
pub fn parts_weight(count: usize) -> usize {
    count * OVERHEAD_BYTES
}

/// What an encoded transaction counts for. Decoding copies its paths and ACLs, and shares its values.
#[inline]
pub fn txn_weight(txn: &[u8]) -> usize {
    let parts = multi_parts(txn);
    weight(txn.len()) + parts_weight(parts) + beyond_usual(copied_bytes(txn), parts)
}

#[inline]
fn beyond_usual(copied_bytes: usize, parts: usize) -> usize {
    copied_bytes.saturating_sub(USUAL_COPIED_BYTES * (1 + parts))
}

/// What a write or a sync counts for. `auth` has the identities of its connection, which are copied
/// into a forwarded request.
#[inline]
pub fn request_weight(op: OpCode, body: &[u8], auth: &[Id]) -> usize {
    // Each write is weighed several times, so the commonest must not pay for a call.
    if auth.len() <= 1 && !may_have_acl(op) {
        return weight(body.len());
    }
    full_request_weight(op, body, auth)
}

#[inline]
fn may_have_acl(op: OpCode) -> bool {
    !matches!(op, OpCode::SetData | OpCode::Delete | OpCode::Sync)
}

fn full_request_weight(op: OpCode, body: &[u8], auth: &[Id]) -> usize {
    // Every connection has its address, which is small and never becomes part of an ACL.
    let bytes = if auth.len() <= 1 {
        body.len()
    } else {
        expanded_bytes(op, body, auth) + identity_bytes(auth)
    };

    let parts = request_parts(op, body);
    weight(bytes) + parts_weight(parts) + beyond_usual(decoded_acl_bytes(op, body), parts)
}

/// The memory that a write takes beyond that of any request.
pub(crate) fn held_size(op: OpCode, body: &[u8], auth: &[Id]) -> usize {
    expanded_bytes(op, body, auth) + parts_weight(request_parts(op, body))
}

#[inline]
fn request_parts(op: OpCode, body: &[u8]) -> usize {
    match op {
        OpCode::Multi => estimate_parts(body),
        _ => 0,
    }
}

/// The most parts that a multi may have with this much room for writes. While it is prepared or
/// applied, they take twice their weight.
pub(crate) fn parts_within(room_bytes: u64) -> usize {
    usize::try_from(room_bytes).unwrap_or(usize::MAX) / (2 * parts_weight(1))
}

/// Counts a multi's parts without decoding it. A value that looks like a header counts too, which
/// only slows its writer.
fn estimate_parts(multi: &[u8]) -> usize {
    let headers = memchr::memmem::find_iter(multi, PART_HEADER_END);
    headers.take(multi.len() / PART_BYTES_MIN).count()
}

/// The size of a request once each `auth` entry of its ACLs has become the identities. A value that
/// looks like such an entry counts too, which only slows its writer.
fn expanded_bytes(op: OpCode, body: &[u8], auth: &[Id]) -> usize {
    let entries = if may_have_acl(op) {
        memchr::memmem::find_iter(body, AUTH_SCHEME).count()
    } else {
        0
    };
    body.len() + (entries * identity_bytes(auth)).min(expansion_budget(body.len()))
}

pub(crate) fn identity_bytes(auth: &[Id]) -> usize {
    let bytes_of = |id: &Id| ID_OVERHEAD_BYTES + id.scheme.len() + id.id.len();
    auth.iter().map(bytes_of).sum()
}

/// The most that one connection's identities may total, encoded as ACL entries: about 600 typical
/// digest users. An addauth beyond this fails.
pub(crate) const IDENTITY_BYTES_MAX: usize = 32 << 10;

/// How many bytes the `auth` ACL entries of a request may expand to. Proportional to the request,
/// so that a pipeline of small requests cannot turn into a pipeline of maximum-size transactions.
pub(crate) fn expansion_budget(request_bytes: usize) -> usize {
    request_bytes
        .saturating_mul(32)
        .saturating_add(2 * IDENTITY_BYTES_MAX)
}

/// Sums of weights. They do not depend on whether the requests' connections are still open.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Footprint {
    /// The unfinished writes and syncs of this server's clients.
    pub own_requests: usize,
    /// The transactions that are not applied yet, whichever member they came from.
    pub transactions: usize,
    /// What waits for the end of a change of leader.
    pub held: usize,
    /// The encoded transactions that Zab keeps for learners, including those in flight.
    pub history: usize,
    /// It is a learner that has yet to get UPTODATE.
    pub is_catching_up: bool,
    /// How long its leader or observer master waits for its log, if that runs ZooKeeper.
    pub zookeeper_patience: Option<Millis>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_launcher::records;
    use oxkeeper_proto::txn::Txn;
    use oxkeeper_types::{SessionId, Zxid};

    #[test]
    fn a_multi_counts_for_each_of_its_parts() {
        let delete = b"\0\0\0\x02\0\xff\xff\xff\xff\0\0\0\x02/a\xff\xff\xff\xff";
        let body = delete.repeat(100);
        let expected = body.len() + 101 * OVERHEAD_BYTES;

        assert_eq!(request_weight(OpCode::Multi, &body, &[]), expected);
        assert_eq!(request_weight(OpCode::SetData, &body, &[]), weight(1900));

        let txn = Txn::Multi(vec![Txn::Error { code: 0 }; 100]);
        let mut encoded = Vec::new();
        records::entry(SessionId(1), Zxid(1), txn).write(&mut encoded);
        assert_eq!(txn_weight(&encoded), encoded.len() + 101 * OVERHEAD_BYTES);
    }

    #[test]
    fn a_request_counts_for_its_decoded_acl_like_its_transaction() {
        let set_acl = |entries: i32| {
            let entry = b"\0\0\0\x1f\0\0\0\x05world\0\0\0\x06anyone";
            let acl = entry.repeat(entries as usize);
            [b"\0\0\0\x02/a", &entries.to_be_bytes()[..], &acl, &[0; 4]].concat()
        };

        let usual = set_acl(1);
        let of_usual = request_weight(OpCode::SetAcl, &usual, &[]);
        assert_eq!(of_usual, weight(usual.len()));

        // The transaction has the same record behind its header.
        let long = set_acl(1000);
        let txn = [&[0; 28][..], &OpCode::SetAcl.number().to_be_bytes(), &long].concat();
        let of_long = request_weight(OpCode::SetAcl, &long, &[]);
        assert!(of_long > 4 * long.len() && txn_weight(&txn).abs_diff(of_long) < 100);
    }

    #[test]
    fn a_request_counts_for_each_copy_of_its_identities() {
        let auth = [Id::new("ip", "::1"), Id::new("digest", "x".repeat(20_000))];
        let copies = |op, entries| request_weight(op, &AUTH_SCHEME.repeat(entries), &auth) / 20_000;

        assert_eq!([0, 1, 2].map(|n| copies(OpCode::SetAcl, n)), [1, 2, 3]);
        assert_eq!(copies(OpCode::Multi, 100), 5, "a larger expansion fails");
        assert_eq!(copies(OpCode::SetData, 100), 1);
        assert_eq!(expanded_bytes(OpCode::CloseSession, &[], &auth), 0);
    }
}
