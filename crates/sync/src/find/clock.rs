//! Keeps the mark of a time column from passing the source's clock.
//!
//! A row that is dated ahead would otherwise become the mark, and all changes until that date would lie below the mark.
//! Such a row stays among the recent rows instead, which every round checks.
//!
//! A version is a time if it is a date or a timestamp, also as `YYYYMMDDhhmmss`, or a number that looks like Unix time,
//! a Julian day or .NET's ticks. A counter can look like that too, so a number counts only if it has jumped over the clock.
//!
//! Left out: a timestamp without a zone may be in UTC or in this machine's zone, and the later of the two clocks counts.

use std::cell::OnceCell;

use syncline_base::change::Value;
use syncline_base::error::Result;

use crate::endpoint::canon::{self, unix_time};
use crate::endpoint::{Endpoint, Key, Type};
use crate::job::TableJob;

/// The range of Unix time, from 2001 on, in which a number may be a time.
const PLAUSIBLE_SECONDS: std::ops::Range<i64> = 1_000_000_000..10_000_000_000;
/// The numbers of a counter are closer to each other than this, if they are read as seconds.
const MIN_JUMP: i64 = 60;

const JULIAN_DAY_OF_1970: f64 = 2_440_587.5;
const SECONDS_FROM_YEAR_1_TO_1970: i64 = 62_135_596_800;
const TICKS_PER_SECOND: i64 = 10_000_000;

/// How a table's versions relate to A's clock.
pub(super) enum Dating {
    /// No version lies ahead, or the versions are not times.
    Past,
    /// Some rows are dated ahead. This is the newest version of the others, if it is not below the mark.
    Ahead(Option<Key>),
    /// The saved position lies ahead, so it hides changes.
    PositionAhead,
}

#[derive(Clone, Copy)]
enum Time {
    Text(i64),
    Number(i64),
}

impl Time {
    fn of(version: &[u8]) -> Option<Time> {
        match canon::decode_key(version).ok()?.pop()? {
            Value::Text(text) => {
                unix_time(&text).map(Time::Text).or_else(|| Time::of_integer(text.parse().ok()?))
            }
            Value::Integer(number) => Time::of_integer(number),
            Value::Real(number) => Time::of_integer(number as i64)
                .or_else(|| Time::if_plausible(((number - JULIAN_DAY_OF_1970) * 86_400.0) as i64)),
            Value::Null | Value::Blob(_) => None,
        }
    }

    fn of_integer(number: i64) -> Option<Time> {
        let unix = [1, 1_000, 1_000_000, 1_000_000_000].map(|unit| number / unit);
        let ticks = number / TICKS_PER_SECOND - SECONDS_FROM_YEAR_1_TO_1970;
        unix.into_iter()
            .chain([ticks])
            .find_map(Time::if_plausible)
            .or_else(|| Time::of_digits(number))
    }

    fn of_digits(number: i64) -> Option<Time> {
        let digits =
            Some(number.to_string()).filter(|digits| digits.len() == "YYYYMMDDhhmmss".len())?;
        let [year, month, day, hour, minute, second] =
            [0..4, 4..6, 6..8, 8..10, 10..12, 12..14].map(|part| &digits[part]);
        unix_time(&format!("{year}-{month}-{day} {hour}:{minute}:{second}")).map(Time::Text)
    }

    fn if_plausible(seconds: i64) -> Option<Time> {
        PLAUSIBLE_SECONDS.contains(&seconds).then_some(Time::Number(seconds))
    }

    fn seconds(self) -> i64 {
        let (Time::Text(seconds) | Time::Number(seconds)) = self;
        seconds
    }
}

/// A's clock, which is read at most once in a round, and after the snapshot has begun.
#[derive(Default)]
pub(super) struct SourceClock {
    now: Option<i64>,
    zone_offset: OnceCell<i64>,
}

impl SourceClock {
    /// `newest` is the highest version of the job's table.
    pub fn date(
        &mut self,
        a: &mut dyn Endpoint,
        job: &TableJob<'_>,
        newest: Option<&Key>,
    ) -> Result<Dating> {
        let Some(newest) = newest.and_then(|version| Time::of(version)) else {
            return Ok(Dating::Past);
        };
        let present = self.present(a, job, newest)?;
        let is_ahead = |version: &Key| Time::of(version).is_some_and(|it| it.seconds() > present);
        let pending = job.kept.pending.iter().map(|pending| &pending.version);
        if pending.chain(&job.kept.mark).any(is_ahead) {
            return Ok(match newest {
                Time::Text(_) => Dating::PositionAhead,
                Time::Number(_) => Dating::Past,
            });
        }
        if newest.seconds() <= present {
            return Ok(Dating::Past);
        }
        let (mut last_past, mut first_ahead) = (None, i64::MAX);
        let plan = job.pair.plan_a();
        a.since(plan, job.kept.mark.as_deref(), false, &mut |_, row| {
            let version = plan.version_of(row)?;
            match version.as_deref().and_then(Time::of).map(Time::seconds) {
                Some(seconds) if seconds > present => first_ahead = first_ahead.min(seconds),
                Some(_) => last_past = last_past.take().max(version),
                None => {}
            }
            Ok(())
        })?;
        let before = last_past.as_ref().or(job.kept.mark.as_ref()).and_then(|it| Time::of(it));
        let has_jumped = before.is_some_and(|before| first_ahead - before.seconds() > MIN_JUMP);
        Ok(match newest {
            Time::Number(_) if !has_jumped => Dating::Past,
            Time::Number(_) | Time::Text(_) => Dating::Ahead(last_past),
        })
    }

    /// The latest time that the version column can rightly hold.
    fn present(&mut self, a: &mut dyn Endpoint, job: &TableJob<'_>, example: Time) -> Result<i64> {
        let now = match self.now {
            Some(now) => now,
            None => *self.now.insert(a.current_time()? as i64),
        };
        let plan = job.pair.plan_a();
        let column = plan.version.and_then(|at| job.pair.a.column(&plan.columns[at].name));
        let has_zone = column.is_some_and(|it| matches!(it.kind, Type::Timestamptz { .. }));
        if has_zone || matches!(example, Time::Number(_)) {
            return Ok(now);
        }
        Ok(now + self.zone_offset.get_or_init(local_zone_offset).max(&0))
    }
}

/// The seconds by which this machine's local time is ahead of UTC.
fn local_zone_offset() -> i64 {
    let sql = "SELECT unixepoch('now', 'localtime') - unixepoch('now')";
    let connection = rusqlite::Connection::open_in_memory();
    connection.and_then(|it| it.query_row(sql, [], |row| row.get(0))).unwrap_or(0)
}
