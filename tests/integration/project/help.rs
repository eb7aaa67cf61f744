//! `syncline help CODE` and `syncline help ALERT`.

use std::fs;

use saphyr::{LoadableYamlNode, Yaml};

use super::sources::{self, Source};
use crate::support::program::exit_and_text;
use crate::support::repository;

fn on_one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn entry(topic: &str) -> String {
    let (code, text) = exit_and_text(&["help", topic]);
    assert_eq!(code, 0, "{topic}: {text}");
    text
}

#[test]
fn every_code_has_the_entry_of_the_errors_page() {
    let page = fs::read_to_string(repository("docs/reference/errors.md")).unwrap();
    let rows: Vec<_> = page.lines().filter_map(|line| line.strip_prefix("| `")).collect();
    assert_eq!(rows.len(), syncline_base::codes::ALL.len());
    // One process for each code would take too long.
    for row in rows.into_iter().step_by(20) {
        let cells: Vec<_> = row.trim_end_matches(" |").split(" | ").collect();
        let [code, meaning, hint, retry] = cells[..] else { panic!("{row}") };
        let code = code.split('`').next().unwrap();
        let text = on_one_line(&entry(code));
        let expected = format!("{code}: {meaning} Next step: {hint} Retry: {retry};");
        assert!(text.starts_with(&expected), "{text}");
    }
}

#[test]
fn every_alert_names_its_entry_which_has_the_rule_and_the_instructions() {
    let rules = fs::read_to_string(repository("packaging/prometheus/syncline.rules.yml")).unwrap();
    let rules = Yaml::load_from_str(&rules).unwrap();
    for rule in rules[0]["groups"][0]["rules"].as_vec().unwrap() {
        let name = rule["alert"].as_str().unwrap();
        let annotation = |key: &str| rule["annotations"][key].as_str().unwrap();
        assert!(annotation("description").ends_with(&format!(" See `syncline help {name}`.")));

        let text = entry(name);
        let severity = rule["labels"]["severity"].as_str().unwrap();
        assert!(text.starts_with(&format!("{name} ({severity}): ")), "{text}");
        let duration = rule.as_mapping_get("for").and_then(Yaml::as_str);
        let delay = duration.map_or("at once".into(), |it| format!("after {it}"));
        let expression = on_one_line(rule["expr"].as_str().unwrap());
        assert!(text.contains(&format!("Fires {delay}:\n    {expression}\n")), "{text}");
        let heading = annotation("runbook").split_once('#').unwrap().1.replace('-', " ");
        assert!(text.to_lowercase().contains(&format!("\n{heading}\n---")), "{text}");
        for markup in ["{{", "](", "```", "<!--", "| ---"] {
            assert!(!text.contains(markup), "{markup} in\n{text}");
        }
    }
}

#[test]
fn a_topic_is_found_as_people_copy_or_type_it() {
    for (name, spellings) in [
        ("DISK_FULL", ["(DISK_FULL)", "disk_full", "disk-full"]),
        ("SynclineNodeDown", ["NodeDown", "synclinenodedown", "node_down"]),
    ] {
        for spelling in spellings {
            assert_eq!(entry(spelling), entry(name));
        }
    }
    for (typo, meant) in [("DISK_FUL", "DISK_FULL"), ("statsu", "status")] {
        let (code, text) = exit_and_text(&["help", typo]);
        assert!(code == 2 && text.contains(&format!("did you mean {meant}?")), "{text}");
    }
}

#[test]
fn help_on_commands_works_at_every_level() {
    let expected = exit_and_text(&["cluster", "status", "--help"]);
    assert_eq!(exit_and_text(&["help", "cluster", "status"]), expected);
    assert_eq!(exit_and_text(&["cluster", "help", "status"]), expected);
}

#[test]
fn a_code_with_a_procedure_prints_the_runbooks_section() {
    let text = entry("SQLITE_CORRUPT");
    assert!(text.contains("\nA disk copy is corrupt\n"), "{text}");
    assert!(!entry("JSON_INVALID").contains("\n---"));
}

/// An installed program has no `docs/` folder beside it.
#[test]
fn hints_name_entries_that_exist_and_no_pages() {
    let mut topics = 0;
    for Source { path, text } in sources::product() {
        if path.starts_with("crates/cli/src/cli/topic/") {
            continue;
        }
        let is_code = |line: &&str| !line.trim_start().starts_with("//") && !line.starts_with('#');
        for line in text.lines().filter(is_code) {
            let names_page = line.contains(" docs/") || line.contains("the runbook");
            assert!(!names_page, "{path}: {line}");
            for rest in line.split("`syncline help ").skip(1) {
                let topic = rest.split('`').next().unwrap();
                if !["COMMAND", "CODE", "ALERT"].contains(&topic) {
                    entry(topic);
                    topics += 1;
                }
            }
        }
    }
    assert!(topics >= 3, "{topics}");
}
