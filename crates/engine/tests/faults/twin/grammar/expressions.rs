//! Deterministic expressions and conditions.

use super::{Grammar, Table, quoted};

/// `@` stands for another expression, `#` for an integer, `~` for a text.
const FORMS: [&str; 33] = [
    "(@ + @)",
    "(@ || @)",
    "coalesce(@, @)",
    "(CASE WHEN @ THEN @ ELSE @ END)",
    "typeof(@)",
    "length(@)",
    "upper(@)",
    "abs(length(@))",
    "(@ = @)",
    "(@ IS @)",
    "CAST(@ AS INTEGER)",
    "CAST(@ AS REAL)",
    "CAST(@ AS TEXT)",
    "CAST(@ AS BLOB)",
    "CAST(@ AS NUMERIC)",
    "(@ * 1.0)",
    "(- @)",
    "round(@, 1)",
    "substr(@, 1, 3)",
    "json_array(#, ~)",
    "(@ / 2)",
    "(@ % 7)",
    "nullif(@, @)",
    "quote(@)",
    "hex(@)",
    "min(@, @)",
    "printf('%.3f|%d|%s', @, @, @)",
    "jsonb_array(#)",
    "(@ COLLATE NOCASE)",
    "unicode(@)",
    "(@ & 255)",
    "replace(@, 'a', 'bb')",
    "iif(@, @, @)",
];
/// These fail for most values.
const STRICT_FORMS: [&str; 6] = [
    "json(@)",
    "json_extract(@, '$.a')",
    "(CASE WHEN @ > 2 THEN json('x') ELSE @ END)",
    "abs(@)",
    "trim(@)",
    "zeroblob(length(@))",
];

/// What an expression may refer to.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub table: Option<&'a Table>,
    /// `new.` or `old.` in a trigger.
    pub prefix: &'a str,
}

impl Grammar {
    /// An expression over the columns of a table.
    pub(super) fn expression(&mut self, table: &Table) -> String {
        self.expression_in(Scope { table: Some(table), prefix: "" }, 0)
    }

    /// A short one.
    pub(super) fn short_expression(&mut self, table: &Table, prefix: &str) -> String {
        self.expression_in(Scope { table: Some(table), prefix }, 1)
    }

    pub(super) fn expression_in(&mut self, scope: Scope<'_>, depth: usize) -> String {
        if depth > 2 || self.hits(0.35) {
            return self.operand(scope);
        }
        let form = if self.hits(0.1) { self.one(&STRICT_FORMS) } else { self.one(&FORMS) };
        let mut sql = String::new();
        for c in form.chars() {
            match c {
                '@' => sql += &self.expression_in(scope, depth + 1),
                '#' => sql += &self.literal("INT"),
                '~' => sql += &self.text(),
                c => sql.push(c),
            }
        }
        sql
    }

    fn operand(&mut self, scope: Scope<'_>) -> String {
        let visible = scope.table.iter().flat_map(|t| &t.columns).filter(|c| c.hidden != 1);
        let names: Vec<&str> = visible.map(|c| c.name.as_str()).collect();
        if names.is_empty() || !self.hits(0.6) {
            return self.literal("");
        }
        format!("{}{}", scope.prefix, quoted(self.dice.pick(&names)))
    }

    /// ` WHERE …` with this probability, else nothing.
    pub(super) fn condition(&mut self, table: &Table, probability: f64) -> String {
        if !self.hits(probability) {
            return String::new();
        }
        let column = self.dice.pick(&table.columns);
        let (name, kind) = (quoted(&column.name), column.kind.as_str());
        let tested = match self.dice.below(11) {
            0 => format!("{name} = {}", self.literal(kind)),
            1 => format!("{name} > {}", self.literal(kind)),
            2 => format!("{name} IS NOT NULL"),
            3 => format!("{name} IS NULL"),
            4 => format!("{name} < {} OR {name} = {}", self.literal(kind), self.literal(kind)),
            5 => format!("{name} IN ({}, {})", self.literal(kind), self.literal(kind)),
            6 => self.expression(table),
            7 => format!("typeof({name}) = {}", self.one(&["'integer'", "'text'", "'real'"])),
            8 => format!("{name} BETWEEN {} AND {}", self.literal(kind), self.literal(kind)),
            9 => "1".into(),
            _ => {
                let other = quoted(&self.dice.pick(&table.columns).name);
                format!("{name} IN (SELECT {other} FROM {} LIMIT 3)", quoted(&table.name))
            }
        };
        format!(" WHERE {tested}")
    }
}
