//! The limit of a delete guard, for `sync` and for a mirror.

use std::fmt;
use std::str::FromStr;

/// How much a run may delete of a table before it asks.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum MaxDelete {
    /// A number of rows.
    Rows(u64),
    /// A percentage of B's rows; one row is always allowed.
    Percent(f64),
}

impl MaxDelete {
    /// Whether `deletes` of `rows` rows are too many.
    #[doc(hidden)]
    pub fn exceeded_by(self, deletes: u64, rows: u64) -> bool {
        match self {
            MaxDelete::Rows(most) => deletes > most,
            MaxDelete::Percent(percent) => {
                deletes > 1 && deletes as f64 > rows as f64 * percent / 100.0
            }
        }
    }
}

impl fmt::Display for MaxDelete {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MaxDelete::Rows(rows) => write!(f, "{rows} rows"),
            MaxDelete::Percent(percent) => write!(f, "{percent}%"),
        }
    }
}

impl FromStr for MaxDelete {
    type Err = String;
    fn from_str(text: &str) -> Result<MaxDelete, String> {
        let wrong = || format!("{text}: write a number of rows, or a share such as 20%");
        match text.trim().strip_suffix('%') {
            Some(percent) => {
                let percent: f64 = percent.trim().parse().map_err(|_| wrong())?;
                let sensible = (0.0..=100.0).contains(&percent);
                sensible.then_some(MaxDelete::Percent(percent)).ok_or_else(wrong)
            }
            None => text.trim().parse().map(MaxDelete::Rows).map_err(|_| wrong()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guard_counts_rows_or_shares() {
        let guard = |text: &str| text.parse::<MaxDelete>().unwrap();
        assert!(guard("20%").exceeded_by(21, 100));
        assert!(!guard("20%").exceeded_by(20, 100));
        assert!(!guard("20%").exceeded_by(1, 4), "the newest row was deleted");
        assert!(guard("0").exceeded_by(1, 4));
        assert!(!guard("100%").exceeded_by(4, 4));
        for wrong in ["", "x", "-1", "120%", "%"] {
            assert!(wrong.parse::<MaxDelete>().is_err(), "{wrong}");
        }
    }
}
