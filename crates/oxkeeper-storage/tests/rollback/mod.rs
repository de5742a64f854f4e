//! Members whose files an operator has removed or replaced.

use super::*;
use oxkeeper_storage::recovery::degraded::recover_and_classify;
use oxkeeper_storage::recovery::rollback::{DataState, approve};
use oxkeeper_tree::Tree;

/// Starts and stops the member.
fn state(server: &Server) -> DataState {
    let (recovered, state) =
        recover_and_classify(Arc::new(server.disk.clone()), &server.dirs, &server.options).unwrap();
    assert!(recovered.report.wound.is_some() || !matches!(state, DataState::RolledBack(_)));
    persister(server, &recovered).close().unwrap();
    state
}

/// `rm version-2/PREFIX*`
fn remove(server: &Server, prefix: &str) {
    for path in files(server) {
        let name = path.file_name().unwrap().to_str().unwrap();
        if name.starts_with(prefix) && !name.starts_with('.') {
            server.disk.lose(&path);
        }
    }
}

fn contents(server: &Server) -> Vec<(Option<Vec<u8>>, PathBuf)> {
    let data = files(server)
        .into_iter()
        .filter(|path| !path.ends_with(DEGRADED_MARKER));
    data.map(|path| (server.disk.bytes_of(&path), path))
        .collect()
}

/// A member restored to the end of epoch 2.
fn restored() -> Server {
    let server = member();
    remove(&server, "log.3");
    server.put_epochs(2, 2);
    server
}

#[test]
fn rolled_back_member_keeps_its_files_and_stays_degraded() {
    for (prefix, last) in [("log.3", z(2, 6)), ("log.", z(2, 3)), ("", 0)] {
        let server = restored();
        remove(&server, prefix);
        let before = contents(&server);
        for removed in ["nothing", DEGRADED_MARKER, "nothing"] {
            assert_eq!(
                state(&server),
                DataState::RolledBack(Zxid(last)),
                "{prefix}"
            );
            assert!(contents(&server) == before, "{prefix}");
            remove(&server, removed);
        }
    }
}

#[test]
fn an_interrupted_repair_still_counts_as_a_rollback() {
    for call in 1.. {
        let server = restored();
        let mut leader_tree = start(&member()).unwrap().tree;
        let mut persister = persister(&server, &start(&server).unwrap());

        server.disk.fail_call(call, Fault::Stop);
        let finished = server.install(&mut persister, &mut leader_tree).is_ok();
        server.disk.crash(Loss::Random(call));
        server.disk.heal();

        assert_eq!(
            state(&server),
            DataState::RolledBack(Zxid(z(2, 6))),
            "call {call}"
        );
        if finished {
            // The files are no longer those that were approved.
            approve(&server.disk, &server.dirs, Zxid(z(2, 6))).unwrap();
            return assert!(call > 10 && start(&server).unwrap().report.wound.is_some());
        }
    }
}

#[test]
fn a_refused_start_changes_nothing() {
    let mut server = member();
    server.options.heals = false;
    server.put_epochs(1, 1);
    server.put(&server.dirs.log_path(Zxid(z(3, 9))), b"");
    server
        .disk
        .damage(&server.dirs.log_path(Zxid(z(3, 1))), |bytes| {
            bytes.truncate(bytes.len() - 5)
        });
    let before = contents(&server);
    assert!(matches!(
        start(&server),
        Err(StorageError::CurrentEpochBehind { .. })
    ));
    assert!(contents(&server) == before);
}

#[test]
fn approved_restore_keeps_the_accepted_epoch_across_crashes() {
    for call in 1.. {
        let server = restored();
        state(&server);
        approve(&server.disk, &server.dirs, Zxid(z(2, 6))).unwrap();

        server.disk.fail_call(call, Fault::Stop);
        let finished = start(&server).is_ok();
        server.disk.crash(Loss::Random(call));
        server.disk.heal();

        assert_eq!(state(&server), DataState::Resumed, "call {call}");
        assert_eq!(
            start(&server).unwrap().epochs,
            Some(Epochs {
                accepted: Epoch(4),
                current: Epoch(2)
            })
        );
        if finished {
            return assert!(call > 10);
        }
    }
}

#[test]
fn an_approval_does_not_cover_a_later_loss() {
    let server = restored();
    approve(&server.disk, &server.dirs, Zxid(z(2, 6))).unwrap();
    let backup = contents(&server);

    let mut recovered = start(&server).unwrap();
    let write = Persist::Append {
        zxid: Zxid(z(5, 1)),
        txn: apply(&mut recovered.tree, z(5, 1)).into(),
    };
    let requests = [
        Persist::AcceptedEpoch(Epoch(5)),
        Persist::CurrentEpoch(Epoch(5)),
        write,
    ];
    persister(&server, &recovered).persist(&requests).unwrap();
    assert_eq!(state(&server), DataState::NotRolledBack);

    remove(&server, "");
    for (bytes, path) in backup
        .into_iter()
        .filter(|(_, path)| !path.ends_with(LAST_SYNCED))
    {
        server.put(&path, &bytes.unwrap());
    }
    assert_eq!(state(&server), DataState::RolledBack(Zxid(z(2, 6))));
}

#[test]
fn corruption_and_gaps_are_not_a_rollback_or_sent_to_peers() {
    for corrupt_at in [None, Some(1), Some(60), Some(260)] {
        let server = member();
        match corrupt_at {
            None => remove(&server, "log.200000004"),
            Some(at) => server
                .disk
                .damage(&server.dirs.log_path(Zxid(z(2, 4))), |bytes| bytes[at] ^= 1),
        }
        assert_eq!(state(&server), DataState::NotRolledBack, "{corrupt_at:?}");
        assert_eq!(
            between(&server, Zxid(z(2, 1)), Zxid(z(3, 2))),
            None,
            "{corrupt_at:?}"
        );
    }
}

#[test]
fn a_blank_snapshot_under_a_later_log_does_not_serve() {
    for trust_empty in [false, true] {
        let mut server = member();
        ["snapshot.", "log.1", "log.2"]
            .iter()
            .for_each(|prefix| remove(&server, prefix));
        server.disk.lose(&server.dirs.snapshots.join(LAST_SYNCED));
        server.options.trust_empty_snapshot = trust_empty;
        if !trust_empty {
            server.snapshot(&mut Tree::new(Default::default()), Default::default());
        }

        assert_eq!(state(&server), DataState::NotRolledBack);
        assert!(
            start(&server)
                .unwrap()
                .report
                .wound
                .unwrap()
                .contains("transactions are missing")
        );
    }
}

#[test]
fn the_operator_can_decide_before_the_first_start() {
    let server = restored();
    accept_loss_after(
        Arc::new(server.disk.clone()),
        &server.dirs,
        &server.options,
        Zxid(z(2, 6)),
    )
    .unwrap();
    assert_eq!(
        start(&server).unwrap().epochs,
        Some(Epochs {
            accepted: Epoch(4),
            current: Epoch(2)
        })
    );

    let server = member();
    remove(&server, "");
    server.put(Path::new("/data/initialize"), b"");
    assert_eq!(start(&server).unwrap().last, Zxid::ZERO);
}
