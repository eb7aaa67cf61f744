//! Decides when the copies may hold STORED columns as plain ones.
//!
//! A node of release 0.3.0 can follow such a copy. But after a promotion, that node would take writes without computing
//! the columns.

use crate::change::capability::Capability::MirrorOriginals;
use crate::engine::options::FormatUpgrade;
use crate::engine::state::Shared;
use crate::error::Result;
use crate::store::sqlite::watch::SourceWatch;
use crate::store::sqlite::{MirrorForm, SqliteStore};

/// The form in which to read a source for this copy. An existing copy keeps its form, so that an equal file is found equal.
pub(super) fn of_copy(shared: &Shared, copy: &SqliteStore) -> Result<MirrorForm> {
    let has_originals = if copy.was_mirrored() {
        MirrorForm::recorded_in(copy.db())? == Some(MirrorForm::Originals)
    } else {
        copy.objects().next().is_none()
            && shared.options.format_upgrade != FormatUpgrade::Never
            && shared.known_copies_support(MirrorOriginals)
    };
    Ok(if has_originals { MirrorForm::Originals } else { MirrorForm::Computed })
}

/// Makes the next round convert the copy, once the source is accepted and all nodes support the new form.
pub(super) fn convert_if_due(shared: &Shared, watch: &mut SourceWatch) {
    if watch.settled_form() == Some(MirrorForm::Computed) && waits_until(shared).is_none() {
        tracing::info!(database = %shared.options.name, "converting the copies, so that STORED columns are mirrored exactly");
        watch.form = MirrorForm::Originals;
    }
}

/// The tables that stay inexact because the conversion must wait, each with the reason.
pub(super) fn unconverted_tables(shared: &Shared, watch: &SourceWatch) -> Vec<(String, String)> {
    if watch.form != MirrorForm::Computed {
        return Vec::new();
    }
    waits_until(shared).map(|until| watch.recomputed_tables(until)).unwrap_or_default()
}

/// What the conversion waits for. The text follows "until".
fn waits_until(shared: &Shared) -> Option<&'static str> {
    let options = &shared.options;
    match options.format_upgrade {
        FormatUpgrade::Never => Some("you remove format_upgrade = 'never'"),
        // The destinations of a queue need not report.
        FormatUpgrade::Auto if options.replication.queue.is_some() => {
            Some("you upgrade the queue's destinations and set format_upgrade = 'now'")
        }
        _ if !shared.known_copies_support(MirrorOriginals) => Some(
            "every follower has connected with this release, or is retired with `syncline cluster remove`",
        ),
        // No other copy can report to a node without an address, so waiting would be useless.
        _ if options.advertise.is_empty() || shared.all_copies_support(MirrorOriginals) => None,
        _ => Some("the node has listened for older followers for a few seconds"),
    }
}
