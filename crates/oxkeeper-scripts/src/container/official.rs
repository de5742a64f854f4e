//! The variables of the official ZooKeeper image, and the exact `zoo.cfg` that its entry point
//! generates from them.

use super::plan::Plan;
use super::variables::Variables;

/// Keys in file order, their variables and their defaults.
const KEYS: &[(&str, &str, &str)] = &[
    ("tickTime", "ZOO_TICK_TIME", "2000"),
    ("initLimit", "ZOO_INIT_LIMIT", "5"),
    ("syncLimit", "ZOO_SYNC_LIMIT", "2"),
    (
        "autopurge.snapRetainCount",
        "ZOO_AUTOPURGE_SNAPRETAINCOUNT",
        "3",
    ),
    (
        "autopurge.purgeInterval",
        "ZOO_AUTOPURGE_PURGEINTERVAL",
        "0",
    ),
    ("maxClientCnxns", "ZOO_MAX_CLIENT_CNXNS", "60"),
    ("standaloneEnabled", "ZOO_STANDALONE_ENABLED", "true"),
    ("admin.enableServer", "ZOO_ADMINSERVER_ENABLED", "true"),
];

/// `clientPort` is never written, because the port follows the semicolon.
const STANDALONE_MEMBER: &str = "server.1=localhost:2888:3888;2181";

/// The first of this image's settings that the user has given. Our images set the directories
/// themselves.
pub(super) fn selected_by(variables: &Variables) -> Option<&'static str> {
    [
        "ZOO_SERVERS",
        "ZOO_MY_ID",
        "ZOO_CFG_EXTRA",
        "ZOO_4LW_COMMANDS_WHITELIST",
    ]
    .into_iter()
    .chain(KEYS.iter().map(|(_, variable, _)| *variable))
    .find(|name| variables.value(name).is_some())
}

pub(crate) fn plan(variables: &Variables) -> Plan {
    let conf_dir = variables.path("ZOO_CONF_DIR", "/conf");
    let data_dir = variables.path("ZOO_DATA_DIR", "/data");
    let data_log_dir = variables.path("ZOO_DATA_LOG_DIR", "/datalog");
    let log_dir = variables.path("ZOO_LOG_DIR", "/logs");

    let mut lines = vec![
        format!("dataDir={}", data_dir.display()),
        format!("dataLogDir={}", data_log_dir.display()),
    ];
    lines.extend(
        KEYS.iter()
            .map(|(key, variable, default)| format!("{key}={}", variables.or(variable, default))),
    );
    lines.extend(words(
        variables.value("ZOO_SERVERS").unwrap_or(STANDALONE_MEMBER),
    ));
    lines.extend(
        variables
            .value("ZOO_4LW_COMMANDS_WHITELIST")
            .map(|list| format!("4lw.commands.whitelist={list}")),
    );
    lines.extend(words(variables.or("ZOO_CFG_EXTRA", "")));

    Plan {
        zoo_cfg: lines.join("\n") + "\n",
        always: Vec::new(),
        auth: Default::default(),
        my_id: variables.value("ZOO_MY_ID").unwrap_or("1").to_owned(),
        only_into_empty: false,
        directories: vec![data_dir.clone(), data_log_dir, log_dir.clone()],
        conf_dir,
        data_dir,
        log_dir,
        exports: Vec::new(),
        notes: Vec::new(),
    }
}

/// The image's script expands the list unquoted, so each blank starts a new line.
fn words(list: &str) -> impl Iterator<Item = String> {
    list.split([' ', '\t', '\n'])
        .filter(|word| !word.is_empty())
        .map(str::to_owned)
}
