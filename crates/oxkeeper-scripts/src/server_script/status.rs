//! `zkServer.sh status`: queries the configured server for its role.

use super::Script;
use crate::client_port::{self, ClientPort};
use crate::error::TlsSetupError;
use crate::{FAILED, client_tls, fail, four_letter, note, print_out};
use oxkeeper_types::internal::Srvr;
use std::io;
use std::path::Path;
use std::process::ExitCode;

/// The server's mode cannot be determined.
#[derive(Debug, thiserror::Error)]
enum StatusError {
    #[error(transparent)]
    Tls(#[from] TlsSetupError),

    #[error("{error}; {advice}")]
    Query {
        advice: &'static str,
        error: io::Error,
    },

    #[error("{host}:{port}: expected a Mode line in the response to srvr, got '{response}'")]
    MissingMode {
        host: String,
        port: u16,
        response: String,
    },
}

pub(crate) fn status(script: &Script) -> ExitCode {
    let mut unreadable = None;
    let search = client_port::search(Path::new(&script.config), &mut unreadable);
    search
        .notes
        .iter()
        .for_each(|line| print_out(&format!("{line}\n")));
    if let Some(error) = unreadable {
        note(&error);
    }

    let Some(ClientPort {
        host,
        port,
        is_secure,
    }) = search.found
    else {
        return ExitCode::from(FAILED);
    };
    print_out(&format!(
        "Client port found: {port}. Client address: {host}. Client SSL: {is_secure}.\n"
    ));

    match query_mode(script, host, port, is_secure) {
        Ok(mode) => {
            print_out(&format!("{mode}\n"));
            ExitCode::SUCCESS
        }
        Err(error) => {
            print_out("Error contacting service. It is probably not running.\n");
            fail(&error)
        }
    }
}

/// The `Mode` line of the server's response to `srvr`.
fn query_mode(
    script: &Script,
    host: String,
    port: u16,
    is_secure: bool,
) -> Result<String, StatusError> {
    client_tls::resolve_names_by(&script.environment, oxkeeper_config::jvm::CLIENT);
    let tls = if is_secure {
        client_tls::of_script(&script.environment, &script.zoo_cfg)?
    } else {
        None
    };
    let response = four_letter::ask(&host, port, &tls, "srvr", four_letter::DEFAULT_TIMEOUT)
        .map_err(|error| StatusError::Query {
            advice: four_letter::advice(&error),
            error,
        })?;

    match Srvr(&response).mode() {
        Some(mode) => Ok(format!("Mode: {mode}")),
        None => Err(StatusError::MissingMode {
            host,
            port,
            response: response.trim().to_owned(),
        }),
    }
}
