//! Writes an entry as statements that an operator can edit, and then pass to `held resolve`.
//!
//! An entry stores rows, not the client's SQL, and does not say which rows a trigger or a cascade wrote. So there is one
//! statement for each row, and the script turns triggers and cascades off wherever they could write a row twice.
//!
//! An update has totals, not differences, and may run long after it was printed. So it selects its row by the values that it
//! replaces, too, and fails if they have changed. The same goes for a delete.

use std::collections::{BTreeSet, HashSet};

use syncline_base::change::layout::{Layout, ROWID};
use syncline_base::change::literal::literal;
use syncline_base::change::{Value, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::merge::Rule;
use syncline_protocol::merge::message::{Operation, WriterBatch};
use syncline_protocol::merge::replay::Superseded;

use super::hazards::ReplayPreview;
use super::list::{EntryChanges, is_undone};
use super::resolve::{MUST_MATCH_PRAGMA, TRIGGERS_PRAGMA, UNREVIEWED_PRAGMA};
use super::rows::{HeldRow, add_groups, assigned_columns, columns};
use crate::database::Database;
use crate::database::held::value_in_words;
use crate::writers::merging::collect::rules;

/// In a script's first line, between the entry's id and its origin.
const WRITTEN_AT: &str = ", written at ";

/// What an update or a delete does to a row that has changed since its writer saw it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IfChanged {
    Fail,
    Overwrite,
}

pub(super) struct EntryStatements {
    pub sql: String,
    /// An update or a delete will find no row.
    misses_a_row: bool,
}

impl Database {
    /// Blocks on storage.
    pub fn held_sql(&self, id: i64, preview: &ReplayPreview) -> Result<String> {
        let ReplayPreview { hazards, superseded, .. } = preview;
        let changes = self.held_changes(id)?;
        changes.ensure_resolvable()?;
        let EntryChanges { origin, reason, mut batch, .. } = changes;
        if self.shared().merge_state().is_some() {
            add_groups(&mut batch, rules(self.shared()));
        }
        let kept: BTreeSet<_> =
            superseded.iter().filter_map(|it| keep_current(&mut batch, it)).collect();
        let statements = self.statements_of(&batch, IfChanged::Fail)?;

        let mut script = comment(&format!("{id}{WRITTEN_AT}{origin}: {reason}"));
        script.extend(hazards.iter().map(|it| comment(&format!("in a replay: {}", it.reason))));
        for column in kept {
            script += &comment(&format!("{column} stays where the same writer changed it later"));
        }
        if statements.misses_a_row || hazards.iter().any(|it| it.needs_review) {
            script += "-- The statements may write to the wrong row or to none. Correct them, then delete the next line.\n";
            script += &format!("PRAGMA {UNREVIEWED_PRAGMA};\n");
        }
        Ok(script + &statements.sql)
    }

    /// Blocks on storage.
    pub(super) fn statements_of(
        &self,
        batch: &WriterBatch,
        if_changed: IfChanged,
    ) -> Result<EntryStatements> {
        let mut sql = String::new();
        let mut selects_rows = false;
        let mut has_side_effects = false;
        let mut remarks = Remarks::default();
        let resolving: HashSet<_> = self.with_reader(|reader| {
            let tables = batch.tables.iter().map(|table| &table.name);
            reader.with_lookup(|it| {
                Ok(tables.filter(|table| it.may_resolve_conflicts(table)).collect())
            })
        })?;
        self.each_row_of(batch, |row| {
            has_side_effects |= row.has_triggers || may_cascade(row);
            sql.extend(remarks.about(row).iter().map(|note| comment(note)));
            // The entry has every row that its writer has replaced, so no further one may be replaced or skipped.
            let or_abort = if resolving.contains(&row.header.name) { " OR ABORT" } else { "" };
            if let Some(statement) = statement(row, if_changed, or_abort) {
                selects_rows |= row.old.is_some();
                sql += &format!("{statement};\n");
            }
            Ok(())
        })?;
        if selects_rows && if_changed == IfChanged::Fail {
            let why = "An UPDATE or DELETE fails unless it finds its row, with the values that its writer saw.";
            sql = format!("-- {why}\nPRAGMA {MUST_MATCH_PRAGMA} = ON;\n{sql}");
        }
        if has_side_effects {
            let why =
                "The statements include the rows that triggers and foreign key actions wrote.";
            sql = format!("-- {why}\nPRAGMA {TRIGGERS_PRAGMA} = OFF;\n{sql}");
        }
        Ok(EntryStatements { sql, misses_a_row: remarks.misses_a_row })
    }

    /// Refuses a script that was printed for another entry. It would close this entry without its rows.
    /// Blocks on storage.
    pub fn ensure_script_is_for(&self, id: i64, script: &str) -> Result<()> {
        let headings: Vec<_> = script.lines().filter_map(heading).collect();
        let Some((other, _)) = headings.first() else { return Ok(()) };
        // The id of an undone commit is reused, and differs between nodes. Its position does neither.
        let position =
            if is_undone(id) { Some(self.held_one(id)?.0.commit.position()) } else { None };
        let names_entry = |(named, origin): &(i64, &str)| match position {
            Some(position) => *origin == position.to_string(),
            None => *named == id,
        };
        if headings.iter().any(names_entry) {
            return Ok(());
        }
        let other =
            if *other == id { "an earlier entry with this id".into() } else { other.to_string() };
        let message = format!("the script was printed for {other}, so {id} stays held");
        Err(Error::invalid(codes::SCRIPT_INVALID, message).hint(
            "check the id, or print this entry's script with `syncline held show URL ID --sql`",
        ))
    }
}

/// The id and the origin that the first line of a printed script names.
fn heading(line: &str) -> Option<(i64, &str)> {
    let (id, rest) = line.split_once("-- ")?.1.split_once(WRITTEN_AT)?;
    Some((id.parse().ok()?, rest.split_once(':')?.0))
}

/// Takes a superseded value out of its update, as a replay does. Returns its `TABLE.COLUMN`.
fn keep_current(batch: &mut WriterBatch, superseded: &Superseded) -> Option<String> {
    let operation = batch.transactions[0].operations.get_mut(superseded.operation)?;
    let Operation::Row { table, before, after } = operation else { return None };
    let header = &batch.tables[*table];
    let place = header.place_of(&superseded.column)?;
    for image in before.iter_mut().chain(after) {
        image[place] = superseded.current.clone();
    }
    Some(format!("{}.{}", header.name, superseded.column))
}

/// A line break in a name or a value must not end the comment.
fn comment(text: &str) -> String {
    format!("-- {}\n", text.replace(char::is_control, " "))
}

/// Whether the write removes a key that other rows may refer to.
fn may_cascade(row: &HeldRow<'_>) -> bool {
    let (Some(layout), Some(old)) = (&row.layout, row.old) else { return false };
    let referred = layout.identities.iter().flat_map(|identity| &identity.columns);
    let mut places = referred.filter_map(|it| row.header.place_of(&layout.columns[it.place]));
    layout.is_parent && row.new.is_none_or(|new| places.any(|place| old[place] != new[place]))
}

/// Writes the comments for one statement after another.
#[derive(Default)]
struct Remarks {
    /// The tables and keys of earlier statements. The script has replaced their current rows by then.
    written: HashSet<(String, Vec<String>)>,
    /// An update or a delete will find no row.
    misses_a_row: bool,
}

impl Remarks {
    fn about(&mut self, row: &HeldRow<'_>) -> Vec<String> {
        let Some(layout) = &row.layout else { return vec!["the table is gone".into()] };
        let address = |values: &[Value]| -> (String, Vec<String>) {
            (layout.name.clone(), layout.key_of(values).iter().map(literal).collect())
        };
        let images = row.old.into_iter().chain(row.new);
        let addresses: Vec<_> =
            images.map(|it| address(&row.header.align(layout, it, &[]))).collect();
        let mut notes = Vec::new();
        if !self.written.contains(&addresses[0]) {
            self.misses_a_row |= row.old.is_some() && row.current.is_none();
            notes = differences(layout, row);
        }
        for clash in row.clashes.iter().filter(|it| !self.written.contains(&address(&it.row))) {
            let key: Vec<_> = layout.key.iter().map(|it| cell(layout, &clash.row, *it)).collect();
            let columns = clash.columns.join(", ");
            notes.push(format!("the row with {} has the same {columns}", key.join(", ")));
        }
        self.written.extend(addresses);
        if let (Some(old), Some(new)) = (row.old, row.new) {
            for (_, column) in assigned_columns(row, old, new) {
                if *row.header.rule(column) == Rule::Versions {
                    notes.push(format!(
                        "this overwrites {column}, and keeps no other version of it as a conflict"
                    ));
                }
            }
        }
        notes
    }
}

fn cell(layout: &Layout, values: &[Value], column: usize) -> String {
    format!("{} = {}", layout.columns[column], value_in_words(values[column].as_ref()))
}

/// How the row with this key differs from what the writer saw.
fn differences(layout: &Layout, row: &HeldRow<'_>) -> Vec<String> {
    match (row.old, &row.current) {
        (None, None) => Vec::new(),
        (None, Some(_)) => vec!["a row has this key now".into()],
        (Some(_), None) => vec!["no row has this key now".into()],
        (Some(old), Some(current)) => {
            let seen = row.header.align(layout, old, current);
            (0..current.len())
                .filter(|it| layout.is_plain(*it) && seen[*it] != current[*it])
                .map(|it| format!("the row with this key now has {}", cell(layout, current, it)))
                .collect()
        }
    }
}

/// None for an update that changed nothing.
fn statement(row: &HeldRow<'_>, if_changed: IfChanged, or_abort: &str) -> Option<String> {
    let table = quoted(&row.header.name);
    let condition = |old| condition(row, old, if_changed);
    match (row.old, row.new) {
        (None, new) => Some(format!("INSERT{or_abort} INTO {table} {}", insertion(row, new?))),
        (Some(old), None) => Some(format!("DELETE FROM {table} WHERE {}", condition(old))),
        (Some(old), Some(new)) => {
            let assignments = assignments(row, old, new).join(", ");
            let sql =
                format!("UPDATE{or_abort} {table} SET {assignments} WHERE {}", condition(old));
            (!assignments.is_empty()).then_some(sql)
        }
    }
}

fn name(column: &str) -> String {
    if column == ROWID { "_rowid_".into() } else { quoted(column) }
}

fn insertion(row: &HeldRow<'_>, new: &[Value]) -> String {
    let mut columns = columns(row);
    let names: Vec<_> = columns.iter().map(|(_, column)| name(column)).collect();
    let values: Vec<_> = columns.iter().map(|(place, _)| constant(&new[*place])).collect();
    let sql = format!("({}) VALUES ({})", names.join(", "), values.join(", "));

    // An insert into a table of counters adds to the row that it meets.
    let key = row.key();
    columns.retain(|(_, column)| !key.contains(column));
    if columns.is_empty() || columns.iter().any(|(_, it)| *row.header.rule(it) != Rule::Sum) {
        return sql;
    }
    let add = |(place, column): &(usize, &str)| {
        format!("{} = {}", name(column), sum(&name(column), &Value::Integer(0), &new[*place]))
    };
    let additions: Vec<_> = columns.iter().map(add).collect();
    let key: Vec<_> = key.into_iter().map(name).collect();
    format!("{sql} ON CONFLICT ({}) DO UPDATE SET {}", key.join(", "), additions.join(", "))
}

fn assignments(row: &HeldRow<'_>, old: &[Value], new: &[Value]) -> Vec<String> {
    let key = row.key();
    let mut assignments = Vec::new();
    for (place, column) in assigned_columns(row, old, new) {
        let (name, seen, written) = (name(column), &old[place], &new[place]);
        let value = match row.header.rule(column) {
            _ if key.contains(&column) => constant(written),
            Rule::LastWriter | Rule::Versions => constant(written),
            Rule::Sum => sum(&name, seen, written),
            Rule::Expression(expression) => {
                let (seen, written) = (constant(seen), constant(written));
                // The expression may end with a comment.
                let end = if expression.contains("--") { "\n" } else { "" };
                format!(
                    "iif({name} IS {seen} OR {name} IS {written}, {written}, \
                     (SELECT {expression}{end} FROM (SELECT {name} AS older, {written} AS newer)))"
                )
            }
        };
        assignments.push(format!("{name} = {value}"));
    }
    assignments
}

/// Adds the writer's change to the column's current value. NULL counts as 0.
fn sum(name: &str, seen: &Value, written: &Value) -> String {
    if let (Value::Integer(seen), Value::Integer(written)) = (seen, written)
        && let Ok(change) = i64::try_from(written.abs_diff(*seen))
    {
        return format!("coalesce({name}, 0) {} {change}", if written < seen { '-' } else { '+' });
    }
    let term = |value: &Value| if *value == Value::Null { "0".into() } else { constant(value) };
    let added = format!("coalesce({name}, 0) + ({} - {})", term(written), term(seen));
    format!("iif({name} IS {}, {}, {added})", constant(seen), constant(written))
}

/// Selects the row by its key, or by all of its values if the writer's table had another key.
fn condition(row: &HeldRow<'_>, old: &[Value], if_changed: IfChanged) -> String {
    let key = row.key();
    let mut columns = columns(row);
    if !key.is_empty() && key.iter().all(|column| row.header.place_of(column).is_some()) {
        columns.retain(|(_, column)| key.contains(column));
        if if_changed == IfChanged::Fail {
            columns.extend(lost_columns(row, old).into_iter().filter(|(_, it)| !key.contains(it)));
        }
    }
    let equal = |(place, column): (usize, &str)| match &old[place] {
        Value::Null => format!("{} IS NULL", name(column)),
        value => format!("{} = {}", name(column), constant(value)),
    };
    columns.into_iter().map(equal).collect::<Vec<_>>().join(" AND ")
}

/// The columns whose current values the write would destroy. A sum or an expression keeps its part in the result.
fn lost_columns<'a>(row: &HeldRow<'a>, old: &[Value]) -> Vec<(usize, &'a str)> {
    let Some(new) = row.new else {
        let exists =
            |column: &str| row.layout.iter().flat_map(|it| &it.columns).any(|it| it == column);
        return columns(row).into_iter().filter(|(_, column)| exists(column)).collect();
    };
    let mut columns = assigned_columns(row, old, new);
    columns.retain(|(_, it)| matches!(row.header.rule(it), Rule::LastWriter | Rule::Versions));
    columns
}

/// Text stays readable, and has no character that an editor or a terminal would change.
fn constant(value: &Value) -> String {
    let text = match value {
        Value::Text(text) if text.contains(char::is_control) => text,
        other => return literal(other),
    };
    let mut escaped = String::new();
    for character in text.chars() {
        match character {
            '\\' | '\'' => escaped.extend([character; 2]),
            control if control.is_control() => escaped += &format!("\\u{:04x}", u32::from(control)),
            plain => escaped.push(plain),
        }
    }
    format!("unistr('{escaped}')")
}
