//! Oxkeeper's intentional differences from ZooKeeper. Each has both behaviours and a script that
//! distinguishes them. Random programs avoid these requests ([`of`]), and `tests/compat` must list
//! each one. Any other difference is a bug.

use crate::Failure;
use crate::executor::Executor;
use crate::pools::DIGEST_U1;
use crate::requests::{AclArg, Data, Part, Request};
use crate::step::{Identity, Step};
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::{Acl, Id, OpCode, Perms, Zxid};
use std::net::SocketAddr;

/// A difference and the script that detects it.
pub struct Departure {
    pub name: &'static str,
    /// Its IDs in the compatibility inventory.
    pub ids: &'static str,
    pub reason: &'static str,
    pub script: fn() -> Vec<Step>,
    /// What the lines of the last step contain, in order.
    pub reference: Expected,
    pub ours: Expected,
}

/// Parts of lines: those that must be there, and those that must not.
#[derive(Clone, Copy, Debug)]
pub struct Expected {
    pub present: &'static [&'static str],
    pub absent: &'static [&'static str],
}

const REFUSED: Expected = Expected {
    present: &["err=-6", "c0 closed"],
    absent: &["err=0"],
};

pub const ALL: &[Departure] = &[
    Departure {
        name: "malformed_write_takes_a_zxid_of_its_own",
        ids: "CW275 BG034",
        reason: "ZooKeeper repeats the zxid of the last transaction, which blocks all commits in \
                 an ensemble",
        script: malformed_write,
        reference: Expected {
            present: &["reply xid=2 zxid=0x2 err=0"],
            absent: &[],
        },
        ours: Expected {
            present: &["reply xid=2 zxid=0x3 err=0"],
            absent: &[],
        },
    },
    Departure {
        name: "restoring_watches_does_not_advance_the_zxid",
        ids: "CW087",
        reason: "a ZooKeeper client that loses the connection between two setWatches packets \
                 misses events",
        script: restore_watches,
        reference: Expected {
            present: &["zxid=0x1 err=0"],
            absent: &[],
        },
        ours: Expected {
            present: &["zxid=0x0 err=0"],
            absent: &[],
        },
    },
    Departure {
        name: "delete_container_is_refused_from_clients",
        ids: "CW083 BG035",
        reason: "ZooKeeper closes the connection without a response",
        script: delete_container,
        reference: Expected {
            present: &["c0 closed"],
            absent: &["c0 reply"],
        },
        ours: REFUSED,
    },
    Departure {
        name: "create_session_is_refused_from_clients",
        ids: "CW052 CW094 BG035",
        reason: "ZooKeeper responds with a bare connect response and gives the session a timeout \
                 beyond the maximum",
        script: create_session,
        // The response has no header: the error field overlaps the session ID, so it can have any
        // value.
        reference: Expected {
            present: &["c0 reply"],
            absent: &["c0 closed"],
        },
        ours: REFUSED,
    },
    Departure {
        name: "set_watches_keeps_a_watch_on_an_unreadable_node",
        ids: "CW178 BG036",
        reason: "ZooKeeper drops the watch if the node has changed, so checkWatches reveals the \
                 change",
        script: set_watches_leak,
        reference: Expected {
            present: &["c1 reply", "err=-121"],
            absent: &[],
        },
        ours: Expected {
            present: &["c1 reply", "err=0"],
            absent: &["event"],
        },
    },
    Departure {
        name: "null_acl_in_multi_fails_that_part",
        ids: "CW149 CW187",
        reason: "ZooKeeper treats the multi as undecodable; alone, the same create has always \
                 failed with -114",
        script: null_acl_in_multi,
        reference: Expected {
            present: &["reply xid=1", "err=-5"],
            absent: &["err=0 {"],
        },
        ours: Expected {
            present: &["reply xid=1", "err=0 {-1 0 -114 -114}"],
            absent: &[],
        },
    },
    Departure {
        name: "wrong_password_leaves_the_live_connection_alone",
        ids: "CW030 CW031",
        reason: "ZooKeeper closes the connection of the session before it checks the password",
        script: wrong_password,
        reference: Expected {
            present: &["c1 connected", "session=0", "c0 closed"],
            absent: &["c0 pong"],
        },
        ours: Expected {
            present: &["c1 connected", "session=0", "c0 pong"],
            absent: &["c0 closed"],
        },
    },
    Departure {
        name: "create_ttl_without_a_ttl_mode_is_refused_whatever_the_ttl",
        ids: "CW122",
        reason: "with a ttl below 0 ZooKeeper logs a transaction that it cannot apply, exits, \
                 and cannot start again",
        script: ttl_without_mode,
        reference: Expected {
            present: &["c0 closed"],
            absent: &["c0 reply"],
        },
        ours: Expected {
            present: &["reply xid=1 zxid=0x2 err=-8", "c0 pong"],
            absent: &[],
        },
    },
    Departure {
        name: "create_container_in_a_pipeline_is_the_container_it_will_be",
        ids: "CW122 CW082",
        reason: "createContainer always makes a container; until it is applied, ZooKeeper \
                 validates later requests by its flag",
        script: container_by_another_flag,
        // ZooKeeper returns -108 or succeeds, depending on a race between its threads.
        reference: Expected {
            present: &["reply xid=1 zxid=0x2 err=0", "reply xid=2 zxid=0x3 err="],
            absent: &[],
        },
        ours: Expected {
            present: &["reply xid=1 zxid=0x2 err=0", "reply xid=2 zxid=0x3 err=0"],
            absent: &[],
        },
    },
    Departure {
        name: "a_null_id_in_an_acl_is_malformed_as_others_are",
        ids: "CW149",
        reason: "ZooKeeper calls the scheme before it checks for a missing ID, and fails with -5",
        script: null_id_in_acl,
        reference: Expected {
            present: &["reply xid=1 zxid=0x2 err=-5"],
            absent: &["err=-114"],
        },
        ours: Expected {
            present: &["reply xid=1 zxid=0x2 err=-114"],
            absent: &["err=-5"],
        },
    },
];

/// The departure that a request would trigger, if the request alone shows that. Malformed writes do
/// not count, because [`Executor`] compensates for their missing zxid.
pub fn of(request: &Request) -> Option<&'static str> {
    match request {
        Request::CreateTtl { flags, ttl_ms, .. } if !matches!(flags, 5 | 6) && *ttl_ms < 0 => {
            Some(ALL[6].name)
        }
        Request::Multi { parts, .. } if parts.iter().any(|part| of(&part.request).is_some()) => {
            parts.iter().find_map(|part| of(&part.request))
        }
        Request::Raw { op: 20, .. } => Some(ALL[1].name),
        Request::Raw { op: -10, .. } => Some(ALL[2].name),
        Request::Multi {
            op: OpCode::Multi,
            parts,
        } if parts.iter().any(has_null_acl) => Some(ALL[4].name),
        // Later parts of a multi are validated against it, as in a pipeline.
        Request::Multi {
            op: OpCode::Multi,
            parts,
        } => {
            let earlier = &parts[..parts.len().saturating_sub(1)];
            earlier
                .iter()
                .any(|part| is_odd_container(&part.request))
                .then_some(ALL[7].name)
        }
        _ => None,
    }
}

/// Like [`of`], for a pipelined request.
pub fn when_pipelined(request: &Request) -> Option<&'static str> {
    match request {
        other if is_odd_container(other) => Some(ALL[7].name),
        other => of(other),
    }
}

fn has_null_acl(part: &Part) -> bool {
    match &part.request {
        Request::Create { acl, .. } | Request::CreateTtl { acl, .. } => acl.0.is_none(),
        _ => false,
    }
}

/// A createContainer with another mode's flag.
fn is_odd_container(request: &Request) -> bool {
    matches!(request, Request::Create { op: OpCode::CreateContainer, flags, .. } if *flags != 4)
}

/// Runs a departure's script and checks the server's behaviour.
pub fn check(
    departure: &Departure,
    address: SocketAddr,
    is_reference: bool,
) -> Result<(), Failure> {
    let mut executor = Executor::new(address, is_reference);
    executor.runs_departures = true;

    let mut transcript = Vec::new();
    let mut last = Vec::new();
    for step in (departure.script)() {
        last = executor.execute(&step);
        transcript.extend(last.iter().cloned());
    }

    let expected = if is_reference {
        departure.reference
    } else {
        departure.ours
    };
    let text = last.join("\n");
    let mut rest = text.as_str();
    for part in expected.present {
        let Some(at) = rest.find(part) else {
            return Err(Failure(format!(
                "'{part}' is missing (or out of order) in:\n{}",
                transcript.join("\n")
            )));
        };
        rest = &rest[at + part.len()..];
    }

    match expected.absent.iter().find(|part| text.contains(**part)) {
        Some(part) => Err(Failure(format!(
            "'{part}' must not be in:\n{}",
            transcript.join("\n")
        ))),
        None => Ok(()),
    }
}

fn open(slot: usize, identity: Identity) -> Step {
    Step::Open {
        slot,
        identity,
        timeout_ms: 150_000,
        read_only: Some(false),
        zxid_ahead: false,
    }
}

fn request(slot: usize, request: Request) -> Step {
    Step::Request {
        slot,
        xid: None,
        request,
    }
}

fn create(path: &str, acl: AclArg) -> Request {
    Request::Create {
        op: OpCode::Create,
        path: path.into(),
        data: Data::text("x"),
        acl,
        flags: 0,
    }
}

fn anyone() -> AclArg {
    AclArg(Some(open_acl()))
}

fn malformed_write() -> Vec<Step> {
    let malformed = Request::Raw {
        op: OpCode::Create.number(),
        body: Data(Some(vec![0, 0])),
    };
    vec![
        open(0, Identity::New(1)),
        request(0, malformed),
        request(0, create("/a", anyone())),
    ]
}

fn restore_watches() -> Vec<Step> {
    let restore = Request::SetWatches {
        op: OpCode::SetWatches,
        back: 0,
        lists: Default::default(),
    };
    vec![open(0, Identity::New(1)), request(0, restore)]
}

fn delete_container() -> Vec<Step> {
    let body = Request::Path {
        op: OpCode::Sync,
        path: Some("/a".into()),
    }
    .body(oxkeeper_types::Zxid(0));
    let delete = Request::Raw {
        op: OpCode::DeleteContainer.number(),
        body: Data(Some(body)),
    };
    vec![
        open(0, Identity::New(1)),
        request(0, create("/a", anyone())),
        request(0, delete),
    ]
}

fn create_session() -> Vec<Step> {
    let body = Data(Some(1_000_000_i32.to_be_bytes().to_vec()));
    let create_session = Request::Raw {
        op: OpCode::CreateSession.number(),
        body,
    };
    vec![open(0, Identity::New(1)), request(0, create_session)]
}

fn set_watches_leak() -> Vec<Step> {
    let private = AclArg(Some(vec![Acl::new(
        Perms::ALL,
        Id::new("digest", DIGEST_U1),
    )]));
    let lists = [vec!["/a".to_string()], vec![], vec![], vec![], vec![]];
    vec![
        open(0, Identity::New(1)),
        open(1, Identity::New(2)),
        request(0, create("/a", private)),
        Step::Request {
            slot: 1,
            xid: Some(-8),
            request: Request::SetWatches {
                op: OpCode::SetWatches,
                back: 1000,
                lists,
            },
        },
        request(
            1,
            Request::Watches {
                op: OpCode::CheckWatches,
                path: "/a".into(),
                kind: 3,
            },
        ),
    ]
}

fn null_acl_in_multi() -> Vec<Step> {
    let multi = Request::Multi {
        op: OpCode::Multi,
        parts: vec![Part::of(create("/a", AclArg(None)))],
    };
    vec![open(0, Identity::New(1)), request(0, multi)]
}

/// A create whose list has one entry, of scheme digest, with null for its id.
fn null_id_in_acl() -> Vec<Step> {
    let mut body = create("/a", anyone()).body(Zxid(0));
    // Replace "world", "anyone" and the flags.
    body.truncate(body.len() - 4 - 4 - "anyone".len() - 4 - "world".len());
    body.extend(
        [
            &6_i32.to_be_bytes()[..],
            b"digest",
            &(-1_i32).to_be_bytes(),
            &0_i32.to_be_bytes(),
        ]
        .concat(),
    );

    vec![
        open(0, Identity::New(1)),
        request(
            0,
            Request::Raw {
                op: OpCode::Create.number(),
                body: Data(Some(body)),
            },
        ),
    ]
}

fn ttl_without_mode() -> Vec<Step> {
    let create = Request::CreateTtl {
        path: "/a".into(),
        data: Data::text("x"),
        acl: anyone(),
        flags: 0,
        ttl_ms: -1,
    };
    vec![open(0, Identity::New(1)), request(0, create)]
}

fn container_by_another_flag() -> Vec<Step> {
    let path = "/b".to_string();
    let data = Data::text("x");
    let container = Request::Create {
        op: OpCode::CreateContainer,
        path,
        data,
        acl: anyone(),
        flags: 1,
    };
    vec![
        open(0, Identity::New(1)),
        Step::Burst {
            slot: 0,
            requests: vec![container, create("/b/c", anyone())],
        },
    ]
}

fn wrong_password() -> Vec<Step> {
    vec![
        open(0, Identity::New(1)),
        open(
            1,
            Identity::Resume {
                of: 1,
                right_password: false,
            },
        ),
    ]
}
