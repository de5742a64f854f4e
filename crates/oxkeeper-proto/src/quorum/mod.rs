//! Packets between a leader and its learners, sent without a length prefix (ZooKeeper's
//! `QuorumPacket`). [`Packet`] is the typed form, and [`read`] decodes the next one from a stream.

mod learner;

pub use learner::{AckEpoch, Forwarded, LEARNER_PROTOCOL, LearnerInfo, Revalidate, SessionTouch};

use crate::jute::{DecodeError, Reader, Writer, read_id_list};
use bytes::Bytes;
use oxkeeper_types::{Epoch, Id, ServerId, Zxid};
use std::sync::Arc;

/// The text after the raw snapshot stream of a SNAP (ZooKeeper's `LearnerHandler`).
pub const SNAP_SIGNATURE: &str = "BenWasHere";

/// A packet with its meaning. Epochs travel as zxids whose counter is 0.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Packet {
    /// Learner to leader: a client's write or sync to be proposed there.
    Request {
        request: Forwarded,
        auth: Arc<[Id]>,
    },
    Proposal {
        zxid: Zxid,
        txn: Bytes,
    },
    Ack {
        zxid: Zxid,
    },
    Commit {
        zxid: Zxid,
    },
    /// The leader's has no session list. The response lists the touched sessions and echoes the
    /// zxid. A ZooKeeper leader closes the link if that list is missing rather than empty
    /// (`LearnerHandler.run`).
    Ping {
        zxid: Zxid,
        touched: Option<Vec<SessionTouch>>,
    },
    Revalidate(Revalidate),
    /// One for each forwarded sync, in order.
    Sync {
        zxid: Zxid,
    },
    /// Proposal and commit in one, for observers.
    Inform {
        zxid: Zxid,
        txn: Bytes,
    },
    CommitAndActivate {
        zxid: Zxid,
        leader: ServerId,
    },
    NewLeader {
        epoch: Epoch,
        config: Option<String>,
    },
    FollowerInfo {
        accepted_epoch: Epoch,
        info: LearnerInfo,
    },
    UpToDate {
        zxid: Zxid,
    },
    Diff {
        zxid: Zxid,
    },
    Trunc {
        zxid: Zxid,
    },
    /// A raw snapshot stream follows, then [`SNAP_SIGNATURE`].
    Snap {
        zxid: Zxid,
    },
    ObserverInfo {
        accepted_epoch: Epoch,
        info: LearnerInfo,
    },
    LeaderInfo {
        epoch: Epoch,
        protocol_version: i32,
    },
    AckEpoch(AckEpoch),
    InformAndActivate {
        zxid: Zxid,
        leader: ServerId,
        txn: Bytes,
    },
}

macro_rules! packet_types {
    ($($name:ident = $number:literal;)*) => { $(const $name: i32 = $number;)* };
}

packet_types! {
    REQUEST = 1;
    PROPOSAL = 2;
    ACK = 3;
    COMMIT = 4;
    PING = 5;
    REVALIDATE = 6;
    SYNC = 7;
    INFORM = 8;
    COMMITANDACTIVATE = 9;
    NEWLEADER = 10;
    FOLLOWERINFO = 11;
    UPTODATE = 12;
    DIFF = 13;
    TRUNC = 14;
    SNAP = 15;
    OBSERVERINFO = 16;
    LEADERINFO = 17;
    ACKEPOCH = 18;
    INFORMANDACTIVATE = 19;
}

const fn epoch_zxid(epoch: Epoch) -> Zxid {
    Zxid(epoch.0 << 32)
}

impl Packet {
    /// The name of its type, as ZooKeeper writes it.
    pub fn name(&self) -> &'static str {
        match self {
            Packet::Request { .. } => "REQUEST",
            Packet::Proposal { .. } => "PROPOSAL",
            Packet::Ack { .. } => "ACK",
            Packet::Commit { .. } => "COMMIT",
            Packet::Ping { .. } => "PING",
            Packet::Revalidate(_) => "REVALIDATE",
            Packet::Sync { .. } => "SYNC",
            Packet::Inform { .. } => "INFORM",
            Packet::CommitAndActivate { .. } => "COMMITANDACTIVATE",
            Packet::NewLeader { .. } => "NEWLEADER",
            Packet::FollowerInfo { .. } => "FOLLOWERINFO",
            Packet::UpToDate { .. } => "UPTODATE",
            Packet::Diff { .. } => "DIFF",
            Packet::Trunc { .. } => "TRUNC",
            Packet::Snap { .. } => "SNAP",
            Packet::ObserverInfo { .. } => "OBSERVERINFO",
            Packet::LeaderInfo { .. } => "LEADERINFO",
            Packet::AckEpoch(_) => "ACKEPOCH",
            Packet::InformAndActivate { .. } => "INFORMANDACTIVATE",
        }
    }

    /// Like [`Packet::write`], but leaves out a proposal's transaction of at least `bytes_min`.
    /// Returns it with its position.
    pub fn write_around_payload(
        &self,
        out: &mut Vec<u8>,
        bytes_min: usize,
    ) -> Option<(usize, &Bytes)> {
        let (kind, zxid, txn) = match self {
            Packet::Proposal { zxid, txn } if txn.len() >= bytes_min => (PROPOSAL, zxid, txn),
            Packet::Inform { zxid, txn } if txn.len() >= bytes_min => (INFORM, zxid, txn),
            _ => {
                self.write(out);
                return None;
            }
        };

        write_head(out, kind, *zxid, Some(txn));
        out.extend_from_slice(&NO_IDENTITIES);
        Some((out.len() - NO_IDENTITIES.len(), txn))
    }

    /// Appends the encoded packet.
    pub fn write(&self, out: &mut Vec<u8>) {
        let mut plain = |kind: i32, zxid: Zxid, data: Option<&[u8]>| {
            write_head(out, kind, zxid, data);
            data.into_iter()
                .for_each(|data| out.extend_from_slice(data));
            out.extend_from_slice(&NO_IDENTITIES);
        };

        match self {
            Packet::Request { request, auth } => {
                let mut w = Writer::new(out);
                w.int(REQUEST);
                w.long(Zxid::NONE.0);
                crate::frame::append(out, |data| request.write(data));
                let mut w = Writer::new(out);
                w.count(auth.len());
                auth.iter().for_each(|id| w.id(id));
            }
            Packet::Proposal { zxid, txn } => plain(PROPOSAL, *zxid, Some(txn)),
            Packet::Ack { zxid } => plain(ACK, *zxid, None),
            Packet::Commit { zxid } => plain(COMMIT, *zxid, None),
            Packet::Ping { zxid, touched } => {
                plain(
                    PING,
                    *zxid,
                    touched.as_deref().map(SessionTouch::to_bytes).as_deref(),
                );
            }
            Packet::Revalidate(r) => plain(REVALIDATE, Zxid::NONE, Some(&r.to_bytes())),
            Packet::Sync { zxid } => plain(SYNC, *zxid, None),
            Packet::Inform { zxid, txn } => plain(INFORM, *zxid, Some(txn)),
            Packet::CommitAndActivate { zxid, leader } => {
                plain(COMMITANDACTIVATE, *zxid, Some(&leader.0.to_be_bytes()));
            }
            Packet::NewLeader { epoch, config } => {
                plain(
                    NEWLEADER,
                    epoch_zxid(*epoch),
                    config.as_ref().map(|c| c.as_bytes()),
                );
            }
            Packet::FollowerInfo {
                accepted_epoch,
                info,
            } => {
                plain(
                    FOLLOWERINFO,
                    epoch_zxid(*accepted_epoch),
                    Some(&info.to_bytes()),
                );
            }
            Packet::UpToDate { zxid } => plain(UPTODATE, *zxid, None),
            Packet::Diff { zxid } => plain(DIFF, *zxid, None),
            Packet::Trunc { zxid } => plain(TRUNC, *zxid, None),
            Packet::Snap { zxid } => plain(SNAP, *zxid, None),
            Packet::ObserverInfo {
                accepted_epoch,
                info,
            } => {
                plain(
                    OBSERVERINFO,
                    epoch_zxid(*accepted_epoch),
                    Some(&info.to_bytes()),
                );
            }
            Packet::LeaderInfo {
                epoch,
                protocol_version,
            } => {
                plain(
                    LEADERINFO,
                    epoch_zxid(*epoch),
                    Some(&protocol_version.to_be_bytes()),
                );
            }
            Packet::AckEpoch(ack) => plain(ACKEPOCH, ack.last_zxid, Some(&ack.to_bytes())),
            Packet::InformAndActivate { zxid, leader, txn } => {
                let mut data = leader.0.to_be_bytes().to_vec();
                data.extend_from_slice(txn);
                plain(INFORMANDACTIVATE, *zxid, Some(&data));
            }
        }
    }
}

/// Ends every packet but a REQUEST.
const NO_IDENTITIES: [u8; 4] = (-1i32).to_be_bytes();

/// The type, the zxid and the length of the data, in one store.
#[inline]
fn write_head(out: &mut Vec<u8>, kind: i32, zxid: Zxid, data: Option<&[u8]>) {
    let length = data.map_or(-1, |data| {
        i32::try_from(data.len()).expect("a packet is shorter than 2 GiB")
    });
    let head =
        u128::from(kind as u32) << 96 | u128::from(zxid.0 as u64) << 32 | u128::from(length as u32);
    out.extend_from_slice(&head.to_be_bytes());
}

/// The start of a learner stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PacketRead {
    Whole {
        packet: Packet,
        consumed: usize,
    },
    /// More bytes are needed.
    Partial,
}

/// Room for a packet's identities. Only a count precedes them, so without a limit a packet could
/// grow for ever.
const IDENTITIES_BYTES_MAX: usize = 1 << 20;

/// Decodes the first packet of `stream`. `length_max` bounds its data (`jute.maxbuffer` +
/// extrasize).
pub fn read(stream: &Bytes, length_max: usize) -> Result<PacketRead, DecodeError> {
    PacketReader::default().read(stream, length_max)
}

/// Reads the packets of one stream. Consecutive requests with the same identities share one decoded
/// list.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct PacketReader {
    /// The last request's identities, encoded and decoded.
    last_auth: Option<(Vec<u8>, Arc<[Id]>)>,
}

impl PacketReader {
    /// Like [`read`].
    pub fn read(&mut self, stream: &Bytes, length_max: usize) -> Result<PacketRead, DecodeError> {
        let mut r = Reader::new(stream, length_max);
        match self.read_whole(&mut r, stream) {
            Ok(packet) => Ok(PacketRead::Whole {
                packet,
                consumed: r.position(),
            }),
            // Truncation at the end of the buffer means that more bytes are needed. Inside the data
            // it is an error.
            Err(DecodeError::Truncated { at, .. }) if at == stream.len() => {
                let max = length_max.saturating_add(IDENTITIES_BYTES_MAX);
                let too_long = DecodeError::UnreasonableLength {
                    at: 0,
                    length: at as i64,
                    max,
                };
                if at > max {
                    Err(too_long)
                } else {
                    Ok(PacketRead::Partial)
                }
            }
            Err(error) => Err(error),
        }
    }

    fn read_whole(&mut self, r: &mut Reader, stream: &Bytes) -> Result<Packet, DecodeError> {
        let kind = r.int()?;
        let zxid = Zxid(r.long()?);
        let data = r.buffer()?.map(|d| stream.slice_ref(d));

        let packet = if kind == REQUEST {
            let auth = self.read_auth(r)?;
            Forwarded::read(&data.unwrap_or_default())
                .map(|request| Packet::Request { request, auth })
        } else {
            // Its identities, two strings each, mean nothing.
            (0..2 * r.count()?.unwrap_or(0)).try_for_each(|_| r.buffer().map(drop))?;
            decode(kind, zxid, data)
        };

        // The whole packet has arrived, so nothing may look like "more bytes needed".
        packet.map_err(|error| match error {
            DecodeError::Truncated { wanted, .. } => DecodeError::UnreasonableLength {
                at: r.position(),
                length: -(wanted as i64),
                max: 0,
            },
            other => other,
        })
    }

    fn read_auth(&mut self, r: &mut Reader) -> Result<Arc<[Id]>, DecodeError> {
        let rest = r.remaining();
        // The encoding carries its own lengths, so a matching prefix is the whole list.
        if let Some((encoded, auth)) = self
            .last_auth
            .as_ref()
            .filter(|(encoded, _)| rest.starts_with(encoded))
        {
            r.take(encoded.len())?;
            return Ok(auth.clone());
        }

        let auth: Arc<[Id]> = read_id_list(r)?.into();
        self.last_auth = Some((
            rest[..rest.len() - r.remaining().len()].to_vec(),
            auth.clone(),
        ));
        Ok(auth)
    }
}

fn decode(kind: i32, zxid: Zxid, data: Option<Bytes>) -> Result<Packet, DecodeError> {
    let has_data = data.is_some();
    let body = data.unwrap_or_default();
    let mut r = Reader::unbounded(&body);

    Ok(match kind {
        PROPOSAL => Packet::Proposal { zxid, txn: body },
        ACK => Packet::Ack { zxid },
        COMMIT => Packet::Commit { zxid },
        PING => {
            let touched = has_data
                .then(|| SessionTouch::read_all(&mut r))
                .transpose()?;
            Packet::Ping { zxid, touched }
        }
        REVALIDATE => Packet::Revalidate(Revalidate::read(&mut r)?),
        SYNC => Packet::Sync { zxid },
        INFORM => Packet::Inform { zxid, txn: body },
        COMMITANDACTIVATE => Packet::CommitAndActivate {
            zxid,
            leader: ServerId(r.long()?),
        },
        NEWLEADER => {
            let config = has_data.then(|| String::from_utf8_lossy(&body).into_owned());
            Packet::NewLeader {
                epoch: zxid.epoch(),
                config,
            }
        }
        FOLLOWERINFO => Packet::FollowerInfo {
            accepted_epoch: zxid.epoch(),
            info: LearnerInfo::read(&mut r)?,
        },
        UPTODATE => Packet::UpToDate { zxid },
        DIFF => Packet::Diff { zxid },
        TRUNC => Packet::Trunc { zxid },
        SNAP => Packet::Snap { zxid },
        OBSERVERINFO => Packet::ObserverInfo {
            accepted_epoch: zxid.epoch(),
            info: LearnerInfo::read(&mut r)?,
        },
        LEADERINFO => Packet::LeaderInfo {
            epoch: zxid.epoch(),
            protocol_version: r.int()?,
        },
        ACKEPOCH => Packet::AckEpoch(AckEpoch::read(zxid, &mut r)?),
        INFORMANDACTIVATE => {
            let leader = ServerId(r.long()?);
            Packet::InformAndActivate {
                zxid,
                leader,
                txn: body.slice(8..),
            }
        }
        other => {
            return Err(DecodeError::Unknown {
                at: 0,
                what: "quorum packet type",
                value: other.into(),
            });
        }
    })
}

#[cfg(test)]
mod tests;
