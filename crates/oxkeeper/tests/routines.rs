//! Operators' routines that ZooKeeper survives. Only a fork and the loss of all log volumes wait
//! for a decision.

use crate::mistakes::{Ensemble, copies_with, server_1_misses_a_write, staging};
use crate::processes::*;
use crate::restores::{nodes, sh};

#[test]
fn another_ensembles_files_beneath_the_hidden_ones_change_nothing() {
    let staging = staging("wrong-files");
    let mut production = Ensemble::with_node("own-files", "", "/production");
    // The same epoch as in the other files, so that only the content differs.
    for _ in 0..3 {
        production.trio.stop();
        production.start(&[1, 2, 3]);
        production.wait_for_leader(3);
    }

    production.kill(&[1, 2, 3]);
    sh(
        &production.data(1),
        &format!(
            "rm version-2/*; cp {}/version-2/* version-2",
            staging.data(1).display()
        ),
    );

    production.start(&[1, 2, 3]);
    eventually("the other two serve", || {
        production.mode(2).is_some() && production.mode(3).is_some()
    });
    (2..=3).for_each(|id| assert_eq!(nodes(&production.client(id)), ["/production"]));
}

#[test]
fn old_volumes_follow_the_server_that_stayed() {
    for is_standalone in [true, false] {
        let mut ensemble = Ensemble::with_node("scale", "", "/three");
        ensemble.trio.stop();

        if is_standalone {
            ensemble.run_standalone(1, "/one");
        } else {
            ensemble.set_voters(1, "1");
            ensemble.start(&[1]);
            ensemble.create(1, "/one");
            ensemble.kill(&[1]);
            ensemble.set_voters(1, "123");
        }

        // They elect each other, and so have the later epoch.
        for _ in 0..2 {
            ensemble.start(&[2, 3]);
            assert_eq!(
                nodes(&ensemble.client(ensemble.wait_for_leader(2).0)),
                ["/three"]
            );
            ensemble.kill(&[2, 3]);
        }

        ensemble.start(&[1, 2]);
        ensemble.wait_for_leader(2);
        ensemble.start(&[3]);
        ensemble.all_serve(&["/one", "/three"]);
    }
}

const POSSIBLE_LOSSES: &str = "oxkeeper_possible_losses_total";

/// Server 1 recovers from the loss of the others by itself, and writes /alone.
fn shrink_to_server_1(ensemble: &mut Ensemble) {
    ensemble.set_voters(1, "1");
    ensemble.start(&[1]);
    ensemble.create(1, "/alone");
    assert_eq!(ensemble.metric(1, POSSIBLE_LOSSES), Some(1.0));
    ensemble.wait_for_log(1, "may have been lost with the data of servers 2, 3");
    ensemble.kill(&[1]);
}

#[test]
fn an_ensemble_that_was_shrunk_by_hand_grows_again() {
    let mut ensemble = server_1_misses_a_write("regrow");
    ensemble.kill(&[2, 3]);
    shrink_to_server_1(&mut ensemble);

    sh(ensemble.dir(), "rm -r data2/version-2");
    ensemble.set_voters(1, "123");
    ensemble.start(&[1, 2]);
    ensemble.wait_for_leader(2);
    assert_eq!(ensemble.metric(1, POSSIBLE_LOSSES), Some(0.0));

    // A lost server returns after all, and is needed for the quorum.
    ensemble.create(2, "/grown");
    ensemble.kill(&[1, 2]);
    ensemble.start(&[1, 3]);
    ensemble.wait_for_leader(2);
    ensemble.start(&[2]);
    ensemble.all_serve(&["/alone", "/early", "/grown"]);
    assert!(!copies_with(&ensemble.data(3), "/late").is_empty());
}

#[test]
fn a_stopped_member_that_misses_a_rollback_joins_and_counts_the_loss() {
    let mut ensemble = server_1_misses_a_write("late-for-rollback");
    assert_eq!(nodes(&ensemble.client(3)), ["/early", "/late"]);
    ensemble.trio.stop();

    sh(
        ensemble.dir(),
        "zxid=$(oxkeeper verify data1 | grep 'would serve' | grep -o '0x[0-9a-f]*'); \
         oxkeeper resolve --keep $zxid zoo1.cfg",
    );
    ensemble.start(&[1, 2]);
    ensemble.create(2, "/new");

    ensemble.start(&[3]);
    ensemble.all_serve(&["/early", "/new"]);
    ensemble.wait_for_metric(3, POSSIBLE_LOSSES);
    ensemble.wait_for_log(3, "the serving quorum lacks the writes after zxid");
    assert!(!copies_with(&ensemble.data(3), "/late").is_empty());
}

#[test]
fn changing_one_voter_at_a_time_reports_no_loss() {
    let mut ensemble = Ensemble::with_node("stepwise", "", "/a");
    for (voters, running) in [
        ("12", &[1, 2][..]),
        ("1", &[1]),
        ("12", &[1, 2]),
        ("123", &[1, 2, 3]),
    ] {
        ensemble.trio.stop();
        running
            .iter()
            .for_each(|id| ensemble.set_voters(*id, voters));
        ensemble.start(running);
        let (leader, _) = ensemble.wait_for_leader(running.len());
        ensemble.client(leader).set("/a", b"x", -1).unwrap();
        for id in running {
            assert_eq!(ensemble.metric(*id, POSSIBLE_LOSSES), Some(0.0));
        }
    }
}

#[test]
fn the_survivor_of_two_lost_volumes_leads_and_reports_it() {
    for (settings, loss) in [
        ("", "rm -r data[12]/version-2"),
        ("dataLogDir={log}\n", "rm -r txnlog[12]/version-2"),
    ] {
        let mut ensemble = Ensemble::with_node("survivor", settings, "/a");
        ensemble.kill(&[1, 2]);
        sh(ensemble.dir(), loss);
        ensemble.start(&[1]);
        ensemble.wait_for_log(3, "server 2 may hold more");
        ensemble.start(&[2]);
        ensemble.all_serve(&["/a"]);
        ensemble.wait_for_metric(3, "oxkeeper_possible_losses_total");
        assert_eq!(
            ensemble.metric(3, "oxkeeper_possible_losses_total"),
            Some(1.0)
        );
    }
}

#[test]
fn servers_without_their_log_volumes_wait_for_the_operator() {
    let mut ensemble = Ensemble::with_node("all-unmounted", "dataLogDir={log}\n", "/a");
    ensemble.trio.stop();
    sh(
        ensemble.dir(),
        "mkdir away; mv txnlog? away; mkdir txnlog1 txnlog2 txnlog3",
    );
    ensemble.start(&[1, 2, 3]);
    (1..=3)
        .for_each(|id| ensemble.wait_for_log(id, "has the most data, but less than it had synced"));
    ensemble.trio.stop();
    sh(ensemble.dir(), "rm -r txnlog?; mv away/* .");
    ensemble.start(&[1, 2, 3]);
    ensemble.all_serve(&["/a"]);
}

#[test]
fn hosts_that_were_tried_standalone_form_an_ensemble() {
    let mut ensemble = Ensemble::new("tried", "");
    for id in 1..=3 {
        let server = ensemble.standalone(id);
        assert_eq!(nodes(&server.client()), [""; 0]);
        server.stop();
    }
    ensemble.start(&[1, 2, 3]);
    ensemble.create(3, "/a");
    ensemble.all_serve(&["/a"]);
    assert_eq!(copies_with(ensemble.dir(), "ZK").len(), 0);
}

#[test]
fn two_members_that_moved_without_hidden_files_rejoin() {
    let mut ensemble = Ensemble::with_node("moved", "", "/a");
    ensemble.trio.stop();
    sh(ensemble.dir(), "rm data[23]/version-2/.[a-z]*");
    ensemble.start(&[1, 2, 3]);
    ensemble.all_serve(&["/a"]);
}

#[test]
fn a_clone_that_returns_after_a_stop_does_not_replace_later_writes() {
    let mut ensemble = Ensemble::with_node("clone", "", "/early");
    sh(ensemble.dir(), "mkdir clone; cp -r data? clone");
    ensemble.create(3, "/production");
    ensemble.all_serve(&["/early", "/production"]);
    ensemble.kill(&[1, 2, 3]);

    sh(
        ensemble.dir(),
        "mkdir production; mv data? production; mv clone/* .",
    );
    ensemble.start(&[1, 2, 3]);
    ensemble.create(3, "/staging");
    ensemble.all_serve(&["/early", "/staging"]);
    ensemble.kill(&[1, 2, 3]);

    sh(ensemble.dir(), "rm -r data[23]; mv production/data[23] .");
    ensemble.start(&[2, 3]);
    ensemble.wait_for_leader(2);

    ensemble.start(&[1]);
    ensemble.follow_advice(1, "--discard");
    ensemble.all_serve(&["/early", "/production"]);
}

#[test]
fn restarts_without_force_sync_leave_no_copies() {
    let mut ensemble =
        Ensemble::with_node("no-sync", "forceSync=no\nforceSnapshotSync=true\n", "/a");
    for round in 0..6 {
        ensemble.kill(&[round % 3 + 1]);
        ensemble
            .client(ensemble.wait_for_leader(2).0)
            .set("/a", b"x", -1)
            .unwrap();
        ensemble.start(&[round % 3 + 1]);
        ensemble.all_serve(&["/a"]);
    }
    assert_eq!(copies_with(ensemble.dir(), "ZKSN").len(), 0);
}
