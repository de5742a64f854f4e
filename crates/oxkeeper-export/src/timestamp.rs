//! Parses an unambiguous point in time, as Oxkeeper, ZooKeeper, `date` and browsers print it.

use crate::error::TimeError;
use crate::time::parse_duration;
use jiff::civil::DateTime;
use jiff::tz::{Offset, TimeZone};
use jiff::{Timestamp, ZonedDateTime};

/// Without the zone, which may be any word.
const LAYOUTS: [&str; 10] = [
    "%m/%d/%y, %I:%M:%S %p",   // txnlog
    "%a %b %d %H:%M:%S %Y",    // date, stat and snapshot
    "%a %b %d %I:%M:%S %p %Y", // date in English locales
    "%a %d %b %H:%M:%S %Y",
    "%a %d %b %Y %H:%M:%S",
    "%a %d %b %Y %I:%M:%S %p",
    "%a, %d %b %Y %H:%M:%S",  // date -R
    "%b %d, %Y, %H:%M:%S",    // the console
    "%b %d, %Y, %I:%M:%S %p", // browsers in English locales
    "%d %b %Y, %H:%M:%S",
];

/// Abbreviations with one meaning, and their offsets in hours. CST, IST, BST and PST have several.
const ZONES: [(&[&str], i8); 10] = [
    (&["PDT", "MST"], -7),
    (&["MDT"], -6),
    (&["EST"], -5),
    (&["EDT"], -4),
    (&["UTC", "GMT", "Z", "WET"], 0),
    (&["CET", "WEST"], 1),
    (&["CEST", "EET"], 2),
    (&["EEST"], 3),
    (&["JST", "KST"], 9),
    (&["AEST"], 10),
];

/// `now` also supplies this machine's time zone.
pub fn parse_timestamp(text: &str, now: &ZonedDateTime) -> Result<Timestamp, TimeError> {
    let words = Vec::from_iter(text.split_whitespace());
    if let [span @ .., "ago"] = &words[..] {
        let duration = parse_duration(&span.join(" "))
            .map_err(|expected| TimeError::InvalidDuration { expected })?;
        return now
            .timestamp()
            .checked_sub(duration)
            .map_err(TimeError::OutOfRange);
    }

    // Safari writes "at" between date and time.
    let text = words.join(" ").replace(" at ", ", ");
    let words = Vec::from_iter(text.split(' '));
    if let Ok(time) = text.parse().or_else(|_| Timestamp::strptime("@%s", &text)) {
        return Ok(time);
    }

    // The server and audit logs print local time without a zone. The comma tells them from what a
    // person types.
    if let Some(time) = civil(&text) {
        let is_from_log = DateTime::strptime("%Y-%m-%d %H:%M:%S,%3f", &text).is_ok();
        if !is_from_log {
            return Err(TimeError::MissingZone { text });
        }

        let candidates = now.time_zone().to_ambiguous_timestamp(time);
        return candidates.unambiguous().map_err(|_| TimeError::ClockChange);
    }

    // The zone is the word without which the rest is a date and a time.
    let without = |at: usize| civil(&[&words[..at], &words[at + 1..]].concat().join(" "));
    let (time, zone) = (0..words.len())
        .rev()
        .find_map(|at| Some((without(at)?, words[at])))
        .ok_or(TimeError::UnknownFormat)?;
    let stated = || offset(zone)?.to_timestamp(time).ok();
    let named = || {
        TimeZone::get(zone)
            .ok()
            .filter(|_| zone.contains('/'))?
            .to_ambiguous_timestamp(time)
            .unambiguous()
            .ok()
    };

    local(time, zone, now.time_zone())
        .or_else(stated)
        .or_else(named)
        .ok_or_else(|| TimeError::UnknownZone { zone: zone.into() })
}

pub(crate) fn civil(text: &str) -> Option<DateTime> {
    // The ISO parser would drop an offset.
    let iso = text
        .parse()
        .ok()
        .filter(|_| text.parse::<Timestamp>().is_err());
    iso.or_else(|| {
        LAYOUTS
            .iter()
            .find_map(|layout| DateTime::strptime(layout, text).ok())
    })
}

/// The moment at which this machine's zone showed `time` and `abbreviation`.
fn local(time: DateTime, abbreviation: &str, zone: &TimeZone) -> Option<Timestamp> {
    let candidates = zone.to_ambiguous_timestamp(time);
    let mut candidates = [candidates.earlier(), candidates.later()]
        .into_iter()
        .flatten();
    candidates.find(|at| {
        zone.to_datetime(*at) == time && zone.to_offset_info(*at).abbreviation() == abbreviation
    })
}

pub(crate) fn offset(zone: &str) -> Option<Offset> {
    let zone = zone.to_ascii_uppercase();
    if let Some((_, hours)) = ZONES
        .iter()
        .find(|(names, _)| names.contains(&zone.as_str()))
    {
        return Some(jiff::tz::offset(*hours));
    }

    // Java prints GMT+02:00 for a zone without an abbreviation.
    let numeric = zone
        .strip_prefix("GMT")
        .or(zone.strip_prefix("UTC"))
        .unwrap_or(&zone);
    let (sign, digits) = numeric
        .split_at_checked(1)
        .filter(|(sign, _)| ["+", "-"].contains(sign))?;

    // Browsers print GMT+1 and GMT+5:30.
    let padding = if digits.find(':').unwrap_or(digits.len()) == 1 {
        "0"
    } else {
        ""
    };
    let midnight: Timestamp = format!("1970-01-01T00:00:00{sign}{padding}{digits}")
        .parse()
        .ok()?;
    Offset::from_seconds(-midnight.as_second() as i32).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn in_chicago(text: &str) -> Result<String, String> {
        let now: Timestamp = "2026-03-01T21:35:07Z".parse().unwrap();
        parse_timestamp(
            text,
            &now.to_zoned_datetime(TimeZone::posix("CST6CDT,M3.2.0,M11.1.0").unwrap()),
        )
        .map(|time| time.to_string())
        .map_err(|error| error.to_string())
    }

    #[test]
    fn every_format_gives_the_same_moment() {
        for text in [
            "2026-03-01T21:30:07Z",
            " 2026-03-01 21:30:07 UTC\r\n",
            "2026-03-01 21:30:07 utc",
            "2026-03-01 21:30:07 +0000",
            "2026-03-01T21:30:07+0000",
            "2026-03-01 22:30:07 +01:00",
            "2026-03-01T22:30:07,000000000+01:00",
            "2026-03-01 15:30:07,000",
            "2026-03-01 21:30:07,000 UTC",
            "3/1/26, 9:30:07 PM UTC",
            "3/1/26, 10:30:07\u{202f}PM CET",
            "3/2/26, 3:00:07 AM GMT+05:30",
            "Sun Mar  1 21:30:07 UTC 2026",
            "Sun Mar 01 15:30:07 CST 2026",
            "Sun Mar  1 06:30:07 PM -03 2026",
            "Sun  1 Mar 21:30:07 GMT 2026",
            "Sun 01 Mar 2026 09:30:07 PM UTC",
            "Sun, 01 Mar 2026 21:30:07 +0000",
            "2026-03-01 22:30:07 Europe/Berlin",
            "Mar 1, 2026, 22:30:07 GMT+1",
            "Mar 2, 2026, 3:00:07\u{202f}AM GMT+5:30",
            "Mar 1, 2026 at 1:30:07 PM GMT-8",
            "1 Mar 2026, 21:30:07 GMT",
            "@1772400607",
            "5m ago",
            "4 minutes 60 seconds ago",
        ] {
            assert_eq!(
                in_chicago(text).as_deref(),
                Ok("2026-03-01T21:30:07Z"),
                "{text}"
            );
        }
    }

    #[test]
    fn an_abbreviation_selects_one_of_two_equal_local_times() {
        assert_eq!(
            in_chicago("11/1/26, 1:30:00 AM CDT").unwrap(),
            "2026-11-01T06:30:00Z"
        );
        assert_eq!(
            in_chicago("11/1/26, 1:30:00 AM CST").unwrap(),
            "2026-11-01T07:30:00Z"
        );
    }

    #[test]
    fn a_time_that_could_mean_several_moments_is_refused() {
        for (text, reason) in [
            ("2026-03-01 21:30", "has no zone"),
            ("2026-03-01T21:30:07.123", "has no zone"),
            ("2026-03-01", "has no zone"),
            ("Sun Mar 1 21:30:07 2026", "has no zone"),
            ("2026-11-01 01:30:00,000", "the clocks changed"),
            ("2026-03-01 21:30 IST", "IST is unknown or ambiguous"),
            ("2026-03-01 21:30+01:00 UTC", "expected a zxid"),
            ("Mon Mar 1 21:30:07 UTC 2026", "expected a zxid"),
            ("5 ago", "expected a positive duration"),
            ("", "expected a zxid"),
        ] {
            let result = in_chicago(text);
            assert!(
                result.as_ref().is_err_and(|error| error.contains(reason)),
                "{text}: {result:?}"
            );
        }
    }
}
