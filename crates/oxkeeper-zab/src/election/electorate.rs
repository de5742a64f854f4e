//! The active and the last seen membership as elections use them, and the handling of memberships
//! in notifications (EL051 to EL053).

use std::collections::BTreeSet;
use std::sync::Arc;

use oxkeeper_proto::election::Notification;
use oxkeeper_types::ensemble::{Ensemble, MemberRules, Role, Weight};
use oxkeeper_types::{ServerId, Zxid};

use super::vote::Vote;
use crate::options::ZabSettings;
use crate::quorum::Quorums;

/// The sender has validated its membership, so the local restrictions do not apply.
const RULES: MemberRules = MemberRules {
    multi_address: true,
};

#[derive(Clone, Debug)]
pub(super) struct Electorate {
    me: ServerId,
    active: Ensemble,
    last_seen: Option<Ensemble>,
    /// As in [`crate::ZabSettings`].
    outdated_before: Zxid,
    /// The text of `active`, which goes out with every notification (EL030).
    text: String,
    quorums: Arc<Quorums>,
    /// Voters of the active and of the last seen configuration, whatever its version: only they
    /// vote and are voted for.
    voters: BTreeSet<ServerId>,
}

/// The effect of a notification's membership on a LOOKING server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum News {
    /// It is not newer, or cannot be read.
    Nothing,
    /// Newer, with the same members: adopted, nothing changes for the election (EL053).
    Version,
    /// Newer and different: adopted, the election starts again (EL052).
    Members,
}

impl Electorate {
    pub(super) fn new(settings: &ZabSettings) -> Electorate {
        Electorate::of(
            settings.me,
            settings.ensemble.clone(),
            settings.last_seen(),
            settings.outdated_before,
        )
    }

    pub(super) fn reconfigure(&mut self, active: Ensemble, last_seen: Option<Ensemble>) {
        let previous = self.quorums.clone();
        *self = Electorate::of(self.me, active, last_seen, self.outdated_before);
        self.quorums_mut().inherit_oracle(&previous);
    }

    fn of(
        me: ServerId,
        active: Ensemble,
        last_seen: Option<Ensemble>,
        outdated_before: Zxid,
    ) -> Electorate {
        let text = active.to_string();
        let quorums = Arc::new(Quorums::new(&active, last_seen.as_ref()));
        let voters = active
            .voters()
            .chain(last_seen.iter().flat_map(Ensemble::voters))
            .map(|m| m.id)
            .collect();

        Electorate {
            me,
            active,
            last_seen,
            outdated_before,
            text,
            quorums,
            voters,
        }
    }

    pub(super) fn me(&self) -> ServerId {
        self.me
    }

    pub(super) fn active(&self) -> &Ensemble {
        &self.active
    }

    pub(super) fn last_seen(&self) -> Option<&Ensemble> {
        self.last_seen.as_ref()
    }

    pub(super) fn text(&self) -> &str {
        &self.text
    }

    pub(super) fn quorums(&self) -> &Arc<Quorums> {
        &self.quorums
    }

    pub(super) fn quorums_mut(&mut self) -> &mut Quorums {
        Arc::make_mut(&mut self.quorums)
    }

    /// Whether `server` may vote and be voted for (ZooKeeper's `validVoter`).
    pub(super) fn is_voter(&self, server: ServerId) -> bool {
        self.voters.contains(&server)
    }

    /// Whether this server votes in the active membership.
    pub(super) fn i_vote(&self) -> bool {
        self.active.voters().any(|member| member.id == self.me)
    }

    /// Whether this server is an observer. One outside the membership follows without a vote
    /// instead.
    pub(super) fn i_observe(&self) -> bool {
        self.active
            .member(self.me)
            .is_some_and(|member| member.role == Role::Observer)
    }

    /// The other voters.
    pub(super) fn others(&self) -> impl Iterator<Item = ServerId> {
        self.voters
            .iter()
            .copied()
            .filter(|voter| *voter != self.me)
    }

    /// Whether `vote` should replace `current` (EL037). A candidate without weight never wins, and
    /// loses to any other.
    pub(super) fn prefers(&self, vote: &Vote, current: &Vote) -> bool {
        if self.quorums.weight(vote.leader) == Weight(0) {
            return false;
        }

        let current_cannot_win =
            self.is_voter(current.leader) && !self.quorums.counts(current.leader);
        current_cannot_win || vote.is_above(current)
    }

    /// Whether a response is useful to the sender of `n`: it carries a vote or a newer membership.
    /// A LOOKING server responds to a non-voter without adopting its round, so responding again
    /// would loop.
    pub(super) fn merits_response(&self, n: &Notification) -> bool {
        let theirs = || {
            n.config
                .as_deref()
                .and_then(|text| Ensemble::from_text(text, RULES).ok())
        };

        self.is_voter(self.me)
            || self.active.version()
                > theirs().map_or(Zxid::ZERO, |membership| membership.version())
    }

    /// Adopts a newer membership, as ZooKeeper's `WorkerReceiver` and `QuorumPeer.processReconfig`
    /// do.
    pub(super) fn learn(&mut self, text: &str) -> News {
        if text == self.text {
            return News::Nothing;
        }
        let Ok(newer) = Ensemble::from_text(text, RULES) else {
            return News::Nothing;
        };
        if newer.version() <= self.active.version() || newer.version() < self.outdated_before {
            return News::Nothing;
        }

        // Compare the two texts without their versions.
        let mut same_version = newer.clone();
        same_version.set_version(self.active.version());
        let news = if same_version.to_string() == self.text {
            News::Version
        } else {
            News::Members
        };

        // A proposed membership survives unless the adopted one supersedes it.
        let last_seen = self
            .last_seen
            .take()
            .filter(|seen| seen.version() >= newer.version());
        self.reconfigure(newer.clone(), Some(last_seen.unwrap_or(newer)));
        news
    }
}
