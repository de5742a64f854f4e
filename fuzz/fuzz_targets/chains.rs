//! Signed certificate chains with any edits: no panic, an error is one line, and no chain is
//! accepted under a root whose key has signed nothing.
#![no_main]

#[path = "../../crates/oxkeeper-tls/tests/generated/chain.rs"]
mod chain;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|script: &[u8]| {
    let chain = chain::Chain::new(script);
    for error in chain.rejections(&chain.root).into_iter().flatten() {
        assert!(!error.contains(char::is_control), "{error}");
    }
    assert!(
        chain
            .rejections(&chain.impostor)
            .iter()
            .all(Option::is_some)
    );

    // A server reads these from an accepted certificate.
    let _ = oxkeeper_tls::subject::subject(&chain.sent[0]);
    let _ = oxkeeper_tls::names::verify(&chain.sent[0], "a.example.com");
});
