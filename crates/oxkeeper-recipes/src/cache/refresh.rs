//! The cache's background task: it receives watch events, reads the changed nodes, and reports
//! whether the cache is current.
//!
//! An event only marks a node as changed. The data comes from reads, so a burst of changes costs
//! one read. After a gap, everything is read again.

use super::shared::Shared;
use super::{CacheState, Extent};
use crate::paths::child;
use oxkeeper_client::{
    Client, ClientError, ErrorCode, ReadAnswer, Request, SessionState, Stat, StateStream,
    WatchStream, Watched,
};
use std::collections::{BTreeSet, VecDeque};
use std::future::ready;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// At ZooKeeper's limit of about 1 MiB per node, a response is under half of the client's frame
/// limit.
const NODES_PER_READ: usize = 100;

/// The limit on requests in flight.
const READS_AT_ONCE: usize = 8;

/// The delay before a request that could not be queued is retried.
const PAUSE: Duration = Duration::from_millis(10);

/// The limit on events per batch.
const EVENTS_PER_TURN: usize = 4096;

pub(crate) struct Refresher {
    shared: Arc<Shared>,
    client: Client,
    path: String,
    extent: Extent,
    due: Due,
    /// Connected to a server with a quorum.
    connected: bool,
    /// The server is older than 3.6 and has no multiRead, or has rejected one as too large.
    one_by_one: bool,
}

/// What must be read before the cache is current.
#[derive(Debug, Default)]
struct Due {
    everything: bool,
    paths: BTreeSet<String>,
    /// Any response is needed: the first one on a connection shows whether the watches have missed
    /// events.
    round_trip: bool,
}

impl Due {
    fn is_empty(&self) -> bool {
        !self.everything && !self.round_trip && self.paths.is_empty()
    }
}

/// The input that starts a batch.
enum Notification {
    Watch(Option<Watched>),
    State(Option<SessionState>),
}

impl Refresher {
    pub(crate) fn new(
        shared: Arc<Shared>,
        client: &Client,
        path: &str,
        extent: Extent,
    ) -> Refresher {
        let client = client.clone();
        let path = path.to_string();
        Refresher {
            shared,
            client,
            path,
            extent,
            due: Due::default(),
            connected: false,
            one_by_one: false,
        }
    }

    /// Runs until the session ends or the server rejects a request.
    pub(crate) async fn run(mut self) {
        let mut states = self.client.state();
        let error = loop {
            let result = match self.watch().await {
                Ok(stream) => self.follow(stream, &mut states).await,
                Err(error) => Err(error),
            };
            match result {
                Ok(()) => {}
                Err(error) if error.is_of_the_connection() => {
                    if let Err(ended) = self.client.connected().await {
                        break ended;
                    }
                }
                Err(error) => break error,
            }
        };

        self.shared.set_state(CacheState::Ended(error));
    }

    async fn watch(&mut self) -> Result<WatchStream, ClientError> {
        let watch = self.client.watch(&self.path);
        let stream = match self.extent {
            Extent::Node => watch.await?,
            Extent::Tree => watch.recursive().await?,
        };

        self.due.everything = true;
        self.shared.set_state(CacheState::MayBeStale);
        Ok(stream)
    }

    /// Runs until the stream ends.
    async fn follow(
        &mut self,
        mut stream: WatchStream,
        states: &mut StateStream,
    ) -> Result<(), ClientError> {
        loop {
            for _ in 0..EVENTS_PER_TURN {
                let notification = tokio::select! {
                    biased;
                    state = states.next() => Notification::State(state),
                    watched = stream.next() => Notification::Watch(watched),
                    () = ready(()) => break,
                };
                if !self.note(notification) {
                    return self.ended().await;
                }
            }

            if !self.due.is_empty() && self.client.current_state().is_connected() {
                if !self.read_due(states).await? {
                    return self.ended().await;
                }
                continue;
            }

            if self.due.is_empty() && self.connected {
                self.shared.set_state(CacheState::Whole);
            }

            let notification = tokio::select! {
                state = states.next() => Notification::State(state),
                watched = stream.next() => Notification::Watch(watched),
            };
            if !self.note(notification) {
                return self.ended().await;
            }
        }
    }

    /// The stream has ended, with the session or because a read of its emulation was rejected. In
    /// the second case the watch is set again, which returns the server's error.
    async fn ended(&self) -> Result<(), ClientError> {
        match self.client.current_state().is_final() {
            true => Err(self.client.ended().await),
            false => Ok(()),
        }
    }

    /// Returns false if the input has ended.
    fn note(&mut self, notification: Notification) -> bool {
        match notification {
            Notification::Watch(Some(Watched::Event(event))) => {
                self.due.paths.insert(event.path);
            }
            Notification::Watch(Some(Watched::Gap)) => {
                self.due.everything = true;
                self.shared.set_state(CacheState::MayBeStale);
            }
            Notification::State(Some(state)) if !state.is_final() => {
                self.connected = state == SessionState::Connected;
                if self.connected {
                    self.due.round_trip = true;
                } else {
                    self.shared.set_state(CacheState::MayBeStale);
                }
            }
            Notification::State(_) | Notification::Watch(None) => return false,
        }
        true
    }

    /// Reads the pending nodes until the session state changes. Returns false if the input has
    /// ended.
    async fn read_due(&mut self, states: &mut StateStream) -> Result<bool, ClientError> {
        let due = take(&mut self.due);
        let result = tokio::select! {
            biased;
            state = states.next() => Err(state),
            result = self.read_all_of(&due) => Ok(result),
        };

        match result {
            Ok(Ok(())) => return Ok(true),
            // Other users of this client have filled its request queue.
            Ok(Err(ClientError::TooManyRequests { .. })) => sleep(PAUSE).await,
            Ok(Err(error)) if !error.is_of_the_connection() => return Err(error),
            _ => {}
        }

        // The unfinished reads join the next batch.
        self.due.everything |= due.everything;
        self.due.round_trip |= due.round_trip;
        self.due.paths.extend(due.paths);

        Ok(match result {
            Err(state) => self.note(Notification::State(state)),
            Ok(_) => true,
        })
    }

    async fn read_all_of(&mut self, due: &Due) -> Result<(), ClientError> {
        if due.everything {
            self.read_everything().await
        } else if due.paths.is_empty() {
            match self.client.exists(&self.path).await {
                Err(error) if error.is(ErrorCode::NoAuth) => Ok(()),
                result => result.map(drop),
            }
        } else {
            self.read_nodes(&due.paths.iter().cloned().collect::<Vec<_>>())
                .await
                .map(drop)
        }
    }

    /// Reads the subtree breadth first.
    async fn read_everything(&mut self) -> Result<(), ClientError> {
        let mut level = vec![self.path.clone()];
        while !level.is_empty() {
            let parents = self.read_nodes(&level).await?;
            level = match self.extent {
                Extent::Node => Vec::new(),
                Extent::Tree => self.read_lists(&parents).await?,
            };
        }
        Ok(())
    }

    /// Returns the nodes that have children, and removes the cached children of the others.
    async fn read_nodes(&mut self, paths: &[String]) -> Result<Vec<String>, ClientError> {
        let shared = self.shared.clone();
        let mut parents = Vec::new();
        self.read(paths, Read::Node, |path, result| match result {
            ReadAnswer::Data(data, stat) => {
                shared.change(|tree| tree.put(path, data, stat));
                if stat.num_children > 0 {
                    parents.push(path.to_string());
                } else {
                    shared.change(|tree| tree.keep_children(path, &BTreeSet::new()));
                }
            }
            _ => shared.change(|tree| tree.remove(path)),
        })
        .await?;
        Ok(parents)
    }

    /// Returns the paths of all children.
    async fn read_lists(&mut self, parents: &[String]) -> Result<Vec<String>, ClientError> {
        let shared = self.shared.clone();
        let mut below = Vec::new();
        self.read(parents, Read::Children, |path, result| match result {
            ReadAnswer::Children(names) => {
                below.extend(names.iter().map(|name| child(path, name)));
                let names = names.into_iter().collect();
                shared.change(|tree| tree.keep_children(path, &names));
            }
            _ => shared.change(|tree| tree.remove(path)),
        })
        .await?;
        Ok(below)
    }

    /// Pipelines the requests.
    async fn read(
        &mut self,
        paths: &[String],
        what: Read,
        mut take: impl FnMut(&str, ReadAnswer),
    ) -> Result<(), ClientError> {
        let mut sent = 0;
        let mut done = 0;
        let mut in_flight = VecDeque::new();

        loop {
            while in_flight.len() < READS_AT_ONCE && sent < paths.len() {
                let count = if self.one_by_one {
                    1
                } else {
                    NODES_PER_READ.min(paths.len() - sent)
                };
                in_flight.push_back((count, self.send(&paths[sent..][..count], what)));
                sent += count;
            }

            let Some((count, request)) = in_flight.pop_front() else {
                return Ok(());
            };
            let results = match request.results().await {
                Err(error) if !self.one_by_one && rejects_multi_read(&error) => Vec::new(),
                result => result?,
            };
            if results.len() != count && !self.one_by_one {
                // Repeat the unfinished reads, with one request per node from now on.
                self.one_by_one = true;
                in_flight.clear();
                sent = done;
                continue;
            }

            paths[done..][..count]
                .iter()
                .zip(results)
                .for_each(|(path, result)| take(path, result));
            done += count;
        }
    }

    fn send(&self, paths: &[String], what: Read) -> PendingReads {
        let client = &self.client;
        match (self.one_by_one, what) {
            (true, Read::Node) => PendingReads::Node(client.get(&paths[0])),
            (true, Read::Children) => PendingReads::Children(client.children(&paths[0])),
            (false, Read::Node) => PendingReads::Several(
                paths
                    .iter()
                    .fold(client.multi_read(), |r, path| r.get(path))
                    .fetch(),
            ),
            (false, Read::Children) => PendingReads::Several(
                paths
                    .iter()
                    .fold(client.multi_read(), |r, path| r.children(path))
                    .fetch(),
            ),
        }
    }
}

/// Whether the server has no multiRead (`Unimplemented`), or the response would exceed its limit.
fn rejects_multi_read(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::Unimplemented | ErrorCode::MarshallingError | ErrorCode::BadArguments)
    )
}

#[derive(Clone, Copy)]
enum Read {
    Node,
    Children,
}

/// A request in flight.
enum PendingReads {
    Several(Request<Vec<ReadAnswer>>),
    Node(Request<(Vec<u8>, Stat)>),
    Children(Request<(Vec<String>, Stat)>),
}

impl PendingReads {
    async fn results(self) -> Result<Vec<ReadAnswer>, ClientError> {
        let one = match self {
            PendingReads::Several(request) => return request.await,
            PendingReads::Node(request) => request
                .await
                .map(|(data, stat)| ReadAnswer::Data(data, stat)),
            PendingReads::Children(request) => {
                request.await.map(|(names, _)| ReadAnswer::Children(names))
            }
        };

        match one {
            Err(ClientError::Server { code, .. }) => Ok(vec![ReadAnswer::Error(code)]),
            result => result.map(|read| vec![read]),
        }
    }
}
