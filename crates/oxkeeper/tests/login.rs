//! SASL logins of both clients, the shell and the health check. `tests/server/sasl/login` adds
//! Kerberos and ZooKeeper's server.

use crate::processes::shell::{run, shell};
use crate::processes::*;
use oxkeeper_client::blocking::{self, Options};
use oxkeeper_client::{Acl, Client, ClientError, CreateMode, Id, Login, Perms, Watched, retry};
use std::path::PathBuf;
use std::process::Command;

pub(crate) const JAAS: &str = r#"
Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_ann="hunter2" user_bob="a:b"; };
Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="ann" password="hunter2"; };
Other { org.apache.kafka.common.security.plain.PlainLoginModule required username="bob" password="a:b"; };
"#;

pub(crate) const PROVIDER: &str =
    "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";

const PROPERTY: &str = "-Djava.security.auth.login.config=jaas.conf";

/// A server that requires SASL, on a port that survives a restart.
fn secured(name: &str) -> (Scratch, PathBuf, Single) {
    let scratch = Scratch::new(name);
    let jaas = scratch.0.join("jaas.conf");
    std::fs::write(&jaas, JAAS).unwrap();
    let config = scratch.config(&format!(
        "{PROVIDER}\n\
         sessionRequireClientSASLAuth=true\n\
         java.security.auth.login.config={}\n\
         clientPort={}",
        jaas.display(),
        free_ports(1)[0]
    ));
    let server = Single::start(&config);
    (scratch, config, server)
}

#[tokio::test(flavor = "multi_thread")]
async fn both_clients_log_in_again_after_a_restart() {
    let (_scratch, config, server) = secured("login-clients");
    let address = format!("127.0.0.1:{}", server.port);
    let login = Login::digest("ann", "hunter2");
    let writer =
        blocking::Client::connect_with_login(&address, Options::default(), login.clone()).unwrap();
    writer
        .create_with(
            "/own",
            None,
            &[Acl::new(Perms::ALL, Id::new("sasl", "ann"))],
            CreateMode::Ephemeral,
        )
        .unwrap();
    let reader = Client::builder()
        .login(login)
        .connect(&address)
        .await
        .unwrap();
    let mut changes = reader.watch("/own").await.unwrap();

    server.stop();
    let _server = Single::start(&config);
    retry(|| reader.get("/own")).await.unwrap();
    eventually("the blocking client writes", || {
        writer.set("/own", "new", -1).is_ok()
    });
    while !matches!(
        tokio::time::timeout(TIMEOUT, changes.next())
            .await
            .unwrap()
            .unwrap(),
        Watched::Event(_)
    ) {}
    assert_eq!(reader.get("/own").await.unwrap().0, b"new");

    let wrong = Login::digest("ann", "wrong");
    let refused =
        blocking::Client::connect_with_login(&address, Options::default(), wrong.clone()).err();
    assert!(
        matches!(refused, Some(ClientError::AuthFailed { .. })),
        "{refused:?}"
    );
    assert_eq!(
        Client::builder().login(wrong).connect(&address).await.err(),
        refused
    );
}

#[test]
fn the_shell_logs_in_by_option_properties_variable_or_prompt() {
    let (scratch, _, server) = secured("login-shell");
    let whoami = |options: &[&str]| {
        run(
            server.port,
            &scratch.0,
            &[options, &["whoami"]].concat(),
            b"",
        )
    };
    for (options, user) in [
        (&["--login", "ann:hunter2"][..], "ann"),
        (&["--login=jaas.conf"], "ann"),
        (&[PROPERTY], "ann"),
        (&[PROPERTY, "-Dzookeeper.sasl.clientconfig=Other"], "bob"),
        (&[PROPERTY, "--login", "bob:a:b"], "bob"),
    ] {
        assert!(
            whoami(options).ok().contains(&format!("sasl: {user}")),
            "{options:?}"
        );
    }
    for (options, reason) in [
        (&["--login", "bob:hunter2"][..], "AuthFailed"),
        (
            &["--login", "bob:hunter2", "--waitforconnection"],
            "AuthFailed",
        ),
        (&["--login", "ann"], "OXKEEPER_PASSWORD"),
        (&["--login", "missing.conf"], "missing.conf"),
        (
            &[
                "--login",
                "jaas.conf",
                "-Dzookeeper.sasl.clientconfig=Absent",
            ],
            "Absent",
        ),
        (&["--logn=ann:hunter2"], "unknown option"),
        (
            &[PROPERTY, "-Dzookeeper.sasl.client=false"],
            "KeeperErrorCode",
        ),
    ] {
        let error = whoami(options).refused();
        assert!(
            error.contains(reason) && !error.contains("hunter2"),
            "{options:?}: {error}"
        );
    }

    let mut command = shell(server.port, &scratch.0);
    let output = command
        .args(["--login", "ann", "whoami"])
        .env("OXKEEPER_PASSWORD", "hunter2")
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    command.env_remove("OXKEEPER_PASSWORD");
    let mut terminal =
        rexpect::session::spawn_command(command, Some(TIMEOUT.as_millis() as u64)).unwrap();
    terminal.exp_string("Password for ann: ").unwrap();
    terminal.send_line("hunter2").unwrap();
    terminal.exp_string("sasl: ann").unwrap();
}

#[test]
fn a_login_fails_on_a_server_without_sasl() {
    let scratch = Scratch::new("login-unsupported");
    let server = Single::start(&scratch.config(""));
    let error = run(
        server.port,
        &scratch.0,
        &["--login", "ann:hunter2", "ls", "/"],
        b"",
    )
    .refused();
    assert!(error.contains("does not use SASL"), "{error}");
}

#[test]
fn the_health_check_needs_no_login_but_can_test_one() {
    let (scratch, _, _server) = secured("login-health");
    for (option, status) in [
        ("--ready", 0),
        ("--login", 0),
        ("--login=bob:a:b", 0),
        ("--login=bob:wrong", 1),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
        command
            .args(["healthcheck", "--timeout=60", "--config=zoo.cfg", option])
            .current_dir(&scratch.0);
        let output = command.env("CLIENT_JVMFLAGS", PROPERTY).output().unwrap();
        assert_eq!(output.status.code(), Some(status), "{option}: {output:?}");
    }
}
