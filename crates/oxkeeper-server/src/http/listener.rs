//! Accepts HTTP connections and bounds their number.
//!
//! A full port closes its longest-idle connection. Refusing the new one would let idle connections
//! lock out probes.

use super::connection::{self, Activity};
use super::options::Endpoint;
use super::{App, HttpOptions};
use crate::peer::address::resolve;
use axum::Router;
use oxkeeper_machine::descriptors;
use oxkeeper_machine::sync::Arc;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::task::Poll;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket};
use tokio::task::JoinHandle;

const CONNECTIONS_MAX: u64 = 128;
const BACKLOG: u32 = 1024;
const ACCEPT_RETRY: Duration = Duration::from_secs(1);

/// The listener, a connection that is about to replace another, the poller and the workers' files.
const OVERHEAD_DESCRIPTORS: usize = 10;

/// Three concurrent queries to each of ten other members.
const CONSOLE_DESCRIPTORS: usize = 30;

/// Per port.
fn connections_max() -> usize {
    descriptors::limit().map_or(CONNECTIONS_MAX, |limit| {
        (limit / 32).clamp(4, CONNECTIONS_MAX)
    }) as usize
}

/// The file descriptors that client connections must leave to the HTTP ports.
pub(crate) fn descriptors_needed(options: &HttpOptions) -> u64 {
    let console = if options.console.is_some() {
        CONSOLE_DESCRIPTORS
    } else {
        0
    };
    (options.ports() * (connections_max() + OVERHEAD_DESCRIPTORS) + console) as u64
}

/// Returns the bound port.
pub(super) fn spawn(app: &Arc<App>, endpoint: &Endpoint, router: Router) -> Option<u16> {
    let Endpoint {
        name,
        keys,
        address,
        path,
        ..
    } = endpoint;
    match bind(endpoint) {
        Ok((bound, listener)) => {
            let scheme = if endpoint.tls.is_some() {
                "https"
            } else {
                "http"
            };
            tracing::info!("Started {name} on {scheme}://{bound}{path}");
            tokio::spawn(accept(
                app.clone(),
                Arc::new(endpoint.clone()),
                listener,
                router,
            ));
            Some(bound.port())
        }
        Err(error) => {
            tracing::warn!(
                "cannot start the {name} on {address}: {error}. The server continues without it; \
                 check {keys} and restart"
            );
            None
        }
    }
}

fn bind(endpoint: &Endpoint) -> io::Result<(SocketAddr, TcpListener)> {
    let address = resolve("address", &endpoint.address)?;
    let socket = if address.is_ipv6() {
        TcpSocket::new_v6()?
    } else {
        TcpSocket::new_v4()?
    };
    if address.is_ipv6() {
        rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
    }

    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok((socket.local_addr()?, socket.listen(BACKLOG)?))
}

async fn accept(app: Arc<App>, endpoint: Arc<Endpoint>, listener: TcpListener, router: Router) {
    let max = connections_max();
    let mut open: Vec<(Arc<Activity>, JoinHandle<()>)> = Vec::new();
    loop {
        let (socket, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
            Err(error) => {
                tracing::warn!("the {} cannot accept a connection: {error}", endpoint.name);
                tokio::time::sleep(ACCEPT_RETRY).await;
                continue;
            }
        };

        open.retain(|(_, task)| !task.is_finished());
        if open.len() >= max
            && let Some(index) = (0..open.len()).min_by_key(|index| open[*index].0.eviction_order())
        {
            let (_, task) = open.swap_remove(index);
            task.abort();
            // The descriptor is free once the task has ended.
            let _ = task.await;
        }

        let activity = Arc::new(Activity::new());
        let serve = connection::serve(
            app.clone(),
            endpoint.clone(),
            router.clone(),
            socket,
            peer,
            activity.clone(),
        );
        open.push((activity, tokio::spawn(supervised(app.clone(), serve))));
        // Let it read its request before a burst of connections makes it the oldest.
        tokio::task::yield_now().await;
    }
}

/// tokio would swallow a panic of the task.
async fn supervised(app: Arc<App>, task: impl Future<Output = ()>) {
    let supervisor = &app.backend.reporter.core.supervisor;
    let mut task = std::pin::pin!(task);
    poll_fn(|context| {
        supervisor
            .catch_panic(|| task.as_mut().poll(context))
            .unwrap_or(Poll::Ready(()))
    })
    .await;
}
