//! The date functions that Django's SQLite backend calls, which Django itself registers in Python.
//!
//! Dates, times and timestamps are text as Django stores it, and durations are microseconds. Text that is none of these
//! gives NULL. Time zones come from the program's own database, so that all copies compute the same.

use std::sync::LazyLock;

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{SignedDuration, Span};
use rusqlite::functions::Context;
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Error, Result};

use super::call::{PURE, failure, real, text};

const MICROS_A_SECOND: i128 = 1_000_000;
const MICROS_A_DAY: i128 = 86_400 * MICROS_A_SECOND;

pub(super) fn install(connection: &Connection) -> Result<()> {
    let add = |name: &str, arguments: i32, body: fn(&Context<'_>) -> Result<Option<Value>>| {
        connection.create_scalar_function(name, arguments, PURE, move |call| body(call))
    };
    add("django_date_extract", 2, extract)?;
    add("django_datetime_extract", 4, extract)?;
    add("django_time_extract", 2, |call| {
        time(call, 1).map(|time| field(&text(call, 0), on_any_day(time))).transpose()
    })?;
    add("django_date_trunc", 4, |call| {
        Ok(truncate(call, local(call, 1)?)?.map(|at| at.date().to_string().into()))
    })?;
    add("django_datetime_trunc", 4, |call| {
        Ok(truncate(call, local(call, 1)?)?.map(|at| timestamp_text(at).into()))
    })?;
    add("django_time_trunc", 4, |call| {
        let at = local(call, 1)?.or_else(|| time(call, 1).map(on_any_day));
        Ok(truncate(call, at)?.map(|at| time_text(at.time()).into()))
    })?;
    add("django_datetime_cast_date", 3, |call| {
        Ok(local(call, 0)?.map(|at| at.date().to_string().into()))
    })?;
    add("django_datetime_cast_time", 3, |call| {
        Ok(local(call, 0)?.map(|at| time_text(at.time()).into()))
    })?;
    add("django_time_diff", 2, |call| {
        let both = time(call, 0).zip(time(call, 1));
        Ok(both.map(|(later, earlier)| micros(later.duration_since(earlier))))
    })?;
    add("django_timestamp_diff", 2, |call| {
        let both = timestamp(call, 0).zip(timestamp(call, 1));
        Ok(both.map(|(later, earlier)| micros(later.duration_since(earlier))))
    })?;
    add("django_format_dtdelta", 3, calculate)
}

/// An argument, if it is given and is text.
fn string<'a>(call: &'a Context<'_>, index: usize) -> Option<&'a str> {
    if index < call.len() { call.get_raw(index).as_str().ok() } else { None }
}

fn parse_date(text: &str) -> Option<Date> {
    let mut parts = text.splitn(3, '-');
    Date::new(parts.next()?.parse().ok()?, parts.next()?.parse().ok()?, parts.next()?.parse().ok()?)
        .ok()
}

fn parse_time(text: &str) -> Option<Time> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let micros: i32 = format!("{fraction:0<6.6}").parse().ok()?;
    let mut parts = whole.splitn(3, ':').map(|part| part.parse().ok());
    Time::new(parts.next()??, parts.next()??, parts.next()??, micros * 1000).ok()
}

fn time(call: &Context<'_>, index: usize) -> Option<Time> {
    parse_time(string(call, index)?)
}

/// A date counts as its midnight. An offset at the end is ignored.
fn timestamp(call: &Context<'_>, index: usize) -> Option<DateTime> {
    let text = string(call, index)?;
    let (date, time) = text.split_once(' ').unwrap_or((text, "0:0:0"));
    Some(parse_date(date)?.to_datetime(parse_time(time.split(['+', '-']).next()?)?))
}

fn on_any_day(time: Time) -> DateTime {
    Date::ZERO.to_datetime(time)
}

/// The timestamp at `index`, converted to the zone that follows it from the zone that follows that.
fn local(call: &Context<'_>, index: usize) -> Result<Option<DateTime>> {
    let Some(at) = timestamp(call, index) else { return Ok(None) };
    let stored_zone = string(call, index + 2).unwrap_or("UTC");
    let Some(wanted) = string(call, index + 1).filter(|wanted| *wanted != stored_zone) else {
        return Ok(Some(at));
    };
    let (wanted_zone, offset) = split_offset(wanted);
    let at = at.checked_add(offset).map_err(out_of_range)?;
    if wanted_zone.is_empty() || wanted_zone == stored_zone {
        return Ok(Some(at));
    }
    let instant = zone(stored_zone)?.to_timestamp(at).map_err(out_of_range)?;
    Ok(Some(zone(wanted_zone)?.to_datetime(instant)))
}

/// Splits `UTC+05:30` or `-03`. One digit alone belongs to a name such as `Etc/GMT+5`.
fn split_offset(name: &str) -> (&str, SignedDuration) {
    let split = |(symbol, sign): (char, i32)| {
        let (zone, offset) = name.rsplit_once(symbol)?;
        let (hours, minutes) = offset.split_once(':').unwrap_or((offset, "0"));
        let time = Time::new(hours.parse().ok()?, minutes.parse().ok()?, 0, 0).ok()?;
        (offset.len() > 1).then(|| (zone, time.duration_since(Time::MIN) * sign))
    };
    [('+', 1), ('-', -1)].into_iter().find_map(split).unwrap_or((name, SignedDuration::ZERO))
}

fn zone(name: &str) -> Result<TimeZone> {
    static ZONES: LazyLock<TimeZoneDatabase> = LazyLock::new(TimeZoneDatabase::bundled);
    ZONES.get(name).map_err(|_| failure(format!("there is no time zone {name:.64}")))
}

fn out_of_range(_: impl Sized) -> Error {
    failure("the date or duration is out of range")
}

fn unknown_part(name: &str) -> Error {
    failure(format!("a date or time has no part {name:.64}"))
}

fn extract(call: &Context<'_>) -> Result<Option<Value>> {
    local(call, 1)?.map(|at| field(&text(call, 0), at)).transpose()
}

fn field(name: &str, at: DateTime) -> Result<Value> {
    Ok(match name {
        "year" => at.year().into(),
        "iso_year" => at.iso_week_date().year().into(),
        "quarter" => ((at.month() + 2) / 3).into(),
        "month" => at.month().into(),
        "week" => at.iso_week_date().week().into(),
        "day" => at.day().into(),
        "week_day" => at.weekday().to_sunday_one_offset().into(),
        "iso_week_day" => at.weekday().to_monday_one_offset().into(),
        "hour" => at.hour().into(),
        "minute" => at.minute().into(),
        "second" => at.second().into(),
        "microsecond" => (at.subsec_nanosecond() / 1000).into(),
        _ => return Err(unknown_part(name)),
    })
}

/// The start of the period that the first argument names.
fn truncate(call: &Context<'_>, at: Option<DateTime>) -> Result<Option<DateTime>> {
    let Some(at) = at else { return Ok(None) };
    let day = at.date();
    let since_monday = Span::new().days(day.weekday().to_monday_zero_offset());
    Ok(Some(match &*text(call, 0) {
        "year" => day.first_of_year().into(),
        "quarter" => jiff::civil::date(day.year(), day.month() - (day.month() - 1) % 3, 1).into(),
        "month" => day.first_of_month().into(),
        "week" => day.checked_sub(since_monday).map_err(out_of_range)?.into(),
        "day" => day.into(),
        "hour" => day.at(at.hour(), 0, 0, 0),
        "minute" => day.at(at.hour(), at.minute(), 0, 0),
        "second" => day.at(at.hour(), at.minute(), at.second(), 0),
        other => return Err(unknown_part(other)),
    }))
}

/// One side of a sum or difference.
enum Operand {
    Micros(i128),
    Day(Date),
    Timestamp(DateTime),
}

fn operand(call: &Context<'_>, index: usize) -> Option<Operand> {
    if let ValueRef::Integer(micros) = call.get_raw(index) {
        return Some(Operand::Micros(micros.into()));
    }
    let at = timestamp(call, index)?;
    let has_time = string(call, index)?.contains(' ');
    Some(if has_time { Operand::Timestamp(at) } else { Operand::Day(at.date()) })
}

/// The arguments are an operator and its two operands.
fn calculate(call: &Context<'_>) -> Result<Option<Value>> {
    if (0..3).any(|index| call.get_raw(index) == ValueRef::Null) {
        return Ok(None);
    }
    let sign = match (text(call, 0).trim(), call.get_raw(1), call.get_raw(2)) {
        ("+", ..) => 1,
        ("-", ..) => -1,
        ("*", ValueRef::Integer(left), ValueRef::Integer(right)) => {
            return Ok(Some(left.checked_mul(right).ok_or(()).map_err(out_of_range)?.into()));
        }
        ("*", ..) => return Ok(Some((real(call, 1)? * real(call, 2)?).into())),
        _ if real(call, 2)? == 0.0 => return Err(failure("division by zero")),
        _ => return Ok(Some((real(call, 1)? / real(call, 2)?).into())),
    };
    let both = operand(call, 1).zip(operand(call, 2));
    both.map(|(left, right)| sum(left, sign, right).map(Value::Text)).transpose()
}

fn sum(left: Operand, sign: i128, right: Operand) -> Result<String> {
    use Operand::{Day, Micros, Timestamp};
    let shift = |at: DateTime, micros: i128| {
        at.checked_add(SignedDuration::from_nanos_i128(micros * 1000)).map_err(out_of_range)
    };
    Ok(match (left, sign, right) {
        (Micros(left), _, Micros(right)) => duration_text(left + sign * right),
        (Timestamp(at), _, Micros(by)) | (Micros(by), 1, Timestamp(at)) => {
            timestamp_text(shift(at, sign * by)?)
        }
        // A date moves by whole days.
        (Day(day), _, Micros(by)) | (Micros(by), 1, Day(day)) => {
            let days = sign * by.div_euclid(MICROS_A_DAY);
            shift(day.into(), days * MICROS_A_DAY)?.date().to_string()
        }
        (Timestamp(later), -1, Timestamp(earlier)) => {
            duration_text(later.duration_since(earlier).as_micros())
        }
        (Day(later), -1, Day(earlier)) => duration_text(later.duration_since(earlier).as_micros()),
        _ => return Err(failure("these dates cannot be added or subtracted")),
    })
}

fn micros(duration: SignedDuration) -> Value {
    Value::Integer(duration.as_micros() as i64)
}

/// Python writes six digits of a second's fraction, or none.
fn fraction_text(micros: i128) -> String {
    if micros == 0 { String::new() } else { format!(".{micros:06}") }
}

fn time_text(time: Time) -> String {
    let fraction = fraction_text(i128::from(time.subsec_nanosecond()) / 1000);
    format!("{:02}:{:02}:{:02}{fraction}", time.hour(), time.minute(), time.second())
}

fn timestamp_text(at: DateTime) -> String {
    format!("{} {}", at.date(), time_text(at.time()))
}

/// As Python writes a `timedelta`: only the days can be negative.
fn duration_text(micros: i128) -> String {
    let days = match micros.div_euclid(MICROS_A_DAY) {
        0 => String::new(),
        days @ (1 | -1) => format!("{days} day, "),
        days => format!("{days} days, "),
    };
    let seconds = micros.rem_euclid(MICROS_A_DAY) / MICROS_A_SECOND;
    let fraction = fraction_text(micros.rem_euclid(MICROS_A_SECOND));
    format!("{days}{}:{:02}:{:02}{fraction}", seconds / 3600, seconds / 60 % 60, seconds % 60)
}
