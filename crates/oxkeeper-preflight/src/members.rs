//! How `check`, `trial` and `resolve` reach the members that a server's configuration lists.

use oxkeeper_client::{Builder, Client};
use oxkeeper_config::{Configuration, EnsembleConfig};
use oxkeeper_peer::address::PeerAddress;
use oxkeeper_scripts::four_letter;
use oxkeeper_scripts::four_letter::{DEFAULT_TIMEOUT, Tls};
use oxkeeper_server::settings::ServerSettings;
use oxkeeper_tls::Context;
use oxkeeper_types::ensemble::{HostPort, Member, MemberAddress};
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

/// Where a member serves clients.
pub struct ClientAddress<'a> {
    pub(crate) host: String,
    port: u16,
    tls: &'a Tls,
}

impl ClientAddress<'_> {
    pub fn srvr(&self) -> io::Result<String> {
        self.ask("srvr")
    }

    pub(crate) fn ask(&self, word: &str) -> io::Result<String> {
        four_letter::ask(&self.host, self.port, self.tls, word, DEFAULT_TIMEOUT)
    }

    pub fn builder(&self) -> Builder {
        let builder = Client::builder()
            .connect_timeout(DEFAULT_TIMEOUT)
            .request_timeout(DEFAULT_TIMEOUT);
        match self.tls {
            Some(context) => {
                builder.transport(oxkeeper_client::tls::Tls::with_config(context.client(None)))
            }
            None => builder,
        }
    }

    pub fn connect_string(&self) -> String {
        let ClientAddress { host, port, .. } = self;
        if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        }
    }
}

/// This server's own stores, for members that only have a TLS port.
pub fn client_tls(settings: &ServerSettings) -> Tls {
    let options = settings.client.tls.as_ref()?.options.clone();
    Context::for_probe(options).ok().map(Arc::new)
}

pub fn client_address<'a>(
    config: &'a Configuration,
    ensemble: &EnsembleConfig,
    member: &'a Member,
    tls: &'a Tls,
) -> io::Result<ClientAddress<'a>> {
    client_address_on(&member.address().host, config, ensemble, member, tls)
}

/// `host` replaces the one in the member's line, which may be a wildcard.
pub(crate) fn client_address_on<'a>(
    host: &str,
    config: &'a Configuration,
    ensemble: &EnsembleConfig,
    member: &'a Member,
    tls: &'a Tls,
) -> io::Result<ClientAddress<'a>> {
    let is_me = member.id == ensemble.my_id;

    // Without a client port in its line, assume that a member is configured like this one.
    let is_assumed = !is_me && member.client.is_none() && member.secure_client.is_none();
    let shares_host = ensemble
        .members
        .members()
        .values()
        .any(|other| other.id != member.id && other.address().host == host);
    if is_assumed && shares_host {
        return Err(unknown_port());
    }

    let (address, tls) = if is_me || is_assumed {
        own_listener(config, tls)?
    } else {
        listener(&member.client, &member.secure_client, tls)?
    };

    // Another host's loopback address would lead to this server instead.
    let use_peer_host =
        is_assumed || address.is_any() || (!is_me && !shares_host && address.is_loopback());
    Ok(ClientAddress {
        host: for_client(config, if use_peer_host { host } else { address.host() })?,
        port: address.port(),
        tls,
    })
}

pub(crate) fn standalone_address<'a>(
    config: &'a Configuration,
    tls: &'a Tls,
) -> io::Result<ClientAddress<'a>> {
    let (address, tls) = own_listener(config, tls)?;
    let host = if address.is_any() {
        "localhost"
    } else {
        address.host()
    };
    Ok(ClientAddress {
        host: for_client(config, host)?,
        port: address.port(),
        tls,
    })
}

/// Resolves a name as the server does.
pub(crate) fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let host = host.to_owned();
    PeerAddress { host, port }.look_up()
}

/// The client library uses the system's resolver, which does not know `jdk.net.hosts.file`.
pub(crate) fn for_client(config: &Configuration, host: &str) -> io::Result<String> {
    if config.platform.hosts_file.is_none() {
        return Ok(host.to_owned());
    }
    Ok(resolve(host, 0)?[0].ip().to_string())
}

fn own_listener<'a>(
    config: &'a Configuration,
    tls: &'a Tls,
) -> io::Result<(&'a HostPort, &'a Tls)> {
    let client = &config.client;
    listener(&client.client_address, &client.secure_client_address, tls)
}

/// Prefers the plaintext port.
fn listener<'a>(
    plain: &'a Option<HostPort>,
    secure: &'a Option<HostPort>,
    tls: &'a Tls,
) -> io::Result<(&'a HostPort, &'a Tls)> {
    match (plain, secure) {
        (Some(plain), _) => Ok((plain, &None)),
        (None, Some(secure)) if tls.is_some() => Ok((secure, tls)),
        (None, Some(_)) => Err(io::Error::other(
            "it only has a TLS port, and no ssl.keyStore is loaded",
        )),
        (None, None) => Err(unknown_port()),
    }
}

fn unknown_port() -> io::Error {
    io::Error::other("its client port is unknown; append `;PORT` to its server line")
}

pub(crate) fn is_wildcard(member: &Member) -> bool {
    let address = member.address();
    let host = address.host.clone();
    let port = address.election_port;
    PeerAddress { host, port }.is_wildcard()
}

/// Opens and closes a connection to the election port.
pub fn probe(address: &MemberAddress) -> io::Result<()> {
    let mut outcome = Err(io::ErrorKind::NotFound.into());
    for address in resolve(&address.host, address.election_port)? {
        outcome =
            outcome.or_else(|_| TcpStream::connect_timeout(&address, DEFAULT_TIMEOUT).map(drop));
    }
    outcome
}

pub fn is_voting(mode: &str) -> bool {
    matches!(mode, "leader" | "follower")
}
