//! Routes watch events to a client's one-shot watches and streams, by path.

use super::due::Due;
use super::mailbox::Mailbox;
use crate::core::session::WatchEvent;
use foldhash::fast::RandomState;
use oxkeeper_proto::client::EventType;
use std::collections::HashMap;
use std::task::Waker;
use tokio::sync::oneshot;

/// The limit on a stream's unread events. A [`Watched::Gap`] replaces those that do not fit.
const EVENTS_WAITING_MAX: usize = 1 << 16;

/// An item of a watch stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Watched {
    /// A watched node changed.
    Event(WatchEvent),
    /// Events may have been missed because of a reconnect or a slow consumer. Reread the nodes you
    /// depend on. Later events are complete again.
    Gap,
}

/// The subject of a one-shot watch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OneShotKind {
    /// The node's data, creation and deletion.
    Node,
    /// The node's list of children, and its deletion.
    Children,
}

/// The scope of a stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StreamKind {
    /// Only the node.
    Node,
    /// The node and its list of children.
    Children,
    /// The node and all its descendants.
    Recursive,
}

/// A watch that is registered when its request's response arrives.
#[derive(Debug)]
pub(crate) enum NewWatch {
    OneShot(OneShotKind, oneshot::Sender<WatchEvent>),
    Stream(StreamKind, Mailbox<Watched>),
}

#[derive(Debug)]
struct OneShot {
    kind: OneShotKind,
    /// It waits for the node to be created.
    absent: bool,
    fire: oneshot::Sender<WatchEvent>,
}

/// The one-shot watches on one path.
#[derive(Debug, Default)]
struct OneShots {
    /// The number of held or requested watches of each kind. Like `Registry::wanted`, it counts
    /// from the request.
    wanted: [usize; 2],
    /// The watches that the server has registered and that have not fired.
    set: Vec<OneShot>,
}

#[derive(Debug, Default)]
pub(crate) struct Registry {
    one_shots: HashMap<String, OneShots, RandomState>,
    streams: HashMap<String, Vec<(StreamKind, Mailbox<Watched>)>, RandomState>,
    /// The number of streams by path and recursiveness. It counts from the request, because a
    /// removal sent after that would remove the new watch too.
    wanted: HashMap<(String, bool), usize>,
    /// The server cannot remove watches (before 3.5), so no more removals are sent.
    pub keeps_watches: bool,
}

impl OneShotKind {
    /// The watcher type for removeWatches.
    pub(crate) fn watcher_type(self) -> i32 {
        match self {
            OneShotKind::Children => 1,
            OneShotKind::Node => 2,
        }
    }
}

impl StreamKind {
    pub(crate) fn is_recursive(self) -> bool {
        self == StreamKind::Recursive
    }

    /// The watcher type for removeWatches.
    pub(crate) fn watcher_type(self) -> i32 {
        if self.is_recursive() { 5 } else { 4 }
    }
}

impl Registry {
    pub(crate) fn begin(&mut self, path: &str, watch: NewWatch, absent: bool) {
        match watch {
            NewWatch::OneShot(kind, fire) => {
                // Without an entry, the receiver has been dropped.
                if let Some(one_shots) = self.one_shots.get_mut(path) {
                    one_shots.set.push(OneShot { kind, absent, fire });
                }
            }
            NewWatch::Stream(kind, mailbox) => {
                if !mailbox.is_closed() {
                    self.streams
                        .entry(path.to_string())
                        .or_default()
                        .push((kind, mailbox));
                }
            }
        }
    }

    pub(crate) fn fire(&mut self, event: WatchEvent, due: &mut Due) {
        self.fire_one_shots(&event, due);
        if self.streams.is_empty() {
            return;
        }

        let mut last: Option<&Mailbox<Watched>> = None;
        for at in upwards(&event.path) {
            let is_node = at.len() == event.path.len();
            let receives = |kind| match kind {
                StreamKind::Node => is_node && event.kind != EventType::NodeChildrenChanged,
                StreamKind::Children => is_node,
                StreamKind::Recursive => event.kind != EventType::NodeChildrenChanged,
            };
            for (_, mailbox) in self
                .streams
                .get(at)
                .into_iter()
                .flatten()
                .filter(|(kind, _)| receives(*kind))
            {
                if let Some(before) = last.replace(mailbox) {
                    due.readers
                        .extend(put(before, Watched::Event(event.clone())));
                }
            }
        }

        // The last stream, usually the only one, takes the event without a copy.
        if let Some(mailbox) = last {
            due.readers.extend(put(mailbox, Watched::Event(event)));
        }
    }

    fn fire_one_shots(&mut self, event: &WatchEvent, due: &mut Due) {
        let Some(one_shots) = self.one_shots.get_mut(&event.path) else {
            return;
        };

        let fires = |one_shot: &mut OneShot| match event.kind {
            EventType::NodeCreated => one_shot.kind == OneShotKind::Node,
            EventType::NodeDataChanged => one_shot.kind == OneShotKind::Node,
            EventType::NodeDeleted => !one_shot.absent,
            EventType::NodeChildrenChanged => one_shot.kind == OneShotKind::Children,
        };
        due.fired.extend(
            one_shots
                .set
                .extract_if(.., fires)
                .map(|one_shot| (one_shot.fire, event.clone())),
        );
    }

    /// Counts a requested one-shot watch.
    pub(crate) fn want_one_shot(&mut self, path: &str, kind: OneShotKind) {
        match self.one_shots.get_mut(path) {
            Some(one_shots) => one_shots.wanted[kind as usize] += 1,
            None => self.one_shots.entry(path.to_string()).or_default().wanted[kind as usize] += 1,
        }
    }

    /// Forgets a dropped watch, and returns whether the server's watch can be removed: it was the
    /// last of its kind on this path, and no stream is there, whose watch older servers would
    /// remove too.
    pub(crate) fn forget_one_shot(&mut self, path: &str, kind: OneShotKind) -> bool {
        let Some(one_shots) = self.one_shots.get_mut(path) else {
            return false;
        };

        one_shots.wanted[kind as usize] -= 1;
        let is_last = one_shots.wanted[kind as usize] == 0;
        one_shots.set.retain(|one_shot| !one_shot.fire.is_closed());
        if one_shots.wanted == [0, 0] {
            self.one_shots.remove(path);
        }

        let is_streamed =
            |is_recursive| self.wanted.contains_key(&(path.to_string(), is_recursive));
        let has_stream = || !self.wanted.is_empty() && (is_streamed(false) || is_streamed(true));
        is_last && !has_stream()
    }

    /// Notifies all streams that events may have been missed.
    pub(crate) fn gap(&mut self, due: &mut Due) {
        for (_, mailbox) in self.streams.values().flatten() {
            due.readers.extend(put(mailbox, Watched::Gap));
        }
    }

    /// Counts a stream's requested watch.
    pub(crate) fn want(&mut self, path: &str, kind: StreamKind) {
        *self
            .wanted
            .entry((path.to_string(), kind.is_recursive()))
            .or_default() += 1;
    }

    /// Removes a stream, and returns whether it was the last of its kind on this path.
    pub(crate) fn forget(
        &mut self,
        path: &str,
        kind: StreamKind,
        mailbox: &Mailbox<Watched>,
    ) -> bool {
        mailbox.close();
        if let Some(list) = self.streams.get_mut(path) {
            list.retain(|(_, other)| !other.is(mailbox));
            if list.is_empty() {
                self.streams.remove(path);
            }
        }

        let key = (path.to_string(), kind.is_recursive());
        let Some(count) = self.wanted.get_mut(&key) else {
            return false;
        };
        *count -= 1;
        let is_last = *count == 0;
        if is_last {
            self.wanted.remove(&key);
        }
        is_last
    }

    /// On the end of the session: closes the streams, and drops the senders of the one-shot
    /// watches.
    pub(crate) fn end(&mut self) {
        self.one_shots.clear();
        self.wanted.clear();
        self.drop_watches();
    }

    /// Ends the registered watches. The counts stay, since handles and unsent requests still refer
    /// to them.
    pub(crate) fn drop_watches(&mut self) {
        self.one_shots
            .values_mut()
            .for_each(|one_shots| one_shots.set.clear());
        self.streams
            .drain()
            .flat_map(|(_, list)| list)
            .for_each(|(_, mailbox)| mailbox.close());
    }
}

/// The path and then each of its ancestors.
fn upwards(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |at| match at.rfind('/')? {
        _ if *at == "/" => None,
        0 => Some("/"),
        slash => Some(&at[..slash]),
    })
}

/// Also used for emulated streams. Returns the waker of a waiting consumer.
#[must_use = "a reader that waits must be woken"]
pub(crate) fn put(mailbox: &Mailbox<Watched>, item: Watched) -> Option<Waker> {
    mailbox.put(item, EVENTS_WAITING_MAX, |last| *last = Watched::Gap)
}
