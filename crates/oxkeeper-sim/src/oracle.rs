//! A correct failure detector for two voters with `oraclePath`, following the rules in
//! `docs/guide/members.md`.
//!
//! It never authorises both voters. After it has authorised one, the other qualifies again only
//! once a write that was proposed after the revocation has committed. Within these rules it is
//! arbitrary: it also suspects healthy voters, revokes a grant that is in use, and denies through
//! missing, unreadable and malformed files.

use crate::foreign::plan::Others;
use crate::machine;
use crate::members::Members;
use crate::swarm::RunOptions;
use crate::trace::Actor;
use crate::world::World;
use oxkeeper_types::internal::Rng;
use oxkeeper_types::{Epoch, Zxid};
use std::io::ErrorKind;

/// The content of an oracle file, or the error of reading it.
pub(crate) type OracleFile = Result<&'static str, ErrorKind>;

const GRANTS: [OracleFile; 3] = [Ok("1"), Ok("1\n"), Ok("10")];

const DENIALS: [OracleFile; 8] = [
    Ok("0"),
    Ok("01\n"),
    Ok(""),
    Ok(" 1"),
    Ok("\u{feff}1"),
    Ok("true"),
    Err(ErrorKind::NotFound),
    Err(ErrorKind::PermissionDenied),
];

/// Whether this run sets `oraclePath`. The built-in mutants keep the runs that find them.
pub fn is_enabled(options: &RunOptions) -> bool {
    let is_plain_pair =
        options.voters == 2 && options.members == Members::Same && !Others::of(options).members;
    is_plain_pair && options.mutant.is_none() && Rng::named(options.seed, "has oracle").chance(70)
}

/// Whether one voter stays down after the faults, so that the other must serve alone. With
/// `leaderServes=no` it cannot.
pub(crate) fn leaves_one_dead(options: &RunOptions) -> bool {
    is_enabled(options)
        && options.knobs.leader_serves
        && Rng::named(options.seed, "oracle survivor").chance(40)
}

/// What the oracle has allowed one voter to do alone. Meanwhile the other voter may have missed
/// writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grant {
    pub voter: usize,
    /// Set at the revocation: the last zxid proposed and the voter's accepted epoch. A read of the
    /// file that came just before may still let these through, but nothing later.
    pub revoked_at: Option<(Zxid, Epoch)>,
}

pub(crate) struct Detector {
    random: Rng,
    next_check: u64,
}

impl Detector {
    pub(crate) fn new(options: &RunOptions) -> Option<Detector> {
        is_enabled(options).then(|| Detector {
            random: Rng::named(options.seed, "oracle"),
            next_check: 0,
        })
    }
}

impl World {
    /// Runs after every event. The files stay as they are once the faults have ended.
    pub(crate) fn run_detector(&mut self) {
        let Some(detector) = self
            .detector
            .as_mut()
            .filter(|d| d.next_check <= self.now && !self.faults_ended)
        else {
            return;
        };

        let r = &mut detector.random;
        detector.next_check = self.now + r.between(20_000, 1_200_000);
        let h = r.index(2);
        let roll = r.below(100);

        let is_other_lost = self.hosts[1 - h].running.is_none()
            || self.hosts[1 - h].paused
            || !self.reachable(0, 1);
        let is_granted = self
            .check
            .grant
            .is_some_and(|grant| grant.voter == h && grant.revoked_at.is_none());

        match (is_granted, is_other_lost) {
            (false, true) if roll < 90 => _ = self.authorise(h),
            (false, false) if roll < 15 => _ = self.authorise(h),
            (true, true) if roll < 75 => {}
            _ => self.deny(h),
        }
    }

    /// Authorises voter `h` if the rules allow it.
    pub(crate) fn authorise(&mut self, h: usize) -> bool {
        let committed = self.check.model.last;
        let qualifies = |grant: Grant| {
            grant.voter == h || grant.revoked_at.is_some_and(|(zxid, _)| committed > zxid)
        };
        if self.detector.is_none() || !self.check.grant.is_none_or(qualifies) {
            return false;
        }

        self.check.grant = Some(Grant {
            voter: h,
            revoked_at: None,
        });
        self.write_oracle(h, &GRANTS);
        true
    }

    fn deny(&mut self, h: usize) {
        let proposed = self.check.last_proposed();
        let accepted = self.hosts[h]
            .running
            .as_ref()
            .map_or(Epoch(0), |running| running.durable.accepted);
        if let Some(grant) = self.check.grant.as_mut().filter(|grant| grant.voter == h) {
            grant.revoked_at.get_or_insert((proposed, accepted));
        }
        self.write_oracle(h, &DENIALS);
    }

    fn write_oracle(&mut self, h: usize, choices: &[OracleFile]) {
        let file = *self
            .detector
            .as_mut()
            .expect("the run has an oracle")
            .random
            .pick(choices);
        self.trace
            .note(self.now, Actor::Server(h), "oracle", &[], || {
                format!("{file:?}")
            });
        machine::with(|kernel| kernel.oracle_files.insert(h, file));
    }
}
