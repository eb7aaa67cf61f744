//! Asks the server about its log and its open transactions.

use std::collections::HashSet;
use std::time::Duration;

use mysql_async::prelude::Queryable;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use xxhash_rust::xxh3::xxh3_64;

use super::super::binlog::event::LogPlace;
use super::super::binlog::gtid::GtidSet;
use super::super::binlog::statement::xid;
use super::super::catalogue::{TextRow, field, fields};
use super::super::declared::quoted;
use super::super::session::MysqlSession;
use super::position::LogPosition;

/// InnoDB refreshes its list of transactions only after nobody has read the list for 100 ms.
const TRANSACTION_LIST_PAUSE: Duration = Duration::from_millis(130);
const TRANSACTION_LIST_ATTEMPTS: usize = 30;
const BACKGROUND_RECHECKS: usize = 5;
const WITHOUT_SESSION: &str = "a prepared or background transaction (see XA RECOVER)";

fn no_position() -> Error {
    Error::invalid(
        codes::LOG_UNAVAILABLE,
        "the server does not report a position in its binary log",
    )
    .hint("connect to the primary itself instead of a proxy, or poll with `sync --follow`")
}

pub(super) fn select(session: &mut MysqlSession, expression: &str) -> Result<String> {
    Ok(fields(&session.show(&format!("SELECT {expression}"))?, 0).concat())
}

/// The session's account, as GRANT takes it.
pub(super) fn account(session: &mut MysqlSession) -> Result<String> {
    let account = select(session, "CURRENT_USER()")?;
    let (user, host) = account.rsplit_once('@').unwrap_or((&account, "%"));
    Ok(format!("{}@{}", quoted(user), quoted(host)))
}

/// The log's file and offset, and the databases that it includes and ignores. `None` if there is no log.
pub(super) fn log_status(session: &mut MysqlSession) -> Result<Option<TextRow>> {
    let server = session.server();
    let is_renamed = !server.is_maria && server.version >= (8, 2, 0);
    let sql = if is_renamed { "SHOW BINARY LOG STATUS" } else { "SHOW MASTER STATUS" };
    Ok(session.show(sql)?.pop().filter(|row| row.len() >= 4))
}

/// The end of the log. Everything that an earlier snapshot sees was logged before it.
pub(super) fn ceiling(session: &mut MysqlSession) -> Result<LogPlace> {
    let status = log_status(session)?.ok_or_else(no_position)?;
    place(&field(&status, 0), &field(&status, 1))
}

/// What the server claims that a later snapshot will see.
pub(super) fn reported_floor(session: &mut MysqlSession) -> Result<LogPosition> {
    if !session.server().is_maria {
        return gtids(session, "@@global.gtid_executed").map(LogPosition::Mysql);
    }
    match &fields(&session.show("SHOW STATUS LIKE 'binlog_snapshot_%'")?, 1)[..] {
        [file, offset] => place(file, offset).map(LogPosition::Maria),
        _ => Err(no_position()),
    }
}

fn place(file: &str, offset: &str) -> Result<LogPlace> {
    offset.parse().ok().and_then(|offset| LogPlace::in_file(file, offset)).ok_or_else(no_position)
}

pub(super) fn gtids(session: &mut MysqlSession, variable: &str) -> Result<GtidSet> {
    GtidSet::parse(&select(session, variable)?).ok_or_else(no_position)
}

/// A hash of the server's identity, and of what the server has applied as a replica without logging it.
///
/// A log explains only its own server's rows. A replica executes each change again, so it can have the primary's
/// transactions and still other rows.
pub(super) fn lineage(session: &mut MysqlSession) -> Result<u64> {
    let server = session.server();
    let (id, applied) = match server.is_maria {
        true => ("@@global.server_id", "@@global.gtid_slave_pos"),
        false => ("@@server_uuid", "@@global.gtid_executed"),
    };
    let is_renamed = !server.is_maria && server.version >= (8, 0, 26);
    let is_logged = if is_renamed { "@@log_replica_updates" } else { "@@log_slave_updates" };
    let sql = format!("SELECT {id}, IF({is_logged}, '', {applied})");
    let row = session.show(&sql)?.pop().ok_or_else(no_position)?;
    let own_prefix = format!("{}:", field(&row, 0));
    let applied = field(&row, 1);
    let is_foreign = |ids: &&str| !ids.is_empty() && !ids.starts_with(&own_prefix);
    let mut foreign: Vec<&str> = applied.split(',').map(str::trim).filter(is_foreign).collect();
    foreign.sort_unstable();
    Ok(xxh3_64(format!("{own_prefix}{}", foreign.join(",")).as_bytes()))
}

/// The beginnings and names of the log's files, oldest first. There is at least one.
pub(super) fn files(session: &mut MysqlSession) -> Result<Vec<(LogPlace, String)>> {
    let file = |name: String| Some((LogPlace::in_file(&name, LogPlace::FIRST_OFFSET)?, name));
    let files: Option<Vec<_>> =
        fields(&session.show("SHOW BINARY LOGS")?, 0).into_iter().map(file).collect();
    files.filter(|files| !files.is_empty()).ok_or_else(no_position)
}

pub(super) fn prepared_xids(session: &mut MysqlSession) -> Result<HashSet<String>> {
    let rows: Vec<(i64, usize, usize, Vec<u8>)> =
        session.ask(async |connection| connection.query("XA RECOVER").await)?;
    let ids = rows.iter().filter_map(|(format, global_length, _, data)| {
        let (global, branch) = data.split_at_checked(*global_length)?;
        Some(xid(global, branch, *format as u64))
    });
    Ok(ids.collect())
}

pub(super) fn versioned_tables(session: &mut MysqlSession) -> Result<Vec<String>> {
    let sql = "SELECT table_name FROM information_schema.tables \
        WHERE table_schema = DATABASE() AND table_type = 'SYSTEM VERSIONED'";
    Ok(session.texts(sql, &[])?.iter().map(|row| field(row, 0)).collect())
}

/// The sessions that have written or wait to write, to any database, since InnoDB does not say to which.
pub(super) fn open_writers(session: &mut MysqlSession) -> Result<Vec<String>> {
    // These come first, because a statement that stops waiting becomes a transaction.
    let waiting = waiting_statements(session)?;
    session.begin()?;
    let mut writers = list_writers(session);
    // InnoDB saves its statistics in short transactions, which look like prepared ones but soon end.
    for _ in 0..BACKGROUND_RECHECKS {
        if !writers.as_ref().is_ok_and(|list| list.iter().any(|writer| writer == WITHOUT_SESSION)) {
            break;
        }
        std::thread::sleep(TRANSACTION_LIST_PAUSE);
        writers = list_writers(session);
    }
    session.end()?;
    match writers {
        Err(error) if error.code() == codes::ENDPOINT_FORBIDDEN => {
            let message = format!(
                "--finish must see the open transactions of other users: GRANT PROCESS ON *.* TO {};",
                account(session)?
            );
            Err(Error::invalid(codes::LOG_UNAVAILABLE, message)
                .hint("run the statement as an administrator, and then the same command again"))
        }
        writers => Ok([waiting, writers?].concat()),
    }
}

/// InnoDB does not know of a statement that waits behind `LOCK TABLES` or `FLUSH TABLES WITH READ LOCK`.
fn waiting_statements(session: &mut MysqlSession) -> Result<Vec<String>> {
    let may_write = |row: &&TextRow| {
        let state = field(row, 6);
        let is_read = field(row, 7).to_ascii_uppercase().starts_with("SELECT");
        state.starts_with("Waiting for") && state.ends_with(" lock") && !is_read
    };
    let describe = |row| format!("connection {}, which waits for a lock", field(row, 0));
    let sessions = session.show("SHOW PROCESSLIST")?;
    Ok(sessions.iter().filter(may_write).map(describe).collect())
}

/// InnoDB caches the list. It is current if it shows the very statement that reads it.
fn list_writers(session: &mut MysqlSession) -> Result<Vec<String>> {
    let marker = getrandom::u64().expect("the system has randomness");
    let sql = format!(
        "SELECT trx_query LIKE '%{marker}%', trx_mysql_thread_id, trx_started FROM information_schema.innodb_trx \
         WHERE trx_rows_modified > 0 OR trx_state = 'LOCK WAIT' OR trx_mysql_thread_id = CONNECTION_ID()"
    );
    let describe = |row: &TextRow| match field(row, 1).as_str() {
        "0" => WITHOUT_SESSION.to_owned(),
        connection => format!("connection {connection}, in a transaction since {}", field(row, 2)),
    };
    for _ in 0..TRANSACTION_LIST_ATTEMPTS {
        let (own, others): (Vec<_>, Vec<_>) =
            session.show(&sql)?.into_iter().partition(|row| field(row, 0) == "1");
        if !own.is_empty() {
            return Ok(others.iter().map(describe).collect());
        }
        std::thread::sleep(TRANSACTION_LIST_PAUSE);
    }
    Err(Error::retry(
        codes::ENDPOINT_BUSY,
        "the server does not refresh its list of open transactions",
    )
    .hint("pause the monitor that keeps reading information_schema.innodb_trx"))
}
