//! A name that passes to another database does not take its tokens along.
//!
//! Scopes name databases, not their ids. So a database that takes a used name records since when tokens can be meant for
//! it, and the server ignores the scopes that older tokens have on exactly that name. A prefix is meant for later
//! databases too, and stays.

use syncline_backup::fleet::folder_of;
use syncline_base::change::Timestamp;
use syncline_protocol::order::placement::{Placement, keys_of, tokens_since};

use super::Placed;
use crate::cluster::requests::FillSource;

impl Placed {
    /// Since when tokens that have exactly this name count. None if all do. It may be called under any lock.
    pub fn tokens_since(&self, name: &str) -> Option<Timestamp> {
        self.manager.reused_names.tokens_since(name)
    }

    /// The same for a database that is about to be created. Only its own backup brings back the one that had the name.
    pub(super) fn tokens_since_creation(
        &self,
        name: &str,
        source: Option<&FillSource>,
    ) -> Option<Timestamp> {
        let namesakes = self.namesakes(name);
        let continues = |last: &Placement| {
            let Some(FillSource::Backup { place, .. }) = source else { return false };
            // Only its folder says whose a backup is. An export, or a backup under another name, may be anybody's.
            let is_owner =
                |it: &&Placement| place.split(['/', '?']).any(|part| part == folder_of(it));
            namesakes.iter().find(is_owner).is_some_and(|it| it.tokens_since == last.tokens_since)
        };
        tokens_since(&namesakes, continues, self.options.template.clock.now())
    }

    /// The same for a dropped database that comes back. Another one may have had its name meanwhile.
    pub(super) fn tokens_since_undrop(&self, dropped: &Placement) -> Option<Timestamp> {
        let continues = |last: &Placement| last.tokens_since == dropped.tokens_since;
        tokens_since(&self.namesakes(&dropped.name), continues, self.options.template.clock.now())
    }

    /// Every database that has had this name. After a start, the register may not have all of this node's yet.
    fn namesakes(&self, name: &str) -> Vec<Placement> {
        let unrecorded = self.unrecorded().into_iter().filter_map(|record| record.placement);
        let mut all: Vec<_> = unrecorded.filter(|it| it.name == name).collect();
        let directory = self.manager.directory();
        all.extend(directory.placed.range(keys_of(name)).map(|(_, it)| it.placement().clone()));
        all
    }
}
