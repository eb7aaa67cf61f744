//! Notices that an application still writes to the file of a former mirror. No copy gets those commits.
//!
//! Only timestamps are read, because a follower never opens its source. Left out: writes while the node is down.

use std::sync::atomic::Ordering;
use std::time::Duration;

use syncline_base::error::Result;
use syncline_store::sqlite::watch::{FileIdentity, SourceStamp};

use super::provenance::Provenance;
use super::state::{MirrorState, options_of};
use crate::database::Database;
use crate::database::verdict::{Grade, Verdict};
use crate::options::Role;
use crate::state::{Shared, lock};

const POLL: Duration = Duration::from_millis(500);

pub(crate) fn watch_former_source(database: &Database) -> Result<()> {
    let shared = database.shared();
    // Nobody was told of a commit that only a working copy has.
    if !shared.write_rules.has_source() || MirrorState::of(shared).published.is_on() {
        return Ok(());
    }
    poll(shared);
    database.repeat("syncline-deposed", |database| {
        poll(database.shared());
        POLL
    })
}

fn poll(shared: &Shared) {
    let state = MirrorState::of(shared);
    if shared.role() == Role::Writer || !has_mirrored_this_file(shared) {
        state.has_stray_writes.store(false, Ordering::Relaxed);
        return;
    }
    let stamp = SourceStamp::at(&options_of(shared).source);
    let earlier = lock(&state.former_source).replace(stamp);
    if earlier.is_some_and(|earlier| stamp.has_writes_after(&earlier))
        && !state.has_stray_writes.swap(true, Ordering::Relaxed)
    {
        tracing::warn!(database = %shared.options.name, "{}", describe(shared));
    }
}

/// The application may write to a new export just before its node is promoted.
fn has_mirrored_this_file(shared: &Shared) -> bool {
    let Ok(identity) = FileIdentity::at(&options_of(shared).source) else { return false };
    let record = Provenance::load(&shared.options).ok().flatten();
    record.and_then(|it| it.file).is_some_and(|file| file.identity == identity)
}

fn describe(shared: &Shared) -> String {
    format!(
        "an application is still writing to {}, but this node is no longer the mirror, so no copy gets those commits",
        options_of(shared).source.display()
    )
}

pub(super) fn judge(shared: &Shared, verdict: &mut Verdict) {
    if shared.role() != Role::Writer
        && MirrorState::of(shared).has_stray_writes.load(Ordering::Relaxed)
    {
        let hint = "stop that application, find its commits with `syncline diff FILE URL`, and then move the file away";
        verdict.add("source-written", Grade::Degraded, describe(shared), hint);
    }
}
