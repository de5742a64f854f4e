//! Passes the answers of the quorum oracle (`oraclePath`) to consensus.

use crate::{Now, Outputs, Replica, State};

impl Replica {
    /// Lets one of two voters serve alone while the oracle authorises it. A standalone server ignores it.
    pub fn enable_oracle(&mut self) {
        if let Some(ensemble) = &mut self.ensemble {
            ensemble.zab.enable_oracle();
        }
    }

    /// Call it before each batch of inputs and at each deadline. It runs `ask` only while the other voter is missing.
    pub fn consult_oracle(&mut self, state: &State, now: Now, ask: &mut dyn FnMut() -> bool, out: &mut Outputs) {
        if self.ensemble.as_ref().is_some_and(|ensemble| ensemble.zab.needs_oracle()) {
            let is_granted = ask();
            self.drive_zab(state, now, out, |zab, out| zab.on_oracle(now.monotonic, is_granted, out));
        }
    }
}
