//! Checks that the data directory opens, by running the server's recovery on an overlay that keeps
//! all writes in memory.

use super::report::Section;
use oxkeeper_server::shared::options::FileOptions;
use oxkeeper_server::storage::findings::{Finding, Weight};
use oxkeeper_server::storage::frozen_view::freeze;
use oxkeeper_server::storage::internal::pending_warning;
use oxkeeper_server::storage::recovery::resolve::quoted_path;
use oxkeeper_server::storage::{RealDisk, RecoverOptions, StorageError, recover_member};
use oxkeeper_types::Zxid;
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
    digest_mismatch: Option<Zxid>,
    repairs: Vec<Finding>,
}

/// Returns the memory that the tree needs, if it opens.
pub(crate) fn check(files: &FileOptions, config: &Path, out: &mut Section) -> Option<u64> {
    let mut outcome = recover(files);
    for _ in 0..RETRIES {
        let is_intact = outcome
            .as_ref()
            .is_ok_and(|outcome| outcome.repairs.is_empty() && !outcome.needs_peers);
        if !is_intact {
            std::thread::sleep(RETRY_PAUSE);
            outcome = recover(files);
        }
    }

    let Outcome {
        last,
        nodes,
        memory_needed,
        needs_peers,
        digest_mismatch,
        repairs,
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

    let dir = files.dirs.snapshots.display();
    if needs_peers {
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
    } else if last.0 <= 0 {
        out.warn(format!(
            "{dir} holds no transactions; check dataDir unless this server is new"
        ));
    } else {
        out.ok(format!("{dir} opens with {nodes} nodes at zxid {last}"));
    }

    match pending_warning(&RealDisk, &files.dirs, &quoted_path(config)) {
        Ok(Some(pending)) if files.recover.epochs => {
            out.fail(format!("{pending}. To apply it, start the server anyway"))
        }
        Ok(_) => {}
        Err(error) => out.fail(error),
    }

    Some(memory_needed)
}

fn recover(files: &FileOptions) -> Result<Outcome, StorageError> {
    // ZooKeeper takes no lock, so assume that a server is running and owns any temporary files.
    let options = RecoverOptions {
        in_service: true,
        ..files.recover.clone()
    };
    let recovered = recover_member(
        Arc::new(freeze(Arc::new(RealDisk), &files.dirs)?),
        &files.dirs,
        &options,
    )?;

    Ok(Outcome {
        last: recovered.last,
        nodes: recovered.tree.node_count(),
        memory_needed: recovered.tree.memory().needed(),
        needs_peers: recovered.report.wound.is_some(),
        digest_mismatch: recovered.tree.recovery_mismatch(),
        repairs: recovered
            .report
            .findings()
            .into_iter()
            .filter(|finding| finding.weight > Weight::Usual)
            .collect(),
    })
}
