//! Priorities for systemd's journal, so that `journalctl -p err` finds errors. See systemd.exec(5)
//! and sd-daemon(3).

// The journal removes these prefixes from a line.
pub const ERROR: &str = "<3>";
pub const WARNING: &str = "<4>";
pub const INFO: &str = "<6>";
pub const DEBUG: &str = "<7>";

/// Child processes inherit the variable even if their output is redirected, so it is compared with
/// the stream.
pub fn is_stderr() -> bool {
    let (Ok(journal), Ok(stderr)) = (
        std::env::var("JOURNAL_STREAM"),
        rustix::fs::fstat(std::io::stderr()),
    ) else {
        return false;
    };
    journal == format!("{}:{}", stderr.st_dev, stderr.st_ino)
}
