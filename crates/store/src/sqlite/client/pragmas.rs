//! What each of SQLite's PRAGMAs means for a client.
//!
//! Sessions share connections, and SQLite applies a setting as soon as it prepares the PRAGMA. So the engine answers
//! settings itself (`engine::sql::pragmas`), and the authorizer keeps them from reaching a connection.

use super::text::StatementKind;

/// How a PRAGMA is treated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PragmaRule {
    /// SQLite runs it, with or without an argument.
    Run,
    /// Each session has its own value.
    Session,
    /// SQLite reads it from the file. Setting it has no effect.
    File,
    /// It always has this value. Setting it has no effect, and returns no row.
    Tuning(&'static str),
    /// Like `Tuning`, but setting it returns the value in force, as in SQLite.
    EchoedTuning(&'static str),
    /// Work that the node schedules itself. The statement has no effect.
    Maintenance,
    /// A flag that can only be set to the value that it has.
    Fixed { value: bool, reason: &'static str },
    /// SQLite reads it. Setting it is refused for this reason.
    ReadOnly(&'static str),
    /// Even reading it is refused, for this reason.
    Refused(&'static str),
}

impl PragmaRule {
    /// The rule for a name in lower case, or `None` if SQLite has no such PRAGMA.
    pub fn of(name: &str) -> Option<PragmaRule> {
        use PragmaRule::*;
        const RESULTS: &str = "it is deprecated, and would change the results of other sessions";
        const SCHEMA: &str = "direct changes to the catalogue would not be replicated";
        Some(match name {
            "application_id" | "collation_list" | "compile_options" | "database_list"
            | "foreign_key_check" | "foreign_key_list" | "function_list" | "index_info"
            | "index_list" | "index_xinfo" | "integrity_check" | "module_list" | "optimize"
            | "pragma_list" | "quick_check" | "table_info" | "table_list" | "table_xinfo"
            | "user_version" => Run,
            // It ends with its transaction. Before the first write, the session keeps the value.
            "defer_foreign_keys" => Run,
            "busy_timeout"
            | "case_sensitive_like"
            | "foreign_keys"
            | "legacy_alter_table"
            | "query_only"
            | "recursive_triggers" => Session,
            "auto_vacuum" | "data_version" | "encoding" | "freelist_count" | "page_count"
            | "page_size" => File,
            "cell_size_check"
            | "checkpoint_fullfsync"
            | "empty_result_callbacks"
            | "fullfsync"
            | "read_uncommitted"
            | "reverse_unordered_selects"
            | "temp_store"
            | "trusted_schema" => Tuning("0"),
            "automatic_index" | "cache_spill" => Tuning("1"),
            "cache_size" | "default_cache_size" => Tuning("-32000"),
            "synchronous" => Tuning("2"),
            "analysis_limit" | "hard_heap_limit" | "mmap_size" | "soft_heap_limit" | "threads"
            | "wal_autocheckpoint" => EchoedTuning("0"),
            "journal_mode" => EchoedTuning("wal"),
            "journal_size_limit" => EchoedTuning("-1"),
            "locking_mode" => EchoedTuning("normal"),
            "max_page_count" => EchoedTuning("4294967294"),
            "incremental_vacuum" | "shrink_memory" | "wal_checkpoint" => Maintenance,
            "count_changes" | "full_column_names" => Fixed { value: false, reason: RESULTS },
            "short_column_names" => Fixed { value: true, reason: RESULTS },
            "ignore_check_constraints" => {
                Fixed { value: false, reason: "every copy relies on the CHECK constraints" }
            }
            "secure_delete" => {
                Fixed { value: false, reason: "deleted rows stay in the log and in backups" }
            }
            "writable_schema" => Fixed { value: false, reason: SCHEMA },
            "schema_version" => ReadOnly(SCHEMA),
            "lock_proxy_file" | "temp_store_directory" => Refused("it names the node's files"),
            _ => return None,
        })
    }
}

/// Whether preparing this PRAGMA is known to leave the connection's settings alone.
pub(super) fn sets_nothing(pragma: &StatementKind) -> bool {
    let StatementKind::Pragma { name, value } = pragma else { return false };
    match PragmaRule::of(name) {
        Some(PragmaRule::Run) => name != "defer_foreign_keys",
        _ => value.is_none(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails when an upgrade of SQLite adds a PRAGMA, which clients would see ignored.
    #[test]
    fn every_pragma_of_sqlite_has_a_rule() {
        let db = rusqlite::Connection::open_in_memory().unwrap();
        let mut list = db.prepare("PRAGMA pragma_list").unwrap();
        let names = list.query_map([], |row| row.get(0)).unwrap();
        let mut names: Vec<String> = names.map(Result::unwrap).collect();
        assert!(names.len() > 60);
        names.retain(|name| PragmaRule::of(name).is_none());
        assert!(names.is_empty(), "{names:?}");
    }
}
