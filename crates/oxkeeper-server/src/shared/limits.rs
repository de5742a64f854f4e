//! The operators' limits on single clients (`limit`). Every member holds all of them, and enforces
//! each by itself.
//!
//! They are not in the tree, because they must work while writes are refused. Members exchange
//! their tables instead, and the newest entry for a target wins. An entry that has ended stays for
//! as long as an older one could still return.

use crate::util::lock::lock;
use ipnet::IpNet;
use oxkeeper_machine::sync::atomic::{AtomicU64, Ordering::Relaxed};
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_replica::auth::public_user_name;
use oxkeeper_replica::options::AuthOptions;
use oxkeeper_types::{Id, Millis, SessionId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

pub(crate) const LIMITS_MAX: usize = 1000;
pub(crate) const DURATION_MAX: Millis = Millis(30 * 86_400_000);

/// The oldest are kept, because they hold the locks.
const BLOCKED_SESSIONS_MAX: usize = 10_000;

/// A client that was idle may use up this much of its rate at once. It also makes up for late
/// timers.
const BURST_MICROS: u64 = 100_000;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Target {
    Address(IpAddr),
    /// As `sessions` shows it, such as `digest:ann`. An address range is written as in an ACL,
    /// `ip:10.0.0.0/8`, because members before 0.1.3 would reject a whole table for an unknown
    /// variant.
    Identity(String),
    Session(i64),
}

impl Target {
    /// All that a client matches.
    pub(crate) fn all_of(options: &AuthOptions, session: SessionId, ids: &[Id]) -> Vec<Target> {
        let of = |id: &Id| match &*id.scheme {
            "ip" => id
                .id
                .split('%')
                .next()?
                .parse()
                .ok()
                .map(|address: IpAddr| Target::Address(address.to_canonical())),
            scheme => Some(Target::Identity(format!(
                "{scheme}:{}",
                public_user_name(options, id)
            ))),
        };

        let mut targets = Vec::from_iter(
            ids.iter()
                .filter_map(of)
                .chain([Target::Session(session.0)]),
        );
        targets.sort();
        targets.dedup();
        targets
    }

    pub(crate) fn of_range(range: IpNet) -> Target {
        Target::Identity(format!("ip:{}", range.trunc()))
    }

    fn range(&self) -> Option<IpNet> {
        let Target::Identity(identity) = self else {
            return None;
        };
        identity.strip_prefix("ip:")?.parse().ok()
    }

    /// A test for whether this target applies to an address, identity or session of a client.
    pub(crate) fn matcher(&self) -> impl Fn(&Target) -> bool {
        let range = self.range();
        move |client| match (range, client) {
            (Some(range), Target::Address(address)) => range.contains(address),
            _ => self == client,
        }
    }

    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Target::Address(_) => "address",
            Target::Identity(_) if self.range().is_some() => "range",
            Target::Identity(_) => "identity",
            Target::Session(_) => "session",
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Target::Address(address) => address.fmt(f),
            Target::Identity(identity) => identity.strip_prefix("ip:").unwrap_or(identity).fmt(f),
            Target::Session(session) => SessionId(*session).fmt(f),
        }
    }
}

/// A limit as members exchange it. Its times are relative, so their clocks need not agree.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub target: Target,
    /// Requests per second on each member. 0 blocks the client.
    pub rate: u32,
    /// When it was set, and on which server.
    pub version: (i64, i64),
    /// The administrator who set it.
    pub by: String,
    /// 0 once it has ended or was removed.
    pub remaining_ms: i64,
    /// For how long the entry stays in the table, where it supersedes older versions.
    pub retained_ms: i64,
}

#[derive(Debug)]
pub(crate) struct Limit {
    entry: Entry,
    /// When the entry's times began, on the monotonic clock.
    received: Millis,
    /// In microseconds.
    next_slot: AtomicU64,
    /// The sessions that a block has matched. A handshake renews its session before the client logs
    /// in, so a blocked identity would keep its locks by reconnecting.
    sessions: Mutex<BTreeSet<SessionId>>,
}

impl Limit {
    fn new(entry: Entry, received: Millis) -> Arc<Limit> {
        Arc::new(Limit {
            entry,
            received,
            next_slot: AtomicU64::new(0),
            sessions: Mutex::default(),
        })
    }

    pub(crate) fn target(&self) -> &Target {
        &self.entry.target
    }

    pub(crate) fn blocks(&self) -> bool {
        self.entry.rate == 0
    }

    pub(crate) fn block_session(&self, session: SessionId) {
        let mut sessions = lock(&self.sessions);
        if session != SessionId::NONE && sessions.len() < BLOCKED_SESSIONS_MAX {
            sessions.insert(session);
        }
    }

    /// Reserves the time at which one request may proceed. Connections that share the limit get
    /// theirs in turn.
    pub(crate) fn reserve(&self, now_micros: u64) -> u64 {
        let slot = |next: u64| next.max(now_micros.saturating_sub(BURST_MICROS));
        let interval = 1_000_000_u64.div_ceil(self.entry.rate.max(1).into());
        slot(
            self.next_slot
                .try_update(Relaxed, Relaxed, |next| Some(slot(next) + interval))
                .unwrap_or_default(),
        )
    }

    /// The entry with its times counted from `now`.
    fn at(&self, now: Millis) -> Entry {
        let left = |millis: i64| (millis - (now - self.received).0.max(0)).max(0);
        let remaining_ms = left(self.entry.remaining_ms);
        let retained_ms = left(self.entry.retained_ms);
        Entry {
            remaining_ms,
            retained_ms,
            ..self.entry.clone()
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Limits {
    table: Mutex<Table>,
    /// Changes with the limits that are in force, and is 0 while there are none.
    generation: AtomicU64,
}

#[derive(Debug, Default)]
struct Table {
    limits: BTreeMap<Target, Arc<Limit>>,
    changes: u64,
}

impl Limits {
    #[inline]
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Relaxed)
    }

    #[inline]
    pub(crate) fn any_in_force(&self) -> bool {
        self.generation() != 0
    }

    /// Including those that have ended.
    pub(crate) fn entries(&self, now: Millis) -> Vec<Entry> {
        lock(&self.table)
            .limits
            .values()
            .map(|limit| limit.at(now))
            .collect()
    }

    pub(crate) fn matching(&self, targets: &[Target]) -> Vec<Arc<Limit>> {
        let table = lock(&self.table);
        let found = table
            .limits
            .values()
            .filter(|limit| targets.iter().any(limit.target().matcher()));
        found
            .filter(|limit| limit.entry.remaining_ms > 0)
            .cloned()
            .collect()
    }

    /// The block that has matched this session earlier.
    pub(crate) fn blocking(&self, session: SessionId) -> Option<Arc<Limit>> {
        lock(&self.table)
            .limits
            .values()
            .find(|limit| lock(&limit.sessions).contains(&session))
            .cloned()
    }

    /// Adopts the newer entries, and ends those whose time is over. Returns whether the limits in
    /// force have changed.
    pub(crate) fn update(&self, entries: Vec<Entry>, now: Millis) -> bool {
        let mut table = lock(&self.table);
        let mut has_changed = false;

        for mut entry in entries {
            let known = table.limits.get(&entry.target).map(|limit| limit.at(now));
            let is_adopted = match &known {
                Some(known) => known.version < entry.version,
                // Two members may each have filled their table at the same time.
                None => table.limits.len() < 2 * LIMITS_MAX,
            };
            if is_adopted {
                entry.remaining_ms = entry.remaining_ms.clamp(0, DURATION_MAX.0);
                let retained_ms = entry
                    .retained_ms
                    .max(known.map_or(0, |known| known.retained_ms));
                entry.retained_ms = retained_ms.clamp(entry.remaining_ms, DURATION_MAX.0);
                table
                    .limits
                    .insert(entry.target.clone(), Limit::new(entry, now));
                has_changed = true;
            }
        }

        table.limits.retain(|_, limit| {
            let age = now - limit.received;
            let has_just_ended =
                limit.entry.remaining_ms > 0 && age >= Millis(limit.entry.remaining_ms);
            if has_just_ended {
                *limit = Limit::new(limit.at(now), now);
                has_changed = true;
            }
            now - limit.received < Millis(limit.entry.retained_ms)
        });

        if has_changed {
            table.changes += 1;
            let is_any = table
                .limits
                .values()
                .any(|limit| limit.entry.remaining_ms > 0);
            self.generation
                .store(if is_any { table.changes } else { 0 }, Relaxed);
        }

        has_changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TARGET: Target = Target::Session(1);

    fn entry(version: i64, remaining_ms: i64) -> Vec<Entry> {
        vec![Entry {
            target: TARGET,
            rate: 10,
            version: (version, 1),
            by: String::new(),
            remaining_ms,
            retained_ms: 0,
        }]
    }

    #[test]
    fn a_removed_limit_does_not_return_from_a_member_that_missed_it() {
        let limits = Limits::default();
        let stale = Limits::default();
        assert!(
            limits.update(entry(1, 1000), Millis(0))
                && stale.update(limits.entries(Millis(100)), Millis(5000))
        );
        assert!(limits.update(entry(2, 0), Millis(200)) && limits.generation() == 0);
        assert!(
            !limits.update(stale.entries(Millis(5200)), Millis(300))
                && limits.matching(&[TARGET]).is_empty()
        );
        assert!(!stale.update(Vec::new(), Millis(5899)) && stale.generation() != 0);
        assert!(stale.update(Vec::new(), Millis(5900)) && stale.generation() == 0);
        limits.update(Vec::new(), Millis(1000));
        assert!(limits.entries(Millis(1000)).is_empty() && stale.entries(Millis(5900)).is_empty());
    }

    #[test]
    fn slots_follow_the_rate_and_idle_time_is_not_saved_up() {
        let limits = Limits::default();
        limits.update(entry(1, 1000), Millis(0));
        let limit = limits.matching(&[TARGET]).remove(0);
        assert_eq!(
            [0; 3].map(|_| limit.reserve(5_000_000)),
            [4_900_000, 5_000_000, 5_100_000]
        );
    }
}
