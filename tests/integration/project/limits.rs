//! The table of limits agrees with the reference pages that are generated from the code.

use std::collections::BTreeMap;
use std::fs;

use crate::support::repository;

/// One row of the table in `docs/reference/limits.md`.
struct Limit {
    value: String,
    setting: String,
    consequence: String,
}

/// The cells of a table's row, or none for any other line.
fn cells(line: &str) -> Vec<&str> {
    let Some(row) = line.strip_prefix('|') else { return Vec::new() };
    row.split_terminator('|').map(str::trim).collect()
}

fn documented_limits() -> Vec<Limit> {
    let page = fs::read_to_string(repository("docs/reference/limits.md")).unwrap();
    let mut limits = Vec::new();
    for line in page.lines().filter(|line| line.starts_with('|')).skip(2) {
        let [_, value, consequence] = cells(line)[..] else {
            panic!("expected three cells: {line}");
        };
        // A default is followed by its setting, as in "8 MiB (`limits.request`)".
        let (value, setting) = value.split_once(" (`").unwrap_or((value, ""));
        limits.push(Limit {
            value: value.into(),
            setting: setting.trim_end_matches(['`', ')']).into(),
            consequence: consequence.into(),
        });
    }
    limits
}

/// The default of each configuration key, by its full name. The reference is generated from the key table.
fn defaults() -> BTreeMap<String, String> {
    let reference = syncline_cli::config::reference();
    let mut defaults = BTreeMap::new();
    let mut section = "";
    for line in reference.lines() {
        if let Some(heading) = line.strip_prefix("## [") {
            section = heading.trim_end_matches(']');
        } else if let [key, _, default, ..] = cells(line)[..]
            && key.starts_with('`')
        {
            let name = format!("{section}.{}", key.trim_matches('`'));
            defaults.insert(name, default.trim_matches(['`', '"']).to_owned());
        }
    }
    defaults
}

#[test]
fn each_configurable_limit_shows_its_default() {
    let defaults = defaults();
    for Limit { value, setting, .. } in documented_limits() {
        if setting.is_empty() || setting.starts_with("--") {
            continue;
        }
        let as_configured =
            value.replace(" min", "m").replace(" days", "d").replace([' ', ','], "");
        assert_eq!(Some(&as_configured), defaults.get(&setting), "{setting}");
    }
}

#[test]
fn each_key_of_the_limits_section_has_a_row() {
    let limits = documented_limits();
    let keys: Vec<_> = defaults().into_keys().filter(|key| key.starts_with("limits.")).collect();
    assert!(!keys.is_empty(), "the configuration reference has no [limits]");
    for key in keys {
        assert!(limits.iter().any(|limit| limit.setting == key), "{key} has no row");
    }
}

#[test]
fn each_error_code_in_the_table_exists() {
    let reference = syncline_base::codes::reference();
    for limit in documented_limits() {
        for quoted in limit.consequence.split('`').skip(1).step_by(2) {
            let is_code = quoted.chars().all(|c| c.is_ascii_uppercase() || c == '_');
            // SQLite's own codes are passed through, and the reference does not list them all.
            if is_code && !quoted.starts_with("SQLITE_") {
                assert!(reference.contains(&format!("\n| `{quoted}` ")), "{quoted} is not a code");
            }
        }
    }
}
