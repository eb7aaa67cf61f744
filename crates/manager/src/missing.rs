//! After a reset: looks for the databases that this node remembers, and records those that no node has.
//!
//! | key in the register | value |
//! | --- | --- |
//! | `/missing/KEY` | the latest [`FormerDatabase`] that any node remembers |
//! | `/given-up` | the former nodes whose copies are not waited for |
//!
//! A database stays missing until a copy turns up, another database takes its name, or an operator gives it up.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::future::join_all;
use syncline_base::error::Result;
use syncline_protocol::order::grant::Grant;
use syncline_protocol::order::placement::is_key;

use super::group::Manager;
use super::memory::{
    FORGOTTEN_SERIAL, FormerCluster, FormerDatabase, GIVEN_UP_KEY, MISSING_PREFIX, given_up_in,
    is_accounted_for, missing_in, parsed,
};
use super::report::Neighbour;
use crate::raft::Swap;
use syncline_base::lock;

const SWAPS_AT_ONCE: usize = 64;

enum Search {
    Done,
    Undecided,
    Missing,
}

impl Manager {
    /// The keys of the databases that existed before a reset, and of which no copy was found.
    pub fn missing_databases(&self) -> Vec<String> {
        missing_in(&self.register.borrow()).into_keys().collect()
    }

    /// What the nodes remember of a database that was not found after a reset. One that was given up counts as dropped.
    pub fn missing_mark(&self, key: &str) -> Option<FormerDatabase> {
        parsed(&self.register.borrow(), &format!("{MISSING_PREFIX}{key}")).1
    }

    /// What this node and the register remember of these databases. Giving one up is no drop, and is left out.
    pub fn memories_of(&self, keys: &[String]) -> Vec<(String, FormerDatabase)> {
        // A memory is marked before the node forgets it, so this order misses none.
        let own: BTreeMap<String, FormerDatabase> = lock(&self.former).databases.clone();
        let mut memories = Vec::new();
        for key in keys {
            let mark = self.missing_mark(key).filter(|it| it.serial != FORGOTTEN_SERIAL);
            memories
                .extend(own.get(key).cloned().into_iter().chain(mark).map(|it| (key.clone(), it)));
        }
        memories
    }

    pub fn given_up_nodes(&self) -> BTreeSet<String> {
        given_up_in(&self.register.borrow()).1
    }

    /// Whether this node remembers databases that are neither found nor recorded as missing.
    pub fn is_searching(&self) -> bool {
        !lock(&self.former).databases.is_empty()
    }

    /// Stops reporting a missing database, whatever other nodes remember of it.
    pub async fn forget_missing(&self, key: &str) -> Result<()> {
        self.catch_up().await?;
        if !self.missing_databases().iter().any(|missing| missing == key) {
            return Ok(());
        }
        let forgotten = FormerDatabase {
            serial: FORGOTTEN_SERIAL,
            is_dropped: true,
            ..FormerDatabase::default()
        };
        self.mark(key, forgotten).await
    }

    /// Ends when the register has everything that this node remembers.
    pub async fn search_former_databases(self: Arc<Self>, data_dir: PathBuf) {
        if *lock(&self.former) == FormerCluster::default() {
            return;
        }
        loop {
            match self.search_once().await {
                Ok(()) if !self.is_searching() => break,
                Ok(()) => {}
                Err(error) => tracing::debug!(%error, "could not look for the former databases"),
            }
            tokio::time::sleep(self.presence.interval()).await;
        }
        *lock(&self.former) = FormerCluster::default();
        let _ = tokio::task::spawn_blocking(move || FormerCluster::delete(&data_dir)).await;
    }

    async fn search_once(&self) -> Result<()> {
        self.ensure_majority()?;
        self.catch_up().await?;
        let former = lock(&self.former).clone();
        self.record_given_up(&former).await?;

        let nodes = self.presence.nodes();
        let mut missing = Vec::new();
        for (key, database) in former.databases {
            match self.search(&key, &database, &nodes)? {
                Search::Done => _ = lock(&self.former).databases.remove(&key),
                Search::Undecided => {}
                Search::Missing => missing.push((key, FormerDatabase { epoch: None, ..database })),
            }
        }
        for batch in missing.chunks(SWAPS_AT_ONCE) {
            self.ensure_settings().await?;
            let mut marks = Vec::new();
            for (key, database) in batch {
                marks.push(self.mark(key, database.clone()));
            }
            for (marked, (key, _)) in join_all(marks).await.into_iter().zip(batch) {
                marked?;
                lock(&self.former).databases.remove(key);
            }
        }
        Ok(())
    }

    async fn record_given_up(&self, former: &FormerCluster) -> Result<()> {
        let (revision, known) = given_up_in(&self.register.borrow());
        let all = &known | &(&former.without | &former.removed);
        if all != known {
            self.ensure_settings().await?;
            self.submit_and_learn(Swap::new(GIVEN_UP_KEY, revision, &all)).await?;
        }
        Ok(())
    }

    fn search(&self, key: &str, database: &FormerDatabase, nodes: &[Neighbour]) -> Result<Search> {
        let may_have_copy =
            |node: &Neighbour| node.belongs() && (!node.answers || node.copies.contains_key(key));
        let may_be_hosted = nodes.iter().any(may_have_copy);
        if let Some(former) = &database.epoch {
            let current = self.record(key)?.1.complete;
            return Ok(search_configured(former, current.as_ref(), may_be_hosted, nodes));
        }
        if is_accounted_for(&self.register.borrow(), key) {
            // A successor keeps an old copy from being recorded only until that successor is dropped too.
            let is_drop_unrecorded =
                database.is_dropped && self.register.borrow().get(key).is_none();
            return Ok(if is_drop_unrecorded { Search::Missing } else { Search::Done });
        }
        Ok(if is_key(key) && may_be_hosted { Search::Undecided } else { Search::Missing })
    }

    /// Drops are marked too, because a node that lagged remembers such a database as live.
    async fn mark(&self, key: &str, database: FormerDatabase) -> Result<()> {
        let mark = format!("{MISSING_PREFIX}{key}");
        let (revision, known) = parsed::<FormerDatabase>(&self.register.borrow(), &mark);
        if revision == 0 || known.serial < database.serial {
            self.submit_and_learn(Swap::new(&mark, revision, &database)).await?;
        }
        Ok(())
    }
}

/// A configured database starts empty where it has no files, so only its epoch shows whether a copy has survived.
fn search_configured(
    former: &Grant,
    current: Option<&Grant>,
    may_be_hosted: bool,
    nodes: &[Neighbour],
) -> Search {
    let was_member =
        |node: &Neighbour| former.members.iter().any(|member| member.name == node.contact.name);
    match current {
        _ if was_member(&nodes[0]) => Search::Done,
        // A term is above those of all copies, so the first term means that no copy had seen an epoch.
        Some(now) if now.promotion.term == 1 && now.promotion != former.promotion => {
            Search::Missing
        }
        Some(_) => Search::Done,
        None if may_be_hosted => Search::Undecided,
        // An operator has taken it out of the configuration.
        None if nodes.iter().any(was_member) => Search::Done,
        None => Search::Missing,
    }
}
