//! One result of the rollback check.

use oxkeeper_config::At;

/// A difference that a return to ZooKeeper would make, with the next step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Obstacle {
    /// ZooKeeper would not start, would use another value, or would fail clients.
    Blocker(String),
    /// The operator loses a feature, or has to check something.
    Caution(String),
}

impl Obstacle {
    pub(super) fn blocker(text: &str) -> Obstacle {
        Obstacle::Blocker(text.to_owned())
    }

    pub(super) fn caution(text: &str) -> Obstacle {
        Obstacle::Caution(text.to_owned())
    }

    pub(super) fn about(mut self, at: &At, key: &str) -> Obstacle {
        let (Obstacle::Blocker(text) | Obstacle::Caution(text)) = &mut self;
        *text = format!("{at}: {key}: {text}");
        self
    }
}
