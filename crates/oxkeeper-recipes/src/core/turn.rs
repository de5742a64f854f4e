//! Waiting in a queue of ephemeral sequential nodes, the protocol shared by locks, elections and
//! semaphores.
//!
//! The node's name contains a unique id, so that it can be found after a lost response. It counts
//! as ours only if our session owns it. Each contender watches one predecessor, which avoids a
//! thundering herd.
//!
//! # A create without a response
//!
//! It was sent on the old connection, and we read on the new one, possibly at another server. It
//! may be applied already, in flight, or applied later. Three rules make the read reliable:
//!
//! * **It cannot arrive late.** From the new handshake on, the leader knows the session's server
//!   and rejects writes from any other (SessionMoved). A server to which the session returns closes
//!   the old connection, and orders what it read there before the new connection's requests. A new
//!   leader does not know the session's server, but servers drop their clients when they change
//!   leader. So the lost create precedes every request on the new connection, or is never applied.
//! * **Order.** The new server may not have applied it yet, so an empty listing proves nothing, and
//!   a second create follows. A server responds to a write only after applying it and all earlier
//!   ones. After that response, every listing shows all the nodes that we will ever have.
//! * **The duplicate is deleted.** If both creates were applied, the node with the lower number
//!   counts, because no later node can precede it. The others are deleted.
//!
//! A contender that withdraws before its create has a response cannot create another node.
//! [`Leave`] then sends a write that fails, whose response has the same effect.

use super::directory::Directory;
use super::leave::Leave;
use super::step::{Answer, Ask, Input, Machine, Step};
use crate::contenders::{Contender, Rule, in_order};
use crate::paths::child;
use oxkeeper_client::{ClientError, CreateMode, ErrorCode, SessionId, Stat, Zxid};

/// An acquired lock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Placed {
    /// The full path of the holder's node.
    pub node: String,
    /// The zxid that created the node. It increases with each holder.
    pub fence: Zxid,
}

/// Creates an ephemeral sequential node and waits until the [`Rule`] admits it.
#[derive(Clone, Debug)]
pub struct Turn {
    dir: String,
    /// The name prefix of our nodes.
    prefix: String,
    /// The text between the prefix and the sequence number: `lock-`, `latch-`, `__WRIT__`.
    kind: &'static str,
    data: Vec<u8>,
    rule: Rule,
    state: State,
    /// A create was sent and no later one has a response, so a node of ours may still appear.
    create_in_doubt: bool,
}

#[derive(Clone, Debug)]
enum State {
    Creating,
    /// Creating the parent.
    Directory(Directory),
    /// Listing the contenders.
    Listing,
    /// Deleting our duplicate nodes before continuing with the listing.
    Deduplicating {
        duplicates: Vec<String>,
        contenders: Vec<Contender>,
        at: usize,
    },
    /// Admitted by the rule; checking the node's owner.
    CheckingOwner {
        node: String,
    },
    /// Setting a watch on the predecessor, and waiting for its event.
    Watching,
}

impl Turn {
    /// `prefix` is the [`super::protection`] of an id that is unique to this attempt. Never reuse
    /// one: sequence numbers restart when the parent is recreated, so two nodes could get the same
    /// name.
    pub fn new(dir: &str, prefix: &str, kind: &'static str, data: &[u8], rule: Rule) -> Turn {
        let dir = dir.to_string();
        let prefix = prefix.to_string();
        let data = data.to_vec();
        Turn {
            dir,
            prefix,
            kind,
            data,
            rule,
            state: State::Creating,
            create_in_doubt: false,
        }
    }

    /// Returns the machine that deletes this contender's nodes. Valid at any point, even with a
    /// request in flight.
    pub fn leave(&self) -> Leave {
        Leave::new(&self.dir, &self.prefix, self.create_in_doubt)
    }

    fn path(&self, name: &str) -> String {
        child(&self.dir, name)
    }

    fn create(&mut self) -> Step<Placed> {
        self.state = State::Creating;
        self.create_in_doubt = true;
        let path = self.path(&format!("{}{}", self.prefix, self.kind));
        Step::Ask(Ask::Create {
            path,
            data: self.data.clone(),
            mode: CreateMode::EphemeralSequential,
        })
    }

    fn list(&mut self) -> Step<Placed> {
        self.state = State::Listing;
        Step::Ask(Ask::Children {
            path: self.dir.clone(),
        })
    }

    fn watch(&mut self, path: String) -> Step<Placed> {
        self.state = State::Watching;
        Step::Ask(Ask::Exists { path, watch: true })
    }

    fn on_created(
        &mut self,
        result: Result<Answer, ClientError>,
    ) -> Result<Step<Placed>, ClientError> {
        match result {
            Ok(_) => {
                self.create_in_doubt = false;
                Ok(self.list())
            }
            Err(error) if error.is(ErrorCode::NoNode) => {
                self.on_directory(Directory::new(&self.dir), Input::Begin)
            }
            // It may have been created; the listing will show.
            Err(error) if error.is_of_the_connection() => Ok(self.list()),
            Err(error) => Err(error),
        }
    }

    fn on_directory(
        &mut self,
        mut directory: Directory,
        input: Input,
    ) -> Result<Step<Placed>, ClientError> {
        match directory.step(input) {
            Ok(Step::Ask(ask)) => {
                self.state = State::Directory(directory);
                Ok(Step::Ask(ask))
            }
            Ok(Step::Wait) => unreachable!("nothing is watched there"),
            Ok(Step::Done(())) => Ok(self.create()),
            Err(error) if error.is_of_the_connection() => Ok(self.create()),
            Err(error) => Err(error),
        }
    }

    fn on_listing(&mut self, names: Vec<String>) -> Step<Placed> {
        let contenders = in_order(names);
        let mut ours =
            (0..contenders.len()).filter(|at| contenders[*at].name.starts_with(&self.prefix));
        let Some(at) = ours.next() else {
            return self.create();
        };

        let duplicates = ours.map(|at| contenders[at].name.clone()).collect();
        self.advance(duplicates, contenders, at)
    }

    /// Deletes the next duplicate. When none is left, applies the rule to our node,
    /// `contenders[at]`.
    fn advance(
        &mut self,
        mut duplicates: Vec<String>,
        contenders: Vec<Contender>,
        at: usize,
    ) -> Step<Placed> {
        if let Some(name) = duplicates.pop() {
            let path = self.path(&name);
            self.state = State::Deduplicating {
                duplicates,
                contenders,
                at,
            };
            return Step::Ask(Ask::Delete { path });
        }

        match self.rule.who_goes_first(&contenders, at) {
            Some(first) => self.watch(self.path(&contenders[first].name)),
            None => {
                let node = self.path(&contenders[at].name);
                self.state = State::CheckingOwner { node: node.clone() };
                Step::Ask(Ask::Exists {
                    path: node,
                    watch: false,
                })
            }
        }
    }

    fn check_owner(
        &mut self,
        node: String,
        session: SessionId,
        stat: Option<Stat>,
    ) -> Step<Placed> {
        match stat {
            Some(stat) if stat.ephemeral_owner == session.0 => Step::Done(Placed {
                node,
                fence: stat.czxid,
            }),
            // A node with our name belongs to another session, and will be deleted with it.
            Some(_) => self.watch(node),
            None => self.list(),
        }
    }
}

impl Machine for Turn {
    type Output = Placed;

    fn watches_children(&self) -> bool {
        matches!(self.rule, Rule::First(2..))
    }

    fn step(&mut self, input: Input) -> Result<Step<Placed>, ClientError> {
        let (session, result) = match input {
            Input::Begin => return Ok(self.create()),
            Input::Changed(_) => return Ok(self.list()),
            Input::Answer { session, result } => (session, result),
        };

        let no_response = result
            .as_ref()
            .is_err_and(ClientError::is_of_the_connection);
        match std::mem::replace(&mut self.state, State::Listing) {
            State::Creating => self.on_created(result),
            State::Directory(directory) => {
                self.on_directory(directory, Input::Answer { session, result })
            }
            State::Deduplicating {
                duplicates,
                contenders,
                at,
            } => match result {
                Err(error) if !error.is(ErrorCode::NoNode) && !no_response => Err(error),
                _ => Ok(self.advance(duplicates, contenders, at)),
            },
            // Reads are retried, starting with the listing.
            _ if no_response => Ok(self.list()),
            State::Listing => match result {
                Ok(Answer::Names(names)) => Ok(self.on_listing(names)),
                Err(error) if error.is(ErrorCode::NoNode) => Ok(self.create()),
                Err(error) => Err(error),
                Ok(other) => unreachable!("expected names, got {other:?}"),
            },
            state @ (State::CheckingOwner { .. } | State::Watching) => match (state, result?) {
                (State::CheckingOwner { node }, Answer::Stat(stat)) => {
                    Ok(self.check_owner(node, session, stat))
                }
                (_, Answer::Stat(Some(_))) => Ok(Step::Wait),
                (_, Answer::Stat(None)) => Ok(self.list()),
                (_, other) => unreachable!("expected a stat, got {other:?}"),
            },
        }
    }
}

#[cfg(test)]
mod tests;
