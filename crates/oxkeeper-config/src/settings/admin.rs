//! Settings for HTTP commands, metrics, the audit log, stall detection and the server log.

use std::path::PathBuf;

use oxkeeper_types::ensemble::HostPort;

use super::{checked, positive};
use crate::options::admin::{LEVELS, METRICS_DEFAULT, METRICS_NULL, METRICS_PROMETHEUS};
use crate::reader::{Reader, invalid_value};
use crate::report::ConfigError;

/// ZooKeeper's audit loggers (through 3.9) whose output matches ours.
const AUDIT_CLASSES: &[&str] = &[
    "org.apache.zookeeper.audit.Slf4jAuditLogger",
    "org.apache.zookeeper.audit.Log4jAuditLogger",
];

/// Commands over HTTP.
#[derive(Clone, Debug)]
pub struct AdminServer {
    pub enabled: bool,
    /// Port 0 takes any free one.
    pub address: HostPort,
    /// Path of the commands, as in `/commands`.
    pub command_url: String,
    /// `None`: no timeout.
    pub idle_timeout_ms: Option<u64>,
    /// HTTPS and HTTP on the same port.
    pub port_unification: bool,
    pub force_https: bool,
    pub need_client_auth: bool,
    /// Time between snapshot or restore commands.
    pub rate_limit_interval_ms: u64,
    pub snapshot_enabled: bool,
    pub restore_enabled: bool,
}

/// Where metrics go.
#[derive(Clone, Debug)]
pub struct Metrics {
    pub provider: MetricsProvider,
    /// The Prometheus provider's plain HTTP endpoint, if any.
    pub prometheus_address: Option<HostPort>,
    /// The time window of the quantiles.
    pub summary_rotation_s: u64,
}

/// `metricsProvider.className`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MetricsProvider {
    /// None are kept.
    Null,
    /// For `mntr` and the HTTP commands.
    Default,
    /// For those and for Prometheus.
    Prometheus,
}

/// The audit log.
#[derive(Clone, Debug)]
pub struct Audit {
    /// `None`: auditing is off.
    pub file: Option<PathBuf>,
}

/// Detects pauses of the whole process (`jvm.pause.*`).
#[derive(Clone, Debug)]
pub struct StallDetector {
    pub enabled: bool,
    pub info_threshold_ms: u64,
    pub warn_threshold_ms: u64,
    pub sleep_ms: u64,
}

/// The server log.
#[derive(Clone, Debug, Default)]
pub struct ServerLog {
    /// `None`: the default level.
    pub level: Option<LogLevel>,
    pub console_threshold: LogLevel,
    pub file: Option<LogFile>,
    /// JSON objects instead of text lines.
    pub json: bool,
}

/// A log file in addition to the console.
#[derive(Clone, Debug)]
pub struct LogFile {
    pub path: PathBuf,
    pub threshold: LogLevel,
    /// The size at which it is rotated.
    pub bytes_max: u64,
    pub files_kept: usize,
}

/// Each level includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum LogLevel {
    Off,
    Error,
    Warn,
    Info,
    Debug,
    #[default]
    Trace,
}

impl AdminServer {
    pub(crate) fn read(r: &mut Reader) -> Result<AdminServer, ConfigError> {
        let port = checked(r.int("admin.serverPort")?);
        let url = r.text("admin.commandURL");

        Ok(AdminServer {
            enabled: r.flag("admin.enableServer")?,
            address: r.listen("admin.serverAddress", port)?,
            command_url: if url.starts_with('/') {
                url
            } else {
                format!("/{url}")
            },
            idle_timeout_ms: positive(r.int("admin.idleTimeout")?),
            port_unification: r.flag("admin.portUnification")?,
            force_https: r.security_flag("admin.forceHttps")?,
            need_client_auth: r.security_flag("admin.needClientAuth")?,
            rate_limit_interval_ms: checked(r.int("admin.rateLimiterIntervalInMS")?),
            snapshot_enabled: r.flag("admin.snapshot.enabled")?,
            restore_enabled: r.flag("admin.restore.enabled")?,
        })
    }
}

impl Metrics {
    pub(crate) fn read(r: &mut Reader) -> Result<Metrics, ConfigError> {
        let class = r.text("metricsProvider.className");
        let is = |known: &str| known == class || known.rsplit('.').next() == Some(class.as_str());
        let provider = if is(METRICS_PROMETHEUS) {
            MetricsProvider::Prometheus
        } else if is(METRICS_NULL) {
            MetricsProvider::Null
        } else if is(METRICS_DEFAULT) {
            MetricsProvider::Default
        } else {
            let row = r.row("metricsProvider.className");
            let found = r
                .sources
                .find(row)
                .unwrap_or_else(|| panic!("the default {class} is unknown"));
            let allowed = format!("one of {METRICS_DEFAULT}, {METRICS_NULL}, {METRICS_PROMETHEUS}");
            return Err(invalid_value(row, &found, allowed));
        };

        // ZooKeeper ignores these settings with other providers, so an invalid one does not prevent
        // the start.
        let port = match r.int("metricsProvider.httpPort") {
            Err(error) if provider != MetricsProvider::Prometheus => {
                r.warn_all(format!("{error}; ignored because {class} has no port"));
                -1
            }
            port => port?,
        };

        // The server takes these from the file when it builds the HTTPS endpoint.
        r.row("metricsProvider.httpsPort");
        r.row("metricsProvider.ssl.*");
        let address = r.listen("metricsProvider.httpHost", u16::try_from(port).unwrap_or(0))?;

        Ok(Metrics {
            provider,
            prometheus_address: (port >= 0).then_some(address),
            summary_rotation_s: checked(
                r.int("metricsProvider.prometheusMetricsSummaryRotateIntervalSeconds")?,
            ),
        })
    }
}

impl Audit {
    pub(crate) fn read(r: &mut Reader) -> Result<Audit, ConfigError> {
        let enabled = r.flag("audit.enable")?;
        let class = r.text_opt("audit.impl.class");
        if let Some(class) =
            class.filter(|class| enabled && !AUDIT_CLASSES.contains(&class.as_str()))
        {
            r.warn_all(format!(
                "audit.impl.class={class} is a Java class and cannot be loaded: \
                 zookeeper_audit.log is written instead"
            ));
        }

        // The name is that in ZooKeeper's `conf/logback.xml`; scripts and images set the directory.
        let file = r
            .path("log.dir")
            .unwrap_or_default()
            .join("zookeeper_audit.log");
        Ok(Audit {
            file: enabled.then_some(file),
        })
    }
}

impl StallDetector {
    pub(crate) fn read(r: &mut Reader) -> Result<StallDetector, ConfigError> {
        Ok(StallDetector {
            enabled: r.flag("jvm.pause.monitor")?,
            info_threshold_ms: checked(r.int("jvm.pause.info-threshold.ms")?),
            warn_threshold_ms: checked(r.int("jvm.pause.warn-threshold.ms")?),
            sleep_ms: checked(r.int("jvm.pause.sleep.time.ms")?),
        })
    }
}

impl ServerLog {
    pub(crate) fn read(r: &mut Reader) -> Result<ServerLog, ConfigError> {
        let dir = r.path("log.dir").unwrap_or_default();
        let threshold = LogLevel::of(r.choice("log.threshold")?);
        let bytes_max = r.size("log.maxfilesize")?;
        let files_kept = checked(r.int("log.maxbackupindex")?);
        let file = r.path("log.file").map(|file| LogFile {
            path: dir.join(file),
            threshold,
            bytes_max,
            files_kept,
        });

        let level = LogLevel::of(r.choice("log.level")?);
        let level = if r.is_set("log.level") {
            Some(level)
        } else {
            LogLevel::of_root_logger(r)
        };

        let mut console_threshold = LogLevel::of(r.choice("console.threshold")?);
        if file.is_some() && !r.is_set("console.threshold") && omits_console(r) {
            // `zkServer.sh start` reads the reason for a failed start from the console.
            console_threshold = LogLevel::Error;
        }

        Ok(ServerLog {
            level,
            console_threshold,
            file,
            json: r.choice("log.format")? == "json",
        })
    }
}

/// Whether `root.logger` names appenders, but not `CONSOLE`.
fn omits_console(r: &mut Reader) -> bool {
    let text = r.text_opt("root.logger").unwrap_or_default();
    let appenders: Vec<_> = text
        .split(',')
        .skip(1)
        .map(str::trim)
        .filter(|name| !name.is_empty())
        .collect();

    !appenders.is_empty()
        && !appenders
            .iter()
            .any(|name| name.eq_ignore_ascii_case("CONSOLE"))
}

impl LogLevel {
    /// The level in `INFO, ROLLINGFILE`.
    fn of_root_logger(r: &mut Reader) -> Option<LogLevel> {
        let text = r.text_opt("root.logger")?;
        let word = text
            .split(',')
            .next()
            .unwrap_or_default()
            .trim()
            .to_ascii_lowercase();
        if !LEVELS.contains(&word.as_str()) {
            r.warn_all(format!(
                "root.logger={text}: expected one of {} first; info is used",
                LEVELS.join(", ")
            ));
            return None;
        }

        Some(LogLevel::of(&word))
    }

    fn of(word: &str) -> LogLevel {
        match word {
            "off" => LogLevel::Off,
            "error" => LogLevel::Error,
            "warn" => LogLevel::Warn,
            "info" => LogLevel::Info,
            "debug" => LogLevel::Debug,
            _ => LogLevel::Trace,
        }
    }
}
