//! Decimals in doubles: which decimal of a declared scale a double stands for.
//!
//! SQLite keeps a `DECIMAL(10,2)` as a double, and no double is 5.45. Arithmetic adds errors of its own:
//! `5.35 + 0.10` gives 5.449999999999999. PostgreSQL and MySQL keep the decimal. So a double `x` in a column
//! of scale `s` counts as the decimal `d` that it rounds to with `s` digits behind the point, if
//!
//! ```text
//! |x - d|  <  10^-s / 10^7                      what subtracting large numbers leaves: 1000.1 - 1000
//!     or   ≤  |x| / 10^15 and < 10^-s / 10      a double's own precision, where the number is large
//! ```
//!
//! and is then kept as the double nearest to `d`. Everything else has digits of its own, which no column of
//! that scale holds: 5.456 is not rounded here.
//!
//! Left out: decimals with more digits than a double keeps. SQLite has no number for them.

use super::value::ValueRef;

/// Rounds away floating-point noise for a column of this scale. Returns `None` if the value really has more digits.
pub fn meant(real: f64, scale: u32) -> Option<ValueRef<'static>> {
    let text = format!("{real:.*}", scale as usize);
    let nearest: f64 = text.parse().ok()?;
    let last_digit: f64 = format!("1e-{scale}").parse().ok()?;
    let off = (real - nearest).abs();
    let is_noise = off < last_digit / 1e7 || off <= real.abs() / 1e15 && off < last_digit / 10.0;
    (off == 0.0 || is_noise).then(|| read(&text))
}

/// The shortest text that gives a number back, as `numeric` takes it.
pub fn text(value: ValueRef<'_>) -> String {
    match value {
        ValueRef::Integer(n) => n.to_string(),
        ValueRef::Real(r) => r.to_string(),
        _ => String::new(),
    }
}

/// The value that SQLite's NUMERIC affinity makes of a decimal.
pub fn read(text: &str) -> ValueRef<'static> {
    let integral = match text.split_once('.') {
        Some((whole, fraction)) if fraction.bytes().all(|b| b == b'0') => whole,
        _ => text,
    };
    match integral.parse() {
        Ok(n) => ValueRef::Integer(n),
        Err(_) => ValueRef::Real(text.parse().unwrap_or(f64::NAN)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn what_arithmetic_leaves_is_the_decimal_that_was_meant() {
        for (real, decimal) in [
            (5.35 + 0.10, 5.45),
            (4.35 + 0.10, 4.45),
            (1.1 * 3.0, 3.3),
            (100.10 - 100.0, 0.1),
            (12_345_678.10 - 12_345_678.0, 0.1),
            (1e12 + 0.1 + 0.2, 1_000_000_000_000.3),
            (-0.1 - 0.2, -0.3),
        ] {
            assert_ne!(real, decimal, "the test shows something");
            assert_eq!(meant(real, 2), Some(ValueRef::Real(decimal)), "{real}");
        }
        assert_eq!(meant(0.07 * 100.0, 2), Some(ValueRef::Integer(7)));
        assert_eq!(meant(0.3 - 0.1 - 0.2, 2), Some(ValueRef::Integer(0)), "and no minus zero");
    }

    #[test]
    fn digits_that_somebody_wrote_are_not_rounded_away() {
        for real in [5.456, 5.4500001, 1e-9, 17.991, 1e13 + 0.302, f64::INFINITY, f64::NAN] {
            assert_eq!(meant(real, 2), None, "{real}");
        }
        assert_eq!(meant(0.5, 0), None);
        assert_eq!(meant(1e15 + 0.375, 0), None);
    }

    proptest! {
        /// A value that was settled once stays, and every decimal is its own.
        #[test]
        fn decimals_stand_for_themselves(units in -1_000_000_000_000_000i64..1_000_000_000_000_000, scale in 0u32..12) {
            let decimal = units as f64 / 10f64.powi(scale as i32);
            let text = format!("{decimal:.*}", scale as usize);
            let kept = read(&text);
            if let ValueRef::Real(real) = kept {
                prop_assert_eq!(meant(real, scale), Some(kept));
            }
        }
    }
}
