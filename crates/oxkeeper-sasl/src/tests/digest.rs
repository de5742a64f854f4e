//! DIGEST-MD5 exchanges.

use super::*;
use crate::digest::Inputs;
use proptest::prelude::*;

fn acceptor(service: Service) -> Acceptor {
    Acceptor::from_section(
        &section(&format!("{DIGEST} user_bob=hunter2 user_eve=other")),
        service,
    )
    .unwrap()
}

/// Both sides just before the server sees bob's valid response, and that response.
fn halfway(service: Service) -> (ServerExchange, ClientExchange, String) {
    let mut server = acceptor(service).start();
    let mut client = Initiator::digest("bob", "hunter2", service).start("");
    let ServerStep::Challenge(challenge) = server.step(&client.initial().unwrap()).unwrap() else {
        panic!()
    };
    let response = String::from_utf8(client.step(&challenge).unwrap().unwrap()).unwrap();
    (server, client, response)
}

#[test]
fn matches_the_example_in_rfc_2831() {
    let inputs = Inputs {
        user: "chris",
        password: "secret",
        realm: b"elwood.innosoft.com",
        nonce: b"OA6MG9tEQGm2hh",
        cnonce: b"OA6MHXh6VqTrRk",
        uri: b"imap/elwood.innosoft.com",
        authzid: None,
    };
    assert_eq!(
        inputs.digests(),
        (
            *b"d388dad90d4bbd760a152321f2143af7",
            *b"ea40f60335c427b5527b84dbabcdfffd"
        )
    );
}

#[test]
fn wrong_credentials_are_rejected() {
    let server = acceptor(Service::Client);
    let login = |user, password, service| {
        run(
            Initiator::digest(user, password, service).start(""),
            &server,
        )
    };

    assert_eq!(login("bob", "hunter2", Service::Client).unwrap(), "bob");
    assert_fails(login("eve", "hunter2", Service::Client), "wrong password");
    assert_fails(
        login("no\nbody", "", Service::Client),
        "unknown user \"no\\nbody\"",
    );
    assert_fails(
        login("bob", "hunter2", Service::Quorum),
        "must be zookeeper/zk-sasl-md5",
    );

    assert!(server.verify_password("bob", "hunter2"));
    assert!(!server.verify_password("bob", "hunter") && !server.verify_password("nobody", ""));
}

#[test]
fn a_client_that_has_rejected_a_challenge_cannot_continue() {
    let mut client = Initiator::digest("bob", "hunter2", Service::Client).start("");
    client.initial().unwrap();

    assert_fails(client.step(b"nonce=1,algorithm=md5"), "must be md5-sess");
    assert_fails(client.step(b"nonce=1,algorithm=md5-sess"), "unexpected");
    assert_fails(client.initial(), "already started");
    assert!(!client.is_complete());
}

#[test]
fn altered_and_replayed_responses_are_rejected() {
    for (from, to, expected) in [
        ("qop=auth", "qop=auth-conf", "qop must be auth"),
        ("nc=00000001", "nc=00000002", "nc must be"),
        ("qop=auth", "USERNAME=eve", "username appears twice"),
        ("qop=auth", "authzid=eve", "wrong password"),
        ("response=", "other=", "response is missing"),
        ("response=", "response=\"\",other=", "wrong password"),
        ("qop=auth", &"a=b,".repeat(40), "too many"),
        ("qop=auth", &" ".repeat(4096), "exceeds the limit"),
    ] {
        let (mut server, _, response) = halfway(Service::Client);
        assert_fails(server.step(response.replace(from, to).as_bytes()), expected);
        assert_fails(server.step(response.as_bytes()), "already ended");
    }

    assert_fails(
        halfway(Service::Client)
            .0
            .step(halfway(Service::Client).2.as_bytes()),
        "another exchange",
    );
}

#[test]
fn the_authorization_id_must_be_the_users_own() {
    let act_as = |service, wanted: &str| {
        let (mut server, _, response) = halfway(service);
        let field = |name: &str| {
            response
                .split(',')
                .find_map(|it| it.strip_prefix(name))
                .unwrap()
                .trim_matches('"')
        };
        let [realm, nonce, cnonce, uri] =
            ["realm=", "nonce=", "cnonce=", "digest-uri="].map(|n| field(n).as_bytes());
        let inputs = Inputs {
            user: "bob",
            password: "hunter2",
            realm,
            nonce,
            cnonce,
            uri,
            authzid: Some(wanted.as_bytes()),
        };
        let signed = format!(
            "{} , authzid = \"{wanted}\"",
            inputs.digests().0.escape_ascii()
        );
        server.step(response.replace(field("response="), &signed).as_bytes())
    };

    for service in [Service::Client, Service::Quorum] {
        let step = act_as(service, "bob");
        assert!(matches!(step, Ok(ServerStep::Done { identity, .. }) if identity == "bob"));
        for other in ["eve", "bo", "bob/admin"] {
            assert_fails(act_as(service, other), "may not act as");
        }
    }
}

#[test]
fn the_client_verifies_the_server() {
    assert_fails(
        halfway(Service::Client)
            .1
            .step(&[b"rspauth=", &[b'0'; 32][..]].concat()),
        "did not prove",
    );
    assert_fails(halfway(Service::Client).1.step(b""), "no SASL token");
}

#[test]
fn debug_output_has_no_password() {
    let client = Initiator::digest("bob", "hunter2", Service::Client).start("");
    let text = format!(
        "{:?}",
        (
            halfway(Service::Client),
            client,
            section("M required password=hunter2")
        )
    );
    assert!(text.contains("bob") && !text.contains("hunter"), "{text}");
}

proptest! {
    #[test]
    fn any_user_can_log_in(user in "(?s).{0,20}", password in "(?s).{0,20}") {
        let server = acceptor(Service::Quorum).with_user(&user, &password);
        let client = Initiator::digest(&user, &password, Service::Quorum).start("");
        prop_assert_eq!(run(client, &server), Ok(user));
    }

    #[test]
    fn a_damaged_response_proves_no_other_user(
        at: prop::sample::Index,
        bytes: Vec<u8>,
        cut in 0..9usize
    ) {
        let (mut server, mut client, response) = halfway(Service::Client);
        let mut token = response.into_bytes();
        let at = at.index(token.len());
        token.splice(at..token.len().min(at + cut), bytes.into_iter().take(4));
        if let Ok(ServerStep::Done { identity, .. }) = server.step(&token) {
            prop_assert_eq!(identity, "bob");
        }
        prop_assert!(client.step(&token).is_err());
    }
}
