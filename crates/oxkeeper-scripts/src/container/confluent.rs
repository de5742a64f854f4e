//! The variables of Confluent's `cp-zookeeper` image, and the configuration that they stand for.

use super::bitnami_auth::JAAS_KEY;
use super::error::{PlanError, conflict};
use super::plan::{Additions, IdFile, Line, Plan};
use super::variables::Variables;
use super::{official, volumes};
use oxkeeper_config::jvm;
use std::collections::BTreeMap;

const PREFIX: &str = "ZOOKEEPER_";
const SERVERS: &str = "ZOOKEEPER_SERVERS";
const SERVER_ID: &str = "ZOOKEEPER_SERVER_ID";
pub(super) const SECURE_PORT: &str = "ZOOKEEPER_SECURE_CLIENT_PORT";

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

/// Whether this image's variables apply. Without a port, it does not start.
pub(super) fn is_selected(variables: &Variables) -> bool {
    has_port(variables) || lists_ensemble(variables)
}

/// A single server is no ensemble. Applications use the same variable for a connection string,
/// which has one port per host.
fn lists_ensemble(variables: &Variables) -> bool {
    let words = variables.or(SERVERS, "").split(SEPARATORS);
    words.filter(|word| has_peer_ports(word)).count() > 1
}

const SEPARATORS: [char; 4] = [';', ',', ' ', '\n'];

fn has_peer_ports(entry: &str) -> bool {
    entry.matches(':').count() > 1
}

pub(super) fn client_port(variables: &Variables) -> Option<&str> {
    port(variables, "ZOOKEEPER_CLIENT_PORT")
}

fn has_port(variables: &Variables) -> bool {
    client_port(variables).is_some() || port(variables, SECURE_PORT).is_some()
}

fn port<'a>(variables: &'a Variables, name: &str) -> Option<&'a str> {
    variables
        .value(name)
        .filter(|value| !is_service_link(name, value))
}

/// Kubernetes sets variables such as `ZOOKEEPER_CLIENT_PORT=tcp://...` for a service named
/// `zookeeper-client`.
fn is_service_link(name: &str, value: &str) -> bool {
    value.starts_with("tcp://") || name.contains("SERVICE_") || name.contains("_TCP_")
}

/// This image has no defaults but its directories.
pub(super) fn plan(variables: &Variables) -> Result<Plan, PlanError> {
    if !has_port(variables) {
        return Err(PlanError::MissingClientPort);
    }

    let mut plan = official::plan(variables);
    plan.lines.retain(volumes::is_directory);
    Ok(plan)
}

pub(super) fn jvm_options(variables: &Variables) -> String {
    let options = JVM_OPTIONS.iter().filter_map(|name| variables.value(name));
    Vec::from_iter(options).join(" ")
}

/// The properties in Kafka's variables, each with its variable. The server reports malformed
/// options.
fn properties(variables: &Variables) -> BTreeMap<String, (String, &'static str)> {
    let mut all = BTreeMap::new();
    for name in JVM_OPTIONS
        .into_iter()
        .filter(|name| *name != jvm::SERVER[0])
    {
        let only = |wanted: &str| {
            let options = variables.value(name).filter(|_| wanted == jvm::SERVER[0]);
            options.map(str::to_owned)
        };
        let found = jvm::properties(jvm::SERVER, &[], &only).unwrap_or_default();
        all.extend(found.into_iter().map(|(key, value)| (key, (value, name))));
    }
    all
}

/// Passes the JVM options and the log level to the server.
pub(super) fn export(plan: &mut Plan, variables: &Variables) -> Result<(), PlanError> {
    if let Some((_, name)) = properties(variables).get(JAAS_KEY)
        && !plan.auth.jaas.is_empty()
    {
        return Err(conflict("the JAAS file", "ZOO_ENABLE_*AUTH", name));
    }
    plan.exports
        .push(("SERVER_JVMFLAGS", jvm_options(variables)));

    if let Some(level) = variables.value("ZOOKEEPER_LOG4J_ROOT_LOGLEVEL") {
        let level = level.to_lowercase().replace("fatal", "error");
        let level = variables.or("OXKEEPER_LOG", &level);
        plan.exports.push(("OXKEEPER_LOG", level.to_owned()));
    }
    if variables.value("KAFKA_JMX_PORT").is_some() {
        plan.notes
            .push("KAFKA_JMX_PORT is ignored: there is no JMX; use the Prometheus endpoint".into());
    }

    Ok(())
}

/// What this image's variables request. It adds notes on the ignored ones to `plan`.
pub(super) fn additions(
    plan: &mut Plan,
    variables: &Variables,
    is_configured: bool,
) -> Result<Additions, PlanError> {
    let mut lines = match membership(variables) {
        // Confluent's image would not have started, so the other list is the one in use.
        Err(error) if is_configured || plan.lists_servers() => {
            plan.notes.push(format!("ignoring {error}"));
            Vec::new()
        }
        membership => membership?,
    };
    if !lines.is_empty() && !plan.lists_servers() {
        lines.push(Line::new("initLimit", 10, None));
        lines.push(Line::new("syncLimit", 5, None));
    }

    for (name, value) in variables.with_prefix(PREFIX) {
        if value.is_empty() || is_service_link(name, value) {
            continue;
        }

        let variable = format!("{PREFIX}{name}");
        match name {
            "SERVER_ID" | "SERVERS" | "GROUPS" | "WEIGHTS" | "LOG4J_ROOT_LOGLEVEL" => {}
            "LOG4J_LOGGERS" | "TOOLS_LOG4J_LOGLEVEL" => plan.notes.push(format!(
                "{variable} is ignored: there is no Log4j; use OXKEEPER_LOG"
            )),
            "SSL_CONTEXT_SUPPLIER_CLASS" | "SSL_QUORUM_CONTEXT_SUPPLIER_CLASS" => {
                return Err(PlanError::JavaClass { name: variable });
            }
            _ => match key_of(name) {
                Some(key) => lines.push(Line::new(&key, value, Some(&variable))),
                None => plan.notes.push(format!(
                    "{variable} is ignored, as in Confluent's image; set properties with -D in \
                     KAFKA_OPTS"
                )),
            },
        }
    }

    // zoo.cfg overrides properties, so a line of another image would hide one.
    for (property, (value, name)) in properties(variables) {
        let key = property.strip_prefix("zookeeper.").unwrap_or_default();
        let is_hidden = |line: &Line| line.key() == key && !volumes::is_directory(line);
        if plan.lines.iter().any(is_hidden) && !lines.iter().any(is_hidden) {
            lines.push(Line::new(key, value, Some(name)));
        }
    }

    let my_id = variables
        .value(SERVER_ID)
        .filter(|id| id.trim().parse::<i64>().is_ok());
    Ok(Additions {
        lines,
        my_id: my_id.map(|id| (SERVER_ID, id.to_owned())),
    })
}

/// The `server`, `group` and `weight` lines of an ensemble.
fn membership(variables: &Variables) -> Result<Vec<Line>, PlanError> {
    if !lists_ensemble(variables) {
        return Ok(Vec::new());
    }

    let list = variables.or(SERVERS, "").trim();
    let mut lines = if list.starts_with("server.") && list.contains('=') {
        // The official image's form. What follows a semicolon there is a client address.
        let words = list.split(SEPARATORS).filter(|word| word.contains('='));
        Vec::from_iter(words.map(|word| Line {
            text: word.to_owned(),
            variable: Some(SERVERS.to_owned()),
        }))
    } else {
        numbered("server", SERVERS, variables)
    };

    let is_malformed = |line: &&Line| {
        !line.is_server() || !has_peer_ports(line.value()) || line.value().contains(SEPARATORS)
    };
    if let Some(line) = lines.iter().find(is_malformed) {
        return Err(PlanError::ConfluentServer {
            entry: line.value().to_owned(),
        });
    }

    lines.extend(numbered("group", "ZOOKEEPER_GROUPS", variables));
    lines.extend(numbered("weight", "ZOOKEEPER_WEIGHTS", variables));
    Ok(lines)
}

fn numbered(key: &str, name: &str, variables: &Variables) -> Vec<Line> {
    let entries = variables.or(name, "").trim().split_terminator(';');
    entries
        .zip(1..)
        .map(|(entry, number)| Line::new(&format!("{key}.{number}"), entry.trim(), Some(name)))
        .collect()
}

/// If the membership is from this image's variable, checks that the ID and the data are those of
/// one of its members.
pub(super) fn check_member(
    plan: &mut Plan,
    variables: &Variables,
    is_mixed: bool,
) -> Result<(), PlanError> {
    let is_listed = |line: &&Line| line.is_server() && line.origin() == SERVERS;
    let count = plan.lines.iter().filter(is_listed).count();
    if count == 0 {
        return Ok(());
    }

    let (Some(variable), id) = (plan.id_variable, plan.my_id.trim()) else {
        return Err(PlanError::ServerIdRange {
            variable: SERVER_ID,
            count,
            id: variables.or(SERVER_ID, "").trim().to_owned(),
        });
    };
    let id = id.to_owned();
    if plan.stated(&format!("server.{id}")).is_none() {
        return Err(PlanError::ServerIdRange {
            variable,
            count,
            id,
        });
    }

    // The other images ignore this list, so each of their containers has served its own data.
    if is_mixed && volumes::has_standalone_data(plan) {
        return Err(PlanError::StandaloneData {
            variable: SERVERS,
            path: plan.data_dir.clone(),
        });
    }

    // An unreadable file is reported by the server.
    let path = plan.data_dir.join("myid");
    match std::fs::read_to_string(&path) {
        Ok(stored) if stored.trim() == id => {}
        Ok(stored) if volumes::has_data(&plan.data_dir) => {
            return Err(PlanError::ServerIdMismatch {
                variable,
                id,
                path,
                stored: stored.trim().to_owned(),
            });
        }
        Ok(_) => plan.id_file = IdFile::Always,
        Err(_) => {}
    }
    Ok(())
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
