//! Reads a lagging learner's transactions from the log.

use super::logged_run::{LoggedTxn, PACKET_END, PIECE_BYTES};
use crate::peer::quorum::link::PeerLink;
use crate::peer::shared::PeerShared;
use crate::util::lock::lock;
use oxkeeper_machine::sync::atomic::Ordering::Acquire;
use oxkeeper_machine::time::Duration;
use oxkeeper_storage::internal::{LargeBody, read_log_within};
use oxkeeper_storage::log::LogReader;
use oxkeeper_types::Zxid;
use std::io;
use std::io::ErrorKind;

/// The polling interval while the log lacks the next transaction.
const SYNC_POLL: Duration = Duration::from_millis(5);

/// A link's place in the log, which it keeps from one run to the next.
#[derive(Default)]
pub(crate) struct LogCursor(pub(crate) Option<LogReader>);

impl LogCursor {
    /// Returns a later transaction than the last, once it is in the log.
    pub(crate) fn read(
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
                let next = read_log_within(log, PIECE_BYTES).map_err(io::Error::other)?;
                match next {
                    Some((record, _)) if record.zxid < zxid => {}
                    Some((record, large)) if record.zxid == zxid => {
                        let whole = LoggedTxn::Whole(record.body);
                        return Ok(large.map_or(whole, LoggedTxn::Streamed));
                    }
                    _ => break,
                }
            }
        }
        Err(io::Error::other(format!("the log no longer has {zxid}")))
    }

    /// Reads the next slice of the last transaction. The last slice completes its packet.
    pub(crate) fn read_slice(&self, txn: &mut LargeBody) -> io::Result<Vec<u8>> {
        let log = self.0.as_ref().ok_or(ErrorKind::NotFound)?;
        let length = txn.left().min(PIECE_BYTES);
        let mut slice = Vec::with_capacity(length + PACKET_END.len());
        slice.resize(length, 0);
        txn.read(log, &mut slice)?;

        if txn.left() == 0 {
            slice.extend(PACKET_END);
        }
        Ok(slice)
    }
}
