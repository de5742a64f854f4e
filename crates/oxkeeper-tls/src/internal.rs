//! What the `oxkeeper` binary needs for `check --rollback`. Not API.

pub use crate::store::rollback::{key_store_obstacle, store_kind, store_obstacle};
