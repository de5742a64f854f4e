//! The adapters for released items.
#![allow(deprecated)]

use oxkeeper_tls::trust::Trust;
use oxkeeper_tls::{Context, Options, default_provider, names};
use std::net::Ipv4Addr;

#[test]
fn released_functions_return_their_errors_as_text() {
    let generated = rcgen::generate_simple_self_signed(["zk1".to_owned()]).unwrap();
    let chain = [generated.cert.der().clone()];
    let context = Context::for_probe(Options::new("ssl.")).unwrap();

    assert_eq!(names::check(&chain[0], "zk1"), Ok(()));
    assert_eq!(
        names::check(&chain[0], "zk2").unwrap_err(),
        "the certificate is for zk1, not for zk2"
    );
    assert_eq!(
        Trust::new(Vec::new(), default_provider().into()).unwrap_err(),
        "none of its certificates is valid X.509"
    );
    assert_eq!(
        context
            .client_subject(&chain, Ipv4Addr::LOCALHOST.into())
            .unwrap_err(),
        "ssl.trustStore.location is not set"
    );
}
