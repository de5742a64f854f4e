//! The arguments of `oxkeeper healthcheck`.

use crate::client_certificate::ClientCertificate;
use clap::Args;
use oxkeeper_scripts::container::health::{self, Question};
use oxkeeper_scripts::internal::run_healthcheck;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

#[derive(Args)]
pub(crate) struct HealthcheckArguments {
    /// Check that it responds, even without quorum (default)
    #[arg(long, conflicts_with = "ready")]
    live: bool,
    /// Check that it serves clients, which needs a quorum
    #[arg(long)]
    ready: bool,
    /// Check that it accepts a SASL login: as in the shell, or else from CLIENT_JVMFLAGS
    #[arg(long, conflicts_with_all = ["live", "ClientCertificate"])]
    login: Option<Option<String>>,
    /// Its configuration [default: as for zkServer.sh]
    #[arg(long, value_name = "ZOO_CFG")]
    config: Option<PathBuf>,
    #[command(flatten)]
    certificate: ClientCertificate,
    /// Time to wait for the response
    #[arg(long, value_name = "SECONDS", default_value_t = 5)]
    timeout: u64,
}

pub(crate) fn run(arguments: HealthcheckArguments) -> ExitCode {
    let timeout = Duration::from_secs(arguments.timeout);
    if let Some(login) = arguments.login {
        // SAFETY: `main` has started no thread.
        return unsafe { health::run_with_login(login.as_deref(), arguments.config, timeout) };
    }

    let question = if arguments.ready {
        Question::Ready
    } else {
        Question::Live
    };
    let certificate = arguments.certificate.files();
    run_healthcheck(question, arguments.config, &certificate, timeout)
}
