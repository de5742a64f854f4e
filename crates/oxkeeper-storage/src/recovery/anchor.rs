//! Binds `.history` to the files beside it. Hidden files survive `cp *` and `rm *`, and would then
//! describe other data.

use crate::disk::Disk;
use crate::error::StorageResult;
use crate::error::loss::is_loss;
use crate::log::reader::{LogFileReader, Next, Opened};
use crate::names::{Dirs, list_logs, list_snapshots};
use oxkeeper_types::Zxid;

/// The newest log, which no purge removes; or the newest snapshot while there is no log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Anchor {
    /// The zxid in the name of the file.
    pub(crate) zxid: Zxid,
    /// For a log: the Adler-32 of its first transaction, which covers its time, its session and the
    /// tree's digest.
    pub(crate) checksum: Option<u32>,
}

impl Anchor {
    pub(crate) fn of_first_transaction(zxid: Zxid, body: &[u8]) -> Anchor {
        Anchor {
            zxid,
            checksum: Some(simd_adler32::adler32(&body)),
        }
    }

    /// The zxid in the name of the file. Not API.
    #[doc(hidden)]
    pub fn zxid(self) -> Zxid {
        self.zxid
    }

    pub fn of_files(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<Option<Anchor>> {
        for log in list_logs(disk, &dirs.logs)?.iter().rev() {
            if let Some(anchor) = Anchor::of_log(disk, dirs, log.first)? {
                return Ok(Some(anchor));
            }
        }

        Ok(list_snapshots(disk, &dirs.snapshots)?
            .first()
            .map(|file| Anchor {
                zxid: file.zxid,
                checksum: None,
            }))
    }

    /// `None` if the first transaction is unreadable.
    fn of_log(disk: &dyn Disk, dirs: &Dirs, zxid: Zxid) -> StorageResult<Option<Anchor>> {
        let first =
            LogFileReader::open(disk, &dirs.log_path(zxid)).and_then(|opened| match opened {
                Opened::Log(mut reader) => reader.read_next().map(Some),
                Opened::NoHeader => Ok(None),
            });

        match first {
            Ok(Some(Next::Record(record))) => {
                Ok(Some(Anchor::of_first_transaction(zxid, &record.body)))
            }
            Err(error) if !is_loss(&error) => Err(error),
            _ => Ok(None),
        }
    }

    /// Whether the file is still there, or a snapshot up to `snapshot_ahead` has replaced it.
    /// Corruption is for recovery to judge.
    pub(crate) fn holds(
        self,
        disk: &dyn Disk,
        dirs: &Dirs,
        snapshot_ahead: Option<Zxid>,
    ) -> StorageResult<bool> {
        let is_log = self.checksum.is_some();
        if is_log && disk.exists(&dirs.log_path(self.zxid)) {
            return Ok(Anchor::of_log(disk, dirs, self.zxid)?.is_none_or(|found| found == self));
        }

        let snapshots = list_snapshots(disk, &dirs.snapshots)?;
        let is_replaced = snapshots
            .first()
            .is_some_and(|file| file.zxid >= self.zxid && Some(file.zxid) <= snapshot_ahead);
        let is_present = !is_log && snapshots.iter().any(|file| file.zxid == self.zxid);
        Ok(is_replaced || is_present)
    }
}
