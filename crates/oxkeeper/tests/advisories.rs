//! Guards against the ZooKeeper advisories in docs/SECURITY.md that no other test covers.

use crate::processes::shell::{run, shell};
use crate::processes::*;

#[test]
fn the_shell_does_not_print_its_configuration() {
    let scratch = Scratch::new("advisory-configuration");
    let server = Single::start(&scratch.config(""));
    let store = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../oxkeeper-tls/tests/pki/keys/des.pem"
    );

    // Without TLS the keys cause a warning; with it, the wrong password is an error.
    for (secure, expected) in [
        ("", "without TLS"),
        ("zookeeper.client.secure=true", "password is wrong"),
    ] {
        let text = format!(
            "{secure}\n\
             zookeeper.ssl.keyStore.location={store}\n\
             zookeeper.ssl.keyStore.password=hunter2\n"
        );
        std::fs::write(scratch.0.join("client.properties"), text).unwrap();

        let mut command = shell(server.port, &scratch.0);
        command
            .env(
                "CLIENT_JVMFLAGS",
                "-Dzookeeper.ssl.trustStore.password=hunter2",
            )
            .env("OXKEEPER_LOG", "trace");
        let output = format!(
            "{:?}",
            command
                .args(["-client-configuration", "client.properties", "ls", "/"])
                .output()
        );

        assert!(
            output.contains(expected) && !output.contains("hunter2"),
            "{output}"
        );
    }
}

#[test]
fn expensive_four_letter_words_are_off_by_default() {
    let scratch = Scratch::new("advisory-words");
    let server = Single::start(&scratch.config(""));
    for word in ["wchp", "wchc"] {
        assert!(
            ask(server.port, word).contains("not in the whitelist"),
            "{word}"
        );
    }
}

#[test]
fn a_long_shell_command_arrives_whole() {
    let scratch = Scratch::new("advisory-long");
    let server = Single::start(&scratch.config(""));
    let data = "x".repeat(100_000);

    run(
        server.port,
        &scratch.0,
        &["create", "/argument", &data],
        b"",
    )
    .ok();
    run(
        server.port,
        &scratch.0,
        &[],
        format!("create /line {data}\n").as_bytes(),
    )
    .ok();

    for path in ["/argument", "/line"] {
        assert!(
            server.client().get(path, false).unwrap().0.unwrap() == data.as_bytes(),
            "{path}"
        );
    }
}
