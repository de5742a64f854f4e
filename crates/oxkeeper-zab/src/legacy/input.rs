//! The released subset of [`Event`], and the conversions in both directions.

use oxkeeper_proto::election::Notification;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::persist::{Persisted, TxnBytes};
use oxkeeper_types::{ServerId, Zxid};

use crate::{Event, LinkId};

#[doc(hidden)]
#[deprecated(note = "use `Event`")]
#[derive(Clone, Debug)]
pub enum Input {
    Tick,
    Notification {
        from: ServerId,
        notification: Notification,
    },
    ElectionLink {
        peer: ServerId,
        up: bool,
    },
    LeaderConnected {
        link: LinkId,
    },
    LeaderUnreachable {
        leader: ServerId,
    },
    LearnerConnected {
        link: LinkId,
    },
    Packet {
        link: LinkId,
        packet: Packet,
    },
    SnapshotReceived {
        link: LinkId,
    },
    LinkClosed {
        link: LinkId,
    },
    Persisted(Persisted),
    StateReplaced {
        last: Zxid,
    },
    HistoryRead {
        link: LinkId,
        after: Zxid,
        txns: Option<Vec<(Zxid, TxnBytes)>>,
    },
    Propose {
        zxid: Zxid,
        txn: TxnBytes,
    },
    ImageFrozen {
        link: LinkId,
        zxid: Zxid,
    },
    ImageSent {
        link: LinkId,
    },
    ConfirmLeadership,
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
            Input::Notification { from, notification } => {
                Event::Notification { from, notification }
            }
            Input::ElectionLink { peer, up } => Event::ElectionLink { peer, up },
            Input::LeaderConnected { link } => Event::LeaderConnected { link },
            Input::LeaderUnreachable { leader } => Event::LeaderUnreachable { leader },
            Input::LearnerConnected { link } => Event::LearnerConnected { link },
            Input::Packet { link, packet } => Event::Packet { link, packet },
            Input::SnapshotReceived { link } => Event::SnapshotReceived { link },
            Input::LinkClosed { link } => Event::LinkClosed { link },
            Input::Persisted(done) => Event::Persisted(done),
            Input::StateReplaced { last } => Event::StateReplaced { last },
            Input::HistoryRead { link, after, txns } => Event::HistoryRead { link, after, txns },
            Input::Propose { zxid, txn } => Event::Propose { zxid, txn },
            Input::ImageFrozen { link, zxid } => Event::ImageFrozen { link, zxid },
            Input::ImageSent { link } => Event::ImageSent { link },
            Input::ConfirmLeadership => Event::ConfirmLeadership,
        }
    }
}

impl Event {
    /// The form that released programs match on: [`Event::Input`] wherever one exists. Not API.
    #[doc(hidden)]
    pub fn nest(self) -> Event {
        let input = match self {
            Event::Tick => Input::Tick,
            Event::Notification { from, notification } => {
                Input::Notification { from, notification }
            }
            Event::ElectionLink { peer, up } => Input::ElectionLink { peer, up },
            Event::LeaderConnected { link } => Input::LeaderConnected { link },
            Event::LeaderUnreachable { leader } => Input::LeaderUnreachable { leader },
            Event::LearnerConnected { link } => Input::LearnerConnected { link },
            Event::Packet { link, packet } => Input::Packet { link, packet },
            Event::SnapshotReceived { link } => Input::SnapshotReceived { link },
            Event::LinkClosed { link } => Input::LinkClosed { link },
            Event::Persisted(done) => Input::Persisted(done),
            Event::StateReplaced { last } => Input::StateReplaced { last },
            Event::HistoryRead { link, after, txns } => Input::HistoryRead { link, after, txns },
            Event::Propose { zxid, txn } => Input::Propose { zxid, txn },
            Event::ImageFrozen { link, zxid } => Input::ImageFrozen { link, zxid },
            Event::ImageSent { link } => Input::ImageSent { link },
            Event::ConfirmLeadership => Input::ConfirmLeadership,
            event => return event,
        };

        Event::Input(input)
    }
}
