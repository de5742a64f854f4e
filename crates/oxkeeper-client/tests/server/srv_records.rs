//! `dns-srv://NAME`: finding servers by a custom lookup or by DNS, also when they move.

use crate::common::*;
use oxkeeper_client::{
    Client, ClientError, CreateMode, Dns, LookingUp, SessionState, SrvLookup, SrvRecord,
};
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Returns its current list, and counts the lookups.
#[derive(Clone, Default)]
struct Registry {
    records: Arc<Mutex<Vec<SrvRecord>>>,
    lookups: Arc<Mutex<Vec<String>>>,
}

impl Registry {
    fn set_records(&self, records: &[(u16, u16)]) {
        let record = |(port, priority): &(u16, u16)| SrvRecord {
            host: "127.0.0.1".into(),
            port: *port,
            priority: *priority,
        };
        *self.records.lock().unwrap() = records.iter().map(record).collect();
    }
}

impl SrvLookup for Registry {
    fn lookup<'a>(&'a self, name: &'a str) -> LookingUp<'a> {
        self.lookups.lock().unwrap().push(name.to_string());
        let records = self.records.lock().unwrap().clone();
        Box::pin(async move {
            if records.is_empty() {
                Err(io::Error::other("the registry is down"))
            } else {
                Ok(records)
            }
        })
    }
}

async fn find(registry: &Registry, name: &str) -> Client {
    let builder = Client::builder()
        .connect_timeout(TIMEOUT)
        .request_timeout(TIMEOUT);
    builder
        .srv_lookup(registry.clone())
        .connect(name)
        .await
        .unwrap()
}

#[tokio::test]
async fn a_service_is_found_and_followed_to_where_it_moves() {
    let server = start("");
    let first = Proxy::to(port(&server));
    let second = Proxy::to(port(&server));
    let dead = oxkeeper_launcher::free_port().unwrap();
    let registry = Registry::default();
    // The lower priority number is tried first.
    registry.set_records(&[(dead, 2), (first.port(), 1)]);
    let client = find(&registry, "dns-srv://_zk._tcp.example.org/app").await;
    assert_eq!(client.chroot(), "/app");
    client
        .root()
        .create("/app", "", CreateMode::Persistent)
        .await
        .unwrap();
    create(&client, "/here", "").await;
    assert_eq!(
        (
            first.connections(),
            registry.lookups.lock().unwrap().clone()
        ),
        (1, vec!["_zk._tcp.example.org".to_string()])
    );
    let session = client.session();
    let mut states = client.state();

    // The server moves while the registry is down. The client retries the known list until it gets
    // a new one.
    registry.set_records(&[]);
    first.cut();
    until(&mut states, SessionState::Disconnected).await;
    eventually("another look", async || {
        registry.lookups.lock().unwrap().len() >= 3
    })
    .await;
    registry.set_records(&[(second.port(), 1)]);
    until(&mut states, SessionState::Connected).await;
    assert!(client.exists("/here").await.unwrap().is_some());
    assert_eq!((client.session(), second.connections()), (session, 1));
    client.close().await.unwrap();
}

#[tokio::test]
async fn an_unknown_service_is_a_clear_error() {
    let registry = Registry::default();
    let connect = async |name: &str| {
        let builder = Client::builder()
            .connect_timeout(Duration::from_millis(300))
            .srv_lookup(registry.clone());
        builder.connect(name).await.unwrap_err()
    };

    // On a slow machine, an attempt can time out before its lookup has run.
    let fails_with = async |cause: &str| {
        eventually(cause, async || {
            let error = connect("dns-srv://nowhere.example.org").await;
            assert!(matches!(error, ClientError::Unreachable { .. }), "{error}");
            error.to_string().contains(cause)
        })
        .await
    };

    fails_with("dns-srv://nowhere.example.org: the registry is down").await;
    registry.set_records(&[(0, 1)]);
    fails_with("no server in the SRV records").await;

    for wrong in [
        "dns-srv://",
        "dns-srv:///app",
        "dns-srv://a,b",
        "dns-srv://a/b/",
    ] {
        assert!(
            matches!(connect(wrong).await, ClientError::ConnectString { .. }),
            "{wrong}"
        );
    }
}

/// A name server with one service: `localhost` at this port. It runs until the process exits.
fn name_server(service: &'static str, port: u16) -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();

    std::thread::spawn(move || {
        let mut query = [0; 512];
        while let Ok((_, client)) = socket.recv_from(&mut query) {
            let name_bytes = 1 + query[12..].iter().position(|byte| *byte == 0).unwrap();
            let question = &query[12..12 + name_bytes + 4];
            let labels = service
                .split('.')
                .flat_map(|label| [&[label.len() as u8], label.as_bytes()].concat());
            let is_known = question[..name_bytes - 1].iter().copied().eq(labels)
                && question[name_bytes + 1] == 33;

            let count = u8::from(is_known);
            let head = [
                query[0],
                query[1],
                0x81,
                if is_known { 0x80 } else { 0x83 },
                0,
                1,
                0,
                count,
                0,
                0,
                0,
                0,
            ];
            // A pointer to the name, SRV, IN, a minute; priority and weight of 0, the port, the
            // target.
            let mut record = vec![0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 60, 0, 17, 0, 0, 0, 0];
            record.extend(port.to_be_bytes());
            record.extend(b"\x09localhost\x00");
            record.truncate(if is_known { record.len() } else { 0 });

            socket
                .send_to(&[&head[..], question, &record].concat(), client)
                .unwrap();
        }
    });

    address
}

#[tokio::test]
async fn srv_records_locate_a_service() {
    let server = start("");
    let dns = Dns::at(name_server("_zk._tcp.example.org", port(&server)));
    let builder = Client::builder().connect_timeout(TIMEOUT).srv_lookup(dns);
    let client = builder
        .connect("dns-srv://_zk._tcp.example.org")
        .await
        .unwrap();
    assert!(client.exists("/zookeeper").await.unwrap().is_some());
    client.close().await.unwrap();

    // On a busy machine, the timeout may precede the name server's response.
    eventually("an error that names the failed lookup", async || {
        let builder = Client::builder()
            .connect_timeout(Duration::from_secs(2))
            .srv_lookup(dns);
        let error = builder
            .connect("dns-srv://other.example.org")
            .await
            .unwrap_err();
        error.to_string().contains("dns-srv://other.example.org: ")
    })
    .await;
}

#[tokio::test]
async fn a_refreshed_list_applies_at_the_next_reconnect() {
    let server = start("");
    let [first, retired, added] = [(); 3].map(|()| Proxy::to(port(&server)));
    let registry = Registry::default();
    registry.set_records(&[(first.port(), 1), (retired.port(), 2)]);
    let builder = Client::builder()
        .srv_lookup(registry.clone())
        .srv_refresh(Duration::from_millis(5));
    let client = builder.connect("dns-srv://zk.test").await.unwrap();
    let wait_until = async |done: &dyn Fn() -> bool| {
        while !done() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };

    registry.set_records(&[(added.port(), 1)]);
    registry.lookups.lock().unwrap().clear();
    soon(
        "refresh",
        wait_until(&|| registry.lookups.lock().unwrap().len() >= 2),
    )
    .await;
    assert_eq!(added.connections(), 0);

    let mut states = client.state();
    first.cut();
    until(&mut states, SessionState::Disconnected).await;
    until(&mut states, SessionState::Connected).await;
    assert_eq!((retired.connections(), added.connections()), (0, 1));

    client.close().await.unwrap();
    soon(
        "end of the refresh task",
        wait_until(&|| Arc::strong_count(&registry.lookups) == 1),
    )
    .await;
}
