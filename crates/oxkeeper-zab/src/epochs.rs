//! `acceptedEpoch` and `currentEpoch`, and the bounds on epochs that peers may claim.
//!
//! A member that accepted the epoch of a failed candidate cannot follow a leader with a lower one,
//! so that leader steps down and the next epoch is higher. With `reconfigEnabled` it does so for a
//! non-member too, so that a removed server can be added again. The quorum port may be
//! unauthenticated, so claims are bounded, and one packet cannot exhaust the epochs. A real lead of
//! 1,000 would take as many consecutive failed elections.

use oxkeeper_types::Epoch;
use oxkeeper_types::limits::EPOCH_LEAP_MAX;

/// The highest epoch: the upper half of a signed zxid.
pub(crate) const EPOCH_MAX: Epoch = Epoch(0x7fff_ffff);

/// This many epochs below [`EPOCH_MAX`] can be reached only by elections, not by a peer's claim.
const EPOCHS_KEPT: i64 = 0x1_0000;

/// A persistent epoch. Invariant: `durable <= requested`, and neither decreases.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct OnDisk {
    requested: Epoch,
    durable: Epoch,
}

impl OnDisk {
    fn found(epoch: Epoch) -> OnDisk {
        OnDisk {
            requested: epoch,
            durable: epoch,
        }
    }

    fn request(&mut self, epoch: Epoch) {
        assert!(
            epoch >= self.requested,
            "an epoch does not go back: {:?} after {:?}",
            epoch,
            self.requested
        );
        self.requested = epoch;
    }

    fn done(&mut self, epoch: Epoch) {
        assert!(
            self.durable <= epoch && epoch <= self.requested,
            "{epoch:?} on disk was not requested: {self:?}"
        );
        self.durable = epoch;
    }
}

/// The paper's f.p, the last epoch promised, and f.a, the last epoch whose history was accepted.
/// Invariant: `current <= accepted`.
#[derive(Clone, Debug)]
pub(crate) struct Epochs {
    accepted: OnDisk,
    current: OnDisk,
}

impl Epochs {
    pub(crate) fn found(accepted: Epoch, current: Epoch) -> Epochs {
        Epochs {
            accepted: OnDisk::found(accepted),
            current: OnDisk::found(current),
        }
    }

    /// Binds this server at once, although it may not be durable yet.
    pub(crate) fn accepted(&self) -> Epoch {
        self.accepted.requested
    }

    /// Whether the promise of `epoch` is durable and may be sent.
    pub(crate) fn has_accepted(&self, epoch: Epoch) -> bool {
        self.accepted.durable >= epoch
    }

    pub(crate) fn current(&self) -> Epoch {
        self.current.requested
    }

    pub(crate) fn has_current(&self, epoch: Epoch) -> bool {
        self.current.durable >= epoch
    }

    /// The highest accepted epoch that a peer may claim. A higher one comes from an impostor or a
    /// corrupt file. The bound follows our own accepted epoch, which only elections raise, so
    /// repeating a claim gains nothing.
    pub(crate) fn plausible_max(&self) -> Epoch {
        let accepted = self.accepted().0;
        let largest_leap = accepted + EPOCH_LEAP_MAX;
        // Within the reserved epochs, a peer may be ahead by only one.
        let below_reserve = (EPOCH_MAX.0 - EPOCHS_KEPT).max(accepted + 1);

        // The leader needs an epoch above the claim, so the last one cannot be claimed.
        Epoch(largest_leap.min(below_reserve).min(EPOCH_MAX.0 - 1))
    }

    /// Whether to accept `epoch` from a leader. A server that was down for long may be far behind,
    /// so only a leap close to [`EPOCH_MAX`] is refused.
    pub(crate) fn may_be_offered(&self, epoch: Epoch) -> bool {
        epoch.0 <= EPOCH_MAX.0 - EPOCHS_KEPT || epoch.0 <= self.accepted().0 + EPOCH_LEAP_MAX
    }

    pub(crate) fn request_accepted(&mut self, epoch: Epoch) {
        self.accepted.request(epoch);
    }

    pub(crate) fn request_current(&mut self, epoch: Epoch) {
        self.current.request(epoch);
    }

    pub(crate) fn accepted_done(&mut self, epoch: Epoch) {
        self.accepted.done(epoch);
    }

    pub(crate) fn current_done(&mut self, epoch: Epoch) {
        self.current.done(epoch);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_cannot_exhaust_epochs() {
        let bound = |accepted: i64| Epochs::found(Epoch(accepted), Epoch(0)).plausible_max().0;
        assert_eq!(bound(5), 1005);
        // Near the maximum: one at a time, and never the last, because a leader needs a higher one.
        assert_eq!(bound(0x7ffe_ffff), 0x7fff_0000);
        assert_eq!(bound(0x7fff_0005), 0x7fff_0006);
        assert_eq!(bound(0x7fff_ffff), 0x7fff_fffe);
    }

    #[test]
    fn epoch_near_maximum_needs_small_leap() {
        let may = |accepted: i64, epoch: i64| {
            Epochs::found(Epoch(accepted), Epoch(0)).may_be_offered(Epoch(epoch))
        };
        assert!(may(1, 0x7ffe_ffff) && !may(1, 0x7fff_0000) && !may(1, 0x7fff_ffff));
        assert!(may(0x7fff_fffe, 0x7fff_ffff));
    }
}
