//! The adapters for released items.
#![allow(deprecated)]

use oxkeeper_config::{Inputs, MainSource, ServerConfig};
use oxkeeper_peer::auth::PeerAuth;
use oxkeeper_peer::dial::QuorumDialer;
use oxkeeper_peer::tls;

#[test]
fn constructors_take_a_server_config() {
    let text = "dataDir=/d\ninitLimit=5\nsyncLimit=5\nserver.1=a:2:3\nserver.2=b:2:3";
    let inputs = Inputs {
        main: MainSource::File {
            path: "zoo.cfg".into(),
            text: text.into(),
        },
        ..Inputs::default()
    };
    let mut config = ServerConfig::load(&inputs, &|_| None, &mut |path| {
        Ok(path.ends_with("myid").then(|| "1".into()))
    })
    .unwrap();

    let ensemble = config.ensemble.as_ref().unwrap();
    assert!(tls::of_peers(&config, ensemble).unwrap().is_none());
    assert!(QuorumDialer::new(&config).is_ok());

    config.base.ensemble.as_mut().unwrap().sasl.enabled = true;
    let error = PeerAuth::new(&config).unwrap_err().to_string();
    assert!(error.contains("no JAAS file is set"), "{error}");
}

const _: fn() = || {
    let _: fn(&ServerConfig, &_, _) -> _ = tls::with_revocation;
};
