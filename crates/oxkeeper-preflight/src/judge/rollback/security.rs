//! The stores and logins that ZooKeeper rejects or reads differently.

use crate::facts::rollback::{OwnHost, Rollback, Store};
use crate::judge::Case;
use crate::release::Release;
use crate::report::Section;
use oxkeeper_config::Configuration;
use oxkeeper_sasl::Mechanism;
use oxkeeper_tls::StoreKind;

/// Earlier releases keep one certificate for each subject of a PEM file (ZOOKEEPER-4992).
const KEEPS_ALL_CAS: Release = Release(3, 9, 6);

/// Earlier releases offer DIGEST-MD5 in FIPS mode, and only refuse to log in with it themselves.
const REFUSES_DIGEST_CLIENTS: Release = Release(3, 9, 6);

/// The mode appeared in 3.8.2, and is on by default from 3.9.0.
fn is_in_fips_mode(config: &Configuration, release: Release) -> bool {
    if release >= Release(3, 9, 0) {
        config.security.fips_mode
    } else {
        release >= Release(3, 8, 2) && config.requests_fips_mode
    }
}

pub(super) fn check_tls(
    config: &Configuration,
    facts: &Rollback,
    release: Release,
    out: &mut Section,
) {
    for store in &facts.stores {
        check_store(store, release, out);
    }

    let admin = &config.admin;
    let has_https = admin.enabled && (admin.force_https || admin.port_unification);
    if has_https && config.security.quorum_tls.trust_store.location.is_none() {
        out.fail(
            "ssl.quorum.trustStore.location: ZooKeeper's AdminServer needs a trust store for \
             HTTPS; set one",
        );
    }

    check_own_hosts(config, &facts.own_hosts, release, out);
    out.otherwise_ok("no store that only Oxkeeper reads");
}

fn reads_store(release: Release, kind: StoreKind) -> bool {
    match kind {
        StoreKind::Jks => true,
        StoreKind::Pem => release >= Release(3, 5, 5),
        // Earlier releases load every store as JKS, for which Java accepts PKCS12 too.
        StoreKind::Pkcs12 => release != Release(3, 5, 5),
        StoreKind::Bcfks => release.has_change(Release(3, 5, 10), Release(3, 6, 3)),
    }
}

fn check_store(store: &Store, release: Release, out: &mut Section) {
    let key = store.key;
    let repeated_subject = store.repeated_subject.as_ref();

    if let Some(obstacle) = &store.obstacle {
        out.fail(format!("{key}: {obstacle}"));
    } else if store.kind.is_some_and(|kind| !reads_store(release, kind)) {
        out.fail(format!(
            "{key}: ZooKeeper {release} does not read this type of store; convert it to JKS"
        ));
    } else if let Some(subject) = repeated_subject.filter(|_| release < KEEPS_ALL_CAS) {
        out.fail(format!(
            "{key}: ZooKeeper {release} trusts only the last certificate of {subject} in a PEM \
             file; import them into a JKS or PKCS12 store with keytool, or finish the CA's \
             renewal first"
        ));
    } else if store.kind == Some(StoreKind::Bcfks) {
        out.warn(format!(
            "{key}: BCFKS needs Bouncy Castle, which ZooKeeper does not ship; check that your JVM \
             has it"
        ));
    }
}

/// ZooKeeper verifies a connecting member by its IP address, where Oxkeeper accepts its name.
fn check_own_hosts(config: &Configuration, hosts: &[OwnHost], release: Release, out: &mut Section) {
    let tls = &config.security.quorum_tls;
    let is_fips = is_in_fips_mode(config, release);
    let skips_names = is_fips && release < Release(3, 9, 6);
    let reads_client_key = release >= Release(3, 9, 4);
    let verifies_clients = tls.client_hostname_verification || !reads_client_key;
    let is_verified = tls.hostname_verification && verifies_clients && !skips_names;

    for OwnHost {
        name, is_resolved, ..
    } in hosts.iter().filter(|it| is_verified && !it.is_certified)
    {
        let advice = if reads_client_key {
            "add it, or set ssl.quorum.clientHostnameVerification=false on all servers"
        } else {
            "add it, or set ssl.quorum.hostnameVerification=false on all servers; this release \
             ignores clientHostnameVerification"
        };
        let may_use_reverse_dns = !is_fips && tls.allow_reverse_dns_lookup;
        if !is_resolved || may_use_reverse_dns {
            out.warn(format!(
                "ssl.quorum.keyStore: ZooKeeper members may need this server's IP address in its \
                 certificate; {advice}"
            ));
        } else {
            out.fail(format!(
                "ssl.quorum.keyStore: ZooKeeper members need the IP address of {name} in its \
                 certificate; {advice}"
            ));
        }
    }
}

pub(super) fn check_sasl(case: &Case, release: Release, out: &mut Section) {
    let sasl = match &case.facts.setup.sasl {
        None => return out.otherwise_ok("not configured"),
        // This has been reported.
        Some(Err(_)) => return,
        Some(Ok(sasl)) => sasl,
    };

    let file = &sasl.file;
    if sasl.has_byte_order_mark {
        out.fail(format!(
            "{file}: Java cannot read a byte order mark; save the file without one"
        ));
    }
    for class in sasl
        .classes
        .iter()
        .filter(|it| it.starts_with("org.apache.kafka."))
    {
        out.warn(format!(
            "{file}: ZooKeeper starts with {class} only if kafka-clients is on its class path"
        ));
    }

    let clients = sasl.clients.as_ref().map(|login| login.mechanism);
    let peers = sasl.peers.as_ref().map(|login| login.mechanism);
    let refuses_clients = clients == Ok(Mechanism::DigestMd5) && release >= REFUSES_DIGEST_CLIENTS;
    let refuses_peers = peers == Some(Mechanism::DigestMd5)
        && release.has_change(Release(3, 8, 5), Release(3, 9, 4));
    if is_in_fips_mode(case.config, release) && (refuses_clients || refuses_peers) {
        out.fail("ZooKeeper supports DIGEST-MD5 logins only with fips-mode=false; add that line");
    }

    out.otherwise_ok("no login that only Oxkeeper supports");
}
