//! The file tools match ZooKeeper's output, exit codes and resulting files, on intact, torn and
//! corrupt files of both servers.
//!
//! `golden/tools.txt` records what 3.9.5's classes did. With OXKEEPER_TOOLS_JAVA set to their class
//! path, they are run again and must match. With TEST_RECORD=1 as well, Oxkeeper's
//! files are regenerated and the record is rewritten.

use crate::processes::{Scratch, Single, eventually};
use oxkeeper_client::blocking::Client;
use oxkeeper_client::{CreateMode, MultiOp};
use oxkeeper_launcher::records;
use oxkeeper_proto::client::CheckVersionRequest;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, SystemTime};

/// Files written by Apache ZooKeeper 3.9.5 and 3.8.0, and by us.
const JAVA_FILES: &str = "../oxkeeper-storage/tests/golden";
const OWN_FILES: &str = "tests/golden/files";
const RECORDED: &str = "tests/golden/tools.txt";

const CLASSES: &[(&str, &str)] = &[
    ("zkTxnLogToolkit.sh", "persistence.TxnLogToolkit"),
    ("zkSnapShotToolkit.sh", "SnapshotFormatter"),
    ("zkSnapshotComparer.sh", "SnapshotComparer"),
    (
        "zkSnapshotRecursiveSummaryToolkit.sh",
        "SnapshotRecursiveSummary",
    ),
    ("log-chopper", "util.LogChopper"),
];

/// Each command runs in a directory with copies of the files that it names. A suffix modifies the
/// copy: `-N` removes the last N bytes, `^N` flips a bit of byte N, and `0N` zeroes everything from
/// byte N.
const CASES: &[&str] = &[
    "zkTxnLogToolkit.sh",
    "zkTxnLogToolkit.sh -h",
    "zkTxnLogToolkit.sh -q {3.9.5/log.1}",
    "zkTxnLogToolkit.sh -z",
    "zkTxnLogToolkit.sh nowhere",
    "zkTxnLogToolkit.sh {3.9.5/snapshot.1c}",
    "zkTxnLogToolkit.sh {3.9.5/log.1}",
    "zkTxnLogToolkit.sh -d {3.8.0/log.1}",
    "zkTxnLogToolkit.sh {own-3.9.5/none/log.b}",
    "zkTxnLogToolkit.sh {own-3.9.5/null-data/log.1}",
    "zkTxnLogToolkit.sh {3.9.5/reconfig/log.100000001}",
    "zkTxnLogToolkit.sh {ours/log.1}",
    "zkTxnLogToolkit.sh {3.9.5/log.1 -5000}",
    "zkTxnLogToolkit.sh {3.9.5/log.1 -7180}",
    "zkTxnLogToolkit.sh {3.9.5/log.1 01000}",
    "zkTxnLogToolkit.sh {3.9.5/log.1 ^20}",
    "zkTxnLogToolkit.sh {3.9.5/log.1 ^24}",
    "zkTxnLogToolkit.sh {3.9.5/log.1 ^170}",
    "zkTxnLogToolkit.sh {3.9.5/log.1 ^181}",
    "zkTxnLogToolkit.sh -r {3.9.5/log.1}",
    "zkTxnLogToolkit.sh -r -y {3.9.5/log.1 ^170}",
    "zkTxnLogToolkit.sh -ryv {ours/log.1 ^170}",
    "zkTxnLogToolkit.sh --recover {3.9.5/log.1 ^170} < x\\nyes\\n",
    "zkTxnLogToolkit.sh -r {3.9.5/log.1 ^170} < No\\n",
    "zkTxnLogToolkit.sh -r {3.9.5/log.1 ^170} < a\\n",
    "zkTxnLogToolkit.sh -r {3.9.5/log.1 ^170} < ",
    "zkTxnLogToolkit.sh -r {3.9.5/snapshot.1c}",
    "zkTxnLogToolkit.sh -c -z 5 {3.9.5/log.1}",
    "zkTxnLogToolkit.sh --chop --zxid=0x10 {own-3.9.5/none/log.b}",
    "zkTxnLogToolkit.sh {ours/log.1} -c -z 0x3",
    "zkTxnLogToolkit.sh -c -z 0x100 {3.9.5/log.1}",
    "zkTxnLogToolkit.sh -c -z 0 {3.9.5/log.1}",
    "zkTxnLogToolkit.sh -c -z x {3.9.5/log.1}",
    "zkTxnLogToolkit.sh -c -z 9 {3.9.5/log.1 ^170}",
    "zkTxnLogToolkit.sh -c -z 9 {3.9.5/snapshot.0}",
    "log-chopper",
    "log-chopper 5 {3.9.5/log.1} copy",
    "log-chopper 0x100 {3.9.5/log.1} copy",
    "log-chopper 0x100000002 {3.9.5/reconfig/log.100000001} copy",
    "zkSnapShotToolkit.sh",
    "zkSnapShotToolkit.sh -h",
    "zkSnapShotToolkit.sh -d -json {3.9.5/snapshot.0}",
    "zkSnapShotToolkit.sh {3.9.5/snapshot.1c}",
    "zkSnapShotToolkit.sh -d {3.8.0/snapshot.1c.gz}",
    "zkSnapShotToolkit.sh -json {own-3.9.5/snappy/snapshot.1d.snappy}",
    "zkSnapShotToolkit.sh -d {own-3.9.5/gz/snapshot.19.gz}",
    "zkSnapShotToolkit.sh {ours/snapshot.gz}",
    "zkSnapShotToolkit.sh -json {ours/snapshot.gz}",
    "zkSnapShotToolkit.sh {own-3.9.5/gz/snapshot.19.gz ^495}",
    "zkSnapShotToolkit.sh {3.9.5/snapshot.1c -300}",
    "zkSnapShotToolkit.sh {3.9.5/snapshot.1c -30}",
    "zkSnapShotToolkit.sh {3.9.5/snapshot.0 ^60}",
    "zkSnapShotToolkit.sh {3.9.5/log.1}",
    "zkSnapshotRecursiveSummaryToolkit.sh",
    "zkSnapshotRecursiveSummaryToolkit.sh {ours/snapshot.gz} / 0",
    "zkSnapshotRecursiveSummaryToolkit.sh {ours/snapshot.gz} / 1",
    "zkSnapshotRecursiveSummaryToolkit.sh {own-3.9.5/none/snapshot.19} /a 0",
    "zkSnapshotRecursiveSummaryToolkit.sh {3.9.5/snapshot.1c} /nowhere 0",
    "zkSnapshotRecursiveSummaryToolkit.sh {3.9.5/snapshot.1c} / x",
    "zkSnapshotComparer.sh",
    "zkSnapshotComparer.sh -l {3.9.5/snapshot.0} -r {3.9.5/snapshot.1c} -b x -n 1",
    "zkSnapshotComparer.sh -l {3.9.5/snapshot.0} -r {3.9.5/snapshot.1c} -b 0 -n 0",
    "zkSnapshotComparer.sh --left {own-3.9.5/none/snapshot.19} --right {ours/snapshot.gz} --bytes \
     3 --nodes 2 -d",
    "zkSnapshotComparer.sh -i -l {3.9.5/snapshot.0} -r {3.9.5/snapshot.1c} -b 1 -n 1 < \
     \\n/m\\n/none\\n7\\nx\\n1\\n\\n\\n\\n",
    "zkSnapshotComparer.sh -i -l {3.9.5/snapshot.0} -r {3.9.5/snapshot.1c} -b 1 -n 1 < ",
];

/// Java 20 and later put a narrow space before AM and PM. Oxkeeper prints the plain one of Java 17,
/// which scripts expect.
fn printed(stdout: Vec<u8>, is_java: bool) -> String {
    let text = String::from_utf8(stdout).unwrap();
    if is_java {
        text.replace('\u{202f}', " ")
    } else {
        text
    }
}

#[test]
fn the_tools_match_zookeepers() {
    let scratch = Scratch::new("file-tools");
    let java = std::env::var("OXKEEPER_TOOLS_JAVA").ok();
    let records = java.is_some() && std::env::var("TEST_RECORD").is_ok();
    if records {
        write_own_files(&scratch);
    }

    let recorded = std::fs::read_to_string(RECORDED).unwrap_or_default();
    let mut written = String::new();
    let mut wrong = String::new();
    for (number, case) in CASES.iter().enumerate() {
        let expected = java.as_ref().map(|classes| {
            play(
                &scratch.0.join(format!("java{number}")),
                case,
                Some(classes),
                None,
            )
        });
        let known = recorded
            .split("\n=== ")
            .find_map(|part| part.strip_prefix(case)?.strip_prefix('\n'));
        if let (Some(expected), false) = (&expected, records) {
            assert_eq!(
                known,
                Some(expected.as_str()),
                "Java no longer does what is recorded: {case}"
            );
        }

        let expected = expected
            .as_deref()
            .or(known)
            .unwrap_or_else(|| panic!("not recorded: {case}"));
        let traced = expected.contains(&format!("error: {TRACED}\n"));
        let ours = play(
            &scratch.0.join(format!("ours{number}")),
            case,
            None,
            Some(traced),
        );
        if ours != expected {
            let differing = ours.lines().zip(expected.lines()).find(|(a, b)| a != b);
            writeln!(
                wrong,
                "{case}\n  ours, and theirs: {differing:?}\n{ours}\n---\n{expected}\n"
            )
            .unwrap();
        }

        write!(written, "\n=== {case}\n{expected}").unwrap();
    }

    if records {
        std::fs::write(RECORDED, written).unwrap();
    }
    assert!(wrong.is_empty(), "{wrong}");
}

/// Runs a command in its own directory, and returns its output, exit code and resulting files.
/// `traced` is whether Java prints a stack trace, if that is known.
fn play(dir: &Path, case: &str, java: Option<&str>, traced: Option<bool>) -> String {
    std::fs::create_dir_all(dir).unwrap();
    let (line, input) = case.split_once(" < ").unwrap_or((case, ""));
    let mut words = Vec::new();
    let mut given = Vec::new();
    for (at, part) in line.split(['{', '}']).enumerate() {
        if at % 2 == 0 {
            words.extend(part.split_whitespace().map(str::to_owned));
        } else {
            let name = put(dir, part);
            words.push(name.clone());
            given.push(name);
        }
    }

    let mut command = command(dir, &words[0], java);
    command
        .args(&words[1..])
        .current_dir(dir)
        .env("TZ", "UTC")
        .env("LC_ALL", "C.UTF-8");
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // It may have exited without reading.
    let _ = child
        .stdin
        .take()
        .unwrap()
        .write_all(input.replace("\\n", "\n").as_bytes());
    let Output {
        status,
        stdout,
        stderr,
    } = child.wait_with_output().unwrap();

    // Parts of a multi are printed raw, including zero bytes.
    let mut text = steady(&printed(stdout, java.is_some())).replace('\0', "\\0");
    let said = String::from_utf8_lossy(&stderr);
    // Oxkeeper warns of corruption that Java does not check for.
    let is_extra = |line: &str| {
        line.starts_with("SLF4J") || line.starts_with("warning: the output may be wrong")
    };
    let said: Vec<&str> = said.lines().filter(|line| !is_extra(line)).collect();
    // Java's stack trace and Oxkeeper's message differ, so only their presence is compared.
    let is_traced = traced.unwrap_or_else(|| {
        said.iter()
            .any(|line| line.starts_with("Exception in thread"))
    });
    let said = if is_traced && !said.is_empty() {
        TRACED.to_owned()
    } else {
        said.join("\n")
    };
    let said = said.replace(dir.to_str().unwrap(), "DIR");
    let said = said.trim_end();

    write!(
        text,
        "\n--- exit {}, error: {said}\n",
        status.code().unwrap()
    )
    .unwrap();

    let mut left: Vec<PathBuf> = std::fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    left.sort();
    for path in left.iter().filter(|path| path.is_file()) {
        let name = path.file_name().unwrap().to_str().unwrap();
        let bytes = std::fs::read(path).unwrap();
        if !given.iter().any(|given| given == name) {
            writeln!(
                text,
                "--- left {name}: {} bytes, {:x}",
                bytes.len(),
                sum(&bytes)
            )
            .unwrap();
        }
    }

    text
}

/// Replaces a stack trace in the record.
const TRACED: &str = "(why)";

fn command(dir: &Path, tool: &str, java: Option<&str>) -> Command {
    if let Some(classes) = java {
        let class = CLASSES.iter().find(|(name, _)| *name == tool).unwrap().1;
        let mut command = Command::new("java");
        command
            // Java 25 would warn about Snappy's library.
            .arg("--enable-native-access=ALL-UNNAMED")
            .args(["-XX:TieredStopAtLevel=1", "-cp", classes])
            .arg(format!("org.apache.zookeeper.server.{class}"));
        return command;
    }

    let program = env!("CARGO_BIN_EXE_oxkeeper");
    if !tool.ends_with(".sh") {
        let mut command = Command::new(program);
        command.arg(tool);
        return command;
    }

    let link = dir.join("bin").join(tool);
    std::fs::create_dir_all(link.parent().unwrap()).unwrap();
    std::os::unix::fs::symlink(program, &link).unwrap();
    Command::new(link)
}

/// Copies a file, and applies the modification in its suffix.
fn put(dir: &Path, what: &str) -> String {
    let (file, change) = what.split_once(' ').unwrap_or((what, ""));
    let source = match file.strip_prefix("ours/") {
        Some(own) => Path::new(OWN_FILES).join(own),
        None => Path::new(JAVA_FILES).join(file),
    };
    let mut bytes =
        std::fs::read(&source).unwrap_or_else(|error| panic!("{}: {error}", source.display()));

    let number = change
        .get(1..)
        .map(|digits| digits.parse::<usize>().unwrap());
    match (change.get(..1), number) {
        (Some("-"), Some(cut)) => bytes.truncate(bytes.len() - cut),
        (Some("^"), Some(at)) => bytes[at] ^= 1,
        (Some("0"), Some(at)) => bytes[at..].fill(0),
        _ => {}
    }

    let name = source.file_name().unwrap().to_str().unwrap().to_owned();
    // The tools derive a snapshot's zxid and compression from its name.
    let name = if name == "snapshot.gz" {
        "snapshot.99.gz".to_owned()
    } else {
        name
    };
    std::fs::write(dir.join(&name), bytes).unwrap();
    name
}

/// Removes what varies between runs: durations, and the timestamp of a JSON report.
fn steady(text: &str) -> String {
    let line = |line: &str| match line.split_once("\"timestamp\":") {
        Some((before, behind)) => {
            format!(
                "{before}\"timestamp\":{}",
                behind.trim_start_matches(|c: char| c.is_ascii_digit())
            )
        }
        None => match line
            .strip_suffix(" seconds")
            .and_then(|line| line.rsplit_once(' '))
        {
            Some((before, _)) => format!("{before} N seconds"),
            None => line.to_owned(),
        },
    };
    text.split('\n').map(line).collect::<Vec<_>>().join("\n")
}

/// FNV-1a.
fn sum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |sum, byte| {
        (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
    })
}

/// Writes a log and a snapshot with every kind of transaction, and enough children to show the
/// order of Java's hash tables.
fn write_own_files(scratch: &Scratch) {
    let server = Single::start(
        &scratch.config("snapCount=200\nsnapshot.compression.method=gz\nextendedTypesEnabled=true"),
    );
    let client = server.client();
    let staying = server.client();

    let make = |client: &Client, path: &str, mode| client.create(path, "data", mode).unwrap();
    make(&client, "/a", CreateMode::Persistent);
    make(&client, "/a/gone-", CreateMode::EphemeralSequential);
    make(&staying, "/a/stays", CreateMode::Ephemeral);
    make(&client, "/container", CreateMode::Container);
    let acl = client.get_acl("/a").unwrap().0;
    client
        .create_ttl(
            "/ttl",
            Some("ü".as_bytes()),
            &acl,
            CreateMode::PersistentWithTtl,
            3_600_000,
        )
        .unwrap();

    client.set("/a", "changed\n, and more}", -1).unwrap();
    client.create("/a", "", CreateMode::Persistent).unwrap_err();
    client.set_acl("/a", &acl, -1).unwrap();

    let parts = [
        MultiOp::Check(CheckVersionRequest {
            path: "/a".into(),
            version: -1,
        }),
        MultiOp::SetData(records::set("/a", Some(b"multi"))),
        MultiOp::Delete(records::delete("/ttl", 7)),
    ];
    client.multi(&parts[..2]).unwrap();
    client.multi(&parts).unwrap();
    client.delete("/ttl", -1).unwrap();
    client.close().unwrap();

    make(&staying, "/wide", CreateMode::Persistent);
    let data = scratch.0.join("data/version-2");
    let snapshots = || {
        let names = std::fs::read_dir(&data)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names
            .filter(|name| name.starts_with("snapshot.") && name != "snapshot.0.gz")
            .collect::<Vec<_>>()
    };

    for n in 0.. {
        if !snapshots().is_empty() {
            break;
        }
        make(
            &staying,
            &format!("/wide/{}{n}", ["node-", "ü", "中"][n % 3]),
            CreateMode::Persistent,
        );
    }
    eventually("a snapshot is there", || !snapshots().is_empty());
    drop(server);

    std::fs::create_dir_all(OWN_FILES).unwrap();
    std::fs::copy(
        data.join(&snapshots()[0]),
        Path::new(OWN_FILES).join("snapshot.gz"),
    )
    .unwrap();
    let mut log = std::fs::read(data.join("log.1")).unwrap();
    log.truncate(4096);
    std::fs::write(Path::new(OWN_FILES).join("log.1"), log).unwrap();
}

/// ZooKeeper reports a failure here although the copy is complete (TL082).
#[test]
fn a_log_that_is_chopped_at_its_last_transaction_is_whole() {
    let scratch = Scratch::new("file-chop");
    let name = put(&scratch.0, "3.9.5/log.1");
    let output = command(&scratch.0, "zkTxnLogToolkit.sh", None)
        .args(["-c", "-z", "0x1c"])
        .arg(scratch.0.join(&name))
        .output();
    let said = String::from_utf8(output.unwrap().stdout).unwrap();
    assert!(
        said.ends_with("EOF reached after 28 txns.\nChopping at 1c new log has 28 records\n"),
        "{said}"
    );
    let [whole, copy] = [name, "log.1.chopped28".to_owned()]
        .map(|name| std::fs::read(scratch.0.join(name)).unwrap());
    assert!(whole.starts_with(&copy) && whole[copy.len()..].iter().all(|byte| *byte == 0));
}

#[test]
fn cleanup_removes_and_lists_the_same_files_as_zookeeper() {
    // Five snapshots with their logs.
    let scratch = Scratch::new("file-cleanup");
    let java = std::env::var("OXKEEPER_TOOLS_JAVA").ok();
    for classes in [None].into_iter().chain(java.map(Some)) {
        let dir = scratch
            .0
            .join(if classes.is_some() { "java" } else { "ours" });
        let data = dir.join("data/version-2");
        std::fs::create_dir_all(&data).unwrap();
        let modified = SystemTime::UNIX_EPOCH + Duration::from_secs(1_795_483_390);
        for zxid in [1, 5, 9, 0xd, 0x11] {
            for (name, source) in [("log", "log.1"), ("snapshot", "snapshot.0")] {
                let path = data.join(format!("{name}.{zxid:x}"));
                std::fs::copy(Path::new(JAVA_FILES).join("3.9.5").join(source), &path).unwrap();
                std::fs::File::options()
                    .write(true)
                    .open(&path)
                    .unwrap()
                    .set_modified(modified)
                    .unwrap();
            }
        }
        std::fs::write(
            dir.join("zoo.cfg"),
            format!("dataDir={}\n", dir.join("data").display()),
        )
        .unwrap();

        // Three are kept.
        let mut command = match &classes {
            Some(classes) => {
                let mut command = Command::new("java");
                command
                    .args(["-cp", classes, "org.apache.zookeeper.server.PurgeTxnLog"])
                    .arg(dir.join("data"));
                command
            }
            None => command(&dir, "zkCleanup.sh", None),
        };
        let output = command
            .args(["-n", "3"])
            .env("ZOOCFGDIR", &dir)
            .env("TZ", "UTC")
            .env("LC_ALL", "C.UTF-8")
            .output();

        // The other two are removed. The log that covers the oldest kept snapshot stays.
        let output = output.unwrap();
        let said = printed(output.stdout, classes.is_some()).replace(data.to_str().unwrap(), "DIR");
        let mut said: Vec<&str> = said.lines().collect();
        said.sort_unstable();
        let line = |name| format!("Removing file: Nov 24, 2026, 1:23:10 AM\tDIR/{name}");
        let expected = ["log.1", "log.5", "snapshot.1", "snapshot.5"].map(line);
        assert_eq!(
            (said, output.status.code()),
            (expected.iter().map(String::as_str).collect(), Some(0)),
            "{classes:?}"
        );

        let mut left: Vec<_> = std::fs::read_dir(&data)
            .unwrap()
            .map(|entry| entry.unwrap().file_name())
            .collect();
        left.sort_unstable();
        assert_eq!(
            left,
            [
                "log.11",
                "log.9",
                "log.d",
                "snapshot.11",
                "snapshot.9",
                "snapshot.d"
            ]
        );
    }

    // A separate dataLogDir is purged too.
    let dir = scratch.0.join("apart");
    std::fs::create_dir_all(&dir).unwrap();
    std::fs::write(dir.join("zoo.cfg"), "dataLogDir=/nowhere\ndataDir=/\n").unwrap();
    let output = command(&dir, "zkCleanup.sh", None)
        .arg("--config")
        .arg(&dir)
        .args(["-n", "3"])
        .output()
        .unwrap();
    assert_eq!(
        String::from_utf8_lossy(&output.stderr),
        "Path '/nowhere' does not exist. \n"
    );
}
