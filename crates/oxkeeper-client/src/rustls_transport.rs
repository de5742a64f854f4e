//! A `rustls` configuration as a [`Transport`], for programs that choose their own crypto provider.

use crate::client::{Connecting, Connection, Resolving, Tcp, Transport};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

/// TLS over TCP. The server's certificate must match the host in the connect string.
impl Transport for Arc<ClientConfig> {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> Connecting<'a> {
        secure(self.clone(), host, Tcp.connect(host, port))
    }

    fn addresses<'a>(&'a self, host: &'a str, port: u16) -> Resolving<'a> {
        Tcp.addresses(host, port)
    }

    fn connect_address<'a>(&'a self, host: &'a str, address: SocketAddr) -> Connecting<'a> {
        secure(self.clone(), host, Tcp.connect_address(host, address))
    }
}

fn secure<'a>(config: Arc<ClientConfig>, host: &'a str, plain: Connecting<'a>) -> Connecting<'a> {
    Box::pin(async move {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let secured = TlsConnector::from(config)
            .connect(name, plain.await?)
            .await?;
        Ok(Box::new(secured) as Box<dyn Connection>)
    })
}
