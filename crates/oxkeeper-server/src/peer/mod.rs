//! Connections to the other servers of an ensemble, on the election port and the quorum port.
//!
//! | Module | Job |
//! |---|---|
//! | [`poll_thread`] | Polls the listeners and all election connections |
//! | [`listeners`] | Binds both ports |
//! | `own_names` | Notices a change of this server's IP address |
//! | [`auth`] | SASL between servers |
//! | [`shared`] | State shared by the peer threads |
//! | [`election_mesh`] | One election connection for each pair of servers |
//! | [`link`] | The sending half of a quorum connection |
//! | [`intake`] | Its receiving half |
//! | [`link_threads`] | Its reader and writer threads |
//! | `flow_control` | Slows writers while the disk lags, and handles lagging members |
//! | `lag` | Measures how far a learner is behind the quorum |
//! | `logged_run` | Sends a lagging learner's transactions from the log |
//! | [`learner_listener`] | Accepts learners, and holds them during an election |
//! | `observer_port` | The listeners of an observer master |
//! | [`learner_dial`] | Connects to the leader |
//! | [`snapshot_receiver`] | Receives a leader's snapshot |
//! | [`history_reader`] | Reads the log for a lagging learner |
//! | [`lost_txns`] | Repairs a gap in a member's log |
//! | `queries` | Incident queries between members |
//! | `lease_connections` | Carries lease messages while a quorum link is congested or down |
//! | `role_events` | Records elections and membership changes |
//! | `admission` | Carries out what the replica has decided about its peers' histories |
//! | [`directory`] | The members' current addresses |
//! | [`members_file`] | Stores the dynamic configuration |
//!
//! [`outputs::Peers`] executes the replica's outputs. Decisions about votes, epochs and history are
//! made elsewhere.

mod admission;
mod batch;
mod catch_up;
mod certificates;
pub mod directory;
mod election_auth;
pub mod election_link;
pub mod election_mesh;
mod flow_control;
mod fuzzy_snapshot;
mod held_requests;
pub mod history_reader;
mod image_source;
pub mod intake;
mod lag;
pub mod learner_dial;
pub mod learner_listener;
mod lease_connections;
pub mod link;
mod link_queue;
mod link_stats;
pub mod link_threads;
pub mod listeners;
mod log_cursor;
mod logged_run;
pub mod lost_txns;
pub mod members_file;
mod message_tracker;
mod observer_port;
pub mod options;
pub mod oracle;
pub mod outputs;
mod own_names;
mod permits;
pub mod poll_thread;
pub(crate) mod queries;
pub(crate) mod restore_barrier;
mod role_events;
pub mod shared;
pub mod snapshot_receiver;

pub use options::PeerOptions;
use oxkeeper_peer::handshake;
pub use oxkeeper_peer::{address, auth};
