//! Describes a history for the operator, who may have to choose between two.

use super::MemberStatus;
use crate::{Millis, Zxid};

/// The ID of a member's history, and what it holds.
pub fn describe(status: &MemberStatus) -> String {
    let mut facts = Vec::new();
    if status
        .identity
        .is_some_and(|identity| identity.id.generation > 0)
    {
        facts.push("restored".to_owned());
    }

    match status.last_logged {
        Zxid::NONE => facts.push("damaged files".to_owned()),
        _ if status.is_empty => facts.push("no nodes".to_owned()),
        zxid if status.is_degraded => {
            facts.push(format!("older files than it had synced, zxid {zxid}"))
        }
        zxid => {
            facts.extend(status.node_count.map(|count| format!("{count} nodes")));
            facts.extend(
                status
                    .last_write_time
                    .map(|time| format!("last write {}", utc(time))),
            );
            facts.push(format!("zxid {zxid}"));
        }
    }

    let name = match status.identity {
        Some(identity) => format!("history {}", identity.id),
        None => "a history without an ID".to_owned(),
    };
    format!(
        "{name} ({}, epoch {})",
        facts.join(", "),
        status.current_epoch.0
    )
}

/// Warns of a `resolve --keep` that has not taken effect. `config` is quoted for a shell.
pub fn pending_decision(chosen_at: Option<Millis>, config: &str) -> String {
    let since = chosen_at
        .map(|time| format!(" since {}", utc(time)))
        .unwrap_or_default();

    format!(
        "a decision to keep this server's history is pending{since}. Once a quorum runs, all \
         members may lose the writes that this server does not have. To withdraw it and copy \
         their data instead, run `oxkeeper resolve --discard {config}`"
    )
}

/// A wall-clock time in RFC 3339. Date libraries read the clock and the time zone, so pure crates
/// use none.
fn utc(time: Millis) -> String {
    const DAYS_PER_400_YEARS: i64 = 146_097;
    const SECONDS_PER_DAY: i64 = 86_400;

    let seconds = time.0.div_euclid(1000);
    let days = seconds.div_euclid(SECONDS_PER_DAY);
    let mut year = 1970 + 400 * days.div_euclid(DAYS_PER_400_YEARS);
    let mut month = 1;
    let mut day = 1 + days.rem_euclid(DAYS_PER_400_YEARS);
    while day > days_in_month(year, month) {
        day -= days_in_month(year, month);
        year += month / 12;
        month = month % 12 + 1;
    }

    let second = seconds.rem_euclid(SECONDS_PER_DAY);
    format!(
        "{year}-{month:02}-{day:02}T{:02}:{:02}:{:02}Z",
        second / 3600,
        second / 60 % 60,
        second % 60
    )
}

fn days_in_month(year: i64, month: i64) -> i64 {
    match month {
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{HistoryId, Identity, Position};

    #[test]
    fn times_follow_the_calendar() {
        assert_eq!(utc(Millis(-1)), "1969-12-31T23:59:59Z");
        assert_eq!(utc(Millis(951_782_400_000)), "2000-02-29T00:00:00Z");
        assert_eq!(utc(Millis(4_107_542_400_000)), "2100-03-01T00:00:00Z");
        assert_eq!(utc(Millis(i64::MAX)), "292278994-08-17T07:12:55Z");
    }

    #[test]
    fn a_history_is_described_by_its_content() {
        let origin = Position {
            zxid: Zxid(9),
            digest: 1,
        };
        let mut status = MemberStatus::new(1, origin);
        status.is_empty = false;
        assert_eq!(
            describe(&status),
            "a history without an ID (zxid 0x9, epoch 0)"
        );

        let id = HistoryId::restored(None, origin);
        status.identity = Some(Identity {
            id,
            origin,
            confirmed: true,
        });
        status.node_count = Some(12);
        status.last_write_time = Some(Millis(1_700_000_000_000));
        let facts = "restored, 12 nodes, last write 2023-11-14T22:13:20Z, zxid 0x9, epoch 0";
        assert_eq!(describe(&status), format!("history {id} ({facts})"));
    }
}
