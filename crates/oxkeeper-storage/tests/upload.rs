//! Restoring an uploaded snapshot, with a crash at every disk operation.

use crate::server::Server;
use oxkeeper_storage::fault_disk::{Fault, Loss};
use oxkeeper_storage::recovery::identity::read_id;
use oxkeeper_storage::recovery::restore::{Pending, Upload, install};
use oxkeeper_storage::{Compression, StorageResult};
use oxkeeper_types::{Epoch, Zxid};
use std::sync::Arc;

fn upload(server: &Server, snapshot: &[u8]) -> StorageResult<()> {
    let mut upload = Upload::create(Arc::new(server.disk.clone()), &server.dirs)?;
    upload.append(snapshot)?;
    assert_eq!(upload.validate(server.options.tree)?, Zxid(3));
    upload.keep()
}

/// What a starting server does before recovery.
fn finish(
    Server {
        disk,
        dirs,
        options,
    }: &Server,
) -> StorageResult<()> {
    install(disk, dirs, options.epochs)?;
    if let Some(pending) = Pending::find(disk, dirs, options.tree)? {
        let highest = pending.epoch;
        pending.commit(Arc::new(disk.clone()), dirs, highest, options)?;
        install(disk, dirs, options.epochs)?;
    }
    Ok(())
}

#[test]
fn a_crash_leaves_the_old_tree_or_the_restored_one() {
    let mut original = Server::with_history(1..=9, &[3]);
    original.options.epochs = true;
    original.put_epochs(4, 4);
    let snapshot = original
        .disk
        .bytes_of(&original.dirs.snapshot_path(Zxid(3), Compression::None))
        .unwrap();
    let nodes = original.recover().unwrap().tree.node_count();
    let old = (Zxid(9), nodes);
    let restored = (Zxid::new(Epoch(5), 0), nodes - 6);
    let copy = || Server {
        disk: original.disk.copy(),
        dirs: original.dirs.clone(),
        options: original.options.clone(),
    };

    let undisturbed = copy();
    let before = undisturbed.disk.calls();
    upload(&undisturbed, &snapshot)
        .and_then(|()| finish(&undisturbed))
        .unwrap();
    let identity = |server: &Server| read_id(&server.disk.copy(), &server.dirs.snapshots).unwrap();
    assert!(identity(&undisturbed).is_some());

    let mut interrupted = 0;
    for call in 0..=undisturbed.disk.calls() - before {
        for loss in [Loss::Nothing, Loss::Everything, Loss::Random(call)] {
            let server = copy();
            server.disk.fail_call(call, Fault::Stop);
            let acknowledged = upload(&server, &snapshot).is_ok();
            interrupted += usize::from(acknowledged && finish(&server).is_err());
            server.disk.crash(loss);

            finish(&server).unwrap();
            let state = server
                .recover()
                .map(|state| (state.last, state.tree.node_count()))
                .unwrap();
            assert_eq!(
                identity(&server),
                identity(&undisturbed).filter(|_| state == restored),
                "call {call}, {loss:?}"
            );
            assert!(
                state == restored || (state == old && !acknowledged),
                "call {call}, {loss:?}: {state:?}"
            );
        }
    }

    assert!(
        interrupted > 30,
        "only {interrupted} crashes hit the installation"
    );
}
