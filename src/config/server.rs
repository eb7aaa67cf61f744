//! Maps the URL of a backing server to its store implementation.

use std::sync::Arc;

use crate::error::Result;
use crate::store::ServerPlace;

/// Parses a URL without connecting.
#[cfg(feature = "postgres")]
pub fn server_place(url: &str) -> Result<Arc<dyn ServerPlace>> {
    Ok(Arc::new(crate::store::postgres::PostgresPlace::read(url)?))
}

/// Parses a URL without connecting.
#[cfg(not(feature = "postgres"))]
pub fn server_place(_url: &str) -> Result<Arc<dyn ServerPlace>> {
    use crate::error::Error;
    Err(Error::invalid("POSTGRES_NOT_BUILT", "this build cannot speak to PostgreSQL")
        .hint("build Syncline with its feature `postgres`, which is on by default"))
}
