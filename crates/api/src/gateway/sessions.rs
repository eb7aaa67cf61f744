//! The table of sessions, and which session gives way when a limit is reached.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use syncline_base::change::hex;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::context::SessionContext;
use super::session::{Dedicated, Owner, Session, Status, Turn, expired};

/// Counted separately, so that other clients cannot lock sites out.
const MAX_SITE_SESSIONS: usize = 8192;
const MAX_OTHER_SESSIONS: usize = 1024;
/// For reading and for writing each. This also bounds the spools of one site.
const MAX_PER_SITE: usize = 4;

/// All sessions of a gateway. Lock this table before a session's state.
#[derive(Default)]
pub(super) struct Sessions(Mutex<SessionTable>);

#[derive(Default)]
struct SessionTable {
    by_name: HashMap<String, Arc<Session>>,
    last_serial: u64,
}

impl SessionTable {
    fn end_where(&mut self, must_end: impl Fn(&Session) -> bool) {
        for (_, session) in self.by_name.extract_if(|_, session| must_end(session)) {
            session.state().close(Status::Ended);
        }
    }

    /// If the group has reached its limit, ends its least valuable session among those that `may_end` accepts.
    fn make_room(
        &mut self,
        limit: usize,
        is_in_group: impl Fn(&Session) -> bool,
        may_end: impl Fn(&Session) -> bool,
    ) -> Result<()> {
        let group = || self.by_name.values().filter(|session| is_in_group(session));
        if group().count() < limit {
            return Ok(());
        }
        let victim = group().filter(|session| may_end(session)).min_by_key(|session| {
            let state = session.state();
            (state.status, state.used)
        });
        let serial = victim.ok_or_else(full)?.serial;
        self.end_where(|session| session.serial == serial);
        Ok(())
    }
}

impl Sessions {
    fn table(&self) -> MutexGuard<'_, SessionTable> {
        self.0.lock().expect("no panic while held")
    }

    /// Adds a session, and returns it with its name.
    pub fn begin(&self, owner: Owner, context: SessionContext) -> Result<(String, Arc<Session>)> {
        let name = new_name()?;
        let mut table = self.table();
        let has_site = context.site.is_some();
        let is_sibling = |other: &Session| {
            let sites = other.site.as_ref().zip(context.site.as_ref());
            sites.is_some_and(|(other, own)| other.is_same(own)) && other.access == context.access
        };
        let sibling = table.by_name.values().find(|other| is_sibling(other));
        let turn = sibling.map_or_else(Turn::default, |sibling| sibling.turn.clone());
        table.make_room(MAX_PER_SITE, is_sibling, |_| true)?;

        let now = Instant::now();
        table.make_room(
            if has_site { MAX_SITE_SESSIONS } else { MAX_OTHER_SESSIONS },
            |other| other.site.is_some() == has_site,
            |other| other.state().is_abandoned(now) && !is_working(other),
        )?;
        table.last_serial += 1;
        let session = Arc::new(Session::new(table.last_serial, owner, context, turn));
        table.by_name.insert(name.clone(), session.clone());
        Ok((name, session))
    }

    pub fn find(&self, name: &str, owner: &Owner) -> Result<Arc<Session>> {
        let table = self.table();
        let session = table.by_name.get(name).filter(|session| session.owner == *owner);
        session.cloned().ok_or_else(expired)
    }

    /// The record stays until [`Self::expire`] removes it.
    pub fn end(&self, name: &str, owner: &Owner) {
        if let Ok(session) = self.find(name, owner) {
            session.state().close(Status::Ended);
        }
    }

    /// Makes a session its site's writer. The caller holds the site's turn, so no older session is running a request, and
    /// none will run another.
    pub fn replace_older(&self, writer: &Session) {
        if writer.state().status == Status::SiteWriter {
            return;
        }
        let table = self.table();
        for other in table.by_name.values().filter(|other| Arc::ptr_eq(&other.turn, &writer.turn)) {
            let mut state = other.state();
            if other.serial < writer.serial && state.status != Status::Ended {
                state.close(Status::Replaced);
            } else if other.serial == writer.serial && state.status == Status::Open {
                state.status = Status::SiteWriter;
            }
        }
    }

    /// Frees one dedicated connection if possible: one without a snapshot, or else that of an abandoned session.
    pub fn reclaim_connection(&self, now: Instant) {
        let table = self.table();
        let candidates = table.by_name.values().filter_map(|session| {
            let state = session.state();
            let must_end = match state.dedicated {
                Dedicated::Idle(_) => false,
                Dedicated::Snapshot(_) | Dedicated::InUse if state.is_abandoned(now) => true,
                _ => return None,
            };
            Some((must_end, state))
        });
        match candidates.min_by_key(|(must_end, state)| (*must_end, state.used)) {
            Some((false, mut state)) => state.dedicated = Dedicated::None,
            Some((true, mut state)) => state.close(Status::Ended),
            None => {}
        }
    }

    /// Ends idle sessions, and those of a replaced copy.
    pub fn expire(&self, now: Instant, generation: u64) {
        self.table().end_where(|session| {
            session.owner.generation != generation || (session.expire(now) && !is_working(session))
        });
    }

    pub fn is_empty(&self) -> bool {
        self.table().by_name.is_empty()
    }

    pub fn clear(&self) {
        self.table().end_where(|_| true);
    }
}

/// The record of a working session must stay, so that the site's next session finds the turn and waits for it.
fn is_working(session: &Session) -> bool {
    session.turn.try_lock().is_err()
}

pub(super) fn full() -> Error {
    Error::retry(
        codes::SESSIONS_FULL,
        "all sessions or database connections of this gateway are taken",
    )
    .hint("try again when another diff or sync has ended")
}

/// A session's name is a secret, so it must be unguessable.
fn new_name() -> Result<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|e| {
        Error::unavailable(codes::RANDOM, format!("the system gives no random bytes: {e}"))
    })?;
    Ok(hex::text(&bytes))
}
