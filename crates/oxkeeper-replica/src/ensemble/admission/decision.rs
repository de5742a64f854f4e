//! Ends a `resolve --keep` that the ensemble has overtaken. The operator gave up the writes that
//! existed at the time, and no later ones.
//!
//! Only the chosen server decides this. It sees the status of each learner before it leads, and any
//! quorum includes a voter that has logged a committed write.

use super::Admission;
use super::verdict::Servers;
use crate::interface::admission_io::{Action, Finding};
use crate::interface::step::Step;
use oxkeeper_types::internal::describe;
use oxkeeper_zab::Zab;

impl Admission {
    /// Withdraws the operator's choice of this server's history if it has lapsed.
    pub(super) fn review_decision(&mut self, cx: &mut Step, zab: &Zab) {
        if !self.ledger.record.is_chosen {
            return;
        }
        let Some(cause) = self.cause_of_lapse(cx, zab) else {
            return;
        };

        self.ledger.record.is_chosen = false;
        let text =
            format!("the decision to keep this server's history has lapsed, because {cause}");
        cx.signals
            .admission
            .actions
            .push(Action::Report(Finding::OtherHistory, text));
    }

    fn cause_of_lapse(&self, cx: &Step, zab: &Zab) -> Option<String> {
        let statuses = || {
            self.peers
                .iter()
                .filter_map(|(id, peer)| Some((*id, peer.status.as_ref()?)))
        };

        // A decision that cannot take effect now must not depose that quorum at its next election.
        let serving: Servers = statuses()
            .filter(|(_, status)| status.is_serving)
            .map(|(id, _)| id)
            .collect();
        if zab.quorums().contains(&serving) {
            return Some("a quorum is serving".to_owned());
        }

        // The kept writes precede the decision, even if a fast clock has stamped them.
        let chosen_at = self.ledger.record.chosen_at?;
        let cutoff = cx.tree.last_write_time().max(Some(chosen_at));
        let (id, status) = statuses().find(|(_, status)| status.last_write_time > cutoff)?;

        Some(format!(
            "server {} has a write from after the decision, in {}",
            id.0,
            describe(status)
        ))
    }
}
