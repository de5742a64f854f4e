//! Exclusive locks, read-write locks and semaphores.

use crate::contenders::{READ, Rule, WRITE};
use crate::deadline::Deadline;
use crate::guard::{Line, Seat};
use crate::paths::child;
use oxkeeper_client::{Client, ClientError};
use std::time::Duration;

/// Follows the id in the name of an exclusive lock's node (Curator's `InterProcessMutex`).
const LOCK: &str = "lock-";

/// A lease of Curator's `InterProcessSemaphoreV2`.
const LEASE: &str = "lease-";

/// A held lock. Dropping it releases the lock in the background; [`Seat::release`] waits for the
/// release.
pub type LockGuard = Seat;

/// A fair, exclusive lock, compatible with Curator's `InterProcessMutex`. Unlike Curator's, it is
/// not reentrant: acquiring it again while holding it deadlocks.
///
/// It also interoperates with go-zookeeper's lock, and with kazoo's given
/// `extra_lock_patterns=["-lock-"]`. Curator and kazoo cannot share a lock with each other.
///
/// ```no_run
/// use oxkeeper_client::Client;
/// use oxkeeper_recipes::Lock;
///
/// # async fn example() -> Result<(), oxkeeper_client::ClientError> {
/// let client = Client::connect("127.0.0.1:2181").await?;
/// let guard = Lock::new(&client, "/locks/report").acquire().await?;
/// tokio::select! {
///     () = write_report(guard.fence()) => guard.release().await?,
///     () = guard.lost() => eprintln!("lost the lock: another may have it by now"),
/// }
/// # Ok(())
/// # }
/// # async fn write_report(_fence: i64) {}
/// ```
#[derive(Clone, Debug)]
pub struct Lock {
    line: Line,
}

impl Lock {
    /// Uses `path`, which is created on demand, as the lock's parent node. Store nothing else under
    /// it.
    pub fn new(client: &Client, path: &str) -> Lock {
        Lock {
            line: Line::new(client, path),
        }
    }

    /// Sets the data of this client's nodes (default: this host's IP address).
    pub fn data(mut self, data: impl AsRef<[u8]>) -> Lock {
        self.line.data = data.as_ref().to_vec();
        self
    }

    /// Waits for the lock. Fails if the session ends or the server rejects a request. Cancel safe:
    /// dropping the future withdraws the attempt.
    pub async fn acquire(&self) -> Result<LockGuard, ClientError> {
        self.line.take(LOCK, Rule::First(1)).await
    }

    /// Like [`Lock::acquire`], but withdraws and returns `None` after `timeout`.
    ///
    /// The timeout limits the wait for other holders or for a connection, so a zero timeout takes a
    /// free lock. A connected server gets up to 5 s more to complete the attempt's requests.
    pub async fn try_acquire(&self, timeout: Duration) -> Result<Option<LockGuard>, ClientError> {
        let deadline = Deadline::after(timeout);
        deadline
            .bound(
                &self.line.client,
                self.line.take_until(LOCK, Rule::First(1), deadline),
            )
            .await
    }
}

/// A fair read-write lock (Curator's `InterProcessReadWriteLock`): a reader waits for writers that
/// arrived before it. It is not reentrant and cannot be downgraded.
///
/// ```no_run
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
/// let lock = oxkeeper_recipes::ReadWriteLock::new(&client, "/locks/table");
/// let reading = lock.read().await?;
/// reading.release().await?;
/// let writing = lock.write().await?;
/// writing.release().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct ReadWriteLock {
    line: Line,
}

impl ReadWriteLock {
    /// Uses `path`, which is created on demand, as the lock's parent node. Store nothing else under
    /// it.
    pub fn new(client: &Client, path: &str) -> ReadWriteLock {
        ReadWriteLock {
            line: Line::new(client, path),
        }
    }

    /// Sets the data of this client's nodes (default: this host's IP address).
    pub fn data(mut self, data: impl AsRef<[u8]>) -> ReadWriteLock {
        self.line.data = data.as_ref().to_vec();
        self
    }

    /// Acquires the read lock. For errors and cancellation, see [`Lock::acquire`].
    pub async fn read(&self) -> Result<LockGuard, ClientError> {
        self.line.take(READ, Rule::NoWriterBefore).await
    }

    /// Acquires the write lock. For errors and cancellation, see [`Lock::acquire`].
    pub async fn write(&self) -> Result<LockGuard, ClientError> {
        self.line.take(WRITE, Rule::First(1)).await
    }
}

/// A counting semaphore (Curator's `InterProcessSemaphoreV2`). An internal lock serves waiters in
/// arrival order.
///
/// ```no_run
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
/// let downloads = oxkeeper_recipes::Semaphore::new(&client, "/limits/downloads", 5);
/// let lease = downloads.acquire().await?;
/// lease.release().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Semaphore {
    turn: Lock,
    leases: Line,
    count: usize,
}

impl Semaphore {
    /// A semaphore with `count` leases. All clients of `path` must use the same count.
    pub fn new(client: &Client, path: &str, count: usize) -> Semaphore {
        let turn = Lock::new(client, &child(path, "locks"));
        Semaphore {
            turn,
            leases: Line::new(client, &child(path, "leases")),
            count,
        }
    }

    /// Sets the data of this client's nodes (default: this host's IP address).
    pub fn data(mut self, data: impl AsRef<[u8]>) -> Semaphore {
        self.leases.data = data.as_ref().to_vec();
        self
    }

    /// Waits for a lease. For errors and cancellation, see [`Lock::acquire`].
    pub async fn acquire(&self) -> Result<LockGuard, ClientError> {
        let turn = self.turn.acquire().await?;
        let lease = self.leases.take(LEASE, Rule::First(self.count)).await?;
        // The lease is held now. The next waiter need not wait for the response to this release.
        drop(turn);
        Ok(lease)
    }
}
