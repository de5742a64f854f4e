//! Judges what a start does not: whether SASL is enforced, whether its secrets are private, and
//! whether the logins work.

use super::Case;
use crate::facts::running::JAAS_FILE;
use crate::facts::setup::{Sasl, Ticket};
use crate::report::{Gap, Section, Status};
use oxkeeper_config::Configuration;

pub(super) fn check(case: &Case, out: &mut Section) {
    let setup = &case.facts.setup;
    if setup.error.is_some() {
        return;
    }

    match &setup.sasl {
        Some(Ok(sasl)) => {
            check_clients(case.config, sasl, out);
            check_peers(case.config, sasl, out);
            for file in &sasl.exposed {
                out.warn(format!(
                    "{} holds secrets and is world-readable; run chmod o-r on it",
                    file.display()
                ));
            }
        }
        Some(Err(error)) => out.fail(error),
        None if requires_sasl(case.config) => out
            .fail("clients must log in with SASL, but java.security.auth.login.config is not set"),
        None => out.ok("not configured"),
    }
}

/// The data need not show that clients log in, and Kafka's brokers have a JAAS file of their own.
pub(super) fn compare_with_running(case: &Case, out: &mut Section) {
    let Some(running) = case.flags.as_ref().filter(|_| case.is_migration) else {
        return;
    };
    if !lacks_client_logins(case) {
        return;
    }

    let section = &case.config.security.sasl_server_section;
    let problem = format!("this JAAS file has no section {section}; use ZooKeeper's file");
    let file = running.properties.get(JAAS_FILE).map(|file| file.trim());
    let has_other_file =
        file.is_some_and(|file| case.successor.value(JAAS_FILE, file) != Some(file));

    match offers_logins(case) {
        Some(true) => out.fail(format!(
            "clients can log in to the running server, but {problem}"
        )),
        None if has_other_file => out.unknown(
            Gap::Flags,
            format!("the running server has another JAAS file, and {problem}"),
        ),
        _ => {}
    }
}

/// Whether clients can log in to the running server with SASL, if that can be told.
pub(super) fn offers_logins(case: &Case) -> Option<bool> {
    let running = case.flags.as_ref()?;
    let process = case.facts.running.process.known();
    if running.properties.contains_key(JAAS_FILE) {
        // A missing section proves nothing, because the file may have been edited since the start.
        return process?.has_login_section.then_some(true);
    }

    // Oxkeeper may have read the key from a line that is gone.
    let file = process
        .filter(|it| !it.is_java)
        .and_then(|it| it.file.as_ref());
    (running.is_complete && !file.is_some_and(|file| file.is_edited)).then_some(false)
}

/// A file that cannot be read has been reported already.
pub(super) fn lacks_client_logins(case: &Case) -> bool {
    matches!(&case.facts.setup.sasl, Some(Ok(sasl)) if sasl.clients.is_err())
}

fn requires_sasl(config: &Configuration) -> bool {
    let security = &config.security;
    let schemes = security.enforced_schemes.as_ref();
    security.session_requires_sasl || schemes.is_some_and(|schemes| schemes == &["sasl"])
}

fn check_clients(config: &Configuration, sasl: &Sasl, out: &mut Section) {
    // The server starts without this section, which is only intended if the file serves peers or
    // the shell.
    let has_other_use = sasl.peers.is_some() || sasl.has_shell_section;
    let login = match &sasl.clients {
        Ok(login) => login,
        Err(error) if requires_sasl(config) || !has_other_use => {
            return out.fail(format!(
                "no client can log in: {error}; add it, or unset java.security.auth.login.config"
            ));
        }
        Err(_) if sasl.peers.is_some() => return,
        Err(error) => return out.warn(format!("no client can log in: {error}")),
    };

    out.ok(format!("clients can log in with {}", login.mechanism));
    let security = &config.security;
    if !security.session_requires_sasl && security.enforced_schemes.is_none() {
        out.warn(
            "anonymous clients are admitted too; set sessionRequireClientSASLAuth=true to refuse \
             them",
        );
    }

    // Accepting needs no KDC, so this is only a warning.
    if let Some(ticket) = &login.ticket {
        report_ticket(ticket, Status::Warn, out);
    }
}

fn check_peers(config: &Configuration, sasl: &Sasl, out: &mut Section) {
    let Some(quorum) = config.ensemble.as_ref().map(|ensemble| &ensemble.sasl) else {
        return;
    };
    let Some(login) = &sasl.peers else {
        return out.warn(
            "servers do not log in to each other; set quorum.auth.enableSasl unless TLS protects \
             their ports",
        );
    };

    out.ok(format!("servers can log in with {}", login.mechanism));
    match &login.ticket {
        Some(ticket) => report_ticket(ticket, Status::fail_if(quorum.learner_requires), out),
        None if login.knows_own_password => {}
        None => out.warn(format!(
            "a peer with this JAAS file would reject this server: add the user and password of {} \
             to {}",
            quorum.learner_section, quorum.server_section
        )),
    }
}

fn report_ticket(ticket: &Ticket, on_failure: Status, out: &mut Section) {
    match ticket {
        Ok(name) => out.ok(format!("{name} has a Kerberos ticket")),
        Err(error) => out.add(on_failure, error),
    }
}
