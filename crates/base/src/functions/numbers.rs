//! Functions of numbers, and aggregates. As in standard SQL, an aggregate skips NULL, and gives NULL without rows.

use rusqlite::functions::{Aggregate, Context};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Result};

use super::call::{PURE, Scalar, integer, real};
use super::memory::Charge;

pub(super) const ALL: &[Scalar] = &[
    ("cot", 1, |call| Ok((1.0 / real(call, 0)?.tan()).into())),
    ("bitxor", 2, |call| Ok((integer(call, 0)? ^ integer(call, 1)?).into())),
];

pub(super) fn install_aggregates(connection: &Connection) -> Result<()> {
    for (name, is_sample, is_deviation) in [
        ("var_pop", false, false),
        ("var_samp", true, false),
        ("stddev_pop", false, true),
        ("stddev_samp", true, true),
    ] {
        connection.create_aggregate_function(name, 1, PURE, Spread { is_sample, is_deviation })?;
    }
    connection.create_aggregate_function("bit_and", 1, PURE, Bitwise(|a, b| a & b))?;
    connection.create_aggregate_function("bit_or", 1, PURE, Bitwise(|a, b| a | b))?;
    connection.create_aggregate_function("bit_xor", 1, PURE, Bitwise(|a, b| a ^ b))?;
    connection.create_aggregate_function("any_value", 1, PURE, AnyValue)
}

/// Variance or standard deviation by Welford's method, which stays exact for large numbers that lie close together.
struct Spread {
    is_sample: bool,
    is_deviation: bool,
}

#[derive(Default)]
struct Moments {
    count: f64,
    mean: f64,
    squared_distances: f64,
}

impl Aggregate<Moments, Option<f64>> for Spread {
    fn init(&self, _: &mut Context<'_>) -> Result<Moments> {
        Ok(Moments::default())
    }

    fn step(&self, call: &mut Context<'_>, moments: &mut Moments) -> Result<()> {
        if call.get_raw(0) == ValueRef::Null {
            return Ok(());
        }
        let value = real(call, 0)?;
        let distance = value - moments.mean;
        moments.count += 1.0;
        moments.mean += distance / moments.count;
        moments.squared_distances += distance * (value - moments.mean);
        Ok(())
    }

    fn finalize(&self, _: &mut Context<'_>, moments: Option<Moments>) -> Result<Option<f64>> {
        let moments = moments.unwrap_or_default();
        let divisor = if self.is_sample { moments.count - 1.0 } else { moments.count };
        if divisor < 1.0 {
            return Ok(None);
        }
        let variance = moments.squared_distances / divisor;
        Ok(Some(if self.is_deviation { variance.sqrt() } else { variance }))
    }
}

struct Bitwise(fn(i64, i64) -> i64);

impl Aggregate<Option<i64>, Option<i64>> for Bitwise {
    fn init(&self, _: &mut Context<'_>) -> Result<Option<i64>> {
        Ok(None)
    }

    fn step(&self, call: &mut Context<'_>, bits: &mut Option<i64>) -> Result<()> {
        if call.get_raw(0) != ValueRef::Null {
            let value = integer(call, 0)?;
            *bits = Some(bits.map_or(value, |bits| self.0(bits, value)));
        }
        Ok(())
    }

    fn finalize(&self, _: &mut Context<'_>, bits: Option<Option<i64>>) -> Result<Option<i64>> {
        Ok(bits.flatten())
    }
}

struct AnyValue;

impl Aggregate<(Value, Charge), Value> for AnyValue {
    fn init(&self, _: &mut Context<'_>) -> Result<(Value, Charge)> {
        Ok((Value::Null, Charge::default()))
    }

    fn step(&self, call: &mut Context<'_>, (first, charge): &mut (Value, Charge)) -> Result<()> {
        if *first == Value::Null {
            *charge = Charge::of(call.get_raw(0).as_bytes().map_or(0, <[u8]>::len))?;
            *first = call.get(0)?;
        }
        Ok(())
    }

    fn finalize(&self, _: &mut Context<'_>, first: Option<(Value, Charge)>) -> Result<Value> {
        Ok(first.map_or(Value::Null, |(value, _)| value))
    }
}
