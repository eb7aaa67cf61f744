//! The backing database as the source of a reader.

use std::path::PathBuf;
use std::sync::Arc;

use syncline_base::error::Result;
use syncline_store::disk::Disk;
use syncline_store::sqlite::{Files, SqliteSource};
use syncline_store::{ServerPlace, Source};
use syncline_transport::readers::{Waker, news_stream, wake_stream};

use super::{mark, unused_copy};
use crate::follow::follower::{Follower, Upstream};
use crate::follow::thread::FollowerThread;
use crate::options::BackingPlace;
use crate::replica::Replica;
use crate::state::{Shared, lock};

struct FileUpstream {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    source: Option<SqliteSource>,
    /// The files that were open last. Another main file beside the same log is refused until the writer accepts it.
    files: Option<Files>,
}

impl Upstream for FileUpstream {
    fn connect(&mut self) -> Result<&mut dyn Source> {
        if !self.source.as_ref().map_or(Ok(false), SqliteSource::is_current)? {
            self.disconnect();
            let before =
                self.files.filter(|_| !mark::writer_accepted(self.disk.as_ref(), &self.path));
            let source = SqliteSource::open(self.disk.clone(), &self.path, before)?;
            self.files = Some(self.source.insert(source).files());
        }
        Ok(self.source.as_mut().expect("connected above"))
    }

    fn disconnect(&mut self) {
        self.source = None;
    }
}

struct ServerUpstream {
    place: Arc<dyn ServerPlace>,
    source: Option<Box<dyn Source>>,
}

impl Upstream for ServerUpstream {
    fn connect(&mut self) -> Result<&mut dyn Source> {
        let source = self.source.take().map_or_else(|| self.place.source(), Ok)?;
        Ok(self.source.insert(source).as_mut())
    }

    fn disconnect(&mut self) {
        self.source = None;
    }
}

pub(crate) fn upstream(place: BackingPlace, disk: Arc<dyn Disk>) -> Box<dyn Upstream> {
    match place {
        BackingPlace::File(path) => {
            Box::new(FileUpstream { disk, path, source: None, files: None })
        }
        BackingPlace::Server(place) => Box::new(ServerUpstream { place, source: None }),
    }
}

pub(crate) fn new_follower(shared: &Arc<Shared>, replica: Option<Replica>) -> Result<Follower> {
    let mut upstream = upstream(shared.options.backing.clone(), shared.options.disk.clone());
    if replica.is_none() {
        unused_copy::give_up(shared, upstream.as_mut())?;
    }
    Follower::new(shared.clone(), upstream, replica)
}

/// Lets the writer and a backing server wake the follower. Without them it still polls every `check_every`.
pub(crate) fn listen(shared: &Arc<Shared>, thread: &mut FollowerThread) {
    let (finding, reporting, wake) = (shared.clone(), shared.clone(), thread.waker());
    let waker = Waker {
        writer: Arc::new(move || finding.writer_url()),
        database: shared.options.name.clone(),
        node: shared.options.node.clone(),
        peers: shared.options.peers.clone(),
    };
    let address = Some(shared.options.advertise.clone());
    match wake_stream(address, waker, move |_| wake(), move || reporting.report()) {
        Ok(stream) => thread.listeners.push(Box::new(stream)),
        Err(error) => {
            tracing::warn!(%error, "cannot get notifications from the writer; still polling")
        }
    }
    if let BackingPlace::Server(place) = &shared.options.backing {
        match news_stream(place.clone(), thread.waker()) {
            Ok(stream) => thread.listeners.push(Box::new(stream)),
            Err(error) => {
                tracing::warn!(%error, "cannot get notifications from the backing database; still polling")
            }
        }
    }
}

/// A promotion lasts only as long as its process. Restarted, the node is a reader again, and the database has no
/// writer. It was the last writer if its own mark has the newest epoch.
pub(crate) fn warn_if_last_writer(shared: &Shared) -> Result<()> {
    let options = &shared.options;
    let mark = mark::read_own(options)?;
    let last = mark.and_then(|mark| mark.lineage.0.last().copied());
    if last.is_some() && last == lock(&shared.lineage).0.last().copied() {
        tracing::warn!(database = %options.name,
            "this node was the writer last, and is configured as a reader: the database has no writer now. \
             Set role = \"writer\" in its configuration and start it again, or promote a reader");
    }
    Ok(())
}
