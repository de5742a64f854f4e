//! Creates a recipe's parent node and its ancestors.

use super::step::{Answer, Ask, Input, Machine, Step};
use oxkeeper_client::{ClientError, CreateMode, ErrorCode};

/// Creates a path and its missing ancestors as container nodes, or as persistent nodes on servers
/// before 3.5.
///
/// It starts at the full path and moves up only on `NoNode`, so it needs no permissions above the
/// deepest existing ancestor.
#[derive(Clone, Debug)]
pub struct Directory {
    path: String,
    /// The length of the prefix of `path` that is being created.
    end: usize,
    mode: CreateMode,
    /// A `NoAuth` to report unless the node turns out to exist: servers check permissions before
    /// existence.
    denied: Option<ClientError>,
}

impl Directory {
    pub fn new(path: &str) -> Directory {
        Directory {
            path: path.to_string(),
            end: path.len(),
            mode: CreateMode::Container,
            denied: None,
        }
    }

    fn current(&self) -> &str {
        &self.path[..self.end]
    }

    fn create(&self) -> Step<()> {
        Step::Ask(Ask::Create {
            path: self.current().to_string(),
            data: Vec::new(),
            mode: self.mode,
        })
    }

    fn descend(&mut self) -> Step<()> {
        let Some(rest) = self.path.get(self.end + 1..) else {
            return Step::Done(());
        };
        self.end += 1 + rest.find('/').unwrap_or(rest.len());
        self.create()
    }

    fn on_error(&mut self, error: ClientError) -> Result<Step<()>, ClientError> {
        match error.code() {
            Some(ErrorCode::NodeExists) => return Ok(self.descend()),
            Some(ErrorCode::NoAuth) => {
                self.denied = Some(error);
                return Ok(Step::Ask(Ask::Exists {
                    path: self.current().to_string(),
                    watch: false,
                }));
            }
            // This also happens on the way down, if the server has just removed an empty container.
            Some(ErrorCode::NoNode) => {
                self.end = self
                    .current()
                    .rfind('/')
                    .filter(|slash| *slash > 0)
                    .ok_or(error)?
            }
            Some(ErrorCode::Unimplemented) if self.mode == CreateMode::Container => {
                self.mode = CreateMode::Persistent
            }
            _ => return Err(error),
        }

        Ok(self.create())
    }
}

impl Machine for Directory {
    type Output = ();

    fn step(&mut self, input: Input) -> Result<Step<()>, ClientError> {
        let result = match input {
            Input::Begin if self.path.is_empty() => return Ok(Step::Done(())),
            Input::Begin => return Ok(self.create()),
            Input::Answer { result, .. } => result,
            Input::Changed(_) => unreachable!("no watch was set"),
        };

        match (result, self.denied.take()) {
            (Err(ClientError::ConnectionLost { .. }), _) => Ok(self.create()),
            (Err(error), None) => self.on_error(error),
            (Err(error), Some(_)) | (Ok(Answer::Stat(None)), Some(error)) => Err(error),
            (Ok(_), _) => Ok(self.descend()),
        }
    }
}
