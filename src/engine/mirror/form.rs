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
    if watch.settled_form() == Some(MirrorForm::Computed) && may_convert(shared) {
        watch.form = MirrorForm::Originals;
    }
}

fn may_convert(shared: &Shared) -> bool {
    let options = &shared.options;
    match options.format_upgrade {
        FormatUpgrade::Never => false,
        // The destinations of a queue need not report.
        FormatUpgrade::Auto if options.replication.queue.is_some() => false,
        // No other copy can report to a node without an address, so waiting would be useless.
        _ if options.advertise.is_empty() => shared.known_copies_support(MirrorOriginals),
        FormatUpgrade::Auto | FormatUpgrade::Now => shared.all_copies_support(MirrorOriginals),
    }
}
