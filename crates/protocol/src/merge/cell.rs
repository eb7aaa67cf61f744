//! One column that a transaction writes, and the value that it meets there.

use syncline_base::change::Value;
use syncline_base::error::Result;

use super::rules::Rule;
use super::tables::{Tables, refusal};

pub(super) struct CellWrite<'a> {
    /// What its writer saw.
    pub seen: &'a Value,
    pub written: &'a Value,
    pub current: &'a Value,
    /// Whether its stamp is later than that of the current value.
    pub is_newer: bool,
}

impl CellWrite<'_> {
    /// Whether it meets another value that its writer had not seen.
    pub fn clashes(&self) -> bool {
        self.current != self.written && (self.current != self.seen || !self.is_newer)
    }

    pub fn outcome(&self, rule: &Rule, tables: &mut dyn Tables) -> Result<Value> {
        let (older, newer) =
            if self.is_newer { (self.current, self.written) } else { (self.written, self.current) };
        match rule {
            Rule::Sum if self.current == self.seen => Ok(self.written.clone()),
            Rule::Sum => self
                .sum()
                .ok_or_else(|| refusal("a sum overflows, or has a term that is not a number")),
            Rule::Expression(expression) if self.clashes() => {
                tables.evaluate(expression, older, newer)
            }
            _ => Ok(newer.clone()),
        }
    }

    /// NULL counts as 0.
    fn sum(&self) -> Option<Value> {
        let whole = |value: &Value| match value {
            Value::Null => Some(0),
            Value::Integer(number) => Some(i128::from(*number)),
            _ => None,
        };
        if let [Some(current), Some(written), Some(seen)] =
            [self.current, self.written, self.seen].map(whole)
        {
            return (current + written - seen).try_into().ok().map(Value::Integer);
        }
        let real = |value: &Value| {
            if let Value::Real(real) = value { Some(*real) } else { Some(whole(value)? as f64) }
        };
        Some(real(self.current)? + (real(self.written)? - real(self.seen)?))
            .filter(|sum| sum.is_finite())
            .map(Value::Real)
    }
}
