//! Finds the settings of the server that is to be replaced: it is queried first, and its behaviour
//! is observed only where it does not report them.

use super::admin::AdminServer;
use super::block_on;
use super::members::{Location, Probes};
use super::process::{Process, is_same_file};
use crate::facts::members::{ClientPort, Program, ServerStatus};
use crate::facts::running::{
    AclProbe, ClientLimits, Conf, ConfigFile, JAAS_FILE, LogDir, MONITORING_WORDS, ServerProcess,
    TIMEOUT_PROBE_MS, Timeouts,
};
use crate::facts::setup::properties_of;
use crate::facts::{Fact, Facts, Properties};
use crate::members::ClientAddress;
use oxkeeper_client::{Client, ClientError};
use oxkeeper_config::options::{self, KeySource};
use oxkeeper_config::{properties, read_text};
use oxkeeper_sasl::Jaas;
use oxkeeper_types::{Acl, ErrorCode, Id, Perms, Zxid};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

/// ZooKeeper's defaults.
const TICK_TIME_MS: u32 = 3000;
const CONNECTIONS_MAX: u32 = 60;

/// A server rewrites zoo.cfg within this time after its dynamic configuration.
const REWRITE_TIME: Duration = Duration::from_secs(5);

/// No node has this ACL version. Servers check the permission first, so a `setACL` with it tests
/// ADMIN and changes nothing.
const IMPOSSIBLE_VERSION: i32 = -2;

/// The starts of the properties that a JVM sets by itself.
const JVM_PROPERTIES: [&str; 4] = ["user.", "sun.", "file.", "jdk.tls."];

pub(super) fn observe_process(facts: &mut Facts, process: Option<&Process>, logs: &Path) {
    let Some(process) = process else {
        let why = "no server process with this configuration is visible here";
        facts.running.process = Fact::Unknown(why.into());
        return;
    };

    let lines = config_lines(process);
    let mut properties = properties_of(&process.options());
    for (key, value) in lines.iter().flatten() {
        let name = match options::find(key).map(|row| row.place) {
            Some(KeySource::Generic) => format!("zookeeper.{key}"),
            Some(KeySource::Property) if !process.is_java() => key.clone(),
            _ => continue,
        };
        properties.insert(name, value.clone());
    }

    let file = facts.config.config_file.as_deref();
    facts.running.process = Fact::Observed(ServerProcess {
        pid: process.pid,
        uid: process.uid(),
        is_java: process.is_java(),
        has_same_file: file.is_some_and(|file| process.was_given(file)),
        has_readable_environment: process.has_readable_environment(),
        file: lines.map(|lines| ConfigFile {
            limits: limits_in(|key| lines.get(key)?.trim().parse().ok()),
            client_host: lines.get("clientPortAddress").cloned(),
            is_edited: is_edited(process, &lines),
        }),
        has_login_section: has_login_section(process, &properties),
        logs: process.log_dir(logs),
        working_dir: process.working_dir(),
        properties,
    });
}

fn config_lines(process: &Process) -> Option<Properties> {
    let text = read_text(&process.config_file()?).ok()??;
    let lines = properties::parse(&text).ok()?.into_iter();
    let lines: Properties = lines.map(|line| (line.key, line.value)).collect();

    // The last argument of a JVM that embeds ZooKeeper may be any file.
    lines.contains_key("dataDir").then_some(lines)
}

fn is_edited(process: &Process, lines: &Properties) -> bool {
    let modified = |file: &Path| file.metadata().ok()?.modified().ok();
    let Some(edited) = process.config_file().and_then(|file| modified(&file)) else {
        return false;
    };

    let dynamic = lines.get("dynamicConfigFile");
    let stored = dynamic.and_then(|name| modified(&process.resolve(Path::new(name))));
    let is_rewritten = stored.is_some_and(|stored| {
        let later = edited.duration_since(stored);
        later.is_ok_and(|later| later < REWRITE_TIME) && process.is_older_than(stored)
    });
    process.is_older_than(edited) && !is_rewritten
}

fn has_login_section(process: &Process, properties: &Properties) -> bool {
    let file = properties.get(JAAS_FILE);
    let file = file.map(|file| process.resolve(Path::new(file)));
    let jaas = file.and_then(|file| Jaas::load(&file, properties).ok());

    let section = properties.get("zookeeper.sasl.serverconfig");
    let section = section.map_or("Server", |name| name.trim());
    jaas.is_some_and(|jaas| jaas.section(section).is_some())
}

/// `number` finds the value of a key of zoo.cfg, which `conf` prints under the same name.
fn limits_in(number: impl Fn(&str) -> Option<i64>) -> ClientLimits {
    let unsigned = |key| u32::try_from(number(key)?).ok();
    let tick = unsigned("tickTime").unwrap_or(TICK_TIME_MS);
    let connections_max = match number("maxClientCnxns") {
        Some(value) => u32::try_from(value).ok().filter(|value| *value > 0),
        None => Some(CONNECTIONS_MAX),
    };

    ClientLimits {
        timeouts: Timeouts {
            min_ms: unsigned("minSessionTimeout").unwrap_or(tick.saturating_mul(2)),
            max_ms: unsigned("maxSessionTimeout").unwrap_or(tick.saturating_mul(20)),
        },
        connections_max,
        secure_port: number("secureClientPort").and_then(|port| u16::try_from(port).ok()),
    }
}

pub(super) fn observe_settings(facts: &mut Facts, probes: &Probes, own: &Location, logs: &Path) {
    let predecessor = facts.predecessor();
    if !predecessor.may_run() || !predecessor.may_be_zookeeper() {
        return;
    }

    let me = facts.members.me;
    let ports = facts.members.all.entry(me).or_default();
    let address = probes.client_address(own).ok();
    let address = address.filter(|_| ports.status().is_some());
    let running = &mut facts.running;

    if let Some(address) = &address {
        running.words = served_words(address);
        let response = address.ask("conf").ok();
        let conf = response.and_then(|text| parse_conf(&text, logs));
        running.conf = conf.ok_or("it does not respond to conf").into();
    }

    match AdminServer::find(probes, own) {
        Err(why) => running.properties = Fact::Unknown(why),
        Ok((admin, configuration)) => {
            running.properties = admin.run("system_properties").map(properties_in).into();
            if running.conf.known().is_none() {
                running.conf = Fact::Observed(conf_in(&configuration, logs));
            }
            if ports.status().is_none()
                && let Ok(stats) = admin.run("server_stats")
            {
                ports.client = Fact::Observed(ClientPort::Responds(status_in(&stats)));
            }
        }
    }

    let is_reported = running.conf.known().is_some();
    let file = running.process.known().and_then(|it| it.file.as_ref());
    let is_in_file = file.is_some_and(|file| !file.is_edited);
    if let Some(address) = address.filter(|_| !is_reported && !is_in_file) {
        running.timeouts = negotiate_timeouts(&address);
    }
}

/// A trial's own ID may be a guess, and so may its client address, so it prefers another member.
pub(super) fn observe_words_of_any(facts: &mut Facts, probes: &Probes) {
    let ids = facts.members.all.keys().copied();
    let zookeepers = ids.filter(|id| matches!(facts.program(*id), Some(Program::ZooKeeper(_))));
    let chosen = zookeepers.min_by_key(|id| *id == facts.members.me);

    let location = chosen.and_then(|id| probes.location_of(id));
    if let Some(Ok(address)) = location.map(|location| probes.client_address(&location)) {
        facts.running.words = served_words(&address);
    }
}

fn served_words(address: &ClientAddress) -> Fact<Vec<&'static str>> {
    let mut served = Vec::new();
    for word in MONITORING_WORDS {
        match address.ask(word) {
            Ok(text) if text.is_empty() || text.contains("is not executed") => {}
            Ok(_) => served.push(word),
            Err(error) => return Fact::Unknown(error.to_string()),
        }
    }
    Fact::Observed(served)
}

fn parse_conf(response: &str, logs: &Path) -> Option<Conf> {
    let value = |key: &str| {
        let mut pairs = response.lines().filter_map(|line| line.split_once('='));
        pairs.find(|(name, _)| *name == key).map(|(_, value)| value)
    };
    Some(Conf {
        logs: log_dir(value("dataLogDir")?, logs),
        limits: limits_in(|key| value(key)?.parse().ok()),
    })
}

fn conf_in(configuration: &Value, logs: &Path) -> Conf {
    let number = |key: &str| {
        let name = match key {
            "tickTime" => "tick_time",
            "minSessionTimeout" => "min_session_timeout",
            "maxSessionTimeout" => "max_session_timeout",
            "maxClientCnxns" => "max_client_cnxns",
            _ => return None,
        };
        configuration[name].as_i64()
    };

    let reported = configuration["data_log_dir"].as_str().unwrap_or_default();
    Conf {
        limits: limits_in(number),
        logs: log_dir(reported, logs),
    }
}

fn log_dir(reported: &str, configured: &Path) -> LogDir {
    let reported = Path::new(reported);
    let is_same_path = std::path::absolute(configured).is_ok_and(|path| path == reported);
    if is_same_path || is_same_file(reported, configured) {
        LogDir::Configured
    } else {
        LogDir::Other(reported.to_owned())
    }
}

fn properties_in(response: Value) -> Properties {
    let pairs = response.as_object().into_iter().flatten();
    pairs
        .filter(|(name, _)| !JVM_PROPERTIES.iter().any(|start| name.starts_with(start)))
        .filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())))
        .collect()
}

fn status_in(response: &Value) -> ServerStatus {
    let stats = &response["server_stats"];
    ServerStatus {
        mode: stats["server_state"].as_str().map(str::to_owned),
        program: response["version"].as_str().map(Program::of_version),
        zxid: stats["last_processed_zxid"].as_i64().map(Zxid),
    }
}

/// Runs `work` in a new anonymous session.
fn in_session<T>(
    address: &ClientAddress,
    timeout: Duration,
    work: impl AsyncFnOnce(&Client) -> Result<T, ClientError>,
) -> Result<T, String> {
    let session = async {
        let builder = address.builder().session_timeout(timeout);
        let client = builder.connect(&address.connect_string()).await?;
        let result = work(&client).await;
        // A session that cannot be closed expires.
        let _ = client.close().await;
        result
    };

    let result = block_on(session).map_err(|error| error.to_string())?;
    result.map_err(|error| error.to_string())
}

fn negotiate_timeouts(address: &ClientAddress) -> Fact<Timeouts> {
    let granted = |requested_ms: u32| {
        let requested = Duration::from_millis(requested_ms.into());
        let granted = in_session(address, requested, async |it| Ok(it.session_timeout()))?;
        Ok::<_, String>(u32::try_from(granted.as_millis()).unwrap_or(u32::MAX))
    };

    let both = granted(TIMEOUT_PROBE_MS).and_then(|min_ms| {
        let max_ms = granted(i32::MAX.unsigned_abs())?;
        Ok(Timeouts { min_ms, max_ms })
    });
    both.into()
}

/// Tries an ACL of the data if no source has all of the server's flags.
pub(super) fn observe_acl(facts: &mut Facts, probes: &Probes, own: &Location) {
    let is_serving = facts.members.own().is_some_and(|it| it.status().is_some());
    let has_all_flags = facts.running.properties.known().is_some()
        || facts
            .running
            .process
            .known()
            .is_some_and(|it| it.shows_all_flags());
    // The check's certificate may be the super user's.
    let may_be_super = facts.config.security.x509_super_user.is_some();
    if !facts.is_migration() || !is_serving || has_all_flags || may_be_super {
        return;
    }

    let contents = facts.data.as_ref().and_then(|it| it.readable_contents());
    let usage = contents.map(|contents| &contents.usage);
    let path = usage.and_then(|it| it.unreadable_node.clone().or(it.protected_node.clone()));
    let (Some(path), Ok(address)) = (path, probes.client_address(own)) else {
        return;
    };

    let timeout = Duration::from_secs(10);
    facts.running.acl = match in_session(&address, timeout, async |it| try_acl(it, &path).await) {
        Ok(Some(is_enforced)) => Fact::Observed(AclProbe { path, is_enforced }),
        Ok(None) => Fact::Unknown(format!("the ACL of {path} may admit this check")),
        Err(why) => Fact::Unknown(why),
    };
}

/// Whether the server refuses what the ACL forbids. `None` if it forbids nothing that is safe to try.
async fn try_acl(client: &Client, path: &str) -> Result<Option<bool>, ClientError> {
    let acl = match client.get_acl(path).await {
        Err(error) if error.is(ErrorCode::NoAuth) => return Ok(Some(true)),
        response => response?.0,
    };
    let may_have = |perms: Perms| {
        let applies = |entry: &&Acl| !matches!(entry.id.scheme.as_str(), "digest" | "sasl");
        acl.iter()
            .filter(applies)
            .any(|entry| entry.perms.grants_any(perms))
    };

    let result = if !may_have(Perms::READ) {
        client.get(path).await.map(drop)
    } else if !may_have(Perms::ADMIN) {
        let unused = [Acl::new(Perms::READ, Id::anyone())];
        client
            .set_acl(path, &unused, IMPOSSIBLE_VERSION)
            .await
            .map(drop)
    } else {
        return Ok(None);
    };

    match result {
        Err(error) if error.is(ErrorCode::NoAuth) => Ok(Some(true)),
        Err(error) if !error.is(ErrorCode::BadVersion) => Err(error),
        _ => Ok(Some(false)),
    }
}
