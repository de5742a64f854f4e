//! Membership changes by `reconfig` under write load: servers join and leave (including the
//! leader), voters become observers and back, and servers change ports. All servers must report the
//! same membership, and survive the loss of a minority of voters. No acknowledged write or session
//! may be lost, and a restart must read the last membership.

use super::load::{Load, Outcome};
use super::{Ensemble, EnsembleError, Layout, Role, TIMEOUT, during, free_port, timed};
use crate::servers::{SUPER, ServerKind};
use oxkeeper_client::blocking::{Client, Options};
use oxkeeper_types::ErrorCode;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Acknowledged writes after each change and each kill.
const WRITES_BETWEEN: usize = 40;

/// Five servers, of which the first three start. Calls `step` after each successful change.
pub fn run(
    kinds: &[ServerKind; 5],
    seed: u64,
    step: &mut dyn FnMut(&str),
) -> Result<String, EnsembleError> {
    let mut layout = Layout::of(kinds.iter().map(|kind| (kind.clone(), false)).collect());
    layout.extra.push("reconfigEnabled=true".into());
    let ensemble = Ensemble::prepare(&layout)?;
    let mut run = Run {
        ensemble,
        voters: BTreeSet::from([1, 2, 3]),
        outcome: Outcome::default(),
        seed,
        missing_responses: 0,
    };

    let result = run.changes(step);
    run.ensemble.explained(result)
}

struct Run {
    ensemble: Ensemble,
    voters: BTreeSet<u8>,
    outcome: Outcome,
    seed: u64,
    /// Changes that took effect although their response was lost.
    missing_responses: usize,
}

impl Run {
    fn changes(&mut self, step: &mut dyn FnMut(&str)) -> Result<String, EnsembleError> {
        let mut report = timed(step);
        let first: Vec<String> = [1, 2, 3].map(|id| self.ensemble.member(id).line()).into();
        for id in [1, 2, 3] {
            self.ensemble.write_membership(id, &first)?;
        }
        self.ensemble.start_some(&[1, 2, 3])?;

        for id in [4, 5] {
            let load = self.load();
            self.joins(id, &first)?;
            self.settled(load)?;
            report(&format!("server {id} joined"));
        }
        self.loses_a_minority()?;
        report("of five voters any three go on");

        let load = self.load();
        let leader = self.ensemble.some_leader()?;
        self.change(&[], &[leader])?;
        self.voters.remove(&leader);
        self.ensemble.until("another leader", |ensemble| {
            ensemble.leader().is_some_and(|next| next != leader)
        })?;
        self.ensemble.wait_serving()?;
        self.settled(load)?;
        self.ensemble.member(leader).stop()?;
        self.loses_a_minority()?;
        report("the leader left, and another went on");

        let load = self.load();
        let other = self.follower()?;
        self.becomes(other, Role::Observer)?;
        self.settled(load)?;
        let load = self.load();
        self.becomes(other, Role::Follower)?;
        self.settled(load)?;
        report("a voter became an observer, and a voter again");

        for id in [self.follower()?, self.ensemble.some_leader()?] {
            let load = self.load();
            self.moves(id)?;
            self.settled(load)?;
        }
        self.loses_a_minority()?;
        report("a follower and the leader moved to other ports");

        self.ensemble.wait_caught_up()?;
        let list = self.list_everywhere(None)?;
        for id in self.ensemble.running() {
            self.ensemble.member(id).stop()?;
        }
        self.ensemble
            .start_some(&self.voters.iter().copied().collect::<Vec<_>>())?;
        self.list_everywhere(Some(&list))?;
        let tree = self.outcome.check(&self.ensemble)?;
        report("all came back with the last membership");

        let summary = self.outcome.summary();
        Ok(format!(
            "{} nodes identical on all servers; {summary}; {} changes without a response",
            tree.len(),
            self.missing_responses
        ))
    }

    /// The server starts as an unlisted observer, and becomes a voter once it has synchronised.
    fn joins(&mut self, id: u8, first: &[String]) -> Result<(), EnsembleError> {
        let own = self.ensemble.member(id).line();
        self.ensemble
            .write_membership(id, &[first, &[format!("{own}:observer")]].concat())?;
        self.ensemble.start_some(&[id])?;
        self.change(&[self.line(id, "participant")], &[])?;
        self.voters.insert(id);
        self.ensemble.wait_serving()
    }

    fn becomes(&mut self, id: u8, role: Role) -> Result<(), EnsembleError> {
        let is_observer = role == Role::Observer;
        let role_name = if is_observer {
            "observer"
        } else {
            "participant"
        };
        self.change(&[self.line(id, role_name)], &[])?;
        if is_observer {
            self.voters.remove(&id)
        } else {
            self.voters.insert(id)
        };

        let what = format!("server {id} is {role:?}");
        self.ensemble.until(&what, |ensemble| {
            ensemble.members[usize::from(id) - 1].role() == Some(role)
        })?;
        self.ensemble.wait_serving()
    }

    /// Changes all of a server's ports. Existing clients stay connected; new ones use the new port.
    fn moves(&mut self, id: u8) -> Result<(), EnsembleError> {
        let client = free_port()?;
        let quorum = free_port()?;
        let election = free_port()?;

        let member = self.ensemble.member(id);
        let before = std::mem::replace(
            &mut member.address,
            SocketAddr::from(([127, 0, 0, 1], client)),
        );
        member.peer_ports = (quorum, election);
        let line = self.line(id, "participant");
        self.ensemble.member(id).address = before;

        let list = self.list_everywhere(None)?;
        self.reconfigure(&[line], &[], |run| {
            run.ensemble.member(id).address.set_port(client);
            Ok(run.list_everywhere(None)? != list)
        })?;
        self.ensemble.wait_serving()
    }

    fn line(&self, id: u8, role: &str) -> String {
        let member = &self.ensemble.members[usize::from(id) - 1];
        format!("{}:{role};{}", member.line(), member.address)
    }

    /// Reconfigures, and waits until every server has the new membership.
    fn change(&mut self, joining: &[String], leaving: &[u8]) -> Result<(), EnsembleError> {
        let before = self.list_everywhere(None)?;
        self.reconfigure(joining, leaving, |run| {
            Ok(run.list_everywhere(None)? != before)
        })
    }

    /// Sends a `reconfig`. `is_done` is also checked if the response is lost, because a server may
    /// change its role before it responds.
    fn reconfigure(
        &mut self,
        joining: &[String],
        leaving: &[u8],
        is_done: impl Fn(&mut Run) -> Result<bool, EnsembleError>,
    ) -> Result<(), EnsembleError> {
        let leaving: Vec<String> = leaving.iter().map(u8::to_string).collect();
        let joining = joining.join(",");
        let leaving = leaving.join(",");
        let some = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let joining = some(&joining);
        let leaving = some(&leaving);

        let deadline = Instant::now() + TIMEOUT;
        loop {
            let client = self.operator(&self.ensemble.hosts())?;
            match client.reconfig(joining.as_deref(), leaving.as_deref(), None, -1) {
                Ok(_) if is_done(self)? => return Ok(()),
                Ok((list, _)) => {
                    let list = String::from_utf8_lossy(&list.unwrap_or_default()).into_owned();
                    return Err(EnsembleError::Wrong(format!(
                        "reconfig returned {list}, but all servers have the old membership"
                    )));
                }
                // A server that has just joined may not count as synchronised yet.
                Err(error)
                    if error.is(ErrorCode::NewConfigNoQuorum) && Instant::now() < deadline =>
                {
                    std::thread::sleep(Duration::from_millis(100));
                }
                Err(error) if error.is(ErrorCode::ConnectionLoss) => {
                    self.missing_responses += 1;
                    if is_done(self)? {
                        return Ok(());
                    }
                }
                Err(error) => return Err(during("changing the members")(error)),
            }
        }
    }

    fn operator(&self, hosts: &str) -> Result<Client, EnsembleError> {
        let auth = vec![("digest".into(), SUPER.into())];
        let options = Options {
            connect_timeout: TIMEOUT,
            call_timeout: TIMEOUT,
            auth,
            ..Options::default()
        };
        Client::connect(hosts, options).map_err(during("connecting as an operator"))
    }

    /// Waits until all servers report the same membership, and `expected` if that is given.
    fn list_everywhere(&mut self, expected: Option<&str>) -> Result<String, EnsembleError> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let addresses: Vec<SocketAddr> = self.ensemble.addresses();
            // A server whose role changes closes the connection, so retry.
            let list =
                |at: &SocketAddr| self.list_at(*at).unwrap_or_else(|error| error.to_string());
            let lists: BTreeSet<String> = addresses.iter().map(list).collect();

            let is_wanted = |list: &&String| {
                expected.map_or(list.contains("version="), |wanted| wanted == *list)
            };
            let only = lists.first().filter(|_| lists.len() == 1).filter(is_wanted);
            if let Some(list) = only {
                return Ok(list.clone());
            }

            if Instant::now() > deadline {
                let got: Vec<String> = lists.into_iter().collect();
                let wanted = expected.unwrap_or("one membership everywhere");
                return Err(EnsembleError::Wrong(format!(
                    "expected\n{wanted}\ngot\n{}",
                    got.join("\n--\n")
                )));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn list_at(&self, address: SocketAddr) -> Result<String, EnsembleError> {
        let client = self.operator(&address.to_string())?;
        let (data, _) = client
            .get("/zookeeper/config", false)
            .map_err(during("reading the membership"))?;
        client.close().map_err(during("reading the membership"))?;
        Ok(String::from_utf8_lossy(&data.unwrap_or_default()).into_owned())
    }

    /// Kills the largest minority of voters, starting with the leader.
    fn loses_a_minority(&mut self) -> Result<(), EnsembleError> {
        let load = self.load();
        let leader = self.ensemble.some_leader()?;
        let mut dying = vec![leader];
        dying.extend(self.voters.iter().filter(|id| **id != leader));
        dying.truncate((self.voters.len() - 1) / 2);

        dying.iter().for_each(|id| self.ensemble.member(*id).kill());
        self.ensemble.wait_serving()?;
        load.wait(WRITES_BETWEEN)?;
        self.ensemble.start_some(&dying)?;
        self.settled(load)
    }

    fn settled(&mut self, load: Load) -> Result<(), EnsembleError> {
        load.wait(WRITES_BETWEEN)?;
        self.outcome.merge(load.finish()?);
        self.ensemble.wait_caught_up()?;
        self.outcome.check(&self.ensemble).map(|_| ())
    }

    fn load(&mut self) -> Load {
        self.seed += 1;
        Load::start(&self.ensemble, self.seed, Some(400))
    }

    fn follower(&self) -> Result<u8, EnsembleError> {
        let leader = self.ensemble.some_leader()?;
        Ok(*self
            .voters
            .iter()
            .find(|id| **id != leader)
            .expect("there are others"))
    }
}
