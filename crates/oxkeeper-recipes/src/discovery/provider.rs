//! A cached list of one service's instances, and the selection of one of them.

use super::instance::Codec;
use super::{ServiceInstance, Unreadable};
use crate::{CacheEvents, CacheState, CachedNode, TreeCache};
use oxkeeper_client::{Client, ClientError, Zxid};
use serde::de::DeserializeOwned;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The default number of errors within [`ERROR_WINDOW`] that marks an instance down (Curator's
/// `DownInstancePolicy`).
const ERRORS_UNTIL_DOWN: u32 = 2;
const ERROR_WINDOW: Duration = Duration::from_secs(30);

/// How a provider selects an instance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Strategy {
    /// A random instance.
    Random,
    /// Each instance in turn, ordered by id.
    RoundRobin,
    /// The same instance while it is available, then a random one.
    Sticky,
}

/// Selects instances of one service from a local [`TreeCache`] (Curator's `ServiceProvider`).
///
/// It skips instances that are disabled or temporarily marked down by
/// [`ServiceProvider::note_error`].
///
/// ```no_run
/// use oxkeeper_client::Client;
/// use oxkeeper_recipes::{ServiceDiscovery, Strategy};
///
/// # async fn example() -> Result<(), oxkeeper_client::ClientError> {
/// let client = Client::connect("127.0.0.1:2181").await?;
/// let provider = ServiceDiscovery::<()>::new(&client, "/services")
///     .provider("web", Strategy::RoundRobin);
/// provider.ready().await?;
/// if let Some(web) = provider.instance() {
///     if call(&web.uri()).await.is_err() {
///         provider.note_error(&web);
///     }
/// }
/// # Ok(())
/// # }
/// # async fn call(_uri: &str) -> Result<(), ()> { Ok(()) }
/// ```
#[derive(Debug)]
pub struct ServiceProvider<T> {
    cache: TreeCache,
    path: String,
    codec: Codec,
    strategy: Strategy,
    errors_until_down: u32,
    error_window: Duration,
    inner: Mutex<Inner<T>>,
}

/// The result of parsing a node.
type Parsed<T> = Result<Arc<ServiceInstance<T>>, Arc<Unreadable>>;

#[derive(Debug)]
struct Inner<T> {
    /// Each node's last parsed content and its zxid, by path.
    read: HashMap<String, (Zxid, Parsed<T>)>,
    /// The time of the first error and the error count, by id and registration time.
    errors: HashMap<(String, i64), (Instant, u32)>,
    /// The round-robin counter.
    given: usize,
    /// The id of the sticky instance.
    stuck_to: Option<String>,
}

impl<T: DeserializeOwned> ServiceProvider<T> {
    pub(super) fn start(
        client: &Client,
        path: String,
        codec: Codec,
        strategy: Strategy,
    ) -> ServiceProvider<T> {
        let inner = Inner {
            read: HashMap::new(),
            errors: HashMap::new(),
            given: 0,
            stuck_to: None,
        };
        ServiceProvider {
            cache: TreeCache::start(client, &path),
            path,
            codec,
            strategy,
            errors_until_down: ERRORS_UNTIL_DOWN,
            error_window: ERROR_WINDOW,
            inner: Mutex::new(inner),
        }
    }

    /// Marks an instance down after `errors` errors, until `window` has passed since the first
    /// (default: 2 errors, 30 s).
    pub fn down_after(mut self, errors: u32, window: Duration) -> ServiceProvider<T> {
        self.errors_until_down = errors;
        self.error_window = window;
        self
    }

    /// Waits for the initial load. Fails if the session ends. Cancel safe.
    pub async fn ready(&self) -> Result<(), ClientError> {
        self.cache.ready().await
    }

    /// The cache's state. While it may be stale, the provider serves the last known instances.
    pub fn state(&self) -> CacheState {
        self.cache.state()
    }

    /// Returns a stream of changes to the service's nodes.
    pub fn events(&self) -> CacheEvents {
        self.cache.events()
    }

    /// Selects an instance, or returns `None` if none is available.
    pub fn instance(&self) -> Option<Arc<ServiceInstance<T>>> {
        let all = self.instances();
        if all.is_empty() {
            return None;
        }

        let mut inner = self.lock();
        let random = || RandomState::new().hash_one(all.len()) as usize % all.len();
        let at = match self.strategy {
            Strategy::Random => random(),
            Strategy::RoundRobin => {
                inner.given = inner.given.wrapping_add(1);
                inner.given.wrapping_sub(1) % all.len()
            }
            Strategy::Sticky => {
                let stuck_to = inner.stuck_to.as_ref();
                let at = all
                    .iter()
                    .position(|instance| Some(&instance.id) == stuck_to)
                    .unwrap_or_else(random);
                inner.stuck_to = Some(all[at].id.clone());
                at
            }
        };
        Some(all[at].clone())
    }

    /// Returns all available instances, sorted by node name.
    pub fn instances(&self) -> Vec<Arc<ServiceInstance<T>>> {
        let nodes = self.cache.children(&self.path).unwrap_or_default();
        let mut inner = self.lock();
        let now = Instant::now();
        inner
            .errors
            .retain(|_, (since, _)| now.duration_since(*since) < self.error_window);

        let is_up = |inner: &Inner<T>, instance: &ServiceInstance<T>| {
            inner
                .errors
                .get(&key(instance))
                .is_none_or(|(_, errors)| *errors < self.errors_until_down)
        };
        let read = inner.decode_nodes(&nodes, &self.codec);
        read.into_iter()
            .flatten()
            .filter(|instance| instance.enabled && is_up(&inner, instance))
            .collect()
    }

    /// Returns the service's nodes that could not be parsed.
    pub fn unreadable(&self) -> Vec<Unreadable> {
        let nodes = self.cache.children(&self.path).unwrap_or_default();
        let read = self.lock().decode_nodes(&nodes, &self.codec);
        read.into_iter()
            .filter_map(Result::err)
            .map(Arc::unwrap_or_clone)
            .collect()
    }

    /// Records a failed call to an instance.
    pub fn note_error(&self, instance: &ServiceInstance<T>) {
        let mut inner = self.lock();
        let (since, errors) = inner
            .errors
            .entry(key(instance))
            .or_insert((Instant::now(), 0));
        if since.elapsed() >= self.error_window {
            *since = Instant::now();
            *errors = 0;
        }
        *errors += 1;
    }

    fn lock(&self) -> MutexGuard<'_, Inner<T>> {
        // The thread that panicked reports it, and the state is still consistent.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn parse<T: DeserializeOwned>(node: &CachedNode, codec: &Codec) -> Parsed<T> {
    match codec.read(&node.data) {
        Ok(instance) => Ok(Arc::new(instance)),
        Err(error) => Err(Arc::new(Unreadable {
            path: node.path.clone(),
            reason: error.to_string(),
        })),
    }
}

fn key<T>(instance: &ServiceInstance<T>) -> (String, i64) {
    (instance.id.clone(), instance.registration_time_utc)
}

impl<T: DeserializeOwned> Inner<T> {
    /// Parses the nodes that have changed since the last call.
    fn decode_nodes(&mut self, nodes: &[Arc<CachedNode>], codec: &Codec) -> Vec<Parsed<T>> {
        let mut before = std::mem::take(&mut self.read);
        let mut results = Vec::with_capacity(nodes.len());
        for node in nodes {
            let read = match before.remove(&node.path) {
                Some((zxid, read)) if zxid == node.stat.mzxid => read,
                _ => parse(node, codec),
            };
            self.read
                .insert(node.path.clone(), (node.stat.mzxid, read.clone()));
            results.push(read);
        }
        results
    }
}
