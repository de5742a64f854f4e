//! Tests of the crate, and their helpers.

mod digest;
mod jaas;
mod kerberos;
mod krb5_conf;
mod names;

use crate::*;

const DIGEST: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";

fn properties(pairs: &[(&str, &str)]) -> Properties {
    pairs
        .iter()
        .map(|(key, value)| (key.to_string(), value.to_string()))
        .collect()
}

fn section(body: &str) -> Section {
    Jaas::parse("f", &format!("S {{ {body}; }};"), &Properties::new())
        .unwrap()
        .require("S")
        .unwrap()
        .clone()
}

/// Runs an exchange to its end and returns the identity that the server saw.
fn run(mut client: ClientExchange, acceptor: &Acceptor) -> Result<String, Error> {
    let mut server = acceptor.start();
    let mut token = client.initial()?;
    loop {
        match server.step(&token)? {
            ServerStep::Challenge(challenge) => token = client.step(&challenge)?.unwrap(),
            ServerStep::Done {
                token: last,
                identity,
            } => {
                assert_eq!(client.step(&last.unwrap_or_default())?, None);
                assert!(client.is_complete());
                assert!(server.step(&token).is_err());
                return Ok(identity);
            }
        }
    }
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: Result<T, Error>, expected: &str) {
    let text = result.unwrap_err().to_string();
    assert!(
        text.contains(expected) && !text.contains("hunter"),
        "{text}"
    );
}
