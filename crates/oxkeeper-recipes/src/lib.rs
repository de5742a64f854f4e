//! Locks, leader election, counters, barriers, queues, caches and service discovery for Apache
//! ZooKeeper and Oxkeeper. The node layout and data formats are Apache Curator's, so Rust and Java
//! programs can share a lock or a queue.
//!
//! # Lock safety
//!
//! [`Seat::is_held`] turns false and [`Seat::lost`] returns once no server with a quorum has
//! responded for two thirds of the session timeout. That happens before another client can acquire
//! the lock, provided that servers do not pause. On ZooKeeper the session timeout must also be at
//! least three times `tickTime * (syncLimit + 2)`, the time for which a partitioned server may keep
//! responding. To be independent of timing, write through [`Seat::transaction`] and pass
//! [`Seat::fence`] to external systems.
//!
//! # While disconnected
//!
//! A disconnected client (Curator's `SUSPENDED`) cannot know whether its session is still alive.
//!
//! | Recipe | Behaviour |
//! |---|---|
//! | [`LockGuard`], [`Leadership`] | [`Seat::is_held`] turns false and [`Seat::lost`] returns, as described above |
//! | [`Lease`], [`Member`] | `is_held` turns false; [`Lease::done`] fails if the lease was lost |
//! | [`PersistentNode`], [`GroupMember`], [`Registration`] | Report [`NodeState::MayBeGone`] |
//! | [`NodeCache`], [`TreeCache`], [`ServiceProvider`] | Report [`CacheState::MayBeStale`] and serve the last known data |
//! | Waiting for a lock, barrier or item | Continues, and keeps its position if the session survives |
//! | Values and counters | Nothing is cached; calls fail like ordinary requests |
//!
//! Guards can be dropped on any thread. Their cleanup runs on the client's runtime and is retried
//! through outages.
//!
//! # Example
//!
//! ```no_run
//! use oxkeeper_client::Client;
//! use oxkeeper_recipes::Lock;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), oxkeeper_client::ClientError> {
//!     let client = Client::connect("127.0.0.1:2181").await?;
//!     let lock = Lock::new(&client, "/locks/report");
//!     let guard = lock.acquire().await?;
//!     println!("acquired, fencing token {}", guard.fence());
//!     guard.release().await
//! }
//! ```

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod address;
mod barrier;
mod cache;
mod cleanup;
mod contenders;
#[expect(missing_docs, reason = "low-level API for simulators")]
pub mod core;
mod deadline;
mod discovery;
mod drive;
mod group;
mod guard;
mod leader;
mod lock;
mod parents;
mod paths;
mod persistent;
mod queue;
mod retry;
mod value;

pub use barrier::{Barrier, DoubleBarrier, Member};
pub use cache::{CacheEvent, CacheEvents, CacheState, CachedNode, NodeCache, TreeCache};
pub use discovery::{
    DiscoveryError, Found, Registration, ServiceDiscovery, ServiceInstance, ServiceProvider,
    ServiceType, Strategy, Unreadable, UriPart, UriSpec, UriSpecError,
};
pub use group::GroupMember;
pub use guard::Seat;
pub use leader::{LeaderElection, Leadership, Participant};
pub use lock::{Lock, LockGuard, ReadWriteLock, Semaphore};
pub use persistent::{NodeState, NodeStates, PersistentNode, PersistentTtlNode};
pub use queue::{DelayQueue, IdQueue, Lease, PriorityQueue, Queue, QueueError, SimpleQueue};
pub use value::{AtomicLong, SharedCount, SharedValue};

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
