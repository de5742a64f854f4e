//! `oxkeeper check` on real files, also while servers run.

use crate::processes::*;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const BINARY: &str = env!("CARGO_BIN_EXE_oxkeeper");

/// One "status check: message" per finding.
#[derive(Debug)]
struct Report {
    verdict: String,
    rows: Vec<String>,
}

impl Report {
    fn of(command: &mut Command, config: &Path) -> Report {
        let output = command
            .args(["check", "--json"])
            .arg(config)
            .output()
            .unwrap();
        let json: serde_json::Value =
            serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
        let verdict = json["verdict"].as_str().unwrap().to_owned();
        let statuses = [("go", 0), ("no-go", 1), ("not verified", 3)];
        assert!(statuses.contains(&(&verdict, output.status.code().unwrap())));
        assert_eq!(json["go"], verdict == "go");

        let rows = json["findings"].as_array().unwrap().iter().map(|finding| {
            let [status, check, message] =
                ["status", "check", "message"].map(|key| finding[key].as_str().unwrap());
            format!("{status} {check}: {message}")
        });
        Report {
            verdict,
            rows: rows.collect(),
        }
    }

    /// Also asserts the verdict that such a finding implies.
    #[track_caller]
    fn expect(&self, start: &str, text: &str) -> &Report {
        assert!(
            self.rows
                .iter()
                .any(|row| row.starts_with(start) && row.contains(text)),
            "{start} {text}: {self:#?}"
        );
        let verdict = match start.split(' ').next() {
            Some("fail") => "no-go",
            Some("unknown") => "not verified",
            _ => "go",
        };
        assert_eq!(self.verdict, verdict, "{self:#?}");
        self
    }
}

fn check(config: &Path) -> Report {
    Report::of(&mut Command::new(BINARY), config)
}

fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    paths
        .flat_map(|path| {
            if path.is_dir() {
                contents(&path)
            } else {
                [(path.clone(), fs::read(path).unwrap())].into()
            }
        })
        .collect()
}

fn stores(prefix: &str, keys: &str, trust: &str) -> String {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../oxkeeper-tls/tests");
    format!(
        "{prefix}keyStore.location={dir}/{keys}\n\
         {prefix}keyStore.password=secret\n\
         {prefix}trustStore.location={dir}/{trust}\n"
    )
}

#[test]
fn reads_new_live_and_corrupt_data_without_changing_it() {
    let scratch = Scratch::new("check-data");
    let config = scratch.config("");
    let data = scratch.0.join("data");
    check(&config)
        .expect("warn data", "no transactions")
        .expect("ok disk", "MiB free");
    assert!(!data.exists());

    let server = Single::start(&config);
    let client = server.client();
    for path in ["/first", "/second"] {
        create(&client, path, "");
    }
    check(&config)
        .expect("ok data", "at zxid 0x3")
        .expect("warn ensemble", "only server");
    client.close().unwrap();
    server.stop();

    fs::write(data.join("version-2/snapshot.0"), "corrupt").unwrap();
    fs::write(data.join("version-2/log.1"), "corrupt".repeat(100)).unwrap();
    let before = contents(&data);
    check(&config).expect("fail data", "oxkeeper verify");
    assert!(contents(&data) == before);
}

#[test]
fn warns_if_other_hosts_can_reach_snapshot_and_restore() {
    let scratch = Scratch::new("check-admin");
    check(&scratch.config("")).expect("warn config", "snapshot and restore on port 8080");
    for lines in [
        "admin.serverAddress=127.0.0.1",
        "admin.enableServer=false",
        "admin.snapshot.enabled=false\nadmin.restore.enabled=false",
    ] {
        assert!(
            !check(&scratch.config(lines))
                .rows
                .concat()
                .contains("AdminServer"),
            "{lines}"
        );
    }
}

#[test]
fn names_ignored_settings_and_flags_but_no_values() {
    let scratch = Scratch::new("check-flags");
    let config = scratch.config("tickTme=1\nauthProvider.1=com.x.Custom\n");
    fs::write(scratch.0.join("java.env"), "echo noise; JVMFLAGS=-Xss1m").unwrap();
    let report = Report::of(
        Command::new(BINARY).env(
            "SERVER_JVMFLAGS",
            "-Xmx1g -Djute.maxbuffer=2000000 -Dagent.token=hunter2",
        ),
        &config,
    );
    report
        .expect("warn config", "tickTme")
        .expect("warn config", "authProvider.1");
    report
        .expect("warn jvm", "-Xmx1g -Dagent.token")
        .expect(
            "warn jvm",
            "JVMFLAGS: ignored because there is no JVM: -Xss1m",
        )
        .expect("warn jvm", "java.env");
    assert!(!report.rows.concat().contains("hunter2"));
}

#[test]
#[cfg(target_os = "linux")]
fn reports_properties_that_only_the_running_server_has() {
    let scratch = Scratch::new("check-running");
    let config = scratch.config("");
    let flag = "-Djute.maxbuffer=2000000";
    let running = Single::of(server(&[flag, config.to_str().unwrap()]));

    // The second property is in the server's JAVA_TOOL_OPTIONS.
    check(&config).expect(
        "warn jvm",
        "lacks: jute.maxbuffer, zookeeper.admin.enableServer;",
    );

    let flags = format!("{flag} -Dzookeeper.admin.enableServer=false");
    Report::of(
        Command::new(BINARY).env_clear().env("JVMFLAGS", flags),
        &config,
    )
    .expect("ok jvm", "");
    running.stop();
}

#[test]
fn fails_for_access_settings_that_only_kafkas_variable_has() {
    let scratch = Scratch::new("check-kafka");
    let flags = "-Dzookeeper.superUser=admin -Djute.maxbuffer=2000000 -Dzookeeper.skipACL=no";
    let check = |lines| {
        let mut command = Command::new(BINARY);
        Report::of(command.env("KAFKA_OPTS", flags), &scratch.config(lines))
    };

    check("").expect("fail jvm", "lacks: zookeeper.superUser;");
    check("superUser=admin").expect("warn jvm", "lacks: jute.maxbuffer;");
}

#[test]
fn fails_if_the_files_are_not_the_running_servers() {
    let scratch = Scratch::new("check-elsewhere");
    let port = format!("clientPort={}\n", free_ports(1)[0]);
    let config = scratch.config(&port);
    let server = Single::start(&config);
    let client = server.client();
    create(&client, "/app", "");

    let copy = scratch.0.join("copy.cfg");
    let other = scratch.0.join("other");
    fs::write(&copy, format!("{port}dataDir={}", other.display())).unwrap();
    check(&copy).expect("fail data", "so data would be missing");
    check(&config).expect("ok release", "Oxkeeper is running");

    client.close().unwrap();
    server.stop();
    check(&copy).expect("warn release", "no server reports its release");
}

#[test]
fn the_election_ports_show_the_quorum_of_members_with_unknown_client_ports() {
    let mut trio = Trio::start("check-other-ports");
    let (_, followers) = trio.wait_for_leader(3);

    let config = trio.config(followers[0]);
    check(&config).expect("ok ensemble", "form a quorum");
    trio.kill(followers[1]);
    check(&config).expect("fail ensemble", "Start the missing voters");
    trio.stop();
}

#[test]
#[cfg(target_os = "linux")]
fn a_server_whose_addresses_were_edited_does_not_count_as_stopped() {
    let (scratch, server) = single("check-edited-addresses", "");
    create(&server.client(), "/app", "");
    fs::write(scratch.0.join("data/myid"), "1").unwrap();

    let ports = free_ports(7);
    let mut lines = format!("initLimit=10\nsyncLimit=5\nclientPort={}\n", ports[6]);
    for (id, pair) in (1..).zip(ports.as_chunks::<2>().0) {
        lines += &format!("server.{id}=127.0.0.1:{}:{}\n", pair[0], pair[1]);
    }

    check(&scratch.config(&lines)).expect("fail ensemble", "stopping it now risks an outage");
}

#[test]
fn a_frozen_voter_is_not_verified_unless_that_is_accepted() {
    let mut trio = Trio::start("check-frozen");
    let (_, followers) = trio.wait_for_leader(3);
    let config = trio.config(followers[0]);

    trio.signal(followers[1], libc::SIGSTOP);
    check(&config).expect("unknown ensemble", "pass --accept quorum");
    for (name, status) in [("flags", 3), ("flags,quorum", 0), ("everything", 2)] {
        let mut command = Command::new(BINARY);
        let output = command
            .args(["check", "--accept", name])
            .arg(&config)
            .output();
        assert_eq!(output.unwrap().status.code(), Some(status), "{name}");
    }
    trio.kill(followers[1]);
}

#[test]
#[cfg(target_os = "linux")]
fn a_server_that_no_script_started_keeps_its_go_beside_a_broken_script() {
    let scratch = Scratch::new("check-direct");
    let config = scratch.config(&format!("clientPort={}\n", free_ports(1)[0]));
    let flags = "JVMFLAGS=-Djava.security.auth.login.config=missing.conf";
    fs::write(scratch.0.join("java.env"), flags).unwrap();
    check(&config).expect("fail config", "missing.conf");

    let server = Single::start(&config);
    check(&config).expect("ok release", "Oxkeeper is running");
    server.stop();
}

#[test]
fn a_relative_certificate_path_survives_a_script_that_changes_the_directory() {
    let scratch = Scratch::new("check-relative-certificate");
    let config = scratch.config("");
    fs::write(scratch.0.join("java.env"), "cd /").unwrap();

    let output = Command::new(BINARY)
        .current_dir(&scratch.0)
        .args(["check", "--tls-cert", "missing.pem"])
        .arg(&config)
        .output()
        .unwrap();

    let report = String::from_utf8(output.stdout).unwrap();
    let expected = scratch.0.canonicalize().unwrap().join("missing.pem");
    assert!(report.contains(expected.to_str().unwrap()), "{report}");
}

#[test]
fn fails_if_a_running_members_file_has_lost_its_server_lines() {
    let trio = Trio::start("check-lost-lines");
    let (leader, followers) = trio.wait_for_leader(3);

    for id in [leader, followers[0]] {
        let config = trio.config(id);
        let text = fs::read_to_string(&config).unwrap();
        fs::write(&config, text.replace("\nserver.", "\n#server.")).unwrap();
        check(&config).expect("fail ensemble", "names no other server");
    }
}

#[test]
fn warns_of_data_that_the_systemd_unit_cannot_see() {
    let scratch = Scratch::new("check-temporary");
    let config = scratch.config("dataLogDir=/var/tmp/oxkeeper-check-missing");
    check(&config).expect("warn data", "temporary directory");
}

#[test]
fn sasl_acls_need_the_server_section() {
    use crate::login::{JAAS, PROVIDER};
    use oxkeeper_types::{Acl, Id, Perms};
    let scratch = Scratch::new("check-sasl-acls");
    let jaas = scratch.0.join("jaas.conf");
    fs::write(&jaas, JAAS).unwrap();
    let file = jaas.display();
    let config = scratch.config(&format!(
        "{PROVIDER}\njava.security.auth.login.config={file}\n"
    ));

    let server = Single::start(&config);
    let acl = [Acl::new(Perms::ALL, Id::new("sasl", "kafka"))];
    server.client().set_acl("/", &acl, -1).unwrap();
    server.stop();
    check(&config).expect("ok features", "ACL schemes");

    fs::write(&jaas, JAAS.replace("Server", "KafkaServer")).unwrap();
    check(&config).expect("fail features", "has no section Server");
}

#[test]
fn checks_the_sasl_set_up() {
    use crate::login::{JAAS, PROVIDER};
    let scratch = Scratch::new("check-sasl");
    let jaas = scratch.0.join("jaas.conf");
    fs::write(&jaas, JAAS).unwrap();
    fs::set_permissions(&jaas, std::os::unix::fs::PermissionsExt::from_mode(0o644)).unwrap();
    let lines = format!(
        "{PROVIDER}\njava.security.auth.login.config={}\n",
        jaas.display()
    );
    let config = scratch.config(&lines);
    check(&config)
        .expect("ok sasl", "DIGEST-MD5")
        .expect("warn sasl", "anonymous")
        .expect("warn sasl", "world-readable");

    let trio = Trio::new("check-quorum-sasl", |id, text, _| {
        let fips = if id == 2 { "fips-mode=true" } else { "" };
        format!(
            "{text}\n\
             {lines}quorum.auth.enableSasl=true\n\
             quorum.auth.server.saslLoginContext=Server\n\
             quorum.auth.learner.saslLoginContext=Client\n\
             {fips}\n"
        )
    });
    check(&trio.config(2)).expect("warn", "does not disable DIGEST-MD5");
    assert!(
        check(&trio.config(1))
            .rows
            .iter()
            .all(|row| !row.contains("fips-mode"))
    );
    let warns = || {
        check(&trio.config(1))
            .rows
            .iter()
            .any(|row| row.contains("would reject this server"))
    };
    assert!(!warns());
    fs::write(&jaas, JAAS.replacen("hunter2", "changed", 1)).unwrap();
    assert!(warns());

    fs::write(&jaas, JAAS.replace("username=", "username ")).unwrap();
    check(&config).expect("fail", "line 3");
}

#[test]
fn fails_if_sasl_is_configured_but_no_client_can_log_in() {
    let scratch = Scratch::new("check-no-login");
    let jaas = scratch.0.join("jaas.conf");
    let file = format!("java.security.auth.login.config={}\n", jaas.display());
    let required = format!(
        "{}\nsessionRequireClientSASLAuth=true\n",
        crate::login::PROVIDER
    );

    fs::write(&jaas, "").unwrap();
    check(&scratch.config(&file)).expect("fail sasl", "has no section Server (it has: none)");

    fs::write(
        &jaas,
        "Client { org.apache.zookeeper.server.auth.DigestLoginModule required username=a \
         password=b; };",
    )
    .unwrap();
    check(&scratch.config(&file)).expect("warn sasl", "(it has: Client)");
    check(&scratch.config(&(file + &required))).expect("fail sasl", "(it has: Client)");
    check(&scratch.config(&required)).expect("fail sasl", "is not set");
}

#[test]
fn an_unwritable_audit_log_fails_only_if_its_location_is_certain() {
    let scratch = Scratch::new("check-audit");
    fs::write(scratch.0.join("file"), "").unwrap();
    let check = |dir: &Path| {
        let config = scratch.config(&format!("audit.enable=true\nlog.dir={}", dir.display()));
        Report::of(Command::new(BINARY).current_dir(&scratch.0), &config)
    };
    check(Path::new("file")).expect("warn permissions", "may put it elsewhere");
    check(&scratch.0.join("file")).expect("fail permissions", "zookeeper_audit.log");
}

#[test]
fn checks_settings_stores_and_directories() {
    let scratch = Scratch::new("check-settings");
    let jaas = scratch.0.join("jaas.conf");
    fs::write(&jaas, "Server { a.Module required; };").unwrap();
    let tls = |keys| {
        format!(
            "secureClientPort=2281\n{}",
            stores("ssl.", keys, "pki/roots.pem")
        )
    };

    for (lines, finding, text) in [
        ("tickTime=soon".to_owned(), "fail config", "tickTime"),
        (
            format!("java.security.auth.login.config={}", jaas.display()),
            "fail config",
            "SASL",
        ),
        (
            format!("dataLogDir={}", jaas.display()),
            "fail permissions",
            "must be a directory",
        ),
        (tls("pki/keys/des.pem"), "ok tls", "CN=des expires in"),
        (
            tls("pki/keys/des.pem") + "ssl.enabledProtocols=TLSv1.3,TLSv1.1",
            "warn tls",
            "TLSv1.1",
        ),
        (
            tls("pki/keys/des.pem") + "ssl.keyStore.password=wrong",
            "fail tls",
            "password is wrong",
        ),
        (tls("pki/keys/expired.p12"), "fail tls", "expired"),
    ] {
        check(&scratch.config(&lines)).expect(finding, text);
    }

    let quorum = stores("ssl.quorum.", "stores/member.pem", "pki/roots.pem");
    let trio = Trio::new("check-quorum-tls", |_, text, _| {
        format!("{text}sslQuorum=true\n{quorum}")
    });
    check(&trio.config(1)).expect("fail tls", "UnknownIssuer");
}

#[test]
fn reports_a_low_file_limit() {
    let scratch = Scratch::new("check-limit");
    let mut shell = Command::new("sh");
    shell.args(["-c", "ulimit -n 512 && exec \"$0\" \"$@\"", BINARY]);
    Report::of(&mut shell, &scratch.config("")).expect("warn limits", "512");
}

#[test]
fn the_table_escapes_control_characters_and_ends_with_the_verdict() {
    let output = Command::new(BINARY)
        .args(["check", "missing\x1b[2J.cfg"])
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(
        text.starts_with("FAIL  config") && text.ends_with("\nNO-GO (failures: 1, warnings: 0)\n"),
        "{text}"
    );
    assert!(!text.contains('\x1b'));
    assert_eq!(output.status.code(), Some(1));
}

#[test]
fn an_ensemble_of_three_can_spare_one_server_but_not_two() {
    let mut trio = Trio::start_edited("check-ensemble", |_, text, trio| {
        (1..=3).fold(text, |text, id| {
            text.replace(
                &trio.member(id),
                &format!("{};127.0.0.1:{}", trio.member(id), trio.port(id)),
            )
        })
    });
    let (leader, followers) = trio.wait_for_leader(3);

    check(&trio.config(followers[0])).expect("ok ensemble", "form a quorum");
    check(&trio.config(leader)).expect("warn ensemble", "restart it last");

    let config = fs::read_to_string(trio.config(followers[0])).unwrap();
    let wrong = trio.dir().join("wrong.cfg");
    for id in [leader, followers[0]] {
        let swapped = format!(
            "127.0.0.1:{}:{}",
            trio.peer_port(id, true),
            trio.peer_port(id, false)
        );
        fs::write(&wrong, config.replace(&trio.member(id), &swapped)).unwrap();
        check(&wrong).expect("fail ensemble", &format!("server.{id} has the ports"));
    }

    fs::write(
        &wrong,
        config.replace(&format!("server.{leader}="), "server.9="),
    )
    .unwrap();
    check(&wrong).expect("fail ensemble", "but [1, 2, 3] on the running servers");

    let unused = format!(
        "127.0.0.1:{}:{}",
        trio.peer_port(leader, false),
        free_ports(1)[0]
    );
    fs::write(&wrong, config.replace(&trio.member(leader), &unused)).unwrap();
    let report = check(&wrong);
    report.expect("fail ensemble", &format!("server.{leader} has the ports"));
    let unreachable = format!("unknown ensemble: server.{leader} is running, but not at");
    assert!(report.rows.concat().contains(&unreachable), "{report:#?}");

    trio.kill(followers[1]);
    check(&trio.config(followers[0])).expect("fail ensemble", "outage");
    check(&trio.config(followers[1])).expect("ok ensemble", "form a quorum");
    trio.stop();
}

/// ZooKeeper authenticates no client by that store either.
#[test]
fn the_jvm_trust_store_serves_the_quorum_ports_only() {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../oxkeeper-tls/tests/stores");
    let trio = Trio::new("check-jvm-store", |id, text, _| {
        let lines = if id == 1 {
            "sslQuorum=true\nssl.quorum"
        } else {
            "secureClientPort=2281\nssl"
        };
        format!("{text}{lines}.keyStore.location=member.pem\n")
    });

    let flags = "-Djavax.net.ssl.trustStore=trust.p12 -Djavax.net.ssl.trustStorePassword=secret";
    let check = |id| {
        Report::of(
            Command::new(BINARY).current_dir(dir).env("JVMFLAGS", flags),
            &trio.config(id),
        )
    };

    check(1).expect("ok tls", "stores load");
    check(2).expect("fail tls", "ssl.trustStore.location is not set");
}

#[test]
fn reports_the_oracle_of_two_voters() {
    let mut pair = Trio::new("check-oracle", |id, text, trio| {
        let members = [1, 2]
            .map(|n| format!("server.{n}={};127.0.0.1:{}\n", trio.member(n), trio.port(n)))
            .concat();
        let oracle = trio.dir().join(format!("oracle{id}"));
        format!(
            "{}{members}oraclePath={}\n",
            text.split_once("server.1=").unwrap().0,
            oracle.display()
        )
    });
    (1..=2).for_each(|id| pair.start_again(id));
    pair.wait_for_leader(2);

    let config = pair.config(1);
    let oracle = pair.dir().join("oracle1");
    check(&config).expect("warn ensemble", "this server cannot serve alone");
    for (content, status, text) in [
        (
            "0\n",
            "ok ensemble",
            "oracle1 does not authorise this server",
        ),
        ("true", "warn ensemble", "must be 0 or 1"),
        ("\u{feff}1", "warn ensemble", "byte order mark"),
        ("1\r\n", "ok ensemble", "oracle1 authorises this server"),
    ] {
        fs::write(&oracle, content).unwrap();
        check(&config)
            .expect(status, text)
            .expect("warn ensemble", "only if its oracle authorises it");
    }

    pair.kill(2);
    check(&config).expect("fail ensemble", "quorum");
}
