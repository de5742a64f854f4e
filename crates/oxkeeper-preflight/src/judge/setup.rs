//! Judges the settings and the TLS stores, as the server's own code has loaded them.

use super::Case;
use crate::facts::setup::Stores;
use crate::report::{Gap, Report, Section, Status};
use oxkeeper_config::{Configuration, options};
use std::net::IpAddr;

const EXPIRY_WARNING_DAYS: u64 = 30;
const SECONDS_PER_DAY: u64 = 86_400;

pub(super) fn check(case: &Case, report: &mut Report) {
    let setup = &case.facts.setup;
    check_keys(case.config, &mut report.section("config"));

    // Each of these messages names the key concerned.
    let section_of = |message: &str| {
        if message.contains("ssl.") {
            "tls"
        } else {
            "config"
        }
    };
    for warning in &setup.warnings {
        report.section(section_of(warning)).warn(warning);
    }
    if let Some(error) = &setup.error {
        let mut out = report.section(section_of(error));
        return match setup
            .forbidden_file
            .as_ref()
            .filter(|_| case.is_other_user())
        {
            None => out.fail(error),
            Some(file) => out.unknown(
                Gap::Permissions,
                format!(
                    "{error}. The server runs as another user, who may be able to read {}; run the \
                     check as that user",
                    file.display()
                ),
            ),
        };
    }

    let out = &mut report.section("config");
    out.otherwise_ok("all settings are supported");
    check_admin_exposure(case.config, out);

    let out = &mut report.section("tls");
    if let Some(stores) = &setup.client_tls {
        // Clients may well trust other CAs than the server does.
        check_certificate(stores, Status::Warn, out);
    }
    if let Some(stores) = &setup.peer_tls {
        check_certificate(stores, Status::Fail, out);
    }
    out.otherwise_ok("not configured");
}

fn check_keys(config: &Configuration, out: &mut Section) {
    config.warnings.iter().for_each(|warning| out.warn(warning));

    let rows = config
        .properties
        .keys()
        .filter_map(|name| options::find_property(name));
    let ignored: Vec<_> = rows
        .filter(|row| row.status == options::Status::JvmOnly)
        .map(|row| row.name)
        .collect();
    if !ignored.is_empty() {
        out.warn(format!(
            "ignored because they only tune the Java server: {}",
            ignored.join(", ")
        ));
    }
}

/// ZooKeeper 3.8 has no `snapshot` and `restore`, so a migration can expose them unnoticed.
fn check_admin_exposure(config: &Configuration, out: &mut Section) {
    let admin = &config.admin;
    let host = config.admin.address.host();
    let is_local = host == "localhost"
        || host
            .parse::<IpAddr>()
            .is_ok_and(|address| address.is_loopback());
    let serves_data = admin.enabled && (admin.snapshot_enabled || admin.restore_enabled);
    let needs_certificate = admin.force_https && admin.need_client_auth;

    if serves_data && !is_local && !needs_certificate {
        out.warn(format!(
            "only the ACL of / protects the AdminServer's snapshot and restore on port {}; \
             restrict that ACL or set admin.serverAddress=127.0.0.1",
            admin.address.port()
        ));
    }
}

/// `untrusted`: how serious it is if the server's own trust store rejects its certificate.
fn check_certificate(stores: &Stores, untrusted: Status, out: &mut Section) {
    stores
        .crl_problems
        .iter()
        .for_each(|problem| out.fail(problem));
    let Some(own) = &stores.certificate else {
        return;
    };

    let prefix = &stores.prefix;
    let subject = &own.subject;
    let Some(days) = own.time_left.map(|left| left.as_secs() / SECONDS_PER_DAY) else {
        // A pinned certificate is accepted regardless of its dates.
        let is_pinned = stores.has_trust_store && own.rejection.is_none();
        let status = if is_pinned {
            Status::Warn
        } else {
            Status::Fail
        };
        return out.add(
            status,
            format!("{prefix}keyStore: {subject} is expired or not yet valid"),
        );
    };

    let status = if days < EXPIRY_WARNING_DAYS {
        Status::Warn
    } else {
        Status::Ok
    };
    out.add(
        status,
        format!("the {prefix}* stores load; {subject} expires in {days} days"),
    );

    if let Some(reason) = &own.rejection {
        out.add(
            untrusted,
            format!("a peer with this {prefix}trustStore would reject {subject}: {reason}"),
        );
    }
}
