//! The faults of the soak test, and their random order.

use super::{
    Contention, Ensemble, Failure, Recorder, Rng, SURVIVOR, bulk, slow_disk, with_timeout,
};
use crate::ensemble::faults::{self, Fault};
use std::thread::sleep;
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
enum Kind {
    /// A fault of the fault run that ends no process.
    Interrupt(Fault),
    KillLeader,
    KillFollower,
    KillTwo,
    KillFour,
    KillLeaderOnSlowDisks,
    RollingRestart,
    CutTwoFromPeers,
    SlowLeaderDisk,
    SlowFollowerDisk,
    SlowDisks,
    SlowFollowerLink,
    PauseContender,
    CutContender,
}

const KINDS: &[Kind] = &[
    Kind::Interrupt(Fault::PauseLeader),
    Kind::Interrupt(Fault::PauseFollower),
    Kind::Interrupt(Fault::CutLeaderFromPeers),
    Kind::Interrupt(Fault::CutFollowerFromPeers),
    Kind::Interrupt(Fault::CutPair),
    Kind::Interrupt(Fault::CutLeaderFromClients),
    Kind::KillLeader,
    Kind::KillFollower,
    Kind::KillTwo,
    Kind::KillFour,
    Kind::KillLeaderOnSlowDisks,
    Kind::RollingRestart,
    Kind::CutTwoFromPeers,
    Kind::SlowLeaderDisk,
    Kind::SlowFollowerDisk,
    Kind::SlowDisks,
    Kind::SlowFollowerLink,
    Kind::PauseContender,
    Kind::CutContender,
];

/// On both sides of the failure detection time and of the contenders' session timeout.
const TIMES_MS: [u64; 5] = [150, 600, 1500, 3500, 6000];

/// Draws without replacement, so that no kind of fault repeats before all have occurred.
pub(super) struct Schedule {
    rng: Rng,
    remaining: Vec<Kind>,
}

impl Schedule {
    pub(super) fn new(seed: u64) -> Schedule {
        Schedule {
            rng: Rng::fork(seed, 1),
            remaining: Vec::new(),
        }
    }

    pub(super) fn draw(&mut self) -> Step {
        if self.remaining.is_empty() {
            self.remaining = KINDS.to_vec();
        }

        let index = self.rng.index(self.remaining.len());
        Step {
            kind: self.remaining.swap_remove(index),
            time: Duration::from_millis(*self.rng.pick(&TIMES_MS)),
            seed: self.rng.draw(),
        }
    }
}

/// How many kinds a run with this many faults has had.
pub(super) fn coverage(faults: usize) -> String {
    format!(
        "{} of {} kinds of fault",
        faults.min(KINDS.len()),
        KINDS.len()
    )
}

/// One fault.
pub(super) struct Step {
    kind: Kind,
    time: Duration,
    /// Selects the follower or contender.
    seed: u64,
}

impl std::fmt::Display for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.kind {
            Kind::Interrupt(fault) => write!(f, "{fault:?} for {:?}", self.time),
            kind => write!(f, "{kind:?} for {:?}", self.time),
        }
    }
}

impl Step {
    /// Injects the fault, ends it, and waits until all servers serve.
    pub(super) async fn inject(
        &self,
        ensemble: &mut Ensemble,
        contentions: &[Contention],
        recorder: &Recorder,
    ) -> Result<(), Failure> {
        let kills_leader = matches!(
            self.kind,
            Kind::KillLeader | Kind::KillTwo | Kind::KillLeaderOnSlowDisks
        );
        if kills_leader && ensemble.leader() == Some(SURVIVOR) {
            recorder.log(&format!(
                "pausing server {SURVIVOR} until another one leads"
            ))?;
            ensemble.member(SURVIVOR).pause();
            ensemble.wait_serving()?;
            restore(ensemble, recorder)?;
        }

        let rng = &mut Rng(self.seed);
        let leader = ensemble.leader().unwrap_or(1);
        let all = ensemble.running();
        let followers: Vec<u8> = (1..SURVIVOR).filter(|id| *id != leader).collect();
        let follower = *rng.pick(&followers);
        recorder.log(&format!("{self}; server {leader} leads"))?;

        match self.kind {
            Kind::Interrupt(fault) => {
                faults::inject_fault(ensemble, fault, leader, self.time, rng)?
            }
            Kind::KillLeader => self.kill(ensemble, &[leader])?,
            Kind::KillFollower => self.kill(ensemble, &[follower])?,
            Kind::KillTwo => self.kill(ensemble, &[leader, follower])?,
            Kind::KillFour => self.kill(ensemble, &all)?,
            Kind::KillLeaderOnSlowDisks => {
                self.slow_down(ensemble, &all)?;
                self.kill(ensemble, &[leader])?;
            }
            Kind::RollingRestart => {
                for id in 1..SURVIVOR {
                    let status = ensemble.member(id).terminate()?;
                    if let Some(status) = status.filter(|status| !status.success()) {
                        return Err(Failure(format!(
                            "server {id} did not stop cleanly: {status}"
                        )));
                    }

                    sleep(self.time / 4);
                    restore(ensemble, recorder)?;
                }
            }
            Kind::CutTwoFromPeers => {
                for id in [leader, follower] {
                    faults::network(ensemble).cut_from_peers(usize::from(id) - 1)?;
                }
                sleep(self.time);
            }
            Kind::SlowLeaderDisk => self.slow_down(ensemble, &[leader])?,
            Kind::SlowFollowerDisk => self.slow_down(ensemble, &[follower])?,
            Kind::SlowDisks => self.slow_down(ensemble, &all)?,
            Kind::SlowFollowerLink => self.overload_link(ensemble, follower, leader).await?,
            Kind::PauseContender => rng.pick(contentions).pause_contender(self.time, rng).await,
            Kind::CutContender => rng.pick(contentions).cut_contender(self.time, rng).await,
        }

        restore(ensemble, recorder)
    }

    /// Kills these servers, but never [`SURVIVOR`].
    fn kill(&self, ensemble: &mut Ensemble, ids: &[u8]) -> Result<(), Failure> {
        for id in ids.iter().filter(|id| **id != SURVIVOR) {
            let member = ensemble.member(*id);
            // The kill would hide that the server has crashed by itself.
            if let Some(ended) = member.ended() {
                return Err(ended.into());
            }
            member.kill();
        }

        sleep(self.time);
        Ok(())
    }

    /// Writes through the leader at about eight times the rate of the follower's link.
    async fn overload_link(
        &self,
        ensemble: &mut Ensemble,
        follower: u8,
        leader: u8,
    ) -> Result<(), Failure> {
        let address = ensemble.member(leader).address.to_string();
        let network = faults::network(ensemble);
        let index = usize::from(follower) - 1;

        network.limit_from_peers(index, "1mbit")?;
        with_timeout("end of the writes", bulk::stream(&address, 2 * self.time)).await??;
        Ok(network.remove_limit(index)?)
    }

    /// Each sync takes a quarter of the fault's time.
    fn slow_down(&self, ensemble: &mut Ensemble, ids: &[u8]) -> Result<(), Failure> {
        for id in ids {
            slow_disk::set_delay(ensemble.member(*id), self.time / 4)?;
        }

        sleep(self.time);
        Ok(())
    }
}

fn restore(ensemble: &mut Ensemble, recorder: &Recorder) -> Result<(), Failure> {
    for member in &ensemble.members {
        slow_disk::set_delay(member, Duration::ZERO)?;
    }
    faults::restore(ensemble)?;
    recorder.follow(ensemble);
    Ok(ensemble.wait_serving()?)
}
