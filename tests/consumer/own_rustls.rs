//! A program that uses rustls with its implicit provider, and completes a handshake through the client's transport.

use oxkeeper_client::Transport;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore, ServerConfig, ServerConnection};
use std::net::TcpListener;
use std::sync::Arc;

#[allow(deprecated, reason = "the implicit provider is what this tests")]
#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let stores = std::env::args()
        .nth(1)
        .ok_or("expected the directory of the stores")?;
    let member = format!("{stores}/member.pem");

    let chain = CertificateDer::pem_file_iter(&member)?.collect::<Result<_, _>>()?;
    let key = PrivateKeyDer::from_pem_file(&member)?;
    let config = ServerConfig::builder()
        .with_no_client_auth()
        .with_single_cert(chain, key)?;
    let mut connection = ServerConnection::new(config.into())?;

    let listener = TcpListener::bind("127.0.0.1:0")?;
    let port = listener.local_addr()?.port();
    let server = std::thread::spawn(move || connection.complete_io(&mut listener.accept()?.0));

    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(format!("{stores}/ca.pem"))?)?;
    let transport = Arc::new(
        ClientConfig::builder()
            .with_root_certificates(roots)
            .with_no_client_auth(),
    );

    let _connection = transport.connect("127.0.0.1", port).await?;
    server.join().expect("the server does not panic")?;
    Ok(())
}
