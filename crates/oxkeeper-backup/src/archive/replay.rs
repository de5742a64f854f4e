//! Rebuilds the tree from a segment, holding one transaction at a time.

use super::checksum::{self, damaged};
use super::manifest::{FileEntry, Segment};
use crate::console::Progress;
use crate::error::Result;
use oxkeeper_proto::txn::{TxnEntry, TxnHeader};
use oxkeeper_storage::log::frames::Frames;
use oxkeeper_storage::names::SnapshotFile;
use oxkeeper_storage::snapshot;
use oxkeeper_tree::{Tree, TreeOptions};
use std::iter;
use std::path::Path;

type Headers = Box<dyn Iterator<Item = TxnHeader>>;

/// Independent of the server's settings: digests are always computed, and node owners are kept
/// uninterpreted.
pub(crate) fn tree_options() -> TreeOptions {
    TreeOptions {
        hash_seed: oxkeeper_machine::process::random(),
        ..TreeOptions::default()
    }
}

/// Verifies the segment's checksums, and replays all of it.
pub(crate) fn load(dir: &Path, segment: &Segment) -> Result<Tree> {
    load_prefix(dir, segment, |_| true).map(|(tree, _)| tree)
}

/// Stops at the first transaction that is not `wanted`. Also returns the headers after that one,
/// which are read on demand.
pub(crate) fn load_prefix(
    dir: &Path,
    segment: &Segment,
    wanted: impl Fn(&TxnHeader) -> bool,
) -> Result<(Tree, Headers)> {
    segment
        .files()
        .try_for_each(|file| checksum::verify(dir, file).map(drop))?;

    let disk = |step, file: &FileEntry| {
        Progress::new(format!("{step} {}", file.name), Some(file.bytes)).disk()
    };
    let mut path = dir.join(&segment.snapshot.name);
    let mut tree = {
        let disk = disk("Loading", &segment.snapshot);
        snapshot::load(&*disk, &SnapshotFile::named(&*disk, &path)?, tree_options())?.tree
    };

    if let Some(log) = &segment.log {
        path = dir.join(&log.name);
        let mut frames = Frames::open(&*disk("Replaying", log), &path)?;
        frames
            .header()
            .map_err(|error| damaged(&path, format!("has no header: {error}")))?;

        while tree.last_processed() < segment.last_zxid {
            let unreadable = |error| {
                damaged(
                    &path,
                    format!("cannot be read after {}: {error}", tree.last_processed()),
                )
            };
            let entry = next_entry(&mut frames).map_err(unreadable)?;
            if !wanted(&entry.header) {
                let last = segment.last_zxid;
                let rest =
                    iter::from_fn(move || next_entry(&mut frames).ok().map(|entry| entry.header));
                return Ok((
                    tree,
                    Box::new(rest.take_while(move |header| header.zxid <= last)),
                ));
            }

            tree.replay(&entry);
        }
    }

    if (tree.last_processed(), tree.digest()) != (segment.last_zxid, segment.digest) {
        return Err(damaged(
            &path,
            "is corrupt: it does not produce the tree that the manifest describes",
        ));
    }

    Ok((tree, Box::new(iter::empty())))
}

fn next_entry(frames: &mut Frames) -> std::result::Result<TxnEntry, Box<dyn std::error::Error>> {
    let frame = frames.next_frame()?.ok_or("it ends early")?;
    frames.end_byte()?;
    Ok(TxnEntry::read(&frame.body)?)
}
