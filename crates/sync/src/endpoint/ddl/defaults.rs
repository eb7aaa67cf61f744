//! Translates column defaults.

use syncline_base::change::hex;

use super::super::canon::form::{takes_bare_uuid, uuid_bytes};
use super::super::{Column, Engine, Type};
use super::allowlist::is_harmless;
use super::condition::{is_date, truth};
use super::tokens::{DdlToken, closing, text, written};

/// A default with more tokens is not portable.
const LONGEST: usize = 50;

/// UUIDs of version 4. MySQL's own `uuid()` can be guessed.
const MYSQL_UUID: &str = "lower(concat(hex(random_bytes(4)), '-', hex(random_bytes(2)), '-4', left(hex(random_bytes(2)), 3), '-', \
    hex(ascii(random_bytes(1)) & 3 | 8), left(hex(random_bytes(2)), 3), '-', hex(random_bytes(6))))";
const SQLITE_UUID: &str = "lower(printf('%s-%s-4%.3s-%x%.3s-%s', hex(randomblob(4)), hex(randomblob(2)), hex(randomblob(2)), \
    random() & 3 | 8, hex(randomblob(2)), hex(randomblob(6))))";

/// A default.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum DefaultValue {
    /// A number or a text.
    Literal(String),
    /// Something to be computed.
    Expression(String),
}

/// What comes of a default.
pub(crate) enum DefaultOutcome {
    Nothing,
    Value(DefaultValue),
    /// The other engine has no such thing.
    Lost,
}

/// A default of one engine's for a column of another's. Between two SQLite files it is written anew, too.
pub(crate) fn default_for(
    default: &[DdlToken],
    column: &Column,
    from: Engine,
    to: Engine,
) -> DefaultOutcome {
    match from == to && to != Engine::Sqlite && is_harmless(default) {
        true if default.is_empty() => DefaultOutcome::Nothing,
        true => DefaultOutcome::Value(as_it_is(default, to)),
        false if default.len() > LONGEST => DefaultOutcome::Lost,
        false => value(default, column, from, to),
    }
}

/// The default as a literal for the other engine, if the default is a constant.
pub(crate) fn constant(default: &[DdlToken], column: &Column, to: Engine) -> Option<DefaultValue> {
    if default.len() > LONGEST {
        return None;
    }
    match value(default, column, to, to) {
        DefaultOutcome::Value(literal @ DefaultValue::Literal(_)) => Some(literal),
        _ => None,
    }
}

/// Whether the default is NULL, with or without brackets and a type.
pub(crate) fn is_null(default: &[DdlToken], column: &Column) -> bool {
    default.len() <= LONGEST
        && matches!(value(default, column, Engine::Sqlite, Engine::Sqlite), DefaultOutcome::Nothing)
}

/// A default between two databases of one engine.
fn as_it_is(default: &[DdlToken], to: Engine) -> DefaultValue {
    let sql = written(default, to);
    match default {
        [DdlToken::Text(_) | DdlToken::Number(_) | DdlToken::Bytes(_)]
        | [DdlToken::Sign(_), DdlToken::Number(_)] => DefaultValue::Literal(sql),
        // MySQL takes these without brackets, also where it takes no other call.
        [word, ..] if word.is("current_timestamp") || word.is("NULL") => DefaultValue::Literal(sql),
        _ => DefaultValue::Expression(sql),
    }
}

/// A default as another engine has it.
fn value(default: &[DdlToken], column: &Column, from: Engine, to: Engine) -> DefaultOutcome {
    if let Some(untyped) = without_type(default) {
        return value(untyped, column, from, to);
    }
    let found = match default {
        [] => return DefaultOutcome::Nothing,
        [word] if word.is("NULL") => return DefaultOutcome::Nothing,
        [DdlToken::Sign("("), .., DdlToken::Sign(")")]
            if closing(default, 0) == Some(default.len() - 1) =>
        {
            return value(&default[1..default.len() - 1], column, from, to);
        }
        [DdlToken::Word(charset), text @ DdlToken::Text(_)] if charset.starts_with('_') => {
            return value(std::slice::from_ref(text), column, from, to);
        }
        // In a column of text, the value of `0x61` is not its spelling.
        [.., DdlToken::Number(number)] if number.contains(['x', 'X']) => None,
        [DdlToken::Number(number)] | [DdlToken::Sign("+"), DdlToken::Number(number)] => {
            literal(number, column, to)
        }
        [DdlToken::Sign("-"), DdlToken::Number(number)] => {
            literal(&format!("-{number}"), column, to)
        }
        [DdlToken::Text(text)] if column.kind == Type::Bytes && from == Engine::Postgres => {
            text.strip_prefix("\\x").and_then(hex::bytes).map(|bytes| blob(&bytes, to))
        }
        [DdlToken::Text(text)] => literal(text, column, to),
        [word, DdlToken::Sign("("), DdlToken::Sign(")")] if word.is("json_array") => {
            literal("[]", column, to)
        }
        [word, DdlToken::Sign("("), DdlToken::Sign(")")] if word.is("json_object") => {
            literal("{}", column, to)
        }
        // PostgreSQL's two spellings of a time in UTC, which is SQLite's clock.
        [clock @ .., _, _, word, DdlToken::Text(zone), DdlToken::Sign("::"), _]
        | [word, _, DdlToken::Text(zone), DdlToken::Sign("::"), _, _, clock @ .., _]
            if (word.is("ZONE") || word.is("timezone"))
                && zone.eq_ignore_ascii_case("UTC")
                && matches!(column.kind, Type::Timestamp { .. } | Type::Date) =>
        {
            return value(clock, column, Engine::Sqlite, to);
        }
        [word] if word.is("TRUE") => literal("1", column, to),
        [word] if word.is("FALSE") => literal("0", column, to),
        [DdlToken::Word(function), rest @ ..] => {
            computed(&function.to_ascii_lowercase(), rest, column, from, to)
        }
        _ => None,
    };
    found.map_or(DefaultOutcome::Lost, DefaultOutcome::Value)
}

/// A value without the type that PostgreSQL writes behind it; none if there is no type, or more than one value.
fn without_type(default: &[DdlToken]) -> Option<&[DdlToken]> {
    let at = default.iter().rposition(|token| *token == DdlToken::Sign("::"))?;
    let (value, declared) = (&default[..at], &default[at + 1..]);
    let is_type = declared.iter().all(|token| match token {
        DdlToken::Word(_) | DdlToken::Number(_) => true,
        DdlToken::Sign(sign) => ["(", ")", "[", "]", ","].contains(sign),
        _ => false,
    });
    let is_one = value.len() == 1
        || value.first() == Some(&DdlToken::Sign("("))
            && closing(value, 0) == Some(value.len() - 1)
        || without_type(value).is_some();
    (is_type && is_one).then_some(value)
}

/// A number or a text for a column of this kind.
fn literal(written: &str, column: &Column, to: Engine) -> Option<DefaultValue> {
    let fits = column.size.is_none_or(|size| written.chars().count() <= size as usize);
    // Our sessions print instants in UTC.
    let moment = written.trim_end_matches("+00");
    let is_moment = || match moment.split_at_checked(10) {
        Some((date, "")) => is_date(date),
        Some((date, time)) => is_date(date) && is_time(time),
        None => false,
    };
    let sql = match column.kind {
        Type::Integer => written.parse::<i64>().ok()?.to_string(),
        Type::Decimal { .. } | Type::Real { .. } => {
            written.parse::<f64>().ok().filter(|number| number.is_finite())?;
            written.to_owned()
        }
        Type::Boolean => match written {
            "1" | "t" | "true" => truth(true, to).to_owned(),
            "0" | "f" | "false" => truth(false, to).to_owned(),
            _ => return None,
        },
        Type::Text { .. } if fits => text(written, to),
        Type::Date if is_date(written) => text(written, to),
        Type::Time { .. } if is_time(&format!(" {written}")) => text(written, to),
        Type::Timestamptz { .. } if to == Engine::Postgres && is_moment() => {
            text(&format!("{moment} +00"), to)
        }
        Type::Timestamp { .. } | Type::Timestamptz { .. } if is_moment() => text(moment, to),
        Type::Uuid => match uuid_bytes(written)? {
            bytes if to == Engine::Mysql && column.size == Some(16) => {
                return Some(blob(&bytes, to));
            }
            bytes if to == Engine::Postgres || takes_bare_uuid(column.size) => {
                text(&hex::text(&bytes), to)
            }
            _ => text(written, to),
        },
        Type::Json if serde_json::from_str::<serde_json::Value>(written).is_ok() => {
            text(written, to)
        }
        _ => return None,
    };
    Some(DefaultValue::Literal(sql))
}

/// No literal, because the servers print bytes in forms that cannot be compared.
fn blob(bytes: &[u8], to: Engine) -> DefaultValue {
    let digits = hex::text(bytes);
    DefaultValue::Expression(match to {
        Engine::Postgres => format!("decode('{digits}', 'hex')"),
        Engine::Mysql | Engine::Sqlite => format!("X'{digits}'"),
    })
}

/// ` HH:MM:SS[.ffffff]`
fn is_time(text: &str) -> bool {
    let (text, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let digits = |range| text.get(range).and_then(|part: &str| part.parse::<u8>().ok());
    let is_there = [(1..3, 24), (4..6, 60), (7..9, 60)]
        .into_iter()
        .all(|(range, end)| digits(range).is_some_and(|n| n < end));
    let is_fraction = fraction.len() <= 6 && fraction.bytes().all(|it| it.is_ascii_digit());
    text.len() == 9
        && is_fraction
        && is_there
        && text.as_bytes()[3] == b':'
        && text.as_bytes()[6] == b':'
}

/// The moment in which a row is written, or a new UUID. Local time stays local, and UTC stays UTC.
fn computed(
    function: &str,
    rest: &[DdlToken],
    column: &Column,
    from: Engine,
    to: Engine,
) -> Option<DefaultValue> {
    use DdlToken::{Number, Sign, Text};
    let is_local = match rest {
        [] | [Sign("("), Sign(")")] | [Sign("("), Number(_), Sign(")")] => {
            from != Engine::Sqlite && !function.starts_with("utc_")
        }
        [Sign("("), Text(now), Sign(")")] if now == "now" => false,
        [Sign("("), Text(now), Sign(","), Text(zone), Sign(")")]
            if now == "now" && zone == "localtime" =>
        {
            true
        }
        _ => return None,
    };
    // A column with a zone has instants, whose copies are in UTC.
    let is_local = is_local && !matches!(column.kind, Type::Timestamptz { .. });
    let is_now = matches!(
        function,
        "current_timestamp"
            | "now"
            | "localtimestamp"
            | "datetime"
            | "utc_timestamp"
            | "transaction_timestamp"
            | "statement_timestamp"
            | "clock_timestamp"
    );
    let is_today = matches!(function, "current_date" | "curdate" | "date" | "utc_date");
    let is_clock =
        matches!(function, "localtime" | "current_time" | "curtime" | "time" | "utc_time");
    let (now, today) = match (to, is_local) {
        (Engine::Sqlite, true) => ("datetime('now', 'localtime')", "date('now', 'localtime')"),
        (Engine::Sqlite, false) => ("CURRENT_TIMESTAMP", "CURRENT_DATE"),
        (Engine::Postgres, true) => ("LOCALTIMESTAMP", "CURRENT_DATE"),
        (Engine::Postgres, false) => {
            ("CURRENT_TIMESTAMP AT TIME ZONE 'UTC'", "(CURRENT_TIMESTAMP AT TIME ZONE 'UTC')::date")
        }
        (Engine::Mysql, true) => ("now", "curdate()"),
        (Engine::Mysql, false) => ("utc_timestamp", "utc_date()"),
    };
    let sql = match (column.kind, to) {
        _ if matches!(function, "uuid" | "gen_random_uuid" | "uuid_generate_v4" | "uuidv4") => {
            new_uuid(column, to)?
        }
        (Type::Date, _) if is_today || is_now => today.into(),
        (Type::Time { digits }, _) if is_clock || is_now => match to {
            Engine::Sqlite => format!("time({now})"),
            Engine::Postgres => format!("({now})::time"),
            Engine::Mysql => format!("cast({now}({digits}) AS time({digits}))"),
        },
        _ if !is_now => return None,
        (Type::Timestamptz { .. }, Engine::Postgres) => "CURRENT_TIMESTAMP".into(),
        (Type::Timestamp { digits } | Type::Timestamptz { digits }, Engine::Mysql) => {
            format!("{now}({digits})")
        }
        (Type::Timestamp { .. } | Type::Timestamptz { .. }, _) => now.into(),
        // SQLite's timestamps in a column of text.
        (Type::Text { .. }, Engine::Postgres) => format!("to_char({now}, 'YYYY-MM-DD HH24:MI:SS')"),
        (Type::Text { .. }, Engine::Mysql) => format!("date_format({now}(), '%Y-%m-%d %H:%i:%s')"),
        _ => return None,
    };
    Some(DefaultValue::Expression(sql))
}

/// A random UUID, in the form in which the column stores one.
fn new_uuid(column: &Column, to: Engine) -> Option<String> {
    let sql = match to {
        Engine::Postgres if column.kind == Type::Uuid => return Some("gen_random_uuid()".into()),
        Engine::Postgres => "gen_random_uuid()::text",
        Engine::Mysql => MYSQL_UUID,
        Engine::Sqlite => SQLITE_UUID,
    };
    let digits = format!("replace({sql}, '-', '')");
    match (column.kind, column.size) {
        (Type::Uuid | Type::Bytes, Some(16)) if to == Engine::Mysql => {
            Some(format!("unhex({digits})"))
        }
        (Type::Uuid | Type::Text { .. }, size) => {
            Some(if takes_bare_uuid(size) { digits } else { sql.into() })
        }
        _ => None,
    }
}
