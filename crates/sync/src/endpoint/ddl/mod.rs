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
mod behaviour;
mod carried;
mod concession;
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
#[cfg(feature = "postgres")]
pub(crate) use behaviour::ON_UPDATE_TRIGGER;
pub(crate) use carried::Numbering;
pub(crate) use carried::{Carried, CarriedColumn};
pub(crate) use concession::{Concession, LENGTHS, is_refusal, refused_table};
pub(crate) use constraint::Constraint;
pub(crate) use defaults::DefaultValue;
use definition::{Check, ColumnDefinition, TableDefinition, are_same};
pub(crate) use definition::{ConstraintKind, names_of_checks, source_engine};
pub use definition::{MYSQL, POSTGRES};
pub(crate) use differences::{Effect, SchemaDifference, schema_differences};
pub(crate) use fidelity::set_fidelity;
pub(crate) use names::check_names;
pub use omissions::left_out;
pub(crate) use omissions::{left_out_for_site, left_out_of_added_columns};
pub(crate) use references::{parent_of, refers_to_key, resolve_references};
pub(crate) use special_index::SpecialIndex;
pub(crate) use structure::{constant_defaults, default_test, shared_column, structure_of, widen};
pub(crate) use tokens::{name as quoted_name, table_name};
pub(crate) use types::{
    is_text_in_sqlite, label_statements, missing_labels, required_types, type_statements,
};
pub(crate) use unconstrained::replace_constraints;

/// Begins the DDL that we send to a server, so that a later run can tell that it is still running.
pub(crate) const OWN_DDL: &str = "/* syncline DDL */ ";

#[cfg(test)]
mod tests;
