//! Restricts the root of a new ensemble to the SASL users, as server 1 of Bitnami's image does at
//! its first start.
//!
//! The change needs a quorum, so a child process makes it once the server is ready. A marker in the
//! data directory keeps it pending across restarts.

use super::error::SetupError;
use super::files::MARKER;
use super::plan::Plan;
use super::{files, session};
use crate::environment::Environment;
use crate::note;
use oxkeeper_client::blocking::Client;
use oxkeeper_client::{Acl, ClientError, ErrorCode, Id, Login, Perms};
use oxkeeper_types::acl::is_open_acl;
use std::os::unix::process::{CommandExt, parent_id};
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

/// The entry point's argument that selects the child. The server's process ID follows.
pub(crate) const OPTION: &str = "--restrict-root-acl";
const PATHS: [&str; 3] = ["/", "/zookeeper", "/zookeeper/quota"];
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const ATTEMPTS_PER_WARNING: u64 = 30;

/// Must run before `myid` is written.
pub(crate) fn mark_if_new(plan: &Plan) -> Result<(), SetupError> {
    let failed = |error| SetupError::WriteMarker {
        path: plan.data_dir.clone(),
        error,
    };

    if plan.my_id == "1"
        && !plan.auth.users.is_empty()
        && files::is_empty(&plan.data_dir).map_err(failed)?
    {
        std::fs::write(plan.data_dir.join(MARKER), "").map_err(failed)?;
    }
    Ok(())
}

pub(crate) fn spawn_if_pending(
    plan: &Plan,
    root: &Path,
    environment: &Environment,
) -> Result<(), SetupError> {
    if plan.auth.users.is_empty() || !plan.data_dir.join(MARKER).exists() {
        return Ok(());
    }

    let spawned = crate::own_binary().and_then(|binary| {
        let mut command = Command::new(binary);
        environment.apply(&mut command);
        command
            .arg0("entrypoint.sh")
            .arg("--root")
            .arg(root)
            .args([OPTION, &std::process::id().to_string()]);
        command.stdin(Stdio::null()).spawn()
    });

    spawned
        .map(drop)
        .map_err(|error| SetupError::SpawnAclProcess { error })
}

/// Retries until it succeeds or the server exits.
pub(crate) fn run(plan: &Plan, server_pid: &str) -> ExitCode {
    let (Ok(environment), Some((user, password))) =
        (Environment::read(Vec::new()), plan.auth.users.first())
    else {
        return ExitCode::FAILURE;
    };

    let acl = Vec::from_iter(
        plan.auth
            .users
            .iter()
            .map(|(user, _)| Acl::new(Perms::ALL, Id::new("sasl", user))),
    );
    let config = environment.config(None);

    let attempt = || {
        let login = Login::digest(user, password);
        session::run(
            &environment,
            Path::new(&config),
            login,
            CONNECT_TIMEOUT,
            |client| restrict(client, &acl),
        )?;
        std::fs::remove_file(plan.data_dir.join(MARKER)).map_err(|error| SetupError::Io {
            path: MARKER.into(),
            error,
        })
    };

    for count in (1..).take_while(|_| parent_id().to_string() == server_pid) {
        std::thread::sleep(RETRY_PAUSE);
        match attempt() {
            Ok(()) => return ExitCode::SUCCESS,
            Err(error) if count % ATTEMPTS_PER_WARNING == 0 => {
                note(&format!("cannot set the ACL of / yet: {error}"))
            }
            Err(_) => {}
        }
    }

    ExitCode::FAILURE
}

/// Leaves an ACL alone if it was ever set: server 1 may be joining an existing ensemble with a new
/// volume.
fn restrict(client: &Client, acl: &[Acl]) -> Result<(), ClientError> {
    for path in PATHS {
        match client.get_acl(path) {
            Ok((old, stat)) if is_open_acl(&old) && stat.aversion == 0 => {
                client.set_acl(path, acl, 0)?;
                note(&format!("restricted {path} to ZOO_SERVER_USERS"));
            }
            Err(error) if !error.is(ErrorCode::NoAuth) => return Err(error),
            _ => note(&format!("{path} keeps its existing ACL")),
        }
    }
    Ok(())
}
