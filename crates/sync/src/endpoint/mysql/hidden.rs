//! Finds out whether the server may be hiding tables or columns.
//!
//! `information_schema` shows only what the user has a privilege on. Privileges can come from roles and wildcards, so
//! we try statements instead of interpreting grants.
//!
//! Left out: INVISIBLE columns without a privilege, which `SELECT *` does not cover.

use syncline_base::codes;
use syncline_base::error::Result;

use super::declared::quoted;
use super::failure::code;
use super::session::MysqlSession;
use crate::endpoint::{Skipped, SkippedKind};

const NO_SUCH_TABLE: u16 = 1146;

pub(super) fn skipped(session: &mut MysqlSession) -> Result<Vec<Skipped>> {
    // The server admits that a table is missing only to a user with SELECT on the whole database.
    match is_allowed(session, "SELECT 1 FROM _syncline_no_such_table") {
        Ok(false) => {}
        Err(error) if code(&error) != Some(NO_SUCH_TABLE) => return Err(error),
        _ => return Ok(Vec::new()),
    }
    let lines = session.texts(super::catalogue::TABLES, &[])?;
    let tables: Vec<&str> = lines.iter().filter_map(|line| line[0].as_deref()).collect();
    let mut skipped = vec![Skipped { name: "*".into(), kind: SkippedKind::HiddenTables }];
    find_hidden_columns(session, &tables, &mut skipped)?;
    Ok(skipped)
}

/// Bisects the tables, so that one statement suffices if all are fully readable.
fn find_hidden_columns(
    session: &mut MysqlSession,
    tables: &[&str],
    found: &mut Vec<Skipped>,
) -> Result<()> {
    let probe = |table: &&str| format!("SELECT 1 FROM (SELECT * FROM {} LIMIT 0) t", quoted(table));
    let probes: Vec<String> = tables.iter().map(probe).collect();
    if tables.is_empty() || is_allowed(session, &probes.join(" UNION ALL "))? {
        return Ok(());
    }
    if let [table] = tables {
        found.push(Skipped { name: (*table).into(), kind: SkippedKind::HiddenColumns });
        return Ok(());
    }
    let (first, second) = tables.split_at(tables.len() / 2);
    find_hidden_columns(session, first, found)?;
    find_hidden_columns(session, second, found)
}

fn is_allowed(session: &mut MysqlSession, sql: &str) -> Result<bool> {
    match session.run(sql) {
        Err(error) if error.code() == codes::ENDPOINT_FORBIDDEN => Ok(false),
        result => result.map(|()| true),
    }
}
