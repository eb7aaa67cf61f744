//! Replication slots: finding, creating and dropping ours.

use std::time::Duration;

use syncline_base::change::quoted;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::backlog::Lsn;
use super::server::{Server, unavailable};
use crate::endpoint::postgres::failure::lost;
use crate::endpoint::postgres::locks::retry_while_locked;
use crate::endpoint::postgres::session::{SyncSession, quote};
use crate::endpoint::watch::{NamedSlot, Retention, WatchOptions};

const PGOUTPUT: &str = "pgoutput";
const TEST_DECODING: &str = "test_decoding";
const MAX_NAME_BYTES: usize = 63;
/// How long the server may take to notice that a slot's last client has gone.
const RELEASE_WAIT: Duration = Duration::from_secs(3);

pub(super) struct ReplicationSlot {
    name: String,
    is_temporary: bool,
    publication: Option<String>,
    /// Whether [`Self::find`] has found a usable slot.
    existed: bool,
}

struct SlotStatus {
    plugin: String,
    confirmed: Lsn,
    is_lost: bool,
    holder: Option<i32>,
}

impl ReplicationSlot {
    pub fn new(options: &WatchOptions) -> Result<ReplicationSlot> {
        let name = options.slot.clone().unwrap_or_else(|| format!("syncline_{}", random_id()));
        let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_');
        if name.is_empty() || name.len() > MAX_NAME_BYTES || !name.bytes().all(is_allowed) {
            return Err(Error::invalid(
                codes::LOG_UNAVAILABLE,
                format!("{name:?} is not a valid slot name"),
            )
            .hint(format!(
                "use up to {MAX_NAME_BYTES} lower-case letters, digits and underscores"
            )));
        }
        let publication = options.publication.clone();
        Ok(ReplicationSlot {
            name,
            is_temporary: options.slot.is_none(),
            publication,
            existed: false,
        })
    }

    pub fn uses_pgoutput(&self) -> bool {
        self.publication.is_some()
    }

    fn plugin(&self) -> &'static str {
        if self.uses_pgoutput() { PGOUTPUT } else { TEST_DECODING }
    }

    pub fn look_up(&self, session: &mut SyncSession) -> Result<Option<NamedSlot>> {
        if self.is_temporary {
            return Ok(None);
        }
        Ok(Some(NamedSlot { name: self.name.clone(), exists: self.status(session)?.is_some() }))
    }

    /// Returns whether the slot exists and still has its WAL. A slot that has lost its WAL is dropped.
    pub fn find(&mut self, session: &mut SyncSession) -> Result<bool> {
        let Some(status) = self.status_when_free(session)? else { return Ok(false) };
        if status.plugin != self.plugin() {
            let change = if self.uses_pgoutput() { "omit" } else { "add" };
            return Err(unavailable(&[format!(
                "the slot {} uses {}: {change} --publication, or name another slot",
                self.name, status.plugin
            )]));
        }
        if status.is_lost {
            self.remove(session)?;
        }
        self.existed = !status.is_lost;
        Ok(self.existed)
    }

    /// Drops the slot, and returns whether it existed.
    pub fn remove(&self, session: &mut SyncSession) -> Result<bool> {
        if self.is_temporary || self.status_when_free(session)?.is_none() {
            return Ok(false);
        }
        session.batch(&format!("SELECT pg_drop_replication_slot('{}')", self.name))?;
        Ok(true)
    }

    pub fn create_command(&self, server: &Server) -> Option<String> {
        let (lifetime, options) = match self.is_temporary {
            true => ("TEMPORARY", "NOEXPORT_SNAPSHOT"),
            false if server.version >= 17 => ("", "(SNAPSHOT 'nothing', FAILOVER)"),
            false => ("", "NOEXPORT_SNAPSHOT"),
        };
        let name = quoted(&self.name);
        let command = format!(
            "CREATE_REPLICATION_SLOT {name} {lifetime} LOGICAL {} {options}",
            self.plugin()
        );
        (!self.existed).then_some(command)
    }

    /// Starts at the slot's position. A restored server may be behind our own position, and would skip the next marker.
    pub fn start_command(&self) -> String {
        let options = self.publication.as_ref().map_or(String::new(), |name| {
            format!(
                "(proto_version '1', publication_names {}, messages 'true')",
                quote(&quoted(name))
            )
        });
        format!("START_REPLICATION SLOT {} LOGICAL 0/0 {options}", quoted(&self.name))
    }

    /// The confirmed position of the slot, which our stream must still hold.
    pub fn position(&self, session: &mut SyncSession) -> Result<Lsn> {
        let held = self.status(session)?.filter(|status| status.holder.is_some());
        Ok(held.ok_or_else(|| lost("the server has ended the replication session"))?.confirmed)
    }

    /// Counts from `restart_lsn`, because an open transaction keeps WAL from before the confirmed position.
    pub fn retention(&self, session: &mut SyncSession) -> Result<Retention> {
        let row = session.row(&format!(
            "SELECT (SELECT (pg_current_wal_lsn() - restart_lsn)::int8 FROM pg_replication_slots \
                WHERE slot_name = '{}'), pg_size_bytes(current_setting('max_slot_wal_keep_size'))",
            self.name
        ))?;
        let bytes = |column: usize| u64::try_from(row.get::<_, Option<i64>>(column)?).ok();
        Ok(Retention { bytes: bytes(0), limit_bytes: bytes(1) })
    }

    fn status_when_free(&self, session: &mut SyncSession) -> Result<Option<SlotStatus>> {
        retry_while_locked(RELEASE_WAIT, || match self.status(session)? {
            Some(SlotStatus { holder: Some(pid), .. }) => {
                let what =
                    format!("the slot {} is in use by the server's process {pid}", self.name);
                Err(Error::retry(codes::ENDPOINT_BUSY, what)
                    .hint("stop the sync that uses this slot; each sync needs a slot of its own"))
            }
            status => Ok(status),
        })
    }

    /// Fails for a slot that sync cannot have created in this database.
    fn status(&self, session: &mut SyncSession) -> Result<Option<SlotStatus>> {
        let name = &self.name;
        let rows = session.rows(&format!(
            "SELECT plugin::text, coalesce(confirmed_flush_lsn - '0/0', 0)::int8, \
                (wal_status = 'lost') IS TRUE, active_pid, (database = current_database() AND NOT two_phase \
                    AND plugin IN ('{PGOUTPUT}', '{TEST_DECODING}')) IS NOT TRUE AS is_foreign \
             FROM pg_replication_slots WHERE slot_name = '{name}'"
        ))?;
        let Some(row) = rows.first() else { return Ok(None) };
        if row.get("is_foreign") {
            let what = format!(
                "the slot {name} belongs to a standby, another program or another database"
            );
            return Err(Error::invalid(codes::LOG_UNAVAILABLE, what).hint(
                "check the slot's name and the database in the URL: see pg_replication_slots",
            ));
        }
        Ok(Some(SlotStatus {
            plugin: row.get(0),
            confirmed: row.get::<_, i64>(1) as Lsn,
            is_lost: row.get(2),
            holder: row.get(3),
        }))
    }
}

pub(super) fn random_id() -> String {
    format!("{:016x}", getrandom::u64().expect("the operating system has randomness"))
}
