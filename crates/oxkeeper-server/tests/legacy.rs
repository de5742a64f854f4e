//! The adapters for released items.
#![allow(deprecated)]

use oxkeeper_config::{Config, Inputs, MainSource};
use oxkeeper_server::ClientSasl;
use oxkeeper_server::http::HttpOptions;
use oxkeeper_server::peer::address::{self, Place};
use oxkeeper_server::peer::auth::PeerAuth;
use oxkeeper_server::peer::options::{PeerOptions, PeerTls};
use oxkeeper_server::settings::{
    self, Extensions, MemoryLimit, QuorumDialer, ServerSettings, Settings,
};

fn config(lines: &str) -> Config {
    let main = MainSource::File {
        path: "zoo.cfg".into(),
        text: format!("dataDir=/d\nclientPort=0\n{lines}"),
    };
    Config::load(
        &Inputs {
            main,
            ..Inputs::default()
        },
        &mut |_| Ok(None),
    )
    .unwrap()
}

#[test]
fn settings_do_not_drop_a_session_secret() {
    let config = config("sessionSecretFile=/no/such/secret");
    assert!(
        Settings::from_config(&config, 0)
            .unwrap_err()
            .to_string()
            .contains("with_extensions")
    );
    assert!(
        Settings::with_extensions(&config, 0)
            .unwrap_err()
            .to_string()
            .contains("/no/such/secret")
    );
}

#[test]
fn constructors_see_changes_to_a_server_config() {
    let mut config = config("").upgrade().unwrap();
    config.base.stall_detector.enabled = true;
    config.budgets.memory_bytes = Some(1 << 30);

    let settings = ServerSettings::new(&config, 0).unwrap();
    assert!(settings.pause_monitor.is_some());
    assert_eq!(MemoryLimit::of(&config).unwrap().bytes, 1 << 30);
    assert!(HttpOptions::new(&config, &config.properties).is_ok());
}

#[test]
fn constructors_ignore_invalid_properties_that_they_do_not_need() {
    let mut config = config("");
    let dirs = settings::files(&config, 0).dirs;
    config
        .properties
        .insert("zookeeper.admin.console.enabled".into(), "maybe".into());

    assert!(config.upgrade().is_err());
    assert_eq!(settings::files(&config, 0).dirs, dirs);
    assert!(PeerOptions::from_config(&config).is_none());
    assert!(ClientSasl::from_config(&config).unwrap().is_none());
}

#[test]
fn start_watched_serves_until_stopped() {
    let settings = Settings::from_config(&config("clientPortAddress=127.0.0.1"), 0).unwrap();
    let disk = std::sync::Arc::new(oxkeeper_storage::fault_disk::FaultDisk::new());
    let running =
        oxkeeper_server::run::start_watched(settings, disk, |replica, _| replica).unwrap();
    let address = running.client_address.unwrap().to_string();
    oxkeeper_client::blocking::Client::connect(&address, Default::default())
        .unwrap()
        .close()
        .unwrap();
    let state = std::sync::Arc::downgrade(running.serving());
    running.stop();
    assert_eq!(state.strong_count(), 0);
}

#[test]
fn peer_items_keep_their_paths() {
    let config = config("");
    assert!(PeerAuth::from_config(&config).is_ok() && QuorumDialer::from_config(&config).is_err());
    assert_eq!(
        Place::parse("a:1"),
        Some(Place {
            host: "a".into(),
            port: 1
        })
    );
    assert_eq!(address::list(&[Place::parse("a:1").unwrap()]), "a:1");
}

// cargo-semver-checks cannot verify these; see tests/semver-exceptions.
const _: fn() = || {
    fn is_shareable<T: Send + Sync + Unpin>() {}
    is_shareable::<(Settings, Extensions, PeerTls, address::Resolved)>();
    let _ = (address::is_loop, address::listen_address);
};
