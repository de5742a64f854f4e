//! Connects the decisions of `admission` to Zab.

use super::Ensemble;
use crate::ensemble::admission::Refusal;
use crate::interface::admission_io::{Action, AdmissionEvent};
use crate::interface::output::PeerOutput;
use crate::interface::step::Step;
use crate::service::Service;
use oxkeeper_zab::{Event, LinkEnd};

impl Ensemble {
    pub(crate) fn on_admission_event(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        event: AdmissionEvent,
    ) {
        let Some(admission) = &mut self.admission else {
            return;
        };

        let result = admission.on_event(cx, self.consensus.zab(), event);
        self.enforce_admission(cx, service, result);
    }

    pub(crate) fn on_digest_mismatch(&mut self, cx: &mut Step, service: &mut Service) {
        if let Some(admission) = &mut self.admission {
            admission.on_digest_mismatch();
        }
        self.advance_admission(cx, service);
    }

    /// Whether Zab may see this input from a peer.
    #[inline(always)]
    pub(super) fn is_admitted(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        input: &mut Event,
    ) -> bool {
        let Some(admission) = &mut self.admission else {
            return true;
        };

        let result = admission.admit(cx, self.consensus.zab(), input);
        self.enforce_admission(cx, service, result)
    }

    /// Passes admission's own events to Zab, and then closes the link if `result` demands it.
    /// Returns whether the input was admitted.
    #[inline(always)]
    fn enforce_admission(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        result: Result<(), Refusal>,
    ) -> bool {
        self.advance_admission(cx, service);

        if let Err(Refusal::Close(link, reason)) = result {
            cx.signals.admission.actions.push(Action::Info(format!(
                "refused a connection on the quorum port: {reason}"
            )));
            cx.out.peers.push(PeerOutput::CloseLink {
                link,
                why: LinkEnd::RoleOver,
            });
            self.drive(cx, service, Event::LinkClosed { link });
        }

        result.is_ok()
    }

    /// Lets admission review its evidence if that is due, and passes the resulting events to Zab.
    #[inline(always)]
    pub(super) fn advance_admission(&mut self, cx: &mut Step, service: &mut Service) {
        if let Some(admission) = &mut self.admission
            && admission.has_work()
        {
            for event in admission.take_events(cx, self.consensus.zab()) {
                self.drive(cx, service, event);
            }
        }
    }
}
