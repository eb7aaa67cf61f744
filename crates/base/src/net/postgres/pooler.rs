//! Detects a pooler that gives each transaction any of its server connections, without leaving state on one.
//!
//! Such a pooler hands out either the connection that was used last, or each in turn. In the first case, a second client
//! gets our server process. In the second, our own process changes. Neither happens with a session of our own.
//!
//! Left out: certainty. The pool's other clients could, by chance, hide both signs in every round.

use super::place::PostgresPlace;
use super::session::PostgresSession;
use crate::error::Result;

const ROUNDS: usize = 5;
/// A pooler logs in to the server by itself, so the server never sees our startup message.
const NAME_AT_LOGIN: &str =
    "SELECT setting FROM pg_settings WHERE name = 'application_name' AND source = 'client'";
pub(super) const PROCESS: &str =
    "SELECT concat(pg_backend_pid(), ' ', extract(epoch FROM pg_postmaster_start_time()))";

/// Whether other clients use the server's session between our transactions. No transaction may be open.
pub fn is_session_shared(place: &PostgresPlace, session: &PostgresSession) -> Result<bool> {
    let name = session.value(place.limit(), NAME_AT_LOGIN)?;
    if name.as_deref() == place.config().get_application_name() {
        return Ok(false);
    }
    // A pool of sessions may have none to spare, so the second client's failure proves nothing.
    let second = PostgresSession::open(place, session.errors, None).ok();
    let ours = session.value(place.limit(), PROCESS)?;
    for _ in 0..ROUNDS {
        let theirs =
            second.as_ref().and_then(|second| second.value(place.limit() / 4, PROCESS).ok());
        if theirs.as_ref() == Some(&ours) {
            return Ok(true);
        }
        // Twice, because two clients that take turns on two connections would each keep theirs.
        for _ in 0..2 {
            if session.value(place.limit(), PROCESS)? != ours {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
