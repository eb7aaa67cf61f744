//! Translates a table's defaults, identity columns, checks and referential actions for `--create`.
//!
//! ```text
//!   A's DDL ─▶ tokens ─▶ TableDefinition ─┬─▶ Carried     defaults, identity, checks, ON DELETE
//!                                         └─▶ left_out    what B cannot have, and how to add it
//! ```
//!
//! The engines' DDL ([`Table::made_by`](super::Table::made_by)) is similar enough for one parser. Across engines, only constructs known to
//! mean the same are carried over. Within one engine an expression is copied verbatim if it calls only known functions,
//! since it comes from another machine.
//!
//! Left out: exclusion constraints, inheritance, partitioning, triggers and comments.
//! [`left_out`] names each of them.

mod added;
mod allowlist;
mod carried;
mod condition;
mod constraint;
mod defaults;
mod definition;
mod differences;
pub(crate) mod django;
mod fidelity;
mod index;
mod names;
mod omissions;
mod references;
mod special_index;
mod structure;
pub(crate) mod tokens;
mod types;
mod unconstrained;

pub(crate) use added::AddedColumn;
pub(crate) use allowlist::own_type;
pub(crate) use allowlist::{is_standard, standard_declaration};
pub(crate) use carried::Numbering;
pub(crate) use carried::{Carried, CarriedColumn};
pub(crate) use constraint::Constraint;
pub(crate) use defaults::DefaultValue;
use definition::{ACTIONS, Check, ColumnDefinition, TableDefinition, are_same, source_engine};
pub(crate) use definition::{ConstraintKind, names_of_checks};
pub use definition::{MYSQL, POSTGRES};
pub(crate) use differences::{SchemaDifference, numbering_advice, schema_differences};
pub(crate) use fidelity::{give_up_names, set_fidelity};
pub(crate) use names::check_names;
pub use omissions::left_out;
pub(crate) use omissions::{left_behind, left_out_for_site, left_out_of_added_columns};
pub(crate) use references::{parent_of, refers_to_key, resolve_references};
pub(crate) use special_index::SpecialIndex;
pub(crate) use structure::{shared_column, structure_of, widen};
pub(crate) use tokens::{name as quoted_name, table_name};
pub(crate) use types::{is_text_in_sqlite, label_statements, missing_labels, type_statements};
pub(crate) use unconstrained::replace_constraints;

#[cfg(test)]
mod tests;
