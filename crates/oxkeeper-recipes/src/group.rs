//! Group membership, with one ephemeral node per member.

use crate::address;
use crate::paths::{child, name};
use crate::{CacheEvents, CacheState, NodeState, NodeStates, PersistentNode, TreeCache};
use oxkeeper_client::{Client, ClientError, CreateMode};
use std::collections::BTreeMap;

/// Membership in a group, with a cached view of all members (Curator's `GroupMember`).
///
/// Dropping it leaves the group in the background.
///
/// ```no_run
/// use oxkeeper_client::Client;
/// use oxkeeper_recipes::GroupMember;
///
/// # async fn example() -> Result<(), oxkeeper_client::ClientError> {
/// let client = Client::connect("127.0.0.1:2181").await?;
/// let member = GroupMember::start_with(&client, "/cluster/members", "host-7", "10.0.0.7:9000");
/// member.ready().await?;
/// for (id, data) in member.members() {
///     println!("{id}: {}", String::from_utf8_lossy(&data));
/// }
/// member.leave().await
/// # }
/// ```
#[derive(Debug)]
pub struct GroupMember {
    id: String,
    path: String,
    node: PersistentNode,
    cache: TreeCache,
}

impl GroupMember {
    /// Joins the group at `path`. `id` must be unique in the group and contain no slash. The
    /// member's data is this host's IP address. Must be called within a tokio runtime.
    pub fn start(client: &Client, path: &str, id: &str) -> GroupMember {
        GroupMember::start_with(client, path, id, address::local())
    }

    /// Like [`GroupMember::start`], with custom data.
    pub fn start_with(
        client: &Client,
        path: &str,
        id: &str,
        data: impl AsRef<[u8]>,
    ) -> GroupMember {
        let node = PersistentNode::start(client, &child(path, id), data, CreateMode::Ephemeral);
        GroupMember {
            id: id.to_string(),
            path: path.to_string(),
            node,
            cache: TreeCache::start(client, path),
        }
    }

    /// Waits until this member's node exists and the member list is loaded. Fails if the session
    /// ends. Cancel safe.
    pub async fn ready(&self) -> Result<(), ClientError> {
        self.node.created().await?;
        self.cache.ready().await
    }

    /// Returns each member's data by id. This member is always included; [`GroupMember::state`]
    /// shows whether others can see it.
    pub fn members(&self) -> BTreeMap<String, Vec<u8>> {
        let others = self.cache.children(&self.path).unwrap_or_default();
        let mut members: BTreeMap<_, _> = others
            .iter()
            .map(|node| (name(&node.path).to_string(), node.data.clone()))
            .collect();
        members
            .entry(self.id.clone())
            .or_insert_with(|| self.node.data());
        members
    }

    /// The current state of this member's node.
    pub fn state(&self) -> NodeState {
        self.node.state()
    }

    /// Returns the state changes of this member's node, starting with the current state.
    pub fn states(&self) -> NodeStates {
        self.node.states()
    }

    /// The state of the cache behind [`GroupMember::members`].
    pub fn view(&self) -> CacheState {
        self.cache.state()
    }

    /// Returns a stream of changes to the group's node and its members' nodes.
    pub fn events(&self) -> CacheEvents {
        self.cache.events()
    }

    /// Updates this member's data. See [`PersistentNode::set_data`].
    pub async fn set_data(&self, data: impl AsRef<[u8]>) -> Result<(), ClientError> {
        self.node.set_data(data).await
    }

    /// Leaves the group and waits until the node is deleted. See [`PersistentNode::close`].
    pub async fn leave(self) -> Result<(), ClientError> {
        self.node.close().await
    }
}
