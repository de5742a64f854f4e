//! The arguments and the output of `oxkeeper check`.

use crate::client_certificate::ClientCertificate;
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use oxkeeper_preflight::{Gap, Release, Report, Request, Status};
use std::process::ExitCode;

/// Oxkeeper cannot tell whether an older release reads its files.
const OLDEST_ROLLBACK: Release = Release(3, 4, 0);

#[derive(Args)]
#[command(after_help = "\
Checks settings, key stores, SASL, permissions, the data and what clients store
in it, the open file limit, memory and free space. Compares them with the running
server, and asks the election ports whether the other servers form a quorum. It
is safe while a server is running, but needs enough memory to load the data.

Run it with the user, environment and working directory that the server will
have. Like zkServer.sh, it runs zookeeper-env.sh and java.env if they are next to
ZOO_CFG. For the systemd unit, it reads /etc/default/oxkeeper instead.

With --rollback, it reports what would keep ZooKeeper from starting on the same
files, and what clients or the operator would lose. It does not check limits,
memory or free space, because a JVM has other needs.

Exit status: 0 go (possibly with warnings), 1 no-go, 3 not verified.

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
    /// Treat an `unknown` finding that you have verified yourself as a warning
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = gap_parser())]
    accept: Vec<Gap>,
    #[command(flatten)]
    certificate: ClientCertificate,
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

fn gap_parser() -> impl TypedValueParser<Value = Gap> {
    PossibleValuesParser::new(Gap::ALL.map(Gap::name)).map(|name| {
        let gap = Gap::ALL.into_iter().find(|gap| gap.name() == name);
        gap.expect("the parser accepts only these names")
    })
}

pub(crate) fn run(arguments: &CheckArguments) -> ExitCode {
    let properties = arguments.properties.iter();
    let request = Request {
        config: arguments.config.clone(),
        properties: properties
            .map(|word| crate::server::property(word))
            .collect(),
        is_rollback: arguments.rollback,
        release: arguments.to,
        certificate: arguments.certificate.files(),
        accepted: arguments.accept.clone(),
    };

    // SAFETY: `main` has started no thread.
    let prepared = unsafe { oxkeeper_preflight::prepare(&request) };
    crate::oom::prefer_as_victim();
    let report = oxkeeper_preflight::check(&request, prepared);

    let text = if arguments.json {
        format!("{:#}", report.json())
    } else {
        format!("{}\n{}", report.table(6), summary(&report))
    };
    match oxkeeper_preflight::print(&text) {
        Ok(()) => ExitCode::from(report.verdict().exit_status()),
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn summary(report: &Report) -> String {
    let name = report.verdict().name();
    let failures = report.messages(Status::Fail).count();
    let warnings = report.messages(Status::Warn).count();

    let mut line = format!("{name} (failures: {failures}, warnings: {warnings})");
    if !report.not_examined.is_empty() {
        line += &format!("; not examined: {}", report.not_examined.join(", "));
    }
    line
}
