//! SQLite's five-step file lock, per file object.
//!
//! ```text
//!   None → Shared → Reserved → (Pending →) Exclusive
//! ```
//!
//! Any number may be `Shared`; one of them may be `Reserved` besides. `Pending` lets no new `Shared` in while it waits
//! for the others to leave, and becomes `Exclusive` once it is alone. No call blocks: a lock that is taken is refused,
//! and SQLite's busy handler decides about trying again.

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LockLevel {
    #[default]
    None,
    Shared,
    Reserved,
    Pending,
    Exclusive,
}

impl LockLevel {
    /// SQLite numbers the levels from 0 to 4.
    pub(super) fn from_number(number: i32) -> LockLevel {
        match number {
            i32::MIN..=0 => LockLevel::None,
            1 => LockLevel::Shared,
            2 => LockLevel::Reserved,
            3 => LockLevel::Pending,
            4.. => LockLevel::Exclusive,
        }
    }
}

/// The locks on one file. `Exclusive` needs no field: it is `pending` with one `shared`.
#[derive(Debug, Default)]
pub(super) struct Locks {
    shared: u32,
    reserved: bool,
    pending: bool,
}

impl Locks {
    /// Takes an open file from level `from` to `to`, or as far as it gets on the way.
    pub(super) fn raise(&mut self, from: LockLevel, to: LockLevel) -> LockLevel {
        match to {
            _ if to <= from => from,
            LockLevel::None => from,
            LockLevel::Shared if self.pending => from,
            LockLevel::Shared => {
                self.shared += 1;
                LockLevel::Shared
            }
            LockLevel::Reserved if self.reserved || self.pending => from,
            LockLevel::Reserved => {
                self.reserved = true;
                LockLevel::Reserved
            }
            LockLevel::Pending | LockLevel::Exclusive => self.raise_to_exclusive(from),
        }
    }

    fn raise_to_exclusive(&mut self, from: LockLevel) -> LockLevel {
        let others_reserved = self.reserved && from < LockLevel::Reserved;
        let others_pending = self.pending && from < LockLevel::Pending;
        if others_reserved || others_pending {
            return from;
        }
        self.pending = true;
        if self.shared == 1 { LockLevel::Exclusive } else { LockLevel::Pending }
    }

    /// Lets go of everything above `to`, which is `Shared` or `None`.
    pub(super) fn lower(&mut self, from: LockLevel, to: LockLevel) -> LockLevel {
        if to >= from {
            return from;
        }
        // At `Pending` no other handle can hold `reserved`: see `raise_to_exclusive`.
        if from >= LockLevel::Reserved {
            self.reserved = false;
        }
        if from >= LockLevel::Pending {
            self.pending = false;
        }
        if to == LockLevel::None {
            self.shared -= 1;
        }
        to
    }

    /// Whether any connection is about to write.
    pub(super) fn is_reserved(&self) -> bool {
        self.reserved || self.pending
    }
}
