//! The stages of a request. Each has its own type, so that an uncommitted transaction cannot be
//! applied.
//!
//! | Stage | Input | Output | Location |
//! |---|---|---|---|
//! | route | op number | read, submit, auth or refusal | [`route`], called by the I/O layer |
//! | order | a connection's requests | the next runnable one | `oxkeeper-server` |
//! | prep | [`crate::Submitted`] | [`prep::Prepared`]; an error transaction if refused | [`prep`] |
//! | log | `Persist::Append` | `Persisted` | storage |
//! | commit | `Persisted`, or a quorum's ACKs | committed transactions in zxid order | [`flight`] |
//! | apply | committed transaction | `Applied` and `Change`s | `oxkeeper_tree::Tree::apply` |
//! | notify | changes | watch events | [`crate::watch`] |
//! | reply | applied result | response frame | [`reply`] |

pub mod flight;
mod keeper;
pub mod prep;
pub mod reply;
pub mod route;
pub mod snapshot_policy;
pub(crate) mod writes;
