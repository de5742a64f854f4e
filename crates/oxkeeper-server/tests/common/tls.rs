//! A TLS relay, so that plaintext test clients can use the secure client port.

use super::TIMEOUT;
use oxkeeper_launcher::{store, store_lines};
use oxkeeper_tls::{Context, Options, Reload, StoreFile, Stream};
use std::io::{Read, Write};
use std::net::{IpAddr, Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

/// The zoo.cfg lines for a secure client port.
pub(crate) fn port_lines() -> String {
    format!(
        "secureClientPort=0\nsecureClientPortAddress=127.0.0.1\n{}",
        store_lines("ssl.")
    )
}

/// A client that presents this store's certificate; `member.pem` has the subject
/// `CN=member,O=Example\, Inc.`
pub(crate) fn client(own: Option<&str>) -> Arc<Context> {
    let mut options = Options::new("ssl.");
    options.key_store = own.map(|name| StoreFile::new(store(name)));
    options.trust_store = Some(StoreFile::new(store("ca.pem")));
    Arc::new(Context::for_client(options, Reload::Never).unwrap())
}

/// A plaintext connection that is relayed over this one with TLS.
pub(crate) fn relayed(socket: TcpStream, context: &Arc<Context>) -> TcpStream {
    let secured = Stream::connect(
        socket,
        context,
        "localhost",
        Some(IpAddr::from([127, 0, 0, 1])),
    )
    .unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let plain = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (near, _) = listener.accept().unwrap();

    let secured = Arc::new(secured);
    let near = Arc::new(near);
    let from = near.clone();
    let to = secured.clone();
    thread::spawn(move || {
        copy(&*from, &*to);
        let _ = to.shutdown(Shutdown::Write);
    });
    thread::spawn(move || {
        copy(&*secured, &*near);
        let _ = near.shutdown(Shutdown::Both);
        let _ = secured.shutdown(Shutdown::Both);
    });

    plain.set_read_timeout(Some(TIMEOUT)).unwrap();
    plain
}

/// Copies until either side closes.
fn copy(mut from: impl Read, mut to: impl Write) {
    let mut chunk = vec![0; 64 << 10];
    while let Ok(n) = from.read(&mut chunk) {
        if n == 0 || to.write_all(&chunk[..n]).is_err() {
            return;
        }
    }
}
