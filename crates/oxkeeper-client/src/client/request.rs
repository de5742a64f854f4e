//! The future of a request in flight.

use super::shared::{ResponseReceiver, Shared};
use crate::ClientError;
use crate::core::call::ReplyReader;
use crate::core::session::Ticket;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Sleep, sleep};

/// A queued request. Await it for the response.
///
/// Requests are sent in call order, regardless of when or whether their futures are polled.
/// Dropping the future does not cancel the request.
///
/// # Errors
///
/// * [`ClientError::Server`]: the server rejected the request. Test the code with
///   [`ClientError::is`].
/// * [`ClientError::ConnectionLost`], [`ClientError::Timeout`]: no response arrived. Reads can be
///   retried; for writes, see [`ClientError::may_have_happened`].
/// * [`ClientError::SessionExpired`], [`ClientError::AuthFailed`], [`ClientError::Closed`]: the
///   session has ended, and all later requests fail the same way.
/// * [`ClientError::Unreachable`]: an [impatient](crate::Builder::impatient) client found no
///   server.
/// * [`ClientError::Path`], [`ClientError::TooLarge`], [`ClientError::TooManyRequests`]: nothing
///   was sent.
/// * [`ClientError::Malformed`]: the response could not be decoded.
///
/// ```no_run
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
/// let first = client.set("/a", "1", -1); // queued first
/// let second = client.set("/a", "2", -1); // queued second, although awaited first
/// second.await?;
/// first.await?;
/// assert_eq!(client.get("/a").await?.0, b"2");
/// # Ok(())
/// # }
/// ```
#[must_use = "the request is sent anyway; await it to learn whether it succeeded"]
pub struct Request<T> {
    stage: Stage<T>,
}

enum Stage<T> {
    /// Rejected before it was sent; `None` once the error has been returned.
    Refused(Option<ClientError>),
    Sent(Sent<T>),
}

struct Sent<T> {
    shared: Arc<Shared>,
    ticket: Ticket,
    response: ResponseReceiver,
    reader: ReplyReader<T>,
    /// Strips the chroot from the result.
    localise: fn(&str, T) -> T,
    chroot: Arc<str>,
    deadline: Option<(Pin<Box<Sleep>>, Duration)>,
}

/// No field needs structural pinning.
impl<T> Unpin for Request<T> {}

impl<T> Request<T> {
    pub(super) fn refused(error: ClientError) -> Request<T> {
        Request {
            stage: Stage::Refused(Some(error)),
        }
    }

    pub(super) fn sent(
        shared: &Arc<Shared>,
        (ticket, response): (Ticket, ResponseReceiver),
        reader: ReplyReader<T>,
        chroot: &Arc<str>,
        localise: fn(&str, T) -> T,
    ) -> Request<T> {
        let shared = shared.clone();
        let chroot = chroot.clone();
        Request {
            stage: Stage::Sent(Sent {
                shared,
                ticket,
                response,
                reader,
                localise,
                chroot,
                deadline: None,
            }),
        }
    }

    /// Fails with [`ClientError::Timeout`] after this duration, or after the client's request
    /// timeout if that comes first. A request that is still waiting for a connection by then is
    /// never sent.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
    /// let (data, _) = client.get("/config").timeout(Duration::from_millis(200)).await?;
    /// # drop(data);
    /// # Ok(())
    /// # }
    /// ```
    pub fn timeout(mut self, timeout: Duration) -> Request<T> {
        if let Stage::Sent(sent) = &mut self.stage {
            sent.deadline = Some((Box::pin(sleep(timeout)), timeout));
        }
        self
    }
}

impl<T> Future for Request<T> {
    type Output = Result<T, ClientError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<Self::Output> {
        let sent = match &mut self.stage {
            Stage::Refused(error) => {
                return Poll::Ready(Err(error
                    .take()
                    .expect("a future is not polled once it is done")));
            }
            Stage::Sent(sent) => sent,
        };

        if let Poll::Ready(reply) = Pin::new(&mut sent.response).poll(cx) {
            // The sender is dropped only if the runtime shuts down.
            let reply = reply.unwrap_or(Err(ClientError::Closed))?;
            let value = sent.reader.read(&reply, &sent.shared.hosts)?;
            return Poll::Ready(Ok((sent.localise)(&sent.chroot, value)));
        }

        let Some((deadline, timeout)) = &mut sent.deadline else {
            return Poll::Pending;
        };
        ready!(deadline.as_mut().poll(cx));
        match sent.shared.give_up(sent.ticket, *timeout) {
            Some(error) => Poll::Ready(Err(error)),
            // The response has just arrived.
            None => {
                cx.waker().wake_by_ref();
                sent.deadline = None;
                Poll::Pending
            }
        }
    }
}
