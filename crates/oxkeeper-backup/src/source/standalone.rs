//! Tails the files of a standalone server, which has no quorum port.
//!
//! The AdminServer's `snapshot` command would not do: ZooKeeper's snapshot is inconsistent without
//! the log after it.

use super::{Event, POLL_INTERVAL, Source, Stream};
use crate::archive::replay::tree_options;
use crate::console::Progress;
use crate::error::{Error, Result, fatal, unavailable};
use crate::time::Time;
use oxkeeper_config::Configuration;
use oxkeeper_storage::log::format::{
    self, BODY_BYTES_MIN, HEADER_BYTES, RECORD_END, RECORD_HEAD_BYTES,
};
use oxkeeper_storage::names::{LogFile, SnapshotFile, list_logs, list_snapshots};
use oxkeeper_storage::recovery::identity::read_id;
use oxkeeper_storage::snapshot::{self, Trailers};
use oxkeeper_storage::{Dirs, Disk, RealDisk, StorageResult};
use oxkeeper_tree::Tree;
use oxkeeper_types::history::HistoryId;
use oxkeeper_types::{Epoch, Zxid};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::time::{Duration, Instant};

/// How long an invalid record is taken for a write in progress.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct StandaloneSource {
    dirs: Dirs,
    name: String,
    interval: Duration,
}

impl StandaloneSource {
    pub(crate) fn new(config: &Configuration, interval: Duration) -> Result<StandaloneSource> {
        let dirs = Dirs::new(&config.storage.data_dir, Some(&config.storage.data_log_dir));
        let path = dirs
            .snapshots
            .read_dir()
            .and_then(|_| dirs.snapshots.canonicalize())
            .map_err(|error| {
                let advice = "Back up a standalone server on its own host, as its user";
                fatal(format!(
                    "cannot read {}: {error}. {advice}",
                    dirs.snapshots.display()
                ))
            })?;

        Ok(StandaloneSource {
            dirs,
            name: path.display().to_string(),
            interval,
        })
    }

    fn logs(&self) -> Result<Vec<LogFile>> {
        list_logs(&RealDisk, &self.dirs.logs).map_err(unavailable)
    }

    /// The log in which the transaction after `zxid` would be.
    fn log_after(&self, zxid: Zxid) -> Result<Option<Log>> {
        self.logs()?
            .into_iter()
            .rfind(|log| log.first.0 - 1 <= zxid.0)
            .map(Log::open)
            .transpose()
    }
}

impl Source for StandaloneSource {
    fn names(&self) -> BTreeSet<String> {
        [self.name.clone()].into()
    }

    fn open(&self, after: Option<Zxid>, _: Epoch) -> Result<Box<dyn Stream + '_>> {
        let log = after
            .map(|after| self.log_after(after))
            .transpose()?
            .flatten();
        let last = after.unwrap_or_default();
        let identity = read_id(&RealDisk, &self.dirs.snapshots).map_err(unavailable)?;

        Ok(Box::new(Tail {
            source: self,
            identity,
            log,
            last,
            exact_at: last,
            round: None,
            caught_up: None,
        }))
    }
}

struct Tail<'a> {
    source: &'a StandaloneSource,
    identity: Option<HistoryId>,
    log: Option<Log>,
    last: Zxid,
    /// The last transaction that may have changed the loaded snapshot while it was written.
    exact_at: Zxid,
    round: Option<Round>,
    caught_up: Option<Instant>,
}

/// One pass to the end of the logs, and what existed when it began.
struct Round {
    began: Time,
    newest_snapshot: Zxid,
    later_logs: std::vec::IntoIter<LogFile>,
    /// A record from after `began` was read. A busy log may never be seen to end.
    is_complete: bool,
}

impl Tail<'_> {
    /// Continues after the newest snapshot that `read` accepts. ZooKeeper may still be writing one.
    fn start_at_snapshot<T>(
        &mut self,
        read: impl Fn(&dyn Disk, &SnapshotFile) -> StorageResult<(T, Trailers)>,
    ) -> Result<T> {
        let logs = list_logs(&RealDisk, &self.source.dirs.logs).unwrap_or_default();
        let advice = if logs.is_empty() {
            "start the server first"
        } else {
            "ZooKeeper 3.4 writes its first one only after many transactions. Until then, back it \
             up by copying its dataDir and dataLogDir while it is stopped"
        };
        let name = &self.source.name;
        let mut failure = unavailable(format!("{name} holds no snapshot; {advice}"));

        for file in list_snapshots(&RealDisk, &self.source.dirs.snapshots).map_err(unavailable)? {
            self.log = self.source.log_after(file.zxid)?;
            self.last = file.zxid;
            let disk = Progress::new("Loading the server's snapshot", Some(file.length)).disk();
            match read(&*disk, &file) {
                Ok((content, trailers)) => {
                    self.exact_at = trailers.digest.map_or(file.zxid, |digest| digest.zxid);
                    return Ok(content);
                }
                Err(error) => failure = unavailable(error),
            }
        }

        Err(failure)
    }

    fn begin_round(&self) -> Result<Round> {
        let began = Time::now();
        let snapshots =
            list_snapshots(&RealDisk, &self.source.dirs.snapshots).map_err(unavailable)?;
        let mut logs = self.source.logs()?;
        logs.retain(|later| {
            self.log
                .as_ref()
                .is_none_or(|log| later.first > log.name.first)
        });

        let newest_snapshot = snapshots.first().map_or(Zxid::ZERO, |file| file.zxid);
        let is_replaced = match (logs.first(), &self.log) {
            (Some(next), _) => next.first < self.last,
            (None, Some(log)) => log.was_replaced(),
            (None, None) => newest_snapshot < self.last,
        };
        if is_replaced {
            return Err(unavailable(format!(
                "the files in {} were replaced",
                self.source.name
            )));
        }

        Ok(Round {
            began,
            newest_snapshot,
            later_logs: logs.into_iter(),
            is_complete: false,
        })
    }
}

impl Stream for Tail<'_> {
    fn epoch(&self) -> Epoch {
        self.last.epoch()
    }

    fn identity(&self) -> Option<HistoryId> {
        self.identity
    }

    fn starts_with_snapshot(&self) -> bool {
        self.log.is_none()
    }

    fn read_snapshot(&mut self) -> Result<Tree> {
        self.start_at_snapshot(|disk, file| {
            let loaded = snapshot::load(disk, file, tree_options())?;
            Ok((loaded.tree, loaded.trailers))
        })
    }

    fn copy_snapshot(&mut self, out: &mut dyn FnMut(&[u8])) -> Result<Zxid> {
        let file =
            self.start_at_snapshot(|disk, file| Ok((file.clone(), snapshot::verify(disk, file)?)))?;
        copy_body(&file, out).map_err(|error| {
            unavailable(format!("cannot read {}: {error}", file.path.display()))
        })?;
        Ok(file.zxid)
    }

    fn next(&mut self) -> Result<Event> {
        let Some(round) = &mut self.round else {
            match self
                .caught_up
                .and_then(|at| self.source.interval.checked_sub(at.elapsed()))
            {
                Some(wait) => std::thread::sleep(wait.min(POLL_INTERVAL)),
                None => self.round = Some(self.begin_round()?),
            }
            return Ok(Event::Idle);
        };

        if !round.is_complete {
            if let Some(txn) = self.log.as_mut().map(Log::next).transpose()?.flatten() {
                self.last = self.last.max(format::body_zxid(&txn));
                // The header's time follows the session ID, the cxid and the zxid.
                let time = Time(i64::from_be_bytes(txn[20..28].try_into().expect("8 bytes")));
                round.is_complete = round.began < time && time <= Time::now();
                return Ok(Event::Txn(txn.into()));
            }

            if let Some(later) = round.later_logs.next() {
                self.log = Some(Log::open(later)?);
                return Ok(Event::Idle);
            }
        }

        let snapshot = round.newest_snapshot.max(self.exact_at);
        let began = round.began;
        if snapshot > self.last {
            return Err(Error::Inconsistent(format!(
                "the logs end at {}, before snapshot {snapshot}",
                self.last
            )));
        }

        // Otherwise a power failure could leave the archive ahead of the server. Read-only mounts
        // may refuse, and need no sync.
        let _ = self.log.as_ref().map(|log| log.file.sync_data());
        self.round = None;
        self.caught_up = Some(Instant::now());
        Ok(Event::CaughtUp(began))
    }
}

/// Passes everything after the header to `out`, decompressed.
fn copy_body(file: &SnapshotFile, out: &mut dyn FnMut(&[u8])) -> io::Result<()> {
    let disk = Progress::new("Copying the server's snapshot", Some(file.length)).disk();
    let mut source = snapshot::compression::unpack(disk.open_read(&file.path)?, file.compression)?;
    source.read_exact(&mut [0; snapshot::format::HEADER_BYTES])?;

    let mut buffer = vec![0; 64 << 10];
    while let count @ 1.. = source.read(&mut buffer)? {
        out(&buffer[..count]);
    }
    Ok(())
}

struct Log {
    name: LogFile,
    file: File,
    offset: u64,
}

impl Log {
    fn open(name: LogFile) -> Result<Log> {
        match File::open(&name.path) {
            Ok(file) => Ok(Log {
                name,
                file,
                offset: HEADER_BYTES as u64,
            }),
            Err(error) => Err(unavailable(format!(
                "cannot open {}: {error}",
                name.path.display()
            ))),
        }
    }

    fn was_replaced(&self) -> bool {
        self.name.path.metadata().ok().map(|meta| meta.ino())
            != self.file.metadata().ok().map(|meta| meta.ino())
    }

    /// `None` at the current end. Corruption must not pass for the end, or the backup would
    /// silently stop there.
    fn next(&mut self) -> Result<Option<Vec<u8>>> {
        let started = Instant::now();
        loop {
            match self.read_record() {
                Ok(txn) => return Ok(txn),
                Err(_) if started.elapsed() < WRITE_TIMEOUT => {
                    std::thread::sleep(Duration::from_millis(5))
                }
                Err(error) => {
                    let path = self.name.path.display();
                    let offset = self.offset;
                    let text = format!(
                        "{path}, byte {offset}: {error}; run `oxkeeper verify` on the server"
                    );
                    return Err(Error::Inconsistent(text));
                }
            }
        }
    }

    fn read_record(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut head = [0; RECORD_HEAD_BYTES];
        match self.file.read_exact_at(&mut head, self.offset) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
            Ok(()) if head == [0; RECORD_HEAD_BYTES] => return Ok(None),
            read => read?,
        }

        let length = u32::from_be_bytes(head[8..].try_into().expect("4 bytes")) as usize;
        let end = self.offset + format::record_bytes(length) as u64;
        if end > self.name.length {
            self.name.length = self.file.metadata()?.len();
        }
        if length < BODY_BYTES_MIN || end > self.name.length {
            return Err(io::Error::other("invalid record length"));
        }

        let mut txn = vec![0; length + 1];
        self.file
            .read_exact_at(&mut txn, self.offset + RECORD_HEAD_BYTES as u64)?;
        if txn.pop() != Some(RECORD_END)
            || head[..8] != u64::from(format::adler32(&txn)).to_be_bytes()
        {
            return Err(io::Error::other("invalid record checksum"));
        }

        self.offset = end;
        Ok(Some(txn))
    }
}
