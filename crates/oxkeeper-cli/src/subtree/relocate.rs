//! Moves a subtree. A source node is deleted only in the version that was copied.

use super::access::check_unmasked;
use super::change::{Changes, Mode};
use super::copy::{WHOLE, write};
use super::delete::{OPERATION_BYTES, TRANSACTION_BYTES_MAX, batches};
use super::entry::{Entry, place};
use super::location::Location;
use super::sequence::{self, Unkept};
use super::walk::{Walk, await_or_retry};
use crate::failure::{Failure, Outcome};
use crate::progress::Progress;
use oxkeeper_client::{ClientError, ErrorCode, Stat, Transaction};

/// Nodes in one transaction.
const NODES_MAX: usize = 500;

/// A source node as it was when it was read.
pub(crate) struct Original {
    path: String,
    stat: Stat,
}

/// A subtree that one transaction can move, parents first.
#[derive(Default)]
pub(crate) struct Atomic {
    originals: Vec<Original>,
    entries: Vec<Entry>,
}

/// Checks that every node can be moved. Returns them if one transaction can do it.
pub(crate) async fn plan(
    from: &Location,
    to: &Location,
    progress: &Progress,
) -> Result<Option<Atomic>, Failure> {
    from.client
        .sync("/")
        .await
        .map_err(|error| from.failed(error))?;

    let mut walk = Walk::new(&from.client, &from.path, WHOLE).reporting(progress);
    let mut atomic = (from.servers == to.servers).then(Atomic::default);
    let mut bytes = 0;
    let overhead = from.prefix().len() + to.prefix().len() + 2 * OPERATION_BYTES;
    while let Some((original, entry)) = next_movable(from, &mut walk).await? {
        let acl_bytes: usize = entry
            .acl
            .iter()
            .map(|acl| 12 + acl.id.scheme.len() + acl.id.id.len())
            .sum();
        bytes += overhead + 2 * entry.path.len() + entry.data.len() + acl_bytes;
        atomic = atomic
            .filter(|atomic| atomic.entries.len() < NODES_MAX && bytes <= TRANSACTION_BYTES_MAX);
        if let Some(atomic) = &mut atomic {
            atomic.originals.push(original);
            atomic.entries.push(entry);
        }
    }
    Ok(atomic)
}

impl Atomic {
    pub(crate) async fn commit(self, from: &Location, to: &Location) -> Result<Unkept, Failure> {
        let untouched = |failure: Failure| failure.followed_by("nothing was moved");
        verify(from, &self.originals, |before, now| before == now)
            .await
            .map_err(untouched)?;

        let creates = self
            .entries
            .iter()
            .fold(from.client.transaction(), |transaction, entry| {
                transaction.create(&place(&to.path, &entry.path), &entry.data, entry.options())
            });
        match self
            .originals
            .iter()
            .rev()
            .fold(creates, delete)
            .commit()
            .await
        {
            Ok(_) => self
                .advance_counters(to)
                .await
                .map_err(|failure| failure.followed_by("the nodes were moved")),
            Err(error) if error.may_have_happened() => Err(from.failed(error)),
            Err(error) => Err(untouched(refusal(from, error))),
        }
    }

    async fn advance_counters(&self, to: &Location) -> Result<Unkept, Failure> {
        let mut changes = Changes::new(to, Mode::default());
        for (entry, original) in self.entries.iter().zip(&self.originals) {
            changes
                .counters
                .add(&entry.path, Some(sequence::counter(&original.stat)));
        }

        let mut unkept = Unkept::default();
        changes.advance_counters(&mut unkept).await?;
        Ok(unkept)
    }
}

/// The first half of a move in several transactions. Returns the nodes to delete, children first.
pub(crate) async fn copy_source(
    from: &Location,
    to: &Location,
    progress: &Progress,
) -> Result<(Vec<Original>, Unkept), Failure> {
    let mut walk = Walk::new(&from.client, &from.path, WHOLE).reporting(progress);
    let mut originals = Vec::new();
    let next = async || {
        let Some((original, entry)) = next_movable(from, &mut walk).await? else {
            return Ok(None);
        };
        let counter = sequence::counter(&original.stat);
        originals.push(original);
        Ok(Some((entry, Some(counter))))
    };

    let tally = write(to, Mode::default(), next, |_, _| {}).await?;
    verify(from, &originals, |before, now| before == now).await?;
    originals.reverse();
    Ok((originals, tally.unkept))
}

/// The second half. Stops at the first node that has changed since it was copied.
pub(crate) async fn delete_source(
    from: &Location,
    originals: &[Original],
    progress: &Progress,
) -> Outcome {
    progress.expect(originals.len());
    for batch in batches(&from.client, originals, NODES_MAX, |original| {
        &original.path
    }) {
        // Our own deletions have changed the fields that describe children.
        verify(from, batch, |before, now| {
            (before.mzxid, before.aversion) == (now.mzxid, now.aversion)
        })
        .await?;

        batch
            .iter()
            .fold(from.client.transaction(), delete)
            .commit()
            .await
            .map_err(|error| refusal(from, error))?;
        progress.advance(batch.len());
    }
    Ok(())
}

async fn next_movable(
    from: &Location,
    walk: &mut Walk,
) -> Result<Option<(Original, Entry)>, Failure> {
    let Some(node) = walk.next().await.map_err(|error| from.failed(error))? else {
        return Ok(None);
    };

    let original = Original {
        path: node.path.clone(),
        stat: node.stat,
    };
    let entry = node.into_entry(&from.path).ok_or_else(|| {
        Failure::new(format!(
            "{} is ephemeral and cannot be moved: stop its owner, or use cp -r",
            original.path
        ))
    })?;
    check_unmasked(&original.path, &entry)?;
    Ok(Some((original, entry)))
}

/// A versioned delete detects new data and new children, but neither a new ACL nor a node that was
/// deleted and created again.
async fn verify(
    from: &Location,
    originals: &[Original],
    is_unchanged: fn(&Stat, &Stat) -> bool,
) -> Outcome {
    from.client
        .sync("/")
        .await
        .map_err(|error| from.failed(error))?;
    for page in originals.chunks(NODES_MAX) {
        let requests: Vec<_> = page
            .iter()
            .map(|original| from.client.exists(&original.path))
            .collect();
        for (Original { path, stat }, request) in page.iter().zip(requests) {
            let now = await_or_retry(request, || from.client.exists(path))
                .await
                .map_err(|error| from.failed(error))?;
            if !now.is_some_and(|now| is_unchanged(stat, &now)) {
                return Err(conflict(path));
            }
        }
    }
    Ok(())
}

fn delete(transaction: Transaction, original: &Original) -> Transaction {
    transaction.delete(&original.path, original.stat.version)
}

fn refusal(from: &Location, error: ClientError) -> Failure {
    if error.is(ErrorCode::BadVersion) || error.is(ErrorCode::NotEmpty) {
        conflict(&from.path)
    } else {
        from.failed(error)
    }
}

fn conflict(path: &str) -> Failure {
    Failure::new(format!("another client changed {path} during the move"))
}
