//! Each key reaches its component's options, both with its default and with another value.

use super::*;
use crate::util::testing::configuration;
use oxkeeper_launcher::store_lines;

const MEMBERS: &str = "initLimit=10\n\
                       syncLimit=5\n\
                       server.1=127.0.0.1:1:2;0\n\
                       server.2=127.0.0.1:3:4;0\n\
                       server.3=127.0.0.1:5:6;0";

/// The settings of a file with these lines, in an ensemble or not.
fn settings(lines: &str, ensemble: bool) -> ServerSettings {
    try_settings(lines, ensemble).expect(lines)
}

fn try_settings(lines: &str, ensemble: bool) -> io::Result<ServerSettings> {
    let members = if ensemble { MEMBERS } else { "" };
    try_settings_of(lines, members)
}

fn try_settings_of(lines: &str, members: &str) -> io::Result<ServerSettings> {
    let text = format!("dataDir=/data\nclientPort=0\n{members}\n{lines}\n");
    let myid = (!members.is_empty()).then_some(("myid", "1"));
    ServerSettings::from_configuration(&configuration(&text, myid.as_slice()), 7)
}

/// Formats the resulting option.
type Getter = fn(&ServerSettings) -> String;

/// A line of zoo.cfg, the option's value without it, and its value with it.
type Case = (&'static str, &'static str, &'static str, Getter);

fn check_cases(cases: &[Case], ensemble: bool) {
    for (line, default, changed, get) in cases {
        assert_eq!(get(&settings("", ensemble)), *default, "without {line}");
        assert_eq!(get(&settings(line, ensemble)), *changed, "{line}");
    }
}

#[test]
fn client_port_keys_are_applied() {
    let cases: &[Case] = &[
        ("clientPortListenBacklog=9", "-1", "9", |s| {
            s.client.listen_backlog.to_string()
        }),
        ("clientTcpKeepAlive=true", "false", "true", |s| {
            s.client.tcp_keep_alive.to_string()
        }),
        ("globalOutstandingLimit=30", "1000", "30", |s| {
            s.client.outstanding_max.to_string()
        }),
        ("nio.numSelectorThreads=3", default_threads(), "3", |s| {
            s.client.threads.to_string()
        }),
        ("connection_throttle_tokens=4", "0", "4", |s| {
            s.client.throttle.tokens.to_string()
        }),
        (
            "connection_throttle_fill_time=5",
            "Millis(1)",
            "Millis(5)",
            |s| format!("{:?}", s.client.throttle.fill_time),
        ),
        ("connection_throttle_fill_count=6", "1", "6", |s| {
            s.client.throttle.fill_count.to_string()
        }),
        (
            "connection_throttle_freeze_time=7",
            "None",
            "Some(Millis(7))",
            |s| format!("{:?}", s.client.throttle.freeze_time),
        ),
        (
            "connection_throttle_drop_increase=0.5",
            "0.02",
            "0.5",
            |s| s.client.throttle.drop_increase.to_string(),
        ),
        (
            "connection_throttle_drop_decrease=0.25",
            "0.002",
            "0.25",
            |s| s.client.throttle.drop_decrease.to_string(),
        ),
        (
            "connection_throttle_decrease_ratio=0.75",
            "0",
            "0.75",
            |s| s.client.throttle.decrease_ratio.to_string(),
        ),
        (
            "connection_throttle_weight_enabled=true",
            "false",
            "true",
            |s| s.client.throttle.weights.is_some().to_string(),
        ),
        ("request_throttle_max_requests=8", "0", "8", |s| {
            s.client.requests_max.to_string()
        }),
        (
            "request_throttle_stall_time=9",
            "Millis(100)",
            "Millis(9)",
            |s| format!("{:?}", s.client.stall_time),
        ),
        ("request_throttle_drop_stale=false", "true", "false", |s| {
            s.client.drop_stale.to_string()
        }),
        ("request_stale_latency_check=true", "false", "true", |s| {
            s.client.stale_by_latency.to_string()
        }),
        (
            "request_stale_connection_check=false",
            "true",
            "false",
            |s| s.client.stale_by_connection.to_string(),
        ),
        (
            "throttled_op_wait_time=11",
            "None",
            "Some(Millis(11))",
            |s| format!("{:?}", s.client.throttled_op_wait),
        ),
        ("largeRequestThreshold=12", "None", "Some(12)", |s| {
            format!("{:?}", s.client.large_request_bytes)
        }),
        ("largeRequestMaxBytes=13", "104857600", "13", |s| {
            s.client.large_requests_bytes_max.to_string()
        }),
    ];

    check_cases(cases, false);
}

#[test]
fn session_weights_have_zookeeper_defaults() {
    let weights = |lines: &str| {
        settings(
            &format!("connection_throttle_weight_enabled=true\n{lines}"),
            false,
        )
        .client
        .throttle
        .weights
    };
    let default = weights("").expect("they are on");
    assert_eq!((default.new_session, default.resumed_session), (3, 2));
    let set = weights(
        "connection_throttle_global_session_weight=8\nconnection_throttle_renew_session_weight=7",
    )
    .expect("they are on");
    assert_eq!((set.new_session, set.resumed_session), (8, 7));
}

#[test]
fn followers_share_the_limit_of_outstanding_requests() {
    assert_eq!(
        settings("globalOutstandingLimit=30", true)
            .client
            .outstanding_max,
        15,
        "three voters: two shares"
    );
    assert_eq!(
        settings("globalOutstandingLimit=30", false)
            .client
            .outstanding_max,
        30
    );
}

#[test]
fn an_observer_has_the_whole_limit_of_outstanding_requests() {
    let members = MEMBERS.replace(":1:2;0", ":1:2:observer;0") + "\nserver.4=127.0.0.1:7:8;0";
    let settings = try_settings_of("globalOutstandingLimit=30", &members).unwrap();
    assert_eq!(settings.client.outstanding_max, 30);
}

#[test]
fn acls_are_checked_eagerly_in_an_ensemble_only() {
    let eager = |ensemble| {
        settings("enableEagerACLCheck=true", ensemble)
            .replica
            .eager_acl_check
    };
    assert_eq!([eager(true), eager(false)], [true, false]);
}

#[test]
fn only_an_observer_can_skip_log_and_snapshots() {
    let kept = |lines: &str, members: &str| {
        let settings = try_settings_of(lines, members).expect(lines);
        let replica = settings.replica;
        (
            settings.files.keeps_log,
            replica.snap_count,
            replica.snap_size_limit_bytes,
        )
    };

    let observer = MEMBERS.replace("1:2;0", "1:2:observer;0");
    let all = (true, 100_000, Some(4 << 30));
    assert_eq!(
        kept("syncEnabled=false", &observer),
        (false, u64::MAX, None)
    );
    assert_eq!(kept("", &observer), all);
    assert_eq!(kept("syncEnabled=false", MEMBERS), all, "a voter");
    assert_eq!(kept("syncEnabled=false", ""), all, "a standalone server");
    assert_eq!(
        kept("syncEnabled=false\nreconfigEnabled=true", &observer),
        all,
        "it may become a voter"
    );
}

#[test]
fn tree_and_storage_keys_are_applied() {
    let cases: &[Case] = &[
        ("snapshot.trust.empty=true", "false", "true", |s| {
            s.files.recover.trust_empty_snapshot.to_string()
        }),
        (
            "serializeLastProcessedZxid.enabled=false",
            "true",
            "false",
            |s| s.files.snapshot.last_processed.to_string(),
        ),
        ("closeSessionTxn.enabled=false", "true", "false", |s| {
            s.replica.close_session_txn.to_string()
        }),
        ("datadir.autocreate=false", "true", "false", |s| {
            s.files.recover.directory_autocreate.to_string()
        }),
        ("db.autocreate=false", "true", "false", |s| {
            s.files.recover.database_autocreate.to_string()
        }),
        ("emulate353TTLNodes=true", "false", "true", |s| {
            s.replica.owner_rules.emulate_353_ttl.to_string()
        }),
        (
            "znode.container.checkIntervalMs=5",
            "Millis(60000)",
            "Millis(5)",
            |s| format!("{:?}", s.replica.container_check_interval),
        ),
        ("znode.container.maxPerMinute=6", "10000", "6", |s| {
            s.replica.containers_per_minute_max.to_string()
        }),
        (
            "znode.container.maxNeverUsedIntervalMs=7",
            "None",
            "Some(Millis(7))",
            |s| format!("{:?}", s.replica.container_never_used_max),
        ),
        (
            "DigestAuthenticationProvider.enabled=false",
            "true",
            "false",
            |s| s.replica.auth.digest_enabled.to_string(),
        ),
        (
            "DigestAuthenticationProvider.digestAlg=SHA-256",
            "Sha1",
            "Sha256",
            |s| format!("{:?}", s.replica.auth.digest_algorithm),
        ),
        ("forceSync=no", "true", "false", |s| {
            s.files.log.force_sync.to_string()
        }),
        ("fsync.warningthresholdms=8", "1s", "8ms", |s| {
            format!("{:?}", s.files.slow_sync)
        }),
        ("autopurge.snapRetainCount=9", "3", "9", |s| {
            s.files.snapshots_kept.to_string()
        }),
        ("autopurge.purgeInterval=2", "None", "Some(7200s)", |s| {
            format!("{:?}", s.files.purge_interval)
        }),
    ];

    check_cases(cases, false);
}

#[test]
fn ensemble_keys_are_applied() {
    let cases: &[Case] = &[
        ("commitLogCount=9", "500", "9", |s| {
            member(s).zab.commit_log_count.to_string()
        }),
        ("snapshotSizeFactor=0.5", "0.33", "0.5", |s| {
            member(s).peers.history_factor.to_string()
        }),
        ("snapshotSizeFactor=-1", "true", "false", |s| {
            member(s).zab.sync_from_disk.to_string()
        }),
        ("quorumListenOnAllIPs=true", "false", "true", |s| {
            member(s).peers.listen_on_all.to_string()
        }),
        ("tcpKeepAlive=true", "false", "true", |s| {
            member(s).peers.keep_alive.to_string()
        }),
        (
            "leader.maxTimeToWaitForEpoch=77",
            "None",
            "Some(Millis(77))",
            |s| format!("{:?}", member(s).zab.epoch_wait_max),
        ),
        ("leader.maxConcurrentSnapSyncs=5", "10", "5", |s| {
            member(s).zab.snapshot_syncs_max.to_string()
        }),
        ("leader.maxConcurrentDiffSyncs=6", "100", "6", |s| {
            member(s).zab.diff_syncs_max.to_string()
        }),
        ("leaderConnectDelayDuringRetryMs=8", "100ms", "8ms", |s| {
            format!("{:?}", member(s).peers.leader_retry_delay)
        }),
        ("observer.reconnectDelayMs=9", "0ns", "9ms", |s| {
            format!("{:?}", member(s).peers.observer_reconnect_delay)
        }),
        (
            "observer.election.DelayMs=10",
            "Millis(200)",
            "Millis(10)",
            |s| format!("{:?}", member(s).zab.observer_election_delay),
        ),
        ("quorumCnxnTimeoutMs=12", "15s", "12ms", |s| {
            format!("{:?}", member(s).peers.greeting_timeout)
        }),
        ("electionPortBindRetry=13", "Some(3)", "Some(13)", |s| {
            format!("{:?}", member(s).peers.bind_retries_max)
        }),
        ("electionPortBindRetry=0", "Some(3)", "None", |s| {
            format!("{:?}", member(s).peers.bind_retries_max)
        }),
        ("leader.nodelay=false", "true", "false", |s| {
            member(s).peers.leader_no_delay.to_string()
        }),
        ("follower.nodelay=false", "true", "false", |s| {
            member(s).peers.learner_no_delay.to_string()
        }),
        ("leaderServes=no", "true", "false", |s| {
            s.replica.leader_serves.to_string()
        }),
        (
            "fastleader.minNotificationInterval=11",
            "Millis(200)",
            "Millis(11)",
            |s| format!("{:?}", member(s).zab.notification_min),
        ),
        ("multiAddress.enabled=true", "false", "true", |s| {
            member(s).peers.multi_address.to_string()
        }),
    ];

    check_cases(cases, true);
}

fn member(settings: &ServerSettings) -> &EnsembleSettings {
    settings
        .ensemble
        .as_ref()
        .expect("the configuration has an ensemble")
}

fn default_threads() -> &'static str {
    Box::leak(
        ClientPortOptions::default()
            .threads
            .to_string()
            .into_boxed_str(),
    )
}

#[test]
fn peer_security_without_credentials_is_refused() {
    for line in ["sslQuorum=true", "quorum.auth.enableSasl=true"] {
        let error = try_settings(line, true).expect_err(line);
        assert!(error.to_string().contains(line), "{error}");
    }
}

#[test]
fn tls_settings_are_applied_or_refused() {
    let clients = |lines: &str| {
        let lines = format!("secureClientPort=0\n{}{lines}", store_lines("ssl."));
        let tls = try_settings(&lines, false)
            .map(|settings| settings.client.tls.unwrap().options.clone());
        tls.map_err(|error| error.to_string())
    };
    let of = clients("").unwrap();
    assert_eq!(
        (of.protocols, of.client_names),
        (vec!["TLSv1.3".to_owned(), "TLSv1.2".to_owned()], false)
    );
    assert_eq!(
        clients("ssl.protocol=TLSv1.2").unwrap().protocols,
        ["TLSv1.3", "TLSv1.2"]
    );
    assert_eq!(
        clients("ssl.protocol=TLSv1.3").unwrap().protocols,
        ["TLSv1.3"]
    );
    assert_eq!(
        clients("ssl.enabledProtocols=TLSv1.2,TLSv1.3")
            .unwrap()
            .protocols,
        ["TLSv1.2", "TLSv1.3"]
    );
    assert!(
        clients("ssl.clientHostnameVerification=true")
            .unwrap()
            .client_names
    );

    let peers = |lines: &str| {
        let tls = settings(&format!("{}{lines}", store_lines("ssl.quorum.")), true)
            .ensemble
            .unwrap()
            .peers
            .tls;
        tls.map(|tls| (tls.dials, tls.plain_too, tls.context.options.clone()))
    };
    assert!(peers("").is_none());
    let (dials, plain_too, of) = peers("sslQuorum=true").unwrap();
    assert_eq!(
        (dials, plain_too, of.server_names, of.client_names),
        (true, false, true, true)
    );
    assert_eq!(of.protocols, ["TLSv1.3", "TLSv1.2"]);
    let (dials, plain_too, of) =
        peers("portUnification=true\nssl.quorum.hostnameVerification=false").unwrap();
    assert_eq!(
        (dials, plain_too, of.server_names, of.client_names),
        (false, true, false, false)
    );

    let ocsp = settings(
        &format!("secureClientPort=0\n{}ssl.ocsp=true", store_lines("ssl.")),
        false,
    )
    .client
    .tls
    .unwrap();
    assert!(
        ocsp.own_certificate()
            .unwrap()
            .rejection
            .unwrap()
            .contains("no http OCSP responder")
    );
    let no_trust_store = format!(
        "sslQuorum=true\n{}",
        store_lines("ssl.quorum.").lines().next().unwrap()
    );
    let error = try_settings(&no_trust_store, true)
        .expect_err("public CAs are no fallback")
        .to_string();
    assert!(
        error.contains("ssl.quorum.trustStore.location is not set"),
        "{error}"
    );

    for (line, reason) in [
        (
            "ssl.crl.location=/missing.crl",
            "ssl.crl.location: /missing.crl: No such file",
        ),
        (
            "ssl.ciphersuites=TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
            "none of these cipher suites is supported (CBC",
        ),
        (
            "ssl.context.supplier.class=a.B",
            "Java classes cannot be loaded",
        ),
        (
            "ssl.authProvider=own\nauthProvider.own=a.B",
            "its class a.B cannot be loaded",
        ),
        ("ssl.keyStore.type=BCFKS", "cannot parse it as BCFKS"),
    ] {
        let error = clients(line).unwrap_err();
        assert!(
            error.starts_with("secureClientPort: ") && error.contains(reason),
            "{line}: {error}"
        );
    }
}
