//! The binary as an image's entry point, in a directory instead of a container (`--root`).

use crate::processes::{Scratch, Trio, eventually, free_ports, wait};
use oxkeeper_launcher::Process;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};

/// Runs the binary under this link name, with only these variables.
fn called_as(name: &str, variables: &[(&str, &str)], words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
    command
        .arg0(name)
        .args(words)
        .env_clear()
        .env("PATH", std::env::var_os("PATH").unwrap())
        .stdin(Stdio::null());
    command.envs(variables.iter().copied());
    command
}

fn entrypoint(root: &Path, variables: &[(&str, &str)], words: &[&str]) -> Output {
    let mut command = called_as(
        "docker-entrypoint.sh",
        variables,
        &["--root", root.to_str().unwrap()],
    );
    command.args(words).output().unwrap()
}

fn text(output: &Output) -> String {
    format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    )
}

fn read(root: &Path, path: &str) -> String {
    std::fs::read_to_string(root.join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Starts a server under this link name, from a copy that every user may run, as in an image.
fn start(root: &Path, name: &str, variables: &[(&str, &str)], command: &[&str]) -> Process {
    let program = root.join("oxkeeper");
    if std::fs::hard_link(env!("CARGO_BIN_EXE_oxkeeper"), &program).is_err() {
        // If this process wrote the copy, another test's child could hold it open, and running it
        // would fail with ETXTBSY.
        assert!(
            Command::new("cp")
                .arg(env!("CARGO_BIN_EXE_oxkeeper"))
                .arg(&program)
                .status()
                .unwrap()
                .success()
        );
    }

    let mut server = Command::new(&program);
    server
        .arg0(name)
        .args(["--root", root.to_str().unwrap()])
        .args(command);
    server
        .env_clear()
        .env("PATH", "/usr/bin:/bin")
        .envs(variables.iter().copied());
    server.env(
        "JAVA_TOOL_OPTIONS",
        "-Dzookeeper.admin.serverAddress=127.0.0.1 -Dzookeeper.admin.serverPort=0",
    );

    Process::spawn(&mut server, &root.join("log")).unwrap()
}

#[test]
fn files_are_written_for_any_command_and_only_if_they_are_missing() {
    let scratch = Scratch::new("entrypoint-files");
    let root = &scratch.0;

    let first = entrypoint(
        root,
        &[("ZOO_MY_ID", "3"), ("ZOO_TICK_TIME", "500")],
        &["env"],
    );
    assert!(first.status.success(), "{}", text(&first));
    let zoo_cfg = read(root, "conf/zoo.cfg");
    let head = format!(
        "dataDir={0}/data\ndataLogDir={0}/datalog\ntickTime=500\n",
        root.display()
    );
    assert!(
        zoo_cfg.starts_with(&head) && zoo_cfg.ends_with("\nserver.1=localhost:2888:3888;2181\n"),
        "{zoo_cfg}"
    );
    assert_eq!(read(root, "data/myid"), "3\n");
    assert!(
        text(&first).contains(&format!("ZOOCFGDIR={}/conf\n", root.display())),
        "{}",
        text(&first)
    );

    // Existing files do not change.
    let second = entrypoint(
        root,
        &[("ZOO_MY_ID", "4"), ("ZOO_TICK_TIME", "600")],
        &["sh", "-c", "exit 7"],
    );
    assert_eq!(
        second.status.code(),
        Some(7),
        "the command has taken its place"
    );
    assert_eq!(
        (read(root, "conf/zoo.cfg"), read(root, "data/myid")),
        (zoo_cfg, "3\n".to_owned())
    );

    let unknown = entrypoint(root, &[], &["no-such-program"]);
    assert_eq!(unknown.status.code(), Some(127));
    assert!(
        text(&unknown).contains("no-such-program") && text(&unknown).contains("zkCli.sh"),
        "{}",
        text(&unknown)
    );
}

#[test]
fn hooks_set_variables_and_run_before_the_configuration_is_written() {
    let scratch = Scratch::new("entrypoint-hooks");
    let root = &scratch.0;
    let hooks = scratch.0.join("docker-entrypoint.d");
    std::fs::create_dir_all(&hooks).unwrap();
    std::fs::write(hooks.join("10-id.envsh"), "export ZOO_MY_ID=$((40 + 2))\n").unwrap();
    let program = hooks.join("20-see.sh");
    std::fs::write(
        &program,
        "#!/bin/sh\n[ ! -e \"$SEEN/conf\" ] && echo \"$ZOO_MY_ID\" >\"$SEEN/seen\"\n",
    )
    .unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();

    let variables = [("SEEN", root.to_str().unwrap())];
    let output = entrypoint(root, &variables, &["true"]);
    assert!(output.status.success(), "{}", text(&output));
    assert_eq!(
        (read(root, "seen"), read(root, "data/myid")),
        ("42\n".to_owned(), "42\n".to_owned())
    );

    // The hook would fail if it ran again, but the configuration exists now.
    let output = entrypoint(root, &variables, &["true"]);
    assert!(
        !output.status.success() && text(&output).contains("20-see.sh"),
        "{}",
        text(&output)
    );
}

#[test]
fn a_server_starts_from_a_configuration_in_the_spare_directory_and_is_healthy() {
    let scratch = Scratch::new("entrypoint-serves");
    let root = &scratch.0;
    // A file in the way also stops root.
    std::fs::write(root.join("conf"), "").unwrap();
    std::fs::create_dir_all(root.join("data/old")).unwrap();
    std::fs::create_dir(root.join("memory")).unwrap();
    let is_root = std::fs::metadata(root.join("data")).unwrap().uid() == 0;
    if is_root {
        chown(root.join("memory"), Some(1000), Some(1000)).unwrap();
    }

    let servers = format!(
        "server.1=localhost:2888:3888;127.0.0.1:{}",
        free_ports(1)[0]
    );
    let variables = [
        ("ZOO_SERVERS", servers.as_str()),
        ("OXKEEPER_SPARE_CONF_DIR", "/memory"),
    ];
    let mut server = start(
        root,
        "docker-entrypoint.sh",
        &variables,
        &["zkServer.sh", "start-foreground"],
    );

    // As `docker exec` would see it: the variables of the image, and none of the entry point's.
    let conf = root.join("conf");
    let memory = root.join("memory");
    let variables = [
        ("ZOOCFGDIR", conf.to_str().unwrap()),
        ("OXKEEPER_SPARE_CONF_DIR", memory.to_str().unwrap()),
    ];
    let ask = |what: &str| {
        called_as("oxkeeper", &variables, &["healthcheck", what])
            .output()
            .unwrap()
    };

    eventually("it is ready", || {
        assert!(
            server.try_wait().unwrap().is_none(),
            "{}",
            read(root, "log")
        );
        ask("--ready").status.success()
    });
    assert!(ask("--live").status.success());
    let status = called_as("zkServer.sh", &variables, &["status"])
        .output()
        .unwrap();
    assert!(
        text(&status).contains("Mode: standalone"),
        "{}",
        text(&status)
    );

    if is_root {
        assert_eq!(
            std::fs::metadata(root.join("data/old")).unwrap().uid(),
            1000,
            "given to the server's user"
        );
        let user = std::fs::metadata(format!("/proc/{}", server.id()))
            .unwrap()
            .uid();
        assert_eq!(user, 1000, "the server is not root");
    }
    assert!(
        read(root, "log").contains("the configuration is in"),
        "{}",
        read(root, "log")
    );
    assert_eq!(read(root, "logs/zookeeper_audit.log"), "");

    crate::processes::signal(&server, 15);
    assert_eq!(wait(&mut server).code(), Some(0), "{}", read(root, "log"));
    assert_eq!(ask("--live").status.code(), Some(1));
}

#[test]
fn the_scripts_of_bitnami_start_a_server_and_find_it_healthy() {
    let scratch = Scratch::new("entrypoint-bitnami");
    let root = &scratch.0;
    let conf = root.join("opt/bitnami/zookeeper/conf");
    std::fs::create_dir_all(&conf).unwrap();
    if std::fs::metadata(&conf).unwrap().uid() == 0 {
        chown(&conf, Some(1000), Some(1000)).unwrap();
    }

    let port = free_ports(1)[0].to_string();
    let variables = [
        ("ALLOW_ANONYMOUS_LOGIN", "yes"),
        ("ZOO_PORT_NUMBER", port.as_str()),
        ("ZOO_PRE_ALLOC_SIZE", "64"),
    ];
    let mut server = start(root, "entrypoint.sh", &variables, &["/run.sh"]);

    let variables = [
        ("ZOOCFGDIR", conf.to_str().unwrap()),
        ("ZOO_HC_TIMEOUT", "3"),
    ];
    eventually("it is healthy", || {
        assert!(
            server.try_wait().unwrap().is_none(),
            "{}",
            read(root, "log")
        );
        called_as("healthcheck.sh", &variables, &[])
            .output()
            .unwrap()
            .status
            .success()
    });
    assert_eq!(read(root, "bitnami/zookeeper/data/myid"), "1\n");

    crate::processes::signal(&server, 15);
    assert_eq!(wait(&mut server).code(), Some(0), "{}", read(root, "log"));

    let refused = called_as(
        "entrypoint.sh",
        &[],
        &["--root", root.to_str().unwrap(), "/run.sh"],
    )
    .output()
    .unwrap();
    assert_eq!(refused.status.code(), Some(1));
    assert!(
        text(&refused).contains("ALLOW_ANONYMOUS_LOGIN"),
        "{}",
        text(&refused)
    );
}

fn shared_dir(path: &Path) -> &str {
    std::fs::create_dir_all(path).unwrap();
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o777)).unwrap();
    path.to_str().unwrap()
}

#[test]
fn bitnami_variables_secure_an_ensemble() {
    let roots = ["1", "2"].map(|id| (id, Scratch::new(&format!("entrypoint-sasl-{id}"))));
    let ports = free_ports(6);
    let conf = "opt/bitnami/zookeeper/conf";
    let servers = format!(
        "127.0.0.1:{}:{},127.0.0.1:{}:{}",
        ports[2], ports[3], ports[4], ports[5]
    );

    let _containers = Vec::from_iter(roots.iter().zip(&ports).map(|((id, root), port)| {
        shared_dir(&root.0.join(conf));
        std::fs::write(root.0.join("passwords"), "hunter2\"\\n,other\n").unwrap();
        let variables = [
            ("ZOO_SERVER_ID", *id),
            ("ZOO_SERVERS", &servers),
            ("ZOO_PORT_NUMBER", &port.to_string()),
            ("ZOO_PRE_ALLOC_SIZE", "64"),
            ("ZOO_ENABLE_AUTH", "yes"),
            ("ZOO_SERVER_USERS", "ann, bob"),
            ("ZOO_SERVER_PASSWORDS_FILE", "/passwords"),
            ("ZOO_CLIENT_USER", "bob"),
            ("ZOO_CLIENT_PASSWORD", "other"),
            ("ZOO_ENABLE_QUORUM_AUTH", "yes"),
            ("ZOO_QUORUM_SERVER_USERS", "peer"),
            ("ZOO_QUORUM_SERVER_PASSWORDS", "hunter2"),
            ("ZOO_QUORUM_LEARNER_USER", "peer"),
            ("ZOO_QUORUM_LEARNER_PASSWORD", "hunter2"),
        ];
        start(&root.0, "entrypoint.sh", &variables, &["/run.sh"])
    }));

    let root = &roots[0].1.0;
    eventually("the ACLs are set", || {
        read(root, "log").contains("restricted /zookeeper/quota")
    });

    let conf = root.join(conf);
    let address = format!("127.0.0.1:{}", ports[0]);
    let get_acl = |option| {
        let words = ["-server", &address, option, "getAcl", "/"];
        text(
            &called_as("zkCli.sh", &[("ZOOCFGDIR", conf.to_str().unwrap())], &words)
                .output()
                .unwrap(),
        )
    };

    assert_eq!(
        get_acl("--quiet"),
        "'sasl,'ann\n: cdrwa\n'sasl,'bob\n: cdrwa\n"
    );
    assert!(get_acl("-Dzookeeper.sasl.client=false").contains("failed to authenticate"));
    assert!(read(&conf, "zoo.cfg").contains("\nquorum.auth.serverRequireSasl=true\n"));
    assert_eq!(
        conf.join("zoo_jaas.conf").metadata().unwrap().mode() & 0o077,
        0
    );
    assert!(!read(root, "log").contains("hunter2"));
}

#[test]
fn official_variables_enable_sasl() {
    let scratch = Scratch::new("entrypoint-official-sasl");
    let conf = scratch.0.join("conf");
    let flags = format!(
        "-Djava.security.auth.login.config={}/jaas.conf",
        shared_dir(&conf)
    );
    std::fs::write(conf.join("jaas.conf"), crate::login::JAAS).unwrap();

    let servers = format!(
        "server.1=localhost:2888:3888;127.0.0.1:{}",
        free_ports(1)[0]
    );
    let variables = [
        ("JVMFLAGS", &*flags),
        ("ZOO_SERVERS", &servers),
        ("ZOO_CFG_EXTRA", crate::login::PROVIDER),
    ];
    let _container = start(&scratch.0, "docker-entrypoint.sh", &variables, &[]);

    let mut probe = called_as("oxkeeper", &variables, &["healthcheck", "--login"]);
    eventually("the login works", || {
        probe
            .env("ZOOCFGDIR", &conf)
            .output()
            .unwrap()
            .status
            .success()
    });
}

#[test]
fn a_server_without_a_quorum_is_alive_and_not_ready() {
    let mut trio = Trio::new("healthcheck", |_, text, _| text);
    trio.start_again(1);
    let config = trio.config(1);
    let ask = |what: &str| {
        called_as(
            "oxkeeper",
            &[],
            &["healthcheck", what, "--config", config.to_str().unwrap()],
        )
        .output()
    };

    eventually("it is alive", || ask("--live").unwrap().status.success());
    let ready = ask("--ready").unwrap();
    assert_eq!(ready.status.code(), Some(1));
    assert!(text(&ready).contains("has no quorum"), "{}", text(&ready));

    trio.start_again(2);
    eventually("it is ready", || ask("--ready").unwrap().status.success());
    trio.stop();
}

#[test]
fn a_full_server_is_live_and_a_dedicated_leader_is_ready() {
    let trio = Trio::start_edited("healthcheck-busy", |_, text, _| {
        text + "maxCnxns=2\nleaderServes=no\n"
    });

    let probe = |id: usize, what: &str| {
        let config = trio.config(id);
        let output = called_as(
            "oxkeeper",
            &[],
            &["healthcheck", what, "--config", config.to_str().unwrap()],
        )
        .output()
        .unwrap();
        output
            .status
            .success()
            .then(|| String::from_utf8(output.stdout).unwrap())
    };

    eventually("one leads", || {
        (1..=3).any(|id| probe(id, "--ready").is_some_and(|text| text.contains("leaderServes=no")))
    });

    let mut idle = Vec::new();
    eventually("it is full", || {
        idle.push(std::net::TcpStream::connect(("127.0.0.1", trio.port(1))).unwrap());
        probe(1, "--live").expect("it is live").contains("maxCnxns")
    });
}

#[test]
fn a_failed_start_names_the_variables_of_another_image() {
    let scratch = Scratch::new("entrypoint-stray");
    let root = &scratch.0;
    std::fs::set_permissions(root, std::fs::Permissions::from_mode(0o777)).unwrap();

    let port = free_ports(1)[0].to_string();
    let servers = (1..=3).map(|id| format!("server.{id}=zookeeper-{id}:2888:3888"));
    let servers = Vec::from_iter(servers).join(" ");
    let variables = [
        ("ZOOKEEPER_CLIENT_PORT", port.as_str()),
        ("ZOO_MY_ID", "1"),
        ("ZOO_SERVERS", &servers),
        // No name resolves, and no query leaves the machine.
        ("JVMFLAGS", "-Djdk.net.hosts.file=/dev/null"),
    ];

    let mut server = start(root, "run", &variables, &[]);
    assert!(!wait(&mut server).success());
    let log = server.log();
    for text in [
        "cannot be resolved",
        "ZOO_MY_ID, ZOO_SERVERS of the official image",
        "Remove the ones that your previous image ignored",
    ] {
        assert!(log.contains(text), "{text}: {log}");
    }
}
