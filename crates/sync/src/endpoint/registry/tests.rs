//! The registry's decisions, with the clock passed in.

use std::time::Duration;

use super::approval::WaitingChanges;
use super::ownership::{Claim, SourceIdentity, Verdict};
use super::record::{RoundOutcome, SiteRecord, SiteReport};
use super::syncs::{FinishedRound, TableProblem};

const GRANTED: Verdict = Verdict::Granted { compare_all: false };
const HOUR: Duration = Duration::from_secs(3600);

fn record() -> SiteRecord {
    SiteRecord::new("site=north".parse().unwrap())
}

fn refused() -> Verdict {
    Verdict::Refused { owner: "shop".into() }
}

/// All sources have one ID, like clones of a whole machine. Each instance runs one process.
fn claim(record: &mut SiteRecord, instance: &str, now: u64) -> Verdict {
    let source = SourceIdentity { name: "shop".into(), id: "1".into(), instance: instance.into() };
    let claim = Claim {
        source,
        process: instance.into(),
        selection_hash: 0,
        lease_seconds: 100,
        exited: Vec::new(),
    };
    record.ownership.claim(&claim, now)
}

fn finish(record: &mut SiteRecord, process: &str, round: FinishedRound, now: u64) {
    let outcome = RoundOutcome::Finished(round);
    record.report(
        &SiteReport {
            process: process.into(),
            selection: String::new(),
            lease_seconds: 0,
            outcome,
            release: "0.5.0".into(),
            waiting: Vec::new(),
        },
        now,
    );
}

#[test]
fn a_clone_stays_refused_while_the_original_is_offline() {
    let record = &mut record();
    assert_eq!(claim(record, "original", 0), GRANTED);
    assert!(matches!(claim(record, "clone", 10), Verdict::Wait { .. }));
    assert_eq!(claim(record, "original", 30), GRANTED);
    assert_eq!(claim(record, "clone", 9000), refused());
    assert_eq!(claim(record, "rebooted", 9001), GRANTED);
    assert_eq!(claim(record, "clone", 20_000), refused());
}

#[test]
fn after_a_power_loss_the_site_waits_only_for_its_lease() {
    let record = &mut record();
    claim(record, "first boot", 0);
    assert!(matches!(claim(record, "second boot", 99), Verdict::Wait { .. }));
    assert_eq!(claim(record, "second boot", 100), GRANTED);
    finish(record, "second boot", FinishedRound::default(), 101);
    assert!(problems(record, 101).is_empty());
}

#[test]
fn a_clone_that_finishes_its_round_late_makes_the_original_compare_again() {
    let record = &mut record();
    claim(record, "original", 0);
    assert_eq!(claim(record, "clone", 200), GRANTED);
    assert_eq!(claim(record, "original", 210), Verdict::Granted { compare_all: true });
    finish(
        record,
        "original",
        FinishedRound { compared_selection: Some(0), ..Default::default() },
        220,
    );
    assert_eq!(claim(record, "original", 225), GRANTED);
    finish(record, "clone", FinishedRound::default(), 230);
    assert_eq!(record.last_round(), Some(220));
    assert_eq!(claim(record, "original", 240), Verdict::Granted { compare_all: true });
}

fn problems(record: &SiteRecord, now: u64) -> Vec<String> {
    record.findings(now, HOUR).into_iter().map(|finding| finding.code).collect()
}

#[test]
fn only_a_recent_round_is_good_news() {
    let record = &mut record();
    claim(record, "a", 1000);
    assert_eq!(problems(record, 1000), ["overdue"]);
    finish(record, "a", FinishedRound::default(), 1000);
    assert!(problems(record, 4600).is_empty());
    assert_eq!(problems(record, 4601), ["overdue"]);
    assert_eq!(problems(record, 500), ["overdue"], "the round lies in the future");
}

#[test]
fn a_site_of_0_4_is_a_problem_until_a_later_release_reports() {
    let record = &mut record();
    claim(record, "a", 0);
    finish(record, "a", FinishedRound::default(), 0);
    // The record as a gateway writes it, and as the site itself does.
    for release in [Some("0.4.0".to_owned()), None] {
        record.release = release;
        assert_eq!(problems(record, 0), ["outdated"]);
        claim(record, "a", 0);
        finish(record, "a", FinishedRound::default(), 0);
        assert!(problems(record, 0).is_empty());
    }
}

#[test]
fn an_error_names_its_code_and_the_approval_that_it_waits_for() {
    let record = &mut record();
    claim(record, "a", 0);
    let report = SiteReport {
        process: "a".into(),
        selection: String::new(),
        lease_seconds: 0,
        outcome: RoundOutcome::Failed { code: "GUARD".into(), message: "too many".into() },
        release: "0.5.0".into(),
        waiting: vec![WaitingChanges { table: "orders".into(), rows: 9, deletes: 9, updates: 0 }],
    };
    record.report(&report, 0);
    let finding = record.findings(0, HOUR).remove(0);
    assert!(finding.what.contains("too many (GUARD)"), "{finding:?}");
    assert!(finding.hint.contains("`syncline help GUARD`"), "{finding:?}");
    assert!(finding.hint.contains("--approve"), "{finding:?}");
    record.approve(0);
    assert!(record.findings(0, HOUR)[0].hint.contains("are approved"));
}

#[test]
fn a_pause_names_its_table_and_the_approval_that_it_waits_for() {
    let record = &mut record();
    claim(record, "a", 0);
    let table = TableProblem {
        table: "orders".into(),
        held: 0,
        paused: true,
        reason: String::new(),
        unfilled: false,
    };
    finish(record, "a", FinishedRound { tables: vec![table], ..Default::default() }, 0);
    let finding = record.findings(0, HOUR).remove(0);
    assert!(finding.what.contains("orders") && !finding.hint.contains("--approve"), "{finding:?}");
    let waiting = WaitingChanges { table: "orders".into(), rows: 9, deletes: 9, updates: 0 };
    record.questions.record("", "a", &[waiting]);
    assert!(record.findings(0, HOUR)[0].hint.contains("--approve"));
}

#[test]
fn a_record_stays_small_and_printable() {
    let record = &mut record();
    let text = "é\x1b[2J\n\u{202e}".repeat(100);
    claim(record, "a", 0);
    for n in 0..200 {
        claim(record, &format!("{n}{text}"), 0);
    }
    let table =
        TableProblem { table: text.clone(), held: 2, paused: false, reason: text, unfilled: false };
    finish(record, "a", FinishedRound { tables: vec![table; 500], ..Default::default() }, 0);
    assert_eq!(record.held_rows(), 1000);
    let stored = serde_json::to_string(record).unwrap();
    assert!(stored.len() < 40_000, "{}", stored.len());
    assert!(!stored.contains(['\\', '\u{202e}']));
}
