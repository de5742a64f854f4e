//! The `wounded` marker: why a member is degraded, and what ends that.

use crate::disk::{Disk, read_all};
use crate::epoch_file::replace_file;
use crate::error::StorageResult;
use crate::names::{DEGRADED_MARKER, Dirs};
use oxkeeper_types::Zxid;
use std::io;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// Stays until a leader has repaired the member, because the files may look valid and still
    /// lack transactions.
    Lost,
    /// Dropped once the files pass recovery. A peer may have the missing transactions.
    Gap,
    /// Dropped once the files pass recovery.
    Recheck,
    /// Like `Recheck`, once `dataLogDir` holds logs again.
    NoLogs,
}

const NAMES: [(Kind, &str); 4] = [
    (Kind::Lost, "lost"),
    (Kind::Gap, "gap"),
    (Kind::Recheck, "recheck"),
    (Kind::NoLogs, "no-logs"),
];

const ZXID_KEY: &str = " lastZxid=";

/// Not valid UTF-8. Earlier releases make a marker permanent by storing its decoded text again,
/// which changes this byte and so invalidates the `kind` line.
const END: &[u8] = b"\n\xff";

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Marker {
    pub kind: Kind,
    pub reason: String,
    /// The last zxid of rolled-back files. It outlasts them if a repair is interrupted.
    pub rolled_back_to: Option<Zxid>,
}

impl Marker {
    pub(crate) fn lost(reason: String) -> Marker {
        Marker {
            kind: Kind::Lost,
            reason,
            rolled_back_to: None,
        }
    }

    pub(crate) fn load(disk: &dyn Disk, dirs: &Dirs) -> Option<Marker> {
        match read_all(disk, &dirs.snapshots.join(DEGRADED_MARKER)) {
            Ok(bytes) => Some(Marker::parse(&bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            // The marker counts even if it is unreadable.
            Err(error) => {
                let reason = format!("the marker file {DEGRADED_MARKER} cannot be read: {error}");
                Some(Marker::lost(reason))
            }
        }
    }

    pub(crate) fn store(&self, disk: &dyn Disk, dirs: &Dirs) -> StorageResult<()> {
        let (_, name) = NAMES
            .iter()
            .find(|(kind, _)| *kind == self.kind)
            .expect("every kind has a name");
        let zxid = self
            .rolled_back_to
            .map(|last| format!("{ZXID_KEY}{:x}", last.0))
            .unwrap_or_default();
        let text = format!("{}\nkind={name}{zxid}", self.reason);

        replace_file(
            disk,
            &dirs.snapshots,
            DEGRADED_MARKER,
            &[text.as_bytes(), END].concat(),
        )
    }

    fn parse(bytes: &[u8]) -> Marker {
        let typed = bytes
            .strip_suffix(END)
            .and_then(|text| str::from_utf8(text).ok()?.rsplit_once("\nkind="));
        if let Some((reason, line)) = typed {
            let (name, zxid) = line.split_once(ZXID_KEY).unwrap_or((line, ""));
            let kind = NAMES
                .iter()
                .find(|(_, known)| *known == name)
                .map_or(Kind::Lost, |(kind, _)| *kind);
            return Marker {
                kind,
                reason: reason.into(),
                rolled_back_to: i64::from_str_radix(zxid, 16).ok().map(Zxid),
            };
        }

        // Earlier releases stored no kind, and ended the reason with a fixed sentence instead.
        let text = String::from_utf8_lossy(bytes);
        let earlier_releases = [
            (
                Kind::Gap,
                "\nOther members may have the transactions that are missing.",
            ),
            (
                Kind::Recheck,
                "\nThe files are checked again at every start.",
            ),
        ];
        let found = earlier_releases
            .into_iter()
            .find_map(|(kind, suffix)| Some((kind, text.strip_suffix(suffix)?)));
        let (kind, reason) = found.unwrap_or((Kind::Lost, &text));
        Marker {
            kind,
            reason: reason.into(),
            rolled_back_to: None,
        }
    }
}

pub fn is_degraded(disk: &dyn Disk, dirs: &Dirs) -> bool {
    disk.exists(&dirs.snapshots.join(DEGRADED_MARKER))
}

/// Called when a leader's history up to `last` starts to replace the files, or with `None` when the
/// evidence of the loss is removed. The member then stays degraded until a repair completes.
pub(crate) fn on_replacement(
    disk: &dyn Disk,
    dirs: &Dirs,
    last: Option<Zxid>,
) -> StorageResult<()> {
    let Some(marker) = Marker::load(disk, dirs) else {
        return Ok(());
    };
    let rolled_back_to = marker
        .rolled_back_to
        .zip(last)
        .map(|(own, last)| own.min(last));
    Marker {
        kind: Kind::Lost,
        rolled_back_to,
        ..marker
    }
    .store(disk, dirs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault_disk::FaultDisk;

    #[test]
    fn markers_of_earlier_releases_keep_their_meaning() {
        for (text, kind) in [
            ("reason", Kind::Lost),
            (
                "reason\nOther members may have the transactions that are missing.",
                Kind::Gap,
            ),
            (
                "reason\nThe files are checked again at every start.",
                Kind::Recheck,
            ),
        ] {
            assert_eq!(
                Marker::parse(text.as_bytes()),
                Marker {
                    kind,
                    reason: "reason".into(),
                    rolled_back_to: None
                }
            );
        }
    }

    #[test]
    fn the_typed_markers_of_release_0_1_2_are_read() {
        for (bytes, kind, rolled_back_to) in [
            (&b"why\nkind=lost\n\xff"[..], Kind::Lost, None),
            (b"why\nkind=gap\n\xff", Kind::Gap, None),
            (b"why\nkind=no-logs\n\xff", Kind::NoLogs, None),
            (
                b"why\nkind=recheck lastZxid=20000000a\n\xff",
                Kind::Recheck,
                Some(Zxid(0x2_0000_000a)),
            ),
        ] {
            let reason = "why".into();
            assert_eq!(
                Marker::parse(bytes),
                Marker {
                    kind,
                    reason,
                    rolled_back_to
                }
            );
        }
    }

    #[test]
    fn a_marker_keeps_its_kind_until_an_earlier_release_rewrites_it() {
        let disk = FaultDisk::new();
        let dirs = Dirs::new("/data".as_ref(), None);
        disk.create_dir_all(&dirs.snapshots).unwrap();

        for ((kind, _), rolled_back_to) in
            NAMES
                .into_iter()
                .zip([Some(Zxid(0x2_0000_000a)), None, Some(Zxid::ZERO), None])
        {
            let marker = Marker {
                kind,
                reason: "reason".into(),
                rolled_back_to,
            };
            marker.store(&disk, &dirs).unwrap();
            assert_eq!(Marker::load(&disk, &dirs), Some(marker));
            let bytes = read_all(&disk, &dirs.snapshots.join(DEGRADED_MARKER)).unwrap();
            assert_eq!(
                Marker::parse(String::from_utf8_lossy(&bytes).as_bytes()).kind,
                Kind::Lost
            );
        }

        assert_eq!(
            Marker::parse(b"reason\nkind=unknown\n\xff").kind,
            Kind::Lost
        );
    }
}
