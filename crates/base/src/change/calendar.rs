//! Dates of the Gregorian calendar, on top of `jiff`.
//!
//! Two things differ from `jiff`: we accept only one way to write a date, and PostgreSQL has years beyond 9999.

use jiff::SignedDuration;
use jiff::civil::Date;

const EPOCH: Date = Date::constant(1970, 1, 1);

/// The calendar repeats every 400 years.
const CYCLE_YEARS: i64 = 400;
const CYCLE_DAYS: i64 = 146_097;

/// Parses exactly `YYYY-MM-DD`, from the year 1.
pub fn parse_date(text: &str) -> Option<Date> {
    let &[y1, y2, y3, y4, b'-', m1, m2, b'-', d1, d2] = text.as_bytes() else { return None };
    let year = i16::from(two_digits(y1, y2)?) * 100 + i16::from(two_digits(y3, y4)?);
    let date = Date::new(year, two_digits(m1, m2)?, two_digits(d1, d2)?).ok()?;
    (year >= 1).then_some(date)
}

fn two_digits(tens: u8, ones: u8) -> Option<i8> {
    let digit = |byte: u8| char::from(byte).to_digit(10);
    Some((digit(tens)? * 10 + digit(ones)?) as i8)
}

/// Returns `None` outside the years 1 to 9999.
pub fn add_days(date: Date, days: i64) -> Option<Date> {
    let duration = SignedDuration::from_secs(days.checked_mul(86_400)?);
    date.checked_add(duration).ok().filter(|date| date.year() >= 1)
}

/// The seconds from 1970 to the beginning of `date`.
pub fn unix_seconds(date: Date) -> i64 {
    date.duration_since(EPOCH).as_secs()
}

/// The date that lies `days` after 1970-01-01, in any year. The year before 1 is 0.
pub fn year_month_day(days: i64) -> (i64, i64, i64) {
    let cycles = days.div_euclid(CYCLE_DAYS);
    let date = add_days(EPOCH, days.rem_euclid(CYCLE_DAYS)).expect("it lies before 2370");
    let year = i64::from(date.year()) + cycles * CYCLE_YEARS;
    (year, date.month().into(), date.day().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "it is slower than its neighbours: ./test --ci"]
    fn every_day_follows_the_one_before() {
        let mut expected = (1, 1, 1);
        for days in -719_162..200_000 {
            assert_eq!(year_month_day(days), expected);
            let (year, month, day) = expected;
            let date = parse_date(&format!("{year:04}-{month:02}-{day:02}")).unwrap();
            assert_eq!(unix_seconds(date), days * 86_400);
            let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
            let last_day = match month {
                2 => 28 + i64::from(is_leap),
                4 | 6 | 9 | 11 => 30,
                _ => 31,
            };
            expected = match (day == last_day, month == 12) {
                (false, _) => (year, month, day + 1),
                (true, false) => (year, month + 1, 1),
                (true, true) => (year + 1, 1, 1),
            };
        }
    }

    #[test]
    fn the_first_and_last_dates_of_postgres_have_their_years() {
        assert_eq!(year_month_day(-2_440_588), (-4713, 11, 24));
        assert_eq!(year_month_day(2_145_042_905), (5_874_897, 12, 31));
    }

    #[test]
    fn other_ways_to_write_a_date_are_refused() {
        for text in ["20240506", "+002024-05-06", "2024-05-06T00:00", "0000-01-01", "2023-02-29"] {
            assert_eq!(parse_date(text), None, "{text}");
        }
        assert_eq!(add_days(Date::MAX, 1), None);
        assert_eq!(add_days(Date::constant(1, 1, 1), -1), None);
    }
}
