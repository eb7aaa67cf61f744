//! Time is passed in: nothing below the program's edge asks the operating system for it.
//!
//! This lets a whole node run in a simulation, and lets a test skip a day.
//!
//! # What is left out
//!
//! Monotonic time: a wall clock may step back, and differences are then zero, never negative. No
//! decision about safety may rest on one; epochs and chains carry that.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::calendar;

/// Wall-clock time in microseconds since 1970 (UTC).
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Default,
    serde::Serialize,
    serde::Deserialize,
)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// How long ago `earlier` was; zero if it lies ahead.
    pub fn since(self, earlier: Timestamp) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl std::fmt::Display for Timestamp {
    /// As RFC 3339 has it: `2026-11-22T08:15:30.000042Z`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (seconds, micros) = (self.0 / 1_000_000, self.0 % 1_000_000);
        let (year, month, day) = calendar::year_month_day((seconds / 86_400) as i64);
        let (hour, minute, second) = (seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{micros:06}Z")
    }
}

impl std::str::FromStr for Timestamp {
    type Err = ();

    /// A date as RFC 3339 has it, in UTC: `2026-11-22` (its beginning) or `2026-11-22T08:15:30Z`.
    fn from_str(text: &str) -> Result<Timestamp, ()> {
        let (date, time) = text.split_once('T').unwrap_or((text, "00:00:00Z"));
        let date = calendar::parse_date(date).ok_or(())?;
        let time = time.strip_suffix('Z').ok_or(())?;
        let (time, fraction) = time.split_once('.').unwrap_or((time, "0"));
        let [hour, minute, second] = clock_fields(time)?;
        let is_number =
            (1..=9).contains(&fraction.len()) && fraction.bytes().all(|b| b.is_ascii_digit());
        let micros: u64 = format!("{fraction:0<6.6}").parse().map_err(|_| ())?;
        let midnight = u64::try_from(calendar::unix_seconds(date)).map_err(|_| ())?;
        let seconds = midnight + (hour * 60 + minute) * 60 + second;
        let is_time = hour < 24 && minute < 60 && second < 60 && is_number;
        is_time.then_some(Timestamp(seconds * 1_000_000 + micros)).ok_or(())
    }
}

/// Parses `HH:MM:SS`.
fn clock_fields(text: &str) -> Result<[u64; 3], ()> {
    let mut parts = text.split(':');
    let mut found = [0; 3];
    for number in &mut found {
        let part = parts.next().filter(|part| part.len() == 2).ok_or(())?;
        let is_number = part.bytes().all(|b| b.is_ascii_digit());
        *number = part.parse().ok().filter(|_| is_number).ok_or(())?;
    }
    parts.next().is_none().then_some(found).ok_or(())
}

impl std::ops::Add<Duration> for Timestamp {
    type Output = Timestamp;
    fn add(self, d: Duration) -> Timestamp {
        Timestamp(self.0.saturating_add(d.as_micros().try_into().unwrap_or(u64::MAX)))
    }
}

/// Where the time comes from.
pub trait Clock: Send + Sync {
    /// The wall clock now.
    fn now(&self) -> Timestamp;
}

/// The operating system's clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp(since.as_micros() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_reads_as_a_date() {
        let at = |seconds: u64| Timestamp(seconds * 1_000_000 + 42).to_string();
        assert_eq!(at(0), "1970-01-01T00:00:00.000042Z");
        assert_eq!(at(951_782_399), "2000-02-28T23:59:59.000042Z");
        assert_eq!(at(951_782_400), "2000-02-29T00:00:00.000042Z");
        assert_eq!(at(1_709_251_199), "2024-02-29T23:59:59.000042Z");
        assert_eq!(at(4_107_542_399), "2100-02-28T23:59:59.000042Z");
        assert_eq!(at(4_107_542_400), "2100-03-01T00:00:00.000042Z");
    }

    #[test]
    fn a_date_reads_as_a_timestamp() {
        for seconds in (0..4_200_000_000).step_by(12_345_678) {
            let at = Timestamp(seconds * 1_000_000 + 42);
            assert_eq!(at.to_string().parse(), Ok(at));
        }
        assert_eq!("2000-02-29".parse(), Ok(Timestamp(951_782_400_000_000)));
        for wrong in [
            "",
            "2026",
            "2026-13-01",
            "2026-02-29",
            "2026-1-01",
            "1969-12-31",
            "2026-01-01T00:00:00",
            "2026-01-01T24:00:00Z",
            "2026-01-01T00:00:00+01:00",
            "+026-01-01",
            "2026-00-10",
            "2026-01-01T00:00:00.Z",
            "2026-01-01T00:00:00.xZ",
        ] {
            assert_eq!(wrong.parse::<Timestamp>(), Err(()), "{wrong}");
        }
    }
}
