//! Recovery at start-up ([`startup`]), and from data that is lost, replaced, or belongs to another
//! history.
//!
//! `oxkeeper_replica::admission` decides which history wins. The other modules collect the evidence
//! and carry out the result:
//!
//! | Module | Job |
//! |---|---|
//! | [`identity`] | The `.history` file: which history this directory holds |
//! | [`anchor`] | Binds that file to the data |
//! | `continuity` | Finds transactions that are missing between two epochs |
//! | [`degraded`] | Starts a member that has lost synced data, without a vote |
//! | [`gap`] | Refills a gap in the log from a peer |
//! | [`rollback`] | Lets members vote again after all were restored from a copy |
//! | [`restore`] | Replaces the history with a tree from a backup |
//! | [`replaced`] | Keeps what a leader, a restore or the operator replaces |
//! | [`accept_loss`] | Gives up the unreadable end of a history on the operator's command |
//! | [`resolve`] | Keeps or discards a history on the operator's command, also while running |

pub mod accept_loss;
pub mod anchor;
mod continuity;
pub mod degraded;
pub mod gap;
pub(crate) mod history_file;
pub mod identity;
pub(crate) mod marker;
pub(crate) mod pairing;
pub mod replaced;
pub mod resolve;
pub mod restore;
pub mod rollback;
pub mod startup;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::decision;
