//! An `interval` as microseconds, which is how Django stores a duration where the engine has only integers.

const DAY: i64 = 86_400_000_000;

/// Reads what the server prints: `-1 days +23:59:59.5`. `None` if it has months, whose length varies.
pub(super) fn micros(text: &str) -> Option<i64> {
    let (days, clock) = match text.split_once(" day") {
        Some((days, rest)) => (days.parse().ok()?, rest.trim_start_matches(['s', ' '])),
        None => (0_i64, text),
    };
    if clock.is_empty() && !text.is_empty() {
        return days.checked_mul(DAY);
    }
    let (whole, fraction) = clock.split_once('.').unwrap_or((clock, ""));
    let parts = whole.trim_start_matches(['+', '-']).split(':').map(|it| it.parse::<u32>().ok());
    let [hours, minutes, seconds] = parts.collect::<Option<Vec<_>>>()?[..] else { return None };
    let seconds = i128::from(hours) * 3600 + i128::from(minutes) * 60 + i128::from(seconds);
    let micros = seconds * 1_000_000 + format!("{fraction:0<6}").parse::<i128>().ok()?;
    let sign = if clock.starts_with('-') { -1 } else { 1 };
    (i128::from(days) * i128::from(DAY) + sign * micros).try_into().ok()
}

/// Whole days count as days, as Python's drivers write them.
pub(super) fn text(micros: i64) -> String {
    format!("{} days {} microseconds", micros.div_euclid(DAY), micros.rem_euclid(DAY))
}
