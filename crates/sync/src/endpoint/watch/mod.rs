//! Watches: what `sync --log` needs of a source's log.
//!
//! The log supplies keys, a snapshot supplies rows, and anything that the log does not explain causes a comparison.
//!
//! ```text
//!   log  ───────────┬────────────────────┬──────────────▶
//!                 floor               ceiling
//!   the snapshot sees all │ it may see these │ it sees none
//! ```
//!
//! A server logs a commit before it shows that commit to readers. A round therefore reads the keys up to the ceiling,
//! and the next round reads those above the floor again.
//!
//! No lookup finds a row without a key, so the log itself supplies such rows when they are inserted. Writing one twice
//! would duplicate it, so a watch hands over exactly those that the snapshot sees, or else asks for a comparison.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use syncline_base::error::Result;

use super::{Endpoint, ForeignKey, Key, Plan, Row, Table};

/// The memory for keys that a watch has read and no round has confirmed. Beyond it, the largest tables are compared.
pub const MAX_KEY_BYTES: usize = 48 << 20;

/// The user's choices for a source's log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WatchOptions {
    /// A permanent replication slot of PostgreSQL. Without one, the slot is temporary.
    pub slot: Option<String>,
    /// A publication of PostgreSQL, which selects `pgoutput` instead of `test_decoding`.
    pub publication: Option<String>,
    /// Tables of MySQL, as `database.table`, whose logged statements the user declares harmless.
    pub ignored_statements: Vec<String>,
}

/// Why a table is compared instead of followed by its keys. Of several causes, the one listed first counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The table has not been followed before.
    FirstLoad,
    /// The log no longer reaches back to the saved position.
    LogLost,
    /// The log lacks the witness, or belongs to another server: the source was restored, or has failed over.
    OtherHistory,
    /// The table was altered or replaced.
    Altered,
    /// The log has a statement or an event whose effects are unknown.
    Unexplained,
    /// B was restored, or another sync has written to it.
    TargetChanged,
    /// The table was paused, or its deletes were postponed.
    Resumed,
    /// `--finish` compares everything.
    Finish,
    /// The application has truncated the table, or dropped a partition.
    Truncated,
    /// The log names a change without a usable key.
    NoKey,
    /// The changed keys do not fit in memory.
    TooManyKeys,
    /// A cascade that the log omits may have changed the table.
    Cascade,
    /// B refused more rows than can be held.
    Refused,
}

/// A table that is followed, as A describes it and as the round reads it.
#[derive(Debug, Clone)]
pub(crate) struct Followed {
    pub table: Table,
    pub plan: Plan,
    /// Whether the table has no key, and its inserted rows go from the log into B.
    #[cfg_attr(not(any(feature = "mysql", feature = "postgres")), expect(dead_code))]
    pub takes_logged_rows: bool,
}

/// The warning about a table whose keys are not in the log.
#[cfg(any(feature = "mysql", feature = "postgres"))]
pub(crate) fn keyless_warning(table: &str, follows_inserts: bool) -> String {
    let change = if follows_inserts { "UPDATE or DELETE" } else { "change" };
    format!("{table} has no key that the log shows, so each {change} compares the whole table")
}

/// The keys of one table that the log names, as canonical bytes under the table's plan.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChangedKeys {
    /// Every key whose row may have changed. An update of a key contributes the old key and the new one.
    pub keys: BTreeSet<Key>,
    /// Those keys that were inserted, deleted or changed. Only a log that omits cascades fills this in.
    pub replaced: BTreeSet<Key>,
    /// Whether an update has changed a key. Only a log that omits cascades sets this.
    pub is_rekeyed: bool,
    /// Whether a row was deleted. Only a log that omits cascades sets this.
    pub has_deletes: bool,
    /// Of a table without a key, the rows that the snapshot has gained since the last confirmed one. Before the watch's
    /// first `confirm`, B may already have some of them.
    pub inserted: Vec<Row>,
}

/// A foreign key of A that changes rows of `child` without a trace in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Cascade {
    pub child: String,
    pub key: ForeignKey,
    pub on_delete: Option<DeleteAction>,
    /// Whether an update of the parent's columns overwrites the child's columns.
    pub on_update: bool,
}

/// What deleting a parent does to its children.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DeleteAction {
    Delete,
    /// SET NULL or SET DEFAULT.
    Overwrite,
}

/// What a round has to read of one table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    Keys(ChangedKeys),
    Compare(Cause),
}

/// The changed tables, by [`Table::name`].
pub type Changes = BTreeMap<String, Change>;

/// The result of [`Watch::begin`].
#[derive(Debug)]
pub(crate) enum Begun {
    /// The snapshot is open.
    Changes(Changes),
    /// The schema may differ from the descriptions that [`Watch::follow`] was given. No snapshot is open.
    SchemaChanged,
}

/// What a watch needs to resume, as named texts that only the watch interprets.
pub(crate) type Checkpoint = BTreeMap<String, String>;

/// The entries of the [`Checkpoint`] that a round changes. `None` removes an entry.
#[derive(Debug, Clone, Default)]
pub(crate) struct CheckpointUpdate {
    /// The newest transactions that were read. It is stored no later than the round's first row.
    pub witness: Vec<(String, Option<String>)>,
    /// What the snapshot certainly saw. It is stored no earlier than the round's last row.
    pub floor: Vec<(String, Option<String>)>,
}

/// How much log the source keeps for this watch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Retention {
    /// The bytes of log after the confirmed position, if the source reports them.
    pub bytes: Option<u64>,
    /// The size at which the source gives the log up.
    pub limit_bytes: Option<u64>,
}

/// A replication slot that outlives the watch.
pub(crate) struct NamedSlot {
    pub name: String,
    pub exists: bool,
}

/// The tables that a watch cannot follow, each with the reason and its fix. A table can have several entries.
pub(crate) type TableProblems = Vec<(String, String)>;

/// The warning about A's objects of one kind, if it has any.
#[cfg(any(feature = "mysql", feature = "postgres"))]
pub(crate) fn not_copied(kind: &str, names: Vec<String>) -> Option<String> {
    let list = names.join(", ");
    (!names.is_empty()).then(|| format!("Syncline does not copy A's {kind}: {list}"))
}

/// A source together with its log.
///
/// The calls come in this order: `start`, `follow`, and then rounds of `wait`, `begin`, `end` and `confirm`. A watch
/// keeps every key until `confirm`, so a round can be abandoned at any point before. The caller abandons it after a
/// lock or a rejected statement. After any other error of the source the caller drops the watch, because all
/// connections must reach the same server: the source never reconnects by itself.
pub(crate) trait Watch: Send {
    /// The source. Between `begin` and `end` it reads the round's snapshot, and gives way to locks.
    fn source(&mut self) -> &mut dyn Endpoint;

    /// Looks up the slot that `start` would take over or `follow` would create, and changes nothing.
    fn named_slot(&mut self) -> Result<Option<NamedSlot>>;

    /// Starts to read the log. Returns a cause if the log does not continue `saved`, which is empty the first time.
    fn start(&mut self, saved: &Checkpoint) -> Result<Option<Cause>>;

    /// Finds the tables that `follow` would refuse, so that the caller can leave them out.
    fn table_problems(&mut self, tables: &[Followed]) -> Result<TableProblems>;

    /// Sets the followed tables, and returns warnings about them. The caller describes the tables after `start` or
    /// [`Begun::SchemaChanged`], so `begin` must report any DDL since then.
    fn follow(&mut self, tables: &[Followed]) -> Result<Vec<String>>;

    /// Waits at most `limit`, and returns whether a round has something to do.
    fn wait(&mut self, limit: Duration) -> Result<bool>;

    /// Begins a snapshot, and returns everything that may differ between it and the last confirmed snapshot.
    fn begin(&mut self) -> Result<Begun>;

    /// Ends the snapshot. Returns `None` if DDL may have spoiled what was read, so that the round must be repeated.
    fn end(&mut self) -> Result<Option<CheckpointUpdate>>;

    /// Ends the snapshot of a round that will not be written.
    fn abandon(&mut self) -> Result<()>;

    /// Forgets the keys below the floor, which B has stored, and lets the source remove that part of the log.
    fn confirm(&mut self) -> Result<()>;

    /// The foreign keys whose actions the log omits. The caller reads them when it describes the tables.
    fn unlogged_cascades(&mut self) -> Result<Vec<Cascade>>;

    /// Asks the source how much log it keeps.
    fn retention(&mut self) -> Result<Retention>;

    /// Describes the open or prepared transactions that have written, and may still commit.
    fn open_writers(&mut self) -> Result<Vec<String>>;

    /// Reads the log to its end, and describes a write to a followed table that was logged since the previous call.
    fn later_write(&mut self) -> Result<Option<String>>;

    /// Warnings about what a cut-over leaves behind outside the tables, and about what the watch could not see.
    fn left_behind(&mut self) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    /// Takes the notes for the user about what the log has shown.
    fn take_notes(&mut self) -> Vec<String> {
        Vec::new()
    }

    /// Removes what the source keeps for this watch, after a successful cut-over, or if the log cannot be decoded.
    fn release(&mut self) -> Result<()>;
}
