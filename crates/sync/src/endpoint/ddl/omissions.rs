//! Writes the notes that name what `--create` leaves out.

use super::super::sqlite::makes_the_table;
use super::super::table::Fidelity;
use super::super::{Column, Engine, ForeignKey, Table};
use super::allowlist::has_lost_its_type;
use super::definition::is_verbatim;
use super::fidelity::constraint_names;
use super::structure::{are_stored, is_shareable, shared_column};
use super::tokens::{DdlToken, has_words, tokenize, written};
use super::{AddedColumn, Carried, ColumnDefinition, TableDefinition, source_engine, types};

/// Clauses that are never translated, by the keywords that identify them.
const CLAUSES: [&[&str]; 9] = [
    &["NOT", "ENFORCED"],
    &["NOT", "VALID"],
    &["ON", "CONFLICT"],
    &["INITIALLY", "DEFERRED"],
    &["MATCH", "FULL"],
    &["PARTITION", "BY"],
    &["WITH", "SYSTEM", "VERSIONING"],
    &["PERIOD", "FOR"],
    &["WITHOUT", "OVERLAPS"],
];

/// What could not be carried over to tables that were made like these, with the statement that adds it where possible.
pub fn left_out(tables: &[Table], to: Engine) -> Vec<String> {
    let mut notes = Vec::new();
    for table in tables {
        let mut features = never_copied(table);
        if to != Engine::Sqlite || !makes_the_table(table) {
            let carried = Carried::of(table, to);
            notes.extend_from_slice(&carried.lost);
            features.extend(never_translated(table));
            features.extend(lost_in_translation(table, &carried, to));
            features.retain(|what| !is_kept_after_all(what, table, &carried, to));
            features.extend(lost_names(table, to));
        }
        notes.extend(
            features.iter().map(|what| format!("{}: not carried over: {what}", table.name)),
        );
    }
    notes
}

/// Whether the copy has a feature that most copies lack. `what` is the feature's description.
fn is_kept_after_all(what: &str, table: &Table, carried: &Carried<'_>, to: Engine) -> bool {
    let keeps_deferral = to != Engine::Mysql && table.fidelity() != Fidelity::Shared;
    let keeps = |(column, of_it): (&Column, &super::CarriedColumn)| {
        let is_of_it = what.strip_suffix(&column.name).is_some_and(|rest| rest.ends_with(" of "));
        let is_kept = what.starts_with("COLLATE ") && of_it.collation.is_some()
            || what.starts_with("INVISIBLE ") && of_it.is_invisible
            || what.starts_with("GENERATED ALWAYS ") && is_verbatim(table, to);
        is_of_it && is_kept
    };
    let folds_as_before = |key: &Vec<String>| {
        let is_kept = |(column, of_it): (&Column, &super::CarriedColumn)| {
            !key.contains(&column.name)
                || !column.folds_case
                || carried.is_same_engine && of_it.declared.is_some()
        };
        what.starts_with("the case-insensitive comparison")
            && what.contains(&unique(key))
            && carried.columns().all(is_kept)
    };
    what == "INITIALLY DEFERRED" && keeps_deferral
        || what.starts_with("DEFERRABLE of ") && carried.is_same_engine && table.is_negotiable()
        || carried.columns().any(keeps)
        || table.keys().any(folds_as_before)
}

/// SQLite's constraints cannot be dropped by name, and MariaDB makes up the names of unnamed checks.
fn lost_names(table: &Table, to: Engine) -> Option<String> {
    let details = table.details.as_ref().filter(|_| to != Engine::Sqlite)?;
    let mut names = if details.fidelity == Fidelity::Full {
        details.taken_names.clone()
    } else {
        constraint_names(table)
    };
    names.retain(|name| !name.starts_with("CONSTRAINT_"));
    (!names.is_empty()).then(|| format!("the names of the constraints {}", names.join(", ")))
}

/// The same for a table that sites share. The note suggests no statements, because A's would lack the site column.
pub(crate) fn left_out_for_site(table: &Table, to: Engine) -> Option<String> {
    let mut features = of_columns(table, to, true);
    let definition = TableDefinition::of(table);
    let checks = definition.iter().flat_map(TableDefinition::conditions);
    features.extend(checks.map(|check| format!("CHECK ({})", written(check, to))));
    for key in &table.foreign_keys {
        if !are_stored(table, &key.columns) {
            features.push(foreign_key(key));
        }
        let actions = definition.iter().flat_map(|definition| definition.actions(&key.columns));
        let lost = actions.filter(|action| !action.ends_with("CASCADE"));
        features.extend(lost.map(|action| format!("{action} of {}", foreign_key(key))));
    }
    features.extend(table.keys().filter(|key| !are_stored(table, key)).map(|key| unique(key)));
    let indexes = table.indexes().iter().filter(|index| !is_shareable(table, index));
    features.extend(indexes.map(|index| format!("the index {}", index.name)));
    let unique_indexes = Carried::of(table, to).lost_indexes;
    features.extend(unique_indexes.iter().map(|sql| format!("a unique index ({sql})")));
    features.extend(case_insensitive_keys(table));
    features.extend(never_translated(table));
    features.extend(never_copied(table));
    let list = features.join("; ");
    (!list.is_empty()).then(|| format!("{}: not carried over with --site: {list}", table.name))
}

/// The same for the columns of `additions`, which are added to an existing table.
pub(crate) fn left_out_of_added_columns(
    additions: &Table,
    to: Engine,
    is_site: bool,
) -> Option<String> {
    let is_new = |name: &str| additions.column(name).is_some();
    let has_new = |names: &[String]| names.iter().any(|name| is_new(name));
    let mut features = of_columns(additions, to, is_site);
    let mentions_new = |tokens: &[DdlToken]| tokens.iter().filter_map(DdlToken::name).any(is_new);
    let definition = TableDefinition::for_copy(additions, to);
    let checks =
        definition.iter().flat_map(TableDefinition::conditions).filter(|check| mentions_new(check));
    features.extend(checks.map(|check| format!("CHECK ({})", written(check, to))));
    features.extend(additions.keys().filter(|key| has_new(key)).map(|key| unique(key)));
    features
        .extend(additions.foreign_keys.iter().filter(|key| has_new(&key.columns)).map(foreign_key));
    for sql in Carried::of(additions, to).lost_indexes {
        if tokenize(&sql, to).is_none_or(|tokens| mentions_new(&tokens)) {
            features.push(format!("a unique index ({sql})"));
        }
    }
    if is_site {
        let indexes = additions.indexes().iter().filter(|index| has_new(&index.column_names()));
        features.extend(indexes.map(|index| format!("the index {}", index.name)));
    }
    let list = features.join("; ");
    (!list.is_empty()).then(|| format!("{}: not carried over: {list}", additions.name))
}

/// What columns lose when they are shared by sites, or else when they are added to an existing table.
fn of_columns(table: &Table, to: Engine, is_site: bool) -> Vec<String> {
    let from = source_engine(table).unwrap_or(Engine::Sqlite);
    let definition = TableDefinition::of(table);
    let declares = |column: &Column, test: fn(&ColumnDefinition) -> bool| {
        definition.as_ref().and_then(|it| it.column(&column.name)).is_some_and(test)
    };
    let added = AddedColumn::all(table, to);
    let keeps_default = |column: &Column| {
        !is_site
            && added.iter().any(|it| it.column.name == column.name && it.carried.default.is_some())
    };
    let keeps_collations = !is_site && from == to && to == Engine::Mysql;
    let loses_type = |column: &Column| {
        // A site's column without a trusted type is converted as if it went to another engine.
        let is_converted = is_site && shared_column(column, Some(from), to).declared.is_empty();
        let is_kept = from == to && types::chosen(table, column, to).is_some();
        !is_kept && has_lost_its_type(column, from, if is_converted { Engine::Sqlite } else { to })
    };
    let features = [
        listed("NOT NULL of", table, |c| {
            c.not_null && !table.key.contains(&c.name) && !keeps_default(c)
        }),
        listed("DEFAULT of", table, |c| declares(c, has_default) && !keeps_default(c)),
        listed("the automatic numbering of", table, |c| declares(c, |it| it.is_numbered)),
        listed("ON UPDATE CURRENT_TIMESTAMP of", table, |c| declares(c, |it| it.is_touched)),
        listed("the generated column", table, |c| c.generated),
        listed("INVISIBLE of", table, |c| {
            let is_kept =
                added.iter().any(|it| it.column.name == c.name && it.carried.is_invisible);
            !is_site && !is_kept && declares(c, |it| it.is_invisible)
        }),
        listed("the type of", table, loses_type),
        listed("COLLATE of", table, |c| {
            !keeps_collations && (c.folds_case || declares(c, |it| it.folds_case))
        }),
    ];
    features.into_iter().flatten().collect()
}

fn has_default(column: &ColumnDefinition) -> bool {
    column.default.as_deref().is_some_and(|default| !matches!(default, [word] if word.is("NULL")))
}

/// `what`, followed by the columns that pass the test, if any do.
fn listed(what: &str, table: &Table, test: impl Fn(&Column) -> bool) -> Option<String> {
    let columns = table.columns.iter().filter(|column| test(column));
    let names: Vec<&str> = columns.map(|column| &*column.name).collect();
    (!names.is_empty()).then(|| format!("{what} {}", names.join(", ")))
}

fn never_copied(table: &Table) -> Vec<String> {
    let mut features: Vec<String> =
        table.user_triggers().map(|name| format!("the trigger {name}")).collect();
    features.extend(table.details.iter().flat_map(|details| details.unsupported.clone()));
    let security = table.details.as_ref().and_then(|details| details.row_security.as_ref());
    features.extend(security.filter(|it| it.is_enabled).map(|_| "row-level security".into()));
    features
}

pub(super) fn never_translated(table: &Table) -> Vec<String> {
    let Some(from) = source_engine(table) else { return Vec::new() };
    let Some(tokens) = tokenize(&table.made_by[0], from) else {
        return vec!["defaults, checks and referential actions, because the table's definition could not be parsed".into()];
    };
    let has = |words: &[&str]| has_words(&tokens, words);
    let clauses = CLAUSES.into_iter().filter(|words| has(words));
    let mut features: Vec<String> = clauses.map(|words| words.join(" ")).collect();
    if from == Engine::Mysql {
        // MySQL quotes all names, so a single word is a keyword.
        let words = ["COMMENT", "IGNORED", "SRID"].into_iter().filter(|word| has(&[word]));
        features.extend(words.map(String::from));
        let columns = TableDefinition::of(table).map(|it| it.columns).unwrap_or_default();
        let invisible = Vec::from_iter(columns.iter().filter(|it| it.is_invisible));
        features.extend(invisible.iter().map(|it| format!("INVISIBLE of {}", it.name)));
        if tokens.iter().filter(|it| it.is("INVISIBLE")).count() > invisible.len() {
            features.push("INVISIBLE of an index".into());
        }
        features.extend(listed("any character that A prints as ? in the labels of", table, |c| {
            c.declared.contains('?')
        }));
    }
    features
}

fn lost_in_translation(table: &Table, carried: &Carried<'_>, to: Engine) -> Vec<String> {
    let next = match carried.is_same_engine {
        true => "add it with".to_owned(),
        false => format!("write it for {to}, then run"),
    };
    let mut features: Vec<String> =
        carried.lost_indexes.iter().map(|sql| format!("a unique index; {next}: {sql}")).collect();
    let definition = TableDefinition::of(table);
    for key in &table.foreign_keys {
        if !carried.has_all(&key.columns) || to == Engine::Mysql && key.parent_columns.is_empty() {
            features.push(foreign_key(key));
            continue;
        }
        let kept = carried.actions(key);
        let actions = definition.iter().flat_map(|definition| definition.actions(&key.columns));
        let lost = actions.filter(|action| !kept.contains(*action));
        features.extend(lost.map(|action| format!("{action} of {}", foreign_key(key))));
    }
    if !(carried.is_same_engine && to == Engine::Mysql) {
        features.extend(case_insensitive_keys(table));
        features.extend(listed("the case-insensitive collation of", table, |c| {
            c.folds_case && c.declared.ends_with("_ci")
        }));
    }
    features
}

fn case_insensitive_keys(table: &Table) -> impl Iterator<Item = String> {
    // MySQL's binary collations count as folding because they ignore trailing spaces.
    let folds = |name: &String| {
        table
            .column(name)
            .is_some_and(|column| column.folds_case && !column.declared.ends_with("_bin"))
    };
    table.keys().filter(move |key| key.iter().any(folds)).map(|key| {
        format!(
            "the case-insensitive comparison in {}, so B accepts values that differ only in case",
            unique(key)
        )
    })
}

pub(super) fn unique(key: &[String]) -> String {
    format!("UNIQUE ({})", key.join(", "))
}

pub(super) fn foreign_key(key: &ForeignKey) -> String {
    format!("FOREIGN KEY ({}) REFERENCES {}", key.columns.join(", "), key.parent)
}
