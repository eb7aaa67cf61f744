use std::path::Path;

use super::markdown::EXCERPT_START;
use super::selection::{Choice, POSTGRESQL, RQLITE, SECTIONS};
use super::*;

/// Every row that the page needs, with the ratio 0.1 natively and 10 with the delay.
fn rows() -> String {
    let mut rows = String::from("| facts: fsync, + 3 ms | 3 ms | | | |\n");
    for fact in "commit build cores processor memory fsync baselines samples".split(' ') {
        rows += &format!("| facts: {fact} | some | | | |\n");
    }
    for Choice { pattern, baseline, .. } in SECTIONS.iter().flat_map(|section| section.choices) {
        let name = pattern.replace('*', "1,234");
        rows += &format!("| {name}, native | 4/s | 40/s {baseline} | 0.10 | \"a\", b |\n");
        rows += &format!("| {name}, + 3 ms | 20/s | 2/s {baseline} | 10.00 | |\n");
    }
    rows
}

fn texts(rows: &str) -> Result<[String; 3]> {
    let readme = format!("before\n\n{EXCERPT_START} |\n| stale |\n\nafter\n");
    Ok(generate(&Results::from_rows(rows)?, &readme)?.map(|(_, text)| text))
}

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)).unwrap()
}

#[test]
fn the_csv_file_keeps_every_cell() {
    let results = Results::from_rows(&rows()).unwrap();
    assert_eq!(Results::from_csv(&results.to_csv().unwrap()).unwrap(), results);
}

#[test]
fn a_malformed_row_is_refused() {
    for row in ["| a | 1 | 1 | 1.00 | ≥ 0.95 | |", "| a | 1 | 0 | inf | |", "| a | 1 |", "a"] {
        assert!(Results::from_rows(row).is_err(), "{row}");
    }
}

#[test]
fn a_line_has_its_size_and_both_ratios() {
    let [page, chart, _] = texts(&rows()).unwrap();
    assert!(page.contains(
        "| `import` of 1,234 rows of CSV | 4/s | 40/s plain SQLite | 0.10 | 20/s | 10.00 |"
    ));
    // A tenth and ten times are equally long, on opposite sides.
    assert!(chart.contains("<rect x='630' y='93' width='130'"), "{chart}");
    assert!(chart.contains("<rect x='760' y='104' width='130'"), "{chart}");
}

#[test]
fn missing_and_ambiguous_rows_are_all_named() {
    let rows = rows().replace("64 at once, + 3 ms", "renamed")
        + "| import: 5 flights of 19 columns | 1/s | plain SQLite | | |";
    assert_eq!(
        texts(&rows).unwrap_err().to_string(),
        "0 rows match \"http: inserts, 64 at once, + 3 ms\"\n\
         2 rows match \"import: * flights of 19 columns, native\""
    );
}

#[test]
fn the_lowest_ratio_is_shown_although_it_is_not_selected() {
    let [page, _, _] = texts(&(rows() + "| obscure, + 3 ms | 1/s | 99/s | 0.01 | |")).unwrap();
    assert!(page.contains("| obscure, + 3 ms for each fsync | 1/s | 99/s | 0.01 |"), "{page}");
}

#[test]
fn the_readme_shows_plain_rates_and_medians() {
    let rows =
        rows().replace("write, native | 4/s | 40/s  | 0.10", "write, native | p50 7 max 9 ms | |");
    let [_, _, readme] = texts(&rows).unwrap();
    assert!(readme.contains("\n| durable inserts, 1 client | 4/s | 0.10 | 0.10 |\n"), "{readme}");
    assert!(readme.ends_with(" the leader dies | 7 ms |  |  |\n\nafter\n"), "{readme}");
    assert!(readme.starts_with("before\n\n|") && !readme.contains("stale"), "{readme}");
}

#[test]
fn a_run_without_rqlite_has_no_figures_for_it() {
    let others: Vec<_> =
        rows().lines().filter(|it| !it.contains(RQLITE)).map(String::from).collect();
    let [page, _, readme] = texts(&others.join("\n")).unwrap();
    assert!(!page.contains(RQLITE), "{page}");
    assert!(readme.contains("\n| durable inserts, 1 client | 4/s | 0.10 |  |\n"), "{readme}");
}

#[test]
fn the_readme_compares_with_its_peers_and_shows_a_loss() {
    let results = Results::from_csv(read(CSV).as_bytes()).unwrap();
    let tables = selection::tables(&results).unwrap();
    let lines = tables.iter().flat_map(|table| &table.lines);
    let shown: Vec<_> = lines.filter(|line| line.readme_title.is_some()).collect();
    for line in &shown {
        let is_alone = line.native.baseline.is_empty();
        assert!(is_alone || [POSTGRESQL, RQLITE].contains(&line.baseline), "{}", line.title);
    }
    assert!(shown.iter().any(|line| line.baseline == RQLITE), "run with BENCH_RQLITED");
    assert!(shown.iter().any(|line| line.native.ratio.is_some_and(|ratio| ratio < 1.0)));
}

#[test]
fn the_published_files_agree_with_the_results() {
    let results = Results::from_csv(read(CSV).as_bytes()).unwrap();
    for (path, text) in generate(&results, &read(README)).unwrap() {
        assert_eq!(read(path), text, "run `cargo run -p syncline-bench --example bench page`");
    }
}
