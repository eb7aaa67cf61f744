//! Maps the URL of a backing server to its store implementation.

use std::sync::Arc;

use syncline_base::error::Result;
use syncline_base::reloading::SecretFile;
use syncline_store::ServerPlace;

/// Parses a URL without connecting.
pub(crate) fn server_place(url: &str) -> Result<Arc<dyn ServerPlace>> {
    server_place_from(url, None)
}

/// The same for a URL that may have been read from a file.
#[cfg(feature = "postgres")]
pub(super) fn server_place_from(
    url: &str,
    file: Option<SecretFile>,
) -> Result<Arc<dyn ServerPlace>> {
    Ok(Arc::new(syncline_store::postgres::PostgresPlace::read(url)?.url_file(file)))
}

#[cfg(not(feature = "postgres"))]
pub(super) fn server_place_from(_: &str, _: Option<SecretFile>) -> Result<Arc<dyn ServerPlace>> {
    use syncline_base::error::Error;
    Err(Error::invalid(
        syncline_base::codes::POSTGRES_NOT_BUILT,
        "this build cannot speak to PostgreSQL",
    )
    .hint("build Syncline with its feature `postgres`, which is on by default"))
}
