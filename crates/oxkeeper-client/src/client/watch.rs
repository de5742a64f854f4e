//! Watch handles: a future for one event, or a stream of events.

use super::mailbox::{Inbox, Mailbox};
use super::registry::{NewWatch, OneShotKind, StreamKind, Watched};
use super::request::Request;
use super::{Client, local, rewatch};
use crate::ClientError;
use crate::core::call::{self, Call};
use crate::core::session::WatchEvent;
use futures_core::Stream;
use oxkeeper_types::ErrorCode;
use std::future::{Future, IntoFuture, poll_fn};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::{oneshot, watch};

/// A watch that fires once. Await it for the event. It survives reconnects and fails when the
/// session ends.
///
/// `(&mut watch).await` is cancel safe. Dropping the watch removes it from the server, unless this
/// client has another of the same kind on the path.
#[derive(Debug)]
pub struct OneShotWatch {
    fired: oneshot::Receiver<WatchEvent>,
    client: Client,
    /// Includes the chroot.
    path: String,
    kind: OneShotKind,
    /// The read that sets the watch has its response.
    is_complete: bool,
}

impl Drop for OneShotWatch {
    fn drop(&mut self) {
        self.fired.close();
        self.client
            .shared()
            .forget_one_shot(&self.path, self.kind, self.is_complete);
    }
}

impl Future for OneShotWatch {
    type Output = Result<WatchEvent, ClientError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<Self::Output> {
        Pin::new(&mut self.fired).poll(cx).map(|fired| match fired {
            Ok(event) => Ok(localised(&self.client.chroot, event)),
            Err(_) if self.client.current_state().is_final() => Err(self.client.end_reason()),
            Err(_) => Err(ClientError::WatchLost {
                path: local(&self.client.chroot, self.path.clone()),
            }),
        })
    }
}

/// A read that also sets a watch, and returns both. Fails like a [`Request`]. Dropping it removes
/// the watch.
#[must_use = "await this to get the result and the watch"]
pub struct WatchRequest<T> {
    request: Request<T>,
    watch: Option<OneShotWatch>,
}

impl<T> Unpin for WatchRequest<T> {}

impl<T> WatchRequest<T> {
    pub(super) fn new(client: &Client, call: Call<T>, kind: OneShotKind) -> WatchRequest<T> {
        let (fire, fired) = oneshot::channel();
        let path = call.request.path.clone();
        client.shared().lock().registry.want_one_shot(&path, kind);
        let request = client.submit(call, Some(NewWatch::OneShot(kind, fire)), |_, value| value);

        WatchRequest {
            request,
            watch: Some(OneShotWatch {
                fired,
                client: client.clone(),
                path,
                kind,
                is_complete: false,
            }),
        }
    }

    pub(super) fn refused(error: ClientError) -> WatchRequest<T> {
        WatchRequest {
            request: Request::refused(error),
            watch: None,
        }
    }
}

impl<T> Future for WatchRequest<T> {
    type Output = Result<(T, OneShotWatch), ClientError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<Self::Output> {
        Pin::new(&mut self.request).poll(cx).map(|result| {
            let mut watch = self.watch.take();
            // The response to a request that timed out may still arrive.
            let is_complete = !matches!(result, Err(ClientError::Timeout { .. }));
            if let Some(watch) = &mut watch {
                watch.is_complete = is_complete;
            }

            Ok((
                result?,
                watch.expect("a future is not polled once it is done"),
            ))
        })
    }
}

/// A builder for a persistent watch, created by [`Client::watch`]. Await it to set the watch and
/// get a [`WatchStream`].
///
/// The node need not exist. Fails like a [`Request`]. Cancel safe: dropping the future removes the
/// watch.
#[must_use = "nothing is watched before this is awaited"]
#[derive(Debug)]
pub struct Watch {
    client: Client,
    path: String,
    kind: StreamKind,
}

impl Watch {
    pub(super) fn new(client: &Client, path: &str) -> Watch {
        Watch {
            client: client.clone(),
            path: path.to_string(),
            kind: StreamKind::Node,
        }
    }

    /// Also reports changes to the list of children
    /// ([`NodeChildrenChanged`](crate::EventType::NodeChildrenChanged)).
    pub fn children(mut self) -> Watch {
        self.kind = StreamKind::Children;
        self
    }

    /// Also reports the creation, modification and deletion of every descendant.
    pub fn recursive(mut self) -> Watch {
        self.kind = StreamKind::Recursive;
        self
    }

    async fn start(self) -> Result<WatchStream, ClientError> {
        let Watch { client, path, kind } = self;
        let full = client.checked(&path)?.into_owned();
        let mailbox = Mailbox::default();
        let mut stream = WatchStream {
            client,
            path: full,
            kind,
            events: mailbox.inbox(),
            emulation: None,
        };

        let call = call::add_watch(&stream.path, kind.is_recursive());
        let new = NewWatch::Stream(kind, mailbox.clone());
        stream
            .client
            .shared()
            .lock()
            .registry
            .want(&stream.path, kind);

        match stream.client.submit(call, Some(new), |_, ()| ()).await {
            Ok(()) => Ok(stream),
            Err(error) if error.is(ErrorCode::Unimplemented) => {
                // A server before 3.6 has only one-shot watches, and has closed the connection over
                // this request.
                stream.emulation =
                    Some(rewatch::start(&stream.client, &stream.path, kind, &mailbox).await?);
                Ok(stream)
            }
            Err(error) => Err(error),
        }
    }
}

impl IntoFuture for Watch {
    type Output = Result<WatchStream, ClientError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.start())
    }
}

/// The events of a persistent watch. The stream survives reconnects, keeps the client alive, and
/// ends with the session. Dropping it removes the watch.
///
/// ```no_run
/// # use oxkeeper_client::{Client, Watched};
/// # async fn example(client: Client) -> Result<(), oxkeeper_client::ClientError> {
/// let mut changes = client.watch("/config").recursive().await?;
/// while let Some(change) = changes.next().await {
///     match change {
///         Watched::Event(event) => println!("{:?} {}", event.kind, event.path),
///         Watched::Gap => println!("events may have been missed: reread the subtree"),
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct WatchStream {
    client: Client,
    /// Includes the chroot.
    path: String,
    kind: StreamKind,
    events: Inbox<Watched>,
    /// Keeps the emulation running on a server without persistent watches.
    emulation: Option<watch::Sender<()>>,
}

impl WatchStream {
    /// Returns the next event, or `None` once the session has ended. Cancel safe.
    pub async fn next(&mut self) -> Option<Watched> {
        poll_fn(|cx| self.poll_watched(cx)).await
    }

    fn poll_watched(&mut self, cx: &mut Context) -> Poll<Option<Watched>> {
        self.events.poll(cx).map(|watched| match watched? {
            Watched::Event(event) => Some(Watched::Event(localised(&self.client.chroot, event))),
            Watched::Gap => Some(Watched::Gap),
        })
    }
}

impl Stream for WatchStream {
    type Item = Watched;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<Option<Watched>> {
        self.poll_watched(cx)
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.client.shared().forget_stream(
            &self.path,
            self.kind,
            self.events.mailbox(),
            self.emulation.is_some(),
        );
    }
}

fn localised(chroot: &str, event: WatchEvent) -> WatchEvent {
    WatchEvent {
        path: local(chroot, event.path),
        ..event
    }
}
