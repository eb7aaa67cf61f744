//! Conditions and values that mean the same to every engine.
//!
//! ```text
//!   price > 0 AND status IN ('new', 'paid')      numbers with numbers, texts with texts: =, <>, IN
//!   active IN (0, 1)                             a BOOLEAN of SQLite, which is one in PostgreSQL, too
//!   length(name) <= 40                           in characters
//! ```
//!
//! What PostgreSQL and MySQL write around such conditions (`(status)::text = ANY (ARRAY[…])`, `_utf8mb4'new'`) is taken
//! away again.
//!
//! Left out: everything else. Texts that are equal though they differ have no counterpart elsewhere; LIKE, division, the
//! order of texts and most functions mean something else in each engine.

use super::super::exact::is_whole;
use super::super::{Engine, Table, Type};
use super::TableDefinition;
use super::tokens::{DdlToken, closing, depth, listed, name, text};
use super::types::is_text_in_sqlite;

#[derive(Debug, Clone)]
enum Expression {
    Column(String, Precision),
    Number(String),
    Text(String),
    Truth(bool),
    Length(Box<Expression>),
    Not(Box<Expression>),
    Pair(Box<Expression>, &'static str, Box<Expression>),
    In(Box<Expression>, Vec<Expression>),
    IsNull(Box<Expression>),
}

/// How SQLite computes with a column's numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Precision {
    /// As any engine does.
    Same,
    /// In doubles, where 0.1 + 0.2 is not 0.3.
    Decimal,
    /// The column has text, and a cast rounds it to a double.
    Text,
}

/// What may be compared with each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Class {
    Number,
    Text,
    Truth,
    /// Texts that may be equal though they differ: only their length is the same everywhere.
    Folded,
    /// Nothing: such a value is there, or is not.
    Other,
    /// Timestamps of one kind.
    Moment(Type),
}

type Typed = (Expression, Class);

/// The nesting limit, which bounds the stack.
const DEEPEST: usize = 50;

/// A condition on a row, as another engine writes it; none if it may mean something else there.
pub(crate) fn translated(
    condition: &[DdlToken],
    table: &Table,
    definition: &TableDefinition,
    to: Engine,
) -> Option<String> {
    translated_as(Class::Truth, condition, table, definition, to)
}

/// The same for the expression of a generated number.
pub(super) fn translated_number(
    expression: &[DdlToken],
    table: &Table,
    definition: &TableDefinition,
    to: Engine,
) -> Option<String> {
    translated_as(Class::Number, expression, table, definition, to)
}

fn translated_as(
    wanted: Class,
    tokens: &[DdlToken],
    table: &Table,
    definition: &TableDefinition,
    to: Engine,
) -> Option<String> {
    (depth(tokens) <= DEEPEST).then_some(())?;
    let mut reader = ConditionParser { tokens, at: 0, table, definition };
    let (node, class) = reader.either()?;
    let is_rounded = to == Engine::Sqlite && definition.engine != to;
    (class == wanted && reader.at == tokens.len() && (!is_rounded || node.survives_rounding()))
        .then(|| node.written(to))
}

struct ConditionParser<'t> {
    tokens: &'t [DdlToken],
    at: usize,
    table: &'t Table,
    definition: &'t TableDefinition,
}

const COMPARISONS: [(&str, &str); 8] = [
    ("=", "="),
    ("==", "="),
    ("<>", "<>"),
    ("!=", "<>"),
    ("<", "<"),
    ("<=", "<="),
    (">", ">"),
    (">=", ">="),
];

impl ConditionParser<'_> {
    fn peek(&self) -> Option<&DdlToken> {
        self.tokens.get(self.at)
    }

    fn takes_word(&mut self, word: &str) -> bool {
        let is_it = self.peek().is_some_and(|token| token.is(word));
        self.at += usize::from(is_it);
        is_it
    }

    fn takes(&mut self, sign: &'static str) -> bool {
        let is_it = self.peek() == Some(&DdlToken::Sign(sign));
        self.at += usize::from(is_it);
        is_it
    }

    fn either(&mut self) -> Option<Typed> {
        let mut left = self.both()?;
        while self.takes_word("OR") {
            left = joined(left, "OR", self.both()?)?;
        }
        Some(left)
    }

    fn both(&mut self) -> Option<Typed> {
        let mut left = self.not()?;
        while self.takes_word("AND") {
            left = joined(left, "AND", self.not()?)?;
        }
        Some(left)
    }

    fn not(&mut self) -> Option<Typed> {
        match self.takes_word("NOT") {
            true if self.peek().is_some_and(|next| next.is("NOT")) => None,
            true => negated(self.comparison()?),
            false => self.comparison(),
        }
    }

    fn comparison(&mut self) -> Option<Typed> {
        let left = self.sum()?;
        if self.takes_word("IS") {
            let is_not = self.takes_word("NOT");
            let is_null = (Expression::IsNull(Box::new(left.0)), Class::Truth);
            return self
                .takes_word("NULL")
                .then_some(is_null)
                .and_then(|is| if is_not { negated(is) } else { Some(is) });
        }
        let is_not = self.takes_word("NOT");
        let found = match () {
            () if self.takes_word("IN") => {
                self.bracketed().and_then(|list| self.among(left, &list))
            }
            () if self.takes_word("BETWEEN") => {
                let least = compared(left.clone(), ">=", self.sum()?)?;
                let most = self.takes_word("AND").then(|| self.sum())??;
                joined(least, "AND", compared(left, "<=", most)?)
            }
            () if is_not => None,
            () => return self.compared_with(left),
        };
        if is_not { negated(found?) } else { found }
    }

    /// A comparison, or the value alone.
    fn compared_with(&mut self, left: Typed) -> Option<Typed> {
        let sign = match self.peek() {
            Some(DdlToken::Sign(sign)) => *sign,
            _ => return Some(left),
        };
        let Some((_, comparison)) = COMPARISONS.iter().find(|(written, _)| *written == sign) else {
            return Some(left);
        };
        self.at += 1;
        // PostgreSQL's words for IN and NOT IN.
        match *comparison {
            "=" if self.takes_word("ANY") => self.array().and_then(|list| self.among(left, &list)),
            "<>" if self.takes_word("ALL") => {
                self.array().and_then(|list| self.among(left, &list)).and_then(negated)
            }
            comparison => compared(left, comparison, self.sum()?),
        }
    }

    fn among(&self, left: Typed, list: &[DdlToken]) -> Option<Typed> {
        let value = |tokens: &[DdlToken]| {
            let mut reader = ConditionParser { tokens, at: 0, ..*self };
            let value = reader.sum().filter(|_| reader.at == tokens.len())?;
            matches!(value.0, Expression::Number(_) | Expression::Text(_) | Expression::Truth(_))
                .then_some(())?;
            match compared(left.clone(), "=", value)?.0 {
                Expression::Pair(_, _, value) => Some(*value),
                _ => None,
            }
        };
        let values = listed(list).into_iter().map(value).collect::<Option<Vec<_>>>()?;
        Some((Expression::In(Box::new(left.0), values), Class::Truth))
    }

    /// What stands in the brackets that begin here.
    fn bracketed(&mut self) -> Option<Vec<DdlToken>> {
        let start = self.at;
        self.takes("(").then_some(())?;
        let end = closing(self.tokens, start)?;
        self.at = end + 1;
        Some(self.tokens[start + 1..end].to_vec())
    }

    /// The values of `(ARRAY[…])`, without their types.
    fn array(&mut self) -> Option<Vec<DdlToken>> {
        let inside = self.bracketed()?;
        let start = inside.iter().position(|token| *token == DdlToken::Sign("["))?;
        let end = start + inside[start..].iter().position(|token| *token == DdlToken::Sign("]"))?;
        let before =
            inside[..start].iter().all(|token| token.is("ARRAY") || *token == DdlToken::Sign("("));
        before.then(|| inside[start + 1..end].to_vec())
    }

    fn sum(&mut self) -> Option<Typed> {
        let mut left = self.value()?;
        while let Some(DdlToken::Sign(sign @ ("+" | "-" | "*"))) = self.peek() {
            // Without an order of its own, a product would be one with the sum before it.
            let (sign, is_single) = (*sign, !matches!(left.0, Expression::Pair(..)));
            self.at += 1;
            let right = self.value()?;
            let are_numbers = left.1 == Class::Number && right.1 == Class::Number;
            (is_single && are_numbers).then_some(())?;
            left = (Expression::Pair(Box::new(left.0), sign, Box::new(right.0)), Class::Number);
        }
        Some(left)
    }

    fn value(&mut self) -> Option<Typed> {
        if self.takes("(") {
            let inside = self.either()?;
            self.takes(")").then_some(())?;
            return self.as_type(inside);
        }
        if self.takes("-") {
            let is_doubled = self.peek() == Some(&DdlToken::Sign("-"));
            return match (!is_doubled).then(|| self.value())?? {
                (Expression::Number(number), class) => {
                    Some((Expression::Number(format!("-{number}")), class))
                }
                _ => None,
            };
        }
        let token = self.peek()?.clone();
        self.at += 1;
        let value = match &token {
            DdlToken::Number(number) => (Expression::Number(number.clone()), Class::Number),
            DdlToken::Text(text) => (Expression::Text(text.clone()), Class::Text),
            DdlToken::Word(word)
                if word.starts_with('_') && matches!(self.peek(), Some(DdlToken::Text(_))) =>
            {
                return self.value();
            }
            _ if token.is("TRUE") => (Expression::Truth(true), Class::Truth),
            _ if token.is("FALSE") => (Expression::Truth(false), Class::Truth),
            DdlToken::Word(word) if self.peek() == Some(&DdlToken::Sign("(")) => {
                return self.length(word);
            }
            DdlToken::Word(name) | DdlToken::Name(name) => self.column(name)?,
            DdlToken::Sign(_) | DdlToken::Bytes(_) => return None,
        };
        self.as_type(value)
    }

    fn length(&mut self, function: &str) -> Option<Typed> {
        let of_characters = match function.to_ascii_lowercase().as_str() {
            // MySQL counts bytes.
            "length" => self.definition.engine != Engine::Mysql,
            "char_length" | "character_length" => true,
            _ => false,
        };
        of_characters.then_some(())?;
        let (of, class) = self.value()?;
        matches!(class, Class::Text | Class::Folded)
            .then(|| (Expression::Length(Box::new(of)), Class::Number))
    }

    fn column(&self, name: &str) -> Option<Typed> {
        let column = self.table.column(name)?;
        let definition = self.definition.column(name);
        let folds_case =
            column.folds_case || definition.is_some_and(|definition| definition.folds_case);
        let class = match column.kind {
            Type::Integer | Type::Decimal { .. } | Type::Real { .. } => Class::Number,
            Type::Text { padded: false } if folds_case => Class::Folded,
            Type::Text { padded: false } => Class::Text,
            Type::Boolean => Class::Truth,
            kind @ (Type::Date | Type::Timestamp { .. } | Type::Timestamptz { .. }) => {
                Class::Moment(kind)
            }
            _ => Class::Other,
        };
        let precision = match column.kind {
            _ if is_text_in_sqlite(column) => Precision::Text,
            Type::Decimal { .. } if !is_whole(column) => Precision::Decimal,
            _ => Precision::Same,
        };
        Some((Expression::Column(column.name.clone(), precision), class))
    }

    /// Passes over the type that PostgreSQL writes behind a value, if that makes no other value of it.
    fn as_type(&mut self, mut value: Typed) -> Option<Typed> {
        while self.takes("::") {
            value = self.converted(value)?;
        }
        Some(value)
    }

    fn converted(&mut self, value: Typed) -> Option<Typed> {
        let first = self.peek()?.name()?.to_ascii_lowercase();
        self.at += 1;
        while ["varying", "precision", "without", "time", "zone"]
            .into_iter()
            .any(|word| self.takes_word(word))
        {}
        Some(match (&*first, value) {
            ("text" | "character" | "varchar" | "bpchar", value @ (_, Class::Text)) => value,
            ("date", value @ (Expression::Text(_), _)) => value,
            ("numeric" | "integer" | "bigint" | "smallint" | "double" | "real", (node, class)) => {
                match node {
                    Expression::Text(text) if text.parse::<f64>().is_ok() => {
                        (Expression::Number(text), Class::Number)
                    }
                    Expression::Number(_) | Expression::Column(..) if class == Class::Number => {
                        (node, class)
                    }
                    _ => return None,
                }
            }
            _ => return None,
        })
    }
}

fn negated((node, class): Typed) -> Option<Typed> {
    (class == Class::Truth).then(|| (Expression::Not(Box::new(node)), class))
}

fn joined(left: Typed, word: &'static str, right: Typed) -> Option<Typed> {
    let are_conditions = left.1 == Class::Truth && right.1 == Class::Truth;
    are_conditions
        .then(|| (Expression::Pair(Box::new(left.0), word, Box::new(right.0)), Class::Truth))
}

/// A comparison that is the same everywhere.
fn compared(left: Typed, comparison: &'static str, right: Typed) -> Option<Typed> {
    let is_equality = matches!(comparison, "=" | "<>");
    let right = match (left.1, right) {
        (Class::Truth, (Expression::Number(number), _)) if number == "0" || number == "1" => {
            (Expression::Truth(number == "1"), Class::Truth)
        }
        (Class::Moment(Type::Date), (Expression::Text(text), _)) if is_date(&text) => {
            (Expression::Text(text), left.1)
        }
        (_, right) => right,
    };
    let is_same = match left.1 {
        Class::Number | Class::Moment(_) => true,
        Class::Text | Class::Truth => is_equality,
        Class::Folded | Class::Other => false,
    };
    (is_same && left.1 == right.1)
        .then(|| (Expression::Pair(Box::new(left.0), comparison, Box::new(right.0)), Class::Truth))
}

/// Whether it is a date that every engine accepts.
pub(crate) fn is_date(text: &str) -> bool {
    syncline_base::change::calendar::parse_date(text).is_some()
}

impl Expression {
    /// Whether it still holds when SQLite rounds to doubles. Rounding keeps the order of numbers and their signs, but it
    /// can make two of them equal, and it changes the results of arithmetic.
    fn survives_rounding(&self) -> bool {
        let is_text = |it: &Expression| matches!(it, Expression::Column(_, Precision::Text));
        let is_fraction = |it: &Expression| match it {
            Expression::Column(_, precision) => *precision != Precision::Same,
            Expression::Number(number) => number.parse::<i64>().is_err(),
            _ => false,
        };
        match self {
            Expression::Pair(_, "+" | "-" | "*", _) => !self.computes_with(&is_fraction),
            Expression::Pair(_, "<" | ">" | "<>", right) if self.computes_with(&is_text) => {
                let is_zero = matches!(&**right, Expression::Number(it) if it.parse() == Ok(0.0));
                is_zero && self.operands().all(Expression::survives_rounding)
            }
            Expression::Not(of) if of.computes_with(&is_text) => false,
            _ => self.operands().all(Expression::survives_rounding),
        }
    }

    fn computes_with(&self, is_it: &dyn Fn(&Expression) -> bool) -> bool {
        is_it(self) || self.operands().any(|it| it.computes_with(is_it))
    }

    /// The parts whose numeric value matters.
    fn operands(&self) -> impl Iterator<Item = &Expression> {
        let operands = match self {
            Expression::Pair(left, _, right) => [Some(&**left), Some(&**right)],
            Expression::Not(of) | Expression::In(of, _) => [Some(&**of), None],
            _ => [None, None],
        };
        operands.into_iter().flatten()
    }

    fn written(&self, to: Engine) -> String {
        let list = |values: &[Expression]| {
            values.iter().map(|v| v.written(to)).collect::<Vec<_>>().join(", ")
        };
        match self {
            Expression::Column(column, Precision::Text) if to == Engine::Sqlite => {
                format!("CAST({} AS NUMERIC)", name(column, to))
            }
            Expression::Column(column, _) => name(column, to),
            Expression::Number(number) => number.clone(),
            Expression::Text(inside) => text(inside, to),
            Expression::Truth(is) => truth(*is, to).into(),
            Expression::Length(of) => {
                let function = if to == Engine::Mysql { "char_length" } else { "length" };
                format!("{function}({})", of.written(to))
            }
            Expression::Not(of) => format!("(NOT {})", of.written(to)),
            Expression::Pair(left, sign, right) => {
                format!("({} {sign} {})", left.written(to), right.written(to))
            }
            Expression::In(left, values) => format!("({} IN ({}))", left.written(to), list(values)),
            Expression::IsNull(of) => format!("({} IS NULL)", of.written(to)),
        }
    }
}

pub(crate) fn truth(is: bool, to: Engine) -> &'static str {
    match (to, is) {
        (Engine::Postgres, true) => "TRUE",
        (Engine::Postgres, false) => "FALSE",
        (_, true) => "1",
        (_, false) => "0",
    }
}
