//! Finds the one table that a simple statement names, such as the heartbeat that Amazon RDS logs.
//!
//! Anything whose meaning could depend on the session is not simple: other characters than ASCII, a backslash, double
//! quotes, variables, and comments that the server executes.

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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Token<'t> {
    Word(&'t str),
    Quoted(&'t str),
    Text,
    Sign(u8),
    /// The rest of the statement.
    Unknown,
}

impl Token<'_> {
    fn is_among(self, words: &str) -> bool {
        matches!(self, Token::Word(word) if words.split(' ').any(|it| it.eq_ignore_ascii_case(word)))
    }
}

impl Target {
    /// `database` is the session's default.
    pub fn of(text: &[u8], database: &str) -> Option<Target> {
        let tokens = tokenize(text);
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
        if verb.is_among("insert replace") && rest.first() == Some(&Token::Sign(b'(')) {
            rest = after_columns(&rest[1..]).unwrap_or(&[Token::Unknown]);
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

fn after_columns<'r, 't>(tokens: &'r [Token<'t>]) -> Option<&'r [Token<'t>]> {
    let end = tokens.iter().position(|token| *token == Token::Sign(b')'))?;
    let is_column = |token: &Token<'_>| {
        matches!(token, Token::Word(_) | Token::Quoted(_) | Token::Sign(b','))
            && !token.is_among(REACHING)
    };
    tokens[..end].iter().all(is_column).then(|| &tokens[end + 1..])
}

fn is_self_contained(tokens: &[Token<'_>]) -> bool {
    tokens.iter().enumerate().all(|(at, token)| {
        let is_call = tokens.get(at + 1) == Some(&Token::Sign(b'('));
        match token {
            Token::Word(_) => {
                !token.is_among(REACHING) && (!is_call || token.is_among(BEFORE_BRACKETS))
            }
            Token::Quoted(_) => !is_call,
            Token::Text => true,
            Token::Sign(sign) => *sign != b'.',
            Token::Unknown => false,
        }
    })
}

fn only_empties_partitions(tokens: &[Token<'_>]) -> bool {
    let [verb, object, names @ ..] = tokens else { return false };
    let names = match names {
        [first, second, names @ ..] if first.is_among("if") && second.is_among("exists") => names,
        names => names,
    };
    let mut names = names.split(|token| *token == Token::Sign(b','));
    verb.is_among("drop truncate")
        && object.is_among("partition")
        && names.all(|name| matches!(name, [Token::Word(_) | Token::Quoted(_)]))
}

fn table_name<'r, 't>(
    tokens: &'r [Token<'t>],
    default: &str,
) -> Option<(TableName, &'r [Token<'t>])> {
    use Token::{Quoted, Sign, Word};
    let (database, table, rest) = match tokens {
        [Word(database) | Quoted(database), Sign(b'.'), Word(table) | Quoted(table), rest @ ..] => {
            (*database, table, rest)
        }
        [Word(table) | Quoted(table), rest @ ..] => (default, table, rest),
        _ => return None,
    };
    Some((TableName { database: database.into(), table: (*table).into() }, rest))
}

fn tokenize(text: &[u8]) -> Vec<Token<'_>> {
    /// A longer statement is no heartbeat.
    const MAX_BYTES: usize = 8192;
    let simple =
        text.iter().take(MAX_BYTES).take_while(|byte| byte.is_ascii() && **byte != b'\\').count();
    let mut rest = str::from_utf8(&text[..simple]).expect("it is ASCII").trim();
    let mut tokens = Vec::new();
    while !rest.is_empty() && rest != ";" {
        let Some((token, length)) = next_token(rest) else { break };
        tokens.extend(token);
        rest = rest[length..].trim_start();
    }
    if simple < text.len() || !rest.is_empty() && rest != ";" {
        tokens.push(Token::Unknown);
    }
    tokens
}

/// The first token, which is none for a comment, and its length.
fn next_token(text: &str) -> Option<(Option<Token<'_>>, usize)> {
    let is_word = |it: char| it.is_ascii_alphanumeric() || it == '_' || it == '$';
    let word = text.find(|it| !is_word(it)).unwrap_or(text.len());
    Some(match text.as_bytes() {
        [b'/', b'*', b'!', ..] | [b'/', b'*', b'M' | b'm', b'!', ..] | [b'-', b'-', ..] => {
            return None;
        }
        [b'/', b'*', ..] => (None, text[2..].find("*/")? + 4),
        // A doubled quote gives two tokens, which no name matches.
        [b'\'', ..] => (Some(Token::Text), text[1..].find('\'')? + 2),
        [b'`', ..] => {
            text[1..].find('`').map(|end| (Some(Token::Quoted(&text[1..=end])), end + 2))?
        }
        // With anything before its bracket, such a name means a stored function.
        _ if Token::Word(&text[..word]).is_among("now sysdate")
            && !text[word..].starts_with('(') =>
        {
            return None;
        }
        _ if word > 0 => match text[word..].strip_prefix('.') {
            Some(fraction) if text[..word].bytes().all(|it| it.is_ascii_digit()) => (
                Some(Token::Text),
                word + 1 + fraction.bytes().take_while(u8::is_ascii_digit).count(),
            ),
            _ => (Some(Token::Word(&text[..word])), word),
        },
        [sign, ..] if b"(),.=<>!+-*/%".contains(sign) => (Some(Token::Sign(*sign)), 1),
        _ => return None,
    })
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
        ] {
            assert_eq!(target(text), Some(Target::Written(name("ops", "beat"))), "{text}");
        }
        for rest in [
            "VALUES (shop.sell())",
            "VALUES (sell ())",
            "VALUES (`sell`())",
            "VALUES (sell/**/())",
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
