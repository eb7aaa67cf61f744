//! A logical clock that orders the statements which generate keys or read the time.

use std::sync::atomic::{AtomicU64, Ordering};

/// One counter serves the process, because a transaction can read the time on the read pool before it reaches a writer.
static NEXT: AtomicU64 = AtomicU64::new(1);

/// The default is earlier than every tick that is taken.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tick(u64);

impl Tick {
    /// The earliest tick that has not been taken.
    pub fn upcoming() -> Tick {
        Tick(NEXT.load(Ordering::SeqCst))
    }

    pub(super) fn take() -> Tick {
        Tick(NEXT.fetch_add(1, Ordering::SeqCst))
    }
}

/// The interval in which a statement or a transaction got its keys and times.
#[derive(Clone, Copy)]
pub struct Ticks {
    pub(crate) first: Tick,
    pub(crate) last: Tick,
}

impl Ticks {
    /// The interval from `first` until now.
    pub fn since(first: Tick) -> Ticks {
        Ticks { first, last: Tick::take() }
    }
}
