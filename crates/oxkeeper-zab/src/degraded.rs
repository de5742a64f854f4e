//! A degraded server: one that has lost synced data.
//!
//! It may have acknowledged what it lost. Invariant: it counts towards no quorum until a leader's
//! history has replaced its own. It does not vote, and its ACKEPOCH carries neither an epoch nor a
//! zxid, so both Oxkeeper and ZooKeeper leaders send SNAP and do not count it.
//!
//! A ZooKeeper leader may remember its earlier ACKs of outstanding proposals. So the repair ends
//! only when every proposal from before the server joined is durable, committed or not. The marker
//! is removed last ([`oxkeeper_types::persist::Persist::Healed`]), so a crash leaves the server
//! degraded.

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Health {
    Intact,
    Degraded,
    /// The removal of the marker is pending.
    Repairing,
}

impl Health {
    pub(crate) fn found(is_degraded: bool) -> Health {
        if is_degraded {
            Health::Degraded
        } else {
            Health::Intact
        }
    }

    /// Whether this server must not count towards a quorum.
    pub(crate) fn is_degraded(self) -> bool {
        self != Health::Intact
    }

    pub(crate) fn is_repairing(self) -> bool {
        self == Health::Repairing
    }

    /// Returns true if the caller must request the removal of the marker.
    pub(crate) fn begin_repair(&mut self) -> bool {
        let was_degraded = *self == Health::Degraded;
        if was_degraded {
            *self = Health::Repairing;
        }
        was_degraded
    }

    pub(crate) fn finish_repair(&mut self) {
        assert_eq!(
            *self,
            Health::Repairing,
            "the degraded marker was removed without a request"
        );
        *self = Health::Intact;
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{Bench, ensemble, heard, new_leader, note, proposal, up_to_date, z};
    use crate::{Durable, Event, LinkId, Output, Outputs, ZabSettings};
    use oxkeeper_proto::election::{Notification, PeerState};
    use oxkeeper_proto::quorum::{LEARNER_PROTOCOL, Packet};
    use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};

    /// Server 1, which has promised epoch 1 and lost everything else.
    fn durable() -> Durable {
        Durable {
            accepted_epoch: Epoch(1),
            current_epoch: Epoch(0),
            last_logged: Zxid::NONE,
            is_wounded: true,
            recent: Vec::new(),
            recent_after: Zxid::NONE,
        }
    }

    /// It follows server 3 in epoch 2, and the leader's snapshot at ⟨1,5⟩ is in place.
    fn with_snapshot() -> Bench {
        let mut f = Bench::new(1, durable());
        f.find_leader(3);
        assert_eq!(
            f.step(Event::LeaderConnected { link: LinkId(9) }),
            ["9 FOLLOWERINFO 1"]
        );

        f.packet(
            9,
            Packet::LeaderInfo {
                epoch: Epoch(2),
                protocol_version: LEARNER_PROTOCOL,
            },
        );
        assert_eq!(
            f.disk(),
            ["9 ACKEPOCH -1 -1"],
            "neither an epoch nor a history"
        );

        f.packet(9, Packet::Snap { zxid: z(1, 5) });
        assert_eq!(
            f.step(Event::SnapshotReceived { link: LinkId(9) }),
            ["install 1.5"]
        );
        f.disk();

        f
    }

    #[test]
    fn newleader_ack_waits_for_marker_removal() {
        let mut f = with_snapshot();
        assert_eq!(f.packet(9, new_leader(2)), ["current 2", "healed"]);
        assert!(f.disk_once().is_empty() && f.zab.report().is_wounded);
        assert_eq!(f.disk_once(), ["9 ACK 2.0"]);
        assert!(!f.zab.report().is_wounded);
    }

    #[test]
    fn marker_outlasts_outstanding_proposals() {
        // It may have acknowledged ⟨2,1⟩ before the loss, and a ZooKeeper leader remembers that.
        let mut f = with_snapshot();
        f.packet(9, proposal(2, 1));
        assert_eq!(f.packet(9, new_leader(2)), ["current 2"]);
        assert_eq!(f.disk(), ["9 ACK 2.0"]);

        let lines = f.packet(9, up_to_date());
        let at = |wanted: &str| {
            lines
                .iter()
                .position(|line| line == wanted)
                .unwrap_or_else(|| panic!("{lines:?}"))
        };
        assert!(at("append 2.1") < at("healed"));
    }

    #[test]
    fn interrupted_repair_stays_degraded() {
        let mut f = with_snapshot();
        f.closed(9);
        assert!(f.zab.report().is_wounded);

        f.find_leader(3);
        f.step(Event::LeaderConnected { link: LinkId(10) });
        f.packet(
            10,
            Packet::LeaderInfo {
                epoch: Epoch(3),
                protocol_version: LEARNER_PROTOCOL,
            },
        );
        assert_eq!(f.disk(), ["10 ACKEPOCH -1 -1"]);
    }

    #[test]
    fn degraded_server_neither_votes_nor_leads() {
        let mut zab = crate::Zab::with_settings(
            ZabSettings::new(ServerId(1), ensemble()),
            durable(),
            Millis(0),
        );
        let mut out = Outputs::default();
        zab.handle(Millis(0), Event::Start, &mut out);

        for (round, state, leader) in [
            (1, PeerState::Looking, 3),
            (1, PeerState::Looking, 1),
            (9, PeerState::Looking, 2),
            // They followed it before the loss.
            (1, PeerState::Following, 1),
        ] {
            for from in [2, 3] {
                let notification = note(state, leader, z(1, 7), round, 1);
                zab.handle(Millis(1), heard(from, notification), &mut out);
            }
            zab.handle(Millis(60_000), Event::Tick, &mut out);
        }

        assert_eq!(zab.report().leader, None);
        let sent: Vec<&Notification> = out
            .ordered
            .iter()
            .filter_map(|output| match output {
                Output::Notify { notification, .. } => Some(notification),
                _ => None,
            })
            .collect();
        assert!(sent.len() > 2);
        assert!(sent.iter().all(|n| n.zxid == Zxid::NONE), "{sent:?}");
    }
}
