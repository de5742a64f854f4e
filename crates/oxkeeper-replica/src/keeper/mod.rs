//! ClickHouse Keeper's extensions. The I/O layer decides which connections may use them.
//!
//! Reads depend only on the local server. A write reaches the leader as a multi whose body is an envelope
//! ([`oxkeeper_proto::client::keeper::envelope`]), and becomes a standard multi transaction with one record per part. The
//! server that holds the connection builds the response from the request and that transaction.

mod read;
mod write;

pub(crate) use read::Job;
pub use read::KeeperRead;
pub(crate) use write::{prepare, write_reply};

use crate::consensus::Consensus;
use bytes::Bytes;
use oxkeeper_proto::client::keeper::{NOT_AN_ENVELOPE, open_envelope};
use oxkeeper_proto::extension::capability::KEEPER_WRITES;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::OpCode;
use oxkeeper_zab::LinkId;

/// Whether this server's leader accepts envelopes, or `None` if it has no leader.
pub(crate) fn leader_accepts_envelopes(consensus: &Consensus) -> Option<bool> {
    match consensus.zab().leader_link() {
        Some(link) => Some(consensus.supports(link, KEEPER_WRITES)),
        None => consensus.is_leading().then_some(true),
    }
}

/// A learner without the capability forwards any multi as its client wrote it, and ZooKeeper rejects this one.
#[inline]
pub(crate) fn disarm_imitation(consensus: &Consensus, link: LinkId, packet: &mut Packet) {
    if let Packet::Request { request, .. } = packet
        && request.op == OpCode::Multi.number()
        && open_envelope(&request.body).is_some()
        && !consensus.supports(link, KEEPER_WRITES)
    {
        request.body = Bytes::from_static(NOT_AN_ENVELOPE);
    }
}
