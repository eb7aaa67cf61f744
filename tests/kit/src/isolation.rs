//! A process of its own for a test that looks at its process: memory, open files, or the metrics recorder.

use std::process::Command;
use std::{env, thread};

/// Set for the child process.
const ISOLATED: &str = "SYNCLINE_TEST_ISOLATED";

/// Runs the calling test again, alone in a child process, and returns true once it has passed there. In that child it
/// returns false. So a test begins with `if ran_in_own_process() { return; }`.
#[must_use]
pub fn ran_in_own_process() -> bool {
    if env::var_os(ISOLATED).is_some() {
        return false;
    }
    // The harness names each test's thread after the test.
    let test = thread::current().name().expect("this is the test's own thread").to_owned();
    let output = Command::new(env::current_exe().unwrap())
        .args(["--exact", &test, "--include-ignored"])
        .env(ISOLATED, "1")
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && printed.contains("ok. 1 passed"), "{printed}{errors}");
    true
}
