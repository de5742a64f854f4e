//! Pure functions from the facts to a report.
//!
//! While a server may be running, a rule that can fail on a fact reports a [`Gap`](crate::Gap) if
//! that fact is unknown. Hiding a fact therefore never turns a NO-GO into a GO.

mod behaviour;
mod changes;
mod data;
mod defaults;
mod features;
mod flags;
mod host;
mod next_start;
mod peers;
mod quorum;
mod rollback;
mod sasl;
mod setup;
mod successor;
#[cfg(test)]
mod tests;
mod usage;

use crate::facts::{Facts, Predecessor, Step, Unloadable};
use crate::release::Release;
use crate::report::{Report, Status};
use flags::RunningFlags;
use oxkeeper_backup::internal::Usage;
use oxkeeper_config::Configuration;
use successor::Successor;

/// The facts, with what most rules derive from them.
struct Case<'a> {
    facts: &'a Facts,
    config: &'a Configuration,
    predecessor: Predecessor,
    is_migration: bool,
    is_rollback: bool,
    release: Option<Release>,
    successor: Successor,
    flags: Option<RunningFlags>,
}

impl<'a> Case<'a> {
    fn new(facts: &'a Facts) -> Case<'a> {
        Case {
            facts,
            config: &facts.config,
            predecessor: facts.predecessor(),
            is_migration: facts.is_migration(),
            is_rollback: facts.step.is_rollback(),
            release: facts.release().known().copied(),
            successor: Successor::new(&facts.config, &facts.next_start.options),
            flags: RunningFlags::of(facts),
        }
    }

    /// The release in use, or else the one that Oxkeeper behaves like.
    fn assumed_release(&self) -> Release {
        self.release.unwrap_or_else(Release::current)
    }

    /// Whether the check runs as another user than the server does.
    fn is_other_user(&self) -> bool {
        let Some(host) = &self.facts.host else {
            return false;
        };
        let process = self.facts.running.process.known();
        let server_uid = process.and_then(|process| process.uid).or(host.data_uid);
        self.predecessor.may_run() && host.uid != 0 && server_uid.is_some_and(|it| it != host.uid)
    }
}

pub(crate) fn judge(facts: &Facts) -> Report {
    let case = Case::new(facts);
    let mut report = judge_settings(&case);
    rollback::check(&case, &mut report);

    host::check_permissions(&case, &mut report.section("permissions"));
    let contents = data::check(&case, &mut report);
    if let Some(contents) = contents {
        judge_usage(&case, &contents.usage, &mut report);
    }
    if !case.is_rollback {
        host::check_resources(&case, contents, &mut report);
    }

    quorum::check(&case, &mut report.section("ensemble"));
    report
}

pub(crate) fn judge_trial(facts: &Facts, usage: Option<&Usage>) -> Report {
    debug_assert_eq!(facts.step, Step::Trial);
    let case = Case::new(facts);
    let mut report = judge_settings(&case);
    if let Some(usage) = usage {
        judge_usage(&case, usage, &mut report);
    }

    report.tolerate_gaps();
    report
}

pub(crate) fn without_configuration(Unloadable { error, server_uid }: &Unloadable) -> Report {
    let mut report = Report::default();
    let mut out = report.section("config");
    match server_uid {
        None => out.fail(error),
        Some(uid) => out.add(
            Status::Unknown,
            format!("{error}. The running server has uid {uid}; run the check as that user"),
        ),
    }
    report
}

fn judge_settings(case: &Case) -> Report {
    let mut report = Report::default();
    setup::check(case, &mut report);
    sasl::check(case, &mut report.section("sasl"));
    if case.is_rollback {
        // The warnings so far describe how Oxkeeper would run.
        report.drop_below(Status::Unknown);
    }

    changes::check_release(case, &mut report);
    features::check(case, &mut report.section("release"));
    defaults::check(case, &mut report);

    flags::check(case, &mut report);
    next_start::check(case, &mut report.section("jvm"));
    behaviour::check(case, &mut report);
    sasl::compare_with_running(case, &mut report.section("sasl"));
    peers::check_handshakes(case, &mut report);
    report
}

/// Judges what the data or the traffic shows that clients use.
fn judge_usage(case: &Case, usage: &Usage, report: &mut Report) {
    usage::check(case, usage, &mut report.section("features"));
    if case.is_rollback {
        features::check_data(case, usage, report);
    } else {
        changes::check_access(case, usage, &mut report.section("access"));
    }
}
