//! `oxkeeper check`: a read-only preflight for starting Oxkeeper with a given configuration, or
//! with `--rollback` for starting ZooKeeper. It adds this host and its files to the
//! [assessment](crate::assessment).
//!
//! It runs the server's own configuration, TLS and recovery code, but writes no file, takes no lock
//! and binds none of the server's ports, so it is safe while a server runs on the same files.

mod data;
mod ensemble;
mod host;
mod peer_ports;
mod rollback;
mod rollback_files;

use crate::assessment::release::Release;
use crate::assessment::report::{self, Report, Status};
use crate::assessment::{Assessment, Step};
use clap::Args;
use oxkeeper_server::shared::options::FileOptions;
use std::process::ExitCode;

/// Oxkeeper cannot tell whether an older release reads its files.
const OLDEST_ROLLBACK: Release = Release(3, 4, 0);

#[derive(Args)]
#[command(after_help = "\
Checks settings, key stores, SASL, permissions, the data and what clients store
in it, the open file limit, memory and free space. Compares them with the running
server's release, flags and zxid, tries TLS and SASL with the other servers, and
checks that those form a quorum. It is safe while a server is running, but needs
enough memory to load the data. Run it with the user, environment and working
directory that the server will have.

With --rollback, it reports what would keep ZooKeeper from starting on the same
files, and what clients or the operator would lose. It does not check limits,
memory or free space, because a JVM has other needs.

Exit status: 0 go (possibly with warnings), 1 no-go.

Examples:
  oxkeeper check /etc/zookeeper/zoo.cfg
  oxkeeper check --rollback --to 3.8.4 /etc/zookeeper/zoo.cfg")]
pub(crate) struct CheckArguments {
    /// Set a system property, as for `oxkeeper server`
    #[arg(short = 'D', value_name = "KEY=VALUE")]
    properties: Vec<String>,
    /// Check whether ZooKeeper can take this server back
    #[arg(long)]
    rollback: bool,
    /// The release that you return to [default: a running member's, or 3.9.6]
    #[arg(long, value_name = "RELEASE", requires = "rollback", value_parser = parse_release)]
    to: Option<Release>,
    /// Print the findings as JSON
    #[arg(long)]
    json: bool,
    /// The server's configuration file
    #[arg(value_name = "ZOO_CFG")]
    config: String,
}

fn parse_release(text: &str) -> Result<Release, String> {
    let release = text.parse()?;
    if release < OLDEST_ROLLBACK {
        return Err(format!("expected {OLDEST_ROLLBACK} or later"));
    }
    Ok(release)
}

pub(crate) fn run(arguments: &CheckArguments) -> ExitCode {
    let report = check_all(arguments);
    let text = if arguments.json {
        format!("{:#}", report.json())
    } else {
        format!("{}\n{}", report.table(6), verdict(&report))
    };

    match report::print(&text) {
        Ok(()) if report.is_go() => ExitCode::SUCCESS,
        Ok(()) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn verdict(report: &Report) -> String {
    let name = if report.is_go() { "GO" } else { "NO-GO" };
    let failures = report.messages(Status::Fail).count();
    let warnings = report.messages(Status::Warn).count();

    let mut line = format!("{name} (failures: {failures}, warnings: {warnings})");
    if !report.not_examined.is_empty() {
        line += &format!("; not examined: {}", report.not_examined.join(", "));
    }
    line
}

fn check_all(arguments: &CheckArguments) -> Report {
    let config = match crate::server::configuration_in(&arguments.config, &arguments.properties) {
        Ok(config) => config,
        Err(error) => {
            let mut report = Report::default();
            report.section("config").fail(error);
            return report;
        }
    };

    // SAFETY: `main` has started no thread.
    unsafe { oxkeeper_sasl::export_krb5_config(&config.properties) };
    crate::oom::prefer_as_victim();

    let step = if arguments.rollback {
        Step::Rollback(arguments.to)
    } else {
        Step::Start
    };
    let mut assessment = Assessment::begin(&config, &arguments.properties, step);
    if arguments.rollback {
        rollback::check(&mut assessment, &arguments.config, &arguments.properties);
    }

    let files =
        FileOptions::from_configuration(&config, oxkeeper_server::util::random::from_system());
    host::check_permissions(
        &config,
        &files.dirs,
        assessment.settings.as_ref(),
        &mut assessment.report.section("permissions"),
    );
    let memory_needed = data::check(&mut assessment, &files, arguments.config.as_ref());

    let Assessment {
        settings,
        mut report,
        ..
    } = assessment;
    if !arguments.rollback {
        host::check_file_limit(&config, &mut report.section("limits"));
        host::check_memory(
            &config,
            memory_needed.unwrap_or(0),
            &mut report.section("memory"),
        );
        host::check_free_space(
            &files,
            config.budgets.disk_margin_bytes,
            &mut report.section("disk"),
        );
    }

    // Last, because its result goes stale soonest.
    ensemble::check(&config, settings.as_ref(), &mut report.section("ensemble"));
    report
}
