//! The events of this server, and the addresses and identities of its sessions, until the `journal`
//! thread has stored them.

use crate::util::clock::Clock;
use crate::util::lock::lock;
use oxkeeper_incident::records::ClientRecord;
use oxkeeper_machine::sync::Mutex;
use oxkeeper_machine::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

const EVENTS_MAX: usize = 4096;
const TEXT_BYTES_MAX: usize = 1024;

/// Further records are dropped while the disk does not keep up.
const UNWRITTEN_CLIENTS_MAX: usize = 1 << 16;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    Start,
    /// A start after a run that did not stop cleanly.
    Crash,
    Stop,
    /// This server has lost its leader or its quorum.
    LeaderLost,
    /// It serves again, under a new leader or the same one.
    Election,
    Rejoin,
    /// This leader has lost a follower or observer that was in sync.
    FollowerLost,
    Transfer,
    Membership,
    ProcessStall,
    DiskStall,
    DiskFull,
    MemoryLow,
    MemoryFull,
    Repair,
    Expiry,
    KillSession,
    Limit,
    /// From a later release.
    #[serde(other)]
    Other,
}

/// A line of `events.jsonl`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Event {
    /// When it began.
    pub time_ms: i64,
    pub kind: Kind,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration_ms: Option<i64>,
    pub text: String,
    /// The leader that was lost, elected or chosen for a transfer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epoch: Option<i64>,
    /// The follower or observer that was lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<i64>,
    /// The leader was lost because its epoch had no zxids left.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rollover: bool,
}

impl Event {
    pub(crate) fn now(kind: Kind, text: impl Into<String>) -> Event {
        Event {
            time_ms: Clock::wall().0,
            kind,
            duration_ms: None,
            text: text.into(),
            leader: None,
            epoch: None,
            member: None,
            is_rollover: false,
        }
    }

    /// An event that ends now.
    pub(crate) fn lasting(kind: Kind, millis: i64, text: impl Into<String>) -> Event {
        Event {
            time_ms: Clock::wall().0 - millis,
            duration_ms: Some(millis),
            ..Event::now(kind, text)
        }
    }

    pub(crate) fn end_ms(&self) -> i64 {
        self.time_ms.saturating_add(self.duration_ms.unwrap_or(0))
    }
}

/// Records nothing until it is enabled.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    is_enabled: AtomicBool,
    events: Mutex<Events>,
    clients: Mutex<Vec<ClientRecord>>,
    /// Sessions that expired since the `journal` thread last looked.
    pub expired: AtomicUsize,
}

#[derive(Debug, Default)]
struct Events {
    /// In the order in which they were recorded.
    recent: VecDeque<Event>,
    /// How many at the back have not been stored.
    unwritten: usize,
}

impl Journal {
    pub(crate) fn enable(&self, stored: Vec<Event>) {
        let dropped = stored.len().saturating_sub(EVENTS_MAX);
        lock(&self.events)
            .recent
            .extend(stored.into_iter().skip(dropped));
        self.is_enabled.store(true, Relaxed);
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled.load(Relaxed)
    }

    pub(crate) fn note(&self, kind: Kind, text: impl Into<String>) {
        self.record(Event::now(kind, text));
    }

    pub(crate) fn record(&self, mut event: Event) {
        if self.is_enabled() {
            shorten(&mut event.text, TEXT_BYTES_MAX);
            let mut events = lock(&self.events);
            if events.recent.len() == EVENTS_MAX {
                events.recent.pop_front();
            }
            events.recent.push_back(event);
            events.unwritten = EVENTS_MAX.min(events.unwritten + 1);
        }
    }

    pub(crate) fn events(&self) -> Vec<Event> {
        lock(&self.events).recent.iter().cloned().collect()
    }

    pub(crate) fn take_unwritten_events(&self) -> Vec<Event> {
        let mut events = lock(&self.events);
        let written = events.recent.len() - std::mem::take(&mut events.unwritten);
        events.recent.range(written..).cloned().collect()
    }

    pub(crate) fn record_client(&self, record: ClientRecord) {
        let mut clients = lock(&self.clients);
        if clients.len() < UNWRITTEN_CLIENTS_MAX {
            clients.push(record);
        }
    }

    /// They stay until [`Journal::on_clients_written`], so that a lookup finds each record here or
    /// in the file.
    pub(crate) fn unwritten_clients(&self) -> Vec<ClientRecord> {
        lock(&self.clients).clone()
    }

    pub(crate) fn on_clients_written(&self, count: usize) {
        lock(&self.clients).drain(..count);
    }
}

pub(crate) fn shorten(text: &mut String, bytes_max: usize) {
    if text.len() > bytes_max {
        let end = (0..=bytes_max)
            .rfind(|end| text.is_char_boundary(*end))
            .unwrap_or(0);
        text.replace_range(end.., "...");
    }
}
