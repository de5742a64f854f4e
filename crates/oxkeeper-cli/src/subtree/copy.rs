//! Copies a subtree, within an ensemble or to another.

use super::change::{Change, Changes, Mode, PAGE, PAGE_BYTES};
use super::entry::Entry;
use super::location::Location;
use super::sequence::{self, Unkept};
use super::walk::{Reads, Walk};
use crate::failure::Failure;
use crate::progress::Progress;
use crate::signals::Signals;

/// Everything about a node that can be copied.
pub(crate) const WHOLE: Reads = Reads {
    data: true,
    acl: true,
    all: true,
    users_only: true,
    depth_max: None,
};

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Tally {
    pub nodes: u64,
    pub changes: u64,
    /// Changes of nodes that were there before.
    pub overwritten: u64,
    /// Ephemeral nodes, which were left out.
    pub ephemerals: u64,
    pub unkept: Unkept,
}

impl Tally {
    pub(crate) fn count(&mut self, changes: &[(String, Change)]) {
        self.changes += changes.len() as u64;
        self.overwritten += changes
            .iter()
            .filter(|(_, change)| change.overwrites())
            .count() as u64;
    }
}

/// Copies a subtree, or only its root. `report` receives each change. After an error, what was
/// copied stays.
pub(crate) async fn copy(
    from: &Location,
    to: &Location,
    is_recursive: bool,
    mode: Mode,
    progress: &Progress,
    report: impl FnMut(&str, &Change),
) -> Result<Tally, Failure> {
    let reads = Reads {
        depth_max: if is_recursive { None } else { Some(0) },
        ..WHOLE
    };
    let mut walk = Walk::new(&from.client, &from.path, reads).reporting(progress);
    let mut ephemerals = 0;

    let next = async || {
        while let Some(node) = walk.next().await.map_err(|error| from.failed(error))? {
            let counter = is_recursive.then(|| sequence::counter(&node.stat));
            match node.into_entry(&from.path) {
                Some(entry) => {
                    return Ok(Some((
                        Entry {
                            has_children: entry.has_children && is_recursive,
                            ..entry
                        },
                        counter,
                    )));
                }
                None => ephemerals += 1,
            }
        }
        Ok(None)
    };

    let tally = write(to, mode, next, report).await?;
    Ok(Tally {
        ephemerals,
        ..tally
    })
}

/// Writes the entries that `next` yields, parents first, each with its sequence counter if that is
/// known. Nodes get their final ACLs even after an error or a signal.
pub(crate) async fn write(
    to: &Location,
    mode: Mode,
    mut next: impl AsyncFnMut() -> Result<Option<(Entry, Option<u32>)>, Failure>,
    mut report: impl FnMut(&str, &Change),
) -> Result<Tally, Failure> {
    let mut signals = Signals::catch()?;
    let mut changes = Changes::new(to, mode);
    let pages = async {
        let mut tally = Tally::default();
        loop {
            let mut page = Vec::new();
            let mut bytes = 0;
            while page.len() < PAGE
                && bytes < PAGE_BYTES
                && let Some((mut entry, counter)) = next().await?
            {
                changes.counters.add(&entry.path, counter);
                // Advancing the counter creates children.
                entry.has_children |= mode.is_restore && counter.is_some();
                bytes += entry.data.len();
                page.push(entry);
            }

            let made = if page.is_empty() {
                changes.advance_counters(&mut tally.unkept).await?
            } else {
                changes.put(&page).await?
            };
            made.iter().for_each(|(path, change)| report(path, change));
            tally.nodes += page.len() as u64;
            tally.count(&made);
            if page.is_empty() {
                return Ok(tally);
            }
        }
    };

    let written = tokio::select! {
        written = pages => written,
        signal = signals.next() => {
            Err(Failure::signalled(signal, "interrupted before all nodes were written"))
        },
    };
    match (written, changes.finish().await) {
        (Err(failure), Err(cleanup)) => Err(failure.followed_by(&cleanup.message)),
        (written, finished) => finished.and(written),
    }
}
