//! The addresses of all members, including this server, in the active and proposed memberships.

use super::address::PeerAddress;
use crate::util::lock::lock;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_types::ServerId;
use oxkeeper_types::ensemble::{Ensemble, MemberAddress, Role};
use oxkeeper_zab::Members;
use std::collections::BTreeMap;

/// Immutable: a membership change creates a new one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Directory {
    pub me: ServerId,
    /// This server's addresses. While it is outside the membership, it keeps its previous ones.
    pub own: Vec<MemberAddress>,
    /// This server does not vote.
    pub is_observer: bool,
    /// The addresses in the active membership.
    pub members: BTreeMap<ServerId, Vec<MemberAddress>>,
    /// The addresses in the proposed membership, whose election ports are dialled too.
    pub proposed: BTreeMap<ServerId, Vec<MemberAddress>>,
}

impl Directory {
    /// `members` comes from the configuration files, and must include this server.
    pub fn new(me: ServerId, members: &Members) -> Directory {
        let own = members
            .active
            .member(me)
            .expect("the configuration lists this server")
            .addresses
            .clone();
        let empty = BTreeMap::new();
        Directory {
            me,
            own,
            is_observer: false,
            members: empty.clone(),
            proposed: empty,
        }
        .with(members)
    }

    /// The directory after a membership change.
    pub fn with(&self, members: &Members) -> Directory {
        let me = members.active.member(self.me);
        Directory {
            me: self.me,
            own: me.map_or_else(|| self.own.clone(), |me| me.addresses.clone()),
            is_observer: me.is_some_and(|me| me.role == Role::Observer),
            members: addresses(&members.active),
            proposed: members.proposed.as_ref().map(addresses).unwrap_or_default(),
        }
    }

    /// This server's addresses for the election port, or else for the quorum port.
    pub fn own_places(&self, election: bool) -> Vec<PeerAddress> {
        let port = |a: &MemberAddress| {
            if election {
                a.election_port
            } else {
                a.quorum_port
            }
        };
        self.own
            .iter()
            .map(|a| PeerAddress {
                host: a.host.clone(),
                port: port(a),
            })
            .collect()
    }

    /// Whether `server` is in the active or the proposed membership.
    pub fn is_member(&self, server: ServerId) -> bool {
        self.members.contains_key(&server) || self.proposed.contains_key(&server)
    }

    /// A member's election addresses: the active ones, then any other proposed ones (as in
    /// ZooKeeper's `QuorumCnxManager.connectOne`). Empty for a non-member.
    pub fn election_places(&self, server: ServerId) -> Vec<PeerAddress> {
        let mut endpoints = Vec::new();
        for address in [&self.members, &self.proposed]
            .into_iter()
            .filter_map(|list| list.get(&server))
            .flatten()
        {
            let endpoint = PeerAddress {
                host: address.host.clone(),
                port: address.election_port,
            };
            if !endpoints.contains(&endpoint) {
                endpoints.push(endpoint);
            }
        }

        endpoints
    }

    /// A member's quorum addresses. Empty for a non-member.
    pub fn quorum_places(&self, server: ServerId) -> Vec<PeerAddress> {
        let addresses = self.members.get(&server).map_or(&[][..], Vec::as_slice);
        addresses
            .iter()
            .map(|a| PeerAddress {
                host: a.host.clone(),
                port: a.quorum_port,
            })
            .collect()
    }

    /// The hosts of all members.
    pub fn hosts(&self) -> Vec<String> {
        self.addresses()
            .into_iter()
            .flatten()
            .map(|address| address.host.clone())
            .collect()
    }

    /// The handshake may accept any member's certificate, as a backup needs. A peer that claims a
    /// member's ID needs that member's.
    pub(super) fn check_certificate(
        &self,
        server: ServerId,
        socket: &TcpStream,
    ) -> Result<(), WrongCertificate> {
        if !self.is_member(server) {
            return Ok(());
        }

        let hosts: Vec<String> = self
            .election_places(server)
            .into_iter()
            .map(|endpoint| endpoint.host)
            .collect();
        socket
            .check_client_hosts(&hosts)
            .map_err(|error| WrongCertificate { server, error })
    }

    /// The addresses of each active and proposed member.
    pub(crate) fn addresses(&self) -> Vec<&[MemberAddress]> {
        self.members
            .values()
            .chain(self.proposed.values())
            .map(Vec::as_slice)
            .collect()
    }

    /// The addresses for this server's greeting: the first, or all with `multi_address`.
    pub fn own_texts(&self, multi_address: bool) -> Vec<String> {
        let count = if multi_address { self.own.len() } else { 1 };
        self.own_places(true)
            .iter()
            .take(count)
            .map(ToString::to_string)
            .collect()
    }
}

/// A peer claims the ID of a member for whose host its certificate is not valid.
#[derive(Debug, thiserror::Error)]
#[error("{error}, nor for the host of server {}", .server.0)]
pub(super) struct WrongCertificate {
    server: ServerId,
    error: std::io::Error,
}

/// The current directory, shared between threads.
#[derive(Clone, Debug)]
pub struct CurrentDirectory(Arc<Mutex<Arc<Directory>>>);

impl CurrentDirectory {
    pub fn new(directory: Directory) -> CurrentDirectory {
        CurrentDirectory(Arc::new(Mutex::new(Arc::new(directory))))
    }

    pub fn get(&self) -> Arc<Directory> {
        lock(&self.0).clone()
    }

    pub fn set(&self, directory: Directory) {
        *lock(&self.0) = Arc::new(directory);
    }
}

fn addresses(ensemble: &Ensemble) -> BTreeMap<ServerId, Vec<MemberAddress>> {
    ensemble
        .members()
        .values()
        .map(|member| (member.id, member.addresses.clone()))
        .collect()
}
