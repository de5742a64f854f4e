//! Settings that ZooKeeper accepts only with, or only without, certain others.

use super::obstacle::Obstacle;
use super::{V3_10, values};
use crate::facts::rollback::Rollback;
use crate::release::Release;
use oxkeeper_config::internal::Sources;
use oxkeeper_config::options::{self, OptionDef};
use oxkeeper_config::{Configuration, MetricsProvider, Tls};
use oxkeeper_types::ensemble::HostPort;

pub(super) fn check(
    config: &Configuration,
    facts: &Rollback,
    sources: &Sources,
    row: &OptionDef,
    value: &str,
    release: Release,
) -> Option<Obstacle> {
    let security = &config.security;
    let factory = config.properties.get("zookeeper.serverCnxnFactory");
    let lacks_netty = factory.is_none_or(|class| class == values::NIO_FACTORY);
    let needs_netty = || {
        Obstacle::Blocker(format!(
            "ZooKeeper serves TLS only with serverCnxnFactory={}; add that line",
            values::NETTY_FACTORY
        ))
    };
    let has_ensemble_provider = security
        .auth_providers
        .values()
        .any(|class| class.ends_with("EnsembleAuthenticationProvider"));
    let verifies_clients = security.client_tls.hostname_verification
        && security.client_tls.client_hostname_verification;

    let lacks_crl = |tls: &Tls| tls.ocsp && !tls.crl && release >= V3_10;
    let needs_crl = |prefix| {
        Obstacle::Blocker(format!(
            "ZooKeeper 3.10 would accept revoked certificates; add {prefix}crl=true"
        ))
    };

    match row.name {
        "ssl.ocsp" if lacks_crl(&security.client_tls) => Some(needs_crl("ssl.")),
        "ssl.quorum.ocsp" if lacks_crl(&security.quorum_tls) => Some(needs_crl("ssl.quorum.")),
        // From 3.10 on, this port uses Netty by default.
        "secureClientPort" if factory.is_none() && release >= V3_10 => None,
        "secureClientPort" if lacks_netty => Some(needs_netty()),
        "client.portUnification" if lacks_netty && config.client.port_unification => {
            Some(needs_netty())
        }
        "client.portUnification"
            if config.client.port_unification && !has_x509_provider(config, sources) =>
        {
            Some(Obstacle::Blocker(format!(
                "ZooKeeper would reject TLS clients; add \
                 authProvider.x509={}X509AuthenticationProvider",
                values::AUTH_PACKAGE
            )))
        }
        "multiAddress.enabled" if lacks_multi_address_property(config, sources) => {
            Some(Obstacle::blocker(
                "ZooKeeper does not start unless SERVER_JVMFLAGS has \
                 -Dzookeeper.multiAddress.enabled=true; add it",
            ))
        }
        "ensembleAuthName" if !security.ensemble_names.is_empty() && !has_ensemble_provider => {
            Some(Obstacle::Blocker(format!(
                "ZooKeeper would reject clients that name the ensemble; add \
                 authProvider.ensemble={}EnsembleAuthenticationProvider",
                values::AUTH_PACKAGE
            )))
        }
        "ssl.clientHostnameVerification" if verifies_clients && security.fips_mode => Some(
            Obstacle::blocker("ZooKeeper would reject every TLS client; add fips-mode=false"),
        ),
        "metricsProvider.className" if release >= V3_10 && lacks_metrics_port(config, sources) => {
            Some(Obstacle::blocker(
                "ZooKeeper 3.10 does not start without a port for this provider; set \
                 metricsProvider.httpPort=7000",
            ))
        }
        "clientPortAddress" if contradicts_member_line(config, facts, value) => {
            Some(Obstacle::blocker(
                "ZooKeeper does not start, because this server's server.N line has another client \
             address; set it in one place only",
            ))
        }
        _ => None,
    }
}

/// In ZooKeeper 3.10, both ports of the Prometheus provider default to -1.
fn lacks_metrics_port(config: &Configuration, sources: &Sources) -> bool {
    let has_port = ["metricsProvider.httpPort", "metricsProvider.httpsPort"]
        .into_iter()
        .filter_map(|key| sources.find(options::find(key)?))
        .any(|found| found.value.parse::<u16>().is_ok());

    config.metrics.provider == MetricsProvider::Prometheus && !has_port
}

/// ZooKeeper adds this provider by itself only for `secureClientPort`.
fn has_x509_provider(config: &Configuration, sources: &Sources) -> bool {
    config.client.secure_client_address.is_some()
        || options::all()
            .filter(|row| row.name == "authProvider.*")
            .flat_map(|row| sources.family(row).into_values())
            .any(|found| found.value.ends_with("X509AuthenticationProvider"))
}

/// ZooKeeper parses the `server.N` lines according to the property, and not to the key in zoo.cfg.
fn lacks_multi_address_property(config: &Configuration, sources: &Sources) -> bool {
    let is_needed = config
        .ensemble
        .iter()
        .flat_map(|ensemble| ensemble.members.members().values())
        .any(|member| member.addresses.len() > 1);
    let property = sources.properties.get("zookeeper.multiAddress.enabled");

    is_needed && property.is_none_or(|(value, _)| !value.eq_ignore_ascii_case("true"))
}

/// ZooKeeper resolves both client addresses and compares them.
fn contradicts_member_line(config: &Configuration, facts: &Rollback, host: &str) -> bool {
    let Some(effective) = &config.client.client_address else {
        return false;
    };
    HostPort::new(host, effective.port())
        .is_ok_and(|own| !own.is_any() && !is_same_host(facts, &own, effective))
}

fn is_same_host(facts: &Rollback, one: &HostPort, other: &HostPort) -> bool {
    let resolve = |address: &HostPort| facts.addresses.get(address.host());
    let both = resolve(one).zip(resolve(other));
    one.host() == other.host() || both.is_some_and(|(one, other)| !one.is_disjoint(other))
}

/// Oxkeeper runs without an HTTP endpoint whose port is taken, but ZooKeeper may exit.
pub(super) fn check_ports(config: &Configuration, facts: &Rollback) -> Vec<Obstacle> {
    let has_prometheus = config.metrics.provider == MetricsProvider::Prometheus;
    let prometheus = config.metrics.prometheus_address.as_ref();
    let listeners: Vec<_> = [
        ("clientPort", config.client.client_address.as_ref()),
        (
            "secureClientPort",
            config.client.secure_client_address.as_ref(),
        ),
        (
            "admin.serverPort",
            config.admin.enabled.then_some(&config.admin.address),
        ),
        (
            "metricsProvider.httpPort",
            prometheus.filter(|_| has_prometheus),
        ),
    ]
    .into_iter()
    .filter_map(|(key, address)| Some((key, address?)))
    .filter(|(_, address)| address.port() != 0)
    .collect();

    let mut obstacles = Vec::new();
    for (index, (key, address)) in listeners.iter().enumerate() {
        for (other_key, other) in &listeners[..index] {
            if address.port() == other.port()
                && (address.is_any() || other.is_any() || is_same_host(facts, address, other))
            {
                obstacles.push(Obstacle::Blocker(format!(
                    "{key}: ZooKeeper cannot use the same port as for {other_key}; change one"
                )));
            }
        }
    }
    obstacles
}
