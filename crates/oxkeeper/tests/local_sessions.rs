//! Local sessions, from the configuration to the monitoring commands.

use crate::processes::*;
use oxkeeper_client::CreateMode;

fn start(name: &str, lines: &str) -> Trio {
    let trio = Trio::start_edited(name, |_, text, _| {
        text + "localSessionsEnabled=true\n" + lines
    });
    trio.wait_for_leader(3);
    trio
}

#[test]
fn sessions_are_reported_as_local_until_their_upgrade() {
    let trio = start("local-upgrade", "localSessionsUpgradingEnabled=true\n");
    for id in 1..=3 {
        let client = trio.client(id);
        client.set("/", b"", -1).unwrap();
        assert_eq!(trio.metric(id, "local_sessions"), 1);
        let dump = trio.ask(id, "dump");
        assert!(
            dump.contains("Local Session Sets (1)/(1):") && dump.contains("\nGlobal Session"),
            "{dump}"
        );
        client
            .create("/e", b"", CreateMode::EphemeralSequential)
            .unwrap();
        assert_eq!(trio.metric(id, "local_sessions"), 0);
    }
}

#[test]
fn a_local_session_costs_its_own_throttle_weight() {
    let lines = "connection_throttle_weight_enabled=true\n\
                 connection_throttle_tokens=10\n\
                 connection_throttle_fill_time=10000000\n\
                 connection_throttle_local_session_weight=2\n";
    let trio = start("local-weight", lines);
    let _client = trio.client(1);
    assert!(
        trio.ask(1, "mntr")
            .contains("zk_min_connection_token_deficit\t2\n")
    );
}
