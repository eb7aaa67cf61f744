//! Objects in a cloud's store, through the library `object_store`.
//!
//! S3 takes its credentials as queues on SQS do. All other settings are the library's own variables of the environment.

use std::fmt;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{
    ClientConfigKey, CredentialProvider, Error as StoreError, MultipartUpload, ObjectStore,
    ObjectStoreExt, PutMode, PutPayload, RetryConfig,
};
use tokio::sync::Mutex;

use super::seam::{Objects, unavailable};
use crate::backup::scratch::scratch_failed;
use crate::error::{Error, Result};
use crate::net::aws::Credentials;
use crate::net::{decoded, run_blocking};

/// The smallest part that S3 takes. It allows 10,000 parts, so they double after each thousand.
const PART: u64 = 5 << 20;

/// The deadline is for silence, which includes the upload of one part. A whole download may take any time.
const TIMEOUTS: [(ClientConfigKey, &str); 2] =
    [(ClientConfigKey::ReadTimeout, "2m"), (ClientConfigKey::Timeout, "30d")];

pub(super) struct Bucket {
    store: Box<dyn ObjectStore>,
    /// The URL without parameters.
    url: String,
}

impl Bucket {
    pub fn open(url: &str) -> Result<Bucket> {
        // The library's HTTP client takes the provider of the process.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let (url, parameters) = url.split_once('?').unwrap_or((url, ""));
        let (scheme, rest) = url.split_once("://").expect("`Place::parse` has checked it");
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let failed = |why: &dyn fmt::Display| unavailable(url, "opened", why);
        let store = match scheme {
            "s3" => open_s3(bucket, &decoded(parameters).map_err(|why| failed(&why))?),
            "gs" => open_gcs(bucket),
            _ => open_azure(bucket),
        };
        let store = store.map_err(|error| failed(&error))?;
        let prefix = Path::parse(prefix).map_err(|error| failed(&error))?;
        let store = Box::new(PrefixStore::new(store, prefix));
        Ok(Bucket { store, url: url.trim_end_matches('/').to_owned() })
    }

    fn failed(&self, name: &str, action: &str, error: &StoreError) -> Error {
        unavailable(format_args!("{}/{name}", self.url), action, error)
    }

    async fn put_small(&self, path: &Path, payload: PutPayload) -> Result<(), StoreError> {
        match self.store.put_opts(path, payload.clone(), PutMode::Create.into()).await {
            Ok(_) | Err(StoreError::AlreadyExists { .. }) => Ok(()),
            // Conditional writes are switched off for a store that lacks them.
            Err(StoreError::NotImplemented { .. }) => self.store.put(path, payload).await.map(drop),
            Err(error) => Err(error),
        }
    }

    fn put_parts(
        &self,
        name: &str,
        upload: &mut dyn MultipartUpload,
        mut part: Vec<u8>,
        content: &mut dyn Read,
    ) -> Result<()> {
        let failed = |error| self.failed(name, "written", &error);
        let mut count = 0;
        while !part.is_empty() {
            run_blocking(upload.put_part(part.into())).map_err(failed)?;
            count += 1;
            part = read_part(content, PART << (count / 1000))?;
        }
        run_blocking(upload.complete()).map(drop).map_err(failed)
    }
}

impl Objects for Bucket {
    fn list(&self) -> Result<Vec<(String, u64)>> {
        let names = self.store.list(None).map_ok(|it| (it.location.to_string(), it.size));
        run_blocking(names.try_collect()).map_err(|error| self.failed("", "listed", &error))
    }

    fn get(&self, name: &str) -> Result<Option<Box<dyn Read + Send>>> {
        match run_blocking(self.store.get(&name.into())) {
            Ok(found) => Ok(Some(Box::new(Download {
                chunks: found.into_stream().fuse().boxed(),
                unread: Bytes::new(),
                url: format!("{}/{name}", self.url),
            }))),
            Err(StoreError::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.failed(name, "read", &error)),
        }
    }

    fn put(&self, name: &str, content: &mut dyn Read) -> Result<()> {
        let failed = |error| self.failed(name, "written", &error);
        let path = Path::from(name);
        let first = read_part(content, PART)?;
        if (first.len() as u64) < PART {
            return run_blocking(self.put_small(&path, first.into())).map_err(failed);
        }
        // An upload in parts cannot be conditional.
        match run_blocking(self.store.head(&path)) {
            Ok(_) => return Ok(()),
            Err(StoreError::NotFound { .. }) => {}
            Err(error) => return Err(failed(error)),
        }
        let mut upload = run_blocking(self.store.put_multipart(&path)).map_err(failed)?;
        let uploaded = self.put_parts(name, &mut *upload, first, content);
        if uploaded.is_err() {
            let _ = run_blocking(upload.abort());
        }
        uploaded
    }

    fn delete(&self, name: &str) -> Result<()> {
        match run_blocking(self.store.delete(&name.into())) {
            Ok(()) | Err(StoreError::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.failed(name, "deleted", &error)),
        }
    }
}

fn read_part(content: &mut dyn Read, size: u64) -> Result<Vec<u8>> {
    let mut part = Vec::new();
    content.take(size).read_to_end(&mut part).map_err(scratch_failed)?;
    Ok(part)
}

struct Download {
    chunks: BoxStream<'static, Result<Bytes, StoreError>>,
    unread: Bytes,
    url: String,
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() {
            let Some(chunk) = run_blocking(self.chunks.next()) else { return Ok(0) };
            self.unread =
                chunk.map_err(|it| io::Error::other(unavailable(&self.url, "read", it)))?;
        }
        (&mut self.unread).reader().read(buffer)
    }
}

/// Few retries, so that a failure soon shows in `status`. The shipper has a backoff of its own.
fn retries() -> RetryConfig {
    RetryConfig { max_retries: 4, retry_timeout: Duration::from_secs(30), ..RetryConfig::default() }
}

fn open_s3(bucket: &str, parameters: &str) -> Result<Arc<dyn ObjectStore>, StoreError> {
    let mut builder = AmazonS3Builder::from_env()
        .with_bucket_name(bucket)
        .with_credentials(Arc::new(SharedCredentials::default()))
        .with_disable_bulk_delete(true)
        .with_retry(retries());
    for parameter in parameters.split('&') {
        match parameter.split_once('=') {
            Some(("region", region)) => builder = builder.with_region(region),
            Some(("endpoint", url)) => builder = builder.with_endpoint(url),
            _ => {}
        }
    }
    // An operator who names an http:// endpoint means it.
    let endpoint = builder.get_config_value(&AmazonS3ConfigKey::Endpoint);
    if endpoint.is_some_and(|url| url.starts_with("http://")) {
        builder = builder.with_allow_http(true);
    }
    for (key, value) in TIMEOUTS {
        builder = builder.with_config(AmazonS3ConfigKey::Client(key), value);
    }
    Ok(Arc::new(builder.build()?))
}

fn open_gcs(bucket: &str) -> Result<Arc<dyn ObjectStore>, StoreError> {
    let mut builder =
        GoogleCloudStorageBuilder::from_env().with_bucket_name(bucket).with_retry(retries());
    for (key, value) in TIMEOUTS {
        builder = builder.with_config(GoogleConfigKey::Client(key), value);
    }
    Ok(Arc::new(builder.build()?))
}

fn open_azure(container: &str) -> Result<Arc<dyn ObjectStore>, StoreError> {
    let mut builder =
        MicrosoftAzureBuilder::from_env().with_container_name(container).with_retry(retries());
    for (key, value) in TIMEOUTS {
        builder = builder.with_config(AzureConfigKey::Client(key), value);
    }
    Ok(Arc::new(builder.build()?))
}

/// The library's own chain does not read profiles.
#[derive(Default)]
struct SharedCredentials(Mutex<Option<Credentials>>);

impl fmt::Debug for SharedCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

#[async_trait::async_trait]
impl CredentialProvider for SharedCredentials {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> Result<Arc<AwsCredential>, StoreError> {
        let failed = |why: String| StoreError::Generic { store: "s3", source: why.into() };
        let mut known = self.0.lock().await;
        let credentials = match &mut *known {
            Some(credentials) => credentials,
            unknown => unknown.insert(Credentials::find().await.map_err(failed)?),
        };
        credentials.renew_if_due().await.map_err(failed)?;
        let key = credentials.key().clone();
        Ok(Arc::new(AwsCredential {
            key_id: key.id,
            secret_key: key.secret,
            token: key.session_token,
        }))
    }
}
