//! Reads and sets `AUTO_INCREMENT` counters and MariaDB's sequences for a cut-over.

use std::collections::HashMap;

use syncline_base::error::Result;

use super::catalogue::{TextRow, field};
use super::declared::quoted;
use super::session::MysqlSession;
use crate::endpoint::Counter;

const NEXT_VALUES: &str = "SELECT table_name, coalesce(auto_increment, 1) FROM information_schema.tables \
    WHERE table_schema = DATABASE()";

const NUMBERED_COLUMNS: &str = "SELECT table_name, column_name FROM information_schema.columns \
    WHERE table_schema = DATABASE() AND extra LIKE '%auto_increment%' ORDER BY table_name";

const SEQUENCES: &str = "SELECT table_name FROM information_schema.tables \
    WHERE table_schema = DATABASE() AND table_type = 'SEQUENCE' ORDER BY table_name";

const SEQUENCE_DEFAULTS: &str = "SELECT table_name, column_name, column_default, table_schema \
    FROM information_schema.columns WHERE table_schema = DATABASE() AND column_default LIKE '%nextval(%' \
    ORDER BY table_name, ordinal_position";

pub(super) fn list(session: &mut MysqlSession) -> Result<Vec<Counter>> {
    let values = session.texts(NEXT_VALUES, &[])?;
    let values: HashMap<_, _> = values.iter().map(|row| (field(row, 0), field(row, 1))).collect();
    let mut counters = Vec::new();
    for row in session.texts(NUMBERED_COLUMNS, &[])? {
        let next = values.get(&field(&row, 0)).and_then(|next| next.parse().ok());
        counters.push(Counter::of_table(field(&row, 0), field(&row, 1), next));
    }
    if session.server().is_maria {
        let defaults = session.texts(SEQUENCE_DEFAULTS, &[])?;
        for row in session.texts(SEQUENCES, &[])? {
            counters.push(sequence(session, field(&row, 0), &defaults)?);
        }
    }
    Ok(counters)
}

/// MariaDB does not show how much of a sequence's cache is used, so the whole cache counts as used.
fn sequence(session: &mut MysqlSession, name: String, defaults: &[TextRow]) -> Result<Counter> {
    let sql = format!("SELECT next_not_cached_value, increment FROM {}", quoted(&name));
    let state = session.texts(&sql, &[])?.pop();
    let next = state.as_ref().and_then(|row| field(row, 0).parse().ok());
    // An increment of 0 stands for the server's `auto_increment_increment`.
    let step = state.and_then(|row| field(&row, 1).parse().ok()).filter(|step| *step != 0);
    let uses_it = |row: &&TextRow| {
        field(row, 2).contains(&format!("nextval({}.{})", quoted(&field(row, 3)), quoted(&name)))
    };
    let columns =
        defaults.iter().filter(uses_it).map(|row| (field(row, 0), field(row, 1))).collect();
    Ok(Counter { name, is_sequence: true, columns, next, step: step.unwrap_or(1) })
}

pub(super) fn advance(session: &mut MysqlSession, counter: &Counter) -> Result<()> {
    let Some(next) = counter.next else { return Ok(()) };
    let name = quoted(&counter.name);
    if counter.is_sequence {
        return session.run(&format!("DO SETVAL({name}, {next}, 0)"));
    }
    // Unlike SETVAL, ALTER TABLE would also move the counter back.
    let sql = format!("{NEXT_VALUES} AND table_name = ?");
    let current = session.texts(&sql, &[&counter.name])?.pop();
    if current.and_then(|row| field(&row, 1).parse::<i128>().ok()).is_some_and(|it| it < next) {
        session.run(&format!("ALTER TABLE {name} AUTO_INCREMENT = {next}"))?;
    }
    Ok(())
}
