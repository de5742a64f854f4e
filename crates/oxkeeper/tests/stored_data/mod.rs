//! Data directories, a JSON export and an archive written by earlier releases still open, with
//! nothing missing.

use crate::processes::*;
use oxkeeper_server::storage::{Dirs, OverlayDisk, RealDisk, RecoverOptions, recover_member};
use oxkeeper_storage::recovery::identity::HistoryRecord;
use oxkeeper_types::node::Owner;
use oxkeeper_types::{Millis, ServerId};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/release-0.1.0");

#[test]
fn an_ensemble_serves_the_old_data_directory_and_imports_the_old_export() {
    let fixture = Path::new(FIXTURE);
    let mut trio = Trio::new("stored-data", |_, text, _| {
        text + "extendedTypesEnabled=true\n"
    });
    for id in 1..=3 {
        let copy = Command::new("cp")
            .arg("-R")
            .arg(fixture.join("version-2"))
            .arg(trio.data(id))
            .status();
        assert!(copy.unwrap().success());
        trio.start_again(id);
    }
    let (leader, _) = trio.wait_for_leader(3);
    let port = trio.port(leader);
    let arguments = [env!("CARGO_BIN_EXE_oxkeeper"), &port.to_string()];
    let dump = Command::new("sh")
        .arg(fixture.join("dump.sh"))
        .args(arguments)
        .output()
        .unwrap();
    assert!(dump.status.success(), "{dump:?}");
    assert_eq!(
        String::from_utf8(dump.stdout).unwrap(),
        std::fs::read_to_string(fixture.join("expected.txt")).unwrap()
    );

    shell::run(
        port,
        trio.dir(),
        &["import", "-R", "/copy", &format!("{FIXTURE}/export.json")],
        b"",
    )
    .ok();
    let client = trio.client(leader);
    let nodes = tree(&client);
    let copies: Vec<_> = nodes
        .iter()
        .filter(|(path, _)| path.starts_with("/copy"))
        .collect();
    assert_eq!(copies.len(), 13, "all but the ephemeral nodes");
    for (path, data) in copies {
        let original = path.replace("/copy", "/app");
        assert_eq!(*data, nodes[&original], "{path}");
        assert_eq!(
            client.get_acl(path).unwrap().0,
            client.get_acl(&original).unwrap().0,
            "{path}"
        );
    }
    drop(client);
    trio.stop();
}

/// Clients cannot see TTLs and container flags.
#[test]
fn node_types_and_digests_survive_in_the_snapshot_and_the_log() {
    let mut options = RecoverOptions {
        epochs: true,
        heals: true,
        ..RecoverOptions::default()
    };
    options.tree.owner_rules.extended_types = true;

    let disk = Arc::new(OverlayDisk::new(Arc::new(RealDisk)));
    let recovered = recover_member(disk, &Dirs::new(Path::new(FIXTURE), None), &options).unwrap();
    assert_eq!(recovered.report.findings(), []);

    for source in ["snapshot", "log"] {
        let owner = |name| {
            recovered
                .tree
                .node(&format!("/app/{source}/{name}"))
                .unwrap()
                .owner()
        };
        assert_eq!(
            owner("ttl"),
            Owner::Ttl {
                ttl_ms: 1_000_000_000_000
            }
        );
        assert_eq!(owner("container"), Owner::Container);
        assert!(matches!(owner("ephemeral"), Owner::Session(_)));
    }
}

#[test]
fn the_history_record_incidents_and_archive_identity_of_release_0_1_1_are_read() {
    let fixture = Path::new(FIXTURE).with_file_name("release-0.1.1");
    let mut trio = Trio::new("stored-history", |_, text, _| text);
    let sources = ["version-2", ".incidents"].map(|name| fixture.join(name));
    assert!(
        Command::new("cp")
            .arg("-R")
            .args(sources)
            .arg(trio.data(1))
            .status()
            .unwrap()
            .success()
    );
    trio.start_all();
    trio.wait_for_leader(3);
    let record = |dir: &Path| std::fs::read_to_string(dir.join("version-2/.history")).unwrap();
    assert!(record(&trio.data(2)).contains("history=7c5909e7039ced16-0-00000000\n"));
    for kept in [
        "directory=4a93d4301a2dfb7\n",
        "terms=1:3f693f91307e0975:0:1,2:5b772048e0fb74cb:100000005:0,",
    ] {
        assert!(
            record(&trio.data(1)).contains(kept),
            "{}",
            record(&trio.data(1))
        );
    }
    let cli = |words: &[&str]| shell::run(trio.port(1), trio.dir(), words, b"").ok();
    assert!(cli(&["changes", "/second"]).contains("from 127.0.0.1:45480"));
    assert!(cli(&["events"]).contains("2026-12-26T20:47:57.387Z"));
    trio.stop();

    let archive = fixture.join("archive");
    let target = trio.dir().join("restored");
    let restore = Command::new(env!("CARGO_BIN_EXE_oxkeeper"))
        .arg("restore")
        .arg(archive)
        .arg(&target)
        .output()
        .unwrap();
    assert!(restore.status.success(), "{restore:?}");
    assert!(
        record(&target).contains("history=7c5909e7039ced16-1-"),
        "{}",
        record(&target)
    );
}

#[test]
fn the_terms_electorate_and_timed_decision_of_release_0_1_4_are_read() {
    let dir = Path::new(FIXTURE).with_file_name("release-0.1.4/version-2");
    let record = HistoryRecord::load(&RealDisk, &dir).unwrap().unwrap();

    assert_eq!(record.electorate, [1, 2, 3].map(ServerId).into());
    assert!(record.is_chosen);
    assert_eq!(record.chosen_at, Some(Millis(0x1a2d293b884)));

    let terms = record.terms.iter().map(|term| (term.epoch.0, term.token));
    assert_eq!(Vec::from_iter(terms), [(1, 0xfb1b7f4b3ce16425)]);
}
