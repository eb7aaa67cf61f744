//! Everything that two copies hold, row by row.

use std::collections::BTreeMap;
use std::fmt;

use super::answers::{Answer, Row};
use super::catalogue::{Catalogue, QUERIES, Reading, is_virtual, visible};

/// What a program showed that should not be.
#[derive(Debug, Clone)]
pub struct Finding {
    /// A program that was made smaller must still show the same kind.
    pub kind: String,
    pub lines: Vec<String>,
}

impl Finding {
    pub fn new(kind: impl Into<String>, line: impl Into<String>) -> Finding {
        Finding { kind: kind.into(), lines: vec![line.into()] }
    }

    /// Of a kind of its own for each reason, whatever names and numbers are in it.
    pub fn because(kind: impl Into<String>, reason: &str) -> Finding {
        let is_same = |word: &&str| word.bytes().all(|b| b.is_ascii_lowercase());
        let words: Vec<&str> = reason.split(' ').filter(is_same).collect();
        Finding::new(format!("{}: {}", kind.into(), words.join(" ")), reason)
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.kind)?;
        self.lines.iter().try_for_each(|line| writeln!(f, "    {line}"))
    }
}

/// The schema and all rows of one copy.
pub struct Contents {
    schema: Vec<Row>,
    pub rows: BTreeMap<String, Vec<Row>>,
}

/// What must be asked to get the [`Contents`].
pub fn questions(readings: &[Reading]) -> Vec<String> {
    let readings = readings.iter().map(|reading| reading.sql.clone());
    [QUERIES[0].to_owned()].into_iter().chain(readings).collect()
}

impl Contents {
    pub fn new(readings: &[Reading], answers: Vec<Answer>) -> Result<Contents, String> {
        let mut answers = answers.into_iter();
        let schema = visible(answers.next().unwrap_or_else(|| Err("no answer".into()))?);
        let names = readings.iter().map(|reading| reading.name.clone());
        Ok(Contents { schema, rows: names.zip(answers.map(sorted)).collect() })
    }

    /// Full-text tables cut their segments where transactions end, which is elsewhere in plain SQLite.
    pub fn forget_segments(&mut self) {
        let virtual_tables: Vec<String> = self
            .schema
            .iter()
            .filter(|row| is_virtual(row[3].text()) && row[3].text().contains("fts"))
            .map(|row| format!("{}_", row[1].text()))
            .collect();
        let is_segment = |name: &str| {
            virtual_tables.iter().any(|v| name.starts_with(v)) && !name.ends_with("_content")
        };
        self.rows.retain(|name, _| !is_segment(name));
    }

    /// What differs, if anything: the first few lines of it.
    pub fn difference(&self, other: &Contents, here: &str, there: &str) -> Option<Finding> {
        if self.schema != other.schema {
            let lines = only_in_one(&self.schema, &other.schema, here, there);
            return Some(Finding { kind: format!("schema: {here} and {there}"), lines });
        }
        let mut lines = Vec::new();
        for (name, mine) in &self.rows {
            let Some(theirs) = other.rows.get(name).filter(|theirs| *theirs != mine) else {
                continue;
            };
            lines.push(format!(
                "{name}: {} rows at {here}, {} at {there}",
                mine.len(),
                theirs.len()
            ));
            lines.extend(only_in_one(mine, theirs, here, there));
        }
        lines.truncate(20);
        (!lines.is_empty()).then(|| Finding { kind: format!("rows: {here} and {there}"), lines })
    }
}

/// Sorted rows; the error, where a generated column cannot be computed.
fn sorted(answer: Answer) -> Vec<Row> {
    let mut rows = match answer {
        Err(error) if error.contains("no such table: main.sqlite_sequence") => Vec::new(),
        Err(error) => vec![vec![super::answers::Cell::Text(error)]],
        Ok(rows) => rows,
    };
    rows.sort();
    rows
}

/// Both are sorted.
fn only_in_one(a: &[Row], b: &[Row], here: &str, there: &str) -> Vec<String> {
    let mut lines = missing(a, b, here);
    lines.extend(missing(b, a, there));
    lines
}

fn missing(rows: &[Row], elsewhere: &[Row], name: &str) -> Vec<String> {
    let mut elsewhere = elsewhere.iter().peekable();
    let is_missing = |row: &&Row| {
        while elsewhere.next_if(|other| other < row).is_some() {}
        elsewhere.next_if(|other| other == row).is_none()
    };
    let missing = rows.iter().filter(is_missing).take(4);
    missing.map(|row| format!("  {name}: {row:?}")).collect()
}

/// The writer's schema, or why it cannot be read.
pub fn catalogue(answers: Vec<Answer>) -> Result<Catalogue, Finding> {
    Catalogue::new(answers).map_err(|error| Finding::new("the schema cannot be read", error))
}
