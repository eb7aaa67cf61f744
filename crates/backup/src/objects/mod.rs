//! Where objects are kept: a folder, or a bucket of S3, Google Cloud Storage or Azure.

#[cfg(feature = "cloud")]
mod bucket;
#[cfg(feature = "cloud")]
mod client;
#[cfg(feature = "cloud")]
mod download;
mod folder;
#[cfg(feature = "cloud")]
mod repeat;
mod seam;
#[cfg(feature = "cloud")]
mod silence;

use std::fmt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::Address;

pub(super) use seam::{Listed, Objects};

/// Ours, and those that other backup tools use.
const FAMILIAR_SCHEMES: &[&str] =
    &["s3", "gs", "az", "file", "abs", "azure", "b2", "gcs", "http", "https", "r2", "s3a", "sftp"];

/// Where a backup lies, as the operator wrote it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Place {
    Folder(PathBuf),
    /// The URL, which has no secret.
    Bucket(String),
}

impl Place {
    pub fn parse(text: &str) -> Result<Place> {
        let invalid = |why: &str| {
            let message = format!("{} is not a valid backup location: {why}", Address::new(text));
            Error::invalid(codes::BACKUP_PLACE_INVALID, message)
                .hint("write a folder, s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH")
        };
        if let Some(url) = mistyped_url(text) {
            let why = format!(
                "it could mean {} or the local folder ./{}",
                Address::new(&url),
                Address::new(text)
            );
            return Err(invalid(&why).hint(
                "Syncline 0.3.0 took it for the folder: to keep a backup that is there, put ./ in \
                 front; a bucket begins with s3://, gs:// or az://",
            ));
        }
        let address @ Address { rest, hosts: bucket, query, .. } = Address::new(text);
        let scheme = address.scheme.unwrap_or("file");
        if scheme == "file" {
            return if rest.is_empty() {
                Err(invalid("it is empty"))
            } else {
                Ok(Place::Folder(rest.into()))
            };
        }
        if !["s3", "gs", "az"].contains(&scheme) {
            return Err(invalid("its scheme is unknown"));
        }
        if address.may_have_login() {
            return Err(invalid("credentials come from the environment, not from the URL"));
        }
        if bucket.is_empty() {
            return Err(invalid("the bucket is missing"));
        }
        let is_known = |it: &str| it.starts_with("endpoint=") || it.starts_with("region=");
        if !query.is_empty() && (scheme != "s3" || !query.split('&').all(is_known)) {
            return Err(invalid("only s3:// takes parameters, and only `endpoint` and `region`"));
        }
        if !cfg!(feature = "cloud") {
            return Err(invalid("this program was built without the feature `cloud`"));
        }
        Ok(Place::Bucket(text.into()))
    }

    /// Whether `text` is neither a URL nor a mistyped one.
    pub fn is_path(text: &str) -> bool {
        !Address::new(text).is_url() && mistyped_url(text).is_none()
    }

    /// One path for all spellings of the location `text`, for comparing only. None if the location is invalid.
    ///
    /// It sends no request, so it does not see through a second mount or a host's second name.
    pub fn identity(text: &str) -> Option<PathBuf> {
        match Place::parse(text).ok()? {
            Place::Folder(path) => Some(resolve_links(&std::path::absolute(path).ok()?)),
            #[cfg(feature = "cloud")]
            Place::Bucket(url) => {
                Some(client::BucketSettings::resolve(&url).ok()?.identity().into())
            }
            #[cfg(not(feature = "cloud"))]
            Place::Bucket(_) => None,
        }
    }

    /// Checks a bucket's URL together with the environment. Needs no credentials, and sends no request.
    pub fn check_settings(&self) -> Result<()> {
        #[cfg(feature = "cloud")]
        if let Place::Bucket(url) = self {
            client::BucketSettings::resolve(url)?;
        }
        Ok(())
    }

    /// The text of a location below `parent`.
    pub fn below(parent: &str, name: &str) -> String {
        let join = |path: &str| format!("{}/{name}", path.trim_end_matches('/'));
        let address = Address::new(parent);
        if address.is_url() { address.with_base(&join(address.base)) } else { join(parent) }
    }

    /// The text of the location one folder above, if there is one.
    pub(crate) fn above(text: &str) -> Option<String> {
        match Place::parse(text).ok()? {
            Place::Folder(path) => {
                Some(resolve_links(&std::path::absolute(path).ok()?).parent()?.to_str()?.into())
            }
            Place::Bucket(url) => {
                let address = Address::new(&url);
                let (above, _) = address.base.trim_end_matches('/').rsplit_once('/')?;
                (!above.ends_with(":/")).then(|| address.with_base(above))
            }
        }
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

/// Like `canonicalize`, for a folder that may not exist yet.
fn resolve_links(path: &Path) -> PathBuf {
    let mut resolved = PathBuf::new();
    for part in path.components() {
        if part == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(part);
            resolved = resolved.canonicalize().unwrap_or(resolved);
        }
    }
    resolved
}

/// The URL that a text such as `s3:/bucket`, `s3:bucket` or `s3//bucket` probably means.
fn mistyped_url(text: &str) -> Option<String> {
    const SEPARATORS: [char; 5] = [':', ';', '/', '\\', ' '];
    let text = text.trim_start();
    let (scheme, rest) = text.split_at(text.find(SEPARATORS)?);
    let scheme = scheme.to_ascii_lowercase();
    let path = rest.trim_start_matches(SEPARATORS);
    let separator = &rest[..rest.len() - path.len()];
    let is_mistyped = FAMILIAR_SCHEMES.contains(&scheme.as_str())
        && !separator.starts_with("://")
        && (separator.contains([':', ';']) || separator.contains("//"));
    let root = if scheme == "file" && separator.ends_with('/') { "/" } else { "" };
    is_mistyped.then(|| format!("{scheme}://{root}{path}"))
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::Folder(path) => path.display().fmt(f),
            Place::Bucket(url) => f.write_str(Address::new(url).base),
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

    #[test]
    fn a_place_below_another_keeps_its_stored_spelling() {
        for (text, spelling) in [
            ("/mnt/me@host//", "/mnt/me@host/main"),
            ("file:///a://b", "file:///a://b/main"),
            ("s3://tenant:b?endpoint=http://h:1/", "s3://tenant:b/main?endpoint=http://h:1/"),
            ("az://$root/a%20b#c/?", "az://$root/a%20b#c/main?"),
        ] {
            assert_eq!(Place::below(text, "main"), spelling);
        }
    }
}
