//! Reads the response to `srvr`. Those to `stat` and `dirs` have the same `Name: value` lines.

use crate::Zxid;
use std::str::FromStr;

/// Any text is accepted. A line that is missing or malformed reads as `None`.
#[derive(Clone, Copy, Debug)]
pub struct Srvr<'a>(pub &'a str);

impl<'a> Srvr<'a> {
    fn values(self, name: &'static str) -> impl Iterator<Item = &'a str> {
        let value = move |line: &'a str| line.strip_prefix(name)?.strip_prefix(": ");
        self.0.lines().filter_map(value)
    }

    pub fn field(self, name: &'static str) -> Option<&'a str> {
        self.values(name).next()
    }

    pub fn number<T: FromStr>(self, name: &'static str) -> Option<T> {
        self.field(name)?.trim().parse().ok()
    }

    /// Only a server that serves clients reports it.
    pub fn mode(self) -> Option<&'a str> {
        self.field("Mode")
    }

    pub fn version(self) -> Option<&'a str> {
        self.field("Zookeeper version")
    }

    pub fn zxid(self) -> Option<Zxid> {
        let digits = self.field("Zxid")?.strip_prefix("0x")?;
        i64::from_str_radix(digits, 16).ok().map(Zxid)
    }

    /// Tells a server that is running from another program, or from a word that is not allowed.
    pub fn is_not_serving(self) -> bool {
        self.0.contains("not currently serving requests")
    }

    /// Why Oxkeeper does not serve, and what to do.
    pub fn advice(self) -> impl Iterator<Item = &'a str> {
        self.values("Advice")
    }
}
