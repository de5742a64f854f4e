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
    let (feeding, stream) = watch::channel(());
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

    let (first, below) = rewatch.grow(false).await?;
    tokio::spawn(rewatch.follow(first, below));
    Ok(feeding)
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
    async fn look(&self) -> Result<Observation, ClientError> {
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
    fn grow(&self, is_new: bool) -> Registering<'_> {
        Box::pin(async move {
            let look = self.look().await?;
            let mut followed = Followed::new();
            self.follow_listed(&mut followed, &look, is_new).await?;
            Ok((look, followed))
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
            let mut look = first;
            let mut stream = self.stream.clone();
            loop {
                let listed = async {
                    match &mut look.children {
                        Some((_, listed)) => listed.await,
                        None => pending().await,
                    }
                };
                let fired = tokio::select! {
                    // Deliver a pending event before stopping.
                    biased;
                    fired = &mut look.changed => fired,
                    fired = listed => fired,
                    _ = stream.changed() => return,
                };
                let Ok(event) = fired else {
                    return self.mailbox.close();
                };

                let next = loop {
                    match self.look().await {
                        Err(error) if error.is_of_the_connection() => {}
                        Err(_) => return self.mailbox.close(),
                        Ok(next) => break next,
                    }
                };

                self.report(event, &look, &next);
                if self
                    .follow_listed(&mut followed, &next, true)
                    .await
                    .is_err()
                {
                    return self.mailbox.close();
                }
                look = next;
            }
        })
    }

    fn tell(&self, what: Watched) {
        put(&self.mailbox, what).into_iter().for_each(Waker::wake);
    }

    /// Reports the event, and a gap if other changes may have been missed.
    fn report(&self, event: WatchEvent, before: &Observation, now: &Observation) {
        let is_list = event.kind == EventType::NodeChildrenChanged;
        if !is_list || self.kind == StreamKind::Children {
            self.tell(Watched::Event(event.clone()));
        }

        let was = before.stat.as_ref();
        let is = now.stat.as_ref();
        let steps = match (was, is) {
            (Some(was), Some(is)) if was.czxid != is.czxid => 2,
            (Some(was), Some(is)) => {
                let lists = if self.kind == StreamKind::Node {
                    0
                } else {
                    is.cversion.wrapping_sub(was.cversion)
                };
                is.version.wrapping_sub(was.version).wrapping_add(lists)
            }
            (None, Some(is)) => 1 + is.version,
            (_, None) if event.kind != EventType::NodeDeleted => 2,
            (_, None) => 1,
        };
        if steps > 1 {
            self.tell(Watched::Gap);
        }
    }

    /// For recursive streams: starts watching new children, and stops watching deleted ones.
    async fn follow_listed(
        &self,
        followed: &mut Followed,
        look: &Observation,
        are_new: bool,
    ) -> Result<(), ClientError> {
        if !self.kind.is_recursive() {
            return Ok(());
        }

        let nobody = BTreeSet::new();
        let names = look.children.as_ref().map_or(&nobody, |(names, _)| names);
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
            let (feeding, stream) = watch::channel(());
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
                self.tell(Watched::Event(event));
            }

            let (first, below) = child.grow(are_new).await?;
            if are_new && first.stat.is_none_or(|stat| stat.version > 0) {
                self.tell(Watched::Gap);
            }

            tokio::spawn(child.follow(first, below));
            followed.insert(name.clone(), feeding);
        }

        Ok(())
    }
}
