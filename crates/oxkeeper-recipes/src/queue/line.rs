//! Queue items as child nodes: their order, and removal that survives a connection loss.

use super::{QueueError, item};
use crate::parents;
use crate::paths::child;
use crate::retry::until_response;
use oxkeeper_client::{Client, ClientError, CreateMode, ErrorCode, OneShotWatch, Stat};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::sleep;

/// The delivery order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Order {
    /// By name. New items sort last, so one listing serves many takes.
    Name,
    /// By name. A new item may sort first, so each take lists the children again.
    Priority,
    /// By the time in the name, and not before it.
    Due,
    /// By name, ignoring the id.
    WithoutId,
}

#[derive(Clone, Debug)]
pub(crate) struct Line {
    pub client: Client,
    pub dir: String,
    /// The name prefix of items. Other children are ignored.
    prefix: &'static str,
    order: Order,
    /// The unprocessed names of the last listing, kept only for [`Order::Name`].
    ahead: Arc<Mutex<VecDeque<String>>>,
}

/// A removed node.
#[derive(Debug)]
pub(crate) struct Taken {
    path: String,
    pub data: Vec<u8>,
}

impl Taken {
    pub(crate) fn items(self) -> Result<Vec<Vec<u8>>, QueueError> {
        item::from_bytes(&self.data).map_err(|error| QueueError::Damaged {
            path: self.path,
            reason: error.to_string(),
            data: self.data,
        })
    }
}

fn now_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as u64)
}

impl Line {
    pub(crate) fn new(client: &Client, dir: &str, prefix: &'static str, order: Order) -> Line {
        Line {
            client: client.clone(),
            dir: dir.to_string(),
            prefix,
            order,
            ahead: Arc::default(),
        }
    }

    pub(crate) fn path(&self, name: &str) -> String {
        child(&self.dir, name)
    }

    /// Creates a sequential node with this prefix. It is never retried, so a lost response is an
    /// error.
    pub(crate) async fn put(&self, name: &str, data: &[u8]) -> Result<(), ClientError> {
        loop {
            match self
                .client
                .create(&self.path(name), data, CreateMode::PersistentSequential)
                .await
            {
                Err(error) if error.is(ErrorCode::NoNode) => {
                    until_response(|| parents::create(&self.client, &self.dir)).await?;
                }
                result => return result.map(drop),
            }
        }
    }

    fn sorted(&self, mut names: Vec<String>) -> Vec<String> {
        names.retain(|name| name.starts_with(self.prefix));
        match self.order {
            Order::Name | Order::Priority => names.sort(),
            Order::Due => names.sort_by(|a, b| (item::due_ms(a), a).cmp(&(item::due_ms(b), b))),
            Order::WithoutId => names.sort_by(|a, b| item::without_id(a).cmp(&item::without_id(b))),
        }
        names
    }

    /// All items in delivery order.
    pub(crate) async fn names(&self) -> Result<Vec<String>, ClientError> {
        match until_response(|| self.client.children(&self.dir)).await {
            Ok((names, _)) => Ok(self.sorted(names)),
            Err(error) if error.is(ErrorCode::NoNode) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// Like [`Line::names`], with a child watch.
    pub(crate) async fn names_and_watch(&self) -> Result<(Vec<String>, OneShotWatch), ClientError> {
        let (names, changed) = watch_children(&self.client, &self.dir).await?;
        Ok((self.sorted(names), changed))
    }

    /// An item's data, or `None` if another consumer has removed it.
    pub(crate) async fn read(&self, name: &str) -> Result<Option<(Vec<u8>, Stat)>, ClientError> {
        match until_response(|| self.client.get(&self.path(name))).await {
            Ok(item) => Ok(Some(item)),
            Err(error) if error.is(ErrorCode::NoNode) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns whether we removed it. If the response was lost and the node is gone, we assume so.
    pub(crate) async fn remove(&self, name: &str, version: i32) -> Result<bool, ClientError> {
        let mut may_be_gone = false;
        loop {
            match self.client.delete(&self.path(name), version).await {
                Ok(()) => return Ok(true),
                Err(error) if error.is(ErrorCode::NoNode) => return Ok(may_be_gone),
                Err(error) if error.is(ErrorCode::BadVersion) => return Ok(false),
                Err(error) if error.is_of_the_connection() => {
                    may_be_gone |= error.may_have_happened()
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn take_out(&self, name: &str) -> Result<Option<Taken>, ClientError> {
        // If only the item's data changed, no child watch would wake the consumer for it, so retry
        // here.
        while let Some((data, stat)) = self.read(name).await? {
            if self.remove(name, stat.version).await? {
                return Ok(Some(Taken {
                    path: self.path(name),
                    data,
                }));
            }
        }
        Ok(None)
    }

    /// How long it is until an item may be taken.
    fn pause(&self, name: &str) -> Duration {
        match self.order {
            Order::Due => Duration::from_millis(item::due_ms(name).saturating_sub(now_ms())),
            _ => Duration::ZERO,
        }
    }

    /// Splits sorted names into those that are due and the next one to wait for. Deciding both at
    /// once ensures that an item which falls due during the scan is not missed.
    pub(crate) fn split_due(&self, mut names: Vec<String>) -> (Vec<String>, Option<String>) {
        let due = names
            .iter()
            .take_while(|name| self.pause(name).is_zero())
            .count();
        let next = names.drain(due..).next();
        (names, next)
    }

    fn next_ahead(&self) -> Option<String> {
        self.ahead
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .pop_front()
    }

    /// Takes the first of `names` that is available.
    async fn first(&self, names: Vec<String>) -> Result<Option<Taken>, ClientError> {
        let mut names = names.into_iter();
        while let Some(name) = names.next() {
            if let Some(taken) = self.take_out(&name).await? {
                if self.order == Order::Name {
                    *self.ahead.lock().unwrap_or_else(PoisonError::into_inner) = names.collect();
                }
                return Ok(Some(taken));
            }
        }
        Ok(None)
    }

    async fn take_ahead(&self) -> Result<Option<Taken>, ClientError> {
        while let Some(name) = self.next_ahead() {
            if let Some(taken) = self.take_out(&name).await? {
                return Ok(Some(taken));
            }
        }
        Ok(None)
    }

    pub(crate) async fn peek(&self) -> Result<Option<Vec<u8>>, ClientError> {
        for name in self.names().await? {
            if let Some((data, _)) = self.read(&name).await? {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    pub(crate) async fn poll(&self) -> Result<Option<Taken>, ClientError> {
        match self.take_ahead().await? {
            Some(taken) => Ok(Some(taken)),
            None => self.first(self.split_due(self.names().await?).0).await,
        }
    }

    pub(crate) async fn take(&self) -> Result<Taken, ClientError> {
        if let Some(taken) = self.take_ahead().await? {
            return Ok(taken);
        }

        loop {
            let (names, changed) = self.names_and_watch().await?;
            let (names, next) = self.split_due(names);
            if let Some(taken) = self.first(names).await? {
                return Ok(taken);
            }
            self.wait(changed, next).await?;
        }
    }

    /// Waits until the list changes or the next item is due. Fails if the session ends.
    pub(crate) async fn wait(
        &self,
        changed: OneShotWatch,
        next: Option<String>,
    ) -> Result<(), ClientError> {
        match next.map(|name| self.pause(&name)) {
            Some(pause) => tokio::select! {
                event = changed => event.map(drop),
                () = sleep(pause) => Ok(()),
            },
            None => changed.await.map(drop),
        }
    }
}

/// Lists and watches a node's children. Creates the node if it is missing.
pub(crate) async fn watch_children(
    client: &Client,
    dir: &str,
) -> Result<(Vec<String>, OneShotWatch), ClientError> {
    loop {
        match until_response(|| client.children_and_watch(dir)).await {
            Ok(((names, _), changed)) => return Ok((names, changed)),
            Err(error) if error.is(ErrorCode::NoNode) => {
                until_response(|| parents::create(client, dir)).await?
            }
            Err(error) => return Err(error),
        }
    }
}
