//! Client-facing settings: listeners, connections, sessions, limits and four-letter words.

use std::collections::BTreeSet;

use oxkeeper_types::ensemble::HostPort;
use oxkeeper_types::limits::JUTE_EXTRA_BYTES_MIN;

use super::{checked, positive};
use crate::reader::Reader;
use crate::report::{At, ConfigError};

/// The client ports and their connections.
#[derive(Clone, Debug)]
pub struct ClientEdge {
    /// The plaintext client address; port 0 selects a free one. If `is_any()`, listen on IPv4 and
    /// IPv6.
    pub client_address: Option<HostPort>,
    /// Where TLS clients are served.
    pub secure_client_address: Option<HostPort>,
    /// Connections that may wait to be accepted; `None` leaves it to the system.
    pub listen_backlog: Option<u32>,
    /// Connections from one address (`maxClientCnxns`); `None` is no limit.
    pub connections_per_address_max: Option<u32>,
    /// Total connections (`maxCnxns`); `None` is no limit.
    pub connections_max: Option<u32>,
    pub tcp_keep_alive: bool,
    /// How long a connection may take to open a session.
    pub handshake_timeout_ms: u64,
    /// I/O threads (`nio.numSelectorThreads`); `None`: by cores.
    pub io_threads: Option<u32>,
    /// Longest request (`jute.maxbuffer`).
    pub request_bytes_max: u32,
    /// The extra size allowed for a request's log record.
    pub request_extra_bytes: u32,
    /// Their sum: the largest log record.
    pub record_bytes_max: u32,
    /// TLS and plain on `client_address`.
    pub port_unification: bool,
    /// Read the stores again when they change.
    pub reload_certificates: bool,
    /// TLS handshakes at a time; `None` is no limit.
    pub handshakes_max: Option<u32>,
    /// Refuse TLS handshakes while no server runs.
    pub early_drop_handshakes: bool,
    pub throttle: ConnectionThrottle,
    pub four_letter_words: FourLetterWords,
    /// Serve reads without a quorum.
    pub read_only_mode: bool,
}

/// The token bucket for new connections (ZooKeeper's `BlueThrottle`).
#[derive(Clone, PartialEq, Debug)]
pub struct ConnectionThrottle {
    /// `None`: off.
    pub tokens: Option<u32>,
    pub fill_time_ms: u64,
    pub fill_count: u32,
    /// The interval between changes of the drop probability; `None`: nothing is dropped early.
    pub freeze_time_ms: Option<u64>,
    pub drop_increase: f64,
    pub drop_decrease: f64,
    pub decrease_ratio: f64,
    pub weight_enabled: bool,
    pub global_session_weight: u32,
    pub local_session_weight: u32,
    pub renew_session_weight: u32,
}

/// The allowed four-letter words.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FourLetterWords {
    /// `*`.
    pub all: bool,
    pub words: BTreeSet<String>,
}

impl FourLetterWords {
    pub fn allows(&self, word: &str) -> bool {
        self.all || self.words.contains(word)
    }
}

/// Sessions and time.
#[derive(Clone, Debug)]
pub struct Sessions {
    pub tick_time_ms: u32,
    pub timeout_min_ms: u32,
    pub timeout_max_ms: u32,
    pub local_sessions: bool,
    pub local_session_upgrading: bool,
}

/// Bounds on requests.
#[derive(Clone, Debug)]
pub struct Limits {
    /// `globalOutstandingLimit`, as configured. The followers divide it among them.
    pub requests_outstanding_max: u32,
    pub request_throttle: RequestThrottle,
    /// Size from which a request counts as large; `None`: none does.
    pub large_request_bytes: Option<u32>,
    /// The limit on the total size of large requests in flight.
    pub large_requests_bytes_max: u32,
}

/// How requests are throttled under overload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestThrottle {
    /// `None`: off.
    pub requests_max: Option<u32>,
    pub stall_time_ms: u64,
    pub drop_stale: bool,
    /// Stale once the session's timeout has passed.
    pub stale_by_latency: bool,
    /// Stale once the connection is closed.
    pub stale_by_connection: bool,
    pub shutdown_timeout_ms: u64,
    /// The wait after which a request fails as throttled; `None`: never.
    pub throttled_op_wait_ms: Option<u64>,
}

impl ClientEdge {
    pub(crate) fn read(r: &mut Reader) -> Result<ClientEdge, ConfigError> {
        let request_bytes_max: u32 = checked(r.int("jute.maxbuffer")?);
        warn_if_only_in_file(r, "jute.maxbuffer");
        // The minimum of ZooKeeper's `BinaryInputArchive`, whatever is configured.
        let request_extra_bytes = r
            .int_opt("jute.maxbuffer.extrasize")?
            .map_or(request_bytes_max, checked)
            .max(JUTE_EXTRA_BYTES_MIN as u32);
        let read_only_mode = r.flag("readonlymode.enabled")?;

        Ok(ClientEdge {
            client_address: listener(r, "clientPort", "clientPortAddress")?,
            secure_client_address: listener(r, "secureClientPort", "secureClientPortAddress")?,
            listen_backlog: positive(r.int("clientPortListenBacklog")?),
            connections_per_address_max: positive(r.int("maxClientCnxns")?),
            connections_max: positive(r.int("maxCnxns")?),
            tcp_keep_alive: r.flag("clientTcpKeepAlive")?,
            handshake_timeout_ms: checked(r.int("nio.sessionlessCnxnTimeout")?),
            io_threads: r.int_opt("nio.numSelectorThreads")?.map(checked),
            request_bytes_max,
            request_extra_bytes,
            // ZooKeeper's `BinaryInputArchive.totalBufferSize`.
            record_bytes_max: request_bytes_max
                .saturating_add(request_extra_bytes)
                .min(i32::MAX as u32),
            port_unification: r.flag("client.portUnification")?,
            reload_certificates: r.flag("client.certReload")?,
            handshakes_max: positive(r.int("netty.server.outstandingHandshake.limit")?),
            early_drop_handshakes: r.flag("netty.server.earlyDropSecureConnectionHandshakes")?,
            throttle: ConnectionThrottle::read(r)?,
            four_letter_words: FourLetterWords::read(r, read_only_mode),
            read_only_mode,
        })
    }
}

/// ZooKeeper ignores this key in zoo.cfg. If it is set only there, Java members and tools, and this
/// server after a rollback, have a different limit.
fn warn_if_only_in_file(r: &mut Reader, name: &'static str) {
    let row = r.row(name);
    if let Some(found) = r.sources.entry(name)
        && r.sources.property(name).is_none()
        && crate::reader::decode(&found.value).is_some()
    {
        let key = row.name;
        let value = found.value.clone();
        r.warn(
            &found,
            format!(
                "{key}={value} is applied, but ZooKeeper ignores it in zoo.cfg: Java servers \
                 cannot read records above their own limit, 1048575 by default; set \
                 -D{key}={value} in the flags of every server and client"
            ),
        );
    }
}

/// An address without its port is an error (ZooKeeper's `QuorumPeerConfig.parseProperties`).
fn listener(r: &mut Reader, port: &str, address: &str) -> Result<Option<HostPort>, ConfigError> {
    let address_row = r.row(address);
    let Some(number) = r.int_opt(port)? else {
        return match r.sources.find(address_row) {
            None => Ok(None),
            Some(found) => Err(ConfigError::Conflict {
                at: found.at,
                text: format!("{address} is set but {port} is not; set {port} too"),
            }),
        };
    };

    r.listen(address, checked(number)).map(Some)
}

impl ConnectionThrottle {
    fn read(r: &mut Reader) -> Result<ConnectionThrottle, ConfigError> {
        Ok(ConnectionThrottle {
            tokens: positive(r.int("connection_throttle_tokens")?),
            fill_time_ms: checked(r.int("connection_throttle_fill_time")?),
            fill_count: checked(r.int("connection_throttle_fill_count")?),
            freeze_time_ms: Some(r.int("connection_throttle_freeze_time")?)
                .filter(|ms| *ms >= 0)
                .map(checked),
            drop_increase: r.float("connection_throttle_drop_increase")?,
            drop_decrease: r.float("connection_throttle_drop_decrease")?,
            decrease_ratio: r.float("connection_throttle_decrease_ratio")?,
            weight_enabled: r.flag("connection_throttle_weight_enabled")?,
            global_session_weight: checked(r.int("connection_throttle_global_session_weight")?),
            local_session_weight: checked(r.int("connection_throttle_local_session_weight")?),
            renew_session_weight: checked(r.int("connection_throttle_renew_session_weight")?),
        })
    }
}

impl FourLetterWords {
    /// `srvr` is always allowed, and `isro` with read-only mode (ZooKeeper's
    /// `FourLetterCommands.isEnabled`).
    fn read(r: &mut Reader, read_only_mode: bool) -> FourLetterWords {
        let mut words: BTreeSet<String> = r.list("4lw.commands.whitelist").into_iter().collect();
        let is_valid = |word: &str| {
            word == "*" || word.len() == 4 && word.bytes().all(|byte| byte.is_ascii_lowercase())
        };
        for word in words.iter().filter(|word| !is_valid(word)) {
            r.warn_all(format!(
                "4lw.commands.whitelist: {word:?} is not a four-letter word; use lower case and \
                 commas"
            ));
        }

        words.insert("srvr".to_string());
        if read_only_mode {
            words.insert("isro".to_string());
        }

        FourLetterWords {
            all: words.remove("*"),
            words,
        }
    }
}

impl Sessions {
    pub(crate) fn read(r: &mut Reader) -> Result<Sessions, ConfigError> {
        let tick_time_ms = r.int("tickTime")?;
        let mut timeout = |name: &str, ticks: i64| {
            let set = r.int_opt(name)?.filter(|ms| *ms != -1);
            Ok::<u32, ConfigError>(checked(
                set.unwrap_or(tick_time_ms * ticks).min(i64::from(i32::MAX)),
            ))
        };
        let timeout_min_ms = timeout("minSessionTimeout", 2)?;
        let timeout_max_ms = timeout("maxSessionTimeout", 20)?;

        if timeout_min_ms > timeout_max_ms {
            let text = format!(
                "minSessionTimeout is {timeout_min_ms}, more than maxSessionTimeout, which is \
                 {timeout_max_ms}; unset, they are 2 and 20 times tickTime"
            );
            return Err(ConfigError::Conflict {
                at: location(r, &["minSessionTimeout", "maxSessionTimeout"]),
                text,
            });
        }

        Ok(Sessions {
            tick_time_ms: checked(tick_time_ms),
            timeout_min_ms,
            timeout_max_ms,
            local_sessions: r.flag("localSessionsEnabled")?,
            local_session_upgrading: r.flag("localSessionsUpgradingEnabled")?,
        })
    }
}

/// Where the first of the keys is set.
pub(crate) fn location(r: &Reader, keys: &[&str]) -> At {
    keys.iter()
        .find_map(|key| r.sources.find(crate::options::find(key)?))
        .map_or_else(
            || At {
                source: r.sources.main_name.clone(),
                line: None,
            },
            |found| found.at,
        )
}

impl Limits {
    pub(crate) fn read(r: &mut Reader) -> Result<Limits, ConfigError> {
        Ok(Limits {
            requests_outstanding_max: checked(r.int("globalOutstandingLimit")?),
            request_throttle: RequestThrottle {
                requests_max: positive(r.int("request_throttle_max_requests")?),
                stall_time_ms: checked(r.int("request_throttle_stall_time")?),
                drop_stale: r.flag("request_throttle_drop_stale")?,
                stale_by_latency: r.flag("request_stale_latency_check")?,
                stale_by_connection: r.flag("request_stale_connection_check")?,
                shutdown_timeout_ms: checked(r.int("request_throttler.shutdownTimeout")?),
                throttled_op_wait_ms: positive(r.int("throttled_op_wait_time")?),
            },
            large_request_bytes: positive(r.int("largeRequestThreshold")?),
            large_requests_bytes_max: checked(r.int("largeRequestMaxBytes")?),
        })
    }
}
