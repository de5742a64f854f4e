//! Checks that one client receives exactly the expected watch events, in order.
//!
//! On one connection the sequence follows from the registrations and the model's changes, and each
//! event must precede any response that shows its change. After a reconnect, setWatches2 produces
//! one event for each watch whose node has changed. The protocol cannot report a node that was
//! created and deleted in between, or anything that a persistent watch missed.
//!
//! A client may need several requests and several connections to restore its watches. The changes
//! that it is owed count from its last regular response, whatever zxid it sends to the server.

use crate::model::{Model, ModelChange};
use oxkeeper_proto::client::EventType;
use oxkeeper_tree::ChangeKind;
use oxkeeper_types::Zxid;
use std::collections::{BTreeSet, VecDeque};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Watching {
    /// getData, or exists on an existing node.
    Data,
    /// exists on a missing node.
    Exist,
    Child,
    Persistent,
    Recursive,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Expected {
    kind: EventType,
    path: String,
    zxid: Zxid,
}

#[derive(Default)]
pub struct ClientWatches {
    /// The watches that the client considers registered.
    held: BTreeSet<(Watching, String)>,
    /// What is registered once every change before `cursor` has fired.
    armed: BTreeSet<(Watching, String)>,
    expected: VecDeque<Expected>,
    /// The next change to process.
    cursor: usize,
    /// The client has reconnected and has had no response yet.
    restoring: bool,
    /// The watches that it is restoring on this connection, and that have not fired.
    requested: BTreeSet<(Watching, String)>,
}

fn event_of(kind: ChangeKind) -> EventType {
    match kind {
        ChangeKind::Created => EventType::NodeCreated,
        ChangeKind::Deleted => EventType::NodeDeleted,
        ChangeKind::DataChanged => EventType::NodeDataChanged,
        ChangeKind::ChildrenChanged => EventType::NodeChildrenChanged,
    }
}

/// Whether the change triggers a watch of this kind on `path`.
fn triggers(watching: Watching, path: &str, change: &ModelChange) -> bool {
    let same = change.path == path;
    match watching {
        Watching::Data | Watching::Exist => same && change.kind != ChangeKind::ChildrenChanged,
        Watching::Child => {
            same && matches!(
                change.kind,
                ChangeKind::Deleted | ChangeKind::ChildrenChanged
            )
        }
        Watching::Persistent => same,
        Watching::Recursive => {
            let below = path == "/"
                || change
                    .path
                    .strip_prefix(path)
                    .is_some_and(|rest| rest.starts_with('/'));
            (same || below) && change.kind != ChangeKind::ChildrenChanged
        }
    }
}

fn one_shot(watching: Watching) -> bool {
    matches!(watching, Watching::Data | Watching::Exist | Watching::Child)
}

fn is_used_up_by(watching: Watching, kind: EventType) -> bool {
    match kind {
        EventType::NodeChildrenChanged => watching == Watching::Child,
        EventType::NodeDeleted => one_shot(watching),
        _ => matches!(watching, Watching::Data | Watching::Exist),
    }
}

/// Removes the one-shot watches that the change triggers. Returns whether any watch fired.
fn fire(watches: &mut BTreeSet<(Watching, String)>, change: &ModelChange) -> bool {
    let before = watches.len();
    let mut heard = watches
        .iter()
        .any(|(w, path)| !one_shot(*w) && triggers(*w, path, change));
    watches.retain(|(w, path)| !(one_shot(*w) && triggers(*w, path, change)));
    heard |= watches.len() != before;
    heard
}

impl ClientWatches {
    pub fn len(&self) -> usize {
        self.held.len()
    }

    pub fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// Processes every change through `zxid`.
    fn scan(&mut self, model: &Model, zxid: Zxid) {
        while let Some(change) = model
            .changes
            .get(self.cursor)
            .filter(|change| change.zxid <= zxid)
        {
            self.cursor += 1;
            if fire(&mut self.armed, change) {
                let kind = event_of(change.kind);
                let path = change.path.clone();
                self.expected.push_back(Expected {
                    kind,
                    path,
                    zxid: change.zxid,
                });
            }
        }
    }

    /// A response shows the state at `zxid`, so every event through it must have arrived.
    pub fn on_reply(&mut self, model: &Model, zxid: Zxid) -> Result<(), String> {
        if self.restoring {
            self.restoring = false;
            self.restored(model, zxid)?;
        }

        self.scan(model, zxid);
        match self.expected.front() {
            Some(missing) => Err(format!(
                "{missing:?} has not arrived before a response at {zxid}"
            )),
            None => Ok(()),
        }
    }

    /// The first response after a reconnect.
    fn restored(&mut self, model: &Model, zxid: Zxid) -> Result<(), String> {
        let end = model.changes.partition_point(|change| change.zxid <= zxid);
        for (watching, path) in &self.held {
            let missed = model.changes[self.cursor.min(end)..end]
                .iter()
                .find(|c| triggers(*watching, path, c));
            let Some(missed) = missed else { continue };

            let visible = match watching {
                Watching::Data | Watching::Child => true,
                Watching::Exist => model.node(path, zxid).is_some(),
                Watching::Persistent | Watching::Recursive => false,
            };
            if visible {
                return Err(format!(
                    "{watching:?} watch on {path} has not fired for {missed:?} after a reconnect"
                ));
            }
        }

        self.cursor = end;
        self.armed = self.held.clone();
        Ok(())
    }

    /// Registers a watch at the zxid last passed to `on_reply`.
    pub fn add(&mut self, watching: Watching, path: &str) {
        self.held.insert((watching, path.to_string()));
        self.armed.insert((watching, path.to_string()));

        // An ensemble without any transaction responds with zxid 0, which ends no restore.
        if self.restoring {
            self.requested.insert((watching, path.to_string()));
        }
    }

    /// removeWatches of any kind.
    pub fn remove_all(&mut self, path: &str) {
        self.held.retain(|(_, p)| p != path);
        self.armed.retain(|(_, p)| p != path);
    }

    /// `zxid` is that of the change, if the server sends it.
    pub fn on_event(
        &mut self,
        model: &Model,
        kind: EventType,
        path: &str,
        zxid: Zxid,
    ) -> Result<(), String> {
        if self.restoring {
            return self.on_restored_event(model, kind, path);
        }

        if zxid > model.last {
            return Err(format!(
                "{kind:?} on {path} from the future: {zxid}, nothing is delivered after {}",
                model.last
            ));
        }

        if zxid > Zxid::ZERO {
            self.scan(model, zxid);
        }
        while self.expected.is_empty() && self.cursor < model.changes.len() {
            let next = model.changes[self.cursor].zxid;
            self.scan(model, next);
        }

        let first = self.expected.pop_front();
        let is_expected = first
            .as_ref()
            .is_some_and(|e| e.kind == kind && e.path == path);
        if !is_expected
            || first
                .as_ref()
                .is_some_and(|e| zxid > Zxid::ZERO && e.zxid != zxid)
        {
            return Err(format!(
                "{kind:?} on {path} at {zxid} came where {first:?} is next"
            ));
        }

        self.used_up(kind, path);
        Ok(())
    }

    fn used_up(&mut self, kind: EventType, path: &str) {
        self.held
            .retain(|(w, p)| !(p == path && is_used_up_by(*w, kind)));
    }

    /// While watches are restored, several changes collapse into one event.
    fn on_restored_event(
        &mut self,
        model: &Model,
        kind: EventType,
        path: &str,
    ) -> Result<(), String> {
        let changes = &model.changes[self.cursor.min(model.changes.len())..];
        let is_justified = |(w, p): &&(Watching, String)| {
            let concerns = p == path || (*w == Watching::Recursive && path.starts_with(p.as_str()));
            let is_of_kind = !one_shot(*w) || is_used_up_by(*w, kind);
            concerns && is_of_kind && changes.iter().any(|c| c.path == path && triggers(*w, p, c))
        };
        let Some(watch) = self.requested.iter().find(is_justified).cloned() else {
            return Err(format!(
                "{kind:?} on {path} came after a reconnect, and nothing watched has changed there"
            ));
        };

        // Each watch is restored separately, so a deleted node fires for its data watch and again
        // for its child watch, although the client drops both at the first event.
        if one_shot(watch.0) {
            self.requested.remove(&watch);
        }
        self.used_up(kind, path);

        Ok(())
    }

    /// The connection is lost. `last_seen` is the zxid of the client's last response.
    pub fn on_disconnected(&mut self, model: &Model, last_seen: Zxid) {
        self.expected.clear();
        self.armed.clear();
        self.requested = self.held.clone();

        // A response to one part of the watches says nothing about the others.
        if !std::mem::replace(&mut self.restoring, true) {
            self.cursor = model
                .changes
                .partition_point(|change| change.zxid <= last_seen);
        }
    }
}
