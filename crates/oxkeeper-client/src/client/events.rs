//! A stream of all session events in connection order, for shells and monitoring tools.

use super::mailbox::Inbox;
use super::{Client, local};
use crate::core::session::{Event, WatchEvent};
use std::future::poll_fn;
use std::task::{Context, Poll};

/// All events of a session: the current state, later state changes, and every watch event. Created
/// by [`Client::events`].
///
/// An event that the server sent before a response is available from [`EventStream::try_next`] by
/// the time that request completes.
///
/// ```no_run
/// use oxkeeper_client::{Event, call};
///
/// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
/// let mut events = client.events();
/// client.call(call::exists("/app", true)).await?; // only this stream receives the event
/// while let Some(event) = events.next().await {
///     if let Event::Watch(event) = event {
///         println!("{:?} {}", event.kind, event.path);
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct EventStream {
    client: Client,
    events: Inbox<Event>,
}

impl EventStream {
    pub(super) fn new(client: &Client) -> EventStream {
        EventStream {
            client: client.clone(),
            events: client.shared().events(),
        }
    }

    /// Returns the next event, or `None` after a final state. Cancel safe.
    pub async fn next(&mut self) -> Option<Event> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// The polling form of [`EventStream::next`].
    pub fn poll_next(&mut self, cx: &mut Context) -> Poll<Option<Event>> {
        self.events
            .poll(cx)
            .map(|event| event.map(|event| self.localised(event)))
    }

    /// Returns the next event if one is queued. Does not disturb a task waiting in
    /// [`EventStream::poll_next`].
    pub fn try_next(&mut self) -> Option<Event> {
        let event = self.events.try_next()?;
        Some(self.localised(event))
    }

    fn localised(&self, event: Event) -> Event {
        match event {
            Event::Watch(event) => Event::Watch(WatchEvent {
                path: local(&self.client.chroot, event.path),
                ..event
            }),
            event => event,
        }
    }
}

impl Drop for EventStream {
    fn drop(&mut self) {
        self.client.shared().forget_events(self.events.mailbox());
    }
}
