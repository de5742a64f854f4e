//! The variables of Confluent's `cp-zookeeper` image, and the configuration that they stand for.

use super::error::PlanError;
use super::plan::Plan;
use super::variables::Variables;
use super::{confluent_volumes, official};
use std::path::Path;

const PREFIX: &str = "ZOOKEEPER_";

/// Variables, without the prefix, and their keys.
const KEYS: &[(&str, &str)] = &[
    ("ADMIN_COMMAND_URL", "admin.commandURL"),
    ("ADMIN_ENABLE_SERVER", "admin.enableServer"),
    ("ADMIN_IDLE_TIMEOUT", "admin.idleTimeout"),
    ("ADMIN_SERVER_ADDRESS", "admin.serverAddress"),
    ("ADMIN_SERVER_PORT", "admin.serverPort"),
    ("AUTH_PROVIDER_SASL", "authProvider.sasl"),
    ("AUTH_PROVIDER_X509", "authProvider.x509"),
    ("AUTOPURGE_PURGE_INTERVAL", "autopurge.purgeInterval"),
    ("AUTOPURGE_SNAP_RETAIN_COUNT", "autopurge.snapRetainCount"),
    ("CLIENT_CNXN_SOCKET", "clientCnxnSocket"),
    ("CLIENT_PORT", "clientPort"),
    ("CLIENT_PORT_ADDRESS", "clientPortAddress"),
    ("CLIENT_PORT_UNIFICATION", "client.portUnification"),
    ("CNX_TIMEOUT", "cnxTimeout"),
    ("ELECTION_ALG", "electionAlg"),
    ("FORCE_SYNC", "forceSync"),
    ("FSYNC_WARNING_THRESHOLDMS", "fsync.warningthresholdms"),
    ("GLOBAL_OUTSTANDING_LIMIT", "globalOutstandingLimit"),
    ("INIT_LIMIT", "initLimit"),
    ("JUTE_MAX_BUFFER", "jute.maxbuffer"),
    ("LEADER_SERVES", "leaderServes"),
    ("MAX_CLIENT_CNXNS", "maxClientCnxns"),
    ("MAX_SESSION_TIMEOUT", "maxSessionTimeout"),
    ("MIN_SESSION_TIMEOUT", "minSessionTimeout"),
    ("PRE_ALLOC_SIZE", "preAllocSize"),
    ("QUORUM_LISTEN_ON_ALL_IPS", "quorumListenOnAllIPs"),
    ("SECURE_CLIENT_PORT", "secureClientPort"),
    ("SERVER_CNXN_FACTORY", "serverCnxnFactory"),
    ("SERVER_CNXN_SOCKET", "serverCnxnSocket"),
    ("SKIP_ACL", "skipACL"),
    ("SNAP_COUNT", "snapCount"),
    ("SSL_AUTH_PROVIDER", "ssl.authProvider"),
    ("SSL_QUORUM", "sslQuorum"),
    ("SYNC_ENABLED", "syncEnabled"),
    ("SYNC_LIMIT", "syncLimit"),
    ("TICK_TIME", "tickTime"),
    ("TRACE_FILE", "traceFile"),
    (
        "X509_AUTHENTICATION_PROVIDER_SUPER_USER",
        "X509AuthenticationProvider.superUser",
    ),
];

/// The same after `SSL_` and `ssl.`, or `SSL_QUORUM_` and `ssl.quorum.`.
const TLS_KEYS: &[(&str, &str)] = &[
    ("CIPHER_SUITES", "ciphersuites"),
    ("CLIENT_AUTH", "clientAuth"),
    ("CRL", "crl"),
    ("ENABLED_PROTOCOLS", "enabledProtocols"),
    (
        "HANDSHAKE_DETECTION_TIMEOUT_MILLIS",
        "handshakeDetectionTimeoutMillis",
    ),
    ("HOSTNAME_VERIFICATION", "hostnameVerification"),
    ("KEYSTORE_LOCATION", "keyStore.location"),
    ("KEYSTORE_PASSWORD", "keyStore.password"),
    ("KEYSTORE_TYPE", "keyStore.type"),
    // Confluent's spelling.
    ("OCPS", "ocsp"),
    ("TRUSTSTORE_LOCATION", "trustStore.location"),
    ("TRUSTSTORE_PASSWORD", "trustStore.password"),
    ("TRUSTSTORE_TYPE", "trustStore.type"),
];

/// The JVM options that Kafka's start script passes on, and then ZooKeeper's. A later option wins.
const JVM_OPTIONS: [&str; 6] = [
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "SERVER_JVMFLAGS",
];

/// The first variable that selects this image's conventions.
pub(super) fn selected_by(variables: &Variables) -> Option<&'static str> {
    if lists_members(variables) {
        Some("ZOOKEEPER_SERVERS")
    } else {
        port_variable(variables)
    }
}

/// Applications use the same variable for a connection string, which has one port per host.
fn lists_members(variables: &Variables) -> bool {
    variables
        .or("ZOOKEEPER_SERVERS", "")
        .split([';', ',', ' '])
        .any(|entry| entry.matches(':').count() > 1)
}

fn port_variable(variables: &Variables) -> Option<&'static str> {
    ["ZOOKEEPER_SECURE_CLIENT_PORT", "ZOOKEEPER_CLIENT_PORT"]
        .into_iter()
        .find(|name| {
            variables
                .value(name)
                .is_some_and(|value| !is_service_link(name, value))
        })
}

/// Kubernetes sets variables such as `ZOOKEEPER_CLIENT_PORT=tcp://...` for a service named
/// `zookeeper-client`.
fn is_service_link(name: &str, value: &str) -> bool {
    value.starts_with("tcp://") || name.contains("SERVICE_") || name.contains("_TCP_")
}

/// An error names the variable and the next step.
pub(super) fn plan(variables: &Variables) -> Result<Plan, PlanError> {
    if port_variable(variables).is_none() {
        return Err(PlanError::MissingClientPort);
    }

    let mut plan = official::plan(variables);
    let (data_dir, data_log_dir) = confluent_volumes::choose(variables)?;
    let mut lines = vec![
        format!("dataDir={}", data_dir.display()),
        format!("dataLogDir={}", data_log_dir.display()),
    ];

    let mut variables = variables.clone();
    if variables.value("ZOOKEEPER_SERVERS").is_some() {
        check_membership(&variables, &data_dir)?;

        for (name, default) in [
            ("ZOOKEEPER_INIT_LIMIT", "10"),
            ("ZOOKEEPER_SYNC_LIMIT", "5"),
        ] {
            variables.set(name, variables.value(name).unwrap_or(default).to_owned());
        }
    }

    for (name, value) in variables.with_prefix(PREFIX) {
        if value.is_empty() || is_service_link(name, value) {
            continue;
        }

        match name {
            "SERVER_ID" => plan.my_id = value.to_owned(),
            "SERVERS" => lines.extend(numbered("server", value)),
            "GROUPS" => lines.extend(numbered("group", value)),
            "WEIGHTS" => lines.extend(numbered("weight", value)),
            "LOG4J_ROOT_LOGLEVEL" => {
                let level = value.to_lowercase().replace("fatal", "error");
                plan.exports.push((
                    "OXKEEPER_LOG",
                    variables.or("OXKEEPER_LOG", &level).to_owned(),
                ));
            }
            "LOG4J_LOGGERS" | "TOOLS_LOG4J_LOGLEVEL" => {
                plan.notes.push(format!(
                    "{PREFIX}{name} is ignored: there is no Log4j; use OXKEEPER_LOG"
                ));
            }
            "SSL_CONTEXT_SUPPLIER_CLASS" | "SSL_QUORUM_CONTEXT_SUPPLIER_CLASS" => {
                return Err(PlanError::JavaClass {
                    name: format!("{PREFIX}{name}"),
                });
            }
            _ => match key_of(name) {
                Some(key) => lines.push(format!("{key}={value}")),
                None => plan.notes.push(format!(
                    "{PREFIX}{name} is ignored, as in Confluent's image; set properties with -D \
                     in KAFKA_OPTS"
                )),
            },
        }
    }

    let options: Vec<&str> = JVM_OPTIONS
        .iter()
        .filter_map(|name| variables.value(name))
        .collect();
    plan.exports.push(("SERVER_JVMFLAGS", options.join(" ")));
    if variables.value("KAFKA_JMX_PORT").is_some() {
        plan.notes
            .push("KAFKA_JMX_PORT is ignored: there is no JMX; use the Prometheus endpoint".into());
    }

    plan.zoo_cfg = lines.join("\n") + "\n";
    plan.directories = vec![data_dir.clone(), data_log_dir, plan.log_dir.clone()];
    plan.data_dir = data_dir;
    Ok(plan)
}

/// Many compose files mix the variables of two images. The other image's `plan`, which `selector`
/// has selected, applies unless that would drop an ensemble, a security setting, a volume or
/// existing data.
pub(super) fn defer_to(
    mut plan: Plan,
    selector: &str,
    variables: &Variables,
) -> Result<Plan, PlanError> {
    let Some(name) = selected_by(variables) else {
        return Ok(plan);
    };

    let has_zoo_cfg = plan.conf_dir.join("zoo.cfg").exists();
    let misses_volume =
        !has_zoo_cfg && confluent_volumes::would_miss_volume(variables, &plan.data_dir)?;

    let is_configured = variables.value("ZOO_SERVERS").is_some() || has_zoo_cfg;
    let is_needed = name != "ZOOKEEPER_CLIENT_PORT"
        || variables.or("KAFKA_OPTS", "").contains("auth")
        || confluent_volumes::has_other_data(variables, &plan.data_dir);
    if misses_volume || (is_needed && !is_configured) {
        return Err(PlanError::MixedImages {
            name,
            selector: selector.to_owned(),
        });
    }

    plan.notes.push(format!(
        "{name} and Confluent's other variables are ignored because of {selector}"
    ));
    Ok(plan)
}

fn check_membership(variables: &Variables, data_dir: &Path) -> Result<(), PlanError> {
    let servers = variables.or("ZOOKEEPER_SERVERS", "");
    let is_malformed =
        |entry: &&str| entry.matches(':').count() < 2 || entry.contains([',', ' ', '\n']);
    if let Some(entry) = entries(servers).find(is_malformed) {
        return Err(PlanError::ConfluentServer {
            entry: entry.to_owned(),
        });
    }

    let count = entries(servers).count();
    let id = variables.or("ZOOKEEPER_SERVER_ID", "").trim();
    if count > 1 && !id.parse().is_ok_and(|id: usize| (1..=count).contains(&id)) {
        return Err(PlanError::ServerIdRange {
            count,
            id: id.to_owned(),
        });
    }

    // An unreadable file is reported by the server.
    let path = data_dir.join("myid");
    match std::fs::read_to_string(&path) {
        Ok(stored) if count > 1 && stored.trim() != id => Err(PlanError::ServerIdMismatch {
            id: id.to_owned(),
            path,
            stored: stored.trim().to_owned(),
        }),
        _ => Ok(()),
    }
}

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.trim().split_terminator(';').map(str::trim)
}

fn numbered(key: &str, list: &str) -> impl Iterator<Item = String> {
    entries(list)
        .zip(1..)
        .map(move |(entry, number)| format!("{key}.{number}={entry}"))
}

fn key_of(name: &str) -> Option<String> {
    let tables = [
        ("", "", KEYS),
        ("SSL_", "ssl.", TLS_KEYS),
        ("SSL_QUORUM_", "ssl.quorum.", TLS_KEYS),
    ];

    tables
        .into_iter()
        .find_map(|(name_prefix, key_prefix, table)| {
            let name = name.strip_prefix(name_prefix)?;
            let (_, key) = table.iter().find(|(known, _)| *known == name)?;
            Some(format!("{key_prefix}{key}"))
        })
}
