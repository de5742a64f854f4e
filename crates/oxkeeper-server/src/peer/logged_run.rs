//! Sends a lagging learner's transactions from the log, so that its backlog takes no memory.
//!
//! A [`LoggedRun`] takes the place of consecutive PROPOSAL and COMMIT packets, or INFORM packets,
//! in a link's queue. Any other packet ends it, and so keeps its place among them. Within a run, a
//! COMMIT directly follows its PROPOSAL, as if the quorum had been quicker.
//!
//! A large transaction is sent in slices, so a link's memory does not depend on the size of values.

use super::link::PeerLink;
use super::shared::PeerShared;
use crate::util::lock::lock;
use bytes::Bytes;
use oxkeeper_machine::sync::atomic::Ordering::Acquire;
use oxkeeper_machine::time::Duration;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_storage::internal::read_log_at;
use oxkeeper_storage::log::LogReader;
use oxkeeper_storage::log::format::{RECORD_HEAD_BYTES, adler32};
use oxkeeper_storage::log::reader::RawRecord;
use oxkeeper_types::Zxid;
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::ops::Range;

/// A packet's type, zxid, and the lengths of its data and its identities.
const PACKET_BYTES: usize = 20;
pub(super) const PIECE_BYTES: usize = 64 << 10;

/// The null list of identities.
const PACKET_END: [u8; 4] = [0xff; 4];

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
        let bytes = piece.bytes.len() + streamed.map_or(0, |txn| txn.left + PACKET_END.len());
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
                let length = (txn.left as u32).to_be_bytes();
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
pub(super) struct Piece {
    pub bytes: Vec<u8>,
    /// The rest of the last packet.
    pub streamed: Option<StreamedTxn>,
}

pub(super) enum LoggedTxn {
    Whole(Bytes),
    Streamed(StreamedTxn),
}

/// A transaction that has been verified, and is read again as the link takes it.
pub(super) struct StreamedTxn {
    /// In the log file.
    offset: u64,
    left: usize,
    /// Of each slice, because the second read could return other bytes.
    checksums: VecDeque<u32>,
}

impl LoggedTxn {
    fn of(record: RawRecord) -> LoggedTxn {
        if record.body.len() <= PIECE_BYTES {
            return LoggedTxn::Whole(record.body);
        }

        LoggedTxn::Streamed(StreamedTxn {
            offset: record.offset + RECORD_HEAD_BYTES as u64,
            left: record.body.len(),
            checksums: record.body.chunks(PIECE_BYTES).map(adler32).collect(),
        })
    }
}

impl StreamedTxn {
    pub(super) fn is_complete(&self) -> bool {
        self.left == 0
    }

    /// The last slice completes the packet.
    pub(super) fn take_slice(
        &mut self,
        read_at: impl FnOnce(u64, &mut [u8]) -> io::Result<()>,
    ) -> io::Result<Vec<u8>> {
        let length = self.left.min(PIECE_BYTES);
        let mut slice = Vec::with_capacity(length + PACKET_END.len());
        slice.resize(length, 0);
        read_at(self.offset, &mut slice)?;
        if self.checksums.pop_front() != Some(adler32(&slice)) {
            return Err(io::Error::other("the log has changed while it was read"));
        }

        self.offset += length as u64;
        self.left -= length;
        if self.is_complete() {
            slice.extend(PACKET_END);
        }
        Ok(slice)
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
    ) -> io::Result<LoggedTxn> {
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
            loop {
                // All links may reach a large record at once.
                let _turn = lock(&shared.log_reading);
                match log.read_next().map_err(io::Error::other)? {
                    Some(record) if record.zxid < zxid => {}
                    Some(record) if record.zxid == zxid => return Ok(LoggedTxn::of(record)),
                    _ => break,
                }
            }
        }
        Err(io::Error::other(format!("the log no longer has {zxid}")))
    }

    /// Reads from the file of the last transaction.
    pub(super) fn read_at(&self, offset: u64, slice: &mut [u8]) -> io::Result<()> {
        let log = self.0.as_ref().ok_or(ErrorKind::NotFound)?;
        read_log_at(log, offset, slice).map(drop)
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
    fn a_large_transaction_is_sent_in_verified_slices() {
        let zxid = Zxid(5);
        let body = Bytes::from_iter((0..2 * PIECE_BYTES + 7).map(|n| (n % 251) as u8));
        let packet = Packet::Inform {
            zxid,
            txn: body.clone(),
        };
        let mut expected = Vec::new();
        packet.write(&mut expected);

        let send = |file: &[u8]| -> io::Result<Vec<u8>> {
            let mut run = run_of(std::slice::from_ref(&packet));
            let record = RawRecord {
                offset: 0,
                zxid,
                body: body.clone(),
            };
            let Piece {
                mut bytes,
                streamed,
            } = run.take_piece(|_| Ok(LoggedTxn::of(record.clone())))?;

            let mut txn = streamed.unwrap();
            while !txn.is_complete() {
                bytes.extend(txn.take_slice(|offset, slice| {
                    slice.copy_from_slice(&file[offset as usize..][..slice.len()]);
                    Ok(())
                })?);
            }
            assert_eq!(run.bytes, 0);
            Ok(bytes)
        };

        let mut file = [&[0; RECORD_HEAD_BYTES], &body[..]].concat();
        assert!(send(&file).unwrap() == expected);
        *file.last_mut().unwrap() ^= 1;
        assert!(send(&file).is_err());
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
