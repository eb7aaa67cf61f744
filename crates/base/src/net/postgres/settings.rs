//! The session settings that can change our results or end our work, and the values that we need.
//!
//! A server, a database, a role, a URL's `options` or another client of a pool can each have set any of them. Every
//! connection applies this list first, and then its own time limits.
//!
//! # What is left out
//!
//! - What gives the user's data and SQL their meaning: `role`, `search_path`, `lc_monetary` (which places the decimal
//!   point of `money`), the other `lc_` settings, and `default_text_search_config`.
//! - The owner's policy: `default_transaction_read_only`, `synchronous_commit`, `session_replication_role`, tablespaces,
//!   and limits that only a superuser may lift, such as `temp_file_limit`.
//! - What affects only speed, or the order of unordered rows, such as `synchronize_seqscans`.

/// A name, its value, and the first major version that has it.
type Setting = (&'static str, &'static str, u32);

const ALWAYS: u32 = 0;

const IN_TRANSACTIONS: &[Setting] = &[
    // What ends a statement or the session.
    ("transaction_timeout", "0", 17),
    ("statement_timeout", "0", ALWAYS),
    ("lock_timeout", "0", ALWAYS),
    ("idle_in_transaction_session_timeout", "0", ALWAYS),
    // It also counts the time in which we do not read a result, because the other database is slow.
    ("tcp_user_timeout", "0", 12),
    ("exit_on_error", "off", ALWAYS),
    // Which rows a query finds. Without row security, a policy causes an error instead of hiding rows.
    ("row_security", "off", ALWAYS),
    ("gin_fuzzy_search_limit", "0", ALWAYS),
    ("transform_null_equals", "off", ALWAYS),
    // How values and names are printed.
    ("client_encoding", "UTF8", ALWAYS),
    ("datestyle", "ISO, YMD", ALWAYS),
    ("timezone", "UTC", ALWAYS),
    ("intervalstyle", "postgres", ALWAYS),
    ("extra_float_digits", "3", ALWAYS),
    ("bytea_output", "hex", ALWAYS),
    ("quote_all_identifiers", "off", ALWAYS),
    // How values are parsed.
    ("standard_conforming_strings", "on", ALWAYS),
    ("array_nulls", "on", ALWAYS),
    ("xmloption", "content", ALWAYS),
    // Only a warning tells that a commit has not waited for its standby.
    ("client_min_messages", "warning", ALWAYS),
    // JIT would take longer than the catalogue queries do.
    ("jit", "off", 11),
];

const BETWEEN_TRANSACTIONS: &[Setting] = &[
    ("idle_session_timeout", "0", 14),
    ("default_transaction_isolation", "read committed", ALWAYS),
];

/// The settings for a server of one major version.
#[derive(Debug, Clone, Copy)]
pub struct SessionSettings {
    pub version: u32,
}

impl SessionSettings {
    /// All names and values, for a session that no other client uses.
    pub fn all(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        self.known(IN_TRANSACTIONS).chain(self.known(BETWEEN_TRANSACTIONS))
    }

    /// Statements for a session that no other client uses. Each ends with a semicolon.
    pub fn for_session(self) -> String {
        statements("SET", self.all())
    }

    /// Statements that last until the transaction ends, and so are safe behind a pooler. They take no snapshot.
    pub fn for_transaction(self) -> String {
        statements("SET LOCAL", self.known(IN_TRANSACTIONS))
    }

    fn known(
        self,
        settings: &'static [Setting],
    ) -> impl Iterator<Item = (&'static str, &'static str)> {
        let known = settings.iter().filter(move |(.., since)| self.version >= *since);
        known.map(|(name, value, _)| (*name, *value))
    }
}

fn statements(set: &str, settings: impl Iterator<Item = (&'static str, &'static str)>) -> String {
    let each: Vec<String> =
        settings.map(|(name, value)| format!("{set} {name}='{value}';")).collect();
    each.concat()
}
