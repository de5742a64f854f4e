//! Merges the members' journals, and explains each election from what all of them saw.

use crate::observability::journal::{Event, Kind};
use std::collections::{BTreeMap, BTreeSet};

/// Allows for the difference between the members' clocks, and for the time that a stall takes to be
/// noticed.
const SLACK_MS: i64 = 1000;

/// Each member's events, in the order in which it recorded them.
pub(super) type Journals = BTreeMap<i64, Vec<Event>>;

/// One member's time without a leader, which ended with `joined`.
struct Outage<'a> {
    server: i64,
    /// It may precede a restart. `None` if the member stopped or crashed while it served.
    lost: Option<&'a Event>,
    joined: &'a Event,
}

fn overlap(a: &Event, b: &Event) -> bool {
    a.time_ms <= b.end_ms().saturating_add(SLACK_MS)
        && b.time_ms <= a.end_ms().saturating_add(SLACK_MS)
}

/// All events with their servers, oldest first. The members' views of one election, transfer or
/// membership change become one row.
pub(super) fn merge(journals: &Journals) -> Vec<(i64, Event)> {
    let mut rows = Vec::new();
    let mut memberships = BTreeSet::new();
    let mut epochs = BTreeMap::<_, Vec<Outage>>::new();
    let mut transfers = Vec::<(i64, &Event)>::new();

    // Set aside the events that several members record. All others are rows already.
    for (&server, events) in journals {
        let mut lost = None::<&Event>;
        let mut is_stopping = false;
        for event in events {
            match event.kind {
                // A clean stop explains it.
                Kind::LeaderLost | Kind::FollowerLost if is_stopping => {}
                Kind::LeaderLost => lost = Some(event),
                Kind::Election => {
                    let outage = Outage {
                        server,
                        lost: lost.take(),
                        joined: event,
                    };
                    epochs
                        .entry((event.epoch, event.leader))
                        .or_default()
                        .push(outage);
                }
                Kind::Transfer => transfers.push((server, event)),
                Kind::Membership if !memberships.insert(&event.text) => {}
                Kind::FollowerLost => {
                    rows.extend(follower_loss(event, journals).map(|row| (server, row)))
                }
                kind => {
                    is_stopping = kind == Kind::Stop
                        || is_stopping && !matches!(kind, Kind::Start | Kind::Crash);
                    rows.push((server, event.clone()));
                }
            }
        }
        let ongoing = |lost: &Event| Event {
            text: format!("{}; it has had no leader since", lost.text),
            ..lost.clone()
        };
        rows.extend(lost.map(|lost| (server, ongoing(lost))));
    }

    // Each epoch yields at most one election, and a rejoin for each member that came later.
    let mut previous = None;
    for outages in epochs.values_mut() {
        outages.sort_by_key(|outage| outage.joined.end_ms());
        // The others joined an ensemble that was already serving, or took no part in its election.
        let first = outages[0].joined;
        let mut seen = BTreeSet::new();
        let took_part = |outage: &&Outage| {
            seen.insert(outage.server)
                && outage.joined.time_ms <= first.end_ms()
                && overlap(outage.joined, first)
        };
        let (voters, later): (Vec<&Outage>, Vec<&Outage>) = outages.iter().partition(took_part);
        if !shows_election(&voters, outages) {
            previous = Some(first);
            rows.extend(
                outages
                    .iter()
                    .map(|outage| (outage.server, rejoin(outage, journals))),
            );
            continue;
        }

        let (leader, mut row) = election(&voters, journals, &mut transfers);
        if let Some(previous) = previous
            .replace(first)
            .filter(|_| row.kind != Kind::Transfer)
        {
            let start = cover_outage(&mut row, (previous, first), journals);
            let all_restarted = voters.iter().all(|outage| outage.lost.is_none());
            if start.is_none() && all_restarted {
                row.text += "; it is unknown how long there was no leader before that";
            }
        }
        rows.push((leader, row));
        rows.extend(
            later
                .into_iter()
                .map(|outage| (outage.server, rejoin(outage, journals))),
        );
    }

    // The remaining transfers led to no election.
    transfers.sort_by_key(|(_, transfer)| transfer.time_ms);
    transfers.dedup_by(|(_, a), (_, b)| a.leader == b.leader && overlap(a, b));
    let abandoned = |(server, event): (i64, &Event)| {
        (
            server,
            Event {
                text: format!("{}, and was abandoned", event.text),
                ..event.clone()
            },
        )
    };
    rows.extend(transfers.into_iter().map(abandoned));
    rows.sort_by_key(|(server, event)| (event.time_ms, *server));
    rows
}

/// A lone member that starts and finds a leader shows none: a leader without a journal, such as
/// ZooKeeper, may have served all along.
fn shows_election(voters: &[&Outage], all: &[Outage]) -> bool {
    let has_leaders_record = all
        .iter()
        .any(|outage| outage.joined.leader == Some(outage.server));
    has_leaders_record || voters.len() > 1 || voters.iter().any(|outage| outage.lost.is_some())
}

/// Removes the transfer that caused this election, if one did. `outages` begins with the first to
/// end.
fn election(
    outages: &[&Outage],
    journals: &Journals,
    transfers: &mut Vec<(i64, &Event)>,
) -> (i64, Event) {
    let first = outages[0].joined;
    let losses = || {
        outages
            .iter()
            .filter_map(|outage| Some((outage.server, outage.lost?)))
    };

    // Another member may have been without a leader for longer, while the rest still served.
    let leader = first.leader.unwrap_or_default();
    let own = outages
        .iter()
        .find(|outage| outage.server == leader)
        .map_or(first, |outage| outage.joined);
    let mut row = Event {
        duration_ms: Some((first.end_ms() - own.time_ms).max(0)),
        ..own.clone()
    };

    let is_cause =
        |(_, transfer): &(i64, &Event)| transfer.leader == first.leader && overlap(transfer, &row);
    let paused = transfers
        .iter()
        .filter(|transfer| is_cause(transfer))
        .filter_map(|(_, transfer)| transfer.duration_ms)
        .max();
    transfers.retain(|transfer| !is_cause(transfer));

    let loss =
        losses().max_by_key(|(server, lost)| (lost.is_rollover, *server == leader, lost.time_ms));
    let cause = match (paused, loss) {
        (Some(millis), _) => {
            row.kind = Kind::Transfer;
            row.duration_ms = Some(millis);
            let previous = loss
                .and_then(|(_, lost)| lost.leader)
                .filter(|previous| explain(*previous, &row, journals).is_some());
            previous.map_or("a leader transfer".to_owned(), |id| {
                format!("leader {id} handed over its role before it stopped")
            })
        }
        (None, Some((_, lost))) => {
            let previous = lost.leader.unwrap_or_default();
            explain(previous, lost, journals).map_or_else(
                || lost.text.clone(),
                |what| format!("leader {previous} {what}"),
            )
        }
        (None, None) => "the servers started".to_owned(),
    };

    row.text = format!("{}. Cause: {cause}", row.text);
    (leader, row)
}

/// Extends an election back to when the `previous` leader stopped serving, whatever restarts came
/// in between. Returns that time, or `None` if no journal shows it.
fn cover_outage(
    row: &mut Event,
    (previous, elected): (&Event, &Event),
    journals: &Journals,
) -> Option<i64> {
    let leader = previous.leader.unwrap_or_default();
    let end = row.end_ms();
    let departure_of = |server| departure(journals.get(&server)?, previous.epoch, end);

    // Unless the new leader confirms that its epoch is the next one, members whose journals are
    // missing may have served in between.
    let is_next = |event: &Event| {
        event.kind == Kind::Election && event.epoch == previous.epoch.map(|epoch| epoch + 1)
    };
    let is_certain = is_next(elected)
        && elected
            .leader
            .is_some_and(|id| has_event(journals, id, is_next));

    // The old leader's own record is the best evidence, and then the last follower to lose it.
    let own = departure_of(leader).filter(|event| is_certain || event.kind != Kind::Stop);
    let others = journals.keys().filter_map(|&server| {
        departure_of(server).filter(|lost| ends_epoch(server, lost, leader, journals))
    });
    let lost = own.or(others.max_by_key(|lost| lost.time_ms))?;

    let is_quorum_loss = own.is_some()
        && lost.kind == Kind::LeaderLost
        && !lost.is_rollover
        && explain(leader, lost, journals).is_none();
    let spans_restart = lost.time_ms < row.time_ms - SLACK_MS;
    if is_quorum_loss || spans_restart {
        row.time_ms = lost.time_ms.min(row.time_ms);
        row.duration_ms = Some(end - row.time_ms);
    }

    let causes = Vec::from_iter(
        journals
            .keys()
            .filter_map(|id| Some(format!("server {id} {}", explain(*id, lost, journals)?))),
    );
    if is_quorum_loss && !causes.is_empty() {
        row.text = format!(
            "{}. Cause: leader {leader} lost its quorum; {}",
            elected.text,
            causes.join(", ")
        );
    }
    if spans_restart && !is_certain {
        row.text += "; other members may have served for part of this time";
    }

    Some(lost.time_ms)
}

/// How a member's last period in `epoch` ended, if that was before `end_ms`. A crash does not
/// count, because it is recorded only at the next start.
fn departure(events: &[Event], epoch: Option<i64>, end_ms: i64) -> Option<&Event> {
    let joined = events
        .iter()
        .rposition(|event| event.kind == Kind::Election && event.epoch == epoch)?;

    events[joined..]
        .iter()
        .find(|event| matches!(event.kind, Kind::LeaderLost | Kind::Stop | Kind::Crash))
        .filter(|event| event.kind != Kind::Crash && event.time_ms < end_ms)
}

/// Whether a follower's departure shows that its leader had stopped serving.
fn ends_epoch(follower: i64, lost: &Event, leader: i64, journals: &Journals) -> bool {
    let was_paused = has_event(journals, follower, |event| {
        event.kind == Kind::ProcessStall && overlap(event, lost)
    });
    let leader_outlived_it = has_event(journals, leader, |event| {
        event.member == Some(follower) && overlap(event, lost)
    });

    lost.kind == Kind::LeaderLost && !was_paused && !leader_outlived_it
}

fn has_event(journals: &Journals, server: i64, matches: impl Fn(&Event) -> bool) -> bool {
    journals
        .get(&server)
        .is_some_and(|events| events.iter().any(matches))
}

/// `None` if the follower had only moved on to the next leader, which has a row of its own.
fn follower_loss(lost: &Event, journals: &Journals) -> Option<Event> {
    let member = lost.member?;
    let has_moved_on = |event: &Event| {
        event.kind == Kind::Election
            && event.epoch > lost.epoch
            && event.end_ms() <= lost.time_ms.saturating_add(SLACK_MS)
    };
    if has_event(journals, member, has_moved_on) {
        return None;
    }

    let cause =
        explain(member, lost, journals).map(|what| format!(". Cause: server {member} {what}"));
    Some(Event {
        text: format!("{}{}", lost.text, cause.unwrap_or_default()),
        ..lost.clone()
    })
}

fn rejoin(outage: &Outage, journals: &Journals) -> Event {
    let cause = outage.lost.map(|lost| {
        let own = explain(outage.server, lost, journals)
            .map(|what| format!("server {} {what}", outage.server));
        format!(". Cause: {}", own.unwrap_or_else(|| lost.text.clone()))
    });
    let text = format!(
        "joined the ensemble; {}{}",
        outage.joined.text,
        cause.unwrap_or_default()
    );
    Event {
        kind: Kind::Rejoin,
        text,
        ..outage.joined.clone()
    }
}

/// What the journal of `server` shows to have been wrong with it during `moment`.
fn explain(server: i64, moment: &Event, journals: &Journals) -> Option<String> {
    let events = journals.get(&server)?;
    let seconds = |event: &Event| {
        event.duration_ms.map_or(String::new(), |millis| {
            format!(" for {:.1} s", millis as f64 / 1000.0)
        })
    };
    let during = |kind| {
        events
            .iter()
            .filter(|event| event.kind == kind && overlap(event, moment))
            .max_by_key(|event| event.duration_ms)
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
    let next = events
        .iter()
        .find(|event| event.end_ms() >= moment.time_ms)?;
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
        let lost = Event {
            leader: Some(from),
            ..at(second, Kind::LeaderLost, None)
        };
        [
            lost,
            Event {
                leader: Some(to),
                epoch: Some(epoch),
                ..at(second, Kind::Election, Some(1))
            },
        ]
    }

    /// Server 1 leads epoch 1.
    fn first_election() -> Event {
        Event {
            leader: Some(1),
            epoch: Some(1),
            ..at(0, Kind::Election, Some(1))
        }
    }

    /// Servers 1 and 2 replace leader 3 in second 100.
    fn merged(leader: Vec<Event>, extra: &[Event]) -> Vec<String> {
        let follower = [&change(100, (3, 2), 2), extra].concat();
        let journals = Journals::from([(1, follower.clone()), (2, follower), (3, leader)]);
        merge(&journals)
            .iter()
            .map(|(server, event)| format!("{server} {:?}: {}", event.kind, event.text))
            .collect()
    }

    #[test]
    fn a_frozen_leader_is_the_cause_although_it_blames_its_followers() {
        let leader = [
            &change(110, (3, 2), 2)[..],
            &[at(90, Kind::ProcessStall, Some(20))],
        ]
        .concat();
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
            merged(vec![at(95, Kind::DiskStall, Some(9))], &[])[1]
                .ends_with("leader 3 waited for its disk for 9.0 s")
        );
        assert_eq!(
            merged(vec![at(5, Kind::ProcessStall, Some(9))], &[])[1],
            "2 Election: Election. Cause: LeaderLost"
        );
        let transfers = [100, 200].map(|second| Event {
            leader: Some(2),
            ..at(second, Kind::Transfer, Some(1))
        });
        let expected = [
            "2 Transfer: Election. Cause: a leader transfer",
            "1 Transfer: Transfer, and was abandoned",
        ];
        assert_eq!(merged(Vec::new(), &transfers), expected);
    }

    #[test]
    fn a_lost_quorum_counts_from_its_start_and_names_the_followers() {
        let elected = |second, seconds| Event {
            leader: Some(2),
            epoch: Some(2),
            ..at(second, Kind::Election, Some(seconds))
        };
        let leader = vec![
            first_election(),
            change(100, (1, 2), 2)[0].clone(),
            elected(100, 9),
        ];
        let follower = vec![
            first_election(),
            at(108, Kind::Crash, None),
            elected(108, 1),
        ];
        let (_, row) = merge(&Journals::from([
            (1, leader),
            (2, follower.clone()),
            (3, follower),
        ]))
        .remove(1);

        let text = "Election. Cause: leader 1 lost its quorum; server 2 crashed or was killed, \
                    server 3 crashed or was killed";
        assert_eq!(
            (row.time_ms, row.duration_ms, row.text.as_str()),
            (100_000, Some(9000), text)
        );
    }

    /// The election of server 2 in second 174, after these events of servers 1 and 2.
    fn after_outage(leader: &[Event], follower: &[Event]) -> Event {
        let elected = Event {
            leader: Some(2),
            epoch: Some(2),
            ..at(173, Kind::Election, Some(1))
        };
        let journal = |events: &[Event]| {
            [&[first_election()], events, std::slice::from_ref(&elected)].concat()
        };
        let rows = merge(&Journals::from([
            (1, journal(leader)),
            (2, journal(follower)),
        ]));
        rows.into_iter()
            .map(|(_, row)| row)
            .rfind(|row| row.kind == Kind::Election)
            .unwrap()
    }

    #[test]
    fn an_outage_spans_the_restarts_of_its_survivor() {
        let [lost, _] = change(100, (1, 2), 2);
        let crash = at(173, Kind::Crash, None);
        let restart = [at(150, Kind::Stop, None), at(173, Kind::Start, None)];

        for restart in [&restart, std::slice::from_ref(&crash)] {
            let survivor = [std::slice::from_ref(&lost), restart].concat();
            let dead = std::slice::from_ref(&crash);
            let as_leader = after_outage(&survivor, dead);
            let as_follower = after_outage(dead, &survivor);
            assert_eq!(
                [as_leader.duration_ms, as_follower.duration_ms],
                [Some(74_000); 2]
            );
            assert!(
                as_leader
                    .text
                    .ends_with("leader 1 lost its quorum; server 2 crashed or was killed"),
                "{as_leader:?}"
            );
            assert!(
                as_follower.text.ends_with("leader 1 crashed or was killed"),
                "{as_follower:?}"
            );
        }
        assert_eq!(after_outage(&restart, &restart).duration_ms, Some(24_000));
    }

    #[test]
    fn a_stop_is_no_outage_unless_the_next_leader_confirms_it() {
        let joined = Event {
            leader: Some(2),
            epoch: Some(2),
            ..at(500, Kind::Election, Some(1))
        };
        let journal = vec![
            first_election(),
            at(100, Kind::Stop, None),
            at(500, Kind::Start, None),
            joined,
        ];

        let journals = Journals::from([(1, journal.clone()), (3, journal)]);
        let (_, row) = merge(&journals)
            .into_iter()
            .rfind(|(_, row)| row.kind == Kind::Election)
            .unwrap();
        assert_eq!(
            (row.epoch, row.duration_ms),
            (Some(2), Some(1000)),
            "{row:?}"
        );
    }

    #[test]
    fn a_power_cut_has_no_known_start() {
        let [lost, _] = change(100, (1, 2), 2);
        let crash = at(173, Kind::Crash, None);
        let both = after_outage(std::slice::from_ref(&crash), std::slice::from_ref(&crash));
        assert!(
            both.text
                .ends_with("it is unknown how long there was no leader before that"),
            "{both:?}"
        );
        // The leader served on after it had lost this follower.
        let noticed = Event {
            member: Some(2),
            epoch: Some(1),
            ..at(100, Kind::FollowerLost, None)
        };
        assert_eq!(
            after_outage(&[noticed, crash.clone()], &[lost, crash]).duration_ms,
            Some(1000)
        );
    }

    #[test]
    fn a_rollover_is_the_cause_although_only_one_member_saw_it() {
        let [lost, _] = change(173, (1, 2), 2);
        let rollover = Event {
            is_rollover: true,
            text: "rollover".into(),
            ..lost.clone()
        };
        assert!(
            after_outage(&[rollover], &[lost])
                .text
                .ends_with("Cause: rollover")
        );
    }

    #[test]
    fn a_lost_follower_has_a_row_unless_it_followed_the_next_leader() {
        let lost = |second| Event {
            member: Some(1),
            epoch: Some(1),
            ..at(second, Kind::FollowerLost, None)
        };
        let rows = merged(
            vec![lost(50), lost(110)],
            &[at(45, Kind::ProcessStall, Some(9))],
        );
        let rows = Vec::from_iter(rows.iter().filter(|row| row.contains("FollowerLost")));
        assert_eq!(
            rows,
            ["3 FollowerLost: FollowerLost. Cause: server 1 was paused for 9.0 s"]
        );
    }

    #[test]
    fn a_member_without_a_leader_says_so() {
        let [lost, _] = change(300, (2, 2), 3);
        assert_eq!(
            merged(vec![lost], &[])[1],
            "3 LeaderLost: LeaderLost; it has had no leader since"
        );
    }
}
