//! The stored archive of format version 1: it restores whole, and damaged copies of it are refused.

use super::*;
use std::collections::BTreeMap;

pub(crate) fn golden(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/golden/archive-1")
        .join(name)
}

fn files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let read = |entry: fs::DirEntry| {
        (
            entry.file_name().into_string().unwrap(),
            fs::read(entry.path()).unwrap(),
        )
    };
    fs::read_dir(dir)
        .unwrap()
        .map(Result::unwrap)
        .map(read)
        .collect()
}

fn copy() -> Scratch {
    let scratch = Scratch::new("archive");
    files(&golden("archive"))
        .iter()
        .for_each(|(name, bytes)| fs::write(scratch.0.join(name), bytes).unwrap());
    scratch
}

#[track_caller]
fn assert_not_restored(archive: &Path, options: &str, reason: &str) {
    let scratch = Scratch::new("archive-target");
    assert_refused(
        run(
            &format!("restore {options}"),
            &[&archive, &scratch.0.join("target")],
        ),
        reason,
    );
    assert!(files(&scratch.0).is_empty());
}

#[test]
fn the_stored_archive_restores_whole() {
    let archive = golden("archive");
    let scratch = Scratch::new("archive-whole");
    assert_eq!(
        run("backup --verify", &[&archive])
            .ok()
            .matches("intact")
            .count(),
        2
    );
    let config = scratch.config("extendedTypesEnabled=true");
    run("restore", &[&archive, &config]).ok();
    let server = Single::start(&config);
    let cli = |words: &[&str], input: &[u8]| shell::run(server.port, &scratch.0, words, input).ok();
    let expected = fs::read_to_string(golden("export.json")).unwrap();
    // Children that are gone have advanced the counter.
    let expected = expected.replace("\n]}", "\n],\"sequences\":{\n  \"\": 7\n}}");
    assert_eq!(cli(&["export", "-R", "/app", "-"], b""), expected);
    assert_eq!(
        server.client().exists("/app/ephemeral", false).unwrap(),
        None
    );
    assert!(cli(&["listquota", "/app"], b"").contains("count=100"));

    let subtree = run("restore --subtree /app", &[&archive, &"-"]).ok();
    assert!(
        subtree.contains(r#""container":true"#) && subtree.contains(r#""ttl_ms":1000000000000"#),
        "{subtree}"
    );
    cli(&["import", "-R", "/copy", "-"], subtree.as_bytes());
    assert_eq!(
        cli(&["export", "-R", "/copy", "-"], b""),
        expected.replace("/app", "/copy")
    );
    assert_eq!(
        export(&archive, "--subtree /app --at 0x100000003")[0]["text"],
        "first"
    );
}

#[test]
fn restored_data_is_private() {
    use std::os::unix::fs::MetadataExt;
    let scratch = Scratch::new("archive-private");
    run("restore", &[&golden("archive"), &scratch.0]).ok();
    assert_eq!(
        scratch.0.join("version-2").metadata().unwrap().mode() & 0o777,
        0o700
    );
}

#[test]
fn a_corrupt_or_incomplete_file_is_refused() {
    for (name, bytes) in files(&golden("archive")) {
        let at = if name == "snapshot.100000003" {
            "--at 0x100000003"
        } else {
            ""
        };
        let archive = copy();
        let path = archive.0.join(&name);
        let mut flipped = bytes.clone();
        flipped[bytes.len() / 2] ^= 1;

        for damaged in [
            Some(&flipped[..]),
            Some(&bytes[..bytes.len() - 2]),
            Some(&[]),
            None,
        ] {
            damaged
                .map_or_else(|| fs::remove_file(&path), |bytes| fs::write(&path, bytes))
                .unwrap();
            let before = files(&archive.0);

            assert_not_restored(&archive.0, at, &name);
            assert_refused(run("backup --verify", &[&archive.0]), &name);
            if damaged != Some(&flipped[..]) {
                assert_refused(run("backup --status", &[&archive.0]), &name);
            }
            assert_eq!(files(&archive.0), before);
        }
    }
}

#[test]
fn a_manifest_survives_other_line_ends_and_encodings() {
    let archive = copy();
    let manifest = archive.0.join("manifest.json");
    let text = fs::read_to_string(&manifest).unwrap();
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = |bytes: fn(u16) -> [u8; 2]| Vec::from_iter(windows.encode_utf16().flat_map(bytes));
    let with_bom = format!("\u{feff}{text}");
    for bytes in [
        windows[3..].into(),
        with_bom.into_bytes(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
    ] {
        fs::write(&manifest, bytes).unwrap();
        assert_eq!(export(&archive.0, "--subtree /app")[0]["text"], "second");
    }
}

#[test]
fn a_time_can_be_pasted_from_txnlog_date_or_a_log() {
    let in_zone = |zone: &str, mut command: Command| {
        let output = command.env("TZ", zone).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap())
    };

    let zone = "IST-5:30";
    let [transactions, _] = in_zone(zone, command("txnlog", &[&golden("archive/log.100000007")]));
    let from_txnlog = transactions
        .lines()
        .rev()
        .find_map(|line| line.split_once(" session "))
        .unwrap()
        .0;
    let mut date = Command::new("date");
    date.env("LC_ALL", "C").arg("--date=@1798182151");
    let [from_date, _] = in_zone(zone, date);

    for (at, time) in [
        (from_txnlog, "2026-12-25T07:02:3"),
        (&from_date, "2026-12-25T07:02:31.000Z"),
        ("2026-12-25 12:32:31,250", "2026-12-25T07:02:31.250Z"),
        ("2026-12-25 07:02:31 +0000", "2026-12-25T07:02:31.000Z"),
    ] {
        let [_, notes] = in_zone(
            zone,
            command(
                "restore --subtree /app --at",
                &[&at, &golden("archive"), &"-"],
            ),
        );
        assert!(notes.contains(&format!("--at is {time}")), "{at}: {notes}");
    }

    assert_refused(
        run(
            "restore --subtree / --at",
            &[&"99999d ago", &golden("archive"), &"-"],
        ),
        "outside the archive",
    );
}

#[test]
fn replace_moves_the_data_of_a_stopped_server_aside() {
    let archive = golden("archive");
    let scratch = Scratch::new("archive-replace");
    let config = scratch.config(&format!("dataLogDir={}/logs", scratch.0.display()));
    let server = Single::start(&config);
    server
        .client()
        .create("/replaced", "", oxkeeper_client::CreateMode::Persistent)
        .unwrap();
    assert_refused(
        run("restore --replace", &[&archive, &config]),
        "another server uses",
    );
    server.stop();
    let log = fs::read(scratch.0.join("logs/version-2/log.1")).unwrap();

    let printed = run("restore --replace", &[&archive, &config]).ok();
    let dirs = printed
        .trim()
        .split_once("the replaced files are in ")
        .expect(&printed)
        .1;
    let (snapshots, logs) = dirs.split_once(" and ").expect(dirs);
    assert!(Path::new(snapshots).join("snapshot.0").exists());
    assert_eq!(fs::read(Path::new(logs).join("log.1")).unwrap(), log);
    let nodes = tree(&Single::start(&config).client());
    assert!(nodes.contains_key("/app") && !nodes.contains_key("/replaced"));
    assert_refused(
        run("restore --replace", &[&archive, &config]),
        "with --epoch 201",
    );
    run("restore --replace --epoch 201", &[&archive, &config]).ok();
}

#[test]
fn a_foreign_archive_is_refused() {
    let archive = copy();
    let manifest = archive.0.join("manifest.json");
    let text = fs::read_to_string(&manifest).unwrap();

    for (text, reason) in [
        (
            text.replace(r#""version": 1"#, r#""version": 2"#),
            "format version 2",
        ),
        (
            text.replace(r#""highest_epoch": 1"#, r#""highest_epoch": 2"#),
            "checksum does not match",
        ),
        (
            r#"{"name": "a web app", "version": "1.0"}"#.into(),
            "was not written by",
        ),
    ] {
        fs::write(&manifest, text).unwrap();
        assert_not_restored(&archive.0, "", reason);
    }

    fs::remove_file(manifest).unwrap();
    let trio = Trio::new("archive-foreign", |_, text, _| text);
    let before = files(&archive.0);
    assert_refused(
        run("backup", &[&trio.config(1), &archive.0]),
        "is not an archive and not empty",
    );
    assert_eq!(files(&archive.0), before);
}

#[test]
fn a_point_outside_the_archive_is_refused() {
    for (options, reason) in [
        (
            "--at 2001-01-01T00:00:00Z",
            "outside the archive. Nearest for --at: 0x100000003",
        ),
        ("--at 2999-01-01T00:00:00+01:00", "outside the archive"),
        ("--at 0x100000004", "before it and 0x100000006"),
        ("--at 0x200000001", "outside the archive"),
        ("--at 2026-01-01T00:00:00", "has no zone"),
        ("--at 0xffffffffffffffff", "expected a zxid"),
        ("--epoch 1", "must be above 1"),
        ("--subtree /absent", "is missing"),
        ("--subtree /app/ephemeral", "ephemeral at"),
        ("--subtree app", "--subtree app:"),
    ] {
        assert_not_restored(&golden("archive"), options, reason);
    }
}

#[test]
fn incident_records_do_not_count_as_data() {
    let scratch = Scratch::new("archive-incidents");
    let target = scratch.0.join("emptied");
    let records = scratch.0.join("emptied/.incidents");
    std::fs::create_dir_all(&records).unwrap();
    std::fs::write(records.join("events.jsonl"), "{}\n").unwrap();
    run("restore", &[&golden("archive"), &target]).ok();
    assert!(
        target.join("version-2/currentEpoch").exists() && records.join("events.jsonl").exists()
    );
}

#[test]
fn a_restore_overwrites_nothing() {
    let archive = golden("archive");
    let scratch = Scratch::new("archive-over");
    let used = scratch.0.join("used");
    run("restore", &[&archive, &used]).ok();
    let before = files(&used.join("version-2"));

    let config = scratch.config(&format!("dataLogDir={}", used.display()));
    for target in [&used, &used.join("version-2"), &config] {
        assert_refused(
            run("restore --epoch 5", &[&archive, target]),
            "already holds data",
        );
    }
    assert_refused(
        run(
            "restore --subtree /",
            &[&archive, &used.join("version-2/currentEpoch")],
        ),
        "already exists",
    );
    assert_eq!(files(&used.join("version-2")), before);

    assert_refused(
        run("restore", &[&archive, &scratch.0.join("data/version-2")]),
        "name its parent",
    );
    for target in ["-".into(), scratch.0.join("app.json")] {
        assert_refused(run("restore", &[&archive, &target]), "add --subtree");
    }
    assert!(!scratch.0.join("data").exists());
}
