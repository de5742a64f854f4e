//! TLS over a non-blocking socket.

use mio::net::TcpStream;
use oxkeeper_tls::rustls::client::Resumption;
use oxkeeper_tls::rustls::pki_types::{CertificateDer, pem::PemObject};
use oxkeeper_tls::rustls::{ClientConfig, ClientConnection, RootCertStore};
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;
use std::sync::Arc;

/// Resumption is off, so every connection costs the server a full handshake.
pub(crate) fn config(ca: &Path) -> io::Result<Arc<ClientConfig>> {
    let certificate = CertificateDer::from_pem_file(ca);
    let certificate = certificate
        .map_err(|error| io::Error::other(format!("--tls {}: {error}", ca.display())))?;
    let mut roots = RootCertStore::empty();
    roots.add(certificate).map_err(io::Error::other)?;

    let builder = ClientConfig::builder_with_provider(oxkeeper_tls::default_provider().into());
    let builder = builder
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?;
    let mut config = builder.with_root_certificates(roots).with_no_client_auth();
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

/// Takes all of `plaintext` and writes what the socket accepts.
pub(crate) fn send(
    session: &mut ClientConnection,
    socket: &mut TcpStream,
    plaintext: &mut Vec<u8>,
) -> io::Result<()> {
    session.writer().write_all(plaintext)?;
    plaintext.clear();

    while session.wants_write() {
        match session.write_tls(socket) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => break,
            result => result?,
        };
    }
    Ok(())
}

pub(crate) fn receive(
    session: &mut ClientConnection,
    socket: &mut TcpStream,
    into: &mut [u8],
) -> io::Result<usize> {
    loop {
        match session.reader().read(into) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => session.read_tls(socket)?,
            result => return result,
        };
        session.process_new_packets().map_err(io::Error::other)?;
    }
}
