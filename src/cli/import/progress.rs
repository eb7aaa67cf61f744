//! The progress and summary output of an import.

use std::sync::Arc;

use serde_json::json;

use super::super::comparison::{Progress, counted, number};
use super::super::exit::Failure;
use super::super::output::{note, print_line};
use super::items::{ImportCheckpoint, Packed, StatementOrigin};

/// Returns the fraction of the source that was read, if known.
pub type FractionRead = Box<dyn Fn() -> Option<f64>>;

/// Formats the percentage and the remaining time. Below 1% there is no useful estimate.
fn left(part: f64, seconds: f64) -> Option<String> {
    let left = seconds * (1.0 - part) / part;
    (part >= 0.01).then(|| format!(", {:.0} %, {left:.0} s left", part * 100.0))
}

pub struct ImportProgress {
    json: bool,
    progress: Progress,
    part: FractionRead,
    resume: ImportCheckpoint,
    rows: u64,
    table: Option<Arc<str>>,
}

impl ImportProgress {
    pub fn new(json: bool, part: FractionRead, resume: ImportCheckpoint) -> ImportProgress {
        if resume.rows > 0 && !json {
            note(format_args!(
                "{} already imported; resuming from there",
                counted(resume.rows as usize, "row")
            ));
        }
        ImportProgress { json, progress: Progress::new(json), part, resume, rows: 0, table: None }
    }

    /// Records a committed transaction.
    pub fn committed(&mut self, packed: &Packed) {
        self.rows += packed.to.rows - packed.from.rows;
        if let Some(StatementOrigin::Rows(goal, ..)) = packed.about.last() {
            self.table = Some(goal.table.clone());
        }
        self.progress.status(&self.line());
    }

    fn line(&self) -> String {
        let seconds = self.progress.began().elapsed().as_secs_f64().max(0.001);
        let rate = self.rows as f64 / seconds;
        let table = self.table.as_deref().unwrap_or("schema");
        let done = (self.part)().and_then(|part| left(part, seconds));
        format!(
            "{table}: {}, {}/s{}",
            counted((self.resume.rows + self.rows) as usize, "row"),
            number(rate as u64),
            done.unwrap_or_default()
        )
    }

    /// Erases the progress line.
    pub fn clear(&mut self) {
        self.progress.clear();
    }

    /// Prints the summary.
    pub fn done(&self, end: ImportCheckpoint, notes: &[String]) -> Result<(), Failure> {
        let seconds = self.progress.began().elapsed().as_secs_f64();
        let rate = (self.rows as f64 / seconds.max(0.001)) as u64;
        if self.json {
            for note in notes {
                print_line(json!({"type": "note", "note": note}))?;
            }
            print_line(json!({
                "type": "summary", "rows": end.rows, "rows_before": self.resume.rows,
                "seconds": seconds, "rows_per_second": rate,
            }))?;
            return Ok(());
        }
        notes.iter().for_each(|text| note(format_args!("note: {text}")));
        let (rows, rate) = (counted(end.rows as usize, "row"), number(rate));
        Ok(print_line(format_args!("{rows} imported, {seconds:.1} s, {rate} rows/s"))?)
    }
}

#[cfg(test)]
mod tests {
    use super::left;

    #[test]
    fn little_that_is_done_tells_nothing_of_the_rest() {
        for (part, describe_refusal) in [
            (0.0, None),
            (0.0099, None),
            (0.01, Some(", 1 %, 198 s left")),
            (1.0, Some(", 100 %, 0 s left")),
        ] {
            assert_eq!(left(part, 2.0).as_deref(), describe_refusal, "{part}");
        }
    }
}
