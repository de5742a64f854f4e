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

/// The default of Java's `com.sun.security.crl.timeout`. It covers the whole exchange.
pub(super) const TIMEOUT: Duration = Duration::from_secs(15);
const REDIRECTS_MAX: usize = 5;
const HEADER_BYTES_MAX: usize = 64 << 10;

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("{0}")]
    NoResponse(String),
    #[error("{0}")]
    Unusable(String),
}

/// Aborts current and later downloads, so that their threads can be joined without waiting for [`TIMEOUT`].
#[derive(Debug, Default)]
pub(super) struct Cancellation(AssertUnwindSafe<watch::Sender<bool>>);

impl Cancellation {
    pub fn cancel(&self) {
        self.0.send_replace(true);
    }

    pub fn is_cancelled(&self) -> bool {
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
    let url = Url::parse(url).map_err(|error| Error::Unusable(format!("invalid URL ({error})")))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(no_response)?;
    let mut cancelled = cancellation.0.subscribe();
    let result = runtime.block_on(async {
        tokio::select! {
            result = tokio::time::timeout(TIMEOUT, follow(url, ocsp_request, bytes_max)) => result,
            _ = cancelled.wait_for(|is_cancelled| *is_cancelled) => Ok(Err(no_response("cancelled"))),
        }
    });
    // A name lookup cannot be cancelled, so it is left to end by itself.
    runtime.shutdown_background();
    result.map_err(|_| no_response(format!("timed out after {} s", TIMEOUT.as_secs())))?
}

async fn follow(mut url: Url, mut ocsp_request: Option<&[u8]>, bytes_max: usize) -> Result<Vec<u8>, Error> {
    for _ in 0..=REDIRECTS_MAX {
        let response = send(&url, ocsp_request).await?;
        let (status, location) = (response.status(), response.headers().get(header::LOCATION));
        if status == StatusCode::OK {
            return read(response.into_body(), bytes_max).await;
        }
        let Some(location) = location.filter(|_| status.is_redirection()) else {
            return Err(Error::Unusable(format!("HTTP status {}", status.as_u16())));
        };
        let location = String::from_utf8_lossy(location.as_bytes());
        let next = url.join(&location).ok().filter(|next| next.scheme() == "http");
        url =
            next.ok_or_else(|| Error::Unusable(format!("redirected to {location:.200?}, which is not an http URL")))?;
        ocsp_request = ocsp_request.filter(|_| status != StatusCode::SEE_OTHER);
    }
    Err(Error::Unusable(format!("more than {REDIRECTS_MAX} redirects")))
}

async fn send(url: &Url, ocsp_request: Option<&[u8]>) -> Result<Response<Incoming>, Error> {
    let target = &url[Position::BeforePath..Position::AfterQuery];
    let request = match ocsp_request {
        Some(_) => Request::post(target).header(header::CONTENT_TYPE, "application/ocsp-request"),
        None => Request::get(target),
    };
    let request = request
        .header(header::HOST, &url[Position::BeforeHost..Position::AfterPort])
        .body(Full::new(Bytes::copy_from_slice(ocsp_request.unwrap_or_default())))
        .map_err(|error| Error::Unusable(format!("invalid URL ({error})")))?;

    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let socket = TcpStream::connect((host, url.port().unwrap_or(80))).await.map_err(no_response)?;
    let (mut sender, connection) = hyper::client::conn::http1::Builder::new()
        .title_case_headers(true)
        .max_buf_size(HEADER_BYTES_MAX)
        .handshake(TokioIo::new(socket))
        .await
        .map_err(no_response)?;
    // Its errors reach the response or the body.
    tokio::spawn(connection);
    sender.send_request(request).await.map_err(no_response)
}

/// The buffer grows with the bytes that arrive, whatever length the server announces.
async fn read(mut body: Incoming, bytes_max: usize) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame.map_err(no_response)?.into_data() else { continue };
        if bytes.len() + data.len() > bytes_max {
            return Err(Error::Unusable(format!("larger than the limit of {} MiB", bytes_max >> 20)));
        }
        bytes.extend_from_slice(&data);
    }
    Ok(bytes)
}
