//! Whether an empty copy is the database, or only what a lost disk has left of it.
//!
//! A leader that starts with an empty data directory cannot tell a new database from its own, wiped one. Its followers
//! can: one that has the rows deposes it, and a new one joins it. So a leader that waits for followers serves nothing
//! until the first of them has called. It could acknowledge no write before that anyway.
//!
//! Left out: a leader at the level `disk`, which may never get a follower; and a write that asks for that level itself,
//! which begins the database.

use syncline_base::change::Version;
use syncline_base::change::member::term_of;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::Shared;
use super::membership::MemberState;

impl Shared {
    /// Whether this node leads an empty database that no follower has joined yet.
    pub(crate) fn awaits_first_follower(&self) -> bool {
        self.is_blank(|state| self.has_no_witness(state))
    }

    /// Fails with `NOT_READY` while this copy is empty, and may be so only because its disk was lost.
    pub(crate) fn ensure_not_blank(&self) -> Result<()> {
        if self.awaits_first_follower() {
            return Err(no_first_follower());
        }
        if self.is_blank(|state| state.file.rejoins.is_some() && !state.file.record.leads) {
            let message =
                "this node has lost its disk, and has yet to load the database from another";
            return Err(Error::unavailable(codes::NOT_READY, message).hint(
                "try again in a moment, or ask another node; `syncline status` shows its progress",
            ));
        }
        Ok(())
    }

    /// A copy with a commit takes no lock here.
    fn is_blank(&self, is_in_doubt: impl FnOnce(&MemberState) -> bool) -> bool {
        let position = self.position();
        position.version == Version(0)
            && position.digest.0 == 0
            && !self.membership.is_managed()
            && is_in_doubt(&self.membership.state())
    }

    /// A promoted node has had its copy from a leader. One of many writers reads back what it lacks.
    pub(crate) fn has_no_witness(&self, state: &MemberState) -> bool {
        let record = &state.file.record;
        state.file.own_disk
            && record.leads
            && record.roster.followers.is_empty()
            && term_of(record.roster.epoch) == 0
            && state.needed() > 0
            && !self.write_rules.has_shared_log()
    }
}

pub(crate) fn no_first_follower() -> Error {
    let message =
        "this leader is empty and waits for its first follower, which may have the database";
    Error::unavailable(codes::NOT_READY, message).hint(
        "start a follower; to begin a new database without one, run `syncline cluster set URL --acknowledge disk`",
    )
}
