//! Where objects are kept: a folder, or a bucket of S3, Google Cloud Storage or Azure.

#[cfg(feature = "cloud")]
mod bucket;
mod folder;
mod seam;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use crate::codes;
use crate::error::{Error, Result};
use crate::net::discreet;
pub(super) use seam::Objects;

/// Where a backup lies, as the operator wrote it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Place {
    Folder(PathBuf),
    /// The URL, which has no secret.
    Bucket(String),
}

impl Place {
    pub fn parse(text: &str) -> Result<Place> {
        let invalid = |why: &str| {
            let message = format!("{} is not a valid backup location: {why}", discreet(text));
            Error::invalid(codes::BACKUP_PLACE_INVALID, message)
                .hint("write a folder, s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH")
        };
        let Some((scheme, rest)) = text.split_once("://") else {
            return if text.is_empty() {
                Err(invalid("it is empty"))
            } else {
                Ok(Place::Folder(text.into()))
            };
        };
        if scheme == "file" {
            return Ok(Place::Folder(rest.into()));
        }
        if !["s3", "gs", "az"].contains(&scheme) {
            return Err(invalid("its scheme is unknown"));
        }
        if rest.contains('@') {
            return Err(invalid("credentials come from the environment, not from the URL"));
        }
        let (path, parameters) = rest.split_once('?').unwrap_or((rest, ""));
        if path.is_empty() || path.starts_with('/') {
            return Err(invalid("the bucket is missing"));
        }
        let is_known = |it: &str| it.starts_with("endpoint=") || it.starts_with("region=");
        if !parameters.is_empty() && (scheme != "s3" || !parameters.split('&').all(is_known)) {
            return Err(invalid("only s3:// takes parameters, and only `endpoint` and `region`"));
        }
        if !cfg!(feature = "cloud") {
            return Err(invalid("this program was built without the feature `cloud`"));
        }
        Ok(Place::Bucket(text.into()))
    }

    /// The text of a place below `parent`.
    pub fn below(parent: &str, name: &str) -> String {
        let query = parent.find('?').filter(|_| parent.contains("://"));
        let (path, query) = parent.split_at(query.unwrap_or(parent.len()));
        format!("{}/{name}{query}", path.trim_end_matches('/'))
    }

    /// Sends no request yet.
    pub(super) fn open(&self) -> Result<Arc<dyn Objects>> {
        match self {
            Place::Folder(path) => Ok(Arc::new(folder::Folder(path.clone()))),
            #[cfg(feature = "cloud")]
            Place::Bucket(url) => Ok(Arc::new(bucket::Bucket::open(url)?)),
            #[cfg(not(feature = "cloud"))]
            Place::Bucket(_) => unreachable!("`parse` refuses it"),
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::Folder(path) => path.display().fmt(f),
            Place::Bucket(url) => f.write_str(url.split('?').next().unwrap_or(url)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_with_a_secret_is_refused_without_repeating_it() {
        for text in ["s3://id:hunter2@bucket/x", "s3://bucket?secret=hunter2", "ftp://hunter2@x"] {
            let error = Place::parse(text).unwrap_err();
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn a_place_below_another_keeps_its_parameters() {
        assert_eq!(Place::below("s3://b/p/?region=x", "main"), "s3://b/p/main?region=x");
        assert_eq!(Place::below("what?", "main"), "what?/main");
    }
}
