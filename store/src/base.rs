//! Building blocks of every backend: errors, the data folder and record encodings.

pub(crate) mod error;
pub mod files;
pub(crate) mod folder;
pub(crate) mod record;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// What is behind the stores' locks is whole: nothing there panics between two writes to it.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
