//! Accounts for what clients were told, from the final rows and the list of held transactions. It needs no twin.

use crate::memory::{CUSTOMER, NAME, NOTE, ORIGIN, Rows, STOCK};
use crate::merge::message::TransactionId;
use crate::twin::Edit;
use crate::world::{FIRST_TIME, GUEST};

pub struct Acknowledged {
    pub id: TransactionId,
    pub writer: usize,
    pub at: u64,
    /// How many transactions its writer had merged.
    pub seen: u64,
    /// It has an insert with OR IGNORE.
    pub ignores: bool,
    pub has_revised_rules: bool,
    /// Its time may count as an earlier one.
    pub is_ahead: bool,
    /// A write to a note also writes the name.
    pub is_grouped: bool,
    pub edits: Vec<Edit>,
    /// What its client saw at its end.
    pub rows: Rows,
    /// The held transactions that it decides.
    pub closes: Vec<i64>,
    /// Its writer's earlier transactions that were neither merged nor undone yet.
    pub on_top_of: Vec<TransactionId>,
}

/// A write to a customer's row, in a transaction that the stream has.
struct Write<'a> {
    transaction: &'a Acknowledged,
    is_held: bool,
    old: Option<&'a [i64]>,
    new: Option<&'a [i64]>,
}

impl Write<'_> {
    /// The row that its client meant, whatever key that has by now.
    fn origin(&self) -> i64 {
        self.old.or(self.new).unwrap()[ORIGIN]
    }

    fn changes(&self, column: usize) -> bool {
        self.old.map(|row| row[column]) != self.new.map(|row| row[column])
    }

    /// Before the revised rules, a key change gives its own time to all values of the row. Its writer's following
    /// updates then win over them.
    fn resets_stamps_for(&self, following: &Write) -> bool {
        !self.transaction.has_revised_rules
            && self.old.zip(self.new).is_some_and(|(old, new)| old[0] != new[0])
            && self.origin() == following.origin()
            && self.transaction.writer == following.transaction.writer
    }

    fn writes_name(&self) -> bool {
        self.changes(NAME) || (self.transaction.is_grouped && self.changes(NOTE))
    }
}

pub struct Account<'a>(Vec<Write<'a>>);

impl<'a> Account<'a> {
    /// Takes each transaction with whether it is held.
    pub fn new(merged: impl Iterator<Item = (&'a Acknowledged, bool)>) -> Account<'a> {
        let mut writes = Vec::new();
        for (transaction, is_held) in merged {
            for (_, old, new) in transaction.edits.iter().filter(|edit| edit.0 == CUSTOMER) {
                writes.push(Write {
                    transaction,
                    is_held,
                    old: old.as_deref(),
                    new: new.as_deref(),
                });
            }
        }
        Account(writes)
    }

    /// Under any rules, each name shows, is held, or was replaced by a write to its key that is newer or had seen it.
    pub fn check_keys(&self, rows: &Rows) {
        let name = |row: Option<&[i64]>| row.map(|row| (row[0], row[NAME]));
        let renames = |write: &Write| write.changes(0) || write.writes_name();
        for (i, write) in self.0.iter().enumerate().filter(|(_, it)| renames(it) && !it.is_held) {
            let Some((id, value)) = name(write.new) else { continue };
            let is_overtaken = self.0.iter().enumerate().any(|(j, other)| {
                // A group also loses to a newer note that was written under the rules of 0.2.0.
                let competes =
                    renames(other) || (write.transaction.is_grouped && other.changes(NOTE));
                let ids = [other.old, other.new].map(|row| row.map(|row| row[0]));
                let is_moved = ids[0].zip(ids[1]).is_some_and(|(from, to)| from != to);
                let replaces = other.transaction.at >= write.transaction.at
                    || name(other.old) == name(write.new)
                    || (other.new.is_none() && other.is_held);
                competes && ids.contains(&Some(id)) && (is_moved || (j != i && replaces))
            });
            let shows = rows.get(&(CUSTOMER, id)).is_some_and(|row| row[NAME] == value);
            assert!(is_overtaken || shows, "the name {value} is lost");
        }
    }

    /// Under the current rules, held transactions show nothing, and confirmed ones reach the row that their client saw.
    pub fn check_rows(&self, rows: &Rows) {
        // Guests are equal, so the account cannot tell one from another.
        let confirmed: Vec<_> =
            self.0.iter().filter(|it| !it.is_held && it.origin() != GUEST).collect();
        let customers: Vec<_> = rows
            .iter()
            .filter(|(key, row)| key.0 == CUSTOMER && row[ORIGIN] != GUEST)
            .map(|(_, row)| row)
            .collect();

        for row in &customers {
            let writes = || confirmed.iter().filter(|it| it.origin() == row[ORIGIN]);
            for column in [NAME, NOTE, ORIGIN] {
                let wrote_it = |write: &&Write| {
                    let is_grouped = write.transaction.is_grouped && write.writes_name();
                    (write.changes(column) || is_grouped)
                        && write.new.is_some_and(|new| new[column] == row[column])
                };
                let is_initial = row[column] < FIRST_TIME as i64;
                assert!(is_initial || writes().any(wrote_it), "{row:?} has a stray value");
            }
            let added: i64 = writes().filter_map(|it| Some(it.new?[STOCK] - it.old?[STOCK])).sum();
            assert_eq!(row[STOCK], 10 + added, "the stock of {row:?}");
        }

        for (i, write) in confirmed.iter().enumerate().filter(|(_, it)| it.writes_name()) {
            let Some(value) = write.new.map(|row| row[NAME]) else { continue };
            let is_replaced = confirmed.iter().enumerate().any(|(j, other)| {
                let saw_it = other.old.is_some_and(|row| row[NAME] == value);
                let is_later = other.transaction.at >= write.transaction.at
                    || write.transaction.is_ahead
                    || other.transaction.is_ahead
                    || (other.transaction.writer != write.transaction.writer
                        && confirmed[..j].iter().any(|it| it.resets_stamps_for(other)));
                let overwrites = other.old.is_some() && other.new.is_some() && is_later;
                j != i
                    && other.origin() == write.origin()
                    && other.writes_name()
                    && (saw_it || overwrites)
            });
            let shows =
                customers.iter().any(|row| row[ORIGIN] == write.origin() && row[NAME] == value);
            assert!(shows || is_replaced, "the name {value} is lost");
        }
    }
}
