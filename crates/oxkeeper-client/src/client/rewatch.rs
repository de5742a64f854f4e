//! Emulates persistent watches on servers before 3.6, by setting each one-shot watch again after it
//! fires.
//!
//! Changes between an event and the next watch are detected from versions and child lists. If
//! several changes lie between two reads, the stream reports [`Watched::Gap`].

use super::Client;
use super::mailbox::Mailbox;
use super::registry::{StreamKind, Watched, put};
use super::watch::OneShotWatch;
use crate::core::session::WatchEvent;
use crate::{ClientError, EventType};
use oxkeeper_types::{ErrorCode, Stat, Zxid};
use std::collections::{BTreeMap, BTreeSet};
use std::future::{Future, pending};
use std::pin::Pin;
use std::task::Waker;
use tokio::sync::watch;

/// Watches a node, and optionally its descendants, for one stream.
#[derive(Clone)]
struct Rewatch {
    /// Has no chroot, so paths are the server's.
    client: Client,
    path: String,
    kind: StreamKind,
    mailbox: Mailbox<Watched>,
    /// Closes with the stream or, for a child, once its parent no longer lists it.
    stream: watch::Receiver<()>,
}

/// Sets the first watches. Background tasks then feed the mailbox until the returned sender is
/// dropped.
pub(crate) async fn start(
    client: &Client,
    path: &str,
    kind: StreamKind,
    mailbox: &Mailbox<Watched>,
) -> Result<watch::Sender<()>, ClientError> {
    let (keep_alive, stream) = watch::channel(());
    let client = client.root();
    let path = path.to_string();
    let mailbox = mailbox.clone();
    let rewatch = Rewatch {
        client,
        path,
        kind,
        mailbox,
        stream,
    };

    let (first, below) = rewatch.register(false).await?;
    tokio::spawn(rewatch.follow(first, below));
    Ok(keep_alive)
}

/// The watched children by name. Dropping a sender stops that child's task.
type Followed = BTreeMap<String, watch::Sender<()>>;

type Registering<'a> =
    Pin<Box<dyn Future<Output = Result<(Observation, Followed), ClientError>> + Send + 'a>>;

/// The node's state when the watches were set.
struct Observation {
    stat: Option<Stat>,
    changed: OneShotWatch,
    /// The child names and their watch, if the node exists and the stream needs them.
    children: Option<(BTreeSet<String>, OneShotWatch)>,
}

impl Rewatch {
    /// Sets the watches and reads the node. Retries after a connection loss.
    async fn observe(&self) -> Result<Observation, ClientError> {
        loop {
            let (stat, changed) = match self.client.exists_and_watch(&self.path).await {
                Err(ClientError::ConnectionLost { .. }) => continue,
                result => result?,
            };
            if stat.is_none() || self.kind == StreamKind::Node {
                return Ok(Observation {
                    stat,
                    changed,
                    children: None,
                });
            }

            match self.client.children_and_watch(&self.path).await {
                Ok(((names, _), watch)) => {
                    let children = Some((names.into_iter().collect(), watch));
                    return Ok(Observation {
                        stat,
                        changed,
                        children,
                    });
                }
                // The node was deleted between the two reads; retry.
                Err(error)
                    if error.is(ErrorCode::NoNode)
                        || matches!(error, ClientError::ConnectionLost { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads the node and, for a recursive stream, watches all descendants before it returns. If
    /// the node `is_new`, they are reported as created.
    fn register(&self, is_new: bool) -> Registering<'_> {
        Box::pin(async move {
            let observation = self.observe().await?;
            let mut followed = Followed::new();
            self.follow_listed(&mut followed, &observation, is_new)
                .await?;
            Ok((observation, followed))
        })
    }

    /// Runs until the stream or the session ends. A deleted child stays watched while its parent
    /// lists it, because it may be recreated before the parent is read again.
    fn follow(
        self,
        first: Observation,
        mut followed: Followed,
    ) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(async move {
            let mut observation = first;
            let mut stream = self.stream.clone();
            loop {
                let listed = async {
                    match &mut observation.children {
                        Some((_, listed)) => listed.await,
                        None => pending().await,
                    }
                };
                let fired = tokio::select! {
                    // Deliver a pending event before stopping.
                    biased;
                    fired = &mut observation.changed => fired,
                    fired = listed => fired,
                    _ = stream.changed() => return,
                };
                let Ok(event) = fired else {
                    return self.mailbox.close();
                };

                let next = loop {
                    match self.observe().await {
                        Err(error) if error.is_of_the_connection() => {}
                        Err(_) => return self.mailbox.close(),
                        Ok(next) => break next,
                    }
                };

                self.report(event, &observation, &next);
                if self
                    .follow_listed(&mut followed, &next, true)
                    .await
                    .is_err()
                {
                    return self.mailbox.close();
                }
                observation = next;
            }
        })
    }

    fn emit(&self, item: Watched) {
        put(&self.mailbox, item).into_iter().for_each(Waker::wake);
    }

    /// Reports the event, and a gap if other changes may have been missed.
    fn report(&self, event: WatchEvent, before: &Observation, now: &Observation) {
        let is_list = event.kind == EventType::NodeChildrenChanged;
        if !is_list || self.kind == StreamKind::Children {
            self.emit(Watched::Event(event.clone()));
        }

        if self.count_changes(event.kind, before, now) > 1 {
            self.emit(Watched::Gap);
        }
    }

    /// A lower bound on the changes between two observations, of which `event` reports the first.
    fn count_changes(&self, event: EventType, before: &Observation, now: &Observation) -> i32 {
        match (&before.stat, &now.stat) {
            // Deleted and recreated.
            (Some(old), Some(new)) if old.czxid != new.czxid => 2,
            (Some(old), Some(new)) => {
                let child_changes = if self.kind == StreamKind::Node {
                    0
                } else {
                    new.cversion.wrapping_sub(old.cversion)
                };
                new.version
                    .wrapping_sub(old.version)
                    .wrapping_add(child_changes)
            }
            // Created, and then set `version` times.
            (None, Some(new)) => 1 + new.version,
            // Deleted after the reported change.
            (_, None) if event != EventType::NodeDeleted => 2,
            (_, None) => 1,
        }
    }

    /// For recursive streams: starts watching new children, and stops watching deleted ones.
    async fn follow_listed(
        &self,
        followed: &mut Followed,
        observation: &Observation,
        are_new: bool,
    ) -> Result<(), ClientError> {
        if !self.kind.is_recursive() {
            return Ok(());
        }

        let empty = BTreeSet::new();
        let names = observation
            .children
            .as_ref()
            .map_or(&empty, |(names, _)| names);
        followed.retain(|name, _| names.contains(name));

        for name in names {
            if followed.contains_key(name) {
                continue;
            }

            let path = if self.path == "/" {
                format!("/{name}")
            } else {
                format!("{}/{name}", self.path)
            };
            let (keep_alive, stream) = watch::channel(());
            let child = Rewatch {
                path,
                stream,
                ..self.clone()
            };

            if are_new {
                let event = WatchEvent {
                    kind: EventType::NodeCreated,
                    path: child.path.clone(),
                    zxid: Zxid::NONE,
                };
                self.emit(Watched::Event(event));
            }

            let (first, below) = child.register(are_new).await?;
            if are_new && first.stat.is_none_or(|stat| stat.version > 0) {
                self.emit(Watched::Gap);
            }

            tokio::spawn(child.follow(first, below));
            followed.insert(name.clone(), keep_alive);
        }

        Ok(())
    }
}
