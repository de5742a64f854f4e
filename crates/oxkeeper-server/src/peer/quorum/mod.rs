//! The links between a leader and its learners. [`link`] is the sending half of one, [`intake`] its
//! receiving half, and [`link_threads`] runs both.

mod batch;
mod buffer_density;
pub(super) mod flow_control;
mod held_requests;
pub mod intake;
pub mod learner_dial;
pub mod learner_listener;
pub mod link;
mod link_queue;
mod link_stats;
pub mod link_threads;
mod message_tracker;
pub(super) mod observer_port;
pub(super) mod own_lag;
mod permits;
mod uncommitted;
