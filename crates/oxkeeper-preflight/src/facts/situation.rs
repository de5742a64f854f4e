//! What follows from several sources together: who runs, in which role, and with which program.

use super::members::{ClientPort, ElectionPort, Members, Ports, Program};
use super::{Fact, Facts, Step};
use crate::release::Release;
use oxkeeper_proto::election::PeerState;
use oxkeeper_types::{ServerId, Zxid};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    Standalone,
    Leader,
    Follower,
    Observer,
    /// It runs and serves no clients. It may or may not acknowledge writes.
    NotServing,
    /// It runs, and has no leader or has lost data.
    NotVoting,
    Stopped,
    Unknown,
}

/// The server that the next start replaces.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Predecessor {
    /// No server runs, and the data is new or Oxkeeper's.
    None,
    Oxkeeper,
    ZooKeeper,
    /// No server seems to run, and the data is ZooKeeper's.
    StoppedZooKeeper,
    /// A server may run, and nothing shows its program.
    Unknown,
}

impl Predecessor {
    pub(crate) fn may_be_zookeeper(self) -> bool {
        !matches!(self, Predecessor::None | Predecessor::Oxkeeper)
    }

    pub(crate) fn may_run(self) -> bool {
        !matches!(self, Predecessor::None | Predecessor::StoppedZooKeeper)
    }
}

impl Members {
    pub(crate) fn own(&self) -> Option<&Ports> {
        self.all.get(&self.me)
    }

    pub(crate) fn others(&self) -> impl Iterator<Item = (ServerId, &Ports)> {
        let others = self.all.iter().filter(|(id, _)| **id != self.me);
        others.map(|(id, ports)| (*id, ports))
    }

    pub(crate) fn has_any_vote(&self) -> bool {
        self.all.values().any(|ports| ports.vote().is_some())
    }

    pub(crate) fn role(&self, id: ServerId) -> Role {
        let Some(ports) = self.all.get(&id) else {
            return Role::Unknown;
        };
        let mode = ports.status().map(|status| status.mode.as_deref());

        if let Some(vote) = ports.vote() {
            let is_degraded = vote.oxkeeper.is_some_and(|status| status.is_degraded);
            let is_idle = vote.oxkeeper.is_some_and(|status| !status.is_serving);
            return match vote.state {
                PeerState::Leading => Role::Leader,
                PeerState::Observing => Role::Observer,
                PeerState::Looking => Role::NotVoting,
                PeerState::Following if is_degraded => Role::NotVoting,
                PeerState::Following if is_idle || mode == Some(None) => Role::NotServing,
                PeerState::Following => Role::Follower,
            };
        }

        match mode {
            Some(Some("standalone")) => Role::Standalone,
            Some(Some("leader")) => Role::Leader,
            Some(Some("follower")) => Role::Follower,
            Some(Some("observer")) => Role::Observer,
            Some(Some(_)) => Role::NotVoting,
            Some(None) => Role::NotServing,
            None if self.is_stopped(ports) => Role::Stopped,
            None => Role::Unknown,
        }
    }

    /// A firewall can refuse a connection too, and may do so for every host that is not a member.
    fn is_stopped(&self, ports: &Ports) -> bool {
        if self.all.len() == 1 {
            return matches!(ports.client.known(), Some(ClientPort::Closed));
        }

        let is_closed = matches!(ports.election.known(), Some(ElectionPort::Closed));
        is_closed && (self.is_on_host || self.has_any_vote())
    }
}

impl Facts {
    pub(crate) fn program(&self, id: ServerId) -> Option<Program> {
        let ports = self.members.all.get(&id)?;
        let process = self.running.process.known();
        let is_oxkeeper = match process.filter(|_| id == self.members.me) {
            Some(process) => Some(!process.is_java),
            None => ports.vote().map(|vote| vote.oxkeeper.is_some()),
        };

        let reported = ports.status().and_then(|status| status.program);
        reported.or(is_oxkeeper.map(|is_oxkeeper| match is_oxkeeper {
            true => Program::Oxkeeper,
            false => Program::ZooKeeper(None),
        }))
    }

    pub(crate) fn predecessor(&self) -> Predecessor {
        let me = self.members.me;
        let is_zookeepers = self.data.as_ref().is_some_and(|data| data.is_zookeepers);

        match self.program(me) {
            Some(Program::Oxkeeper) => Predecessor::Oxkeeper,
            Some(Program::ZooKeeper(_)) => Predecessor::ZooKeeper,
            None if self.members.role(me) != Role::Stopped => Predecessor::Unknown,
            None if is_zookeepers => Predecessor::StoppedZooKeeper,
            None => Predecessor::None,
        }
    }

    /// Whether this step would replace ZooKeeper, for all that is known.
    pub(crate) fn is_migration(&self) -> bool {
        match self.step {
            Step::Start => self.predecessor().may_be_zookeeper(),
            Step::Rollback(_) => false,
            Step::Trial => true,
        }
    }

    fn programs(&self) -> impl Iterator<Item = Program> {
        self.members.all.keys().filter_map(|id| self.program(*id))
    }

    /// Whether the members that were seen show that the migration is over.
    pub(crate) fn runs_only_oxkeeper(&self) -> bool {
        let mut programs = self.programs().peekable();
        programs.peek().is_some() && programs.all(|program| program == Program::Oxkeeper)
    }

    /// The release that the operator comes from or returns to.
    pub(crate) fn release(&self) -> Fact<Release> {
        let release_of = |program| match program {
            Program::ZooKeeper(release) => release,
            Program::Oxkeeper => None,
        };

        // With leaderServes=no, a leader reports nothing.
        let is_leader = self.members.role(self.members.me) == Role::Leader;
        let has_clients = !is_leader || self.config.ensemble.iter().all(|it| it.leader_serves);

        let release = match self.step {
            Step::Rollback(Some(release)) => return Fact::Declared(release),
            Step::Start if self.is_migration() && self.predecessor().may_run() && has_clients => {
                self.program(self.members.me).and_then(release_of)
            }
            _ => self.programs().filter_map(release_of).min(),
        };

        let own = self.members.own();
        let reason = own.and_then(|ports| ports.client.why_unknown());
        release
            .ok_or(reason.unwrap_or("no response to srvr names it"))
            .into()
    }

    /// What the running server had applied before its files were read.
    pub(crate) fn running_zxid(&self) -> Option<Zxid> {
        let own = self.members.own()?;
        let in_vote = || own.vote()?.oxkeeper.map(|status| status.zxid);
        let zxid = own.status().and_then(|status| status.zxid).or_else(in_vote);
        zxid.filter(|zxid| *zxid != Zxid::NONE)
    }
}
