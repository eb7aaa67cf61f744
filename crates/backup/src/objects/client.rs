//! Builds the library's client for a bucket, from its URL and the environment.
//!
//! S3 takes its credentials as queues on SQS do. All other settings are the library's own variables of the environment.
//! The library panics at the first request if a setting does not fit into a URL or a header, so they are checked here.
//!
//! No one form of request suits every S3-compatible store. A bucket with Object Lock demands a checksum header, for
//! example, which some other stores reject. So a client begins with the common form, and learns its [`Dialect`] from
//! refusals.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use object_store::aws::{
    AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, Checksum, S3ConditionalPut,
};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{
    ClientConfigKey, CredentialProvider, Error as StoreError, ObjectStore, RetryConfig,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::aws::{Credentials, profile_region, variable};
use syncline_base::net::{Address, decoded};
use tokio::sync::Mutex;

use super::silence::SILENCE_LIMIT;

/// An upload or a download may take any time. Only [`SILENCE_LIMIT`] ends it.
const REQUEST_TIMEOUT: &str = "30d";

/// Well above the 1,024 bytes of an object's key, and below what the HTTP client takes.
const MAX_URL_BYTES: usize = 8 << 10;

/// Finding credentials can run a program, and a store may refuse one kind of request for good.
const MIN_CLIENT_AGE: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(super) struct Client {
    pub store: Arc<dyn ObjectStore>,
    dialect: Dialect,
    built_at: Instant,
}

/// How an S3-compatible store differs from the common form.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Dialect {
    /// Backblaze B2 answers a conditional write with status 501.
    lacks_conditional_writes: bool,
    /// A bucket with Object Lock takes no upload without a checksum.
    needs_checksums: bool,
    /// The profile may be meant for other work. Then `us-east-1` is tried, with which 0.3.0 reached the bucket.
    rejects_profile_region: bool,
    /// Every store can delete single objects, so only a client for many of them has this.
    deletes_in_bulk: bool,
}

impl Dialect {
    /// The library gives a refusal's status and body only as text.
    fn after(mut self, refusal: &str) -> Dialect {
        let mentions = |phrases: &[&str]| phrases.iter().any(|phrase| refusal.contains(phrase));
        self.lacks_conditional_writes |= mentions(&["501 Not Implemented"]);
        self.needs_checksums |= mentions(&["Content-MD5", "MissingContentMD5"]);
        self.rejects_profile_region |= mentions(&[
            "incorrectly configured region",
            "AuthorizationHeaderMalformed",
            "IllegalLocationConstraint",
            "InvalidRegion",
        ]);
        self
    }
}

/// Checked settings, from which a client can be built.
pub(super) struct BucketSettings {
    /// The URL without parameters.
    pub url: String,
    prefix: Path,
    service: Service,
}

enum Service {
    /// `profile_region` is only set if nothing else names a region.
    S3 {
        builder: Box<AmazonS3Builder>,
        profile_region: Option<String>,
    },
    Google(Box<GoogleCloudStorageBuilder>),
    Azure(Box<MicrosoftAzureBuilder>),
}

impl BucketSettings {
    /// Needs no credentials, and sends no request.
    pub fn resolve(url: &str) -> Result<BucketSettings> {
        let Address { base: url, scheme, hosts: bucket, path, query, .. } = Address::new(url);
        if url.len() > MAX_URL_BYTES {
            return Err(invalid(url, "it is too long"));
        }
        check_name(url, "bucket", bucket)?;
        let prefix = Path::parse(path).map_err(|why| invalid(url, why))?;
        let service = match scheme {
            Some("s3") => s3(url, bucket, &decoded(query).map_err(|why| invalid(url, why))?)?,
            Some("gs") => google(bucket),
            _ => azure(url, bucket)?,
        };
        Ok(BucketSettings { url: url.trim_end_matches('/').to_owned(), prefix, service })
    }

    /// The server, the bucket and the prefix. All of AWS counts as one server.
    pub fn identity(&self) -> String {
        let endpoint = match &self.service {
            Service::S3 { builder, .. } => builder.get_config_value(&AmazonS3ConfigKey::S3Endpoint),
            Service::Google(_) | Service::Azure(_) => None,
        };
        let server = endpoint.and_then(|text| {
            let url = reqwest::Url::parse(&text).ok()?;
            let host = url.host_str().filter(|host| !host.ends_with(".amazonaws.com"))?;
            Some(format!("{host}:{}{}/", url.port().unwrap_or_default(), url.path()))
        });
        server.unwrap_or_default() + &self.url
    }

    pub fn client(&self) -> Result<Client, StoreError> {
        self.build(Dialect::default())
    }

    /// A client that avoids the `refusal` which `client` got. If there is none, it returns the refusal.
    pub fn adapt(&self, client: &Client, refusal: StoreError) -> Result<Client, StoreError> {
        let dialect = client.dialect.after(&refusal.to_string());
        if dialect == client.dialect {
            return Err(refusal);
        }
        tracing::debug!(location = %self.url, ?dialect, %refusal, "adapting requests to the store");
        self.build(dialect)
    }

    /// A client that reads its credentials again, if `refusal` may be about those. Otherwise it returns the refusal.
    pub fn log_in_again(&self, client: &Client, refusal: StoreError) -> Result<Client, StoreError> {
        const SIGNS: [&str; 6] = [
            "401 Unauthorized",
            "403 Forbidden",
            "ExpiredToken",
            "InvalidToken",
            "TokenRefreshRequired",
            "invalid_grant",
        ];
        let text = refusal.to_string();
        if client.built_at.elapsed() < MIN_CLIENT_AGE
            || !SIGNS.iter().any(|sign| text.contains(sign))
        {
            return Err(refusal);
        }
        self.build(client.dialect).map_err(|_| refusal)
    }

    /// A store that deletes many objects with one request.
    pub fn for_bulk_deletes(&self, client: &Client) -> Result<Arc<dyn ObjectStore>, StoreError> {
        Ok(self.build(Dialect { deletes_in_bulk: true, ..client.dialect })?.store)
    }

    fn build(&self, dialect: Dialect) -> Result<Client, StoreError> {
        // The library's HTTP client takes the provider of the process.
        let _ = syncline_base::net::crypto_provider().install_default();
        let store: Arc<dyn ObjectStore> = match &self.service {
            Service::S3 { builder, profile_region } => {
                let mut builder = AmazonS3Builder::clone(builder)
                    .with_disable_bulk_delete(!dialect.deletes_in_bulk)
                    .with_credentials(Arc::new(SharedCredentials::default()));
                if dialect.lacks_conditional_writes {
                    builder = builder.with_conditional_put(S3ConditionalPut::Disabled);
                }
                if dialect.needs_checksums {
                    builder = builder.with_checksum_algorithm(Checksum::SHA256);
                }
                if let Some(region) = profile_region
                    && !dialect.rejects_profile_region
                {
                    builder = builder.with_region(region);
                }
                Arc::new(builder.build()?)
            }
            Service::Google(builder) => Arc::new(builder.clone().build()?),
            Service::Azure(builder) => Arc::new(builder.clone().build()?),
        };
        Ok(Client {
            store: Arc::new(PrefixStore::new(store, self.prefix.clone())),
            dialect,
            built_at: Instant::now(),
        })
    }
}

/// Few retries, so that a failure soon shows in `status`. The shipper has a backoff of its own.
fn retries() -> RetryConfig {
    RetryConfig { max_retries: 4, retry_timeout: Duration::from_secs(30), ..RetryConfig::default() }
}

fn s3(url: &str, bucket: &str, parameters: &str) -> Result<Service> {
    let parameter = |name: &str| parameters.rsplit('&').find_map(|it| it.strip_prefix(name));
    let mut builder = AmazonS3Builder::from_env()
        .with_bucket_name(bucket)
        .with_retry(retries())
        .with_config(AmazonS3ConfigKey::Client(ClientConfigKey::Timeout), REQUEST_TIMEOUT)
        .with_http_connector(SILENCE_LIMIT);

    if let Some(region) = parameter("region=") {
        builder = builder.with_region(region);
    }
    let named_region = builder.get_config_value(&AmazonS3ConfigKey::Region);
    let profile_region = if named_region.is_none() { profile_region() } else { None };
    let region = named_region.as_deref().or(profile_region.as_deref()).unwrap_or("us-east-1");
    check_name(url, "region", region)?;

    if let Some(endpoint) = s3_endpoint(url, parameter("endpoint="))? {
        // An operator who names an http:// endpoint means it.
        if Address::new(&endpoint).scheme == Some("http") {
            builder = builder.with_allow_http(true);
        }
        builder = builder.with_config(AmazonS3ConfigKey::S3Endpoint, endpoint);
    } else if !is_http_url(&format!("https://{bucket}.s3.{region}.amazonaws.com")) {
        return Err(invalid(url, "its bucket and region do not form a host name"));
    }
    Ok(Service::S3 { builder: Box::new(builder), profile_region })
}

/// The endpoint of an S3-compatible store, or none for AWS.
///
/// Two settings of one rank must agree. In 0.3.0, `AWS_ENDPOINT_URL_S3` overrode the URL, so obeying the URL now would
/// lead an existing installation to an empty location, from which `if-empty` starts an empty database.
fn s3_endpoint(url: &str, parameter: Option<&str>) -> Result<Option<String>> {
    let from_environment = |name: &'static str| Some((name, std::env::var(name).ok()?));
    let ranks = [
        [
            parameter.map(|it| ("?endpoint=", it.to_owned())),
            from_environment("AWS_ENDPOINT_URL_S3"),
        ],
        [from_environment("AWS_ENDPOINT_URL"), from_environment("AWS_ENDPOINT")],
    ];
    for rank in ranks {
        for (origin, endpoint) in rank.iter().flatten() {
            check_endpoint(url, origin, endpoint)?;
        }
        if let [Some((origin, one)), Some((other_origin, other))] = &rank
            && one.trim_end_matches('/') != other.trim_end_matches('/')
        {
            let message = format!(
                "{url} is ambiguous: {origin} names the store {}, but {other_origin} names {}",
                Address::new(one),
                Address::new(other)
            );
            return Err(Error::invalid(codes::BACKUP_PLACE_INVALID, message).hint(
                "keep the setting whose store has your backup, and remove the other; Syncline 0.3.0 \
                 wrote to AWS_ENDPOINT_URL_S3 if that was set",
            ));
        }
        if let Some((_, endpoint)) = rank.into_iter().flatten().next() {
            return Ok(Some(endpoint));
        }
    }
    Ok(None)
}

fn google(bucket: &str) -> Service {
    let builder = GoogleCloudStorageBuilder::from_env()
        .with_bucket_name(bucket)
        .with_retry(retries())
        .with_config(GoogleConfigKey::Client(ClientConfigKey::Timeout), REQUEST_TIMEOUT)
        .with_http_connector(SILENCE_LIMIT);
    Service::Google(Box::new(builder))
}

fn azure(url: &str, container: &str) -> Result<Service> {
    for name in ["AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT", "AZURITE_BLOB_STORAGE_URL"] {
        if let Some(endpoint) = variable(name) {
            check_endpoint(url, name, &endpoint)?;
        }
    }
    let builder = MicrosoftAzureBuilder::from_env()
        .with_container_name(container)
        .with_retry(retries())
        .with_config(AzureConfigKey::Client(ClientConfigKey::Timeout), REQUEST_TIMEOUT)
        .with_http_connector(SILENCE_LIMIT);
    Ok(Service::Azure(Box::new(builder)))
}

/// Ceph has buckets such as `tenant:name`, and Azure has the container `$root`.
fn check_name(url: &str, what: &str, name: &str) -> Result<()> {
    match name.chars().find(|it| !it.is_ascii_alphanumeric() && !"-._:$%".contains(*it)) {
        Some(wrong) => Err(invalid(url, format_args!("the name of its {what} contains {wrong:?}"))),
        None => Ok(()),
    }
}

fn check_endpoint(url: &str, origin: &str, endpoint: &str) -> Result<()> {
    if is_http_url(endpoint) {
        return Ok(());
    }
    let why = format!("{origin} is {:?}, which is not the URL of a server", Address::new(endpoint));
    Err(invalid(url, why).hint("write the endpoint as https://HOST or http://HOST:PORT"))
}

/// The library uses both parsers, and each accepts texts that the other does not.
fn is_http_url(text: &str) -> bool {
    text.len() <= MAX_URL_BYTES
        && !text.contains(['?', '#'])
        && reqwest::Url::parse(text).is_ok()
        && text
            .parse::<hyper::Uri>()
            .is_ok_and(|it| matches!(it.scheme_str(), Some("http" | "https")))
}

fn invalid(url: &str, why: impl fmt::Display) -> Error {
    let message = format!("{url} is not a valid backup location: {why}");
    Error::invalid(codes::BACKUP_PLACE_INVALID, message)
        .hint("check the URL, and the store's variables in the environment")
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
        if key.session_token.iter().chain([&key.id]).any(|it| it.contains(char::is_control)) {
            return Err(failed("the access key or the session token contains a line break or another control character".into()));
        }
        Ok(Arc::new(AwsCredential {
            key_id: key.id,
            secret_key: key.secret,
            token: key.session_token,
        }))
    }
}
