//! Performs the server's own TLS and SASL handshakes with the members.
//!
//! Each connection is closed before the first message of the election or of Zab, so a member only
//! logs it.

use super::report::{Section, Status};
use super::survey::is_wildcard;
use super::{Assessment, Step};
use oxkeeper_config::{Configuration, EnsembleConfig};
use oxkeeper_machine::net::TcpStream;
use oxkeeper_peer::address::PeerAddress;
use oxkeeper_peer::dial::{QuorumDialer, secure};
use oxkeeper_peer::tls::PeerTls;
use oxkeeper_scripts::four_letter::DEFAULT_TIMEOUT;
use oxkeeper_types::ensemble::Member;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read};
use std::net::{self, IpAddr, Ipv4Addr, Shutdown, SocketAddr, TcpListener};
use std::thread;

const NAME_REMEDY: &str = "If the name does not match, reissue the certificate, set \
                           fips-mode=false to accept the member's reverse DNS name, or set \
                           ssl.quorum.hostnameVerification=false on all servers";

enum Failure {
    Unreachable(io::Error),
    /// The handshake failed on this side.
    Handshake(io::Error),
    /// The member refused this server's certificate, which came from this address.
    Refused(io::Error, IpAddr),
}

pub(super) fn check(assessment: &mut Assessment) {
    let config = assessment.config;
    let peers = assessment.settings.as_ref().and_then(|settings| {
        let ensemble = settings.ensemble.as_ref()?;
        Some(&ensemble.peers)
    });
    let (Some(ensemble), Some(peers)) = (&config.ensemble, peers) else {
        return;
    };

    if let Some(tls) = &peers.tls {
        let out = &mut assessment.report.section("tls");
        // A trial's certificate need not name a member.
        if assessment.step != Step::Trial {
            check_own_certificate(ensemble, tls, out);
        }
        if tls.dials && !assessment.step.is_rollback() {
            check_members(config, ensemble, tls, assessment.step, out);
        }
    }

    // A trial logs in when it joins.
    if assessment.step == Step::Start && ensemble.sasl.enabled && ensemble.sasl.learner_requires {
        let mut responses = assessment.survey.responses();
        let leader = responses.find(|(_, status)| status.mode == "leader");
        let leader = leader.and_then(|(id, _)| ensemble.members.member(id));
        check_login(config, leader, &mut assessment.report.section("sasl"));
    }
}

fn resolve(host: &str, port: u16) -> Vec<SocketAddr> {
    crate::members::resolve(host, port).unwrap_or_default()
}

/// Tries each address until one succeeds, as the server does.
fn first_success<T, E>(
    addresses: impl IntoIterator<Item = SocketAddr>,
    without_address: E,
    attempt: impl Fn(SocketAddr) -> Result<T, E>,
) -> Result<T, E> {
    let mut outcome = Err(without_address);
    for address in addresses {
        outcome = outcome.or_else(|_| attempt(address));
    }
    outcome
}

/// By default, ZooKeeper 3.9.0 to 3.9.5 verifies no names, so a working ensemble may have
/// certificates that the next member to be replaced would reject.
fn check_own_certificate(ensemble: &EnsembleConfig, tls: &PeerTls, out: &mut Section) {
    // With a wildcard address, only the peers know the name that they dial.
    let own = ensemble.members.member(ensemble.my_id);
    let Some(own) = own.filter(|own| !is_wildcard(own)) else {
        return;
    };
    // Any other fault of the certificate has been reported.
    let certificate = tls.context.own_certificate();
    if certificate.is_none_or(|certificate| certificate.rejection.is_some()) {
        return;
    }

    let tls = PeerTls {
        dials: true,
        ..tls.clone()
    };
    for address in &own.addresses {
        // The name may resolve only once this server runs.
        let mut resolved = resolve(&address.host, address.election_port);
        if resolved.is_empty() {
            resolved.push((Ipv4Addr::UNSPECIFIED, address.election_port).into());
        }

        let attempt = |at| connect_to_self(&tls, &address.host, at);
        match first_success(resolved, ErrorKind::NotFound.into(), attempt) {
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                out.fail(format!("ssl.quorum.keyStore: {error}. {NAME_REMEDY}"))
            }
            Err(error) => out.not_examined(
                "this server's certificate",
                format!("cannot complete a handshake on the loopback interface: {error}"),
            ),
        }
    }
}

/// Verifies this server's certificate as a peer would that dials `host` and finds `address`.
fn connect_to_self(tls: &PeerTls, host: &str, address: SocketAddr) -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let dialled = net::TcpStream::connect(listener.local_addr()?)?;
    let accepted = TcpStream::from(listener.accept()?.0);
    let accepted = accepted.secured(&tls.context, false, vec![host.to_owned()]);

    thread::scope(|scope| {
        scope.spawn(|| accepted.finish_handshake(DEFAULT_TIMEOUT));
        secure(Some(tls), dialled.into(), host, address)?.finish_handshake(DEFAULT_TIMEOUT)
    })
}

fn check_members(
    config: &Configuration,
    ensemble: &EnsembleConfig,
    tls: &PeerTls,
    step: Step,
    out: &mut Section,
) {
    let members = ensemble.members.members();
    let others = members.values().filter(|member| {
        !is_wildcard(member) && (member.id != ensemble.my_id || step == Step::Trial)
    });
    let outcomes: Vec<_> = thread::scope(|scope| {
        let handshakes: Vec<_> = others
            .map(|member| (member.id.0, scope.spawn(move || connect(tls, member))))
            .collect();
        handshakes
            .into_iter()
            .map(|(id, handshake)| (id, handshake.join().expect("a handshake does not panic")))
            .collect()
    });

    let own = &members[&ensemble.my_id];
    let is_own_address = |ip: IpAddr| {
        let mut resolved = own.addresses.iter().flat_map(|at| resolve(&at.host, 0));
        is_wildcard(own) || resolved.any(|address| address.ip() == ip)
    };

    let sources = outcomes
        .iter()
        .filter_map(|(_, outcome)| outcome.as_ref().ok());
    for source in BTreeSet::from_iter(sources)
        .into_iter()
        .filter(|_| step == Step::Start)
    {
        check_source(config, tls, *source, is_own_address(*source), out);
    }

    for (id, outcome) in outcomes {
        match outcome {
            Ok(_) => out.ok(format!("the TLS handshake with server.{id} succeeds")),
            Err(Failure::Handshake(error)) => out.fail(format!(
                "the TLS handshake with server.{id} fails: {error}. {NAME_REMEDY}"
            )),
            Err(Failure::Refused(error, source)) if is_own_address(source) => out.fail(format!(
                "server.{id} refuses this server's certificate: {error}; see that server's log"
            )),
            // A member may verify the source address, and this is not the server's.
            Err(Failure::Unreachable(error) | Failure::Refused(error, _)) => out.not_examined(
                &format!("TLS with server.{id}"),
                format!("no TLS connection to the election port of server.{id} from here: {error}"),
            ),
        }
    }
}

/// Reports a certificate that lacks the address from which this server connects, although the
/// running members have accepted it.
fn check_source(
    config: &Configuration,
    tls: &PeerTls,
    source: IpAddr,
    is_own_address: bool,
    out: &mut Section,
) {
    let context = &tls.context;
    if !context.options.client_names || context.check_own_name(&source.to_string()).is_ok() {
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
                 address {source}{alternative} in its certificate; add it, or remove the key on \
                 all servers"
            ),
        );
    } else if !is_own_address {
        out.warn(format!(
            "this server connects from {source}, which is neither in its certificate nor an \
             address of its host; add that address to the certificate, because \
             ssl.quorum.clientHostnameVerification=true would refuse it"
        ));
    }
}

/// Returns the address from which it has connected. Uses the election port, because only a leader
/// listens on ZooKeeper's quorum port.
fn connect(tls: &PeerTls, member: &Member) -> Result<IpAddr, Failure> {
    let host = &member.address().host;
    let unresolved = Failure::Unreachable(io::Error::other(format!("{host} has no address")));

    first_success(
        resolve(host, member.address().election_port),
        unresolved,
        |address| {
            let socket = TcpStream::connect_timeout(&address, DEFAULT_TIMEOUT)
                .map_err(Failure::Unreachable)?;
            let source = socket.local_addr().map_err(Failure::Unreachable)?.ip();

            let socket = secure(Some(tls), socket, host, address).map_err(Failure::Handshake)?;
            socket
                .finish_handshake(DEFAULT_TIMEOUT)
                .map_err(|error| match error.kind() {
                    ErrorKind::InvalidData => Failure::Handshake(error),
                    _ => Failure::Unreachable(error),
                })?;

            // In TLS 1.3, a refusal of the client's certificate arrives after the handshake.
            let _ = socket.set_read_timeout(Some(DEFAULT_TIMEOUT));
            let _ = socket.shutdown(Shutdown::Write);
            match (&socket).read(&mut [0]) {
                Err(error) if error.kind() == ErrorKind::InvalidData => {
                    Err(Failure::Refused(error, source))
                }
                _ => Ok(source),
            }
        },
    )
}

/// Uses the quorum port, because a login on the election port has to claim a server's ID first.
fn check_login(config: &Configuration, leader: Option<&Member>, out: &mut Section) {
    let Some(leader) = leader else {
        return out.not_examined(
            "the login to the leader",
            "no server reports that it leads, so this server's login to it was not tried",
        );
    };

    let id = leader.id.0;
    let address = PeerAddress {
        host: leader.address().host.clone(),
        port: leader.address().quorum_port,
    };
    let login = QuorumDialer::from_configuration(config)
        .and_then(|dialer| dialer.connect(&address, DEFAULT_TIMEOUT));
    match login {
        Ok(_) => out.ok(format!("this server can log in to the leader, server.{id}")),
        Err(error) => out.fail(format!(
            "this server cannot log in to the leader, server.{id} at {address}: {error}; compare \
             their JAAS files"
        )),
    }
}
