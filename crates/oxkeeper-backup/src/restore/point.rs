//! Resolves `--at` to a tree. A point that the archive does not cover is refused, never rounded.

use crate::archive::Archive;
use crate::archive::manifest::{Segment, parse_zxid};
use crate::archive::replay::{Reached, Replay, Wanted};
use crate::console::note;
use crate::error::{Result, fatal};
use crate::time::Time;
use jiff::ZonedDateTime;
use oxkeeper_tree::Tree;
use oxkeeper_types::Zxid;
use std::fmt;
use std::str::FromStr;

#[derive(Clone, Copy)]
pub(crate) enum Point {
    Zxid(Zxid),
    Time(Time),
}

impl FromStr for Point {
    type Err = Box<dyn std::error::Error + Send + Sync>;

    fn from_str(text: &str) -> std::result::Result<Point, Self::Err> {
        if let Some(zxid) = parse_zxid(text.trim()) {
            return Ok(Point::Zxid(zxid));
        }

        let time = oxkeeper_export::internal::parse_timestamp(text, &ZonedDateTime::now())?;
        Ok(Point::Time(Time(time.as_millisecond())))
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Point::Zxid(zxid) => write!(f, "{zxid}"),
            Point::Time(time) => write!(f, "{time}"),
        }
    }
}

impl Point {
    fn compare(self, zxid: Zxid, time: Time) -> std::cmp::Ordering {
        match self {
            Point::Zxid(own) => own.cmp(&zxid),
            Point::Time(own) => own.cmp(&time),
        }
    }
}

pub(crate) fn load(archive: &Archive, point: Option<Point>) -> Result<Tree> {
    load_with(archive, point, |replay, wanted| replay.whole(wanted))
}

/// Returns what `rebuild` makes of the segment that covers the point.
pub(crate) fn load_with<'a, T>(
    archive: &'a Archive,
    point: Option<Point>,
    rebuild: impl Fn(Replay<'a>, Wanted) -> Result<(T, Reached)>,
) -> Result<T> {
    let (state, zxid, omitted) = resolve(archive, point, rebuild)?;

    if let Some(Point::Time(time)) = point {
        note(format!("note: --at is {time}, which selects {zxid}"));
    }
    if let Some(omitted) = omitted {
        note(format!(
            "warning: the leaders' clocks disagree around this time. The restore stops at {zxid}, \
             before the first transaction with a later time, although {omitted} has an earlier \
             time again; --at {omitted} includes it"
        ));
    }

    Ok(state)
}

/// A state is always a prefix of the history. If times go backwards, this also returns the
/// segment's last transaction that is old enough but outside that prefix.
pub(crate) fn resolve<'a, T>(
    archive: &'a Archive,
    point: Option<Point>,
    rebuild: impl Fn(Replay<'a>, Wanted) -> Result<(T, Reached)>,
) -> Result<(T, Zxid, Option<Zxid>)> {
    let segments = &archive.manifest.segments;
    let point = point.unwrap_or(Point::Zxid(
        archive
            .newest()
            .expect("an open archive has a segment")
            .last_zxid,
    ));

    let is_earlier = |segment: &&Segment| point.compare(segment.last_zxid, segment.until).is_gt();
    let is_later = |segment: &&Segment| point.compare(segment.first_zxid, segment.from).is_lt();
    let mut covering = segments
        .iter()
        .rev()
        .filter(|segment| !is_earlier(segment) && !is_later(segment));
    let Some(segment) = covering.next() else {
        let before = segments
            .iter()
            .rfind(is_earlier)
            .map(|s| format!("{} ({}) before it", s.last_zxid, s.until));
        let after = segments
            .iter()
            .find(is_later)
            .map(|s| format!("{} ({}) after it", s.first_zxid, s.from));
        let nearest = Vec::from_iter(before.into_iter().chain(after)).join(" and ");
        return Err(fatal(format!(
            "{point} is outside the archive. Nearest for --at: {nearest}"
        )));
    };

    // A leader with a fast clock stamps transactions with times after the segment's end.
    let replay = |segment: &'a Segment| {
        rebuild(Replay::open(&archive.dir, segment)?, &|txn| {
            point
                .compare(txn.zxid, Time(txn.time).min(segment.until))
                .is_ge()
        })
    };
    // The boundary between two segments survives damage to either.
    let (
        state,
        Reached {
            zxid: reached,
            rest,
        },
    ) = replay(segment).or_else(|error| covering.next().map_or(Err(error), replay))?;

    match point {
        Point::Zxid(zxid) if zxid != reached => Err(fatal(format!(
            "the archive has no transaction {zxid}. Nearest for --at: {reached} before it"
        ))),
        Point::Zxid(_) => Ok((state, reached, None)),
        Point::Time(time) => {
            let omitted = rest.and_then(|rest| rest.filter(|txn| Time(txn.time) <= time).last());
            Ok((state, reached, omitted.map(|txn| txn.zxid)))
        }
    }
}
