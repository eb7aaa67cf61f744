//! How many rounds a test runs, and from which seed.

use std::env;

/// The count for `./test`, for `./test --all` (`SYNCLINE_ALL=1`), or for `./test --long` (`SYNCLINE_LONG=1`).
pub fn sized<T>(quick: T, all: T, long: T) -> T {
    if is_long() {
        long
    } else if env::var_os("SYNCLINE_ALL").is_some() {
        all
    } else {
        quick
    }
}

pub fn is_long() -> bool {
    env::var_os("SYNCLINE_LONG").is_some()
}

/// The value of `SYNCLINE_SEED`.
pub fn seed_asked_for() -> Option<u64> {
    let seed = env::var("SYNCLINE_SEED").ok()?;
    Some(seed.parse().expect("SYNCLINE_SEED is a number"))
}
