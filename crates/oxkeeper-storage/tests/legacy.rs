//! The released names still compile and reach their replacements.
#![allow(deprecated)]

#[path = "legacy/decision.rs"]
mod decision;

use crate::server::Server;
use oxkeeper_storage::last_synced::LastSynced;
use oxkeeper_storage::log::LogReader;
use oxkeeper_storage::recovery::resolve::{Decision, Request};
use oxkeeper_storage::{
    Compression, hole, names, recovery, restore, scrub, set_aside, upload, wound,
};
use oxkeeper_types::{Epoch, Millis, Zxid};
use std::sync::Arc;

#[test]
fn released_module_paths_work() {
    assert_eq!(hole::HOLE_BYTES_MAX, recovery::gap::HOLE_BYTES_MAX);
    assert_eq!(
        restore::DataState::Resumed,
        recovery::decision::DataState::Resumed
    );
    assert_eq!(
        set_aside::advice(Zxid(3)),
        recovery::accept_loss::advice(Zxid(3))
    );

    let Server {
        disk,
        dirs,
        options,
    } = Server::with_history(1..=3, &[3]);
    assert!(!wound::is_wounded(&disk, &dirs));
    let mut file = upload::Upload::create(Arc::new(disk.clone()), &dirs).unwrap();
    file.append(
        &disk
            .bytes_of(&dirs.snapshot_path(Zxid(3), Compression::None))
            .unwrap(),
    )
    .unwrap();
    file.keep().unwrap();
    let pending = upload::Pending::find(&disk, &dirs, options.tree)
        .unwrap()
        .unwrap();
    pending
        .commit(Arc::new(disk.clone()), &dirs, Epoch(4), &options)
        .unwrap();
    assert_eq!(
        upload::install(&disk, &dirs, &options).unwrap(),
        Some(Zxid::new(Epoch(5), 0))
    );
}

#[test]
fn released_item_names_work() {
    let Server { disk, dirs, .. } = Server::with_history(1..=3, &[]);
    let mut reader = LogReader::open(Arc::new(disk.clone()), &dirs.logs, Zxid(2))
        .unwrap()
        .beside(&[]);
    assert_eq!(reader.read_next().unwrap().unwrap().zxid, Zxid(2));

    let synced = LastSynced {
        accepted: Epoch(1),
        current: Epoch(1),
        last: Zxid(3),
        logs: Vec::new(),
    };
    assert_eq!(synced.mend_epochs(&disk, &dirs).unwrap().len(), 2);

    wound::mark(&disk, &dirs, "test").unwrap();
    assert!(
        wound::is_wounded(&disk, &dirs)
            && disk
                .bytes_of(&dirs.snapshots.join(names::WOUNDED))
                .is_some()
    );

    let snapshot = dirs.snapshot_path(Zxid::ZERO, Compression::None);
    disk.spoil(&snapshot, 0);
    let found = scrub::scrub(Arc::new(disk), &dirs, Arc::new(|_| Ok(()))).unwrap();
    assert!(
        matches!(&found[..], [scrub::Rotten { path, what: _, is_needed: true }] if *path == snapshot)
    );
}

#[test]
fn released_resolve_methods_return_messages() {
    let Server {
        disk,
        dirs,
        options,
    } = Server::with_history(1..=3, &[]);
    let decision = Decision::Keep(Zxid(2));

    let message: String = decision
        .check(Arc::new(disk.clone()), &dirs, &options)
        .unwrap_err();
    assert!(message.starts_with("this server's history ends at zxid"));
    assert_eq!(
        decision.apply(Arc::new(disk.clone()), &dirs, &options),
        Err(message)
    );

    let request = Request::new(decision, Millis(0), true);
    assert_eq!(request.submit(&disk, &dirs), Ok(()));
    assert_eq!(Request::find(&disk, &dirs, Millis(0)), Some(Ok(request)));
}
