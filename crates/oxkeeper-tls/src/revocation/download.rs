//! Blocking HTTP requests for CRLs and OCSP responses. Both are signed, so plain HTTP is the norm.

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::{Request, Response, StatusCode, header};
use hyper_util::rt::TokioIo;
use std::panic::AssertUnwindSafe;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::watch;
use url::{Position, Url};

/// The default of Java's `com.sun.security.crl.timeout` and `readtimeout`. As there, it applies to
/// the connect and to each read. In unit tests, only a download that was not aborted may reach it.
pub(super) const TIMEOUT: Duration = Duration::from_secs(if cfg!(test) { 600 } else { 15 });

/// Ends a download that never stalls for long enough. An OCSP response is small, and must arrive
/// within [`TIMEOUT`].
const CRL_TIME_MAX: Duration = Duration::from_secs(3600);
const REDIRECTS_MAX: usize = 5;
const HEADER_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum Error {
    /// The connection failed or timed out.
    #[error("{0}")]
    NoResponse(String),
    #[error("invalid URL ({0})")]
    InvalidUrl(String),
    #[error("HTTP status {0}")]
    Status(u16),
    #[error("redirected to {0:.200?}, which is not an http URL")]
    InvalidRedirect(String),
    #[error("more than {REDIRECTS_MAX} redirects")]
    TooManyRedirects,
    #[error("larger than the limit of {} MiB", bytes_max >> 20)]
    TooLarge { bytes_max: usize },
}

/// Aborts current and later downloads, so that their threads can be joined without waiting for
/// [`TIMEOUT`].
#[derive(Debug, Default)]
pub(super) struct Cancellation(AssertUnwindSafe<watch::Sender<bool>>);

impl Cancellation {
    pub(crate) fn cancel(&self) {
        self.0.send_replace(true);
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        *self.0.borrow()
    }
}

fn no_response(error: impl ToString) -> Error {
    Error::NoResponse(error.to_string())
}

/// Posts `ocsp_request` if there is one, and returns the body of the response.
pub(super) fn fetch(
    url: &str,
    ocsp_request: Option<&[u8]>,
    bytes_max: usize,
    cancellation: &Cancellation,
) -> Result<Vec<u8>, Error> {
    let url = Url::parse(url).map_err(|error| Error::InvalidUrl(error.to_string()))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(no_response)?;
    let mut cancelled = cancellation.0.subscribe();
    let time_max = if ocsp_request.is_some() {
        TIMEOUT
    } else {
        CRL_TIME_MAX
    };

    let result = runtime.block_on(async {
        tokio::select! {
            result = within(time_max, follow(url, ocsp_request, bytes_max, TIMEOUT)) => result,
            _ = cancelled.wait_for(|is_cancelled| *is_cancelled) => {
                Ok(Err(no_response("cancelled")))
            }
        }
    });

    // A name lookup cannot be cancelled, so it is left to end by itself.
    runtime.shutdown_background();
    result?
}

async fn within<T>(limit: Duration, work: impl Future<Output = T>) -> Result<T, Error> {
    tokio::time::timeout(limit, work)
        .await
        .map_err(|_| no_response(format!("timed out after {} s", limit.as_secs())))
}

async fn follow(
    mut url: Url,
    mut ocsp_request: Option<&[u8]>,
    bytes_max: usize,
    step_max: Duration,
) -> Result<Vec<u8>, Error> {
    for _ in 0..=REDIRECTS_MAX {
        let response = send(&url, ocsp_request, step_max).await?;
        let status = response.status();
        let location = response.headers().get(header::LOCATION);
        if status == StatusCode::OK {
            return read(response.into_body(), bytes_max, step_max).await;
        }

        let Some(location) = location.filter(|_| status.is_redirection()) else {
            return Err(Error::Status(status.as_u16()));
        };
        let location = String::from_utf8_lossy(location.as_bytes());
        let next = url
            .join(&location)
            .ok()
            .filter(|next| next.scheme() == "http");
        url = next.ok_or_else(|| Error::InvalidRedirect(location.into_owned()))?;
        ocsp_request = ocsp_request.filter(|_| status != StatusCode::SEE_OTHER);
    }

    Err(Error::TooManyRedirects)
}

async fn send(
    url: &Url,
    ocsp_request: Option<&[u8]>,
    step_max: Duration,
) -> Result<Response<Incoming>, Error> {
    let target = &url[Position::BeforePath..Position::AfterQuery];
    let request = match ocsp_request {
        Some(_) => Request::post(target).header(header::CONTENT_TYPE, "application/ocsp-request"),
        None => Request::get(target),
    };
    let request = request
        .header(
            header::HOST,
            &url[Position::BeforeHost..Position::AfterPort],
        )
        .body(Full::new(Bytes::copy_from_slice(
            ocsp_request.unwrap_or_default(),
        )))
        .map_err(|error| Error::InvalidUrl(error.to_string()))?;

    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let socket = within(
        step_max,
        TcpStream::connect((host, url.port().unwrap_or(80))),
    )
    .await?
    .map_err(no_response)?;
    let (mut sender, connection) = hyper::client::conn::http1::Builder::new()
        .title_case_headers(true)
        .max_buf_size(HEADER_BYTES_MAX)
        .handshake(TokioIo::new(socket))
        .await
        .map_err(no_response)?;

    // Its errors reach the response or the body.
    tokio::spawn(connection);
    within(step_max, sender.send_request(request))
        .await?
        .map_err(no_response)
}

/// The buffer grows with the bytes that arrive, whatever length the server announces.
async fn read(mut body: Incoming, bytes_max: usize, step_max: Duration) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    while let Some(frame) = within(step_max, body.frame()).await? {
        let Ok(data) = frame.map_err(no_response)?.into_data() else {
            continue;
        };
        if bytes.len() + data.len() > bytes_max {
            return Err(Error::TooLarge { bytes_max });
        }
        bytes.extend_from_slice(&data);
    }

    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};

    const STEP_MAX: Duration = Duration::from_secs(3);

    /// Downloads 40 announced bytes, of which the server sends `sent` at ten per second.
    fn trickle(sent: usize) -> Result<Vec<u8>, Error> {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = Url::parse(&format!("http://{}/crl", listener.local_addr().unwrap())).unwrap();
        let server = std::thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            assert_ne!(socket.read(&mut [0; 1024]).unwrap(), 0);
            socket
                .write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 40\r\n\r\n")
                .unwrap();
            for _ in 0..sent {
                std::thread::sleep(Duration::from_millis(100));
                socket.write_all(b"x").unwrap();
            }
            socket
        });

        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let result = runtime.block_on(follow(url, None, 100, STEP_MAX));
        server.join().unwrap();
        result
    }

    #[test]
    fn only_a_download_that_stalls_times_out() {
        assert_eq!(trickle(40).unwrap(), [b'x'; 40]);
        assert_eq!(trickle(1).unwrap_err().to_string(), "timed out after 3 s");
    }
}
