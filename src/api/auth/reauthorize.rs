//! Whether whoever began an answer that goes on for long may still have it.
//!
//! Its token may be taken back, lose the scope, or be over: it is looked at again about once a second, before
//! something is sent.

use std::sync::Arc;
use std::time::Instant;

use super::grants::Scopes;
use super::guard::{Guard, TRUST};
use super::principal::Principal;
use crate::engine::Database;
use crate::error::Result;

/// Who gets an answer for [`REPLICATE`](Scopes::REPLICATE) on a database.
pub(crate) struct Standing {
    guard: Arc<Guard>,
    principal: Principal,
    database: String,
    looked: Instant,
}

impl Standing {
    /// Somebody who may have it now.
    pub fn new(guard: &Arc<Guard>, principal: &Principal, database: &Database) -> Standing {
        let database = database.options().name.clone();
        let (guard, principal) = (guard.clone(), principal.clone());
        Standing { guard, principal, database, looked: Instant::now() }
    }

    /// Fails if they may not have it any more.
    pub fn check(&mut self) -> Result<()> {
        if self.looked.elapsed() < TRUST {
            return Ok(());
        }
        self.looked = Instant::now();
        self.principal = self.guard.again(&self.principal)?;
        match self.principal.on(&self.database).has(Scopes::REPLICATE) {
            true => Ok(()),
            false => Err(self.principal.denied(Scopes::REPLICATE, Some(&self.database))),
        }
    }
}
