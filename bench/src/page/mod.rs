//! Publishes the results of one run.
//!
//! All rows go to `bench/results.csv`, including the facts about the build and the machine. The page, its chart and the
//! README's table are generated from that file alone, so you can change their wording without measuring again.

mod chart;
mod markdown;
mod results;
mod selection;
#[cfg(test)]
mod tests;

use std::fs;
use std::path::PathBuf;

use self::results::Results;
use crate::Result;

const CSV: &str = "bench/results.csv";
const README: &str = "README.md";

/// What to publish, and where.
#[derive(clap::Args)]
pub struct Args {
    /// Files with the rows that the other commands have printed. They replace `bench/results.csv`.
    rows: Vec<PathBuf>,
    /// The folder that has `README.md` and `bench`.
    #[arg(long, default_value = ".")]
    root: PathBuf,
}

/// The `page` command.
pub fn run(Args { rows, root }: &Args) -> Result<()> {
    if !rows.is_empty() {
        let text = rows.iter().map(fs::read_to_string).collect::<Result<String, _>>()?;
        fs::write(root.join(CSV), Results::from_rows(&text)?.to_csv()?)?;
    }
    let csv = fs::read(root.join(CSV)).map_err(|error| format!("{CSV}: {error}"))?;
    let readme = fs::read_to_string(root.join(README))?;
    for (path, text) in generate(&Results::from_csv(&csv)?, &readme)? {
        fs::write(root.join(path), text)?;
    }
    Ok(())
}

/// The path and text of each generated file.
fn generate(results: &Results, readme: &str) -> Result<[(&'static str, String); 3]> {
    let tables = selection::tables(results)?;
    Ok([
        ("bench/RESULTS.md", markdown::page(results, &tables)?),
        ("bench/results.svg", chart::render(&tables)?),
        (README, markdown::readme(readme, results, &tables)?),
    ])
}
