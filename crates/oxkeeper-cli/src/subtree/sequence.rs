//! Sequence counters of copied nodes.
//!
//! A sequential node's number is the count of children that its parent has ever had. A copied queue
//! would start again at its length, and then fail with `NodeExists` for ever, because a failed
//! create does not count. No request sets the counter, so [`advance`] creates and deletes a child
//! until the counter is right. That works on ZooKeeper too.

use super::delete::{OPERATION_BYTES, TRANSACTION_BYTES_MAX};
use super::location::Location;
use crate::failure::{Failure, Outcome};
use oxkeeper_client::{Client, ClientError, CreateMode, ErrorCode, retry};
use oxkeeper_export::counters::STEPS_MAX;
pub(crate) use oxkeeper_export::counters::{Counters, Wanted, counter};
use oxkeeper_types::path as paths;

/// Deleted in the transaction that creates it, so no read ever returns it.
const PLACEHOLDER: &str = ".oxkeeper-seq";

/// The steps that a copy spends on the counters of parents without sequential children, such as
/// empty queues and locks. They write about 10 MB of transaction log.
pub(crate) const SPARE_STEPS_MAX: u32 = 100_000;

/// The most counters that a note names.
const NAMED_MAX: usize = 20;

/// The counters that a copy has not kept: the path at the target, and the value at the source.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Unkept(pub Vec<(String, u32)>);

impl Unkept {
    /// `None` if all were kept.
    pub(crate) fn note(&self) -> Option<String> {
        let named = self.0.iter().take(NAMED_MAX);
        let mut list = Vec::from_iter(named.map(|(path, counter)| format!("{path} ({counter})")));
        if self.0.len() > NAMED_MAX {
            list.push(format!("{} more", self.0.len() - NAMED_MAX));
        }

        (!list.is_empty()).then(|| {
            format!(
                "note: these sequence counters were not kept: {}. To set one, `export -R` its \
                 node, add \"sequences\":{{\"\":NUMBER}} to the file, and `import -R -f` it",
                list.join(", ")
            )
        })
    }
}

/// `None` if the node does not exist.
pub(crate) async fn read(client: &Client, path: &str) -> Result<Option<u32>, ClientError> {
    Ok(retry(|| client.exists(path)).await?.as_ref().map(counter))
}

/// Refuses an advance that could fill the servers' disks.
pub(crate) fn check_cost(path: &str, from: u32, to: u32) -> Outcome {
    let steps = to.saturating_sub(from);
    if steps <= STEPS_MAX {
        return Ok(());
    }

    Err(Failure::new(format!(
        "{path}: the sequence counter is {from} instead of {to}. Advancing it writes about {} MB \
         of transaction log; `import -R -f` does that",
        u64::from(steps) * step_bytes(path) as u64 / 1_000_000
    )))
}

fn step_bytes(parent: &str) -> usize {
    2 * (OPERATION_BYTES + parent.len() + PLACEHOLDER.len())
}

/// Raises a counter to at least `wanted`. `client` is connected to `target` and may create and
/// delete children of `path`.
pub(crate) async fn advance(
    target: &Location,
    client: &Client,
    path: &str,
    wanted: u32,
) -> Outcome {
    let placeholder = paths::join(path, PLACEHOLDER);
    let mut batch =
        (TRANSACTION_BYTES_MAX / step_bytes(&format!("{}{path}", client.chroot()))).max(1);
    let failed = |error| {
        target
            .failed(error)
            .followed_by(&format!("the sequence counter of {path} is below {wanted}"))
    };

    // Read again each time: other clients may be using the node, and a lost connection leaves the
    // last batch in doubt.
    while let Some(now) = read(client, path)
        .await
        .map_err(failed)?
        .filter(|now| *now < wanted)
    {
        let steps = (now..wanted)
            .take(batch)
            .fold(client.transaction(), |transaction, _| {
                transaction
                    .create(&placeholder, b"", CreateMode::Persistent)
                    .delete(&placeholder, -1)
            });
        match steps.commit().await {
            // The server may remove an empty container at any time.
            Err(error) if error.is(ErrorCode::NoNode) => break,
            // The batch may exceed the server's jute.maxbuffer.
            Err(ClientError::ConnectionLost { .. }) if batch > 1 => batch /= 2,
            Ok(_) => {}
            Err(error) => return Err(failed(error)),
        }
    }
    Ok(())
}
