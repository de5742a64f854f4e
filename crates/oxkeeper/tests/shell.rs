//! The shell as a process: its names, start options, properties and connection messages.
//! `tests/clients/shell` compares its commands with ZooKeeper's shell.

use crate::processes::*;
use oxkeeper_client::CreateMode;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc::{Receiver, channel};

const BINARY: &str = env!("CARGO_BIN_EXE_oxkeeper");

fn shell(words: &[&str]) -> Command {
    let mut command = Command::new(BINARY);
    command
        .arg("cli")
        .args(words)
        .env_remove("CLIENT_JVMFLAGS")
        .env_remove("JVMFLAGS")
        .env("TZ", "UTC");
    command
}

fn texts(output: &Output) -> (String, String, Option<i32>) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (
        text(&output.stdout),
        text(&output.stderr),
        output.status.code(),
    )
}

fn run(words: &[&str]) -> (String, String, Option<i32>) {
    texts(&shell(words).stdin(Stdio::null()).output().unwrap())
}

#[test]
fn runs_under_both_names_and_reports_its_connection_first() {
    let (scratch, server) = single("shell-names", "");
    let host = format!("127.0.0.1:{}", server.port);
    let expected = format!(
        "Connecting to {host}\n\n\
         WATCHER::\n\n\
         WatchedEvent state:SyncConnected type:None path:null zxid: -1\n\
         [zookeeper]\n"
    );

    assert_eq!(
        run(&["-server", &host, "ls", "/"]),
        (expected.clone(), String::new(), Some(0))
    );

    let link = scratch.0.join("zkCli.sh");
    std::os::unix::fs::symlink(BINARY, &link).unwrap();
    let output = Command::new(link)
        .args(["-server", &host, "ls", "/"])
        .output()
        .unwrap();
    assert_eq!(texts(&output), (expected, String::new(), Some(0)));
}

#[test]
fn fails_at_once_with_the_cause_without_a_server() {
    let (_scratch, server) = single("shell-no-server", "");
    let dead = format!("127.0.0.1:{}", free_ports(1)[0]);

    let (_, said, code) = run(&["-server", &dead, "create", "/a"]);
    let expected = format!(
        "KeeperErrorCode = ConnectionLoss for /a: no server can be reached (last try: {dead}: "
    );
    assert!(
        said.starts_with(&expected) && said.lines().count() == 1,
        "{said}"
    );
    assert_eq!(code, Some(1));

    let (_, said, code) = run(&[
        "-server",
        &dead,
        "-timeout",
        "200",
        "-waitforconnection",
        "ls",
        "/",
    ]);
    assert!(
        said.starts_with("KeeperErrorCode = ConnectionLoss") && said.contains("200 ms"),
        "{said}"
    );
    assert_eq!(code, Some(1));

    // Either address may be tried first.
    let both = format!("{dead},127.0.0.1:{}", server.port);
    for _ in 0..6 {
        let (printed, said, code) = run(&["-server", &both, "ls", "/"]);
        assert!(printed.ends_with("\n[zookeeper]\n"), "{printed} {said}");
        assert_eq!(code, Some(0));
    }
}

#[test]
fn start_up_errors_print_one_line_and_set_the_exit_code() {
    let (scratch, server) = single("shell-start", "");
    let host = format!("127.0.0.1:{}", server.port);
    let file = scratch.0.join("client.cfg");
    std::fs::write(
        &file,
        "zookeeper.client.secure=true\nzookeeper.ssl.trustStore.location=none.pem\n",
    )
    .unwrap();
    let file = file.to_str().unwrap();
    let none = scratch.0.join("none.cfg");
    let none = none.to_str().unwrap();

    for (words, said, code) in [
        (
            vec!["-server"],
            "Error: no argument found for option -server",
            2,
        ),
        (
            vec!["-timeout", "soon", "ls", "/"],
            "-timeout soon: expected milliseconds",
            2,
        ),
        (vec!["--nonsense"], "unknown option --nonsense", 2),
        (
            vec!["-server", "localhost:port", "ls", "/"],
            "connect string 'localhost:port'",
            1,
        ),
        (
            vec!["-server", "localhost:1/a/", "ls", "/"],
            "connect string 'localhost:1/a/'",
            1,
        ),
        (
            vec!["-client-configuration", none, "ls", "/"],
            "-client-configuration ",
            2,
        ),
        (
            vec!["-client-configuration", file, "-server", &host, "ls", "/"],
            "zookeeper.ssl.trustStore: cannot read none.pem",
            2,
        ),
        (
            vec!["-Djute.maxbuffer=much", "-server", &host, "ls", "/"],
            "jute.maxbuffer=much: expected a whole number",
            2,
        ),
    ] {
        let (_, error, exit) = run(&words);
        assert!(
            error.starts_with(said) && error.lines().count() == 1,
            "{words:?}: {error}"
        );
        assert_eq!(exit, Some(code), "{words:?}");
    }
}

#[test]
fn jvm_properties_apply_and_the_file_overrides_them() {
    let (scratch, server) = single("shell-properties", "");
    let host = format!("127.0.0.1:{}", server.port);
    let data = "x".repeat(500);
    let create = |words: &[&str], flags: &str| {
        let mut command = shell(words);
        let output = command
            .args(["-server", &host, "create", "/a", &data])
            .env("CLIENT_JVMFLAGS", flags)
            .output();
        texts(&output.unwrap())
    };

    let (_, said, code) = create(&[], "-Xmx256m -Djute.maxbuffer=300");
    assert!(said.contains("over the request limit of 300"), "{said}");
    assert_eq!(code, Some(1));

    let file = scratch.0.join("client.cfg");
    std::fs::write(&file, "# larger\njute.maxbuffer = 4000\n").unwrap();
    let file = ["-client-configuration", file.to_str().unwrap()];
    let (_, said, code) = create(&file, "-Djute.maxbuffer=300");
    assert_eq!((said.as_str(), code), ("Created /a\n", Some(0)));
}

/// A shell that reads lines, and the lines that it prints.
struct Open {
    child: Child,
    printed: Receiver<String>,
}

impl Open {
    fn new(host: &str) -> Open {
        let mut child = shell(&["-server", host])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (sender, printed) = channel();
        let out = BufReader::new(child.stdout.take().unwrap());
        std::thread::spawn(move || {
            out.lines()
                .map_while(Result::ok)
                .try_for_each(|line| sender.send(line))
        });
        Open { child, printed }
    }

    fn type_line(&mut self, line: &str) {
        writeln!(self.child.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    fn wait_for(&self, part: &str) {
        loop {
            let line = self
                .printed
                .recv_timeout(TIMEOUT)
                .unwrap_or_else(|_| panic!("'{part}' is not printed"));
            if line.contains(part) {
                return;
            }
        }
    }
}

#[test]
fn an_idle_prompt_prints_watch_and_connection_events() {
    let (_scratch, server) = single("shell-events", "");
    let proxy = Proxy::to(server.port);
    let mut shell = Open::new(&format!("127.0.0.1:{}", proxy.port()));
    shell.wait_for("state:SyncConnected type:None");

    shell.type_line("stat -w /later");
    shell.type_line("get -w /zookeeper");
    // The second command has completed, so both watches are set.
    shell.wait_for("CONNECTED) 1] ");

    proxy.cut();
    shell.wait_for("state:Disconnected type:None path:null");
    proxy.restore();
    shell.wait_for("state:SyncConnected type:None path:null");

    server
        .client()
        .create("/later", b"", CreateMode::Persistent)
        .unwrap();
    shell.wait_for("state:SyncConnected type:NodeCreated path:/later zxid: ");

    shell.type_line("quit");
    shell.wait_for("state:Closed type:None path:null");
    assert!(wait(&mut shell.child).success());
}

#[test]
fn the_shell_obeys_disable_auto_watch_reset() {
    let (scratch, server) = single("watch-reset-shell", "");
    let proxy = Proxy::to(server.port);
    let mut command = crate::processes::shell::shell(proxy.port(), &scratch.0);
    command.env(
        "CLIENT_JVMFLAGS",
        "-Dzookeeper.disableAutoWatchReset=true -Dzookeeper.shuffleDnsResponse=true",
    );

    let mut child = command
        .args(["--quiet", "watch", "/"])
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap())
        .lines()
        .map(Result::unwrap);
    let first = lines.next();

    proxy.cut();
    assert_eq!(
        (wait(&mut child).code(), first.as_deref()),
        (Some(1), Some("watching /"))
    );
    assert!(lines.any(|line| line.contains("disableAutoWatchReset is set")));
}
