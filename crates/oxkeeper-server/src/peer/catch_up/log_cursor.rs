//! Reads a lagging learner's transactions from the log, or from memory until they are synced.
//!
//! It never waits for a sync, because the link's PINGs would wait too, and sessions would expire.
//! While a read stalls, the core renews the learner's sessions instead.

use super::logged_run::{LargeTxn, LoggedTxn, PACKET_END, PIECE_BYTES};
use crate::shared::history::DataFiles;
use crate::util::lock::lock;
use oxkeeper_machine::sync::Arc;
use oxkeeper_storage::Disk;
use oxkeeper_storage::internal::read_log_within;
use oxkeeper_storage::log::LogReader;
use oxkeeper_types::Zxid;
use std::io;
use std::path::Path;

/// A link's place in the log, which it keeps from one run to the next.
pub(crate) struct LogCursor<'a> {
    files: &'a DataFiles,
    disk: &'a Arc<dyn Disk>,
    dir: &'a Path,
    log: Option<LogReader>,
}

impl<'a> LogCursor<'a> {
    pub(crate) fn new(files: &'a DataFiles, disk: &'a Arc<dyn Disk>, dir: &'a Path) -> Self {
        LogCursor {
            files,
            disk,
            dir,
            log: None,
        }
    }

    /// An open file would keep a purged log on the disk.
    pub(crate) fn close(&mut self) {
        self.log = None;
    }

    /// Returns a later transaction than the last. It must have been passed to
    /// [`DataFiles::keep_until_synced`].
    pub(crate) fn read(&mut self, zxid: Zxid) -> io::Result<LoggedTxn> {
        let Some(txn) = self.files.unsynced(zxid) else {
            return self.read_logged(zxid);
        };

        self.close();
        if txn.len() <= PIECE_BYTES {
            return Ok(LoggedTxn::Whole(txn));
        }
        Ok(LoggedTxn::Streamed(LargeTxn::new(zxid, txn.len(), None)))
    }

    fn read_logged(&mut self, zxid: Zxid) -> io::Result<LoggedTxn> {
        let log = match &mut self.log {
            Some(log) => log,
            None => {
                // The disk thread must not wait for this thread's reads.
                let positions = lock(&self.files.positions).clone();
                let opened = positions.open(self.disk.clone(), self.dir, zxid);
                self.log.insert(opened.map_err(io::Error::other)?)
            }
        };

        // The first end may be that of data which was read ahead before the sync.
        for _ in 0..2 {
            loop {
                let next = read_log_within(log, PIECE_BYTES).map_err(io::Error::other)?;
                match next {
                    Some((record, _)) if record.zxid < zxid => {}
                    Some((record, None)) if record.zxid == zxid => {
                        return Ok(LoggedTxn::Whole(record.body));
                    }
                    Some((record, Some(body))) if record.zxid == zxid => {
                        let txn = LargeTxn::new(zxid, body.left(), Some(body));
                        return Ok(LoggedTxn::Streamed(txn));
                    }
                    _ => break,
                }
            }
        }
        Err(io::Error::other(format!("the log no longer has {zxid}")))
    }

    /// Reads the next slice of the last transaction. The last slice completes its packet.
    pub(crate) fn read_slice(&mut self, txn: &mut LargeTxn) -> io::Result<Vec<u8>> {
        let length = txn.left().min(PIECE_BYTES);
        let mut slice = Vec::with_capacity(length + PACKET_END.len());

        if let (Some(body), Some(log)) = (&mut txn.logged, &self.log) {
            slice.resize(length, 0);
            body.read(log, &mut slice)?;
        } else if let Some(whole) = self.files.unsynced(txn.zxid) {
            slice.extend(&whole[txn.offset..][..length]);
        } else {
            *txn = self.continue_in_log(txn)?;
            return self.read_slice(txn);
        }

        txn.offset += length;
        if txn.left() == 0 {
            slice.extend(PACKET_END);
        }
        Ok(slice)
    }

    /// For a transaction that was synced between two slices. The earlier slices are read again,
    /// because the checksum covers all of them.
    fn continue_in_log(&mut self, begun: &LargeTxn) -> io::Result<LargeTxn> {
        let mut txn = match self.read_logged(begun.zxid)? {
            LoggedTxn::Streamed(txn) if txn.length == begun.length => txn,
            _ => return Err(io::Error::other("the log differs from what was proposed")),
        };

        while txn.offset < begun.offset {
            self.read_slice(&mut txn)?;
        }
        Ok(txn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::catch_up::logged_run::LoggedRun;
    use bytes::Bytes;
    use oxkeeper_proto::quorum::Packet;
    use oxkeeper_storage::Dirs;
    use oxkeeper_storage::fault_disk::FaultDisk;
    use oxkeeper_storage::log::{LogOptions, LogWriter};

    fn txn(zxid: Zxid, length: usize) -> Bytes {
        let mut body = Vec::from_iter((0..length).map(|n| (n % 251) as u8));
        body[12..20].copy_from_slice(&zxid.0.to_be_bytes());
        body.into()
    }

    #[test]
    fn the_packets_are_the_same_whenever_the_log_is_synced() {
        let lengths = [100, 2 * PIECE_BYTES + 7, PIECE_BYTES, PIECE_BYTES + 1];

        // There are fewer than ten reads, so in the last case the disk never syncs.
        for reads_before_sync in 0..=10 {
            let disk: Arc<dyn Disk> = Arc::new(FaultDisk::new());
            let dirs = Dirs::new(Path::new("/data"), None);
            disk.create_dir_all(&dirs.logs).unwrap();
            let options = LogOptions::default();
            let mut writer = LogWriter::new(disk.clone(), dirs.clone(), options, Zxid::ZERO);

            let files = DataFiles::default();
            let txns = Vec::from_iter((1..).map(Zxid).zip(lengths).map(|(z, n)| (z, txn(z, n))));
            let mut run = LoggedRun::default();
            let mut expected = Vec::new();
            for (zxid, txn) in txns.clone() {
                files.keep_until_synced(zxid, &txn);
                let packet = Packet::Inform { zxid, txn };
                run.push(&packet).unwrap();
                packet.write(&mut expected);
            }

            let mut reads = 0;
            let mut before_read = || {
                if reads == reads_before_sync {
                    for (zxid, txn) in &txns {
                        writer.append(*zxid, txn).unwrap();
                    }
                    writer.sync().unwrap();
                    files.on_synced(Zxid(4));
                    assert!(txns.iter().all(|(_, txn)| txn.is_unique()));
                }
                reads += 1;
            };

            let mut cursor = LogCursor::new(&files, &disk, &dirs.logs);
            let mut sent = Vec::new();
            while sent.len() < expected.len() {
                before_read();
                let mut piece = run.take_piece(|zxid| cursor.read(zxid)).unwrap();
                sent.extend(piece.bytes);

                while let Some(txn) = piece.streamed.as_mut().filter(|txn| txn.left() > 0) {
                    before_read();
                    sent.extend(cursor.read_slice(txn).unwrap());
                }
            }
            assert!(sent == expected, "synced after {reads_before_sync} reads");

            // This fails if the run has counted other bytes than were sent.
            let end = run.take_piece(|zxid| cursor.read(zxid)).unwrap();
            assert!(end.bytes.is_empty());
        }
    }

    #[test]
    fn a_synced_transaction_is_not_kept() {
        let files = DataFiles::default();
        files.on_synced(Zxid(1));
        for zxid in (1..=3).map(Zxid) {
            files.keep_until_synced(zxid, &txn(zxid, 100));
        }

        let kept = || [1, 2, 3].map(|zxid| files.unsynced(Zxid(zxid)).is_some());
        assert_eq!(kept(), [false, true, true]);
        files.on_synced(Zxid(2));
        assert_eq!(kept(), [false, false, true]);
    }
}
