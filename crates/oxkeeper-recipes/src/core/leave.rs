//! Releases or withdraws a contender by deleting all its nodes, including those whose creation had
//! no response.

use super::step::{Answer, Ask, Input, Machine, Step};
use crate::paths::child;
use oxkeeper_client::{ClientError, ErrorCode};

/// Deletes all nodes of one contender, found by their name prefix. Also completes if the session
/// has ended.
#[derive(Clone, Debug)]
pub struct Leave {
    dir: String,
    prefix: String,
    /// A create had no response. A server that has not applied it yet would not list its node; see
    /// [`super::Turn`].
    create_in_doubt: bool,
    /// The names to delete. The last one is being deleted.
    to_delete: Vec<String>,
    /// The write that orders this server after any lost creation is in flight.
    awaits_barrier: bool,
}

impl Leave {
    pub(super) fn new(dir: &str, prefix: &str, create_in_doubt: bool) -> Leave {
        Leave {
            dir: dir.to_string(),
            prefix: prefix.to_string(),
            create_in_doubt,
            to_delete: Vec::new(),
            awaits_barrier: false,
        }
    }

    /// The barrier deletes the bare prefix, which never exists. A sync would not do, because a
    /// ZooKeeper leader that has lost its quorum still responds to one.
    fn begin(&mut self) -> Step<()> {
        self.awaits_barrier = self.create_in_doubt;
        if self.create_in_doubt {
            Step::Ask(Ask::Delete {
                path: child(&self.dir, &self.prefix),
            })
        } else {
            self.list()
        }
    }

    fn list(&self) -> Step<()> {
        Step::Ask(Ask::Children {
            path: self.dir.clone(),
        })
    }

    fn remove(&self) -> Step<()> {
        match self.to_delete.last() {
            Some(name) => Step::Ask(Ask::Delete {
                path: child(&self.dir, name),
            }),
            None => Step::Done(()),
        }
    }
}

impl Machine for Leave {
    type Output = ();

    fn step(&mut self, input: Input) -> Result<Step<()>, ClientError> {
        let result = match input {
            Input::Begin => return Ok(self.begin()),
            Input::Answer { result, .. } => result,
            Input::Changed(_) => unreachable!("nothing is watched here"),
        };

        let is_ordered = result
            .as_ref()
            .err()
            .is_none_or(|error| error.is(ErrorCode::NoNode) || error.is(ErrorCode::NoAuth));
        if std::mem::take(&mut self.awaits_barrier) && is_ordered {
            return Ok(self.list());
        }

        match result {
            Ok(Answer::Names(mut names)) => {
                names.retain(|name| name.starts_with(&self.prefix));
                self.to_delete = names;
                Ok(self.remove())
            }
            Ok(Answer::Done) => {
                self.to_delete.pop();
                Ok(self.remove())
            }
            // A missing parent, like a missing node, leaves nothing to delete.
            Err(error) if error.is(ErrorCode::NoNode) => {
                self.to_delete.pop();
                Ok(self.remove())
            }
            Err(error) if error.is_of_the_connection() => {
                self.to_delete.clear();
                Ok(self.begin())
            }
            Err(ClientError::SessionExpired { .. } | ClientError::Closed) => Ok(Step::Done(())),
            Err(error) => Err(error),
            Ok(Answer::Stat(_)) => unreachable!("no stat was requested"),
        }
    }
}
