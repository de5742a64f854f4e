//! The adapters for released items.
#![allow(deprecated)]

use oxkeeper_scripts::environment::Environment;
use oxkeeper_scripts::four_letter::{PATIENCE, Tls};
use oxkeeper_scripts::tls;
use oxkeeper_scripts::zoo_cfg::ZooCfg;
use oxkeeper_tls::client::PemFiles;
use std::time::Duration;

const _: fn(&PemFiles, bool) -> Result<Tls, String> = tls::of_user;
const _: fn(&Environment, &ZooCfg) -> Result<Tls, String> = tls::of_script;
const _: fn(&Environment, &ZooCfg) -> Result<Tls, String> = tls::of_server;

#[test]
fn the_timeout_keeps_its_old_name() {
    assert_eq!(PATIENCE, Duration::from_secs(5));
}

#[test]
fn reading_a_configuration_fails_with_a_string() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("zoo.cfg");

    let error: String = ZooCfg::read(&path).unwrap_err();
    assert!(error.contains("zoo.cfg: configuration file not found"));

    std::fs::write(&path, "clientPort=2181").unwrap();
    assert_eq!(
        ZooCfg::read(&path).unwrap().value("clientPort"),
        Some("2181")
    );
}
