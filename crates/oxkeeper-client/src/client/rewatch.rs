//! Streams of watch events from servers that know only watches that fire once (before 3.6): each is set again when it has fired.
//!
//! Between an event and the next watch something else may happen. It is found by versions and lists; where more than one change
//! lies between two looks, the stream says [`Watched::Gap`].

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

/// A node, and perhaps all below it, for one stream.
#[derive(Clone)]
struct Rewatch {
    /// Without a chroot: paths are the server's.
    client: Client,
    path: String,
    kind: StreamKind,
    mailbox: Mailbox<Watched>,
    /// Ends with the stream, or for a child once its parent's list is without it.
    stream: watch::Receiver<()>,
}

/// Sets the first watches; from then on tasks of their own feed the mailbox, until what is answered here is dropped.
pub async fn start(
    client: &Client,
    path: &str,
    kind: StreamKind,
    mailbox: &Mailbox<Watched>,
) -> Result<watch::Sender<()>, ClientError> {
    let (feeding, stream) = watch::channel(());
    let (client, path, mailbox) = (client.root(), path.to_string(), mailbox.clone());
    let rewatch = Rewatch { client, path, kind, mailbox, stream };
    let (first, below) = rewatch.grow(false).await?;
    tokio::spawn(rewatch.follow(first, below));
    Ok(feeding)
}

/// The children that are followed, by name. Each is until its sender is dropped.
type Followed = BTreeMap<String, watch::Sender<()>>;
type Growing<'a> = Pin<Box<dyn Future<Output = Result<(Look, Followed), ClientError>> + Send + 'a>>;

/// What stood there when the watches were set.
struct Look {
    stat: Option<Stat>,
    changed: OneShotWatch,
    /// Names of children and the watch on the list, for a node that is there and a stream that asks for it.
    children: Option<(BTreeSet<String>, OneShotWatch)>,
}

impl Rewatch {
    /// Sets the watches and reads what is there. A lost connection only means to ask again.
    async fn look(&self) -> Result<Look, ClientError> {
        loop {
            let (stat, changed) = match self.client.exists_and_watch(&self.path).await {
                Err(ClientError::ConnectionLost { .. }) => continue,
                result => result?,
            };
            if stat.is_none() || self.kind == StreamKind::Node {
                return Ok(Look { stat, changed, children: None });
            }
            match self.client.children_and_watch(&self.path).await {
                Ok(((names, _), watch)) => {
                    let children = Some((names.into_iter().collect(), watch));
                    return Ok(Look { stat, changed, children });
                }
                // Gone between the two: look again.
                Err(error) if error.is(ErrorCode::NoNode) || matches!(error, ClientError::ConnectionLost { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Looks, and for recursive streams has everything below followed before it returns. What is found below a node that `is_new` was
    /// created behind it.
    fn grow(&self, is_new: bool) -> Growing<'_> {
        Box::pin(async move {
            let (look, mut followed) = (self.look().await?, Followed::new());
            self.follow_listed(&mut followed, &look, is_new).await?;
            Ok((look, followed))
        })
    }

    /// Until the stream or the session ends. A child that is deleted is waited for as long as its parent's list has it: it may have been
    /// created again before the parent has looked.
    fn follow(self, first: Look, mut followed: Followed) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(async move {
            let (mut look, mut stream) = (first, self.stream.clone());
            loop {
                let listed = async {
                    match &mut look.children {
                        Some((_, listed)) => listed.await,
                        None => pending().await,
                    }
                };
                let fired = tokio::select! {
                    // What has happened is told before the end.
                    biased;
                    fired = &mut look.changed => fired,
                    fired = listed => fired,
                    _ = stream.changed() => return,
                };
                let Ok(event) = fired else { return self.mailbox.close() };
                let next = loop {
                    match self.look().await {
                        Err(error) if error.is_of_the_connection() => {}
                        Err(_) => return self.mailbox.close(),
                        Ok(next) => break next,
                    }
                };
                self.report(event, &look, &next);
                if self.follow_listed(&mut followed, &next, true).await.is_err() {
                    return self.mailbox.close();
                }
                look = next;
            }
        })
    }

    fn tell(&self, what: Watched) {
        put(&self.mailbox, what).into_iter().for_each(Waker::wake);
    }

    /// Says what has fired, and whether there may have been more.
    fn report(&self, event: WatchEvent, before: &Look, now: &Look) {
        let is_list = event.kind == EventType::NodeChildrenChanged;
        if !is_list || self.kind == StreamKind::Children {
            self.tell(Watched::Event(event.clone()));
        }
        let (was, is) = (before.stat.as_ref(), now.stat.as_ref());
        let steps = match (was, is) {
            (Some(was), Some(is)) if was.czxid != is.czxid => 2,
            (Some(was), Some(is)) => {
                let lists = if self.kind == StreamKind::Node { 0 } else { is.cversion.wrapping_sub(was.cversion) };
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

    /// For recursive streams: children that are not `followed` yet get watches of their own, and those that are gone lose theirs.
    async fn follow_listed(&self, followed: &mut Followed, look: &Look, are_new: bool) -> Result<(), ClientError> {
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
            let path = if self.path == "/" { format!("/{name}") } else { format!("{}/{name}", self.path) };
            let (feeding, stream) = watch::channel(());
            let child = Rewatch { path, stream, ..self.clone() };
            if are_new {
                let event = WatchEvent { kind: EventType::NodeCreated, path: child.path.clone(), zxid: Zxid::NONE };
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
