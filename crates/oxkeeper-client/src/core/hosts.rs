//! Connect strings and server rotation. Does no I/O or name resolution.

use crate::ClientError;
use oxkeeper_types::path;
use std::fmt;
use std::str::FromStr;

/// The port used when the connect string gives none.
pub const DEFAULT_PORT: u16 = 2181;

/// The prefix of a name whose SRV records list the servers (ZooKeeper's `ConnectStringParser`, from
/// 3.10).
const SRV: &str = "dns-srv://";

/// A parsed connect string: `host:port,host:port/chroot` or `dns-srv://NAME/chroot`.
///
/// ```
/// use oxkeeper_client::{ConnectString, Servers};
/// let connect: ConnectString = "zk1,[::1]:2182/app".parse().unwrap();
/// assert_eq!(connect.servers, Servers::Hosts(vec![("zk1".into(), 2181), ("::1".into(), 2182)]));
/// assert_eq!(connect.chroot, "/app");
/// let connect: ConnectString = "dns-srv://_zookeeper._tcp.example.org".parse().unwrap();
/// assert_eq!(connect.servers, Servers::Srv("_zookeeper._tcp.example.org".into()));
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectString {
    /// The servers to connect to; never empty.
    pub servers: Servers,
    /// The prefix added to every path, without a trailing slash. May be empty.
    pub chroot: String,
}

/// The servers of a connect string.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Servers {
    /// Host names or IP addresses, with ports.
    Hosts(Vec<(String, u16)>),
    /// A DNS name whose SRV records list the servers.
    Srv(String),
}

impl fmt::Display for Servers {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Servers::Hosts(hosts) => {
                let names: Vec<String> = hosts
                    .iter()
                    .map(|(host, port)| format!("{host}:{port}"))
                    .collect();
                f.write_str(&names.join(","))
            }
            Servers::Srv(name) => write!(f, "{SRV}{name}"),
        }
    }
}

impl ConnectString {
    pub fn parse(text: &str) -> Result<ConnectString, ClientError> {
        let invalid = |reason: String| ClientError::ConnectString {
            text: text.to_string(),
            reason,
        };

        let service = text.strip_prefix(SRV);
        let rest = service.unwrap_or(text);
        let (servers, chroot) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let chroot = if chroot == "/" { "" } else { chroot };
        if !chroot.is_empty() {
            path::validate(chroot, false).map_err(|e| invalid(format!("chroot: {e}")))?;
        }
        let chroot = chroot.to_string();

        if service.is_some() {
            let name = servers.trim();
            if name.is_empty() || name.contains([',', ' ']) {
                return Err(invalid(format!("'{name}' is not a valid service name")));
            }
            return Ok(ConnectString {
                servers: Servers::Srv(name.to_string()),
                chroot,
            });
        }

        let mut hosts = Vec::new();
        for part in servers.split(',').map(str::trim).filter(|p| !p.is_empty()) {
            hosts.push(parse_host(part).map_err(|error| invalid(error.to_string()))?);
        }
        if hosts.is_empty() {
            return Err(invalid("no server is listed".to_string()));
        }

        Ok(ConnectString {
            servers: Servers::Hosts(hosts),
            chroot,
        })
    }
}

impl FromStr for ConnectString {
    type Err = ClientError;

    fn from_str(text: &str) -> Result<ConnectString, ClientError> {
        ConnectString::parse(text)
    }
}

/// An invalid entry in a connect string's server list.
#[derive(Debug, thiserror::Error)]
enum HostError<'a> {
    #[error("'{text}' in '{part}' is not a port")]
    InvalidPort { part: &'a str, text: &'a str },
    #[error("'{part}' has no closing bracket")]
    UnclosedBracket { part: &'a str },
    #[error("unexpected '{after}' after the closing bracket in '{part}'")]
    TrailingText { part: &'a str, after: &'a str },
}

/// `host`, `host:port`, `[v6]:port`, or a bare IPv6 address.
fn parse_host<'a>(part: &'a str) -> Result<(String, u16), HostError<'a>> {
    let port = |text: &'a str| {
        text.parse::<u16>()
            .map_err(|_| HostError::InvalidPort { part, text })
    };

    if let Some(rest) = part.strip_prefix('[') {
        let (host, after) = rest
            .split_once(']')
            .ok_or(HostError::UnclosedBracket { part })?;
        return match after.strip_prefix(':') {
            Some(text) => Ok((host.to_string(), port(text)?)),
            None if after.is_empty() => Ok((host.to_string(), DEFAULT_PORT)),
            None => Err(HostError::TrailingText { part, after }),
        };
    }

    match part.rsplit_once(':') {
        Some((host, _)) if host.contains(':') => Ok((part.to_string(), DEFAULT_PORT)),
        Some((host, text)) => Ok((host.to_string(), port(text)?)),
        None => Ok((part.to_string(), DEFAULT_PORT)),
    }
}

/// Round-robin server selection with backoff. Shuffling spreads clients across the ensemble.
#[derive(Clone, Debug)]
pub struct Hosts {
    order: Vec<(String, u16)>,
    /// Index of the server to try next.
    next: usize,
    /// Attempts since the last success: after each full round the driver pauses.
    failed: usize,
}

impl Hosts {
    /// Tries the servers in the given order.
    pub fn in_order(order: Vec<(String, u16)>) -> Hosts {
        assert!(!order.is_empty(), "a client needs at least one server");
        Hosts {
            order,
            next: 0,
            failed: 0,
        }
    }

    pub fn shuffled(mut order: Vec<(String, u16)>, seed: u64) -> Hosts {
        let mut state = seed;
        for i in (1..order.len()).rev() {
            // Knuth's linear congruential generator, whose high bits are good enough for a shuffle.
            // Another would change the order that a released program gets for its seed.
            state = state
                .wrapping_mul(6364136223846793005)
                .wrapping_add(1442695040888963407);
            order.swap(i, (state >> 33) as usize % (i + 1));
        }
        Hosts::in_order(order)
    }

    /// The server to try now, and how many milliseconds to wait first.
    pub fn next_server(&mut self) -> ((String, u16), i64) {
        let host = self.order[self.next % self.order.len()].clone();
        self.next += 1;

        // No pause within a round; between rounds, exponential backoff from 20 ms to 1 s.
        let rounds = self.failed / self.order.len();
        let pause = if self.is_between_rounds() {
            (10i64 << rounds.min(7)).min(1000)
        } else {
            0
        };

        self.failed += 1;
        (host, pause)
    }

    /// Records a successful connection and resets the backoff.
    pub fn connected(&mut self) {
        self.failed = 0;
    }

    /// Tries `server` next.
    pub fn prefer(&mut self, server: &(String, u16)) {
        self.next = self
            .order
            .iter()
            .position(|other| other == server)
            .unwrap_or(self.next);
        self.failed = 0;
    }

    /// Whether every server has been tried since the last success.
    pub fn is_between_rounds(&self) -> bool {
        self.failed > 0 && self.failed.is_multiple_of(self.order.len())
    }

    /// Replaces the server list and keeps the current backoff.
    pub fn replace(&mut self, order: Vec<(String, u16)>) {
        assert!(!order.is_empty(), "a client needs at least one server");
        self.failed = self.failed / self.order.len() * order.len();
        self.next = 0;
        self.order = order;
    }

    pub fn all(&self) -> &[(String, u16)] {
        &self.order
    }
}
