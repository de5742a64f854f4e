//! Mutants of the protections against overload.

use super::Mutant;

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "restore-advances-zxid",
        what: "the response to one of several setWatches packets advances the client's zxid",
        like: "a Java client that moves to a member that is short of memory",
        edits: &[(
            "server/src/client/restore.rs",
            "i64::from_be_bytes(*zxid).min(relative)",
            "i64::from_be_bytes(*zxid)",
        )],
    },
    Mutant {
        name: "denial-without-fence",
        what: "the writes that follow a learner's denied write take effect",
        like: "ZOOKEEPER-417",
        edits: &[(
            "replica/src/ensemble/ordering.rs",
            "service.clients.sessions_mut().deny_forwarded(session);",
            "",
        )],
    },
    Mutant {
        name: "sender-left-blocked",
        what: "input stays unread until the client has read its output",
        like: "kazoo, which reads nothing while it sends",
        edits: &[
            (
                "server/src/client/connection/stalls.rs",
                "port.core.memory.read_ahead_max()",
                "0",
            ),
            (
                "server/src/client/gate.rs",
                "!self.is_client_blocked",
                "true",
            ),
        ],
    },
    Mutant {
        name: "quiet-writer-waits",
        what: "a write that is larger than the average goes to the end of the queue again and again",
        like: "a lock holder that writes alongside a bulk load",
        edits: &[
            (
                "server/src/shared/write_queue/fair.rs",
                "key.start = «last_finish.clamp(earliest, self.now + average)»;",
                "if bytes as u64 > 2 * average { u64::MAX / 2 } else { earliest }",
            ),
            (
                "server/src/shared/write_queue/fair.rs",
                "self.overtaking >= oldest.bytes",
                "false",
            ),
        ],
    },
    Mutant {
        name: "steady-writer-starves",
        what: "the writes of idle connections overtake a waiting write without a bound",
        like: "a fleet whose members write in turn",
        edits: &[(
            "server/src/shared/write_queue/fair.rs",
            "self.overtaking += «next.bytes»;",
            "0",
        )],
    },
    Mutant {
        name: "batch-has-one-share",
        what: "each write of a batch waits for a round of the queue",
        like: "",
        edits: &[(
            "server/src/shared/write_queue/fair.rs",
            "is_batch: «following > 0» &&",
            "false",
        )],
    },
    Mutant {
        name: "fleet-starves-batch",
        what: "a batch loses its shares to the writes of idle connections",
        like: "",
        edits: &[(
            "server/src/shared/write_queue/fair.rs",
            "self.before_batch == 0",
            "false",
        )],
    },
    Mutant {
        name: "ping-behind-batch",
        what: "a ping waits for a batch that advances outside the queue of writes",
        like: "kazoo, which gives up on a ping although it gets other responses",
        edits: &[(
            "server/src/client/gate/stall.rs",
            "if «self.has_recent_response» {",
            "false",
        )],
    },
    Mutant {
        name: "abandoned-writes-uncounted",
        what: "writes stop counting once the replica has taken them",
        like: "clients that give up and retry while the quorum is slow",
        edits: &[(
            "server/src/core/in_flight.rs",
            "core.writes.publish(taken, «held.own_requests», growth);",
            "0",
        )],
    },
    Mutant {
        name: "proposals-count-as-lag",
        what: "a follower that has all commits sends its clients away behind a queue of proposals",
        like: "",
        edits: &[(
            "replica/src/ensemble/leasing.rs",
            "takes_commits.then(|| service.flight.released())",
            "None",
        )],
    },
    Mutant {
        name: "snapshot-never-spooled",
        what: "writers wait for the saved nodes of a snapshot on a slow link",
        like: "",
        edits: &[(
            "server/src/peer/catch_up/image_source.rs",
            "!self.has_tried_file",
            "false",
        )],
    },
    Mutant {
        name: "learner-queues-unshared",
        what: "each lagging learner has all the memory for learners' queues",
        like: "",
        edits: &[(
            "server/src/peer/quorum/link_queue.rs",
            "self.memory.account_balance()",
            "own as u64 / 2",
        )],
    },
    Mutant {
        name: "permit-never-given",
        what: "a learner's write that exceeds the window waits for ever",
        like: "",
        edits: &[(
            "server/src/peer/quorum/flow_control.rs",
            "links[&id].give_permit();",
            "let _ = id;",
        )],
    },
    Mutant {
        name: "revalidate-lifts-fence",
        what: "a REVALIDATE that overtakes a denied connection's writes lets them take effect",
        like: "a congested ZooKeeper follower",
        edits: &[(
            "replica/src/ensemble/sessions.rs",
            "self.fences.hold(link, revalidation, keeps_order)",
            "false",
        )],
    },
    Mutant {
        name: "fence-lifts-with-another",
        what: "a session that is fenced while its REVALIDATE waits gets no wait of its own",
        like: "a ZooKeeper follower with observerMasterPort",
        edits: &[(
            "replica/src/ensemble/fences.rs",
            ".filter(|it| «it.has(session)»)",
            "it.has(session) && false",
        )],
    },
    Mutant {
        name: "logged-commit-overtakes",
        what: "a COMMIT that is sent from the log precedes its PROPOSAL",
        like: "",
        edits: &[(
            "server/src/peer/catch_up/logged_run.rs",
            "self.commits.start < self.txns.start",
            "self.commits.start <= self.txns.start",
        )],
    },
    Mutant {
        name: "snapshot-preference-stays",
        what: "a learner keeps requesting a snapshot from a leader that cannot count it",
        like: "a slow follower that a ZooKeeper leader's quorum needs",
        edits: &[("zab/src/zab/roles.rs", "follower.awaits_plan()", "false")],
    },
    Mutant {
        name: "unread-ping-unanswered",
        what: "a learner reports no sessions to ZooKeeper while its disk holds up the leader's PINGs",
        like: "",
        edits: &[(
            "replica/src/ensemble/packets.rs",
            "!self.consensus.supports(link, TRANSFER | SESSION_LEASES)",
            "false",
        )],
    },
    Mutant {
        name: "relayed-sessions-unreported",
        what: "a master reports a ZooKeeper observer's sessions only in response to a PING",
        like: "",
        edits: &[(
            "replica/src/ensemble/zookeeper_observers.rs",
            "sessions.record_activity(touch.session, now);",
            "let _ = (&sessions, touch, now);",
        )],
    },
    Mutant {
        name: "waiting-follower-leaves",
        what: "a follower times out while its leader waits for another one's snapshot",
        like: "",
        edits: &[(
            "zab/src/leader/liveness.rs",
            "self.ping_waiting_followers(core, out);",
            "let _ = Leader::ping_waiting_followers;",
        )],
    },
    Mutant {
        name: "backlog-wins-election",
        what: "a voter joins an election while its log has a backlog",
        like: "",
        edits: &[(
            "zab/src/zab/roles.rs",
            "!self.core.disk.is_logging()",
            "{ self.core.disk.is_logging(); true }",
        )],
    },
    Mutant {
        name: "slow-diff-repeats",
        what: "a DIFF that outlasts initLimit gets no more time at the next attempt",
        like: "",
        edits: &[(
            "zab/src/leader/learner.rs",
            "matches!(self.state, State::Syncing(_))",
            "matches!(self.state, State::Syncing(Sending::Snapshot | Sending::SnapshotSent))",
        )],
    },
    Mutant {
        name: "overdue-learner-counts",
        what: "a leader that is cut off stays while a learner has extra time to catch up",
        like: "",
        edits: &[(
            "zab/src/leader/learner.rs",
            "«!self.has_leases» && (",
            "false",
        )],
    },
];
