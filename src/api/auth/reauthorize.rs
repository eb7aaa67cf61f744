//! Rechecks authorization during long-running responses.
//!
//! A token may be revoked, lose its scope or expire. It is checked about once a second, before data is sent.

use std::sync::Arc;
use std::time::Instant;

use super::grants::Scopes;
use super::guard::{REAUTHORIZE_EVERY, RequestGuard};
use super::principal::Principal;
use crate::engine::Database;
use crate::error::Result;

/// A caller that needs [`REPLICATE`](Scopes::REPLICATE) on a database for as long as its response runs.
pub(crate) struct Reauthorizer {
    guard: Arc<RequestGuard>,
    principal: Principal,
    database: String,
    checked_at: Instant,
}

impl Reauthorizer {
    pub fn new(
        guard: &Arc<RequestGuard>,
        principal: &Principal,
        database: &Database,
    ) -> Reauthorizer {
        let database = database.options().name.clone();
        let (guard, principal) = (guard.clone(), principal.clone());
        Reauthorizer { guard, principal, database, checked_at: Instant::now() }
    }

    /// Fails once the caller has lost that scope.
    pub fn check(&mut self) -> Result<()> {
        if self.checked_at.elapsed() < REAUTHORIZE_EVERY {
            return Ok(());
        }
        self.checked_at = Instant::now();
        self.principal = self.guard.reauthenticate(&self.principal)?;
        match self.principal.on(&self.database).has(Scopes::REPLICATE) {
            true => Ok(()),
            false => Err(self.principal.denied(Scopes::REPLICATE, Some(&self.database))),
        }
    }
}
