//! Pending disk requests, and detection of a hung disk.
//!
//! Invariant: the disk completes requests in order. Each request records the role that issued it,
//! so a new role never acknowledges the writes of an old one (ZOOKEEPER-4541, ZOOKEEPER-4712,
//! BG010).
//!
//! Followers can commit without the leader's disk, so unwritten proposals would pile up in memory.
//! A server with a hung disk therefore gives up its role, and stays out of elections until the disk
//! responds. An observer keeps its role, and so does a leader that the quorum needs: their clients
//! may have nowhere to go, and ZooKeeper keeps serving them.

use std::collections::VecDeque;

use oxkeeper_types::persist::Persisted;
use oxkeeper_types::{Epoch, Millis, Zxid};

/// Increases whenever a role ends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(crate) struct RoleGeneration(pub u64);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Request {
    Append(Zxid),
    /// A truncation or a snapshot installation.
    Replace(Zxid),
    AcceptedEpoch(Epoch),
    CurrentEpoch(Epoch),
    ClearDegraded,
}

#[derive(Clone, Default, Debug)]
pub(crate) struct Disk {
    outstanding: VecDeque<(RoleGeneration, Request)>,
    replacements: usize,
    /// Since when requests have been pending without a completion.
    waiting_since: Option<Millis>,
    /// A request has completed since [`Disk::keep_time`].
    has_progress: bool,
    /// The disk counts as hung until its next completion.
    is_silent: bool,
}

impl Disk {
    pub(crate) fn append(&mut self, generation: RoleGeneration, zxid: Zxid) {
        self.outstanding
            .push_back((generation, Request::Append(zxid)));
    }

    pub(crate) fn replace(&mut self, generation: RoleGeneration, zxid: Zxid) {
        self.replacements += 1;
        self.outstanding
            .push_back((generation, Request::Replace(zxid)));
    }

    pub(crate) fn accepted_epoch(&mut self, generation: RoleGeneration, epoch: Epoch) {
        self.outstanding
            .push_back((generation, Request::AcceptedEpoch(epoch)));
    }

    pub(crate) fn current_epoch(&mut self, generation: RoleGeneration, epoch: Epoch) {
        self.outstanding
            .push_back((generation, Request::CurrentEpoch(epoch)));
    }

    pub(crate) fn clear_degraded(&mut self, generation: RoleGeneration) {
        self.outstanding
            .push_back((generation, Request::ClearDegraded));
    }

    /// Updates the hang timer at the end of a step.
    pub(crate) fn keep_time(&mut self, now: Millis) {
        if self.outstanding.is_empty() {
            self.waiting_since = None;
        } else if self.has_progress || self.waiting_since.is_none() {
            self.waiting_since = Some(now);
        }
        self.has_progress = false;
    }

    /// When the disk will have been silent for `limit`. `None` if it is idle or already hung, and
    /// during a truncation or snapshot installation, which the requesting role times itself.
    pub(crate) fn silent_at(&self, limit: Millis) -> Option<Millis> {
        let since = self
            .waiting_since
            .filter(|_| !self.is_silent && !self.is_replacing());
        since.map(|since| since + limit)
    }

    /// Postpones [`Disk::silent_at`].
    pub(crate) fn wait_since(&mut self, since: Millis) {
        self.waiting_since = Some(since);
    }

    pub(crate) fn note_silent(&mut self) {
        self.is_silent = true;
    }

    pub(crate) fn is_silent(&self) -> bool {
        self.is_silent
    }

    fn complete(&mut self) -> Option<(RoleGeneration, Request)> {
        self.has_progress = true;
        self.is_silent = false;
        self.outstanding.pop_front()
    }

    /// Whether a truncation or snapshot installation is pending.
    pub(crate) fn is_replacing(&self) -> bool {
        self.replacements > 0
    }

    /// Whether an append is pending.
    pub(crate) fn is_logging(&self) -> bool {
        let is_append = |(_, request): &(_, Request)| matches!(request, Request::Append(_));
        self.outstanding.iter().any(is_append)
    }

    /// Completes the appends up to `through`, and calls `each` for those of `generation`, in order.
    pub(crate) fn logged(
        &mut self,
        through: Zxid,
        generation: RoleGeneration,
        mut each: impl FnMut(Zxid),
    ) {
        loop {
            let Some((requested_by, Request::Append(zxid))) = self.complete() else {
                panic!(
                    "the log is on disk through {through}, which was not appended, or not in this \
                     order"
                );
            };

            if requested_by == generation {
                each(zxid);
            }
            if zxid == through {
                return;
            }
        }
    }

    /// Completes an epoch write or the removal of the degraded marker. Returns the role that
    /// requested it.
    pub(crate) fn mark_done(&mut self, completion: Persisted) -> RoleGeneration {
        let expected = match completion {
            Persisted::AcceptedEpoch(epoch) => Request::AcceptedEpoch(epoch),
            Persisted::CurrentEpoch(epoch) => Request::CurrentEpoch(epoch),
            Persisted::Healed => Request::ClearDegraded,
            Persisted::Log { .. }
            | Persisted::Truncated { .. }
            | Persisted::CannotTruncate { .. } => {
                unreachable!("neither an epoch nor the degraded marker: {completion:?}")
            }
        };

        match self.complete() {
            Some((generation, request)) if request == expected => generation,
            other => {
                panic!("the disk completed {completion:?} where the oldest request is {other:?}")
            }
        }
    }

    /// Completes a replacement. Returns the requesting role and the requested zxid. `last` is lower
    /// if the log lacked that zxid (BG029).
    pub(crate) fn replaced(&mut self, last: Zxid) -> (RoleGeneration, Zxid) {
        match self.complete() {
            Some((generation, Request::Replace(zxid))) if zxid >= last => {
                self.replacements -= 1;
                (generation, zxid)
            }
            other => panic!(
                "the state was replaced by one through {last} where the oldest request is {other:?}"
            ),
        }
    }

    /// Completes a truncation that was impossible and changed nothing. Returns the requesting role.
    pub(crate) fn not_replaced(&mut self) -> RoleGeneration {
        match self.complete() {
            Some((generation, Request::Replace(_))) => {
                self.replacements -= 1;
                generation
            }
            other => panic!("the log could not be truncated where the oldest request is {other:?}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appends_of_older_role_are_skipped() {
        let mut disk = Disk::default();
        disk.append(RoleGeneration(1), Zxid(0x1_0000_0001));
        disk.accepted_epoch(RoleGeneration(2), Epoch(2));
        disk.append(RoleGeneration(2), Zxid(0x2_0000_0001));
        let mut seen = Vec::new();
        disk.logged(Zxid(0x1_0000_0001), RoleGeneration(2), |z| seen.push(z));
        assert_eq!(seen, []);
        assert_eq!(
            disk.mark_done(Persisted::AcceptedEpoch(Epoch(2))),
            RoleGeneration(2)
        );
        disk.logged(Zxid(0x2_0000_0001), RoleGeneration(2), |z| seen.push(z));
        assert_eq!(seen, [Zxid(0x2_0000_0001)]);
    }

    #[test]
    #[should_panic(expected = "not in this order")]
    fn out_of_order_completion_panics() {
        let mut disk = Disk::default();
        disk.current_epoch(RoleGeneration(1), Epoch(1));
        disk.append(RoleGeneration(1), Zxid(1));
        disk.logged(Zxid(1), RoleGeneration(1), |_| {});
    }
}
