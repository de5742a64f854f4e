//! In-memory caches of a node or a subtree.
//!
//! This file is the public API. `tree` holds the data, `refresh` is the task that updates it, and
//! `shared` connects the two.

mod refresh;
mod shared;
mod tree;

use futures_core::Stream;
use oxkeeper_client::{Client, ClientError, Stat};
use refresh::Refresher;
use shared::Shared;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::task::AbortHandle;

/// The default limit on a stream's unread events.
const EVENTS_WAITING_MAX: usize = 1 << 14;

/// A cached node.
///
/// Child and ACL changes do not refresh it, so `cversion`, `num_children`, `pzxid` and `aversion`
/// in its stat may be stale.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CachedNode {
    /// The path, relative to the client's chroot.
    pub path: String,
    /// The data. Null data is empty.
    pub data: Vec<u8>,
    /// The stat at the last read.
    pub stat: Stat,
}

/// How current a cache is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CacheState {
    /// The initial load is in progress.
    Filling,
    /// The cache is fully loaded and is receiving changes.
    Whole,
    /// The client has no connection to a server with a quorum, or the cache is catching up after a
    /// reconnect.
    MayBeStale,
    /// The cache has stopped because the session ended or the server rejected a request. Start a
    /// new cache with a new client.
    Ended(ClientError),
}

/// An item of [`CacheEvents`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CacheEvent {
    /// A full snapshot, sorted by path. It is the first event, and it also replaces events that a
    /// slow consumer missed.
    Everything(Vec<Arc<CachedNode>>),
    /// A node was created.
    Created(Arc<CachedNode>),
    /// A node's data was set. Consecutive updates may be merged.
    Changed {
        /// The previously cached node.
        before: Arc<CachedNode>,
        /// The updated node.
        after: Arc<CachedNode>,
    },
    /// A node was deleted; this is its last cached value. A recreated node yields `Deleted` and
    /// `Created`. A node that was created and deleted between two reads yields no event.
    Deleted(Arc<CachedNode>),
    /// The cache's state changed.
    State(CacheState),
}

/// What the cache covers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Extent {
    Node,
    Tree,
}

/// Stops the task when the last user is dropped.
struct Handle {
    shared: Arc<Shared>,
    path: String,
    task: AbortHandle,
}

impl Handle {
    fn start(client: &Client, path: &str, extent: Extent) -> Arc<Handle> {
        let shared = Arc::new(Shared::new(path));
        let task = tokio::spawn(Refresher::new(shared.clone(), client, path, extent).run());
        Arc::new(Handle {
            shared,
            path: path.to_string(),
            task: task.abort_handle(),
        })
    }

    async fn ready(&self) -> Result<(), ClientError> {
        match poll_fn(|cx| self.shared.poll_filled(cx)).await {
            CacheState::Ended(error) => Err(error),
            _ => Ok(()),
        }
    }

    fn state(&self) -> CacheState {
        self.shared.lock().state.clone()
    }

    fn events(self: &Arc<Handle>, waiting_max: usize) -> CacheEvents {
        CacheEvents {
            id: self.shared.subscribe(waiting_max),
            handle: self.clone(),
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{} {:?}", self.path, self.state())
    }
}

/// An in-memory copy of a subtree that stays up to date (Curator's `TreeCache` and `CuratorCache`).
///
/// Reads are local, and a node never reverts to an older version. Nodes that the client may not
/// read are omitted, and ACL changes are not detected. Clones share the cache, which stops when the
/// last clone and event stream are dropped.
///
/// With servers before 3.6, [`CacheState::Whole`] may be reported slightly early after an outage.
///
/// ```no_run
/// use oxkeeper_client::Client;
/// use oxkeeper_recipes::{CacheEvent, TreeCache};
///
/// # async fn example() -> Result<(), oxkeeper_client::ClientError> {
/// let client = Client::connect("127.0.0.1:2181").await?;
/// let cache = TreeCache::start(&client, "/services");
/// cache.ready().await?;
/// println!("{} nodes", cache.len());
/// let mut events = cache.events();
/// while let Some(event) = events.next().await {
///     match event {
///         CacheEvent::Created(node) => println!("new: {}", node.path),
///         CacheEvent::Changed { before, after } => {
///             println!("{}: {:?} to {:?}", after.path, before.data, after.data)
///         }
///         CacheEvent::Deleted(node) => println!("gone: {}", node.path),
///         CacheEvent::Everything(nodes) => println!("all: {}", nodes.len()),
///         CacheEvent::State(state) => println!("{state:?}"),
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct TreeCache {
    handle: Arc<Handle>,
}

impl TreeCache {
    /// Starts loading the cache. The node need not exist yet. Must be called within a tokio
    /// runtime.
    pub fn start(client: &Client, path: &str) -> TreeCache {
        TreeCache {
            handle: Handle::start(client, path, Extent::Tree),
        }
    }

    /// Waits for the initial load. Fails if the session ends or the path is invalid. Cancel safe.
    pub async fn ready(&self) -> Result<(), ClientError> {
        self.handle.ready().await
    }

    /// The cache's current state.
    pub fn state(&self) -> CacheState {
        self.handle.state()
    }

    /// Returns the cached node, or `None` if it does not exist.
    pub fn get(&self, path: &str) -> Option<Arc<CachedNode>> {
        self.handle.shared.lock().tree.get(path).cloned()
    }

    /// Returns a node's children sorted by name, or `None` if the node does not exist.
    pub fn children(&self, path: &str) -> Option<Vec<Arc<CachedNode>>> {
        self.handle.shared.lock().tree.children(path)
    }

    /// Returns all nodes, sorted by path.
    pub fn nodes(&self) -> Vec<Arc<CachedNode>> {
        self.handle.shared.lock().tree.all()
    }

    /// The number of nodes, including the root of the subtree.
    pub fn len(&self) -> usize {
        self.handle.shared.lock().tree.len()
    }

    /// Whether the cache holds no nodes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns a stream of a snapshot and all later changes. It buffers up to 16,384 events.
    pub fn events(&self) -> CacheEvents {
        self.events_up_to(EVENTS_WAITING_MAX)
    }

    /// Like [`TreeCache::events`], with a custom buffer size.
    pub fn events_up_to(&self, waiting_max: usize) -> CacheEvents {
        self.handle.events(waiting_max)
    }
}

/// An in-memory copy of one node (Curator's `NodeCache`). It behaves like a [`TreeCache`] without
/// descendants.
///
/// ```no_run
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
/// let config = oxkeeper_recipes::NodeCache::start(&client, "/config");
/// config.ready().await?;
/// if let Some(node) = config.get() {
///     println!("version {}: {}", node.stat.version, String::from_utf8_lossy(&node.data));
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct NodeCache {
    handle: Arc<Handle>,
}

impl NodeCache {
    /// Starts loading the cache. The node need not exist yet. Must be called within a tokio
    /// runtime.
    pub fn start(client: &Client, path: &str) -> NodeCache {
        NodeCache {
            handle: Handle::start(client, path, Extent::Node),
        }
    }

    /// Waits for the initial load. Fails if the session ends or the path is invalid. Cancel safe.
    pub async fn ready(&self) -> Result<(), ClientError> {
        self.handle.ready().await
    }

    /// The cache's current state.
    pub fn state(&self) -> CacheState {
        self.handle.state()
    }

    /// Returns the cached node, or `None` if it does not exist.
    pub fn get(&self) -> Option<Arc<CachedNode>> {
        self.handle
            .shared
            .lock()
            .tree
            .get(&self.handle.path)
            .cloned()
    }

    /// Returns a stream of a snapshot and all later changes. It buffers up to 16,384 events.
    pub fn events(&self) -> CacheEvents {
        self.handle.events(EVENTS_WAITING_MAX)
    }
}

/// A stream of cache changes. It keeps the cache running and ends after [`CacheState::Ended`].
///
/// Events are ordered per node, but not across nodes: a child may be reported before its parent.
///
/// ```no_run
/// # use oxkeeper_recipes::{CacheEvent, CacheState, TreeCache};
/// # async fn example(cache: TreeCache) {
/// let mut events = cache.events();
/// while let Some(event) = events.next().await {
///     if event == CacheEvent::State(CacheState::MayBeStale) {
///         println!("disconnected: the cache may be stale");
///     }
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct CacheEvents {
    id: u64,
    handle: Arc<Handle>,
}

impl CacheEvents {
    /// Returns the next event, or `None` once the cache has stopped. Cancel safe.
    pub async fn next(&mut self) -> Option<CacheEvent> {
        poll_fn(|cx| self.handle.shared.poll_event(self.id, cx)).await
    }
}

impl Stream for CacheEvents {
    type Item = CacheEvent;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context) -> Poll<Option<CacheEvent>> {
        self.handle.shared.poll_event(self.id, cx)
    }
}

impl Drop for CacheEvents {
    fn drop(&mut self) {
        self.handle.shared.unsubscribe(self.id);
    }
}
