//! The plans for adopting and releasing a database, which an operator reviews first.
//!
//! ```text
//!   tables of a server ──survey──▶ [`Adoption`] ──a person agrees──▶ adopt ──▶ a backing database
//!   a backing database ──traces──▶ [`Traces`]   ──a person agrees──▶ release ──▶ tables of a server
//! ```
//!
//! Left out: inspecting the server. Each store does that itself.

use syncline_base::change::{Holder, Object, Timestamp};

/// What adopting would do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Adoption {
    /// The tables that would be Syncline's.
    pub tables: Vec<Adoptable>,
    /// Those that would not, by name.
    pub left_out: Vec<LeftOut>,
}

impl Adoption {
    /// The tables that cannot be adopted and that the operator has not excluded.
    pub fn unnamed(&self) -> impl Iterator<Item = &LeftOut> {
        self.left_out.iter().filter(|table| !table.excluded)
    }
}

/// A table that can be adopted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Adoptable {
    /// The table as SQLite will have it.
    pub object: Object,
    /// How many rows it has.
    pub rows: u64,
    /// Its columns.
    pub columns: Vec<AdoptedColumn>,
    /// What remains on the server only: CHECKs, foreign keys, triggers, and the defaults that nodes cannot compute.
    pub not_carried_over: Vec<String>,
}

/// A column of such a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdoptedColumn {
    /// Its name.
    pub name: String,
    /// Its type on the server.
    pub kind: String,
    /// As it is declared in SQLite.
    pub declared: String,
}

/// A table that stays as it is, and that no node will see.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeftOut {
    /// Its name.
    pub table: String,
    /// Why it cannot be adopted; none if it could be.
    pub reason: Option<String>,
    /// Whether the operator excluded it.
    pub excluded: bool,
}

/// What Syncline has put into a database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Traces {
    /// Its own tables.
    pub tables: Vec<String>,
    /// Tables that lose the column by which Syncline names their rows.
    pub keyless: Vec<String>,
    /// Unique keys that Syncline has named: they stay, by other names.
    pub keys: Vec<(String, String)>,
    /// Views, triggers and indexes that exist only in the nodes' copies and would be lost.
    pub texts: Vec<String>,
    /// Tables with the sequences that are advanced past their rows.
    pub sequences: Vec<(String, String)>,
    /// Commits that are held, and would be forgotten.
    pub held: u64,
    /// The writer that holds the epoch, if any.
    pub holder: Option<Holder>,
}

impl Traces {
    /// The writer whose lease has not expired, if any.
    pub(crate) fn alive(&self, now: Timestamp) -> Option<&Holder> {
        self.holder.as_ref().filter(|holder| holder.lease > now)
    }
}
