//! Another node as a [`Source`], as it stood when it answered one fetch. A follower that keeps up needs no other request.
//!
//! `upstream` has judged the history in that one answer, and the node moves on meanwhile. So every later request is
//! tied to the answer:
//!
//! - A read of the log names the answer's epoch, and fails if the node has left it.
//! - Commits beyond the answer's position are dropped.
//! - A snapshot must have the answer's lineage.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use syncline_base::change::member::rank;
use syncline_base::change::{Chain, Commit, DatabaseDigest, Holder, Standing, Timestamp, Version};
use syncline_base::error::Result;
use syncline_base::net::run_blocking;
use syncline_store::answers::StoredResponse;
use syncline_store::{Encoding, SnapshotItem, Source, frames};
use syncline_transport::message::{FetchResponse, IDLE_FETCH, LogRequest, PeerRequest, refused};
use syncline_transport::snapshot::{Download, download};
use syncline_transport::tunnel::PUSHING_SOURCE;

use crate::replica::files::random;
use crate::state::Shared;
use crate::state::task::closing;

/// A source that sends nothing for this long is given up. Reading the log or a snapshot may take it longer.
const FETCH_TIMEOUT: Duration = Duration::from_secs(3);
const READ_TIMEOUT: Duration = Duration::from_secs(60);

const PROGRESS_EVERY: Duration = Duration::from_secs(2);

/// Sends a request from the follower's thread. Fails with `CLOSING` if that thread is needed for something else.
pub(super) fn call<T: DeserializeOwned>(
    shared: &Shared,
    url: &str,
    request: &PeerRequest,
) -> Result<T> {
    let membership = &shared.membership;
    let may_idle = matches!(request, PeerRequest::Fetch { .. }) && membership.is_managed();
    let timeout = match request {
        PeerRequest::Fetch { .. } if may_idle => IDLE_FETCH + FETCH_TIMEOUT,
        PeerRequest::Fetch { .. } => FETCH_TIMEOUT,
        _ => READ_TIMEOUT,
    };
    let response = async {
        match url {
            PUSHING_SOURCE => membership.tunnel.call(random()?, request, READ_TIMEOUT).await,
            _ => membership.link.call(url, request, timeout).await,
        }
    };
    run_blocking(async {
        tokio::select! {
            biased;
            () = membership.interrupt.notified() => Err(closing()),
            response = response => response,
            // The follower must shrink its WAL now, not after a minute without news.
            () = membership.disk.tightened(), if may_idle => Err(closing()),
        }
    })
}

pub(crate) struct RemoteSource {
    shared: Arc<Shared>,
    pub url: String,
    pub response: FetchResponse,
    /// The source stood like this at that moment or later.
    pub read_at: Instant,
    /// The follower's version when it asked.
    asked: Version,
    /// The chains of the commits that were read last.
    chains: Vec<(Version, Chain)>,
    download: Option<Download>,
}

impl RemoteSource {
    pub fn new(
        shared: &Arc<Shared>,
        url: &str,
        response: FetchResponse,
        asked: Version,
        sent: Instant,
    ) -> RemoteSource {
        // The response may have been on its way for long.
        let read_at = sent + response.held.unwrap_or(Duration::MAX).min(sent.elapsed());
        RemoteSource {
            shared: shared.clone(),
            url: url.to_owned(),
            response,
            read_at,
            asked,
            chains: Vec::new(),
            download: None,
        }
    }

    fn log<T: DeserializeOwned>(&self, request: LogRequest) -> Result<T> {
        call(&self.shared, &self.url, &PeerRequest::Log(self.response.view.position.epoch, request))
    }

    fn downloaded(&mut self) -> Result<&mut Download> {
        let snapshot = match self.download.take() {
            Some(snapshot) => snapshot,
            None => self.fetch_snapshot()?,
        };
        Ok(self.download.insert(snapshot))
    }

    /// Shows the bytes done, and the total if it is not 0, in the status and now and then in the log.
    pub fn progress(&self) -> impl FnMut(u64, u64) {
        let RemoteSource { shared, url, .. } = self;
        let mut logged = Instant::now();
        move |done: u64, total: u64| {
            let of = if total > 0 { format!(" of {}", total >> 20) } else { String::new() };
            let note = format!("loading a copy from {url}: {}{of} MiB", done >> 20);
            if logged.elapsed() >= PROGRESS_EVERY {
                logged = Instant::now();
                tracing::info!(database = %shared.options.name, "{note}");
            }
            shared.set_health(shared.state(), note);
        }
    }

    fn fetch_snapshot(&self) -> Result<Download> {
        let RemoteSource { shared, url, .. } = self;
        let mut send = |request: Vec<u8>| {
            call::<Bytes>(shared, url, &PeerRequest::Transfer(request.into())).map(Vec::from)
        };
        // With a local copy to compare, only the ranges that differ are sent.
        let mut local = shared.serving.snapshot().ok();
        let spool = shared.options.data_file("download");
        let snapshot = download(
            &mut send,
            local.as_mut().map(|local| local as _),
            &spool,
            &mut self.progress(),
        )?;
        // It must be of the history that was judged, and must not take back what this copy has confirmed.
        let got = &snapshot.standing;
        let judged = &self.response.view;
        let floor = rank(shared.position()).min(rank(judged.position));
        if got.lineage != judged.lineage || rank(got.position) < floor {
            return Err(refused(url, "its history changed while the copy was loading"));
        }
        shared.source.sent_diff.store(snapshot.reused_local, Ordering::Relaxed);
        Ok(snapshot)
    }
}

impl Drop for RemoteSource {
    fn drop(&mut self) {
        if let Some(download) = self.download.take() {
            download.discard();
        }
    }
}

impl Source for RemoteSource {
    fn encoding(&mut self) -> Result<Encoding> {
        self.downloaded()?.encoding()
    }

    fn standing(&mut self) -> Result<Standing> {
        let FetchResponse { view, verified, leader, .. } = &self.response;
        Ok(Standing {
            position: view.position,
            tag: view.lineage.last().map(|entry| entry.tag).unwrap_or_default(),
            at: Timestamp(0),
            verified: *verified,
            holder: leader.clone().map(|leader| Holder {
                node: leader.name,
                advertise: leader.url,
                ..Holder::default()
            }),
            lineage: view.lineage.clone(),
        })
    }

    fn digests(&mut self) -> Result<DatabaseDigest> {
        self.downloaded()?.digests()
    }

    fn after(&mut self, version: Version, _bytes: usize) -> Result<Vec<Commit>> {
        let head = self.response.view.position.version;
        // The frames that came with the fetch serve once, and only for the version that the fetch stated.
        let fetched = std::mem::take(&mut self.response.frames);
        let bytes = if version >= head {
            Bytes::new()
        } else if version == self.asked && !fetched.is_empty() {
            fetched
        } else {
            self.log(LogRequest::After(version))?
        };
        let mut commits = frames::read(&bytes)?;
        commits.retain(|commit| commit.version() <= head);
        self.chains = commits.iter().map(|commit| (commit.version(), commit.chain())).collect();
        Ok(commits)
    }

    fn part(&mut self, version: Version, index: u32) -> Result<Vec<u8>> {
        self.log::<Bytes>(LogRequest::Part(version, index)).map(Vec::from)
    }

    fn chain_at(&mut self, version: Version) -> Result<Option<Chain>> {
        match self.chains.iter().rfind(|(known, _)| *known == version) {
            Some((_, chain)) => Ok(Some(*chain)),
            None if version == self.asked => Ok(self.response.chain),
            None => self.log(LogRequest::ChainAt(version)),
        }
    }

    fn oldest(&mut self) -> Result<Option<Version>> {
        Ok(self.response.oldest)
    }

    fn snapshot(
        &mut self,
        each: &mut dyn FnMut(SnapshotItem<'_>) -> Result<()>,
    ) -> Result<Standing> {
        self.downloaded()?.snapshot(each)
    }

    fn answers(
        &mut self,
        end: Version,
        each: &mut dyn FnMut(StoredResponse<'_>) -> Result<()>,
    ) -> Result<()> {
        self.downloaded()?.answers(end, each)
    }
}
