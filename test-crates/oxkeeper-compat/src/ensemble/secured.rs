//! Migrates a running mixed ensemble to quorum TLS by rolling restarts, as in `docs/guide/tls.md`:
//! all members accept TLS, then use it, then require it. Finally ZooKeeper's shell runs `whoami` on
//! each member over TLS.

use super::load::Load;
use super::{Ensemble, EnsembleError, Layout, free_port};
use crate::servers::{ServerKind, workspace_root};
use std::fs;
use std::process::{Command, Stdio};
use std::time::Instant;

/// Acknowledged writes between two restarts.
const WRITES_BETWEEN: usize = 200;

/// The subject of the shared certificate.
const SUBJECT: &str = "CN=member,O=Example\\, Inc.";

/// Two of kind `pair` and one of kind `solo`.
pub fn run(
    pair: &ServerKind,
    solo: &ServerKind,
    seed: u64,
    step: &mut dyn FnMut(&str),
) -> Result<String, EnsembleError> {
    let members = [pair, pair, solo]
        .map(|kind| (kind.clone(), false))
        .to_vec();
    let mut ensemble = Ensemble::start(&Layout::of(members))?;
    let result = secure(&mut ensemble, seed, step);
    ensemble.explained(result)
}

fn secure(
    ensemble: &mut Ensemble,
    seed: u64,
    step: &mut dyn FnMut(&str),
) -> Result<String, EnsembleError> {
    let load = Load::start(ensemble, seed, Some(400));
    load.wait(WRITES_BETWEEN)?;

    for (lines, what) in [
        (&["portUnification=true"][..], "accepts TLS"),
        (&["portUnification=true", "sslQuorum=true"], "uses TLS"),
        // This round also leaves ZooKeeper's FIPS mode, and syncs each restarted member by
        // snapshot.
        (
            &[
                "sslQuorum=true",
                "fips-mode=false",
                "forceSnapshotSync=true",
            ],
            "requires TLS",
        ),
    ] {
        let started = Instant::now();
        ensemble.layout.extra = [
            stores("ssl.quorum."),
            lines.iter().map(ToString::to_string).collect(),
        ]
        .concat();

        for id in [1, 2, 3] {
            ensemble.member(id).stop()?;
            ensemble.write_conf(&ensemble.members[usize::from(id) - 1])?;
            ensemble.member(id).start()?;
            ensemble.wait_serving()?;
            load.wait(WRITES_BETWEEN)?;
        }
        step(&format!(
            "every member {what} ({:.1} s)",
            started.elapsed().as_secs_f32()
        ));
    }

    let outcome = load.finish()?;
    let tree = outcome.check(ensemble)?;
    for id in [1, 2, 3] {
        check_tls_identity(ensemble, id)?;
    }
    step("ZooKeeper's shell is known by its certificate at every member");

    Ok(format!(
        "{} nodes identical on all three servers; {}",
        tree.len(),
        outcome.summary()
    ))
}

/// All members share one key and one CA.
fn stores(prefix: &str) -> Vec<String> {
    let of = |store: &str, file: &str| {
        let path = oxkeeper_launcher::store(file);
        [
            format!("{prefix}{store}.location={}", path.display()),
            format!("{prefix}{store}.password=secret"),
        ]
    };
    [of("keyStore", "member.p12"), of("trustStore", "trust.p12")].concat()
}

/// Adds a TLS client port to a member, and runs `whoami` there.
fn check_tls_identity(ensemble: &mut Ensemble, id: u8) -> Result<(), EnsembleError> {
    let port = free_port()?;
    let member = &ensemble.members[usize::from(id) - 1];
    let conf = member.config_file();
    let lines = [
        stores("ssl."),
        vec![
            format!("secureClientPort={port}"),
            // ZooKeeper needs Netty for TLS.
            "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory".into(),
        ],
    ];
    let wrong =
        |error: std::io::Error| EnsembleError::Wrong(format!("{}: {error}", conf.display()));
    let text = fs::read_to_string(&conf).map_err(wrong)?;
    fs::write(&conf, format!("{text}{}\n", lines.concat().join("\n"))).map_err(wrong)?;

    ensemble.member(id).stop()?;
    ensemble.member(id).start()?;
    ensemble.wait_serving()?;

    let flags: Vec<String> = stores("zookeeper.ssl.")
        .iter()
        .map(|line| format!("-D{line}"))
        .collect();
    let output = Command::new(workspace_root().join("tests/reference/zookeeper"))
        .args([
            "3.9.6",
            "--cli",
            "-server",
            &format!("localhost:{port}"),
            "whoami",
        ])
        .env(
            "CLIENT_JVMFLAGS",
            format!(
                "-Dzookeeper.client.secure=true \
                 -Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty {}",
                flags.join(" ")
            ),
        )
        .stdin(Stdio::null())
        .output()
        .map_err(wrong)?;

    let stdout = String::from_utf8_lossy(&output.stdout);
    if !stdout.contains(SUBJECT) {
        let name = ensemble.member(id).name();
        let errors = String::from_utf8_lossy(&output.stderr);
        return Err(EnsembleError::Wrong(format!(
            "{name} does not know the shell as {SUBJECT}:\n{stdout}\n{errors}"
        )));
    }
    Ok(())
}
