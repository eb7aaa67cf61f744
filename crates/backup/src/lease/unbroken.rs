//! Whether a `run` may answer its application's clients: only while no other `run` can have taken its lease.
//!
//! A successor waits until a lease has not changed for its lifetime. The holder relies on two thirds of that, counted from
//! when it *sent* a renewal. A late renewal mends nothing, because a successor may have come and answered in between.
//!
//! Left out: `--wait 0`, and a clock that stands still. The commits then form a [branch](crate::standing).

use std::collections::HashMap;
use std::time::Duration;

use syncline_base::change::{Epoch, Timestamp};
use syncline_base::codes;
use syncline_base::error::Result;
use syncline_base::uptime::Uptime;

use super::note::{is_mark, lifetime, mark_of};
use crate::archive::Archive;
use crate::survey::Survey;

fn relied_on() -> Duration {
    lifetime() * 2 / 3
}

/// It begins broken.
#[derive(Default)]
pub(super) struct Validity {
    /// How long the last stored renewal keeps successors away.
    renewed_until: Uptime,
    /// The same, if all renewals since the last mending were in time. Otherwise it has passed.
    unbroken_until: Uptime,
}

impl Validity {
    pub fn note_renewal(&mut self, sent: Uptime, answered: Uptime) {
        self.renewed_until = Uptime(sent.0 + relied_on());
        if self.is_unbroken(answered) {
            self.unbroken_until = self.renewed_until;
        }
    }

    pub fn is_unbroken(&self, now: Uptime) -> bool {
        now < self.unbroken_until
    }

    /// The argument for [`mend`](Self::mend). None unless a recent renewal is stored.
    pub fn renewed_until(&self, now: Uptime) -> Option<Uptime> {
        Some(self.renewed_until).filter(|until| now < *until)
    }

    /// `until` is from before the listings that have found no rival.
    pub fn mend(&mut self, until: Uptime) {
        self.unbroken_until = until;
    }
}

pub(super) enum Rivalry {
    None,
    /// Another `run` is announcing itself or leaving, or the store has lost this lease.
    Unclear,
    /// As a message names it.
    Successor(String),
}

/// Looks for another live lease than `own`, and for a higher epoch. `dead` has the leases that were taken over.
pub(super) fn find_rival(
    archive: &Archive,
    own: &str,
    dead: &HashMap<String, Timestamp>,
    epoch: Epoch,
) -> Result<Rivalry> {
    let listed = archive.list_leases()?;
    let is_marked = |lease: &str| listed.iter().any(|it| it.name == mark_of(lease));
    let Some(renewed) = listed.iter().find(|it| it.name == own).filter(|_| !is_marked(own)) else {
        return Ok(Rivalry::Unclear);
    };
    for other in listed.iter().filter(|it| it.name != own && !is_mark(&it.name)) {
        let is_dead = dead.get(&other.name) == Some(&other.modified)
            || renewed.modified.since(other.modified) > lifetime();
        if !is_dead
            && let Some(note) = archive.read_lease(&other.name)?
            && !note.is_released
        {
            let is_holder = note.counter > 1 && !is_marked(&other.name);
            return Ok(if is_holder {
                Rivalry::Successor(note.describe_run())
            } else {
                Rivalry::Unclear
            });
        }
    }
    let highest = match Survey::unless_empty(archive.clone()) {
        // So far, only the backups of further files lie there.
        Err(error) if error.code() == codes::BACKUP_EMPTY => None,
        survey => survey?.map(|it| it.highest_epoch()),
    };
    Ok(if highest > Some(epoch) {
        Rivalry::Successor("another writer".into())
    } else {
        Rivalry::None
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Uptime {
        Uptime(Duration::from_secs(seconds))
    }

    #[test]
    fn a_late_renewal_mends_nothing() {
        let mut validity = Validity::default();
        validity.note_renewal(at(100), at(101));
        assert!(!validity.is_unbroken(at(101)), "nothing was listed yet");
        validity.mend(validity.renewed_until(at(102)).unwrap());
        validity.note_renewal(at(110), at(119));
        assert!(validity.is_unbroken(at(129)) && !validity.is_unbroken(at(130)));

        validity.note_renewal(at(120), at(130));
        validity.note_renewal(at(131), at(131));
        assert!(!validity.is_unbroken(at(131)));
        assert_eq!(validity.renewed_until(at(151)), None);
    }
}
