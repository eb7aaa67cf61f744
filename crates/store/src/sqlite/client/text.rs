//! Classifies statements by their tokens.
//!
//! It covers what must be known before SQLite sees a statement. The authorizer reports what a statement does.

use std::borrow::Cow;
use std::iter::Peekable;

pub use syncline_base::sqlite_format::sql::split;
use syncline_base::sqlite_format::sql::{SqlToken, SqlTokens, tokens};

/// What a statement is, as far as its text tells. Classify it once and pass the result on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StatementKind {
    /// Only white space, comments and semicolons.
    Empty,
    /// SELECT, VALUES, EXPLAIN or WITH. A WITH may still write: only preparing it tells.
    Query,
    /// Transaction control, which the engine executes itself.
    Control(Control),
    /// Begins like transaction control, but is malformed or followed by more statements.
    UnparsedControl,
    /// A single PRAGMA, in lower case.
    Pragma {
        name: String,
        value: Option<String>,
    },
    /// Begins with PRAGMA, but has no plain name or is followed by more statements.
    UnparsedPragma,
    /// CREATE, DROP, ALTER, REINDEX or ANALYZE.
    Schema,
    Vacuum,
    /// INSERT, UPDATE, DELETE, REPLACE, or not SQL at all.
    Other,
}

impl StatementKind {
    /// Reads only the first word and allocates nothing, except for transaction control and PRAGMAs.
    pub fn of(sql: &str) -> Self {
        let Some(first) = tokens(sql).find(|token| token.text != ";") else { return Self::Empty };
        let is_any = |words: &[&str]| words.iter().any(|word| first.is(word));
        if is_any(&["SELECT", "VALUES", "EXPLAIN", "WITH"]) {
            Self::Query
        } else if is_any(&CONTROL) {
            parse_control(sql).map_or(Self::UnparsedControl, Self::Control)
        } else if first.is("PRAGMA") {
            parse_pragma(sql).unwrap_or(Self::UnparsedPragma)
        } else if is_any(&["CREATE", "DROP", "ALTER", "REINDEX", "ANALYZE"]) {
            Self::Schema
        } else if first.is("VACUUM") {
            Self::Vacuum
        } else {
            Self::Other
        }
    }
}

/// `VACUUM` or `VACUUM main`, and nothing more.
pub fn is_plain_vacuum(sql: &str) -> bool {
    let words: Vec<_> = tokens(sql).filter(|token| token.text != ";").take(3).collect();
    match &words[..] {
        [verb] => verb.is("VACUUM"),
        [verb, schema] => {
            verb.is("VACUUM") && schema.unquoted().is_some_and(|it| it.eq_ignore_ascii_case("main"))
        }
        _ => false,
    }
}

pub fn is_drop_table(sql: &str) -> bool {
    let mut words = Words(tokens(sql).peekable());
    words.take("DROP") && words.take("TABLE")
}

/// The table of `main` that a DROP TABLE names.
pub fn dropped_table(sql: &str) -> Option<String> {
    let words = words_after(sql, ["DROP", "TABLE"])?;
    if let [.., schema, dot, _] = &words[..]
        && dot.text == "."
        && !schema.unquoted()?.eq_ignore_ascii_case("main")
    {
        return None;
    }
    Some(words.last()?.unquoted()?.into_owned())
}

/// The old and the new name in `ALTER TABLE … RENAME TO`.
pub(crate) fn renamed_table(sql: &str) -> Option<(String, String)> {
    match &words_after(sql, ["ALTER", "TABLE"])?[..] {
        [old, rename, to, new] | [_, SqlToken { text: ".", .. }, old, rename, to, new]
            if rename.is("RENAME") && to.is("TO") =>
        {
            Some((old.unquoted()?.into_owned(), new.unquoted()?.into_owned()))
        }
        _ => None,
    }
}

/// The table whose rows an ALTER TABLE changes, by dropping a column or by adding one with a default.
pub(crate) fn table_with_altered_rows(sql: &str) -> Option<String> {
    let words = words_after(sql, ["ALTER", "TABLE"])?;
    let ([_, SqlToken { text: ".", .. }, table, verb, ..] | [table, verb, ..]) = &words[..] else {
        return None;
    };
    let has_default = count_phrase(sql, &["DEFAULT"]) > count_phrase(sql, &["DEFAULT", "NULL"]);
    let table = table.unquoted()?.into_owned();
    (verb.is("DROP") || has_default).then_some(table)
}

/// Up to eight further tokens of a statement that begins with `phrase`.
fn words_after<'a>(sql: &'a str, phrase: [&str; 2]) -> Option<Vec<SqlToken<'a>>> {
    let mut words = tokens(sql).filter(|token| token.text != ";");
    let matches = phrase.iter().all(|word| words.next().is_some_and(|token| token.is(word)));
    matches.then(|| words.take(8).collect())
}

/// Shorthand for a caller that only needs [`StatementKind::Control`].
pub fn control(sql: &str) -> Option<Control> {
    let StatementKind::Control(control) = StatementKind::of(sql) else { return None };
    Some(control)
}

/// A transaction control statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Control {
    Begin(Begin),
    /// COMMIT or END.
    Commit,
    /// ROLLBACK of the whole transaction.
    Rollback,
    Savepoint(String),
    Release(String),
    RollbackTo(String),
}

impl Control {
    pub fn takes_writer(&self) -> bool {
        matches!(self, Control::Begin(Begin::Immediate | Begin::Exclusive))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Begin {
    /// Takes the writer at its first write.
    Deferred,
    /// Takes it at once, unless the database's transactions are concurrent.
    Immediate,
    /// Takes it at once in either mode.
    Exclusive,
    /// Does not keep it between requests.
    Concurrent,
    /// Never writes: BEGIN TRANSACTION READONLY of the JavaScript client.
    ReadOnly,
}

/// The first words of transaction control.
const CONTROL: [&str; 6] = ["BEGIN", "COMMIT", "END", "ROLLBACK", "SAVEPOINT", "RELEASE"];

/// Accepts only a complete, single statement, because the engine executes it without SQLite parsing it.
fn parse_control(sql: &str) -> Option<Control> {
    let [statement] = split(sql)[..] else { return None };
    let mut words = Words(tokens(statement).peekable());
    let control = words.control()?;
    words.0.next().is_none().then_some(control)
}

struct Words<'a>(Peekable<SqlTokens<'a>>);

impl Words<'_> {
    /// Takes the next word if it is this one.
    fn take(&mut self, word: &str) -> bool {
        self.0.next_if(|token| token.is(word)).is_some()
    }

    fn name(&mut self) -> Option<String> {
        self.0.next()?.unquoted().map(Cow::into_owned)
    }

    /// Skips `TRANSACTION` and returns the optional name after it.
    fn transaction(&mut self) -> Option<String> {
        let named = |token: &SqlToken<'_>| token.unquoted().is_some() && !token.is("TO");
        let name = self.take("TRANSACTION").then(|| self.0.next_if(named)).flatten();
        name.and_then(|token| token.name()).map(str::to_owned)
    }

    fn control(&mut self) -> Option<Control> {
        if self.take("BEGIN") {
            return Some(Control::Begin(self.begin()));
        }
        if self.take("COMMIT") || self.take("END") {
            self.transaction();
            return Some(Control::Commit);
        }
        if self.take("SAVEPOINT") {
            return self.name().map(Control::Savepoint);
        }
        if self.take("RELEASE") {
            self.take("SAVEPOINT");
            return self.name().map(Control::Release);
        }
        self.0.next();
        self.transaction();
        if !self.take("TO") {
            return Some(Control::Rollback);
        }
        self.take("SAVEPOINT");
        self.name().map(Control::RollbackTo)
    }

    fn begin(&mut self) -> Begin {
        let exclusive = self.take("EXCLUSIVE");
        let immediate = exclusive || self.take("IMMEDIATE");
        // libSQL adds READONLY and CONCURRENT.
        let readonly = !immediate && self.take("READONLY");
        let concurrent = !self.take("DEFERRED") && self.take("CONCURRENT");
        let name = self.transaction();
        match (immediate, readonly || name.is_some_and(|n| n.eq_ignore_ascii_case("READONLY"))) {
            (true, _) if exclusive => Begin::Exclusive,
            (true, _) => Begin::Immediate,
            (false, true) => Begin::ReadOnly,
            (false, false) if concurrent => Begin::Concurrent,
            (false, false) => Begin::Deferred,
        }
    }
}

/// Whether an expression in a CREATE TABLE or CREATE INDEX has `word` in double quotes, where a column could stand.
pub(crate) fn has_quoted_operand(sql: &str, is_index: bool, word: &str) -> bool {
    let wanted = format!("\"{}\"", word.replace('"', "\"\""));
    let all: Vec<_> = tokens(sql).collect();
    let mut depth = 0;
    // The depth outside the expression that is being read. Those of an index last to the end.
    let mut outside = None;
    for (i, token) in all.iter().enumerate().skip(1) {
        let previous = &all[i - 1];
        match token.text {
            "(" => {
                if outside.is_none() && (is_index || previous.is("CHECK") || previous.is("AS")) {
                    outside = Some(depth);
                }
                depth += 1;
            }
            ")" => {
                depth -= 1;
                outside = outside.filter(|outside| is_index || *outside < depth);
            }
            text if outside.is_some() && text.eq_ignore_ascii_case(&wanted) => {
                let is_prefix = all.get(i + 1).is_some_and(|next| matches!(next.text, "(" | "."));
                if !is_prefix && !previous.is("COLLATE") && !previous.is("AS") {
                    return true;
                }
            }
            _ => {}
        }
    }
    false
}

/// The terms of a CREATE INDEX without ASC and DESC, and its WHERE clause, which may be empty.
pub(crate) fn index_parts(sql: &str) -> (Vec<&str>, &str) {
    let mut all = tokens(sql).skip_while(|token| token.text != "(");
    let mut start = all.next().map_or(0, |open| open.start + 1);
    let mut end = start;
    let mut depth = 0;
    let mut terms = Vec::new();
    while let Some(token) = all.next() {
        if depth == 0 && matches!(token.text, "," | ")") {
            terms.push(&sql[start..end.max(start)]);
            start = token.start + 1;
            if token.text == ")" {
                let Some(first) = all.next() else { break };
                // A final comment is left out, because it may be unterminated.
                let last = all.last().unwrap_or(first);
                return (terms, &sql[first.start..last.end()]);
            }
            continue;
        }
        match token.text {
            "(" => depth += 1,
            ")" => depth -= 1,
            _ => {}
        }
        // At the start of a term or after an operator, these words name a column.
        let is_operand = end <= start || sql[..end].ends_with(|last| "|+-*/%&~<>=".contains(last));
        if is_operand || !(token.is("ASC") || token.is("DESC")) {
            end = token.end();
        }
    }
    (terms, "")
}

/// The names of the functions that the CHECK clauses of a CREATE TABLE call. Keywords before a parenthesis are among them.
pub(crate) fn called_in_checks(sql: &str) -> Vec<&str> {
    const WITHOUT_PARENTHESES: [&str; 3] = ["current_timestamp", "current_date", "current_time"];
    let all: Vec<_> = tokens(sql).collect();
    let mut called = Vec::new();
    // It is 0 outside a CHECK.
    let mut depth = 0;
    for (i, token) in all.iter().enumerate().skip(1) {
        match token.text {
            "(" if depth > 0 || all[i - 1].is("CHECK") => depth += 1,
            _ if depth == 0 => {}
            ")" => depth -= 1,
            _ => {
                let has_arguments = all.get(i + 1).is_some_and(|next| next.text == "(");
                if has_arguments || WITHOUT_PARENTHESES.iter().any(|word| token.is(word)) {
                    called.extend(token.name());
                }
            }
        }
    }
    called
}

/// The tables into which a statement, or a trigger's body, inserts with OR IGNORE or DO NOTHING.
pub(crate) fn ignoring_tables(sql: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut target = None;
    let mut previous: Option<SqlToken<'_>> = None;
    let mut rest = tokens(sql).peekable();
    while let Some(token) = rest.next() {
        let follows = |word| previous.is_some_and(|it| it.is(word));
        if token.is("INTO") {
            target = rest.next();
            if rest.next_if(|it| it.text == ".").is_some() {
                target = rest.next();
            }
        }
        if (token.is("INTO") && follows("IGNORE")) || (token.is("NOTHING") && follows("DO")) {
            found.extend(target.and_then(|it| it.unquoted()).map(Cow::into_owned));
        }
        previous = Some(token);
    }
    found
}

/// Each INSERT in a statement or a trigger that may omit columns: its table, and the columns that it names. Tables of
/// `temp` are left out.
pub(crate) fn insert_columns(sql: &str) -> Vec<(String, Vec<String>)> {
    let mut found = Vec::new();
    let mut words = Words(tokens(sql).peekable());
    while words.0.any(|token| token.is("INTO")) {
        let mut table = words.name();
        if words.0.next_if(|token| token.text == ".").is_some() {
            let is_main = table.is_some_and(|schema| schema.eq_ignore_ascii_case("main"));
            table = words.name().filter(|_| is_main);
        }
        if words.take("AS") {
            words.name();
        }
        let Some(table) = table else { continue };
        if words.take("DEFAULT") {
            found.push((table, Vec::new()));
        } else if words.0.next_if(|token| token.text == "(").is_some() {
            let list = words.0.by_ref().take_while(|token| token.text != ")");
            found.push((table, list.filter_map(|it| it.unquoted().map(Cow::into_owned)).collect()));
        }
    }
    found
}

/// How often these bare words follow each other in the text.
pub fn count_phrase(sql: &str, words: &[&str]) -> usize {
    let all: Vec<_> = tokens(sql).collect();
    all.windows(words.len())
        .filter(|it| it.iter().zip(words).all(|(token, word)| token.is(word)))
        .count()
}

/// Whether a bare word or a name stands somewhere in the text.
pub fn has_word(sql: &str, word: &str) -> bool {
    tokens(sql).any(|token| token.name().is_some_and(|name| name.eq_ignore_ascii_case(word)))
}

/// Whether the first word is one of these, ignoring case.
pub fn begins_with(sql: &str, words: &[&str]) -> bool {
    let first = tokens(sql).find(|t| t.text != ";");
    first.is_some_and(|first| words.iter().any(|word| first.is(word)))
}

/// Whether there is nothing but white space and comments.
pub(crate) fn is_empty(sql: &str) -> bool {
    tokens(sql).all(|t| t.text == ";")
}

/// The first tokens, names without their quotes.
pub(crate) fn names(sql: &str, most: usize) -> Vec<&str> {
    tokens(sql).take(most).map(|token| token.name().unwrap_or(token.text)).collect()
}

/// Whether the text is one statement without a final semicolon. A trigger ends at the first END after a semicolon.
pub(crate) fn is_single(sql: &str, trigger: bool) -> bool {
    let (mut begins, mut ended) = (false, false);
    // The arguments of a virtual table may contain any token, even a semicolon.
    let is_virtual = has_prefix(sql, "CREATE VIRTUAL TABLE ");
    let mut argument_depth = 0_usize;
    for token in tokens(sql) {
        match token.text {
            "(" if is_virtual => argument_depth += 1,
            ")" => argument_depth = argument_depth.saturating_sub(1),
            _ => {}
        }
        if ended || token.text == ";" && !trigger && argument_depth == 0 {
            return false;
        }
        ended = trigger && begins && token.is("END");
        begins = token.text == ";";
    }
    ended == trigger && argument_depth == 0
}

/// `PRAGMA name` or `PRAGMA name = value` (or `(value)`), in lower case; none for other texts.
fn parse_pragma(sql: &str) -> Option<StatementKind> {
    let [statement] = split(sql)[..] else { return None };
    let mut words = tokens(statement).skip(1);
    let mut name = words.next()?.unquoted()?.to_ascii_lowercase();
    let mut rest: Vec<SqlToken<'_>> = words.collect();
    if rest.len() > 1 && rest[0].text == "." {
        name = rest[1].unquoted()?.to_ascii_lowercase();
        rest.drain(..2);
    }
    let value: String = rest
        .iter()
        .filter(|t| !matches!(t.text, "=" | "(" | ")"))
        .map(|t| t.unquoted().unwrap_or(Cow::Borrowed(t.text)).to_ascii_lowercase())
        .collect();
    Some(StatementKind::Pragma { name, value: (!value.is_empty()).then_some(value) })
}

/// The PRAGMA in `EXPLAIN PRAGMA …` or `EXPLAIN QUERY PLAN PRAGMA …`.
pub(crate) fn explained_pragma(sql: &str) -> Option<StatementKind> {
    let mut words = tokens(sql).filter(|it| it.text != ";" && !it.is("QUERY") && !it.is("PLAN"));
    words.next().filter(|it| it.is("EXPLAIN"))?;
    let pragma = words.next().filter(|it| it.is("PRAGMA"))?;
    Some(StatementKind::of(&sql[pragma.start..]))
}

/// Whether a name begins with `prefix`, ignoring case.
pub(crate) fn has_prefix(name: &str, prefix: &str) -> bool {
    name.get(..prefix.len()).is_some_and(|p| p.eq_ignore_ascii_case(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pragma(sql: &str) -> Option<(String, Option<String>)> {
        let StatementKind::Pragma { name, value } = StatementKind::of(sql) else { return None };
        Some((name, value))
    }

    #[test]
    fn statements_are_classified_by_their_first_word() {
        use StatementKind::*;
        let cases = [
            (" ; -- nothing", Empty),
            ("/* x */ with a AS (SELECT 1) SELECT 2", Query),
            ("BEGIN; SELECT 1", UnparsedControl),
            ("PRAGMA a; PRAGMA b", UnparsedPragma),
            ("; reindex", Schema),
            ("VACUUM", Vacuum),
            ("INSERT INTO t SELECT 1", Other),
            ("'SELECT'", Other),
        ];
        for (sql, expected) in cases {
            assert_eq!(StatementKind::of(sql), expected, "{sql}");
        }
    }

    #[test]
    fn control_statements_are_recognised_in_every_spelling() {
        use Control::*;
        let cases = [
            ("begin", Some(Begin(super::Begin::Deferred))),
            ("/* x */ BEGIN -- y\n IMMEDIATE;", Some(Begin(super::Begin::Immediate))),
            ("BEGIN TRANSACTION READONLY", Some(Begin(super::Begin::ReadOnly))),
            ("end transaction", Some(Commit)),
            ("ROLLBACK", Some(Rollback)),
            ("rollback transaction to savepoint \"a\"", Some(RollbackTo("a".into()))),
            ("ROLLBACK TO b;", Some(RollbackTo("b".into()))),
            ("SAVEPOINT c", Some(Savepoint("c".into()))),
            ("RELEASE SAVEPOINT c", Some(Release("c".into()))),
            ("BEGIN CONCURRENT", Some(Begin(super::Begin::Concurrent))),
            ("BEGIN EXCLUSIVE TRANSACTION", Some(Begin(super::Begin::Exclusive))),
            ("ROLLBACK TRANSACTION x TO y", Some(RollbackTo("y".into()))),
            ("; COMMIT TRANSACTION x ; ;", Some(Commit)),
            ("SELECT 'BEGIN'", None),
            // Nothing may be passed over in silence.
            ("BEGIN; INSERT INTO t VALUES (1); COMMIT", None),
            ("COMMIT; ;;;;;;;; DROP TABLE t", None),
            ("BEGIN nonsense", None),
            ("COMMIT foo bar", None),
            ("SAVEPOINT a b", None),
            ("RELEASE", None),
            ("-- BEGIN\nSELECT 1", None),
        ];
        for (sql, expected) in cases {
            assert_eq!(control(sql), expected, "{sql}");
        }
    }

    #[test]
    fn texts_are_split_where_sqlite_splits_them() {
        let trigger = "CREATE TRIGGER t AFTER INSERT ON a BEGIN \
                       UPDATE b SET x = CASE WHEN 1 THEN 2 END; SELECT ';'; END";
        let sql = format!(";; SELECT ';' -- ; \n; {trigger};\n/* ; */ SELECT [a;b], \"c;\"");
        let expected = vec!["SELECT ';' -- ; \n", trigger, "SELECT [a;b], \"c;\""];
        assert_eq!(split(&sql), expected);
        assert!(split(" ; -- nothing\n").is_empty());
    }

    #[test]
    fn pragmas_are_read_with_and_without_a_value() {
        assert_eq!(pragma("PRAGMA foreign_keys"), Some(("foreign_keys".into(), None)));
        assert_eq!(
            pragma("pragma main.Foreign_Keys = OFF;"),
            Some(("foreign_keys".into(), Some("off".into())))
        );
        assert_eq!(
            pragma("PRAGMA user_version(7)"),
            Some(("user_version".into(), Some("7".into())))
        );
        assert_eq!(pragma("SELECT 1"), None);
        assert_eq!(pragma("PRAGMA foreign_keys = off; DELETE FROM t"), None);
    }

    #[test]
    fn names_are_read_in_all_four_kinds_of_quotes() {
        for name in ["'a\"b'", "\"a\"\"b\"", "`a\"b`", "[a\"b]"] {
            assert_eq!(control(&format!("RELEASE {name}")), Some(Control::Release("a\"b".into())));
            assert_eq!(
                ignoring_tables(&format!("INSERT OR IGNORE INTO {name} SELECT 1")),
                ["a\"b"]
            );
            assert_eq!(
                pragma(&format!("PRAGMA {name} = {name}")),
                Some(("a\"b".into(), Some("a\"b".into())))
            );
        }
    }

    #[test]
    fn an_unclosed_quote_is_not_a_name() {
        assert_eq!(control("RELEASE \"ab"), None);
        assert_eq!(control("RELEASE [é"), None);
    }

    #[test]
    fn the_condition_of_an_index_ends_before_a_final_comment() {
        let sql = "CREATE INDEX i ON t (a DESC) WHERE a > 0 /* open";
        assert_eq!(index_parts(sql), (vec!["a"], "WHERE a > 0"));
    }

    /// A replica refuses a schema change that is not a single statement, so it must count as the writer's SQLite did.
    #[test]
    fn a_semicolon_in_the_arguments_of_a_virtual_table_ends_nothing() {
        let db = rusqlite::Connection::open_in_memory().unwrap();
        for rest in ["(a;b)", "(a(1);b)", "(a;b); SELECT 1", "($a(()); SELECT 1", "(a; SELECT 1"] {
            let sql = format!("CREATE VIRTUAL TABLE f USING fts4{rest}");
            assert_eq!(is_single(&sql, false), db.prepare(&sql).is_ok(), "{sql}");
        }
    }
}
