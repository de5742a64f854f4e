//! Mutants of consensus.

use super::Mutant;

pub(crate) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "half-is-a-quorum",
        what: "half of an even ensemble counts as a quorum",
        like: "",
        edits: &[
            (
                "zab/src/quorum/majority.rs",
                "servers.intersection(&self.voters).count() > self.voters.len() / 2",
                "2 * servers.intersection(&self.voters).count() >= self.voters.len()",
            ),
            (
                "zab/src/quorum/mod.rs",
                "> «rule.voters().len() / 2»",
                "rule.voters().len().saturating_sub(1) / 2",
            ),
        ],
    },
    Mutant {
        name: "half-weight-agrees",
        what: "a group agrees by half of its weight",
        like: "",
        edits: &[(
            "zab/src/quorum/hierarchical.rs",
            "*w > *weight / 2",
            "2 * *w >= **weight",
        )],
    },
    Mutant {
        name: "votes-by-epoch",
        what: "votes are compared by epoch and id alone, not by the last transaction",
        like: "",
        edits: &[(
            "zab/src/election/vote.rs",
            "(self.peer_epoch, self.zxid, self.leader) > (other.peer_epoch, other.zxid, \
             other.leader)",
            "(self.peer_epoch, self.leader) > (other.peer_epoch, other.leader)",
        )],
    },
    Mutant {
        name: "leader-not-told",
        what: "a follower or leader does not respond to a looking server",
        like: "",
        edits: &[(
            "zab/src/election/mod.rs",
            "self.send(from, state, vote, out);",
            "",
        )],
    },
    Mutant {
        name: "dead-leader-elected",
        what: "a leader is elected by what its followers remember, whether it leads or not",
        like: "EL050",
        edits: &[(
            "zab/src/election/late_joiner.rs",
            "tally.reports_leading(leader)",
            "true",
        )],
    },
    Mutant {
        name: "elects-while-cutting",
        what: "a server votes with a history that is being replaced",
        like: "BG015",
        edits: &[(
            "zab/src/zab/roles.rs",
            "!self.is_replacing_history() && !self.core.disk.is_silent()",
            "!self.core.health.is_repairing() && !self.core.disk.is_silent()",
        )],
    },
    Mutant {
        name: "never-asks-for-a-snapshot",
        what: "a server that cannot truncate its log does not request a snapshot",
        like: "seeds 77526, 117892",
        edits: &[(
            "zab/src/zab/persisted.rs",
            "self.core.needs_snapshot = true;",
            "",
        )],
    },
    Mutant {
        name: "silent-disk-leads",
        what: "a server keeps its role although its disk hangs",
        like: "",
        edits: &[(
            "zab/src/zab.rs",
            "self.core.disk_silent_at().is_some_and(|at| at <= now)",
            "false",
        )],
    },
    Mutant {
        name: "epoch-promised-twice",
        what: "a follower promises the same epoch to two leaders",
        like: "",
        edits: &[(
            "zab/src/follower/discovery.rs",
            "epoch > accepted",
            "epoch >= accepted",
        )],
    },
    Mutant {
        name: "epoch-offered-unwritten",
        what: "a leader offers an epoch before its own promise of it is on disk",
        like: "QP048",
        edits: &[(
            "zab/src/leader/discovery.rs",
            "self.epoch().filter(|epoch| core.epochs.has_accepted(*epoch))",
            "self.epoch()",
        )],
    },
    Mutant {
        name: "far-epoch-believed",
        what: "a leader trusts a peer that claims an epoch near the maximum",
        like: "",
        edits: &[("zab/src/leader/mod.rs", "accepted > at_most", "false")],
    },
    Mutant {
        name: "leads-before-its-epoch",
        what: "a leader is established by others, before its currentEpoch is on disk",
        like: "QP049",
        edits: &[(
            "zab/src/leader/sync.rs",
            "self.acked.contains(core.me()) && self.acked.has_quorum()",
            "self.acked.has_quorum()",
        )],
    },
    Mutant {
        name: "history-cut-at-nothing",
        what: "a learner that is ahead of its leader gets an empty DIFF in place of TRUNC",
        like: "2845, 3023",
        edits: &[(
            "zab/src/sync_plan.rs",
            "SyncPlan::Trunc { to: offered }",
            "SyncPlan::Diff { after: learner_last }",
        )],
    },
    Mutant {
        name: "foreign-transaction-kept",
        what: "a learner that has a transaction which was never committed keeps it and gets the \
               rest",
        like: "2845",
        edits: &[(
            "zab/src/sync_plan.rs",
            "previous == learner_last || learner_last.counter() == 0",
            "true",
        )],
    },
    Mutant {
        name: "log-sent-beyond-its-commits",
        what: "a learner is sent all that the log on disk holds, committed or not",
        like: "2846",
        edits: &[(
            "zab/src/leader/sync.rs",
            "*z > after && *z <= core.history.after()",
            "*z > after",
        )],
    },
    Mutant {
        name: "newleader-before-its-history",
        what: "a follower acknowledges NEWLEADER and writes the history that came before it later",
        like: "3911, 4646, 4785",
        edits: &[(
            "zab/src/follower/sync.rs",
            "self.backlog.take_committed()",
            "Vec::new()",
        )],
    },
    Mutant {
        name: "epoch-written-before-its-history",
        what: "a follower writes currentEpoch, then the history that it stands for",
        like: "4643",
        edits: &[(
            "zab/src/follower/sync.rs",
            "for (zxid, txn) in self.backlog.take_committed() {
            core.append_proposed(zxid, txn, out);
        }
        core.store_current_epoch(epoch, out);",
            "core.store_current_epoch(epoch, out);
        for (zxid, txn) in self.backlog.take_committed() {
            core.append_proposed(zxid, txn, out);
        }",
        )],
    },
    Mutant {
        name: "acked-when-proposed",
        what: "a follower acknowledges a proposal when it comes, not when it is on disk",
        like: "4646, etcd 14370",
        edits: &[(
            "zab/src/follower/broadcast.rs",
            "core.append_proposed(zxid, txn, out);
                self.pending.push_back(zxid);",
            "core.append_proposed(zxid, txn, out);
                self.pending.push_back(zxid);
                send(self.link, Packet::Ack { zxid }, out);",
        )],
    },
    Mutant {
        name: "own-log-counts-unsynced",
        what: "a leader counts its own log before it is on disk",
        like: "QP052, etcd 14370",
        edits: &[(
            "zab/src/leader/broadcast.rs",
            "(broadcast.own_acked, core.me())",
            "(core.history.last_logged(), core.me())",
        )],
    },
    Mutant {
        name: "one-ack-commits",
        what: "one acknowledgement commits",
        like: "",
        edits: &[(
            "zab/src/leader/broadcast.rs",
            "quorums.contains_where(|server| { acks.iter().any(|(acked, id)| *id == server && \
             *acked >= through) })",
            "acks.iter().any(|(acked, _)| *acked >= through)",
        )],
    },
    Mutant {
        name: "early-acks-not-weighed",
        what: "what a learner has acknowledged before UPTODATE is not looked at when it begins to \
               count",
        like: "3911",
        edits: &[(
            "zab/src/leader/mod.rs",
            "self.commit_acked(core, out)",
            "RoleOutcome::Stay",
        )],
    },
    Mutant {
        name: "sync-asks-nobody",
        what: "a leader responds to syncs without confirming its quorum",
        like: "etcd 20418",
        edits: &[(
            "zab/src/leader/broadcast.rs",
            "core.quorums().contains_where(has_confirmed)",
            "true",
        )],
    },
    Mutant {
        name: "old-ack-confirms",
        what: "the ACK of a proposal from before a confirmation round confirms the leader",
        like: "etcd 20418",
        edits: &[(
            "zab/src/leader/broadcast.rs",
            "learner.acked > round.proposed",
            "learner.acked >= round.proposed",
        )],
    },
    Mutant {
        name: "round-before-its-pings",
        what: "a confirmation round starts before its PINGs are sent, so that older responses \
               count",
        like: "etcd 20418",
        edits: &[(
            "zab/src/leader/broadcast.rs",
            "self.send_pings(core, None, out);
        for learner in self.learners.values_mut() {
            if let State::Broadcast(progress) = &mut learner.state {
                progress.round_begins();
            }
        }",
            "for learner in self.learners.values_mut() {
            if let State::Broadcast(progress) = &mut learner.state {
                progress.round_begins();
            }
        }
        self.send_pings(core, None, out);",
        )],
    },
    Mutant {
        name: "leads-without-a-quorum",
        what: "a leader that has lost its quorum stays",
        like: "3829, 4712",
        edits: &[(
            "zab/src/leader/liveness.rs",
            "core.quorums().contains_where(|server| self.has_joined(core, server))",
            "true",
        )],
    },
    Mutant {
        name: "silent-learner-kept",
        what: "a leader never times out a silent learner in broadcast",
        like: "",
        edits: &[(
            "zab/src/leader/learner.rs",
            "now >= self.heard + sync || progress.awaited_since.is_some_and(|since| now >= since \
             + sync)",
            "false",
        )],
    },
    Mutant {
        name: "silent-leader-followed",
        what: "a follower never times out a silent leader",
        like: "",
        edits: &[(
            "zab/src/follower/mod.rs",
            "Some(self.heard + core.sync_time())",
            "None",
        )],
    },
    Mutant {
        name: "waits-for-who-has-left",
        what: "an elected leader waits for voters that have voted for another",
        like: "seeds 901021, 902060, 902716",
        edits: &[(
            "zab/src/leader/liveness.rs",
            "!self.is_established() && !self.has_quorum(core)",
            "false",
        )],
    },
    Mutant {
        name: "snapshot-taken-for-exact",
        what: "a learner does not expect what a leader forwards from before the zxid of its \
               snapshot",
        like: "",
        edits: &[(
            "zab/src/follower/sync.rs",
            "let in_snapshot = «if replacing.source == Source::Snapshot { last } else { \
             Zxid::NONE }»;",
            "Zxid::NONE",
        )],
    },
    Mutant {
        name: "any-round-is-believed",
        what: "an election accepts any round number, however large",
        like: "",
        edits: &[("zab/src/election/mod.rs", "n.round > ROUND_MAX", "false")],
    },
];
