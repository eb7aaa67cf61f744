//! Objects in a cloud's store, through the library `object_store`.

use std::collections::BTreeSet;
use std::io::Read;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{
    Error as StoreError, MultipartUpload, ObjectStore, ObjectStoreExt, PutMode, PutPayload,
};
use syncline_base::change::Timestamp;
use syncline_base::error::{Error, Result};
use syncline_base::net::run_blocking;

use super::client::{BucketSettings, Client};
use super::download::Download;
use super::repeat::until_answered;
use super::seam::{Listed, Objects, unavailable};
use crate::scratch::scratch_failed;

/// The smallest part that S3 takes.
const MIN_PART_BYTES: u64 = 5 << 20;
/// S3 allows 10,000. The others are for content that grows when it is compressed and encrypted.
const PLANNED_PARTS: u64 = 9_500;
/// How often an upload is repeated after a conflict that left no object.
const CONFLICT_RETRIES: u32 = 3;

const MIN_BULK_DELETE: usize = 20;
const OVERWRITE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Bucket {
    settings: BucketSettings,
    /// Replaced when the store asks for another dialect, or rejects the credentials.
    client: Mutex<Client>,
}

impl Bucket {
    pub fn open(url: &str) -> Result<Bucket> {
        let settings = BucketSettings::resolve(url)?;
        let client = settings.client().map_err(|it| unavailable(&settings.url, "opened", it))?;
        Ok(Bucket { settings, client: Mutex::new(client) })
    }

    fn failed(&self, name: &str, action: &str, error: &StoreError) -> Error {
        unavailable(format_args!("{}/{name}", self.settings.url), action, error)
    }

    /// Runs `request`, and repeats it if its refusal calls for another dialect or other credentials. No change of the
    /// dialect is undone, and credentials are read once, so the repeats end.
    fn send<T>(
        &self,
        request: impl AsyncFn(&Client) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let shared = || self.client.lock().expect("it is only cloned and replaced");
        let mut client = shared().clone();
        let mut may_log_in = true;
        loop {
            let error = match run_blocking(request(&client)) {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            client = match self.settings.adapt(&client, error) {
                Err(error) if std::mem::take(&mut may_log_in) => {
                    self.settings.log_in_again(&client, error)?
                }
                adapted => adapted?,
            };
            *shared() = client.clone();
        }
    }
}

impl Objects for Bucket {
    fn list(&self, prefix: &str) -> Result<Vec<Listed>> {
        let folder = Path::from(prefix);
        let listed = self.send(async |client| {
            // A long listing is no reason for a repeat, so only its first page counts.
            let begin = async || client.store.list(Some(&folder)).into_future().await;
            let (first, rest) = until_answered(0, begin).await;
            let Some(first) = first else { return Ok(Vec::new()) };
            let objects = futures_util::stream::iter([first]).chain(rest).map_ok(|object| Listed {
                name: object.location.to_string(),
                bytes: object.size,
                modified: Timestamp(object.last_modified.timestamp_micros().max(0) as u64),
            });
            objects.try_collect::<Vec<_>>().await
        });
        listed.map_err(|error| self.failed(prefix, "listed", &error))
    }

    fn folders(&self) -> Result<BTreeSet<String>> {
        let listed = self.send(async |client| client.store.list_with_delimiter(None).await);
        let listed = listed.map_err(|error| self.failed("", "listed", &error))?;
        // A store that ignores the delimiter lists the objects instead.
        let names = listed.objects.iter().filter_map(|it| it.location.as_ref().split_once('/'));
        let prefixes = listed.common_prefixes.iter().map(Path::to_string);
        Ok(prefixes.chain(names.map(|(folder, _)| folder.to_owned())).collect())
    }

    fn get(&self, name: &str) -> Result<Option<Box<dyn Read + Send>>> {
        let url = &self.settings.url;
        match self.send(async |client| {
            until_answered(0, async || Download::begin(client.store.clone(), url, name).await).await
        }) {
            Ok(download) => Ok(Some(Box::new(download))),
            Err(StoreError::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.failed(name, "read", &error)),
        }
    }

    fn put(&self, name: &str, content: &mut dyn Read, size_hint: u64) -> Result<()> {
        let failed = |error| self.failed(name, "written", &error);
        let path = Path::from(name);
        let part_bytes = part_bytes(size_hint);
        let first = read_part(content, part_bytes)?;
        if (first.content_length() as u64) < part_bytes {
            return self
                .send(async |client| {
                    until_answered(first.content_length(), async || {
                        put_whole(client, &path, &first).await
                    })
                    .await
                })
                .map_err(failed);
        }
        // An upload in parts cannot be conditional.
        if self
            .send(async |client| until_answered(0, async || exists(client, &path).await).await)
            .map_err(failed)?
        {
            return Ok(());
        }
        let begun = self.send(async |client| put_first_part(client, &path, &first).await);
        let mut upload = begun.map_err(failed)?;
        drop(first);
        let uploaded = put_other_parts(&mut *upload, content, part_bytes, &failed);
        if uploaded.is_err() {
            let _ = run_blocking(upload.abort());
        }
        uploaded
    }

    fn delete_all(&self, names: &[String]) -> Result<()> {
        let paths: Vec<_> = names.iter().map(|name| Ok(Path::from(name.as_str()))).collect();
        let client = self.client.lock().expect("it is only cloned and replaced").clone();
        // Some S3-compatible stores cannot do this, and fail in ways of their own.
        if names.len() >= MIN_BULK_DELETE
            && let Ok(store) = self.settings.for_bulk_deletes(&client)
            && run_blocking(async {
                store
                    .delete_stream(futures_util::stream::iter(paths).boxed())
                    .try_collect::<Vec<_>>()
                    .await
            })
            .is_ok()
        {
            return Ok(());
        }
        names.iter().try_for_each(|name| self.delete(name))
    }

    fn overwrite(&self, name: &str, content: &[u8]) -> Result<bool> {
        let path = Path::from(name);
        let stored = self.send(async |client| {
            let put = client.store.put(&path, content.to_vec().into());
            let silent = |_| StoreError::Generic {
                store: "upload",
                source: "the store does not answer".into(),
            };
            tokio::time::timeout(OVERWRITE_TIMEOUT, put).await.map_err(silent)?
        });
        match stored {
            Ok(_) => Ok(true),
            Err(
                StoreError::PermissionDenied { .. }
                | StoreError::AlreadyExists { .. }
                | StoreError::Precondition { .. },
            ) => Ok(false),
            Err(error) => Err(self.failed(name, "written", &error)),
        }
    }

    fn delete(&self, name: &str) -> Result<()> {
        match self.send(async |client| {
            until_answered(0, async || client.store.delete(&name.into()).await).await
        }) {
            Ok(()) | Err(StoreError::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.failed(name, "deleted", &error)),
        }
    }
}

async fn exists(client: &Client, path: &Path) -> Result<bool, StoreError> {
    match client.store.head(path).await {
        Ok(_) => Ok(true),
        Err(StoreError::NotFound { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

async fn put_whole(client: &Client, path: &Path, payload: &PutPayload) -> Result<(), StoreError> {
    let mut retries = 0;
    loop {
        let conflict =
            match client.store.put_opts(path, payload.clone(), PutMode::Create.into()).await {
                // The library also reports status 409 this way, which on S3 means "not stored, try again".
                Err(StoreError::AlreadyExists { source, .. }) => source,
                // Conditional writes are switched off for a store that lacks them.
                Err(StoreError::NotImplemented { .. }) => {
                    return client.store.put(path, payload.clone()).await.map(drop);
                }
                other => return other.map(drop),
            };
        if exists(client, path).await? {
            return Ok(());
        }
        if retries == CONFLICT_RETRIES {
            return Err(StoreError::Generic { store: "upload", source: conflict });
        }
        retries += 1;
    }
}

/// A store that wants checksums refuses the first part, and the upload must then begin again to announce them.
async fn put_first_part(
    client: &Client,
    path: &Path,
    part: &PutPayload,
) -> Result<Box<dyn MultipartUpload>, StoreError> {
    let mut upload = client.store.put_multipart(path).await?;
    if let Err(error) = upload.put_part(part.clone()).await {
        let _ = upload.abort().await;
        return Err(error);
    }
    Ok(upload)
}

fn put_other_parts(
    upload: &mut dyn MultipartUpload,
    content: &mut dyn Read,
    part_bytes: u64,
    failed: &dyn Fn(StoreError) -> Error,
) -> Result<()> {
    loop {
        let part = read_part(content, part_bytes)?;
        if part.content_length() == 0 {
            return run_blocking(upload.complete()).map(drop).map_err(failed);
        }
        run_blocking(upload.put_part(part)).map_err(failed)?;
    }
}

/// Cloudflare R2 needs one size for all parts but the last, so it is chosen before the first.
fn part_bytes(size_hint: u64) -> u64 {
    size_hint.div_ceil(PLANNED_PARTS).max(MIN_PART_BYTES)
}

fn read_part(content: &mut dyn Read, size: u64) -> Result<PutPayload> {
    let mut part = Vec::new();
    content.take(size).read_to_end(&mut part).map_err(scratch_failed)?;
    Ok(part.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_that_does_not_compress_fits_into_ten_thousand_equal_parts() {
        for size in [0, 5 << 30, 50_000 << 20, 5_u64 << 40] {
            assert!((5 << 20..=5 << 30).contains(&part_bytes(size)), "{size}");
            assert!(part_bytes(size) * 10_000 >= size + size / 100, "{size}");
        }
    }
}
