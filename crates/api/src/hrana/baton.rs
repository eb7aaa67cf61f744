//! The text of a baton.
//!
//! ```text
//! KEY                                   128 random bits, which name a stream in this node's table
//! KEY-t                                 the same for a stream in a transaction
//! KEY-STREAM-TURN-FLAG-RECEIPT-CHECK    the same for a stream that any node can resume
//! ```
//!
//! Only a stream without a transaction, settings, stored SQL or a fence gets the long form. So the rest of a lost
//! transaction can never be resumed. CHECK binds the rest to the database and the caller. It is no signature and needs
//! none: a resumed stream is a new one of an authenticated caller, who could also name its receipt in a header.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fmt::Write;

use syncline_engine::{Database, Resumption};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::auth::principal::Principal;

const KEY_DIGITS: usize = 32;
const IN_TRANSACTION: &str = "-t";
const KEYS_PER_SYSTEM_CALL: usize = 256;

/// A node knows the used batons of at least so many of its latest streams.
const REMEMBERED_STREAMS: usize = 1 << 16;

/// The place of a baton among those of its stream.
#[derive(Debug, Clone, Copy)]
pub(super) struct Turn {
    pub stream: u64,
    pub number: u64,
}

/// Who may use a baton, and where.
#[derive(Clone, Copy)]
pub(super) struct Audience<'a> {
    pub database: &'a Database,
    pub principal: &'a Principal,
}

impl Audience<'_> {
    fn check(self, text: &str) -> Option<u64> {
        let mut check = self.database.first_tag()?;
        for part in
            [text.as_bytes(), self.database.options().name.as_bytes(), &self.principal.identity()]
        {
            check = xxh3_64_with_seed(part, check);
        }
        Some(check)
    }
}

pub(super) fn random_key() -> u128 {
    thread_local! {
        static UNUSED: RefCell<Vec<[u8; 16]>> = const { RefCell::new(Vec::new()) };
    }
    UNUSED.with_borrow_mut(|unused| {
        if unused.is_empty() {
            unused.resize(KEYS_PER_SYSTEM_CALL, [0; 16]);
            getrandom::fill(unused.as_flattened_mut())
                .expect("the operating system has randomness");
        }
        u128::from_ne_bytes(unused.pop().expect("it was just filled"))
    })
}

pub(super) fn short(key: u128) -> String {
    format!("{key:032x}")
}

pub(super) fn in_transaction(key: u128) -> String {
    short(key) + IN_TRANSACTION
}

pub(super) fn is_in_transaction(baton: &str) -> bool {
    key_of(baton).is_some() && baton[KEY_DIGITS..] == *IN_TRANSACTION
}

/// The long form, unless the database has no history yet.
pub(super) fn long(key: u128, turn: Turn, state: Resumption, audience: Audience<'_>) -> String {
    let mut text = String::with_capacity(160);
    let flag = u8::from(state.has_set_foreign_keys);
    let _ = write!(text, "{key:032x}-{:x}-{:x}-{flag}-", turn.stream, turn.number);
    if let Some(receipt) = state.receipt {
        let _ = write!(text, "{receipt}");
    }
    let Some(check) = audience.check(&text) else { return short(key) };
    let _ = write!(text, "-{check:016x}");
    text
}

/// The key of any form.
pub(super) fn key_of(baton: &str) -> Option<u128> {
    let digits = baton.split('-').next()?;
    let is_plain = digits.len() == KEY_DIGITS
        && digits.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
    is_plain.then(|| u128::from_str_radix(digits, 16).ok()).flatten()
}

pub(super) fn is_long(baton: &str) -> bool {
    baton.len() > KEY_DIGITS && !is_in_transaction(baton)
}

/// The rest of a long baton. None if it was altered, or is for another audience.
pub(super) fn parse_long(baton: &str, audience: Audience<'_>) -> Option<(Turn, Resumption)> {
    let (text, check) = baton.rsplit_once('-')?;
    let hex = |digits| u64::from_str_radix(digits, 16).ok();
    if check.len() != 16 || hex(check)? != audience.check(text)? {
        return None;
    }
    let mut parts = text.splitn(5, '-').skip(1);
    let turn = Turn { stream: hex(parts.next()?)?, number: hex(parts.next()?)? };
    let has_set_foreign_keys = parts.next()? == "1";
    let receipt =
        Some(parts.next()?).filter(|it| !it.is_empty()).map(str::parse).transpose().ok()?;
    Some((turn, Resumption { receipt, has_set_foreign_keys }))
}

/// The last used turn of each stream. When `recent` is full, it replaces `older`.
#[derive(Default)]
pub(super) struct UsedTurns {
    recent: HashMap<u64, u64>,
    older: HashMap<u64, u64>,
}

impl UsedTurns {
    pub fn contains(&self, turn: Turn) -> bool {
        let last = self.recent.get(&turn.stream).or_else(|| self.older.get(&turn.stream));
        last.is_some_and(|last| turn.number <= *last)
    }

    pub fn insert(&mut self, turn: Turn) {
        if self.recent.len() == REMEMBERED_STREAMS {
            self.older = std::mem::take(&mut self.recent);
        }
        let last = self.recent.entry(turn.stream).or_default();
        *last = turn.number.max(*last);
    }
}
