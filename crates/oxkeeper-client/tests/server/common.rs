//! An embedded server, and bounded waits. The recipes' tests use this file too.

use oxkeeper_client::{Client, CreateMode, SessionState, StateStream};
use std::time::Duration;

pub(crate) use oxkeeper_launcher::{Proxy, TIMEOUT, ask};
pub(crate) use oxkeeper_server::Server;

/// A standalone server in memory. `lines` are added to its zoo.cfg.
pub(crate) fn start(lines: &str) -> Server {
    Server::builder().config_text(lines).start().unwrap()
}

pub(crate) fn port(server: &Server) -> u16 {
    server.client_address().unwrap().port()
}

pub(crate) async fn connect(address: &str) -> Client {
    Client::builder()
        .connect_timeout(TIMEOUT)
        .request_timeout(TIMEOUT)
        .connect(address)
        .await
        .unwrap()
}

/// A four-second session: it expires soon, but not merely because the machine is slow.
pub(crate) async fn short_lived(address: &str) -> Client {
    let builder = Client::builder()
        .session_timeout(Duration::from_secs(4))
        .request_timeout(TIMEOUT);
    builder.connect(address).await.unwrap()
}

/// A client that does not go through a proxy.
pub(crate) async fn direct(server: &Server) -> Client {
    connect(&server.connect_string()).await
}

pub(crate) async fn create(client: &Client, path: &str, data: impl AsRef<[u8]>) {
    let request = client.create(path, data, CreateMode::Persistent);
    request.await.expect(path);
}

/// Awaits `future`, and fails after a timeout that even a slow machine never reaches.
pub(crate) async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future)
        .await
        .unwrap_or_else(|_| panic!("timed out waiting for {what}"))
}

pub(crate) async fn eventually(what: &str, mut check: impl AsyncFnMut() -> bool) {
    let poll = async {
        while !check().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    soon(what, poll).await;
}

/// Waits until the server holds this many watches.
pub(crate) async fn watches_are(server: &Server, count: u64) {
    let total = format!("Total watches:{count}\n");
    eventually(&total, async || ask(port(server), "wchs").ends_with(&total)).await;
}

/// Skips states up to this one.
pub(crate) async fn until(states: &mut StateStream, state: SessionState) {
    while soon("state", states.next()).await != Some(state) {}
}
