//! Commands that a client sends as the path of a `sync`. None is a valid znode path.
//!
//! The response carries the result in place of the path. A server without the command echoes the
//! request and does nothing.

use super::TransferError;
use crate::jute::Reader;
use oxkeeper_types::{ServerId, SessionId};

/// `move-leader ID`. The result is `ok` or `error: REASON`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MoveLeader(pub ServerId);

impl MoveLeader {
    const PREFIX: &str = "move-leader ";
    const OK: &str = "ok";
    const ERROR: &str = "error: ";

    pub fn path(self) -> String {
        format!("{}{}", Self::PREFIX, self.0.0)
    }

    /// `None` if the body of this `sync` is not the command.
    pub fn parse(body: &[u8]) -> Option<MoveLeader> {
        let target = Reader::unbounded(body)
            .required_string()
            .ok()?
            .strip_prefix(Self::PREFIX)?
            .parse()
            .ok()?;
        Some(MoveLeader(ServerId(target)))
    }

    pub fn result_text(result: Result<(), TransferError>) -> String {
        result.map_or_else(
            |error| format!("{}{error}", Self::ERROR),
            |()| Self::OK.to_owned(),
        )
    }

    /// Success or the reason for the failure. `None` if the server does not know the command.
    pub fn parse_result(text: &str) -> Option<Result<(), &str>> {
        if text == Self::OK {
            Some(Ok(()))
        } else {
            text.strip_prefix(Self::ERROR).map(Err)
        }
    }
}

/// An incident query, `query NAME?PARAMETERS`. It holds what follows the first word. The result is
/// JSON.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IncidentQuery<'a>(pub &'a [u8]);

impl IncidentQuery<'_> {
    const PREFIX: &'static str = "query ";

    /// A client that "resumes" this session gets a connection without one, even from a server
    /// without a quorum. It can only authenticate and query. Other servers take it for an expired
    /// session.
    pub const SESSIONLESS: (SessionId, [u8; 16]) = (SessionId(-1), *b"oxkeeper queries");

    /// `parameters` are form-encoded.
    pub fn path(name: &str, parameters: &str) -> String {
        format!("{}{name}?{parameters}", Self::PREFIX)
    }

    /// `None` if the body of this `sync` is not the command.
    pub fn parse(body: &[u8]) -> Option<IncidentQuery<'_>> {
        Reader::unbounded(body)
            .buffer()
            .ok()??
            .strip_prefix(Self::PREFIX.as_bytes())
            .map(IncidentQuery)
    }
}
