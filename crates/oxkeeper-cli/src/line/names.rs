//! Child names for completion, returned at once or on the next key press. A large listing is read
//! once, in the background, and cached while it is unchanged.

use oxkeeper_client::{Client, Zxid};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::timeout;

/// How long a key press waits for a listing.
const QUERY_TIMEOUT: Duration = Duration::from_millis(400);

/// The number of cached listings.
const KEPT: usize = 8;

struct Directory {
    path: String,
    /// The zxid of its last change.
    pzxid: Zxid,
    names: Arc<Vec<String>>,
}

#[derive(Clone)]
pub(crate) struct Names {
    pub client: Client,
    runtime: Handle,
    known: Arc<Mutex<Vec<Directory>>>,
    /// Serialises requests, so that a repeated key press waits for the same response.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl Names {
    pub(crate) fn new(client: Client, runtime: Handle) -> Names {
        Names {
            client,
            runtime,
            known: Arc::default(),
            turn: Arc::default(),
        }
    }

    /// Clears the cache if the session has changed, since it may be with another ensemble.
    pub(crate) fn follow(&mut self, client: &Client) {
        if self.client.session() != client.session() || self.client.chroot() != client.chroot() {
            self.known = Arc::default();
        }
        self.client = client.clone();
    }

    /// The sorted children of a path. `None` if the node does not exist, or its listing has not
    /// arrived yet.
    pub(crate) fn below(&self, path: &str) -> Option<Arc<Vec<String>>> {
        let names = self.clone();
        let path = path.to_owned();
        // The request continues after the wait times out.
        let task = self.runtime.spawn(async move { names.fetch(path).await });
        self.runtime
            .block_on(async { timeout(QUERY_TIMEOUT, task).await })
            .ok()?
            .ok()?
    }

    /// Whether a node has children, if that is known in time.
    pub(crate) fn has_children(&self, path: &str) -> bool {
        let stat = self
            .runtime
            .block_on(async { timeout(QUERY_TIMEOUT, self.client.exists(path)).await });
        matches!(stat, Ok(Ok(Some(stat))) if stat.num_children > 0)
    }

    async fn fetch(&self, path: String) -> Option<Arc<Vec<String>>> {
        let _turn = self.turn.lock().await;
        let stat = self.client.exists(&path).await.ok()??;
        let known = self
            .lock()
            .iter()
            .find(|known| known.path == path && known.pzxid == stat.pzxid)
            .map(|k| k.names.clone());
        if known.is_some() {
            return known;
        }

        let (mut names, stat) = self.client.children(&path).await.ok()?;
        names.sort_unstable();
        let names = Arc::new(names);

        let mut all = self.lock();
        all.retain(|known| known.path != path);
        all.truncate(KEPT - 1);
        all.insert(
            0,
            Directory {
                path,
                pzxid: stat.pzxid,
                names: names.clone(),
            },
        );
        Some(names)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Vec<Directory>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
