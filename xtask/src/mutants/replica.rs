//! Mutants of the replica: sessions, forwarding, request preparation and watches.

use super::Mutant;

pub(crate) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "snapshot-named-for-commits",
        what: "SNAP is named for what is committed, not for the tree that was frozen",
        like: "etcd 14685",
        edits: &[
            (
                "replica/src/ensemble.rs",
                "service.flight.has_due()",
                "false",
            ),
            (
                "replica/src/ensemble.rs",
                "tree.freeze(); let zxid = «tree.last_processed()»",
                "service.flight.released()",
            ),
        ],
    },
    Mutant {
        name: "snapshot-not-announced",
        what: "a leader freezes its tree for a learner that is far behind, and does not send SNAP",
        like: "seeds 19, 21, 84",
        edits: &[(
            "replica/src/ensemble.rs",
            "effects.io.send_packet(link, Packet::Snap { zxid });",
            "",
        )],
    },
    Mutant {
        name: "image-of-the-old-tree",
        what: "an image is released on the tree that has replaced its own",
        like: "seed 142",
        edits: &[(
            "replica/src/service/snapshots.rs",
            "tree.has_image(image)",
            "true",
        )],
    },
    Mutant {
        name: "snapshot-of-the-uncommitted",
        what: "a looking server snapshots uncommitted state, and truncation keeps those snapshots",
        like: "BG001, 2845",
        edits: &[
            (
                "replica/src/replica.rs",
                "self.ensemble.as_ref().is_none_or(Ensemble::is_synced)",
                "true",
            ),
            (
                "storage/src/log/truncate.rs",
                "take_while(|s| «s.zxid > zxid»)",
                "false",
            ),
            ("storage/src/snapshot/writer.rs", "s.zxid > zxid", "false"),
        ],
    },
    Mutant {
        name: "lost-role-owes",
        what: "prepared changes survive a role change",
        like: "",
        edits: &[(
            "replica/src/ensemble.rs",
            "service.writes.clear_pending();",
            "",
        )],
    },
    Mutant {
        name: "sync-behind-commits",
        what: "the response to a learner's sync is sent after the COMMITs of later writes",
        like: "seeds 2, 5, 269",
        edits: &[(
            "replica/src/ensemble.rs",
            "send_syncs_before(&packet, flight, out);",
            "",
        )],
    },
    Mutant {
        name: "sync-waits-for-its-round",
        what: "a sync waits for its round of confirmation though a later write is committed",
        like: "seed 74",
        edits: &[(
            "replica/src/pipeline/flight.rs",
            "sync.confirm <= self.confirmed || overtaken",
            "sync.confirm <= self.confirmed",
        )],
    },
    Mutant {
        name: "answered-behind-silence",
        what: "responses continue after one was withheld because the session moved",
        like: "seed 122338",
        edits: &[(
            "replica/src/interface/output.rs",
            "self.withholds(conn)",
            "false",
        )],
    },
    Mutant {
        name: "moved-session-obeyed",
        what: "requests are accepted from a session's previous connection",
        like: "710",
        edits: &[(
            "replica/src/session/tracker.rs",
            "live.speaker == Some(speaker)",
            "true",
        )],
    },
    Mutant {
        name: "old-connection-read-on",
        what: "a learner keeps reading a client's old connection while it revalidates the new one",
        like: "seed 439",
        edits: &[(
            "replica/src/clients/handshake.rs",
            "self.sessions.supersede(session, handshake.conn, out);",
            "",
        )],
    },
    Mutant {
        name: "ended-speaker-forgotten",
        what: "a session's old connection becomes valid again when the newer one ends",
        like: "seed 2194",
        edits: &[(
            "replica/src/session/tracker.rs",
            "Some(Speaker::Conn(conn)) { live.speaker = «Some(Speaker::Ended)»;",
            "None",
        )],
    },
    Mutant {
        name: "closing-is-obeyed",
        what: "requests are accepted from a session whose close is prepared",
        like: "1208",
        edits: &[
            (
                "replica/src/service.rs",
                "self.clients.sessions_mut().set_closing(request.session);",
                "",
            ),
            (
                "replica/src/session/tracker.rs",
                "live.closing = true;\n            first",
                "first",
            ),
        ],
    },
    Mutant {
        name: "dead-session-revalidated",
        what: "a leader revalidates a closed session",
        like: "",
        edits: &[(
            "replica/src/ensemble/sessions.rs",
            "let valid = «service.clients.sessions().open(session).is_some()»;",
            "true",
        )],
    },
    Mutant {
        name: "learners-sessions-not-heard",
        what: "a leader ignores the session activity that its learners report",
        like: "",
        edits: &[
            (
                "replica/src/ensemble/packets.rs",
                "sessions.touch_global(touch.session, cx.now.monotonic)",
                "()",
            ),
            (
                "replica/src/clients/sessions/expiry.rs",
                "self.global.extend(session, live.timeout - idle, now)",
                "()",
            ),
        ],
    },
    Mutant {
        name: "sessions-of-before-forgotten",
        what: "a new leader does not track existing sessions, so they never expire",
        like: "2355",
        edits: &[(
            "replica/src/clients/mod.rs",
            "self.sessions.restart(cx.tree.sessions().iter(), cx.now.monotonic);",
            "self.sessions.restart(std::iter::empty(), cx.now.monotonic);",
        )],
    },
    Mutant {
        name: "session-ids-again",
        what: "session ids follow the clock alone, which may have been set back",
        like: "CW041",
        edits: &[(
            "replica/src/auth/password.rs",
            "server(session) == server(self.next) && server(next) == server(self.next) && \
             session.0 >= self.next.0",
            "false",
        )],
    },
    Mutant {
        name: "client-ahead-welcome",
        what: "a server accepts a client that has seen a later zxid",
        like: "",
        edits: &[(
            "replica/src/session/connect.rs",
            "request.last_zxid_seen > last",
            "false",
        )],
    },
    Mutant {
        name: "answers-by-session",
        what: "a learner matches commits to forwarded requests by session alone",
        like: "",
        edits: &[(
            "replica/src/clients/forwarded.rs",
            "!is_creation && xid.0 == entry.header.cxid",
            "!is_creation",
        )],
    },
    Mutant {
        name: "pending-ephemerals-stay",
        what: "a close omits ephemeral nodes whose create is in flight",
        like: "1208, ClickHouse 65198",
        edits: &[(
            "replica/src/pipeline/prep/overlay.rs",
            "self.ephemerals.get(&session).map_or(&[][..], Vec::as_slice)",
            "&[0u32; 0][..]",
        )],
    },
    Mutant {
        name: "failed-multi-stays",
        what: "later requests see the changes of a failed multi",
        like: "1624",
        edits: &[(
            "replica/src/pipeline/prep/overlay.rs",
            "self.slots[slot as usize].record = Some(before);",
            "",
        )],
    },
    Mutant {
        name: "full-container-reaped",
        what: "the reaper removes containers that have children",
        like: "",
        edits: &[
            (
                "tree/src/container.rs",
                "«node.num_children() == 0» && (used",
                "true",
            ),
            (
                "replica/src/pipeline/prep/update.rs",
                "«self.overlay.children(&lookup) > 0» {
            return Err(ErrorCode::NotEmpty);
        }
        if !matches!(owner",
                "false",
            ),
        ],
    },
    Mutant {
        name: "missed-change-untold",
        what: "a reconnecting client gets no event for a missed change",
        like: "etcd 20221",
        edits: &[(
            "replica/src/watch/restore.rs",
            "node.stat_persisted().mzxid > seen && is_readable(&node)",
            "false",
        )],
    },
    Mutant {
        name: "event-for-each-watch",
        what: "a client that watches a node and, recursively, its parent gets two events",
        like: "4466, etcd 18089",
        edits: &[(
            "replica/src/watch/trigger.rs",
            "conn.seen >= self.round",
            "false",
        )],
    },
    Mutant {
        name: "deletion-untold",
        what: "a child watch does not fire when its node is deleted",
        like: "etcd 17529",
        edits: &[(
            "replica/src/watch/kinds.rs",
            "(EventType::NodeDeleted, Modes::ALL, Modes::DATA_ONCE.with(Modes::CHILD_ONCE))",
            "(EventType::NodeDeleted, Modes::DATA, Modes::DATA_ONCE)",
        )],
    },
];
