//! The built-in mutants of session leases. The checkers do not see the events that they forge.

use super::lease_tap::lease_message;
use crate::mutants::Mutant;
use oxkeeper_proto::extension::message::Message;
use oxkeeper_proto::internal::lease::{Grant, LeaseMessage, Report};
use oxkeeper_replica::internal::{LeaseEvent, ServerLease};
use oxkeeper_replica::output::Mode;
use oxkeeper_replica::{CloseReason, Control, Effects, Event, State};
use oxkeeper_types::{Millis, ServerId};
use oxkeeper_zab::Event as ZabEvent;
use std::collections::BTreeMap;

/// For how long after its election a leader with `election-delays-expiry` renews all sessions.
const ELECTION_DELAY: Millis = Millis(1000);

pub(super) struct LeaseMutants {
    mutant: Mutant,
    leading_since: Option<Millis>,
    last_reports: BTreeMap<ServerId, Report>,
}

impl LeaseMutants {
    pub(crate) fn new(mutant: Mutant) -> LeaseMutants {
        LeaseMutants {
            mutant,
            leading_since: None,
            last_reports: BTreeMap::new(),
        }
    }

    pub(crate) fn alter_event(&mut self, event: &mut Event) {
        let Event::Peer(ZabEvent::Packet { packet, .. }) = event else {
            return;
        };

        match (self.mutant, lease_message(packet)) {
            (Mutant::LearnerWithoutLease, Some(LeaseMessage::Grant(grant))) => {
                *packet = Message::Lease(LeaseMessage::Grant(Grant {
                    is_enforced: false,
                    ..grant
                }))
                .encode();
            }
            (Mutant::ExpiryWithoutQuorum, Some(LeaseMessage::Report(report))) => {
                self.last_reports.insert(report.holder.server, report);
            }
            _ => {}
        }
    }

    /// An event that precedes `next`.
    pub(crate) fn forge(&self, state: &State, now: Millis, next: &Event) -> Option<Event> {
        let elected_at = self.leading_since.filter(|_| matches!(next, Event::Tick))?;

        match self.mutant {
            Mutant::ElectionDelaysExpiry if now < elected_at + ELECTION_DELAY => {
                Some(Event::Touched(
                    state
                        .tree
                        .sessions()
                        .iter()
                        .map(|(session, _)| session)
                        .collect(),
                ))
            }
            Mutant::ExpiryWithoutQuorum => {
                let refresh = |report: &Report| {
                    LeaseMessage::Report(Report {
                        followed_at: now,
                        ..*report
                    })
                };
                let messages = self.last_reports.values().map(refresh).collect();
                Some(Event::Lease(LeaseEvent::Request {
                    connection: u64::MAX,
                    messages,
                }))
            }
            _ => None,
        }
    }

    pub(crate) fn alter_effects(&mut self, now: Millis, mode: Mode, effects: &mut Effects) {
        self.leading_since = (mode == Mode::Leader).then(|| self.leading_since.unwrap_or(now));

        match self.mutant {
            Mutant::LeaderOutlastsLease if mode == Mode::Leader => {
                effects
                    .signals
                    .leases
                    .server
                    .iter_mut()
                    .for_each(|lease| *lease = ServerLease::UNLIMITED);
                effects.io.controls.retain(|c| {
                    !matches!(
                        c,
                        Control::Close {
                            reason: CloseReason::NotServing,
                            ..
                        }
                    )
                });
            }
            Mutant::LeaseBehindBacklog => effects.signals.leases.requests.clear(),
            // An inquiry would reveal the later epoch too.
            Mutant::LateProbeDropped => {
                effects
                    .signals
                    .leases
                    .requests
                    .retain(|_, request| !matches!(request[..], [LeaseMessage::Inquiry(_)]));
            }
            _ => {}
        }
    }
}
