//! When the certificates in use expire. The recorder belongs to the process, so a node's are rendered here.

use std::fmt::Write;
use std::time::{SystemTime, UNIX_EPOCH};

use super::followers::head;

const EXPIRY: &str = "syncline_certificate_expiry_timestamp_seconds";

/// The first expiry in `tls.cert`, and in `tls.ca`.
pub(super) fn render(text: &mut String, cert: Option<SystemTime>, ca: Option<SystemTime>) {
    if cert.is_none() && ca.is_none() {
        return;
    }
    head(text, EXPIRY);
    for (file, expires) in [("cert", cert), ("ca", ca)] {
        let Some(expires) = expires else { continue };
        let seconds = expires.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let _ = writeln!(text, "{EXPIRY}{{file=\"{file}\"}} {seconds}");
    }
}
