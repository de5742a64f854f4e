//! Queries an election port, with this server's own TLS and SASL handshakes.
//!
//! ZooKeeper and Oxkeeper respond to a notification from outside the membership with their state,
//! their leader and their membership, and do not count it as a vote.

use crate::facts::Fact;
use crate::facts::members::{ElectionPort, OxkeeperStatus, Source, Vote};
use crate::members::{is_wildcard, resolve};
use oxkeeper_config::EnsembleConfig;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::time::Instant;
use oxkeeper_peer::auth::PeerAuth;
use oxkeeper_peer::dial::secure;
use oxkeeper_peer::handshake::Handshake;
use oxkeeper_peer::tls::PeerTls;
use oxkeeper_proto::election::{Notification, PeerState};
use oxkeeper_proto::jute::Writer;
use oxkeeper_proto::{frame, status};
use oxkeeper_scripts::four_letter::DEFAULT_TIMEOUT;
use oxkeeper_types::Zxid;
use oxkeeper_types::ensemble::{Ensemble, MemberAddress, MemberRules};
use oxkeeper_types::limits::ELECTION_FRAME_BYTES_MAX;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr};

/// Above those of backups and trials. ZooKeeper keeps a queue for each ID forever, so checks use
/// few. Of two checks with the same one, the earlier loses its connection and tries again.
const FIRST_ID: i64 = 1_000_024;
const IDS: u64 = 8;
const ATTEMPTS: usize = 2;

pub(super) struct Dialer<'a> {
    pub ensemble: &'a EnsembleConfig,
    pub tls: Option<&'a PeerTls>,
    pub auth: PeerAuth,
}

impl Dialer<'_> {
    /// Tries each address until one responds, as the server does.
    pub(super) fn query(&self, addresses: &[MemberAddress]) -> Fact<ElectionPort> {
        let mut best = None;
        for address in addresses {
            let MemberAddress {
                host,
                election_port,
                ..
            } = address;
            let unknown = |error| Fact::Unknown(format!("{host}:{election_port}: {error}"));

            let outcomes: Box<dyn Iterator<Item = _>> = match resolve(host, *election_port) {
                Ok(all) => Box::new(all.into_iter().map(|at| self.query_at(host, at))),
                Err(error) => Box::new([Err(error)].into_iter()),
            };
            for outcome in outcomes {
                match outcome.map_or_else(unknown, Fact::Observed) {
                    vote @ Fact::Observed(ElectionPort::Responds(_)) => return vote,
                    other if best.as_ref().is_none_or(|best| rank(&other) > rank(best)) => {
                        best = Some(other)
                    }
                    _ => {}
                }
            }
        }
        best.unwrap_or_default()
    }

    fn query_at(&self, host: &str, address: SocketAddr) -> io::Result<ElectionPort> {
        let is_cut = |error: &io::Error| {
            use ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
            matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof)
        };

        let mut outcome = self.exchange(host, address);
        for _ in 1..ATTEMPTS {
            if outcome.as_ref().is_err_and(is_cut) {
                outcome = self.exchange(host, address);
            }
        }

        outcome.map_err(|error| match is_cut(&error) {
            true => io::Error::other(
                "it closes the connection; compare sslQuorum and quorum.auth.* with that server's",
            ),
            false => error,
        })
    }

    fn exchange(&self, host: &str, address: SocketAddr) -> io::Result<ElectionPort> {
        let socket = match TcpStream::connect_timeout(&address, DEFAULT_TIMEOUT) {
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                return Ok(ElectionPort::Closed);
            }
            connected => connected?,
        };
        let source = self.source(socket.local_addr()?.ip());

        let socket = secure(self.tls, socket, host, address)?;
        match socket.finish_handshake(DEFAULT_TIMEOUT) {
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                return Ok(ElectionPort::Untrusted(error.to_string()));
            }
            finished => finished?,
        }

        let members = self.ensemble.members.members().values();
        let members = Vec::from_iter(members.map(|member| member.addresses.as_slice()));
        let deadline = Instant::now() + DEFAULT_TIMEOUT;
        let greeted = self
            .auth
            .initiate(&socket, &self.greeting(), host, &members, deadline);

        match greeted.and_then(|()| read_vote(&socket, source)) {
            Ok(vote) => Ok(ElectionPort::Responds(vote)),
            // In TLS 1.3, a refusal of the client's certificate arrives after the handshake. It
            // shows nothing on another host, because a member may verify the source address.
            Err(error)
                if error.kind() == ErrorKind::InvalidData && source.is_some_and(|it| it.is_own) =>
            {
                Ok(ElectionPort::RefusesCertificate(error.to_string()))
            }
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                Ok(ElectionPort::RefusesLogin(error.to_string()))
            }
            Err(error) => Err(error),
        }
    }

    /// The oldest form, which is only an ID. A member would dial back to a smaller one.
    fn greeting(&self) -> [u8; 8] {
        let largest = self.ensemble.members.members().keys().next_back();
        let first = largest.map_or(FIRST_ID, |id| FIRST_ID.max(id.0.saturating_add(1)));
        let offset = oxkeeper_machine::process::random() % IDS;
        first.saturating_add(offset as i64).to_be_bytes()
    }

    fn source(&self, address: IpAddr) -> Option<Source> {
        let context = &self.tls.filter(|tls| tls.dials)?.context;
        let own = self.ensemble.members.member(self.ensemble.my_id)?;
        let hosts = own.addresses.iter();
        let mut resolved = hosts.flat_map(|at| resolve(&at.host, 0).unwrap_or_default());

        Some(Source {
            address,
            is_own: is_wildcard(own) || resolved.any(|at| at.ip() == address),
            is_certified: !context.options.client_names
                || context.check_own_name(&address.to_string()).is_ok(),
        })
    }
}

/// Of a member's addresses, the one that shows the most counts. A closed port does only if all are.
fn rank(outcome: &Fact<ElectionPort>) -> u8 {
    match outcome.known() {
        Some(ElectionPort::Closed) => 0,
        None => 1,
        Some(_) => 2,
    }
}

/// ZooKeeper repeats its last message to an ID on each new connection, which may be the response to
/// an earlier check. The second message is always current.
fn read_vote(socket: &TcpStream, source: Option<Source>) -> io::Result<Vote> {
    let mut stream = Handshake::new(socket, Instant::now() + DEFAULT_TIMEOUT);
    request_frame(&mut stream)?;
    let body = request_frame(&mut stream)?;

    let notification = Notification::read(&body).ok().flatten();
    let notification = notification.ok_or_else(not_an_election_port)?;
    let rules = MemberRules {
        multi_address: true,
    };
    let membership = notification.config.filter(|text| !text.is_empty());

    Ok(Vote {
        state: notification.state,
        leader: notification.leader,
        membership: membership.and_then(|text| Ensemble::from_text(&text, rules).ok()),
        oxkeeper: status::of_notification(&body).map(|status| OxkeeperStatus {
            zxid: status.position.zxid,
            is_degraded: status.is_degraded,
            is_serving: status.is_serving,
        }),
        source,
    })
}

fn request_frame(stream: &mut Handshake) -> io::Result<Vec<u8>> {
    // The format of 3.4, without a membership. A newer one could replace the member's own, and with
    // `standaloneEnabled=false`, an empty one ends ZooKeeper's receiving thread.
    frame::append(&mut stream.output, |out| {
        let mut w = Writer::new(out);
        w.int(PeerState::Looking as i32);
        w.long(i64::MIN);
        w.long(Zxid::NONE.0);
        w.long(0);
        w.long(0);
        w.int(1);
    });
    stream.flush()?;

    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > ELECTION_FRAME_BYTES_MAX {
        return Err(not_an_election_port());
    }

    let mut body = vec![0; length];
    stream.read_exact(&mut body)?;
    Ok(body)
}

fn not_an_election_port() -> io::Error {
    io::Error::other("the response is not an election message; check the port, and sslQuorum")
}
