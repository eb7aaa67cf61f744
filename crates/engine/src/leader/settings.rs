//! The settings of a leader, as its followers outside a cluster learn them. Any of those may be promoted.
//!
//! A difference is a finding at the follower. Only `foreign_keys` would change results without an error, so a follower
//! that does not set it also keeps its leader's value: see `Shared::foreign_keys`.
//!
//! Left out: `[limits]`, in which a read replica may well differ; and a cluster's members, which go by their majority.

use syncline_base::error::Result;
use syncline_base::finding::Finding;
use syncline_transport::message::LeaderSettings;

use crate::database::verdict::Verdict;
use crate::options::{DatabaseOptions, TransactionMode};
use crate::state::Shared;
use crate::state::membership::MemberState;

fn configured(options: &DatabaseOptions) -> LeaderSettings {
    LeaderSettings {
        foreign_keys: options.foreign_keys,
        has_concurrent_transactions: options.transactions == TransactionMode::Concurrent,
        max_size: options.max_size,
    }
}

/// What this node tells its followers.
pub(super) fn of_leader(shared: &Shared, state: &MemberState) -> Option<LeaderSettings> {
    if !state.leadership.leads() {
        return state.file.leader_settings;
    }
    Some(LeaderSettings { foreign_keys: shared.foreign_keys(), ..configured(&shared.options) })
}

/// Stores what a source has sent, because the leader is gone when a promotion needs it. Blocks on storage.
pub(super) fn learn(shared: &Shared, sent: Option<LeaderSettings>) -> Result<()> {
    let membership = &shared.membership;
    if sent.is_none() || membership.is_managed() || membership.state().file.leader_settings == sent
    {
        return Ok(());
    }
    membership.change(&shared.options, |state| {
        state.file.leader_settings = sent;
        Ok(())
    })
}

/// The values as a configuration writes them.
fn texts(settings: LeaderSettings) -> [(&'static str, String); 3] {
    let transactions = if settings.has_concurrent_transactions { "concurrent" } else { "serial" };
    [
        ("foreign_keys", settings.foreign_keys.to_string()),
        ("transactions", transactions.into()),
        ("max_size", settings.max_size.map_or("none".into(), |size| format!("{size} bytes"))),
    ]
}

pub(crate) fn judge_settings(
    options: &DatabaseOptions,
    state: &MemberState,
    verdict: &mut Verdict,
) {
    let roster = &state.file.record.roster;
    let may_succeed = roster.granted.is_none() && roster.lists(state.file.id);
    let Some(leaders) = state.file.leader_settings.filter(|_| may_succeed) else { return };
    for ((key, theirs), (_, own)) in texts(leaders).into_iter().zip(texts(configured(options))) {
        if theirs != own {
            let what = format!(
                "the nodes differ in {key}: {theirs} at {}; {own} at {}",
                roster.leader.name, options.node
            );
            let hint = "set the same value in both configurations, and restart the changed node";
            verdict.add_about(Finding::SETTINGS_DIFFER, key, what, hint);
        }
    }
}
