//! The steps of a retirement, as they travel to a gateway.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Changes nothing, but needs the same rights as the other steps, so that a refusal comes before the question.
    Preview,
    /// Releases the site, and deletes its saved state.
    Start,
    /// Deletes one batch from a table, or from the cycle of tables to which it belongs. Returns the number of rows.
    Delete { table: String, limit: u64 },
    /// Forgets the site. Fails if rows are left.
    Finish,
}
