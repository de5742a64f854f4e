//! Checks what a start does not: whether SASL is enforced, whether its secrets are private, and
//! whether the logins work.

use super::Assessment;
use super::report::{Section, Status};
use super::running::offers_logins;
use oxkeeper_config::{Configuration, QuorumSasl};
use oxkeeper_sasl::{Acceptor, Error, Initiator, Jaas, Mechanism, Service};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const WORLD_READABLE: u32 = 0o004;

/// Expects settings that the server accepts.
pub(super) fn check(config: &Configuration, out: &mut Section) {
    if let Some(path) = &config.security.jaas_file
        && let Err(error) = check_file(config, path, out)
    {
        out.fail(error);
    }

    if config.security.jaas_file.is_none() && requires_sasl(config) {
        out.fail("clients must log in with SASL, but java.security.auth.login.config is not set");
    }

    out.otherwise_ok("not configured");
}

/// The data need not show that clients log in, and Kafka's brokers have a JAAS file of their own.
pub(super) fn compare_with_running(assessment: &mut Assessment) {
    let zookeeper = assessment
        .process
        .as_ref()
        .filter(|process| process.is_java());
    if zookeeper.and_then(offers_logins) == Some(true) && lacks_server_section(assessment.config) {
        assessment.report.section("sasl").fail(format!(
            "clients can log in to the running server, but this JAAS file has no section {}; use \
             ZooKeeper's file",
            assessment.config.security.sasl_server_section
        ));
    }
}

/// A file that cannot be read has been reported already.
pub(super) fn lacks_server_section(config: &Configuration) -> bool {
    let security = &config.security;
    let file = security.jaas_file.as_ref();
    file.and_then(|path| Jaas::load(path, &config.properties).ok())
        .is_some_and(|jaas| jaas.section(&security.sasl_server_section).is_none())
}

fn requires_sasl(config: &Configuration) -> bool {
    let security = &config.security;
    security.session_requires_sasl
        || security
            .enforced_schemes
            .as_ref()
            .is_some_and(|schemes| schemes == &["sasl"])
}

fn check_file(config: &Configuration, path: &Path, out: &mut Section) -> Result<(), Error> {
    let jaas = Jaas::load(path, &config.properties)?;
    let quorum = config.ensemble.as_ref().map(|ensemble| &ensemble.sasl);

    // The server starts without this section, which is only intended if the file serves peers or
    // the shell.
    let has_other_use =
        quorum.is_some_and(|quorum| quorum.enabled) || jaas.section("Client").is_some();
    match jaas.require(&config.security.sasl_server_section) {
        Err(error) if requires_sasl(config) || !has_other_use => {
            out.fail(format!(
                "no client can log in: {error}; add it, or unset java.security.auth.login.config"
            ));
        }
        Err(error) if !quorum.is_some_and(|quorum| quorum.enabled) => {
            out.warn(format!("no client can log in: {error}"))
        }
        _ => {}
    }

    check_clients(config, &jaas, out)?;
    match quorum {
        Some(quorum) if quorum.enabled => check_quorum(quorum, &jaas, out)?,
        Some(_) => out.warn(
            "servers do not log in to each other; set quorum.auth.enableSasl unless TLS protects \
             their ports",
        ),
        None => {}
    }

    check_secrets(config, &jaas, out);
    Ok(())
}

fn check_secrets(config: &Configuration, jaas: &Jaas, out: &mut Section) {
    let quorum = config.ensemble.as_ref().map(|ensemble| &ensemble.sasl);
    let names = quorum
        .into_iter()
        .flat_map(|quorum| [&quorum.server_section, &quorum.learner_section]);
    let sections = names
        .chain([&config.security.sasl_server_section])
        .filter_map(|name| jaas.section(name));
    let secrets = sections.filter_map(|section| match section.mechanism() {
        Mechanism::DigestMd5 => Some(jaas.source().into()),
        _ => section.keytab(),
    });

    for file in std::collections::BTreeSet::from_iter(secrets) {
        if file
            .metadata()
            .is_ok_and(|metadata| metadata.permissions().mode() & WORLD_READABLE != 0)
        {
            out.warn(format!(
                "{} holds secrets and is world-readable; run chmod o-r on it",
                file.display()
            ));
        }
    }
}

fn check_clients(config: &Configuration, jaas: &Jaas, out: &mut Section) -> Result<(), Error> {
    let security = &config.security;
    let Some(section) = jaas.section(&security.sasl_server_section) else {
        return Ok(());
    };

    let acceptor = Acceptor::from_section(section, Service::Client)?;
    out.ok(format!("clients can log in with {}", acceptor.mechanism()));
    if !security.session_requires_sasl && security.enforced_schemes.is_none() {
        out.warn(
            "anonymous clients are admitted too; set sessionRequireClientSASLAuth=true to refuse \
             them",
        );
    }

    // An outdated keytab loads, but then rejects every client. Accepting needs no KDC, so this is
    // only a warning.
    if let (Some(principal), Some(keytab)) = (
        section.option("principal").filter(|name| *name != "*"),
        section.keytab(),
    ) {
        report_login(Initiator::keytab(principal, &keytab), Status::Warn, out);
    }

    Ok(())
}

fn check_quorum(quorum: &QuorumSasl, jaas: &Jaas, out: &mut Section) -> Result<(), Error> {
    let acceptor = Acceptor::from_section(jaas.require(&quorum.server_section)?, Service::Quorum)?;
    out.ok(format!("servers can log in with {}", acceptor.mechanism()));

    let learner = jaas.require(&quorum.learner_section)?;
    let option = |key| learner.option(key).unwrap_or_default();
    if learner.mechanism() == Mechanism::Gssapi {
        report_login(
            Initiator::from_section(learner, Service::Quorum),
            Status::fail_if(quorum.learner_requires),
            out,
        );
    } else if !acceptor.verify_password(option("username"), option("password")) {
        out.warn(format!(
            "a peer with this JAAS file would reject this server: add the user and password of {} \
             to {}",
            quorum.learner_section, quorum.server_section
        ));
    }

    Ok(())
}

fn report_login(initiator: Result<Initiator, Error>, on_failure: Status, out: &mut Section) {
    match initiator.and_then(|initiator| initiator.login()) {
        Ok(name) => out.ok(format!("{name} has a Kerberos ticket")),
        Err(error) => out.add(on_failure, error),
    }
}
