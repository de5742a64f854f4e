//! SASL logins with DIGEST-MD5 or Kerberos, for both clients.

use crate::addresses::Target;
use crate::authenticator::{Authenticator, Prepared, Unprepared};
use crate::core::sasl::Sasl;
use oxkeeper_sasl::{ClientExchange, Initiator, Jaas, Service};
use std::net::{IpAddr, ToSocketAddrs};
use std::path::Path;

pub use oxkeeper_sasl::{Properties, export_krb5_config};

const JAAS_FILE: &str = "java.security.auth.login.config";
const ENABLED: &str = "zookeeper.sasl.client";
const SECTION: &str = "zookeeper.sasl.clientconfig";
const DEFAULT_SECTION: &str = "Client";
const PASSWORD_VARIABLE: &str = "OXKEEPER_PASSWORD";
const HOST: &str = "_HOST";

/// Credentials that cannot be loaded. The message contains no secret.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct LoginError(Cause);

#[derive(Clone, Debug, thiserror::Error)]
enum Cause {
    #[error(transparent)]
    Sasl(oxkeeper_sasl::Error),
    #[error("{SECTION} requires {JAAS_FILE}")]
    SectionWithoutFile,
    #[error("--login: expected USER, USER:PASSWORD, kerberos or a JAAS file")]
    InvalidOption,
    #[error("--login: no password; set {PASSWORD_VARIABLE} or use USER:PASSWORD")]
    NoPassword,
    #[error("{key}: expected true or false, got {text:?}")]
    NotBoolean { key: &'static str, text: String },
}

impl From<oxkeeper_sasl::Error> for LoginError {
    fn from(error: oxkeeper_sasl::Error) -> LoginError {
        LoginError(Cause::Sasl(error))
    }
}

/// SASL credentials. The client logs in with them on every connection, before it sends requests or
/// restores watches.
///
/// ```no_run
/// use oxkeeper_client::{Client, Login};
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let login = Login::keytab("app@EXAMPLE.COM", "app.keytab")?;
/// let client = Client::builder().login(login).connect("zk1.example.com,zk2.example.com").await?;
/// # drop(client);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Login {
    initiator: Initiator,
    server_principal: String,
    canonicalize: bool,
}

impl Login {
    fn new(initiator: Initiator) -> Login {
        Login {
            initiator,
            server_principal: format!("zookeeper/{HOST}"),
            canonicalize: false,
        }
    }

    /// DIGEST-MD5, as a user in the servers' JAAS file.
    pub fn digest(user: &str, password: &str) -> Login {
        Login::new(Initiator::digest(user, password, Service::Client))
    }

    /// Kerberos, with the ticket that `kinit` obtained.
    pub fn kerberos() -> Result<Login, LoginError> {
        Ok(Login::new(Initiator::ticket_cache(None, None)?))
    }

    /// Kerberos, with a keytab. Tickets are renewed as needed, and the file may be replaced at any
    /// time.
    pub fn keytab(principal: &str, keytab: impl AsRef<Path>) -> Result<Login, LoginError> {
        Ok(Login::new(Initiator::keytab(principal, keytab.as_ref())?))
    }

    /// Sets the servers' Kerberos principal (default: `zookeeper/_HOST`). `_HOST` is the host in
    /// the connect string.
    #[must_use]
    pub fn server_principal(self, principal: &str) -> Login {
        Login {
            server_principal: principal.to_owned(),
            ..self
        }
    }

    /// Reads `java.security.auth.login.config` and the other SASL properties of ZooKeeper's Java
    /// client. Returns `None` if they ask for no login. `java.security.krb5.conf` takes effect only
    /// through [`export_krb5_config`].
    pub fn from_properties(properties: &Properties) -> Result<Option<Login>, LoginError> {
        if !is_on(properties, ENABLED)? {
            return Ok(None);
        }

        let names_section = properties.contains_key(SECTION);
        let Some(path) = properties.get(JAAS_FILE) else {
            return if names_section {
                Err(LoginError(Cause::SectionWithoutFile))
            } else {
                Ok(None)
            };
        };

        let jaas = Jaas::load(Path::new(path), properties)?;
        // JVMFLAGS gives clients the server's file too.
        if !names_section && jaas.section(DEFAULT_SECTION).is_none() {
            return Ok(None);
        }

        Login::from_jaas(&jaas, properties).map(Some)
    }

    /// Reads the value of a `--login` option: `USER[:PASSWORD]`, `kerberos`, or a JAAS file, whose
    /// path contains `/` or ends in `.conf`. A missing password comes from the variable
    /// `OXKEEPER_PASSWORD`, or else from `prompt`, given the user.
    pub fn from_option(
        option: &str,
        properties: &Properties,
        prompt: impl FnOnce(&str) -> Option<String>,
    ) -> Result<Login, LoginError> {
        if option.is_empty() || option.starts_with([':', '-']) {
            Err(LoginError(Cause::InvalidOption))
        } else if let Some((user, password)) = option.split_once(':') {
            Ok(Login::digest(user, password))
        } else if option == "kerberos" {
            Login::kerberos()?.with_properties(properties)
        } else if option.contains('/') || option.ends_with(".conf") {
            Login::from_jaas(&Jaas::load(Path::new(option), properties)?, properties)
        } else {
            let password = std::env::var(PASSWORD_VARIABLE)
                .ok()
                .or_else(|| prompt(option))
                .ok_or(LoginError(Cause::NoPassword))?;
            Ok(Login::digest(option, &password))
        }
    }

    /// [`Login::from_option`] without a prompt if there is an option, otherwise
    /// [`Login::from_properties`].
    pub fn resolve(
        option: Option<&str>,
        properties: &Properties,
    ) -> Result<Option<Login>, LoginError> {
        match option {
            Some(option) => Login::from_option(option, properties, |_| None).map(Some),
            None => Login::from_properties(properties),
        }
    }

    /// Checks that the credentials are usable. With Kerberos it needs a current ticket, and a
    /// keytab login waits for the KDC.
    pub fn check(&self) -> Result<(), LoginError> {
        Ok(self.initiator.login().map(drop)?)
    }

    fn from_jaas(jaas: &Jaas, properties: &Properties) -> Result<Login, LoginError> {
        let section = jaas.require(value(properties, SECTION).unwrap_or(DEFAULT_SECTION))?;
        Login::new(Initiator::from_section(section, Service::Client)?).with_properties(properties)
    }

    /// Follows ZooKeeper's `SaslServerPrincipal`.
    fn with_properties(mut self, properties: &Properties) -> Result<Login, LoginError> {
        if let Some(principal) = value(properties, "zookeeper.server.principal") {
            self.server_principal = principal.to_owned();
        } else if let Some(service) = value(properties, "zookeeper.sasl.client.username") {
            self.server_principal = format!("{service}/{HOST}");
        }

        if let Some(realm) = value(properties, "zookeeper.server.realm")
            && !self.server_principal.contains('@')
        {
            self.server_principal += &format!("@{realm}");
        }

        self.canonicalize = is_on(properties, "zookeeper.sasl.client.canonicalize.hostname")?
            && is_on(properties, "zookeeper.sasl.client.allowReverseDnsLookup")?;
        Ok(self)
    }

    fn principal_of(&self, target: &Target) -> String {
        let looks_up = self.canonicalize
            && self.initiator.mechanism().may_block()
            && self.server_principal.contains(HOST);
        let canonical = target
            .address
            .filter(|_| looks_up)
            .and_then(|address| canonical_name(address.ip()));

        let host = canonical.as_ref().unwrap_or(&target.server.0);
        self.server_principal
            .replace(HOST, &host.trim_end_matches('.').to_lowercase())
    }

    /// With Kerberos, blocks on DNS and the KDC.
    fn begin(&self, target: &Target) -> Prepared {
        let mut exchange = self.initiator.start(&self.principal_of(target));
        match exchange.initial() {
            Ok(initial) => Ok(Box::new(Exchange { exchange, initial })),
            Err(error) => Err(Unprepared {
                reason: error.to_string(),
                is_transient: error.is_transient(),
            }),
        }
    }
}

impl Authenticator for Login {
    fn prepare(&self, target: &Target, done: Box<dyn FnOnce(Prepared) + Send>) {
        if !self.initiator.mechanism().may_block() {
            return done(self.begin(target));
        }

        let login = self.clone();
        let target = target.clone();
        // Detached, so that a silent KDC cannot delay shutdown. A failed spawn drops `done`, which
        // the caller reports.
        let _ = std::thread::Builder::new()
            .name("client-kerberos".into())
            .spawn(move || done(login.begin(&target)));
    }
}

/// As Java's `getCanonicalHostName`: the reverse lookup counts only if that name resolves to the
/// address.
fn canonical_name(address: IpAddr) -> Option<String> {
    let name = dns_lookup::lookup_addr(&address).ok()?;
    let is_confirmed = (name.as_str(), 0)
        .to_socket_addrs()
        .ok()?
        .any(|found| found.ip() == address);
    is_confirmed.then_some(name)
}

fn value<'a>(properties: &'a Properties, key: &str) -> Option<&'a str> {
    properties.get(key).map(|value| value.trim())
}

/// Reads a switch that is on by default.
fn is_on(properties: &Properties, key: &'static str) -> Result<bool, LoginError> {
    let text = value(properties, key).unwrap_or("true");
    text.to_lowercase().parse().map_err(|_| {
        LoginError(Cause::NotBoolean {
            key,
            text: text.to_owned(),
        })
    })
}

/// The exchange of one connection.
struct Exchange {
    exchange: ClientExchange,
    initial: Vec<u8>,
}

impl Sasl for Exchange {
    fn start(&mut self) -> Result<Vec<u8>, String> {
        Ok(std::mem::take(&mut self.initial))
    }

    fn answer(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, String> {
        self.exchange
            .step(challenge)
            .map_err(|error| match challenge {
                [] => "the server does not use SASL, or it rejected the credentials".to_owned(),
                _ => error.to_string(),
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_choose_the_server_principal() {
        let target = Target::all(&("ZK1.example.com.".into(), 2181), &[])
            .next()
            .unwrap();
        for (given, expected) in [
            ("", "zookeeper/zk1.example.com"),
            (
                "sasl.client.username=zk server.realm=B",
                "zk/zk1.example.com@B",
            ),
            (
                "sasl.client.username=zk server.realm=B server.principal=all/hosts@A",
                "all/hosts@A",
            ),
        ] {
            let pairs = given.split(' ').filter_map(|pair| pair.split_once('='));
            let properties = pairs
                .map(|(key, value)| (format!("zookeeper.{key}"), value.into()))
                .collect();
            assert_eq!(
                Login::digest("a", "b")
                    .with_properties(&properties)
                    .unwrap()
                    .principal_of(&target),
                expected
            );
        }
    }

    #[test]
    fn neither_errors_nor_debug_output_show_the_password() {
        for (option, is_valid) in [
            ("ann:hunter2", true),
            ("ann:/hunter2.conf", true),
            (":hunter2", false),
            ("", false),
        ] {
            let login = Login::resolve(Some(option), &Properties::new());
            assert_eq!(login.is_ok(), is_valid, "{option}");
            assert!(!format!("{login:?}").contains("hunter2"), "{login:?}");
        }
    }
}
