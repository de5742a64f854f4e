//! `manifest.json`, which alone decides what an archive holds.

use super::checksum::Hasher;
use crate::error::{Result, cannot, fatal};
use crate::time::Time;
use oxkeeper_config::text;
use oxkeeper_storage::names::{parse_log_name, parse_snapshot_name};
use oxkeeper_types::Zxid;
use oxkeeper_types::history::HistoryId;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::path::Path;

pub(crate) const NAME: &str = "manifest.json";
pub(crate) const TEMPORARY_NAME: &str = "manifest.json.tmp";
const FORMAT: &str = "oxkeeper-backup";
const VERSION: u64 = 1;
const BYTES_MAX: u64 = 64 << 20;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The members' quorum addresses, or a standalone server's data directory.
    pub source: BTreeSet<String>,
    pub highest_epoch: i64,
    /// Oldest first.
    pub segments: Vec<Segment>,
    /// Why the last backup refused the server. Cleared by the next one that succeeds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
}

/// Which history a segment belongs to. Version 0.1.0 recorded neither field.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct SegmentOrigin {
    /// Counts up whenever the server's data does not provably continue the previous segment, as
    /// after a restore.
    pub number: u32,
    /// The last one that the server reported. ZooKeeper has none.
    #[serde(with = "optional_id")]
    pub identity: Option<HistoryId>,
}

/// An exact snapshot and the transactions after it. Restoring needs no other segment.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Segment {
    #[serde(with = "hex_zxid")]
    pub first_zxid: Zxid,
    #[serde(with = "hex_zxid")]
    pub last_zxid: Zxid,
    #[serde(rename = "from_ms")]
    pub from: Time,
    #[serde(rename = "until_ms")]
    pub until: Time,
    /// ZooKeeper's digest of the tree at `last_zxid`.
    pub digest: u64,
    /// The timestamp of transaction `last_zxid`, if it was seen. It tells histories apart where
    /// digests are disabled.
    pub last_txn_ms: Option<Time>,
    #[serde(default)]
    pub history: SegmentOrigin,
    pub snapshot: FileEntry,
    pub log: Option<FileEntry>,
}

/// The first `bytes` bytes of a file. A log may be longer.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FileEntry {
    pub name: String,
    pub bytes: u64,
    pub sha256: String,
}

#[derive(Deserialize)]
struct Header {
    format: Option<String>,
    #[serde(default)]
    version: serde_json::Value,
}

#[derive(Deserialize)]
struct Envelope<'a> {
    sha256: String,
    #[serde(borrow)]
    archive: &'a RawValue,
}

impl Segment {
    /// A segment without transactions.
    pub(crate) fn starting_at(
        zxid: Zxid,
        time: Time,
        digest: u64,
        history: SegmentOrigin,
        snapshot: FileEntry,
    ) -> Segment {
        Segment {
            first_zxid: zxid,
            last_zxid: zxid,
            from: time,
            until: time,
            digest,
            last_txn_ms: None,
            history,
            snapshot,
            log: None,
        }
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = &FileEntry> {
        [&self.snapshot].into_iter().chain(&self.log)
    }

    /// Also keeps file names from pointing outside the archive.
    fn is_valid(&self) -> bool {
        self.first_zxid <= self.last_zxid
            && parse_snapshot_name(&self.snapshot.name)
                .is_some_and(|(zxid, _)| zxid == self.first_zxid)
            && self
                .log
                .as_ref()
                .is_none_or(|log| parse_log_name(&log.name).is_some())
    }
}

impl Manifest {
    /// `None` if `dir` has no manifest.
    pub(crate) fn read(dir: &Path) -> Result<Option<Manifest>> {
        let path = dir.join(NAME);
        let mut bytes = Vec::new();
        match File::open(&path).and_then(|file| file.take(BYTES_MAX).read_to_end(&mut bytes)) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                return Ok(None);
            }
            read => read.map_err(cannot("read", &path))?,
        };

        let invalid = |reason: String| fatal(format!("{} {reason}", path.display()));
        let corrupt = |reason: &str| {
            invalid(format!(
                "is corrupt: {reason}; use another copy of the archive"
            ))
        };
        let malformed = |error: serde_json::Error| corrupt(&error.to_string());

        // Editors and transfers change the encoding and the line ends. JSON strings hold no raw CR.
        let text = text::decode(&bytes)
            .map_err(|error| corrupt(&error.to_string()))?
            .0
            .replace("\r\n", "\n");
        let Header { format, version } = serde_json::from_str(&text).map_err(malformed)?;
        if format.as_deref() != Some(FORMAT) {
            return Err(invalid(
                "was not written by `oxkeeper backup`; check the directory".into(),
            ));
        }
        if version != VERSION {
            return Err(invalid(format!(
                "has format version {version}, but this release reads {VERSION}; upgrade"
            )));
        }

        let envelope: Envelope = serde_json::from_str(&text).map_err(malformed)?;
        if sha256(envelope.archive.get()) != envelope.sha256 {
            return Err(corrupt("its checksum does not match"));
        }

        let manifest: Manifest = serde_json::from_str(envelope.archive.get()).map_err(malformed)?;
        let is_valid = |segment: &Segment| {
            segment.is_valid() && segment.last_zxid.epoch().0 <= manifest.highest_epoch
        };
        if !manifest.segments.iter().all(is_valid) {
            return Err(corrupt("a segment has invalid zxids or file names"));
        }

        Ok(Some(manifest))
    }

    /// Replaces the manifest atomically and durably.
    pub(crate) fn write(&self, dir: &Path) -> Result {
        let archive = serde_json::to_string_pretty(self).map_err(fatal)?;
        let header = format!(
            r#""format": "{FORMAT}", "version": {VERSION}, "sha256": "{}""#,
            sha256(&archive)
        );
        let text = format!("{{{header}, \"archive\": {archive}}}\n");
        if text.len() as u64 > BYTES_MAX {
            return Err(fatal(format!(
                "{} has too many snapshots; use --keep or a new archive",
                dir.display()
            )));
        }

        let temporary = dir.join(TEMPORARY_NAME);
        let write = |mut file: File| {
            file.write_all(text.as_bytes())
                .and_then(|()| file.sync_data())
        };
        File::create(&temporary)
            .and_then(write)
            .map_err(cannot("write", &temporary))?;
        super::rename_durably(&temporary, &dir.join(NAME))
    }
}

fn sha256(text: &str) -> String {
    let mut hasher = Hasher::default();
    hasher.update(text.as_bytes());
    hasher.hex()
}

pub(crate) fn parse_zxid(text: &str) -> Option<Zxid> {
    u64::from_str_radix(text.strip_prefix("0x")?, 16)
        .ok()?
        .try_into()
        .ok()
        .map(Zxid)
}

mod optional_id {
    use oxkeeper_types::history::HistoryId;
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

    pub(crate) fn serialize<S: Serializer>(
        id: &Option<HistoryId>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        id.map(|id| id.to_string()).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<HistoryId>, D::Error> {
        Option::<String>::deserialize(deserializer)?
            .map(|text| text.parse())
            .transpose()
            .map_err(D::Error::custom)
    }
}

mod hex_zxid {
    use oxkeeper_types::Zxid;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(crate) fn serialize<S: Serializer>(zxid: &Zxid, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(zxid)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Zxid, D::Error> {
        super::parse_zxid(&String::deserialize(deserializer)?)
            .ok_or_else(|| D::Error::custom("invalid zxid"))
    }
}
