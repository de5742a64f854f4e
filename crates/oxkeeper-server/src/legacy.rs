//! Released paths and names, kept so that existing programs compile. New code must not use them.
#![allow(deprecated)]

pub(crate) mod admin;
pub(crate) mod client_port;
pub(crate) mod core_events;
pub(crate) mod core_loop_adapters;
pub(crate) mod peer;
pub(crate) mod rng;
pub(crate) mod scratch;
pub(crate) mod settings;
pub(crate) mod startup;
mod unwind_safety;

use crate::shared::state::SharedState;
use oxkeeper_machine::sync::{RwLockReadGuard, RwLockWriteGuard};

#[doc(hidden)]
#[deprecated(note = "use the path that is re-exported here")]
pub use crate::{
    admin::report,
    core::event_loop as core_loop,
    observability::{audit_log, metrics},
    persistence::{disk_thread, recovery, snapshot_thread},
    shared::core_queue,
    startup as run,
    util::{clock, lock, log_text, panics, rate_log, rotating_file},
};

/// Declares the module `$old`, which re-exports `$path`.
macro_rules! moved_module {
    ($old:ident, $note:literal, $($path:tt)+) => {
        #[doc(hidden)]
        #[deprecated(note = $note)]
        pub mod $old {
            pub use $($path)+;
        }
    };
}

moved_module!(
    driven,
    "use core::replica",
    super::core_loop_adapters::StateMachine as Driven
);

moved_module!(
    rounds,
    "use shared::read_barrier",
    crate::shared::read_barrier::ReadBarrier as Rounds
);

moved_module!(duty, "use shared::combiner", crate::shared::combiner::{Combiner as Duty, *});
moved_module!(handover, "use shared::state", crate::shared::state::{SharedState as Handover, *});

moved_module!(
    history,
    "use shared::history",
    crate::shared::history::{StorageContext as ServerSide, *}
);

moved_module!(
    options,
    "use shared::options",
    crate::shared::options::{ClientPortOptions as EdgeOptions, *}
);

moved_module!(seed, "use util::random", crate::util::random::{Rng as Dice, *});

moved_module!(
    serving,
    "use shared::server_state",
    crate::shared::server_state::{ServerState as Serving, *}
);

impl<S> SharedState<S> {
    #[doc(hidden)]
    #[deprecated(note = "use read")]
    pub fn shared(&self) -> RwLockReadGuard<'_, S> {
        self.read()
    }

    #[doc(hidden)]
    #[deprecated(note = "use try_read")]
    pub fn try_shared(&self) -> Option<RwLockReadGuard<'_, S>> {
        self.try_read()
    }

    #[doc(hidden)]
    #[deprecated(note = "use write")]
    pub fn exclusive(&self) -> RwLockWriteGuard<'_, S> {
        self.write()
    }
}
