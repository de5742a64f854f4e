//! The integration tests form one target, so that they are compiled and linked once.

mod accept_loss;
mod continuity;
mod crash;
mod degraded;
mod golden;
mod history;
mod legacy;
mod recovery;
mod server;
mod upload;
