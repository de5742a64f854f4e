//! What writes wait for when the log rolls.

use crate::common::eventually;
use crate::watched_disk::{Call, Gate, WatchedDisk};
use oxkeeper_client::CreateMode;
use oxkeeper_server::TestEnsemble;
use oxkeeper_storage::Dirs;
use oxkeeper_storage::last_synced::LastSynced;
use oxkeeper_storage::names::list_logs;
use oxkeeper_storage::recovery::identity::HistoryRecord;
use std::path::Path;
use std::sync::{Arc, Mutex};

const WRITES: usize = 40;

/// Records the calls of the disk thread, and makes those of the metadata thread pass `gate`.
fn watched(calls: Arc<Mutex<Vec<Call>>>, gate: Gate) -> Arc<WatchedDisk> {
    Arc::new(WatchedDisk::new(move |call| {
        match std::thread::current().name() {
            Some("disk") => calls.lock().unwrap().push(call),
            Some("metadata") => gate.pass(),
            _ => {}
        }
    }))
}

#[test]
fn a_roll_adds_one_directory_sync_and_is_recorded_in_the_background() {
    let calls = Arc::new(Mutex::new(Vec::new()));
    let gate = Gate::default();
    let disk = watched(calls.clone(), gate.clone());

    let builder = TestEnsemble::builder().configure(|id, server| match id {
        1 => server
            .set("snapCount", 10)
            .data_dir("/data")
            .disk(disk.clone()),
        _ => server,
    });
    let mut ensemble = builder.start().unwrap();

    // The disk thread stores the new ensemble's identity, which must not be counted.
    let dirs = Dirs::new(Path::new("/data"), None);
    let identity = || {
        HistoryRecord::load(&*disk, &dirs.snapshots)
            .unwrap()?
            .identity
    };
    eventually("a confirmed identity", || {
        identity().is_some_and(|identity| identity.confirmed)
    });

    // With one follower stopped, every write waits for the watched disk.
    let follower = if ensemble.leader().unwrap() == 2 {
        3
    } else {
        2
    };
    ensemble.stop(follower).unwrap();
    let client = ensemble.member(1).unwrap().connect().unwrap();
    client.create("/first", "", CreateMode::Persistent).unwrap();

    let logs = || {
        Vec::from_iter(
            list_logs(&*disk, &dirs.logs)
                .unwrap()
                .iter()
                .map(|log| log.first),
        )
    };
    let logs_before = logs().len();

    calls.lock().unwrap().clear();
    for n in 0..WRITES {
        client
            .create(&format!("/{n}"), "", CreateMode::Persistent)
            .unwrap();
    }

    let rolls = logs().len() - logs_before;
    let count = |kind| {
        calls
            .lock()
            .unwrap()
            .iter()
            .filter(|call| **call == kind)
            .count()
    };
    assert!(rolls >= 3, "{rolls} rolls");
    assert_eq!(
        [Call::Sync, Call::SyncDir, Call::List].map(count),
        [WRITES, rolls, 0]
    );

    let shut = gate.shut();
    for n in 0..WRITES {
        client
            .create(
                &format!("/{n}/while-metadata-hangs"),
                "",
                CreateMode::Persistent,
            )
            .unwrap();
    }
    drop(shut);

    eventually("every log in .lastSynced", || {
        LastSynced::read(&*disk, &dirs).unwrap().logs == logs()
    });
}
