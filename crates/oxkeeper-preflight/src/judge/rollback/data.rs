//! The data files that Oxkeeper reads, but ZooKeeper does not.

use crate::facts::data::{Contents, Irregularity, Trailers};
use crate::judge::{Case, features};
use crate::release::Release;
use crate::report::Report;
use oxkeeper_storage::recovery::restore::PENDING;

const REPAIR: &str = "start Oxkeeper, wait until it serves, stop it and check again";

pub(in crate::judge) fn check(case: &Case, contents: &Contents, report: &mut Report) {
    let release = case.assumed_release();
    let mut out = report.section("data");
    for irregularity in &contents.irregularities {
        out.fail(describe(irregularity));
    }

    if let Some(trailers) = contents
        .trailers
        .as_ref()
        .filter(|it| is_misread(it, release))
    {
        out.fail(format!(
            "ZooKeeper can load {} only with digest.enabled={}; set that, or wait for the next \
             snapshot",
            trailers.file.display(),
            trailers.has_digest
        ));
    }

    if contents.is_compressed {
        let remedy = "remove snapshot.compression.method and wait for the next snapshot";
        let out = &mut report.section("release");
        features::require_release(case, Release(3, 6, 0), "compressed snapshots", remedy, out);
    }
}

fn describe(irregularity: &Irregularity) -> String {
    match irregularity {
        Irregularity::TornLog(path) => format!(
            "{} ends in a torn record, on which ZooKeeper may fail; {REPAIR}",
            path.display()
        ),
        Irregularity::LogWithoutHeader(path) => format!(
            "{} has no complete header, on which ZooKeeper fails; {REPAIR}",
            path.display()
        ),
        Irregularity::LogBehindSnapshot(path) => format!(
            "{} ends before the newest snapshot, so ZooKeeper's log would have a gap; {REPAIR}",
            path.display()
        ),
        Irregularity::MalformedEpoch(name) => {
            format!("ZooKeeper cannot read {name}; its first line must hold nothing but the number")
        }
        Irregularity::StaleEpoch(name) => {
            format!("{name} is missing or stale, on which ZooKeeper may fail; {REPAIR}")
        }
        Irregularity::UnfinishedRestore => {
            format!("ZooKeeper would ignore the unfinished restore in {PENDING}; {REPAIR}")
        }
        Irregularity::NodeTooLong { path, bytes } => format!(
            "ZooKeeper cannot load node {path} with its {bytes} bytes; raise -Djute.maxbuffer"
        ),
    }
}

/// ZooKeeper expects the trailers that its settings would write. It tolerates the end of the file,
/// but not one trailer in the place of the other.
fn is_misread(trailers: &Trailers, release: Release) -> bool {
    let expects_digest = trailers.writes_digest && release >= Release(3, 6, 0);
    let expects_zxid = trailers.writes_zxid && release >= Release(3, 9, 0);

    if trailers.has_digest {
        !expects_digest && expects_zxid
    } else {
        expects_digest && trailers.has_zxid
    }
}
