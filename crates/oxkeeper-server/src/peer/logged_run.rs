//! Sends a lagging learner's transactions from the log, so that its backlog takes no memory.
//!
//! A [`LoggedRun`] takes the place of consecutive PROPOSAL and COMMIT packets, or INFORM packets,
//! in a link's queue. Any other packet ends it, and so keeps its place among them. Within a run, a
//! COMMIT directly follows its PROPOSAL, as if the quorum had been quicker.

use super::link::PeerLink;
use super::shared::PeerShared;
use crate::util::lock::lock;
use bytes::Bytes;
use oxkeeper_machine::sync::atomic::Ordering::Acquire;
use oxkeeper_machine::time::Duration;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_storage::log::LogReader;
use oxkeeper_types::Zxid;
use std::io::{self, ErrorKind};
use std::ops::Range;

/// A packet's type, zxid, and the lengths of its data and its identities.
const PACKET_BYTES: usize = 20;
const PIECE_BYTES: usize = 64 << 10;

/// The polling interval while the log lacks the next transaction.
const SYNC_POLL: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(super) struct LoggedRun {
    /// Zxids.
    txns: Range<i64>,
    commits: Range<i64>,
    is_for_observer: bool,
    /// The size of the packets.
    bytes: usize,
}

impl LoggedRun {
    /// Appends the packet if it continues this run, and returns its size.
    pub(super) fn push(&mut self, packet: &Packet) -> Option<usize> {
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
    pub(super) fn take_piece(
        &mut self,
        mut read: impl FnMut(Zxid) -> io::Result<Bytes>,
    ) -> io::Result<Vec<u8>> {
        let mut piece = Vec::new();
        while piece.len() < PIECE_BYTES
            && let Some(packet) = self.next_packet(&mut read)?
        {
            packet.write(&mut piece);
        }

        piece.shrink_to_fit();

        let left = self.bytes.checked_sub(piece.len());
        self.bytes = left
            .filter(|left| *left == 0 || !piece.is_empty())
            .ok_or_else(|| io::Error::other("the log differs from what was proposed"))?;
        Ok(piece)
    }

    fn next_packet(
        &mut self,
        read: impl FnOnce(Zxid) -> io::Result<Bytes>,
    ) -> io::Result<Option<Packet>> {
        let is_proposed = self.txns.is_empty() || self.commits.start < self.txns.start;
        if is_proposed && let Some(zxid) = self.commits.next().map(Zxid) {
            return Ok(Some(Packet::Commit { zxid }));
        }

        let Some(zxid) = self.txns.next().map(Zxid) else {
            return Ok(None);
        };
        let txn = read(zxid)?;
        Ok(Some(if self.is_for_observer {
            Packet::Inform { zxid, txn }
        } else {
            Packet::Proposal { zxid, txn }
        }))
    }
}

/// A link's place in the log, which it keeps from one run to the next.
#[derive(Default)]
pub(super) struct LogCursor(Option<LogReader>);

impl LogCursor {
    /// Returns a later transaction than the last, once it is in the log.
    pub(super) fn read(
        &mut self,
        shared: &PeerShared,
        link: &PeerLink,
        zxid: Zxid,
    ) -> io::Result<Bytes> {
        let server = &shared.server;
        while server.history.synced.load(Acquire) < zxid.0 {
            if !link.is_open() || !shared.core.supervisor.sleep(SYNC_POLL) {
                return Err(ErrorKind::BrokenPipe.into());
            }
        }

        let log = match &mut self.0 {
            Some(log) => log,
            None => {
                // The disk thread must not wait for this thread's reads.
                let positions = lock(&server.history.positions).clone();
                let opened = positions.open(server.disk.clone(), &server.files.dirs.logs, zxid);
                self.0.insert(opened.map_err(io::Error::other)?)
            }
        };

        // The first end may be that of data which was read ahead before the sync.
        for _ in 0..2 {
            while let Some(record) = log.read_next().map_err(io::Error::other)? {
                if record.zxid == zxid {
                    return Ok(record.body);
                } else if record.zxid > zxid {
                    break;
                }
            }
        }
        Err(io::Error::other(format!("the log no longer has {zxid}")))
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
        let pieces = [(); 3].map(|()| run.take_piece(|zxid| Ok(txn(zxid))).unwrap());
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
        let read = |_| Ok(Bytes::from(vec![0; PIECE_BYTES]));
        assert!(run.take_piece(read).is_err());
    }
}
