//! The consensus of one server: fast leader election, then Zab (Junqueira, Reed and Serafini, "Zab:
//! High-performance broadcast for primary-backup systems"). It is a state machine without I/O:
//! [`Zab::handle`] takes an [`Event`] and fills [`Outputs`]. Transactions are opaque bytes with a
//! zxid; the replica interprets them.
//!
//! # Phases, in the paper and on the wire
//!
//! | phase | paper | leader | follower | packets |
//! |---|---|---|---|---|
//! | 0 election | – | [`election`] | [`election`] | notifications of the election port |
//! | 1 discovery | CEPOCH, NEWEPOCH, ACK-E | `leader::discovery` | `follower::discovery` | FOLLOWERINFO, LEADERINFO, ACKEPOCH |
//! | 2 synchronisation | NEWLEADER, ACK-LD, COMMIT-LD | `leader::sync` | `follower::sync` | DIFF, TRUNC, SNAP, NEWLEADER, ACK, UPTODATE |
//! | 3 broadcast | PROPOSE, ACK, COMMIT | `leader::broadcast` | `follower::broadcast` | PROPOSAL, ACK, COMMIT, INFORM |
//!
//! # Persist before send
//!
//! | this may leave | only after this is on disk |
//! |---|---|
//! | LEADERINFO(e) | leader's acceptedEpoch = e |
//! | ACKEPOCH(e) | follower's acceptedEpoch = e |
//! | follower's ack of NEWLEADER(e) | synced history (log or snapshot), then currentEpoch = e |
//! | leader's own count toward NEWLEADER(e), hence UPTODATE | leader's currentEpoch = e |
//! | ack(zxid), a follower's or the leader's own | log synced through zxid |
//! | an observer's ack | never sent |
//!
//! # Contract with the replica
//!
//! On a learner, each transaction is output once as [`Output::Proposed`], in log order and after
//! its [`Output::Persist`]. A leader's replica already has its own proposals. An [`Output::Commit`]
//! later allows the replica to apply them.
//!
//! When a server enters an election, the replica applies its whole log, committed or not, so that
//! tree and log have the same zxid (ZOOKEEPER-2845). TRUNC later removes what was not committed and
//! rebuilds the tree from disk.
//!
//! # Timeouts
//!
//! | Role | Waits for | Limit |
//! |---|---|---|
//! | Leader | Each quorum, and each learner's next packet during the handshake | `initLimit` |
//! | Leader | A synchronised learner's next packet or ACK | `syncLimit` |
//! | Learner | The leader, until it has acknowledged NEWLEADER | `initLimit` |
//! | Learner | The leader, after that | `syncLimit` |
//! | Both | Progress of a snapshot transfer | `initLimit` |
//! | Both | The local disk, except for truncation and snapshot installation | `syncLimit` |
//!
//! # Minor differences from ZooKeeper
//!
//! `docs/internals/ZAB.md` argues the major ones.
//!
//! | Case | ZooKeeper | Oxkeeper |
//! |---|---|---|
//! | Uncommitted membership in NEWLEADER | Active from UPTODATE | Active once committed |
//! | COMMIT mismatch in synchronisation, gap, ACK of an unknown proposal | Warns | Closes the connection |
//! | COMMIT mismatch in broadcast | Exits with status 12 | Synchronises again |
//! | TRUNC or SNAP below a known commit | Obeys | Closes the connection |
//! | Empty learner | DIFF if the window starts at 0 (ZOOKEEPER-4352) | SNAP |
//! | TRUNC to 0 or ⟨e, 0⟩ | Sent; one transaction survives it | SNAP |
//! | DIFF from disk | May include uncommitted transactions (ZOOKEEPER-2846) | Committed ones only |
//! | Counter exhausted | Drops outstanding proposals | Commits them first |
//! | Observer above the concurrent sync limits | Disconnected | Waits |
//! | Observer ahead of the leader | Ends discovery | Not counted |
//! | ⟨e, 0⟩ as a new leader's last zxid | In responses, votes and snapshots | Only in `srvr` and `stat` |
//! | Two connections from one learner | Keeps both | Keeps the newer |
//! | Learner connects before the election ends | Refused | Held for up to a second |
//! | Learner older than ZooKeeper 3.4 | Served | Refused |

#![forbid(unsafe_code)]

mod catch_up_limits;
mod core;
mod degraded;
mod disk;
pub mod election;
mod epochs;
mod failed_leaders;
mod follower;
mod history;
pub mod input;
mod invariant;
mod leader;
mod legacy;
mod looking;
mod misbehaved;
mod observer;
pub mod options;
pub mod output;
pub mod quorum;
pub mod report;
mod sync_plan;
#[cfg(test)]
mod testing;
mod zab;

pub use input::{Event, LinkId, Participation};
pub use leader::LEASES;
#[allow(deprecated)]
pub use legacy::input::Input;
#[allow(deprecated)]
pub use legacy::options::{Features, ZabOptions};
pub use options::{Durable, ZabSettings};
pub use output::{LinkEnd, Members, Notice, Output, Outputs, RoleChange};
pub use report::{LearnerReport, Phase, Standing, ZabReport};
pub use sync_plan::TRUNCATES_ACROSS_EPOCHS;
pub use zab::Zab;
