//! PostgreSQL as the backing database.

mod additions;
mod altering;
mod backing;
mod changed_copy;
mod changed_rows;
mod changed_start;
mod decimals;
mod edited;
mod reading;
mod restores;
mod settings;
mod types;
