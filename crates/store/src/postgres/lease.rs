//! Keeps the lease of a writer that is busy, and ends the transaction of one that is not.
//!
//! A writer renews its lease between transactions, in the position row, which every transaction locks. So during a long
//! one, another thread extends the lease over a second connection, in a row of `_syncline_setting`. The later of the two
//! times counts. That thread acts only while the writer's own thread shows a [`Pulse`].
//!
//! | a writer that is frozen, hung or cut off … | its transaction is ended |
//! | --- | --- |
//! | between statements | by the server, once it has been idle for the place's limit |
//! | while the server works | the same, after that statement; or earlier by its successor |
//! | in the middle of a statement or a COPY | by its successor, or by the writer itself when it reconnects |
//!
//! Left out: safety, which comes from the fence. A lost extension only lets another node take over early.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::time::Instant;

use syncline_base::change::{Tag, Timestamp};
use syncline_base::error::Result;
use syncline_base::net::postgres::PostgresPlace;

use super::connect::{Purpose, StoreSession, TRANSACTION_MARK};
use super::failure::unavailable;

pub(super) const DELETE_EXTENSION: &str =
    "DELETE FROM _syncline_setting WHERE name = '_syncline_lease'";

/// Shows one thread that another is not hung.
#[derive(Clone, Default)]
pub(crate) struct Pulse(Arc<AtomicBool>);

impl Pulse {
    pub fn beat(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Whether it has beaten since the last call.
    fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

/// A lease as the writer last set it. The store has no clock, so extensions are counted from here.
struct Renewal {
    expires: Timestamp,
    at: Instant,
}

/// Extends the lease of one epoch whenever a renewal is overdue. Its thread ends when it is dropped.
pub(super) struct LeaseKeeper(SyncSender<Renewal>);

impl LeaseKeeper {
    pub fn start(
        place: &PostgresPlace,
        pulse: &Pulse,
        tag: Tag,
        expires: Timestamp,
    ) -> Result<LeaseKeeper> {
        let (sender, renewals) = mpsc::sync_channel(1);
        let (place, pulse) = (place.clone(), pulse.clone());
        let first = Renewal { expires, at: Instant::now() };
        let thread = std::thread::Builder::new().name("lease".into());
        thread.spawn(move || keep(&place, &pulse, tag, first, &renewals)).map_err(unavailable)?;
        Ok(LeaseKeeper(sender))
    }

    pub fn renewed(&self, expires: Timestamp) {
        // A renewal that the thread misses only costs a needless extension.
        let _ = self.0.try_send(Renewal { expires, at: Instant::now() });
    }
}

fn keep(
    place: &PostgresPlace,
    pulse: &Pulse,
    tag: Tag,
    mut last: Renewal,
    renewals: &Receiver<Renewal>,
) {
    // A lease is twice the limit, and is normally renewed after a third of it, which is less than three ticks.
    let tick = place.limit() / 4;
    let mut session = None;
    loop {
        match renewals.recv_timeout(tick) {
            Ok(renewal) => (last, session) = (renewal, None),
            Err(RecvTimeoutError::Disconnected) => return,
            Err(RecvTimeoutError::Timeout) => {
                if pulse.take() && last.at.elapsed() >= 3 * tick {
                    let extended = extend(place, session.take(), tag, &last);
                    session = extended
                        .inspect_err(|error| tracing::warn!(%error, "could not extend the lease"))
                        .ok();
                }
            }
        }
    }
}

/// Does nothing once another epoch has begun. Returns the session for the next call.
fn extend(
    place: &PostgresPlace,
    session: Option<StoreSession>,
    tag: Tag,
    last: &Renewal,
) -> Result<StoreSession> {
    let mut session = session.map_or_else(|| StoreSession::open(place, Purpose::Write), Ok)?;
    let (expires, tag) = ((last.expires + last.at.elapsed()).0 as i64, tag.0 as i64);
    // One message, so that a frozen writer cannot leave the row locked. It need not wait for a disk or a standby.
    let begin = session.begin_sql("");
    session.batch(&format!(
        "{begin}; SET LOCAL synchronous_commit = off; \
         INSERT INTO _syncline_setting (name, value) \
         SELECT '_syncline_lease', {expires} FROM _syncline_position WHERE tag = {tag} \
         ON CONFLICT (name) DO UPDATE SET value = excluded.value; COMMIT"
    ))?;
    Ok(session)
}

/// Terminates the sessions of Syncline that lock the position row, or `only` the one with this process.
///
/// Transactions of 0.5.0 and earlier have no mark, and are recognized by their user and application name.
pub(super) fn end_transactions(session: &mut StoreSession, only: Option<u32>) -> Result<()> {
    let sql = format!(
        "SELECT DISTINCT pid::int8 FROM pg_locks JOIN pg_stat_activity USING (pid) \
         WHERE datname = current_database() AND relation = to_regclass('_syncline_position') \
         AND mode IN ('RowShareLock', 'RowExclusiveLock') AND granted AND pid <> pg_backend_pid() \
         AND (pid IN (SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND objid = {TRANSACTION_MARK}) \
             OR usename = session_user AND application_name = current_setting('application_name'))"
    );
    for row in session.query(&sql, &[])? {
        let process: i64 = row.get(0);
        if only.is_some_and(|only| i64::from(only) != process) {
            continue;
        }
        // The right to end a session belongs to the role that logged in, which a `role` setting may have replaced.
        let terminate = format!("SET LOCAL ROLE NONE; SELECT pg_terminate_backend({process})");
        if let Err(error) = session.batch(&terminate) {
            tracing::warn!(%error, process, "could not end the transaction of an earlier writer");
        }
    }
    Ok(())
}
