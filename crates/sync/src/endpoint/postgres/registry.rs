//! Stores the records of sites, and identifies a site's own server.

use syncline_base::error::Result;

use super::apply::{STATE, has_state};
use super::locks::{WRITE_RETRY_LIMIT, retry_while_locked};
use super::session::{SyncSession, quote};
use super::{PostgresEndpoint, failure};
use crate::endpoint::registry::{RecordStore, Swap};

impl RecordStore for PostgresEndpoint {
    fn clock(&mut self) -> Result<u64> {
        let rows = self.session()?.rows("SELECT floor(extract(epoch FROM now()))::int8")?;
        let row = rows.first().ok_or_else(|| failure::lost("it gave no answer"))?;
        Ok(row.get::<_, i64>(0) as u64)
    }

    fn swap(&mut self, name: &str, swap: Swap<'_>) -> Result<bool> {
        self.may_write()?;
        let session = self.session()?;
        let name = quote(name);
        let sql = match swap {
            Swap::Insert { new } => {
                if !has_state(session)? {
                    retry_while_locked(WRITE_RETRY_LIMIT, || session.batch(STATE))?;
                }
                let new = quote(new);
                // Naming the key makes this fail during a restore, where a duplicate would break the restore.
                format!(
                    "INSERT INTO _syncline_sync VALUES ({name}, {new}) ON CONFLICT (name) DO NOTHING"
                )
            }
            Swap::Update { old, new } => format!(
                "UPDATE _syncline_sync SET value = {} WHERE name = {name} AND value = {}",
                quote(new),
                quote(old)
            ),
        };
        Ok(retry_while_locked(WRITE_RETRY_LIMIT, || session.execute(&sql, &[]))? == 1)
    }
}

pub(super) fn server_instance(session: &mut SyncSession) -> Result<Option<String>> {
    let rows = session.rows(
        "SELECT concat_ws(' ', pg_postmaster_start_time(), oid, current_schema()) \
         FROM pg_database WHERE datname = current_database()",
    )?;
    Ok(rows.first().map(|row| row.get(0)))
}
