//! Any bytes as DIGEST-MD5 tokens, alone or spliced into a response: nothing authenticates without
//! the password.
#![no_main]

use libfuzzer_sys::fuzz_target;
use oxkeeper_sasl::{Acceptor, Initiator, Jaas, Properties, ServerStep, Service};
use std::sync::LazyLock;

static ACCEPTOR: LazyLock<Acceptor> = LazyLock::new(|| {
    let text = "S { org.apache.zookeeper.server.auth.DigestLoginModule required user_a=right; };";
    let jaas = Jaas::parse("f", text, &Properties::new()).unwrap();
    Acceptor::from_section(jaas.require("S").unwrap(), Service::Client).unwrap()
});

fuzz_target!(|input: (u8, u8, &[u8])| {
    let (at, length, bytes) = input;
    let client = || {
        let mut client = Initiator::digest("a", "wrong", Service::Client).start("");
        client.initial().unwrap();
        client
    };
    let mut server = ACCEPTOR.start();
    let Ok(ServerStep::Challenge(challenge)) = server.step(b"") else {
        panic!("no challenge")
    };
    let mut responder = client();
    let mut response = responder.step(&challenge).unwrap().unwrap();
    let at = response.len().min(at.into());
    response.splice(
        at..response.len().min(at + usize::from(length)),
        bytes.iter().copied(),
    );
    assert!(
        !server
            .step(&response)
            .unwrap_err()
            .to_string()
            .contains(char::is_control)
    );

    assert!(responder.step(bytes).is_err());
    assert_ne!(client().step(bytes), Ok(None));
});
