//! Turns tree changes into watch events.
//!
//! A change triggers the watches on its own path, then the recursive watches on its ancestors,
//! nearest first (`WatchManager.triggerWatch`). A connection without READ permission gets no event,
//! but its one-shot watch is still consumed. Each connection receives events in change order, and
//! connections are notified in registration order.

use super::MayRead;
use super::kinds::{Effect, Modes};
use super::paths::PathId;
use super::table::{Conn, WatchTable, open_conn};
use super::watchers::Word;
use crate::auth::AclMemo;
use crate::interface::options::Options;
use crate::interface::output::{Delivery, Outputs};
use crate::observability::distribution::Distribution;
use oxkeeper_proto::client::{EventType, ReplyHeader, WatcherEvent, XID_EVENT};
use oxkeeper_proto::frame;
use oxkeeper_proto::jute::Writer;
use oxkeeper_tree::{Change, ChangeKind};
use oxkeeper_types::{Acl, Id, Perms, Zxid, path};
use std::ops::{AddAssign, Range};

/// The number of watchers triggered by one kind of change, including those denied the event by an
/// ACL. This feeds ZooKeeper's `node_created_watch_count` and similar summaries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Woken {
    /// Changes that triggered at least one watcher. A deletion counts once for each manager in
    /// which it did.
    pub times: u64,
    /// The total number of triggered watchers.
    pub watchers: u64,
    /// The most watchers triggered by one change; 0 before the first.
    pub watchers_max: u64,
    pub watchers_min: u64,
}

/// Statistics about fired watches, for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Fired {
    pub created: Woken,
    pub deleted: Woken,
    pub data_changed: Woken,
    pub children_changed: Woken,
    /// Events delivered, counted per connection.
    pub events: u64,
    /// The size of the delivered events, without length prefixes (ZooKeeper's `watch_bytes`).
    pub bytes: u64,
}

impl Woken {
    fn count(watchers: u64) -> Woken {
        if watchers == 0 {
            return Woken::default();
        }
        Woken {
            times: 1,
            watchers,
            watchers_max: watchers,
            watchers_min: watchers,
        }
    }
}

impl AddAssign for Woken {
    fn add_assign(&mut self, other: Woken) {
        self.watchers_min = match (self.times, other.times) {
            (0, _) => other.watchers_min,
            (_, 0) => self.watchers_min,
            _ => self.watchers_min.min(other.watchers_min),
        };
        self.times += other.times;
        self.watchers += other.watchers;
        self.watchers_max = self.watchers_max.max(other.watchers_max);
    }
}

impl AddAssign for Fired {
    fn add_assign(&mut self, other: Fired) {
        self.created += other.created;
        self.deleted += other.deleted;
        self.data_changed += other.data_changed;
        self.children_changed += other.children_changed;
        self.events += other.events;
        self.bytes += other.bytes;
    }
}

/// Appends an event frame, and returns its size without the length prefix.
pub(super) fn write_event(event: EventType, path: &str, zxid: Zxid, frames: &mut Vec<u8>) -> usize {
    let start = frames.len();
    frame::append(frames, |out| {
        let w = &mut Writer::new(out);
        ReplyHeader {
            xid: XID_EVENT,
            zxid,
            error: 0,
        }
        .write(w);
        WatcherEvent::write(event, path, w);
    });
    frames.len() - start - 4
}

impl WatchTable {
    /// Queues events for the triggered watchers that may read the changed node. `changes` must be
    /// in apply order.
    pub fn trigger(&mut self, options: &Options, changes: &[Change], out: &mut Outputs) -> Fired {
        self.trigger_after(options, changes, out.deliveries.len(), out)
    }

    /// Like [`WatchTable::trigger`], but the events from position `first` on may be
    /// [dropped](WatchTable::take_overrun) too.
    pub(crate) fn trigger_after(
        &mut self,
        options: &Options,
        changes: &[Change],
        first: usize,
        out: &mut Outputs,
    ) -> Fired {
        let acl_memo = AclMemo::default();
        let may_read =
            |acl: Option<&[Acl]>, ids: &[Id]| acl_memo.allowed(options, acl, Perms::READ, ids);
        self.trigger_with(&may_read, changes, first, out)
    }

    pub(super) fn trigger_with(
        &mut self,
        may_read: MayRead,
        changes: &[Change],
        first: usize,
        out: &mut Outputs,
    ) -> Fired {
        let mut fired = Fired::default();
        for change in changes {
            self.fire(may_read, change, out, &mut fired);
            if out.deliveries.len() > self.deliveries_max() {
                self.shed_events(&mut out.deliveries, first);
            }
        }
        fired
    }

    /// False if no change of `path` can trigger a watch.
    pub(crate) fn may_fire(&self, path: &str) -> bool {
        self.paths.len() > 0
            && (!self.recursive.is_empty()
                || self.paths.find(self.paths.hash(path), path).is_some())
    }

    /// Triggers the watches for one change, and adds them to `fired`.
    fn fire(&mut self, may_read: MayRead, change: &Change, out: &mut Outputs, fired: &mut Fired) {
        let effect = Effect::of(change.kind);
        let found = self.paths.find(self.paths.hash(&change.path), &change.path);
        let reaches_ancestors = effect.reaches_ancestors && !self.recursive.is_empty();
        if found.is_none() && !reaches_ancestors {
            return;
        }

        // Each change has two marks for `Conn::seen`: `round` means notified, and `round + 1` also
        // counted as a data watcher.
        self.round += 2;
        let mut event = Event::new(may_read, change, effect, self.round, out);
        if let Some(path) = found {
            self.fire_at(path, &mut event);
        }

        if reaches_ancestors {
            let WatchTable {
                conns,
                paths,
                recursive,
                ..
            } = self;
            let mut at: &str = &change.path;
            while let Some(ancestor) = path::parent(at) {
                for word in recursive
                    .at(paths, ancestor)
                    .into_iter()
                    .flat_map(|watchers| watchers.iter())
                {
                    event.notify_recursive(open_conn(conns, word.slot()));
                }
                at = ancestor;
            }
        }

        for watchers in [event.data_watchers, event.child_watchers]
            .into_iter()
            .filter(|count| *count > 0)
        {
            self.fan_out[change.kind as usize].add(watchers);
        }
        event.count(change.kind, fired);
    }

    /// The distribution of the values that [`Woken`] adds up.
    pub fn fan_out(&self, kind: ChangeKind) -> &Distribution {
        &self.fan_out[kind as usize]
    }

    /// Triggers the watches on the changed path itself.
    fn fire_at(&mut self, path: PathId, event: &mut Event) {
        let had_data = self.has_data(path);
        let effect = event.effect;
        let word = self.paths.word(path);
        let WatchTable {
            conns,
            paths,
            lists,
            counts,
            ..
        } = self;

        // The word is the path's only watcher, or the number of its list of watchers.
        let has_data = match word.as_list() {
            None => {
                if !word.modes().any(effect.triggers) {
                    return;
                }

                let conn = open_conn(conns, word.slot());
                event.notify(conn, word.modes());
                let remaining = word.modes().without(effect.removes);
                if remaining == word.modes() {
                    return;
                }

                conn.update_modes(path, word.modes(), remaining, counts);
                match remaining {
                    Modes::NONE => paths.remove(path),
                    remaining => paths.set_word(path, Word::new(word.slot(), remaining)),
                }
                remaining.any(Modes::DATA)
            }
            Some(number) => {
                let list = &mut lists[number as usize];
                if !list.has(effect.triggers) {
                    return;
                }

                list.sweep(effect.triggers, effect.removes, |word, remaining| {
                    let conn = open_conn(conns, word.slot());
                    event.notify(conn, word.modes());
                    if remaining != word.modes() {
                        conn.update_modes(path, word.modes(), remaining, counts);
                    }
                });
                let has_data = list.has(Modes::DATA);
                self.fold_list(path, number);
                has_data
            }
        };

        self.counts.data_paths += has_data as usize;
        self.counts.data_paths -= had_data as usize;
    }
}

/// The event for one change. It is encoded at most once, on first delivery.
struct Event<'a> {
    may_read: MayRead<'a>,
    change: &'a Change,
    effect: Effect,
    round: u64,
    out: &'a mut Outputs,
    frame: Option<Range<usize>>,
    /// Caches the last ACL check, because many connections share one identity list.
    verdict: Option<(*const [Id], bool)>,
    data_watchers: u64,
    child_watchers: u64,
    delivered: u64,
}

impl<'a> Event<'a> {
    fn new(
        may_read: MayRead<'a>,
        change: &'a Change,
        effect: Effect,
        round: u64,
        out: &'a mut Outputs,
    ) -> Event<'a> {
        Event {
            may_read,
            change,
            effect,
            round,
            out,
            frame: None,
            verdict: None,
            data_watchers: 0,
            child_watchers: 0,
            delivered: 0,
        }
    }

    /// Notifies a watcher of the changed path itself, which cannot have received this event yet.
    fn notify(&mut self, conn: &mut Conn, modes: Modes) {
        let triggers = self.effect.triggers;
        let by_data = modes.any(Modes::DATA) && triggers.any(Modes::DATA);
        let by_child = modes.any(Modes::CHILD) && triggers.any(Modes::CHILD);
        self.data_watchers += by_data as u64;
        self.child_watchers += by_child as u64;
        conn.seen = self.round + by_data as u64;
        self.deliver(conn);
    }

    /// Notifies a recursive watcher of an ancestor, unless it has already received this event.
    fn notify_recursive(&mut self, conn: &mut Conn) {
        let already_notified = conn.seen >= self.round;
        let already_counted = conn.seen == self.round + 1;
        self.data_watchers += u64::from(!already_counted);
        conn.seen = self.round + 1;
        if !already_notified {
            self.deliver(conn);
        }
    }

    /// Queues the event if the connection may read the node. All recipients share one frame.
    fn deliver(&mut self, conn: &Conn) {
        let ids: *const [Id] = &*conn.auth;
        let may_read = match self.verdict {
            Some((same, verdict)) if std::ptr::eq(same, ids) => verdict,
            _ => {
                let verdict = (self.may_read)(self.change.acl.as_deref(), &conn.auth);
                self.verdict = Some((ids, verdict));
                verdict
            }
        };
        if !may_read || conn.is_overrun {
            return;
        }

        let Event {
            change,
            effect,
            out,
            ..
        } = self;
        let range = self.frame.get_or_insert_with(|| {
            let start = out.frames.len();
            write_event(effect.event, &change.path, change.zxid, &mut out.frames);
            start..out.frames.len()
        });
        self.out.deliveries.push(Delivery {
            conn: conn.id,
            range: range.clone(),
            is_reply: false,
        });
        self.delivered += 1;
    }

    fn count(self, kind: ChangeKind, fired: &mut Fired) {
        let woken = match kind {
            ChangeKind::Created => &mut fired.created,
            ChangeKind::Deleted => &mut fired.deleted,
            ChangeKind::DataChanged => &mut fired.data_changed,
            ChangeKind::ChildrenChanged => &mut fired.children_changed,
        };
        *woken += Woken::count(self.data_watchers);
        *woken += Woken::count(self.child_watchers);
        fired.events += self.delivered;
        fired.bytes += self.delivered * self.frame.map_or(0, |frame| frame.len() as u64 - 4);
    }
}
