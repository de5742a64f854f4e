//! An ensemble of embedded servers on loopback ports.

use super::{Error, Role, Server, ServerBuilder, wait_for};
use crate::startup::StartError;
use crate::util::supervisor::FailureKind;
use oxkeeper_client::SessionId;
use oxkeeper_client::blocking::{Client, Options};
use oxkeeper_machine::net::ReservedPort;
use std::fmt;
use std::panic::resume_unwind;

/// An ensemble in this process, for testing how an application handles failures. Dropping it kills
/// all members.
///
/// Members have IDs from 1, voters first. Each keeps its ports and its data across restarts.
///
/// ```
/// use oxkeeper_server::{TestEnsemble, oxkeeper_client::CreateMode};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let mut ensemble = TestEnsemble::start(3)?;
/// ensemble.connect()?.create("/job", "", CreateMode::Persistent)?;
///
/// let old_leader = ensemble.leader()?;
/// ensemble.kill(old_leader)?;
/// assert_ne!(ensemble.leader()?, old_leader);
/// assert!(ensemble.connect()?.exists("/job", false)?.is_some());
/// ensemble.restart(old_leader)?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct TestEnsemble {
    members: Vec<Server>,
    voters: usize,
}

/// The options of a [`TestEnsemble`].
#[must_use]
pub struct EnsembleBuilder<'a> {
    voters: usize,
    observers: usize,
    configure: Box<dyn FnMut(i64, ServerBuilder) -> ServerBuilder + 'a>,
}

impl<'a> EnsembleBuilder<'a> {
    /// The number of voting members. The default is 3.
    pub fn voters(mut self, count: usize) -> Self {
        self.voters = count;
        self
    }

    /// The number of observers. The default is 0.
    pub fn observers(mut self, count: usize) -> Self {
        self.observers = count;
        self
    }

    /// Changes each member's options, given its ID: to set a key, for example, or a data directory
    /// instead of memory.
    pub fn configure(
        mut self,
        configure: impl FnMut(i64, ServerBuilder) -> ServerBuilder + 'a,
    ) -> Self {
        self.configure = Box::new(configure);
        self
    }

    /// Starts all members, and waits until they have joined a leader.
    pub fn start(mut self) -> Result<TestEnsemble, Error> {
        if self.voters == 0 {
            return Err(Error::Config("an ensemble needs at least one voter".into()));
        }

        let mut membership = String::new();
        let mut ports = Vec::new();
        for index in 0..self.voters.saturating_add(self.observers) {
            let reserve = || ReservedPort::new().map_err(StartError::Io);
            let own = [reserve()?, reserve()?, reserve()?];
            let [quorum, election, client] = own.each_ref().map(ReservedPort::port);
            let role = if index < self.voters {
                "participant"
            } else {
                "observer"
            };
            membership += &format!(
                "server.{}=127.0.0.1:{quorum}:{election}:{role};127.0.0.1:{client}\n",
                index + 1
            );
            ports.push(own);
        }

        let mut ensemble = TestEnsemble {
            members: Vec::new(),
            voters: self.voters,
        };
        for (id, ports) in (1..).zip(ports) {
            let builder = Server::builder()
                .set("standaloneEnabled", false)
                .server_id(id)
                .member_of(&membership)
                .holding(ports);
            ensemble
                .members
                .push((self.configure)(id, builder).start()?);
        }

        ensemble.leader()?;
        ensemble
            .members
            .iter()
            .find_map(Server::failure)
            .map_or(Ok(ensemble), |failure| Err(failure.into()))
    }
}

impl fmt::Debug for EnsembleBuilder<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EnsembleBuilder")
            .field("voters", &self.voters)
            .field("observers", &self.observers)
            .finish_non_exhaustive()
    }
}

impl TestEnsemble {
    /// Starts `voters` members in memory, and waits until they have joined a leader.
    pub fn start(voters: usize) -> Result<TestEnsemble, Error> {
        TestEnsemble::builder().voters(voters).start()
    }

    /// The options of three voters in memory.
    pub fn builder<'a>() -> EnsembleBuilder<'a> {
        EnsembleBuilder {
            voters: 3,
            observers: 0,
            configure: Box::new(|_, builder| builder),
        }
    }

    /// The addresses of all members, running or not, for any ZooKeeper client.
    pub fn connect_string(&self) -> String {
        self.members
            .iter()
            .map(Server::connect_string)
            .collect::<Vec<_>>()
            .join(",")
    }

    /// Waits for a [`leader`](Self::leader), and opens a session with a blocking client that knows
    /// all members.
    pub fn connect(&self) -> Result<Client, Error> {
        self.leader()?;
        Ok(Client::connect(&self.connect_string(), Options::default())?)
    }

    /// The IDs of all members.
    pub fn ids(&self) -> impl Iterator<Item = i64> + use<> {
        1..=self.members.len() as i64
    }

    /// One member, for example to connect only to it.
    pub fn member(&self, id: i64) -> Result<&Server, Error> {
        Ok(&self.members[self.index(id)?])
    }

    /// Waits up to 30 seconds until all running members have joined a leader, and returns its ID.
    pub fn leader(&self) -> Result<i64, Error> {
        wait_for("all running members to join a leader", || {
            let roles: Vec<_> = self.members.iter().map(Server::role).collect();
            let running = roles[..self.voters].iter().flatten().count();
            if running <= self.voters / 2 {
                return Err(Error::NoQuorum {
                    running,
                    voters: self.voters,
                });
            }

            let mut others = self
                .ids()
                .zip(roles)
                .filter(|(_, role)| !matches!(role, None | Some(Role::Follower | Role::Observer)));
            Ok(match (others.next(), others.next()) {
                (Some((id, Some(Role::Leader))), None) => Some(id),
                _ => None,
            })
        })
    }

    /// Stops a member cleanly; see [`Server::stop`].
    pub fn stop(&mut self, id: i64) -> Result<(), Error> {
        Ok(self.member_mut(id)?.stop()?)
    }

    /// Stops a member abruptly; see [`Server::kill`].
    pub fn kill(&mut self, id: i64) -> Result<(), Error> {
        self.member_mut(id).map(Server::kill)
    }

    /// Starts a member again; see [`Server::restart`]. Call [`leader`](Self::leader) to wait until
    /// it has rejoined.
    ///
    /// If it has requested a restart, so do all other members that have: after a restore, the
    /// voters wait for each other.
    pub fn restart(&mut self, id: i64) -> Result<(), Error> {
        let has_requested = |member: &Server| {
            member
                .failure()
                .is_some_and(|it| it.kind() == FailureKind::RestartRequired)
        };
        if !has_requested(self.member(id)?) {
            return self.member_mut(id)?.restart();
        }

        std::thread::scope(|scope| {
            let members = self
                .members
                .iter_mut()
                .filter(|member| has_requested(member));
            let restarts: Vec<_> = members
                .map(|member| scope.spawn(|| member.restart()))
                .collect();
            restarts
                .into_iter()
                .try_for_each(|restart| restart.join().unwrap_or_else(|panic| resume_unwind(panic)))
        })
    }

    /// Ends a session as its timeout would; see [`Server::expire_session`].
    pub fn expire_session(&self, session: SessionId) -> Result<(), Error> {
        self.leader()?;
        // A local session is known only to its own member.
        self.members
            .iter()
            .filter(|member| member.is_serving())
            .try_for_each(|member| member.expire_session(session))
    }

    fn member_mut(&mut self, id: i64) -> Result<&mut Server, Error> {
        let index = self.index(id)?;
        Ok(&mut self.members[index])
    }

    fn index(&self, id: i64) -> Result<usize, Error> {
        self.ids()
            .position(|member| member == id)
            .ok_or(Error::NoSuchMember(id))
    }
}

impl Drop for TestEnsemble {
    fn drop(&mut self) {
        // Clean stops would pass the leadership from member to member.
        self.members.iter_mut().for_each(Server::kill);
    }
}
