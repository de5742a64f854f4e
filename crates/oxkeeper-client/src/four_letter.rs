//! Sends four-letter words such as `ruok`, `srvr` and `mntr` to a server's client port. No session
//! is needed.
//!
//! ```no_run
//! use oxkeeper_client::{Tcp, four_letter};
//! use std::time::Duration;
//!
//! let timeout = Duration::from_secs(5);
//! print!("{}", four_letter::query_blocking(&Tcp, "localhost", 2181, "srvr", timeout)?);
//! # Ok::<(), std::io::Error>(())
//! ```

use crate::client::Transport;
use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Leaves room for `dump` and `wchp` of a large server.
const RESPONSE_BYTES_MAX: u64 = 256 << 20;

/// Returns the server's whole response, which is empty if the server closed the connection without
/// one.
///
/// `timeout` covers name resolution, connecting and reading. A response over 256 MiB is an error.
pub async fn query(
    transport: &dyn Transport,
    host: &str,
    port: u16,
    word: &str,
    timeout: Duration,
) -> io::Result<String> {
    let exchange = async {
        let mut connection = transport.connect(host, port).await?;
        let sent = async {
            connection.write_all(word.as_bytes()).await?;
            connection.flush().await
        }
        .await;

        // Read even if the write failed: a TLS alert that explains the failure may be waiting.
        let mut response = Vec::new();
        match connection
            .take(RESPONSE_BYTES_MAX + 1)
            .read_to_end(&mut response)
            .await
        {
            // Servers may close without a TLS close_notify, or reset the connection because of
            // unread input.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => {}
            Err(error) if error.kind() == ErrorKind::ConnectionReset && !response.is_empty() => {}
            Err(error) => return Err(error),
            Ok(length) if length as u64 > RESPONSE_BYTES_MAX => {
                return Err(io::Error::other(format!(
                    "the response exceeds {RESPONSE_BYTES_MAX} bytes"
                )));
            }
            Ok(_) => {}
        }

        sent.map(|()| String::from_utf8_lossy(&response).into_owned())
    };

    let timed_out = |_| {
        io::Error::new(
            ErrorKind::TimedOut,
            format!("no response within {timeout:?}"),
        )
    };
    tokio::time::timeout(timeout, exchange)
        .await
        .map_err(timed_out)?
}

/// [`query`] for synchronous code.
pub fn query_blocking(
    transport: &dyn Transport,
    host: &str,
    port: u16,
    word: &str,
    timeout: Duration,
) -> io::Result<String> {
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let response = runtime.block_on(query(transport, host, port, word, timeout));
        // Dropping the runtime would wait for a stalled name lookup.
        runtime.shutdown_background();
        response
    };

    // `block_on` panics on a thread that already drives a runtime.
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, run)?;
        thread
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
