//! `zkServer.sh status`: queries the configured server for its role.

use super::Script;
use crate::client_port::{self, ClientPort};
use crate::{FAILED, four_letter, note, say, tls};
use std::path::Path;
use std::process::ExitCode;

pub(crate) fn status(script: &Script) -> ExitCode {
    let mut unreadable = None;
    let search = client_port::search(Path::new(&script.config), &mut unreadable);
    search
        .notes
        .iter()
        .for_each(|line| say(&format!("{line}\n")));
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
    say(&format!(
        "Client port found: {port}. Client address: {host}. Client SSL: {is_secure}.\n"
    ));
    let tls = if is_secure {
        tls::of_script(&script.environment, &script.zoo_cfg)
    } else {
        Ok(None)
    };
    let asked = tls.and_then(|tls| {
        four_letter::ask(&host, port, &tls, "srvr", four_letter::PATIENCE)
            .map_err(|error| format!("{error}; {}", four_letter::advice(&error)))
    });
    let why = match asked {
        Ok(answer) => match answer.lines().find(|line| line.contains("Mode")) {
            Some(mode) => {
                say(&format!("{mode}\n"));
                return ExitCode::SUCCESS;
            }
            None => format!(
                "{host}:{port}: expected a Mode line in the response to srvr, got '{}'",
                answer.trim()
            ),
        },
        Err(error) => error,
    };
    say("Error contacting service. It is probably not running.\n");
    note(&why);
    ExitCode::from(FAILED)
}
