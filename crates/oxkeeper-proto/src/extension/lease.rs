//! The messages of session leases. `docs/internals/ZAB.md` gives the protocol.
//!
//! They travel on the quorum link as [`Message::Lease`](super::message::Message::Lease), and on a
//! connection to the election port while that link is congested or down. A message may therefore
//! arrive twice, or after a later one.

use crate::quorum::Packet;
use oxkeeper_types::{Epoch, Millis, ServerId, SessionId, Zxid};

/// The message types on the wire. They continue those of [`super::message`].
mod kind {
    pub(super) const ACTIVITY: i32 = 19;
    pub(super) const REPORT: i32 = 20;
    pub(super) const GRANT: i32 = 21;
    pub(super) const RELEASE: i32 = 22;
    pub(super) const INQUIRY: i32 = 23;
    pub(super) const SUPERSEDED: i32 = 24;
}

/// A request for lost transactions with this impossible range opens a lease connection.
pub const RANGE: (Zxid, Zxid) = (Zxid::NONE, Zxid(-3));

/// The accepting member's first bytes on a lease connection.
pub const READY: [u8; 8] = *b"OXLEASE1";

/// Whether the packet is a report, or the activity that precedes one.
pub fn is_report_packet(packet: &Packet) -> bool {
    super::message::is_transfer_packet(packet)
        && matches!(packet, Packet::Request { request, .. }
            if matches!(request.xid.0, kind::ACTIVITY | kind::REPORT))
}

/// One learner, for as long as one link to its leader or observer master lasts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct HolderId {
    pub server: ServerId,
    pub token: i64,
}

/// A learner's request for a lease. All its unconfirmed activity precedes it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Report {
    pub holder: HolderId,
    pub epoch: Epoch,
    pub number: i64,
    /// On the learner's clock.
    pub sent_at: Millis,
    /// A lower bound of `sent_at` on the leader's clock.
    pub followed_at: Millis,
    /// A member of release 0.1.2 may still hold a lease of an earlier leader.
    pub knows_long_leases: bool,
}

/// The leader's response to a [`Report`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Grant {
    pub holder: HolderId,
    pub number: i64,
    /// On the learner's clock: the leader knows its activity up to here, and still had a quorum.
    pub confirmed_at: Millis,
    /// On the leader's clock.
    pub sent_at: Millis,
    /// False while a member without leases, such as ZooKeeper, follows the leader.
    pub is_enforced: bool,
    pub knows_long_leases: bool,
    /// The leader's last commit. Only for a learner with
    /// [`COMMITS_IN_GRANTS`](crate::internal::COMMITS_IN_GRANTS).
    pub committed: Option<Zxid>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum LeaseMessage {
    /// Sessions, each with the time since its last activity.
    Activity {
        holder: HolderId,
        sessions: Vec<(SessionId, Millis)>,
    },
    Report(Report),
    Grant(Grant),
    /// The learner has closed its connections and reported all activity, because it is stopping.
    Release(HolderId),
    /// Queries whether the recipient serves in a later epoch than this one.
    Inquiry(Epoch),
    /// The sender serves in this later epoch.
    Superseded(Epoch),
}

impl LeaseMessage {
    /// The message's type and fields.
    pub(super) fn to_fields(&self) -> (i32, Vec<i64>) {
        let with_holder =
            |holder: &HolderId, rest: &[i64]| [&[holder.server.0, holder.token], rest].concat();

        match self {
            LeaseMessage::Activity { holder, sessions } => {
                let pairs = Vec::from_iter(
                    sessions
                        .iter()
                        .flat_map(|(session, idle)| [session.0, idle.0]),
                );
                (kind::ACTIVITY, with_holder(holder, &pairs))
            }
            &LeaseMessage::Report(Report {
                holder,
                epoch,
                number,
                sent_at,
                followed_at,
                knows_long_leases,
            }) => (
                kind::REPORT,
                with_holder(
                    &holder,
                    &[
                        epoch.0,
                        number,
                        sent_at.0,
                        followed_at.0,
                        knows_long_leases.into(),
                    ],
                ),
            ),
            &LeaseMessage::Grant(Grant {
                holder,
                number,
                confirmed_at,
                sent_at,
                is_enforced,
                knows_long_leases,
                committed,
            }) => {
                let mut fields = with_holder(
                    &holder,
                    &[
                        number,
                        confirmed_at.0,
                        sent_at.0,
                        is_enforced.into(),
                        knows_long_leases.into(),
                    ],
                );
                fields.extend(committed.map(|zxid| zxid.0));
                (kind::GRANT, fields)
            }
            LeaseMessage::Release(holder) => (kind::RELEASE, with_holder(holder, &[])),
            LeaseMessage::Inquiry(epoch) => (kind::INQUIRY, vec![epoch.0]),
            LeaseMessage::Superseded(epoch) => (kind::SUPERSEDED, vec![epoch.0]),
        }
    }

    pub(super) fn from_fields(kind: i32, fields: &[i64]) -> Option<LeaseMessage> {
        let (holder, rest) = match (kind, fields) {
            (kind::INQUIRY, &[epoch]) => return Some(LeaseMessage::Inquiry(Epoch(epoch))),
            (kind::SUPERSEDED, &[epoch]) => return Some(LeaseMessage::Superseded(Epoch(epoch))),
            (_, &[server, token, ref rest @ ..]) => (
                HolderId {
                    server: ServerId(server),
                    token,
                },
                rest,
            ),
            _ => return None,
        };

        Some(match (kind, rest) {
            (kind::ACTIVITY, pairs) => {
                let session =
                    |pair: &[i64]| Some((SessionId(pair[0]), time(*pair.get(1)?).max(Millis(0))));
                LeaseMessage::Activity {
                    holder,
                    sessions: pairs.chunks(2).map(session).collect::<Option<_>>()?,
                }
            }
            (kind::REPORT, &[epoch, number, sent_at, followed_at, knows_long_leases]) => {
                LeaseMessage::Report(Report {
                    holder,
                    epoch: Epoch(epoch),
                    number,
                    sent_at: time(sent_at),
                    followed_at: time(followed_at),
                    knows_long_leases: knows_long_leases != 0,
                })
            }
            (
                kind::GRANT,
                &[
                    number,
                    confirmed_at,
                    sent_at,
                    is_enforced,
                    knows_long_leases,
                    ref committed @ ..,
                ],
            ) if committed.len() <= 1 => LeaseMessage::Grant(Grant {
                holder,
                number,
                confirmed_at: time(confirmed_at),
                sent_at: time(sent_at),
                is_enforced: is_enforced != 0,
                knows_long_leases: knows_long_leases != 0,
                committed: committed.first().copied().map(Zxid),
            }),
            (kind::RELEASE, []) => LeaseMessage::Release(holder),
            _ => return None,
        })
    }
}

/// Earlier than any clock reads, and far from overflowing.
pub const LONG_AGO: Millis = Millis(-(1 << 56));

/// Clamps a peer's value, so that arithmetic on it cannot overflow.
fn time(millis: i64) -> Millis {
    Millis(millis.clamp(LONG_AGO.0, -LONG_AGO.0))
}

/// The body of a frame on a lease connection: each message's type, field count and fields, as
/// longs.
pub fn encode_all(messages: &[LeaseMessage]) -> Vec<u8> {
    let mut longs = Vec::new();
    for (kind, fields) in messages.iter().map(LeaseMessage::to_fields) {
        longs.extend([i64::from(kind), fields.len() as i64]);
        longs.extend(fields);
    }

    longs.into_iter().flat_map(i64::to_be_bytes).collect()
}

/// The inverse of [`encode_all`].
pub fn decode_all(body: &[u8]) -> Option<Vec<LeaseMessage>> {
    let longs = super::message::read_longs(body)?;
    let mut rest = &longs[..];
    let mut messages = Vec::new();

    while let &[kind, count, ref tail @ ..] = rest {
        let (fields, following) = tail.split_at_checked(count.try_into().ok()?)?;
        messages.push(LeaseMessage::from_fields(kind.try_into().ok()?, fields)?);
        rest = following;
    }

    rest.is_empty().then_some(messages)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOLDER: HolderId = HolderId {
        server: ServerId(2),
        token: -7,
    };

    fn samples() -> Vec<LeaseMessage> {
        vec![
            LeaseMessage::Activity {
                holder: HOLDER,
                sessions: vec![(SessionId(5), Millis(30))],
            },
            LeaseMessage::Report(Report {
                holder: HOLDER,
                epoch: Epoch(3),
                number: 4,
                sent_at: Millis(5),
                followed_at: LONG_AGO,
                knows_long_leases: true,
            }),
            LeaseMessage::Grant(Grant {
                holder: HOLDER,
                number: 4,
                confirmed_at: Millis(5),
                sent_at: Millis(6),
                is_enforced: true,
                knows_long_leases: false,
                committed: None,
            }),
            LeaseMessage::Grant(Grant {
                holder: HOLDER,
                number: 4,
                confirmed_at: Millis(5),
                sent_at: Millis(6),
                is_enforced: true,
                knows_long_leases: false,
                committed: Some(Zxid(9)),
            }),
            LeaseMessage::Release(HOLDER),
            LeaseMessage::Inquiry(Epoch(3)),
            LeaseMessage::Superseded(Epoch(4)),
        ]
    }

    #[test]
    fn messages_survive_encoding() {
        assert_eq!(decode_all(&encode_all(&samples())), Some(samples()));
    }

    #[test]
    fn a_truncated_message_is_refused() {
        for message in samples() {
            let body = encode_all(&[message]);
            for length in 1..body.len() {
                assert_eq!(decode_all(&body[..length]), None);
            }
        }
    }

    #[test]
    fn activity_is_never_in_the_future() {
        let activity = |idle| {
            vec![LeaseMessage::Activity {
                holder: HOLDER,
                sessions: vec![(SessionId(5), idle)],
            }]
        };

        assert_eq!(
            decode_all(&encode_all(&activity(Millis(i64::MIN)))),
            Some(activity(Millis(0)))
        );
    }
}
