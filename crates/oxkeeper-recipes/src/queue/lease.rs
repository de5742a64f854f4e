//! Leases on queue items. The item stays in the queue, and an ephemeral node of the same name under
//! the lock path excludes other consumers.

use super::QueueError;
use super::item;
use super::line::{Line, watch_children};
use crate::cleanup;
use crate::core::is_certain;
use crate::paths::child;
use crate::retry::{create, until_response};
use oxkeeper_client::{Client, ClientError, CreateMode, ErrorCode};
use std::time::Instant;
use uuid::Uuid;

/// An exclusive claim on a queue node. The node becomes available again if the lease is dropped or
/// the session ends.
///
/// ```no_run
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_recipes::QueueError> {
/// let jobs = oxkeeper_recipes::Queue::new(&client, "/jobs");
/// let lease = jobs.lease("/jobs-locks").await?;
/// for job in lease.items() {
///     println!("{}", String::from_utf8_lossy(job));
/// }
/// lease.done().await?; // removes the node from the queue
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Lease {
    held: Held,
    /// The node in the queue.
    node: String,
    items: Vec<Vec<u8>>,
}

/// A lock node that we have created or may have created. Dropping this deletes it in the
/// background.
#[derive(Debug)]
struct Held {
    client: Client,
    path: String,
    /// The node's data, which distinguishes it from another consumer's node of the same name.
    id: String,
    is_gone: bool,
}

/// Waits for an unleased item and leases it. It also watches the lock path, because releasing a
/// lease does not change the queue.
pub(crate) async fn wait(line: &Line, locks: &str) -> Result<Lease, QueueError> {
    loop {
        let (_, freed) = watch_children(&line.client, locks).await?;
        let (names, changed) = line.names_and_watch().await?;
        let (due, next) = line.split_due(names);

        for name in &due {
            if let Some(lease) = hold(line, locks, name).await? {
                return Ok(lease);
            }
        }

        tokio::select! {
            waited = line.wait(changed, next) => waited?,
            event = freed => drop(event?),
        }
    }
}

/// `None` if another consumer has leased or removed it.
async fn hold(line: &Line, locks: &str, name: &str) -> Result<Option<Lease>, QueueError> {
    let Some(held) = Held::new(&line.client, &child(locks, name)).await? else {
        return Ok(None);
    };
    let Some((data, _)) = line.read(name).await? else {
        return Ok(None);
    };

    match item::from_bytes(&data) {
        Ok(items) => Ok(Some(Lease {
            held,
            node: line.path(name),
            items,
        })),
        Err(error) => {
            line.remove(name, -1).await?;
            Err(QueueError::Damaged {
                path: line.path(name),
                reason: error.to_string(),
                data,
            })
        }
    }
}

impl Held {
    /// `None` if another consumer holds the lock.
    async fn new(client: &Client, path: &str) -> Result<Option<Held>, ClientError> {
        let client = client.clone();
        let path = path.to_string();
        let id = Uuid::new_v4().to_string();
        let mut held = Held {
            client,
            path,
            id,
            is_gone: false,
        };

        let is_new = create(
            &held.client,
            &held.path,
            held.id.as_bytes(),
            CreateMode::Ephemeral,
        )
        .await?;
        if is_new || held.is_ours().await? {
            return Ok(Some(held));
        }

        held.is_gone = true;
        Ok(None)
    }

    async fn is_ours(&self) -> Result<bool, ClientError> {
        match until_response(|| self.client.get(&self.path)).await {
            Ok((data, _)) => Ok(data == self.id.as_bytes()),
            Err(error) if error.is(ErrorCode::NoNode) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Deletes the node only if it is ours. Waits first for a create that is still in flight.
    async fn remove(&self) -> Result<(), ClientError> {
        // Every retry rechecks ownership: after a lost response, the name may already be another
        // consumer's lock.
        until_response(|| async {
            self.client.sync(&self.path).await?;
            if !self.is_ours().await? {
                return Ok(());
            }
            match self.client.delete(&self.path, -1).await {
                Err(error) if error.is(ErrorCode::NoNode) => Ok(()),
                result => result,
            }
        })
        .await
    }
}

impl Lease {
    /// The node's items.
    pub fn items(&self) -> &[Vec<u8>] {
        &self.items
    }

    /// Whether the session is known to be alive. If not, another consumer may have leased the node.
    pub fn is_held(&self) -> bool {
        is_certain(Instant::now(), self.held.client.lives_until())
    }

    /// Removes the node from the queue. Fails with [`ErrorCode::NoNode`] if the node or its lock no
    /// longer exists. After cancellation, or an error for which [`ClientError::may_have_happened`]
    /// is true, the node is either removed or delivered again.
    pub async fn done(mut self) -> Result<(), ClientError> {
        self.held
            .client
            .transaction()
            .delete(&self.held.path, -1)
            .delete(&self.node, -1)
            .commit()
            .await?;
        self.held.is_gone = true;
        Ok(())
    }

    /// Releases the lease and waits until the node is available again. If cancelled, it is released
    /// in the background.
    pub async fn put_back(mut self) -> Result<(), ClientError> {
        self.held.remove().await?;
        self.held.is_gone = true;
        Ok(())
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if !self.is_gone {
            let path = self.path.clone();
            let id = self.id.clone();
            cleanup::spawn(&self.client, move |client| {
                let held = Held {
                    client,
                    path: path.clone(),
                    id: id.clone(),
                    is_gone: true,
                };
                async move { held.remove().await }
            });
        }
    }
}
