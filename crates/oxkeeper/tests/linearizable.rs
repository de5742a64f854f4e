//! Linearizable reads in both clients and the shell.

use crate::processes::*;
use oxkeeper_client::{Client, ErrorCode, blocking};

#[tokio::test(flavor = "multi_thread")]
async fn linearizable_reads_are_current_and_fail_without_a_quorum() {
    let mut trio = Trio::start_edited("linearizable", |_, text, _| {
        text + "readonlymode.enabled=true\n"
    });
    let (leader, followers) = trio.wait_for_leader(3);
    let writer = trio.client(leader);
    let port = trio.port(followers[0]);
    let host = format!("127.0.0.1:{port}");
    create(&writer, "/a", b"");
    let reader = Client::connect(&host).await.unwrap();
    for _ in 0..20 {
        let written = writer.set("/a", b"new", -1).unwrap();
        assert_eq!(
            reader
                .linearizable(|client| client.get("/a"))
                .await
                .unwrap()
                .1,
            written
        );
    }
    assert!(
        shell::run(port, trio.dir(), &["get", "--linearizable", "/a"], b"")
            .ok()
            .ends_with("new\n")
    );

    trio.kill(leader);
    trio.kill(followers[1]);
    eventually("read-only mode", || ask(port, "isro") == "ro");
    let reader = Client::builder().read_only().connect(&host).await.unwrap();
    reader.get("/a").await.unwrap();
    assert!(
        reader
            .linearizable(|client| client.get("/a"))
            .await
            .unwrap_err()
            .is(ErrorCode::NotReadOnly)
    );
    let reader = blocking::Client::connect(
        &host,
        blocking::Options {
            read_only: true,
            ..Default::default()
        },
    )
    .unwrap();
    assert!(
        reader
            .linearizable(|client| client.get("/a", false))
            .unwrap_err()
            .is(ErrorCode::NotReadOnly)
    );
    for command in ["get", "ls", "stat"] {
        shell::run(port, trio.dir(), &["-r", command, "/a"], b"").ok();
        let ran = shell::run(
            port,
            trio.dir(),
            &["-r", command, "--linearizable", "/a"],
            b"",
        );
        assert!(
            ran.code != 0 && ran.err.contains("Not a read-only call"),
            "{}",
            ran.err
        );
    }
}
