//! Databases that are created at run time, and *placed* on some of the nodes.
//!
//! ```text
//!  operator, mover ──► placement in the register ──► each node's tender: makes, opens, closes and deletes its copy
//!                                 └────────────────► the leader's duty: epochs with the placed nodes as members
//! ```
//!
//! An open copy is a member like one of the configuration. A closed one is a folder and a few words of memory, which is
//! what lets a node have thousands. All copies of a database are open while any node *wants* it, and opening takes a new
//! epoch, as a restart does. So closing needs no agreement, and can lose nothing.
//!
//! # Invariants
//!
//! 1. **A database is its id.** Files, messages and backups have the key `NAME@ID`, so a name that is used again meets
//!    nothing of the earlier database.
//! 2. **A copy serves clients only while a leader of its epoch is confirmed.** A drop waits until that has ended
//!    everywhere, so not even a node that was away serves the old rows.
//! 3. **A copy without a record is neither served nor deleted.** A drop is a record that stays.
//! 4. **A copy is deleted only** when its database is purged; or when no epoch counts on it, it has followed the
//!    current leader, and it holds nothing.
//! 5. **Each copy stores its record**, from which a register that was lost is rebuilt.
//!
//! | file | subject |
//! | --- | --- |
//! | `handle` | starts a manager of its own for a single node, when that is first needed |
//! | `folder` | a copy's files |
//! | `copy`, `tender` | one copy's states and its next step; the loop that takes it |
//! | `idle_backup`, `backup_checks` | what is known of a closed database's backup; which ones to check next |
//! | `locate` | from a client's name to an open copy, here or at another node |
//! | `operations`, `dropping`, `fill` | create, move and prefer; drop and undrop; starting from other rows |
//! | `mover`, `adopt` | carries out `manager::plan`; rebuilds the register from copies |
//! | `purging` | how long a dropped database is kept, and deleting it |
//! | `reuse` | which tokens count when a name is used again |
//! | `local_only` | whether an operation would give up writes that exist only at one node |
//! | `settings` | which settings must be the same at all nodes |
//! | `evidence` | whether this node can tell that a database or an epoch does not exist |
//! | `room` | how many copies may be open |
//! | `last_copy`, `lost` | continuing after most copies are lost; after the files of all are gone |
//! | `listing`, `usage` | what operators see |
//! | `recorded` | the findings in a database's record, and dismissing them |
//! | `backup_lag`, `halves` | record a backup that is behind; record the transactions of which a database lacks its part |
//! | `backup_list`, `fleet_backup` | keeps the list of databases in the backup; the state of that |
//! | `restore_plan`, `restoring` | what to restore from it; doing so |
//! | `unrestored` | keeps a database that only the backup has from starting empty |
//!
//! Left out: presets other than one leader with followers, and reads of the last copy while there is no leader.

mod adopt;
mod backup_checks;
mod backup_lag;
mod backup_list;
mod copy;
mod dropping;
mod evidence;
mod fill;
mod fleet_backup;
mod folder;
mod halves;
mod handle;
mod idle_backup;
mod last_copy;
mod listing;
mod local_only;
mod locate;
mod lost;
mod mover;
mod operations;
mod purging;
mod recorded;
mod restore_plan;
mod restoring;
mod reuse;
mod room;
mod settings;
mod tender;
mod unrestored;
mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use syncline_backup::Place;
use syncline_backup::fleet::folder_of;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_manager::Manager;
use syncline_protocol::acknowledge::Level;
use syncline_protocol::order::placement::{Placement, name_in};
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinSet;

use super::hosted::HostedSet;
use crate::options::{BackingPlace, DatabaseOptions, FormatUpgrade};
pub(super) use backup_list::on_thread;
use copy::LocalCopy;
use fleet_backup::FleetBackup;
use folder::Folder;
pub use handle::PlacedHandle;
pub use listing::DatabaseEntry;
pub use listing::{ListQuery, LocalCopies};
pub(super) use local_only::Operation;
pub use operations::CreateRequest;

/// Creations that may be under way at one node.
const MAX_CREATIONS: usize = 64;

/// What a node's configuration says about placed databases.
#[derive(Clone)]
pub struct PlacedOptions {
    /// What each is opened with. Its backup's place is the parent of theirs.
    pub template: DatabaseOptions,
    /// The databases of the configuration that are restored together with the placed ones.
    pub configured: Vec<DatabaseOptions>,
    pub copies: usize,
    pub close_after: Duration,
    /// Beyond so many copies that clients have asked for here, those asked for longest ago close sooner.
    pub keep_open: usize,
    /// How many open copies the limit on open files allows.
    pub max_open: usize,
    pub keep_dropped: Duration,
    pub replace_after: Duration,
    /// How many the cluster may have.
    pub limit: usize,
    pub zone: String,
    pub takes_copies: bool,
}

impl PlacedOptions {
    /// The library's defaults. A test keeps those of the configuration equal to them.
    pub fn around(template: DatabaseOptions) -> PlacedOptions {
        PlacedOptions {
            template: DatabaseOptions { acknowledge: Level::Quorum, ..template },
            configured: Vec::new(),
            copies: 3,
            close_after: Duration::from_secs(60),
            keep_open: 200,
            max_open: usize::MAX,
            keep_dropped: Duration::from_secs(24 * 3600),
            replace_after: Duration::from_secs(600),
            limit: 10_000,
            zone: String::new(),
            takes_copies: true,
        }
    }

    fn backup_place(&self, placement: &Placement) -> Option<String> {
        let parent = &self.template.backup.as_ref()?.to;
        Some(Place::below(parent, &folder_of(placement)))
    }

    fn database_options(&self, placement: &Placement) -> DatabaseOptions {
        let mut options = self.template.clone();
        options.name.clone_from(&placement.name);
        options.placed_id = Some(placement.id.0);
        options.backing = BackingPlace::File(options.data_file("db"));
        // Every node that can have a copy reads format 2.
        options.format_upgrade = FormatUpgrade::Now;
        if let (Some(backup), Some(place)) = (&mut options.backup, self.backup_place(placement)) {
            backup.to = place;
            backup.restore_if_empty = placement.restore.is_some();
        }
        options.restore_from.take_if(|_| placement.restore.is_none());
        if let Some(source) = &mut options.restore_from {
            source.location = Place::below(&source.location, &folder_of(placement));
        }
        options
    }
}

/// One node's part in the placed databases of its cluster.
pub struct Placed {
    manager: Arc<Manager>,
    hosted: Arc<HostedSet>,
    options: PlacedOptions,
    /// The node is in no cluster. Its register is in memory, and is rebuilt from its copies at each start.
    is_alone: bool,
    /// By key. Never held while waiting for storage.
    copies: Mutex<BTreeMap<String, LocalCopy>>,
    /// The keys that the tender has to look at.
    due: Mutex<BTreeSet<String>>,
    has_due: Notify,
    /// No other lock is taken while this one is held.
    opening: Mutex<room::OpeningQueue>,
    creations: Semaphore,
    fleet_backup: Mutex<FleetBackup>,
    /// At the node that leads the manager: why dropped databases have not expired as they should, by key.
    overdue: Mutex<BTreeMap<String, String>>,
    /// Since its start, this node has once had the complete list of databases.
    has_confirmed_list: AtomicBool,
    started: Instant,
}

impl Placed {
    /// Reads which copies this node has, and opens none. Blocks on storage.
    pub(super) fn load(
        manager: Arc<Manager>,
        hosted: Arc<HostedSet>,
        options: PlacedOptions,
        is_alone: bool,
    ) -> Result<Placed> {
        let mut copies = BTreeMap::new();
        Folder::finish_deletions(&options.template.data_dir);
        let folders = Folder::all_in(&options.template.data_dir)?;
        for (key, folder) in folders.into_iter().filter(|(_, folder)| !folder.is_blank()) {
            let copy = LocalCopy::found(folder.read(&options));
            // Before the first heartbeat, or the others would take this copy for lost.
            manager.presence.report(&key, Some(copy.unrecorded_report()));
            copies.insert(key, copy);
        }
        Ok(Placed {
            fleet_backup: Mutex::new(FleetBackup::load(&options.template.data_dir, is_alone)?),
            manager,
            hosted,
            options,
            is_alone,
            copies: Mutex::new(copies),
            due: Mutex::default(),
            has_due: Notify::new(),
            opening: Mutex::default(),
            creations: Semaphore::new(MAX_CREATIONS),
            overdue: Mutex::default(),
            has_confirmed_list: AtomicBool::new(false),
            started: Instant::now(),
        })
    }

    pub(super) fn start(self: &Arc<Self>, tasks: &mut JoinSet<()>) {
        tasks.spawn(self.clone().tend());
        tasks.spawn(self.clone().keep_moving());
        tasks.spawn(self.clone().keep_list());
        tasks.spawn(self.clone().keep_adopting());
        tasks.spawn(self.clone().keep_inheriting());
        tasks.spawn(self.clone().keep_recording_lags());
        tasks.spawn(self.clone().keep_comparing());
    }

    /// What a copy of this database is opened with.
    pub(super) fn options_of(&self, key: &str) -> Option<DatabaseOptions> {
        let directory = self.manager.directory();
        Some(self.options.database_options(directory.placed.get(key)?.placement()))
    }

    fn lease(&self) -> Duration {
        self.manager.channels.lease
    }

    fn own_name(&self) -> &str {
        &self.manager.contact.name
    }
}

/// Waits for something that usually takes milliseconds, and sometimes a failover.
struct Patience {
    began: Instant,
    within: Duration,
}

impl Patience {
    fn of(within: Duration) -> Patience {
        Patience { began: Instant::now(), within }
    }

    /// False once the time is over.
    async fn pause(&self) -> bool {
        let waited = self.began.elapsed();
        if waited >= self.within {
            return false;
        }
        tokio::time::sleep(
            (waited / 16).clamp(Duration::from_millis(1), Duration::from_millis(50)),
        )
        .await;
        true
    }
}

fn unknown_database(name: &str) -> Error {
    Error::invalid(codes::DATABASE_UNKNOWN, format!("there is no database {:?}", name_in(name)))
        .hint("`syncline database list` shows those that exist, and with --dropped those that can be brought back")
}
