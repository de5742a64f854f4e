//! Sends a lagging learner's transactions from the log, so that its backlog takes no memory.
//!
//! A [`LoggedRun`] takes the place of consecutive PROPOSAL and COMMIT packets, or INFORM packets,
//! in a link's queue. Any other packet ends it, and so keeps its place among them. Within a run, a
//! COMMIT directly follows its PROPOSAL, as if the quorum had been quicker.
//!
//! A large transaction is sent in slices, so a link's memory does not depend on the size of values.

use bytes::Bytes;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_storage::internal::LargeBody;
use oxkeeper_types::Zxid;
use std::io;
use std::ops::Range;

/// A packet's type, zxid, and the lengths of its data and its identities.
const PACKET_BYTES: usize = 20;
pub(crate) const PIECE_BYTES: usize = 64 << 10;

/// The null list of identities.
pub(super) const PACKET_END: [u8; 4] = [0xff; 4];

#[derive(Default)]
pub(crate) struct LoggedRun {
    /// Zxids.
    txns: Range<i64>,
    commits: Range<i64>,
    is_for_observer: bool,
    /// The size of the packets.
    bytes: usize,
}

impl LoggedRun {
    /// Appends the packet if it continues this run, and returns its size.
    pub(crate) fn push(&mut self, packet: &Packet) -> Option<usize> {
        let (range, zxid, txn_bytes) = match packet {
            Packet::Proposal { zxid, txn } | Packet::Inform { zxid, txn } => {
                (&mut self.txns, zxid.0, txn.len())
            }
            Packet::Commit { zxid } => (&mut self.commits, zxid.0, 0),
            _ => return None,
        };

        if range.is_empty() {
            *range = zxid..zxid;
        } else if range.end != zxid {
            return None;
        }

        range.end += 1;
        self.is_for_observer = matches!(packet, Packet::Inform { .. });
        self.bytes += PACKET_BYTES + txn_bytes;
        Some(PACKET_BYTES + txn_bytes)
    }

    /// Encodes and removes the first packets. The piece is empty at the end of the run.
    pub(crate) fn take_piece(
        &mut self,
        mut read: impl FnMut(Zxid) -> io::Result<LoggedTxn>,
    ) -> io::Result<Piece> {
        let mut piece = Piece::default();
        while piece.bytes.len() < PIECE_BYTES && piece.streamed.is_none() {
            let is_proposed = self.txns.is_empty() || self.commits.start < self.txns.start;
            if is_proposed && let Some(zxid) = self.commits.next().map(Zxid) {
                Packet::Commit { zxid }.write(&mut piece.bytes);
            } else if let Some(zxid) = self.txns.next().map(Zxid) {
                self.add_txn(zxid, read(zxid)?, &mut piece);
            } else {
                break;
            }
        }

        piece.bytes.shrink_to_fit();

        let streamed = piece.streamed.as_ref();
        let bytes = piece.bytes.len() + streamed.map_or(0, |txn| txn.left() + PACKET_END.len());
        self.bytes = (self.bytes.checked_sub(bytes))
            .filter(|left| *left == 0 || bytes > 0)
            .ok_or_else(|| io::Error::other("the log differs from what was proposed"))?;
        Ok(piece)
    }

    fn add_txn(&self, zxid: Zxid, txn: LoggedTxn, piece: &mut Piece) {
        let packet = |txn| match self.is_for_observer {
            true => Packet::Inform { zxid, txn },
            false => Packet::Proposal { zxid, txn },
        };

        match txn {
            LoggedTxn::Whole(txn) => packet(txn).write(&mut piece.bytes),
            LoggedTxn::Streamed(txn) => {
                // An empty transaction's packet ends with its length and `PACKET_END`.
                let length = (txn.left() as u32).to_be_bytes();
                packet(Bytes::new()).write(&mut piece.bytes);
                piece
                    .bytes
                    .truncate(piece.bytes.len() - length.len() - PACKET_END.len());
                piece.bytes.extend(length);
                piece.streamed = Some(txn);
            }
        }
    }
}

#[derive(Default)]
pub(crate) struct Piece {
    pub bytes: Vec<u8>,
    /// The rest of the last packet.
    pub streamed: Option<LargeTxn>,
}

pub(crate) enum LoggedTxn {
    Whole(Bytes),
    Streamed(LargeTxn),
}

/// A transaction that is sent in slices. It holds no copy, which a slow link would keep for long.
pub(crate) struct LargeTxn {
    pub(super) zxid: Zxid,
    pub(super) length: usize,
    /// Where the next slice starts.
    pub(super) offset: usize,
    /// `None` while the slices come from memory.
    pub(super) logged: Option<LargeBody>,
}

impl LargeTxn {
    pub(super) fn new(zxid: Zxid, length: usize, logged: Option<LargeBody>) -> LargeTxn {
        LargeTxn {
            zxid,
            length,
            offset: 0,
            logged,
        }
    }

    /// The number of bytes that have not been read.
    pub(crate) fn left(&self) -> usize {
        self.length - self.offset
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn txn(zxid: Zxid) -> Bytes {
        vec![zxid.0 as u8; PIECE_BYTES / 2].into()
    }

    fn proposal(zxid: i64) -> Packet {
        let zxid = Zxid(zxid);
        let txn = txn(zxid);
        Packet::Proposal { zxid, txn }
    }

    fn commit(zxid: i64) -> Packet {
        Packet::Commit { zxid: Zxid(zxid) }
    }

    fn run_of(packets: &[Packet]) -> LoggedRun {
        let mut run = LoggedRun::default();
        assert!(packets.iter().all(|packet| run.push(packet).is_some()));
        run
    }

    #[test]
    fn each_commit_follows_its_proposal() {
        let [p5, p6, p7] = [5, 6, 7].map(proposal);
        let [c4, c5, c6] = [4, 5, 6].map(commit);
        let mut run = run_of(&[&p5, &p6, &c4, &p7, &c5, &c6].map(Packet::clone));

        let mut expected = Vec::new();
        for packet in [c4, p5, c5, p6, c6, p7] {
            packet.write(&mut expected);
        }
        let pieces = [(); 3].map(|()| {
            run.take_piece(|zxid| Ok(LoggedTxn::Whole(txn(zxid))))
                .unwrap()
                .bytes
        });
        assert!(pieces.concat() == expected && pieces[2].is_empty());
    }

    #[test]
    fn a_gap_or_another_packet_ends_a_run() {
        let mut run = run_of(&[proposal(5), commit(4)]);
        for packet in [proposal(7), commit(6), Packet::Sync { zxid: Zxid(4) }] {
            assert_eq!(run.push(&packet), None);
        }
    }

    #[test]
    fn a_transaction_of_another_size_is_an_error() {
        let mut run = run_of(&[proposal(5)]);
        let read = |_| Ok(LoggedTxn::Whole(vec![0; PIECE_BYTES].into()));
        assert!(run.take_piece(read).is_err());
    }
}
