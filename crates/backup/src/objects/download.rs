//! Reads an object from a bucket, and resumes where a connection broke.
//!
//! The library resumes too, but counts its retries and their deadline from the first request, so it gives up on a long
//! download at the first break. Here, every byte that arrives resets the deadline.

use std::io::{self, Read};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use futures_util::TryStreamExt;
use futures_util::stream::BoxStream;
use object_store::path::Path;
use object_store::{Error as StoreError, GetOptions, GetRange, ObjectStore, ObjectStoreExt};
use syncline_base::net::run_blocking;

use super::seam::unavailable;

/// So long after a break, no further attempt begins.
const RESUME_FOR: Duration = Duration::from_secs(60);
const RESUME_EVERY: Duration = Duration::from_secs(1);

pub(super) struct Download {
    store: Arc<dyn ObjectStore>,
    path: Path,
    /// For messages.
    url: String,
    size: u64,
    e_tag: Option<String>,
    /// The bytes that have arrived, including `unread`.
    received: u64,
    /// None after a break.
    chunks: Option<BoxStream<'static, Result<Bytes, StoreError>>>,
    unread: Bytes,
}

impl Download {
    pub async fn begin(
        store: Arc<dyn ObjectStore>,
        bucket_url: &str,
        name: &str,
    ) -> Result<Download, StoreError> {
        let path = Path::from(name);
        let found = store.get(&path).await?;
        Ok(Download {
            store,
            path,
            url: format!("{bucket_url}/{name}"),
            size: found.meta.size,
            e_tag: found.meta.e_tag.clone(),
            received: 0,
            chunks: Some(found.into_stream()),
            unread: Bytes::new(),
        })
    }

    fn next_chunk(&mut self) -> Result<Bytes, StoreError> {
        let mut broke_at: Option<Instant> = None;
        loop {
            // The other errors are definite answers, such as "not found" or "access denied".
            let error = match run_blocking(self.try_next_chunk()) {
                Err(error @ StoreError::Generic { .. }) => error,
                other => return other,
            };
            match broke_at {
                None => broke_at = Some(Instant::now()),
                Some(at) if at.elapsed() < RESUME_FOR => std::thread::sleep(RESUME_EVERY),
                Some(_) => return Err(error),
            }
        }
    }

    async fn try_next_chunk(&mut self) -> Result<Bytes, StoreError> {
        let mut chunks = match self.chunks.take() {
            Some(chunks) => chunks,
            None => {
                let range = Some(GetRange::Offset(self.received));
                let options = GetOptions { range, ..GetOptions::default() };
                let rest = self.store.get_opts(&self.path, options).await?;
                // An object that is stored again has the same meaning, but may have other bytes.
                if rest.meta.e_tag != self.e_tag || rest.meta.size != self.size {
                    let source = "it was replaced during the download".into();
                    return Err(StoreError::Precondition { path: self.path.to_string(), source });
                }
                rest.into_stream()
            }
        };
        let ended = || StoreError::Generic { store: "download", source: "it ended early".into() };
        let chunk = chunks.try_next().await?.ok_or_else(ended)?;
        self.received += chunk.len() as u64;
        self.chunks = Some(chunks);
        Ok(chunk)
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() && self.received < self.size {
            let chunk = self.next_chunk();
            self.unread =
                chunk.map_err(|it| io::Error::other(unavailable(&self.url, "read", it)))?;
        }
        (&mut self.unread).reader().read(buffer)
    }
}
