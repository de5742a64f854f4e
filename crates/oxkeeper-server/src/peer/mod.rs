//! Connections to the other servers of an ensemble, on the election port and the quorum port.
//!
//! | Module | Job |
//! |---|---|
//! | `election` | Votes, and the other exchanges on the election port |
//! | `quorum` | The links between a leader and its learners |
//! | `catch_up` | Logs and snapshots for a member that is behind |
//! | [`poll_thread`] | Polls the listeners and all election connections |
//! | [`listeners`] | Binds both ports |
//! | `own_names` | Notices a change of this server's IP address |
//! | [`auth`] | SASL between servers |
//! | [`shared`] | State shared by the peer threads |
//! | [`directory`] | The members' current addresses |
//! | [`members_file`] | Stores the dynamic configuration |
//!
//! [`outputs::Peers`] executes the replica's outputs. Decisions about votes, epochs and history are
//! made elsewhere.

pub(crate) mod catch_up;
mod certificates;
pub mod directory;
pub(crate) mod election;
pub mod listeners;
pub mod members_file;
pub mod options;
pub mod oracle;
pub mod outputs;
mod own_names;
pub mod poll_thread;
pub(crate) mod quorum;
pub mod shared;

pub use options::PeerOptions;
use oxkeeper_peer::handshake;
pub use oxkeeper_peer::{address, auth};

// The released paths.
pub use catch_up::{history_reader, lost_txns, snapshot_receiver};
pub use election::{election_link, election_mesh};
pub use quorum::{intake, learner_dial, learner_listener, link, link_threads};
