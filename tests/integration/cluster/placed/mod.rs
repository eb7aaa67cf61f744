//! Databases that are created at run time. `cli::database` has their commands.

mod agreement;
mod budgets;
mod closing;
mod dropping;
mod feed;
mod filling;
mod findings;
mod limits;
mod losses;
mod lost_files;
mod moving;
mod relayed;
mod restarts;

/// Copies close soon, so that a test meets them open and closed.
const BRIEF: &str = "[template]\nclose_after = '1s'\n";

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, String>, part: &str) {
    let refusal = result.unwrap_err();
    assert!(refusal.contains(part), "{part} is not in {refusal}");
}
