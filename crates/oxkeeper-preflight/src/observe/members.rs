//! Queries the election port and the client port of each member.

use super::election::Dialer;
use super::setup::peer_tls;
use crate::facts::members::{
    ClientPort, ElectionPort, Members, Ports, Program, STANDALONE, ServerStatus,
};
use crate::facts::{Fact, Step};
use crate::members::{
    ClientAddress, client_address_on, client_tls, is_wildcard, resolve, standalone_address,
};
use oxkeeper_config::{Configuration, EnsembleConfig};
use oxkeeper_peer::auth::PeerAuth;
use oxkeeper_scripts::four_letter::Tls;
use oxkeeper_scripts::internal::probe_contexts;
use oxkeeper_server::peer::oracle::read_oracle;
use oxkeeper_server::settings::ServerSettings;
use oxkeeper_storage::names::VERSION_DIR;
use oxkeeper_tls::client::PemFiles;
use oxkeeper_types::ServerId;
use oxkeeper_types::ensemble::{Member, MemberAddress};
use oxkeeper_types::internal::Srvr;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::UdpSocket;
use std::thread;

pub(super) struct Probes<'a> {
    pub config: &'a Configuration,
    pub settings: Option<&'a ServerSettings>,
    /// For TLS client ports, in the order in which they are tried. Never empty.
    contexts: Vec<Tls>,
}

/// Where a server was looked for.
pub(super) struct Location {
    id: ServerId,
    pub host: String,
    /// The index of the TLS context that it has accepted.
    context: usize,
}

impl<'a> Probes<'a> {
    pub(super) fn new(
        config: &'a Configuration,
        settings: Option<&'a ServerSettings>,
        certificate: &PemFiles,
    ) -> Result<Probes<'a>, String> {
        let own = settings.and_then(client_tls);
        let contexts = probe_contexts(certificate, own)
            .map_err(|error| format!("cannot use --tls-cert or --tls-ca: {error}"))?;
        Ok(Probes {
            config,
            settings,
            contexts,
        })
    }

    pub(super) fn with_own_certificate(
        config: &'a Configuration,
        settings: Option<&'a ServerSettings>,
    ) -> Probes<'a> {
        Probes {
            config,
            settings,
            contexts: vec![settings.and_then(client_tls)],
        }
    }

    /// Also returns where this server is.
    pub(super) fn survey(&self, step: Step) -> (Members, Location) {
        let Some(ensemble) = &self.config.ensemble else {
            let (client, own) = self.query_client(STANDALONE, "localhost");
            let election = Fact::default();
            let members = Members {
                me: STANDALONE,
                all: [(STANDALONE, Ports { election, client })].into(),
                is_on_host: true,
                oracle: Fact::default(),
            };
            return (members, own);
        };

        let me = ensemble.my_id;
        let mut all = self.survey_others(step);
        let line = &ensemble.members.members()[&me];

        let (addresses, election, is_on_host) = self.find_self(ensemble, line, &all, step);
        let (client, own) = self.query_client(me, &addresses[0].host);
        // A wildcard means this host, which in a trial need not be that member's.
        if step != Step::Trial || !is_wildcard(line) {
            let client = match (client, &election) {
                (Fact::Observed(ClientPort::Closed), Fact::Unknown(why)) if !is_on_host => {
                    Fact::Unknown(why.clone())
                }
                (client, _) => client,
            };
            all.insert(me, Ports { election, client });
        }

        let oracle = self.config.oracle_path.as_deref();
        let oracle = oracle
            .map(|path| read_oracle(path).into())
            .unwrap_or_default();
        (
            Members {
                me,
                all,
                is_on_host,
                oracle,
            },
            own,
        )
    }

    pub(super) fn survey_others(&self, step: Step) -> BTreeMap<ServerId, Ports> {
        let Some(ensemble) = &self.config.ensemble else {
            return BTreeMap::new();
        };
        let others = ensemble.members.members().values().filter(|member| {
            member.id != ensemble.my_id && (step != Step::Trial || !is_wildcard(member))
        });

        thread::scope(|scope| {
            let spawn = |member: &'a Member| {
                let election = move || self.query_election(ensemble, &member.addresses, step);
                let client = move || self.query_client(member.id, &member.address().host).0;
                (member.id, scope.spawn(election), scope.spawn(client))
            };
            let queries: Vec<_> = others.map(spawn).collect();

            let results = queries.into_iter().map(|(id, election, client)| {
                let election = election.join().expect("a query does not panic");
                let client = client.join().expect("a query does not panic");
                (id, Ports { election, client })
            });
            results.collect()
        })
    }

    /// Returns this server's addresses, the state of its election port, and whether the check runs
    /// on its host.
    ///
    /// A server may list itself as 0.0.0.0, which from another container leads nowhere, and from
    /// another member's host to that member. The other members know its name.
    fn find_self(
        &self,
        ensemble: &EnsembleConfig,
        line: &Member,
        others: &BTreeMap<ServerId, Ports>,
        step: Step,
    ) -> (Vec<MemberAddress>, Fact<ElectionPort>, bool) {
        let query = |addresses: &[MemberAddress]| self.query_election(ensemble, addresses, step);
        let configured = line.addresses.clone();
        // A server without data runs nowhere else, whatever its addresses are translated to.
        let is_new = !self.config.storage.data_dir.join(VERSION_DIR).exists();
        if !is_wildcard(line) {
            let election = query(&configured);
            return (configured, election, is_new || is_local(line));
        }

        let memberships = others
            .values()
            .filter_map(|ports| ports.vote()?.membership.as_ref());
        let mut listed = memberships.filter_map(|members| members.member(line.id));
        let named = listed.find(|member| !is_wildcard(member));
        let named = named.map(|member| (member, query(&member.addresses)));
        if let Some((member, election @ Fact::Observed(ElectionPort::Responds(_)))) = named {
            return (member.addresses.clone(), election, is_local(member));
        }

        let here = query(&configured);
        if !matches!(here.known(), Some(ElectionPort::Closed)) {
            return (configured, here, true);
        }
        if let Some((member, election)) = named {
            return (member.addresses.clone(), election, is_local(member));
        }

        if is_new {
            return (configured, here, true);
        }

        let why = format!(
            "server.{} is listed as {}, where nothing listens, and no other member names its host; \
             if it runs elsewhere, put that host into a copy of the configuration",
            line.id.0,
            line.address().host
        );
        (configured, Fact::Unknown(why), false)
    }

    fn query_election(
        &self,
        ensemble: &EnsembleConfig,
        addresses: &[MemberAddress],
        step: Step,
    ) -> Fact<ElectionPort> {
        let Some(settings) = self.settings else {
            return Fact::Unknown("this server's settings do not load".into());
        };
        let tls = peer_tls(settings);
        // A trial needs no quorum, and logs in when it joins.
        if step == Step::Trial && !tls.is_some_and(|tls| tls.dials) {
            return Fact::default();
        }

        match PeerAuth::from_configuration(self.config) {
            Ok(auth) => Dialer {
                ensemble,
                tls,
                auth,
            }
            .query(addresses),
            Err(error) => Fact::Unknown(error.to_string()),
        }
    }

    fn query_client(&self, id: ServerId, host: &str) -> (Fact<ClientPort>, Location) {
        let mut location = Location {
            id,
            host: host.to_owned(),
            context: 0,
        };

        loop {
            let response = self.client_address(&location).and_then(|at| at.srvr());
            let error = match response {
                Ok(text) if text.is_empty() => io::Error::other(
                    "the connection was closed, as for a refused certificate or at maxClientCnxns",
                ),
                Ok(text) => return (parse_srvr(&text), location),
                Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                    return (Fact::Observed(ClientPort::Closed), location);
                }
                Err(error) => error,
            };

            if error.kind() == ErrorKind::TimedOut || location.context + 1 == self.contexts.len() {
                return (Fact::Unknown(error.to_string()), location);
            }
            location.context += 1;
        }
    }

    pub(super) fn location_of(&self, id: ServerId) -> Option<Location> {
        let member = self.config.ensemble.as_ref()?.members.member(id)?;
        Some(Location {
            id,
            host: member.address().host.clone(),
            context: 0,
        })
    }

    pub(super) fn client_address(&self, location: &Location) -> io::Result<ClientAddress<'_>> {
        let tls = &self.contexts[location.context];
        let ensemble = self.config.ensemble.as_ref();
        match ensemble.and_then(|it| Some((it, it.members.member(location.id)?))) {
            Some((ensemble, member)) => {
                client_address_on(&location.host, self.config, ensemble, member, tls)
            }
            None => standalone_address(self.config, tls),
        }
    }
}

/// Whether this host has one of the member's addresses. The socket gets a free port.
fn is_local(member: &Member) -> bool {
    let hosts = member.addresses.iter();
    let mut addresses = hosts.flat_map(|at| resolve(&at.host, 0).unwrap_or_default());
    addresses.any(|address| UdpSocket::bind(address).is_ok())
}

fn parse_srvr(response: &str) -> Fact<ClientPort> {
    let srvr = Srvr(response);
    if srvr.mode().is_none() && !srvr.is_not_serving() {
        return Fact::Unknown("the client port does not respond to srvr; check the port".into());
    }

    Fact::Observed(ClientPort::Responds(ServerStatus {
        mode: srvr.mode().map(str::to_owned),
        program: srvr.version().map(Program::of_version),
        zxid: srvr.zxid(),
    }))
}
