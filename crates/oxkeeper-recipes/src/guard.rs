//! The guard of a place in a queue of ephemeral sequential nodes. [`crate::core`] has the protocol;
//! this module adds tokio tasks and the clock.
//!
//! A guard counts as held only while the session is known to be alive.

use crate::address;
use crate::cleanup;
use crate::contenders::{Rule, protection};
use crate::core::{Placed, Turn, Vigil, is_certain};
use crate::deadline::Deadline;
use crate::drive::{drive, drive_until};
use oxkeeper_client::{Client, ClientError, Transaction};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use tokio::time::sleep_until;
use uuid::Uuid;

/// The parent node of the contenders, and the data of our nodes under it.
#[derive(Clone, Debug)]
pub(crate) struct Line {
    pub client: Client,
    pub dir: String,
    pub data: Vec<u8>,
}

/// Our contender. Dropping it deletes its nodes in the background.
#[derive(Debug)]
struct OwnNode {
    client: Client,
    turn: Turn,
    /// Known once the seat is acquired.
    node: Option<String>,
    gone: bool,
}

/// The guard of a lock, a semaphore lease or a leadership. Dropping it, on any thread, releases it
/// in the background.
#[derive(Debug)]
pub struct Seat {
    ours: OwnNode,
    placed: Placed,
    lost: AtomicBool,
}

impl Line {
    pub(crate) fn new(client: &Client, dir: &str) -> Line {
        Line {
            client: client.clone(),
            dir: dir.to_string(),
            data: address::local(),
        }
    }

    /// Waits until `rule` admits this contender. `kind` follows the id in the node's name: `lock-`,
    /// `latch-`, `__WRIT__`.
    ///
    /// Cancel safe: when the future is dropped, the node is removed in the background.
    pub(crate) async fn take(&self, kind: &'static str, rule: Rule) -> Result<Seat, ClientError> {
        Ok(self
            .take_until(kind, rule, Deadline::NEVER)
            .await?
            .expect("there is no deadline"))
    }

    /// Like [`Line::take`], but removes the node and returns `None` if others are still ahead at
    /// the deadline.
    pub(crate) async fn take_until(
        &self,
        kind: &'static str,
        rule: Rule,
        deadline: Deadline,
    ) -> Result<Option<Seat>, ClientError> {
        let prefix = protection(&Uuid::new_v4().to_string());
        let turn = Turn::new(&self.dir, &prefix, kind, &self.data, rule);
        let mut ours = OwnNode {
            client: self.client.clone(),
            turn,
            node: None,
            gone: false,
        };

        let Some(placed) = drive_until(&self.client, &mut ours.turn, deadline).await? else {
            return ours.leave().await.map(|()| None);
        };

        ours.node = Some(placed.node.clone());
        Ok(Some(Seat {
            ours,
            placed,
            lost: AtomicBool::new(false),
        }))
    }
}

impl Seat {
    /// The fencing token: the zxid that created this guard's node. It increases with each holder,
    /// so a store that rejects tokens below the highest it has seen is safe from stale holders.
    pub fn fence(&self) -> i64 {
        self.placed.fence.0
    }

    /// The path of this guard's node.
    pub fn node(&self) -> &str {
        &self.placed.node
    }

    /// Whether the session is known to be alive and the guard is not known to be lost. Once false,
    /// it stays false. Deletion of the node by another client is detected only while [`Seat::lost`]
    /// is being awaited.
    pub fn is_held(&self) -> bool {
        if !is_certain(Instant::now(), self.ours.client.lives_until()) {
            self.lost.store(true, Ordering::Release);
        }
        !self.lost.load(Ordering::Acquire)
    }

    /// Waits until the guard is or may be lost: its node was deleted, the session ended, or no
    /// server with a quorum has responded for two thirds of the session timeout. Cancel safe.
    pub async fn lost(&self) {
        let mut vigil = Vigil::new(&self.placed.node, self.placed.fence);
        let gone = drive(&self.ours.client, &mut vigil);
        tokio::pin!(gone);

        while self.is_held() {
            let Some(until) = self.ours.client.lives_until() else {
                return;
            };
            tokio::select! {
                _ = &mut gone => self.lost.store(true, Ordering::Release),
                () = sleep_until(until.into()) => {}
            }
        }
    }

    /// Starts a transaction that commits only if this guard's node still exists.
    pub fn transaction(&self) -> Transaction {
        self.ours.client.transaction().check(&self.placed.node, -1)
    }

    /// Releases the guard and waits until its node is deleted or the session has ended. Fails if
    /// the server rejects a request. If cancelled, the node is deleted in the background.
    pub async fn release(self) -> Result<(), ClientError> {
        self.ours.leave().await
    }
}

impl OwnNode {
    async fn leave(mut self) -> Result<(), ClientError> {
        drive(&self.client, &mut self.turn.leave()).await?;
        self.gone = true;
        Ok(())
    }
}

impl Drop for OwnNode {
    fn drop(&mut self) {
        if self.gone {
            return;
        }

        // Queued now, so that this session's next request finds the lock free. The task below
        // handles a failure.
        if let Some(node) = &self.node {
            drop(self.client.delete(node, -1));
        }

        let leave = self.turn.leave();
        cleanup::spawn(&self.client, move |client| {
            let mut leave = leave.clone();
            async move { drive(&client, &mut leave).await }
        });
    }
}
