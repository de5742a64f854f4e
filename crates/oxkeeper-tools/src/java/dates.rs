//! Formats dates as Java 17 does in English, in the system time zone or that of `TZ`.
//!
//! ZooKeeper's tools follow the JVM's locale, but that is English unless `LANG` selects another.

use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

/// Milliseconds in 400 years.
const ERA_MS: i64 = 146_097 * 86_400_000;

/// The range from the year 1200 to 9900, which is formatted without shifting.
const FIRST_MS: i64 = -24_298_876_800_000;
const LAST_MS: i64 = 250_246_627_200_000;
const CLOCK: &str = "%-I:%M:%S %p";

/// Formats milliseconds since the Unix epoch.
pub struct Dates(TimeZone);

impl Dates {
    /// Uses the system time zone.
    pub fn here() -> Dates {
        Dates(TimeZone::system())
    }

    #[cfg(test)]
    pub fn utc() -> Dates {
        Dates(TimeZone::UTC)
    }

    /// The date, shifted into the supported range, and the years to add back. The calendar repeats
    /// every 400 years, so any value from a corrupt record can be formatted.
    fn at(&self, millis: i64) -> (ZonedDateTime, i64) {
        let (eras, inside) = if (FIRST_MS..LAST_MS).contains(&millis) {
            (0, millis)
        } else {
            (
                millis.div_euclid(ERA_MS) - 1,
                millis.rem_euclid(ERA_MS) + ERA_MS,
            )
        };
        let inside = Timestamp::from_millisecond(inside).expect("between the years 1200 and 9900");
        (inside.to_zoned_datetime(self.0.clone()), 400 * eras)
    }

    /// The zone's abbreviation, or its offset in Java's format if it has none.
    fn zone(&self, at: &ZonedDateTime) -> String {
        let info = self.0.to_offset_info(at.timestamp());
        let name = info.abbreviation();
        if !name.starts_with(['+', '-']) {
            return name.to_owned();
        }

        let minutes = info.offset().seconds() / 60;
        let sign = if minutes < 0 { '-' } else { '+' };
        format!(
            "GMT{sign}{:02}:{:02}",
            minutes.abs() / 60,
            minutes.abs() % 60
        )
    }

    /// `DateFormat` SHORT and LONG: `11/24/26, 2:01:00 AM UTC`.
    pub fn short_with_zone(&self, millis: i64) -> String {
        let (at, _) = self.at(millis);
        format!(
            "{}/{}/{:02}, {} {}",
            at.month(),
            at.day(),
            at.year().rem_euclid(100),
            at.strftime(CLOCK),
            self.zone(&at)
        )
    }

    /// `DateFormat`'s default: `Nov 24, 2026, 2:01:00 AM`.
    pub fn medium(&self, millis: i64) -> String {
        let (at, later) = self.at(millis);
        format!(
            "{}, {}, {}",
            at.strftime("%b %-d"),
            i64::from(at.year()) + later,
            at.strftime(CLOCK)
        )
    }

    /// `Date.toString`: `Tue Nov 24 02:01:00 UTC 2026`.
    pub fn plain(&self, millis: i64) -> String {
        let (at, later) = self.at(millis);
        format!(
            "{} {} {}",
            at.strftime("%a %b %d %H:%M:%S"),
            self.zone(&at),
            i64::from(at.year()) + later
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected strings come from Java 17.
    #[test]
    fn dates_match_java() {
        let all =
            |dates: &Dates, at| [dates.short_with_zone(at), dates.medium(at), dates.plain(at)];
        let utc = Dates::utc();
        assert_eq!(
            all(&utc, 1_795_483_390_000),
            [
                "11/24/26, 1:23:10 AM UTC",
                "Nov 24, 2026, 1:23:10 AM",
                "Tue Nov 24 01:23:10 UTC 2026"
            ]
        );
        assert_eq!(
            all(&utc, 0),
            [
                "1/1/70, 12:00:00 AM UTC",
                "Jan 1, 1970, 12:00:00 AM",
                "Thu Jan 01 00:00:00 UTC 1970"
            ]
        );
        assert_eq!(
            all(&utc, -1),
            [
                "12/31/69, 11:59:59 PM UTC",
                "Dec 31, 1969, 11:59:59 PM",
                "Wed Dec 31 23:59:59 UTC 1969"
            ]
        );

        let summer = 1_750_000_000_000;
        if let Ok(berlin) = TimeZone::get("Europe/Berlin") {
            assert_eq!(
                Dates(berlin).short_with_zone(summer),
                "6/15/25, 5:06:40 PM CEST"
            );
        }
        let fixed = Dates(TimeZone::fixed(jiff::tz::offset(2)));
        assert_eq!(fixed.plain(summer), "Sun Jun 15 17:06:40 GMT+02:00 2025");
    }

    #[test]
    fn any_timestamp_can_be_formatted() {
        let utc = Dates::utc();
        assert_eq!(utc.plain(i64::MAX), "Sun Aug 17 07:12:55 UTC 292278994");
        assert_eq!(utc.medium(253_402_300_800_000), "Jan 1, 10000, 12:00:00 AM");
        for at in [i64::MIN, FIRST_MS - 1, FIRST_MS, LAST_MS - 1, LAST_MS] {
            assert!(!utc.short_with_zone(at).is_empty());
        }
    }
}
