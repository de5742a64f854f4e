//! MajorityOfMembers: every delivered transaction and every established epoch is on the disks of a
//! majority of the committed membership.
//!
//! CommitWithQuorum relies on the servers' own memberships and on the production quorum code. This
//! rule trusts neither: it takes the membership from the last committed reconfiguration and counts
//! the voters itself.

use super::Checks;
use crate::host::DurableNow;
use crate::swarm::RunOptions;
use crate::variants::Others;
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_replica::output::Mode;
use oxkeeper_types::ensemble::{Ensemble, MemberRules};
use oxkeeper_types::{Epoch, OpCode, Zxid};

pub(super) struct Majority {
    /// The voters' indices. `None` disables the rule: with weights, file-based membership changes
    /// or ZooKeeper members.
    voters: Option<Vec<usize>>,
    /// The reconfiguration that `voters` comes from.
    version: Zxid,
    /// By server: the latest zxid and epoch that were durable when it sent a packet or served.
    durable: Vec<(Zxid, Epoch)>,
}

impl Majority {
    pub(crate) fn new(options: &RunOptions) -> Majority {
        let is_countable = options.servers() > 1
            && !options.weighted
            && !options.members.are_written()
            && !Others::of(options).members;
        let voters = is_countable.then(|| voters_of(&options.ensemble()));
        Majority {
            voters,
            version: Zxid::ZERO,
            durable: vec![(Zxid::ZERO, Epoch(0)); options.machines()],
        }
    }
}

fn voters_of(list: &Ensemble) -> Vec<usize> {
    list.voters().map(|voter| voter.id.0 as usize - 1).collect()
}

fn names(servers: &[usize]) -> String {
    servers
        .iter()
        .map(|h| (h + 1).to_string())
        .collect::<Vec<String>>()
        .join(", ")
}

impl Checks {
    /// A server sends a packet, or serves, with this durable state.
    pub(super) fn record_durable(&mut self, h: usize, durable: DurableNow) {
        let (log, current) = &mut self.majority.durable[h];
        *log = durable.log.max(*log);
        *current = durable.current.max(*current);
    }

    /// A leader's COMMITANDACTIVATE changes the membership, even if that leader steps down before
    /// any server has applied the transaction.
    pub(super) fn check_activation_majority(&mut self, h: usize, zxid: Zxid) {
        let broadcast = self
            .broadcast
            .get(&zxid)
            .filter(|_| zxid > self.majority.version);
        if let Some(entry) = broadcast.and_then(|broadcast| TxnEntry::read(&broadcast.txn).ok()) {
            self.check_txn_majority(h, zxid, &entry.txn);
        }
    }

    /// A reconfiguration needs a majority of both the old and the new membership.
    pub(super) fn check_txn_majority(&mut self, h: usize, zxid: Zxid, txn: &Txn) {
        if self.is_authorised_alone(|(log, _)| log >= zxid) {
            self.lone_commits += 1;
            return;
        }

        self.check_majority(
            |(log, _)| log >= zxid,
            || format!("server {} delivers {zxid}", h + 1),
        );

        let Txn::SetData {
            op: OpCode::Reconfig,
            data: Some(data),
            ..
        } = txn
        else {
            return;
        };

        let list = std::str::from_utf8(data)
            .ok()
            .and_then(|text| Ensemble::from_text(text, MemberRules::default()).ok());
        match list {
            Some(list) if self.majority.voters.is_some() && zxid > self.majority.version => {
                self.majority.voters = Some(voters_of(&list));
                self.majority.version = zxid;
                self.check_majority(
                    |(log, _)| log >= zxid,
                    || format!("server {} delivers the membership of {zxid}", h + 1),
                );
            }
            Some(_) => {}
            None => self.fail(
                "MajorityOfMembers",
                format!("{zxid} has an unreadable membership"),
            ),
        }
    }

    /// A new leader completes a change that it stored but never logged, as in ZooKeeper. No
    /// transaction delivers that membership, so the epoch itself needs its majority.
    pub(crate) fn on_membership_activated(&mut self, h: usize, list: &Ensemble) {
        let Some((&epoch, leader)) = self.leaders.last_key_value() else {
            return;
        };

        let version = list.version();
        let is_unlogged =
            leader.history < version && version.epoch() < epoch && version.counter() > 0;
        if leader.by == h && is_unlogged && self.majority.voters.is_some() {
            self.majority.voters = Some(voters_of(list));
            self.majority.version = version;
            self.check_epoch_majority(h, epoch);
        }
    }

    /// Called only for the latest epoch.
    pub(super) fn check_epoch_majority(&mut self, h: usize, epoch: Epoch) {
        if self.is_authorised_alone(|(_, current)| current >= epoch) {
            return;
        }

        self.check_majority(
            |(_, current)| current >= epoch,
            || format!("server {} leads epoch {}", h + 1, epoch.0),
        );
    }

    /// Long after the last membership change, no voter may observe and only a voter may lead.
    pub fn check_final_role(&mut self, h: usize, mode: Mode) {
        let Some(voters) = &self.majority.voters else {
            return;
        };

        let votes = voters.contains(&h);
        if (votes && mode == Mode::Observer) || (!votes && mode == Mode::Leader) {
            let text = format!(
                "server {} is {mode:?} in the end, and the voters are {}",
                h + 1,
                names(voters)
            );
            self.fail("MajorityOfMembers", text);
        }
    }

    /// Whether only the oracle's chosen voter holds something, and its grant covers that.
    fn is_authorised_alone(&self, holds: impl Fn((Zxid, Epoch)) -> bool) -> bool {
        let durable = &self.majority.durable;
        self.grant.is_some_and(|grant| {
            holds(durable[grant.voter])
                && !holds(durable[1 - grant.voter])
                && grant.revoked_at.is_none_or(&holds)
        })
    }

    /// The highest zxid that any server has proposed.
    pub(crate) fn last_proposed(&self) -> Zxid {
        self.broadcast
            .last_key_value()
            .map_or(Zxid::ZERO, |(zxid, _)| *zxid)
    }

    fn check_majority(
        &mut self,
        holds: impl Fn((Zxid, Epoch)) -> bool,
        what: impl FnOnce() -> String,
    ) {
        let Some(voters) = &self.majority.voters else {
            return;
        };

        let holders: Vec<usize> = voters
            .iter()
            .copied()
            .filter(|voter| holds(self.majority.durable[*voter]))
            .collect();
        if 2 * holders.len() <= voters.len() {
            let voters = names(voters);
            let holders = names(&holders);
            let text = format!(
                "{}, which of the voters {voters} only these have on disk: {holders}",
                what()
            );
            self.fail("MajorityOfMembers", text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::Leadership;

    #[test]
    fn a_membership_that_only_a_new_epoch_activates_replaces_the_voters() {
        let options = RunOptions::scripted(3);
        let list = Ensemble::from_text(
            &format!("{}\nversion=100000005", lines(2)),
            MemberRules::default(),
        )
        .unwrap();

        for (adopted_by, is_violation) in [(2, false), (1, true)] {
            let mut checks = Checks::new(&options, true);
            checks.leaders.insert(
                Epoch(2),
                Leadership {
                    by: 0,
                    life: 0,
                    history: Zxid::new(Epoch(1), 4),
                },
            );
            checks.majority.durable[..adopted_by].fill((Zxid::ZERO, Epoch(2)));

            checks.on_membership_activated(0, &list);
            checks.check_final_role(2, Mode::Observer);

            assert_eq!(checks.majority.voters, Some(vec![0, 1]));
            assert_eq!(
                checks.violation.is_some(),
                is_violation,
                "{:?}",
                checks.violation
            );
        }
    }

    fn lines(voters: usize) -> String {
        (1..=voters)
            .map(|id| format!("server.{id}=10.0.0.{id}:2888:3888"))
            .collect::<Vec<_>>()
            .join("\n")
    }
}
