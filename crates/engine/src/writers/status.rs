//! What one of many writers reports about itself and the others.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use syncline_base::change::capability::release_too_old;
use syncline_base::change::{Digest, Timestamp};
use syncline_base::quoting;
use syncline_protocol::merge::agreement::{Comparison, OtherWriter};
use syncline_protocol::merge::message::RuleSupport;
use syncline_protocol::merge::progress::WriterProgress;

use super::merging::collect::rules;
use super::state::MergeView;
use crate::database::Database;
use crate::database::verdict::{Finding, Grade, Verdict, without_hint};
use crate::options::Role;
use crate::state::lock;

/// Stamps that lie further in the future are reported.
const FAR_AHEAD: Duration = Duration::from_secs(60);

/// One of many writers.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct WritersStatus {
    /// Its name.
    pub writer: String,
    /// How many transactions of the stream it has merged.
    pub merged: u64,
    /// How many of its own it has not read back yet.
    pub unconfirmed: u64,
    /// The digest of the user's tables.
    pub digest: String,
    /// Whether all writers but the removed ones have merged the same, have nothing unconfirmed, and have this digest.
    pub equal: bool,
    /// Stamps before this time are deleted.
    pub horizon: String,
    /// The rules under which it makes transactions: always `current`.
    pub rules: String,
    /// Conflicts that wait for a decision.
    pub conflicts: u64,
    /// What keeps it from writing, merging or agreeing, with the next step.
    pub problem: Option<String>,
    /// The other writers, as of their last beats.
    pub others: Vec<WriterStatus>,
}

/// Another writer.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct WriterStatus {
    /// Its name.
    pub writer: String,
    /// `equal` now; `agrees` at the last place that both have compared; `differs`, `unknown` or `silent`; `expired`
    /// after `log.reader_expiry` of silence; `removed` by an operator.
    pub state: String,
    /// None if it was not heard since this writer started.
    pub merged: Option<u64>,
    /// The same.
    pub unconfirmed: Option<u64>,
    /// The time of its last message.
    pub heard: String,
    /// `current`, or `0.2.0` if its last beat was of that release.
    pub rules: String,
}

fn rules_name(support: RuleSupport) -> String {
    if support == RuleSupport::Legacy { "0.2.0" } else { "current" }.into()
}

/// A writer's first beats count from zero, and not every broker tells when they arrived.
fn when_heard(heard: &str) -> String {
    if heard.starts_with("1970-") { "when it joined".into() } else { format!("at {heard}") }
}

fn state_of(
    me: &MergeView,
    progress: &WriterProgress,
    other: Option<&OtherWriter>,
) -> &'static str {
    let uncounted = if progress.is_expired { "expired" } else { "removed" };
    let Some(other) = other.filter(|other| !other.is_silent()) else {
        return if progress.counts { "silent" } else { uncounted };
    };
    match other.comparison {
        _ if !progress.counts && progress.heard >= other.beat.at => uncounted,
        Comparison::Agrees
            if (other.beat.summary, other.beat.rows, me.unconfirmed)
                == (me.summary, Some(me.rows), 0) =>
        {
            "equal"
        }
        Comparison::Agrees => "agrees",
        Comparison::Unknown => "unknown",
        Comparison::Ahead | Comparison::Lacking | Comparison::OtherRows => "differs",
    }
}

/// The writers whose last beats name other merge rules. A silent one may still be writing, so it stays among them.
fn with_other_rules(me: &MergeView, mine: u64) -> impl Iterator<Item = &String> {
    me.writers.iter().filter_map(move |(name, progress, other)| {
        let theirs = other.as_ref()?.beat.rules?;
        (theirs != mine && state_of(me, progress, other.as_ref()) != "removed").then_some(name)
    })
}

impl Database {
    /// None unless this node leads one of many writers.
    pub(crate) fn writers_status(&self, conflicts: u64) -> Option<WritersStatus> {
        let merge_state = self.shared().merge_state().filter(|_| self.role() == Role::Writer)?;
        let (me, is_cut_off) =
            (lock(&merge_state.view).clone(), lock(&self.shared().queue).problem.is_some());
        let describe = |(name, progress, other): &(String, WriterProgress, Option<OtherWriter>)| {
            WriterStatus {
                writer: name.clone(),
                state: state_of(&me, progress, other.as_ref().filter(|_| !is_cut_off)).into(),
                merged: other.as_ref().map(|other| other.beat.summary.count),
                unconfirmed: other.as_ref().map(|other| other.beat.unconfirmed),
                heard: Timestamp(
                    other.as_ref().map_or(0, |other| other.beat.at).max(progress.silent_since()),
                )
                .to_string(),
                rules: rules_name(other.as_ref().map_or(RuleSupport::InUse, |it| it.beat.support)),
            }
        };
        let others: Vec<_> =
            me.writers.iter().filter(|(name, ..)| *name != me.name).map(describe).collect();
        let writer_where = |condition: fn(&OtherWriter) -> bool| {
            let found = me.writers.iter().find(|(.., other)| other.as_ref().is_some_and(condition));
            found.map(|(name, ..)| name)
        };
        let too_old = writer_where(OtherWriter::is_too_old)
            .map(|name| release_too_old(&format!("the writer {name}")).to_string());
        let difference = writer_where(OtherWriter::differs_for_long).map(|name| {
            let why = lock(&merge_state.obstacle).as_ref().map(|why| format!(": {why}")).unwrap_or_default();
            format!("the writer {name} differs from this one{why}. If that lasts, run `syncline resolve \
                --keep peer` at the one whose rows you want to replace")
        });
        let namesake = me.namesake.as_ref().map(|url| {
            format!("the writer at {url} is also called {}, so both generate the same keys. Give one of them another node.name or merge.name, and restart it", me.name)
        });
        let other_stream = lock(&merge_state.streams).writer_elsewhere().map(|name| {
            format!("the writer {name} reads another stream of the same name, so no write is confirmed. Give all writers one broker; with NATS leaf nodes, name one JetStream domain in `queue` (?domain=NAME)")
        });
        let now = self.shared().now().max(merge_state.queue_time().unwrap_or_default());
        let far_ahead = (Timestamp(me.newest).since(now) > FAR_AHEAD).then(|| {
            format!("a clock that was ahead has moved all timestamps to {}. Until then, of two \
                conflicting writes the earlier may win. Check the clocks of the writers and the queue", Timestamp(me.newest))
        });
        let refusal =
            merge_state.ensure_may_write(self.shared().now()).err().map(|error| error.to_string());
        let is_confirmed = *merge_state.confirmed.borrow() >= self.position().version;
        Some(WritersStatus {
            merged: me.summary.count,
            unconfirmed: me.unconfirmed + self.position().version.0.saturating_sub(me.collected.0),
            digest: Digest(me.rows).to_string(),
            equal: is_confirmed
                && !is_cut_off
                && me.namesake.is_none()
                && others.iter().all(|other| ["equal", "removed"].contains(&other.state.as_str())),
            horizon: Timestamp(me.horizon).to_string(),
            rules: rules_name(RuleSupport::InUse),
            conflicts,
            problem: lock(&merge_state.failure)
                .clone()
                .or(refusal)
                .or(too_old)
                .or(other_stream)
                .or(namesake)
                .or(difference)
                .or(far_ahead),
            others,
            writer: me.name,
        })
    }

    /// Lets the horizon go on without another writer, from this one's next beat on. False if it knows none of that name.
    pub fn remove_writer(&self, name: &str) -> bool {
        let is_known = self
            .writers_status(0)
            .is_some_and(|status| status.others.iter().any(|other| other.writer == name));
        self.shared()
            .merge_state()
            .into_iter()
            .filter(|_| is_known)
            .for_each(|merge_state| lock(&merge_state.removals).push(name.into()));
        is_known
    }

    pub(crate) fn judge_writers(&self, verdict: &mut Verdict) {
        let shared = self.shared();
        let (Some(merge_state), Some(status)) = (shared.merge_state(), self.writers_status(0))
        else {
            return;
        };
        if let Err(refusal) = merge_state.ensure_may_begin(shared) {
            // It has no rows to read, either.
            verdict.add(
                Finding::BACKUP,
                Grade::Unavailable,
                without_hint(&refusal),
                refusal.hint_text(),
            );
        }
        if let Some(problem) = status.problem {
            let may_write = merge_state.ensure_may_write(shared.now()).is_ok();
            let grade = if may_write { Grade::Degraded } else { Grade::ReadOnly };
            let hint = "unless the message names a step, compare `syncline status` at all writers";
            verdict.add("writers", grade, problem, hint);
        }
        for WriterStatus { writer, heard, .. } in
            status.others.iter().filter(|it| it.state == "expired")
        {
            let remove = quoting::command(
                "syncline cluster remove URL {} --database {}",
                &[writer, &shared.options.name],
            );
            verdict.add_about("writer-expired", writer,
                format!("the writer {writer} has expired: it was last heard {}, and may have writes that the others lack", when_heard(heard)),
                &format!("reconnect it to the queue; if it is gone for good, run `{remove}`"),
            );
        }
        let view = lock(&merge_state.view);
        verdict.add_held(view.held);
        for writer in with_other_rules(&view, rules(shared).digest()) {
            verdict.add_about("rules-differ", writer,
                format!("the writer {writer} has other merge rules than this one, so concurrent updates can be lost"),
                "give all writers the same merge.default, merge.columns and merge.together, and restart those that you change",
            );
        }
        for rule in &view.unmatched_rules {
            verdict.add_about("rule-unmatched", rule,
                format!("the merge rule for {rule} matches no column, or one that is generated or part of the key"),
                "correct its name in merge.columns, or add the column; other columns follow merge.default",
            );
        }
    }
}
