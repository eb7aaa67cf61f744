//! The preload shim of `tests/shim`, which delays and fails disk calls, redirects connections and shifts the clock.

use std::process::Command;
use std::sync::LazyLock;

/// The value for `LD_PRELOAD`. The first use compiles the shim if its source has changed.
pub static SHIM: LazyLock<String> = LazyLock::new(|| {
    let output = Command::new(super::repository("tests/shim/build")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
});
