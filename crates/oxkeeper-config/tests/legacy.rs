//! The adapters for released items.
#![allow(deprecated)]

use oxkeeper_config::{Config, Configuration, Inputs, MainSource, ServerConfig};
use std::path::Path;
use std::time::Duration;

const BASE: &str =
    "dataDir=/d\nclientPort=1\ninitLimit=5\nsyncLimit=5\nserver.1=a:2:3\nserver.2=b:2:3\n";

fn inputs(lines: &str, properties: &[(&str, &str)]) -> Inputs {
    let main = MainSource::File {
        path: "zoo.cfg".into(),
        text: format!("{BASE}{lines}"),
    };
    let properties = properties
        .iter()
        .map(|(key, value)| (key.to_string(), value.to_string()))
        .collect();
    Inputs {
        main,
        properties,
        ..Inputs::default()
    }
}

fn myid(path: &Path) -> std::io::Result<Option<String>> {
    Ok(path.ends_with("myid").then(|| "1".into()))
}

#[test]
fn config_carries_every_setting() {
    let lines = "oraclePath=/o\n\
                 admin.console.enabled=true\n\
                 admin.console.hosts=x, y\n\
                 admin.shed.enabled=false\n\
                 pathStats.enabled=true\n\
                 messageTracker.Enabled=true\n\
                 sessionSecretFile=/s\n\
                 sessionSecretMode=issue\n\
                 ssl.crl.location=/crl\n\
                 kerberos.canonicalizeHostNames=true\n\
                 fips-mode=true";
    let inputs = inputs(lines, &[("zookeeper.slowRequestThresholdMs", "0x10")]);
    let config = Config::load(&inputs, &mut myid).unwrap();
    assert_eq!(config.oracle_path(), Some("/o".into()));
    assert_eq!(config.console().unwrap().hosts, ["x", "y"]);
    assert_eq!(
        (
            config.path_stats().unwrap().slots,
            config.tracked_messages()
        ),
        (60, Some(10))
    );
    assert_eq!(
        (config.crl_file("ssl."), config.crl_file("ssl.quorum.")),
        (Some(Path::new("/crl")), None)
    );
    assert_eq!(config.slow_request_threshold(), Duration::from_millis(16));
    assert!(config.canonicalizes_member_hosts() && config.requests_fips_mode());

    let mut upgraded = config.upgrade().unwrap();
    upgraded.base.properties.clear();
    assert_eq!(
        format!("{upgraded:?}"),
        format!(
            "{:?}",
            ServerConfig::load(&inputs, &|_| None, &mut myid).unwrap()
        )
    );
}

#[test]
fn each_setting_survives_the_round_trips() {
    let load = |inputs: &Inputs| Configuration::load(inputs, &|_| None, &mut myid).unwrap();

    for line in [
        "tickTime=7",
        "admin.console.enabled=true",
        "admin.console.enabled=true\nadmin.enableServer=false",
        "admin.shed.enabled=false",
        "admin.moveLeader.enabled=false",
        "pathStats.enabled=true",
        "messageTracker.Enabled=true",
        "slowRequestThresholdMs=7",
        "oraclePath=/o",
        "keepConnectionsOnLeaderLoss=false",
        "incidentCommands=false",
        "keeperExtensions=true",
        "snapCount=7",
        "snapSizeLimitInKb=7",
        "sessionSecretFile=/s",
        "ssl.crl.location=/crl",
        "ssl.quorum.crl.location=/crl",
        "kerberos.canonicalizeHostNames=true",
        "fips-mode=true",
        "ssl.protocol=TLSv1.3",
        "memoryLimitInMb=64",
        "multiRead.maxOps=7",
        "multiRead.maxResponseBytes=7",
        "ssl.quorum.clientHostnameVerification=true",
        "ssl.server.trustStore.location=/t",
        "ssl.quorum.server.trustStore.location=/t",
        "ssl.quorum.client.keyStore.location=/k",
    ] {
        let inputs = inputs(line, &[]);
        let expected = format!("{:?}", load(&inputs));

        let converted = Configuration::from(&ServerConfig::from(load(&inputs)));
        assert_eq!(format!("{converted:?}"), expected, "{line}");

        let bare = Config::load(&inputs, &mut myid).unwrap();
        let mut upgraded = Configuration::from(&bare.upgrade().unwrap());
        upgraded.properties.clear();
        assert_eq!(format!("{upgraded:?}"), expected, "{line}");
    }
}

#[test]
fn system_property_cannot_set_a_file_only_key() {
    let config = Config::load(
        &inputs("", &[("zookeeper.oraclePath", "/o"), ("oraclePath", "/o")]),
        &mut myid,
    )
    .unwrap();
    assert_eq!(config.oracle_path(), None);
}

#[test]
fn from_args_reads_the_short_form() {
    let config = Config::from_args("0", "/d", Some("2000"), None).unwrap();
    assert_eq!(
        (
            config.sessions.tick_time_ms,
            config.slow_request_threshold()
        ),
        (2000, Duration::from_secs(1))
    );
}

#[test]
fn file_helpers_report_errors_as_text() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("missing");

    assert_eq!(
        oxkeeper_config::read_digest_credentials(&path),
        Err(format!("--auth-file {}: no such file", path.display()))
    );
    assert_eq!(
        oxkeeper_config::resolve_data_dir("/d"),
        Ok::<_, String>("/d".into())
    );
}

#[test]
fn variants_of_place_can_be_imported() {
    use oxkeeper_config::options::{Place::ZooCfg, find};

    assert_eq!(find("tickTime").unwrap().place, ZooCfg);
}
