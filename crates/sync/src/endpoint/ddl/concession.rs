//! What a new table can do without if B refuses it.
//!
//! Only B knows which types, collations and functions it has, and which names are free. So the sync offers concessions,
//! the smallest first, and keeps the one that changes B's answer. The text of that answer only suggests the order.

use syncline_base::codes;
use syncline_base::error::{Error, Kind};

use super::super::table::Fidelity;
use super::super::{Engine, ForeignKey, Table};
use super::carried::{ACTION_COLUMNS, generated_column};
use super::fidelity::constraint_names;
use super::names::refusal_of;
use super::omissions::foreign_key;
use super::tokens::calls;
use super::{TableDefinition, parent_of, refers_to_key};

/// The feature that MySQL refuses if a row could be too large.
pub(crate) const LENGTHS: &str = "the widest text columns";

pub(crate) fn is_refusal(error: &Error) -> bool {
    matches!(error.kind(), Kind::Invalid | Kind::Forbidden | Kind::Behind)
}

/// Names the table if B has refused a statement that was to create it or its columns.
pub(crate) fn refused_table(table: &str, error: Error) -> Error {
    if !is_refusal(&error) {
        return error;
    }
    let hint = match error.code() {
        codes::ENDPOINT_STATEMENT | codes::STATEMENT_REFUSED | codes::ROW_REFUSED => {
            "create the table or its new columns in B yourself, or leave it out with --exclude; \
             if it refers to a table that is not selected, select that one too"
        }
        _ => error.hint_text(),
    };
    Error::new(error.kind(), error.code(), refusal_of(table) + error.message()).hint(hint)
}

pub(crate) struct Concession {
    /// The table that B has refused, or `None` for all.
    table: Option<String>,
    loss: Loss,
}

enum Loss {
    /// The kind and the name of something for [`Table::is_refused`].
    Feature(&'static str, String),
    Names(Vec<String>),
    /// A foreign key to columns that are not unique, which only some MySQL servers accept.
    Reference(ForeignKey),
    /// Everything beyond [`Fidelity::Portable`].
    Fidelity,
}

impl Concession {
    /// The concessions that could help with this refusal, the smallest first. `existing` are B's other tables.
    pub fn all(tables: &[Table], existing: &[Table], to: Engine, refusal: &str) -> Vec<Concession> {
        let Some(table) = tables.iter().find(|it| refusal.contains(&refusal_of(&it.name))) else {
            // A gateway of 0.5.0 names no table, and would ignore a refused feature.
            let names = Loss::Names(tables.iter().flat_map(constraint_names).collect());
            return [names, Loss::Fidelity].map(|loss| Concession { table: None, loss }).into();
        };
        let own = |loss| Concession { table: Some(table.name.clone()), loss };
        let mut all = Vec::new();

        // What B names, it lacks for all tables.
        let features = features(table, to);
        let named = features.iter().filter_map(|it| Some((place_in(refusal, &it.1)?, it)));
        if let Some((_, (kind, name))) = named.min() {
            all.push(Concession { table: None, loss: Loss::Feature(kind, name.clone()) });
        }
        let names = constraint_names(table);
        let taken = names.iter().filter(|name| place_in(refusal, name).is_some());
        all.push(own(Loss::Names(taken.cloned().collect())));

        let is_loose = |key: &&ForeignKey| {
            parent_of(key, tables, existing).is_some_and(|parent| !refers_to_key(key, parent))
        };
        let loose = table.foreign_keys.iter().filter(is_loose);
        all.extend(loose.map(|key| own(Loss::Reference(key.clone()))));
        all.extend(features.into_iter().map(|(kind, name)| own(Loss::Feature(kind, name))));
        all.extend([Loss::Names(names), Loss::Fidelity].map(own));
        all
    }

    /// Changes the descriptions. Returns a note, or `None` if nothing has changed.
    pub fn apply(&self, tables: &mut [Table], to: Engine, refusal: &str) -> Option<String> {
        let mut changed = Vec::new();
        for table in tables.iter_mut().filter(|it| self.table.iter().all(|name| *name == it.name)) {
            let before = table.clone();
            let Some(details) = &mut table.details else { continue };
            match &self.loss {
                Loss::Feature(_, name) => {
                    let is_used = features(&before, to).iter().any(|it| it.1 == *name);
                    if let Some(refused) = details.refused.as_mut().filter(|_| is_used) {
                        refused.push(name.clone());
                    }
                }
                Loss::Names(names) => {
                    let mut own = constraint_names(&before);
                    own.retain(|name| names.contains(name) && !details.taken_names.contains(name));
                    details.taken_names.extend(own);
                }
                Loss::Reference(key) => table.foreign_keys.retain(|other| other != key),
                Loss::Fidelity => details.fidelity = Fidelity::Portable,
            }
            if *table != before {
                changed.push(before.name);
            }
        }
        let what = match &self.loss {
            Loss::Feature(kind, name) => format!("{kind} {name}"),
            Loss::Names(_) => "names of constraints".into(),
            Loss::Reference(key) => foreign_key(key),
            Loss::Fidelity => "names of constraints, user-defined types and rare collations".into(),
        };
        let changed = changed.join(", ");
        (!changed.is_empty())
            .then(|| format!("{changed}: not carried over: {what}, because {refusal}"))
    }
}

/// What the table's copy has that a particular server may lack, each with its kind.
fn features(table: &Table, to: Engine) -> Vec<(&'static str, String)> {
    let generated = table.columns.iter().filter(|it| it.generated);
    let generated = Vec::from_iter(generated.map(|it| generated_column(&it.name)));
    let mut found: Vec<(&str, &str)> = Vec::new();
    found.extend(generated.iter().map(|it| ("the generated", &**it)));
    if to == Engine::Mysql {
        found.push(("the length of", LENGTHS));
    }
    let definition = TableDefinition::of(table);
    if let Some(definition) = definition.as_ref().filter(|it| it.engine == to) {
        found.extend(
            table.details.iter().flat_map(|it| &it.types).map(|it| ("the type", &*it.name)),
        );
        let of_columns = definition.columns.iter().map(|it| &it.collation);
        let collations = of_columns.chain([&definition.collation]).flatten();
        found.extend(collations.map(|it| ("the collation", &**it)));
        for column in table.columns.iter().filter(|_| to == Engine::Mysql) {
            found.extend(column.declared.split(['(', ' ']).next().map(|it| ("the type", it)));
            found
                .extend(column.declared.rsplit_once(" COLLATE ").map(|it| ("the collation", it.1)));
        }
        for column in &definition.columns {
            found.extend(column.is_virtual.then_some(("the attribute", "VIRTUAL")));
            found.extend(column.is_invisible.then_some(("the attribute", "INVISIBLE")));
        }
        if definition.references.iter().flat_map(|it| &it.actions).any(|it| it.ends_with(')')) {
            found.push(("the column list in", ACTION_COLUMNS));
        }
    }
    // B may also lack what another engine's function is translated to.
    if let Some(definition) = &definition {
        let of_columns =
            definition.columns.iter().flat_map(|it| it.default.iter().chain(&it.generated));
        let functions = of_columns.chain(definition.conditions()).flat_map(|it| calls(it));
        found.extend(functions.map(|it| ("the function", it)));
    }
    let mut features = Vec::new();
    for (kind, name) in found {
        if !table.is_refused(name) && !features.contains(&(kind, name.to_owned())) {
            features.push((kind, name.to_owned()));
        }
    }
    features
}

/// Where a server's message has this name in quotes, or as a function.
fn place_in(message: &str, name: &str) -> Option<usize> {
    message.match_indices(name).map(|(at, _)| at).find(|at| {
        let (before, after) = (&message[..*at], &message[at + name.len()..]);
        let is_whole = !after.starts_with(|c: char| c.is_alphanumeric() || c == '_');
        before.ends_with(['"', '\'', '»']) && is_whole
            || before.ends_with(' ') && after.starts_with('(')
    })
}
