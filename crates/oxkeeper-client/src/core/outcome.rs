//! The outputs of a session: states, responses, events and protocol violations.

use super::call::Reply;
use crate::ClientError;
use oxkeeper_proto::client::EventType;
use oxkeeper_proto::jute::DecodeError;
use oxkeeper_types::{Xid, Zxid};

/// A caller-chosen request id. It is never sent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Ticket(pub u64);

/// The state of a session. `Expired`, `AuthFailed` and `Closed` are final.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionState {
    /// No connection.
    Disconnected,
    /// Waiting for the server's handshake response.
    Handshake,
    Connected,
    /// Connected to a server without a quorum: reads only.
    ConnectedReadOnly,
    Expired,
    AuthFailed,
    Closed,
}

impl SessionState {
    pub fn is_final(self) -> bool {
        matches!(
            self,
            SessionState::Expired | SessionState::AuthFailed | SessionState::Closed
        )
    }

    pub fn is_connected(self) -> bool {
        matches!(
            self,
            SessionState::Connected | SessionState::ConnectedReadOnly
        )
    }
}

/// A watch notification. `zxid` identifies the change; it is -1 before ZooKeeper 3.9 and for events
/// replayed on reconnect.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchEvent {
    pub kind: EventType,
    pub path: String,
    pub zxid: Zxid,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    State(SessionState),
    Watch(WatchEvent),
    /// The watches were restored after a reconnect. `missed` is true if the ensemble applied any
    /// transaction meanwhile. One-shot watches receive the events they missed; persistent watches
    /// do not.
    Rewatched {
        missed: bool,
    },
}

/// A completed request or an event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    Done {
        ticket: Ticket,
        result: Result<Reply, ClientError>,
    },
    Event(Event),
}

/// A protocol violation by the server. The driver must drop the connection.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ServerMisbehaved {
    #[error("invalid frame length {0}")]
    BadLength(i32),
    #[error("received response {got:?}, expected {expected:?}")]
    OutOfOrder { got: Xid, expected: Option<Xid> },
    #[error("undecodable {what}: {error}")]
    Undecodable {
        what: &'static str,
        error: DecodeError,
    },
}
