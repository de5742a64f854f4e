//! The only locks and atomics that `combiner`, `read_barrier` and `state` may use. Their model
//! checks replace this module with loom's types.

pub(crate) use oxkeeper_machine::sync::atomic::{AtomicBool, AtomicU64, Ordering};
pub(crate) use oxkeeper_machine::sync::{
    Condvar, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard,
};
