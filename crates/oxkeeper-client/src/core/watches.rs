//! Tracks the client's watches so that they can be restored after a reconnect.

use foldhash::fast::FixedState;
use oxkeeper_proto::client::{EventType, SetWatches2Request, SetWatchesRequest};
use oxkeeper_proto::jute::Writer;
use oxkeeper_types::{OpCode, Zxid};
use std::borrow::Cow;
use std::collections::HashMap;

/// The maximum bytes of paths per `setWatches2` request (ZooKeeper's
/// `ClientCnxn.SET_WATCHES_MAX_LENGTH`).
pub const SET_WATCHES_BYTES_MAX: usize = 128 * 1024;

/// The size of such a packet without its paths: header, zxid and the lengths of five lists.
const PACKET_BYTES: usize = 36;

/// The kind of a registered watch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum WatchKind {
    Data,
    /// Fires when a missing node is created.
    Exist,
    Child,
    Persistent,
    Recursive,
}

impl WatchKind {
    pub const ALL: [WatchKind; 5] = [
        WatchKind::Data,
        WatchKind::Exist,
        WatchKind::Child,
        WatchKind::Persistent,
        WatchKind::Recursive,
    ];

    fn is_one_shot(self) -> bool {
        !matches!(self, WatchKind::Persistent | WatchKind::Recursive)
    }
}

/// A bit for each registered kind, by path. The hash seed is fixed, to keep the session
/// deterministic.
type Kinds = HashMap<String, u8, FixedState>;

/// The watches of one client.
#[derive(Clone, Debug, Default)]
pub struct Watches {
    /// One-shot watches are kept separately, so that a client without any skips the lookup for each
    /// event.
    one_shot: Kinds,
    persistent: Kinds,
}

fn bits(kinds: &[WatchKind]) -> u8 {
    kinds.iter().fold(0, |bits, kind| bits | 1 << *kind as u8)
}

fn remove(map: &mut Kinds, kinds: &[WatchKind], path: &str) {
    let Some(registered) = map.get_mut(path) else {
        return;
    };
    *registered &= !bits(kinds);
    if *registered == 0 {
        map.remove(path);
    }
}

/// The kinds that this removeWatches type covers.
fn kinds_of_type(watcher_type: i32) -> &'static [WatchKind] {
    match watcher_type {
        1 => &[WatchKind::Child],
        2 => &[WatchKind::Data, WatchKind::Exist],
        3 => &WatchKind::ALL,
        4 => &[WatchKind::Persistent],
        5 => &[WatchKind::Recursive],
        _ => &[],
    }
}

impl Watches {
    fn of(&self, kind: WatchKind) -> &Kinds {
        if kind.is_one_shot() {
            &self.one_shot
        } else {
            &self.persistent
        }
    }

    pub fn add(&mut self, kind: WatchKind, path: &str) {
        let map = if kind.is_one_shot() {
            &mut self.one_shot
        } else {
            &mut self.persistent
        };
        match map.get_mut(path) {
            Some(kinds) => *kinds |= bits(&[kind]),
            None => drop(map.insert(path.to_string(), bits(&[kind]))),
        }
    }

    pub fn has(&self, kind: WatchKind, path: &str) -> bool {
        self.of(kind)
            .get(path)
            .is_some_and(|kinds| kinds & bits(&[kind]) != 0)
    }

    pub fn len(&self) -> usize {
        self.one_shot
            .values()
            .chain(self.persistent.values())
            .map(|kinds| kinds.count_ones() as usize)
            .sum()
    }

    pub fn is_empty(&self) -> bool {
        self.one_shot.is_empty() && self.persistent.is_empty()
    }

    /// Removes the one-shot watches that an event triggers.
    pub fn on_event(&mut self, kind: EventType, path: &str) {
        let used: &[WatchKind] = match kind {
            EventType::NodeCreated | EventType::NodeDataChanged => {
                &[WatchKind::Data, WatchKind::Exist]
            }
            EventType::NodeDeleted => &[WatchKind::Data, WatchKind::Exist, WatchKind::Child],
            EventType::NodeChildrenChanged => &[WatchKind::Child],
        };
        remove(&mut self.one_shot, used, path);
    }

    /// Removes the watches that a `removeWatches` of this type removes on the server.
    pub fn on_removed(&mut self, watcher_type: i32, path: &str) {
        let gone = kinds_of_type(watcher_type);
        remove(&mut self.one_shot, gone, path);
        remove(&mut self.persistent, gone, path);
    }

    /// Whether a `removeWatches` of this type would remove anything.
    pub fn has_of_type(&self, watcher_type: i32, path: &str) -> bool {
        kinds_of_type(watcher_type)
            .iter()
            .any(|kind| self.has(*kind, path))
    }

    /// Sorted, so that requests do not depend on hash order.
    fn sorted(&self, kind: WatchKind) -> Vec<&str> {
        let of_kind = self
            .of(kind)
            .iter()
            .filter(|(_, kinds)| **kinds & bits(&[kind]) != 0);
        let mut paths: Vec<&str> = of_kind.map(|(path, _)| path.as_str()).collect();
        paths.sort_unstable();
        paths
    }

    /// The requests that restore all watches, each limited to about 128 KiB and to
    /// `request_bytes_max`. They use `setWatches`, which servers before 3.6 support, unless they
    /// contain persistent watches.
    pub fn packets(&self, relative_zxid: Zxid, request_bytes_max: usize) -> Vec<(OpCode, Vec<u8>)> {
        let bytes_max = SET_WATCHES_BYTES_MAX.min(request_bytes_max.saturating_sub(PACKET_BYTES));
        let mut packets = Vec::new();
        let mut lists: [Vec<&str>; 5] = Default::default();
        let mut bytes = 0;

        for kind in WatchKind::ALL {
            for path in self.sorted(kind) {
                if bytes > 0 && bytes + path.len() + 4 > bytes_max {
                    packets.push(packet(relative_zxid, &lists));
                    lists = Default::default();
                    bytes = 0;
                }
                bytes += path.len() + 4;
                lists[kind as usize].push(path);
            }
        }

        if bytes > 0 {
            packets.push(packet(relative_zxid, &lists));
        }
        packets
    }
}

fn packet(relative_zxid: Zxid, lists: &[Vec<&str>; 5]) -> (OpCode, Vec<u8>) {
    let list = |kind: WatchKind| {
        lists[kind as usize]
            .iter()
            .map(|p| (*p).into())
            .collect::<Vec<Cow<str>>>()
    };
    let data = list(WatchKind::Data);
    let exist = list(WatchKind::Exist);
    let child = list(WatchKind::Child);
    let persistent = list(WatchKind::Persistent);
    let recursive = list(WatchKind::Recursive);

    let mut out = Vec::new();
    if persistent.is_empty() && recursive.is_empty() {
        SetWatchesRequest {
            relative_zxid,
            data,
            exist,
            child,
        }
        .write(&mut Writer::new(&mut out));
        return (OpCode::SetWatches, out);
    }

    SetWatches2Request {
        relative_zxid,
        data,
        exist,
        child,
        persistent,
        recursive,
    }
    .write(&mut Writer::new(&mut out));
    (OpCode::SetWatches2, out)
}
