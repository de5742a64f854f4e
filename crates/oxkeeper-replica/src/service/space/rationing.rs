//! Decides which writes proceed during a shortage, and how the others fail.
//!
//! Recipes give up for good after any error but a lost connection. An error code cannot stand in
//! for that: Go's and Rust's clients do not know -4, and Curator's recipes restart only on a
//! reconnect.

use super::growth::{Growth, Priority, SMALL_WRITE_BYTES};
use super::{Shortage, Space};
use crate::interface::step::Step;
use crate::pipeline::prep::PrepRequest;
use oxkeeper_tree::Tree;
use oxkeeper_types::{OpCode, Zxid};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SpaceDecision {
    Accept,
    /// It gets an error.
    Refuse,
    /// A recipe depends on the write, so it must fail with a lost connection.
    Deny,
}

/// The tree's size from which the memory reserve counts. The budget would not do: large writes in
/// flight overshoot it, and a tree may be loaded above it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Baseline {
    #[default]
    Unset,
    /// The writes through this zxid were accepted earlier.
    After(Zxid),
    Bytes(u64),
}

impl Space {
    /// Decides on a write and, if it is accepted, charges it to the reserves. `last_prepared` is
    /// the newest transaction in flight.
    pub(crate) fn ration(
        &mut self,
        cx: &Step,
        shortage: Shortage,
        request: &PrepRequest,
        last_prepared: Zxid,
    ) -> SpaceDecision {
        let session = request.session;
        if request.op == OpCode::CloseSession {
            self.memory_reserve.close(session);
            self.disk_reserve.close(session);
        }

        let growth = Growth::of(cx.tree, request.op, request.body);
        let needs_memory = (shortage == Shortage::Memory || self.is_memory_full)
            && growth.needs_more(Shortage::Memory);
        let needs_disk = shortage == Shortage::Disk && growth.needs_more(Shortage::Disk);
        if (needs_memory || needs_disk) && !growth.is_small {
            return SpaceDecision::Refuse;
        }

        let now = cx.now.monotonic;
        if needs_disk
            && !self
                .disk_reserve
                .take(session, growth.log_bytes, growth.priority, self.logged, now)
        {
            return self.failure(cx.tree, request, &growth);
        }

        if needs_memory {
            let used = self.memory_reserve_used(cx.tree, last_prepared);
            if !self
                .memory_reserve
                .take(session, growth.added_bytes, growth.priority, used, now)
            {
                self.disk_reserve
                    .refund(session, if needs_disk { growth.log_bytes } else { 0 });
                return self.failure(cx.tree, request, &growth);
            }
        }

        self.memory_reserve.refund(session, growth.freed_bytes);
        SpaceDecision::Accept
    }

    /// How a write without room fails: `Deny` if it is small and seems to belong to a lock or an
    /// election, and `Refuse` otherwise.
    fn failure(&self, tree: &Tree, request: &PrepRequest, growth: &Growth) -> SpaceDecision {
        let session = request.session;
        let charged = self
            .memory_reserve
            .charged_for_parents(session)
            .max(self.disk_reserve.charged_for_parents(session));

        let coordinates = match growth.priority {
            Priority::Ephemeral => true,
            // Curator creates one for each lock path, and the session gets no refund when the
            // server deletes it.
            Priority::Parent if growth.creates_container => true,
            // More empty nodes than that in a row are no recipe's parents.
            Priority::Parent if charged < SMALL_WRITE_BYTES as u64 => true,
            // An elected leader such as Kafka's controller.
            _ => tree.ephemerals_count_of(session) > 0,
        };
        if growth.is_small && coordinates {
            SpaceDecision::Deny
        } else {
            SpaceDecision::Refuse
        }
    }

    /// The tree's growth since the [`Baseline`]. It is 0 until the writes that were in flight at
    /// the first call are applied, which sets the baseline.
    fn memory_reserve_used(&mut self, tree: &Tree, last_prepared: Zxid) -> u64 {
        let needed = tree.memory().needed();
        let earlier = match self.baseline {
            Baseline::Bytes(bytes) => return needed.saturating_sub(bytes),
            Baseline::After(zxid) => zxid,
            Baseline::Unset => last_prepared,
        };

        self.baseline = if tree.last_processed() >= earlier {
            Baseline::Bytes(needed)
        } else {
            Baseline::After(earlier)
        };
        0
    }
}
