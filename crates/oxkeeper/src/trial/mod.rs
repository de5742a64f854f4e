//! `oxkeeper trial`: adds an observer from the backup crate to the findings of the preflight, and
//! gives a verdict.

mod findings;
mod init;
mod report;
mod watchdog;

use crate::signals::is_ignored;
use clap::Args;
use oxkeeper_backup::internal::{Credentials, StoreOptions, Trial, load_configuration, note};
use oxkeeper_incident::time::parse_duration;
use oxkeeper_preflight::{Status, TrialFacts, print};
use oxkeeper_server::shared::options::FileOptions;
use report::TrialReport;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

const COULD_NOT_RUN: u8 = 2;

#[derive(Args)]
#[command(after_help = "\
Joins the ensemble as an observer, applies every transaction to a private copy,
and compares ZooKeeper's digests. It never votes, changes a node or serves
clients. The leader sends it one snapshot. Reads, watches and leading are not
tested.

Exit status: 0 go, 1 no-go, 2 could not run, 3 not verified.

Example:
  oxkeeper trial --for 1h /etc/zookeeper/zoo.cfg")]
pub(crate) struct TrialArguments {
    /// Any member's configuration
    zoo_cfg: PathBuf,
    /// How long to follow the ensemble [default: until Ctrl-C]
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_duration)]
    duration: Option<Duration>,
    /// Where to create the private directory, which is deleted at the end
    #[arg(long, default_value = "/var/tmp")]
    dir: PathBuf,
    #[command(flatten)]
    credentials: Credentials,
    /// Set a system property, as for `oxkeeper server`
    #[arg(short = 'D', value_name = "KEY=VALUE")]
    properties: Vec<String>,
    /// Print the report as JSON
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(arguments: &TrialArguments) -> ExitCode {
    let status = if std::process::id() == 1 {
        init::run_as_child(!is_ignored(libc::SIGHUP))
            .map_err(|error| format!("cannot start the trial as a child of process 1: {error}"))
    } else {
        conduct(arguments).and_then(|report| {
            let text = if arguments.json {
                report.json()
            } else {
                report.table()
            };
            print(&text).map(|()| report.exit_status())
        })
    };

    ExitCode::from(status.unwrap_or_else(|error| {
        note(format!("error: {error}"));
        COULD_NOT_RUN
    }))
}

fn conduct(arguments: &TrialArguments) -> Result<TrialReport, String> {
    let properties: Vec<_> = arguments
        .properties
        .iter()
        .map(|word| crate::server::property(word))
        .collect();
    let config = load_configuration(&arguments.zoo_cfg, &properties)?;

    // SAFETY: `main` has started no thread.
    unsafe { oxkeeper_sasl::export_krb5_config(&config.properties) };
    crate::oom::prefer_as_victim();

    let watchdog = watchdog::create().map_err(|error| {
        format!("cannot create the timer that protects the leader from a frozen trial: {error}")
    })?;

    let facts = TrialFacts::observe(&config, &properties);
    for failure in facts.judge(None).messages(Status::Fail) {
        note(format!("warning: the verdict will be NO-GO: {failure}"));
    }

    let FileOptions { log, recover, .. } =
        FileOptions::from_configuration(&config, oxkeeper_server::util::random::from_system());
    let trial = Trial {
        config: &config,
        properties: &properties,
        credentials: &arguments.credentials,
        parent_dir: &arguments.dir,
        duration: arguments.duration,
        store: StoreOptions { log, recover },
        stops_on_hangup: !is_ignored(libc::SIGHUP),
        watchdog: &watchdog,
    };
    let measured = trial.run()?;

    let mut findings = findings::of_run(&config, &measured);
    findings.append(facts.judge(Some(&measured.usage)));
    Ok(TrialReport {
        findings,
        memory_limit_mib: findings::memory_limit_mib(&config, &measured),
        measured,
    })
}
