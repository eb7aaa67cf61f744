//! TLS to the server, by rustls with ring.
//!
//! Left out: revocation lists.

use crate::codes;
use crate::error::Error;

/// The error of a server that cannot prove who it is.
pub fn untrusted(what: impl std::fmt::Display) -> Error {
    Error::invalid(codes::POSTGRES_TLS_REFUSED, format!("PostgreSQL cannot be trusted: {what}"))
        .hint("`sslrootcert` in the URL names a PEM file with the certificates to trust")
}
