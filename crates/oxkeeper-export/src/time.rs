//! The ways to write a time for `--at` and `--since`: whatever Oxkeeper, ZooKeeper and `date`
//! print.

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::parse;

use crate::error::SinceError;
use crate::timestamp::{civil, offset, parse_timestamp};
use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{Span, SpanRelativeTo, Timestamp, ZonedDateTime};
use oxkeeper_types::Zxid;
use std::time::Duration;

/// The start of a period.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Since {
    /// Milliseconds since 1970.
    Time(i64),
    Zxid(Zxid),
}

impl Since {
    /// A zxid, a time, or a duration that ends now. A time without a zone is this machine's local
    /// time.
    ///
    /// Not API.
    #[doc(hidden)]
    pub fn from_text(text: &str) -> Result<Since, SinceError> {
        Since::from_text_in(text, None)
    }

    /// Like [`Since::from_text`], for a user whose time zone has this UTC offset, such as `+01:00`.
    ///
    /// Not API.
    #[doc(hidden)]
    pub fn from_text_in(text: &str, zone: Option<&str>) -> Result<Since, SinceError> {
        let fixed = |zone| {
            offset(zone)
                .map(TimeZone::fixed)
                .ok_or(SinceError::InvalidOffset)
        };
        let zone = zone
            .map(fixed)
            .transpose()?
            .unwrap_or_else(TimeZone::system);
        Since::parse_at(text, &Timestamp::now().to_zoned_datetime(zone))
    }

    fn parse_at(text: &str, now: &ZonedDateTime) -> Result<Since, SinceError> {
        let text = text.trim();
        if let Some(zxid) = parse_hex(text) {
            return Ok(Since::Zxid(Zxid(zxid)));
        }

        // A bare number would be ambiguous, and a time of day also reads as a duration.
        let span = text.strip_prefix('-').unwrap_or(text);
        let is_duration = span.ends_with(char::is_alphabetic) && parse_duration(span).is_ok();
        let time = match informal(text, now) {
            Some(time) => time,
            None if is_duration => parse_timestamp(&format!("{span} ago"), now)?,
            None => parse_timestamp(text, now)?,
        };

        if time > now.timestamp() {
            return Err(SinceError::Future {
                now: now.timestamp(),
            });
        }
        Ok(Since::Time(time.as_millisecond()))
    }
}

/// The forms that are too vague for a restore: `14:25`, `yesterday 09:00 UTC`, or a date and time
/// without a zone. A time of day means its latest occurrence, and a local time that occurred twice
/// means the earlier.
fn informal(text: &str, now: &ZonedDateTime) -> Option<Timestamp> {
    let earliest =
        |time: DateTime, zone: &TimeZone| zone.to_ambiguous_timestamp(time).earlier().ok();
    if let Some(time) = civil(text) {
        return earliest(time, now.time_zone());
    }

    let words = Vec::from_iter(text.split_whitespace());
    let days_ago = ["today", "yesterday"].iter().position(|day| {
        words
            .first()
            .is_some_and(|word| word.eq_ignore_ascii_case(day))
    });
    let mut words = words[usize::from(days_ago.is_some())..]
        .iter()
        .copied()
        .peekable();

    let mut time = None;
    let mut zone = None;
    if let Some(word) = words.next_if(|word| word.starts_with(|c: char| c.is_ascii_digit())) {
        let (digits, suffix) = word.split_at(word.find(['Z', '+', '-']).unwrap_or(word.len()));
        let padding = if digits.find(':')? == 1 { "0" } else { "" };
        time = Some(format!("{padding}{digits}").parse::<Time>().ok()?);
        zone = Some(suffix).filter(|suffix| !suffix.is_empty());
    }

    let zone = match (zone.or_else(|| words.next()), words.next()) {
        (_, Some(_)) => return None,
        (Some(zone), _)
            if zone
                != now
                    .time_zone()
                    .to_offset_info(now.timestamp())
                    .abbreviation() =>
        {
            offset(zone)
                .map(TimeZone::fixed)
                .or_else(|| TimeZone::get(zone).ok().filter(|_| zone.contains('/')))?
        }
        _ => now.time_zone().clone(),
    };

    let now = now.with_time_zone(zone);
    let days_ago = days_ago.or(time.map(|time| usize::from(time > now.time())))?;
    let day = if days_ago == 0 {
        now.date()
    } else {
        now.date().yesterday().ok()?
    };
    earliest(day.to_datetime(time.unwrap_or_default()), now.time_zone())
}

/// Reads a zxid or a session ID that starts with `0x`.
pub fn parse_hex(text: &str) -> Option<i64> {
    let digits = text
        .strip_prefix("0x")
        .filter(|digits| !digits.starts_with('+'))?;
    u64::from_str_radix(digits, 16).ok().map(u64::cast_signed)
}

/// In UTC, as `--at` and `--since` read it.
pub fn time_text(millis: i64) -> String {
    Timestamp::from_millisecond(millis).map_or_else(
        |_| format!("{millis} ms after 1970"),
        |time| format!("{time:.3}"),
    )
}

pub fn parse_duration(text: &str) -> Result<Duration, &'static str> {
    let span = text
        .parse::<Span>()
        .and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    let duration = span
        .and_then(Duration::try_from)
        .ok()
        .filter(|duration| !duration.is_zero());
    duration.ok_or("expected a positive duration such as 500ms, 30s, 15m, 12h or 7d")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_positive_and_have_a_unit() {
        assert_eq!(parse_duration("7d"), Ok(Duration::from_secs(7 * 86_400)));
        assert_eq!(parse_duration("1h30m"), Ok(Duration::from_secs(5400)));
        for text in ["", "7", "0s", "-1h", "1 month", "99999999999999999999d"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn since_takes_zxids_durations_and_past_times() {
        assert_eq!(Since::from_text(" 0x1f ").ok(), Some(Since::Zxid(Zxid(31))));
        assert_eq!(
            Since::from_text("1970-01-01T00:00:01Z").ok(),
            Some(Since::Time(1000))
        );
        assert!(matches!(Since::from_text("2h"), Ok(Since::Time(_))));
        for text in [
            "",
            "5",
            "25:00",
            "0x",
            "9000-01-01T00:00:00Z",
            "UTC",
            "03:00 IST",
            "today 03:00 UTC now",
            "--1h",
        ] {
            assert!(Since::from_text(text).is_err(), "{text}");
        }
    }

    #[test]
    fn since_takes_local_times_and_days() {
        let now: Timestamp = "2026-03-01T21:35:07Z".parse().unwrap();
        let now = now.to_zoned_datetime(TimeZone::posix("CST6CDT,M3.2.0,M11.1.0").unwrap());
        for (text, expected) in [
            ("14:25", "2026-03-01T20:25:00Z"),
            ("9:05:30 CST", "2026-03-01T15:05:30Z"),
            ("16:00", "2026-02-28T22:00:00Z"),
            ("14:25 UTC", "2026-03-01T14:25:00Z"),
            ("14:25Z", "2026-03-01T14:25:00Z"),
            ("14:25 GMT+1", "2026-03-01T13:25:00Z"),
            ("05:00+09:00", "2026-03-01T20:00:00Z"),
            ("today", "2026-03-01T06:00:00Z"),
            ("Yesterday", "2026-02-28T06:00:00Z"),
            ("yesterday 14:25 UTC", "2026-02-28T14:25:00Z"),
            ("-1h", "2026-03-01T20:35:07Z"),
            ("2026-03-01 14:25", "2026-03-01T20:25:00Z"),
            ("2026-02-27", "2026-02-27T06:00:00Z"),
            ("2026-03-01 14:25 GMT+1", "2026-03-01T13:25:00Z"),
        ] {
            let expected = expected.parse::<Timestamp>().unwrap().as_millisecond();
            assert_eq!(
                Since::parse_at(text, &now).ok(),
                Some(Since::Time(expected)),
                "{text}"
            );
        }
    }
}
