//! The session variables that can change our results or end our work.
//!
//! A session inherits its variables from the server's global ones, from its account and from `init_connect`. Many
//! servers carry limits that are meant for an application's queries, and some of them shorten a result without an error.
//!
//! Left out, because they are the administrator's rules for what is written: `transaction_read_only` in B, the
//! variables of the binary log, `sql_require_primary_key`, and the rules for ALTER TABLE. Also left out are the variables
//! that only give a meaning to the user's own filters, triggers and generated columns, such as `lc_time_names`,
//! `div_precision_increment` and `auto_increment_increment`.

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error as Driver};

/// Ends a transaction that `init_connect` has begun, whatever `completion_type` says.
pub(super) const END_TRANSACTION: &str = "COMMIT AND NO CHAIN NO RELEASE";

/// The server compares texts of up to this many characters in full when it sorts them. No index holds longer ones.
pub(super) const SORTED_CHARACTERS: u32 = 3072;

/// Every server has these, and every user may set them.
const REQUIRED: &[&str] = &[
    // Values. NO_ZERO_DATE is missing, because other sessions may store such dates.
    "NAMES utf8mb4",
    "time_zone = '+00:00'",
    "sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO,NO_ENGINE_SUBSTITUTION'",
    // We parse table definitions and error messages.
    "sql_quote_show_create = ON",
    "lc_messages = 'en_US'",
    // Results are complete, and are not copied on the server first.
    "sql_select_limit = 18446744073709551615",
    "max_join_size = 18446744073709551615",
    "sql_big_selects = ON",
    "sql_buffer_result = OFF",
    "sql_auto_is_null = OFF",
    "group_concat_max_len = 1073741824",
    // Four bytes for each of `SORTED_CHARACTERS`, and room for such keys.
    "max_sort_length = 12288",
    "sort_buffer_size = CAST(GREATEST(@@sort_buffer_size, 2097152) AS UNSIGNED)",
    // Only START TRANSACTION begins a transaction, and its end does not close the connection.
    "autocommit = ON",
    "completion_type = 'NO_CHAIN'",
    // Writes are checked, and need no index.
    "foreign_key_checks = ON",
    "unique_checks = ON",
    "sql_safe_updates = OFF",
    // A reader that pauses keeps its connection, and no lock is waited for longer than a batch should take.
    "net_write_timeout = 86400",
    "net_read_timeout = 86400",
    "wait_timeout = 86400",
    "innodb_lock_wait_timeout = 10",
    "lock_wait_timeout = 10",
];

/// Only MariaDB runs this comment. These limits cannot wait for the optional variables, because listing those may exceed them.
const SPACE_LIMITS: &str = "/*M! , max_session_mem_used = 9223372036854775807, \
    tmp_disk_table_size = 18446744073709551615 */";

/// Only some servers have these, or only some users may set them. Values are spelled as SHOW VARIABLES prints them.
const OPTIONAL: &[(&str, &str)] = &[
    // Limits on time and space.
    ("max_execution_time", "0"),
    ("max_statement_time", "0.000000"),
    ("idle_transaction_timeout", "0"),
    ("idle_readonly_transaction_timeout", "0"),
    ("idle_write_transaction_timeout", "0"),
    ("connection_memory_limit", "18446744073709551615"),
    // We read the present, from the tables themselves.
    ("timestamp", "DEFAULT"),
    ("system_versioning_asof", "DEFAULT"),
    ("information_schema_stats_expiry", "0"),
    ("query_cache_type", "OFF"),
    ("use_secondary_engine", "OFF"),
    ("wsrep_dirty_reads", "OFF"),
    // A watch decodes the log by the global value.
    ("show_gipk_in_create_table_and_information_schema", "DEFAULT"),
    // Writes and DDL do what they say.
    ("check_constraint_checks", "ON"),
    ("explicit_defaults_for_timestamp", "ON"),
    ("sql_if_exists", "OFF"),
];

/// The user lacks a privilege, or the variable is global, read-only or locked by an option.
const REFUSALS: [u16; 4] = [1227, 1229, 1238, 1290];

/// Sets the variables. Returns a SET statement that does the same on another connection of this user.
pub(super) async fn apply(connection: &mut Conn) -> mysql_async::Result<String> {
    connection.query_drop(END_TRANSACTION).await?;
    // These come first, because `sql_select_limit` also shortens SHOW VARIABLES.
    let mut statement = format!("SET {} {SPACE_LIMITS}", REQUIRED.join(", "));
    connection.query_drop(&statement).await?;

    let mut assignments = missing_assignments(connection).await?;
    if !assignments.is_empty() && !try_set(connection, &assignments.join(", ")).await? {
        for assignment in std::mem::take(&mut assignments) {
            if try_set(connection, &assignment).await? {
                assignments.push(assignment);
            }
        }
    }
    statement.extend(assignments.iter().map(|assignment| format!(", {assignment}")));
    Ok(statement)
}

/// The optional variables that this server has with another value.
async fn missing_assignments(connection: &mut Conn) -> mysql_async::Result<Vec<String>> {
    let names: Vec<String> = OPTIONAL.iter().map(|(name, _)| format!("'{name}'")).collect();
    let sql = format!("SHOW SESSION VARIABLES WHERE variable_name IN ({})", names.join(", "));
    let shown: Vec<(String, String)> = connection.query(sql).await?;
    let differs = |(name, wanted): &&(&str, &str)| {
        shown.iter().any(|(shown_name, value)| shown_name == name && value != wanted)
    };
    Ok(OPTIONAL.iter().filter(differs).map(|(name, value)| format!("{name} = {value}")).collect())
}

/// Returns false if the server does not allow it.
async fn try_set(connection: &mut Conn, assignments: &str) -> mysql_async::Result<bool> {
    match connection.query_drop(format!("SET {assignments}")).await {
        Err(Driver::Server(error)) if REFUSALS.contains(&error.code) => Ok(false),
        result => result.map(|()| true),
    }
}
