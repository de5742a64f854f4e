//! What the shell reads and prints: encodings, control characters, write errors and the `zkCli.sh`
//! name.

use crate::processes::window::Window;
use crate::shell_subtrees::Stage;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::process::Command;

/// UTF-8 with a BOM, UTF-16 and Latin-1.
fn encodings(text: &str) -> [Vec<u8>; 3] {
    let marked = format!("\u{feff}{text}");
    [
        marked.clone().into(),
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        text.chars().map(|c| c as u8).collect(),
    ]
}

#[test]
fn zkcli_keeps_zookeepers_meaning() {
    let stage = Stage::new("shell-zkcli");
    let zkcli = |script: &str| {
        stage.save("script", script);
        let mut command = Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
        command
            .arg0("zkCli.sh")
            .args(["-server", &format!("{}/new", stage.address())]);
        let output = command
            .stdin(File::open(stage.scratch.0.join("script")).unwrap())
            .output()
            .unwrap();
        (
            output.status.code().unwrap(),
            String::from_utf8(output.stderr).unwrap(),
        )
    };

    assert_eq!(zkcli("create / \"\""), (0, "Created \n".into()));
    for text in ["-", "@daily", "@@daily", "$'a'"] {
        assert_eq!(zkcli(&format!("set / {text}")).0, 0);
        assert_eq!(stage.data("/new"), text);
    }

    let (code, usage) = zkcli("help");
    assert!(
        code == 127
            && usage.starts_with("ZooKeeper -server")
            && usage.ends_with("Command not found help\n")
    );
    assert_eq!(
        zkcli("addauth bogus x\nls /"),
        (1, "KeeperErrorCode = AuthFailed for /\n".into())
    );
}

#[test]
fn scripts_and_exports_are_read_in_any_common_encoding() {
    let stage = Stage::new("shell-encodings");
    for script in encodings("ls /\rset /app café\r\n") {
        stage.ok(&["set", "/app", "old"]);
        stage.script(&[], &script).ok();
        assert_eq!(stage.data("/app"), "café");
    }

    for (at, export) in encodings(&stage.ok(&["export", "-R", "/app", "-"]))
        .iter()
        .enumerate()
    {
        stage
            .script(&["import", "-R", &format!("/{at}"), "-"], export)
            .ok();
        stage.ok(&["diff", "/app", &format!("/{at}")]);
    }

    assert!(
        stage
            .script(&[], b"set /app -\n")
            .refused()
            .contains("supplies the commands")
    );
}

#[test]
fn tls_is_never_silently_off() {
    let stage = Stage::new("shell-secure");
    // The missing trust store is an error only if TLS is on.
    let store = "-Dzookeeper.ssl.trustStore.location=none.pem";
    let with_file = |content: &[u8]| {
        stage.save("client.cfg", content);
        stage.run(&[store, "--client-configuration", "client.cfg", "ls", "/"])
    };

    for content in encodings("zookeeper.client.secure=true\r\n# café\r\n") {
        assert!(with_file(&content).refused().contains("none.pem"));
    }
    for line in [
        "KEY=true # TLS",
        "KEY=\"true\"",
        "export KEY=true",
        "-DKEY=true",
        "KEY\u{200b}=true",
    ] {
        let error = with_file(line.replace("KEY", "zookeeper.client.secure").as_bytes()).refused();
        assert!(error.contains("zookeeper.client.secure"), "{line}: {error}");
    }

    assert!(with_file(b"").err.contains("without TLS"));
    for variable in ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"] {
        let output = stage
            .command(&[store, "ls", "/"])
            .env(variable, "-Dzookeeper.client.secure=true")
            .output();
        assert_eq!(output.unwrap().status.code(), Some(2), "{variable}");
    }
}

#[test]
fn piped_json_contains_only_json() {
    let stage = Stage::new("shell-piped-json");
    stage.save("script", "get -w /app\nremovewatches /app\nls /\n");
    let script = File::open(stage.scratch.0.join("script")).unwrap();
    let output = stage
        .command(&["--output=json"])
        .stdin(script)
        .output()
        .unwrap();
    let lines = str::from_utf8(&output.stdout).unwrap().lines();
    let objects: Vec<serde_json::Value> = lines
        .map(|line| serde_json::from_str(line).expect(line))
        .collect();
    assert_eq!(objects.len(), 3);
}

#[test]
fn control_characters_in_data_are_escaped() {
    let stage = Stage::new("shell-escapes");
    let raw = "a\x1b[2J\u{9b}\x07b";
    let shown = r"a\x1b[2J\x9b\x07b";
    stage.ok(&["create", "/raw", raw]);
    for words in [
        &["grep", "a", "/raw"][..],
        &["diff", "-u", "/raw", "/app"],
        &["--output", "table", "get", "/raw"],
    ] {
        assert!(stage.run(words).text().contains(shown), "{words:?}");
    }
    Window::open(stage.command(&["get", "/raw"]), 80, 24).shows(shown);
    assert_eq!(stage.ok(&["get", "/raw"]), format!("{raw}\n"));
    assert_eq!(stage.json(&["get", "/raw"])[0]["data"], raw);
}

#[test]
fn lost_output_is_a_failure() {
    let stage = Stage::new("shell-full");
    for words in [
        &["get", "/app"][..],
        &["tree", "/"],
        &["export", "-R", "/app", "-"],
        &["--help"],
    ] {
        let full = File::options().write(true).open("/dev/full").unwrap();
        let output = stage.command(words).stdout(full).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{words:?}");
        assert!(
            String::from_utf8_lossy(&output.stderr).contains("No space left"),
            "{words:?}"
        );
    }

    assert!(
        stage
            .script(&[], b"close\nexport /app file\n")
            .refused()
            .starts_with("Not connected")
    );
}

#[test]
fn an_export_replaces_a_file_only_when_complete_and_keeps_it_private() {
    let stage = Stage::new("shell-replace");
    let file = stage.scratch.0.join("backup");
    stage.save("backup", "old");
    fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    symlink("backup", stage.scratch.0.join("latest")).unwrap();
    stage.run(&["export", "-R", "/missing", "latest"]).refused();
    assert_eq!(fs::read(&file).unwrap(), b"old");
    stage.ok(&["export", "/app", "latest"]);
    assert_eq!(fs::read(&file).unwrap(), b"hello");
    assert_eq!(
        fs::metadata(&file).unwrap().permissions().mode() & 0o777,
        0o600
    );
}

#[test]
fn help_needs_no_server_and_fits_in_80_columns() {
    for (words, expected) in [
        (&["--help"][..], "--server"),
        (&["help"], "Move a subtree"),
        (&["mv", "--help"], "Usage: mv"),
    ] {
        let port = crate::processes::free_ports(1)[0];
        let help = crate::shell_subtrees::run(port, &std::env::temp_dir(), words, b"").ok();
        assert!(
            help.contains(expected) && help.lines().all(|line| line.len() <= 80),
            "{help}"
        );
    }
}
