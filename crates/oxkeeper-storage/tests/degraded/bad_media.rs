//! Files that cannot be read or have lost their end, and losses of two files at once.

use super::*;

#[test]
fn any_unreadable_file_is_harmless_or_detected() {
    let intact = member();
    let needed = [
        "acceptedEpoch",
        "currentEpoch",
        "log.200000004",
        "log.300000001",
    ];
    for path in files(&intact) {
        let what = format!("unreadable {}", path.display());
        let is_needed = needed.iter().any(|name| path.ends_with(name));

        let server = copy(&intact);
        server.disk.make_unreadable(&path, 0);
        assert_eq!(starts_degraded(&server, &what), is_needed, "{what}");

        let mut alone = copy(&intact);
        alone.options.heals = false;
        alone.disk.make_unreadable(&path, 0);
        assert_eq!(start(&alone).is_err(), is_needed, "{what}");
    }
}

#[test]
fn an_unreadable_marker_keeps_the_member_degraded() {
    let server = member();
    let marker = server.dirs.snapshots.join(DEGRADED_MARKER);
    server.put(&marker, b"lost");
    server.disk.make_unreadable(&marker, 0);
    assert!(starts_degraded(&server, "unreadable marker"));
}

#[test]
fn a_log_that_has_lost_synced_bytes_is_never_taken_for_a_torn_write() {
    let intact = member();
    let log = intact.dirs.log_path(Zxid(z(3, 1)));
    let bytes = intact.disk.bytes_of(&log).unwrap();

    for length in 0..=bytes.iter().rposition(|byte| *byte != 0).unwrap() {
        let server = copy(&intact);
        server.disk.damage(&log, |bytes| bytes[length..].fill(0));
        assert!(starts_degraded(&server, "lost end"), "{length}");
    }
}

#[test]
fn a_lost_promise_is_detected_without_last_synced() {
    for content in [None, Some("2000000000")] {
        let server = member();
        let accepted = server.dirs.snapshots.join(ACCEPTED_EPOCH);
        server.disk.lose(&server.dirs.snapshots.join(LAST_SYNCED));
        match content {
            Some(text) => server.put(&accepted, text.as_bytes()),
            None => server.disk.lose(&accepted),
        }

        let reason = start(&server).unwrap().report.wound.unwrap();
        assert!(reason.contains(ACCEPTED_EPOCH), "{reason}");
    }
}
