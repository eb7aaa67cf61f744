//! Questions about a copy's history: what became of a receipt, which commits follow a position, a snapshot.

use std::borrow::Cow;
use std::time::Duration;

use syncline_base::change::{Commit, Object, Position};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::run_blocking;
use syncline_protocol::acknowledge::receipt::{ReceiptFacts, ReceiptState};
use syncline_protocol::heal::restore::is_in_history;
use syncline_protocol::order::fence::is_superseded;
use syncline_store::sqlite::in_snapshot;
use syncline_store::{SnapshotItem as Item, Source};

use super::Database;
use crate::options::Role;
use crate::state::health::State;
use crate::state::lock;
use crate::state::subscriber::Subscriber;
use crate::state::task::closing;

/// One piece of a snapshot.
#[derive(Debug)]
pub enum SnapshotItem<'a> {
    /// A schema object, as a step that creates it.
    Object(&'a Object),
    /// A row of the table last named: its rowid if it has no usable key, and its values.
    Row {
        /// The table.
        table: &'a str,
        /// The key of a table that has no usable one.
        rowid: Option<i64>,
        /// The stored columns, in declared order.
        values: &'a [syncline_base::change::ValueRef<'a>],
    },
}

impl Database {
    /// Waits until this copy has reached `receipt`, or fails with `UNDONE` or (at the deadline)
    /// `BEHIND`.
    pub async fn reached(&self, receipt: Position, within: Duration) -> Result<()> {
        if self.role() == Role::Writer && !self.has(receipt) {
            self.preset().order.ensure_missing_is_undone(receipt)?;
        }
        self.caught_up_with(receipt, within).await?;
        if self.position().chain == receipt.chain {
            return Ok(());
        }
        let database = self.clone();
        let checked = tokio::task::spawn_blocking(move || database.is_in_history(receipt));
        match checked.await.map_err(|_| closing())?? {
            true => Ok(()),
            false if self.preset().election.is_history_final(self.shared()) => {
                self.preset().order.ensure_missing_is_undone(receipt)?;
                Err(undone(receipt))
            }
            false => Err(Error::new(
                Kind::Behind,
                codes::BEHIND,
                format!("this copy lacks {receipt}, and a failover is under way"),
            )
            .hint("try again in a moment")),
        }
    }

    /// Waits until this copy is no longer behind `receipt`, without reading the log to see if it has that very commit.
    pub async fn caught_up_with(&self, receipt: Position, within: Duration) -> Result<()> {
        let mut positions = self.watch();
        let deadline = tokio::time::Instant::now() + within;
        while self.is_before(*positions.borrow_and_update(), receipt) {
            if self.is_superseded(receipt) {
                return Err(undone(receipt));
            }
            let moved = tokio::time::timeout_at(deadline, positions.changed()).await;
            if moved.is_err() {
                return Err(behind(self.position(), receipt));
            }
        }
        Ok(())
    }

    /// Gives a position that may still arrive some time to do so. Fails with `BEHIND` if it has not.
    pub async fn wait_for_position(&self, position: Position) -> Result<()> {
        if !self.may_arrive(position) {
            return Ok(());
        }
        match self.reached(position, self.options().limits.busy_timeout).await {
            Err(error) if error.code() == codes::BEHIND => Err(error),
            _ => Ok(()),
        }
    }

    /// Whether this copy lacks a position only because it is behind, as far as it can tell.
    fn may_arrive(&self, position: Position) -> bool {
        let here = self.position();
        let is_following = self.role() == Role::Reader && here.version < position.version;
        let undone = *lock(&self.shared().undone);
        let was_undone = undone.is_some_and(|undone| {
            undone.epoch == position.epoch && position.version <= undone.version
        });
        (is_following || self.is_of_later_leader(here, position))
            && !was_undone
            && !self.is_superseded(position)
    }

    /// A former leader may have more versions than a receipt of its successor, and has still not reached it.
    fn is_before(&self, here: Position, receipt: Position) -> bool {
        here.version < receipt.version || self.is_of_later_leader(here, receipt)
    }

    fn is_of_later_leader(&self, here: Position, receipt: Position) -> bool {
        here.epoch < receipt.epoch && self.shared().membership.has_own_disk()
    }

    pub(super) fn is_superseded(&self, receipt: Position) -> bool {
        self.preset().election.is_history_final(self.shared())
            && is_superseded(&lock(&self.shared().lineage), receipt)
    }

    /// A random number that all copies of this database share. None before the first epoch.
    pub fn first_tag(&self) -> Option<u64> {
        lock(&self.0.shared.lineage).0.first().map(|entry| entry.tag.0)
    }

    /// Whether this copy has a write, as far as its epochs tell. Needs no storage.
    pub fn has(&self, receipt: Position) -> bool {
        let here = self.position();
        here.version >= receipt.version
            && (here.chain == receipt.chain || lock(&self.0.shared.lineage).has(receipt))
    }

    fn is_in_history(&self, position: Position) -> Result<bool> {
        self.with_reader(|reader| {
            let (chain, stored) = (reader.chain_at(position.version)?, reader.standing()?);
            Ok(is_in_history(position, stored.position.version, &stored.lineage, chain))
        })
    }

    /// What became of a write. Blocks on storage.
    pub fn receipt_state(&self, receipt: Position) -> Result<ReceiptState> {
        let state = self.state_in_own_history(receipt)?;
        let may_be_here = self.role() == Role::Reader || self.has(receipt);
        if matches!(state, ReceiptState::Undone) || !may_be_here {
            self.preset().order.ensure_missing_is_undone(receipt)?;
        }
        Ok(state)
    }

    fn state_in_own_history(&self, receipt: Position) -> Result<ReceiptState> {
        if self.is_of_later_leader(self.position(), receipt) {
            return Ok(ReceiptState::Pending);
        }
        let (head, mut nodes) = (self.position().version, self.backed_by(receipt));
        nodes.extend(self.confirmed_by(receipt).unwrap_or_default());
        let readers = lock(&self.shared().readers).all();
        for reader in readers {
            let reaches = reader.on_disk && reader.position.version >= receipt.version;
            if reaches && self.is_in_history(reader.position)? {
                nodes.push(reader.node);
            }
        }
        let in_history = receipt.version <= head && self.is_in_history(receipt)?;
        if !in_history && !self.preset().election.is_history_final(self.shared()) {
            return Ok(ReceiptState::Pending);
        }
        let may_arrive = self.role() == Role::Reader && !self.is_superseded(receipt);
        let durable = self.shared().durable();
        Ok(ReceiptFacts { head, durable, in_history, may_arrive, nodes }.state_of(receipt.version))
    }

    /// The nodes on which all that this copy shows is durable: the writer, in whose name the backing database
    /// stands, and a reader that keeps its copy on disk.
    fn backed_by(&self, receipt: Position) -> Vec<String> {
        let shared = &self.0.shared;
        match shared.role() {
            // What lies in the backing database now is another state than this copy's.
            Role::Writer if shared.state() == State::Restored => Vec::new(),
            Role::Writer => vec![shared.options.node.clone()],
            Role::Reader => {
                let own = shared.is_on_disk().then(|| shared.options.node.clone());
                // A leader ships a commit before it has synced it.
                let is_vouched = receipt.version <= shared.own_view().record.vouched;
                own.into_iter()
                    .chain(lock(&shared.source.writer).clone().filter(|_| is_vouched))
                    .collect()
            }
        }
    }

    /// The commits after `position`, at most about `bytes` of them (at least one if there is one), or
    /// `DIVERGED` (with the fork in the message, if what is held tells it), `BEHIND` or `COMPACTED`.
    /// Blocks on storage.
    pub fn changes_after(&self, position: Position, bytes: usize) -> Result<Vec<Commit>> {
        let found = self.with_reader(|reader| {
            let standing = reader.standing()?;
            match reader.chain_at(position.version)? {
                Some(chain) if chain == position.chain => {
                    reader.after(position.version, bytes).map(Ok)
                }
                Some(_) => Ok(Err(standing.position)),
                None if position.version > standing.position.version => Ok(Err(standing.position)),
                None => Err(Error::new(
                    Kind::Behind,
                    codes::COMPACTED,
                    format!("the log no longer has the commits after version {}", position.version),
                )
                .hint("take a snapshot and follow from its position")),
            }
        })?;
        match found {
            Ok(commits) => Ok(commits),
            Err(end)
                if self.may_arrive(position)
                    || !self.preset().election.is_history_final(self.shared()) =>
            {
                Err(behind(end, position))
            }
            Err(end) => Err(diverged(end, self.fork_of(position)?)),
        }
    }

    /// The same without the commits that are not known to be acknowledged.
    pub fn acknowledged_changes_after(
        &self,
        position: Position,
        bytes: usize,
    ) -> Result<Vec<Commit>> {
        // Read first. What is acknowledged by now is never undone, so the log has the same commits a moment later.
        let acknowledged = self.acknowledged_version();
        let mut commits = self.changes_after(position, bytes)?;
        commits.retain(|commit| commit.version() <= acknowledged);
        Ok(commits)
    }

    /// The schema's objects, and the position at which they were read. Blocks on storage.
    pub fn schema(&self) -> Result<(Position, Vec<Object>)> {
        self.with_reader(|reader| reader.schema())
    }

    /// The body of a commit, wherever it lies, in parts (one if it is small): `each` gets the bytes.
    /// Blocks on storage.
    pub fn commit_body(
        &self,
        commit: &Commit,
        each: &mut dyn FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        (0..commit.parts().max(1)).try_for_each(|index| each(&self.commit_part(commit, index)?))
    }

    /// One part of that body, from 0; it may be the only one. Blocks on storage.
    pub fn commit_part<'a>(&self, commit: &'a Commit, index: u32) -> Result<Cow<'a, [u8]>> {
        match commit.parts() {
            0 => Ok(commit.body().into()),
            _ => self.with_reader(|reader| reader.part(commit.version(), index)).map(Cow::from),
        }
    }

    /// Streams one consistent snapshot: schema first, then rows; returns the position to follow from.
    /// Blocks on storage, and until that position is acknowledged.
    pub fn snapshot(
        &self,
        each: &mut dyn FnMut(SnapshotItem<'_>) -> Result<()>,
    ) -> Result<Position> {
        let mut each_item = |item: Item<'_>| match item {
            Item::Object(object) => each(SnapshotItem::Object(object)),
            Item::Row { table, rowid, values } => each(SnapshotItem::Row { table, rowid, values }),
            Item::Sequence(..) | Item::Setting(..) => Ok(()),
        };
        let mut subscriber = Subscriber::new(self.shared(), None);
        self.with_reader(|reader| {
            in_snapshot(reader.db, || {
                run_blocking(self.wait_until_stable(reader.position()?, None))?;
                let position = reader.snapshot(&mut each_item)?.position;
                subscriber.was_given(position.version);
                Ok(position)
            })
        })
    }
}

fn behind(here: Position, wanted: Position) -> Error {
    Error::new(
        Kind::Behind,
        codes::BEHIND,
        format!("this copy has not reached {wanted} yet; it is at {here}"),
    )
    .hint("wait longer (Syncline-Timeout), or read from the writer")
}

fn undone(receipt: Position) -> Error {
    Error::diverged(codes::UNDONE, format!("the write {receipt} was undone")).hint(
        "the database was restored from a backup, or a follower without it was promoted; `syncline \
            held list` shows what is kept",
    )
}

fn diverged(end: Position, fork: Option<Position>) -> Error {
    let not_here = "that position is not in this history";
    match fork {
        Some(fork) => {
            Error::diverged(codes::DIVERGED, format!("{not_here}: it was undone after {fork}"))
                .hint(
                    "undo what came after that position and follow from there, or take a snapshot",
                )
        }
        None => Error::diverged(codes::DIVERGED, format!("{not_here}, which now ends at {end}"))
            .hint("take a snapshot and follow from its position"),
    }
}
