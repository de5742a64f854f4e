//! What the members' ports show.

use super::Fact;
use crate::release::Release;
use oxkeeper_proto::election::PeerState;
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::{ServerId, Zxid};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Stands for a standalone server, which needs no ID.
pub(crate) const STANDALONE: ServerId = ServerId(0);

pub(crate) struct Members {
    pub me: ServerId,
    pub all: BTreeMap<ServerId, Ports>,
    /// The check has this server's network address, so firewalls treat both alike.
    pub is_on_host: bool,
    /// Whether `oraclePath` authorises this server to serve alone.
    pub oracle: Fact<bool>,
}

#[derive(Clone, Default)]
pub(crate) struct Ports {
    pub election: Fact<ElectionPort>,
    pub client: Fact<ClientPort>,
}

impl Ports {
    pub(crate) fn vote(&self) -> Option<&Vote> {
        match self.election.known()? {
            ElectionPort::Responds(vote) => Some(vote),
            _ => None,
        }
    }

    pub(crate) fn status(&self) -> Option<&ServerStatus> {
        match self.client.known()? {
            ClientPort::Responds(status) => Some(status),
            ClientPort::Closed => None,
        }
    }
}

/// The errors are those of the connection.
#[derive(Clone)]
pub(crate) enum ElectionPort {
    Closed,
    /// This server does not accept the member's certificate.
    Untrusted(String),
    RefusesCertificate(String),
    RefusesLogin(String),
    Responds(Vote),
}

/// A member's response to a notification from outside the membership.
#[derive(Clone)]
pub(crate) struct Vote {
    pub state: PeerState,
    pub leader: ServerId,
    /// ZooKeeper 3.4 sends none.
    pub membership: Option<Ensemble>,
    /// Oxkeeper adds this from release 0.1.1 on.
    pub oxkeeper: Option<OxkeeperStatus>,
    /// With quorum TLS.
    pub source: Option<Source>,
}

#[derive(Clone, Copy)]
pub(crate) struct OxkeeperStatus {
    pub zxid: Zxid,
    pub is_degraded: bool,
    pub is_serving: bool,
}

/// The address from which the check has connected.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Source {
    pub address: IpAddr,
    /// It is an address of the host in this server's line.
    pub is_own: bool,
    /// Peers that verify their clients' names would find it in this server's certificate.
    pub is_certified: bool,
}

#[derive(Clone)]
pub(crate) enum ClientPort {
    Closed,
    Responds(ServerStatus),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Program {
    Oxkeeper,
    ZooKeeper(Option<Release>),
}

impl Program {
    pub(crate) fn of_version(version: &str) -> Program {
        if version.contains("-oxkeeper-") {
            Program::Oxkeeper
        } else {
            Program::ZooKeeper(version.parse().ok())
        }
    }
}

/// A response to `srvr`. A server that does not serve reports none of these.
#[derive(Clone)]
pub(crate) struct ServerStatus {
    pub mode: Option<String>,
    pub program: Option<Program>,
    pub zxid: Option<Zxid>,
}
