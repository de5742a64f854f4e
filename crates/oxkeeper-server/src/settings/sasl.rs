//! Builds the SASL settings of the client ports from the JAAS file.

use crate::client::sasl::ClientSasl;
use oxkeeper_config::Configuration;
use oxkeeper_sasl::{Acceptor, Jaas, Mechanism, NameMapper, Section, Service};
use std::io;

const DEFAULT_SECTION: &str = "Server";

impl ClientSasl {
    /// `None` without a JAAS file, or if it has no `Server` section: it may serve only peers or the
    /// shell.
    pub fn from_configuration(config: &Configuration) -> io::Result<Option<ClientSasl>> {
        let load = || -> io::Result<_> {
            let Some(path) = &config.security.jaas_file else {
                return Ok(None);
            };
            let jaas = Jaas::load(path, &config.properties)?;
            match config.security.sasl_server_section.as_str() {
                DEFAULT_SECTION if jaas.section(DEFAULT_SECTION).is_none() => Ok(None),
                name => from_section(config, jaas.require(name)?).map(Some),
            }
        };
        let sasl = load().map_err(|error| {
            io::Error::new(error.kind(), format!("cannot set up SASL: {error}"))
        })?;
        match (&sasl, config.security.knows_scheme("sasl")) {
            (None, true) => tracing::warn!(
                "no client can log in with SASL: set java.security.auth.login.config to a JAAS \
                 file with a {} section",
                config.security.sasl_server_section
            ),
            (Some(_), false) => tracing::warn!(
                "clients can log in with SASL, but sasl ACLs need \
                 authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
            ),
            _ => {}
        }
        Ok(sasl)
    }
}

fn from_section(config: &Configuration, section: &Section) -> io::Result<ClientSasl> {
    // The library skips an unreadable file, and without its default realm principals would map to
    // other IDs.
    if section.mechanism() == Mechanism::Gssapi
        && let Some(path) = config.properties.get("java.security.krb5.conf")
        && let Err(error) = std::fs::File::open(path)
    {
        return Err(io::Error::new(
            error.kind(),
            format!("cannot read java.security.krb5.conf={path}: {error}"),
        ));
    }
    let mut acceptor = Acceptor::from_section(section, Service::Client)?;
    match (
        &config.security.sasl_super_password,
        section.option("user_super"),
    ) {
        (Some(password), Some(_)) => acceptor = acceptor.with_user("super", password.reveal()),
        (Some(_), None) => {
            tracing::warn!(
                "SASLAuthenticationProvider.superPassword has no effect: the JAAS section has no \
                 user_super"
            );
        }
        (None, _) => {}
    }
    let names = NameMapper::from_properties(&config.properties)?;
    if let Some(warning) = names
        .warning()
        .filter(|_| section.mechanism() == Mechanism::Gssapi)
    {
        tracing::warn!("{warning}");
    }
    Ok(ClientSasl {
        acceptor,
        names,
        keep_failed_clients: config.security.allow_sasl_failed_clients,
    })
}
