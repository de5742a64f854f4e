//! Shared values and counters, updated by compare-and-set.

use crate::retry::create;
use oxkeeper_client::{Client, ClientError, CreateMode, ErrorCode};

/// A shared byte string with versioned updates (Curator's `SharedValue`).
///
/// ```no_run
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
/// let motto = oxkeeper_recipes::SharedValue::new(&client, "/motto", b"");
/// let (_, version) = motto.get().await?;
/// let mine_is_new = motto.set_if(b"festina lente", version).await?.is_some();
/// # drop(mine_is_new);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct SharedValue {
    client: Client,
    path: String,
    seed: Vec<u8>,
}

impl SharedValue {
    /// `seed` is the initial value, used if the node does not exist.
    pub fn new(client: &Client, path: &str, seed: &[u8]) -> SharedValue {
        SharedValue {
            client: client.clone(),
            path: path.to_string(),
            seed: seed.to_vec(),
        }
    }

    /// Returns the value and its version, creating the node if necessary. Fails like an
    /// [`oxkeeper_client::Request`] and is safe to retry. Cancel safe.
    pub async fn get(&self) -> Result<(Vec<u8>, i32), ClientError> {
        loop {
            match self.client.get(&self.path).await {
                Ok((data, stat)) => return Ok((data, stat.version)),
                Err(error) if error.is(ErrorCode::NoNode) => {
                    create(&self.client, &self.path, &self.seed, CreateMode::Persistent).await?;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Sets the value if its version is still `version`. Returns the new version, or `None` on a
    /// conflict. After cancellation, or an error for which [`ClientError::may_have_happened`] is
    /// true, read the value before retrying.
    pub async fn set_if(&self, value: &[u8], version: i32) -> Result<Option<i32>, ClientError> {
        match self.client.set(&self.path, value, version).await {
            Ok(stat) => Ok(Some(stat.version)),
            Err(error) if error.is(ErrorCode::BadVersion) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Applies `change` in a compare-and-set loop and returns the old and new values. `change` may
    /// run several times; returning `None` leaves the value unchanged. For errors and cancellation,
    /// see [`SharedValue::set_if`].
    pub async fn update(
        &self,
        mut change: impl FnMut(&[u8]) -> Option<Vec<u8>>,
    ) -> Result<(Vec<u8>, Vec<u8>), ClientError> {
        loop {
            let (before, version) = self.get().await?;
            let Some(after) = change(&before) else {
                return Ok((before.clone(), before));
            };

            match self.set_if(&after, version).await {
                Ok(Some(_)) => return Ok((before, after)),
                Err(error) if !error.is(ErrorCode::NoNode) => return Err(error),
                // Changed or deleted since the read.
                _ => {}
            }
        }
    }

    /// The bytes of a counter. As in Curator's atomic values, an empty node is zero and trailing
    /// bytes are ignored.
    fn counter<const N: usize>(&self, data: &[u8]) -> Result<[u8; N], ClientError> {
        match data.first_chunk() {
            Some(bytes) => Ok(*bytes),
            None if data.is_empty() => Ok([0; N]),
            None => Err(ClientError::CorruptCounter {
                path: self.path.clone(),
                bytes: data.len(),
                expected: N,
            }),
        }
    }
}

/// A shared 64-bit counter, stored big-endian (Curator's `DistributedAtomicLong`).
///
/// If the node holds 1 to 7 bytes, all operations fail with [`ClientError::CorruptCounter`].
///
/// ```no_run
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
/// let orders = oxkeeper_recipes::AtomicLong::new(&client, "/counters/orders");
/// let number = orders.add(1).await?;
/// # drop(number);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct AtomicLong {
    value: SharedValue,
}

impl AtomicLong {
    /// The counter at `path`. A missing or empty node counts as 0.
    pub fn new(client: &Client, path: &str) -> AtomicLong {
        AtomicLong {
            value: SharedValue::new(client, path, &0i64.to_be_bytes()),
        }
    }

    /// Returns the value. For errors and cancellation, see [`SharedValue::get`].
    pub async fn get(&self) -> Result<i64, ClientError> {
        self.number(&self.value.get().await?.0)
    }

    /// Adds `amount`, wrapping on overflow, and returns the new value. It never adds twice: if the
    /// outcome is unknown, [`ClientError::may_have_happened`] is true for the error. If cancelled,
    /// it may or may not have added.
    pub async fn add(&self, amount: i64) -> Result<i64, ClientError> {
        let sum = |bytes: &[u8]| {
            Some(
                self.number(bytes)
                    .ok()?
                    .wrapping_add(amount)
                    .to_be_bytes()
                    .to_vec(),
            )
        };
        self.number(&self.value.update(sum).await?.1)
    }

    /// Sets the value to `new` if it equals `expected`, and returns whether it did. For errors and
    /// cancellation, see [`AtomicLong::add`].
    pub async fn compare_and_set(&self, expected: i64, new: i64) -> Result<bool, ClientError> {
        let set =
            |bytes: &[u8]| (self.number(bytes) == Ok(expected)).then(|| new.to_be_bytes().to_vec());
        Ok(self.number(&self.value.update(set).await?.0)? == expected)
    }

    fn number(&self, data: &[u8]) -> Result<i64, ClientError> {
        self.value.counter(data).map(i64::from_be_bytes)
    }
}

/// A shared 32-bit integer with versioned updates, stored big-endian (Curator's `SharedCount`).
///
/// ```no_run
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
/// let workers = oxkeeper_recipes::SharedCount::new(&client, "/workers", 4);
/// let (count, version) = workers.get().await?;
/// workers.set_if(count + 1, version).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct SharedCount {
    value: SharedValue,
}

impl SharedCount {
    /// `seed` is the initial value, used if the node does not exist.
    pub fn new(client: &Client, path: &str, seed: i32) -> SharedCount {
        SharedCount {
            value: SharedValue::new(client, path, &seed.to_be_bytes()),
        }
    }

    /// Returns the count and its version. An empty node counts as 0. Fails like
    /// [`SharedValue::get`], or with [`ClientError::CorruptCounter`] if the node holds 1 to 3
    /// bytes.
    pub async fn get(&self) -> Result<(i32, i32), ClientError> {
        let (bytes, version) = self.value.get().await?;
        Ok((i32::from_be_bytes(self.value.counter(&bytes)?), version))
    }

    /// See [`SharedValue::set_if`].
    pub async fn set_if(&self, count: i32, version: i32) -> Result<Option<i32>, ClientError> {
        self.value.set_if(&count.to_be_bytes(), version).await
    }
}
