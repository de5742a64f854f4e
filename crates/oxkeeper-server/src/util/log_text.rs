//! Formatting that the server log and the audit log share.

use jiff::{Timestamp, tz::TimeZone};
use std::fmt::{Result, Write};

/// As logback's `%d{ISO8601}`: `2026-12-18 01:28:57,659`.
pub fn write_time(at: Timestamp, zone: &TimeZone, out: &mut impl Write) -> Result {
    let time = at.to_zoned_datetime(zone.clone()).datetime();
    let date = time.date();
    let time = time.time();
    let h = time.hour();
    let m = time.minute();
    let s = time.second();
    let ms = time.millisecond();
    write!(out, "{date} {h:02}:{m:02}:{s:02},{ms:03}")
}

/// Escapes control characters, so that untrusted text cannot forge a log line.
pub fn write_within_line(text: &str, out: &mut impl Write) -> Result {
    for c in text.chars() {
        if c.is_control() {
            write!(out, "\\u{:04x}", u32::from(c))?
        } else {
            out.write_char(c)?
        }
    }
    Ok(())
}
