//! Compares a database that may have lost commits with all others, and records the transactions of which it lacks a part.
//!
//! | the database | is compared |
//! | --- | --- |
//! | is created from a backup | before it serves clients |
//! | has lost all its copies, or continues after an accepted loss or a reset | by its leader, after that epoch has begun |
//!
//! Every node that answers reads the logs of its copies, and opens none for that. `backup::fleet::halves` decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use syncline_backup::fleet::{Cuts, Halves, History, halves_in};
use syncline_base::change::{Timestamp, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_manager::report::Neighbour;
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::name_in;
use syncline_store::sqlite::ReadConnection;
use tokio::time::{sleep, timeout};

use super::Placed;
use super::backup_list::on_thread;
use crate::cluster::requests::NodeRequest;
use crate::database::Database;
use crate::options::DatabaseOptions;
use crate::replica::files::{copy_path, current_number};
use crate::state::lock;

/// How long a node may take to read its copies.
const READ_TIMEOUT: Duration = Duration::from_secs(300);
const SHORTEST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);
/// A record names no more databases than this.
const MAX_PARTNERS: usize = 20;

enum ReadableCopy {
    Open(Database),
    Closed(Box<DatabaseOptions>),
}

impl ReadableCopy {
    /// Blocks on storage.
    fn read<T>(&self, work: impl FnOnce(&mut ReadConnection) -> Result<T>) -> Result<T> {
        match self {
            ReadableCopy::Open(database) => database.with_reader(work),
            ReadableCopy::Closed(options) => {
                let path = copy_path(options, current_number(options)?);
                work(&mut ReadConnection::open(&options.disk, &path)?)
            }
        }
    }
}

fn add_halves(record: &mut EpochRecord, lacking: &BTreeMap<String, Version>) {
    let halves = &mut record.remarks.halves;
    for (partner, version) in lacking {
        if halves.len() < MAX_PARTNERS {
            halves.entry(partner.clone()).or_insert(*version);
        }
    }
}

impl Placed {
    /// Runs as long as the node.
    pub(super) async fn keep_comparing(self: Arc<Self>) {
        let mut register = self.manager.register.clone();
        loop {
            let began = Instant::now();
            register.mark_unchanged();
            let compared = self.compare_unchecked().await;
            // With thousands of databases, looking at all of them takes a while.
            sleep((began.elapsed() * 10).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)).await;
            if let Err(error) = compared {
                tracing::warn!(%error, "could not check the transactions over several databases; trying again");
                sleep(self.lease()).await;
            } else if register.changed().await.is_err() {
                return;
            }
        }
    }

    /// The databases that this node leads or led last, and has yet to compare, by key.
    fn unchecked(&self) -> Vec<(String, Timestamp)> {
        let mut unchecked = Vec::new();
        let mut note = |key: &str, record: &EpochRecord| {
            let has_led = || match &record.complete {
                Some(last) => last.leader.name == self.own_name(),
                None => self.is_alone && !record.is_restoring(),
            };
            let since = record.remarks.unchecked_since.filter(|_| has_led());
            unchecked.extend(since.map(|since| (key.to_owned(), since)));
        };
        for hosted in self.hosted.all().iter().filter(|hosted| !hosted.is_placed()) {
            note(hosted.key(), &self.manager.record(hosted.key()).unwrap_or_default().1);
        }
        for (key, placed) in self.manager.directory().live() {
            note(key, &placed.record);
        }
        unchecked
    }

    async fn compare_unchecked(self: &Arc<Self>) -> Result<()> {
        let unchecked = self.unchecked();
        if unchecked.is_empty() {
            return Ok(());
        }
        let cuts = unchecked.iter().map(|(key, since)| (name_in(key).to_owned(), *since)).collect();
        let halves = self.all_halves(cuts).await?;
        let mut outcome = Ok(());
        for (key, since) in unchecked {
            outcome = outcome.and(self.compare(&key, since, &halves).await);
        }
        outcome
    }

    /// Reads the database's history after the `halves`, so that it has every transaction which came after the loss.
    async fn compare(
        self: &Arc<Self>,
        key: &str,
        since: Timestamp,
        halves: &[Halves],
    ) -> Result<()> {
        let name = name_in(key);
        let mut lacking = BTreeMap::new();
        if halves.iter().any(|it| it.partner == name) {
            let copy = self.readable_copy(key).ok_or_else(|| super::unknown_database(key))?;
            let read = move || copy.read(|log| History::of_copy(log, since));
            lacking = read_in_time(read).await?.lacking(name, halves);
        }
        let conclude = |record: &mut EpochRecord| {
            if record.remarks.unchecked_since.take_if(|pending| *pending == since).is_some() {
                add_halves(record, &lacking);
            }
            Ok(())
        };
        self.change_record(key, conclude).await.map(drop)
    }

    /// For a database that has just been filled from a backup with this `history`.
    pub(super) async fn compare_filled(
        self: &Arc<Self>,
        key: &str,
        history: History,
    ) -> Result<()> {
        let name = name_in(key);
        let patience = self.effect_patience();
        // A node that has just failed still counts as answering for a moment.
        let halves = loop {
            match self.all_halves([(name.to_owned(), history.ends_at)].into()).await {
                Err(_) if patience.pause().await => sleep(SHORTEST_PAUSE).await,
                read => break read?,
            }
        };
        let lacking = history.lacking(name, &halves);
        let conclude = |record: &mut EpochRecord| {
            add_halves(record, &lacking);
            Ok(())
        };
        self.change_record(key, conclude).await.map(drop)
    }

    async fn all_halves(self: &Arc<Self>, cuts: Cuts) -> Result<Vec<Halves>> {
        let nodes = self.manager.presence.nodes();
        let can_read = |node: &&Neighbour| {
            node.answers
                && node.belongs()
                && node.traits.as_ref().is_some_and(|it| !it.is_disk_stalled)
        };
        let mut asked = Vec::new();
        for node in nodes[1..].iter().filter(can_read) {
            let request = NodeRequest::Halves { cuts: cuts.clone() };
            asked.push(request.send::<Vec<Halves>>(&self.manager, &node.contact, READ_TIMEOUT));
        }
        let others = try_join_all(asked).await?;
        let mut halves = self.own_halves(cuts).await?;
        halves.extend(others.into_iter().flatten());
        Ok(halves)
    }

    /// What this node's copies have of transactions with the databases in `cuts`.
    pub(in crate::cluster) async fn own_halves(
        self: &Arc<Self>,
        cuts: Cuts,
    ) -> Result<Vec<Halves>> {
        let this = self.clone();
        read_in_time(move || {
            let mut keys = Vec::from_iter(lock(&this.copies).keys().cloned());
            keys.extend(this.hosted.all_configured().iter().map(|it| it.options().name.clone()));
            let mut halves = Vec::new();
            for key in keys {
                let Some(copy) = this.readable_copy(&key) else { continue };
                // A copy that cannot be read has a finding of its own, and other nodes may have a sound one.
                match copy.read(|log| halves_in(log, name_in(&key), &cuts)) {
                    Ok(found) => halves.extend(found),
                    Err(error) => {
                        tracing::debug!(database = key, %error, "its log is not compared")
                    }
                }
            }
            Ok(halves)
        })
        .await
    }

    /// None for a database that is dropped.
    fn readable_copy(&self, key: &str) -> Option<ReadableCopy> {
        let is_dropped =
            self.manager.directory().placed.get(key).is_some_and(|it| it.placement().is_dropped());
        if is_dropped {
            return None;
        }
        // This also finds an open placed copy by its key.
        match self.hosted.configured(key) {
            Some(database) => Some(ReadableCopy::Open(database)),
            None => self.options_of(key).map(|options| ReadableCopy::Closed(Box::new(options))),
        }
    }
}

async fn read_in_time<T: Send + 'static>(
    read: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    timeout(READ_TIMEOUT, on_thread(read)).await.unwrap_or_else(|_| {
        Err(Error::unavailable(codes::NOT_READY, "the logs of the databases were not read in time")
            .hint("check the node's disk, and try again"))
    })
}
