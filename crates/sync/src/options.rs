//! Options of `diff` and `sync`.

use std::time::Duration;

use syncline_base::max_delete::MaxDelete;

use super::pair::Selection;

/// Options of `diff`.
#[derive(Debug, Clone)]
pub struct DiffOptions {
    /// The tables, columns and rows to compare.
    pub selection: Selection,
    /// How many differing rows are described; 0: all.
    pub rows: usize,
    /// The pause before each recheck of the differing rows.
    pub looks: Vec<Duration>,
}

impl Default for DiffOptions {
    fn default() -> DiffOptions {
        let looks = vec![Duration::from_millis(50)];
        DiffOptions { selection: Selection::default(), rows: 20, looks }
    }
}

/// Options of `sync_once`.
#[derive(Debug, Clone)]
pub struct SyncOptions {
    /// The tables, columns and rows to sync.
    pub selection: Selection,
    /// Report the changes without writing them.
    pub dry_run: bool,
    /// Add the tables and columns that B lacks.
    pub create: bool,
    /// For a site, `create` also makes A's unique keys and foreign keys, which then bind all sites.
    #[doc(hidden)]
    pub constraints: bool,
    /// For how long a version may be late, where the engine cannot tell.
    pub overlap: Duration,
    /// The limit on deletes per table.
    pub max_delete: MaxDelete,
    /// Under `--log`, `max_delete` also applies to the rows that TRUNCATE or a dropped partition removes.
    #[doc(hidden)]
    pub limits_truncation: bool,
    /// Tables with a limit of their own, instead of `max_delete`.
    pub max_delete_by_table: Vec<(String, MaxDelete)>,
    /// Use the guard for syncs that nobody watches, which judges the tables without a limit of their own by size.
    #[doc(hidden)]
    pub unattended_guard: bool,
    /// Ignore `max_delete`.
    pub yes: bool,
    /// Bytes per second on each connection. If neither endpoint has a connection, bytes of written rows per second.
    pub limit_rate: Option<u64>,
    /// Retry all held rows now, whatever that costs.
    pub force_retry: bool,
    /// How long a batch should take, unless the latency to B calls for longer batches.
    pub batch_target: Duration,
    /// Within this time a table with a version column is compared whole.
    pub walk_within: Duration,
    /// The minimum of rows that the walk compares per round. With 0, the minimum is 10,000 between two local
    /// SQLite files, and there is no minimum elsewhere.
    pub walk_least: u64,
    /// The position is kept here, and not in B.
    pub state_file: Option<std::path::PathBuf>,
    /// After a run that wrote something both sides are compared once more.
    pub prove: bool,
    /// Ignore the saved positions, and compare every table in full.
    pub compare_all: bool,
    /// Pause a table that exceeds `max_delete` or whose schema does not fit B, and sync the other tables.
    pub pause_tables: bool,
    /// Accept an unknown name among the excluded tables even if it looks like a misspelling of a table that is synced.
    pub allow_unknown_excludes: bool,
    /// Do not count B's rows of a table that has not changed in A. The round can then miss rows that B has lost.
    #[doc(hidden)]
    pub skip_idle_counts: bool,
    /// Under `--log`, load tables although their triggers in B run on the sync's writes.
    #[doc(hidden)]
    pub allow_triggers: bool,
    /// The names of the differences of B's schema that do not fail a cut-over.
    #[doc(hidden)]
    pub accepted_differences: Vec<String>,
}

impl Default for SyncOptions {
    fn default() -> SyncOptions {
        SyncOptions {
            selection: Selection::default(),
            dry_run: false,
            create: false,
            constraints: false,
            overlap: Duration::from_secs(600),
            max_delete: MaxDelete::Percent(20.0),
            limits_truncation: false,
            max_delete_by_table: Vec::new(),
            unattended_guard: false,
            yes: false,
            limit_rate: None,
            force_retry: false,
            batch_target: Duration::from_secs(1),
            walk_within: Duration::from_secs(24 * 3600),
            walk_least: 0,
            state_file: None,
            prove: true,
            compare_all: false,
            pause_tables: false,
            allow_unknown_excludes: false,
            skip_idle_counts: false,
            allow_triggers: false,
            accepted_differences: Vec::new(),
        }
    }
}
