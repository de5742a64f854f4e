//! The shell on a terminal: completion, history, keys, colours, confirmations, and a node with many
//! children.

use crate::processes::shell::{run, shell};
use crate::processes::{Scratch, Single, TIMEOUT, create};
use rexpect::session::{PtySession, spawn_command};
use std::process::Command;
use std::time::Instant;

/// Children of the large node.
const CHILDREN: usize = 200_000;

fn stage(name: &str) -> (Scratch, Single) {
    let scratch = Scratch::new(name);
    let server = Single::start(&scratch.config(""));
    (scratch, server)
}

struct Terminal(PtySession);

impl Terminal {
    fn start(command: Command) -> Terminal {
        let mut terminal =
            Terminal(spawn_command(command, Some(TIMEOUT.as_millis() as u64)).unwrap());
        terminal.sees("Ctrl-D exits.");
        terminal.sees("(CONNECTED) 0] ");
        terminal
    }

    fn sees(&mut self, text: &str) -> String {
        self.0
            .exp_string(text)
            .unwrap_or_else(|error| panic!("never {text:?}: {error}"))
    }

    fn types(&mut self, keys: &str) {
        self.0.send(keys).unwrap();
        self.0.flush().unwrap();
    }

    /// Waits for a successful exit.
    fn ends(mut self) {
        self.0.exp_eof().unwrap();
        let status = format!("{:?}", self.0.process().wait().unwrap());
        assert!(
            status.contains("Exited") && status.ends_with(", 0)"),
            "{status}"
        );
    }
}

#[test]
fn lines_are_completed_from_live_nodes_and_remembered() {
    let (scratch, server) = stage("shell-terminal");
    let client = server.client();
    for (path, data) in [
        ("/app", "a"),
        ("/app/two words", "found"),
        ("/app/it's \"so\" here", "odd"),
    ] {
        create(&client, path, data);
    }
    let mut terminal = Terminal::start(shell(server.port, &scratch.0));
    // Completes a command name and a path component up to their unique prefix.
    terminal.types("getAl\t/a\t");
    terminal.sees("getAllChildrenNumber /app/");
    terminal.types("\x15get /app/tw\t");
    terminal.sees("get \"/app/two words\" ");
    terminal.types("\r");
    terminal.sees("found");
    terminal.types("get /app/it\t\r");
    terminal.sees("odd");
    // Names are shown so that they can be pasted.
    terminal.types("ls /app\r");
    terminal.sees("[$'it\\'s \"so\" here', \"two words\"]");

    terminal.types("cd /app\r");
    terminal.sees("(CONNECTED)/app 4] ");
    terminal.types("get two\t\r");
    terminal.sees("found");

    // Ctrl-C discards the line, cancels a running command, and exits at an empty prompt.
    terminal.types("nonsense\x03");
    // The editor releases the terminal, and input typed meanwhile is discarded with the line.
    terminal.sees("\x1b[?2004l");
    terminal.sees("/app 5] ");
    terminal.types("watch -R /\r");
    terminal.sees("watching /");
    create(&client, "/seen", "");
    terminal.sees("NodeCreated /seen");
    terminal.types("\x03");
    terminal.sees("interrupted");
    terminal.sees("/app 6] ");
    // An event arrives at the prompt.
    terminal.types("get -w /seen\r");
    terminal.sees("/app 7] ");
    client.set("/seen", "x", -1).unwrap();
    terminal.sees("NodeDataChanged /seen");

    // An irreversible command needs confirmation.
    terminal.types("deleteall /seen\r");
    terminal.sees("Continue? [y/N] ");
    terminal.types("n\r");
    terminal.sees("/app 8] ");
    assert!(client.exists("/seen", false).unwrap().is_some());
    terminal.types("addauth digest ann:secret\r");
    terminal.sees("/app 9] ");
    terminal.types("\x03");
    terminal.ends();

    // The history has the last line, but no password.
    let mut terminal = Terminal::start(shell(server.port, &scratch.0));
    terminal.types("\x1b[A\r");
    terminal.sees("deleteall /seen");
    terminal.sees("Continue? [y/N] ");
    terminal.types("y\r");
    terminal.sees("(CONNECTED) 1] ");
    assert!(client.exists("/seen", false).unwrap().is_none());
    terminal.types("\x04");
    terminal.ends();
    let history = std::fs::read_to_string(scratch.0.join("state/oxkeeper/history")).unwrap();
    assert!(
        history.contains("deleteall /seen") && !history.contains("secret"),
        "{history}"
    );
}

#[test]
fn colours_are_for_terminals_that_want_them() {
    let (scratch, server) = stage("shell-colours");
    let has_colours =
        |text: &str| (31..=36).any(|colour| text.contains(&format!("\x1b[{colour}m")));

    let mut command = shell(server.port, &scratch.0);
    command.env_remove("NO_COLOR");
    let mut terminal = Terminal(spawn_command(command, Some(TIMEOUT.as_millis() as u64)).unwrap());
    terminal.sees("\x1b[34m[zk: ");
    terminal.types("\x04");
    terminal.ends();

    let mut terminal = Terminal::start(shell(server.port, &scratch.0));
    terminal.types("status\r");
    let shown = terminal.sees("standalone");
    assert!(!has_colours(&shown), "{shown:?}");
    terminal.sees("(CONNECTED) 1] ");
    terminal.types("\x04");
    terminal.ends();

    let mut command = shell(server.port, &scratch.0);
    let plain = command
        .env_remove("NO_COLOR")
        .arg("status")
        .output()
        .unwrap()
        .stdout;
    assert!(!plain.contains(&0x1b), "{plain:?}");
}

#[test]
fn nothing_waits_for_a_large_directory() {
    let (scratch, server) = stage("shell-large");
    let node = |path: &str| {
        format!("{{\"path\":\"{path}\",\"text\":\"x\",\"acl\":[\"world:anyone:cdrwa\"]}}")
    };
    let nodes: Vec<String> = (0..CHILDREN)
        .map(|at| node(&format!("/node-{at:06}")))
        .collect();
    let head = "{\"format\":\"oxkeeper-subtree-1\",\"path\":\"/large\",\"nodes\":[";
    std::fs::write(
        scratch.0.join("large.json"),
        format!("{head}{},{}]}}", node(""), nodes.join(",")),
    )
    .unwrap();
    let run = |words: &[&str]| run(server.port, &scratch.0, words, b"").ok();
    run(&["import", "-R", "/large", "large.json"]);
    run(&["create", "/large/only", "special data"]);
    assert_eq!(run(&["ls", "/large"]).matches("node-").count(), CHILDREN);
    assert_eq!(
        run(&["find", "/large", "99999"]),
        "/large/node-099999\n/large/node-199999\n"
    );
    assert_eq!(
        run(&["du", "/large"])
            .split_whitespace()
            .collect::<Vec<_>>(),
        ["200013", "200002", "/large"]
    );

    // Typing never waits for the names to load.
    let mut terminal = Terminal::start(shell(server.port, &scratch.0));
    let end = Instant::now() + TIMEOUT;
    loop {
        terminal.types("get /large/on\t\r");
        let (_, response) = terminal
            .0
            .exp_regex("Node does not exist|special data")
            .unwrap();
        // Until the next prompt, the terminal itself would consume Ctrl-D.
        terminal.sees("[zk: ");
        if response == "special data" {
            break;
        }
        assert!(Instant::now() < end, "the names never come");
    }
    terminal.types("\x04");
    terminal.ends();
}
