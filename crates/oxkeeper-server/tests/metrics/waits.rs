//! Each reason of `oxkeeper_request_waits_total` moves when a request waits for it.

use super::LONG_TIMEOUTS;
use super::scrape::Target;
use crate::common::*;
use crate::watched_disk::Gate;
use oxkeeper_storage::fault_disk::FaultDisk;
use std::io::Write;
use std::sync::Arc;

const WRITES: &str = r#"oxkeeper_memory_ledger_bytes{use="writes"}"#;
const BUFFERS: &str = r#"oxkeeper_memory_ledger_bytes{use="buffers"}"#;
const REFUSED: i32 = -119;

/// It limits the window to about 800 kB, however long commits take.
const SMALL_WINDOW: &str = "memoryLimitInMb=32";

fn waits(reason: &str) -> String {
    format!(r#"oxkeeper_request_waits_total{{reason="{reason}"}}"#)
}

/// A server that has the node `/a`, and whose syncs the gate can block.
fn start(lines: &str, data: &[u8]) -> (Target, Gate) {
    let gate = Gate::default();
    let target = Target::start(Arc::new(gate.disk()), &format!("{LONG_TIMEOUTS}{lines}"), 1);
    assert_eq!(
        target.server.client().call(&create(1, "/a", data, 0)).error,
        0
    );
    (target, gate)
}

#[test]
fn a_login_waits_for_earlier_responses_and_a_pipeline_for_its_share() {
    let (target, gate) = start(SMALL_WINDOW, b"");
    let [mut small, mut bulk] = [(); 2].map(|()| target.server.client());
    let _shut = gate.shut();

    small.send(&[set(1, "/a", b""), super::auth("digest", "a:b")].concat());
    target.wait_for_positive(&waits("order"));

    assert_eq!(target.value(&waits("pipeline")), Some(0.0));
    bulk.send(&[set(1, "/a", &vec![0; 900_000]), set(2, "/a", b"")].concat());
    target.wait_for_positive(&waits("pipeline"));
}

#[test]
fn a_write_waits_for_the_throttle() {
    let (target, gate) = start("request_throttle_max_requests=1", b"");
    let mut clients = [(); 2].map(|()| target.server.client());
    let _shut = gate.shut();

    clients
        .iter_mut()
        .for_each(|client| client.send(&set(1, "/a", b"")));
    target.wait_for_positive(&waits("throttle"));
}

#[test]
fn abandoned_writes_keep_their_room_until_they_are_finished() {
    let (target, gate) = start("memoryLimitInMb=8192", b"");
    let [mut patient, others @ ..] = [(); 18].map(|()| target.server.client());
    crate::pipelining::open_window(&target.server, &gate, &mut patient);
    let shut = gate.shut();

    for (count, mut impatient) in (1..).zip(others) {
        impatient.send(&set(1, "/a", &vec![0; 1_000_000]));
        target.wait_for("outstanding_requests", 1);
        drop(impatient);
        target.wait_for("outstanding_requests", 0);
        eventually("its write to count", || {
            target.value(WRITES) > Some(f64::from(count * 3 * 1_000_000))
        });
    }

    patient.send(&set(1, "/a", &vec![0; 100_000]));
    target.wait_for_positive(&waits("window"));

    drop(shut);
    assert_eq!(patient.receive().error, 0);
    target.wait_for(WRITES, 0);
}

#[test]
fn a_read_waits_for_its_client() {
    let (target, _gate) = start("", &vec![0; 1_000_000]);
    let mut client = target.server.client();

    client.send(&get(1, "/a", false).repeat(100));
    target.wait_for_positive(&waits("output"));
}

#[test]
fn a_large_read_waits_for_buffers() {
    let (target, _gate) = start("memoryLimitInMb=32", &vec![0; 100_000]);
    let mut reader = target.server.client();

    // These take more than half of the 9 MiB for buffers.
    let unfinished = &set(1, "/a", &vec![0; 1_000_000])[..900_000];
    let mut stuck = [(); 6].map(|()| target.server.client());
    stuck.iter_mut().for_each(|client| client.send(unfinished));
    eventually("the input to count", || target.value(BUFFERS) > Some(6e6));

    assert_eq!(reader.call(&get(1, "/a", false)).error, 0);
    assert!(target.value(&waits("buffers")) > Some(0.0));
}

#[test]
fn large_writes_wait_in_their_sockets_instead_of_closing_each_other() {
    let (target, gate) = start("memoryLimitInMb=64\nmaxClientCnxns=0", b"");
    let mut clients = [(); 80].map(|()| target.server.client());
    let write = set(1, "/a", &vec![0; 300_000]);
    let shut = gate.shut();

    std::thread::scope(|scope| {
        for client in &mut clients {
            scope.spawn(|| assert_eq!(client.call(&write).error, 0));
        }
        target.wait_for_positive(&waits("buffers"));
        drop(shut);
    });
}

#[test]
fn the_request_after_a_refused_write_is_paced() {
    let (target, _gate) = start("memoryLimitInMb=32", b"");
    let mut client = target.server.client();
    let grow = create(1, "/a/n", &vec![0; 500_000], 2);
    eventually("the tree to be full", || {
        client.call(&grow).error == REFUSED
    });

    eventually("a request to come within the pause", || {
        (0..2).for_each(|_| drop(client.call(&grow)));
        target.value(&waits("pace")) > Some(0.0)
    });
}

#[test]
fn a_read_waits_for_a_leader() {
    eventually("a read to come within the hold", || {
        let lines = format!("{LONG_TIMEOUTS}{}", three_members());
        let mut members = [1, 2].map(|id| Target::start(Arc::new(FaultDisk::new()), &lines, id));
        members
            .iter()
            .for_each(|member| member.wait_for("oxkeeper_serving", 1));
        members.sort_by_key(|member| member.server.metric("server_state") == "leader");

        let [follower, leader] = members;
        let mut client = follower.server.client();
        let reader = std::thread::spawn(move || {
            let read = get(1, "/", false);
            while client.socket.write_all(&read).is_ok() && read_frame(&mut client.socket).is_ok() {
            }
        });

        leader.server.stop();
        reader.join().unwrap();
        follower.value(&waits("leader")) > Some(0.0)
    });
}
