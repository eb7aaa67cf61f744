//! The state that `sync` keeps beside the rows.
//!
//! Any CREATE TABLE commits what is open, so that the table is made before the transaction of its first entry.

use syncline_base::error::Result;

use super::declared::Dialect;
use super::session::MysqlSession;

type StateEntry = (String, Option<String>);

/// Makes the table if there is something to keep and none is there.
pub(super) fn prepare(session: &mut MysqlSession, entries: &[StateEntry]) -> Result<()> {
    if entries.is_empty() || is_there(session)? {
        return Ok(());
    }
    let server = session.server();
    let exact = Dialect::of(server.is_maria, server.version).exact;
    session.run(&format!(
        "CREATE TABLE IF NOT EXISTS _syncline_sync (name VARCHAR(255) PRIMARY KEY, value LONGTEXT NOT NULL) \
         ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE {exact}"
    ))
}

fn is_there(session: &mut MysqlSession) -> Result<bool> {
    let sql = "SELECT 1 FROM information_schema.tables \
        WHERE table_schema = DATABASE() AND table_name = '_syncline_sync'";
    Ok(!session.texts(sql, &[])?.is_empty())
}

/// Keeps entries, within the transaction that is open.
pub(super) fn keep(session: &mut MysqlSession, entries: &[StateEntry]) -> Result<()> {
    for (name, value) in entries {
        match value {
            // Unlike a DELETE of a missing row, this locks no gap into which another site inserts.
            Some(value) => session.execute(
                "REPLACE INTO _syncline_sync VALUES (?, ?)",
                vec![name.into(), value.into()],
            )?,
            None => {
                session.execute("DELETE FROM _syncline_sync WHERE name = ?", vec![name.into()])?
            }
        };
    }
    Ok(())
}

pub(super) fn entries(session: &mut MysqlSession, prefix: &str) -> Result<Vec<(String, String)>> {
    if !is_there(session)? {
        return Ok(Vec::new());
    }
    let sql = "SELECT name, value FROM _syncline_sync WHERE name >= ? AND name < ? \
        AND LEFT(name, CHAR_LENGTH(?)) = ? ORDER BY name";
    let end = format!("{prefix}{}", char::MAX);
    let entries = session.texts(sql, &[prefix, &end, prefix, prefix])?.into_iter();
    let text = |field: &Option<String>| field.clone().unwrap_or_default();
    Ok(entries.map(|row| (text(&row[0]), text(&row[1]))).collect())
}
