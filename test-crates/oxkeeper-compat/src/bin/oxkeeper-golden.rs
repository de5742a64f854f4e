//! Records ZooKeeper's bytes into the test directories of the crates that use them.

#![forbid(unsafe_code)]

use clap::Parser;
use oxkeeper_compat::golden::{Target, capture};
use oxkeeper_compat::servers::workspace_root;
use std::process::ExitCode;

/// Capture ZooKeeper's records, transaction logs and snapshots
///
/// Rewrites tests/golden/VERSION in crates/oxkeeper-proto and crates/oxkeeper-storage. Needs a JDK
/// and the script that starts ZooKeeper: tests/reference/zookeeper, or the one that
/// OXKEEPER_REFERENCE names.
#[derive(Parser)]
#[command(name = "oxkeeper-golden")]
struct Options {
    /// ZooKeeper releases
    #[arg(default_value = "3.9.5")]
    versions: Vec<String>,
}

fn main() -> ExitCode {
    for version in Options::parse().versions {
        let golden = |name: &str| {
            workspace_root()
                .join("crates")
                .join(name)
                .join("tests/golden")
                .join(&version)
        };
        let target = Target {
            records: golden("oxkeeper-proto"),
            storage: golden("oxkeeper-storage"),
        };

        if let Err(message) = capture(&version, &target) {
            eprintln!("oxkeeper-golden: {version}: {message}");
            return ExitCode::FAILURE;
        }
        println!(
            "{version}: {} and {}",
            target.records.display(),
            target.storage.display()
        );
    }

    ExitCode::SUCCESS
}
