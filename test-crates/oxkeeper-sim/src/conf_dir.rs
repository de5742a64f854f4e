//! The directory in which a server stores its membership. Writes can fail, and the process can
//! crash before or after one.
//!
//! Rule MembershipStored: a server applies nothing under a membership that it has not written.

use crate::machine::pass_point;
use crate::swarm::RunOptions;
use oxkeeper_server::peer::members_file::MembershipStore;
use oxkeeper_types::Zxid;
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::internal::Rng;
use oxkeeper_zab::Members;
use std::sync::{Mutex, MutexGuard};
use std::{fmt, io};

/// Share of writes that fail in runs with disk faults.
const FAILURE_PERCENT: u64 = 5;

pub(crate) struct ConfDir(Mutex<State>);

struct State {
    /// What a restart would read. `None` while no process runs.
    files: Option<Members>,
    /// The membership that the process uses, if it has changed since the start.
    adopted: Option<Versions>,
    written: Vec<Versions>,
    /// Draws the failures; `None` if there are none.
    faults: Option<Rng>,
    /// A write of the running process has failed.
    has_failed: bool,
}

type Versions = (Zxid, Option<Zxid>);

fn versions(members: &Members) -> Versions {
    (
        members.active.version(),
        members.proposed.as_ref().map(Ensemble::version),
    )
}

impl ConfDir {
    pub(crate) fn new(index: usize, options: &RunOptions) -> ConfDir {
        let faults = options
            .disk_faults
            .then(|| Rng::named(options.seed ^ (index as u64 + 1) << 32, "conf"));
        ConfDir(Mutex::new(State {
            files: None,
            adopted: None,
            written: Vec::new(),
            faults,
            has_failed: false,
        }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0
            .lock()
            .expect("no process ends while it holds the lock")
    }

    pub(crate) fn on_start(&self, files: Members) {
        let mut state = self.state();
        state.files = Some(files);
        state.adopted = None;
        state.written = Vec::new();
        state.has_failed = false;
    }

    /// Returns what the process leaves in the files.
    pub(crate) fn on_end(&self) -> Option<Members> {
        self.state().files.take()
    }

    pub(crate) fn on_adopted(&self, members: &Members) {
        self.state().adopted = Some(versions(members));
    }

    pub(crate) fn is_stale(&self) -> bool {
        let state = self.state();
        state.files.is_some()
            && state
                .adopted
                .is_some_and(|adopted| !state.written.contains(&adopted))
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.state().has_failed
    }

    pub(crate) fn end_faults(&self) {
        self.state().faults = None;
    }
}

impl MembershipStore for ConfDir {
    fn write(&self, members: &Members) -> io::Result<()> {
        pass_point("before a write");

        let mut state = self.state();
        if state
            .faults
            .as_mut()
            .is_some_and(|random| random.chance(FAILURE_PERCENT))
        {
            state.has_failed = true;
            return Err(io::ErrorKind::ReadOnlyFilesystem.into());
        }

        state.written.push(versions(members));
        let files = state.files.as_mut().expect("a process runs");
        if members.active.version() > files.active.version() {
            files.active = members.active.clone();
        }
        files.proposed.clone_from(&members.proposed);
        drop(state);

        pass_point("after the disk has worked");
        Ok(())
    }
}

impl fmt::Debug for ConfDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConfDir").finish_non_exhaustive()
    }
}
