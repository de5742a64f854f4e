//! Mutants of the tree, the client and the recipes.

use super::Mutant;

pub(crate) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "closed-session-stays",
        what: "a closed session stays in the table",
        like: "1208",
        edits: &[("tree/src/apply.rs", "self.sessions.close(session);", "")],
    },
    Mutant {
        name: "failed-multi-applied",
        what: "the parts of a failed multi before the one that failed are applied",
        like: "",
        edits: &[(
            "tree/src/apply.rs",
            "failed && !matches!(txn, Txn::Error { .. })",
            "false",
        )],
    },
    Mutant {
        name: "image-goes-on",
        what: "a frozen image includes later changes",
        like: "etcd 14685",
        edits: &[("tree/src/image.rs", "!self.images.is_empty()", "false")],
    },
    Mutant {
        name: "deletion-leaves-no-trace",
        what: "a deletion does not move its parent's pzxid",
        like: "",
        edits: &[(
            "tree/src/apply.rs",
            "zxid > self.stat_persisted(parent).pzxid",
            "false",
        )],
    },
    Mutant {
        name: "client-goes-back-in-time",
        what: "a client does not send its last zxid to the next server",
        like: "",
        edits: &[(
            "client/src/core/session.rs",
            "last_zxid_seen: «self.last_zxid»",
            "Zxid::ZERO",
        )],
    },
    Mutant {
        name: "missed-events-not-asked-for",
        what: "a reconnecting client claims to have missed no events",
        like: "zookeeper-client-rust 82",
        edits: &[(
            "client/src/core/session.rs",
            "self.watches.packets(self.last_zxid, self.set_watches_bytes_max)",
            "self.watches.packets(Zxid(i64::MAX), self.set_watches_bytes_max)",
        )],
    },
    Mutant {
        name: "used-watch-restored",
        what: "a client registers watches again that have fired",
        like: "",
        edits: &[(
            "client/src/core/session.rs",
            "self.watches.on_event(event.kind, &event.path);",
            "",
        )],
    },
    Mutant {
        name: "certain-from-the-answer",
        what: "a client counts its session's lifetime from the response instead of the request",
        like: "",
        edits: &[(
            "client/src/core/session.rs",
            "self.proven = self.proven.max(entry.sent);",
            "self.proven = self.proven.max(self.last_heard);",
        )],
    },
    Mutant {
        name: "line-by-name",
        what: "lock contenders are ordered by name instead of sequence number",
        like: "",
        edits: &[(
            "recipes/src/contenders.rs",
            "(a.sequence.wrapping_sub(base), &a.name).cmp(&(b.sequence.wrapping_sub(base), \
             &b.name))",
            "a.name.cmp(&b.name)",
        )],
    },
    Mutant {
        name: "resumed-without-barrier",
        what: "a resumed session does not wait for the writes of its server's earlier link",
        like: "seed 8870",
        edits: &[(
            "replica/src/clients/handshake.rs",
            "if «upstream.may_have_forgotten_writes» {",
            "false",
        )],
    },
    Mutant {
        name: "lag-unnoticed",
        what: "a learner keeps its clients however far it is behind",
        like: "",
        edits: &[(
            "replica/src/ensemble/lease/link_delay.rs",
            "self.is_behind = «age > threshold || self.has_only_snapshot»;",
            "false",
        )],
    },
];
