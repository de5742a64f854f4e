//! `oxkeeper resolve` on stopped and running servers and over HTTP, and starts with an empty
//! `dataLogDir`.

use crate::processes::*;
use crate::restores::{nodes, sh, try_sh};
use oxkeeper_client::CreateMode;
use oxkeeper_server::storage::DirLock;
use std::path::Path;

const SUPER: &str = "digest super:test";

/// Three running members that hold /a and have a `dataLogDir`, and their AdminServer ports.
fn ensemble(name: &str) -> (Trio, Vec<u16>) {
    let ports = free_ports(3);
    let trio = Trio::start_edited(name, |id, text, trio| {
        let with_port = |text: String, id| {
            let member = trio.member(id);
            text.replace(&member, &format!("{member};127.0.0.1:{}", trio.port(id)))
        };
        let text = (1..=3).fold(text, with_port);

        format!(
            "{text}dataLogDir={}/txnlog{id}\n\
             admin.enableServer=true\n\
             admin.serverAddress=127.0.0.1\n\
             admin.serverPort={}\n\
             DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n",
            trio.dir().display(),
            ports[id - 1]
        )
    });
    trio.client(trio.wait_for_leader(3).0)
        .create("/a", b"", CreateMode::Persistent)
        .unwrap();
    all_serve(&trio);
    (trio, ports)
}

fn all_serve(trio: &Trio) {
    trio.wait_for_leader(3);
    (1..=3).for_each(|id| assert_eq!(nodes(&trio.client(id)), ["/a"], "server {id}"));
}

fn start_alone(trio: &mut Trio, id: usize) {
    trio.start_again(id);
    eventually("it responds", || trio.ask(id, "ruok") == "imok");
}

fn refusal(dir: &Path, script: &str) -> String {
    let output = try_sh(dir, script);
    assert!(!output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stderr).unwrap()
}

fn between<'a>(text: &'a str, start: &str, end: char) -> &'a str {
    text.split_once(start)
        .and_then(|(_, rest)| rest.split(end).next())
        .unwrap_or_else(|| panic!("{start}: {text}"))
}

/// As the refusal of another zxid names it.
fn last_zxid(trio: &Trio, id: usize) -> String {
    between(
        &refusal(
            trio.dir(),
            &format!("oxkeeper resolve --keep 7 zoo{id}.cfg"),
        ),
        "ends at zxid ",
        ',',
    )
    .into()
}

fn is_chosen(trio: &Trio, id: usize) -> bool {
    std::fs::read_to_string(trio.data(id).join("version-2/.history"))
        .unwrap()
        .contains("chosen=true")
}

fn post(port: u16, query: &str, login: &str) -> u16 {
    let head = format!("POST /commands/resolve?{query} HTTP/1.0\r\nAuthorization: {login}\r\n\r\n");
    let text = ask(port, &head);
    between(&text, " ", ' ').parse().unwrap()
}

/// The exit status, and both output streams.
fn run(dir: &Path, command: &str) -> (Option<i32>, String) {
    let output = try_sh(dir, &format!("oxkeeper {command} 2>&1"));
    (
        output.status.code(),
        String::from_utf8(output.stdout).unwrap(),
    )
}

#[track_caller]
fn assert_prints(dir: &Path, command: &str, status: i32, in_order: &[&str]) {
    let (code, text) = run(dir, command);
    let rest = in_order
        .iter()
        .try_fold(text.as_str(), |rest, part| Some(rest.split_once(part)?.1));

    assert!(
        code == Some(status) && rest.is_some(),
        "{command} exits with {code:?}: {text}"
    );
}

/// Creates a node while server 1 is stopped.
fn write_on_the_others(trio: &Trio, path: &str) {
    trio.client(trio.wait_for_leader(2).0)
        .create(path, b"", CreateMode::Persistent)
        .unwrap();
}

#[test]
fn one_corrupt_log_never_rolls_back_the_ensemble() {
    let (mut trio, _) = ensemble("resolve-corrupt");
    trio.kill(1);
    trio.wait_for_leader(2);
    sh(
        trio.dir(),
        "LC_ALL=C sed -i 's|/a|XX|' txnlog1/version-2/log.*",
    );

    let keep = format!("resolve --keep {}", last_zxid(&trio, 1));
    for source in ["zoo1.cfg", "--log-dir txnlog1 data1"] {
        assert_prints(
            trio.dir(),
            &format!("verify {source}"),
            1,
            &["Start the server", "Only if no other", &keep],
        );
    }

    let refused = [
        "server 2 is serving: 6 nodes",
        "Nothing was changed",
        "Start this server",
    ];
    assert_prints(trio.dir(), &format!("{keep} zoo1.cfg"), 1, &refused);
    sh(trio.dir(), "sed 's/;.*//' zoo1.cfg >no-client-ports.cfg");
    assert_prints(
        trio.dir(),
        &format!("{keep} no-client-ports.cfg"),
        1,
        &["may be serving"],
    );
    assert!(!is_chosen(&trio, 1));

    assert_prints(
        trio.dir(),
        &format!("{keep} --force zoo1.cfg"),
        0,
        &["warning: the other servers are serving"],
    );
    assert_prints(
        trio.dir(),
        "check zoo1.cfg",
        1,
        &["is pending since", "--discard", "NO-GO"],
    );
    assert_prints(
        trio.dir(),
        "verify zoo1.cfg",
        1,
        &["is pending since", "zoo1.cfg`"],
    );
    assert_prints(
        trio.dir(),
        "verify --json zoo1.cfg",
        1,
        &["pending_decision"],
    );

    write_on_the_others(&trio, "/b");
    trio.stop();
    start_alone(&mut trio, 1);
    let status = format!("cli --server 127.0.0.1:{} status", trio.port(1));
    eventually("status shows the decision", || {
        run(trio.dir(), &status).1.contains("is pending since")
    });

    trio.start_again(2);
    trio.wait_for_leader(2);
    (1..=2).for_each(|id| assert_eq!(nodes(&trio.client(id)), ["/a", "/b"]));
    trio.wait_for_log(1, "has lapsed, because server 2 has a write");
    eventually("the decision is removed", || !is_chosen(&trio, 1));
}

#[test]
fn a_decision_shows_and_gives_up_the_writes_before_it() {
    let (mut trio, _) = ensemble("resolve-rollback");
    trio.kill(1);
    write_on_the_others(&trio, "/b");
    trio.stop();
    start_alone(&mut trio, 2);

    let keep = format!("resolve --keep {} zoo1.cfg", last_zxid(&trio, 1));
    let dry_run = format!("{keep} --dry-run");
    eventually("server 2 reports its data", || {
        run(trio.dir(), &dry_run)
            .1
            .contains("(7 nodes, last write 2")
    });
    assert!(!is_chosen(&trio, 1));

    assert_prints(
        trio.dir(),
        &keep,
        0,
        &[
            "server 3 is unreachable",
            "server 2 has transactions up to",
            "kept",
        ],
    );
    trio.start_again(1);
    trio.wait_for_leader(2);
    assert_eq!(nodes(&trio.client(2)), ["/a"]);
}

#[test]
fn a_server_that_stays_out_is_not_kept_while_the_others_serve() {
    let (mut trio, ports) = ensemble("resolve-excluded");
    eventually("it has an identity", || {
        try_sh(&trio.data(1), "grep confirmed=true */.history")
            .status
            .success()
    });
    trio.stop();
    sh(trio.dir(), "rm -r data[23]/version-2 txnlog[23]/version-2");
    (2..=3).for_each(|id| trio.start_again(id));
    write_on_the_others(&trio, "/b");
    start_alone(&mut trio, 1);
    trio.wait_for_log(1, "(6 nodes, last write 2");

    let last = last_zxid(&trio, 1);
    assert_eq!(post(ports[0], &format!("keep={last}"), SUPER), 409);
    assert_prints(
        trio.dir(),
        &format!("resolve --keep {last} zoo1.cfg"),
        1,
        &["the other servers are serving"],
    );
}

#[test]
fn verify_reports_no_loss_if_only_a_limit_is_too_low() {
    let scratch = Scratch::new("resolve-limit");
    let running = Single::start(&scratch.config(""));
    running
        .client()
        .create("/a", vec![0; 100_000], CreateMode::Persistent)
        .unwrap();
    drop(running);

    scratch.config("jute.maxbuffer=4096");
    assert_prints(
        &scratch.0,
        "verify zoo.cfg",
        2,
        &["nothing is lost", "\nmisconfigured: "],
    );
    assert_prints(
        &scratch.0,
        "verify --json zoo.cfg",
        2,
        &["\"misconfigured\": true"],
    );
}

#[test]
fn a_stopped_server_is_resolved_at_once() {
    let (mut trio, _) = ensemble("resolve-stopped");
    trio.kill(1);
    std::fs::remove_dir_all(trio.data(1).join("version-2")).unwrap();

    let report = String::from_utf8(try_sh(trio.dir(), "oxkeeper check zoo1.cfg").stdout).unwrap();
    assert!(
        report.contains("--discard") && !report.contains("ZOO_CFG"),
        "{report}"
    );

    sh(
        trio.dir(),
        "oxkeeper resolve --discard zoo1.cfg; ls txnlog1/version-2/replaced-*/log.*",
    );
    trio.start_again(1);
    all_serve(&trio);

    trio.stop();
    sh(
        trio.dir(),
        &format!("oxkeeper resolve --keep {} zoo2.cfg", last_zxid(&trio, 2)),
    );
    assert!(is_chosen(&trio, 2));
}

#[test]
fn a_running_server_restarts_unless_a_quorum_needs_it() {
    let (mut trio, _) = ensemble("resolve-running");
    let (leader, followers) = trio.wait_for_leader(3);
    let keep = |trio: &Trio| {
        format!(
            "oxkeeper resolve --keep {} zoo{leader}.cfg",
            last_zxid(trio, leader)
        )
    };
    eventually("the server refuses", || {
        refusal(trio.dir(), &keep(&trio)).contains("has already won")
    });
    sh(
        trio.dir(),
        &format!(
            "oxkeeper resolve --discard zoo{0}.cfg; ls txnlog{0}/*/replaced-*/log.*",
            followers[0]
        ),
    );
    all_serve(&trio);

    trio.kill(followers[0]);
    eventually("the leader notices", || {
        trio.ask(leader, "mntr").contains("zk_synced_followers\t1")
    });
    for id in [leader, followers[1]] {
        assert!(
            refusal(
                trio.dir(),
                &format!("oxkeeper resolve --discard zoo{id}.cfg")
            )
            .contains("no quorum without it")
        );
        assert!(!trio.log(id).contains("restarting"));
    }

    trio.kill(followers[1]);
    eventually("the quorum is lost", || trio.mode(leader).is_none());
    sh(trio.dir(), &keep(&trio));
    assert!(is_chosen(&trio, leader));
    eventually("it runs again", || trio.ask(leader, "ruok") == "imok");
    trio.stop();
}

#[test]
fn requests_that_are_old_or_no_longer_fit_are_ignored() {
    let (mut trio, _) = ensemble("resolve-leftover");
    trio.stop();
    for (request, logged) in [
        ("discard=true\ntime=1", "has expired"),
        ("keep=7\ntime=$(date +%s)000", "not 0x7"),
    ] {
        sh(
            &trio.data(1),
            &format!("echo \"{request}\nawaited=true\" >version-2/.resolve"),
        );
        start_alone(&mut trio, 1);
        eventually(logged, || trio.log(1).contains(logged));
        trio.kill(1);
        sh(
            trio.dir(),
            "ls txnlog1/version-2/log.*; test ! -e data1/version-2/.resolve",
        );
    }
    sh(&trio.data(1), "grep applied=false version-2/.resolved");
    assert!(!is_chosen(&trio, 1));

    let _older_release = DirLock::take(&trio.data(1)).unwrap();
    assert!(refusal(trio.dir(), "oxkeeper resolve --discard zoo1.cfg").contains("Stop the server"));
    assert!(!trio.data(1).join("version-2/.resolve").exists());
}

#[test]
fn administrators_resolve_over_http_without_a_quorum() {
    let (mut trio, ports) = ensemble("resolve-http");
    assert_eq!(post(ports[0], "keep=0x7", SUPER), 409);
    assert_eq!(post(ports[0], "keep=0x7&discard=true", SUPER), 400);
    trio.stop();

    start_alone(&mut trio, 1);
    assert_eq!(post(ports[0], "keep=0x7", "digest ann:secret"), 409);
    assert_eq!(
        post(
            ports[0],
            &format!("keep={}", last_zxid(&trio, 1)),
            "digest ann:secret"
        ),
        200
    );
    eventually("the decision is applied", || is_chosen(&trio, 1));
    trio.kill(1);

    sh(trio.dir(), "rm -r txnlog2/version-2");
    start_alone(&mut trio, 2);
    assert_eq!(post(ports[1], "discard=true", "digest ann:secret"), 403);
    assert_eq!(post(ports[1], "discard=true", SUPER), 200);
    trio.wait_for_log(2, "applied `resolve --discard`: moved");
}

#[test]
fn a_member_with_an_empty_log_volume_waits_for_it_or_for_a_leader() {
    let (mut trio, _) = ensemble("resolve-volume");
    trio.stop();
    sh(trio.dir(), "mv txnlog1 volume; mkdir txnlog1");
    start_alone(&mut trio, 1);
    let advice = format!(
        "oxkeeper resolve --keep {} {}",
        last_zxid(&trio, 1),
        trio.config(1).display()
    );
    eventually("it advises", || {
        trio.log(1).contains("Mount that volume") && trio.log(1).contains(&advice)
    });
    trio.kill(1);
    sh(trio.dir(), "rm -r txnlog1; mv volume txnlog1");
    // This quorum needs its vote.
    (1..=2).for_each(|id| trio.start_again(id));
    trio.wait_for_leader(2);
    trio.start_again(3);
    all_serve(&trio);

    trio.kill(1);
    sh(trio.dir(), "rm -r txnlog1/version-2");
    trio.start_again(1);
    all_serve(&trio);
}

#[test]
fn a_standalone_server_with_an_empty_log_volume_advises_a_command_that_works() {
    let scratch = Scratch::new("resolve standalone");
    let config = scratch.config(&format!("dataLogDir={}/txnlog", scratch.0.display()));
    let running = Single::start(&config);
    create(&running.client(), "/a", b"");
    running.stop();

    sh(&scratch.0, "rm -r txnlog/version-2");
    let error =
        String::from_utf8(server(&[config.to_str().unwrap()]).output().unwrap().stderr).unwrap();
    assert!(
        error.matches("`oxkeeper").count() == 1 && !error.contains("--discard"),
        "{error}"
    );

    let command = between(&error, "run `", '`');
    let report = try_sh(&scratch.0, "oxkeeper verify zoo.cfg");
    assert!(
        String::from_utf8_lossy(&report.stdout).contains(command),
        "{report:?}"
    );
    assert!(refusal(&scratch.0, "oxkeeper resolve --discard zoo.cfg").contains("standalone"));

    sh(&scratch.0, command);
    Single::start(&config).stop();
}

#[test]
fn a_standalone_server_with_a_corrupt_log_is_advised_only_commands_that_it_accepts() {
    let scratch = Scratch::new("resolve corrupt standalone");
    let config = scratch.config(&format!("dataLogDir={}/txnlog", scratch.0.display()));
    let running = Single::start(&config);
    let client = running.client();
    for path in ["/first", "/corrupt", "/last"] {
        create(&client, path, b"");
    }
    drop(client);
    running.stop();

    let log = scratch.0.join("txnlog/version-2/log.1");
    let mut bytes = std::fs::read(&log).unwrap();
    let at = bytes.windows(8).position(|part| part == b"/corrupt");
    bytes[at.unwrap()] ^= 1;
    std::fs::write(&log, bytes).unwrap();

    let output_of = |command: &str| {
        let output = try_sh(&scratch.0, &format!("oxkeeper {command} 2>&1"));
        String::from_utf8(output.stdout).unwrap()
    };
    for command in ["verify", "verify --json", "server"] {
        let text = output_of(&format!("{command} zoo.cfg"));
        assert!(
            text.contains("is damaged") && !text.contains("--discard"),
            "{text}"
        );
    }

    let report = output_of("verify zoo.cfg");
    sh(&scratch.0, between(&report, "has more, run `", '`'));
    Single::start(&config).stop();
}
