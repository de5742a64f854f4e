//! Barriers: clients wait until the barrier is removed, or until all members have arrived.
//!
//! A wait ends only on the result of a read, never on an event alone. So neither a reconnect nor an
//! unrelated event releases a waiter (see Curator's GH-1290).

use crate::address;
use crate::cleanup;
use crate::core::is_certain;
use crate::deadline::Deadline;
use crate::paths::child;
use crate::retry::{create, delete, until_response};
use oxkeeper_client::{Client, ClientError, CreateMode, ErrorCode};
use std::time::{Duration, Instant};
use uuid::Uuid;

/// The node that signals that all members have entered (Curator's `DistributedDoubleBarrier`).
const READY: &str = "ready";

/// A barrier that blocks waiters while its node exists (Curator's `DistributedBarrier`).
///
/// The node is persistent, so the barrier outlives the session that set it.
///
/// ```no_run
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
/// let migration = oxkeeper_recipes::Barrier::new(&client, "/barriers/migration");
/// migration.set().await?;
/// // ... other clients block in `migration.wait()` ...
/// migration.remove().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Barrier {
    client: Client,
    path: String,
}

impl Barrier {
    /// Returns a handle to the barrier at `path`, without setting it.
    pub fn new(client: &Client, path: &str) -> Barrier {
        Barrier {
            client: client.clone(),
            path: path.to_string(),
        }
    }

    /// Sets the barrier. Idempotent. If cancelled, the barrier may or may not be set.
    pub async fn set(&self) -> Result<(), ClientError> {
        create(
            &self.client,
            &self.path,
            &address::local(),
            CreateMode::Persistent,
        )
        .await
        .map(drop)
    }

    /// Removes the barrier. Idempotent. If cancelled, the barrier may or may not be removed.
    pub async fn remove(&self) -> Result<(), ClientError> {
        delete(&self.client, &self.path).await
    }

    /// Waits until the barrier is not set. Fails if the session ends. Cancel safe.
    pub async fn wait(&self) -> Result<(), ClientError> {
        loop {
            match until_response(|| self.client.exists_and_watch(&self.path)).await? {
                (None, _) => return Ok(()),
                (Some(_), changed) => drop(changed.await?),
            }
        }
    }
}

/// Lets a group start and finish a computation together (Curator's `DistributedDoubleBarrier`).
///
/// A round starts when the required number of members has entered; latecomers enter immediately.
/// Start the next round only after every member has returned from [`Member::leave`].
///
/// ```no_run
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
/// let round = oxkeeper_recipes::DoubleBarrier::new(&client, "/barriers/round", 3);
/// let member = round.enter().await?; // returns when three members have entered
/// // ... the work of this round ...
/// member.leave().await?; // returns when all have left
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct DoubleBarrier {
    client: Client,
    dir: String,
    members: usize,
}

/// A member of a [`DoubleBarrier`]. Dropping it leaves in the background, without waiting for the
/// others.
#[derive(Debug)]
pub struct Member {
    client: Client,
    dir: String,
    /// The name of its node in `dir`.
    name: String,
    gone: bool,
}

impl DoubleBarrier {
    /// Uses `path`, which is created on demand, as the barrier's parent node. All clients must use
    /// the same `members` count.
    pub fn new(client: &Client, path: &str, members: usize) -> DoubleBarrier {
        DoubleBarrier {
            client: client.clone(),
            dir: path.to_string(),
            members,
        }
    }

    /// Enters and waits for the other members. Fails if the session ends or the server rejects a
    /// request. Cancel safe: dropping the future withdraws this member.
    pub async fn enter(&self) -> Result<Member, ClientError> {
        Ok(self
            .enter_until(Deadline::NEVER)
            .await?
            .expect("there is no deadline"))
    }

    async fn enter_until(&self, deadline: Deadline) -> Result<Option<Member>, ClientError> {
        let name = Uuid::new_v4().to_string();
        let mut member = Member {
            client: self.client.clone(),
            dir: self.dir.clone(),
            name,
            gone: false,
        };
        let ready = member.path(READY);

        loop {
            // Set the watch before counting, so that a later arrival of the last member is not
            // missed.
            let (ready_stat, changed) =
                until_response(|| self.client.exists_and_watch(&ready)).await?;
            create(
                &self.client,
                &member.node(),
                &address::local(),
                CreateMode::Ephemeral,
            )
            .await?;

            if ready_stat.is_some() {
                return Ok(Some(member));
            }
            if member.members().await?.len() >= self.members {
                create(
                    &self.client,
                    &ready,
                    &address::local(),
                    CreateMode::Persistent,
                )
                .await?;
                return Ok(Some(member));
            }

            if deadline.wait(changed).await.transpose()?.is_none() {
                return member.delete_node().await.map(|()| None);
            }
        }
    }

    /// Like [`DoubleBarrier::enter`], but withdraws and returns `None` after `timeout`, which works
    /// as in [`Lock::try_acquire`](crate::Lock::try_acquire).
    pub async fn try_enter(&self, timeout: Duration) -> Result<Option<Member>, ClientError> {
        let deadline = Deadline::after(timeout);
        deadline
            .bound(&self.client, self.enter_until(deadline))
            .await
    }
}

impl Member {
    fn node(&self) -> String {
        self.path(&self.name)
    }

    fn path(&self, name: &str) -> String {
        child(&self.dir, name)
    }

    /// The sorted names of the members that have entered.
    async fn members(&self) -> Result<Vec<String>, ClientError> {
        match until_response(|| self.client.children(&self.dir)).await {
            Ok((mut names, _)) => {
                names.retain(|name| name != READY);
                names.sort();
                Ok(names)
            }
            Err(error) if error.is(ErrorCode::NoNode) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// Whether the session is known to be alive. If not, the others may have continued without this
    /// member.
    pub fn is_held(&self) -> bool {
        is_certain(Instant::now(), self.client.lives_until())
    }

    /// Leaves and waits until all members have left. Fails if the session ends. If cancelled, this
    /// member's node is removed in the background.
    ///
    /// As in Curator, the member with the lowest name leaves last: it watches the highest, and the
    /// others watch it.
    pub async fn leave(mut self) -> Result<(), ClientError> {
        loop {
            let names = self.members().await?;
            let (Some(first), Some(last)) = (names.first(), names.last()) else {
                break;
            };
            let awaited = if *first == self.name { last } else { first };
            if *awaited == self.name {
                break;
            }

            let (stat, changed) =
                until_response(|| self.client.exists_and_watch(&self.path(awaited))).await?;
            if *first != self.name {
                self.delete_node().await?;
            }
            if stat.is_some() {
                drop(changed.await?);
            }
        }

        self.delete_node().await?;
        delete(&self.client, &self.path(READY)).await
    }

    async fn delete_node(&mut self) -> Result<(), ClientError> {
        if !self.gone {
            delete(&self.client, &self.node()).await?;
            self.gone = true;
        }
        Ok(())
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if !self.gone {
            let node = self.node();
            cleanup::spawn(&self.client, move |client| client.delete(&node, -1));
        }
    }
}
