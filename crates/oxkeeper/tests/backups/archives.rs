//! The stored archive of format version 1: it restores whole, and damaged copies of it are refused.

use super::*;
use std::collections::BTreeMap;

fn golden(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/archive-1").join(name)
}

fn files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let read = |entry: fs::DirEntry| (entry.file_name().into_string().unwrap(), fs::read(entry.path()).unwrap());
    fs::read_dir(dir).unwrap().map(Result::unwrap).map(read).collect()
}

fn copy() -> Scratch {
    let scratch = Scratch::new("archive");
    files(&golden("archive")).iter().for_each(|(name, bytes)| fs::write(scratch.0.join(name), bytes).unwrap());
    scratch
}

#[track_caller]
fn assert_not_restored(archive: &Path, options: &str, reason: &str) {
    let scratch = Scratch::new("archive-target");
    assert_refused(run(&format!("restore {options}"), &[&archive, &scratch.0.join("target")]), reason);
    assert!(files(&scratch.0).is_empty());
}

#[test]
fn the_stored_archive_restores_whole() {
    let (archive, scratch) = (golden("archive"), Scratch::new("archive-whole"));
    assert_eq!(run("backup --verify", &[&archive]).ok().matches("intact").count(), 2);
    let config = scratch.config("extendedTypesEnabled=true");
    run("restore", &[&archive, &config]).ok();
    let server = Single::start(&config);
    let cli = |words: &[&str], input: &[u8]| shell::run(server.port, &scratch.0, words, input).ok();
    let expected = fs::read_to_string(golden("export.json")).unwrap();
    assert_eq!(cli(&["export", "-R", "/app", "-"], b""), expected);
    assert_eq!(server.client().exists("/app/ephemeral", false).unwrap(), None);
    assert!(cli(&["listquota", "/app"], b"").contains("count=100"));

    let subtree = run("restore --subtree /app", &[&archive, &"-"]).ok();
    assert!(subtree.contains(r#""container":true"#) && subtree.contains(r#""ttl_ms":1000000000000"#), "{subtree}");
    cli(&["import", "-R", "/copy", "-"], subtree.as_bytes());
    assert_eq!(cli(&["export", "-R", "/copy", "-"], b""), expected.replace("/app", "/copy"));
    assert_eq!(export(&archive, "--subtree /app --at 0x100000003")[0]["text"], "first");
}

#[test]
fn restored_data_is_private() {
    use std::os::unix::fs::MetadataExt;
    let scratch = Scratch::new("archive-private");
    run("restore", &[&golden("archive"), &scratch.0]).ok();
    assert_eq!(scratch.0.join("version-2").metadata().unwrap().mode() & 0o777, 0o700);
}

#[test]
fn a_corrupt_or_incomplete_file_is_refused() {
    for (name, bytes) in files(&golden("archive")) {
        let at = if name == "snapshot.100000003" { "--at 0x100000003" } else { "" };
        let archive = copy();
        let path = archive.0.join(&name);
        let mut flipped = bytes.clone();
        flipped[bytes.len() / 2] ^= 1;
        for damaged in [Some(&flipped[..]), Some(&bytes[..bytes.len() - 2]), Some(&[]), None] {
            damaged.map_or_else(|| fs::remove_file(&path), |bytes| fs::write(&path, bytes)).unwrap();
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
fn a_foreign_archive_is_refused() {
    let archive = copy();
    let manifest = archive.0.join("manifest.json");
    let text = fs::read_to_string(&manifest).unwrap();
    for (text, reason) in [
        (text.replace(r#""version": 1"#, r#""version": 2"#), "format version 2"),
        (text.replace(r#""highest_epoch": 1"#, r#""highest_epoch": 2"#), "checksum does not match"),
        (r#"{"name": "a web app", "version": "1.0"}"#.into(), "was not written by"),
    ] {
        fs::write(&manifest, text).unwrap();
        assert_not_restored(&archive.0, "", reason);
    }
    fs::remove_file(manifest).unwrap();
    let (trio, before) = (Trio::new("archive-foreign", |_, text, _| text), files(&archive.0));
    assert_refused(run("backup", &[&trio.config(1), &archive.0]), "is not an archive and not empty");
    assert_eq!(files(&archive.0), before);
}

#[test]
fn a_point_outside_the_archive_is_refused() {
    for (options, reason) in [
        ("--at 2001-01-01T00:00:00Z", "outside the archive. Nearest for --at: 0x100000003"),
        ("--at 2999-01-01T00:00:00+01:00", "outside the archive"),
        ("--at 0x100000004", "before it and 0x100000006"),
        ("--at 0x200000001", "outside the archive"),
        ("--at 2026-01-01T00:00:00", "with its UTC offset"),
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
fn a_restore_overwrites_nothing() {
    let (archive, scratch) = (golden("archive"), Scratch::new("archive-over"));
    let used = scratch.0.join("used");
    run("restore", &[&archive, &used]).ok();
    let before = files(&used.join("version-2"));
    let config = scratch.config(&format!("dataLogDir={}", used.display()));
    for target in [&used, &used.join("version-2"), &config] {
        assert_refused(run("restore --epoch 5", &[&archive, target]), "already holds data");
    }
    assert_refused(run("restore --subtree /", &[&archive, &used.join("version-2/currentEpoch")]), "already exists");
    assert_eq!(files(&used.join("version-2")), before);
    assert_refused(run("restore", &[&archive, &scratch.0.join("data/version-2")]), "name its parent");
    for target in ["-".into(), scratch.0.join("app.json")] {
        assert_refused(run("restore", &[&archive, &target]), "add --subtree");
    }
    assert!(!scratch.0.join("data").exists());
}
