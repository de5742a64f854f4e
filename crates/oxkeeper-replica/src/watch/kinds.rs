//! Watch kinds, and the changes that trigger each.
//!
//! ZooKeeper has two `WatchManager`s, for data and for children, each with a set of modes per
//! watcher (`WatchStats`). Here one bit set per connection and path holds the modes of both.

use oxkeeper_proto::client::EventType;
use oxkeeper_tree::ChangeKind;

/// The kind of watch that a client registers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum WatchKind {
    /// Set by getData, or by exists even on a missing node. Fires once.
    Data,
    /// Set by getChildren. Fires once.
    Child,
    /// Data and children of one node, until it is removed.
    Persistent,
    /// Creation, deletion and data changes of a node and its descendants, until it is removed.
    PersistentRecursive,
}

/// The watch type in removeWatches and checkWatches (ZooKeeper's `Watcher.WatcherType`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[repr(i32)]
pub enum WatcherType {
    /// One-shot child watches.
    Children = 1,
    /// One-shot data watches.
    Data = 2,
    /// Every watch on the path.
    Any = 3,
    Persistent = 4,
    PersistentRecursive = 5,
}

impl WatcherType {
    pub const ALL: [WatcherType; 5] = [
        WatcherType::Children,
        WatcherType::Data,
        WatcherType::Any,
        WatcherType::Persistent,
        WatcherType::PersistentRecursive,
    ];

    pub fn from_number(number: i32) -> Option<WatcherType> {
        WatcherType::ALL.into_iter().find(|&t| t as i32 == number)
    }

    /// A persistent watch is always in both managers, so checking both is equivalent to checking
    /// one, as `DataTree.containsWatcher` does.
    pub(super) fn modes(self) -> Modes {
        match self {
            WatcherType::Children => Modes::CHILD_ONCE,
            WatcherType::Data => Modes::DATA_ONCE,
            WatcherType::Any => Modes::ALL,
            WatcherType::Persistent => WatchKind::Persistent.modes(),
            WatcherType::PersistentRecursive => Modes::RECURSIVE,
        }
    }
}

impl WatchKind {
    pub(super) fn modes(self) -> Modes {
        match self {
            WatchKind::Data => Modes::DATA_ONCE,
            WatchKind::Child => Modes::CHILD_ONCE,
            WatchKind::Persistent => Modes::DATA_PERSISTENT.with(Modes::CHILD_PERSISTENT),
            WatchKind::PersistentRecursive => Modes::RECURSIVE,
        }
    }
}

/// How many low bits of a word the modes take; the rest is the connection's slot.
pub(super) const MODE_BITS: u32 = 5;

/// The modes in which one connection watches one path; they coexist (ZOOKEEPER-4466).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Modes(pub u32);

impl Modes {
    pub(crate) const NONE: Modes = Modes(0);
    pub(crate) const DATA_ONCE: Modes = Modes(1);
    pub(crate) const DATA_PERSISTENT: Modes = Modes(2);

    /// In the data manager only.
    pub(crate) const RECURSIVE: Modes = Modes(4);
    pub(crate) const CHILD_ONCE: Modes = Modes(8);
    pub(crate) const CHILD_PERSISTENT: Modes = Modes(16);

    /// All modes of ZooKeeper's data watch manager.
    pub(crate) const DATA: Modes = Modes(1 | 2 | 4);
    pub(crate) const CHILD: Modes = Modes(8 | 16);
    pub(crate) const ALL: Modes = Modes((1 << MODE_BITS) - 1);

    pub(crate) fn with(self, other: Modes) -> Modes {
        Modes(self.0 | other.0)
    }

    pub(crate) fn without(self, other: Modes) -> Modes {
        Modes(self.0 & !other.0)
    }

    pub(crate) fn any(self, other: Modes) -> bool {
        self.0 & other.0 != 0
    }
}

/// What a change does to the watches of its own path.
#[derive(Clone, Copy, Debug)]
pub(super) struct Effect {
    pub event: EventType,
    pub triggers: Modes,
    pub removes: Modes,
    /// Whether recursive watches on ancestors fire too.
    pub reaches_ancestors: bool,
}

impl Effect {
    /// Mirrors the `triggerWatch` calls in `DataTree.createNode`, `deleteNode` and `setData`. Child
    /// events use only the child manager, which has no recursive watches (ZOOKEEPER-4475).
    pub(crate) fn of(kind: ChangeKind) -> Effect {
        let (event, triggers, removes) = match kind {
            ChangeKind::Created => (EventType::NodeCreated, Modes::DATA, Modes::DATA_ONCE),
            ChangeKind::DataChanged => (EventType::NodeDataChanged, Modes::DATA, Modes::DATA_ONCE),
            ChangeKind::Deleted => (
                EventType::NodeDeleted,
                Modes::ALL,
                Modes::DATA_ONCE.with(Modes::CHILD_ONCE),
            ),
            ChangeKind::ChildrenChanged => (
                EventType::NodeChildrenChanged,
                Modes::CHILD,
                Modes::CHILD_ONCE,
            ),
        };

        Effect {
            event,
            triggers,
            removes,
            reaches_ancestors: kind != ChangeKind::ChildrenChanged,
        }
    }
}
