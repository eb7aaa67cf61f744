//! Judges a database's health. `status`, `/ready`, exit codes, metrics and the console all show this verdict.
//!
//! Each part that the database has adds its findings, and the worst one gives the grade. Nothing here waits for storage.

use crate::database::Database;
use crate::database::verdict::{
    Finding, Grade, STUCK_AFTER, Verdict, judge_disk, judge_orphans, judge_writes, undone_writes,
    without_hint,
};
use crate::leader::health::{judge_dispute, judge_source};
use crate::leader::settings::judge_settings;
use crate::state::health::{Health, State};
use crate::state::lock;

impl Database {
    /// Judges this database's health. Never waits for storage.
    pub fn verdict(&self) -> Verdict {
        let mut verdict = Verdict::default();
        self.judge_copy(&mut verdict);
        {
            let state = self.shared().membership.state();
            judge_disk(self.shared(), &state, &mut verdict);
            if let Some(led) = state.leadership.epoch() {
                self.judge_followers(&state, led, &mut verdict);
            }
            judge_dispute(&state, &mut verdict);
            self.preset().election.judge(&state, &mut verdict);
            judge_source(&state, &mut verdict);
            judge_settings(self.options(), &state, &mut verdict);
        }
        self.preset().order.judge_source(self.shared(), &mut verdict);
        self.judge_queue(&mut verdict);
        self.judge_writers(&mut verdict);
        self.judge_backup(&mut verdict);
        let prepared_since = *lock(&self.shared().coordination.prepared_since);
        if prepared_since.is_some_and(|since| since.elapsed() > STUCK_AFTER) {
            verdict.add_stuck_transaction();
        }
        judge_writes(self.shared(), &mut verdict);
        judge_orphans(self.shared(), &mut verdict);
        verdict.include(undone_writes(self.shared().undone_count()));
        verdict
    }

    fn judge_copy(&self, verdict: &mut Verdict) {
        let shared = self.shared();
        if let Err(error) = shared.ensure_not_blank() {
            let finding = Finding::new(State::Loading.as_str(), error.message(), error.hint_text());
            verdict.insert(finding.graded(Grade::Unavailable));
        }
        let Health { state, note, cause } = shared.reported_health();
        let has_copy = shared.serving.file().is_ok();
        let grade = match state {
            _ if !has_copy => Grade::Unavailable,
            State::Ok | State::Healing => return,
            State::Loading | State::Fenced | State::Failed => Grade::Unavailable,
            _ if shared.drift_blocks_writes() => Grade::ReadOnly,
            // A writer goes on with rows that only a recount has found fault with.
            _ if shared.state().is_usable(self.role()) => Grade::Degraded,
            _ => Grade::ReadOnly,
        };
        verdict.needs_decision |= matches!(state, State::Restored | State::Fenced);
        let (what, hint) =
            cause.as_deref().map_or((note, ""), |error| (without_hint(error), error.hint_text()));
        verdict
            .insert(Finding::new(state.as_str(), what, hint).or_hint(state.hint()).graded(grade));
        // A database has only one state, and an outage must not hide that reads may be wrong.
        if state != State::SourceDamaged
            && let Some(damage) = shared.known_damage()
        {
            let hint = "solve the other problem first, and then run `syncline verify` at this node";
            verdict.add(State::SourceDamaged.as_str(), Grade::Degraded, damage, hint);
        }
    }
}
