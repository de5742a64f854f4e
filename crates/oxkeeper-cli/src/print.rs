//! Formats values in the texts that scripts parse (ZooKeeper's `StatPrinter`, `WatchedEvent`,
//! `ZKUtil`).

use jiff::Timestamp;
use jiff::tz::TimeZone;
use oxkeeper_client::{Acl, Event, Perms, SessionState, Stat};
use std::borrow::Borrow;

/// The zxid of events that no transaction has caused.
pub(crate) const NO_ZXID: i64 = -1;

/// A node's stat, without a trailing newline.
pub(crate) fn stat(stat: &Stat) -> String {
    [
        format!("cZxid = 0x{:x}", stat.czxid.0),
        format!("ctime = {}", date(stat.ctime)),
        format!("mZxid = 0x{:x}", stat.mzxid.0),
        format!("mtime = {}", date(stat.mtime)),
        format!("pZxid = 0x{:x}", stat.pzxid.0),
        format!("cversion = {}", stat.cversion),
        format!("dataVersion = {}", stat.version),
        format!("aclVersion = {}", stat.aversion),
        format!("ephemeralOwner = 0x{:x}", stat.ephemeral_owner),
        format!("dataLength = {}", stat.data_length),
        format!("numChildren = {}", stat.num_children),
    ]
    .join("\n")
}

/// Milliseconds since 1970 in this machine's time zone, as Java's `Date` prints them.
fn date(ms: i64) -> String {
    let zone = TimeZone::try_system().unwrap_or(TimeZone::UTC);
    match Timestamp::from_millisecond(ms) {
        Ok(time) => time
            .to_zoned_datetime(zone)
            .strftime("%a %b %d %H:%M:%S %Z %Y")
            .to_string(),
        // A server may send any number.
        Err(_) => format!("{ms} ms since 1970"),
    }
}

/// Two lines for each entry: who, and what they may do.
pub(crate) fn acl(acl: &[Acl]) -> String {
    let entry = |entry: &Acl| {
        format!(
            "'{},'{}\n: {}",
            entry.id.scheme,
            entry.id.id,
            perms(entry.perms)
        )
    };
    acl.iter().map(entry).collect::<Vec<_>>().join("\n")
}

fn perms(perms: Perms) -> String {
    let letters = [
        (Perms::CREATE, 'c'),
        (Perms::DELETE, 'd'),
        (Perms::READ, 'r'),
        (Perms::WRITE, 'w'),
        (Perms::ADMIN, 'a'),
    ];
    letters
        .into_iter()
        .filter(|(perm, _)| perms.grants_any(*perm))
        .map(|(_, letter)| letter)
        .collect()
}

/// Rows of sixteen bytes, as in Netty's `ByteBufUtil.prettyHexDump`, which ZooKeeper uses. Empty
/// for no data. A narrower terminal gets rows of eight or four.
pub(crate) fn hex_dump(data: &[u8], columns: Option<usize>) -> String {
    if data.is_empty() {
        return String::new();
    }

    let width = |count: usize| 13 + 4 * count;
    let count = [16, 8]
        .into_iter()
        .find(|count| columns.is_none_or(|columns| width(*count) <= columns))
        .unwrap_or(4);

    let blank = " ".repeat(9);
    let line = "-".repeat(3 * count + 1);
    let text_line = "-".repeat(count);
    let places: String = (0..count).map(|at| format!("  {at:x}")).collect();
    let head = format!("{blank}+{line}+\n{blank}|{places} |\n+--------+{line}+{text_line}+");

    let rows = data.chunks(count).enumerate().map(|(at, row)| {
        let hex: String = row.iter().map(|byte| format!(" {byte:02x}")).collect();
        let text: String = row
            .iter()
            .map(|byte| {
                if (0x20..0x7f).contains(byte) {
                    *byte as char
                } else {
                    '.'
                }
            })
            .collect();
        format!(
            "|{:08x}|{hex:<hex_width$} |{text:<count$}|\n",
            at * count,
            hex_width = 3 * count
        )
    });

    format!(
        "{head}\n{}+--------+{line}+{text_line}+",
        rows.collect::<String>()
    )
}

/// `[a, b]`.
pub(crate) fn list<T: Borrow<str>>(items: &[T]) -> String {
    format!("[{}]", items.join(", "))
}

/// A session event as ZooKeeper prints it, or `None` if it prints none.
pub(crate) fn event(event: &Event) -> Option<String> {
    match event {
        Event::State(state) => Some(watched_event(state_of(*state), "None", "null", NO_ZXID)),
        Event::Watch(event) => Some(watched_event(
            "SyncConnected",
            &format!("{:?}", event.kind),
            &event.path,
            event.zxid.0,
        )),
        Event::Rewatched { .. } => None,
    }
}

/// Includes the blank lines that separate it from earlier output.
pub(crate) fn watched_event(state: &str, kind: &str, path: &str, zxid: i64) -> String {
    format!("\nWATCHER::\n\nWatchedEvent state:{state} type:{kind} path:{path} zxid: {zxid}")
}

fn state_of(state: SessionState) -> &'static str {
    match state {
        SessionState::Disconnected | SessionState::Handshake => "Disconnected",
        SessionState::Connected => "SyncConnected",
        SessionState::ConnectedReadOnly => "ConnectedReadOnly",
        SessionState::Expired => "Expired",
        SessionState::AuthFailed => "AuthFailed",
        SessionState::Closed => "Closed",
    }
}

/// The state as the prompt shows it.
pub(crate) fn prompt_state(state: SessionState) -> &'static str {
    match state {
        SessionState::Disconnected | SessionState::Handshake => "CONNECTING",
        SessionState::Connected => "CONNECTED",
        SessionState::ConnectedReadOnly => "CONNECTEDREADONLY",
        SessionState::AuthFailed => "AUTH_FAILED",
        SessionState::Expired | SessionState::Closed => "CLOSED",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_client::Id;

    #[test]
    fn an_acl_has_two_lines_for_each_entry() {
        let entries = [
            Acl::new(Perms::ALL, Id::anyone()),
            Acl::new(Perms(9), Id::new("ip", "127.0.0.1")),
        ];
        assert_eq!(
            acl(&entries),
            "'world,'anyone\n: cdrwa\n'ip,'127.0.0.1\n: dr"
        );
    }

    #[test]
    fn a_hex_dump_fits_into_the_window() {
        for (columns, widest) in [(None, 77), (Some(77), 77), (Some(76), 45), (Some(40), 29)] {
            let text = hex_dump(b"0123456789abcdef0", columns);
            assert_eq!(
                text.lines().map(str::len).max(),
                Some(widest),
                "{columns:?}\n{text}"
            );
        }
        let expected = "         +-------------+\n         |  0  1  2  3 |\n\
                        +--------+-------------+----+\n\
                        |00000000| 61 62 63 00 |abc.|\n\
                        |00000004| 64          |d   |\n\
                        +--------+-------------+----+";
        assert_eq!(hex_dump(b"abc\0d", Some(30)), expected);
    }
}
