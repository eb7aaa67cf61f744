//! Finds the one table that a simple statement names, such as the heartbeat that Amazon RDS logs.
//!
//! Anything whose meaning could depend on the session is not simple: other characters than ASCII, a backslash, double
//! quotes, variables, and comments that the server executes.

use crate::endpoint::Engine;
use crate::endpoint::ddl::tokens::{DdlToken, Piece, pieces};

/// These compute only from their arguments and the clock. Any other function may be a stored one, which can write.
const BEFORE_BRACKETS: &str =
    "values value in and or not now sysdate utc_timestamp current_timestamp unix_timestamp";
/// With these words, a statement can read or write another table, or a sequence.
const REACHING: &str =
    "select table with join straight_join using from into next previous nextval setval";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct TableName {
    pub database: String,
    pub table: String,
}

impl std::fmt::Display for TableName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.database, self.table)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// INSERT, REPLACE, UPDATE or DELETE that names no other table, and calls no unknown function.
    Written(TableName),
    /// The same, but the rest of the statement is not understood.
    WrittenAmongOthers(TableName),
    /// TRUNCATE, or ALTER TABLE that only drops or truncates partitions.
    Emptied(TableName),
}

/// Stands for anything that is not simple.
const UNKNOWN: DdlToken = DdlToken::Sign("?");

impl DdlToken {
    fn is_among(&self, words: &str) -> bool {
        words.split(' ').any(|word| self.is(word))
    }
}

impl Target {
    /// `database` is the session's default.
    pub fn of(text: &[u8], database: &str) -> Option<Target> {
        let tokens = simple_tokens(text);
        let (verb, rest) = tokens.split_first()?;
        let skip = |words| &rest[rest.iter().take_while(|it| it.is_among(words)).count()..];
        if verb.is_among("truncate") {
            let (name, rest) = table_name(skip("table"), database)?;
            return rest.is_empty().then_some(Target::Emptied(name));
        }
        if verb.is_among("alter") && rest.first()?.is_among("table") {
            let (name, rest) = table_name(&rest[1..], database)?;
            return only_empties_partitions(rest).then_some(Target::Emptied(name));
        }
        // What follows the name shows that the statement has neither an alias nor a second table.
        let (modifiers, next) = match () {
            () if verb.is_among("insert replace") => {
                ("low_priority high_priority delayed ignore into", "values value set")
            }
            () if verb.is_among("update") => ("low_priority ignore", "set"),
            () if verb.is_among("delete")
                && skip("low_priority quick ignore").first()?.is_among("from") =>
            {
                ("low_priority quick ignore from", "where limit")
            }
            () => return None,
        };
        let (name, mut rest) = table_name(skip(modifiers), database)?;
        if verb.is_among("insert replace") && rest.first() == Some(&DdlToken::Sign("(")) {
            rest = after_columns(&rest[1..]).unwrap_or(&[UNKNOWN]);
        } else if !rest.first().is_none_or(|token| token.is_among(next) || token.is_among("select"))
        {
            return None;
        }
        Some(if is_self_contained(rest) {
            Target::Written(name)
        } else {
            Target::WrittenAmongOthers(name)
        })
    }
}

fn after_columns(tokens: &[DdlToken]) -> Option<&[DdlToken]> {
    let is_column = |token: &DdlToken| token.name().is_some() && !token.is_among(REACHING);
    let end = tokens.iter().position(|it| !is_column(it) && *it != DdlToken::Sign(","))?;
    tokens[end..].strip_prefix(&[DdlToken::Sign(")")])
}

fn is_self_contained(tokens: &[DdlToken]) -> bool {
    tokens.iter().enumerate().all(|(at, token)| {
        let is_call = tokens.get(at + 1) == Some(&DdlToken::Sign("("));
        match token {
            DdlToken::Word(_) => {
                !token.is_among(REACHING) && (!is_call || token.is_among(BEFORE_BRACKETS))
            }
            DdlToken::Name(_) | DdlToken::Number(_) => !is_call,
            DdlToken::Text(_) | DdlToken::Bytes(_) => true,
            DdlToken::Sign(sign) => sign.chars().all(|c| "(),=<>!+-*/%".contains(c)),
        }
    })
}

fn only_empties_partitions(tokens: &[DdlToken]) -> bool {
    let [verb, object, names @ ..] = tokens else { return false };
    let names = match names {
        [first, second, names @ ..] if first.is_among("if") && second.is_among("exists") => names,
        names => names,
    };
    let mut names = names.split(|token| *token == DdlToken::Sign(","));
    verb.is_among("drop truncate")
        && object.is_among("partition")
        && names.all(|name| matches!(name, [DdlToken::Word(_) | DdlToken::Name(_)]))
}

fn table_name<'t>(tokens: &'t [DdlToken], default: &str) -> Option<(TableName, &'t [DdlToken])> {
    let (database, table, rest) = match tokens {
        [database, DdlToken::Sign("."), table, rest @ ..] => (database.name()?, table, rest),
        [table, rest @ ..] => (default, table, rest),
        [] => return None,
    };
    Some((TableName { database: database.into(), table: table.name()?.into() }, rest))
}

fn simple_tokens(text: &[u8]) -> Vec<DdlToken> {
    /// A longer statement is no heartbeat.
    const MAX_BYTES: usize = 8192;
    let simple =
        text.iter().take(MAX_BYTES).take_while(|byte| byte.is_ascii() && **byte != b'\\').count();
    let sql = str::from_utf8(&text[..simple]).expect("it is ASCII").trim_end();
    let mut pieces = pieces(sql.strip_suffix(';').unwrap_or(sql), Engine::Mysql).peekable();
    let mut tokens = Vec::new();
    while let Some((piece, source)) = pieces.next() {
        let is_call = matches!(pieces.peek(), Some((_, "(")));
        tokens.push(match piece {
            Piece::Gap => continue,
            Piece::Token(token) if is_simple(&token, source, is_call) => token,
            _ => UNKNOWN,
        });
    }
    tokens.extend((simple < text.len()).then_some(UNKNOWN));
    tokens
}

fn is_simple(token: &DdlToken, source: &str, is_call: bool) -> bool {
    match token {
        DdlToken::Name(name) => !source.starts_with('"') && !name.contains('`'),
        // The server reads a keyword in `1.5from`.
        DdlToken::Number(_) => !source.contains(['.', '+', '-']) || source.parse::<f64>().is_ok(),
        // With anything before its bracket, such a name means a stored function.
        _ => is_call || !token.is_among("now sysdate"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(text: &str) -> Option<Target> {
        Target::of(text.as_bytes(), "ops")
    }

    fn name(database: &str, table: &str) -> TableName {
        TableName { database: database.into(), table: table.into() }
    }

    #[test]
    fn only_a_statement_that_is_understood_whole_has_one_table() {
        let heartbeat = "INSERT INTO mysql.rds_heartbeat2(id, value) values (1,17) ON DUPLICATE KEY UPDATE value = 17";
        assert_eq!(target(heartbeat), Some(Target::Written(name("mysql", "rds_heartbeat2"))));
        for text in [
            "/* pt */ UPDATE `beat` SET ts = NOW(), n = n + 1.5 WHERE id = 'it''s';",
            "delete from ops.beat where name = 'select'",
            "REPLACE beat VALUES (1)",
            "REPLACE beat VALUES (1e-5, 0x61, x'61') -- select",
        ] {
            assert_eq!(target(text), Some(Target::Written(name("ops", "beat"))), "{text}");
        }
        let numbered = Some(Target::Written(name("ops", "2024_beat")));
        assert_eq!(target("DELETE FROM ops.2024_beat"), numbered);
        for rest in [
            "VALUES (shop.sell())",
            "VALUES (sell ())",
            "VALUES (`sell`())",
            "VALUES (sell/**/())",
            "VALUES (now ())",
            "VALUES (1sell())",
            "VALUES (0xsell())",
            "VALUES (1--sell())",
            "VALUES (@a)",
            "SET n = 1.5from",
            "(SELECT 1)",
            "SELECT * FROM shop.orders",
            "VALUES (NEXT VALUE FOR numbers)",
            "VALUES (1 /*! + sell() */)",
            r"VALUES ('a\', sell(), '')",
            "VALUES (\"a\")",
            "VALUES ('é')",
            "VALUES (1); DELETE FROM shop.orders",
        ] {
            let text = format!("INSERT INTO beat {rest}");
            assert_eq!(
                target(&text),
                Some(Target::WrittenAmongOthers(name("ops", "beat"))),
                "{text}"
            );
        }
        for text in [
            "UPDATE beat, shop.orders SET paid = 1",
            "UPDATE beat JOIN orders SET paid = 1",
            "DELETE beat FROM shop.orders beat",
            "DELETE FROM beat USING shop.orders beat",
            "UPDATE `beat``s` SET n = 1",
            "UPDATE beaté SET n = 1",
        ] {
            assert_eq!(target(text), None, "{text}");
        }
    }

    #[test]
    fn only_truncating_and_dropping_partitions_empty_a_table() {
        for text in
            ["TRUNCATE t", "truncate table `ops`.`t`", "ALTER TABLE t DROP PARTITION p0, `p1`"]
        {
            assert_eq!(target(text), Some(Target::Emptied(name("ops", "t"))), "{text}");
        }
        for text in [
            "DROP TABLE t",
            "ALTER TABLE t EXCHANGE PARTITION p WITH TABLE u",
            "ALTER TABLE t DROP p",
        ] {
            assert_eq!(target(text), None, "{text}");
        }
    }
}
