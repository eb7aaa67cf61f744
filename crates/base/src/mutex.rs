//! Locking without poison.

use std::sync::{Mutex, MutexGuard};

/// Locks, and goes on after a panic elsewhere: what these mutexes guard is replaced whole.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
}
