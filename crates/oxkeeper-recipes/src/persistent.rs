//! Nodes that are recreated whenever they are deleted, until the session ends or the handle is
//! dropped.
//!
//! This file is the public API. `maintain` is the task that creates and watches the node.

mod maintain;

use crate::address;
use crate::contenders::protection;
use crate::paths::{child, split_prefix};
pub(crate) use maintain::Maintainer;
use maintain::{Desired, Status};
use oxkeeper_client::{Client, ClientError, CreateMode, ErrorCode, NodeOptions};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::sleep;
use uuid::Uuid;

/// How often a [`PersistentTtlNode`] is touched per TTL (Curator's
/// `DEFAULT_TOUCH_SCHEDULE_FACTOR`).
const TOUCHES_PER_TTL: u32 = 2;

/// The child that is touched (Curator's `DEFAULT_CHILD_NODE_NAME`).
const TOUCHED: &str = "touch";

/// The state of a [`PersistentNode`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NodeState {
    /// The node is being created or recreated.
    Missing,
    /// The node exists and, if ephemeral, belongs to this session.
    There,
    /// Another session owns the node, often a previous run of the same program. Its data has been
    /// overwritten, and this session recreates it when it disappears.
    OfAnother,
    /// The client has no connection to a server with a quorum. The node may have been deleted.
    MayBeGone,
    /// The node is no longer maintained, because the session ended or the server rejected a
    /// request. Start again with a new client.
    Ended(ClientError),
}

/// A node that is recreated whenever it is deleted (Curator's `PersistentNode`).
///
/// Missing ancestors are created. An existing node is adopted and its data overwritten, at the
/// start and after each reconnect. Unlike Curator's, it stops when the session expires. Dropping it
/// deletes the node in the background.
///
/// ```no_run
/// use oxkeeper_client::{Client, CreateMode};
/// use oxkeeper_recipes::PersistentNode;
///
/// # async fn example() -> Result<(), oxkeeper_client::ClientError> {
/// let client = Client::connect("127.0.0.1:2181").await?;
/// let node = PersistentNode::start(&client, "/workers/host-7", "idle", CreateMode::Ephemeral);
/// println!("there: {}", node.created().await?);
/// node.set_data("busy").await?;
/// node.close().await
/// # }
/// ```
#[derive(Debug)]
pub struct PersistentNode {
    /// Dropping it stops the task.
    desired: watch::Sender<Desired>,
    status: watch::Receiver<Status>,
    task: JoinHandle<Result<(), ClientError>>,
}

impl PersistentNode {
    /// Starts maintaining the node. Must be called within a tokio runtime.
    ///
    /// A sequential node keeps its first sequence number when it is recreated. If the response to
    /// its creation is lost, a duplicate may remain; [`PersistentNode::start_protected`] prevents
    /// that.
    pub fn start(
        client: &Client,
        path: &str,
        data: impl AsRef<[u8]>,
        options: impl Into<NodeOptions>,
    ) -> PersistentNode {
        PersistentNode::begin(Maintainer::new(client, path, options.into()), data.as_ref())
    }

    /// Like [`PersistentNode::start`], but prefixes the name with a UUID so that the node can be
    /// found after a lost response (Curator's protected mode).
    ///
    /// ```no_run
    /// # use oxkeeper_client::{Client, CreateMode};
    /// # async fn example(client: Client) -> Result<(), oxkeeper_client::ClientError> {
    /// # use oxkeeper_recipes::PersistentNode;
    /// let mode = CreateMode::EphemeralSequential;
    /// let node = PersistentNode::start_protected(&client, "/line/n-", "", mode);
    /// // Prints /line/_c_53345f98-9423-4e0c-a7b5-9f819e3ec2e1-n-0000000003
    /// println!("{}", node.created().await?);
    /// # Ok(())
    /// # }
    /// ```
    pub fn start_protected(
        client: &Client,
        path: &str,
        data: impl AsRef<[u8]>,
        options: impl Into<NodeOptions>,
    ) -> PersistentNode {
        let (parent, name) = split_prefix(path);
        let path = child(
            parent,
            &format!("{}{name}", protection(&Uuid::new_v4().to_string())),
        );
        PersistentNode::begin(
            Maintainer::new(client, &path, options.into()).with_unique_name(),
            data.as_ref(),
        )
    }

    pub(crate) fn begin(maintainer: Maintainer, data: &[u8]) -> PersistentNode {
        let (desired, desired_receiver) = watch::channel(Desired {
            data: data.to_vec(),
            version: 0,
        });
        let (status_sender, status) = watch::channel(Status::default());
        PersistentNode {
            desired,
            status,
            task: tokio::spawn(maintainer.run(desired_receiver, status_sender)),
        }
    }

    /// Waits until the node has been created or adopted, and returns its path. Fails if maintenance
    /// stops first. Cancel safe.
    pub async fn created(&self) -> Result<String, ClientError> {
        self.until(|status| status.path.clone().map(Ok)).await
    }

    /// The node's path, including any sequence number, or `None` before it is created.
    pub fn path(&self) -> Option<String> {
        self.status.borrow().path.clone()
    }

    /// The node's current state.
    pub fn state(&self) -> NodeState {
        self.status.borrow().state.clone()
    }

    /// Returns the node's state changes, starting with the current state.
    pub fn states(&self) -> NodeStates {
        NodeStates {
            status: self.status.clone(),
            last: None,
        }
    }

    /// The most recently requested data.
    pub fn data(&self) -> Vec<u8> {
        self.desired.borrow().data.clone()
    }

    /// Sets the data and waits until it, or a later value, is written. Fails if the server rejects
    /// the write or maintenance has stopped. If cancelled, the data is still written.
    pub async fn set_data(&self, data: impl AsRef<[u8]>) -> Result<(), ClientError> {
        let mut version = 0;
        self.desired.send_modify(|desired| {
            desired.version += 1;
            version = desired.version;
            desired.data = data.as_ref().to_vec();
        });

        self.until(|status| match &status.refused {
            Some((refused, error)) if *refused == version => Some(Err(error.clone())),
            _ => (status.written >= version).then_some(Ok(())),
        })
        .await
    }

    /// Deletes the node and waits for the deletion. After an error, the node may still exist. If
    /// cancelled, it is deleted in the background.
    pub async fn close(self) -> Result<(), ClientError> {
        drop(self.desired);
        // The task is cancelled only with its runtime, which ends the session too.
        self.task.await.unwrap_or(Ok(()))
    }

    async fn until<T>(
        &self,
        mut check: impl FnMut(&Status) -> Option<Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        let mut status = self.status.clone();
        loop {
            {
                let now = status.borrow_and_update();
                if let Some(result) = check(&now) {
                    return result;
                }
                if let NodeState::Ended(error) = &now.state {
                    return Err(error.clone());
                }
            }
            if status.changed().await.is_err() {
                return Err(ClientError::Closed);
            }
        }
    }
}

/// The state changes of a node. A slow consumer may miss intermediate states.
///
/// ```no_run
/// # use oxkeeper_recipes::{NodeState, PersistentNode};
/// # async fn example(node: PersistentNode) {
/// let mut states = node.states();
/// while let Some(state) = states.next().await {
///     println!("{state:?}");
/// }
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct NodeStates {
    status: watch::Receiver<Status>,
    last: Option<NodeState>,
}

impl NodeStates {
    /// Returns the current state first, then waits for each change. Returns `None` once maintenance
    /// has stopped. Cancel safe.
    pub async fn next(&mut self) -> Option<NodeState> {
        loop {
            let state = self.status.borrow_and_update().state.clone();
            if self.last.as_ref() != Some(&state) {
                self.last = Some(state.clone());
                return Some(state);
            }
            self.status.changed().await.ok()?;
        }
    }
}

/// A node that outlives its owner by a TTL (Curator's `PersistentTtlNode`).
///
/// A child named `touch` is written twice per TTL to keep it alive. Dropping this value deletes
/// nothing; the server expires both nodes later. The server needs `extendedTypesEnabled`; without
/// it, the state becomes [`NodeState::Ended`].
///
/// ```no_run
/// use oxkeeper_recipes::PersistentTtlNode;
/// use std::time::Duration;
///
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
/// let ttl = Duration::from_secs(600);
/// let job = PersistentTtlNode::start(&client, "/jobs/nightly", "running", ttl);
/// job.created().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct PersistentTtlNode {
    node: PersistentNode,
    touching: AbortHandle,
    touched: watch::Receiver<Result<(), ClientError>>,
}

impl PersistentTtlNode {
    /// Starts maintaining the node. Must be called within a tokio runtime.
    pub fn start(
        client: &Client,
        path: &str,
        data: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> PersistentTtlNode {
        let options = NodeOptions::with_ttl(CreateMode::PersistentWithTtl, ttl);
        let node = PersistentNode::begin(
            Maintainer::new(client, path, options.clone()).without_deletion(),
            data.as_ref(),
        );

        let (results, touched) = watch::channel(Ok(()));
        let task = tokio::spawn(keep_touching(
            client.clone(),
            child(path, TOUCHED),
            options,
            results,
        ));
        PersistentTtlNode {
            node,
            touching: task.abort_handle(),
            touched,
        }
    }

    /// See [`PersistentNode::created`].
    pub async fn created(&self) -> Result<String, ClientError> {
        self.node.created().await
    }

    /// The node's current state.
    pub fn state(&self) -> NodeState {
        self.node.state()
    }

    /// Returns the node's state changes, starting with the current state.
    pub fn states(&self) -> NodeStates {
        self.node.states()
    }

    /// The result of the last keep-alive write. After an error the node may expire, although the
    /// writes continue.
    pub fn last_touch(&self) -> Result<(), ClientError> {
        self.touched.borrow().clone()
    }

    /// See [`PersistentNode::set_data`].
    pub async fn set_data(&self, data: impl AsRef<[u8]>) -> Result<(), ClientError> {
        self.node.set_data(data).await
    }
}

impl Drop for PersistentTtlNode {
    fn drop(&mut self) {
        self.touching.abort();
    }
}

/// Runs until the session ends.
async fn keep_touching(
    client: Client,
    path: String,
    options: NodeOptions,
    results: watch::Sender<Result<(), ClientError>>,
) {
    let pause = (options.ttl.unwrap_or_default() / TOUCHES_PER_TTL).max(Duration::from_millis(1));
    loop {
        sleep(pause).await;
        let mut touched = touch(&client, &path, &options).await;
        if touched
            .as_ref()
            .is_err_and(ClientError::is_of_the_connection)
            && client.connected().await.is_ok()
        {
            touched = touch(&client, &path, &options).await;
        }

        results.send_modify(|last| *last = touched);
        if client.current_state().is_final() {
            return;
        }
    }
}

async fn touch(client: &Client, path: &str, options: &NodeOptions) -> Result<(), ClientError> {
    match client.set(path, address::local(), -1).await {
        Err(error) if error.is(ErrorCode::NoNode) => {}
        result => return result.map(drop),
    }

    match client.create(path, address::local(), options.clone()).await {
        // Another client touches it too, or the parent is about to be recreated.
        Err(error) if error.is(ErrorCode::NodeExists) || error.is(ErrorCode::NoNode) => Ok(()),
        result => result.map(drop),
    }
}
