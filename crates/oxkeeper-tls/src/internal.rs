//! What the server and `check --rollback` need. Not API.

pub use crate::context::loaded::SeparateStores;
pub use crate::store::rollback::{
    key_store_obstacle, repeated_subject, store_kind, store_obstacle,
};

/// Whether either side ended the connection with a TLS alert, which a port probe does not cause.
pub fn is_alert(error: &std::io::Error) -> bool {
    error.to_string().starts_with(crate::stream::ALERT_PREFIX)
}
