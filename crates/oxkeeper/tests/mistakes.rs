//! Operators' mistakes: none destroys data or leaves members serving different trees.

use crate::processes::*;
use crate::restores::{nodes, sh, try_sh};
use oxkeeper_client::CreateMode;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

/// Three servers with a Prometheus port each.
pub(crate) struct Ensemble {
    pub trio: Trio,
    metrics_ports: Vec<u16>,
}

impl std::ops::Deref for Ensemble {
    type Target = Trio;

    fn deref(&self) -> &Trio {
        &self.trio
    }
}

impl Ensemble {
    pub(crate) fn new(name: &str, lines: &str) -> Ensemble {
        let metrics_ports = free_ports(3);
        let trio = Trio::new(name, |id, text, trio| {
            format!(
                "{text}metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n\
                 metricsProvider.httpHost=127.0.0.1\n\
                 metricsProvider.httpPort={}\n\
                 {}",
                metrics_ports[id - 1],
                lines.replace(
                    "{log}",
                    &trio.dir().join(format!("txnlog{id}")).to_string_lossy()
                )
            )
        });

        Ensemble {
            trio,
            metrics_ports,
        }
    }

    /// Running, with one node and an identity on all three.
    pub(crate) fn with_node(name: &str, lines: &str, path: &str) -> Ensemble {
        let mut ensemble = Ensemble::new(name, lines);
        ensemble.start(&[1, 2, 3]);
        ensemble.create(3, path);
        ensemble.all_serve(&[path]);
        (1..=3).for_each(|id| ensemble.wait_for_metric(id, "oxkeeper_history_info"));
        ensemble
    }

    pub(crate) fn start(&mut self, ids: &[usize]) {
        ids.iter().for_each(|id| self.trio.start_again(*id));
    }

    pub(crate) fn kill(&mut self, ids: &[usize]) {
        ids.iter().for_each(|id| self.trio.kill(*id));
    }

    /// Waits until `serving` servers serve, and creates a node.
    pub(crate) fn create(&self, serving: usize, path: &str) {
        let (leader, _) = self.wait_for_leader(serving);
        create(&self.client(leader), path, b"");
    }

    pub(crate) fn all_serve(&self, expected: &[&str]) {
        self.wait_for_leader(3);
        (1..=3).for_each(|id| assert_eq!(nodes(&self.client(id)), expected, "server {id}"));
    }

    pub(crate) fn metric(&self, id: usize, name: &str) -> Option<f64> {
        let text = ask(self.metrics_ports[id - 1], "GET /metrics HTTP/1.0\r\n\r\n");
        text.lines()
            .find(|line| line.starts_with(name))?
            .rsplit_once(' ')?
            .1
            .parse()
            .ok()
            .inspect(|value| oxkeeper_launcher::note_metric(name, *value))
    }

    pub(crate) fn wait_for_metric(&self, id: usize, name: &str) {
        eventually(&format!("{name} of server {id} moves"), || {
            self.metric(id, name) > Some(0.0)
        });
    }

    /// Runs the command with this option that server `id` has last advised.
    pub(crate) fn follow_advice(&self, id: usize, option: &str) {
        let start = format!("oxkeeper resolve {option}");
        self.wait_for_log(id, &start);
        sh(
            self.dir(),
            self.log(id)
                .rsplit('`')
                .find(|text| text.starts_with(&start))
                .unwrap(),
        );
    }

    /// Leaves only the server lines with these digits in the configuration of server `id`.
    pub(crate) fn set_voters(&self, id: usize, digits: &str) {
        let script = format!(
            "test -f all{id}.cfg || cp zoo{id}.cfg all{id}.cfg; \
             sed '/^server.[^{digits}]=/d' all{id}.cfg >zoo{id}.cfg; \
             echo standaloneEnabled=false >>zoo{id}.cfg"
        );
        sh(self.dir(), &script);
    }

    /// Runs a stopped member without its server lines, and creates a node there.
    pub(crate) fn run_standalone(&self, id: usize, path: &str) {
        let server = self.standalone(id);
        create(&server.client(), path, b"");
        server.stop();
    }
}

fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in std::fs::read_dir(dir)
        .into_iter()
        .flatten()
        .map(|entry| entry.unwrap().path())
    {
        match std::fs::read(&path) {
            Ok(bytes) => drop(all.insert(path, bytes)),
            Err(_) => all.extend(files(&path)),
        }
    }
    all
}

/// The `replaced-*` directories that have this path in a file.
pub(crate) fn copies_with(dir: &Path, node: &str) -> Vec<PathBuf> {
    let has_node = |bytes: &[u8]| {
        bytes
            .windows(node.len())
            .any(|window| window == node.as_bytes())
    };
    let found = files(dir)
        .into_iter()
        .filter(|(path, bytes)| path.to_string_lossy().contains("/replaced-") && has_node(bytes));
    found
        .map(|(path, _)| path.parent().unwrap().to_owned())
        .collect()
}

/// A stopped ensemble that holds /staging, in a later epoch than a new one.
pub(crate) fn staging(name: &str) -> Ensemble {
    let mut staging = Ensemble::with_node(name, "", "/staging");
    for round in 0..3 {
        staging.trio.stop();
        staging.start(&[1, 2, 3]);
        staging.create(3, &format!("/staging/{round}"));
    }
    staging.trio.stop();
    staging
}

#[test]
fn a_foreign_volume_stays_out_until_the_operator_decides() {
    let staging = staging("staging");
    // With its identity, as ZooKeeper would leave it, and copied under this ensemble's hidden
    // files.
    for copy in [
        "rm -r version-2; cp -r $from .",
        "rm -r version-2; mkdir version-2; cp $from/* version-2",
        "rm version-2/*; cp $from/* version-2",
    ] {
        println!("{copy}");
        let mut production = Ensemble::with_node("production", "", "/production");
        production.kill(&[1]);
        production.create(2, "/production/later");
        let data = production.data(1);
        sh(
            &data,
            &format!("from={}/version-2; {copy}", staging.data(1).display()),
        );
        production.start(&[1]);
        production.wait_for_log(1, "oxkeeper resolve --discard");
        production.wait_for_metric(1, "oxkeeper_foreign_messages_total");
        assert_eq!(production.mode(1), None);
        assert_eq!(
            nodes(&production.client(2)),
            ["/production", "/production/later"]
        );

        // The serving quorum might be one that has lost its disks.
        for (id, warns) in [(1, true), (2, false)] {
            let command = format!("oxkeeper resolve --discard --dry-run zoo{id}.cfg");
            let output = try_sh(production.dir(), &command);
            let warning = "warning: the data of the serving members replaces this server's";
            let has_warned = String::from_utf8_lossy(&output.stderr).contains(warning);
            assert_eq!(
                (output.status.success(), has_warned),
                (true, warns),
                "{output:?}"
            );
        }

        // It has the highest epoch, and must not win the next election.
        production.kill(&[2, 3]);
        production.start(&[2, 3]);
        eventually("the other two serve", || {
            production.mode(2).is_some() && production.mode(3).is_some()
        });
        assert_eq!(
            nodes(&production.client(2)),
            ["/production", "/production/later"]
        );

        let refused = try_sh(production.dir(), "oxkeeper rejoin zoo1.cfg");
        assert!(
            String::from_utf8_lossy(&refused.stderr).contains("another server uses"),
            "{refused:?}"
        );
        production.kill(&[1]);
        sh(production.dir(), "oxkeeper rejoin zoo1.cfg");
        production.start(&[1]);
        production.all_serve(&["/production", "/production/later"]);
        sh(
            &data,
            &format!(
                "oxkeeper verify {}",
                copies_with(&data, "/staging")[0].display()
            ),
        );
    }
}

#[test]
fn empty_servers_never_overwrite_the_last_copy() {
    let mut ensemble = Ensemble::with_node("last-copy", "", "/only");
    ensemble.trio.stop();
    sh(ensemble.dir(), "rm -r data1/version-2 data2/version-2");
    ensemble.start(&[1, 2]);
    ensemble.create(2, "/impostor");
    ensemble.start(&[3]);
    ensemble.wait_for_log(3, "oxkeeper resolve --discard");
    assert_eq!(ensemble.mode(3), None);
    eventually("srvr gives the advice", || {
        ensemble
            .ask(3, "srvr")
            .contains("Advice: server 1 has history")
    });

    ensemble.kill(&[1, 2]);
    ensemble.follow_advice(3, "--keep");
    eventually("it has restarted", || {
        ensemble.log(3).matches("PeerState set to LOOKING").count() > 1
    });
    ensemble.start(&[1]);
    ensemble.wait_for_leader(2);
    ensemble.wait_for_metric(3, "oxkeeper_possible_losses_total");
    ensemble.start(&[2]);
    // Its writes were acknowledged too.
    ensemble.follow_advice(2, "--discard");
    ensemble.all_serve(&["/only"]);
    assert!(!copies_with(&ensemble.data(1), "/impostor").is_empty());
}

#[test]
fn an_emptied_server_does_not_help_a_lagging_one_to_a_quorum() {
    for setting in ["db.autocreate=true", "db.autocreate=false"] {
        let mut ensemble = Ensemble::new("replaced-disk", setting);
        sh(
            ensemble.dir(),
            "touch data1/initialize data2/initialize data3/initialize",
        );
        ensemble.start(&[1, 2, 3]);
        ensemble.create(3, "/early");
        ensemble.all_serve(&["/early"]);

        ensemble.kill(&[1]);
        ensemble.create(2, "/late");
        ensemble.kill(&[2, 3]);
        sh(ensemble.dir(), "rm -r data2/version-2");

        ensemble.start(&[1, 2]);
        ensemble.wait_for_metric(2, "oxkeeper_degraded");
        assert_eq!((ensemble.mode(1), ensemble.mode(2)), (None, None));

        ensemble.start(&[3]);
        ensemble.all_serve(&["/early", "/late"]);
    }
}

#[test]
fn a_copy_on_a_new_disk_votes_only_if_no_voter_can_have_more() {
    let copy_to = |id| {
        format!(
            "rm -r data{id}/version-2; mkdir data{id}/version-2; cp -r data3/version-2/* \
             data{id}/version-2"
        )
    };
    let mut ensemble = Ensemble::with_node("copied-disk", "", "/early");
    ensemble.kill(&[3]);
    ensemble.create(2, "/late");
    ensemble.kill(&[1, 2]);
    sh(ensemble.dir(), &copy_to(2));
    ensemble.start(&[2, 3]);
    ensemble.wait_for_log(
        3,
        "the data of server 2 was lost or replaced, and server 1 may hold more",
    );
    assert_eq!((ensemble.mode(2), ensemble.mode(3)), (None, None));
    ensemble.start(&[1]);
    ensemble.all_serve(&["/early", "/late"]);

    // The survivor's files are copied to both others.
    ensemble.trio.stop();
    sh(ensemble.dir(), &format!("{}; {}", copy_to(1), copy_to(2)));
    ensemble.start(&[1, 2, 3]);
    ensemble.all_serve(&["/early", "/late"]);

    // The operator gives up the third server.
    ensemble.trio.stop();
    let accept = "zxid=$(oxkeeper verify data2 | grep 'would serve' | grep -o '0x[0-9a-f]*'); \
                  oxkeeper verify --accept-data-loss-after $zxid zoo2.cfg";
    sh(ensemble.dir(), &format!("{}; {accept}", copy_to(2)));
    ensemble.start(&[2, 3]);
    ensemble.wait_for_leader(2);
}

#[test]
fn a_member_that_returns_as_zookeeper_in_a_later_epoch_wins_no_election() {
    let mut ensemble = Ensemble::with_node("stray", "", "/a");
    ensemble.kill(&[1, 2, 3]);
    let _zookeeper = crate::scripted::Candidate::of(&ensemble);
    ensemble.start(&[1]);
    ensemble.wait_for_log(1, "server 3 went back to ZooKeeper");
    ensemble.start(&[2]);
    eventually("the other two serve", || {
        ensemble.mode(1).is_some() && ensemble.mode(2).is_some()
    });
    assert_eq!(nodes(&ensemble.client(1)), ["/a"]);
}

#[test]
fn a_server_that_was_never_started_votes_at_once() {
    let mut ensemble = Ensemble::new("first-start", "");
    ensemble.start(&[1, 2]);
    ensemble.create(2, "/a");
    ensemble.kill(&[2]);
    ensemble.start(&[3]);
    ensemble.wait_for_leader(2);
    assert_eq!(nodes(&ensemble.client(3)), ["/a"]);
}

#[test]
fn a_diverged_member_keeps_a_copy_and_repairs_itself() {
    // ZooKeeper leaves no trace of a standalone run, so only the digests show it.
    for leaves_trace in [true, false] {
        let mut ensemble = Ensemble::with_node("standalone", "", "/shared");

        // The other two then write under the zxids that the standalone run takes.
        let one = ensemble.wait_for_leader(3).1[0];
        ensemble.kill(&[one]);
        sh(&ensemble.data(one), "cp version-2/.history ..");
        ensemble.run_standalone(one, "/alone");
        if !leaves_trace {
            sh(&ensemble.data(one), "cp ../.history version-2");
        }
        (0..3).for_each(|n| ensemble.create(2, &format!("/{n}")));

        ensemble.start(&[one]);
        ensemble.wait_for_metric(one, "oxkeeper_divergences_total");
        ensemble.wait_for_metric(one, "oxkeeper_replaced_copies_total");
        ensemble.all_serve(&["/0", "/1", "/2", "/shared"]);

        let copy = &copies_with(&ensemble.data(one), "/alone")[0];
        ensemble.wait_for_log(one, &copy.to_string_lossy());
        sh(
            ensemble.dir(),
            &format!("oxkeeper hash {0} {0}", copy.display()),
        );
    }
}

#[test]
fn a_snapshot_that_truncates_a_long_log_keeps_its_end() {
    let mut ensemble = Ensemble::with_node("standalone-long", "", "/shared");
    let one = ensemble.wait_for_leader(3).1[0];
    ensemble.kill(&[one]);

    // The leader's zxid then lies inside this log.
    let server = ensemble.trio.standalone(one);
    let client = server.client();
    (0..30).for_each(|n| create(&client, &format!("/large{n}"), [7; 100_000]));
    create(&client, "/alone", b"");
    drop(client);
    server.stop();
    ensemble.create(2, "/later");

    ensemble.start(&[one]);
    ensemble.wait_for_log(one, "installed the leader's snapshot");
    ensemble.all_serve(&["/later", "/shared"]);
    assert!(!copies_with(&ensemble.data(one), "/alone").is_empty());
}

#[test]
fn members_with_equal_zxids_compare_their_digests() {
    let mut ensemble = Ensemble::with_node("diverged-leader", "", "/shared");
    ensemble.trio.stop();

    // All three reach the same zxid, and nothing but the digest tells them apart.
    sh(
        ensemble.dir(),
        "rm -r data2/version-2 data3/version-2; cp -r data1/version-2 data2; cp -r \
         data1/version-2 data3",
    );
    ensemble.run_standalone(1, "/majority");
    ensemble.run_standalone(3, "/minority");
    sh(
        ensemble.dir(),
        "rm -r data2/version-2; cp -r data1/version-2 data2; rm data?/version-2/.history",
    );

    ensemble.start(&[1, 2]);
    eventually("two voters are up", || {
        ensemble.mode(1).is_some() && ensemble.mode(2).is_some()
    });

    ensemble.start(&[3]);
    ensemble.wait_for_metric(3, "oxkeeper_replaced_copies_total");
    ensemble.all_serve(&["/majority", "/shared"]);
    assert!(!copies_with(&ensemble.data(3), "/minority").is_empty());
}

#[test]
fn writes_that_a_rolled_back_majority_lacks_are_kept() {
    let mut ensemble = Ensemble::with_node("rolled-back", "", "/early");
    // Volume snapshots of running servers.
    sh(ensemble.dir(), "cp -r data1 copy1; cp -r data2 copy2");
    ensemble.create(3, "/late");
    ensemble.all_serve(&["/early", "/late"]);
    ensemble.kill(&[1, 2, 3]);
    sh(
        ensemble.dir(),
        "rm -r data1 data2; mv copy1 data1; mv copy2 data2",
    );
    ensemble.start(&[1, 2]);
    ensemble.create(2, "/new");
    ensemble.start(&[3]);
    ensemble.all_serve(&["/early", "/new"]);
    assert!(!copies_with(&ensemble.data(3), "/late").is_empty());
}

#[test]
fn ordinary_catch_ups_leave_no_copies() {
    // After a hold, the new leader would keep more than commitLogCount for a while.
    let settings = "commitLogCount=500\nsnapshotSizeFactor=-1\nkeepConnectionsOnLeaderLoss=false\n";
    let mut ensemble = Ensemble::with_node("catch-up", settings, "/a");
    for _ in 0..3 {
        let (leader, _) = ensemble.wait_for_leader(3);
        let snapshots = |ensemble: &Ensemble| {
            ensemble
                .log(leader)
                .matches("installed the leader's snapshot")
                .count()
        };
        let before = snapshots(&ensemble);

        ensemble.kill(&[leader]);
        let client = ensemble.client(ensemble.wait_for_leader(2).0);
        for _ in 0..510 {
            client.set("/a", b"x", -1).unwrap();
        }

        ensemble.start(&[leader]);
        ensemble.all_serve(&["/a"]);
        eventually("it logs the snapshot", || snapshots(&ensemble) > before);
    }

    assert_eq!(copies_with(ensemble.dir(), "ZK"), Vec::<PathBuf>::new());
}

/// Servers 2 and 3 are running, and have committed /late without server 1.
pub(crate) fn server_1_misses_a_write(name: &str) -> Ensemble {
    let mut ensemble = Ensemble::with_node(name, "", "/early");

    // If it led, the others would have a term of their own, which shows the commit by itself.
    if ensemble.wait_for_leader(3).0 == 1 {
        ensemble.kill(&[1]);
        ensemble.wait_for_leader(2);
        ensemble.start(&[1]);
        ensemble.all_serve(&["/early"]);
    }

    ensemble.kill(&[1]);
    ensemble.create(2, "/late");
    ensemble
}

/// Lets server 1 lead three epochs by itself, and then corrects its configuration.
fn run_with_outdated_membership(ensemble: &mut Ensemble, writes: bool) {
    ensemble.set_voters(1, "1");
    for round in 0..3 {
        ensemble.start(&[1]);
        eventually("it leads", || ensemble.mode(1).is_some());
        if writes {
            let path = format!("/outdated-{round}");
            let client = ensemble.client(1);
            create(&client, &path, b"");
        }
        ensemble.kill(&[1]);
    }
    ensemble.set_voters(1, "123");
}

fn assert_server_1_stays_out(ensemble: &Ensemble) {
    ensemble.wait_for_log(1, "oxkeeper resolve --discard");
    eventually("the other two serve", || {
        ensemble.mode(2).is_some() && ensemble.mode(3).is_some()
    });
    assert_eq!(nodes(&ensemble.client(2)), ["/early", "/late"]);
    assert_eq!(ensemble.mode(1), None);
}

#[test]
fn servers_with_an_outdated_membership_start_a_history_of_their_own() {
    for order in [[1, 2, 3], [2, 3, 1], [3, 1, 2]] {
        let mut ensemble = server_1_misses_a_write("outdated");
        ensemble.kill(&[2, 3]);
        run_with_outdated_membership(&mut ensemble, true);

        ensemble.start(&order);
        assert_server_1_stays_out(&ensemble);
    }
}

#[test]
fn a_server_with_an_outdated_membership_does_not_win_while_a_voter_is_missing() {
    for (crashed, advice) in [
        (
            &[2, 3][..],
            "another membership, and server 3 may hold more",
        ),
        (&[3], "The two have forked"),
    ] {
        let mut ensemble = server_1_misses_a_write("outdated-first");
        // Its response shows that server 2 knows of the commit.
        assert_eq!(nodes(&ensemble.client(2)), ["/early", "/late"]);
        ensemble.kill(crashed);
        run_with_outdated_membership(&mut ensemble, true);

        ensemble.start(&[1]);
        ensemble.start(&crashed[..crashed.len() - 1]);
        ensemble.wait_for_log(2, advice);
        assert_eq!((ensemble.mode(1), ensemble.mode(2)), (None, None));

        ensemble.start(&[3]);
        assert_server_1_stays_out(&ensemble);
    }
}

#[test]
fn a_clean_stop_records_what_is_committed() {
    let mut ensemble = server_1_misses_a_write("outdated-clean");
    assert_eq!(nodes(&ensemble.client(2)), ["/early", "/late"]);
    ensemble.trio.stop();
    run_with_outdated_membership(&mut ensemble, true);

    // Server 2 needs no third voter to see the fork.
    ensemble.start(&[1, 2]);
    ensemble.wait_for_log(2, "The two have forked");
    assert_eq!((ensemble.mode(1), ensemble.mode(2)), (None, None));

    ensemble.start(&[3]);
    assert_server_1_stays_out(&ensemble);
}

#[test]
fn a_server_that_wrote_nothing_under_an_outdated_membership_catches_up() {
    let mut ensemble = server_1_misses_a_write("outdated-idle");
    ensemble.kill(&[2, 3]);
    run_with_outdated_membership(&mut ensemble, false);

    ensemble.start(&[1, 2]);
    ensemble.wait_for_leader(2);
    ensemble.start(&[3]);
    ensemble.all_serve(&["/early", "/late"]);
}

#[test]
fn a_start_without_one_of_its_volumes_changes_nothing() {
    let mut ensemble = Ensemble::with_node("unmounted", "dataLogDir={log}\n", "/a");
    ensemble.trio.stop();
    let other = Ensemble::with_node("other-logs", "dataLogDir={log}\n", "/b");

    sh(
        ensemble.dir(),
        "mv data2/version-2 snapshots; mv txnlog3 own",
    );
    sh(
        ensemble.dir(),
        &format!("cp -r {}/txnlog3 .", other.dir().display()),
    );

    for (id, cause) in [(2, "correct dataDir"), (3, "different ensembles")] {
        let data_files = |ensemble: &Ensemble| {
            files(ensemble.dir())
                .into_iter()
                .filter(|(path, _)| path.to_string_lossy().contains("version-2"))
                .collect::<Vec<_>>()
        };

        let before = data_files(&ensemble);
        ensemble.start(&[id]);
        assert_eq!(ensemble.trio.wait(id).code(), Some(1));
        assert!(
            ensemble.log(id).contains(cause) && data_files(&ensemble) == before,
            "server {id}"
        );
    }

    sh(
        ensemble.dir(),
        "rm -r txnlog3; mv snapshots data2/version-2; mv own txnlog3",
    );
    ensemble.start(&[1, 2, 3]);
    ensemble.all_serve(&["/a"]);
}

#[test]
fn a_start_next_to_a_running_zookeeper_changes_nothing() {
    let mut ensemble = Ensemble::with_node("jvm", "", "/a");
    ensemble.trio.stop();
    // Recovery would mark this directory as degraded.
    sh(&ensemble.data(1), "rm version-2/snapshot.* .oxkeeper.lock");
    let before = files(&ensemble.data(1));
    for (port, status) in [(ensemble.port(1), 1), (ensemble.peer_port(1, true), 14)] {
        let _taken = TcpListener::bind(("127.0.0.1", port)).unwrap();
        ensemble.start(&[1]);
        assert_eq!(ensemble.trio.wait(1).code(), Some(status));
        assert!(files(&ensemble.data(1)) == before);
    }

    // On other ports, only its open log shows it.
    let before = files(&ensemble.data(2));
    let logs = before.keys().filter(|path| {
        path.file_name()
            .unwrap()
            .to_string_lossy()
            .starts_with("log.")
    });
    let _open: Vec<_> = logs
        .map(|log| std::fs::File::options().append(true).open(log).unwrap())
        .collect();
    ensemble.start(&[2]);
    assert_eq!(ensemble.trio.wait(2).code(), Some(1));
    assert!(ensemble.log(2).contains("open for writing") && files(&ensemble.data(2)) == before);
}

#[test]
fn a_standalone_server_becomes_an_ensemble_and_back() {
    let mut ensemble = Ensemble::new("grow", "");
    ensemble.run_standalone(1, "/alone");
    ensemble.start(&[1, 2]);
    ensemble.create(2, "/together");
    ensemble.start(&[3]);
    ensemble.all_serve(&["/alone", "/together"]);
    ensemble.trio.stop();
    ensemble.run_standalone(1, "/again");
    sh(ensemble.dir(), "rm -r data2/version-2 data3/version-2");
    ensemble.start(&[1, 2]);
    ensemble.wait_for_leader(2);
    ensemble.start(&[3]);
    ensemble.all_serve(&["/again", "/alone", "/together"]);
}

#[test]
fn a_session_that_ended_during_a_scale_down_does_not_outweigh_later_writes() {
    let mut ensemble = Ensemble::with_node("scale-down", "", "/shared");
    let (leader, followers) = ensemble.wait_for_leader(3);
    let alone = followers[0];

    let client = ensemble.client(leader);
    client.create("/lock", b"", CreateMode::Ephemeral).unwrap();
    let reader = ensemble.client(alone);
    assert_eq!(nodes(&reader), ["/lock", "/shared"]);
    reader.close().unwrap();

    ensemble.kill(&[alone]);
    client.close().unwrap();
    ensemble.kill(&[leader, followers[1]]);
    ensemble.run_standalone(alone, "/alone");

    ensemble.start(&[alone, leader, followers[1]]);
    ensemble.wait_for_leader(3);
    for id in 1..=3 {
        assert!(nodes(&ensemble.client(id)).contains(&"/alone".to_string()));
    }
}

#[test]
fn members_seeded_from_an_older_copy_join_and_catch_up() {
    let mut ensemble = Ensemble::new("seeded", "");
    ensemble.run_standalone(1, "/one");
    sh(
        ensemble.dir(),
        "for n in 2 3; do mkdir data$n/version-2; cp data1/version-2/* data$n/version-2; done",
    );
    ensemble.run_standalone(1, "/two");
    ensemble.start(&[1, 2]);
    ensemble.wait_for_leader(2);
    ensemble.start(&[3]);
    ensemble.all_serve(&["/one", "/two"]);
}

#[test]
fn the_writes_of_a_standalone_zookeeper_are_kept() {
    // One of two voters has no `.lastSynced`.
    for ending in ["", "; rm .lastSynced"] {
        let mut ensemble = Ensemble::with_node("zookeeper-alone", "", "/shared");
        let follower = ensemble.wait_for_leader(3).1[0];
        ensemble.kill(&[follower]);

        // ZooKeeper leaves the hidden files as they are.
        let hidden = format!("data{follower}/version-2");
        sh(
            ensemble.dir(),
            &format!("cp {hidden}/.history {hidden}/.lastSynced ."),
        );
        ensemble.run_standalone(follower, "/alone");
        sh(
            ensemble.dir(),
            &format!("cp .history .lastSynced {hidden}; cd {hidden}{ending}"),
        );

        ensemble.start(&[follower]);
        ensemble.wait_for_metric(follower, "oxkeeper_replaced_copies_total");
        ensemble.all_serve(&["/shared"]);
        assert!(!copies_with(&ensemble.data(follower), "/alone").is_empty());
    }
}
