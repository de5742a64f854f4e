//! Who is told of which watch event: the one-shot watches and the streams of one client, by path.

use super::due::Due;
use super::mailbox::Mailbox;
use crate::core::session::WatchEvent;
use foldhash::fast::RandomState;
use oxkeeper_proto::client::EventType;
use std::collections::HashMap;
use std::task::Waker;
use tokio::sync::oneshot;

/// Events that a stream keeps for a reader that is slow; then it says [`Watched::Gap`] in the place of what does not fit.
const EVENTS_WAITING_MAX: usize = 1 << 16;

/// An item of a watch stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Watched {
    /// A watched node changed.
    Event(WatchEvent),
    /// Events may have been missed because of a reconnect or a slow consumer. Reread the nodes you depend on. Later
    /// events are complete again.
    Gap,
}

/// What a one-shot watch is on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OneShotKind {
    /// Data of the node, its creation and its end.
    Node,
    /// The list of its children, and its end.
    Children,
}

/// What a stream is told.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StreamKind {
    /// The node alone.
    Node,
    /// The node, and that its list of children has changed.
    Children,
    /// The node and all below it.
    Recursive,
}

/// A watch that begins with the answer to a request.
#[derive(Debug)]
pub enum NewWatch {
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

/// The watches of one path that fire once.
#[derive(Debug, Default)]
struct OneShots {
    /// How many watches of each kind somebody holds or asks for. Counted from the request on, as `Registry::wanted` is.
    wanted: [usize; 2],
    /// Those that the server has taken and that have not fired.
    set: Vec<OneShot>,
}

#[derive(Debug, Default)]
pub struct Registry {
    one_shots: HashMap<String, OneShots, RandomState>,
    streams: HashMap<String, Vec<(StreamKind, Mailbox<Watched>)>, RandomState>,
    /// How many streams the server is to know of, by path and whether they are recursive. Counted from the request on: a removal
    /// that is sent behind it would take its watch away.
    wanted: HashMap<(String, bool), usize>,
    /// The server has said that it cannot take watches back (before 3.5): it is not asked again.
    pub keeps_watches: bool,
}

impl OneShotKind {
    /// As removeWatches names it.
    pub fn watcher_type(self) -> i32 {
        match self {
            OneShotKind::Children => 1,
            OneShotKind::Node => 2,
        }
    }
}

impl StreamKind {
    pub fn is_recursive(self) -> bool {
        self == StreamKind::Recursive
    }
    /// As removeWatches names it.
    pub fn watcher_type(self) -> i32 {
        if self.is_recursive() { 5 } else { 4 }
    }
}

impl Registry {
    pub fn begin(&mut self, path: &str, watch: NewWatch, absent: bool) {
        match watch {
            NewWatch::OneShot(kind, fire) => {
                // Without an entry nobody holds the other end any more.
                if let Some(one_shots) = self.one_shots.get_mut(path) {
                    one_shots.set.push(OneShot { kind, absent, fire });
                }
            }
            NewWatch::Stream(kind, mailbox) => {
                if !mailbox.is_closed() {
                    self.streams.entry(path.to_string()).or_default().push((kind, mailbox));
                }
            }
        }
    }

    pub fn fire(&mut self, event: WatchEvent, due: &mut Due) {
        self.fire_one_shots(&event, due);
        if self.streams.is_empty() {
            return;
        }
        let mut last: Option<&Mailbox<Watched>> = None;
        for at in upwards(&event.path) {
            let is_node = at.len() == event.path.len();
            let is_told = |kind| match kind {
                StreamKind::Node => is_node && event.kind != EventType::NodeChildrenChanged,
                StreamKind::Children => is_node,
                StreamKind::Recursive => event.kind != EventType::NodeChildrenChanged,
            };
            for (_, mailbox) in self.streams.get(at).into_iter().flatten().filter(|(kind, _)| is_told(*kind)) {
                if let Some(before) = last.replace(mailbox) {
                    due.readers.extend(put(before, Watched::Event(event.clone())));
                }
            }
        }
        // Mostly there is one, which gets the event itself.
        if let Some(mailbox) = last {
            due.readers.extend(put(mailbox, Watched::Event(event)));
        }
    }

    fn fire_one_shots(&mut self, event: &WatchEvent, due: &mut Due) {
        let Some(one_shots) = self.one_shots.get_mut(&event.path) else { return };
        let fires = |one_shot: &mut OneShot| match event.kind {
            EventType::NodeCreated => one_shot.kind == OneShotKind::Node,
            EventType::NodeDataChanged => one_shot.kind == OneShotKind::Node,
            EventType::NodeDeleted => !one_shot.absent,
            EventType::NodeChildrenChanged => one_shot.kind == OneShotKind::Children,
        };
        due.fired.extend(one_shots.set.extract_if(.., fires).map(|one_shot| (one_shot.fire, event.clone())));
    }

    /// A watch that fires once is asked for.
    pub fn want_one_shot(&mut self, path: &str, kind: OneShotKind) {
        match self.one_shots.get_mut(path) {
            Some(one_shots) => one_shots.wanted[kind as usize] += 1,
            None => self.one_shots.entry(path.to_string()).or_default().wanted[kind as usize] += 1,
        }
    }

    /// Its holder has dropped it. Answers whether the server's watch is of use to nobody any more: it was the last of its kind at this
    /// path, and no stream is there, whose watch older servers would take away with it.
    pub fn forget_one_shot(&mut self, path: &str, kind: OneShotKind) -> bool {
        let Some(one_shots) = self.one_shots.get_mut(path) else { return false };
        one_shots.wanted[kind as usize] -= 1;
        let is_last = one_shots.wanted[kind as usize] == 0;
        one_shots.set.retain(|one_shot| !one_shot.fire.is_closed());
        if one_shots.wanted == [0, 0] {
            self.one_shots.remove(path);
        }
        let is_streamed = |is_recursive| self.wanted.contains_key(&(path.to_string(), is_recursive));
        is_last && (self.wanted.is_empty() || !(is_streamed(false) || is_streamed(true)))
    }

    /// Persistent watches may have missed something.
    pub fn gap(&mut self, due: &mut Due) {
        for (_, mailbox) in self.streams.values().flatten() {
            due.readers.extend(put(mailbox, Watched::Gap));
        }
    }

    /// A stream asks the server for a watch.
    pub fn want(&mut self, path: &str, kind: StreamKind) {
        *self.wanted.entry((path.to_string(), kind.is_recursive())).or_default() += 1;
    }

    /// Takes a stream out. Answers whether it was the last of its sort at this path.
    pub fn forget(&mut self, path: &str, kind: StreamKind, mailbox: &Mailbox<Watched>) -> bool {
        mailbox.close();
        if let Some(list) = self.streams.get_mut(path) {
            list.retain(|(_, other)| !other.is(mailbox));
            if list.is_empty() {
                self.streams.remove(path);
            }
        }
        let key = (path.to_string(), kind.is_recursive());
        let Some(count) = self.wanted.get_mut(&key) else { return false };
        *count -= 1;
        let is_last = *count == 0;
        if is_last {
            self.wanted.remove(&key);
        }
        is_last
    }

    /// The session has ended: streams end, one-shot watches are told so by the loss of their sender.
    pub fn end(&mut self) {
        self.one_shots.clear();
        self.wanted.clear();
        self.drop_watches();
    }

    /// Ends the registered watches. The counts stay, since handles and unsent requests still refer to them.
    pub fn drop_watches(&mut self) {
        self.one_shots.values_mut().for_each(|one_shots| one_shots.set.clear());
        self.streams.drain().flat_map(|(_, list)| list).for_each(|(_, mailbox)| mailbox.close());
    }
}

/// The path itself, and then each one above it.
fn upwards(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |at| match at.rfind('/')? {
        _ if *at == "/" => None,
        0 => Some("/"),
        slash => Some(&at[..slash]),
    })
}

/// For streams that somebody else feeds, too. Answers with the reader that is to be woken.
#[must_use = "a reader that waits must be woken"]
pub fn put(mailbox: &Mailbox<Watched>, what: Watched) -> Option<Waker> {
    mailbox.put(what, EVENTS_WAITING_MAX, |last| *last = Watched::Gap)
}
