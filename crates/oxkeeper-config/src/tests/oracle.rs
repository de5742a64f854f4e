//! `oraclePath` and `observerMasterPort`, checked against the membership.

use super::*;

fn with_oracle(lines: &str) -> Result<Configuration, String> {
    let text = format!(
        "dataDir=/d\n\
         clientPort=1\n\
         initLimit=5\n\
         syncLimit=5\n\
         oraclePath=/o\n\
         server.1=a:2:3\n\
         server.2=b:2:3\n\
         {lines}"
    );
    load_with(&text, &[("/d/myid", "1")]).map_err(|error| format!("refused: {error}"))
}

#[test]
fn an_observer_port_that_the_server_already_uses_is_refused() {
    for port in 1..=3 {
        assert!(
            with_oracle(&format!("observerMasterPort={port}"))
                .unwrap_err()
                .contains("already a port of server.1")
        );
    }
    assert!(with_oracle("observerMasterPort=4").is_ok());
}

#[test]
fn more_than_two_voters_get_a_warning() {
    for (lines, warns) in [("server.3=c:2:3:observer", false), ("server.3=c:2:3", true)] {
        let config = with_oracle(lines).unwrap();
        assert_eq!(config.oracle_path, Some("/o".into()));
        assert_eq!(
            warnings(&config)
                .iter()
                .any(|text| text.contains("exactly two voters")),
            warns
        );
    }
}

#[test]
fn groups_are_refused() {
    assert!(
        with_oracle("group.1=1:2")
            .unwrap_err()
            .contains(":5: oraclePath cannot be combined with groups")
    );
}
