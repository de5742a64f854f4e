//! TLS clients: their identities, rejections and metrics.

use crate::common::tls::{client, port_lines, relayed};
use crate::common::{
    Client, TIMEOUT, TestServer, connect_request, create, dial, eventually, get, is_closed,
    read_frame, request, three_members,
};
use oxkeeper_launcher::store_lines;
use oxkeeper_storage::fault_disk::FaultDisk;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

const WHO_AM_I: i32 = 107;
const MEMBER: &str = "CN=member,O=Example\\, Inc.";

fn connect(address: SocketAddr, own: Option<&str>) -> TcpStream {
    relayed(TcpStream::connect(address).unwrap(), &client(own))
}

/// The client's identities as the server reports them: alternating schemes and IDs.
fn ids(socket: TcpStream) -> String {
    let body = Client::open(socket).call(&request(1, WHO_AM_I, b"")).body;
    String::from_utf8_lossy(&body).into_owned()
}

fn query(mut socket: TcpStream, word: &str) -> String {
    socket.write_all(word.as_bytes()).unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn certificate_identity_applies_from_the_first_request() {
    let server = TestServer::start(&port_lines());
    let secure = server.secure_address.unwrap();
    let found = ids(connect(secure, Some("member.pem")));
    assert!(
        found.contains("x509") && found.contains(MEMBER) && found.contains("127.0.0.1"),
        "{found:?}"
    );
    assert!(!ids(server.socket()).contains("x509"));
    let conf = query(connect(secure, Some("member.pem")), "conf");
    assert!(
        conf.contains(&format!("\nsecureClientPort={}\n", secure.port())),
        "{conf}"
    );
}

#[test]
fn the_built_in_provider_may_be_configured_under_another_name() {
    let provider = "ssl.authProvider=own\n\
                    authProvider.own=org.apache.zookeeper.server.auth.X509AuthenticationProvider\n";
    let server = TestServer::start(&(port_lines() + provider));
    let found = ids(connect(server.secure_address.unwrap(), Some("member.pem")));
    assert!(
        found.contains("x509") && found.contains(MEMBER) && !found.contains("own"),
        "{found:?}"
    );
}

#[test]
fn certificate_can_identify_the_super_user() {
    let lines = format!(
        "{}X509AuthenticationProvider.superUser={}\n",
        port_lines(),
        MEMBER.replace('\\', "\\\\")
    );
    let server = TestServer::start(&lines);
    let found = ids(connect(server.secure_address.unwrap(), Some("member.pem")));
    assert!(found.contains("super"), "{found:?}");
}

#[test]
fn client_without_a_certificate_is_refused_unless_optional() {
    let server = TestServer::start(&port_lines());
    let secure = server.secure_address.unwrap();
    assert!(is_closed(&mut connect(secure, None)));
    let mut plain = TcpStream::connect(secure).unwrap();
    plain.set_read_timeout(Some(TIMEOUT)).unwrap();
    plain.write_all(b"ruok").unwrap();
    assert!(is_closed(&mut plain));
    server.wait_for_metric("unsuccessful_handshake", "2");
    assert_eq!(
        (
            server.metric("auth_failed_count"),
            server.metric("outstanding_tls_handshake")
        ),
        ("2".into(), "0".into())
    );

    let server = TestServer::start(&format!("{}ssl.clientAuth=want\n", port_lines()));
    let secure = server.secure_address.unwrap();
    assert!(!ids(connect(secure, None)).contains("x509"));
    assert!(ids(connect(secure, Some("member.pem"))).contains("x509"));
    let server = TestServer::start(&format!("{}ssl.clientAuth=none\n", port_lines()));
    assert!(!ids(connect(server.secure_address.unwrap(), Some("member.pem"))).contains("x509"));
}

#[test]
fn unified_port_accepts_tls_and_plaintext() {
    let server = TestServer::start(&format!(
        "client.portUnification=true\n{}",
        store_lines("ssl.")
    ));
    assert!(ids(connect(server.address, Some("member.pem"))).contains(MEMBER));
    assert!(!ids(server.socket()).contains("x509"));
    assert_eq!(server.query("ruok"), "imok");
    assert_eq!(
        query(connect(server.address, Some("member.pem")), "ruok"),
        "imok"
    );
    // The client, `ruok` and this query.
    assert_eq!(
        (
            server.metric("non_mtls_local_conn_count"),
            server.metric("non_mtls_remote_conn_count")
        ),
        ("3".into(), "0".into())
    );
}

#[test]
fn handshakes_are_limited_and_time_out() {
    let start = |timeout_ms: u32| {
        let limit = "netty.server.outstandingHandshake.limit=1";
        let timeout = format!("nio.sessionlessCnxnTimeout={timeout_ms}");
        let server = TestServer::start(&format!("{}{limit}\n{timeout}", port_lines()));
        let secure = server.secure_address.unwrap();
        (server, secure)
    };

    // This handshake stays outstanding, however slow the machine is.
    let (server, secure) = start(600_000);
    let _silent = dial(secure.port());
    server.wait_for_metric("outstanding_tls_handshake", "1");
    assert!(is_closed(&mut dial(secure.port())));
    assert_eq!(server.metric("tls_handshake_exceeded"), "1");

    let (_server, secure) = start(1500);
    assert!(is_closed(&mut dial(secure.port())));
    eventually("the next handshake succeeds", || {
        let socket = connect(secure, Some("member.pem"));
        Client::try_resume(socket, 10_000, 0, &[0; 16]).is_ok_and(|mut client| {
            let ids = client.call(&request(1, WHO_AM_I, b"")).body;
            String::from_utf8_lossy(&ids).contains("x509")
        })
    });
}

/// The lines of three members.
fn members() -> String {
    format!("initLimit=20\nsyncLimit=10\n{}", three_members())
}

/// The third server joins once the others have a history, and receives all of it at once.
#[test]
fn quorum_tls_accepts_plaintext_members_during_migration() {
    let members = members();
    let stores = store_lines("ssl.quorum.");
    let start = |id: usize, more: &str| {
        let lines = format!("{members}{stores}tickTime=500\nforceSnapshotSync=true\n{more}\n");
        TestServer::start_member(Arc::new(FaultDisk::new()), &lines, id)
    };
    let serves = |server: &TestServer| server.query("srvr").contains("Mode: ");

    let both = "sslQuorum=true\nportUnification=true";
    let first = start(1, both);
    let second = start(2, both);
    eventually("two of them serve", || serves(&first) && serves(&second));

    let data = vec![b'x'; 900_000];
    let mut client = first.client();
    for n in 0..10 {
        assert_eq!(client.call(&create(n, &format!("/{n}"), &data, 0)).error, 0);
    }

    for more in ["portUnification=true", "sslQuorum=true"] {
        let third = start(3, more);
        eventually("the third serves, too", || serves(&third));
        let read = third.client().call(&get(1, "/9", false));
        assert!(
            read.body.windows(data.len()).any(|window| window == data),
            "{more}"
        );
    }
}

#[test]
fn server_without_a_quorum_can_refuse_handshakes() {
    let members = members();
    let drops = "netty.server.earlyDropSecureConnectionHandshakes=true\n";
    for (lines, is_refused) in [(drops, true), ("", false)] {
        let lines = format!("{}{members}{lines}", port_lines());
        let server = TestServer::start_member(Arc::new(FaultDisk::new()), &lines, 1);
        let mut socket = TcpStream::connect(server.secure_address.unwrap()).unwrap();
        socket
            .set_read_timeout(Some(if is_refused {
                TIMEOUT
            } else {
                Duration::from_millis(200)
            }))
            .unwrap();
        let read = socket.read(&mut [0]);
        assert_eq!(read.is_ok_and(|n| n == 0), is_refused);
    }
}

#[test]
fn slow_handshake_does_not_block_other_clients() {
    let server = TestServer::start(&format!("{}nio.numSelectorThreads=1\n", port_lines()));
    let secure = server.secure_address.unwrap();
    let mut slow = TcpStream::connect(secure).unwrap();
    // The start of a 512-byte ClientHello.
    for byte in [22, 3, 1, 2, 0, 1, 0, 1, 252] {
        slow.write_all(&[byte]).unwrap();
        assert!(ids(connect(secure, Some("member.pem"))).contains("x509"));
    }
    let mut socket = connect(secure, Some("member.pem"));
    for byte in connect_request(10_000, 0, &[0; 16]) {
        socket.write_all(&[byte]).unwrap();
    }
    assert_eq!(read_frame(&mut socket).unwrap().len(), 37);
}
