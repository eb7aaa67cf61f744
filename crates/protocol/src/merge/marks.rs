//! What has happened to a key, a table or a column, and whether a transaction's writer had seen that.
//!
//! A mark is ignored once every writer that counts has read past it. Those on tables and columns are few, and last.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::message::{Sight, TransactionId};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MarkKind {
    /// A row got this key, or a table or column this name.
    Born,
    /// An insert met the row, and became one with it.
    Joined,
    /// The row got another key.
    Moved,
    /// A held transaction would have given a row this key, or would have altered this table.
    Held,
    /// A row began to refer to this key.
    Referred,
    /// A held transaction would have ended a reference to this key.
    UnlinkHeld,
    /// The table or column lost its name or its values.
    Dropped,
    /// The table's rows are addressed in another way, so the marks on their keys do not reach back.
    Rekeyed,
    /// Not on a key, but on a place in the stream: its digest there.
    Digest(u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    pub kind: MarkKind,
    /// The transaction's number in the stream, from 1.
    pub place: u64,
    pub by: TransactionId,
}

/// Appends `mark`, and removes those that no longer decide anything.
pub(super) fn add(marks: &mut Vec<Mark>, mark: Mark, horizon: u64) {
    use MarkKind::{Born, Dropped, Joined};
    marks.retain(|old| match (mark.kind, old.kind) {
        (Born, Born | Joined) | (Dropped, Dropped) => false,
        _ => old.place > horizon,
    });

    // A writer that has seen the last mark of an epoch has mostly seen its earlier ones. Not so if its own tables hid
    // some of its transactions, so a few more stay.
    let kept = if matches!(mark.kind, Joined | MarkKind::Rekeyed) { 1 } else { 8 };
    let is_alike = |old: &Mark| old.kind == mark.kind && old.by.tag == mark.by.tag;
    if marks.iter().filter(|old| is_alike(old)).count() >= kept
        && let Some(oldest) = marks.iter().position(is_alike)
    {
        marks.remove(oldest);
    }
    marks.push(mark);
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct TableMarks {
    pub table: Vec<Mark>,
    pub columns: BTreeMap<String, Vec<Mark>>,
}

/// By the table's name.
pub(crate) type SchemaMarks = BTreeMap<String, TableMarks>;

/// The stream as the writer of one batch knew it.
#[derive(Clone, Copy)]
pub(super) struct Viewpoint<'a> {
    pub sight: &'a Sight,
    /// The transactions of this stream that it had merged; 0 if it had read another stream.
    pub seen: u64,
    /// Marks that it had not seen may be gone.
    pub is_late: bool,
    pub horizon: u64,
}

impl Viewpoint<'_> {
    /// For the marks that last.
    pub fn without_horizon(self) -> Self {
        Viewpoint { horizon: 0, ..self }
    }

    pub fn saw(&self, mark: &Mark) -> bool {
        mark.place <= self.seen || self.sight.shows(mark.by)
    }

    fn of_kind<'m>(&self, marks: &'m [Mark], kind: MarkKind) -> impl Iterator<Item = &'m Mark> {
        let horizon = self.horizon;
        marks.iter().filter(move |mark| mark.kind == kind && mark.place > horizon)
    }

    pub fn missed(&self, marks: &[Mark], kind: MarkKind) -> bool {
        self.of_kind(marks, kind).any(|mark| !self.saw(mark))
    }

    /// The marks of a kind that lie beyond what it had read of the stream, its own among them.
    pub fn beyond_seen<'m>(
        &self,
        marks: &'m [Mark],
        kind: MarkKind,
    ) -> impl Iterator<Item = &'m Mark> {
        let seen = self.seen;
        self.of_kind(marks, kind).filter(move |mark| mark.place > seen)
    }

    /// The place of the last insertion or join that it had seen, if that is still marked.
    pub fn seen_birth(&self, marks: &[Mark]) -> Option<u64> {
        let births =
            self.of_kind(marks, MarkKind::Born).chain(self.of_kind(marks, MarkKind::Joined));
        births.filter(|mark| self.saw(mark)).map(|mark| mark.place).max()
    }

    /// Rule 2: whether the key still names the row that the writer saw.
    pub fn knows_row(&self, marks: &[Mark]) -> bool {
        self.of_kind(marks, MarkKind::Born).next().is_none() || self.seen_birth(marks).is_some()
    }

    /// Rule 3: whether what the writer saw there was the work of an own transaction that is held now.
    pub fn relies_on(&self, marks: &[Mark], kind: MarkKind) -> bool {
        self.relied_on(marks, kind).is_some()
    }

    /// The mark of the last such transaction.
    pub fn relied_on(&self, marks: &[Mark], kind: MarkKind) -> Option<Mark> {
        let since = self.seen_birth(marks).unwrap_or(0).max(self.seen);
        self.of_kind(marks, kind)
            .filter(|mark| mark.place > since && self.saw(mark))
            .last()
            .copied()
    }

    /// Rule 4: whether the name of a table or column means something else than the writer saw.
    pub fn missed_drop(&self, marks: &[Mark]) -> bool {
        let since = self.seen_birth(marks).unwrap_or(0);
        self.of_kind(marks, MarkKind::Dropped).any(|mark| mark.place > since && !self.saw(mark))
    }
}
