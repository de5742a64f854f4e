//! Membership changes with `reconfigEnabled=false`, by rolling restarts under write load. Members
//! are added, removed and replaced, addresses become host names, and an observer becomes a voter.
//! After each change some servers are killed, and the remaining quorum must elect a leader and
//! serve (ZOOKEEPER-3829, ZOOKEEPER-3842). No acknowledged write or session may be lost, and each
//! server must report the membership in its own files.

use super::load::{Load, Outcome};
use super::{Ensemble, EnsembleError, Layout, Role, during, long_timeout_client, timed};
use crate::servers::{ServerError, ServerKind, io};
use std::collections::BTreeMap;
use std::fs;

/// Acknowledged writes after each restart and each kill.
const WRITES_BETWEEN: usize = 40;

const VOTER: Entry = Entry {
    host: "127.0.0.1",
    observer: false,
};

const NAMED: Entry = Entry {
    host: "localhost",
    observer: false,
};

const OBSERVER: Entry = Entry {
    host: "localhost",
    observer: true,
};

/// A member's server line, apart from its ports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Entry {
    host: &'static str,
    observer: bool,
}

/// A membership; empty for a standalone server.
type Membership = BTreeMap<u8, Entry>;

fn membership(ids: &[u8], entry: Entry) -> Membership {
    ids.iter().map(|id| (*id, entry)).collect()
}

/// Five servers, of which server 4 is of kind `other`. Calls `step` after each successful change.
pub fn run(
    kind: &ServerKind,
    other: &ServerKind,
    seed: u64,
    step: &mut dyn FnMut(&str),
) -> Result<String, EnsembleError> {
    let kinds = [kind, kind, kind, other, kind].map(|kind| (kind.clone(), false));
    let ensemble = Ensemble::prepare(&Layout::of(kinds.into()))?;
    let mut run = Run {
        ensemble,
        files: BTreeMap::new(),
        voters: Vec::new(),
        outcome: Outcome::default(),
        seed,
    };

    let result = run.changes(step);
    run.ensemble.explained(result)
}

struct Run {
    ensemble: Ensemble,
    /// The membership in each server's files.
    files: BTreeMap<u8, Membership>,
    /// The voters of the membership that all servers have.
    voters: Vec<u8>,
    outcome: Outcome,
    seed: u64,
}

impl Run {
    fn changes(&mut self, step: &mut dyn FnMut(&str)) -> Result<String, EnsembleError> {
        let mut report = timed(step);
        self.restart(1, &Membership::new())?;
        self.voters = vec![1];
        self.serves()?;

        self.change_to(&membership(&[1, 2, 3], VOTER), &[1, 2, 3])?;
        self.survives_without(&[3])?;
        report("a standalone server became three");

        self.change_to(&membership(&[1, 2, 3, 4], VOTER), &[4])?;
        self.change_to(&membership(&[1, 2, 3, 4, 5], VOTER), &[5])?;
        self.survives_without(&[1, 2])?;
        self.survives_without(&[4, 5])?;
        report("three became four and five; any three of them serve");

        self.change_to(&membership(&[3, 4, 5], VOTER), &[])?;
        for gone in [3, 4, 5] {
            self.survives_without(&[gone])?;
        }
        report("two of five retired; any two of the three serve");

        self.forget_history(1)?;
        self.change_to(&membership(&[1, 4, 5], VOTER), &[1])?;
        self.survives_without(&[5])?;
        report("one was exchanged for an empty one");

        self.change_to(&membership(&[1, 4, 5], NAMED), &[])?;
        self.survives_without(&[4])?;
        report("host names replaced addresses");

        let mut with_observer = membership(&[1, 4, 5], NAMED);
        with_observer.insert(2, OBSERVER);
        self.change_to(&with_observer, &[2])?;
        self.change_to(&membership(&[1, 2, 4, 5], NAMED), &[2])?;
        self.survives_without(&[5])?;
        report("an observer came and became a voter");

        self.change_to(&membership(&[1, 2, 4, 5], VOTER), &[])?;
        let tree = self.outcome.check(&self.ensemble)?;
        Ok(format!(
            "{} nodes identical on all four servers; {}",
            tree.len(),
            self.outcome.summary()
        ))
    }

    /// Stops the removed members, then restarts the others with the new membership: `first` first,
    /// the leader last.
    fn change_to(&mut self, next: &Membership, first: &[u8]) -> Result<(), EnsembleError> {
        let load = self.load();
        for gone in self
            .ensemble
            .running()
            .into_iter()
            .filter(|id| !next.contains_key(id))
        {
            self.ensemble.member(gone).stop()?;
        }
        self.voters.retain(|id| next.contains_key(id));
        self.serves()?;

        let mut order = first.to_vec();
        order.extend(self.voters.iter().filter(|id| !first.contains(id)));
        order.extend(
            next.keys()
                .filter(|id| !first.contains(id) && !self.voters.contains(id)),
        );
        let leader = self
            .ensemble
            .leader()
            .filter(|leader| !first.contains(leader));
        order.sort_by_key(|id| Some(*id) == leader);

        for id in order {
            self.restart(id, next)?;
            self.serves()?;
        }

        self.voters = next
            .iter()
            .filter(|(_, entry)| !entry.observer)
            .map(|(id, _)| *id)
            .collect();
        self.settled(load)
    }

    /// Kills these servers, checks that writes continue, and restarts them.
    fn survives_without(&mut self, dead: &[u8]) -> Result<(), EnsembleError> {
        let load = self.load();
        dead.iter().for_each(|id| self.ensemble.member(*id).kill());
        self.ensemble.wait_serving()?;
        load.wait(WRITES_BETWEEN)?;

        for id in dead {
            self.ensemble.member(*id).start()?;
        }
        self.settled(load)
    }

    /// Checks that every server serves, has all writes and reports its configured membership.
    fn settled(&mut self, load: Load) -> Result<(), EnsembleError> {
        self.ensemble.wait_serving()?;
        load.wait(WRITES_BETWEEN)?;
        self.outcome.merge(load.finish()?);
        self.outcome.check(&self.ensemble)?;
        for id in self.ensemble.running() {
            self.check_list(id)?;
        }
        Ok(())
    }

    fn load(&mut self) -> Load {
        self.seed += 1;
        Load::start(&self.ensemble, self.seed, Some(400))
    }

    fn restart(&mut self, id: u8, files: &Membership) -> Result<(), EnsembleError> {
        let member = self.ensemble.member(id);
        member.stop()?;
        member.observer = files.get(&id).is_some_and(|entry| entry.observer);
        self.ensemble.write_membership(id, &self.lines(files))?;
        self.files.insert(id, files.clone());
        self.ensemble.member(id).start()?;
        Ok(())
    }

    fn lines(&self, files: &Membership) -> Vec<String> {
        let line = |(id, entry): (&u8, &Entry)| {
            let (quorum, election) = self.ensemble.members[usize::from(*id) - 1].peer_ports;
            let role = if entry.observer {
                "observer"
            } else {
                "participant"
            };
            format!("server.{id}={}:{quorum}:{election}:{role}", entry.host)
        };
        files.iter().map(line).collect()
    }

    /// Waits until there is one leader and every running server serves. As in ZooKeeper, a server
    /// may stay LOOKING until its own restart if its files do not list the leader, or if the
    /// serving members are not a quorum of its older membership.
    fn serves(&mut self) -> Result<(), EnsembleError> {
        let files = self.files.clone();
        let running = self.ensemble.running();
        let is_quorum = |files: &Membership, up: &[u8]| {
            let voters = files
                .iter()
                .filter(|(_, entry)| !entry.observer)
                .map(|(id, _)| id);
            let (up, down): (Vec<u8>, Vec<u8>) = voters.partition(|id| up.contains(id));
            files.is_empty() || up.len() > down.len()
        };
        if !running.iter().any(|id| is_quorum(&files[id], &running)) {
            return Ok(());
        }

        self.ensemble
            .until("every eligible member serves and one leads", |ensemble| {
                let roles: Vec<(u8, Option<Role>)> = ensemble
                    .members
                    .iter()
                    .filter(|m| m.is_running())
                    .map(|m| (m.id, m.role()))
                    .collect();
                let leads =
                    |role: &Option<Role>| matches!(role, Some(Role::Leader | Role::Standalone));
                let leaders: Vec<u8> = roles
                    .iter()
                    .filter(|(_, role)| leads(role))
                    .map(|(id, _)| *id)
                    .collect();
                let &[leader] = &leaders[..] else {
                    return false;
                };

                let serving: Vec<u8> = roles
                    .iter()
                    .filter(|(_, role)| role.is_some())
                    .map(|(id, _)| *id)
                    .collect();
                let may_look = |id| {
                    let own = &files[&id];
                    let its = &files[&leader];
                    !own.contains_key(&leader) || own != its && !is_quorum(own, &serving)
                };
                roles
                    .iter()
                    .all(|(id, role)| role.is_some() || may_look(*id))
            })
    }

    /// `/zookeeper/config` must show the server's configured membership with version 0, wherever
    /// its tree came from.
    fn check_list(&mut self, id: u8) -> Result<(), EnsembleError> {
        let Some(files) = self.files.get(&id).filter(|files| !files.is_empty()) else {
            return Ok(());
        };

        let expected = format!("{}\nversion=0", self.lines(files).join("\n"));
        let member = self.ensemble.member(id);
        let reading = format!("reading the membership of {}", member.name());
        let client =
            long_timeout_client(&member.address.to_string()).map_err(during(reading.clone()))?;
        let (data, stat) = client
            .get("/zookeeper/config", false)
            .map_err(during(reading.clone()))?;
        client.close().map_err(during(reading))?;

        let got = String::from_utf8_lossy(data.as_deref().unwrap_or_default()).into_owned();
        if got == expected && stat.version == -1 {
            return Ok(());
        }

        let name = self.ensemble.member(id).name();
        Err(EnsembleError::Wrong(format!(
            "/zookeeper/config at {name}: expected\n\
             {expected}\n\
             in version -1, got\n\
             {got}\n\
             in version {}",
            stat.version
        )))
    }

    /// Simulates a new machine with an old ID.
    fn forget_history(&mut self, id: u8) -> Result<(), EnsembleError> {
        let dir = self.ensemble.member(id).data_dir().join("version-2");
        fs::remove_dir_all(&dir)
            .map_err(io("remove", &dir))
            .map_err(ServerError::into)
    }
}
