//! `limit` and `limits`: set, remove and list the limits on clients, and keep the members' tables
//! equal.

use super::members::{Query, Response};
use super::parameters::Parameters;
use super::{Error, ErrorKind, Notes, Result, Service};
use crate::observability::audit_log::{AdminOperation, AdminRequest};
use crate::observability::journal::{Kind, shorten};
use crate::shared::incidents::Caller;
use crate::shared::limits::{DURATION_MAX, Entry, LIMITS_MAX, Target};
use crate::util::clock::Clock;
use crate::util::lock::lock;
use ipnet::IpNet;
use oxkeeper_export::internal::{LimitRow, encode_result};
use oxkeeper_incident::time::{parse_duration, parse_hex};
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_types::SessionId;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

const RATE_MAX: usize = 1_000_000;
const TARGET_BYTES_MAX: usize = 256;

/// The length of `::ffff:0:0/96`.
const MAPPED_PREFIX_BITS: u8 = 96;

/// A member's table, with the number of its connections that each entry matches.
#[derive(Serialize, Deserialize)]
pub(super) struct Table(Vec<(Entry, usize)>);

fn invalid(text: impl Into<String>) -> Error {
    Error(ErrorKind::Invalid, text.into())
}

fn parse_target(text: &str) -> Result<Target> {
    if text.len() > TARGET_BYTES_MAX {
        return Err(invalid(format!(
            "the target is longer than {TARGET_BYTES_MAX} bytes"
        )));
    }

    let bare = text
        .strip_prefix("ip:")
        .unwrap_or(text)
        .trim_start_matches('/');
    if let Ok(address) = bare.trim_matches(['[', ']']).parse::<IpAddr>() {
        return Ok(Target::Address(address.to_canonical()));
    }
    if let Ok(range) = bare.parse::<IpNet>() {
        return canonical_range(range).map(Target::of_range);
    }
    if let Ok(peer) = bare.parse::<SocketAddr>() {
        return Err(invalid(format!(
            "{text} has a port: give {} for all clients of that host, or a session ID",
            peer.ip()
        )));
    }

    match (parse_hex(text).filter(|id| *id != 0), text.split_once(':')) {
        (Some(session), _) => Ok(Target::Session(session)),
        (_, Some(("digest", user))) if user.contains(':') => {
            Err(invalid("give a digest identity without its password"))
        }
        (_, Some(("digest" | "sasl" | "x509", user))) if !user.is_empty() => {
            Ok(Target::Identity(text.to_owned()))
        }
        _ => Err(invalid(format!(
            "target {text:?}: expected an IP address, a range such as 10.0.3.0/24, a session ID \
             such as 0x100000a1b2c0000, or an identity such as digest:ann, as `top clients` shows \
             them"
        ))),
    }
}

/// Clients have plain IPv4 addresses, also on a dual-stack port, so an IPv4-mapped range would match
/// none of them.
fn canonical_range(range: IpNet) -> Result<IpNet> {
    let address = range.addr().to_canonical();
    if address == range.addr() {
        return Ok(range);
    }

    let prefix = range.prefix_len().checked_sub(MAPPED_PREFIX_BITS);
    prefix
        .and_then(|prefix| IpNet::new(address, prefix).ok())
        .ok_or_else(|| {
            invalid(format!(
                "{range} is IPv4-mapped, so its prefix length must be at least \
                 {MAPPED_PREFIX_BITS}; give an IPv4 range such as {address}/24"
            ))
        })
}

/// The rate and the duration in milliseconds, which is 0 for a removal.
fn parse_action(parameters: &mut Parameters) -> Result<(u32, i64)> {
    let rate = parameters.number("rate", 0, 1..=RATE_MAX)? as u32;
    let blocks = parameters.flag("block")?;
    let removes = parameters.flag("remove")?;
    if [rate > 0, blocks, removes]
        .into_iter()
        .filter(|is_given| *is_given)
        .count()
        != 1
    {
        return Err(invalid("give exactly one of rate, block and remove"));
    }

    let text = match (parameters.text("for"), removes) {
        (None, true) => return Ok((0, 0)),
        (Some(text), false) => text,
        (None, false) => return Err(invalid("state how long the limit lasts, such as for 10m")),
        (Some(_), true) => return Err(invalid("remove takes no duration")),
    };

    match parse_duration(&text)
        .map_err(|reason| invalid(format!("for {text:?}: {reason}")))?
        .as_millis()
    {
        millis if millis > DURATION_MAX.0 as u128 => {
            Err(invalid(format!("for {text:?}: a limit lasts at most 30d")))
        }
        millis => Ok((rate, (millis as i64).max(1))),
    }
}

impl Service {
    /// Adopts other members' entries, and ends those whose time is over.
    pub(super) fn update_limits(&self, entries: Vec<Entry>) {
        if self
            .reporter
            .core
            .incidents
            .limits
            .update(entries, self.server().clock.monotonic())
        {
            self.reporter.port.wake_all();
        }
    }

    pub(super) fn limit_entries(&self) -> Vec<Entry> {
        self.reporter
            .core
            .incidents
            .limits
            .entries(self.server().clock.monotonic())
    }

    pub(super) fn local_limits(&self, entries: &[Entry]) -> Table {
        // Counted first, because a block closes them.
        let mut counts = BTreeMap::<Target, usize>::new();
        let links = Vec::from_iter(lock(&self.reporter.port.links).values().cloned());
        for link in links
            .iter()
            .filter(|link| link.figures.session.load(Relaxed) != 0)
        {
            let identities = lock(&link.client)
                .as_ref()
                .and_then(|client| client.identity.clone())
                .unwrap_or_default();
            let own = [
                Target::Address(link.peer.ip().to_canonical()),
                Target::Session(link.figures.session.load(Relaxed)),
            ];
            for target in identities
                .split(", ")
                .map(|name| Target::Identity(name.into()))
                .chain(own)
            {
                *counts.entry(target).or_default() += 1;
            }
        }
        self.update_limits(entries.to_vec());

        let count = |target: &Target| {
            let matches = target.matcher();
            counts
                .iter()
                .filter_map(|(client, count)| matches(client).then_some(count))
                .sum()
        };
        Table(
            self.limit_entries()
                .iter()
                .map(|entry| (entry.clone(), count(&entry.target)))
                .collect(),
        )
    }

    /// Sends all entries and `new` to every member, and adopts theirs. Returns the matching
    /// connections of all members.
    fn exchange_limits(&self, new: Option<Entry>, notes: &mut Notes) -> BTreeMap<Target, usize> {
        let query = Query::Limits {
            entries: self.limit_entries().into_iter().chain(new).collect(),
        };
        let mut connections = BTreeMap::<Target, usize>::new();
        for Table(rows) in self
            .query_all(&query, (notes, "limits"), |_| None)
            .into_values()
        {
            rows.iter().for_each(|(entry, count)| {
                *connections.entry(entry.target.clone()).or_default() += count
            });
            self.update_limits(rows.into_iter().map(|(entry, _)| entry).collect());
        }
        connections
    }

    /// For members that have restarted or missed a change. It does not block.
    pub(super) fn synchronise_limits(&self) {
        let (Some(service), Some(peers)) = (self.this.upgrade(), self.peers.clone()) else {
            return;
        };

        // A member that has not been heard may run ZooKeeper, which would log an error. If it runs
        // Oxkeeper, it gets the limits from the voters that it has heard.
        let runs_oxkeeper = move |id| peers.server.history.member.was_opaque(id) == Some(false);
        let work = move || {
            let query = Query::Limits {
                entries: service.limit_entries(),
            };
            for response in service
                .query_selected(&query, runs_oxkeeper, || {})
                .into_values()
            {
                if let Response::Json(json) = response
                    && let Ok(Table(rows)) = serde_json::from_value(json)
                {
                    service.update_limits(rows.into_iter().map(|(entry, _)| entry).collect());
                }
            }
        };
        self.reporter
            .core
            .incidents
            .peer_queries
            .spawn(&self.reporter.core.supervisor, work);
    }

    fn limit_rows(
        &self,
        connections: &BTreeMap<Target, usize>,
        is_shown: impl Fn(&Entry) -> bool,
    ) -> Value {
        let row = |entry: Entry| LimitRow {
            kind: entry.target.kind().into(),
            target: entry.target.to_string().into(),
            blocked: (entry.rate == 0).into(),
            rate: (entry.rate > 0).then_some(entry.rate).into(),
            remaining_ms: entry.remaining_ms.into(),
            connections: connections.get(&entry.target).copied().unwrap_or(0).into(),
            by: entry.by.into(),
        };

        let entries = self
            .limit_entries()
            .into_iter()
            .filter(|entry| entry.remaining_ms > 0 && is_shown(entry));
        encode_result(entries.map(row), ())
    }

    pub(super) fn limits(
        &self,
        _: &Caller,
        parameters: &mut Parameters,
        notes: &mut Notes,
    ) -> Result {
        parameters.finish()?;
        Ok(self.limit_rows(&self.exchange_limits(None, notes), |_| true))
    }

    pub(super) fn limit(&self, caller: &Caller, query: &str) -> Result {
        let result = self.set_limit(caller, &mut Parameters::new(query));
        self.audit_limit(caller, query, result.is_ok());
        result
    }

    /// Records only what is valid, because a mistyped target may hold a password.
    pub(super) fn audit_limit(&self, caller: &Caller, query: &str, succeeded: bool) {
        let Some(audit) = &self.audit else { return };
        let mut parameters = Parameters::new(query);
        let target = parameters
            .text("target")
            .and_then(|text| parse_target(text.trim()).ok());
        let change = target
            .zip(parse_action(&mut parameters).ok())
            .map(|(target, action)| describe(&target, action));

        let session = caller.session;
        let auth = caller.ids.clone();
        let operation = AdminOperation::Limit { change };
        audit.put_admin(
            Clock::wall(),
            AdminRequest {
                session,
                auth,
                operation,
                succeeded,
            },
        );
    }

    fn set_limit(&self, caller: &Caller, parameters: &mut Parameters) -> Result {
        let target = parse_target(parameters.text("target").unwrap_or_default().trim())?;
        let action = parse_action(parameters)?;
        let is_forced = parameters.flag("force")?;
        parameters.finish()?;

        let (rate, remaining_ms) = action;
        let entries = self.limit_entries();
        let known = entries.iter().find(|entry| entry.target == target);
        let own = Target::all_of(
            &self.server().options.auth,
            caller.session.unwrap_or(SessionId::NONE),
            &caller.ids,
        );

        let is_removal = remaining_ms == 0;
        let is_limited = known.is_some_and(|entry| entry.remaining_ms != 0);
        if is_removal && !is_limited {
            return Err(Error(
                ErrorKind::NotFound,
                format!("{target} has no limit; `limit` lists them"),
            ));
        }
        if !is_removal && !is_forced && own.iter().any(target.matcher()) {
            let kind = target.kind();
            return Err(invalid(format!(
                "{target} is your own {kind}, so you would limit yourself; choose a narrower \
                 target, or add force"
            )));
        }
        if known.is_none() && entries.len() >= LIMITS_MAX {
            return Err(invalid(format!(
                "there are already {LIMITS_MAX} limits, including removed ones that had time left"
            )));
        }

        // The new version must be the highest, even if the clock of the last author was ahead.
        let time = Clock::wall()
            .0
            .max(known.map_or(0, |entry| entry.version.0.saturating_add(1)));
        let mut by = self.caller_text(caller);
        let text = format!("{by}: {}", describe(&target, action));
        tracing::warn!("limit: {}", text.escape_debug());
        self.journal().note(Kind::Limit, text);
        shorten(&mut by, 128);

        let version = (time, self.own_id());
        let entry = Entry {
            target: target.clone(),
            rate,
            version,
            by,
            remaining_ms,
            retained_ms: 0,
        };

        let mut notes = Notes::default();
        let connections = self.exchange_limits(Some(entry), &mut notes);
        if notes.is_partial {
            notes.add(
                "an unreachable member gets the change when it returns; ZooKeeper and older \
                 members enforce no limits",
            );
        }
        if !is_removal && connections.get(&target).is_none_or(|count| *count == 0) {
            notes.add(format!(
                "no open connection has the {} {target}; check it with `sessions`",
                target.kind()
            ));
        }

        Ok(notes.attach(self.limit_rows(&connections, |entry| entry.target == target)))
    }
}

fn describe(target: &Target, (rate, millis): (u32, i64)) -> String {
    let kind = target.kind();
    let seconds = millis as f64 / 1000.0;
    match (rate, millis) {
        (_, 0) => format!("remove the limit of {kind} {target}"),
        (0, _) => format!("block {kind} {target} for {seconds} s"),
        _ => format!("cap {kind} {target} at {rate} requests/s for {seconds} s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_read_as_the_reports_print_them() {
        let read = |text| {
            parse_target(text)
                .map(|target| format!("{} {target}", target.kind()))
                .map_err(|e| e.1)
        };
        for text in ["10.0.3.7", "/10.0.3.7", "ip:10.0.3.7", "::ffff:10.0.3.7"] {
            assert_eq!(read(text).unwrap(), "address 10.0.3.7");
        }
        assert_eq!(read("[0:0:0:0:0:0:0:1]").unwrap(), "address ::1");
        assert_eq!(read("ip:10.0.3.7/24").unwrap(), "range 10.0.3.0/24");
        assert_eq!(read("FD00::/8").unwrap(), "range fd00::/8");
        assert_eq!(
            read("0xFF00000000000001").unwrap(),
            "session 0xff00000000000001"
        );
        assert_eq!(read("x509:CN=a,O=b").unwrap(), "identity x509:CN=a,O=b");
        assert!(
            read("10.0.3.7:4980")
                .unwrap_err()
                .contains("give 10.0.3.7 for all")
        );
        assert!(!read("digest:ann:secret").unwrap_err().contains("secret"));
        ["", "ann", "zk1:2181", "10.0.0.0/33", "0x0", "digest:"]
            .into_iter()
            .for_each(|text| drop(read(text).unwrap_err()));
    }

    #[test]
    fn an_ipv4_mapped_range_matches_the_clients_in_it() {
        let client = |text: &str| parse_target(text).map_err(|e| e.1).unwrap();
        let range = client("::ffff:10.0.3.7/120");

        assert_eq!(range, client("10.0.3.0/24"));
        assert!(range.matcher()(&client("10.0.3.9")));
        assert!(!range.matcher()(&client("10.0.4.9")));
        assert_eq!(client("::ffff:0:0/96"), client("0.0.0.0/0"));

        let error = parse_target("::ffff:10.0.3.0/24").unwrap_err().1;
        assert!(error.contains("such as 10.0.3.0/24"), "{error}");
    }
}
