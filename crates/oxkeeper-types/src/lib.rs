//! Small value types that all other Oxkeeper crates use.
//!
//! It defines typed numbers (ids, versions, codes) and validated values (paths, ACLs). It has no
//! wire formats (see `oxkeeper-proto`), files, sockets or clocks.
//!
//! Start with [`id`]: all numbers with a meaning have a newtype there.

#![forbid(unsafe_code)]

pub mod acl;
pub mod address;
#[doc(hidden)]
pub mod arena;
pub mod ensemble;
pub mod error;
pub mod history;
pub mod id;
#[doc(hidden)]
pub mod internal;
pub mod limits;
pub mod node;
pub mod op;
pub mod path;
pub mod persist;
pub mod release;
mod rng;
mod srvr;

pub use acl::{Acl, AclList, Id, Perms};
pub use error::ErrorCode;
pub use id::{ConnId, Epoch, Millis, ServerId, SessionId, Xid, Zxid};
pub use node::{CreateMode, Owner, Stat, StatPersisted};
pub use op::OpCode;
pub use path::PathError;
