//! The `wounded` marker: why a member is degraded, and what ends that.

use crate::disk::{Disk, read_all};
use crate::epoch_file::replace_file;
use crate::error::StorageResult;
use crate::names::{DEGRADED_MARKER, Dirs};
use std::io;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// Stays until a leader has repaired the member, because the files may look valid and still lack transactions.
    Lost,
    /// Dropped once the files pass recovery. A peer may have the missing transactions.
    Gap,
    /// Dropped once the files pass recovery.
    Recheck,
    /// Like `Recheck`, once `dataLogDir` holds logs again.
    NoLogs,
}

const NAMES: [(Kind, &str); 4] =
    [(Kind::Lost, "lost"), (Kind::Gap, "gap"), (Kind::Recheck, "recheck"), (Kind::NoLogs, "no-logs")];

/// Not valid UTF-8. Earlier releases make a marker permanent by storing its decoded text again, which changes this byte and
/// so invalidates the `kind` line.
const END: &[u8] = b"\n\xff";

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Marker {
    pub kind: Kind,
    pub why: String,
}

impl Marker {
    pub fn load(disk: &dyn Disk, dirs: &Dirs) -> Option<Marker> {
        match read_all(disk, &dirs.snapshots.join(DEGRADED_MARKER)) {
            Ok(bytes) => Some(Marker::parse(&bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            // The marker counts even if it is unreadable.
            Err(error) => {
                let why = format!("the marker file {DEGRADED_MARKER} cannot be read: {error}");
                Some(Marker { kind: Kind::Lost, why })
            }
        }
    }

    pub fn store(disk: &dyn Disk, dirs: &Dirs, kind: Kind, why: &str) -> StorageResult<()> {
        let (_, name) = NAMES.iter().find(|(named, _)| *named == kind).expect("every kind has a name");
        replace_file(disk, &dirs.snapshots, DEGRADED_MARKER, &[format!("{why}\nkind={name}").as_bytes(), END].concat())
    }

    fn parse(bytes: &[u8]) -> Marker {
        let typed = bytes.strip_suffix(END).and_then(|text| str::from_utf8(text).ok()?.rsplit_once("\nkind="));
        if let Some((why, name)) = typed {
            let kind = NAMES.iter().find(|(_, known)| *known == name).map_or(Kind::Lost, |(kind, _)| *kind);
            return Marker { kind, why: why.into() };
        }
        let text = String::from_utf8_lossy(bytes);
        let earlier_releases = [
            (Kind::Gap, "\nOther members may have the transactions that are missing."),
            (Kind::Recheck, "\nThe files are checked again at every start."),
        ];
        let found = earlier_releases.into_iter().find_map(|(kind, suffix)| Some((kind, text.strip_suffix(suffix)?)));
        let (kind, why) = found.unwrap_or((Kind::Lost, &text));
        Marker { kind, why: why.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault_disk::FaultDisk;

    #[test]
    fn markers_of_earlier_releases_keep_their_meaning() {
        for (text, kind) in [
            ("why", Kind::Lost),
            ("why\nOther members may have the transactions that are missing.", Kind::Gap),
            ("why\nThe files are checked again at every start.", Kind::Recheck),
        ] {
            assert_eq!(Marker::parse(text.as_bytes()), Marker { kind, why: "why".into() });
        }
    }

    #[test]
    fn a_marker_keeps_its_kind_until_an_earlier_release_rewrites_it() {
        let (disk, dirs) = (FaultDisk::new(), Dirs::new("/data".as_ref(), None));
        disk.create_dir_all(&dirs.snapshots).unwrap();
        for (kind, _) in NAMES {
            Marker::store(&disk, &dirs, kind, "why").unwrap();
            assert_eq!(Marker::load(&disk, &dirs), Some(Marker { kind, why: "why".into() }));
            let bytes = read_all(&disk, &dirs.snapshots.join(DEGRADED_MARKER)).unwrap();
            assert_eq!(Marker::parse(String::from_utf8_lossy(&bytes).as_bytes()).kind, Kind::Lost);
        }
        assert_eq!(Marker::parse(b"why\nkind=unknown\n\xff").kind, Kind::Lost);
    }
}
