//! The progress and summary output of an import.

use serde_json::json;

use super::super::comparison::{Progress, counted, number};
use super::super::exit::Failure;
use super::super::output::{note, print_line};
use crate::import::Observer;

/// Formats the percentage and the remaining time. Below 1% there is no useful estimate.
fn left(part: f64, seconds: f64) -> Option<String> {
    let left = seconds * (1.0 - part) / part;
    (part >= 0.01).then(|| format!(", {:.0} %, {left:.0} s left", part * 100.0))
}

pub(crate) struct ImportProgress {
    json: bool,
    progress: Progress,
    /// The rows of earlier runs.
    rows_before: u64,
}

impl ImportProgress {
    pub fn new(json: bool) -> ImportProgress {
        ImportProgress { json, progress: Progress::new(json), rows_before: 0 }
    }

    /// The seconds since the first row was read, and the rows per second.
    fn pace(&self, rows: u64) -> (f64, u64) {
        let seconds = self.progress.began().elapsed().as_secs_f64().max(0.001);
        (seconds, ((rows - self.rows_before) as f64 / seconds) as u64)
    }
}

impl Observer for ImportProgress {
    fn note(&mut self, text: &str) {
        note(format_args!("note: {text}"));
    }

    fn survey(&mut self) {
        if !self.json {
            note("reading the whole file first, to choose the columns' types");
        }
    }

    fn begin(&mut self, rows_before: u64) {
        if rows_before > 0 && !self.json {
            let rows = counted(rows_before as usize, "row");
            note(format_args!("{rows} already imported; resuming from there"));
        }
        *self = ImportProgress { rows_before, ..ImportProgress::new(self.json) };
    }

    fn committed(&mut self, table: Option<&str>, rows: u64, fraction: Option<f64>) {
        let (seconds, rate) = self.pace(rows);
        self.progress.status(&format!(
            "{}: {}, {}/s{}",
            table.unwrap_or("schema"),
            counted(rows as usize, "row"),
            number(rate),
            fraction.and_then(|part| left(part, seconds)).unwrap_or_default()
        ));
    }

    fn end(&mut self) {
        self.progress.clear();
    }

    fn succeeded(&mut self, rows: u64, notes: &[String]) -> Result<(), Failure> {
        let (seconds, rate) = self.pace(rows);
        if self.json {
            for note in notes {
                print_line(json!({"type": "note", "note": note}))?;
            }
            print_line(json!({
                "type": "summary", "rows": rows, "rows_before": self.rows_before,
                "seconds": seconds, "rows_per_second": rate,
            }))?;
            return Ok(());
        }
        notes.iter().for_each(|text| self.note(text));
        let (rows, rate) = (counted(rows as usize, "row"), number(rate));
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
