//! What must be known of a table beyond its description: how SQL names it, and what lies in its columns.

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::base::Base;
use crate::endpoint::{ForeignKey, OnDelete, Plan, PlannedColumn, Table, Type};

#[derive(Debug, Clone)]
pub(super) struct Relation {
    pub table: Table,
    pub oid: u32,
    /// As SQL names it, with its schema.
    pub sql: String,
    /// Its rows lie in other tables.
    pub partitioned: bool,
    /// What belongs to the table's columns, in their order.
    pub storage: Vec<ColumnStorage>,
    /// References from other tables, and from itself.
    pub referenced: Vec<IncomingKey>,
    /// Rules that rewrite what is written to it.
    pub rules: Vec<String>,
    /// The user may run LOCK TABLE on it.
    pub may_lock: bool,
    /// The user has a write privilege on the whole table.
    pub may_write: bool,
    /// The tables that it refers to and that the user may lock, as SQL names them.
    pub lockable_parents: Vec<String>,
    /// The same for the tables that refer to it.
    pub lockable_children: Vec<String>,
    /// Those of `table.foreign_keys` that would be stricter as ordinary keys, each with its kind: they are declared on a
    /// partition, refer to one, or have a PERIOD.
    pub uncopied_keys: Vec<(&'static str, ForeignKey)>,
    /// Limits reads to the partitions that the open snapshot knows.
    pub snapshot_condition: Option<String>,
}

/// What is in a column.
#[derive(Debug, Clone)]
pub(super) struct ColumnStorage {
    pub base: Base,
    /// The type to cast text to: without a length, so that what is too long is refused and not cut.
    pub cast: String,
    /// Its cast to `text` may differ from what the type's output function prints.
    pub cast_may_differ: bool,
    /// It gives back every text that it takes, as it was.
    pub verbatim: bool,
    /// Fractional-second digits, of a type that has some.
    pub digits: u8,
    /// Longest text in characters.
    pub size: Option<u32>,
    /// Digits of a decimal after the decimal point.
    pub scale: Option<u32>,
    /// Texts compare as their bytes do.
    pub bytewise: bool,
    /// An index of ours has its texts in that order.
    pub has_order_index: bool,
    /// GENERATED ALWAYS AS IDENTITY.
    pub identity: bool,
    /// The sequences that it uses and the user may set, as SQL names them.
    pub sequences: Vec<String>,
    /// Describes a sequence that it uses, but that cannot be advanced.
    pub manual_sequence: Option<String>,
    pub readable: bool,
}

/// A foreign key of another table, or of this one, that refers to this one.
#[derive(Debug, Clone)]
pub(super) struct IncomingKey {
    pub name: String,
    /// The child, or its partitioned table if the child is a partition.
    pub child: u32,
    /// The child as SQL names it.
    pub child_sql: String,
    /// The partition that the key refers to, as SQL names it; `None` for the whole table.
    pub parent_partition: Option<String>,
    pub columns: Vec<String>,
    pub parent_columns: Vec<String>,
    pub on_delete: OnDelete,
    /// What a change of the columns that it refers to does.
    pub on_update: OnDelete,
    /// A delete with children is refused at once, even if they go later in the transaction.
    pub restricts: bool,
}

/// A column of a plan, and what is in it.
pub(super) type Planned<'a> = (&'a PlannedColumn, &'a ColumnStorage);

impl Relation {
    /// What follows FROM. The rows of tables that inherit from this one are theirs.
    pub fn from(&self) -> String {
        if self.partitioned { self.sql.clone() } else { format!("ONLY {}", self.sql) }
    }

    pub fn planned<'a>(&'a self, plan: &'a Plan) -> Result<Vec<Planned<'a>>> {
        let columns = plan.columns.iter().map(|column| {
            let place = self.table.columns.iter().position(|c| c.name == column.name);
            let storage = place.map(|place| &self.storage[place]);
            storage
                .map(|storage| (column, storage))
                .ok_or_else(|| self.no_such_column(&column.name))
        });
        columns.collect()
    }

    /// What a column's values are without any agreement.
    pub fn own_kind(&self, column: &PlannedColumn) -> Type {
        self.table.columns.iter().find(|c| c.name == column.name).map_or(column.agreed, |c| c.kind)
    }

    fn no_such_column(&self, column: &str) -> Error {
        let what = format!("{} has no column {column} any more", self.table.name);
        Error::invalid(codes::ENDPOINT_STATEMENT, what)
            .hint("the table was altered in the meantime: run the same command again")
    }
}
