//! The requests and inputs of the lock state machines.

use oxkeeper_client::{ClientError, CreateMode, EventType, SessionId, Stat};

/// A request for the driver to execute before the next step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Ask {
    Create {
        path: String,
        data: Vec<u8>,
        mode: CreateMode,
    },
    Delete {
        path: String,
    },
    Children {
        path: String,
    },
    /// With `watch`, a following [`Step::Wait`] waits for this node's next event.
    Exists {
        path: String,
        watch: bool,
    },
    Sync {
        path: String,
    },
}

/// The response to an [`Ask`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// Created, deleted or synced.
    Done,
    Names(Vec<String>),
    Stat(Option<Stat>),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input {
    Begin,
    /// The result of the last request, and the session id at the time of the response.
    Answer {
        session: SessionId,
        result: Result<Answer, ClientError>,
    },
    /// The awaited watch has fired.
    Changed(EventType),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step<T> {
    Ask(Ask),
    /// Wait for the watch to fire.
    Wait,
    Done(T),
}

impl<T> Step<T> {
    pub fn map<U>(self, change: impl FnOnce(T) -> U) -> Step<U> {
        match self {
            Step::Ask(ask) => Step::Ask(ask),
            Step::Wait => Step::Wait,
            Step::Done(output) => Step::Done(change(output)),
        }
    }
}

/// A recipe, or a part of one. After an error or [`Step::Done`] there is no further step.
pub trait Machine {
    type Output;
    fn step(&mut self, input: Input) -> Result<Step<Self::Output>, ClientError>;

    /// Whether the driver must set a child watch with each [`Ask::Children`] and end a
    /// [`Step::Wait`] when that watch fires. A semaphore needs this, because any holder may be the
    /// first to release.
    fn watches_children(&self) -> bool {
        false
    }
}
