//! The shell's commands beyond ZooKeeper's, each as a process against a server.

#[path = "shell_cases/mod.rs"]
mod shell_cases;

use crate::processes::shell::{Ran, run, shell};
use crate::processes::{Rng, Scratch, Single, create, eventually, signal};
use oxkeeper_client::{Acl, CreateMode, Id, Perms, blocking};
use serde_json::Value;
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

struct Stage {
    server: Single,
    scratch: Scratch,
}

impl Stage {
    /// A server with `/app`, whose children have a name with spaces, text and binary data.
    fn new(name: &str) -> Stage {
        let scratch = Scratch::new(name);
        let server =
            Single::start(&scratch.config("4lw.commands.whitelist=*\nextendedTypesEnabled=true"));
        let stage = Stage { server, scratch };
        let nodes: [(&str, &[u8]); 4] = [
            ("/app", b"hello"),
            ("/app/config", b"timeout=5\nUser = ann"),
            ("/app/config/old", b"timeout=4"),
            ("/app/two words", &[0, 255, 10]),
        ];
        for (path, data) in nodes {
            create(&stage.client(), path, data);
        }
        stage
    }

    fn client(&self) -> blocking::Client {
        self.server.client()
    }

    fn run(&self, words: &[&str]) -> Ran {
        run(self.server.port, &self.scratch.0, words, b"")
    }

    fn ok(&self, words: &[&str]) -> String {
        self.run(words).ok()
    }

    /// The output's JSON objects, one per line.
    fn json(&self, words: &[&str]) -> Vec<Value> {
        let text = self.ok(&[&["--output", "json"], words].concat());
        text.lines()
            .map(|line| serde_json::from_str(line).expect(line))
            .collect()
    }
}

#[test]
fn subtrees_are_drawn_searched_and_summed_up() {
    let stage = Stage::new("shell-search");
    let drawn = "/app\n├── config\n│   └── old\n└── two words\n";
    assert_eq!(stage.ok(&["tree", "/app"]), drawn);
    assert_eq!(
        stage.ok(&["tree", "-d", "1", "-s", "/app"]).lines().nth(1),
        Some("├── config  (20 bytes, 1 children)")
    );

    assert_eq!(stage.ok(&["find", "/", "WORD", "-i"]), "/app/two words\n");
    assert_eq!(stage.ok(&["find", "/app", "o*d"]), "/app/config/old\n");
    assert_eq!(
        stage.ok(&["find", "-b", "2", "/app"]),
        "        20  /app/config\n         9  /app/config/old\n"
    );
    assert_eq!(stage.ok(&["find", "-c", "1", "/app"]), "         2  /app\n");
    assert_eq!(stage.ok(&["find", "-e", "/"]), "");

    assert_eq!(
        stage.ok(&["grep", "^time.*5", "/"]),
        "/app/config:1:timeout=5\n"
    );
    assert_eq!(
        stage.ok(&["grep", "-l", "-i", "USER|4", "/app"]),
        "/app/config\n/app/config/old\n"
    );
    assert!(
        stage
            .run(&["grep", "nobody"])
            .refused()
            .contains("no match for")
    );

    let sums = "          29          2  /app/config\n          37          4  /app\n";
    assert_eq!(stage.ok(&["du", "/app"]), sums);
    assert_eq!(
        stage.ok(&["du", "-d", "0", "/app"]),
        sums.lines().last().unwrap().to_owned() + "\n"
    );
}

#[test]
fn subtrees_are_copied_compared_and_moved() {
    let stage = Stage::new("shell-copy");
    let other = format!("127.0.0.1:{}/copy", stage.server.port);
    stage.ok(&["cp", "-r", "/app", &other]);
    assert_eq!(stage.ok(&["diff", "/app", "/copy"]), "");
    assert!(
        stage
            .run(&["cp", "-r", "/app", "/copy"])
            .refused()
            .contains("-f copies over it")
    );
    assert!(
        stage
            .run(&["cp", "-r", "/app", "/app/config/x"])
            .refused()
            .contains("is within")
    );

    let client = stage.client();
    client
        .set("/copy/config", "timeout=6\nUser = ann", -1)
        .unwrap();
    client.delete("/copy/two words", -1).unwrap();
    create(&client, "/copy/new", "");
    let ran = stage.run(&["diff", "-u", "/app", &other]);
    assert_eq!((ran.code, ran.err.as_str()), (1, "differences: 3\n"));
    let shown = "~ /app/config  (20 and 20 bytes)\n\
                 @@ -1,2 +1,2 @@\n\
                 -timeout=5\n\
                 +timeout=6\n User = ann\n\
                 + /copy/new\n\
                 - /app/two words\n";
    assert_eq!(ran.text(), shown);

    let dry = "set /copy/config  (20 -> 20 bytes)\ncreate /copy/two words  (3 bytes)\n";
    assert_eq!(stage.ok(&["cp", "-r", "-f", "-n", "/app", "/copy"]), dry);
    assert_eq!(
        stage.run(&["diff", "/app", "/copy"]).err,
        "differences: 3\n",
        "a dry run changes nothing"
    );
    stage.ok(&["cp", "-r", "-f", "/app", "/copy"]);
    assert_eq!(
        stage.run(&["diff", "/app", "/copy"]).text(),
        "+ /copy/new\n"
    );

    stage.ok(&["mv", "/copy", "/moved"]);
    assert!(
        client.exists("/copy", false).unwrap().is_none()
            && client.exists("/moved/config/old", false).unwrap().is_some()
    );

    let done = stage.ok(&[
        "txn",
        "check /moved 0",
        "create -s /moved/n- 'a b'",
        "delete /moved/new",
    ]);
    assert_eq!(done.lines().nth(1), Some("Created /moved/n-0000000004"));
    let refused = stage
        .run(&["txn", "set /moved gone", "check /moved 7"])
        .refused();
    assert!(
        refused.ends_with("('check /moved 7'): nothing was done"),
        "{refused}"
    );
    assert_eq!(client.get("/moved", false).unwrap().0.unwrap(), b"hello");
}

#[test]
fn an_export_is_imported_with_its_acls_and_every_byte() {
    let stage = Stage::new("shell-export");
    let client = stage.client();
    let bytes = Rng(7).bytes(4000);
    fs::write(stage.scratch.0.join("bytes"), &bytes).unwrap();
    stage.ok(&["create", "/app/bin", ""]);
    stage.ok(&["set", "/app/bin", "@bytes"]);
    assert_eq!(client.get("/app/bin", false).unwrap().0.unwrap(), bytes);
    assert_eq!(stage.run(&["get", "-o", "-", "/app/bin"]).out, bytes);
    stage.ok(&["export", "/app/bin", "same"]);
    assert_eq!(fs::read(stage.scratch.0.join("same")).unwrap(), bytes);
    run(
        stage.server.port,
        &stage.scratch.0,
        &["set", "/app", "-"],
        b"from\0stdin\n",
    )
    .ok();
    assert_eq!(
        client.get("/app", false).unwrap().0.unwrap(),
        b"from\0stdin\n"
    );
    stage.ok(&["import", "/app", "same"]);
    assert_eq!(client.get("/app", false).unwrap().0.unwrap(), bytes);

    // A node whose ACL forbids creates still gets its children.
    let closed = [Acl::new(Perms::READ, Id::anyone())];
    client.set_acl("/app/config", &closed, -1).unwrap();
    client
        .create("/app/ephemeral", "", CreateMode::Ephemeral)
        .unwrap();
    let said = stage.run(&["export", "-R", "/app", "app.json"]);
    let note = "note: any TTL or container nodes were copied as persistent nodes";
    assert_eq!(
        (said.code, said.err),
        (
            0,
            format!("nodes written: 5, without 1 ephemeral ones\n{note}\n")
        )
    );
    assert_eq!(
        stage
            .ok(&["import", "-R", "-n", "/copy", "app.json"])
            .lines()
            .count(),
        6
    );
    assert!(
        client.exists("/copy", false).unwrap().is_none(),
        "a dry run changes nothing"
    );
    stage.ok(&["import", "-R", "/copy", "app.json"]);
    assert_eq!(client.get_acl("/copy/config").unwrap().0, closed);
    assert_eq!(client.get("/copy/bin", false).unwrap().0.unwrap(), bytes);
    assert_eq!(
        stage.run(&["diff", "/app", "/copy"]).text(),
        "- /app/ephemeral\n"
    );
    assert_eq!(
        stage.run(&["import", "-R", "/copy", "app.json"]).err,
        "nodes read: 5, changes: 0\n"
    );

    // A truncated file changes nothing.
    let text = fs::read(stage.scratch.0.join("app.json")).unwrap();
    fs::write(stage.scratch.0.join("half.json"), &text[..text.len() / 2]).unwrap();
    assert!(
        stage
            .run(&["import", "-R", "/half", "half.json"])
            .refused()
            .starts_with("half.json: not a valid subtree export")
    );
    assert!(client.exists("/half", false).unwrap().is_none());
}

#[test]
fn every_command_has_json_output() {
    let stage = Stage::new("shell-json");
    let one = |words: &[&str]| {
        let mut responses = stage.json(words);
        assert_eq!(responses.len(), 1, "{responses:?}");
        responses.remove(0)
    };
    assert_eq!(
        one(&["ls", "/app"])["children"],
        serde_json::json!(["config", "two words"])
    );
    assert_eq!(one(&["get", "/app"])["data"], "hello");
    assert_eq!(one(&["get", "/app/two words"])["data_base64"], "AP8K");
    assert_eq!(one(&["stat", "/app"])["num_children"], 2);
    assert_eq!(one(&["create", "/new"])["path"], "/new");
    assert_eq!(one(&["getAcl", "/app"])["acl"][0], "world:anyone:cdrwa");
    assert_eq!(one(&["whoami"])["identities"][0], "ip: 127.0.0.1");
    assert_eq!(
        one(&["version"])["text"]
            .as_str()
            .map(|text| text.starts_with("ZooKeeper CLI")),
        Some(true)
    );
    assert_eq!(stage.json(&["set", "/new", "x"]), Vec::<Value>::new());
    assert_eq!(stage.json(&["find", "/app"]).len(), 4);
    let status = one(&["status"]);
    assert_eq!(
        (&status["mode"], &status["lag"]),
        (&"standalone".into(), &0.into())
    );
    let operations: Vec<Value> = stage
        .json(&["bench", "-t", "1"])
        .iter()
        .map(|row| row["operation"].clone())
        .collect();
    assert_eq!(operations, ["create", "set", "get", "delete"]);
    eventually("what bench has made is gone", || {
        !stage
            .client()
            .children("/", false)
            .unwrap()
            .0
            .iter()
            .any(|name| name.starts_with("oxkeeper-bench"))
    });
    assert_eq!(stage.json(&["top", "-n", "2", "-s", "0.1"]).len(), 2);
    assert!(
        stage
            .ok(&["--output", "table", "find", "/app"])
            .contains("│ /app/two words")
    );

    let mut watch = shell(stage.server.port, &stage.scratch.0);
    watch
        .args(["--output", "json", "watch", "-R", "-n", "2", "/app"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut watch = watch.spawn().unwrap();
    let mut said = BufReader::new(watch.stderr.take().unwrap()).lines();
    assert_eq!(said.next().unwrap().unwrap(), "watching /app");
    create(&stage.client(), "/app/late", "");
    stage.client().delete("/app/late", -1).unwrap();
    let told = watch.wait_with_output().unwrap();
    let told: Vec<Value> = told
        .stdout
        .split(|b| *b == b'\n')
        .filter_map(|line| serde_json::from_slice(line).ok())
        .collect();
    let events: Vec<_> = told
        .iter()
        .map(|event| {
            (
                event["event"].as_str().unwrap(),
                event["path"].as_str().unwrap(),
            )
        })
        .collect();
    assert_eq!(
        events,
        [("NodeCreated", "/app/late"), ("NodeDeleted", "/app/late")]
    );
}

#[test]
fn edit_saves_unless_the_node_has_changed() {
    let stage = Stage::new("shell-edit");
    let edit = |editor: &str| {
        let mut command = shell(stage.server.port, &stage.scratch.0);
        let output = command
            .args(["--quiet", "edit", "/app"])
            .env("EDITOR", editor)
            .output()
            .unwrap();
        (
            output.status.code(),
            String::from_utf8(output.stderr).unwrap(),
        )
    };

    assert_eq!(
        edit("sed -i s/hello/bye/"),
        (Some(0), "@@ -1 +1 @@\n-hello\n+bye\n".into())
    );
    assert_eq!(
        stage.client().get("/app", false).unwrap().0.unwrap(),
        b"bye",
        "no line end was added"
    );

    assert_eq!(edit("true"), (Some(0), "nothing was changed\n".into()));
    assert_eq!(edit("false").0, Some(1));

    let other = format!(
        "{} cli -server 127.0.0.1:{} set /app faster;",
        env!("CARGO_BIN_EXE_oxkeeper"),
        stage.server.port
    );
    let (code, said) = edit(&format!("{other} sed -i s/bye/late/"));
    let kept = said
        .trim_end()
        .rsplit_once("your text is in ")
        .expect(&said)
        .1;
    assert_eq!(
        (code, fs::read(kept).unwrap().trim_ascii_end()),
        (Some(1), &b"late"[..])
    );
    assert_eq!(
        stage.client().get("/app", false).unwrap().0.unwrap(),
        b"faster"
    );

    fs::remove_dir_all(std::path::Path::new(kept).parent().unwrap()).unwrap();
}

#[test]
fn a_program_runs_while_the_lock_is_held_and_ends_with_it() {
    let stage = Stage::new("shell-lock");
    let fence = |words: &[&str]| -> i64 { stage.ok(words).trim().parse().unwrap() };
    let first = fence(&["lock", "/locks/a", "sh", "-c", "echo $OXKEEPER_FENCE"]);
    assert!(first > 0 && fence(&["lock", "/locks/a", "sh", "-c", "echo $OXKEEPER_FENCE"]) > first);
    assert_eq!(
        stage.run(&["lock", "/locks/a", "sh", "-c", "exit 7"]).code,
        7
    );
    assert_eq!(
        stage
            .run(&["elect", "/leaders/a", "sh", "-c", "kill -9 $$"])
            .code,
        137
    );
    let refused = stage.run(&["lock", "/locks/a", "no-such-program"]);
    assert_eq!(refused.code, 127);
    assert!(refused.refused().contains("name a program"));
    assert_eq!(
        stage.client().children("/locks/a", false).unwrap().0,
        Vec::<String>::new(),
        "all have left"
    );

    // With the server frozen, the program is stopped before the session expires.
    let mut held = shell(stage.server.port, &stage.scratch.0);
    held.args([
        "-timeout",
        "4000",
        "--quiet",
        "lock",
        "/locks/a",
        "sh",
        "-c",
        "echo $$; sleep 100; echo late",
    ]);
    let mut held = held
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut out = BufReader::new(held.stdout.take().unwrap()).lines();
    let program = out.next().unwrap().unwrap();
    signal(&stage.server.child, 19);
    let status = crate::processes::wait(&mut held);
    assert!(
        !std::path::Path::new(&format!("/proc/{program}")).exists(),
        "it goes on without the lock"
    );
    signal(&stage.server.child, 18);
    assert_eq!((status.code(), out.next().is_none()), (Some(75), true));
}

#[test]
fn errors_print_one_line() {
    let stage = Stage::new("shell-wrong");
    for (words, due) in [
        (
            &["--output", "xml", "ls", "/"][..],
            "output 'xml' is unknown; expected simple, json or table",
        ),
        (
            &["find", "-b", "many", "/"],
            "-b many: expected a number, such as 10",
        ),
        (
            &["tree", "-z"],
            "tree: Unrecognized option: -z; expected 'tree [-d levels] [-s] [path]', see 'help \
             tree'",
        ),
        (
            &["cp", "/app"],
            "cp: missing argument; expected 'cp [-r] [-f] [-n] from to'",
        ),
        (&["tree", "/nowhere"], "Node does not exist: /nowhere"),
        (&["grep", "(", "/"], "'(' is not a regular expression"),
        (
            &["set", "/app", "@nowhere"],
            "nowhere cannot be read: No such file",
        ),
        (
            &["import", "/app", "nowhere"],
            "nowhere cannot be read: No such file",
        ),
        (
            &["export", "/app", "no/where"],
            "no/where cannot be written: No such file",
        ),
        (
            &["txn", "get /app"],
            "command 1 ('get /app'): expected create, set, delete or check",
        ),
        (&["bench", "-c", "0"], "-c 0: expected 1 to 10000"),
        (
            &["cp", "/app", "127.0.0.1:1/x"],
            "could not reach any of 127.0.0.1:1",
        ),
        (&["cd", "/nowhere"], "Node does not exist: /nowhere"),
    ] {
        let said = stage.run(words).refused();
        assert!(said.starts_with(due), "{words:?}: {said}");
    }

    // `@@` escapes a leading `@`.
    stage.ok(&["set", "/app", "@@daily"]);
    assert_eq!(
        stage.client().get("/app", false).unwrap().0.unwrap(),
        b"@daily"
    );
}

#[test]
fn the_guide_shows_what_the_shell_prints() {
    let scratch = Scratch::new("shell-guide");
    let server = Single::start(&scratch.config(""));

    let page = include_str!("../../../docs/guide/shell.md");
    // Each block has commands after `>`, followed by their output.
    let blocks = page
        .split("```text\n")
        .skip(1)
        .map(|rest| rest.split("```").next().unwrap());
    let shown: Vec<(&str, String)> = blocks
        .flat_map(|block| {
            block
                .strip_prefix("> ")
                .expect("a block begins with a line to type")
                .split("\n> ")
        })
        .map(|typed| typed.split_once('\n').unwrap_or((typed, "")))
        .map(|(line, response)| (line, response.trim_end().to_owned()))
        .collect();
    assert!(shown.len() >= 20);

    let lines: String = shown.iter().map(|(line, _)| format!("{line}\n")).collect();
    fs::write(scratch.0.join("lines"), lines).unwrap();
    // Output and messages share one stream, as on a terminal.
    let mut both = std::process::Command::new("sh");
    both.args(["-c", "exec \"$0\" \"$@\" <lines 2>&1"])
        .arg(env!("CARGO_BIN_EXE_oxkeeper"))
        .arg("cli");
    both.args(["-server", &format!("127.0.0.1:{}", server.port), "--quiet"])
        .current_dir(&scratch.0);
    let printed = String::from_utf8(both.output().unwrap().stdout).unwrap();

    let expected: Vec<&str> = shown
        .iter()
        .flat_map(|(_, output)| output.lines())
        .collect();
    assert_eq!(printed.lines().collect::<Vec<_>>(), expected);
}
