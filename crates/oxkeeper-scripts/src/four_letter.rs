//! Four-letter words for the scripts: selects the transport, and adds the address and advice to
//! errors.

use crate::fail;
use oxkeeper_client::four_letter::query_blocking;
use oxkeeper_client::{Tcp, Transport};
use oxkeeper_tls::Context;
use std::io::{self, ErrorKind, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

#[allow(deprecated)]
pub use crate::legacy::PATIENCE;

/// The default timeout, as in ZooKeeper's `FourLetterWordMain`.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

/// `None` is plaintext.
pub type Tls = Option<Arc<Context>>;

/// The server's response to `word`. An error names the address.
pub fn ask(host: &str, port: u16, tls: &Tls, word: &str, timeout: Duration) -> io::Result<String> {
    let transport: &dyn Transport = match tls {
        Some(context) => &oxkeeper_client::tls::Tls::with_config(context.client(None)),
        None => &Tcp,
    };
    query_blocking(transport, host, port, word, timeout)
        .map_err(|error| io::Error::new(error.kind(), format!("{host}:{port}: {error}")))
}

/// Prints the response and a line feed, as `FourLetterWordMain` does.
pub fn print(host: &str, port: u16, tls: &Tls, word: &str) -> ExitCode {
    match ask(host, port, tls, word, DEFAULT_TIMEOUT) {
        Ok(response) if response.is_empty() && !MAY_BE_EMPTY.contains(&word) => fail(&format!(
            "{host}:{port}: connection closed without a response; check the word, and whether the \
             port requires TLS"
        )),
        Ok(response) => match writeln!(io::stdout(), "{response}") {
            Err(error) if error.kind() != ErrorKind::BrokenPipe => {
                fail(&format!("cannot write the response: {error}"))
            }
            _ => ExitCode::SUCCESS,
        },
        Err(error) => fail(&format!("{error}; {}", advice(&error))),
    }
}

/// Words that print a list without a heading.
const MAY_BE_EMPTY: [&str; 3] = ["hash", "wchc", "wchp"];

pub(crate) fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        ErrorKind::ConnectionRefused => "check that the server is running and listens on this port",
        ErrorKind::InvalidData => {
            "check the client certificate and the trusted CAs (-Dzookeeper.ssl.* in \
             CLIENT_JVMFLAGS)"
        }
        ErrorKind::ConnectionReset | ErrorKind::UnexpectedEof => {
            "check whether this port uses TLS, and the server's log"
        }
        _ => "check the address, the network and the server's log",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::net::TcpListener;

    fn serving(response: &'static [u8]) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        std::thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            let mut word = [0; 4];
            socket.read_exact(&mut word).unwrap();
            assert_eq!(&word, b"ruok");
            socket.write_all(response).unwrap();
        });
        port
    }

    #[test]
    fn returns_the_whole_response() {
        assert_eq!(
            ask(
                "localhost",
                serving(b"imok"),
                &None,
                "ruok",
                DEFAULT_TIMEOUT
            )
            .unwrap(),
            "imok"
        );
        assert_eq!(
            ask(
                "127.0.0.1",
                serving(b"im\xffok"),
                &None,
                "ruok",
                DEFAULT_TIMEOUT
            )
            .unwrap(),
            "im\u{fffd}ok"
        );
    }

    #[test]
    fn a_silent_server_times_out_and_errors_name_the_address() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = silent.local_addr().unwrap().port();
        let error = ask("127.0.0.1", port, &None, "ruok", Duration::from_millis(50)).unwrap_err();
        assert_eq!(
            error.to_string(),
            format!("127.0.0.1:{port}: no response within 50ms")
        );

        // Nothing can listen on this port, whereas a dropped listener may live on in a forked
        // child.
        let held = std::net::TcpStream::connect(silent.local_addr().unwrap()).unwrap();
        let port = held.local_addr().unwrap().port();
        let error = ask("127.0.0.1", port, &None, "ruok", DEFAULT_TIMEOUT).unwrap_err();
        assert!(
            error
                .to_string()
                .starts_with(&format!("127.0.0.1:{port}: Connection refused")),
            "{error}"
        );
    }
}
