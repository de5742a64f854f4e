//! Kills, pauses, restarts and partitions servers while sessions read and write a few nodes.
//! [`crate::history`] checks the recorded operations.

use super::clients::{self, Shared};
use super::load::agree;
use super::network::Network;
use super::{Ensemble, EnsembleError, Layout, TIMEOUT, during};
use crate::history::{self, Final};
use crate::servers::ServerKind;
use oxkeeper_client::CreateMode;
use oxkeeper_client::blocking::Client;
use oxkeeper_types::internal::Rng;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

pub(super) const CLIENTS: usize = 6;

/// Writes that must succeed between two faults.
pub(super) const WRITES_BETWEEN: usize = 30;

/// The ticks of silence after which a leader or a learner disconnects.
pub(super) const SYNC_LIMIT: u32 = 4;

#[derive(Clone, Debug)]
pub struct Faults {
    pub kind: ServerKind,
    pub time: Duration,
    pub seed: u64,
    /// Whether links are cut, too.
    pub network: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    KillLeader,
    KillFollower,
    KillTwo,
    KillAll,
    StopLeader,
    PauseLeader,
    PauseFollower,
    CutLeaderFromPeers,
    CutFollowerFromPeers,
    CutPair,
    CutLeaderFromClients,
}

pub(super) const ON_PROCESSES: &[Fault] = &[
    Fault::KillLeader,
    Fault::KillLeader,
    Fault::KillFollower,
    Fault::KillTwo,
    Fault::KillAll,
    Fault::StopLeader,
    Fault::PauseLeader,
    Fault::PauseFollower,
];

pub(super) const ON_LINKS: &[Fault] = &[
    Fault::CutLeaderFromPeers,
    Fault::CutLeaderFromPeers,
    Fault::CutFollowerFromPeers,
    Fault::CutPair,
    Fault::CutLeaderFromClients,
    Fault::KillLeader,
    Fault::PauseLeader,
];

impl Faults {
    pub fn run(&self) -> Result<String, EnsembleError> {
        let layout = Layout {
            namespaces: self.network,
            sync_limit: SYNC_LIMIT,
            snap_count: 2000,
            ..Layout::of(vec![(self.kind.clone(), false); 3])
        };
        let mut ensemble = Ensemble::start(&layout)?;
        let result = self.run_faults(&mut ensemble);
        ensemble.explained(result)
    }

    fn run_faults(&self, ensemble: &mut Ensemble) -> Result<String, EnsembleError> {
        let hosts = ensemble.hosts();
        clients::set_up(&hosts).map_err(during("creating the nodes"))?;

        // A ZooKeeper leader responds to a sync without confirming its quorum, so a deposed one can
        // return stale data.
        let shared = Shared::new(!self.kind.is_java());
        let faults = std::thread::scope(|scope| {
            for n in 0..CLIENTS {
                let shared = &shared;
                let hosts = &hosts;
                let rng = Rng::fork(self.seed, 100 + n as u64);
                scope.spawn(move || clients::run(hosts, n, rng, shared));
            }
            let result = self.inject(ensemble, &shared);
            shared.over.store(true, Ordering::Relaxed);
            result
        })?;

        let tree = agree(ensemble)?;
        let last = clients::last_state(&hosts).map_err(during("reading the last state"))?;
        let operations = shared.take();
        check_history(ensemble, &operations, &last)?;

        let unknown = operations
            .iter()
            .filter(|op| op.response == history::Response::Unknown)
            .count();
        Ok(format!(
            "{faults} faults, {} operations, {unknown} without a response, {} sessions: \
             linearizable; {} nodes identical on all three servers",
            operations.len(),
            shared.sessions(),
            tree.len()
        ))
    }

    /// Injects faults until the time is up, and returns their number.
    fn inject(&self, ensemble: &mut Ensemble, shared: &Shared) -> Result<usize, EnsembleError> {
        let mut rng = Rng::fork(self.seed, 1);
        let end = Instant::now() + self.time;
        let mut count = 0;
        shared.wait_for_writes(WRITES_BETWEEN, TIMEOUT)?;

        while Instant::now() < end {
            let fault = *rng.pick(if self.network { ON_LINKS } else { ON_PROCESSES });
            let leader = ensemble.leader().unwrap_or(1);
            // Some are shorter than the failure detection time, and some longer.
            let time = Duration::from_millis(*rng.pick(&[20, 150, 600, 1500, 3500]));

            let outcome = inject_fault(ensemble, fault, leader, time, &mut rng);
            let restored = restore(ensemble);
            let with_context = |e: EnsembleError| {
                EnsembleError::Wrong(format!("after {fault:?} of {leader} for {time:?}: {e}"))
            };
            outcome
                .and(restored)
                .and_then(|()| ensemble.wait_serving())
                .map_err(with_context)?;

            let writes = shared.wait_for_writes(WRITES_BETWEEN, TIMEOUT);
            writes.map_err(|e| {
                with_context(EnsembleError::Wrong(format!("{e}\n{}", ensemble.state())))
            })?;
            count += 1;
        }

        Ok(count)
    }
}

/// Checks the history. On a violation, keeps it and the servers' files.
pub(super) fn check_history(
    ensemble: &mut Ensemble,
    operations: &[history::Operation],
    last: &Final,
) -> Result<(), EnsembleError> {
    let violations = history::check(operations, last);
    if violations.is_empty() {
        return Ok(());
    }

    let path = std::path::Path::new(&ensemble.keep_files()).join("history");
    let mut text: String = operations.iter().map(|op| format!("{op:?}\n")).collect();
    text.push_str(&format!("{last:?}\n"));
    let kept =
        std::fs::write(&path, text).map_or_else(|e| e.to_string(), |()| path.display().to_string());
    let lines: Vec<String> = violations.iter().map(ToString::to_string).collect();
    Err(EnsembleError::Wrong(format!(
        "{}\nhistory: {kept}",
        lines.join("\n")
    )))
}

pub(super) fn inject_fault(
    ensemble: &mut Ensemble,
    fault: Fault,
    leader: u8,
    time: Duration,
    rng: &mut Rng,
) -> Result<(), EnsembleError> {
    let all: Vec<u8> = ensemble.members.iter().map(|member| member.id).collect();
    let others: Vec<u8> = all.iter().copied().filter(|id| *id != leader).collect();
    let follower = *rng.pick(&others);
    let index = |id: u8| usize::from(id) - 1;

    match fault {
        Fault::KillLeader => ensemble.member(leader).kill(),
        Fault::KillFollower => ensemble.member(follower).kill(),
        Fault::KillTwo => [leader, follower]
            .into_iter()
            .for_each(|id| ensemble.member(id).kill()),
        Fault::KillAll => all.into_iter().for_each(|id| ensemble.member(id).kill()),
        Fault::StopLeader => ensemble.member(leader).stop()?,
        Fault::PauseLeader => ensemble.member(leader).pause(),
        Fault::PauseFollower => ensemble.member(follower).pause(),
        Fault::CutLeaderFromPeers => network(ensemble).cut_from_peers(index(leader))?,
        Fault::CutFollowerFromPeers => network(ensemble).cut_from_peers(index(follower))?,
        Fault::CutPair => network(ensemble).cut_pair(index(leader), index(follower))?,
        Fault::CutLeaderFromClients => network(ensemble).cut_from_clients(index(leader))?,
    }

    std::thread::sleep(time);
    Ok(())
}

pub(super) fn network(ensemble: &Ensemble) -> &Network {
    ensemble
        .network
        .as_ref()
        .expect("faults on links need a network")
}

/// Restores all links, and resumes or restarts all servers.
pub(super) fn restore(ensemble: &mut Ensemble) -> Result<(), EnsembleError> {
    if let Some(network) = &ensemble.network {
        network.restore()?;
    }

    for member in &mut ensemble.members {
        if member.is_paused() {
            member.resume();
        }
        if !member.is_running() {
            member.start()?;
        }
    }
    Ok(())
}

/// A node for the clients to work on.
pub(super) fn create(
    client: &Client,
    path: &str,
    data: &[u8],
) -> Result<(), oxkeeper_client::ClientError> {
    client
        .create(path, data, CreateMode::Persistent)
        .map(|_| ())
}
