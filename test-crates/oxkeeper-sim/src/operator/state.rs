//! What the simulated operator has done so far.

use crate::network::Message;
use oxkeeper_storage::fault_disk::FaultDisk;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct Operator {
    /// The path of each acknowledged write, and whether an untouched server acknowledged it.
    pub(super) writes: BTreeMap<String, bool>,
    pub(super) written: u64,
    /// The servers whose data the operator has replaced.
    pub(super) touched: BTreeSet<usize>,
    /// A mistake was made that cannot be told from intent.
    pub(super) is_ambiguous: bool,
    /// Volume snapshots to roll back to, by server.
    pub(super) backups: BTreeMap<usize, Vec<FaultDisk>>,
    /// The leader that each server serves with.
    pub(super) leaders: BTreeMap<usize, usize>,
    pub(super) failed_starts: BTreeSet<usize>,
    pub inbox: Vec<(u64, Message)>,
}
