//! The released forms of [`CoreMessage`] and [`RoundHandler`].

use crate::shared::connection::handle::ConnectionHandle;
use crate::shared::core_message::{CoreMessage, RoundHandler};
use crate::shared::core_queue::CoreQueue;
use crate::shared::history::ReceivedSnapshot;
use crate::util::clock::Clock;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::mpsc::Sender;
use oxkeeper_proto::client::ConnectRequest;
use oxkeeper_replica::report::Report;
use oxkeeper_replica::{Event, Input};
use oxkeeper_types::Millis;
use oxkeeper_zab::LinkId;

#[non_exhaustive]
#[doc(hidden)]
#[deprecated(note = "start a whole server")]
pub enum QueuedEvent {
    Core(CoreEvent),
    /// Never an [`Event::Input`], which becomes a [`CoreEvent::Input`].
    #[non_exhaustive]
    Replica(Event),
}

impl From<CoreEvent> for QueuedEvent {
    fn from(event: CoreEvent) -> QueuedEvent {
        QueuedEvent::Core(event)
    }
}

impl From<Event> for QueuedEvent {
    fn from(event: Event) -> QueuedEvent {
        match event.nest() {
            Event::Input(input) => CoreEvent::Input(input).into(),
            event => QueuedEvent::Replica(event),
        }
    }
}

impl QueuedEvent {
    /// For released interfaces: a tick takes the place of an event that is no [`CoreEvent`].
    pub(crate) fn narrow(self) -> CoreEvent {
        match self {
            QueuedEvent::Core(event) => event,
            QueuedEvent::Replica(_) => CoreEvent::Input(Input::Tick),
        }
    }
}

#[doc(hidden)]
#[deprecated(note = "start a whole server")]
pub enum CoreEvent {
    /// A connect request, which registers the connection with the core.
    Opened(Arc<ConnectionHandle>, ConnectRequest),
    Input(Input),
    /// A leader's snapshot has been received completely.
    SnapshotReceived {
        link: LinkId,
        snapshot: Box<ReceivedSnapshot>,
    },
    /// Requests the core's status.
    Report(Sender<Report>),
    /// Shutdown: the core processes the queued events and stops.
    Stop,
}

#[doc(hidden)]
#[deprecated(note = "start a whole server")]
pub trait Core: Send {
    /// Processes all `events` and applies what is committed. Returns true if the core has stopped.
    fn round(&mut self, events: &mut Vec<CoreEvent>) -> bool;

    /// What the queue calls. By default it runs [`Core::round`], with a tick in place of each event
    /// that is no [`CoreEvent`].
    fn round_queued(&mut self, events: &mut Vec<QueuedEvent>) -> bool {
        self.round(&mut events.drain(..).map(QueuedEvent::narrow).collect())
    }

    /// The next timer, on the monotonic clock.
    fn next_deadline(&self) -> Millis;
}

impl From<CoreEvent> for CoreMessage {
    fn from(event: CoreEvent) -> CoreMessage {
        match event {
            CoreEvent::Input(input) => CoreMessage::Replica(input.flatten()),
            CoreEvent::Opened(link, request) => CoreMessage::Opened(link, request),
            CoreEvent::SnapshotReceived { link, snapshot } => {
                CoreMessage::SnapshotReceived { link, snapshot }
            }
            CoreEvent::Report(to) => CoreMessage::Report(to),
            CoreEvent::Stop => CoreMessage::Stop,
        }
    }
}

impl From<QueuedEvent> for CoreMessage {
    fn from(event: QueuedEvent) -> CoreMessage {
        match event {
            QueuedEvent::Core(event) => event.into(),
            QueuedEvent::Replica(event) => event.into(),
        }
    }
}

impl CoreMessage {
    pub(super) fn nest(self) -> QueuedEvent {
        match self {
            CoreMessage::Replica(event) => event.into(),
            CoreMessage::Opened(link, request) => CoreEvent::Opened(link, request).into(),
            CoreMessage::SnapshotReceived { link, snapshot } => {
                CoreEvent::SnapshotReceived { link, snapshot }.into()
            }
            CoreMessage::Report(to) => CoreEvent::Report(to).into(),
            CoreMessage::Stop => CoreEvent::Stop.into(),
        }
    }
}

/// Drains `events`.
pub(super) fn flatten_all(events: &mut Vec<impl Into<CoreMessage>>) -> Vec<CoreMessage> {
    events.drain(..).map(Into::into).collect()
}

struct CoreAdapter(Box<dyn Core>);

impl RoundHandler for CoreAdapter {
    fn round(&mut self, messages: &mut Vec<CoreMessage>) -> bool {
        let mut events = messages.drain(..).map(CoreMessage::nest).collect();
        self.0.round_queued(&mut events)
    }

    fn next_deadline(&self) -> Millis {
        self.0.next_deadline()
    }
}

impl CoreQueue {
    #[doc(hidden)]
    #[deprecated(note = "start a whole server")]
    pub fn put(&self, events: &mut Vec<CoreEvent>) {
        if !events.is_empty() {
            self.enqueue_all(events.drain(..));
        }
    }

    #[doc(hidden)]
    #[deprecated(note = "start a whole server")]
    pub fn put_one(&self, event: CoreEvent) {
        self.enqueue(event);
    }

    #[doc(hidden)]
    #[deprecated(note = "start a whole server")]
    pub fn put_and_work(&self, events: &mut Vec<CoreEvent>) {
        self.enqueue_and_work(&mut flatten_all(events));
    }

    #[doc(hidden)]
    #[deprecated(note = "start a whole server")]
    pub fn leave_when_room(&self, events: &mut Vec<CoreEvent>) {
        self.enqueue_when_room(&mut flatten_all(events));
    }

    #[doc(hidden)]
    #[deprecated(note = "start a whole server")]
    pub fn run(&self, core: Box<dyn Core>, clock: Clock) {
        self.run_rounds(Box::new(CoreAdapter(core)), clock);
    }
}
