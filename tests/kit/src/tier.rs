//! How many rounds a test runs, and from which seed.
//!
//! `./test --ci` runs every scenario at its full size, but only small rounds of a random search. So a test uses
//! [`sized`] where more rounds repeat the same scenario, and [`scenario_size`] where a smaller number leaves a case out.

use std::env;

/// The rounds of a search: for `./test` and `./test --ci`, for `./test --all`, or for `./test --long`.
pub fn sized<T>(quick: T, all: T, long: T) -> T {
    if is_long() {
        long
    } else if is_search() {
        all
    } else {
        quick
    }
}

/// The size of a scenario: for `./test`, for `./test --ci` and `./test --all`, or for `./test --long`.
pub fn scenario_size<T>(quick: T, full: T, long: T) -> T {
    if is_long() {
        long
    } else if is_search() || env::var_os("SYNCLINE_CI").is_some() {
        full
    } else {
        quick
    }
}

/// Whether this run searches for new faults, with full rounds and fresh seeds.
pub fn is_search() -> bool {
    is_long() || env::var_os("SYNCLINE_ALL").is_some()
}

pub fn is_long() -> bool {
    env::var_os("SYNCLINE_LONG").is_some()
}

/// The value of `SYNCLINE_SEED`.
pub fn seed_asked_for() -> Option<u64> {
    let seed = env::var("SYNCLINE_SEED").ok()?;
    Some(seed.parse().expect("SYNCLINE_SEED is a number"))
}
