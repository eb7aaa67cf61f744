//! Reads JSON Lines, or an array of objects, for import.
//!
//! ```text
//! all of a key's values are …                type
//! integers, true (1) or false (0)            INTEGER
//! numbers that a double holds                REAL
//! strings, or objects and arrays as JSON     TEXT
//! of several of these kinds, or null         none, so that each value keeps its own
//! ```
//!
//! A number that would lose digits stays text, as in a CSV file. A key that an object lacks gets its column's default.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::io::BufRead;

use serde::de::{self, Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use syncline_base::change::ValueRef;
use syncline_base::codes;
use syncline_base::quoting::{self, printable};

use super::columns::{ColumnConverter, Destination, GuessedColumn, RowSource, same};
use super::input::{Input, ReadProgress, Text, TextFile};
use super::items::{InsertTarget, Packer};
use super::kinds::{Fit, ImportType, fit};
use super::objects::{Object, ObjectReader};
use super::records::{MAX_FIELDS, Malformed, TOO_MANY_FIELDS};
use crate::exit::{Exit, Failure};

pub(crate) struct JsonSource {
    objects: ObjectReader<Text>,
    sampled: Vec<KeySurvey>,
    /// Several objects are on one line, so their numbers identify refused rows.
    shares_lines: bool,
    whole_file: Option<TextFile>,
    meter: ReadProgress,
}

impl JsonSource {
    pub fn open(mut input: Input) -> Result<JsonSource, Failure> {
        let sampled = survey(&input.sample[..])?;
        let shares_lines = shares_lines(&input.sample);
        let (whole_file, meter) = (input.whole.take(), input.meter.clone());
        Ok(JsonSource {
            objects: ObjectReader::new(input.into_text()),
            sampled,
            shares_lines,
            whole_file,
            meter,
        })
    }

    /// Reads a file to its end if the sample lacks the key.
    fn has_key(&self, name: &str) -> Result<bool, Failure> {
        let is_among = |keys: &[KeySurvey]| keys.iter().any(|key| same(&key.name, name));
        match &self.whole_file {
            Some(file) if !is_among(&self.sampled) => {
                Ok(is_among(&survey(Input::open(file)?.into_text())?))
            }
            _ => Ok(is_among(&self.sampled)),
        }
    }
}

impl RowSource for JsonSource {
    fn guess_columns(&mut self, announce: &mut dyn FnMut()) -> Result<Vec<GuessedColumn>, Failure> {
        if let Some(file) = &self.whole_file {
            announce();
            self.sampled = survey(Input::open(file)?.into_text())?;
        }
        refuse_wrapper(&self.sampled)?;
        if self.sampled.is_empty() {
            if let Some(object) = self.objects.next()? {
                members(&object)?;
                refuse_wrapper(&survey(object.text.as_bytes())?)?;
            }
            let message =
                "the file begins with no object that has a key, so the table would have no columns";
            return Err(Failure::new(
                Exit::Usage,
                codes::IMPORT_MALFORMED,
                message,
                "create the table first",
            ));
        }
        Ok(self.sampled.iter().map(|key| (key.name.clone(), key.declared())).collect())
    }

    fn feed(
        mut self: Box<Self>,
        to: &Destination,
        packer: &mut Packer,
    ) -> Result<Vec<String>, Failure> {
        let mut cells = Vec::from_iter(to.columns.iter().map(|column| to.converter(column)));
        let names = cells.iter().map(|cell| cell.column.to_ascii_lowercase());
        let index_of: HashMap<String, usize> = names.zip(0..).collect();
        // Consecutive objects with the same keys share a statement.
        let mut shape: Option<(Vec<usize>, InsertTarget)> = None;
        let mut rowid = None;
        if let Some(index) = cells.iter().position(|cell| cell.is_rowid) {
            rowid = Some((
                index,
                if self.has_key(&cells[index].column)? { Rowids::Given } else { Rowids::Unknown },
            ));
        }
        let (unit, mut number) = (if self.shares_lines { "object" } else { "line" }, 0);
        while let Some(object) = self.objects.next()? {
            number += 1;
            let mut row = Vec::new();
            for (key, value) in members(&object)? {
                let index = index_of.get(&key.to_ascii_lowercase());
                row.push((*index.ok_or_else(|| no_column(to, &key, object.line))?, value));
            }
            row.sort_unstable_by_key(|(index, _)| *index);
            let present = Vec::from_iter(row.iter().map(|(index, _)| *index));
            if let Some((index, rowids)) = &mut rowid {
                rowids
                    .see(present.contains(index), object.line)
                    .map_err(|line| cells[*index].no_key(line))?;
            }
            if shape.as_ref().is_none_or(|(columns, _)| *columns != present) {
                let goal = insert_target(to, &present, unit, object.line)?;
                shape = Some((present, goal));
            }
            let mut values = Vec::with_capacity(row.len());
            for (index, value) in &row {
                values.push(value.stored_in(&mut cells[*index], object.line)?);
            }
            self.meter.advance(object.size);
            let place = if self.shares_lines { number } else { object.line };
            packer.row(&shape.as_ref().expect("it was set above").1, &values, place)?;
        }
        Ok(cells.iter().filter_map(ColumnConverter::note).collect())
    }
}

/// An API's answer has one object around its rows. But so has a single order around its items, so the user must choose.
fn refuse_wrapper(keys: &[KeySurvey]) -> Result<(), Failure> {
    let Some(key) = keys.iter().find(|key| key.may_hold_all_rows) else { return Ok(()) };
    let name = printable(&key.name);
    let message =
        format!("the file is a single object with a list under {name:?}, and would become one row");
    let jq = quoting::command("jq {}", &[&format!(".{}", serde_json::Value::from(name))]);
    let hint = format!(
        "extract the list of rows, as with `{jq} FILE`, and pipe it into --jsonl -; for one row, put the object in [ ]"
    );
    Err(Failure::new(Exit::Usage, codes::IMPORT_MALFORMED, &message, &hint))
}

/// Either all objects have the INTEGER PRIMARY KEY or none has, because a generated key could collide with a later row.
#[derive(Clone, Copy)]
enum Rowids {
    Unknown,
    Given,
    /// With the line of the first such object.
    Generated(u64),
}

impl Rowids {
    /// The error is the line of an object that lacks its key.
    fn see(&mut self, has_key: bool, line: u64) -> Result<(), u64> {
        match (*self, has_key) {
            (Rowids::Unknown, true) => *self = Rowids::Given,
            (Rowids::Unknown, false) => *self = Rowids::Generated(line),
            (Rowids::Given, false) => return Err(line),
            (Rowids::Generated(first), true) => return Err(first),
            (Rowids::Given, true) | (Rowids::Generated(_), false) => {}
        }
        Ok(())
    }
}

fn shares_lines(sample: &[u8]) -> bool {
    let mut objects = ObjectReader::new(sample);
    let mut next_line = || Some(objects.next().ok()??.line);
    next_line().is_some_and(|first| next_line() == Some(first))
}

/// The INSERT for the columns at these sorted places.
fn insert_target(
    to: &Destination,
    present: &[usize],
    unit: &'static str,
    line: u64,
) -> Result<InsertTarget, Failure> {
    let names = Vec::from_iter(present.iter().map(|index| to.columns[*index].name.clone()));
    let malformed =
        |what: String, hint: &'static str| Err(Malformed { line, what, hint: hint.into() }.into());
    if let Some(pair) = names.windows(2).find(|pair| pair[0] == pair[1]) {
        return malformed(format!("has the key {} twice", pair[0]), "column names ignore case");
    }
    if names.is_empty() {
        return malformed(
            "has an object without keys".into(),
            "remove it, or give it a key with null",
        );
    }
    Ok(InsertTarget::new(&to.table, &names, unit))
}

fn no_column(to: &Destination, key: &str, line: u64) -> Failure {
    let message = format!("line {line}: the table {} has no column {}", to.table, printable(key));
    let hint = format!(
        "it has {}; add the column with ALTER TABLE, and run the same command again",
        to.column_names()
    );
    Failure::new(Exit::Usage, codes::IMPORT_COLUMNS, &message, &hint)
}

enum JsonValue<'a> {
    Null,
    /// Its spelling, and its value unless that would lose digits.
    Number(&'a str, Option<ValueRef<'static>>),
    String(String),
    /// An object or an array.
    Nested(&'a str),
}

impl<'a> JsonValue<'a> {
    fn of(text: &'a str) -> serde_json::Result<JsonValue<'a>> {
        Ok(match text.as_bytes()[0] {
            b'n' => JsonValue::Null,
            b't' => JsonValue::Number("1", Some(ValueRef::Integer(1))),
            b'f' => JsonValue::Number("0", Some(ValueRef::Integer(0))),
            b'"' => JsonValue::String(serde_json::from_str(text)?),
            b'{' | b'[' => JsonValue::Nested(text),
            _ => JsonValue::Number(text, exact_number(text)),
        })
    }

    fn stored_in(&self, cell: &mut ColumnConverter, line: u64) -> Result<ValueRef<'_>, Failure> {
        match self {
            JsonValue::Null if cell.is_rowid => Err(cell.no_key(line)),
            JsonValue::Null => Ok(ValueRef::Null),
            JsonValue::Number(_, Some(number))
                if cell.is_untyped || cell.kind == ImportType::Integer =>
            {
                Ok(*number)
            }
            JsonValue::Number(text, _) | JsonValue::Nested(text) => cell.value(text, line),
            JsonValue::String(text) => cell.value(text, line),
        }
    }
}

fn exact_number(text: &str) -> Option<ValueRef<'static>> {
    if let Fit::Integer(integer) = fit(ImportType::Integer, text, None) {
        return Some(ValueRef::Integer(integer));
    }
    match fit(ImportType::Real, text, None) {
        Fit::Real(real) => Some(ValueRef::Real(real)),
        _ => None,
    }
}

/// An object's keys and values in their order. A map would hide a key that occurs twice.
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            if self.0.len() == MAX_FIELDS {
                return Err(de::Error::custom(format_args!("it {TOO_MANY_FIELDS}")));
            }
            self.0.push(member);
        }
        Ok(self)
    }
}

fn members<'a>(object: &Object<'a>) -> Result<Vec<(String, JsonValue<'a>)>, Malformed> {
    let parsed = serde_json::from_str(object.text).and_then(|Members(members)| {
        members.into_iter().map(|(key, raw)| Ok((key, JsonValue::of(raw.get())?))).collect()
    });
    parsed.map_err(|error| {
        // Its position counts no white space.
        let error = error.to_string();
        let why = error.rsplit_once(" at line ").map_or(&*error, |(why, _)| why);
        let hint = "JSON has double quotes, and no NaN, comments or trailing commas".into();
        Malformed { line: object.line, what: format!("begins an invalid object: {why}"), hint }
    })
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Seen {
    Integer,
    /// An integer that a double does not hold.
    WideInteger,
    Real,
    Text,
}

/// A key, and the kinds of its values.
struct KeySurvey {
    name: String,
    seen: HashSet<Seen>,
    /// The text is one object, and this key has a list of objects or of arrays.
    may_hold_all_rows: bool,
}

impl KeySurvey {
    fn see(&mut self, value: &JsonValue<'_>) {
        self.seen.extend(match value {
            JsonValue::Null => None,
            JsonValue::Number(_, Some(ValueRef::Integer(n))) if n.unsigned_abs() >= 1 << 53 => {
                Some(Seen::WideInteger)
            }
            JsonValue::Number(_, Some(ValueRef::Integer(_))) => Some(Seen::Integer),
            JsonValue::Number(_, Some(_)) => Some(Seen::Real),
            JsonValue::Number(_, None) | JsonValue::String(_) | JsonValue::Nested(_) => {
                Some(Seen::Text)
            }
        });
    }

    fn declared(&self) -> &'static str {
        let has_only =
            |kinds: &[Seen]| !self.seen.is_empty() && self.seen.iter().all(|it| kinds.contains(it));
        match () {
            () if has_only(&[Seen::Integer, Seen::WideInteger]) => "INTEGER",
            () if has_only(&[Seen::Integer, Seen::Real]) => "REAL",
            () if has_only(&[Seen::Text]) => "TEXT",
            () => "",
        }
    }
}

/// The keys in the order of their first use. A malformed object ends the survey, and the import reports it in its turn.
fn survey(text: impl BufRead) -> Result<Vec<KeySurvey>, Failure> {
    let mut objects = ObjectReader::new(text);
    let mut keys: Vec<KeySurvey> = Vec::new();
    let mut index_of = HashMap::new();
    let mut count = 0;
    while let Ok(Some(object)) = objects.next() {
        let Ok(members) = members(&object) else { break };
        count += 1;
        let is_outermost = count == 1 && !object.is_element;
        for (name, value) in members {
            let index = *index_of.entry(name.to_ascii_lowercase()).or_insert(keys.len());
            if index == MAX_FIELDS {
                let message = "the objects have more than 32,767 different keys";
                return Err(Failure::new(
                    Exit::Usage,
                    codes::IMPORT_COLUMNS,
                    message,
                    "each key becomes a column",
                ));
            }
            if index == keys.len() {
                keys.push(KeySurvey { name, seen: HashSet::new(), may_hold_all_rows: false });
            }
            keys[index].see(&value);
            keys[index].may_hold_all_rows = is_outermost
                && matches!(value, JsonValue::Nested(text) if text.contains("[{") || text.starts_with("[["));
        }
    }
    for key in &mut keys {
        key.may_hold_all_rows &= count == 1;
    }
    Ok(keys)
}
