//! Chooses the types that keep a column's behaviour, and creates PostgreSQL's enums and domains.

use super::super::table::{Fidelity, TypeDefinition, UserType};
use super::super::{Column, Engine, Table, Type};
use super::allowlist::{is_harmless, own_type};
use super::definition::{is_unsigned, source_engine};
use super::tokens::{DdlToken, calls, name, table_name, text, tokenize, written};

/// The extensions that come with PostgreSQL, and that any owner of a database may create.
const EXTENSIONS: [&str; 4] = ["citext", "hstore", "lo", "ltree"];

fn first_word(column: &Column) -> &str {
    column.declared.split(['(', ' ']).next().unwrap_or_default()
}

/// The type for the column's copy, where its kind alone would choose another one.
pub(super) fn chosen(table: &Table, column: &Column, to: Engine) -> Option<String> {
    let from = source_engine(table).filter(|_| table.fidelity() != Fidelity::Shared)?;
    let chosen = match (from, to, first_word(column)) {
        (Engine::Postgres, Engine::Postgres, _) => return user_type(table, column),
        // Its longest label is no limit for later ones.
        (Engine::Mysql, Engine::Postgres, "enum" | "set") => "text",
        // PostgreSQL would return the padding that MySQL strips.
        (Engine::Mysql, Engine::Postgres, "char") => {
            return Some(format!("varchar({})", column.size?.max(1)));
        }
        (_, Engine::Postgres, "inet") => "inet",
        _ if column.kind != Type::Integer => return None,
        (Engine::Mysql, Engine::Postgres, word) => match (word, is_unsigned(column)) {
            ("tinyint" | "year", _) | ("smallint", false) => "smallint",
            ("smallint" | "mediumint", _) | ("int", false) => "integer",
            _ => return None,
        },
        (Engine::Postgres, Engine::Mysql, "smallint") => "SMALLINT",
        (Engine::Postgres, Engine::Mysql, "integer" | "int") => "INT",
        _ => return None,
    };
    Some(chosen.to_owned())
}

/// Whether the column's decimals may have more digits than SQLite's numbers, so that they are text there.
pub(crate) fn is_text_in_sqlite(column: &Column) -> bool {
    column.kind == Type::Decimal { exact: true } && column.size.is_none_or(|size| size > 15)
}

/// The user-defined types that the table's copy in another PostgreSQL has.
fn carried(table: &Table) -> impl Iterator<Item = &UserType> {
    let is_possible =
        |it: &&UserType| table.is_negotiable() || create_statement(table, it).is_some();
    let types = table.details.iter().flat_map(|details| &details.types);
    types.filter(|it| table.keeps(&it.name)).filter(is_possible)
}

fn user_type(table: &Table, column: &Column) -> Option<String> {
    // Only modifiers and an array's brackets may follow the name, as in `geometry(Point,4326)[]`.
    let suffix = |user_type: &UserType| {
        let suffix = column.declared.strip_prefix(&user_type.declared)?;
        let is_modifier = |c: char| c.is_ascii_alphanumeric() || c == ',';
        let modifiers = suffix.trim_end_matches("[]");
        let is_plain = modifiers.is_empty()
            || modifiers.strip_prefix('(')?.strip_suffix(')')?.chars().all(is_modifier);
        is_plain.then_some(suffix)
    };
    carried(table).find_map(|it| Some(sql_name(it) + suffix(it)?))
}

fn sql_name(user_type: &UserType) -> String {
    let bare = user_type.name.rsplit('.').next().unwrap_or_default();
    // B may keep the extension in another schema of its search_path.
    let is_on_path = !user_type.declared.contains('.') || EXTENSIONS.contains(&bare);
    match user_type.definition {
        TypeDefinition::Extension if is_on_path => name(bare, Engine::Postgres),
        _ => table_name(&user_type.name, Engine::Postgres),
    }
}

/// `None` if B must already have the type, for example because its definition, which comes from another machine, is not
/// safe to run.
fn create_statement(table: &Table, user_type: &UserType) -> Option<String> {
    let own = sql_name(user_type);
    match &user_type.definition {
        TypeDefinition::Enum(labels) => {
            let labels: Vec<String> =
                labels.iter().map(|label| text(label, Engine::Postgres)).collect();
            Some(format!("CREATE TYPE {own} AS ENUM ({})", labels.join(", ")))
        }
        TypeDefinition::Domain(base, rest) => {
            let rest = tokenize(rest, Engine::Postgres)?;
            let is_keyword = |token: &DdlToken| token.is("CHECK") || token.is("DEFAULT");
            let expressions: Vec<DdlToken> = rest
                .iter()
                .map(|it| if is_keyword(it) { DdlToken::Sign(",") } else { it.clone() })
                .collect();
            let base = own_type(base, Engine::Postgres)
                .filter(|_| is_harmless(&expressions) && !calls_refused(table, &expressions))?;
            Some(format!("CREATE DOMAIN {own} AS {base} {}", written(&rest, Engine::Postgres)))
        }
        TypeDefinition::Extension => {
            let is_bundled = EXTENSIONS.iter().any(|it| own == name(it, Engine::Postgres));
            is_bundled.then(|| format!("CREATE EXTENSION {own}"))
        }
    }
}

/// The table's types that B must already have.
pub(crate) fn required_types(table: &Table) -> impl Iterator<Item = &str> {
    let required = carried(table).filter(|it| create_statement(table, it).is_none());
    required.map(|it| &*it.name).filter(|name| !name.starts_with("pg_catalog."))
}

/// For each user-defined type of the table: the schema that it is created in, if that is not the default one, and a
/// statement that succeeds if B has the type afterwards.
pub(crate) fn type_statements(table: &Table) -> impl Iterator<Item = (Option<&str>, String)> {
    carried(table).map(|user_type| {
        let create = create_statement(table, user_type);
        let needs_schema = create.is_some() && user_type.definition != TypeDefinition::Extension;
        let create = create.unwrap_or_else(|| {
            let message = format!("type \"{}\" does not exist", user_type.name);
            format!("RAISE undefined_object USING MESSAGE = {}", text(&message, Engine::Postgres))
        });
        let own = text(&sql_name(user_type), Engine::Postgres);
        let body = format!("BEGIN IF to_regtype({own}) IS NULL THEN {create}; END IF; END");
        let schema = user_type.name.split_once('.').filter(|_| needs_schema).map(|it| it.0);
        (schema, format!("DO {}", text(&body, Engine::Postgres)))
    })
}

/// Whether an expression calls a function that B has refused.
pub(super) fn calls_refused(table: &Table, tokens: &[DdlToken]) -> bool {
    calls(tokens).any(|function| table.is_refused(function))
}

/// Like [`is_harmless`], but also allows casts to the table's user-defined types, and no function that B has refused.
pub(super) fn is_harmless_in(table: &Table, tokens: &[DdlToken]) -> bool {
    // The type's spelling comes from another machine too, and what is removed here escapes the allowlist.
    let is_one_name = |cast: &Vec<DdlToken>| match &cast[1..] {
        [own] => own.name().is_some(),
        [schema, DdlToken::Sign("."), own] => schema.name().and(own.name()).is_some(),
        _ => false,
    };
    let casts: Vec<Vec<DdlToken>> = carried(table)
        .filter_map(|it| tokenize(&format!("::{}", it.declared), Engine::Postgres))
        .filter(is_one_name)
        .collect();
    let (mut rest, mut without_casts) = (tokens, Vec::new());
    while let [first, after @ ..] = rest {
        match casts.iter().find_map(|cast| rest.strip_prefix(&cast[..])) {
            Some(after_cast) => rest = after_cast,
            None => {
                without_casts.push(first.clone());
                rest = after;
            }
        }
    }
    is_harmless(&without_casts) && !calls_refused(table, tokens)
}

/// A's enums that have labels which B's enums of the same name lack.
pub(crate) fn missing_labels(a: &Table, b: &Table) -> Vec<UserType> {
    let types = |table: &Table| {
        table.details.iter().flat_map(|details| details.types.clone()).collect::<Vec<_>>()
    };
    let in_b = types(b);
    let has_more = |own: &UserType, copy: &UserType| match (&own.definition, &copy.definition) {
        (TypeDefinition::Enum(labels), TypeDefinition::Enum(known)) => {
            own.name == copy.name && labels.iter().any(|label| !known.contains(label))
        }
        _ => false,
    };
    types(a).into_iter().filter(|own| in_b.iter().any(|copy| has_more(own, copy))).collect()
}

/// The statements that give existing enums the labels of the table's, each behind its predecessor.
pub(crate) fn label_statements(table: &Table) -> Vec<String> {
    let mut statements = Vec::new();
    for user_type in carried(table) {
        let TypeDefinition::Enum(labels) = &user_type.definition else { continue };
        let mut place = String::new();
        for label in labels.iter().map(|label| text(label, Engine::Postgres)) {
            statements.push(format!(
                "ALTER TYPE {} ADD VALUE IF NOT EXISTS {label}{place}",
                sql_name(user_type)
            ));
            place = format!(" AFTER {label}");
        }
    }
    statements
}
