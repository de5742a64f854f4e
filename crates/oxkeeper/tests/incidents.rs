//! Stages the incidents of `docs/guide/incidents.md` on three servers, and runs that page's
//! commands.

use crate::processes::shell::{Ran, run};
use crate::processes::*;
use oxkeeper_client::blocking::Client;
use oxkeeper_client::{Acl, CreateMode, Id, Perms};
use serde_json::Value;
use std::process::Command;

const PAGE: &str = include_str!("../../../docs/guide/incidents.md");
const EXAMPLE_SESSION: &str = "0x2a2b1dfdc980000";
const EXAMPLE_ZXID: &str = "0x100000018";

/// Hands out the page's commands in order, so that none is skipped.
struct Page(std::vec::IntoIter<&'static str>);

impl Page {
    fn new() -> Page {
        let offline = |line: &'static str| {
            line.strip_prefix("sudo -u oxkeeper ")
                .filter(|line| line.starts_with("oxkeeper changes"))
        };
        Page(
            Vec::from_iter(
                PAGE.lines()
                    .filter_map(|line| line.strip_prefix("> ").or(offline(line))),
            )
            .into_iter(),
        )
    }

    fn next(&mut self, start: &str) -> &'static str {
        self.0
            .next()
            .filter(|line| line.starts_with(start))
            .unwrap_or_else(|| panic!("the page should have {start} next"))
    }
}

pub(crate) fn shell(trio: &Trio, id: usize, line: &str) -> Ran {
    run(
        trio.port(id),
        trio.dir(),
        &Vec::from_iter(line.split(' ')),
        b"",
    )
}

pub(crate) fn json(trio: &Trio, id: usize, line: &str) -> Vec<Value> {
    let text = shell(trio, id, &format!("--output json {line}")).ok();
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

/// Asserts that one line has all of `words`.
#[track_caller]
pub(crate) fn assert_line(text: &str, words: &[&str]) {
    assert!(
        text.lines()
            .any(|line| words.iter().all(|word| line.contains(word))),
        "no line has {words:?}:\n{text}"
    );
}

#[test]
fn the_commands_of_the_manual_answer_the_five_questions() {
    let mut trio = Trio::start_edited("incidents", |id, text, trio| {
        let logs = trio.dir().join(format!("logs{id}"));
        text.replace("whitelist=*", "whitelist=srvr")
            + &format!(
                "audit.enable=true\nenforceQuota=true\nlog.dir={}\n",
                logs.display()
            )
    });
    trio.wait_for_leader(3);

    let mut page = Page::new();
    let ann = trio.client(1);
    ann.auth("digest", b"ann:secret").unwrap();

    find_the_load(&trio, &mut page, &ann);
    stop_a_client(&trio, &mut page);
    end_the_lock(&trio, &mut page);
    undo_the_delete(&trio, &mut page, &ann);
    drop(ann);
    explain_the_election(&mut trio, &mut page);
    limit_the_growth(&trio, &mut page);

    assert_eq!(page.0.next(), None);
}

fn find_the_load(trio: &Trio, page: &mut Page, ann: &Client) {
    create(ann, "/app", "");
    create(ann, "/app/config", "timeout=5");

    let session = ann.session().to_string();
    for (line, words) in [
        (
            page.next("top clients"),
            [&session, "digest:ann", "/app/config"],
        ),
        (page.next("top paths"), ["/app/config", "127.0.0.1", "9 B"]),
    ] {
        // Samples expire, so a stalled machine needs another round.
        eventually(line, || {
            (0..300).for_each(|_| drop(ann.get("/app/config", false).unwrap()));
            shell(trio, 2, line)
                .ok()
                .lines()
                .skip(1)
                .take(2)
                .any(|row| words.iter().all(|word| row.contains(word)))
        });
    }
}

fn end_the_lock(trio: &Trio, page: &mut Page) {
    let holder = trio.client(2);
    let waiter = trio.client(3);
    create(&holder, "/locks", "");
    create(&holder, "/locks/billing", "");
    // The names sort in the opposite order to the queue.
    for (client, name) in [(&holder, "z-lock-"), (&waiter, "a-lock-")] {
        client
            .create(
                &format!("/locks/billing/{name}"),
                b"",
                CreateMode::EphemeralSequential,
            )
            .unwrap();
    }

    let [held, waiting] = [&holder, &waiter].map(|client| client.session().to_string());
    shell(trio, 1, "sync /").ok();
    let owners = shell(trio, 1, page.next("owner")).ok();
    assert_line(&owners, &["holder", &held, " 2 ", "127.0.0.1:"]);
    assert_line(&owners, &["waiting", &waiting, " 3 ", "127.0.0.1:"]);
    assert_line(
        &shell(
            trio,
            3,
            &page.next("session").replace(EXAMPLE_SESSION, &held),
        )
        .ok(),
        &["/locks/billing/z-lock-"],
    );

    let kill = page.next("kill-session").replace(EXAMPLE_SESSION, &held);
    assert_line(
        &shell(trio, 3, &kill).ok(),
        &["Ended", &held, "ephemeral nodes: 1"],
    );
    assert_line(
        &shell(trio, 3, "owner /locks/billing").ok(),
        &["holder", &waiting],
    );
    eventually("the holder learns of it", || holder.state().is_final());
    assert_line(
        &shell(trio, 1, &kill).refused(),
        &["has closed or expired", "127.0.0.1:"],
    );

    let sessions = shell(trio, 1, page.next("sessions")).ok();
    assert!(
        sessions.contains(&waiting) && !sessions.contains(&held),
        "{sessions}"
    );

    let audit = || std::fs::read_to_string(trio.dir().join("logs3/zookeeper_audit.log")).unwrap();
    eventually("the audit log has it", || audit().contains("killSession"));
    assert_line(
        &audit(),
        &["operation=killSession", &held, "result=success"],
    );
}

fn undo_the_delete(trio: &Trio, page: &mut Page, ann: &Client) {
    let nodes = [
        ("/app/routes", "version=7"),
        ("/app/routes/eu", "a"),
        ("/app/routes/eu/west", "b"),
    ];
    nodes
        .iter()
        .for_each(|(path, data)| create(ann, path, data));
    nodes
        .iter()
        .rev()
        .for_each(|(path, _)| ann.delete(path, -1).unwrap());
    let changes = shell(trio, 3, page.next("changes")).ok();
    assert_line(&changes, &["delete  /app/routes"]);
    assert_line(
        &changes,
        &[
            &ann.session().to_string(),
            "from 127.0.0.1:",
            "as digest:ann",
        ],
    );
    assert_line(&changes, &["old:", "version=7"]);
    let undo = changes
        .lines()
        .find_map(|line| line.strip_prefix("  undo: "))
        .unwrap();
    let zxid = undo.rsplit(' ').next().unwrap();
    assert_eq!(page.next("recover").replace(EXAMPLE_ZXID, zxid), undo);
    shell(trio, 3, undo).ok();
    ann.sync("/").unwrap();
    nodes.iter().for_each(|(path, data)| {
        assert_eq!(ann.get(path, false).unwrap().0.unwrap(), data.as_bytes())
    });
    assert_line(
        &shell(trio, 2, page.next("changes -R")).ok(),
        &["create  /app/routes/eu/west"],
    );

    let mut offline = || {
        let line = page
            .next("oxkeeper changes")
            .replace(EXAMPLE_ZXID, zxid)
            .replace("/var/lib/oxkeeper", "data1");
        let line = line.replacen("oxkeeper", env!("CARGO_BIN_EXE_oxkeeper"), 1);
        let output = Command::new("sh")
            .args(["-c", &line])
            .current_dir(trio.dir())
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    eventually("the client is on disk", || {
        std::fs::read_to_string(trio.data(1).join(".incidents/clients.jsonl"))
            .is_ok_and(|text| text.contains("ann"))
    });
    assert_line(&offline(), &["by:", "as digest:ann"]);
    offline();
    shell(trio, 1, "import -R /copy routes.json").ok();
    assert_eq!(shell(trio, 1, "get /copy/eu/west").ok(), "b\n");
}

fn explain_the_election(trio: &mut Trio, page: &mut Page) {
    let (leader, followers) = trio.wait_for_leader(3);
    let line = page.next("events");
    trio.kill(leader);
    trio.wait_for_leader(2);
    let partial = shell(trio, followers[0], line);
    assert_eq!(partial.code, 3);
    assert_line(&partial.err, &[&format!("server {leader} is unreachable")]);
    trio.start_again(leader);
    trio.wait_for_leader(3);
    let events = shell(trio, leader, line).ok();
    assert_line(
        &events,
        &["election", &format!("Cause: leader {leader} crashed")],
    );
    assert_line(&events, &["kill_session"]);
}

fn stop_a_client(trio: &Trio, page: &mut Page) {
    assert_line(
        &shell(trio, 1, page.next("limit --rate")).ok(),
        &["10.0.3.7", "address", "100"],
    );
    shell(trio, 2, page.next("limit --block")).ok();
    assert_line(
        &shell(trio, 3, page.next("limit")).ok(),
        &["digest:bob", "identity", "true"],
    );
    shell(trio, 3, page.next("limit --remove")).ok();
    assert_eq!(json(trio, 1, "limit").len(), 1);
}

fn limit_the_growth(trio: &Trio, page: &mut Page) {
    let client = trio.client(1);
    create(&client, "/queue", "");
    create(&client, "/queue/jobs", "");
    (0..20).for_each(|at| create(&client, &format!("/queue/jobs/{at}"), "x".repeat(500)));
    (2..=3).for_each(|id| drop(shell(trio, id, "sync /").ok()));
    let growth = shell(trio, 2, page.next("top paths --sort growth")).ok();
    assert_line(
        &growth.lines().take(3).collect::<Vec<_>>().join("\n"),
        &["/queue/jobs", "+21", "+9.8 KiB"],
    );
    assert_eq!(shell(trio, 2, page.next("setquota")).err, "");
    assert_line(&shell(trio, 2, page.next("listquota")).ok(), &["count=21"]);
    shell(trio, 2, page.next("delquota")).ok();
}

pub(crate) fn single(name: &str, lines: &str) -> (Scratch, Single) {
    let scratch = Scratch::new(name);
    let server = Single::start(&scratch.config(lines));
    (scratch, server)
}

#[test]
fn mistakes_get_a_message_that_names_the_cause() {
    let (scratch, server) = single("incident-mistakes", "");
    create(&server.client(), "/a", "");

    for (line, cause) in [
        ("session 0x123", "is unknown"),
        ("session banana", "expected one such as 0x"),
        ("kill-session 0", "expected one such as 0x"),
        ("owner /never", "/never does not exist"),
        ("changes --since tomorrowish /a", "--since tomorrowish"),
        ("changes --since 2999-01-01T00:00:00Z /a", "in the future"),
        ("changes --limit 0 /a", "expected a number from 1 to 10000"),
        ("events --since 0x5", "not a zxid"),
        ("top client", "unknown view 'client'"),
        (
            "top clients --sort growth",
            "expected one of requests, bytes, time",
        ),
        ("top paths --by address", "--by does not apply to paths"),
        ("recover /a 0x1", "did not exist before 0x1"),
        ("recover /a 0x7000000", "no transaction 0x7000000"),
        ("recover /a 12", "expected one such as 0x"),
        (
            "--auth-file none sessions",
            "--auth-file none: no such file",
        ),
        ("help sesions", "did you mean 'sessions'?"),
    ] {
        assert_line(
            &run(
                server.port,
                &scratch.0,
                &Vec::from_iter(line.split(' ')),
                b"",
            )
            .refused(),
            &[cause],
        );
    }

    assert_line(
        &run(server.port, &scratch.0, &["changes", "/never"], b"").err,
        &["no change of /never", "does not exist now"],
    );
}

#[test]
fn the_shell_points_the_way_without_noise() {
    let (scratch, server) = single("incident-hints", "");
    let script = |lines: &str| run(server.port, &scratch.0, &[], lines.as_bytes());
    let mistyped = script("evnets");
    assert_eq!(
        (mistyped.code, mistyped.err.lines().last()),
        (
            127,
            Some("did you mean 'events'? 'help' lists the commands")
        )
    );
    assert_eq!(script("create /a 1\nget /a").ok(), "1\n");
    assert_line(&script("setquota -N 5 /a").err, &["enforceQuota is off"]);
    assert_eq!(script("setquota -n 5 /a").err, "");
    let help = crate::processes::shell::shell(server.port, &scratch.0)
        .args(["--login", "./none.conf", "owner", "--help"])
        .output();
    assert!(help.unwrap().stdout.starts_with(b"Show who holds"));

    let client = server.client();
    create(&client, "/a/b", "1");
    let first = client.set("/a", b"2", -1).unwrap().mzxid;
    client.set("/a/b", b"2", -1).unwrap();
    let notes = script(&format!("recover -R /a {first}")).err;
    assert_line(
        &notes,
        &["2 value(s) and 0 ACL(s) of existing nodes differ"],
    );
    script(&Vec::from_iter(notes.lines().filter(|line| line.starts_with("  recover"))).join("\n"))
        .ok();
    assert_eq!(script("get /a\nget /a/b").ok(), "1\n1\n");
}

#[test]
fn a_hangup_stops_the_server_cleanly_unless_it_is_ignored() {
    let scratch = Scratch::new("hangup");
    let config = scratch.config("");
    for (disposition, expected) in [
        ("--default-signal=HUP", "SIGHUP: stopping"),
        ("--ignore-signal=HUP", "signal 15: stopping"),
    ] {
        let mut command = Command::new("env");
        command
            .args([disposition, env!("CARGO_BIN_EXE_oxkeeper"), "server"])
            .arg(&config);
        let server = Single::of(as_server(command));

        signal(&server.child, 1);
        let log = if expected.starts_with("SIGHUP") {
            server.end().1
        } else {
            server.stop()
        };

        assert_line(&log.join("\n"), &[expected]);
        assert_line(log.last().unwrap(), &["stopped"]);
    }
}

#[test]
fn the_commands_can_be_disabled() {
    let (scratch, server) = single("incident-off", "incidentCommands=false");
    assert_line(
        &run(server.port, &scratch.0, &["sessions"], b"").refused(),
        &["incidentCommands=false"],
    );
    server.stop();
    let names = Command::new("find")
        .arg(&scratch.0)
        .output()
        .unwrap()
        .stdout;
    assert!(!String::from_utf8(names).unwrap().contains("/.incidents"));
}

#[test]
fn access_follows_the_acl_of_the_root_and_of_the_time() {
    let (scratch, server) = single("incident-access", "");
    let ann = server.client();
    let own = vec![Acl::new(Perms::ALL, Id::new("auth", ""))];
    ann.auth("digest", b"ann:secret").unwrap();
    for path in ["/vault", "/held"] {
        create(&ann, path, "");
        ann.set_acl(path, &own, -1).unwrap();
    }
    ann.set("/vault", b"hunter2", -1).unwrap();
    ann.create("/held/lock", b"", CreateMode::Ephemeral)
        .unwrap();
    ann.set("/vault", b"public", -1).unwrap();
    let zxid = ann.get("/vault", false).unwrap().1.mzxid;
    ann.set_acl("/vault", &[Acl::new(Perms::ALL, Id::anyone())], -1)
        .unwrap();
    let script = |lines: &str| run(server.port, &scratch.0, &[], lines.as_bytes());
    for line in [
        "changes /vault".to_owned(),
        format!("recover /vault {zxid}"),
    ] {
        let ran = script(&line);
        assert!(
            ran.code != 0
                && !ran.text().contains("hunter2")
                && ran.err.contains("do not grant you READ"),
            "{}",
            ran.err
        );
    }
    assert_eq!(ann.get("/vault", false).unwrap().0.unwrap(), b"public");
    assert_line(
        &script("addauth digest ann:secret\nchanges /vault").ok(),
        &["old:", "hunter2"],
    );
    assert_line(
        &script(&format!("kill-session {}", ann.session())).err,
        &["lack DELETE permission"],
    );

    ann.set_acl("/", &own, -1).unwrap();
    for line in [
        "top clients",
        "top paths",
        "sessions",
        "session 0x1",
        "owner /",
        "kill-session 0x1",
        "changes /",
        "events",
    ] {
        assert_line(&script(line).err, &["all permissions (cdrwa) on /"]);
    }
}

#[test]
fn recover_changes_only_what_it_is_asked_to() {
    let mut trio = Trio::start("incident-recover");
    trio.wait_for_leader(3);
    let client = trio.client(1);
    let ok = |line: &str| shell(&trio, 1, line).ok();
    let undo = |path: &str| {
        json(&trio, 1, &format!("changes {path}")).last().unwrap()["undo"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    create(&client, "/a", "1");
    create(&client, "/a/b", "kept");
    client.set("/a", b"2", -1).unwrap();
    let undo_set = undo("/a");
    ok("setAcl /a world:anyone:cdrwa,ip:10.0.0.1:r");
    let undo_acl = undo("/a");
    ok(&undo_set.replace("recover", "recover -n"));
    assert_eq!(ok("get /a"), "2\n");
    ok(&undo_set);
    assert!(ok("get /a") == "1\n" && ok("getAcl /a").contains("10.0.0.1"));
    ok(&undo_acl);
    assert!(ok("get /a") == "1\n" && !ok("getAcl /a").contains("10.0.0.1"));

    ok("deleteall /a");
    let undo_delete = undo("/a");
    assert_line(
        &shell(&trio, 1, &undo("/a/b")).refused(),
        &["/a does not exist; recover it first"],
    );
    ok("create /a newer");
    ok(&undo_delete);
    assert_eq!(
        (ok("get /a"), ok("get /a/b")),
        ("newer\n".into(), "kept\n".into())
    );
    assert_line(
        &shell(&trio, 1, &undo_set).refused(),
        &["created again since"],
    );
    ok(&undo_set.replace("recover", "recover -f"));
    assert_eq!(ok("get /a"), "1\n");
    ok("deleteall /a");
    assert_line(
        &shell(&trio, 1, &undo_acl).refused(),
        &["recover it without -a"],
    );
    client.create("/a", b"", CreateMode::Ephemeral).unwrap();
    assert_line(
        &shell(&trio, 1, &undo_set.replace("recover", "recover -f")).refused(),
        &["now an ephemeral node"],
    );
    assert_eq!(json(&trio, 1, "owner /a")[0]["state"], "owner");
    assert!(
        !json(&trio, 1, "sessions 127.0.0.1").is_empty()
            && json(&trio, 1, "sessions 27.0.0.1").is_empty()
    );
    trio.stop();
}

#[test]
fn changes_reads_a_released_backup_archive() {
    let archive = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/golden/archive-1/archive"
    );
    let output = Command::new(env!("CARGO_BIN_EXE_oxkeeper"))
        .args(["changes", "-R", archive, "/"])
        .output()
        .unwrap();

    assert_line(
        &String::from_utf8_lossy(&output.stdout),
        &["0x100000029  delete  /app/gone"],
    );
    assert_line(
        &String::from_utf8_lossy(&output.stdout),
        &["new:  base64:AP8B"],
    );
    assert_line(
        &String::from_utf8_lossy(&output.stderr),
        &["the logs reach back to"],
    );
}
