//! Notices writers that this one hears, but that read another stream.
//!
//! Brokers that are joined can each keep a topic of the same name, and copy all messages to each other. The writers then
//! seem to share a stream, but read two orders, and in a cut each confirms its own of two conflicting writes. So every beat
//! names the stream that its writer reads, and a writer that hears of another stream confirms nothing.

use std::collections::BTreeSet;
use std::num::NonZeroU64;

const MOST_NAMES: usize = 256;

#[derive(Default)]
pub(crate) struct StreamCheck {
    own: Option<NonZeroU64>,
    /// An own beat has come back. The beats before it may be of a stream that was restored into this one.
    is_live: bool,
    /// A writer stays here while it is silent, for the cut is the time of danger.
    elsewhere: BTreeSet<String>,
}

impl StreamCheck {
    pub fn own(&self) -> Option<NonZeroU64> {
        self.own
    }

    pub fn set_own(&mut self, stream: Option<NonZeroU64>) {
        if stream != self.own {
            *self = StreamCheck { own: stream, ..StreamCheck::default() };
        }
    }

    /// A beat that names no stream proves nothing.
    pub fn hear_beat(&mut self, writer: &str, stream: Option<NonZeroU64>, is_own: bool) {
        self.is_live |= is_own;
        if is_own || !self.is_live || stream.is_none() || self.own.is_none() {
            return;
        }
        if stream == self.own {
            self.elsewhere.remove(writer);
        } else if self.elsewhere.len() < MOST_NAMES {
            self.elsewhere.insert(writer.into());
        }
    }

    pub fn forget_removed(&mut self, is_removed: impl Fn(&str) -> bool) {
        self.elsewhere.retain(|writer| !is_removed(writer));
    }

    pub fn writer_elsewhere(&self) -> Option<&str> {
        self.elsewhere.first().map(String::as_str)
    }
}
