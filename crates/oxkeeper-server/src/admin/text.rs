//! Formatting shared by several commands.

use jiff::{Timestamp, tz::TimeZone};
use oxkeeper_replica::output::Mode;
use oxkeeper_types::Millis;

/// The role's name in `srvr` and `mntr`.
pub(crate) fn mode_name(mode: Mode) -> &'static str {
    match mode {
        Mode::Standalone => "standalone",
        Mode::Leader => "leader",
        Mode::Follower => "follower",
        Mode::Observer => "observer",
        Mode::ReadOnly => "read-only",
        Mode::Looking => "looking",
    }
}

/// Rounds to the four decimals that ZooKeeper reports.
pub(crate) fn round_average(value: f64) -> f64 {
    (value * 10_000.0).round() / 10_000.0
}

/// Formats an average as ZooKeeper does, with one to four decimals.
pub(crate) fn average(value: f64) -> String {
    let rounded = round_average(value);
    if rounded == rounded.trunc() {
        format!("{rounded:.1}")
    } else {
        format!("{rounded}")
    }
}

/// A date as Java's `Date.toString` prints it, in local time: `Tue Nov 24 01:23:10 UTC 2026`.
pub(crate) fn date(at: Millis) -> String {
    date_in(&TimeZone::system(), at)
}

fn date_in(zone: &TimeZone, at: Millis) -> String {
    // The calendar repeats every 400 years, so any value fits into jiff's range.
    const ERA_MS: i64 = 146_097 * 86_400_000;
    let time =
        Timestamp::from_millisecond(at.0.rem_euclid(ERA_MS)).expect("a time between 1970 and 2370");
    let time = time.to_zoned_datetime(zone.clone());
    let year = i64::from(time.year()) + 400 * at.0.div_euclid(ERA_MS);

    // Java prints a zone without an abbreviation as `GMT+08:00`.
    let is_numeric = time.strftime("%Z").to_string().starts_with(['+', '-']);
    let name = time.strftime(if is_numeric { "GMT%:z" } else { "%Z" });
    format!("{} {name} {year}", time.strftime("%a %b %d %H:%M:%S"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn averages_have_one_to_four_decimals() {
        assert_eq!(
            [0.0, 2.0, 2.5, 1.0 / 3.0].map(average),
            ["0.0", "2.0", "2.5", "0.3333"]
        );
    }

    #[test]
    fn dates_match_javas_format() {
        let east = TimeZone::posix("<+0800>-8").unwrap();
        assert_eq!(
            date_in(&east, Millis(0)),
            "Thu Jan 01 08:00:00 GMT+08:00 1970"
        );

        let date = |at| date_in(&TimeZone::UTC, at);
        assert_eq!(
            date(Millis(1_795_483_390_000)),
            "Tue Nov 24 01:23:10 UTC 2026"
        );
        assert_eq!(date(Millis(0)), "Thu Jan 01 00:00:00 UTC 1970");
        assert_eq!(
            date(Millis(951_782_400_000)),
            "Tue Feb 29 00:00:00 UTC 2000"
        );
    }
}
