//! The states of a session as a stream.

use super::Client;
use super::mailbox::Inbox;
use crate::core::session::SessionState;
use futures_core::Stream;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

/// A stream of session states. It starts with the current state and ends after `Expired`,
/// `AuthFailed` or `Closed`.
///
/// ```no_run
/// # async fn example(client: oxkeeper_client::Client) {
/// let mut states = client.state();
/// while let Some(state) = states.next().await {
///     println!("{state:?}");
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct StateStream {
    client: Client,
    states: Inbox<SessionState>,
}

impl StateStream {
    pub(super) fn new(client: &Client) -> StateStream {
        StateStream {
            client: client.clone(),
            states: client.shared().states(),
        }
    }

    /// Returns the next state, or `None` after a final one. Cancel safe.
    pub async fn next(&mut self) -> Option<SessionState> {
        poll_fn(|cx| self.states.poll(cx)).await
    }
}

impl Stream for StateStream {
    type Item = SessionState;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<Option<SessionState>> {
        self.states.poll(cx)
    }
}

impl Drop for StateStream {
    fn drop(&mut self) {
        self.client.shared().forget_states(self.states.mailbox());
    }
}
