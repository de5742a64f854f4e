//! Prints a run's options on one line.

use super::RunOptions;
use crate::fault::LeftDead;
use crate::variants::{Members, Others};
use crate::workload::Locks;
use oxkeeper_types::Zxid;
use std::fmt;

impl fmt::Display for RunOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "seed {} voters {} observers {} weighted {} clients {} duration {} ms faults {}",
            self.seed,
            self.voters,
            self.observers,
            self.weighted,
            self.clients,
            self.duration_ms,
            self.faults
        )?;
        if !self.faults_skipped.is_empty() {
            write!(f, " without {:?}", self.faults_skipped)?;
        }

        write!(
            f,
            " tick {} ms limits {}/{} network {} us disk {} us think {} us pipeline {} session {} \
             ms snapCount {} commitLog {}",
            self.tick_ms,
            self.init_limit,
            self.sync_limit,
            self.network_delay_us,
            self.disk_sync_us,
            self.think_us,
            self.pipeline,
            self.session_timeout_ms,
            self.snap_count,
            self.commit_log_count
        )?;

        for (on, name) in [
            (self.observer_masters, "observer masters"),
            (crate::oracle::is_enabled(self), "oracle"),
            (self.always_listens, "listens"),
            (self.clock_faults, "clocks"),
            (self.disk_faults, "disks"),
            (self.network_faults, "network"),
            (self.crashes, "crashes"),
            (self.local_sessions.is_some(), "local sessions"),
            (self.local_sessions == Some(true), "upgrading"),
            (self.late_readers, "late"),
        ] {
            if on {
                write!(f, " +{name}")?;
            }
        }

        let closes = |machine: &usize| !crate::settings::keeps_connections(self, *machine);
        let closing: Vec<usize> = (0..self.machines())
            .filter(closes)
            .map(|machine| machine + 1)
            .collect();
        if !closing.is_empty() {
            write!(f, " connections not kept by {closing:?}")?;
        }

        if self.old_learners {
            write!(f, " +old learners")?;
        }
        if self.begins_at > Zxid::ZERO {
            write!(f, " begins at {}", self.begins_at)?;
        }
        if self.members != Members::Same {
            write!(f, " members {:?}", self.members)?;
        }
        if self.left_dead() != LeftDead::None {
            write!(f, " left dead {:?}", self.left_dead())?;
        }
        if self.locks != Locks::None {
            write!(f, " locks {:?}", self.locks)?;
        }
        if self.wide {
            write!(f, " wide {:?}", self.knobs)?;
        }
        if !self.weights.is_empty() {
            write!(f, " weights {:?}", self.weights)?;
        }

        let others = Others::of(self);
        if others.members {
            write!(f, " foreign {:?}", crate::foreign::plan::first(self))?;
        }
        if others.faulty_peers {
            write!(f, " +faulty peers")?;
        }
        if let Some(last) = self.counter_max() {
            write!(f, " epochs of {last}")?;
        }
        if let Some(overload) = self.overload {
            write!(f, " overload {overload:?}")?;
        }
        if let Some(mutant) = self.mutant {
            write!(f, " mutant {}", mutant.name())?;
        }

        Ok(())
    }
}
