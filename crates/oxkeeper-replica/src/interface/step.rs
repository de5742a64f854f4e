//! The context that the replica's components share while they handle one event.

use crate::interface::input::Now;
use crate::interface::output::{Effects, Outputs, Signals};
use oxkeeper_tree::Tree;

pub(crate) struct Step<'a> {
    pub tree: &'a Tree,
    pub now: Now,
    pub out: &'a mut Outputs,
    pub signals: &'a mut Signals,
}

impl<'a> Step<'a> {
    pub(crate) fn new(tree: &'a Tree, now: Now, effects: &'a mut Effects) -> Step<'a> {
        Step {
            tree,
            now,
            out: &mut effects.io,
            signals: &mut effects.signals,
        }
    }
}
