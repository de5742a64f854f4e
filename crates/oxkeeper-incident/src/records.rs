//! The files in `dataDir/.incidents`: bounded lists of JSON lines. They are not synced, and a line
//! that is unreadable is skipped.
//!
//! `events.jsonl` and `clients.jsonl` each have one older generation. A client has `session`,
//! `address`, `identity` and `after`. An event has `time_ms`, `kind`, `text` and the optional
//! fields of the server's `journal::Event`. The server does not need either file to start.

use oxkeeper_storage::Disk;
use oxkeeper_storage::disk::read_all;
use oxkeeper_storage::names::Dirs;
use oxkeeper_types::Zxid;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name of that directory. It holds none of the replicated data.
pub const DIRECTORY: &str = ".incidents";

/// A session's address and identity on one member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClientRecord {
    pub session: i64,
    /// It holds for the transactions after this zxid.
    pub after: i64,
    pub address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,
}

/// The records of several sessions.
#[derive(Default)]
pub struct Clients(BTreeMap<i64, Vec<ClientRecord>>);

impl Clients {
    /// Each member's records must come in the order in which it wrote them.
    pub fn extend(&mut self, records: impl IntoIterator<Item = ClientRecord>) {
        records
            .into_iter()
            .for_each(|record| self.0.entry(record.session).or_default().push(record));
    }

    /// The latest record before `zxid`. A later one may describe another connection, and does not
    /// count.
    pub fn at(&self, session: i64, zxid: Zxid) -> Option<&ClientRecord> {
        self.0
            .get(&session)?
            .iter()
            .filter(|record| record.after < zxid.0)
            .max_by_key(|record| record.after)
    }
}

/// A file that replaces its predecessor, `NAME.1`, when it is full.
pub struct RecordFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    bytes_max: u64,
}

impl RecordFile {
    pub fn events(disk: Arc<dyn Disk>, dirs: &Dirs) -> RecordFile {
        RecordFile {
            disk,
            path: directory(dirs).join("events.jsonl"),
            bytes_max: 1 << 20,
        }
    }

    pub fn clients(disk: Arc<dyn Disk>, dirs: &Dirs) -> RecordFile {
        RecordFile {
            disk,
            path: directory(dirs).join("clients.jsonl"),
            bytes_max: 8 << 20,
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    fn predecessor(&self) -> PathBuf {
        self.path.with_extension("jsonl.1")
    }

    pub fn append<T: Serialize>(&self, records: &[T]) -> io::Result<()> {
        let mut file = self.open()?;
        let mut length = file.length()?;
        if length >= self.bytes_max {
            drop(file);
            self.disk.rename(&self.path, &self.predecessor())?;
            file = self.open()?;
            length = 0;
        }

        let mut lines = Vec::new();
        let mut last = *b"\n";
        // A crash may have left half a line.
        file.read_at(length.saturating_sub(1), &mut last)?;
        lines.extend((last != *b"\n").then_some(b'\n'));
        for record in records {
            serde_json::to_writer(&mut lines, record)?;
            lines.push(b'\n');
        }
        file.write_at(length, &lines)
    }

    fn open(&self) -> io::Result<Box<dyn oxkeeper_storage::DiskFile>> {
        if self.disk.exists(&self.path) {
            return self.disk.open(&self.path);
        }
        self.disk
            .create_dir_all(self.path.parent().expect("the file is in a directory"))?;
        self.disk.create(&self.path)
    }

    /// The records that `keep` accepts, oldest first.
    pub fn read<T: DeserializeOwned>(
        &self,
        mut keep: impl FnMut(&T) -> bool,
    ) -> io::Result<Vec<T>> {
        let content = |path: &Path| match read_all(&*self.disk, path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            read => read,
        };

        // In this order, a rotation in between repeats records instead of hiding them.
        let newer = content(&self.path)?;
        let older = content(&self.predecessor())?;
        let lines = [&older, &newer]
            .into_iter()
            .flat_map(|text| text.split(|byte| *byte == b'\n'));
        Ok(lines
            .filter_map(|line| serde_json::from_slice(line).ok())
            .filter(|record| keep(record))
            .collect())
    }

    pub fn read_clients(&self, sessions: &BTreeSet<i64>) -> io::Result<Vec<ClientRecord>> {
        self.read(|record: &ClientRecord| sessions.contains(&record.session))
    }
}

fn directory(dirs: &Dirs) -> PathBuf {
    dirs.snapshots.with_file_name(DIRECTORY)
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_storage::RealDisk;
    use std::io::Write;

    #[test]
    fn the_files_are_bounded_and_survive_a_torn_line() {
        let dir = tempfile::tempdir().unwrap();
        let file = RecordFile {
            bytes_max: 10,
            ..RecordFile::events(Arc::new(RealDisk), &Dirs::new(dir.path(), None))
        };
        assert_eq!(file.read::<u32>(|_| true).unwrap(), [0; 0]);
        (100..110).for_each(|number| file.append(&[number]).unwrap());
        assert_eq!(file.read::<u32>(|_| true).unwrap(), [106, 107, 108, 109]);

        std::fs::File::options()
            .append(true)
            .open(file.path())
            .unwrap()
            .write_all(b"[1")
            .unwrap();
        file.append(&[110]).unwrap();
        assert_eq!(
            file.read::<u32>(|number| *number > 108).unwrap(),
            [109, 110]
        );
    }

    #[test]
    fn a_transaction_gets_the_record_that_preceded_it() {
        let record = |after, address: &str| ClientRecord {
            session: 1,
            after,
            address: address.into(),
            identity: None,
        };
        let mut clients = Clients::default();
        clients.extend([
            record(9, "moved"),
            record(5, "anonymous"),
            record(5, "authenticated"),
        ]);

        let at = |zxid| {
            clients
                .at(1, Zxid(zxid))
                .map(|record| record.address.as_str())
        };
        assert_eq!(
            [at(5), at(6), at(9), at(10)],
            [
                None,
                Some("authenticated"),
                Some("authenticated"),
                Some("moved")
            ]
        );
    }
}
