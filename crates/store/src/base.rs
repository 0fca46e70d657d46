//! Building blocks of every backend: errors, the data folder and checksummed values.

pub mod catalog;
pub(crate) mod error;
pub mod files;
pub(crate) mod folder;
pub(crate) mod rollback;
#[cfg(feature = "redb")]
pub(crate) mod seal;
pub(crate) mod space;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Ignores poisoning: no critical section panics between two related writes.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
