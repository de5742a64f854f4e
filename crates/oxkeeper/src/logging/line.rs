//! Formats log lines as JSON, or with the pattern of ZooKeeper's `conf/logback.xml`, so that
//! existing log parsers work.

use jiff::{Timestamp, tz::TimeZone};
use oxkeeper_server::util::log_text::{write_time, write_within_line};
use std::fmt;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

pub(crate) struct LineFormat {
    /// Absent on a server without an ID.
    my_id: String,
    zone: TimeZone,
    json: bool,
    has_color: bool,
}

impl LineFormat {
    pub(crate) fn new(my_id: Option<i64>, json: bool, has_color: bool) -> LineFormat {
        let my_id = my_id.map(|id| id.to_string()).unwrap_or_default();
        LineFormat {
            my_id,
            zone: TimeZone::system(),
            json,
            has_color,
        }
    }

    /// `2026-12-18 01:28:57,659 [myid:1] - INFO  [core:startup@172] - binding to port 2181`
    fn text(
        &self,
        now: Timestamp,
        origin: &Origin,
        message: &str,
        out: &mut Writer<'_>,
    ) -> fmt::Result {
        let Origin {
            level,
            thread,
            module,
            line,
        } = origin;
        let (color, plain) = match *level {
            _ if !self.has_color => ("", ""),
            Level::ERROR => ("\x1b[31m", "\x1b[0m"),
            Level::WARN => ("\x1b[33m", "\x1b[0m"),
            _ => ("", ""),
        };
        let name = module.rsplit("::").next().unwrap_or(module);

        write_time(now, &self.zone, out)?;
        write!(
            out,
            " [myid:{}] - {color}{:<5}{plain} ",
            self.my_id,
            level.as_str()
        )?;
        write!(out, "[{thread}:{name}@{line}] - ")?;
        write_within_line(message, out)?;
        out.write_char('\n')
    }

    fn object(
        &self,
        now: Timestamp,
        origin: &Origin,
        message: &str,
        out: &mut Writer<'_>,
    ) -> fmt::Result {
        let Origin {
            level,
            thread,
            module,
            line,
        } = origin;
        let object = serde_json::json!({
            "timestamp": format!("{now:.3}"),
            "level": level.as_str(),
            "myid": self.my_id,
            "thread": thread,
            "logger": module,
            "line": line,
            "message": message,
        });
        writeln!(out, "{object}")
    }
}

/// Where a line was logged, and at which level.
struct Origin<'a> {
    level: Level,
    thread: &'a str,
    module: &'a str,
    line: u32,
}

impl<S, N> FormatEvent<S, N> for LineFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut out: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut message = String::new();
        context.format_fields(Writer::new(&mut message), event)?;

        let metadata = event.metadata();
        let thread = std::thread::current();
        let origin = Origin {
            level: *metadata.level(),
            thread: thread.name().unwrap_or_default(),
            module: metadata.target(),
            line: metadata.line().unwrap_or_default(),
        };

        let write = if self.json {
            LineFormat::object
        } else {
            LineFormat::text
        };
        write(self, Timestamp::now(), &origin, &message, &mut out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(format: &LineFormat, message: &str) -> String {
        let mut out = String::new();
        let origin = Origin {
            level: Level::WARN,
            thread: "core",
            module: "oxkeeper_server::startup",
            line: 17,
        };
        let write = if format.json {
            LineFormat::object
        } else {
            LineFormat::text
        };

        let now = Timestamp::from_millisecond(951_782_400_007).unwrap();
        write(format, now, &origin, message, &mut Writer::new(&mut out)).unwrap();
        out
    }

    #[test]
    fn lines_match_zookeepers_and_cannot_be_forged() {
        let mut format = LineFormat {
            my_id: "3".into(),
            zone: TimeZone::UTC,
            json: false,
            has_color: false,
        };
        assert_eq!(
            written(&format, "a\n2000 b"),
            "2000-02-29 00:00:00,007 [myid:3] - WARN  [core:startup@17] - a\\u000a2000 b\n"
        );

        format.has_color = true;
        assert!(written(&format, "a").contains(" - \x1b[33mWARN \x1b[0m [core"));
    }

    #[test]
    fn json_lines_have_the_same_fields() {
        let format = LineFormat {
            my_id: String::new(),
            zone: TimeZone::UTC,
            json: true,
            has_color: false,
        };

        let text = written(&format, "a \"b\"\n");
        assert_eq!(text.matches('\n').count(), 1);
        let object: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(object["timestamp"], "2000-02-29T00:00:00.007Z");
        assert_eq!(
            (&object["level"], &object["message"]),
            (&"WARN".into(), &"a \"b\"\n".into())
        );
    }
}
