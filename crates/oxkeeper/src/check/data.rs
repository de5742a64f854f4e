//! Checks that the data directory opens, by running the server's recovery on an overlay that keeps
//! all writes in memory.

use super::report::{Section, Target};
use oxkeeper_server::shared::options::FileOptions;
use oxkeeper_server::storage::findings::{Finding, Weight};
use oxkeeper_server::storage::frozen_view::freeze;
use oxkeeper_server::storage::internal::pending_warning;
use oxkeeper_server::storage::log::format::{HEADER_BYTES, MAGIC};
use oxkeeper_server::storage::names::{ACCEPTED_EPOCH, CURRENT_EPOCH, DEGRADED_MARKER};
use oxkeeper_server::storage::recovery::resolve::quoted_path;
use oxkeeper_server::storage::recovery::restore::PENDING;
use oxkeeper_server::storage::{
    Disk, RealDisk, RecoverOptions, Recovered, StorageError, recover_member, snapshot,
};
use oxkeeper_types::Zxid;
use oxkeeper_types::internal::is_ttl_owner;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// A record or snapshot that a running server is writing or purging looks like damage. Real damage
/// persists.
const RETRIES: usize = 2;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

struct Outcome {
    last: Zxid,
    nodes: usize,
    memory_needed: u64,
    needs_peers: bool,
    deletes_ttl_nodes: bool,
    digest_mismatch: Option<Zxid>,
    repairs: Vec<Finding>,
    rollback_blockers: Vec<String>,
}

/// Returns the memory that the tree needs, if it opens.
pub(crate) fn check(
    files: &FileOptions,
    config: &Path,
    target: Target,
    votes_with_others: bool,
    out: &mut Section,
) -> Option<u64> {
    let mut outcome = recover(files, target);
    for _ in 0..RETRIES {
        let is_intact = outcome.as_ref().is_ok_and(|outcome| {
            outcome.repairs.is_empty()
                && outcome.rollback_blockers.is_empty()
                && !outcome.needs_peers
        });
        if !is_intact {
            std::thread::sleep(RETRY_PAUSE);
            outcome = recover(files, target);
        }
    }

    let Outcome {
        last,
        nodes,
        memory_needed,
        needs_peers,
        deletes_ttl_nodes,
        digest_mismatch,
        repairs,
        rollback_blockers,
    } = match outcome {
        Ok(outcome) => outcome,
        Err(error) => {
            let error = error.with_config(&quoted_path(config)).to_string();
            out.fail(format!("{error} (`oxkeeper verify` reports on each file)"));
            return None;
        }
    };

    for repair in &repairs {
        out.warn(format!("a start would log: {}", repair.text));
    }

    for blocker in rollback_blockers {
        out.fail(blocker);
    }

    if deletes_ttl_nodes {
        out.fail(
            "the data has TTL nodes, which a start would delete; set extendedTypesEnabled=true",
        );
    }

    let dir = files.dirs.snapshots.display();
    let is_marked = files.dirs.snapshots.join(DEGRADED_MARKER).exists();
    if target == Target::ZooKeeper && (needs_peers || is_marked) {
        out.fail(format!(
            "{dir} has lost data, and ZooKeeper could vote with what is left. Run Oxkeeper until \
             the other servers have repaired it"
        ));
    } else if needs_peers {
        out.fail(format!(
            "{dir} is damaged: the server could not vote until the others repair it. Start it \
             while they serve; `oxkeeper verify` reports on each file"
        ));
    } else if let Some(zxid) = digest_mismatch {
        out.fail(format!(
            "{dir} does not match its digests from zxid {zxid} on, so writes may be missing. \
             Compare the servers with `oxkeeper hash`, and see \"Digest mismatches\" in the \
             restore guide"
        ));
    } else if last.0 <= 0 && votes_with_others && target == Target::ZooKeeper {
        out.fail(format!(
            "{dir} holds no transactions, and ZooKeeper could elect a leader that lacks writes. \
             Run Oxkeeper until this server has caught up; in a new ensemble, connect a client"
        ));
    } else if last.0 <= 0 {
        out.warn(format!(
            "{dir} holds no transactions; check dataDir unless this server is new"
        ));
    } else {
        out.ok(format!("{dir} opens with {nodes} nodes at zxid {last}"));
    }

    match pending_warning(&RealDisk, &files.dirs, &quoted_path(config)) {
        Ok(Some(pending)) if files.recover.epochs && target == Target::ZooKeeper => {
            out.fail(format!("{pending}. Only Oxkeeper can apply it"))
        }
        Ok(Some(pending)) if files.recover.epochs => {
            out.fail(format!("{pending}. To apply it, start the server anyway"))
        }
        Ok(_) => {}
        Err(error) => out.fail(error),
    }

    Some(memory_needed)
}

fn recover(files: &FileOptions, target: Target) -> Result<Outcome, StorageError> {
    // ZooKeeper takes no lock, so assume that a server is running and owns any temporary files.
    let options = RecoverOptions {
        in_service: true,
        ..files.recover.clone()
    };
    let disk = Arc::new(freeze(Arc::new(RealDisk), &files.dirs)?);
    let recovered = recover_member(disk.clone(), &files.dirs, &options)?;
    let rollback_blockers = match target {
        Target::Oxkeeper => Vec::new(),
        Target::ZooKeeper => rollback_blockers(&*disk, files, &recovered)?,
    };

    Ok(Outcome {
        rollback_blockers,
        last: recovered.last,
        nodes: recovered.tree.node_count(),
        memory_needed: recovered.tree.memory().needed(),
        needs_peers: recovered.report.wound.is_some(),
        deletes_ttl_nodes: recovered
            .report
            .stale_sessions
            .iter()
            .copied()
            .any(is_ttl_owner),
        digest_mismatch: recovered.tree.recovery_mismatch(),
        repairs: recovered
            .report
            .findings()
            .into_iter()
            .filter(|finding| finding.weight > Weight::Usual)
            .collect(),
    })
}

/// What Oxkeeper's start repairs, completes or tolerates, and ZooKeeper's does not.
fn rollback_blockers(
    disk: &dyn Disk,
    files: &FileOptions,
    recovered: &Recovered,
) -> Result<Vec<String>, StorageError> {
    const REPAIR: &str = "start Oxkeeper, wait until it serves, stop it and check again";
    let report = &recovered.report;
    let mut blockers = Vec::new();

    if let Some(cut) = &report.log.cut {
        blockers.push(format!(
            "{} ends in a torn record, on which ZooKeeper may fail; {REPAIR}",
            cut.path.display()
        ));
    }
    for path in report.log.removed.iter().filter(|path| lacks_header(path)) {
        blockers.push(format!(
            "{} has no complete header, on which ZooKeeper fails; {REPAIR}",
            path.display()
        ));
    }
    for name in [ACCEPTED_EPOCH, CURRENT_EPOCH] {
        if files.recover.epochs && is_malformed_for_java(&files.dirs.snapshots.join(name)) {
            blockers.push(format!(
                "ZooKeeper cannot read {name}; its first line must hold nothing but the number"
            ));
        }
    }
    if recovered.last.0 > 0 {
        for (name, _) in &report.epochs_derived {
            blockers.push(format!(
                "{name} is missing or stale, on which ZooKeeper may fail; {REPAIR}"
            ));
        }
    }
    if files.dirs.snapshots.join(PENDING).exists() {
        blockers.push(format!(
            "ZooKeeper would ignore the unfinished restore in {PENDING}; {REPAIR}"
        ));
    }
    if let Some((path, bytes)) = &report.too_long {
        blockers.push(format!(
            "ZooKeeper cannot load node {path} with its {bytes} bytes; raise -Djute.maxbuffer"
        ));
    }

    if let Some(file) = &report.snapshot {
        // ZooKeeper expects the trailers that its settings would write. It tolerates the end of
        // the file, but not one trailer in the place of the other.
        let trailers = snapshot::verify(disk, file)?;
        let expected = &files.recover.snapshot;
        let has_digest = trailers.digest.is_some();
        let is_misread = if has_digest {
            !expected.digest && expected.last_processed
        } else {
            expected.digest && trailers.last_processed.is_some()
        };
        if is_misread {
            blockers.push(format!(
                "ZooKeeper can load {} only with digest.enabled={has_digest}; set that, or wait \
                 for the next snapshot",
                file.path.display()
            ));
        }
    }

    Ok(blockers)
}

/// ZooKeeper deletes an empty log by itself.
fn lacks_header(log: &Path) -> bool {
    let mut header = Vec::new();
    File::open(log)
        .and_then(|file| file.take(HEADER_BYTES as u64).read_to_end(&mut header))
        .is_ok_and(|bytes| bytes > 0 && (bytes < HEADER_BYTES || !header.starts_with(&MAGIC)))
}

/// An operator may have edited the file, and ZooKeeper does not trim it.
fn is_malformed_for_java(epoch_file: &Path) -> bool {
    std::fs::read(epoch_file).is_ok_and(|bytes| {
        let text = String::from_utf8_lossy(&bytes);
        text.lines()
            .next()
            .unwrap_or_default()
            .parse::<i64>()
            .is_err()
    })
}
