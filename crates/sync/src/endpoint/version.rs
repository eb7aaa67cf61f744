//! Versions: which values of a version column say how new a row is.
//!
//! A version column may hold `infinity`, NaN or a typo. Such a value would stay above all others, and no later row
//! would count as new. It is treated like NULL: only a comparison finds its row.
//!
//! Versions are compared by canonical value. An engine's own ordering may return extra rows, which
//! [`Plan::has_reached`] filters out.
//!
//! Left out: between two SQLite columns values are compared as stored, and so are versions; a timestamp that is spelled
//! in several ways there has the order of its spellings.

use syncline_base::change::{Value, ValueRef};
use syncline_base::error::Result;

use super::canon::{self, form};
use super::plan::{Plan, PlannedColumn};
use super::table::Type;
use super::{Key, Sink};

impl Plan {
    /// The row's version, encoded; none if what it has is no version.
    pub fn version_of(&self, row: &[u8]) -> Result<Option<Key>> {
        let Some(place) = self.version else { return Ok(None) };
        let value = &self.values(row)?[place];
        let is_one = is_version(value.as_ref(), &self.columns[place]);
        Ok(is_one.then(|| canon::encode_key([value.as_ref()])))
    }

    /// Whether the row has a version, and it is at least (`strict`: above) this one.
    pub(crate) fn has_reached(
        &self,
        row: &[u8],
        version: Option<&[u8]>,
        strict: bool,
    ) -> Result<bool> {
        let of_row = self.version_of(row)?;
        Ok(of_row.is_some_and(|of_row| match version {
            None => true,
            Some(version) => of_row.as_slice() > version || !strict && of_row == version,
        }))
    }

    /// The same plan, for nothing but the versions.
    pub(crate) fn only_versions(&self) -> Plan {
        let columns = self.version.map(|place| self.columns[place].clone()).into_iter().collect();
        Plan { columns, key: 0, version: self.version.map(|_| 0), ..self.clone() }
    }
}

fn is_version(value: ValueRef<'_>, column: &PlannedColumn) -> bool {
    let meant = match column.agreed {
        Type::Stored => Type::meant_by(&column.declared),
        agreed => agreed,
    };
    match (value, meant) {
        (ValueRef::Null, _) => false,
        (ValueRef::Real(r), _) if r.is_nan() => false,
        (_, Type::Stored) => true,
        // SQLite applications also store timestamps as seconds.
        (ValueRef::Integer(_) | ValueRef::Real(_), _) if column.agreed == Type::Stored => true,
        (value, meant) => form::conforms(value, meant),
    }
}

/// The highest valid version. `read` returns rows in descending order, with an optional limit.
pub(crate) fn highest(
    plan: &Plan,
    mut read: impl FnMut(Option<usize>, &mut Sink<'_>) -> Result<()>,
) -> Result<Option<Key>> {
    let mut highest: Option<Key> = None;
    // Invalid values at the top are rare, but then there may be many.
    for most in [Some(1), Some(1_000), None] {
        let mut rows = 0;
        read(most, &mut |_, row| {
            rows += 1;
            highest = highest.take().max(plan.version_of(row)?);
            Ok(())
        })?;
        if highest.is_some() || most.is_some_and(|most| rows < most) {
            break;
        }
    }
    Ok(highest)
}

/// A lower bound, in SQLite's order, for all spellings of this and later versions; `None` if there is no such bound.
pub(super) fn lowest_spelling(column: &PlannedColumn, version: &Value) -> Option<Value> {
    let is_number = matches!(
        Type::meant_by(&column.declared),
        Type::Integer | Type::Real { .. } | Type::Decimal { .. }
    );
    let date = |text: &str| text.get(..10).map(str::to_owned);
    match (column.agreed, version) {
        (Type::Stored | Type::Text { padded: false }, version) => Some(version.clone()),
        (Type::Integer | Type::Real { single: false }, version) => {
            is_number.then(|| version.clone())
        }
        // 08:00 is before 08:00:00 there, and the same moment.
        (Type::Date, Value::Text(text)) => date(text).map(Value::Text),
        // Nor does it know of zones, which are less than a day wide on either side.
        (Type::Timestamp { .. } | Type::Timestamptz { .. }, Value::Text(text)) => {
            canon::moment::days_before(&date(text)?, 1).map(Value::Text)
        }
        _ => None,
    }
}
