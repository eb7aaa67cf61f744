//! The types and functions that are copied verbatim between databases of one engine.
//!
//! The DDL comes from another machine and will be run, so only built-in types and side-effect-free built-in functions
//! are allowed.

use syncline_base::change::affinity::Affinity;

use super::super::{Column, Engine, Type};
use super::tokens::{DdlToken, listed, tokenize, written};
use crate::endpoint::table::numbers;

/// Types of PostgreSQL's own, by their first word.
const TYPES: &str = "\
    bigint bit boolean box bytea character cidr circle date daterange double inet int4range int8range \
    integer interval json jsonb line lseg macaddr macaddr8 money name numeric numrange path point \
    polygon real smallint text time timestamp tsquery tsrange tstzrange tsvector uuid xml varchar bpchar \
    int4multirange int8multirange nummultirange datemultirange tsmultirange tstzmultirange jsonpath \
    oid oidvector int2vector tid cid xid xid8 pg_lsn pg_snapshot txid_snapshot refcursor";

/// Functions that only compute, and keywords that stand before brackets.
const CALLS: &str = "\
    abs all and any array array_length between btrim cardinality ceil ceiling char char_length character \
    character_length coalesce concat concat_ws curdate current_date current_timestamp curtime date_part \
    date_trunc decimal else extract floor gen_random_uuid greatest if ifnull in is json_extract \
    json_unquote json_valid json_value jsonb_typeof least left length localtimestamp lower ltrim md5 mod \
    not now nullif numeric octet_length or random replace right round rtrim substr substring then \
    timestamp timezone to_tsvector trim upper uuid uuid_extract_timestamp uuid_extract_version uuidv4 uuidv7 when \
    clock_timestamp current_time json_array json_object localtime";

/// The words of which SQL's and other engines' type names consist, without digits.
const STANDARD_WORDS: &str = "BIG BIGINT BINARY BLOB BOOL BOOLEAN BYTEA CHAR CHARACTER CLOB DATE DATETIME DEC DECIMAL \
    DOUBLE FLOAT GUID INT INTEGER JSON LONGBLOB LONGTEXT MEDIUMBLOB MEDIUMINT MEDIUMTEXT NATIVE NCHAR NUM NUMBER \
    NUMERIC NVARCHAR PRECISION REAL SMALLINT TEXT TIME TIMESTAMP TIMESTAMPTZ TIMEZONE TINYBLOB TINYINT TINYTEXT \
    UNSIGNED UUID VARBINARY VARCHAR VARYING WITH WITHOUT ZONE";

fn is_one_of(words: &str, word: &str) -> bool {
    words.split(' ').any(|known| known.eq_ignore_ascii_case(word))
}

fn is_postgres_type(token: &DdlToken) -> bool {
    match token {
        DdlToken::Word(word) => is_one_of(TYPES, word),
        // Without quotes, these would mean `bit(1)` and `character(1)`.
        DdlToken::Name(name) => name == "bit" || name == "char",
        _ => false,
    }
}

/// Whether an expression calls nothing but these functions, and names no type but those.
pub(crate) fn is_harmless(tokens: &[DdlToken]) -> bool {
    tokens.iter().enumerate().all(|(at, token)| {
        let next = tokens.get(at + 1);
        let is_call = next == Some(&DdlToken::Sign("("));
        match token {
            DdlToken::Word(word) => !token.is("SELECT") && (!is_call || is_one_of(CALLS, word)),
            DdlToken::Name(_) => !is_call,
            DdlToken::Sign("::") => next.is_some_and(is_postgres_type),
            DdlToken::Sign(sign) => !matches!(*sign, "." | ";"),
            DdlToken::Text(_) | DdlToken::Number(_) | DdlToken::Bytes(_) => true,
        }
    })
}

/// A type of this engine's own as another database of it declares it; none if a user made it, or it is no type.
pub(crate) fn own_type(declared: &str, engine: Engine) -> Option<String> {
    const MORE: &str = "\
        varying precision with without time zone unsigned zerofill year month day hour minute second to";
    let mut tokens = tokenize(declared, engine)?;
    // MariaDB prints this storage parameter as a part of the type.
    tokens.retain(|token| !token.is("COMPRESSED"));
    let is_plain = |token: &DdlToken| match token {
        DdlToken::Word(word) => is_one_of(MORE, word),
        DdlToken::Number(_) => true,
        DdlToken::Text(_) => engine == Engine::Mysql,
        DdlToken::Sign(sign) => ["(", ")", "[", "]", ","].contains(sign),
        DdlToken::Name(_) | DdlToken::Bytes(_) => false,
    };
    let is_known = match tokens.first()? {
        first if engine == Engine::Postgres => is_postgres_type(first),
        first => matches!(first, DdlToken::Word(_)),
    };
    let is_one = listed(&tokens).len() == 1 && tokens[1..].iter().all(is_plain);
    (is_known && is_one).then(|| written(&tokens, engine))
}

pub(super) fn are_sequence_options(options: &str) -> bool {
    const WORDS: &str = "INCREMENT MINVALUE MAXVALUE START CACHE CYCLE AS smallint integer bigint";
    options.split(' ').all(|word| is_one_of(WORDS, word) || word.parse::<i64>().is_ok())
}

/// Whether the values of this PostgreSQL type stand for objects, transactions or log positions of their own server.
pub(super) fn refers_to_server(declared: &str) -> bool {
    const REFERENCES: &str = "oid lo tid xid xid8 pg_lsn pg_snapshot txid_snapshot regclass";
    is_one_of(REFERENCES, declared.trim_end_matches("[]"))
}

/// Whether the new column's type differs from the source's.
pub(crate) fn has_lost_its_type(column: &Column, from: Engine, to: Engine) -> bool {
    let begins = |words: &[&str]| words.iter().any(|word| column.declared.starts_with(word));
    let is_text = matches!(column.kind, Type::Text { .. });
    match from {
        Engine::Postgres if to == from => own_type(&column.declared, to).is_none(),
        Engine::Postgres => {
            is_text && (!begins(&["text", "character", "name"]) || column.declared.ends_with(']'))
        }
        Engine::Mysql => is_text && to != from && begins(&["enum", "set"]),
        Engine::Sqlite => false,
    }
}

fn words(declared: &str) -> impl Iterator<Item = &str> {
    declared.split(|c: char| !c.is_ascii_alphabetic()).filter(|word| !word.is_empty())
}

/// Whether a SQLite column has a well-known type name. SQLite accepts any words there, or none.
pub(crate) fn is_standard(declared: &str) -> bool {
    words(declared).next().is_some() && words(declared).all(|word| is_one_of(STANDARD_WORDS, word))
}

/// A SQLite type name with the same affinity that consists only of well-known words and numbers.
pub(crate) fn standard_declaration(declared: &str) -> String {
    if is_standard(declared) {
        let name = words(declared).collect::<Vec<_>>().join(" ");
        return match numbers(declared) {
            (Some(size), Some(scale)) => format!("{name}({size},{scale})"),
            (Some(size), None) => format!("{name}({size})"),
            (None, _) => name,
        };
    }
    let name = match Affinity::of(declared) {
        // In a STRICT table, ANY converts nothing.
        _ if declared.eq_ignore_ascii_case("ANY") => "",
        Affinity::Integer => "INTEGER",
        Affinity::Text => "TEXT",
        Affinity::Blob => "",
        Affinity::Real => "REAL",
        Affinity::Numeric => "NUMERIC",
    };
    name.to_owned()
}

/// Whether this is a built-in PostgreSQL type of one word, or an array of such a type.
pub(crate) fn is_simple_postgres_type(declared: &str) -> bool {
    is_one_of(TYPES, declared.strip_suffix("[]").unwrap_or(declared))
}
