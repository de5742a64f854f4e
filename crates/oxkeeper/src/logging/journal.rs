//! Priorities for systemd's journal, so that `journalctl -p err` finds errors. See systemd.exec(5) and sd-daemon(3).

use tracing::Level;

/// Child processes inherit the variable even if their output is redirected, so it is compared with the stream.
pub fn is_stderr() -> bool {
    let (Ok(journal), Ok(stderr)) = (std::env::var("JOURNAL_STREAM"), rustix::fs::fstat(std::io::stderr())) else {
        return false;
    };
    journal == format!("{}:{}", stderr.st_dev, stderr.st_ino)
}

/// The prefix that the journal removes from a line.
pub fn priority(level: Level) -> &'static str {
    match level {
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        _ => "<7>",
    }
}
