//! The released subset of [`Event`], and the conversions in both directions.

use crate::{Event, Submitted};
use oxkeeper_proto::client::ConnectRequest;
use oxkeeper_tree::{ImageId, Tree};
use oxkeeper_types::persist::Persisted;
use oxkeeper_types::{ConnId, SessionId, Zxid};

#[doc(hidden)]
#[deprecated(note = "use `Event`")]
#[derive(Debug)]
pub enum Input {
    Tick,
    Connect {
        conn: ConnId,
        request: ConnectRequest,
    },
    Submit(Submitted),
    Touched(Vec<SessionId>),
    Disconnected {
        conn: ConnId,
    },
    Persisted(Persisted),
    Peer(oxkeeper_zab::Input),
    StateReplaced {
        tree: Box<Tree>,
    },
    ImageSent {
        image: ImageId,
    },
    SnapshotDone {
        zxid: Option<Zxid>,
    },
    SnapshotWanted,
}

impl From<Input> for Event {
    fn from(input: Input) -> Event {
        Event::Input(input)
    }
}

impl Input {
    /// The variant of [`Event`] that has the same name. Not API.
    #[doc(hidden)]
    #[cold]
    pub fn flatten(self) -> Event {
        match self {
            Input::Tick => Event::Tick,
            Input::Connect { conn, request } => Event::Connect { conn, request },
            Input::Submit(request) => Event::Submit(request),
            Input::Touched(sessions) => Event::Touched(sessions),
            Input::Disconnected { conn } => Event::Disconnected { conn },
            Input::Persisted(done) => Event::Persisted(done),
            Input::Peer(input) => Event::Peer(input.flatten()),
            Input::StateReplaced { tree } => Event::StateReplaced { tree },
            Input::ImageSent { image } => Event::ImageSent { image },
            Input::SnapshotDone { zxid } => Event::SnapshotDone { zxid },
            Input::SnapshotWanted => Event::SnapshotWanted,
        }
    }
}

impl Event {
    /// The form that released programs match on: [`Event::Input`] wherever one exists. Not API.
    #[doc(hidden)]
    pub fn nest(self) -> Event {
        let input = match self {
            Event::Tick => Input::Tick,
            Event::Connect { conn, request } => Input::Connect { conn, request },
            Event::Submit(request) => Input::Submit(request),
            Event::Touched(sessions) => Input::Touched(sessions),
            Event::Disconnected { conn } => Input::Disconnected { conn },
            Event::Persisted(done) => Input::Persisted(done),
            Event::Peer(event) => match event.nest() {
                oxkeeper_zab::Event::Input(input) => Input::Peer(input),
                event => return Event::Peer(event),
            },
            Event::StateReplaced { tree } => Input::StateReplaced { tree },
            Event::ImageSent { image } => Input::ImageSent { image },
            Event::SnapshotDone { zxid } => Input::SnapshotDone { zxid },
            Event::SnapshotWanted => Input::SnapshotWanted,
            event => return event,
        };

        Event::Input(input)
    }
}
