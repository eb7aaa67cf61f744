//! Decides when the copies may hold STORED columns as plain ones.
//!
//! A new copy does so from the start. A copy that release 0.3.0 made is converted.

use syncline_base::error::Result;
use syncline_store::sqlite::watch::SourceWatch;
use syncline_store::sqlite::{MirrorForm, SqliteStore};

use crate::options::FormatUpgrade;
use crate::state::Shared;

/// The form in which to read a source for this copy. An existing copy keeps its form, so that an equal file is found equal.
pub(super) fn of_copy(shared: &Shared, copy: &SqliteStore) -> Result<MirrorForm> {
    let has_originals = if copy.was_mirrored() {
        MirrorForm::recorded_in(copy.db())? == Some(MirrorForm::Originals)
    } else {
        copy.objects().next().is_none() && shared.options.format_upgrade != FormatUpgrade::Never
    };
    Ok(if has_originals { MirrorForm::Originals } else { MirrorForm::Computed })
}

/// Makes the next round convert the copy, once the source is accepted.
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
    match shared.options.format_upgrade {
        FormatUpgrade::Never => Some("you remove format_upgrade = 'never'"),
        FormatUpgrade::Auto | FormatUpgrade::Now => None,
    }
}
