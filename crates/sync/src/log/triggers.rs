//! Finds the triggers of B that would repeat what A's triggers have done.
//!
//! The log names only the rows that have changed in A. So what a trigger changes in B stays wrong until the walk.
//!
//! Left out: triggers that MySQL hides from a user without the TRIGGER privilege.

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::schemas::with_definitions;
use crate::endpoint::{Endpoint, Engine};
use crate::pair::Pair;

pub(super) struct FiringTrigger {
    /// As A calls it.
    pub table: String,
    description: String,
}

/// The triggers that would run on the sync's writes to these tables, in the tables' order.
pub(super) fn firing(b: &mut dyn Endpoint, pairs: &[&Pair]) -> Result<Vec<FiringTrigger>> {
    let tables = pairs.iter().map(|pair| &pair.b);
    let tables = match b.engine() {
        Engine::Postgres if !pairs.is_empty() => with_definitions(b, tables)?,
        Engine::Postgres | Engine::Mysql => tables.cloned().collect(),
        // Its triggers are off while a sync writes.
        Engine::Sqlite => Vec::new(),
    };
    let mut firing = Vec::new();
    for (pair, table) in pairs.iter().zip(&tables) {
        let described = table.described_triggers();
        let mut found: Vec<String> = described
            .iter()
            .filter_map(|it| Some(format!("{}; in B, run: {}", it.name, it.disable.as_ref()?)))
            .collect();
        found.extend(table.user_triggers().filter(|_| described.is_empty()).cloned());
        firing.extend(found.iter().map(|trigger| FiringTrigger {
            table: pair.name().to_owned(),
            description: format!("{}: the trigger {trigger}", table.name),
        }));
    }
    Ok(firing)
}

pub(super) fn refusal(triggers: &[FiringTrigger]) -> Error {
    let lines: Vec<&str> = triggers.iter().map(|it| it.description.as_str()).collect();
    let what = format!(
        "B's triggers would run on the copied rows, and repeat what A's have done:\n  {}",
        lines.join("\n  ")
    );
    Error::invalid(codes::TRIGGERS_ENABLED, what)
        .hint("disable them until the cut-over, or in MySQL drop them; if they should run, pass --allow-triggers")
}
