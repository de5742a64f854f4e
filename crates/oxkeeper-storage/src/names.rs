//! ZooKeeper's file and directory names, and their mapping to zxids (DK001-DK010, DK018, DK033).

use crate::disk::Disk;
use crate::error::{StorageError, StorageResult};
use oxkeeper_types::Zxid;
use std::path::{Path, PathBuf};

#[allow(deprecated)]
pub use crate::legacy::WOUNDED;

/// The directory under dataDir and dataLogDir that holds everything; the number is the format
/// version.
pub const VERSION_DIR: &str = "version-2";
pub const ACCEPTED_EPOCH: &str = "acceptedEpoch";
pub const CURRENT_EPOCH: &str = "currentEpoch";

/// The marker file of a [degraded](crate::recovery::degraded) member. It contains the reason.
pub const DEGRADED_MARKER: &str = "wounded";

/// See [`crate::last_synced`]. The file is hidden so that `ls` shows only ZooKeeper's files.
pub const LAST_SYNCED: &str = ".lastSynced";

/// A marker alongside the version directory that allows one start with an empty database.
pub const INITIALIZE: &str = "initialize";
const LOG_PREFIX: &str = "log.";
const SNAPSHOT_PREFIX: &str = "snapshot.";
const TMP_SUFFIX: &str = ".tmp";

/// How a snapshot is compressed. Readers go by the file name, never the configuration (DK052).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub enum Compression {
    #[default]
    None,
    Gzip,
    Snappy,
}

impl Compression {
    pub const fn extension(self) -> &'static str {
        match self {
            Compression::None => "",
            Compression::Gzip => ".gz",
            Compression::Snappy => ".snappy",
        }
    }

    /// Parses `snapshot.compression.method`. As in ZooKeeper, an unknown value means no
    /// compression.
    pub fn from_option(value: &str) -> Compression {
        match value.to_ascii_lowercase().as_str() {
            "gz" => Compression::Gzip,
            "snappy" => Compression::Snappy,
            _ => Compression::None,
        }
    }
}

/// Where a server keeps its files.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Dirs {
    /// `dataDir/version-2`: snapshots and epoch files.
    pub snapshots: PathBuf,
    /// `dataLogDir/version-2`: transaction logs. The same as `snapshots` if dataLogDir is not set.
    pub logs: PathBuf,
}

impl Dirs {
    pub fn new(data_dir: &Path, data_log_dir: Option<&Path>) -> Dirs {
        Dirs {
            snapshots: data_dir.join(VERSION_DIR),
            logs: data_log_dir.unwrap_or(data_dir).join(VERSION_DIR),
        }
    }

    pub fn are_one(&self) -> bool {
        self.snapshots == self.logs
    }

    pub fn log_path(&self, first: Zxid) -> PathBuf {
        self.logs.join(log_name(first))
    }

    pub fn snapshot_path(&self, zxid: Zxid, compression: Compression) -> PathBuf {
        self.snapshots.join(snapshot_name(zxid, compression))
    }
}

/// `log.<hex zxid of its first transaction>`.
pub fn log_name(first: Zxid) -> String {
    format!("{LOG_PREFIX}{:x}", first.0)
}

/// `snapshot.<hex zxid>` and the extension of its compression.
pub fn snapshot_name(zxid: Zxid, compression: Compression) -> String {
    format!("{SNAPSHOT_PREFIX}{:x}{}", zxid.0, compression.extension())
}

/// The name of an unfinished snapshot. It starts with a dot, because ZooKeeper would take
/// `snapshot.5.tmp` for a snapshot (`Util.getZxidFromName` reads only the second part). `writer`
/// distinguishes concurrent snapshots at one zxid.
pub fn snapshot_tmp_name(zxid: Zxid, compression: Compression, writer: u64) -> String {
    format!(".{}.{writer}{TMP_SUFFIX}", snapshot_name(zxid, compression))
}

pub fn tmp_name(name: &str) -> String {
    format!("{name}{TMP_SUFFIX}")
}

pub fn is_tmp_name(name: &str) -> bool {
    name.ends_with(TMP_SUFFIX)
}

/// The zxid in a log file's name. `None` for any other file, such as `log.5.bak`.
pub fn parse_log_name(name: &str) -> Option<Zxid> {
    parse_hex(name.strip_prefix(LOG_PREFIX)?)
}

/// The zxid and compression in a snapshot file's name. `None` for any other file.
pub fn parse_snapshot_name(name: &str) -> Option<(Zxid, Compression)> {
    let rest = name.strip_prefix(SNAPSHOT_PREFIX)?;
    let (hex, compression) = match rest.split_once('.') {
        None => (rest, Compression::None),
        Some((hex, "gz")) => (hex, Compression::Gzip),
        Some((hex, "snappy")) => (hex, Compression::Snappy),
        Some(_) => return None,
    };
    Some((parse_hex(hex)?, compression))
}

/// Parses a non-negative 64-bit number; zxid -1 never names a file.
fn parse_hex(digits: &str) -> Option<Zxid> {
    if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_hexdigit()) {
        return None;
    }
    i64::from_str_radix(digits, 16).ok().map(Zxid)
}

/// Whether ZooKeeper counts a file as a log when it checks for mixed directories
/// (`Util.isLogFileName`).
pub fn looks_like_log(name: &str) -> bool {
    name.starts_with(LOG_PREFIX)
}

/// Like [`looks_like_log`], for snapshots.
pub fn looks_like_snapshot(name: &str) -> bool {
    name.starts_with(SNAPSHOT_PREFIX)
}

/// A log file in a directory listing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogFile {
    /// The zxid in the name: that of the first transaction.
    pub first: Zxid,
    pub path: PathBuf,
    /// Bytes, padding included.
    pub length: u64,
}

/// A snapshot file in a directory listing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotFile {
    /// The zxid in the name: replay starts after it (DK055).
    pub zxid: Zxid,
    pub compression: Compression,
    pub path: PathBuf,
    /// Bytes, as stored.
    pub length: u64,
}

impl SnapshotFile {
    /// Treats any file as a snapshot. The extension gives the compression. The zxid is parsed as in
    /// ZooKeeper's tools (`Util.getZxidFromName`), and is -1 if the name has none.
    pub fn named(disk: &dyn Disk, path: &Path) -> StorageResult<SnapshotFile> {
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        let mut parts = name.split('.');
        let hex = parts
            .next()
            .filter(|prefix| *prefix == "snapshot")
            .and_then(|_| parts.next());
        let zxid = hex
            .and_then(|hex| i64::from_str_radix(hex, 16).ok())
            .map_or(Zxid::NONE, Zxid);

        let compression = match name.rsplit_once('.') {
            Some((_, extension)) => Compression::from_option(extension),
            None => Compression::None,
        };

        let file = disk
            .open_read(path)
            .map_err(|e| StorageError::io("open", path, e))?;
        let length = file
            .length()
            .map_err(|e| StorageError::io("stat", path, e))?;

        Ok(SnapshotFile {
            zxid,
            compression,
            path: path.to_path_buf(),
            length,
        })
    }
}

/// Log files sorted numerically by zxid, oldest first (DK010).
pub fn list_logs(disk: &dyn Disk, dir: &Path) -> StorageResult<Vec<LogFile>> {
    let entries = disk
        .list(dir)
        .map_err(|e| StorageError::io("list", dir, e))?;
    let mut logs: Vec<LogFile> = entries
        .into_iter()
        .filter_map(|e| {
            Some(LogFile {
                first: parse_log_name(&e.name)?,
                path: dir.join(&e.name),
                length: e.length,
            })
        })
        .collect();

    logs.sort_by_key(|l| l.first);
    Ok(logs)
}

/// Snapshot files in order of zxid, newest first.
pub fn list_snapshots(disk: &dyn Disk, dir: &Path) -> StorageResult<Vec<SnapshotFile>> {
    let entries = disk
        .list(dir)
        .map_err(|e| StorageError::io("list", dir, e))?;
    let mut snapshots: Vec<SnapshotFile> = entries
        .into_iter()
        .filter_map(|e| {
            let (zxid, compression) = parse_snapshot_name(&e.name)?;
            Some(SnapshotFile {
                zxid,
                compression,
                path: dir.join(&e.name),
                length: e.length,
            })
        })
        .collect();

    snapshots.sort_by_key(|s| (std::cmp::Reverse(s.zxid), s.compression));
    Ok(snapshots)
}

/// The part of `logs` (oldest first) that may hold transactions from `zxid` on: the last file that
/// starts at or before it, and all after that one (DK029; `FileTxnLog.getLogFiles`).
pub fn logs_from(logs: &[LogFile], zxid: Zxid) -> &[LogFile] {
    let after = logs.partition_point(|l| l.first <= zxid);
    &logs[after.saturating_sub(1)..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_carry_the_zxid_in_plain_hex() {
        assert_eq!(log_name(Zxid(0x1_0000_00ab)), "log.1000000ab");
        assert_eq!(snapshot_name(Zxid(0), Compression::Gzip), "snapshot.0.gz");
        assert_eq!(
            parse_snapshot_name("snapshot.a.snappy"),
            Some((Zxid(10), Compression::Snappy))
        );
        assert_eq!(parse_log_name("log.100000001"), Some(Zxid(0x1_0000_0001)));
    }

    #[test]
    fn other_file_names_are_ignored() {
        for name in [
            "log.5.bak",
            "log.",
            "log.xyz",
            "log.+5",
            "log.ffffffffffffffff",
            "logs.5",
            "acceptedEpoch",
        ] {
            assert_eq!(parse_log_name(name), None, "{name}");
        }
        for name in [
            "snapshot.5.tmp",
            ".snapshot.5.tmp",
            "snapshot",
            "snapshot.5.gz.tmp",
            "snapshot.5.zst",
        ] {
            assert_eq!(parse_snapshot_name(name), None, "{name}");
        }
    }

    #[test]
    fn logs_from_starts_at_the_file_that_covers_the_zxid() {
        let file = |z| LogFile {
            first: Zxid(z),
            path: PathBuf::new(),
            length: 0,
        };
        let logs = [file(1), file(5), file(9)];
        let firsts = |z| {
            logs_from(&logs, Zxid(z))
                .iter()
                .map(|l| l.first.0)
                .collect::<Vec<_>>()
        };
        assert_eq!(firsts(0), [1, 5, 9]);
        assert_eq!(firsts(4), [1, 5, 9]);
        assert_eq!(firsts(5), [5, 9]);
        assert_eq!(firsts(100), [9]);
    }
}
