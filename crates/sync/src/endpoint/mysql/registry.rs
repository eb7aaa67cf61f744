//! Stores the records of sites, and identifies a site's own server.

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::session::MysqlSession;
use super::{MysqlEndpoint, state};
use crate::endpoint::registry::{RecordStore, Swap};

impl RecordStore for MysqlEndpoint {
    fn clock(&mut self) -> Result<u64> {
        let now = single_text(&mut self.session, "SELECT CAST(UNIX_TIMESTAMP() AS CHAR)")?;
        now.and_then(|now| now.parse().ok()).ok_or_else(|| {
            Error::unavailable(codes::ENDPOINT_LOST, "the server did not return its time")
                .hint("check the server's clock")
        })
    }

    fn swap(&mut self, name: &str, swap: Swap<'_>) -> Result<bool> {
        let (sql, arguments) = match swap {
            Swap::Insert { new } => {
                state::prepare(&mut self.session, &[(name.to_owned(), None)])?;
                ("INSERT IGNORE INTO _syncline_sync VALUES (?, ?)", vec![name, new])
            }
            Swap::Update { old, new } => (
                "UPDATE _syncline_sync SET value = ? WHERE name = ? AND value = ?",
                vec![new, name, old],
            ),
        };
        let changed = self.session.execute(sql, arguments.into_iter().map(Into::into).collect())?;
        Ok(changed == 1)
    }
}

/// The upper bits of UUID_SHORT() hold the server's start time, which no variable shows.
pub(super) fn server_instance(session: &mut MysqlSession) -> Result<Option<String>> {
    let sql =
        "SELECT CONCAT_WS(' ', UUID_SHORT() >> 24, @@hostname, @@port, @@datadir, DATABASE())";
    single_text(session, sql)
}

fn single_text(session: &mut MysqlSession, sql: &str) -> Result<Option<String>> {
    Ok(session.texts(sql, &[])?.into_iter().flatten().next().flatten())
}
