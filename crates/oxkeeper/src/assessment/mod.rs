//! The findings that `check`, `check --rollback` and `trial` share.
//!
//! An assessment draws on the configuration, the running servers, a handshake with the peers, and
//! what the data shows that clients use. It queries only the addresses in the configuration.

mod changes;
mod defaults;
mod features;
mod flags;
mod handshake;
mod jvm;
pub(crate) mod process;
pub(crate) mod release;
pub(crate) mod report;
mod running;
mod sasl;
mod settings;
pub(crate) mod survey;
mod usage;

use crate::members::client_tls;
use oxkeeper_backup::internal::Usage;
use oxkeeper_config::Configuration;
use oxkeeper_server::settings::ServerSettings;
use process::Process;
use release::Release;
use report::Report;
use survey::Survey;

/// The step that is being assessed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    /// Oxkeeper replaces the server on this host.
    Start,
    /// ZooKeeper replaces the server on this host. The operator may have named its release.
    Rollback(Option<Release>),
    /// Oxkeeper replaces the ensemble's servers, which need not run on this host.
    Trial,
}

impl Step {
    pub(crate) fn is_rollback(self) -> bool {
        matches!(self, Step::Rollback(_))
    }
}

pub(crate) struct Assessment<'a> {
    pub config: &'a Configuration,
    pub step: Step,
    /// `None` if the server would refuse to start.
    pub settings: Option<ServerSettings>,
    pub survey: Survey,
    /// The server that runs on this host, if it is visible.
    pub process: Option<Process>,
    pub report: Report,
}

impl<'a> Assessment<'a> {
    /// Judges everything but the data. `properties` are the `-D` words of the command line.
    pub(crate) fn begin(config: &'a Configuration, properties: &[String], step: Step) -> Self {
        let mut report = Report::default();
        let settings = settings::check(config, &mut report);
        if settings.is_some() {
            sasl::check(config, &mut report.section("sasl"));
        }
        if step.is_rollback() {
            // The warnings so far describe how Oxkeeper would run.
            report.keep_only_failures();
        }

        let tls = settings.as_ref().and_then(client_tls);
        let survey = Survey::take(config, &tls, step);
        // Elsewhere, the client port may belong to another ensemble.
        let owns_port = step != Step::Trial && survey.own().is_some();
        let process = Process::find(config, owns_port);

        let mut assessment = Assessment {
            config,
            step,
            settings,
            survey,
            process,
            report,
        };
        changes::name_release(&mut assessment);
        changes::check_four_letter_words(&mut assessment, &tls);

        let given = jvm::given_options(properties, &mut assessment.report.section("jvm"));
        let successor = flags::Successor::new(config, &given);
        let unknown = features::unknown_settings(&assessment, &successor);
        features::check(&mut assessment, &successor);
        defaults::check(&mut assessment, &successor);
        flags::check(&mut assessment, &successor, &unknown);
        jvm::check(&mut assessment, &given);

        sasl::compare_with_running(&mut assessment);
        handshake::check(&mut assessment);
        assessment
    }

    /// Judges what the data or the traffic shows that clients use.
    pub(crate) fn check_usage(&mut self, usage: &Usage) {
        usage::check(self, usage);
        if self.step.is_rollback() {
            features::check_data(self, usage);
        } else {
            changes::check_access(self, usage);
        }
    }

    /// The release that the operator comes from or returns to, if it is known.
    pub(crate) fn release(&self) -> Option<Release> {
        match self.step {
            Step::Rollback(Some(release)) => Some(release),
            _ => self.survey.oldest_release(),
        }
    }

    /// For a rollback: reports something that ZooKeeper supports only from `since` on.
    pub(crate) fn require_release(&mut self, since: Release, what: &str, remedy: &str) {
        let release = self.release();
        let mut out = self.report.section("release");
        match release {
            Some(release) if release < since => out.fail(format!(
                "ZooKeeper {release} does not support {what}; {remedy}, or return to {since} or \
                 later"
            )),
            Some(_) => {}
            None => out.warn(format!(
                "do not return to a release before {since}, which does not support {what}"
            )),
        }
    }
}
