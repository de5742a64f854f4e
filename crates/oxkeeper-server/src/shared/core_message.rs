//! What other threads send to the core, and the interface through which it receives them.

use crate::shared::connection::handle::ConnectionHandle;
use crate::shared::history::ReceivedSnapshot;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::mpsc::Sender;
use oxkeeper_proto::client::ConnectRequest;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_replica::Event;
use oxkeeper_replica::report::Report;
use oxkeeper_types::Millis;
use oxkeeper_zab::LinkId;

/// Everything that can wake the core.
pub enum CoreMessage {
    Replica(Event),
    /// A connect request, which registers the connection with the core.
    Opened(Arc<ConnectionHandle>, ConnectRequest),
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

impl From<Event> for CoreMessage {
    #[inline]
    fn from(event: Event) -> CoreMessage {
        CoreMessage::Replica(event)
    }
}

impl CoreMessage {
    /// Whether this is a leader's packet that commits a transaction.
    pub(super) fn commits(&self) -> bool {
        let CoreMessage::Replica(Event::Peer(oxkeeper_zab::Event::Packet { packet, .. })) = self
        else {
            return false;
        };
        use Packet::{Commit, CommitAndActivate, Inform, InformAndActivate};
        matches!(
            packet,
            Commit { .. } | CommitAndActivate { .. } | Inform { .. } | InformAndActivate { .. }
        )
    }
}

/// The core's work, independent of the thread that runs it.
pub trait RoundHandler: Send {
    /// Processes all `messages` and applies what is committed. Returns true if the core has
    /// stopped.
    fn round(&mut self, messages: &mut Vec<CoreMessage>) -> bool;

    /// The next timer, on the monotonic clock.
    fn next_deadline(&self) -> Millis;
}
