//! Scrapes running servers: the metrics have ZooKeeper's shapes, and every one of them moves when
//! its event happens.

mod scrape;
mod waits;

use crate::common::*;
use crate::watched_disk::Gate;
use oxkeeper_storage::fault_disk::FaultDisk;
use scrape::{Target, free_ports};
use std::collections::BTreeSet;
use std::io::Write;
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

const DATA: &str = "/data/version-2";

/// Nothing times out, however slow the machine is.
const LONG_TIMEOUTS: &str =
    "initLimit=100\nsyncLimit=100\nminSessionTimeout=600000\nmaxSessionTimeout=600000\n";

type Moved = BTreeSet<String>;

#[test]
fn every_applicable_metric_moves() {
    let mut moved = Moved::new();
    let run = |scenario: fn(&mut Moved)| {
        std::thread::spawn(move || {
            let mut moved = Moved::new();
            scenario(&mut moved);
            moved
        })
    };
    [clients, ttl_nodes, failures, ensemble]
        .map(run)
        .into_iter()
        .for_each(|thread| moved.extend(thread.join().unwrap()));

    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    moved.extend(required_of_other_tests(&root));

    // The page's tables are generated from the catalogue.
    let page = std::fs::read_to_string(root.join("docs/reference/metrics.md")).unwrap();
    let rows = page.split_once("<!-- Generated").unwrap().1.lines();
    let names: Vec<_> = rows
        .filter_map(|row| row.strip_prefix("| `")?.split(['`', '{']).next())
        .collect();
    assert!(names.len() > 150, "{names:?}");

    let idle: Vec<_> = names
        .into_iter()
        .filter(|name| !moved.contains(*name) && is_available(name))
        .collect();
    assert_eq!(idle, [""; 0], "no test moves these metrics");
}

/// The metrics that only the tests of their own feature move. `./test` fails a part that lists one
/// unless its tests have read a positive value.
fn required_of_other_tests(root: &Path) -> Moved {
    let table = std::fs::read_to_string(root.join("tests/parts/table")).unwrap();
    table
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix("moves "))
        .flat_map(str::split_whitespace)
        .map(String::from)
        .collect()
}

fn is_available(name: &str) -> bool {
    cfg!(target_os = "linux") || !name.starts_with("process_")
}

fn expect_in_mntr(target: &Target, name: &str, value: &str, moved: &mut Moved) {
    assert_eq!(target.server.metric(name), value, "{name}");
    moved.insert(name.into());
}

fn auth(scheme: &str, token: &str) -> Vec<u8> {
    request(-4, 100, &[vec![0; 4], text(scheme), text(token)].concat())
}

/// Five transactions.
fn exceed_a_quota(client: &mut Client) {
    for (path, data, error) in [
        ("/q", "x", 0),
        ("/zookeeper/quota/q", "", 0),
        (
            "/zookeeper/quota/q/zookeeper_limits",
            "count=9,bytes=100=;countHardLimit=1",
            0,
        ),
        ("/zookeeper/quota/q/zookeeper_stats", "count=0,bytes=0", 0),
        ("/q/refused", "", -125),
    ] {
        assert_eq!(
            client.call(&create(1, path, data.as_bytes(), 0)).error,
            error,
            "{path}"
        );
    }
    assert_eq!(client.call(&get(2, "/q", false)).error, 0);
}

fn clients(moved: &mut Moved) {
    let target = Target::standalone(&format!(
        "{LONG_TIMEOUTS}ensembleAuthName=ours\n\
         authProvider.1=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider\n\
         jvm.pause.monitor=true\n\
         jvm.pause.sleep.time.ms=5\n\
         connection_throttle_tokens=3\n\
         connection_throttle_fill_time=10000000\n\
         connection_throttle_freeze_time=0"
    ));
    let [mut writer, mut watcher, dropped] = [(); 3].map(|()| target.server.client());
    let watch = |op, path| request(1, op, &[text(path), vec![1]].concat());
    let delete = request(1, 2, &[text("/a"), vec![255; 4]].concat());
    for (watch, change) in [
        (watch(3, "/a"), create(1, "/a", b"", 0)),
        (watch(4, "/a"), set(1, "/a", b"x")),
        (watch(4, "/a"), delete),
        (watch(8, "/"), create(1, "/ephemeral", b"", 1)),
    ] {
        watcher.call(&watch);
        moved.extend(target.moved());
        assert_eq!((writer.call(&change).error, watcher.receive().xid), (0, -1));
    }
    target.wait_for(
        r#"oxkeeper_request_duration_seconds_count{op="getData"}"#,
        2,
    );
    target.wait_for(r#"oxkeeper_request_duration_seconds_count{op="create"}"#, 2);
    target.wait_for(
        r#"oxkeeper_request_stage_duration_seconds_count{stage="apply"}"#,
        7,
    );

    for (name, counter) in [("ours", "success"), ("", "skip"), ("theirs", "fail")] {
        watcher.send(&auth("ensemble", name));
        target.wait_for(&format!("ensemble_auth_{counter}"), 1);
    }
    writer.send(&auth("unknown", ""));
    target.wait_for("auth_failed_count", 1);
    target.server.query("ruok");
    target.wait_for("connection_drop_count", 0);
    drop(dropped);
    target.wait_for("connection_drop_count", 1);
    target.wait_for("connection_token_deficit_sum", 1 + 2 + 3);
    eventually("the throttle starts dropping", || {
        let mut socket = target.server.socket();
        socket
            .write_all(&connect_request(10_000, 0, &[0; 16]))
            .unwrap();
        is_closed(&mut socket) && target.value("connection_drop_probability") > Some(0.0)
    });
    target.wait_for_positive("jvm_pause_time_ms_count");
    expect_in_mntr(&target, "version", &oxkeeper_server::version_text(), moved);
    moved.extend(target.moved());

    let restarted = Target::start(target.server.stop(), "", 1);
    restarted.wait_for("startup_txns_loaded_sum", 7);
}

fn ttl_nodes(moved: &mut Moved) {
    let lines =
        format!("{LONG_TIMEOUTS}extendedTypesEnabled=true\nznode.container.checkIntervalMs=10");
    let target = Target::standalone(&lines);
    let mut client = target.server.client();
    let with_ttl = |path, ms: i64| {
        request(
            1,
            21,
            &[&create(1, path, b"", 5)[12..], &ms.to_be_bytes()].concat(),
        )
    };
    let delete = |path| request(1, 2, &[text(path), vec![255; 4]].concat());

    let creates = [
        with_ttl("/kept", 1 << 30),
        with_ttl("/deleted", 1 << 30),
        with_ttl("/expires", 1),
        create(1, "/plain", b"", 0),
    ];
    for request in creates
        .into_iter()
        .chain([delete("/deleted"), delete("/plain")])
    {
        assert_eq!(client.call(&request).error, 0);
    }

    assert_eq!(client.call(&with_ttl("/kept", 1)).error, -110);
    eventually("the node expires", || {
        client.call(&get(1, "/expires", false)).error == -101
    });

    expect_in_mntr(&target, "ttl_node_created_count", "3", moved);
    expect_in_mntr(&target, "ttl_node_deleted_count", "2", moved);
}

fn failures(moved: &mut Moved) {
    let lines = "tickTime=50\n\
                 minSessionTimeout=100\n\
                 maxSessionTimeout=600000\n\
                 audit.enable=true\n\
                 log.dir=/dev/null/x";
    let target = Target::standalone(lines);
    let _silent = Client::resume(target.server.socket(), 100, 0, &[0; 16]);
    target.wait_for("stale_sessions_expired", 1);
    target.wait_for("oxkeeper_audit_records_dropped_total", 1);
    expect_in_mntr(&target, "audit_lines_dropped", "1", moved);
    moved.extend(target.moved());

    // Snapshots fail once their directory is gone, while the log goes on.
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();
    let lines = format!(
        "{LONG_TIMEOUTS}snapCount=4\ndataDir={0}/data\ndataLogDir={0}/log",
        dir.display()
    );
    let target = Target::start(Arc::new(oxkeeper_storage::RealDisk), &lines, 1);
    let mut client = target.server.client();
    let mut write_until = |series| {
        eventually(series, || {
            client.call(&set(1, "/", b"")).error == 0 && target.value(series) > Some(0.0)
        });
    };
    write_until("snapshottime_count");
    target.wait_for("oxkeeper_snapshot_failures_total", 0);
    std::fs::rename(dir.join("data"), dir.join("gone")).unwrap();
    write_until("oxkeeper_snapshot_failures_total");
    moved.extend(target.moved());
    drop(target);
}

/// `server.N` lines; the fourth member is an observer.
fn members(count: usize) -> Vec<String> {
    let line = |(ports, id): (&[u16], usize)| {
        format!(
            "server.{id}=127.0.0.1:{}:{}{}\n",
            ports[0],
            ports[1],
            if id == 4 { ":observer" } else { "" }
        )
    };
    free_ports(2 * count).chunks(2).zip(1..).map(line).collect()
}

fn ensemble(moved: &mut Moved) {
    let members = members(5);
    let gates = [(); 5].map(|()| Gate::default());
    let lines = format!(
        "{LONG_TIMEOUTS}{}enforceQuota=true\nslowRequestThresholdMs=5\n",
        members[..4].concat()
    );
    let lines = lines + "commitLogCount=500\nsnapshotSizeFactor=-1\n";
    let start = |id: usize, more: &str| {
        Target::start(
            Arc::new(gates[id - 1].disk()),
            &format!("{lines}{more}"),
            id,
        )
    };

    let follower = start(
        1,
        &(tls::port_lines() + "netty.server.earlyDropSecureConnectionHandshakes=true"),
    );
    assert_eq!(
        (
            follower.value("oxkeeper_has_leader"),
            follower.value("oxkeeper_serving")
        ),
        (Some(0.0), Some(0.0))
    );
    let expiry = follower
        .value(r#"oxkeeper_certificate_expiry_timestamp_seconds{port="client"}"#)
        .unwrap();
    assert_eq!(
        jiff::Timestamp::from_second(expiry as i64)
            .unwrap()
            .strftime("%Y")
            .to_string(),
        "2126"
    );
    let _dropped = TcpStream::connect(follower.server.secure_address.unwrap()).unwrap();
    follower.wait_for("cnxn_closed_without_zk_server_running", 1);

    let leader = start(2, "");
    leader.wait_for(r#"oxkeeper_role{role="leader"}"#, 1);
    let third = start(3, "");
    [&follower, &third]
        .into_iter()
        .for_each(|target| target.wait_for("oxkeeper_serving", 1));
    let mut client = leader.server.client();
    exceed_a_quota(&mut client);
    // Once per transaction, not once per follower.
    for series in [
        "proposal_count",
        "commit_count",
        "quorum_ack_latency_count",
        r#"ack_latency_count{key="1"}"#,
    ] {
        leader.wait_for(series, 6);
    }
    follower.wait_for("learner_proposal_received_count", 6);
    follower.wait_for("learner_commit_received_count", 6);

    let mut remote = Client::resume(
        follower.server.socket(),
        client.timeout,
        client.session,
        &client.password,
    );
    leader.wait_for("revalidate_count", 1);
    stalled_disks(&leader, &follower, &mut remote, &gates, moved);

    // More than the leader keeps in memory, so that the next learners need a snapshot.
    remote.send(&set(1, "/", b"").repeat(600));
    (0..600).for_each(|_| assert_eq!(remote.receive().error, 0));
    let observer = start(4, "peerType=observer");
    let non_voter = start(5, &members[4]);
    observer.wait_for("observer_sync_time_count", 1);
    leader.wait_for("synced_non_voting_followers", 1);
    for (name, value) in [
        ("observer_master_id", "2"),
        ("server_state", "observer"),
        ("peer_state", "observing - broadcast"),
    ] {
        expect_in_mntr(&observer, name, value, moved);
    }
    [&leader, &follower, &observer]
        .into_iter()
        .for_each(|target| moved.extend(target.moved()));

    let disk = follower.server.stop();
    drop((non_voter, third));
    leader.wait_for("oxkeeper_has_leader", 0);
    moved.extend(leader.moved());
    drop((leader, observer));
    for log in disk
        .list(Path::new(DATA))
        .unwrap()
        .iter()
        .filter(|file| file.name.starts_with("log."))
    {
        disk.remove(&Path::new(DATA).join(&log.name)).unwrap();
    }
    let degraded = Target::start(disk, &lines, 1);
    degraded.wait_for("oxkeeper_degraded", 1);
    assert!(degraded.monitor().contains(r#""wounded" : 1"#));
    moved.extend(degraded.moved().into_iter().chain(["wounded".into()]));
}

/// While the followers' disks hang, they lag and requests wait in the commit stage.
fn stalled_disks(
    leader: &Target,
    follower: &Target,
    remote: &mut Client,
    gates: &[Gate],
    moved: &mut Moved,
) {
    const LAG: &str = r#"oxkeeper_follower_lag_transactions{server="1"}"#;
    const LAG_SECONDS: &str = r#"oxkeeper_follower_lag_seconds{server="1"}"#;
    const STALL_SECONDS: f64 = 0.05;

    leader.wait_for(LAG, 0);
    follower.server.query("srst");

    let shut = [gates[0].shut(), gates[2].shut()];
    remote.send(
        &[
            set(1, "/", b""),
            set(2, "/", b""),
            request(3, 9, &text("/")),
            get(4, "/", false),
        ]
        .concat(),
    );

    leader.wait_for(LAG, 2);
    leader.wait_for("pending_syncs", 1);
    eventually("the sync hangs", || {
        follower.value("oxkeeper_fsync_in_progress_seconds") > Some(2.0 * STALL_SECONDS)
    });
    assert!(leader.value(LAG_SECONDS) > Some(STALL_SECONDS));
    moved.extend([leader.moved(), follower.moved()].concat());

    drop(shut);
    (1..=4).for_each(|xid| assert_eq!(remote.receive().xid, xid));
    [LAG, LAG_SECONDS, "pending_syncs"]
        .into_iter()
        .for_each(|series| leader.wait_for(series, 0));
    follower.wait_for("oxkeeper_fsync_in_progress_seconds", 0);

    for (series, least) in [
        (
            r#"oxkeeper_request_stage_duration_seconds_sum{stage="commit"}"#,
            3.0 * STALL_SECONDS,
        ),
        (
            r#"oxkeeper_request_duration_seconds_sum{op="getData"}"#,
            STALL_SECONDS,
        ),
        (r#"updatelatency{quantile="0.5"}"#, 1000.0 * STALL_SECONDS),
        ("propagation_latency_sum", 2000.0 * STALL_SECONDS),
        ("oxkeeper_slow_requests_total", 4.0),
    ] {
        assert!(
            follower.value(series) >= Some(least),
            "{series} is {:?}",
            follower.value(series)
        );
    }
    moved.extend(follower.moved());
}

#[test]
fn a_leader_reports_zookeepers_names_types_labels_and_quantiles() {
    let lines = format!("{LONG_TIMEOUTS}{}enforceQuota=true", members(2).concat());
    let [_follower, leader] =
        [1, 2].map(|id| Target::start(Arc::new(FaultDisk::new()), &lines, id));
    leader.wait_for("synced_followers", 1);
    exceed_a_quota(&mut leader.server.client());

    let is_shared = |shape: &&str| {
        is_available(shape)
            && !["#", "oxkeeper_", "ttl_node_", "process_threads"]
                .iter()
                .any(|own| shape.starts_with(own))
    };
    let shapes = leader.shapes();
    let ours: BTreeSet<_> = shapes
        .iter()
        .map(String::as_str)
        .filter(is_shared)
        .collect();
    let theirs = include_str!("../prometheus-3.9.5.txt")
        .lines()
        .filter(is_shared)
        .collect();

    assert_eq!(
        (&ours - &theirs, &theirs - &ours),
        Default::default(),
        "(only ours, only ZooKeeper's)"
    );
}

#[test]
fn node_names_in_labels_are_escaped_and_only_the_busiest_are_kept() {
    let target = Target::standalone(LONG_TIMEOUTS);
    let mut client = target.server.client();

    let mut requests: Vec<_> = (0..600)
        .map(|n| create(1, &format!("/{n}"), b"", 0))
        .collect();
    requests.extend([create(1, r#"/z"\é"#, b"", 0), set(1, r#"/z"\é"#, b"")]);
    client.send(&requests.concat());
    requests
        .iter()
        .for_each(|_| assert_eq!(client.receive().error, 0));

    assert_eq!(
        target.value(r#"write_per_namespace_count{key="z\"\\é"}"#),
        Some(2.0)
    );
    assert_eq!(
        target
            .scrape("")
            .matches("\nwrite_per_namespace_count{")
            .count(),
        500
    );
    assert_eq!(target.scrape("?name%5B%5D=znode_count").lines().count(), 3);
}

#[test]
fn an_outlier_does_not_move_the_median_of_sizes_or_triggered_watches() {
    let target = Target::standalone(LONG_TIMEOUTS);
    let mut clients = [(); 7].map(|()| target.server.client());
    assert_eq!(clients[0].call(&create(1, "/a", b"", 0)).error, 0);

    for (watchers, bytes) in [(1, 10), (7, 10), (2, 50_000)] {
        clients[..watchers]
            .iter_mut()
            .for_each(|client| assert_eq!(client.call(&get(1, "/a", true)).error, 0));
        assert_eq!(
            target
                .server
                .client()
                .call(&set(1, "/a", &vec![0; bytes]))
                .error,
            0
        );
        clients[..watchers]
            .iter_mut()
            .for_each(|client| assert_eq!(client.receive().xid, -1));
    }
    assert_eq!(clients[0].call(&get(1, "/a", false)).error, 0);

    // Sizes include the path, and for reads 68 bytes of stat.
    assert_eq!(
        target.value(r#"write_per_namespace{key="a",quantile="0.5"}"#),
        Some(12.0)
    );
    assert_eq!(
        target.value(r#"read_per_namespace{key="a",quantile="0.5"}"#),
        Some(80.0)
    );
    assert_eq!(
        target.value(r#"node_changed_watch_count{quantile="0.5"}"#),
        Some(2.0)
    );
}

#[test]
#[ignore = "the first scrub starts after a minute"]
fn a_scrub_reports_damaged_files() {
    let disk = Arc::new(FaultDisk::new());
    let target = Target::start(disk.clone(), "", 1);
    disk.damage(&Path::new(DATA).join("snapshot.0"), |bytes| bytes[40] ^= 1);
    std::thread::sleep(std::time::Duration::from_secs(60));
    target.wait_for("oxkeeper_damaged_files", 1);
    assert_eq!(target.server.metric("damaged_files"), "1");
}
