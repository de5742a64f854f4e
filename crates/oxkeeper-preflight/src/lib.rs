//! The preflight behind `oxkeeper check`, `check --rollback` and the findings of `trial`. Not API.
//!
//! `observe` collects `facts`, and the pure functions of `judge` turn them into a [`Report`].
//! Observing writes no file, takes no lock, changes no node and binds none of the server's ports, so
//! it is safe while a server runs. It queries only the members of the configuration.

#![doc(hidden)]

mod facts;
mod judge;
pub mod members;
mod observe;
mod release;
mod report;

pub use observe::next_start::{Prepared, prepare};
pub use release::Release;
pub use report::{Gap, Report, Section, Status, Verdict, print};

use facts::{Facts, Step};
use oxkeeper_backup::internal::Usage;
use oxkeeper_config::Configuration;
use oxkeeper_tls::client::PemFiles;

/// What the operator asks of `check`.
pub struct Request {
    /// The path of zoo.cfg.
    pub config: String,
    /// The `-D` properties of the command line.
    pub properties: Vec<(String, String)>,
    pub is_rollback: bool,
    /// The release that a rollback returns to.
    pub release: Option<Release>,
    /// For client ports that require one.
    pub certificate: PemFiles,
    /// The gaps that the operator has verified in another way.
    pub accepted: Vec<Gap>,
}

pub fn check(request: &Request, prepared: Prepared) -> Report {
    let step = if request.is_rollback {
        Step::Rollback(request.release)
    } else {
        Step::Start
    };

    let mut report = match observe::for_check(request, step, prepared) {
        Ok(facts) => judge::judge(&facts),
        Err(error) => judge::without_configuration(&error),
    };
    report.accept(&request.accepted);
    report
}

/// The facts for a trial, which need not run on a member's host.
pub struct TrialFacts(Facts);

impl TrialFacts {
    pub fn observe(config: &Configuration, properties: &[(String, String)]) -> TrialFacts {
        TrialFacts(observe::for_trial(config, properties))
    }

    /// `usage` is what the trial has seen of the data and the traffic, once it has run.
    pub fn judge(&self, usage: Option<&Usage>) -> Report {
        judge::judge_trial(&self.0, usage)
    }
}
