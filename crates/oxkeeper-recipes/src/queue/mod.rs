//! ZooKeeper's simple queue, and Curator's queues with batches, priorities, delays and ids. `item`
//! has the formats, `line` the operations on child nodes that all of them share, and `lease` the
//! claims on items.
//!
//! # Guarantees
//!
//! `take` removes an item and returns it. If the response to the removal is lost and the item is
//! gone, it is still returned. So a connection loss loses no item, but two consumers may receive
//! the same one. To survive a crash of the consumer, use a [`Lease`]: the item stays until it is
//! [done](Lease::done).
//!
//! If the response to a put is lost, the error reports that ([`ClientError::may_have_happened`]).
//! Retrying may queue the item twice.

mod item;
mod lease;
mod line;

pub use lease::Lease;

use line::{Line, Order};
use oxkeeper_client::{Client, ClientError};
use std::time::{SystemTime, UNIX_EPOCH};

/// An error from consuming a queue.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum QueueError {
    /// A request failed.
    #[error("{0}")]
    Client(ClientError),
    /// A node was not in Curator's item format. It was removed so that it does not block the queue.
    #[error(
        "{path} is not a valid queue item: its data {reason}; the node was removed, and this \
         error holds its {} bytes",
        data.len()
    )]
    Damaged {
        /// The node's path.
        path: String,
        /// Why it could not be decoded.
        reason: String,
        /// The node's data.
        data: Vec<u8>,
    },
}

impl From<ClientError> for QueueError {
    fn from(error: ClientError) -> QueueError {
        QueueError::Client(error)
    }
}

/// A FIFO queue with one raw item per node (ZooKeeper's queue recipe, Curator's
/// `SimpleDistributedQueue`).
///
/// ```no_run
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
/// let jobs = oxkeeper_recipes::SimpleQueue::new(&client, "/jobs");
/// jobs.offer("resize 17.png").await?;
/// let job = jobs.take().await?;
/// # drop(job);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct SimpleQueue {
    line: Line,
}

impl SimpleQueue {
    /// The prefix of every node name.
    const NAME: &str = "qn-";

    /// Uses `path`, which is created on demand, as the queue's parent node.
    pub fn new(client: &Client, path: &str) -> SimpleQueue {
        SimpleQueue {
            line: Line::new(client, path, Self::NAME, Order::Name),
        }
    }

    /// Appends an item. After cancellation, or an error for which
    /// [`ClientError::may_have_happened`] is true, the item may or may not be queued.
    pub async fn offer(&self, item: impl AsRef<[u8]>) -> Result<(), ClientError> {
        self.line.put(Self::NAME, item.as_ref()).await
    }

    /// Returns the first item without removing it, or `None` if the queue is empty. Fails if the
    /// session ends or the server rejects a request. Cancel safe.
    pub async fn peek(&self) -> Result<Option<Vec<u8>>, ClientError> {
        self.line.peek().await
    }

    /// Like [`SimpleQueue::take`], but returns `None` if the queue is empty.
    pub async fn poll(&self) -> Result<Option<Vec<u8>>, ClientError> {
        Ok(self.line.poll().await?.map(|taken| taken.data))
    }

    /// Waits for an item and removes it. Fails like [`SimpleQueue::peek`]. After a connection loss,
    /// two consumers may receive the same item. Not cancel safe: an item may be lost.
    /// [`Queue::lease`] avoids that.
    pub async fn take(&self) -> Result<Vec<u8>, ClientError> {
        Ok(self.line.take().await?.data)
    }
}

/// A FIFO queue with one or more items per node, and leases for at-least-once processing (Curator's
/// `DistributedQueue`).
///
/// ```no_run
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_recipes::QueueError> {
/// let jobs = oxkeeper_recipes::Queue::new(&client, "/jobs");
/// jobs.put(["resize 17.png"]).await?;
/// for job in jobs.take().await? {
///     println!("{}", String::from_utf8_lossy(&job));
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Queue {
    line: Line,
}

/// A [`Queue`] that delivers the lowest priority number first (Curator's
/// `DistributedPriorityQueue`).
///
/// ```no_run
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_recipes::QueueError> {
/// let jobs = oxkeeper_recipes::PriorityQueue::new(&client, "/jobs");
/// jobs.put(["whenever"], 10).await?;
/// jobs.put(["at once"], -1).await?;
/// assert_eq!(jobs.take().await?, [b"at once"]);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct PriorityQueue {
    line: Line,
}

/// A [`Queue`] whose items become available at a given time (Curator's `DistributedDelayQueue`). It
/// relies on the producers' and consumers' clocks.
///
/// ```no_run
/// # use std::time::{Duration, SystemTime};
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_recipes::QueueError> {
/// let reminders = oxkeeper_recipes::DelayQueue::new(&client, "/reminders");
/// reminders.put(["call back"], SystemTime::now() + Duration::from_secs(60)).await?;
/// let due = reminders.take().await?; // a minute later
/// # drop(due);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct DelayQueue {
    line: Line,
}

/// A [`Queue`] whose items can be removed by id (Curator's `DistributedIdQueue`). In ids, `/` and
/// `|` are replaced by `_`.
///
/// ```no_run
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_recipes::QueueError> {
/// let jobs = oxkeeper_recipes::IdQueue::new(&client, "/jobs");
/// jobs.put(["resize 17.png"], "user-4").await?;
/// assert_eq!(jobs.remove("user-4").await?, 1);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct IdQueue {
    line: Line,
}

impl Queue {
    /// Uses `path`, which is created on demand, as the queue's parent node.
    pub fn new(client: &Client, path: &str) -> Queue {
        Queue {
            line: Line::new(client, path, item::NAME, Order::Name),
        }
    }

    /// Appends the items as one node. After cancellation, or an error for which
    /// [`ClientError::may_have_happened`] is true, they may or may not be queued.
    pub async fn put<I: AsRef<[u8]>>(
        &self,
        items: impl IntoIterator<Item = I>,
    ) -> Result<(), ClientError> {
        self.line.put(item::NAME, &item::to_bytes(items)).await
    }
}

impl PriorityQueue {
    /// Uses `path`, which is created on demand, as the queue's parent node.
    pub fn new(client: &Client, path: &str) -> PriorityQueue {
        PriorityQueue {
            line: Line::new(client, path, item::NAME, Order::Priority),
        }
    }

    /// Like [`Queue::put`]. Lower numbers are delivered first, and equal ones in insertion order.
    pub async fn put<I: AsRef<[u8]>>(
        &self,
        items: impl IntoIterator<Item = I>,
        priority: i32,
    ) -> Result<(), ClientError> {
        self.line
            .put(&item::with_priority(priority), &item::to_bytes(items))
            .await
    }
}

impl DelayQueue {
    /// Uses `path`, which is created on demand, as the queue's parent node.
    pub fn new(client: &Client, path: &str) -> DelayQueue {
        DelayQueue {
            line: Line::new(client, path, item::NAME, Order::Due),
        }
    }

    /// Like [`Queue::put`]. The items become available at `due`, with millisecond precision.
    pub async fn put<I: AsRef<[u8]>>(
        &self,
        items: impl IntoIterator<Item = I>,
        due: SystemTime,
    ) -> Result<(), ClientError> {
        let due_ms = due
            .duration_since(UNIX_EPOCH)
            .map_or(0, |since| since.as_millis() as u64);
        self.line
            .put(&item::with_due(due_ms), &item::to_bytes(items))
            .await
    }
}

impl IdQueue {
    /// Uses `path`, which is created on demand, as the queue's parent node.
    pub fn new(client: &Client, path: &str) -> IdQueue {
        IdQueue {
            line: Line::new(client, path, item::NAME, Order::WithoutId),
        }
    }

    /// Like [`Queue::put`], with an id for [`IdQueue::remove`].
    pub async fn put<I: AsRef<[u8]>>(
        &self,
        items: impl IntoIterator<Item = I>,
        id: &str,
    ) -> Result<(), ClientError> {
        self.line
            .put(&item::with_id(id), &item::to_bytes(items))
            .await
    }

    /// Removes all nodes with this id, even leased ones, and returns their number. If cancelled,
    /// some may have been removed.
    pub async fn remove(&self, id: &str) -> Result<usize, ClientError> {
        let wanted = item::with_id(id);
        let mut removed = 0;
        for name in self.line.names().await? {
            if item::id(&name) == item::id(&format!("{wanted}0")) {
                removed += usize::from(self.line.remove(&name, -1).await?);
            }
        }
        Ok(removed)
    }
}

/// The consumer methods that Curator's queues share.
macro_rules! consumer {
    ($($queue:ident)*) => {$(
        impl $queue {
            /// Waits for a node, removes it and returns its items. Fails if the session ends or the
            /// node is [damaged](QueueError::Damaged). After a connection loss, two consumers may
            /// receive the same node. Not cancel safe: a node may be lost. [`lease`](Self::lease)
            /// avoids that.
            pub async fn take(&self) -> Result<Vec<Vec<u8>>, QueueError> {
                self.line.take().await?.items()
            }

            /// Like [`take`](Self::take), but returns `None` if no node is available.
            pub async fn poll(&self) -> Result<Option<Vec<Vec<u8>>>, QueueError> {
                self.line.poll().await?.map(|taken| taken.items()).transpose()
            }

            /// Waits for an unleased node and leases it. `locks` is Curator's lock path and must be
            /// the same for all consumers. Cancel safe.
            pub async fn lease(&self, locks: &str) -> Result<Lease, QueueError> {
                lease::wait(&self.line, locks).await
            }
        }
    )*};
}

consumer!(Queue PriorityQueue DelayQueue IdQueue);
