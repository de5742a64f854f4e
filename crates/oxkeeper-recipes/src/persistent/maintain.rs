//! The task that maintains a persistent node: it creates, watches and updates the node, and deletes
//! it when the handle is dropped.

use super::NodeState;
use crate::paths::{child, name, split_prefix};
use crate::{cleanup, parents};
use oxkeeper_client::{
    Client, ClientError, CreateMode, ErrorCode, EventType, NodeOptions, SessionState, StateStream,
};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

/// The delay before a request that could not be queued is retried.
const PAUSE: Duration = Duration::from_millis(10);

/// The requested data.
#[derive(Debug)]
pub(crate) struct Desired {
    pub data: Vec<u8>,
    /// 0 for the initial data.
    pub version: u64,
}

/// The node's reported status.
#[derive(Clone, Debug)]
pub(crate) struct Status {
    pub state: NodeState,
    pub path: Option<String>,
    /// The version of the data that was written last.
    pub written: u64,
    /// A version that the server has rejected.
    pub refused: Option<(u64, ClientError)>,
}

impl Default for Status {
    fn default() -> Status {
        Status {
            state: NodeState::Missing,
            path: None,
            written: 0,
            refused: None,
        }
    }
}

pub(crate) struct Maintainer {
    client: Client,
    /// The requested path, without any sequence number.
    path: String,
    options: NodeOptions,
    /// No other client creates nodes with this name.
    has_unique_name: bool,
    /// The node is not deleted at the end.
    keeps_node: bool,
    /// The path at which it was, or may have been, created.
    node: Option<String>,
    /// A create had no response, so an unknown node may exist or still appear.
    create_in_doubt: bool,
}

/// The state of a running task.
struct Running {
    maintainer: Maintainer,
    desired: watch::Receiver<Desired>,
    status: watch::Sender<Status>,
    /// The data that the server has accepted.
    data: Vec<u8>,
    /// All versions up to this one have been written or rejected.
    settled: u64,
}

/// The task's next step.
enum Next {
    /// Recreate the node.
    Create,
    /// Wait for a connection.
    Connect,
    /// The handle was dropped.
    End,
}

impl Maintainer {
    pub(crate) fn new(client: &Client, path: &str, options: NodeOptions) -> Maintainer {
        let client = client.clone();
        let path = path.to_string();
        Maintainer {
            client,
            path,
            options,
            has_unique_name: false,
            keeps_node: false,
            node: None,
            create_in_doubt: false,
        }
    }

    /// Marks the name as unique, so that the node can be found after a lost response.
    pub(crate) fn with_unique_name(self) -> Maintainer {
        Maintainer {
            has_unique_name: true,
            ..self
        }
    }

    pub(crate) fn without_deletion(self) -> Maintainer {
        Maintainer {
            keeps_node: true,
            ..self
        }
    }

    /// Runs until the handle is dropped or the node cannot be maintained. Fails if the node could
    /// not be deleted.
    pub(crate) async fn run(
        self,
        desired: watch::Receiver<Desired>,
        status: watch::Sender<Status>,
    ) -> Result<(), ClientError> {
        let mut states = self.client.state();
        let data = desired.borrow().data.clone();
        let mut running = Running {
            maintainer: self,
            desired,
            status,
            data,
            settled: 0,
        };

        let ended = running.maintain(&mut states).await;
        let Running {
            maintainer, status, ..
        } = running;

        if let Err(error) = ended {
            status.send_modify(|status| status.state = NodeState::Ended(error));
        }

        if maintainer.keeps_node {
            Ok(())
        } else {
            maintainer.remove().await
        }
    }

    /// Returns the node's path, and whether it already existed.
    async fn create(&mut self, data: &[u8]) -> Result<(String, bool), ClientError> {
        if self.create_in_doubt && self.node.is_none() {
            self.node = self.candidates().await?.into_iter().next();
        }

        loop {
            let (path, options) = match &self.node {
                Some(node) => (node.as_str(), without_number(&self.options)),
                None => (self.path.as_str(), self.options.clone()),
            };

            let was_in_doubt = std::mem::replace(&mut self.create_in_doubt, true);
            let created = self.client.create(path, data, options).await;
            self.create_in_doubt =
                was_in_doubt || created.as_ref().is_err_and(ClientError::may_have_happened);

            match created {
                Ok((path, _)) => {
                    self.node = Some(path.clone());
                    return Ok((path, false));
                }
                Err(error) if error.is(ErrorCode::NodeExists) => {
                    let path = path.to_string();
                    self.node = Some(path.clone());
                    return Ok((path, true));
                }
                Err(error) if error.is(ErrorCode::NoNode) => {
                    parents::create(&self.client, self.parent()).await?;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Our nodes that may exist. Sequential nodes can be recognised only if the name is unique.
    async fn candidates(&self) -> Result<Vec<String>, ClientError> {
        if !self.options.mode.is_sequential() {
            return Ok(vec![self.path.clone()]);
        }
        if !self.has_unique_name {
            return Ok(self.node.iter().cloned().collect());
        }

        let names = match self.client.children(self.parent()).await {
            Err(error) if error.is(ErrorCode::NoNode) => return Ok(Vec::new()),
            result => result?.0,
        };

        let is_number = |rest: &str| rest.len() >= 10 && rest.parse::<i32>().is_ok();
        let ours = names
            .iter()
            .filter(|child| child.strip_prefix(name(&self.path)).is_some_and(is_number));
        Ok(ours.map(|name| child(self.parent(), name)).collect())
    }

    /// Deletes duplicates. A server may apply a request of a lost connection after those of the
    /// next one, so one listing is not enough.
    async fn remove_duplicates(&self) -> Result<(), ClientError> {
        for path in self.candidates().await? {
            if self.node.as_ref().is_some_and(|node| *node != path) {
                self.delete(&path).await?;
            }
        }
        Ok(())
    }

    async fn delete(&self, path: &str) -> Result<(), ClientError> {
        match self.client.exists(path).await? {
            Some(stat) if !self.is_foreign(stat.ephemeral_owner) => {
                match self.client.delete(path, -1).await {
                    Err(error) if error.is(ErrorCode::NoNode) => Ok(()),
                    result => result,
                }
            }
            _ => Ok(()),
        }
    }

    fn parent(&self) -> &str {
        split_prefix(&self.path).0
    }

    async fn remove(self) -> Result<(), ClientError> {
        loop {
            let mut result = self.try_remove().await;
            if result.as_ref().is_err_and(cleanup::is_transient) {
                sleep(cleanup::RETRY_PAUSE).await;
                result = self.client.connected().await;
                if result.is_ok() {
                    continue;
                }
            }

            // An ephemeral node is deleted with its session.
            let is_gone =
                self.options.mode.is_ephemeral() && self.client.current_state().is_final();
            return if is_gone { Ok(()) } else { result };
        }
    }

    async fn try_remove(&self) -> Result<(), ClientError> {
        let paths = if self.create_in_doubt {
            self.candidates().await?
        } else {
            self.node.iter().cloned().collect()
        };
        for path in paths {
            self.delete(&path).await?;
        }
        Ok(())
    }

    fn is_foreign(&self, owner: i64) -> bool {
        self.options.mode.is_ephemeral() && owner != self.client.session().0
    }
}

impl Running {
    /// Returns `Ok` once the handle is dropped.
    async fn maintain(&mut self, states: &mut StateStream) -> Result<(), ClientError> {
        loop {
            let held = tokio::select! {
                biased;
                () = outage(states) => Ok(Next::Connect),
                held = self.hold() => held,
            };
            let next = match held {
                // Other users of this client have filled its request queue.
                Err(ClientError::TooManyRequests { .. }) => {
                    sleep(PAUSE).await;
                    Next::Create
                }
                Err(error) if is_connection_error(&error) => Next::Connect,
                held => held?,
            };

            let next = match next {
                Next::Connect => self.connect(states).await?,
                next => next,
            };
            if let Next::End = next {
                return Ok(());
            }
        }
    }

    async fn connect(&mut self, states: &mut StateStream) -> Result<Next, ClientError> {
        self.set_state(NodeState::MayBeGone);
        while self.maintainer.client.current_state() != SessionState::Connected {
            tokio::select! {
                state = states.next() => if state.is_none_or(SessionState::is_final) {
                    return Err(self.maintainer.client.ended().await);
                },
                update = self.desired.changed() => if update.is_err() {
                    return Ok(Next::End);
                },
            }
        }
        Ok(Next::Create)
    }

    /// Creates the node and watches it while it exists. It can be restarted after cancellation.
    async fn hold(&mut self) -> Result<Next, ClientError> {
        let (node, existed) = self.maintainer.create(&self.data).await?;
        if existed {
            match self.maintainer.client.set(&node, &self.data, -1).await {
                Err(error) if error.is(ErrorCode::NoNode) => return Ok(Next::Create),
                result => result?,
            };
        }

        // By then the server has closed the connection that lost a response.
        let doubt_ends = Instant::now() + self.maintainer.client.session_timeout();
        if self.maintainer.create_in_doubt {
            self.maintainer.remove_duplicates().await?;
        }

        loop {
            self.write(&node).await?;
            let (stat, mut changed) = self.maintainer.client.exists_and_watch(&node).await?;
            let Some(stat) = stat else { break };

            let is_foreign = self.maintainer.is_foreign(stat.ephemeral_owner);
            self.status
                .send_modify(|status| status.path = Some(node.clone()));
            self.set_state(if is_foreign {
                NodeState::OfAnother
            } else {
                NodeState::There
            });

            tokio::select! {
                event = &mut changed => if event?.kind == EventType::NodeDeleted {
                    break;
                },
                update = self.desired.changed() => if update.is_err() {
                    return Ok(Next::End);
                },
                () = sleep_until(doubt_ends), if self.maintainer.create_in_doubt => {
                    self.maintainer.remove_duplicates().await?;
                    self.maintainer.create_in_doubt = false;
                }
            }
        }

        self.set_state(NodeState::Missing);
        Ok(Next::Create)
    }

    /// Writes the requested data, unless it is written already. If the node is missing, that
    /// happens after it is recreated.
    async fn write(&mut self, node: &str) -> Result<(), ClientError> {
        let (data, version) = match self.desired.borrow() {
            desired if desired.version == self.settled => return Ok(()),
            desired => (desired.data.clone(), desired.version),
        };

        match self.maintainer.client.set(node, &data, -1).await {
            Ok(_) => {
                self.data = data;
                self.status.send_modify(|status| status.written = version);
            }
            Err(error) if error.is(ErrorCode::NoNode) => return Ok(()),
            Err(error @ ClientError::TooManyRequests { .. }) => return Err(error),
            Err(error)
                if is_connection_error(&error)
                    || self.maintainer.client.current_state().is_final() =>
            {
                return Err(error);
            }
            Err(error) => self
                .status
                .send_modify(|status| status.refused = Some((version, error))),
        }

        self.settled = version;
        Ok(())
    }

    fn set_state(&self, state: NodeState) {
        self.status.send_if_modified(|status| {
            let is_new = status.state != state;
            status.state = state;
            is_new
        });
    }
}

/// Returns once the client is, or has been, without a connection to a server with a quorum.
async fn outage(states: &mut StateStream) {
    while states.next().await == Some(SessionState::Connected) {}
}

/// The connection was lost, or its server is read-only.
fn is_connection_error(error: &ClientError) -> bool {
    error.is_of_the_connection() || error.is(ErrorCode::NotReadOnly)
}

/// The name already includes the sequence number.
fn without_number(options: &NodeOptions) -> NodeOptions {
    let mode = match options.mode {
        CreateMode::PersistentSequential => CreateMode::Persistent,
        CreateMode::EphemeralSequential => CreateMode::Ephemeral,
        CreateMode::PersistentSequentialWithTtl => CreateMode::PersistentWithTtl,
        mode => mode,
    };
    NodeOptions {
        mode,
        ..options.clone()
    }
}
