//! Releasing: every trace of Syncline goes, and the rows stay.
//!
//! | trace | then |
//! | --- | --- |
//! | `_syncline_*` | dropped, with the log; held writes only if the operator accepts their loss |
//! | the sequences of adopted tables, which nodes did not call | advanced past the rows |
//! | the column `_syncline_rowid` of a table without a usable key | dropped; the table has no primary key |
//! | names of unique keys, `_syncline_key_7` | another name, `TABLE_key_7`; the keys stay, deferrable as they were |
//!
//! All in one transaction, which holds the position row: a writer waits, and then finds nothing to write to.
//! One that is alive is left alone (`HOLDER_ALIVE`), whatever is asked.
//!
//! Left out: views, triggers and indexes that only the nodes had. They are listed for the operator.

use syncline_base::change::{Holder, Timestamp, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::postgres::PostgresPlace;

use super::connect::{Purpose, StoreSession};
use super::sequences::{NumberedColumn, numbered_columns};
use super::source::in_snapshot;
use super::state;
use super::types::ROWID;
use crate::adoption::Traces;

/// What there is to remove.
pub(crate) fn traces(place: &PostgresPlace) -> Result<Traces> {
    in_snapshot(place, |session| read(session, place))
}

fn read(session: &mut StoreSession, place: &PostgresPlace) -> Result<Traces> {
    if !state::exists(session)? {
        return Err(not_adopted(place));
    }
    let held = session.query("SELECT count(*) FROM _syncline_held", &[])?;
    Ok(Traces {
        tables: names(session, OURS)?,
        keyless: names(session, KEYLESS)?,
        keys: keys(session)?,
        texts: names(session, TEXTS)?,
        sequences: replicated_numbered_columns(session)?
            .into_iter()
            .map(|it| (it.table, it.sequence))
            .collect(),
        held: state::number(&held[0], 0),
        holder: state::standing(session)?.holder,
    })
}

const OURS: &str = "SELECT tablename::text FROM pg_tables WHERE schemaname = current_schema() \
    AND tablename ~ '^_syncline_' ORDER BY 1";

const KEYLESS: &str = "SELECT c.relname::text FROM pg_class c \
    JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_attribute a ON a.attrelid = c.oid \
    WHERE n.nspname = current_schema() AND c.relkind = 'r' AND NOT a.attisdropped \
    AND a.attname = '_syncline_rowid' ORDER BY 1";

const TEXTS: &str =
    "SELECT kind || ' ' || name FROM _syncline_schema WHERE kind <> 'table' ORDER BY place";

/// A key of the column that goes, goes with it.
const KEYS: &str = "SELECT c.relname::text, k.conname::text FROM pg_constraint k \
    JOIN pg_class c ON c.oid = k.conrelid JOIN pg_namespace n ON n.oid = c.relnamespace \
    WHERE n.nspname = current_schema() AND k.contype IN ('p', 'u') \
    AND k.conname ~ '^_syncline_key_' AND NOT EXISTS (SELECT FROM pg_attribute a \
    WHERE a.attrelid = c.oid AND a.attnum = ANY (k.conkey) AND a.attname = '_syncline_rowid') \
    ORDER BY 1, 2";

fn names(session: &mut StoreSession, sql: &str) -> Result<Vec<String>> {
    Ok(session.query(sql, &[])?.iter().map(|row| row.get(0)).collect())
}

fn keys(session: &mut StoreSession) -> Result<Vec<(String, String)>> {
    Ok(session.query(KEYS, &[])?.iter().map(|row| (row.get(0), row.get(1))).collect())
}

fn replicated_numbered_columns(session: &mut StoreSession) -> Result<Vec<NumberedColumn>> {
    let tables = names(session, "SELECT name FROM _syncline_schema WHERE kind = 'table'")?;
    let mut columns = numbered_columns(session)?;
    columns.retain(|column| tables.contains(&column.table));
    Ok(columns)
}

fn not_adopted(place: &PostgresPlace) -> Error {
    Error::invalid(codes::NOT_ADOPTED, format!("{place} has none of Syncline's tables"))
        .hint("check the user's search_path: Syncline looks only in its first schema")
}

/// Removes every trace, in one transaction.
pub(crate) fn release(place: &PostgresPlace, now: Timestamp, accept_loss: bool) -> Result<Traces> {
    let mut session = StoreSession::open(place, Purpose::Write)?;
    session.begin("")?;
    let done = release_inside(&mut session, place, now, accept_loss)
        .and_then(|traces| session.commit().map(|()| traces));
    done.inspect_err(|_| session.rollback())
}

fn release_inside(
    session: &mut StoreSession,
    place: &PostgresPlace,
    now: Timestamp,
    accept_loss: bool,
) -> Result<Traces> {
    session.allow_pauses()?;
    if !state::exists(session)? {
        return Err(not_adopted(place));
    }
    session.batch("SELECT 1 FROM _syncline_position FOR UPDATE")?;
    let traces = read(session, place)?;
    if let Some(holder) = traces.alive(now) {
        return Err(alive(holder));
    }
    if traces.held > 0 && !accept_loss {
        return Err(holds_writes(traces.held));
    }
    let schema = session.current_schema()?;
    // A rollback does not undo this, but a sequence that is ahead harms nothing.
    for column in replicated_numbered_columns(session)? {
        column.advance_sequence(session, &schema)?;
    }
    let schema = quoted(&schema);
    for table in &traces.keyless {
        let (table, column) = (quoted(table), quoted(ROWID));
        session.batch(&format!("ALTER TABLE {schema}.{table} DROP COLUMN {column}"))?;
    }
    for (table, key) in &traces.keys {
        let (to, key) = (quoted(&released_key(table, key)), quoted(key));
        let table = quoted(table);
        session.batch(&format!("ALTER TABLE {schema}.{table} RENAME CONSTRAINT {key} TO {to}"))?;
    }
    let ours: Vec<String> =
        traces.tables.iter().map(|table| format!("{schema}.{}", quoted(table))).collect();
    session.batch(&format!("DROP TABLE {}", ours.join(", ")))?;
    session.batch(&format!("DROP SEQUENCE IF EXISTS {schema}._syncline_key_name"))?;
    Ok(traces)
}

/// `_syncline_key_7` of the table `t` is `t_key_7` then, cut to what PostgreSQL takes for a name.
fn released_key(table: &str, key: &str) -> String {
    let tail = key.trim_start_matches("_syncline");
    let mut end = table.len().min(63 - tail.len().min(63));
    while !table.is_char_boundary(end) {
        end -= 1;
    }
    format!("{}{tail}", &table[..end])
}

fn holds_writes(count: u64) -> Error {
    Error::diverged(codes::LOSS_POSSIBLE, format!("releasing would delete held writes: {count}")).hint(
        "nothing was changed; start a writer, and replay or discard what `syncline held list` shows; --accept-loss deletes them",
    )
}

fn alive(holder: &Holder) -> Error {
    let message =
        format!("node {:?} (process {}) still writes to this database", holder.node, holder.pid);
    Error::new(Kind::Diverged, codes::HOLDER_ALIVE, message)
        .hint("stop that node first; if it has crashed, wait for its lease to expire")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_key_is_named_after_its_table() {
        assert_eq!(released_key("t", "_syncline_key_7"), "t_key_7");
        let long = released_key(&"ä".repeat(31), "_syncline_key_12");
        assert_eq!(long, format!("{}_key_12", "ä".repeat(28)));
        assert!(long.len() <= 63);
    }
}
