//! `events`: merges the members' journals, and explains each election from what all of them saw.

use super::members::Query;
use super::parameters::Parameters;
use super::{Error, ErrorKind, Notes, Result, Service};
use crate::observability::journal::{Event, Kind};
use crate::shared::incidents::Caller;
use oxkeeper_incident::time::{Since, time_text};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Allows for the difference between the members' clocks, and for the time that a stall takes to be noticed.
const SLACK_MS: i64 = 1000;

/// Each member's events, in the order in which it recorded them.
type Journals = BTreeMap<i64, Vec<Event>>;

impl Service {
    pub(super) fn events(&self, _: &Caller, parameters: &mut Parameters, notes: &mut Notes) -> Result {
        let since = match parameters.since()? {
            Some(Since::Zxid(_)) => {
                return Err(Error(ErrorKind::Invalid, "since: events need a time, such as 2h, not a zxid".into()));
            }
            Some(Since::Time(time)) => Some(time),
            None => None,
        };
        let limit = parameters.number("limit", 100, 1..=100_000)?;
        parameters.finish()?;
        let journals: Journals = self.query_all(&Query::Events, (notes, "events"), |_| None);
        for (id, events) in &journals {
            let oldest = events.iter().map(|event| event.time_ms).min();
            if let Some(oldest) = oldest.filter(|oldest| since.is_some_and(|since| since < *oldest)) {
                notes.add(format!("the events of server {id} begin at {}", time_text(oldest)));
            }
        }
        let mut rows = merge(&journals);
        rows.retain(|(_, event)| since.is_none_or(|since| event.end_ms() >= since));
        if rows.len() > limit {
            notes.add(format!("showing the newest {limit} of {} events", rows.len()));
        }
        let row = |(server, event): &(i64, Event)| {
            let Event { time_ms, kind, duration_ms, text, .. } = event;
            json!({ "time_ms": time_ms, "server": server, "kind": kind, "duration_ms": duration_ms, "text": text })
        };
        Ok(json!({ "rows": rows[rows.len().saturating_sub(limit)..].iter().map(row).collect::<Value>() }))
    }
}

/// One member's time without a leader, which ended with `joined`.
struct Outage<'a> {
    server: i64,
    /// `None` after a start.
    lost: Option<&'a Event>,
    joined: &'a Event,
}

fn overlap(a: &Event, b: &Event) -> bool {
    a.time_ms <= b.end_ms().saturating_add(SLACK_MS) && b.time_ms <= a.end_ms().saturating_add(SLACK_MS)
}

/// All events with their servers, oldest first. The members' views of one election, transfer or membership change become one row.
fn merge(journals: &Journals) -> Vec<(i64, Event)> {
    let (mut rows, mut memberships) = (Vec::new(), BTreeSet::new());
    let (mut epochs, mut transfers) = (BTreeMap::<_, Vec<Outage>>::new(), Vec::<(i64, &Event)>::new());
    for (&server, events) in journals {
        let mut lost: Option<&Event> = None;
        for event in events {
            match event.kind {
                Kind::LeaderLost => lost = Some(event),
                Kind::Election => {
                    let outage = Outage { server, lost: lost.take(), joined: event };
                    epochs.entry((event.epoch, event.leader)).or_default().push(outage);
                }
                Kind::Transfer => transfers.push((server, event)),
                Kind::Membership if !memberships.insert(&event.text) => {}
                kind => {
                    // A loss that no election ended gets its own row, unless a clean stop explains it.
                    let is_restart = matches!(kind, Kind::Start | Kind::Crash);
                    rows.extend(
                        lost.take_if(|_| is_restart).filter(|_| kind == Kind::Crash).map(|lost| (server, lost.clone())),
                    );
                    rows.push((server, event.clone()));
                }
            }
        }
        let is_stopped =
            events.iter().rfind(|event| event.kind != Kind::LeaderLost).is_some_and(|last| last.kind == Kind::Stop);
        let ongoing =
            |lost: &Event| Event { text: format!("{}; it has had no leader since", lost.text), ..lost.clone() };
        rows.extend(lost.filter(|_| !is_stopped).map(|lost| (server, ongoing(lost))));
    }
    let mut previous_end = i64::MIN;
    for outages in epochs.values_mut() {
        outages.sort_by_key(|outage| outage.joined.end_ms());
        // The others joined an ensemble that was already serving, or took no part in its election.
        let first = outages[0].joined;
        let mut seen = BTreeSet::new();
        let took_part = |outage: &&Outage| {
            seen.insert(outage.server) && outage.joined.time_ms <= first.end_ms() && overlap(outage.joined, first)
        };
        let (voters, later): (Vec<&Outage>, Vec<&Outage>) = outages.iter().partition(took_part);
        let (leader, mut row) = election(&voters, journals, &mut transfers);
        blame_lost_quorum(&mut row, outages, previous_end, journals);
        previous_end = first.end_ms();
        rows.push((leader, row));
        rows.extend(later.into_iter().map(|outage| (outage.server, rejoin(outage, journals))));
    }
    transfers.sort_by_key(|(_, transfer)| transfer.time_ms);
    transfers.dedup_by(|(_, a), (_, b)| a.leader == b.leader && overlap(a, b));
    let abandoned = |(server, event): (i64, &Event)| {
        (server, Event { text: format!("{}, and was abandoned", event.text), ..event.clone() })
    };
    rows.extend(transfers.into_iter().map(abandoned));
    rows.sort_by_key(|(server, event)| (event.time_ms, *server));
    rows
}

/// Removes the transfer that caused this election, if one did. `outages` begins with the first to end.
fn election(outages: &[&Outage], journals: &Journals, transfers: &mut Vec<(i64, &Event)>) -> (i64, Event) {
    let first = outages[0].joined;
    let losses = || outages.iter().filter_map(|outage| Some((outage.server, outage.lost?)));
    // Another member may have been without a leader for longer, while the rest still served.
    let leader = first.leader.unwrap_or_default();
    let own = outages.iter().find(|outage| outage.server == leader).map_or(first, |outage| outage.joined);
    let mut row = Event { duration_ms: Some((first.end_ms() - own.time_ms).max(0)), ..own.clone() };
    let is_cause = |(_, transfer): &(i64, &Event)| transfer.leader == first.leader && overlap(transfer, &row);
    let paused =
        transfers.iter().filter(|transfer| is_cause(transfer)).filter_map(|(_, transfer)| transfer.duration_ms).max();
    transfers.retain(|transfer| !is_cause(transfer));
    let loss = losses().find(|(server, _)| *server == leader).or_else(|| losses().max_by_key(|(_, lost)| lost.time_ms));
    let cause = match (paused, loss) {
        (Some(millis), _) => {
            (row.kind, row.duration_ms) = (Kind::Transfer, Some(millis));
            let previous =
                loss.and_then(|(_, lost)| lost.leader).filter(|previous| explain(*previous, &row, journals).is_some());
            previous.map_or("a leader transfer".to_owned(), |id| {
                format!("leader {id} handed over its role before it stopped")
            })
        }
        (None, Some((_, lost))) => {
            let previous = lost.leader.unwrap_or_default();
            explain(previous, lost, journals)
                .map_or_else(|| lost.text.clone(), |what| format!("leader {previous} {what}"))
        }
        (None, None) => "the servers started".to_owned(),
    };
    row.text = format!("{}. Cause: {cause}", row.text);
    (leader, row)
}

/// If the previous leader lost its quorum, the outage began then, and its followers are the cause.
fn blame_lost_quorum(row: &mut Event, outages: &[Outage], previous_end: i64, journals: &Journals) {
    let mut losses = outages.iter().filter_map(|outage| outage.lost.filter(|lost| lost.leader == Some(outage.server)));
    let Some(lost) = losses.find(|lost| (previous_end..row.end_ms()).contains(&lost.time_ms)) else { return };
    let leader = lost.leader.unwrap_or_default();
    if row.kind == Kind::Transfer || explain(leader, lost, journals).is_some() {
        return;
    }
    let (start, end) = (lost.time_ms.min(row.time_ms), row.end_ms());
    (row.time_ms, row.duration_ms) = (start, Some(end - start));
    let causes =
        Vec::from_iter(journals.keys().filter_map(|id| Some(format!("server {id} {}", explain(*id, lost, journals)?))));
    if !causes.is_empty() {
        row.text = format!("{}. Cause: leader {leader} lost its quorum; {}", outages[0].joined.text, causes.join(", "));
    }
}

fn rejoin(outage: &Outage, journals: &Journals) -> Event {
    let cause = outage.lost.map(|lost| {
        let own = explain(outage.server, lost, journals).map(|what| format!("server {} {what}", outage.server));
        format!(". Cause: {}", own.unwrap_or_else(|| lost.text.clone()))
    });
    let text = format!("joined the ensemble; {}{}", outage.joined.text, cause.unwrap_or_default());
    Event { kind: Kind::Rejoin, text, ..outage.joined.clone() }
}

/// What the journal of `server` shows to have been wrong with it during `moment`.
fn explain(server: i64, moment: &Event, journals: &Journals) -> Option<String> {
    let events = journals.get(&server)?;
    let seconds = |event: &Event| {
        event.duration_ms.map_or(String::new(), |millis| format!(" for {:.1} s", millis as f64 / 1000.0))
    };
    let during = |kind| {
        events.iter().filter(|event| event.kind == kind && overlap(event, moment)).max_by_key(|event| event.duration_ms)
    };
    if let Some(stall) = during(Kind::ProcessStall) {
        return Some(format!("was paused{}", seconds(stall)));
    }
    if let Some(stall) = during(Kind::DiskStall) {
        return Some(format!("waited for its disk{}", seconds(stall)));
    }
    if during(Kind::Stop).is_some() {
        return Some("was stopped".into());
    }
    // A process that was dead at that moment recorded nothing more until its next start.
    let next = events.iter().find(|event| event.end_ms() > moment.time_ms && *event != moment)?;
    (next.kind == Kind::Crash).then(|| "crashed or was killed".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64, kind: Kind, seconds: Option<i64>) -> Event {
        Event {
            time_ms: second * 1000,
            duration_ms: seconds.map(|seconds| seconds * 1000),
            ..Event::now(kind, format!("{kind:?}"))
        }
    }

    /// The leader is lost, and a second later the server serves again.
    fn change(second: i64, (from, to): (i64, i64), epoch: i64) -> [Event; 2] {
        let lost = Event { leader: Some(from), ..at(second, Kind::LeaderLost, None) };
        [lost, Event { leader: Some(to), epoch: Some(epoch), ..at(second, Kind::Election, Some(1)) }]
    }

    /// Servers 1 and 2 replace leader 3 in second 100.
    fn merged(leader: Vec<Event>, extra: &[Event]) -> Vec<String> {
        let follower = [&change(100, (3, 2), 2), extra].concat();
        let journals = Journals::from([(1, follower.clone()), (2, follower), (3, leader)]);
        merge(&journals).iter().map(|(server, event)| format!("{server} {:?}: {}", event.kind, event.text)).collect()
    }

    #[test]
    fn a_frozen_leader_is_the_cause_although_it_blames_its_followers() {
        let leader = [&change(110, (3, 2), 2)[..], &[at(90, Kind::ProcessStall, Some(20))]].concat();
        let expected = [
            "3 ProcessStall: ProcessStall",
            "2 Election: Election. Cause: leader 3 was paused for 20.0 s",
            "3 Rejoin: joined the ensemble; Election. Cause: server 3 was paused for 20.0 s",
        ];
        assert_eq!(merged(leader, &[]), expected);
    }

    #[test]
    fn crashes_disks_and_transfers_are_told_apart() {
        assert_eq!(
            merged(vec![at(500, Kind::Crash, None)], &[])[0],
            "2 Election: Election. Cause: leader 3 crashed or was killed"
        );
        assert!(
            merged(vec![at(95, Kind::DiskStall, Some(9))], &[])[1].ends_with("leader 3 waited for its disk for 9.0 s")
        );
        assert_eq!(merged(vec![at(5, Kind::ProcessStall, Some(9))], &[])[1], "2 Election: Election. Cause: LeaderLost");
        let transfers = [100, 200].map(|second| Event { leader: Some(2), ..at(second, Kind::Transfer, Some(1)) });
        let expected = ["2 Transfer: Election. Cause: a leader transfer", "1 Transfer: Transfer, and was abandoned"];
        assert_eq!(merged(Vec::new(), &transfers), expected);
    }

    #[test]
    fn a_lost_quorum_counts_from_its_start_and_names_the_followers() {
        let elected =
            |second, seconds| Event { leader: Some(2), epoch: Some(2), ..at(second, Kind::Election, Some(seconds)) };
        let (leader, follower) = (
            vec![change(100, (1, 2), 2)[0].clone(), elected(100, 9)],
            vec![at(108, Kind::Crash, None), elected(108, 1)],
        );
        let (_, row) = merge(&Journals::from([(1, leader), (2, follower.clone()), (3, follower)])).remove(0);
        let text =
            "Election. Cause: leader 1 lost its quorum; server 2 crashed or was killed, server 3 crashed or was killed";
        assert_eq!((row.time_ms, row.duration_ms, row.text.as_str()), (100_000, Some(9000), text));
    }

    #[test]
    fn a_member_without_a_leader_says_so() {
        let [lost, _] = change(300, (2, 2), 3);
        assert_eq!(merged(vec![lost], &[])[1], "3 LeaderLost: LeaderLost; it has had no leader since");
    }
}
