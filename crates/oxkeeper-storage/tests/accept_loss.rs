//! Tests of `--accept-data-loss-after`: what it discards, and that it keeps a copy.

use crate::server::{Server, has_nodes};
use oxkeeper_storage::disk::read_all;
use oxkeeper_storage::epoch_file::read_epoch;
use oxkeeper_storage::names::{ACCEPTED_EPOCH, CURRENT_EPOCH};
use oxkeeper_storage::recovery::accept_loss::{Moved, accept_loss_after, last_kept};
use oxkeeper_storage::{Disk, StorageError, StorageResult};
use oxkeeper_types::{Epoch, Zxid};
use std::path::{Path, PathBuf};
use std::sync::Arc;

impl Server {
    fn accept(&self, last: i64) -> StorageResult<Vec<Moved>> {
        accept_loss_after(
            Arc::new(self.disk.clone()),
            &self.dirs,
            &self.options,
            Zxid(last),
        )
    }

    /// The last recoverable zxid after recovery has failed.
    fn kept(&self) -> Option<i64> {
        let refusal = self.recover().expect_err("the files are corrupt");
        last_kept(
            Arc::new(self.disk.clone()),
            &self.dirs,
            &self.options,
            &refusal,
        )
        .unwrap()
        .map(|last| last.0)
    }

    fn damage(&self, name: &str, at: usize) {
        self.disk
            .damage(&self.dirs.logs.join(name), |bytes| bytes[at] ^= 1);
    }

    fn all_files(&self) -> Vec<(PathBuf, Vec<u8>)> {
        let dirs = [
            self.dirs.logs.clone(),
            self.dirs.logs.join("lost-after-3"),
            self.dirs.logs.join("lost-after-5"),
        ];
        let dirs = dirs.iter().filter(|dir| self.disk.is_dir(dir));
        let files = dirs.flat_map(|dir| {
            self.disk
                .list(dir)
                .unwrap()
                .into_iter()
                .map(|entry| dir.join(entry.name))
        });
        files
            .map(|path| (path.clone(), read_all(&self.disk, &path).unwrap()))
            .collect()
    }
}

fn names(moved: &[Moved]) -> Vec<(&str, Option<u64>)> {
    moved
        .iter()
        .map(|m| (m.from.file_name().unwrap().to_str().unwrap(), m.kept_bytes))
        .collect()
}

/// The size of a record from `Server::with_history` with a one-digit zxid.
const RECORD: usize = 104;

#[test]
fn accepting_loss_needs_the_exact_zxid_and_keeps_copies() {
    // Corrupt a record in the middle of the log.
    let server = Server::with_history(1..=9, &[6]);
    server
        .disk
        .remove(&server.dirs.snapshots.join("snapshot.6"))
        .unwrap();
    server.damage("log.1", 16 + 3 * RECORD + 60);
    let before = server.all_files();
    assert_eq!(server.kept(), Some(3));

    // Any other zxid changes nothing, and the error names the right one.
    for wrong in [0, 2, 4, 9] {
        let error = server.accept(wrong).unwrap_err();
        assert!(
            matches!(error, StorageError::OtherLoss { last: Zxid(3), .. }),
            "{error}"
        );
    }
    assert!(server.all_files() == before, "a wrong zxid changed files");

    let moved = server.accept(3).unwrap();
    // Recovery now ends at the last good transaction, and the originals are preserved.
    assert_eq!(
        names(&moved),
        [("log.7", None), ("log.1", Some((16 + 3 * RECORD) as u64))]
    );
    for Moved { from, to, .. } in &moved {
        let old = &before.iter().find(|(path, _)| path == from).unwrap().1;
        assert!(
            read_all(&server.disk, to).unwrap() == *old,
            "{}",
            to.display()
        );
    }
    has_nodes(&server.recover().unwrap(), 1..=3);

    // Repeating the command does nothing.
    assert_eq!(server.accept(3).unwrap(), []);
}

#[test]
fn accepting_a_gap_also_moves_the_unreadable_snapshot() {
    let server = Server::with_history(1..=9, &[5, 7]);
    server.disk.remove(&server.dirs.logs.join("log.6")).unwrap();
    server
        .disk
        .damage(&server.dirs.snapshots.join("snapshot.7"), |bytes| {
            bytes[40] ^= 1
        });
    assert_eq!(server.kept(), Some(5));
    assert_eq!(
        names(&server.accept(5).unwrap()),
        [("snapshot.7", None), ("log.8", None)]
    );
    has_nodes(&server.recover().unwrap(), 1..=5);
}

#[test]
fn log_with_a_corrupt_header_is_moved_whole() {
    let server = Server::with_history(1..=9, &[5]);
    server
        .disk
        .remove(&server.dirs.snapshots.join("snapshot.5"))
        .unwrap();
    server.damage("log.6", 1);
    assert_eq!(server.kept(), Some(5));
    assert_eq!(names(&server.accept(5).unwrap()), [("log.6", None)]);
    has_nodes(&server.recover().unwrap(), 1..=5);
}

#[test]
fn corruption_in_an_unneeded_log_is_ignored() {
    let server = Server::with_history(1..=9, &[5]);
    server.damage("log.1", 1);
    has_nodes(&server.recover().unwrap(), 1..=9);
}

#[test]
fn current_epoch_is_discarded_with_its_transactions() {
    let mut server = Server::with_history([1, 2, 3, (1 << 32) + 1, (1 << 32) + 2], &[]);
    server.options.epochs = true;
    server.put_epochs(1, 1);
    server.damage("log.1", 16 + 3 * RECORD + 60);
    assert_eq!(server.kept(), Some(3));

    let moved = server.accept(3).unwrap();
    assert_eq!(
        names(&moved),
        [
            ("log.1", Some((16 + 3 * RECORD) as u64)),
            ("currentEpoch", None)
        ]
    );
    assert_eq!(server.recover().unwrap().last, Zxid(3));
    let epoch = |name| read_epoch(&server.disk, &server.dirs.snapshots, name).unwrap();
    assert_eq!(
        (epoch(CURRENT_EPOCH), epoch(ACCEPTED_EPOCH)),
        (Some(Epoch(0)), Some(Epoch(1)))
    );
}

#[test]
fn loss_cannot_be_accepted_without_a_readable_snapshot() {
    let server = Server::with_history(1..=3, &[]);
    server
        .disk
        .damage(Path::new("/data/version-2/snapshot.0"), |bytes| {
            bytes[0] = 0
        });
    assert_eq!(server.kept(), None);
    assert!(matches!(
        server.accept(0).unwrap_err(),
        StorageError::NoReadableSnapshot { .. }
    ));
}

#[test]
fn a_bad_sector_in_a_covered_log_is_no_obstacle() {
    let server = Server::with_history(1..=9, &[6]);
    let old = server.dirs.log_path(Zxid(1));
    server.disk.make_unreadable(&old, 0);
    server.damage("log.7", 16 + RECORD + 60);
    server.accept(7).unwrap();
    assert_eq!(server.recover().unwrap().last, Zxid(7));
}
