//! The released functions keep their paths and signatures.

#![allow(deprecated)]

use oxkeeper_incident::changes::{Files, FullAccess, Request, changes, export};
use oxkeeper_storage::{Dirs, RealDisk};
use oxkeeper_types::Zxid;
use std::sync::Arc;

fn scan(dirs: Dirs, request: &Request) -> Result<(), String> {
    let files = Files::open(
        Arc::new(RealDisk),
        dirs,
        None,
        Arc::default(),
        Arc::new(|| true),
    )?;
    changes(&files, request, &FullAccess)?;
    export(&files, request, Zxid(1), &FullAccess, usize::MAX).map(drop)
}

#[test]
fn errors_are_strings() {
    let dir = tempfile::tempdir().unwrap();
    let dirs = Dirs::new(dir.path(), None);
    std::fs::create_dir(&dirs.snapshots).unwrap();
    let request = Request {
        path: "/".into(),
        is_recursive: false,
        since: None,
        limit: 1,
    };

    let error = scan(dirs, &request).unwrap_err();

    assert!(error.contains("has no snapshot"), "{error}");
}
