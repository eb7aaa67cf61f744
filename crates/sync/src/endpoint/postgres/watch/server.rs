//! The server's settings, and the check that they allow following its log.

use std::time::Duration;

use syncline_base::change::quoted;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::postgres::SessionSettings;
use tokio_postgres::Row;

use crate::endpoint::postgres::failure::lost;
use crate::endpoint::postgres::session::{SyncSession, quote};
use crate::endpoint::watch::WatchOptions;

/// SQL for a text that differs between running servers.
pub(super) const INSTANCE: &str = "extract(epoch FROM pg_postmaster_start_time())::text";
/// SQL for whether the server would take our replication connection for a synchronous standby.
pub(super) const IS_SYNCHRONOUS: &str = r#"EXISTS (SELECT FROM
    regexp_matches(current_setting('synchronous_standby_names'), '"((?:[^"]|"")*)"|([^\s,()"]+)', 'g') m
    WHERE lower(coalesce(replace(m[1], '""', '"'), m[2])) IN ('*', lower(current_setting('application_name'))))"#;
pub(super) const SYNCHRONOUS_PROBLEM: &str = "synchronous_standby_names matches sync, which must not \
    count as a standby; name your standbys: ALTER SYSTEM SET synchronous_standby_names = 'NAME, …'; \
    SELECT pg_reload_conf();";

const MIN_VERSION: i32 = 14;
/// In version 14, `pgoutput` goes on omitting a table that was written and then attached as a partition.
const MIN_PGOUTPUT_VERSION: i32 = 15;
const MAX_STALL_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Server {
    /// The major version.
    pub version: i32,
    pub instance: String,
    pub user: String,
    /// Decides which names a `regclass` and its relatives print with their schema.
    pub search_path: String,
    /// Whether the log's texts are the bytes that the endpoint reads.
    pub is_utf8: bool,
    /// How long a stopped sync can keep its snapshot and its temporary slot.
    pub stall_timeout: Duration,
    /// `max_wal_size`, unless the server itself limits the WAL that a slot keeps.
    pub stall_bytes: Option<u64>,
}

impl Server {
    /// Reads the settings. Fails with a list of everything that is missing.
    pub fn check(session: &mut SyncSession, options: &WatchOptions) -> Result<Server> {
        if session.is_shared()? {
            let message = "PostgreSQL's log cannot be followed through a connection pooler \
                that gives each transaction another session";
            return Err(Error::invalid(codes::LOG_UNAVAILABLE, message)
                .hint("name the server itself in the URL, or poll with `sync --follow`"));
        }
        let version: i32 =
            session.row("SELECT current_setting('server_version_num')::int / 10000")?.get(0);
        if version < MIN_VERSION {
            let problem =
                format!("the server has version {version}: upgrade to {MIN_VERSION} or later");
            return Err(unavailable(&[problem]));
        }
        let row = session.row(&settings_sql(options))?;
        let mut problems = setting_problems(&row, options);
        problems.extend(privilege_problems(&row));
        if options.publication.is_some() && version < MIN_PGOUTPUT_VERSION {
            problems.push(format!(
                "--publication needs version {MIN_PGOUTPUT_VERSION} or later: omit it to use test_decoding"
            ));
        }
        problems.extend(publication_problems(session, options)?);
        if !problems.is_empty() {
            return Err(unavailable(&problems));
        }
        let stall_timeout = match row.get::<_, i64>("sender_timeout") {
            0 => MAX_STALL_TIMEOUT,
            millis => Duration::from_millis(millis as u64).min(MAX_STALL_TIMEOUT),
        };
        let max_wal_bytes = row.get::<_, i64>("max_wal_bytes") as u64;
        Ok(Server {
            version,
            instance: row.get("instance"),
            user: row.get("login"),
            search_path: row.get("search_path"),
            is_utf8: row.get("is_utf8"),
            stall_timeout,
            stall_bytes: row.get::<_, bool>("is_unlimited").then_some(max_wal_bytes),
        })
    }

    pub fn settings(&self) -> SessionSettings {
        SessionSettings { version: self.version.unsigned_abs() }
    }
}

fn settings_sql(options: &WatchOptions) -> String {
    let slot = quote(options.slot.as_deref().unwrap_or_default());
    // Temporary slots do not count as taken: one may be left from the connection that we have just lost.
    format!(
        "SELECT {INSTANCE} AS instance, session_user::text AS login, pg_is_in_recovery() AS is_standby, \
            current_setting('search_path') AS search_path, \
            current_setting('wal_level') AS wal_level, {IS_SYNCHRONOUS} AS is_synchronous, \
            current_setting('server_encoding') IN ('UTF8', 'SQL_ASCII') AS is_utf8, \
            current_setting('max_wal_senders')::int AS max_senders, \
            current_setting('max_replication_slots')::int AS max_slots, \
            (SELECT count(*)::int FROM pg_replication_slots WHERE NOT temporary AND slot_name <> {slot}) AS slots, \
            current_setting('max_slot_wal_keep_size') = '-1' AS is_unlimited, \
            pg_size_bytes(current_setting('max_wal_size')) AS max_wal_bytes, \
            (SELECT setting::int8 FROM pg_settings WHERE name = 'wal_sender_timeout') AS sender_timeout, \
            (SELECT rolsuper OR rolreplication FROM pg_roles WHERE rolname = session_user) AS may_replicate, \
            pg_has_role(to_regrole('rds_replication')::oid, 'MEMBER') AS has_rds_role, \
            (SELECT oid::regprocedure::text FROM pg_proc WHERE proname = 'pg_logical_emit_message' \
                AND proargtypes[2] = 'text'::regtype AND NOT has_function_privilege(oid, 'EXECUTE') \
                LIMIT 1) AS forbidden_function"
    )
}

fn setting_problems(row: &Row, options: &WatchOptions) -> Vec<String> {
    let restart = |problem: &str, setting: &str| {
        format!("{problem}: ALTER SYSTEM SET {setting}; then restart the server")
    };
    let mut problems = Vec::new();
    if row.get("is_standby") {
        problems.push("the server is a standby: name the primary in the URL".to_owned());
    }
    let level: &str = row.get("wal_level");
    if level != "logical" {
        problems.push(restart(&format!("wal_level is {level}"), "wal_level = logical"));
    }
    if row.get::<_, i32>("max_senders") == 0 {
        problems.push(restart("max_wal_senders is 0", "max_wal_senders = 10"));
    }
    let max_slots: i32 = row.get("max_slots");
    if row.get::<_, i32>("slots") >= max_slots {
        let setting = format!("max_replication_slots = {}", max_slots + 10);
        problems.push(restart("no replication slot is free", &setting));
    }
    if options.slot.is_some() && row.get("is_unlimited") {
        let problem = "a named slot could fill the disk while sync is stopped: \
            ALTER SYSTEM SET max_slot_wal_keep_size = '10GB'; SELECT pg_reload_conf();";
        problems.push(problem.to_owned());
    }
    if row.get("is_synchronous") {
        problems.push(SYNCHRONOUS_PROBLEM.to_owned());
    }
    problems
}

fn privilege_problems(row: &Row) -> Vec<String> {
    let user = quoted(row.get::<_, &str>("login"));
    let grant = match (row.get("may_replicate"), row.get("has_rds_role")) {
        (true, _) | (false, Some(true)) => None,
        (false, Some(false)) => Some(format!("GRANT rds_replication TO {user}")),
        (false, None) => Some(format!("ALTER ROLE {user} REPLICATION")),
    };
    let replication = grant.map(|grant| format!("the user may not read the log: {grant};"));
    let markers = row.get::<_, Option<&str>>("forbidden_function").map(|function| {
        format!("the user may not write markers: GRANT EXECUTE ON FUNCTION {function} TO {user};")
    });
    replication.into_iter().chain(markers).collect()
}

pub(super) fn publication_problems(
    session: &mut SyncSession,
    options: &WatchOptions,
) -> Result<Vec<String>> {
    let Some(name) = &options.publication else { return Ok(Vec::new()) };
    let rows = session.rows(&format!(
        "SELECT NOT (pubinsert AND pubupdate AND pubdelete AND pubtruncate), pubviaroot \
         FROM pg_publication WHERE pubname = {}",
        quote(name)
    ))?;
    let name = quoted(name);
    let Some(row) = rows.first() else {
        // FOR ALL TABLES would break UPDATE on tables without a key. The next start lists the tables to add.
        return Ok(vec![format!("the publication does not exist: CREATE PUBLICATION {name};")]);
    };
    let mut problems = Vec::new();
    if row.get(0) {
        problems.push(format!(
            "the publication omits operations: \
             ALTER PUBLICATION {name} SET (publish = 'insert, update, delete, truncate');"
        ));
    }
    if row.get(1) {
        problems.push(format!(
            "the publication hides partitions: \
             ALTER PUBLICATION {name} SET (publish_via_partition_root = false);"
        ));
    }
    Ok(problems)
}

pub(super) fn unavailable(problems: &[String]) -> Error {
    let message = format!("PostgreSQL's log cannot be followed:\n  - {}", problems.join("\n  - "));
    Error::invalid(codes::LOG_UNAVAILABLE, message)
        .hint("make these changes as an administrator of the server, or poll with `sync --follow`")
}

pub(super) fn other_server() -> Error {
    lost("two connections reached different servers")
        .hint("name only the primary in the URL, or use target_session_attrs=read-write")
}
