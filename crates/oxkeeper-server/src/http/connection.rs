//! One HTTP connection: TLS detection, the handshake, timeouts and an orderly close.

use super::App;
use super::options::Endpoint;
use super::socket::Socket;
use crate::util::lock::lock;
use axum::Router;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Request, Response, header};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_tls::rustls::pki_types::CertificateDer;
use std::convert::Infallible;
use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;

/// The first byte of a TLS ClientHello.
const TLS_HANDSHAKE: u8 = 0x16;
const BUFFER_BYTES_MAX: usize = 32 << 10;
const LINGER: Duration = Duration::from_secs(2);

/// As ZooKeeper sends it.
const HSTS: HeaderValue = HeaderValue::from_static("max-age=86400; includeSubDomains");

/// What a connection is doing, for the listener's choice of which one to close.
pub(super) struct Activity {
    last_request: Mutex<Instant>,
    /// Cloned by each operation in progress.
    operations: Arc<()>,
    /// Notified when the last response has been sent.
    pub finished: Notify,
    /// Notified to close the connection and free its unsent response.
    pub evicted: Notify,
}

impl Activity {
    pub(crate) fn new() -> Activity {
        Activity {
            last_request: Mutex::new(Instant::now()),
            operations: Arc::default(),
            finished: Notify::new(),
            evicted: Notify::new(),
        }
    }

    /// The connection counts as busy until the result is dropped.
    pub(crate) fn begin(&self) -> Arc<()> {
        *lock(&self.last_request) = Instant::now();
        self.operations.clone()
    }

    /// The connection with the lowest value is closed first.
    pub(crate) fn eviction_order(&self) -> (usize, Instant) {
        (
            Arc::strong_count(&self.operations),
            *lock(&self.last_request),
        )
    }
}

/// The other end of the connection. Attached to each request.
#[derive(Clone)]
pub(super) struct Caller {
    pub address: IpAddr,
    /// Verified against the quorum's trust store only, so it proves no identity yet. Empty without
    /// a certificate.
    pub chain: Arc<[CertificateDer<'static>]>,
    pub activity: Arc<Activity>,
    is_tls: bool,
}

impl Caller {
    pub(crate) fn of(request: &Parts) -> &Caller {
        request
            .extensions
            .get()
            .expect("the connection attaches it")
    }
}

pub(super) async fn serve(
    app: Arc<App>,
    endpoint: Arc<Endpoint>,
    router: Router,
    socket: TcpStream,
    peer: SocketAddr,
    activity: Arc<Activity>,
) {
    let idle = app.options.idle_timeout;
    let metrics = &app.backend.reporter.metrics.admin;

    let mut first = [0];
    // An idle connection holds no buffers until its first byte arrives.
    if !matches!(timeout(idle, socket.peek(&mut first)).await, Ok(Ok(1)))
        || socket.set_nodelay(true).is_err()
    {
        return;
    }

    let socket = Socket::new(socket, idle);
    let is_tls = endpoint.tls.is_some() && first[0] == TLS_HANDSHAKE;
    let caller = Caller {
        address: peer.ip().to_canonical(),
        chain: Arc::default(),
        activity,
        is_tls,
    };

    match endpoint.tls.as_ref().filter(|_| is_tls) {
        Some(context) => {
            let handshake = timeout(idle, TlsAcceptor::from(context.server()).accept(socket)).await;
            match handshake.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(stream) => {
                    let chain = stream
                        .get_ref()
                        .1
                        .peer_certificates()
                        .unwrap_or_default()
                        .into();
                    serve_requests(&app, stream, router, Caller { chain, ..caller }).await;
                }
                Err(error) => {
                    metrics.failed_handshakes.fetch_add(1, Relaxed);
                    tracing::debug!("the TLS handshake of HTTP client {peer} failed: {error}");
                }
            }
        }
        None if endpoint.plaintext => {
            metrics
                .insecure_connections
                .fetch_add(endpoint.tls.is_some().into(), Relaxed);
            serve_requests(&app, socket, router, caller).await;
        }
        None => {
            close(
                socket,
                &last_response("400 Bad Request", "this port requires HTTPS"),
            )
            .await
        }
    }
}

async fn serve_requests(
    app: &App,
    stream: impl AsyncRead + AsyncWrite + Unpin,
    router: Router,
    caller: Caller,
) {
    let router = TowerToHyperService::new(router);
    let activity = caller.activity.clone();
    let address = caller.address;
    let service = service_fn(move |mut request: Request<Incoming>| {
        let busy = caller.activity.begin();
        let is_tls = caller.is_tls;
        let activity = caller.activity.clone();
        request.extensions_mut().insert(caller.clone());
        let response = router.call(request);
        Box::pin(async move {
            let _busy = busy;
            let Ok(response) = response.await;
            let (mut head, body) = response.into_parts();
            head.headers.insert(
                header::X_CONTENT_TYPE_OPTIONS,
                HeaderValue::from_static("nosniff"),
            );
            head.headers
                .extend(is_tls.then_some((header::STRICT_TRANSPORT_SECURITY, HSTS)));
            Ok::<_, Infallible>(Response::from_parts(
                head,
                app.unsent.track(body, activity).await,
            ))
        })
    });

    let mut connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(app.options.idle_timeout)
        .max_buf_size(BUFFER_BYTES_MAX)
        // Otherwise hyper may copy a body into its own buffer, where `Unsent` cannot count it.
        .writev(true)
        // `printf ... | nc` closes its sending side before it reads the response.
        .half_close(true)
        .serve_connection(TokioIo::new(stream), service);
    let result = tokio::select! {
        result = poll_fn(|context| connection.poll_without_shutdown(context)) => result,
        () = activity.evicted.notified() => {
            return tracing::warn!("closing the HTTP connection from {address}: too many large \
                                   responses are unread");
        }
    };

    let http1::Parts { io, read_buf, .. } = connection.into_parts();
    let response =
        (result.is_err_and(|error| error.is_timeout()) && !read_buf.is_empty()).then(|| {
            last_response(
                "408 Request Timeout",
                "the request headers did not arrive within admin.idleTimeout",
            )
        });
    close(io.into_inner(), &response.unwrap_or_default()).await;
    activity.finished.notify_one();
}

/// A response for a connection that has no parsed request.
fn last_response(status: &str, reason: &str) -> String {
    let length = reason.len() + 1;
    format!(
        "HTTP/1.1 {status}\r\n\
         content-type: text/plain\r\n\
         content-length: {length}\r\n\
         connection: close\r\n\
         \r\n\
         {reason}\n"
    )
}

/// Drains the input first: closing with unread input resets the connection, and the client may lose
/// the response.
async fn close(mut stream: impl AsyncRead + AsyncWrite + Unpin, response: &str) {
    let drain = async {
        stream.write_all(response.as_bytes()).await?;
        stream.shutdown().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
    };
    // The connection ends either way.
    let _ = timeout(LINGER, drain).await;
}
