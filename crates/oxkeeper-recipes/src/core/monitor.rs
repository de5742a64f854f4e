//! Monitors a held lock's node.

use super::step::{Answer, Ask, Input, Machine, Step};
use oxkeeper_client::{ClientError, EventType, Zxid};

/// Completes when a node is deleted or replaced. Fails if the session ends or the server rejects a
/// request.
#[derive(Clone, Debug)]
pub struct Vigil {
    node: String,
    created: Zxid,
}

impl Vigil {
    /// `created` is the node's `czxid`.
    pub fn new(node: &str, created: Zxid) -> Vigil {
        Vigil {
            node: node.to_string(),
            created,
        }
    }

    fn watch(&self) -> Step<()> {
        Step::Ask(Ask::Exists {
            path: self.node.clone(),
            watch: true,
        })
    }
}

impl Machine for Vigil {
    type Output = ();

    fn step(&mut self, input: Input) -> Result<Step<()>, ClientError> {
        match input {
            Input::Begin => Ok(self.watch()),
            Input::Changed(EventType::NodeDeleted) => Ok(Step::Done(())),
            Input::Changed(_) => Ok(self.watch()),
            Input::Answer { result, .. } => match result {
                Ok(Answer::Stat(Some(stat))) if stat.czxid == self.created => Ok(Step::Wait),
                Ok(_) => Ok(Step::Done(())),
                Err(error) if error.is_of_the_connection() => Ok(self.watch()),
                Err(error) => Err(error),
            },
        }
    }
}
