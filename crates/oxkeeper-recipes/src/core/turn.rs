//! Waiting for one's turn in a line of ephemeral sequential nodes: what locks, leaders and semaphores have in common.
//!
//! The node is created under an id of its own, so that a creation whose answer was lost is found again; it counts as ours only if its
//! owner is our session. Of whom must go first, one is watched, so that a line of a thousand is woken one by one.
//!
//! # A creation whose answer was lost
//!
//! It was sent on the old connection; we look on the new one, maybe at another server. It may have been carried out, or be under way, or be
//! carried out later. Three things make the look after it reliable:
//!
//! * **It does not come late.** The leader knows at which server a session is, from the handshake of the new connection on. What
//!   arrives from another server behind that is refused (SessionMoved). A server to which the session comes back closes the old
//!   connection, and what it had read from there stands in front of what it reads from the new one. A new leader knows nobody's server, but
//!   servers that change their leader have dropped their clients. So behind the handshake the order of the writes is settled:
//!   the lost creation stands in front of all that we ask for on the new connection, or never comes.
//! * **Order.** It may stand there and not be applied yet at our new server: a look that finds nothing proves nothing. So it is
//!   followed by another creation. What a server answers a write with, it has applied, and all before it: once a creation is answered, every
//!   look shows all nodes that we have or ever shall have.
//! * **The second node is removed.** Where both creations were carried out, the first in line counts, which stays the first whatever else
//!   turns up, and the others go.
//!
//! Who leaves before a creation was answered cannot create another to be sure. [`Leave`] then sends a write that fails, whose
//! response has the same effect.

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
    /// What the names of our nodes begin with.
    prefix: String,
    /// What stands between that and the number: `lock-`, `latch-`, `__WRIT__`.
    kind: &'static str,
    data: Vec<u8>,
    rule: Rule,
    state: State,
    /// A creation has left and no later one was answered: a node of ours may turn up yet.
    unanswered: bool,
}

#[derive(Clone, Debug)]
enum State {
    Creating,
    /// Creating the directory.
    Directory(Directory),
    /// Reading the line.
    Looking,
    /// Removing these further nodes of ours before going on with the line that was read.
    Tidying {
        doomed: Vec<String>,
        line: Vec<Contender>,
        at: usize,
    },
    /// In front; looking whose node it is.
    Owning {
        node: String,
    },
    /// Setting the watch on who must go first, and waiting for its event.
    Watching,
}

impl Turn {
    /// `prefix` is the [`super::protection`] of an id that is unique to this attempt. Never reuse one: sequence numbers
    /// restart when the parent is recreated, so two nodes could get the same name.
    pub fn new(dir: &str, prefix: &str, kind: &'static str, data: &[u8], rule: Rule) -> Turn {
        let (dir, prefix, data) = (dir.to_string(), prefix.to_string(), data.to_vec());
        Turn { dir, prefix, kind, data, rule, state: State::Creating, unanswered: false }
    }

    /// Returns the machine that deletes this contender's nodes. Valid at any point, even with a request in flight.
    pub fn leave(&self) -> Leave {
        Leave::new(&self.dir, &self.prefix, self.unanswered)
    }

    fn path(&self, name: &str) -> String {
        child(&self.dir, name)
    }

    fn create(&mut self) -> Step<Placed> {
        self.state = State::Creating;
        self.unanswered = true;
        let path = self.path(&format!("{}{}", self.prefix, self.kind));
        Step::Ask(Ask::Create { path, data: self.data.clone(), mode: CreateMode::EphemeralSequential })
    }

    fn look(&mut self) -> Step<Placed> {
        self.state = State::Looking;
        Step::Ask(Ask::Children { path: self.dir.clone() })
    }

    fn watch(&mut self, path: String) -> Step<Placed> {
        self.state = State::Watching;
        Step::Ask(Ask::Exists { path, watch: true })
    }

    fn on_created(&mut self, result: Result<Answer, ClientError>) -> Result<Step<Placed>, ClientError> {
        match result {
            Ok(_) => {
                self.unanswered = false;
                Ok(self.look())
            }
            Err(error) if error.is(ErrorCode::NoNode) => self.on_directory(Directory::new(&self.dir), Input::Begin),
            // It may have been created: the look tells.
            Err(error) if error.is_of_the_connection() => Ok(self.look()),
            Err(error) => Err(error),
        }
    }

    fn on_directory(&mut self, mut directory: Directory, input: Input) -> Result<Step<Placed>, ClientError> {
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

    fn on_line(&mut self, names: Vec<String>) -> Step<Placed> {
        let line = in_order(names);
        let mut ours = (0..line.len()).filter(|at| line[*at].name.starts_with(&self.prefix));
        let Some(at) = ours.next() else { return self.create() };
        let doomed = ours.map(|at| line[at].name.clone()).collect();
        self.tidy(doomed, line, at)
    }

    fn tidy(&mut self, mut doomed: Vec<String>, line: Vec<Contender>, at: usize) -> Step<Placed> {
        if let Some(name) = doomed.pop() {
            let path = self.path(&name);
            self.state = State::Tidying { doomed, line, at };
            return Step::Ask(Ask::Delete { path });
        }
        match self.rule.who_goes_first(&line, at) {
            Some(first) => self.watch(self.path(&line[first].name)),
            None => {
                let node = self.path(&line[at].name);
                self.state = State::Owning { node: node.clone() };
                Step::Ask(Ask::Exists { path: node, watch: false })
            }
        }
    }

    fn on_front(&mut self, node: String, session: SessionId, stat: Option<Stat>) -> Step<Placed> {
        match stat {
            Some(stat) if stat.ephemeral_owner == session.0 => Step::Done(Placed { node, fence: stat.czxid }),
            // Another session's node under our name is about to go with that session.
            Some(_) => self.watch(node),
            None => self.look(),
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
            Input::Changed(_) => return Ok(self.look()),
            Input::Answer { session, result } => (session, result),
        };
        let of_the_connection = |error: &ClientError| error.is_of_the_connection();
        match std::mem::replace(&mut self.state, State::Looking) {
            State::Creating => self.on_created(result),
            State::Directory(directory) => self.on_directory(directory, Input::Answer { session, result }),
            State::Tidying { doomed, line, at } => match result {
                Err(error) if !error.is(ErrorCode::NoNode) && !of_the_connection(&error) => Err(error),
                _ => Ok(self.tidy(doomed, line, at)),
            },
            // What changes nothing is asked again, from the look on.
            _ if result.as_ref().is_err_and(of_the_connection) => Ok(self.look()),
            State::Looking => match result {
                Ok(Answer::Names(names)) => Ok(self.on_line(names)),
                Err(error) if error.is(ErrorCode::NoNode) => Ok(self.create()),
                Err(error) => Err(error),
                Ok(other) => unreachable!("{other:?} where names were asked for"),
            },
            state @ (State::Owning { .. } | State::Watching) => match (state, result?) {
                (State::Owning { node }, Answer::Stat(stat)) => Ok(self.on_front(node, session, stat)),
                (_, Answer::Stat(Some(_))) => Ok(Step::Wait),
                (_, Answer::Stat(None)) => Ok(self.look()),
                (_, other) => unreachable!("{other:?} where a stat was asked for"),
            },
        }
    }
}

#[cfg(test)]
mod tests;
