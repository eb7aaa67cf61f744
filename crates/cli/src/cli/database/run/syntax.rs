//! Finds syntax errors without a database, by preparing each statement in an empty one. No statement of the script runs.

use rusqlite::Connection;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use syncline_base::codes;

use super::script::{Script, Statement};
use crate::cli::exit::{Exit, Failure};

pub(crate) fn check(script: &Script) -> Result<(), Failure> {
    for Statement { sql, line } in &script.statements {
        if let Some(error) = syntax_error(sql) {
            let message = format!("the statement at line {line} of the script is invalid: {error}");
            return Err(Failure::new(Exit::Usage, codes::SCRIPT_INVALID, &message, ""));
        }
    }
    Ok(())
}

fn syntax_error(sql: &str) -> Option<String> {
    let error = prepare_error("", sql)?;
    let Some(table) = error.strip_prefix("no such table: ") else {
        return is_about_syntax(&error).then_some(error);
    };
    // SQLite reads a new column or a trigger's body only after it has found the table or view.
    let name = table.strip_prefix("main.").unwrap_or(table).replace('"', "\"\"");
    ["TABLE", "VIEW"]
        .iter()
        .filter_map(|kind| prepare_error(&format!("CREATE {kind} \"{name}\" AS SELECT 1"), sql))
        .find(|error| is_about_syntax(error))
}

fn is_about_syntax(error: &str) -> bool {
    error.ends_with(": syntax error")
        || error.starts_with("unrecognized token")
        || error == "incomplete input"
}

fn prepare_error(schema: &str, sql: &str) -> Option<String> {
    let prepare = || {
        let mut scratch = Connection::open_in_memory()?;
        scratch.execute_batch(schema)?;
        // Some pragmas take effect when they are prepared.
        scratch.authorizer(Some(|context: AuthContext<'_>| match context.action {
            AuthAction::Pragma { .. } => Authorization::Ignore,
            _ => Authorization::Allow,
        }))?;
        scratch.prepare(sql).map(drop)
    };
    match prepare().err()? {
        rusqlite::Error::SqlInputError { msg, .. } => Some(msg),
        other => Some(other.to_string()),
    }
}
