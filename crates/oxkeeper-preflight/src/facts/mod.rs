//! What the preflight knows, as plain values. Nothing here is a verdict.

pub(crate) mod data;
pub(crate) mod host;
pub(crate) mod members;
pub(crate) mod rollback;
pub(crate) mod running;
pub(crate) mod setup;
mod situation;

pub(crate) use situation::{Predecessor, Role};

use crate::release::Release;
use oxkeeper_config::Configuration;
use std::collections::BTreeMap;

/// Something that the check may be unable to see from where it runs.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Fact<T> {
    Observed(T),
    /// The operator has stated it on the command line.
    Declared(T),
    /// With the reason.
    Unknown(String),
}

impl<T> Fact<T> {
    pub(crate) fn known(&self) -> Option<&T> {
        match self {
            Fact::Observed(value) | Fact::Declared(value) => Some(value),
            Fact::Unknown(_) => None,
        }
    }

    pub(crate) fn why_unknown(&self) -> Option<&str> {
        match self {
            Fact::Unknown(reason) => Some(reason),
            _ => None,
        }
    }
}

impl<T> Default for Fact<T> {
    fn default() -> Fact<T> {
        Fact::Unknown("not queried".into())
    }
}

impl<T, E: ToString> From<Result<T, E>> for Fact<T> {
    fn from(result: Result<T, E>) -> Fact<T> {
        result.map_or_else(|error| Fact::Unknown(error.to_string()), Fact::Observed)
    }
}

/// Values by the name of the system property.
pub(crate) type Properties = BTreeMap<String, String>;

/// The step that is being judged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    /// Oxkeeper replaces the server of this configuration.
    Start,
    /// ZooKeeper replaces it. The operator may have named the release.
    Rollback(Option<Release>),
    /// Oxkeeper replaces the ensemble's servers, which need not run on this host.
    Trial,
}

impl Step {
    pub(crate) fn is_rollback(self) -> bool {
        matches!(self, Step::Rollback(_))
    }
}

pub(crate) struct Facts {
    pub step: Step,
    /// As the next start would load it.
    pub config: Configuration,
    pub next_start: setup::NextStart,
    pub setup: setup::Setup,
    pub members: members::Members,
    pub running: running::Running,
    /// A trial has neither.
    pub data: Option<data::Data>,
    pub host: Option<host::Host>,
    pub rollback: Option<rollback::Rollback>,
}

/// Why there are no facts.
pub(crate) struct Unloadable {
    pub error: String,
    /// A file was unreadable, and the running server has this other user ID.
    pub server_uid: Option<u32>,
}
