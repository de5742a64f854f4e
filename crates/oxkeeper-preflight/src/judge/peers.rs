//! Judges the connections to the other members, and compares the `server.N` lines with theirs.

use super::Case;
use crate::facts::members::{ElectionPort, Source};
use crate::facts::{Fact, Predecessor, Role, Step};
use crate::members::is_wildcard;
use crate::report::{Gap, Report, Section, Status};
use oxkeeper_config::{Configuration, EnsembleConfig};
use oxkeeper_types::ensemble::{Ensemble, Member};
use std::collections::BTreeSet;

const NAME_REMEDY: &str = "If the name does not match, reissue the certificate, set \
                           fips-mode=false to accept the member's reverse DNS name, or set \
                           ssl.quorum.hostnameVerification=false on all servers";

pub(super) fn check_handshakes(case: &Case, report: &mut Report) {
    let Some(ensemble) = &case.config.ensemble else {
        return;
    };
    check_own_certificate(case, &mut report.section("tls"));
    if case.is_rollback || case.facts.setup.error.is_some() {
        return;
    }

    let members = &case.facts.members;
    let is_trial = case.facts.step == Step::Trial;
    let logs_in = ensemble.sasl.enabled && ensemble.sasl.learner_requires;
    let mut sources = BTreeSet::new();

    for (id, ports) in members
        .all
        .iter()
        .filter(|(id, _)| is_trial || **id != members.me)
    {
        let id = id.0;
        match &ports.election {
            Fact::Observed(ElectionPort::Responds(vote)) => {
                sources.extend(vote.source.filter(|_| !is_trial));
                if vote.source.is_some() {
                    let message = format!("the TLS handshake with server.{id} succeeds");
                    report.section("tls").ok(message);
                }
                if logs_in {
                    let message = format!("this server can log in to server.{id}");
                    report.section("sasl").ok(message);
                }
            }
            Fact::Observed(ElectionPort::Untrusted(error)) => report.section("tls").fail(format!(
                "the TLS handshake with server.{id} fails: {error}. {NAME_REMEDY}"
            )),
            Fact::Observed(ElectionPort::RefusesCertificate(error)) => {
                report.section("tls").fail(format!(
                    "server.{id} refuses this server's certificate: {error}; see that server's log"
                ))
            }
            Fact::Observed(ElectionPort::RefusesLogin(error)) => {
                report.section("sasl").fail(format!(
                    "this server cannot log in to server.{id}: {error}; compare their JAAS files"
                ))
            }
            Fact::Unknown(why) if is_trial && ensemble.tls => report.section("tls").not_examined(
                &format!("TLS with server.{id}"),
                format!("no TLS connection to the election port of server.{id} from here: {why}"),
            ),
            _ => {}
        }
    }

    for source in sources {
        check_source(case.config, source, &mut report.section("tls"));
    }
}

/// By default, ZooKeeper 3.9.0 to 3.9.5 verifies no names, so a working ensemble may have
/// certificates that the next member to be replaced would reject.
fn check_own_certificate(case: &Case, out: &mut Section) {
    let setup = &case.facts.setup;
    // Any other fault of the certificate has been reported.
    let certificate = setup
        .peer_tls
        .as_ref()
        .and_then(|it| it.certificate.as_ref());
    if certificate.is_none_or(|certificate| certificate.rejection.is_some()) {
        return;
    }

    for fact in &setup.name_errors {
        if let Some(Some(error)) = fact.known() {
            out.fail(format!("ssl.quorum.keyStore: {error}. {NAME_REMEDY}"));
        } else if let Some(why) = fact.why_unknown() {
            out.unknown_if(
                case.predecessor.may_run(),
                Gap::Peers,
                format!("cannot try this server's certificate on the loopback interface: {why}"),
            );
        }
    }
}

/// Reports a certificate that lacks the address from which this server connects, although the
/// running members have accepted it.
fn check_source(config: &Configuration, source: Source, out: &mut Section) {
    let Source {
        address,
        is_own,
        is_certified,
    } = source;
    if is_certified {
        return;
    }

    let security = &config.security;
    let may_use_reverse_dns = !security.fips_mode && security.quorum_tls.allow_reverse_dns_lookup;
    if config.verifies_peer_addresses {
        let alternative = if may_use_reverse_dns {
            " or its reverse DNS name"
        } else {
            ""
        };
        out.add(
            Status::fail_if(!may_use_reverse_dns),
            format!(
                "with ssl.quorum.clientHostnameVerification=true, members need this server's \
                 address {address}{alternative} in its certificate; add it, or remove the key on \
                 all servers"
            ),
        );
    } else if !is_own {
        out.warn(format!(
            "this server connects from {address}, which is neither in its certificate nor an \
             address of its host; add that address to the certificate, because \
             ssl.quorum.clientHostnameVerification=true would refuse it"
        ));
    }
}

pub(super) fn check_lines(case: &Case, ensemble: &EnsembleConfig, out: &mut Section) {
    let all = case.facts.members.all.values();
    let votes = Vec::from_iter(all.filter_map(|ports| ports.vote()));
    let running = Vec::from_iter(votes.iter().filter_map(|vote| vote.membership.as_ref()));

    if running.is_empty() && !votes.is_empty() {
        out.not_examined(
            "the running servers' membership",
            "ZooKeeper 3.4 does not report it, so compare the server lines with the other servers' \
             yourself",
        );
    }
    check_ids(&ensemble.members, &running, out);
    check_ports(&ensemble.members, &running, out);

    if case.facts.setup.error.is_none() {
        check_silent_members(case, ensemble, &running, out);
    }
}

/// An election port that does not respond matters if the next start may not reach it either.
fn check_silent_members(
    case: &Case,
    ensemble: &EnsembleConfig,
    running: &[&Ensemble],
    out: &mut Section,
) {
    let members = &case.facts.members;
    let has_handshake = ensemble.tls || (ensemble.sasl.enabled && ensemble.sasl.learner_requires);

    for (id, ports) in members.others() {
        let Some(line) = ensemble.members.member(id) else {
            continue;
        };
        let address = line.address();
        let why = match &ports.election {
            Fact::Unknown(why) => why.clone(),
            Fact::Observed(ElectionPort::Closed) if members.role(id) != Role::Stopped => {
                format!(
                    "{}:{}: connection refused",
                    address.host, address.election_port
                )
            }
            _ => continue,
        };

        let listed = running.iter().filter_map(|theirs| theirs.member(id));
        let hosts = Vec::from_iter(
            listed
                .filter(|it| !is_wildcard(it))
                .map(|it| &it.address().host),
        );
        let has_other_host = !hosts.is_empty() && !hosts.contains(&&address.host);

        let is_running = ports.status().is_some();
        // A running Oxkeeper has made the same handshakes before.
        let is_untried = has_handshake && case.predecessor != Predecessor::Oxkeeper;
        let is_at_risk = is_untried || has_other_host || !members.has_any_vote();
        if is_running || (is_at_risk && case.predecessor.may_run()) {
            let state = if is_running {
                "is running, but not"
            } else {
                "does not respond"
            };
            out.unknown(
                Gap::Peers,
                format!(
                    "server.{} {state} at the election address {why}; check that server, its line \
                     and the firewall. Run the check on this server's host if the member admits \
                     only that address",
                    id.0
                ),
            );
        }
    }
}

fn check_ids(configured: &Ensemble, running: &[&Ensemble], out: &mut Section) {
    let ids = |list: &Ensemble| Vec::from_iter(list.members().keys().map(|id| id.0));
    if let Some(theirs) = running
        .first()
        .filter(|_| running.iter().all(|theirs| ids(theirs) != ids(configured)))
    {
        let own = ids(configured);
        let theirs = ids(theirs);
        let text =
            format!("the server IDs are {own:?} here, but {theirs:?} on the running servers");
        // Adding or removing servers leaves one list a subset of the other.
        let is_subset =
            own.iter().all(|id| theirs.contains(id)) || theirs.iter().all(|id| own.contains(id));
        if is_subset {
            out.warn(format!(
                "{text}; correct the server lines unless you are changing the membership"
            ));
        } else {
            out.fail(format!("{text}; correct the server lines"));
        }
    }
}

fn check_ports(configured: &Ensemble, running: &[&Ensemble], out: &mut Section) {
    for member in configured.members().values() {
        // Servers behind port mappings list different ports, so one that agrees is enough.
        let listed: Vec<_> = running
            .iter()
            .filter_map(|theirs| theirs.members().get(&member.id))
            .map(ports)
            .collect();
        if let Some(theirs) = listed.first().filter(|_| !listed.contains(&ports(member))) {
            out.fail(format!(
                "server.{} has the ports {} here, but {theirs} on the running servers; correct \
                 its line",
                member.id.0,
                ports(member)
            ));
        }
    }
}

/// `QUORUM:ELECTION` of each address.
fn ports(member: &Member) -> String {
    let pairs = member
        .addresses
        .iter()
        .map(|address| format!("{}:{}", address.quorum_port, address.election_port));
    Vec::from_iter(BTreeSet::from_iter(pairs)).join("|")
}
