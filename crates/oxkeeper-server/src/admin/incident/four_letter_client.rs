//! Sends four-letter words to the client ports of members that have no incident queries: ZooKeeper
//! and older releases.

use super::Service;
use crate::peer::address::PeerAddress;
use crate::peer::election::queries::TIMEOUT;
use crate::util::lock::lock;
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_tls::Context;
use oxkeeper_types::ServerId;
use oxkeeper_types::ensemble::{Ensemble, Member, MemberRules};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// `cons` for some 80,000 connections.
const RESPONSE_BYTES_MAX: u64 = 16 << 20;

/// The client port's key store, loaded again when its certificate changes.
#[derive(Default)]
pub(super) struct ProbeTls(Mutex<(Option<i64>, Option<Arc<Context>>)>);

impl Service {
    /// `None` if the member's client port is unknown.
    pub(super) fn send_four_letter_word(
        &self,
        member: ServerId,
        word: &str,
    ) -> Option<io::Result<String>> {
        let (address, is_tls) = self.client_address(member)?;
        let tls = if is_tls {
            Some(self.probe_tls()?)
        } else {
            None
        };
        Some(send(&address, tls, word))
    }

    /// A member's client address, and whether it requires TLS.
    pub(crate) fn client_address(&self, member: ServerId) -> Option<(PeerAddress, bool)> {
        let text = String::from_utf8(self.reporter.members_text()).ok()?;
        let ensemble = Ensemble::from_text(
            &text,
            MemberRules {
                multi_address: true,
            },
        )
        .ok()?;
        client_address(&ensemble, ensemble.member(member)?, self.own_port())
    }

    /// This server's client port, and whether it requires TLS.
    pub(crate) fn own_port(&self) -> Option<(u16, bool)> {
        let plain = self
            .reporter
            .port
            .address()
            .map(|address| (address.port(), false));
        plain.or_else(|| Some((self.info.secure_client_port.try_into().ok()?, true)))
    }

    fn probe_tls(&self) -> Option<Arc<Context>> {
        let server = self.reporter.port.options.tls.as_ref()?;
        let expiry = server.certificate_expiry();
        let mut loaded = lock(&self.probe_tls.0);
        if loaded.0 != expiry {
            *loaded = (
                expiry,
                Context::for_probe(server.options.clone())
                    .ok()
                    .map(Arc::new),
            );
        }
        loaded.1.clone()
    }
}

/// A member that lists no client port is assumed to use this server's, unless it shares its host.
fn client_address(
    ensemble: &Ensemble,
    member: &Member,
    own_port: Option<(u16, bool)>,
) -> Option<(PeerAddress, bool)> {
    let peer_host = &member.address().host;
    let shares_host = ensemble
        .members()
        .values()
        .any(|other| other.id != member.id && other.address().host == *peer_host);
    let Some(listed) = member.client.as_ref().or(member.secure_client.as_ref()) else {
        let (port, is_tls) = own_port.filter(|_| !shares_host)?;
        return Some((
            PeerAddress {
                host: peer_host.clone(),
                port,
            },
            is_tls,
        ));
    };

    // Another host's loopback address would lead to this server instead.
    let host = if listed.is_any() || listed.is_loopback() && !shares_host {
        peer_host
    } else {
        listed.host()
    };
    Some((
        PeerAddress {
            host: host.to_owned(),
            port: listed.port(),
        },
        member.client.is_none(),
    ))
}

fn send(address: &PeerAddress, tls: Option<Arc<Context>>, word: &str) -> io::Result<String> {
    let addresses = address.look_up()?;
    let query = async {
        let socket = TcpStream::connect(&addresses[..]).await?;
        let Some(tls) = tls else {
            return exchange(socket, word).await;
        };
        let name = socket.peer_addr()?.ip().into();
        exchange(
            TlsConnector::from(tls.client(None))
                .connect(name, socket)
                .await?,
            word,
        )
        .await
    };

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async { tokio::time::timeout(TIMEOUT, query).await? })
}

async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    word: &str,
) -> io::Result<String> {
    stream.write_all(word.as_bytes()).await?;
    stream.flush().await?;

    let mut response = Vec::new();
    let end = stream
        .take(RESPONSE_BYTES_MAX)
        .read_to_end(&mut response)
        .await;
    // ZooKeeper may reset the connection after a complete response.
    if response.ends_with(b"\n") {
        Ok(String::from_utf8_lossy(&response).into_owned())
    } else {
        end.and(Err(io::ErrorKind::UnexpectedEof.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_types::ensemble::MemberRules;

    #[test]
    fn a_client_address_is_listed_or_assumed() {
        for (line, expected) in [
            ("b:3:4", Some("b:2181")),
            ("b:3:4;9", Some("b:9")),
            ("b:3:4;c:9", Some("c:9")),
            ("b:3:4;127.0.0.1:9", Some("b:9")),
            ("a:3:4;127.0.0.1:9", Some("127.0.0.1:9")),
            ("a:3:4", None),
        ] {
            let text = format!("server.1=a:1:2\nserver.2={line}");
            let ensemble = Ensemble::from_text(
                &text,
                MemberRules {
                    multi_address: false,
                },
            )
            .unwrap();
            let found = client_address(
                &ensemble,
                ensemble.member(ServerId(2)).unwrap(),
                Some((2181, false)),
            );
            assert_eq!(
                found.map(|(address, _)| address.to_string()).as_deref(),
                expected,
                "{line}"
            );
        }
    }
}
