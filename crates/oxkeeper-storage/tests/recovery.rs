//! Tests of what recovery trusts, repairs, rejects and reports.

use crate::server::{Server, apply, has_nodes};
use oxkeeper_launcher::records;
use oxkeeper_proto::txn::TxnEntry;
use oxkeeper_storage::epoch_file::{read_epoch, write_epoch};
use oxkeeper_storage::fault_disk::{Fault, Loss};
use oxkeeper_storage::log::LogReader;
use oxkeeper_storage::names::{ACCEPTED_EPOCH, CURRENT_EPOCH, list_logs, list_snapshots};
use oxkeeper_storage::purge::purge;
use oxkeeper_storage::recovery::identity::{check_pairing, reconcile};
use oxkeeper_storage::recovery::startup::{Epochs, Recent, Recovered};
use oxkeeper_storage::snapshot::{SnapshotOptions, SnapshotWriter};
use oxkeeper_storage::{Compression, Dirs, Disk, Persister, StorageError};
use oxkeeper_tree::Tree;
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::persist::{Persist, Persisted};
use oxkeeper_types::{Epoch, SessionId, Zxid};
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[test]
fn a_fresh_server_gets_a_snapshot_of_the_empty_database() {
    let server = Server::new();
    let state = server.recover().unwrap();
    assert_eq!(
        (state.last, state.report.created, state.epochs),
        (Zxid::ZERO, true, None)
    );
    assert_eq!(server.snapshots(), [0]);
    let again = server.recover().unwrap();
    assert_eq!((again.last, again.report.created), (Zxid::ZERO, false));
}

#[test]
fn without_autocreate_an_empty_database_is_not_trusted_unless_marked() {
    let data_log = Dirs::new(Path::new("/data"), Some(Path::new("/logs")));
    for marker in [None, Some("/data/initialize"), Some("/logs/initialize")] {
        let mut server = Server::with_dirs(data_log.clone());
        server.options.database_autocreate = false;
        if let Some(marker) = marker {
            server.put(Path::new(marker), b"");
        }

        let state = server.recover().unwrap();
        let expected = if marker.is_some() {
            Zxid::ZERO
        } else {
            Zxid::NONE
        };
        assert_eq!(
            (state.last, state.report.created),
            (expected, marker.is_some()),
            "{marker:?}"
        );
        if let Some(marker) = marker {
            assert_eq!(state.report.initialize_markers, [PathBuf::from(marker)]);
            assert!(
                !server.disk.exists(Path::new(marker)),
                "the marker counts once"
            );
        }
    }
}

#[test]
fn a_start_without_the_log_volume_is_refused() {
    let server = Server::with_dirs(Dirs::new(Path::new("/data"), Some(Path::new("/logs"))));
    let record = reconcile(None, &server.recover().unwrap(), &server.dirs, &mut || 7);
    record.store(&server.disk, &server.dirs).unwrap();
    check_pairing(&server.disk, &server.dirs, &server.options).unwrap();

    let unmounted = Dirs::new(Path::new("/data"), Some(Path::new("/empty")));
    let error = check_pairing(&server.disk, &unmounted, &server.options)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("/empty/version-2 is empty. Mount that volume"),
        "{error}"
    );
}

#[test]
fn the_marker_outlives_a_crash_before_the_first_snapshot() {
    let mut server = Server::new();
    server.options.database_autocreate = false;
    server.put(Path::new("/data/initialize"), b"");
    server.disk.create_dir_all(&server.dirs.logs).unwrap();
    server.disk.sync_dir(Path::new("/data")).unwrap();

    for call in 1.. {
        server.disk.fail_call(call, Fault::Stop);
        let done = server.recover().is_ok();
        server.disk.crash(Loss::Everything);
        if done {
            break;
        }
        let marked = server.disk.exists(Path::new("/data/initialize"));
        assert!(
            marked || server.snapshots() == [0],
            "stopped at call {call}"
        );
    }

    assert_eq!(server.recover().unwrap().last, Zxid::ZERO);
}

#[test]
fn missing_directories_fail_without_autocreate() {
    let mut server = Server::new();
    server.options.directory_autocreate = false;
    let error = server.recover().unwrap_err();
    assert!(
        matches!(&error, StorageError::MissingDir { path } if path == Path::new("/data/version-2"))
    );
    assert_eq!(error.exit_code(), 3);
}

#[test]
fn mixed_log_and_snapshot_directories_are_rejected() {
    for (path, kind) in [
        ("/logs/version-2/snapshot.5", "snapshot"),
        ("/data/version-2/log.5", "log"),
    ] {
        let server = Server::with_dirs(Dirs::new(Path::new("/data"), Some(Path::new("/logs"))));
        server.put(Path::new(path), b"x");
        let error = server.recover().unwrap_err();
        assert!(
            matches!(&error, StorageError::MixedDirs { kind: found, .. } if *found == kind),
            "{error}"
        );
        assert_eq!(error.exit_code(), 3);
    }
}

#[test]
fn logs_are_replayed_on_top_of_the_newest_snapshot() {
    let server = Server::with_history(1..=20, &[8, 15]);
    let state = server.recover().unwrap();
    assert_eq!((state.last, state.report.log.transactions), (Zxid(20), 5));
    assert_eq!(state.report.snapshot.as_ref().unwrap().zxid, Zxid(15));
    assert_eq!(
        (state.report.digest_mismatch, state.report.refused),
        (None, 0)
    );
    has_nodes(&state, 1..=20);
}

#[test]
fn logs_without_a_snapshot_are_refused_unless_trusted() {
    let mut server = Server::with_history(1..=5, &[]);
    server
        .disk
        .remove(&server.dirs.snapshot_path(Zxid(0), Compression::None))
        .unwrap();

    let error = server.recover().unwrap_err();
    assert!(
        matches!(error, StorageError::LogsWithoutSnapshot { .. }),
        "{error}"
    );
    assert!(
        error.to_string().contains("snapshot.trust.empty"),
        "{error}"
    );

    server.options.trust_empty_snapshot = true;
    let state = server.recover().unwrap();
    assert!(state.report.snapshot_wanted);
    has_nodes(&state, 1..=5);
}

#[test]
fn snapshots_that_cannot_be_read_are_not_an_empty_database() {
    let server = Server::with_history(1..=5, &[]);
    let path = server.dirs.snapshot_path(Zxid(0), Compression::None);
    for bytes in [&b""[..], b"not a snapshot", b"ZKSN0000\0\0\0\x01/"] {
        server
            .disk
            .damage(&path, |content| *content = bytes.to_vec());
        let error = server.recover().unwrap_err();
        assert!(
            matches!(error, StorageError::NoReadableSnapshot { tried: 1, .. }),
            "{error}"
        );
    }
}

#[test]
fn corrupt_snapshot_falls_back_to_an_older_one() {
    let server = Server::with_history(1..=20, &[8, 15]);
    let newest = server.dirs.snapshot_path(Zxid(15), Compression::None);
    server.disk.damage(&newest, |bytes| bytes[200] ^= 1);
    let state = server.recover().unwrap();
    assert_eq!(state.report.rejected.len(), 1);
    assert!(
        state.report.rejected[0].1.contains("checksum")
            || state.report.rejected[0].1.contains("snapshot body")
    );
    has_nodes(&state, 1..=20);
}

#[test]
fn snapshot_fallback_fails_without_the_logs_in_between() {
    let server = Server::with_history(1..=20, &[8, 15]);
    server.disk.damage(
        &server.dirs.snapshot_path(Zxid(15), Compression::None),
        |bytes| bytes[200] ^= 1,
    );
    server.disk.remove(&server.dirs.log_path(Zxid(9))).unwrap();

    let error = server.recover().unwrap_err();
    assert!(
        matches!(
            error,
            StorageError::Gap {
                last: Zxid(8),
                got: Zxid(16),
                ..
            }
        ),
        "{error}"
    );
}

#[test]
fn a_gap_right_after_the_newest_snapshot_is_reported() {
    let server = Server::with_history((1..=8).chain(12..=14), &[8]);
    let state = server.recover().unwrap();
    let gap = state.report.log.gap.unwrap();
    assert_eq!((gap.after, gap.found), (Zxid(8), Zxid(12)));
}

/// Otherwise learner synchronisation would miss the gap at the epoch boundary (simulator seed
/// 2808).
#[test]
fn logs_that_end_before_the_snapshot_are_moved_aside() {
    let mut server = Server::with_history(1..=6, &[3]);
    server.options.epochs = true;
    let mut tree = server.recover().unwrap().tree;
    (7..=9).for_each(|zxid| drop(apply(&mut tree, zxid)));
    // A leader's snapshot has been written, but the old logs are not yet removed.
    server.snapshot(&mut tree, Compression::None);

    let state = server.recover().unwrap();
    assert_eq!(
        (state.last, server.logs(), state.report.log.removed.len()),
        (Zxid(9), vec![], 4)
    );
    assert_eq!(server.snapshots(), [9]);

    let of_new_epoch = Zxid::new(Epoch(1), 1);
    let txn = apply(&mut tree, of_new_epoch.0).into();
    let mut persister = server.persister(state.last);
    persister
        .persist(&[Persist::Append {
            zxid: of_new_epoch,
            txn,
        }])
        .unwrap();

    let mut reader =
        LogReader::open(Arc::new(server.disk.clone()), &server.dirs.logs, Zxid(5)).unwrap();
    assert_eq!(
        reader.read_next().unwrap().map(|record| record.zxid),
        Some(of_new_epoch),
        "no old transaction is read"
    );
}

/// ZooKeeper keeps its old log after a SNAP, and the next transaction may start a new epoch. The
/// zxids then look contiguous, and only the snapshot between them reveals the gap (BG013).
#[test]
fn snapshot_between_epochs_reveals_a_gap() {
    let new_epoch = Zxid::new(Epoch(1), 1);
    let began = Zxid::new(Epoch(1), 0);
    for sent in [Zxid(9), began] {
        let server = Server::with_history(1..=6, &[3]);
        let mut tree = server.recover().unwrap().tree;
        (7..=9).for_each(|zxid| drop(apply(&mut tree, zxid)));
        tree.set_last_processed(sent);
        let snapshot = server.snapshot(&mut tree, Compression::None);
        let txn = apply(&mut tree, new_epoch.0).into();
        server
            .persister(sent)
            .persist(&[Persist::Append {
                zxid: new_epoch,
                txn,
            }])
            .unwrap();
        assert_eq!(server.recover().unwrap().last, new_epoch);

        let read = |from| {
            let reader =
                LogReader::open(Arc::new(server.disk.clone()), &server.dirs.logs, from).unwrap();
            let mut reader = reader
                .with_snapshots(&list_snapshots(&server.disk, &server.dirs.snapshots).unwrap());
            std::iter::from_fn(|| reader.read_next().transpose())
                .last()
                .expect("the log is not empty")
        };

        // A reader for learners does not cross the gap.
        let error = read(Zxid(5)).unwrap_err();
        assert!(
            matches!(error, StorageError::Gap { last: Zxid(6), got, .. } if got == new_epoch),
            "{error}"
        );
        for from in [Zxid(sent.0 + 1), new_epoch] {
            assert_eq!(
                read(from).unwrap().zxid,
                new_epoch,
                "an earlier gap does not matter"
            );
        }

        // Nor does recovery fall back to a snapshot before it.
        server.disk.damage(&snapshot, |bytes| bytes[200] ^= 1);
        let error = server.recover().unwrap_err();
        assert!(
            matches!(error, StorageError::Gap { last: Zxid(6), got, .. } if got == new_epoch),
            "{error}"
        );
    }
}

#[test]
fn unfinished_snapshots_are_removed() {
    let server = Server::with_history(1..=3, &[]);
    let leftovers = [".snapshot.3.gz.tmp", ".snapshot.3.tmp", "snapshot.3.tmp"]
        .map(|n| server.dirs.snapshots.join(n));
    for path in &leftovers {
        server.put(path, b"half");
    }
    let state = server.recover().unwrap();
    assert_eq!(state.report.removed, leftovers);
    assert!(leftovers.iter().all(|path| !server.disk.exists(path)));
}

#[test]
fn a_wrong_digest_is_reported() {
    let server = Server::with_history(1..=3, &[]);
    let Recovered { mut tree, last, .. } = server.recover().unwrap();
    let mut txn = apply(&mut tree, 4);
    let digest_at = txn.len() - 1;
    txn[digest_at] ^= 1;
    server
        .persister(last)
        .persist(&[Persist::Append {
            zxid: Zxid(4),
            txn: txn.into(),
        }])
        .unwrap();
    assert_eq!(
        server.recover().unwrap().report.digest_mismatch,
        Some(Zxid(4))
    );
}

#[test]
fn blank_snapshot_suffices_for_a_complete_log() {
    for (first, is_complete) in [(0x1_0000_0001, true), (0x2_0000_0001, false)] {
        let mut server = Server::new();
        let Recovered { mut tree, last, .. } = server.recover().unwrap();
        // The logs were written on top of a tree with another digest than the snapshot's.
        apply(&mut tree, 1);
        let txn = apply(&mut tree, first).into();
        server
            .persister(last)
            .persist(&[Persist::Append {
                zxid: Zxid(first),
                txn,
            }])
            .unwrap();

        server.options.epochs = true;
        match server.recover() {
            Ok(state) => assert!(is_complete && state.tree.contains(&format!("/n{first}"))),
            Err(error) => assert!(
                !is_complete && matches!(error, StorageError::Gap { .. }),
                "{error}"
            ),
        }
    }
}

#[test]
fn an_acl_that_a_fuzzy_snapshot_lacks_is_reported_unless_the_log_has_it() {
    let mut tree = Server::with_history(1..=2, &[]).recover().unwrap().tree;
    let image = tree.freeze();
    let mut body = Vec::new();
    tree.image_next(&mut tree.image_cursor(image), &mut body, usize::MAX);

    // The ID of a node's ACL follows its path and its data.
    let node = b"/n2\0\0\0\x04data";
    let at = body.windows(node.len()).position(|it| it == node).unwrap() + node.len();
    body[at..at + 8].copy_from_slice(&38i64.to_be_bytes());

    for (snapshot, missing) in [(Zxid(1), 0), (Zxid(2), 1)] {
        let server = Server::with_history(1..=2, &[]);
        let disk = Arc::new(server.disk.clone());
        let mut writer =
            SnapshotWriter::create(disk, &server.dirs, snapshot, Compression::None).unwrap();
        writer.write(&body).unwrap();
        let trailers = SnapshotOptions::default().trailers(Zxid(2), tree.digest());
        writer.finish(&trailers).unwrap();

        assert_eq!(server.recover().unwrap().report.acls_missing, missing);
    }
}

#[test]
fn ephemerals_of_unknown_sessions_are_removed_and_reported() {
    let server = Server::with_history(1..=3, &[]);
    let Recovered { last, .. } = server.recover().unwrap();
    let txn = records::create_txn_with("/stale", None, open_acl(), true);
    let mut bytes = Vec::new();
    records::entry(SessionId(0x77), Zxid(4), txn).write(&mut bytes);
    server
        .persister(last)
        .persist(&[Persist::Append {
            zxid: Zxid(4),
            txn: bytes.into(),
        }])
        .unwrap();

    let state = server.recover().unwrap();
    assert_eq!(
        (state.last, state.report.stale_sessions.as_slice()),
        (Zxid(4), &[SessionId(0x77)][..])
    );
    has_nodes(&state, 1..=3);
}

#[test]
fn missing_epochs_come_from_the_last_transaction() {
    let mut server = Server::with_history([0x3_0000_0001, 0x3_0000_0002], &[]);
    server.options.epochs = true;

    let state = server.recover().unwrap();
    assert_eq!(
        state.epochs,
        Some(Epochs {
            accepted: Epoch(3),
            current: Epoch(3)
        })
    );
    assert_eq!(
        state.report.epochs_derived,
        [(ACCEPTED_EPOCH, Epoch(3)), (CURRENT_EPOCH, Epoch(3))]
    );

    let again = server.recover().unwrap();
    assert_eq!(
        (again.epochs, again.report.epochs_derived),
        (state.epochs, vec![])
    );
}

#[test]
fn epochs_are_kept_as_decimal_text() {
    let mut server = Server::with_history([0x1f_0000_0001], &[]);
    server.options.epochs = true;
    server.recover().unwrap();
    for name in [CURRENT_EPOCH, ACCEPTED_EPOCH] {
        let path = server.dirs.snapshots.join(name);
        assert_eq!(server.disk.bytes_of(&path).unwrap(), b"31", "{name}");
        server.put(&path, b"32\n");
        assert_eq!(
            read_epoch(&server.disk, &server.dirs.snapshots, name).unwrap(),
            Some(Epoch(32))
        );
    }
}

#[test]
fn a_missing_accepted_epoch_is_never_below_the_current_one() {
    let mut server = Server::with_history([0x3_0000_0001], &[]);
    server.options.epochs = true;
    write_epoch(
        &server.disk,
        &server.dirs.snapshots,
        CURRENT_EPOCH,
        Epoch(5),
    )
    .unwrap();
    assert_eq!(
        server.recover().unwrap().epochs,
        Some(Epochs {
            accepted: Epoch(5),
            current: Epoch(5)
        })
    );
}

/// The history is written before `currentEpoch`, so a crash in between must not prevent the next
/// start (simulator seed 86).
#[test]
fn log_may_be_ahead_of_current_epoch_if_accepted() {
    let mut server = Server::with_history([0x3_0000_0001], &[]);
    server.options.epochs = true;
    server.put_epochs(3, 2);
    assert_eq!(
        server.recover().unwrap().epochs,
        Some(Epochs {
            accepted: Epoch(3),
            current: Epoch(2)
        })
    );
}

#[test]
fn stale_current_epoch_uses_the_temporary_file_or_fails() {
    let mut server = Server::with_history([0x3_0000_0001], &[]);
    server.options.epochs = true;
    server.put_epochs(2, 2);
    let error = server.recover().unwrap_err();
    assert!(
        matches!(
            error,
            StorageError::CurrentEpochBehind {
                current: Epoch(2),
                ..
            }
        ),
        "{error}"
    );

    server.put_epochs(4, 2);
    let tmp = server.dirs.snapshots.join("currentEpoch.tmp");
    server.put(&tmp, b"3");
    let state = server.recover().unwrap();
    assert_eq!(
        state.epochs,
        Some(Epochs {
            accepted: Epoch(4),
            current: Epoch(3)
        })
    );
    assert!(!server.disk.exists(&tmp));
    assert_eq!(
        read_epoch(&server.disk, &server.dirs.snapshots, CURRENT_EPOCH).unwrap(),
        Some(Epoch(3))
    );
}

#[test]
fn an_accepted_epoch_below_the_current_one_is_refused() {
    let mut server = Server::with_history([1], &[]);
    server.options.epochs = true;
    server.put_epochs(2, 4);
    let error = server.recover().unwrap_err();
    assert!(
        matches!(error, StorageError::AcceptedEpochBehind { .. }),
        "{error}"
    );
}

#[test]
fn non_numeric_epoch_file_is_rejected() {
    let mut server = Server::with_history([1], &[]);
    server.options.epochs = true;
    server.put(&server.dirs.snapshots.join(CURRENT_EPOCH), b"three");
    let error = server.recover().unwrap_err();
    assert!(
        error.to_string().contains("/data/version-2/currentEpoch")
            && error.to_string().contains("three"),
        "{error}"
    );
}

#[test]
fn purge_keeps_snapshots_and_every_log_they_need() {
    let server = Server::with_history(1..=30, &[5, 10, 15, 20, 25]);
    assert_eq!(server.snapshots(), [25, 20, 15, 10, 5, 0]);

    let purged = purge(&server.disk, &server.dirs, 3).unwrap();
    assert_eq!(purged.kept_from, Some(Zxid(15)));
    assert_eq!(server.snapshots(), [25, 20, 15]);
    assert_eq!(
        server.logs(),
        [11, 16, 21, 26],
        "log.b starts before snapshot.f and may reach beyond it"
    );
    assert_eq!(purged.removed.len(), 5);

    // The oldest remaining snapshot can still be replayed to the end.
    server
        .disk
        .remove(&server.dirs.snapshot_path(Zxid(25), Compression::None))
        .unwrap();
    server
        .disk
        .remove(&server.dirs.snapshot_path(Zxid(20), Compression::None))
        .unwrap();
    has_nodes(&server.recover().unwrap(), 1..=30);
}

#[test]
fn purge_counts_complete_snapshots_and_needs_a_readable_one() {
    let server = Server::with_history(1..=30, &[5, 10, 15, 20, 25]);
    server.disk.damage(
        &server.dirs.snapshot_path(Zxid(25), Compression::None),
        |bytes| bytes.truncate(50),
    );
    purge(&server.disk, &server.dirs, 3).unwrap();
    assert_eq!(server.snapshots(), [25, 20, 15, 10]);

    for zxid in [20, 15, 10] {
        server.disk.damage(
            &server.dirs.snapshot_path(Zxid(zxid), Compression::None),
            |bytes| bytes[100] ^= 1,
        );
    }
    let mut tree = Tree::new(Default::default());
    for zxid in 1..=3 {
        apply(&mut tree, zxid);
    }
    server.snapshot(&mut tree, Compression::None);

    let before = (server.snapshots(), server.logs());
    assert!(matches!(
        purge(&server.disk, &server.dirs, 3),
        Err(StorageError::Damaged(_))
    ));
    assert_eq!(
        (server.snapshots(), server.logs()),
        before,
        "nothing is removed"
    );
}

#[test]
fn purge_with_fewer_snapshots_than_to_keep_removes_nothing() {
    let server = Server::with_history(1..=10, &[5]);
    assert!(
        purge(&server.disk, &server.dirs, 3)
            .unwrap()
            .removed
            .is_empty()
    );
    assert_eq!(
        (server.snapshots(), server.logs()),
        (vec![5, 0], vec![1, 6])
    );
}

#[test]
fn installed_snapshot_never_mixes_with_the_old_history() {
    for (snapshots, zxid) in [
        (vec![5], 30),
        (vec![5], 12),
        (vec![5, 15], 12),
        (vec![15], 20),
    ] {
        // The leader's history ends at `zxid`; this server has diverged up to 20.
        let Recovered { mut tree, .. } = Server::with_history(101..=100 + zxid, &[])
            .recover()
            .unwrap();
        tree.set_last_processed(Zxid(zxid));
        let mut calls = 0;
        for stop_at in 1.. {
            let server = Server::with_history(1..=20, &snapshots);
            let mut persister = server.persister(Zxid(20));

            server.disk.fail_call(stop_at, Fault::Stop);
            let done = server.install(&mut persister, &mut tree);
            server.disk.crash(Loss::Random(stop_at));
            server.disk.heal();

            let state = server
                .recover()
                .unwrap_or_else(|e| panic!("{snapshots:?}, {zxid}, stopped at {stop_at}: {e}"));
            let theirs = state.tree.contains("/n101");
            assert!(
                theirs != state.tree.contains("/n1"),
                "{snapshots:?}, {zxid}, stopped at {stop_at}: mixed"
            );
            if theirs {
                has_nodes(&state, 101..=100 + zxid);
                assert_eq!(state.last, Zxid(zxid));
            } else {
                assert!(done.is_err(), "installed and lost");
                has_nodes(&state, 1..=state.last.0);
            }

            if done.is_ok() {
                calls = stop_at;
                break;
            }
        }
        assert!(calls > 5, "stopped at {calls} calls only");
    }
}

#[test]
fn newer_unreadable_snapshot_is_kept() {
    let mut server = Server::with_history(1..=6, &[3]);
    server.options.epochs = true;
    let mut tree = server.recover().unwrap().tree;
    for zxids in [7..=9, 10..=12] {
        zxids.for_each(|zxid| drop(apply(&mut tree, zxid)));
        server.snapshot(&mut tree, Compression::None);
    }
    server.disk.damage(
        &server.dirs.snapshot_path(Zxid(12), Compression::None),
        |bytes| bytes[200] ^= 1,
    );
    assert_eq!(server.recover().unwrap().last, Zxid(9));
    assert_eq!((server.snapshots(), server.logs()), (vec![12, 9], vec![]));
}

#[test]
fn truncation_removes_newer_snapshots() {
    let server = Server::with_history(1..=20, &[8, 15]);
    let state = server.recover().unwrap();
    server
        .persister(state.last)
        .persist(&[Persist::TruncateLog { zxid: Zxid(12) }])
        .unwrap();
    assert_eq!(server.snapshots(), [8, 0]);
    has_nodes(&server.recover().unwrap(), 1..=12);
}

/// A server whose history ended at 6, after installing a leader's snapshot at 10.
fn with_a_leaders_snapshot() -> (Server, Persister, Tree) {
    let server = Server::with_history(1..=6, &[4]);
    let Recovered { mut tree, .. } = Server::with_history(1..=10, &[]).recover().unwrap();
    let mut persister = server.persister(Zxid(6));
    server.install(&mut persister, &mut tree).unwrap();
    (server, persister, tree)
}

#[test]
fn an_installation_does_not_sync_for_each_file_that_it_removes() {
    let calls_with = |snapshots: &[i64]| {
        let server = Server::with_history(1..=20, snapshots);
        let Recovered { mut tree, .. } = Server::with_history(1..=30, &[]).recover().unwrap();
        let mut persister = server.persister(Zxid(20));
        let files = server.snapshots().len() + server.logs().len();

        let before = server.disk.calls();
        server.install(&mut persister, &mut tree).unwrap();
        assert_eq!((server.snapshots(), server.logs()), (vec![30], vec![]));
        server.disk.calls() - before - files as u64
    };
    assert_eq!(calls_with(&[2, 4, 6, 8, 10, 12, 18]), calls_with(&[12, 18]));
}

#[test]
fn cannot_truncate_below_an_installed_snapshot() {
    // No remaining snapshot and log can rebuild an earlier state.
    let (server, mut persister, mut tree) = with_a_leaders_snapshot();
    for zxid in [11, 12] {
        let txn = apply(&mut tree, zxid);
        persister
            .persist(&[Persist::Append {
                zxid: Zxid(zxid),
                txn: txn.into(),
            }])
            .unwrap();
    }

    for zxid in [3, 5, 9] {
        let done = persister
            .persist(&[Persist::TruncateLog { zxid: Zxid(zxid) }])
            .unwrap();
        assert_eq!(
            done,
            [Persisted::CannotTruncate { last: Zxid(12) }],
            "truncation to {zxid}"
        );
        has_nodes(&server.recover().unwrap(), 1..=12);
    }

    // The rejected truncations have no effect.
    let txn = apply(&mut tree, 13);
    persister
        .persist(&[Persist::Append {
            zxid: Zxid(13),
            txn: txn.into(),
        }])
        .unwrap();
    has_nodes(&server.recover().unwrap(), 1..=13);

    for (zxid, left) in [(11, 11), (10, 10)] {
        let done = persister
            .persist(&[Persist::TruncateLog { zxid: Zxid(zxid) }])
            .unwrap();
        assert_eq!(done, [Persisted::Truncated { zxid: Zxid(zxid) }]);
        has_nodes(&server.recover().unwrap(), 1..=left);
    }
}

/// Zxids do not reveal a gap at an epoch boundary.
#[test]
fn lost_leader_snapshot_has_no_fallback() {
    let (server, mut persister, mut tree) = with_a_leaders_snapshot();
    let of_new_epoch = Zxid::new(Epoch(1), 1);
    let txn = apply(&mut tree, of_new_epoch.0).into();
    persister
        .persist(&[Persist::Append {
            zxid: of_new_epoch,
            txn,
        }])
        .unwrap();
    server
        .disk
        .remove(&server.dirs.snapshot_path(Zxid(10), Compression::None))
        .unwrap();

    let error = server.recover().unwrap_err();
    assert!(
        matches!(error, StorageError::LogsWithoutSnapshot { .. }),
        "{error}"
    );
}

#[test]
fn snapshot_between_epochs_prevents_truncation() {
    let old = 0x1_0000_0000;
    let new = 0x2_0000_0000;
    let server = Server::with_history((old + 1..=old + 3).chain(new + 1..=new + 2), &[old + 2]);
    let truncates_to = |zxid| {
        let done = server
            .persister(Zxid(new + 2))
            .persist(&[Persist::TruncateLog { zxid: Zxid(zxid) }])
            .unwrap();
        matches!(done[..], [Persisted::Truncated { .. }])
    };

    // A complete snapshot from a leader whose history reached old + 7.
    let Recovered { mut tree, .. } = Server::with_history([old + 7], &[]).recover().unwrap();
    let theirs = server.snapshot(&mut tree, Compression::None);
    assert!(
        !truncates_to(old + 5),
        "old + 4 to old + 7 may be missing here"
    );

    server.disk.remove(&theirs).unwrap();
    assert!(
        truncates_to(old + 5),
        "the log continues with the next epoch: there was no old + 4"
    );
    assert_eq!(server.recover().unwrap().last, Zxid(old + 3));
}

#[test]
fn the_end_of_the_log_is_kept_for_learners() {
    let mut server = Server::with_history(1..=12, &[3]);
    let recent = |server: &Server| server.recover().unwrap().recent;
    let zxids = |recent: &Recent| {
        recent
            .txns
            .iter()
            .map(|(zxid, _)| zxid.0)
            .collect::<Vec<_>>()
    };

    let none = recent(&server);
    assert_eq!(
        (zxids(&none), none.after),
        (vec![], Zxid(12)),
        "none were requested"
    );

    server.options.recent_max = 4;
    let four = recent(&server);
    assert_eq!((zxids(&four), four.after), (vec![9, 10, 11, 12], Zxid(8)));
    assert_eq!(
        TxnEntry::read(&four.txns[0].1).unwrap().header.zxid,
        Zxid(9)
    );

    server.options.recent_max = 100;
    let all = recent(&server);
    assert_eq!(
        (zxids(&all), all.after),
        ((4..=12).collect(), Zxid(3)),
        "all that follow the snapshot"
    );
}

#[test]
fn recent_transactions_start_after_a_gap() {
    let mut server = Server::with_history(1..=6, &[3]);
    server.options.recent_max = 100;
    // The log begins at 6, the snapshot ends at 3.
    let logs = list_logs(&server.disk, &server.dirs.logs).unwrap();
    let mut reader =
        LogReader::open(Arc::new(server.disk.clone()), &server.dirs.logs, Zxid(6)).unwrap();
    let last = reader.read_next().unwrap().unwrap();
    logs.iter()
        .for_each(|log| server.disk.remove(&log.path).unwrap());
    let mut persister = server.persister(Zxid(5));
    persister
        .persist(&[Persist::Append {
            zxid: Zxid(6),
            txn: last.body,
        }])
        .unwrap();
    persister.close().unwrap();

    // Digests would prove that writes are missing, and recovery would fail.
    server.options.tree.digest_enabled = false;
    let recovered = server.recover().unwrap();
    assert!(recovered.report.log.gap.is_some());
    assert_eq!(
        recovered.recent,
        Recent {
            txns: Vec::new(),
            after: Zxid(6)
        }
    );
}

#[test]
fn oversized_snapshot_node_is_loaded_and_reported() {
    let mut server = Server::with_history(1..=3, &[3]);
    assert_eq!(server.recover().unwrap().report.too_long, None);
    server.options.record_bytes_max = 3;
    let state = server.recover().unwrap();
    has_nodes(&state, 1..=3);
    assert_eq!(state.report.too_long, Some(("/n1".to_string(), 4)));
    server.options.record_bytes_max = 4;
    assert_eq!(server.recover().unwrap().report.too_long, None);
}

#[test]
fn oversized_record_fails_recovery_until_the_limit_is_raised() {
    let mut server = Server::with_history(1..=3, &[]);
    server.options.record_bytes_max = 40;

    let error = server.recover().unwrap_err();
    let StorageError::RecordTooLong {
        zxid, bytes, max, ..
    } = &error
    else {
        panic!("{error}")
    };
    assert_eq!((*zxid, *max), (Zxid(1), 40));
    let text = error.to_string();
    assert!(
        text.contains(&format!("a jute.maxbuffer of at least {bytes}"))
            && text.contains("nothing is lost"),
        "{text}"
    );

    // The failure changed nothing, so a large enough limit recovers everything.
    server.options.record_bytes_max = *bytes;
    has_nodes(&server.recover().unwrap(), 1..=3);
}
