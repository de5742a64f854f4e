//! A host name with several addresses, some of which accept connections but grant no session.

use crate::common::*;
use oxkeeper_client::blocking::{self, Connector, TcpConnector, Wire};
use oxkeeper_client::{Client, ClientError, Connecting, Resolving, Tcp, Transport};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Resolves every name to these addresses.
#[derive(Clone)]
struct Resolver(Vec<SocketAddr>);

impl Transport for Resolver {
    fn connect<'a>(&'a self, host: &'a str, _port: u16) -> Connecting<'a> {
        Tcp.connect_address(host, self.0[0])
    }

    fn addresses<'a>(&'a self, _host: &'a str, _port: u16) -> Resolving<'a> {
        Box::pin(async { Ok(self.0.clone()) })
    }

    fn connect_address<'a>(&'a self, host: &'a str, address: SocketAddr) -> Connecting<'a> {
        Tcp.connect_address(host, address)
    }
}

impl Connector for Resolver {
    fn connect(&self, host: &str, _port: u16, timeout: Duration) -> io::Result<Wire> {
        TcpConnector.connect_address(host, self.0[0], timeout)
    }

    fn addresses(&self, _host: &str, _port: u16) -> io::Result<Vec<SocketAddr>> {
        Ok(self.0.clone())
    }

    fn connect_address(
        &self,
        host: &str,
        address: SocketAddr,
        timeout: Duration,
    ) -> io::Result<Wire> {
        TcpConnector.connect_address(host, address, timeout)
    }
}

#[tokio::test]
async fn both_clients_try_every_address_of_a_host_name() {
    let server = start("");
    let gates = [(); 3].map(|()| Proxy::to(port(&server)));
    // Like a server without a quorum, a cut proxy accepts a connection and closes it.
    gates[..2].iter().for_each(Proxy::cut);
    let resolver = Resolver(
        gates
            .iter()
            .map(|proxy| proxy.address().parse().unwrap())
            .collect(),
    );
    let builder = Client::builder()
        .in_order()
        .impatient()
        .transport(resolver.clone());
    let start = || builder.clone().start(&"ensemble".parse().unwrap()).unwrap();
    assert!(
        soon("response", start().exists("/"))
            .await
            .unwrap()
            .is_some()
    );
    assert_eq!(gates.each_ref().map(Proxy::connections), [1, 1, 1]);

    let options = blocking::Options {
        connector: Arc::new(resolver),
        ..Default::default()
    };
    assert!(
        blocking::Client::connect("ensemble", options)
            .unwrap()
            .exists("/", false)
            .unwrap()
            .is_some()
    );

    gates[2].cut();
    assert!(matches!(
        soon("error", start().exists("/")).await,
        Err(ClientError::Unreachable { .. })
    ));
}
