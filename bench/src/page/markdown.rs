//! The text of `bench/RESULTS.md`, and the README's excerpt of it.

use std::fmt::Write;

use super::results::{Fsync, Record, Results};
use super::selection::{Line, POSTGRESQL, RQLITE, Table};
use crate::Result;

/// The README's table begins with this text, and ends at the next empty line.
pub const EXCERPT_START: &str = "| [measured](bench/RESULTS.md)";
const COLUMNS: &str = "| Syncline | baseline | ratio |\n| --- | --: | --- | --: |";
const README_COLUMNS: &str =
    "| Syncline | ratio to PostgreSQL | ratio to rqlite |\n| --- | --: | --: | --: |";
const LOWEST_SHOWN: usize = 3;

const INTRODUCTION: &str = "\
<!-- Generated from results.csv by bench/src/page. -->
# Benchmarks

Syncline and each baseline take turns on the same machine. **A ratio above 1 means that Syncline is better.**
Most writes are measured twice: on the local disk (*native*), and with 3 ms added to every fsync, as on a network disk.

![The ratios of the tables below](results.svg)
";

pub fn page(results: &Results, tables: &[Table]) -> Result<String> {
    let mut text = String::from(INTRODUCTION);
    for Table { section, lines } in tables {
        writeln!(text, "\n## {}\n\n{}\n", section.title, section.introduction)?;
        writeln!(
            text,
            "| measured | Syncline | baseline | ratio | Syncline, + 3 ms | ratio, + 3 ms |"
        )?;
        writeln!(text, "| --- | --: | --- | --: | --: | --: |")?;
        for Line { title, native, delayed, .. } in lines {
            let ours = delayed.map_or("", |record| &record.ours);
            let ratio = delayed.map(Record::ratio_text).unwrap_or_default();
            writeln!(text, "{} {ours} | {ratio} |", row(title, native))?;
        }
    }
    Ok(text + &lowest(results)? + &method(results)?)
}

fn row(title: &str, record: &Record) -> String {
    format!("| {title} | {} | {} | {} |", record.ours, record.baseline, record.ratio_text())
}

fn full_name(record: &Record) -> String {
    match record.fsync {
        Fsync::Native => record.name.clone(),
        Fsync::Delayed => format!("{}, {} for each fsync", record.name, record.fsync.label()),
    }
}

fn lowest(results: &Results) -> Result<String> {
    let ranked = results.ranked();
    let mut text = format!(
        "\n## The lowest ratios\n\n\
         [results.csv](results.csv) has every figure of the run, including latencies, memory and the other presets.\n\
         Of its {} ratios, these are the lowest:\n\n| measured {COLUMNS}\n",
        ranked.len()
    );
    for record in ranked.iter().take(LOWEST_SHOWN) {
        writeln!(text, "{}", row(&full_name(record), record))?;
    }
    Ok(text)
}

fn fact<'a>(results: &'a Results, name: &str, fsync: Fsync) -> Result<&'a str> {
    Ok(&results.find(&format!("facts: {name}"), "", fsync)?.ours)
}

fn method(results: &Results) -> Result<String> {
    let native = |name| fact(results, name, Fsync::Native);
    Ok(format!(
        "
## Method

- **Build:** commit `{commit}`, {build}.
- **Machine:** {cores} cores ({processor}), {memory} of memory.
- **Disk:** appending and syncing 4 KiB takes {fsync} natively, and {delayed} with the delay.
- **Baselines:** {baselines}.

Most figures are the median of {samples}. All nodes, baselines and load generators share the cores and the disk,
and connect over loopback. A native ratio can move by a tenth or more between runs, and further between machines.
The delay does not reach etcd and Litestream, so this page compares with them only natively.

[Running the benchmarks](README.md) describes each workload, and how to repeat the run with `bench/run`.
",
        commit = native("commit")?,
        build = native("build")?,
        cores = native("cores")?,
        processor = native("processor")?,
        memory = native("memory")?,
        fsync = native("fsync")?,
        delayed = fact(results, "fsync", Fsync::Delayed)?,
        baselines = native("baselines")?,
        samples = native("samples")?,
    ))
}

/// Returns `readme` with its table replaced.
pub fn readme(readme: &str, results: &Results, tables: &[Table]) -> Result<String> {
    let (before, rest) = readme.split_once(EXCERPT_START).ok_or("the README has no table")?;
    let (_, after) = rest.split_once("\n\n").ok_or("nothing follows the README's table")?;
    let cores = fact(results, "cores", Fsync::Native)?;
    let mut text = format!("{before}{EXCERPT_START} on {cores} cores {README_COLUMNS}\n");
    let lines = || tables.iter().flat_map(|table| &table.lines);
    for line in lines().filter(|line| line.baseline != RQLITE) {
        let Some(title) = line.readme_title else { continue };
        let ratio_to = |baseline| {
            let pair = lines().find(|it| it.readme_title == Some(title) && it.baseline == baseline);
            pair.map(|it| it.native.ratio_text()).unwrap_or_default()
        };
        let ours = figure(&line.native.ours);
        writeln!(text, "| {title} | {ours} | {} | {} |", ratio_to(POSTGRESQL), ratio_to(RQLITE))?;
    }
    Ok(format!("{text}\n{after}"))
}

/// A cell's rate, or its median without the other quantiles.
fn figure(cell: &str) -> String {
    let words: Vec<&str> = cell.split_whitespace().collect();
    match words[..] {
        ["p50", median, .., unit] => format!("{median} {unit}"),
        [rate, ..] => rate.to_owned(),
        [] => String::new(),
    }
}
