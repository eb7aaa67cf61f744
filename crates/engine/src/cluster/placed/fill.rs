//! Gives a new database the rows of another one, or of a backup.
//!
//! Its leader builds them in a scratch file and commits the difference, as `restore --into` does. So the new database has
//! a history of its own, and none of the source's locks, idempotency keys and prepared transactions. It is tried once,
//! and the database serves no client until that has succeeded.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use syncline_backup::fleet::History;
use syncline_backup::origin::{Origin, ReadRequest};
use syncline_backup::restore::Moment;
use syncline_backup::revert::Preview;
use syncline_backup::{Archive, Catalog, Place, RemoteNode, Scratch};
use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::wire_error::WireError;
use syncline_protocol::order::placement::{Existence, Placement};
use syncline_store::sqlite::SqliteStore;

use super::operations::outcome_unknown;
use super::{Placed, unknown_database};
use crate::cluster::requests::{FillSource, NodeRequest};
use crate::database::Database;
use crate::database::lookup::Location;
use crate::options::Role;

/// Where the rows are read.
enum Rows {
    Local(Database),
    /// The URL of the database at another node, which is usually its leader.
    Remote(String),
    Backup(String, Moment),
}

impl Placed {
    pub(super) async fn fill_or_purge(
        self: &Arc<Self>,
        key: &str,
        source: FillSource,
    ) -> Result<()> {
        let filled = self.ask_leader_to_fill(key, source).await;
        let is_filled = filled.is_ok();
        let conclude = |placement: &mut Placement| {
            if is_filled {
                placement.existence = Existence::Live;
            } else {
                placement.abandon();
            }
            Ok(())
        };
        self.change_placement(key, conclude).await.map_err(|error| outcome_unknown(key, error))?;
        self.wait_until_stored(key).await?;
        // Whatever became of the commit, the database is gone.
        filled.map_err(|error| match error.kind() {
            Kind::Unknown => Error::unavailable(codes::NOT_READY, error.message())
                .hint("nothing was created; try again"),
            _ => error,
        })
    }

    async fn ask_leader_to_fill(self: &Arc<Self>, key: &str, source: FillSource) -> Result<()> {
        let (_, record) = self.manager.record(key)?;
        let leader = record.complete.expect("it has had its first epoch").leader;
        if leader.name == self.own_name() {
            return self.fill(key, source).await;
        }
        let request = NodeRequest::Fill { key: key.into(), source };
        let filled: Result<(), WireError> =
            request.send(&self.manager, &leader, self.copy_timeout()).await?;
        filled.map_err(WireError::into_error)
    }

    /// At the leader.
    pub(in crate::cluster) async fn fill(
        self: &Arc<Self>,
        key: &str,
        source: FillSource,
    ) -> Result<()> {
        // The request must not be able to overwrite a database that clients use.
        self.manager.catch_up().await?;
        let (_, record) = self.manager.record(key)?;
        if record.placement.is_none_or(|placement| placement.existence != Existence::Filling) {
            return Err(unknown_database(key));
        }
        // Holding it keeps the copies open, which tells a slow fill from one that was cut off.
        let _open = self.open_here(key).await?;
        let rows = match source {
            FillSource::Database(name) => self.rows_of(&name).await?,
            FillSource::Backup { place, at } => {
                Rows::Backup(place, at.map_or(Moment::Newest, Moment::At))
            }
        };
        // By its key: it may have been dropped during that wait, and its name given to another database.
        let database = self.open_here(key).await?;

        // The difference is made in format 2, which a leader begins between two groups.
        let patience = self.effect_patience();
        while !database.shared().is_format_2.load(Ordering::Relaxed) && patience.pause().await {
            database.write_queue()?.task(|_| Ok(())).get().await?;
        }
        let (preview, history) =
            database.blocking(move |database| difference_to(database, rows)).await?;
        if !preview.is_empty() {
            database.revert(preview.plan, preview.difference).await?;
        }
        match history {
            Some(history) => self.compare_filled(key, history).await,
            None => Ok(()),
        }
    }

    /// Prefers the source's leader, whereas `Databases::locate` would stop at this node's follower.
    async fn rows_of(&self, name: &str) -> Result<Rows> {
        let source = match self.hosted.configured(name) {
            Some(database) => database,
            None => match self.locate(name, self.effect_patience().within).await? {
                Some(Location::Here(database)) => database,
                Some(Location::Elsewhere(copies)) => {
                    return Ok(Rows::Remote(format!("{}/{name}", copies[0].url)));
                }
                None => return self.rows_of_configured(name),
            },
        };
        match source.writer_url().filter(|_| source.role() != Role::Writer && !self.is_alone) {
            Some(leader) => Ok(Rows::Remote(format!("{}/{name}", leader.trim_end_matches('/')))),
            None => Ok(Rows::Local(source)),
        }
    }

    /// A database that only other nodes have in their configuration.
    fn rows_of_configured(&self, name: &str) -> Result<Rows> {
        let (_, record) = self.manager.record(name)?;
        let leader = record.complete.ok_or_else(|| unknown_database(name))?.leader;
        let nodes = self.manager.presence.nodes();
        let node = nodes
            .iter()
            .find(|node| node.contact.name == leader.name && node.copies.contains_key(name));
        let traits =
            node.and_then(|node| node.traits.as_ref()).ok_or_else(|| unknown_database(name))?;
        Ok(Rows::Remote(format!("{}/{name}", traits.advertise.trim_end_matches('/'))))
    }
}

/// Also returns the history of a backup. An export has none. Blocks on storage, and on the source.
fn difference_to(database: &Database, rows: Rows) -> Result<(Preview, Option<History>)> {
    let is_backup = matches!(&rows, Rows::Backup(place, _) if !Path::new(place).is_file());
    let scratch = Scratch::below(&database.scratch_folder()?)?;
    let mut wanted = build(database, rows, &scratch.file("source.db"))?;
    let history = is_backup.then(|| History::of_rows(&mut wanted)).transpose()?;
    let empty = scratch.file("empty.db");
    database.copy_to(&empty, &mut |_, _| Ok(()))?;
    let preview = Preview::of(&mut SqliteStore::open_scratch(&empty)?, &mut wanted, &[], &scratch)?;
    Ok((preview, history))
}

fn build(database: &Database, rows: Rows, file: &Path) -> Result<SqliteStore> {
    let options = database.options();
    let progress = &mut |_: &str, _, _| Ok(());
    match rows {
        Rows::Local(source) => {
            // A read replica of a database outside the cluster is copied as it is.
            if source.shared().membership.is_managed() {
                source.ensure_still_leads().map_err(|error| source_unconfirmed(error.message()))?;
            }
            source.copy_to(file, &mut |_, _| Ok(()))?;
            SqliteStore::open_scratch(file)
        }
        Rows::Remote(url) => download(&RemoteNode::new(vec![url], options.peers.clone()), file),
        Rows::Backup(place, moment) => {
            let place = Place::parse(&place)?;
            if let Place::Folder(export) = &place
                && export.is_file()
            {
                let mut store = SqliteStore::open_copy_of(export, file)?;
                return store.prove().map(|_| store);
            }
            let key_file = options.backup.as_ref().and_then(|backup| backup.key_file.as_deref());
            let mut catalog = Catalog::load(Archive::open(&place, key_file)?)?;
            let version = catalog.find(moment)?;
            catalog.build(version, file, progress)
        }
    }
}

/// A follower exports its own copy, but forwards the other requests to its leader.
fn download(source: &RemoteNode, file: &Path) -> Result<SqliteStore> {
    let log = source.ensure_still_leads().and_then(|()| source.read(&ReadRequest::default()));
    let acknowledged = match log {
        Ok(log) => log.head,
        Err(error) if error.kind() == Kind::Invalid => return Err(error),
        Err(error) => return Err(source_unconfirmed(error.message())),
    };
    source.snapshot(file, &mut |_, _, _| Ok(()))?;
    let copy = SqliteStore::open_scratch(file)?;
    if !includes(copy.position(), acknowledged) {
        return Err(source_unconfirmed("the copy that answered is behind its leader"));
    }
    Ok(copy)
}

/// A higher version of an earlier epoch may belong to a history that was undone.
fn includes(copy: Position, acknowledged: Position) -> bool {
    copy.chain == acknowledged.chain
        || (copy.epoch >= acknowledged.epoch && copy.version > acknowledged.version)
}

fn source_unconfirmed(reason: &str) -> Error {
    let message = format!("a copy of the source might lack acknowledged writes: {reason}");
    Error::unavailable(codes::WRITER_UNAVAILABLE, message)
        .hint("nothing was created; try again when `syncline cluster status` shows no problem with the source")
}
