//! Keeps an access key, and renews it before it expires, or when its file changes.

use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

/// AWS offers a role's next key at least so long before the last one expires.
const RENEW_BEFORE: Duration = Duration::from_secs(300);
/// While the old key still works, a renewal is tried no more often, and takes no longer.
const RENEW_EVERY: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub struct AccessKey {
    pub id: String,
    pub secret: String,
    pub session_token: Option<String>,
    pub expires: Option<SystemTime>,
}

impl AccessKey {
    fn time_left(&self) -> Duration {
        let Some(expires) = self.expires else { return Duration::MAX };
        expires.duration_since(SystemTime::now()).unwrap_or_default()
    }
}

type FileTimes = [Option<SystemTime>; 2];

fn file_times() -> FileTimes {
    [("AWS_SHARED_CREDENTIALS_FILE", "credentials"), ("AWS_CONFIG_FILE", "config")].map(
        |(name, default)| {
            let path = variable(name).map(PathBuf::from);
            let path =
                path.or_else(|| Some(PathBuf::from(variable("HOME")?).join(".aws").join(default)))?;
            path.metadata().ok()?.modified().ok()
        },
    )
}

pub struct Credentials {
    key: AccessKey,
    looked_at: Instant,
    /// When the files with profiles were last written, as of before the key was read. None for a given key.
    files: Option<FileTimes>,
}

impl Credentials {
    pub fn of(key: AccessKey) -> Credentials {
        Credentials { key, looked_at: Instant::now(), files: None }
    }

    /// Looks for this process's credentials.
    pub async fn find() -> Result<Credentials, String> {
        let files = Some(file_times());
        Ok(Credentials { files, ..Credentials::of(find_key().await?) })
    }

    pub fn key(&self) -> &AccessKey {
        &self.key
    }

    /// Call it before each request. It fails only if the key has expired and there is no new one.
    pub async fn renew_if_due(&mut self) -> Result<(), String> {
        let time_left = self.key.time_left();
        if time_left < RENEW_EVERY {
            *self = Credentials::find().await?;
        } else if time_left < RENEW_BEFORE && self.looked_at.elapsed() >= RENEW_EVERY {
            if let Ok(Ok(key)) = tokio::time::timeout(RENEW_EVERY, find_key()).await {
                self.key = key;
            }
            self.looked_at = Instant::now();
        } else if self.files.is_some_and(|known| known != file_times()) {
            // A file that is half written has no key yet, and changes again.
            self.files = Some(file_times());
            if let Ok(Ok(key)) = tokio::time::timeout(RENEW_EVERY, find_key()).await {
                self.key = key;
            }
        }
        Ok(())
    }
}

/// An empty variable counts as unset.
pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The region of the current profile in `~/.aws`. It only reads files.
#[cfg(feature = "cloud")]
pub fn profile_region() -> Option<String> {
    #[cfg(feature = "aws")]
    return crate::net::run_blocking(super::chain::profile_region());
    #[cfg(not(feature = "aws"))]
    None
}

async fn find_key() -> Result<AccessKey, String> {
    if let Some(id) = variable("AWS_ACCESS_KEY_ID")
        && let Some(secret) = variable("AWS_SECRET_ACCESS_KEY")
    {
        let session_token = variable("AWS_SESSION_TOKEN");
        return Ok(AccessKey { id, secret, session_token, expires: None });
    }
    #[cfg(feature = "aws")]
    return super::chain::find_key().await;
    #[cfg(not(feature = "aws"))]
    Err("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set, and this program was built without the feature `aws`".into())
}
