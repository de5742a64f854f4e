//! Mutex locking without poison errors.

use oxkeeper_machine::sync::{Mutex, MutexGuard, PoisonError};

/// Ignores poisoning. A panic aborts the binary before it unwinds, and halts an embedded server,
/// which still needs its locks to shut down.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
