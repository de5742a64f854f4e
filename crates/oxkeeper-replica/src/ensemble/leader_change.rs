//! Connects the decisions of `failover` and `transfer` to Zab and the clients.

use super::Ensemble;
use crate::ensemble::extension::SendMessage;
use crate::ensemble::failover::hold_max;
use crate::ensemble::transfer::{Action, TransferGoal, TransferResult};
use crate::interface::input::{Event, Now, Submitted};
use crate::interface::leadership::DisconnectReason;
use crate::interface::output::Outputs;
use crate::interface::step::Step;
use crate::service::Service;
use crate::state::State;
use crate::watch::WatchTable;
use oxkeeper_proto::extension::message::Message;
use oxkeeper_zab::{Event as ZabEvent, LinkId};

impl Ensemble {
    /// Passes an extension message to failover, leases or transfer. Returns false if the peer's
    /// role does not allow the message.
    pub(super) fn on_message(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        link: LinkId,
        message: Message,
    ) -> bool {
        let zab = self.consensus.zab();
        match (message, zab.leader_link()) {
            (Message::LogsMoves { after }, Some(leader)) if leader == link => {
                // The announcement belongs between LEADERINFO and the end of synchronisation.
                let Some(epoch) = zab.report().epoch.filter(|_| !self.is_synced()) else {
                    return false;
                };
                self.failover.on_announcement(epoch, after);
            }
            // This server is an observer master.
            (Message::Claim(listed), Some(leader)) if zab.serves_observer(link) => {
                service.clients.relay_claim(link, &listed);
                Message::Claim(listed).send(leader, cx.out);
            }
            (Message::Claim(listed), None) if self.consensus.serves_learner(link) => {
                let is_gone = |owner| !zab.has_link(owner);
                let sessions = service.clients.sessions_mut();
                sessions.claim(link, &listed, cx.now.monotonic, is_gone);
            }
            (Message::Lease(message), _) => {
                self.on_session_lease_message(cx, service, link, message)
            }
            (message, _) if message.needs_leases() => {
                return self.on_lease_message(cx, service, link, message);
            }
            (message, _) => {
                let Service {
                    clients, flight, ..
                } = service;
                let Ok(action) =
                    self.transfer
                        .on_message(cx, &self.consensus, clients, flight, link, message)
                else {
                    return false;
                };
                if let Some(action) = action {
                    self.perform(cx, service, action);
                }
            }
        }
        true
    }

    /// Closes the connections that a hold has kept open.
    pub(super) fn disconnect(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        reason: DisconnectReason,
    ) {
        self.failover.disconnect(cx, &mut service.clients, reason);
        self.transfer.on_disconnect(cx, &mut service.clients);
    }

    /// Moves a hold on once all commits are applied, and serves the clients again if it is over.
    /// This runs under the write lock, so that the deferred watch events precede every read of the
    /// new state.
    pub(crate) fn advance_failover(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        state: &State,
        watches: &mut WatchTable,
    ) {
        // Each batch can defer megabytes of responses, and many batches can pass without a tick.
        if service.clients.suspends_too_much() {
            return self.disconnect(cx, service, DisconnectReason::Overflow);
        }

        if !service.flight.has_due()
            && self
                .failover
                .advance(cx, &self.consensus, &mut service.clients)
        {
            service.resume(cx, state, watches);
            // Other servers may still hold their connections, which a snapshot would close.
            let until = cx.now.monotonic + hold_max(&service.settings);
            self.drive(cx, service, ZabEvent::KeepHistory { until });
            self.transfer.wake(cx.now, &service.clients);
        }
    }

    /// Returns the input unless it has to wait for a change of leader.
    #[inline]
    pub(crate) fn admit(&mut self, now: Now, service: &mut Service, input: Event) -> Option<Event> {
        if !self.transfer.is_active(&service.clients) || input.is_out_of_band() {
            return Some(input);
        }

        self.transfer.wake(now, &service.clients);
        if self.is_from_non_learner(&input) {
            return Some(input);
        }
        self.transfer
            .admit(now, self.consensus.zab(), &mut service.clients, input)
    }

    /// Whether this is a packet of a peer that is not one of this server's synchronised learners.
    /// Such a packet is never held, and a held one is dropped if its sender has left.
    pub(crate) fn is_from_non_learner(&self, input: &Event) -> bool {
        let &Event::Peer(ZabEvent::Packet { link, .. }) = input else {
            return false;
        };
        self.zab().learner_of(link).is_none() && !self.zab().serves_observer(link)
    }

    /// Returns the result, or `None` if a transfer has started. `command` is the client's request
    /// for it, if any.
    pub(crate) fn request_transfer(
        &mut self,
        now: Now,
        goal: TransferGoal,
        command: Option<&Submitted>,
        out: &mut Outputs,
    ) -> Option<TransferResult> {
        self.transfer
            .request(now, &self.consensus, goal, command, out)
    }

    /// Carries out a decision of the transfer's state machine.
    pub(super) fn perform(&mut self, cx: &mut Step, service: &mut Service, action: Action) {
        match action {
            Action::Switch { leader, is_drained } => {
                self.failover.set_drained(is_drained);
                self.long_lease.on_transfer(&self.consensus);
                self.drive(cx, service, ZabEvent::SwitchLeader { leader });
            }
            Action::AbandonSwitch => self.drive(cx, service, ZabEvent::AbandonSwitch),
            Action::Retire => {
                self.drive(cx, service, ZabEvent::Retire);
                self.disconnect(cx, service, DisconnectReason::NotServing);
            }
            Action::RelayHeld => {
                for input in service.clients.take_held_learner_packets() {
                    if !self.is_from_non_learner(&input)
                        && let Event::Peer(input) = input
                    {
                        self.on_peer(cx, service, input);
                    }
                }
            }
        }
    }

    /// Exchanges space reports, and moves the leadership away from a full disk or full memory.
    pub(crate) fn review_space(&mut self, cx: &mut Step, service: &mut Service) {
        let Some(candidates) = service.space.review(cx, &self.consensus) else {
            return;
        };

        for target in candidates.into_iter().rev() {
            let goal = TransferGoal::Server(target);
            let started = self
                .transfer
                .begin(cx.now, &self.consensus, goal, None, cx.out);
            if started.is_ok() {
                break;
            }
        }
    }
}
