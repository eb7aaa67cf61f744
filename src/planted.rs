//! Bugs planted on purpose, so that the checkers can show that they catch them.
//!
//! Built only with the feature `planted`, which debug builds in Syncline's checkout have (see `build.rs`), and chosen by the
//! environment variable `SYNCLINE_PLANT`.
//! The same builds have points at which `tests/logs` can pause `sync --log`.

use std::fmt::Display;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::OnceLock;

/// Whether the bug called `name` is planted in this process.
pub(crate) fn planted(name: &str) -> bool {
    static PLANTED: OnceLock<Option<String>> = OnceLock::new();
    PLANTED.get_or_init(|| std::env::var("SYNCLINE_PLANT").ok()).as_deref() == Some(name)
}

/// The connection to the test that steps this process, whose socket `SYNCLINE_AUDIT` names.
fn auditor() -> Option<&'static UnixStream> {
    static AUDITOR: OnceLock<Option<UnixStream>> = OnceLock::new();
    let connect = |path| UnixStream::connect(path).expect("a test listens at SYNCLINE_AUDIT");
    AUDITOR.get_or_init(|| std::env::var_os("SYNCLINE_AUDIT").map(connect)).as_ref()
}

/// Whether a test decides when each round runs.
pub(crate) fn is_stepped() -> bool {
    auditor().is_some()
}

/// Waits until the stepping test lets the process pass `point`.
pub(crate) fn pause(point: &str) {
    pause_with(point, &"null");
}

/// Like [`pause`], and hands `details`, which are JSON, to the test.
pub(crate) fn pause_with(point: &str, details: &dyn Display) {
    let Some(mut auditor) = auditor() else { return };
    let line = format!("[{point:?}, {details}]\n");
    // A test closes the connection to let the process run freely.
    let _ = auditor.write_all(line.as_bytes()).and_then(|()| auditor.read_exact(&mut [0]));
}
