//! Compares what the running ZooKeeper does for its clients with what the next start would do.

use super::Case;
use crate::facts::Step;
use crate::facts::running::{ClientLimits, MONITORING_WORDS, TIMEOUT_PROBE_MS, Timeouts};
use crate::release::Release;
use crate::report::{Gap, Report, Section, Status};
use oxkeeper_config::Configuration;

const WHITELIST: &str = "zookeeper.4lw.commands.whitelist";

/// Older releases allow most words by default.
const FIRST_WITH_WHITELIST: Release = Release(3, 5, 3);

pub(super) fn check(case: &Case, report: &mut Report) {
    if !case.is_migration {
        return;
    }

    check_words(case, &mut report.section("release"));
    if case.facts.step == Step::Start && case.predecessor.may_run() {
        let out = &mut report.section("server");
        check_limits(case, out);
        check_client_host(case, out);
        check_acl(case, out);
    }
}

fn check_words(case: &Case, out: &mut Section) {
    let running = &case.facts.running.words;
    let whitelist = case
        .flags
        .as_ref()
        .and_then(|it| it.properties.get(WHITELIST));
    let is_served = |word: &&str| match (running.known(), whitelist) {
        (Some(served), _) => served.contains(word),
        (None, Some(list)) => list.split(',').any(|it| [*word, "*"].contains(&it.trim())),
        (None, None) => {
            case.facts.step == Step::Start
                && case.predecessor.may_run()
                && case.release.is_some_and(|it| it < FIRST_WITH_WHITELIST)
        }
    };

    let allowed = &case.config.client.four_letter_words;
    let served = MONITORING_WORDS.into_iter().filter(is_served);
    let lost = Vec::from_iter(served.filter(|word| !allowed.allows(word)));
    if !lost.is_empty() {
        out.fail(format!(
            "ZooKeeper responds to {}, but Oxkeeper would not, so probes would fail; add them to \
             4lw.commands.whitelist, with any other word that you use",
            lost.join(",")
        ));
    }
}

fn check_limits(case: &Case, out: &mut Section) {
    let running = &case.facts.running;
    let file = running.process.known().and_then(|it| it.file.as_ref());
    let reported = running.conf.known().map(|conf| conf.limits);
    let limits = reported.or(file.map(|file| file.limits));

    // An edited file shows less than a negotiation.
    let negotiated = running.timeouts.known().copied();
    if let Some(timeouts) = negotiated.or(limits.map(|limits| limits.timeouts)) {
        compare_timeouts(case.config, timeouts, out);
    }
    if let Some(limits) = limits {
        return compare_connections(case.config, limits, out);
    }

    let has_limit = case.config.client.connections_per_address_max.is_some();
    let hidden = match (has_limit, negotiated) {
        (true, Some(_)) => "maxClientCnxns",
        (true, None) => "maxClientCnxns and session timeouts",
        (false, None) => "session timeouts",
        (false, Some(_)) => return,
    };
    out.unknown(
        Gap::Limits,
        format!(
            "the running server does not report its {hidden}, so clients may get less than now; \
             allow conf in its 4lw.commands.whitelist or enable its AdminServer"
        ),
    );
}

/// A session that gets less time may expire, and one that gets more delays its successor.
fn compare_timeouts(config: &Configuration, running: Timeouts, out: &mut Section) {
    let sessions = &config.sessions;
    let both = [
        ("minSessionTimeout", running.min_ms, sessions.timeout_min_ms),
        ("maxSessionTimeout", running.max_ms, sessions.timeout_max_ms),
    ];

    for (key, now, next) in both {
        if now.max(TIMEOUT_PROBE_MS) != next.max(TIMEOUT_PROBE_MS) {
            out.add(
                Status::fail_if(next < now),
                format!(
                    "session timeouts would change, because {key} is {now} ms on the running \
                     server and {next} ms here; set {key}={now}"
                ),
            );
        }
    }
}

fn compare_connections(config: &Configuration, running: ClientLimits, out: &mut Section) {
    let next = config.client.connections_per_address_max;
    if let Some(next) = next.filter(|next| running.connections_max.is_none_or(|now| now > *next)) {
        let now = running.connections_max.unwrap_or(0);
        out.fail(format!(
            "the running server admits more than the {next} connections per address that this \
             configuration would; set maxClientCnxns={now}"
        ));
    }

    let next = config.client.secure_client_address.as_ref();
    let is_lost = |port: &u16| next.is_none_or(|next| next.port() != *port && next.port() != 0);
    if let Some(port) = running.secure_port.filter(is_lost) {
        out.fail(format!(
            "the running server has the TLS port {port}, but this configuration does not; set \
             secureClientPort={port} and its stores"
        ));
    }
}

/// Nothing shows on which addresses clients arrive.
fn check_client_host(case: &Case, out: &mut Section) {
    let process = case.facts.running.process.known();
    let file = process.and_then(|process| process.file.as_ref());
    let listener = case.config.client.client_address.as_ref();
    let stated = case
        .successor
        .iter()
        .find(|(key, _)| *key == "clientPortAddress");

    if let (Some(file), Some((_, next))) = (file, stated)
        && file.client_host.as_ref() != Some(next)
        && listener.is_some_and(|listener| !listener.is_any())
    {
        out.unknown(
            Gap::Limits,
            format!(
                "the running server does not have clientPortAddress={next}, so some clients may \
                 no longer reach it; use its value"
            ),
        );
    }
}

fn check_acl(case: &Case, out: &mut Section) {
    let Some(probe) = case.facts.running.acl.known() else {
        return;
    };

    let path = &probe.path;
    match (probe.is_enforced, case.config.tree.skip_acl) {
        (false, false) => out.fail(format!(
            "the running server does not enforce the ACL of {path}, but Oxkeeper would; set \
             skipACL=yes"
        )),
        (true, true) => out.warn(format!(
            "the running server enforces the ACL of {path}, but with skipACL=yes Oxkeeper would not"
        )),
        _ => {}
    }
}
