//! Dates and times, as engines write them, in one form each.
//!
//! ```text
//! 2024-05-06 07:08:09.120000     2024-05-06T07:08:09.12        ─▶  2024-05-06 07:08:09.12
//! 2024-05-06 09:08:09+02         2024-05-06T07:08:09Z          ─▶  2024-05-06 07:08:09      (in UTC)
//! 2024-05-06                     2024-05-06 00:00:00           ─▶  2024-05-06               (as a date)
//! 07:08                          2000-01-01 07:08:00           ─▶  07:08:00                 (as a time)
//! ```
//!
//! Only [`Type::ANY_DIGITS`] cuts: otherwise a timestamp with more digits of a second than the agreed type has, and
//! one of noon as a date, have no form. A timestamp without a zone is one in UTC, as SQLite's own functions take it. Left out: years before 1 and
//! after 9999, and `infinity`: they stay as they were written.

use syncline_base::change::calendar::{add_days, parse_date, unix_seconds};

use crate::endpoint::Type;

/// A timestamp, in UTC.
pub(super) fn moment(text: &str, digits: u8) -> Option<String> {
    let (date, rest) = split_date(text)?;
    let rest = if digits == Type::ANY_DIGITS { without_zone_name(rest) } else { rest };
    let (clock, zone) = split_zone(rest);
    let clock = clock_time(clock, digits).filter(|clock| clock.find(':') == Some(2))?;
    let offset = zone.unwrap_or(0);
    if offset == 0 {
        return Some(format!("{date} {clock}"));
    }
    let minutes = i64::from(minutes_of(&clock)?) - i64::from(offset);
    let date = add_days(parse_date(&date)?, minutes.div_euclid(1440))?;
    let minutes = minutes.rem_euclid(1440);
    Some(format!("{date} {:02}:{:02}{}", minutes / 60, minutes % 60, &clock[5..]))
}

/// Whether a time has a digit other than zero beyond the microsecond.
pub(crate) fn has_finer_digits(text: &str) -> bool {
    let fraction = text.split_once('.').map_or("", |(_, rest)| rest);
    fraction.bytes().take_while(u8::is_ascii_digit).skip(6).any(|digit| digit != b'0')
}

/// The whole seconds from 1970 to a date or a timestamp.
pub(crate) fn unix_time(text: &str) -> Option<i64> {
    let moment = moment(text, Type::ANY_DIGITS)?;
    let (date, clock) = moment.split_once(' ')?;
    let seconds: i64 = clock.get(6..8)?.parse().ok()?;
    Some(unix_seconds(parse_date(date)?) + i64::from(minutes_of(clock)?) * 60 + seconds)
}

/// A date. Behind it may stand its first moment, as some drivers write dates, and nothing else.
pub(super) fn date(text: &str) -> Option<String> {
    let (date, rest) = split_date(text)?;
    let (clock, zone) = split_zone(without_zone_name(rest));
    (zone.unwrap_or(0) == 0 && clock_time(clock, 0)? == "00:00:00").then_some(date)
}

/// The date this many days before this one.
pub(in crate::endpoint) fn days_before(date: &str, days: i64) -> Option<String> {
    Some(add_days(parse_date(date)?, -days)?.to_string())
}

/// Dummy dates that programs store with a time of day: that of Rails, and the Unix epoch.
const NO_DAY: [&str; 2] = ["2000-01-01", "1970-01-01"];

/// A time of day, or a span of hours as MySQL has it.
pub(super) fn time(text: &str, digits: u8) -> Option<String> {
    let text = text.trim();
    let text = match split_date(text) {
        Some((date, rest)) if NO_DAY.contains(&&*date) && !rest.is_empty() => {
            split_zone(rest.strip_suffix(['Z', 'z']).unwrap_or(rest)).0
        }
        Some(_) => return None,
        None => text,
    };
    let (sign, unsigned) = match text.strip_prefix('-') {
        Some(unsigned) => ("-", unsigned),
        None => ("", text),
    };
    // 12 is a number.
    let clock = clock_time(Some(unsigned).filter(|text| text.contains(':'))?, digits)?;
    let zero = clock.bytes().all(|byte| matches!(byte, b'0' | b':' | b'.'));
    Some(if zero { clock } else { format!("{sign}{clock}") })
}

/// The date in `YYYY-MM-DD`, and what stands behind it.
fn split_date(text: &str) -> Option<(String, &str)> {
    let text = text.trim();
    let date = text.get(..10)?;
    parse_date(date)?;
    let rest = &text[10..];
    let rest = rest.strip_prefix(['T', 't', ' ']).or(rest.is_empty().then_some(""))?;
    Some((date.to_owned(), rest))
}

/// Go follows the offset with the zone's name and a monotonic clock: `07:08:09 +0200 CEST m=+0.001`.
fn without_zone_name(text: &str) -> &str {
    let text = text.split_once(" m=").map_or(text, |(time, _)| time);
    let is_name = |name: &str| {
        name.bytes().all(|it| it.is_ascii_alphabetic()) || name.starts_with(['+', '-'])
    };
    match text.rsplit_once(' ') {
        Some((time, "UTC")) => time,
        Some((time, name))
            if time.contains(' ') && split_zone(time).1.is_some() && is_name(name) =>
        {
            time
        }
        _ => text,
    }
}

/// What stands before the zone, and the zone's minutes east of Greenwich, if it is there.
fn split_zone(text: &str) -> (&str, Option<i32>) {
    let text = text.trim();
    if let Some(clock) = text.strip_suffix(['Z', 'z']) {
        return (clock, Some(0));
    }
    let Some(at) = text.rfind(['+', '-']) else { return (text, None) };
    let digits = text[at + 1..].replace(':', "");
    let number =
        |range: std::ops::Range<usize>| digits.get(range).map_or(Some(0), |d| d.parse().ok());
    match (number(0..2), number(2..4)) {
        (Some(hours), Some(minutes)) if matches!(digits.len(), 2 | 4) => {
            let east: i32 = hours * 60 + minutes;
            (&text[..at], Some(if text.as_bytes()[at] == b'-' { -east } else { east }))
        }
        _ => (text, None),
    }
}

/// `HH:MM:SS`, and the digits of the second that say something; none if they are more than this many.
fn clock_time(text: &str, digits: u8) -> Option<String> {
    let text = if text.is_empty() { "00" } else { text.trim() };
    let (clock, fraction) = text.split_once('.').unwrap_or((text, ""));
    let mut parts = clock.split(':');
    let mut part = |most: u32| match parts.next() {
        None => Some(0),
        Some(p) if !p.is_empty() && p.bytes().all(|b| b.is_ascii_digit()) => {
            p.parse().ok().filter(|n| *n <= most)
        }
        Some(_) => None,
    };
    let (hours, minutes, seconds): (u32, u32, u32) = (part(838)?, part(59)?, part(60)?);
    if parts.next().is_some() || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let kept = fraction.get(..6).filter(|_| digits == Type::ANY_DIGITS);
    let fraction = kept.unwrap_or(fraction).trim_end_matches('0');
    if fraction.len() > usize::from(digits) {
        return None;
    }
    let point = if fraction.is_empty() { "" } else { "." };
    Some(format!("{hours:02}:{minutes:02}:{seconds:02}{point}{fraction}"))
}

fn minutes_of(clock: &str) -> Option<u32> {
    Some(clock.get(..2)?.parse::<u32>().ok()? * 60 + clock.get(3..5)?.parse::<u32>().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_have_one_form() {
        let utc = |text: &str| moment(text, 6);
        let form = |text: &str| Some(text.to_owned());
        assert_eq!(utc("2024-05-06 09:08:09.120000+02"), form("2024-05-06 07:08:09.12"));
        assert_eq!(utc("2024-01-01T00:30:00+05:45"), form("2023-12-31 18:45:00"));
        assert_eq!(utc("2024-02-28 23:30:00-01"), form("2024-02-29 00:30:00"));
        assert_eq!(utc("2024-05-06T07:08:09Z"), utc("2024-05-06 07:08:09"));
        assert_eq!(moment("2024-05-06 07:08:09.123000", 3), form("2024-05-06 07:08:09.123"));
        assert_eq!(moment("2024-05-06", 6), form("2024-05-06 00:00:00"));
        assert_eq!(date("2024-05-06T00:00:00Z"), form("2024-05-06"));
        assert_eq!(time("-00:00:00.0", 6), form("00:00:00"));
        assert_eq!(time("-101:02:03", 6), form("-101:02:03"));
        assert_eq!(time("07:08", 6), form("07:08:00"));
        assert_eq!(time("2000-01-01 07:08:09.500000", 6), form("07:08:09.5"));
        assert_eq!(time("2000-01-01T07:08:09Z", 6), form("07:08:09"));
        for wrong in [
            "2023-02-29",
            "2024-13-01",
            "0000-00-00",
            "24-1-1",
            "2024-05-06x",
            "0044-03-15 BC",
            "",
            "now",
        ] {
            assert_eq!(date(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn what_would_be_cut_has_no_form() {
        assert_eq!(moment("2024-05-06 07:08:09.123456", 3), None);
        assert_eq!(moment("2024-05-06 07:08:09.1234567+02:00", 6), None);
        assert_eq!(moment("2024-05-06 100:00:00", 6), None);
        assert_eq!(date("2024-05-06 07:08:09"), None);
        assert_eq!(date("2024-05-06 00:00:00.5"), None);
        assert_eq!(date("2024-05-06 00:00:00+02:00"), None);
        assert_eq!(time("2024-05-06 07:08:09", 6), None);
        assert_eq!(time("2000-01-01", 6), None);
        assert_eq!(time("07:08:09.5", 0), None);
    }

    #[test]
    fn times_of_go_and_dotnet_keep_six_digits() {
        for written in [
            "2024-05-06 09:08:09.1200009+02:00",
            "2024-05-06T07:08:09.120000999Z",
            "2024-05-06 07:08:09.12 +0000 UTC",
            "2024-05-06 09:08:09.120000001 +0200 CEST m=+0.001",
            "2024-05-06 04:08:09.12 -0300 -03",
        ] {
            let form = moment(written, Type::ANY_DIGITS);
            assert_eq!(form.as_deref(), Some("2024-05-06 07:08:09.12"), "{written}");
            assert_eq!(moment(written, 6), None, "{written}");
        }
        assert_eq!(moment("2024-05-06 09:08:09 CEST", Type::ANY_DIGITS), None);
    }

    #[test]
    fn a_zone_moves_a_moment_within_the_years_1_to_9999() {
        assert_eq!(moment("0100-01-01 00:30+01", 0).unwrap(), "0099-12-31 23:30:00");
        assert_eq!(moment("0001-01-01 00:30+01", 0), None);
        assert_eq!(moment("9999-12-31 23:30-01", 0), None);
    }
}
