//! Reads SQL text by SQLite's rules. All code that splits or scans SQLite's SQL starts here.
//!
//! `tokenizer` follows `sqlite3GetToken`, and `statements` follows `sqlite3_complete`. SQLite does not export the
//! former. The latter cannot continue where it stopped, and misreads byte order marks and parameters such as `$a(;)`.
//!
//! Left out: the grammar. Like SQLite's shell, we end a statement at an unquoted `;` in a virtual table's arguments.

mod generated;
mod statements;
#[cfg(test)]
mod tests;
mod tokenizer;
mod virtual_table;

pub use generated::{StoredColumn, stored_columns, without_stored_clauses};
pub use statements::{LineSplitter, split, terminated};
pub use tokenizer::{SqlToken, SqlTokens, TokenKind, is_padding, tokens};
pub use virtual_table::{ModuleCall, ModuleKind};
