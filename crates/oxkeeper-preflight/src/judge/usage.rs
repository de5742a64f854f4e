//! Reports what clients use although the next server would not offer it.

use super::Case;
use super::sasl::{lacks_client_logins, offers_logins};
use crate::facts::Step;
use crate::report::{Gap, Section, Status};
use oxkeeper_backup::internal::Usage;
use oxkeeper_config::{Configuration, Security};

const AUTH_PACKAGE: &str = "org.apache.zookeeper.server.auth";

/// Each `digestAlg` with the length of its hashes in Base64.
const HASH_LENGTHS: [(&str, usize); 6] = [
    ("MD5", 24),
    ("SHA1", 28),
    ("SHA", 28),
    ("SHA256", 44),
    ("SHA3256", 44),
    ("SHA512", 88),
];

pub(super) fn check(case: &Case, usage: &Usage, out: &mut Section) {
    let config = case.config;

    // Without ACL checks, the entries may be left over from an earlier setup.
    let status = Status::fail_if(!config.tree.skip_acl);
    for (scheme, path) in &usage.schemes {
        let Some(problem) = scheme_problem(case, scheme) else {
            continue;
        };
        let in_use = format!("ACLs such as that of {path} use the scheme {scheme}");
        let lacks_file = scheme == "sasl" && config.security.jaas_file.is_none();
        let may_be_unused = lacks_file && status == Status::Fail && case.predecessor.may_run();

        match offers_logins(case) {
            Some(false) if lacks_file => out.warn(format!(
                "{in_use}, but the running server names no JAAS file for its clients; if they do \
                 log in, set java.security.auth.login.config"
            )),
            None if may_be_unused && case.facts.step != Step::Trial => out.unknown(
                Gap::Flags,
                format!("{in_use}, {problem}. That is harmless only if the running server has none either"),
            ),
            _ => out.add(status, format!("{in_use}, {problem}")),
        }
    }
    if has_other_hashes(&config.security, usage) {
        out.add(
            status,
            "the digest ACLs were hashed with another algorithm, so logins would not match them; \
             set the servers' DigestAuthenticationProvider.digestAlg",
        );
    }

    if usage.has_ttl_nodes && !config.tree.extended_types {
        out.fail(
            "clients use TTL nodes, which a start would delete; set extendedTypesEnabled=true",
        );
    }
    check_sizes(config, usage, out);

    out.otherwise_ok("the settings support the ACL schemes, node types and sizes in use");
}

/// Why no client could match an ACL of this scheme, and the remedy.
fn scheme_problem(case: &Case, scheme: &str) -> Option<String> {
    let security = &case.config.security;
    let needs_provider =
        |class| format!("but it has no provider; set authProvider.{scheme}={AUTH_PACKAGE}.{class}");

    match scheme {
        "sasl" if security.jaas_file.is_none() => Some(
            "but no JAAS file is set, so every login would fail; put ZooKeeper's \
             -Djava.security.auth.login.config into SERVER_JVMFLAGS"
                .into(),
        ),
        "sasl" if lacks_client_logins(case) => Some(format!(
            "but the JAAS file has no section {}, so every login would fail; use ZooKeeper's file",
            security.sasl_server_section
        )),
        "world" | "auth" => None,
        _ if security.knows_scheme(scheme) => None,
        "sasl" => Some(needs_provider("SASLAuthenticationProvider")),
        "x509" => Some(needs_provider("X509AuthenticationProvider")),
        "digest" => Some("but DigestAuthenticationProvider.enabled is false; remove that".into()),
        _ if case.is_rollback => None,
        _ => Some(
            "whose Java plug-in Oxkeeper cannot load; move those clients to digest, sasl or x509, \
             and replace the ACLs"
                .into(),
        ),
    }
}

/// Whether no stored hash fits the configured algorithm, while some fit another.
fn has_other_hashes(security: &Security, usage: &Usage) -> bool {
    let configured = security.digest_algorithm.to_uppercase().replace('-', "");
    let mut fitting = HASH_LENGTHS
        .iter()
        .filter(|(_, length)| usage.hash_lengths.contains(length))
        .peekable();

    fitting.peek().is_some() && fitting.all(|(name, _)| *name != configured)
}

fn check_sizes(config: &Configuration, usage: &Usage, out: &mut Section) {
    let limit = u64::from(config.client.request_bytes_max);
    let remedy = format!(
        "more than the {limit} that jute.maxbuffer allows here; put the servers' \
         -Djute.maxbuffer into SERVER_JVMFLAGS, and remove any lower value from zoo.cfg"
    );

    let written = usage.write_bytes_max;
    if written > limit {
        out.fail(format!(
            "a client wrote at least {written} bytes at once, {remedy}"
        ));
    }
    if let Some((path, bytes)) = usage.largest_nodes.first()
        && *bytes > limit
    {
        out.fail(format!("{path} has {bytes} bytes, {remedy}"));
    }
}
