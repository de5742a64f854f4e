//! A program whose own rustls server uses the implicit provider, and completes a handshake with the client's TLS.

use oxkeeper_client::blocking::Connector;
use oxkeeper_client::tls::{StoreFile, Tls};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection};
use std::net::TcpListener;
use std::time::Duration;

#[allow(deprecated, reason = "the implicit provider is what this tests")]
fn main() -> Result<(), Box<dyn std::error::Error>> {
    let stores = std::env::args().nth(1).ok_or("expected the directory of the stores")?;
    let member = format!("{stores}/member.pem");

    let chain = CertificateDer::pem_file_iter(&member)?.collect::<Result<_, _>>()?;
    let key = PrivateKeyDer::from_pem_file(&member)?;
    let config = ServerConfig::builder().with_no_client_auth().with_single_cert(chain, key)?;
    let mut connection = ServerConnection::new(config.into())?;

    let listener = TcpListener::bind("127.0.0.1:0")?;
    let port = listener.local_addr()?.port();
    let server = std::thread::spawn(move || connection.complete_io(&mut listener.accept()?.0));

    let tls = Tls::new(StoreFile::pem(format!("{stores}/ca.pem")), Some(StoreFile::pem(member)))?;
    let _wire = tls.connect("127.0.0.1", port, Duration::from_secs(180))?;
    server.join().expect("the server does not panic")?;
    Ok(())
}
