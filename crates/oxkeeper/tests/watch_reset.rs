//! `disableAutoWatchReset`: watches end with their connection, and the session continues.

use crate::processes::gate::*;
use crate::processes::*;
use oxkeeper_client::{Client, ClientError, SessionState};
use std::io::{BufRead, BufReader};
use std::process::Stdio;

#[tokio::test]
async fn a_client_can_drop_its_watches_with_the_connection() {
    let (_scratch, server) = single("watch-reset", "");
    for gate in [Gate::to(server.port), Gate::to_older(server.port)] {
        let client = Client::builder().restore_watches(false).connect(&gate.address()).await.unwrap();
        let mut stream = client.watch("/").await.unwrap();
        let (_, mut once) = client.exists_and_watch("/").await.unwrap();
        let (session, mut states) = (client.session(), client.state());
        gate.cut();
        until(&mut states, SessionState::Disconnected).await;
        assert_eq!(soon("error", &mut once).await, Err(ClientError::WatchLost { path: "/".into() }));
        assert_eq!(soon("end of the stream", stream.next()).await, None);
        gate.mend();
        client.sync("/").await.unwrap();
        eventually("the server has no watch", || ask(server.port, "mntr").contains("zk_watch_count\t0\n"));

        let (_, again) = client.exists_and_watch("/").await.unwrap();
        drop((once, stream));
        client.sync("/").await.unwrap();
        server.client().set("/", "changed", -1).unwrap();
        assert_eq!(soon("event", again).await.unwrap().path, "/");
        assert_eq!(client.session(), session);
        client.close().await.unwrap();
    }
}

#[test]
fn the_shell_obeys_disable_auto_watch_reset() {
    let (scratch, server) = single("watch-reset-shell", "");
    let gate = Gate::to(server.port);
    let mut command = shell::shell(gate.port(), &scratch.0);
    command.env("CLIENT_JVMFLAGS", "-Dzookeeper.disableAutoWatchReset=true -Dzookeeper.shuffleDnsResponse=true");
    let mut child = command.args(["--quiet", "watch", "/"]).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    let first = lines.next();
    gate.cut();
    assert_eq!((wait(&mut child).code(), first.as_deref()), (Some(1), Some("watching /")));
    assert!(lines.any(|line| line.contains("disableAutoWatchReset is set")));
}
