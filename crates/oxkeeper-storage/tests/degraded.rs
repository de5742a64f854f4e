//! Tests of members that have lost synced data: detection, degraded start and repair.

mod bad_media;
#[path = "rollback/mod.rs"]
mod rollback;

use crate::server::{Server, apply, has_nodes};
use bytes::Bytes;
use oxkeeper_storage::fault_disk::{Fault, FaultDisk, Loss};
use oxkeeper_storage::last_synced::LastSynced;
use oxkeeper_storage::log::{LogOptions, LogWriter};
use oxkeeper_storage::names::{ACCEPTED_EPOCH, CURRENT_EPOCH, DEGRADED_MARKER, LAST_SYNCED};
use oxkeeper_storage::recovery::accept_loss::accept_loss_after;
use oxkeeper_storage::recovery::degraded::recover_and_classify;
use oxkeeper_storage::recovery::gap::txns_between;
use oxkeeper_storage::recovery::identity::{self, HistoryRecord};
use oxkeeper_storage::recovery::resolve::{Decision, Request};
use oxkeeper_storage::recovery::rollback::DataState;
use oxkeeper_storage::recovery::startup::{Epochs, Recovered};
use oxkeeper_storage::scrub::{Pace, scrub};
use oxkeeper_storage::{Dirs, Disk, Persister, StorageError, StorageResult, recover_member};
use oxkeeper_types::history::{HistoryId, Position};
use oxkeeper_types::persist::{Persist, Persisted};
use oxkeeper_types::{Epoch, Millis, Zxid};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const fn z(epoch: i64, counter: i64) -> i64 {
    epoch << 32 | counter
}

fn start(server: &Server) -> StorageResult<Recovered> {
    recover_member(Arc::new(server.disk.clone()), &server.dirs, &server.options)
}

/// The persister that a member would use after this recovery.
fn persister(server: &Server, recovered: &Recovered) -> Persister {
    let options = LogOptions {
        preallocate_bytes: 4096,
        ..LogOptions::default()
    };
    let last = recovered.last;
    let mut log = LogWriter::new(
        Arc::new(server.disk.clone()),
        server.dirs.clone(),
        options,
        last,
    );

    let epochs = recovered.epochs.expect("a member has epochs");
    match recovered.report.wound {
        Some(_) => log.preserve_last_synced(epochs.accepted).unwrap(),
        None => log
            .keep_last_synced(epochs.accepted, epochs.current)
            .unwrap(),
    }
    Persister::new(log)
}

/// A member with three epochs of history, and a snapshot and log roll in the second. It has also
/// accepted a fourth epoch.
fn member() -> Server {
    member_on(Server::new())
}

fn member_on(mut server: Server) -> Server {
    server.options.epochs = true;
    server.options.heals = true;
    let mut recovered = start(&server).unwrap();
    let mut persister = persister(&server, &recovered);

    for (epoch, counters) in [(1, 3), (2, 6), (3, 3)] {
        persister
            .persist(&[
                Persist::AcceptedEpoch(Epoch(epoch)),
                Persist::CurrentEpoch(Epoch(epoch)),
            ])
            .unwrap();
        for counter in 1..=counters {
            let txn = apply(&mut recovered.tree, z(epoch, counter)).into();
            persister
                .persist(&[Persist::Append {
                    zxid: Zxid(z(epoch, counter)),
                    txn,
                }])
                .unwrap();
            if (epoch, counter) == (2, 3) {
                server.snapshot(&mut recovered.tree, Default::default());
                persister.persist(&[Persist::RollLog]).unwrap();
            }
        }
        persister.persist(&[Persist::RollLog]).unwrap();
    }

    persister
        .persist(&[Persist::AcceptedEpoch(Epoch(4))])
        .unwrap();
    persister.close().unwrap();
    server
}

fn files(server: &Server) -> Vec<PathBuf> {
    let entries = server.disk.list(&server.dirs.snapshots).unwrap();
    entries
        .into_iter()
        .map(|entry| server.dirs.snapshots.join(entry.name))
        .collect()
}

fn copy(server: &Server) -> Server {
    Server {
        disk: server.disk.copy(),
        dirs: server.dirs.clone(),
        options: server.options.clone(),
    }
}

/// Starts the member and returns whether it is degraded. Asserts that it either has all synced data
/// or claims no history, and that it remembers its accepted epoch.
fn starts_degraded(server: &Server, what: &str) -> bool {
    let recovered = start(server).unwrap_or_else(|error| panic!("{what}: {error}"));
    let epochs = recovered.epochs.unwrap();

    match &recovered.report.wound {
        None => {
            assert_eq!(recovered.last, Zxid(z(3, 3)), "{what}");
            assert_eq!(recovered.tree.node_count(), 5 + 12, "{what}");
            assert_eq!(
                epochs,
                Epochs {
                    accepted: Epoch(4),
                    current: Epoch(3)
                },
                "{what}"
            );
            false
        }
        Some(reason) => {
            assert_eq!(
                (recovered.last, epochs.accepted),
                (Zxid::NONE, Epoch(4)),
                "{what}: {reason}"
            );
            assert!(
                server
                    .disk
                    .exists(&server.dirs.snapshots.join(DEGRADED_MARKER)),
                "{what}"
            );
            true
        }
    }
}

#[test]
fn any_missing_file_is_harmless_or_detected() {
    let intact = member();
    assert!(!starts_degraded(&copy(&intact), "nothing is lost"));
    let mut degraded = Vec::new();
    for path in files(&intact) {
        let server = copy(&intact);
        server.disk.remove(&path).unwrap();
        if starts_degraded(&server, &format!("without {}", path.display())) {
            degraded.push(path.file_name().unwrap().to_string_lossy().into_owned());
        }
    }
    // The older snapshot and logs are not needed. `.lastSynced` restores `acceptedEpoch`, but
    // cannot prove `currentEpoch`.
    assert_eq!(degraded, ["currentEpoch", "log.200000004", "log.300000001"]);
}

#[test]
fn any_flipped_bit_is_harmless_or_detected() {
    let intact = member();
    let mut degraded = 0;
    for path in files(&intact) {
        let bytes = intact.disk.bytes_of(&path).unwrap();
        let written = bytes
            .iter()
            .rposition(|byte| *byte != 0)
            .map_or(0, |last| last + 1);
        for at in (0..written).flat_map(|at| [at * 8 + at % 8, at * 8 + (at + 3) % 8]) {
            let server = copy(&intact);
            server
                .disk
                .damage(&path, |bytes| bytes[at / 8] ^= 1 << (at % 8));
            let what = format!("bit {at} of {}", path.display());

            // A corrupted, higher `acceptedEpoch` only makes the server stricter.
            let accepted = server
                .disk
                .bytes_of(&server.dirs.snapshots.join(ACCEPTED_EPOCH))
                .unwrap();
            let promised: i64 = String::from_utf8_lossy(&accepted).parse().unwrap_or(0);
            if promised <= 4 {
                degraded += usize::from(starts_degraded(&server, &what));
            } else {
                let recovered = start(&server).unwrap();
                assert_eq!(
                    recovered.epochs.unwrap().accepted,
                    Epoch(promised),
                    "{what}"
                );
            }
        }
    }

    assert!(degraded > 100, "{degraded} bits mattered");
}

/// Later updates of `.lastSynced` must not forget the missing file.
#[test]
fn log_lost_while_running_is_detected_at_the_next_start() {
    let server = member();
    let recovered = start(&server).unwrap();
    let mut persister = persister(&server, &recovered);
    server.disk.lose(&server.dirs.log_path(Zxid(z(2, 4))));
    persister
        .persist(&[Persist::AcceptedEpoch(Epoch(5))])
        .unwrap();
    persister.close().unwrap();
    let wound = start(&server).unwrap().report.wound;
    assert!(
        wound
            .as_ref()
            .is_some_and(|reason| reason.contains("log.200000004")),
        "{wound:?}"
    );
}

#[test]
fn gap_beyond_last_synced_is_detected() {
    // The end of a lost log is in neither the snapshot nor `.lastSynced`.
    let mut server = Server::new();
    server.options.epochs = true;
    server.options.heals = true;
    let mut recovered = start(&server).unwrap();
    let mut persister = persister(&server, &recovered);
    persister
        .persist(&[
            Persist::AcceptedEpoch(Epoch(1)),
            Persist::CurrentEpoch(Epoch(1)),
        ])
        .unwrap();

    let last_synced_path = server.dirs.snapshots.join(LAST_SYNCED);
    let mut synced = Vec::new();
    for counter in 1..=6 {
        let txn = apply(&mut recovered.tree, z(1, counter)).into();
        persister
            .persist(&[Persist::Append {
                zxid: Zxid(z(1, counter)),
                txn,
            }])
            .unwrap();
        match counter {
            3 => {
                server.snapshot(&mut recovered.tree, Default::default());
                synced = server.disk.bytes_of(&last_synced_path).unwrap();
            }
            5 => drop(persister.persist(&[Persist::RollLog]).unwrap()),
            _ => {}
        }
    }

    drop(persister);
    server.put(&last_synced_path, &synced);
    assert!(
        start(&copy(&server)).unwrap().report.wound.is_none(),
        "nothing is lost"
    );

    server
        .disk
        .remove(&server.dirs.log_path(Zxid(z(1, 1))))
        .unwrap();
    let report = start(&server).unwrap().report;
    assert!(
        report.wound.is_some() || report.hole.is_some(),
        "{report:?}"
    );
}

#[test]
fn missing_epoch_file_is_restored_from_last_synced() {
    let server = member();
    server
        .disk
        .remove(&server.dirs.snapshots.join(ACCEPTED_EPOCH))
        .unwrap();
    let recovered = start(&server).unwrap();
    assert_eq!(
        recovered.report.epochs_derived,
        [(ACCEPTED_EPOCH, Epoch(4))]
    );
    assert_eq!(
        server
            .disk
            .bytes_of(&server.dirs.snapshots.join(ACCEPTED_EPOCH))
            .unwrap(),
        b"4"
    );
}

#[test]
fn later_changes_by_zookeeper_are_not_a_loss() {
    // ZooKeeper followed in epoch 5 and truncated the log, without updating `.lastSynced`.
    let server = member();
    server.put_epochs(5, 5);
    server
        .disk
        .remove(&server.dirs.log_path(Zxid(z(3, 1))))
        .unwrap();
    let recovered = start(&server).unwrap();
    assert_eq!(
        (recovered.last, recovered.report.wound),
        (Zxid(z(2, 6)), None)
    );
}

#[test]
fn member_stays_degraded_until_fully_synchronised() {
    let server = member();
    server
        .disk
        .damage(&server.dirs.log_path(Zxid(z(3, 1))), |bytes| bytes[40] ^= 1);
    let mut leader_tree = start(&member()).unwrap().tree;
    let degraded = start(&server).unwrap();
    assert!(degraded.report.wound.is_some() && degraded.report.hole.is_some());

    let mut persister = persister(&server, &degraded);
    server.install(&mut persister, &mut leader_tree).unwrap();
    // After a crash here the files are readable, but may still lack acknowledged writes.
    assert!(start(&copy(&server)).unwrap().report.wound.is_some());

    let txn = apply(&mut leader_tree, z(3, 4)).into();
    let done = persister.persist(&[
        Persist::Append {
            zxid: Zxid(z(3, 4)),
            txn,
        },
        Persist::AcceptedEpoch(Epoch(5)),
        Persist::CurrentEpoch(Epoch(5)),
        Persist::Healed,
    ]);
    assert_eq!(done.unwrap().last(), Some(&Persisted::Healed));
    let repaired = start(&server).unwrap();
    assert_eq!(
        (repaired.last, repaired.report.wound.as_deref()),
        (Zxid(z(3, 4)), None)
    );
    assert_eq!(
        repaired.epochs,
        Some(Epochs {
            accepted: Epoch(5),
            current: Epoch(5)
        })
    );
    assert!(
        !server
            .disk
            .exists(&server.dirs.snapshots.join(DEGRADED_MARKER))
    );
}

/// The transactions between two zxids, or `None` if this member's log does not connect them.
fn between(server: &Server, after: Zxid, before: Zxid) -> Option<Vec<Bytes>> {
    let mut txns = Vec::new();
    let mut take = |txn| {
        txns.push(txn);
        true
    };
    txns_between(&server.disk, &server.dirs, after, before, &mut take)
        .unwrap_or(false)
        .then_some(txns)
}

/// Starts the member and refills its gaps from `donor`. Meanwhile it accepts an epoch, as a
/// degraded member can.
fn fill(server: &Server, donor: &Server) -> Recovered {
    let mut recovered = start(server).unwrap();
    while let Some(hole) = recovered.report.hole.take() {
        let options = LogOptions {
            preallocate_bytes: 4096,
            ..LogOptions::default()
        };
        let disk: Arc<dyn Disk> = Arc::new(server.disk.clone());
        let mut log = LogWriter::new(disk, server.dirs.clone(), options, Zxid::NONE);
        log.keep_evidence();
        Persister::new(log)
            .persist(&[Persist::AcceptedEpoch(Epoch(5))])
            .unwrap();

        let donated = between(donor, hole.after, hole.before).expect("the donor is intact");
        assert!(
            hole.fill(&server.disk, &server.dirs, &donated).unwrap(),
            "{hole:?}"
        );
        recovered = start(server).unwrap();
    }
    recovered
}

#[test]
fn gap_is_refilled_from_another_member() {
    let intact = member();
    let mut filled = 0;
    let mut others = 0;
    for path in files(&intact)
        .into_iter()
        .filter(|path| path.to_string_lossy().contains("log."))
    {
        let bytes = intact.disk.bytes_of(&path).unwrap();
        let written = bytes
            .iter()
            .rposition(|byte| *byte != 0)
            .map_or(0, |last| last + 1);

        // Corrupt single bytes, then the first two transactions, then remove the whole file.
        for offsets in (0..written)
            .step_by(3)
            .map(|at| vec![at])
            .chain([vec![60, 180], vec![]])
        {
            let server = copy(&intact);
            match offsets.is_empty() {
                true => server.disk.lose(&path),
                false => server
                    .disk
                    .damage(&path, |bytes| offsets.iter().for_each(|at| bytes[*at] ^= 4)),
            }

            let had_hole = start(&copy(&server)).unwrap().report.hole.is_some();
            let recovered = fill(&server, &intact);
            let what = format!("{}, bytes {offsets:?}", path.display());
            if recovered.report.wound.is_some() {
                others += 1;
                continue;
            }

            filled += usize::from(had_hole);
            assert_eq!(
                (recovered.last, recovered.tree.node_count()),
                (Zxid(z(3, 3)), 5 + 12),
                "{what}"
            );
            assert!(
                !server
                    .disk
                    .exists(&server.dirs.snapshots.join(DEGRADED_MARKER)),
                "{what}"
            );
            has_nodes(
                &recovered,
                [(1, 3), (2, 6), (3, 3)]
                    .into_iter()
                    .flat_map(|(e, n)| (1..=n).map(move |n| z(e, n))),
            );
        }
    }

    assert!(
        filled > 100 && others > 10,
        "{filled} gaps were filled, {others} tails were lost"
    );
}

#[test]
fn donor_with_other_corruption_can_fill_a_gap() {
    let server = member();
    let donor = member();
    let log = Zxid(z(2, 4));
    // Corrupt the third of three records here, and the first on the donor, which precedes the
    // requested range.
    server
        .disk
        .damage(&server.dirs.log_path(log), |bytes| bytes[260] ^= 1);
    donor
        .disk
        .damage(&donor.dirs.log_path(log), |bytes| bytes[60] ^= 1);
    let hole = start(&server).unwrap().report.hole.unwrap();
    assert_eq!((hole.after, hole.before), (Zxid(z(2, 5)), Zxid(z(3, 1))));
    assert_eq!(fill(&server, &donor).last, Zxid(z(3, 3)));
}

#[test]
fn crash_while_filling_a_gap_is_recoverable() {
    let intact = member();
    for call in 1.. {
        let server = copy(&intact);
        server.disk.lose(&intact.dirs.log_path(Zxid(z(2, 4))));
        let hole = start(&server).unwrap().report.hole.unwrap();
        assert_eq!((hole.after, hole.before), (Zxid(z(2, 3)), Zxid(z(3, 1))));
        let donated = between(&intact, hole.after, hole.before).unwrap();
        server.disk.fail_call(call, Fault::Stop);
        let done = hole.fill(&server.disk, &server.dirs, &donated);
        server.disk.crash(Loss::Random(call));
        assert_eq!(fill(&server, &intact).last, Zxid(z(3, 3)), "call {call}");
        if done.is_ok() {
            assert!(call > 4);
            return;
        }
    }
}

#[test]
fn transactions_that_do_not_fit_the_gap_are_rejected() {
    let intact = member();
    let server = member();
    server
        .disk
        .damage(&server.dirs.log_path(Zxid(z(2, 4))), |bytes| bytes[60] ^= 1);
    let hole = start(&server).unwrap().report.hole.unwrap();
    let range = |after, before| between(&intact, Zxid(after), Zxid(before));
    let right = between(&intact, hole.after, hole.before).unwrap();
    assert_eq!(
        (hole.after, hole.before, right.len()),
        (Zxid(z(2, 3)), Zxid(z(2, 5)), 1)
    );

    let before = server
        .disk
        .bytes_of(&server.dirs.log_path(Zxid(z(2, 4))))
        .unwrap();
    let broken = vec![right[0].slice(..40)];
    for wrong in [
        Vec::new(),
        range(z(2, 4), z(2, 6)).unwrap(),
        range(z(2, 3), z(2, 6)).unwrap(),
        broken,
    ] {
        assert!(
            !hole.fill(&server.disk, &server.dirs, &wrong).unwrap(),
            "{wrong:?}"
        );
    }
    assert_eq!(
        server
            .disk
            .bytes_of(&server.dirs.log_path(Zxid(z(2, 4))))
            .unwrap(),
        before
    );

    // A member that lacks one side of the gap, or has the same gap, cannot supply it.
    assert_eq!(
        (
            range(z(3, 2), z(3, 4)),
            between(&server, hole.after, hole.before)
        ),
        (None, None)
    );
}

#[test]
fn truncation_of_a_corrupt_log_is_refused_without_changes() {
    let server = member();
    let recovered = start(&server).unwrap();
    let mut persister = persister(&server, &recovered);
    let log = server.dirs.log_path(Zxid(z(2, 4)));
    server.disk.damage(&log, |bytes| bytes[60] ^= 1);
    let before = server.disk.bytes_of(&log);

    let done = persister
        .persist(&[Persist::TruncateLog {
            zxid: Zxid(z(2, 6)),
        }])
        .unwrap();
    assert_eq!(
        done,
        [Persisted::CannotTruncate {
            last: Zxid(z(3, 3))
        }]
    );
    assert_eq!(
        (server.disk.bytes_of(&log), server.snapshots()),
        (before, vec![z(2, 3), 0])
    );
}

#[test]
fn without_peers_the_operator_must_accept_the_loss() {
    let mut server = member();
    server
        .disk
        .damage(&server.dirs.log_path(Zxid(z(3, 1))), |bytes| bytes[40] ^= 1);
    assert!(start(&server).unwrap().report.wound.is_some());

    server.options.heals = false;
    let refusal = start(&server).unwrap_err();
    assert!(
        matches!(&refusal, StorageError::Damaged(damage) if damage.path.ends_with("log.300000001")),
        "{refusal}"
    );

    let disk: Arc<dyn Disk> = Arc::new(server.disk.clone());
    accept_loss_after(disk, &server.dirs, &server.options, Zxid(z(2, 6))).unwrap();
    for peers_can_repair in [false, true] {
        server.options.heals = peers_can_repair;
        let state = start(&server).unwrap();
        assert_eq!(
            (state.last, state.report.wound.as_deref()),
            (Zxid(z(2, 6)), None)
        );
        has_nodes(
            &state,
            (1..=3).map(|n| z(1, n)).chain((1..=6).map(|n| z(2, n))),
        );
    }
}

#[test]
fn corrupt_last_synced_is_ignored() {
    let server = member();
    let read = |disk: &FaultDisk| LastSynced::read(disk, &server.dirs);
    let synced = read(&server.disk).unwrap();
    assert_eq!(
        (synced.accepted, synced.current, synced.last),
        (Epoch(4), Epoch(3), Zxid(z(3, 3)))
    );

    let path = server.dirs.snapshots.join(LAST_SYNCED);
    for at in 0..server.disk.bytes_of(&path).unwrap().len() {
        let disk = server.disk.copy();
        disk.damage(&path, |bytes| bytes[at] ^= 1);
        assert_eq!(read(&disk), None, "byte {at}");
    }

    assert_eq!(LastSynced::read(&FaultDisk::new(), &server.dirs), None);
    assert!(
        server
            .disk
            .exists(Path::new(&server.dirs.snapshots.join(CURRENT_EPOCH)))
    );
}

#[test]
fn scrub_finds_corruption_and_whether_recovery_needs_the_file() {
    let server = member();
    let unthrottled: Pace = Arc::new(|_| Ok(()));
    let run_scrub = |server: &Server| {
        scrub(
            Arc::new(server.disk.clone()),
            &server.dirs,
            unthrottled.clone(),
        )
        .unwrap()
    };
    assert_eq!(run_scrub(&server), []);

    let found = |name: &str, at: usize| {
        let server = copy(&server);
        server
            .disk
            .damage(&server.dirs.snapshots.join(name), |bytes| bytes[at] ^= 4);
        let found = run_scrub(&server);
        assert!(
            found.len() <= 1 && found.iter().all(|file| file.path.ends_with(name)),
            "{found:?}"
        );
        found.first().map(|file| file.is_needed)
    };

    assert_eq!(found("snapshot.200000003", 60), Some(true));
    assert_eq!(found("snapshot.0", 60), Some(false));
    assert_eq!(found("log.200000004", 60), Some(true));
    assert_eq!(found("log.200000004", 24), Some(true), "a length");
    assert_eq!(found("log.100000001", 60), Some(false));
    assert_eq!(found("log.300000001", 60), None, "the live log is skipped");

    // The pace callback can cancel the scrub.
    let cancel: Pace = Arc::new(|_| Err(std::io::Error::other("over")));
    assert!(scrub(Arc::new(server.disk.clone()), &server.dirs, cancel).is_err());
}

#[test]
fn a_member_without_its_log_volume_is_degraded_until_that_returns() {
    let server = member_on(Server::with_dirs(Dirs::new(
        Path::new("/data"),
        Some(Path::new("/logs")),
    )));
    let record = identity::reconcile(None, &start(&server).unwrap(), &server.dirs, &mut || 1);
    record.store(&server.disk, &server.dirs).unwrap();
    // As with forceSync=no.
    server
        .disk
        .remove(&server.dirs.snapshots.join(LAST_SYNCED))
        .unwrap();

    let snapshots = server.snapshots();
    let unmounted = Dirs::new(Path::new("/data"), Some(Path::new("/empty")));
    for _ in 0..2 {
        let (recovered, state) =
            recover_and_classify(Arc::new(server.disk.clone()), &unmounted, &server.options)
                .unwrap();
        assert!(
            recovered
                .report
                .wound
                .unwrap()
                .contains("Mount that volume")
        );
        assert_eq!(
            (state, &server.snapshots()),
            (DataState::RolledBack(Zxid(z(2, 3))), &snapshots)
        );
        record.store(&server.disk, &unmounted).unwrap();
    }

    let recovered = start(&server).unwrap();
    assert_eq!(
        (recovered.last, recovered.report.wound),
        (Zxid(z(3, 3)), None)
    );
}

#[test]
fn keeping_a_history_ends_the_degraded_state_and_needs_its_last_zxid() {
    let server = member();
    server
        .disk
        .remove(&server.dirs.log_path(Zxid(z(3, 1))))
        .unwrap();
    assert!(start(&server).unwrap().report.wound.is_some());

    let keep = |last| {
        Decision::Keep(Zxid(last)).apply_at(
            None,
            Arc::new(server.disk.clone()),
            &server.dirs,
            &server.options,
        )
    };
    assert!(
        keep(z(3, 3))
            .unwrap_err()
            .to_string()
            .contains("ends at zxid 0x200000006")
    );

    keep(z(2, 6)).unwrap();
    assert_eq!(start(&server).unwrap().last, Zxid(z(2, 6)));
    assert!(
        HistoryRecord::load(&server.disk, &server.dirs.snapshots)
            .unwrap()
            .unwrap()
            .is_chosen
    );
}

#[test]
fn a_resolve_request_expires_and_is_taken_once() {
    let Server { disk, dirs, .. } = member();
    let [request, other] =
        [100_000, 100_001].map(|time| Request::new(Decision::Keep(Zxid(26)), Millis(time), true));
    request.store(&disk, &dirs).unwrap();
    assert!(other.store(&disk, &dirs).is_err());
    assert_eq!(
        Request::load(&disk, &dirs, Millis(101_000))
            .unwrap()
            .unwrap(),
        request
    );
    assert!(
        [0, 200_000]
            .iter()
            .all(|now| Request::load(&disk, &dirs, Millis(*now)).unwrap().is_err())
    );

    assert!(Request::take(&disk, &dirs).unwrap() && !Request::take(&disk, &dirs).unwrap());
    request.report(&disk, &dirs, &Err("no".into())).unwrap();
    assert_eq!(other.take_outcome(&disk, &dirs).unwrap(), None);
    assert_eq!(
        request.take_outcome(&disk, &dirs).unwrap(),
        Some(Err("no".into()))
    );
}

#[test]
fn a_restored_identity_does_not_describe_files_from_before_the_restore() {
    let server = member();
    let origin = Position {
        zxid: Zxid(z(104, 0)),
        digest: 1,
    };
    let id = HistoryId::restored(Some(HistoryId::new(7)), origin);
    identity::write_restored(&server.disk, &server.dirs.snapshots, id, origin).unwrap();
    let matching = HistoryRecord::load_matching(&server.disk, &server.dirs).unwrap();
    let record = identity::reconcile(matching, &start(&server).unwrap(), &server.dirs, &mut || 1);
    assert_eq!((record.identity, record.is_trusted), (None, false));
}
