//! Keeps the list of placed databases in the backup, drives `restoring`, and reports on both.
//!
//! One node of a cluster does this. It is chosen by name from those that answer and have the settings, which the manager's
//! leader may lack. If two do it for a moment, they store the same.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use syncline_backup::fleet::{DatabaseList, Lists, folder_of};
use syncline_backup::incomplete::{incomplete, timed_out};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::Address;
use syncline_manager::report::Neighbour;
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::remarks::Remarks;

use super::Placed;
use super::fleet_backup::Keeper;
use crate::backup::plan::{mismatch_file, set_mismatches_aside};
use crate::database::verdict::{Finding, Grade, Verdict};
use crate::leader::introductions::address_proof;
use crate::state::lock;
use crate::state::task::{closing, no_thread};

const TURN: Duration = Duration::from_millis(200);
/// The least time between two uploads of the list.
const STORE_EVERY: Duration = Duration::from_millis(500);
/// An unchanged list is read again this often, since it may have been deleted or replaced.
const CHECK_EVERY: Duration = Duration::from_secs(30);
const RETRY_EVERY: Duration = Duration::from_secs(2);
/// An upload that takes longer is a finding, and no longer delays a shutdown.
const SLOW_UPLOAD: Duration = Duration::from_secs(5);
const LOG_EVERY: Duration = Duration::from_secs(5);
const MAX_NAMED: usize = 10;

pub(super) const UNLISTED_HINT: &str = "`syncline backup list` on the parent location shows them; restore \
    each with `syncline database create --from-backup`, or move its folder out of the location if it was dropped";

const LISTED_DROP_HINT: &str = "a node that missed the drop has brought back its old copy; run \
    `syncline database drop` again, and restore any later database of that name with `syncline database \
    create --from-backup`; to keep the old copy instead, move the older list out of the location";

/// The loop's own state.
#[derive(Default)]
struct Schedule {
    /// The revision of the directory's changes that it has seen.
    seen: Option<u64>,
    next_check: Option<Instant>,
    /// When the progress of a restore was last logged.
    logged: Option<Instant>,
}

/// Unlike `spawn_blocking`, this lets the process end while a location hangs.
pub(in crate::cluster) async fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let (sender, result) = tokio::sync::oneshot::channel();
    let thread = std::thread::Builder::new().name("syncline-fleet".into());
    thread.spawn(move || drop(sender.send(work()))).map_err(no_thread)?;
    result.await.map_err(|_| closing())?
}

pub(super) fn some_of(names: &[impl AsRef<str>]) -> String {
    let named: Vec<&str> = names.iter().take(MAX_NAMED).map(AsRef::as_ref).collect();
    match names.len() - named.len() {
        0 => named.join(", "),
        more => format!("{}, and {more} more", named.join(", ")),
    }
}

fn conflict_with(own: &DatabaseList, lists: &Lists) -> Option<Error> {
    let [dropped, lacking] = [true, false].map(|is_dropped| {
        let differing = lists.standing.values().flat_map(|list| own.lags_in(list));
        let folders = differing.filter(|it| it.is_dropped() == is_dropped).map(folder_of);
        Vec::from_iter(BTreeSet::from_iter(folders))
    });
    if !dropped.is_empty() {
        let mut how =
            format!("record the drop of {}, which this cluster serves", some_of(&dropped));
        if !lacking.is_empty() {
            how += &format!(", and have {}, which it lacks", some_of(&lacking));
        }
        return Some(lists.conflict(&how).hint(LISTED_DROP_HINT));
    }
    if !lacking.is_empty() {
        return Some(
            lists.conflict(&format!("differ from this cluster about {}", some_of(&lacking))),
        );
    }
    (lists.standing.len() > 1).then(|| lists.conflict("come from several clusters"))
}

/// Logs an error once, however often it is met.
fn note_error(known: &mut Option<Error>, error: Option<Error>, what: &str) {
    if let Some(error) = &error
        && known.as_ref().map(Error::message) != Some(error.message())
    {
        tracing::warn!(%error, "{what}");
    }
    *known = error;
}

impl Placed {
    /// Runs as long as the node.
    pub(super) async fn keep_list(self: Arc<Self>) {
        let mut schedule = Schedule::default();
        let has_settings = self.options.template.backup.is_some() || self.options.plans_restores();
        while has_settings || lock(&self.fleet_backup).has_findings() {
            if lock(&self.fleet_backup).has_mismatches {
                self.look_for_mismatches().await;
            }
            let pause = if !self.is_keeper() {
                lock(&self.fleet_backup).keeper = None;
                schedule = Schedule::default();
                TURN
            } else if self.awaits_restore_plan() {
                self.take_restore_turn().await
            } else {
                self.take_list_turn(&mut schedule).await
            };
            tokio::time::sleep(pause).await;
        }
    }

    fn is_keeper(&self) -> bool {
        let has_backup = |node: &Neighbour| node.traits.as_ref().is_some_and(|it| it.has_backup);
        let is_restoring = self.awaits_restore_plan();
        let nodes = self.manager.presence.nodes();
        let able = nodes.iter().filter(|node| node.answers && node.belongs());
        let first = able.max_by_key(|node| {
            (has_backup(node) && !is_restoring, node.plans_restores(), Reverse(&node.contact.name))
        });
        first.is_some_and(|node| node.contact.name == self.own_name())
            && self.manager.has_majority()
    }

    fn with_keeper<T>(&self, work: impl FnOnce(&mut Keeper) -> T) -> T {
        work(lock(&self.fleet_backup).keeper.get_or_insert_default())
    }

    async fn look_for_mismatches(&self) {
        let file = mismatch_file(&self.options.template.data_dir);
        if let Ok(exists) = tokio::task::spawn_blocking(move || file.exists()).await {
            lock(&self.fleet_backup).has_mismatches = exists;
        }
    }

    /// Returns this node's name if it had the finding.
    pub(super) async fn dismiss_mismatches(&self) -> Result<Vec<String>> {
        let data_dir = self.options.template.data_dir.clone();
        let had_any = on_thread(move || set_mismatches_aside(&data_dir)).await?;
        self.look_for_mismatches().await;
        Ok(Vec::from_iter(had_any.then(|| self.own_name().to_owned())))
    }

    /// Returns the pause before the next turn.
    async fn take_restore_turn(self: &Arc<Self>) -> Duration {
        // A staging cluster must not take the backup over when production restarts.
        let code = self.with_keeper(|it| it.restore_error.as_ref().map(Error::code));
        if code == Some(codes::BACKUP_IN_USE) {
            return RETRY_EVERY;
        }
        let error = self.record_lost_databases().await.err();
        self.look_for_mismatches().await;
        let pause = if error.is_some() { RETRY_EVERY } else { TURN };
        self.with_keeper(|it| note_error(&mut it.restore_error, error, "the restore cannot begin"));
        pause
    }

    /// Returns the pause before the next turn.
    async fn take_list_turn(self: &Arc<Self>, schedule: &mut Schedule) -> Duration {
        let revision = Some(self.manager.directory().changes.revision());
        let is_check_due = schedule.next_check.is_none_or(|at| Instant::now() >= at);
        if schedule.seen == revision && !is_check_due {
            return TURN;
        }
        schedule.seen = revision;
        let waiting = self.conclude_restores().await;
        if waiting > 0 && schedule.logged.is_none_or(|at| at.elapsed() >= LOG_EVERY) {
            schedule.logged = Some(Instant::now());
            let all = self.manager.directory().live_count();
            tracing::info!("restoring: {waiting} of {all} placed databases are left");
        } else if waiting == 0 && schedule.logged.take().is_some() {
            tracing::info!("all placed databases are restored");
        }

        let began = Instant::now();
        let has_changed = self.has_list_changed();
        // With thousands of databases, comparing all of them takes a while.
        let pause = (began.elapsed() * 30).clamp(TURN, RETRY_EVERY);
        if !has_changed && !is_check_due {
            return pause;
        }
        // The list of a lagging register would look like another cluster's.
        if self.manager.catch_up().await.is_err() {
            schedule.seen = None;
            return RETRY_EVERY;
        }
        let stored = self.store_list().await;
        let error = stored.and(self.review_unlisted().await).err();
        let needs_operator = error.is_some() || lock(&self.fleet_backup).has_findings();
        schedule.next_check =
            Some(Instant::now() + if needs_operator { RETRY_EVERY } else { CHECK_EVERY });
        self.with_keeper(|it| {
            note_error(&mut it.list_error, error, "the backup's list of databases needs attention");
        });
        pause.max(STORE_EVERY)
    }

    fn own_list(&self) -> DatabaseList {
        let template = &self.options.template;
        let mut list = DatabaseList {
            address: template.advertise.clone(),
            address_proof: address_proof(&template.peers, &template.advertise),
            ..DatabaseList::default()
        };
        for (key, placed) in &self.manager.directory().placed {
            let mut record =
                EpochRecord { complete: None, trying: None, ..(*placed.record).clone() };
            let placement = record.placement.as_mut().expect("it is placed");
            placement.restore = None;
            placement.had_epoch = false;
            list.databases.insert(key.clone(), record);
        }
        list
    }

    fn has_list_changed(&self) -> bool {
        let own = self.own_list();
        self.with_keeper(|keeper| keeper.stored.as_ref() != Some(&own))
    }

    /// Whether the stored list lacks more than remarks, which change just when the location fails.
    fn has_list_lost_changes(&self) -> bool {
        let without_remarks = |mut list: DatabaseList| {
            for record in list.databases.values_mut() {
                record.remarks = Remarks::default();
            }
            list
        };
        let stored = self.with_keeper(|keeper| keeper.stored.clone());
        stored.map(without_remarks) != Some(without_remarks(self.own_list()))
    }

    async fn store_list(self: &Arc<Self>) -> Result<()> {
        let own = self.own_list();
        let is_needed = !own.databases.is_empty();
        // Without placed databases, one look shows whether the location has another cluster's.
        if !is_needed && self.with_keeper(|it| it.stored.is_some() && it.list_error.is_none()) {
            return Ok(());
        }
        self.with_keeper(|keeper| keeper.storing_since = is_needed.then(Instant::now));
        let this = self.clone();
        let list = own.clone();
        let uploaded = on_thread(move || this.upload(list)).await;
        self.with_keeper(|keeper| keeper.storing_since = None);
        let conflict = if is_needed { uploaded? } else { uploaded.unwrap_or_default() };
        self.with_keeper(|keeper| keeper.stored = Some(own));
        conflict.map_or(Ok(()), Err)
    }

    /// Returns the conflict with another standing list, if there is one. Blocks on the location.
    fn upload(&self, mut own: DatabaseList) -> Result<Option<Error>> {
        let Some(archive) = self.options.template.own_archive()? else { return Ok(None) };
        let mut lists = Lists::load(&archive)?;
        let present = self.present();
        // A register that is being rebuilt soon has the copies that nodes report.
        for (key, record) in lists.standing.values().flat_map(|list| &list.databases) {
            if present.keys.contains(key) && !own.databases.contains_key(key) {
                own.databases.insert(key.clone(), record.clone());
            }
        }
        let newly_settled = self.newly_settled(&own, &lists, &present.addresses);
        own.settled.extend(lists.settled().chain(&newly_settled).cloned());
        // A copy may have turned up after all.
        for folder in own.placements().map(folder_of).collect::<Vec<_>>() {
            own.settled.remove(&folder);
        }
        if !own.databases.is_empty() || !newly_settled.is_empty() {
            lists.store(own.clone(), &present.addresses)?;
        }
        Ok(conflict_with(&own, &lists))
    }

    /// The folders of the listed databases that this cluster has lost, and has given up or created again.
    fn newly_settled(
        &self,
        own: &DatabaseList,
        lists: &Lists,
        addresses: &[String],
    ) -> Vec<String> {
        let mut settled = Vec::new();
        for list in lists.standing.values() {
            for lost in own.lags_in(list) {
                let successor = own.successor_of(lost, list);
                let is_settled = match self.manager.missing_mark(&lost.key()) {
                    Some(mark) => {
                        successor.is_some() || (mark.is_dropped && mark.serial > lost.serial)
                    }
                    // A clone has the same cluster id, and a new cluster may have the same addresses.
                    None => {
                        successor.is_some_and(|it| it.cluster == lost.cluster)
                            && addresses.contains(&list.address)
                    }
                };
                if is_settled {
                    settled.push(folder_of(lost));
                }
            }
        }
        settled
    }

    /// Stores a last change before the node stops.
    pub(in crate::cluster) async fn flush_list(self: &Arc<Self>) -> Result<()> {
        let is_keeper = self.is_alone || lock(&self.fleet_backup).keeper.is_some();
        let is_empty = self.manager.directory().placed.is_empty();
        if !is_keeper || is_empty || self.awaits_restore_plan() || !self.has_list_changed() {
            return Ok(());
        }
        let Some(backup) = &self.options.template.backup else { return Ok(()) };
        let stored = tokio::time::timeout(SLOW_UPLOAD, self.store_list()).await;
        match stored.unwrap_or_else(|_| Err(timed_out())) {
            // A conflict with another list does not keep this one from being stored.
            Err(cause) if self.has_list_lost_changes() => {
                let missing = "may lack the last creations and drops of databases";
                let error = incomplete(&Address::new(&backup.to).recorded(), missing, &cause);
                tracing::error!("{error}");
                Err(error)
            }
            _ => Ok(()),
        }
    }

    /// Adds the findings about the list and the restore. They name databases.
    pub fn judge_fleet_backup(&self, verdict: &mut Verdict) {
        let mut add =
            |code, what: String, hint: &str| verdict.add(code, Grade::Degraded, what, hint);
        if lock(&self.fleet_backup).has_mismatches {
            let file = mismatch_file(&self.options.template.data_dir);
            let what = "after a restore, transactions over several databases may be incomplete";
            let hint = format!(
                "{} names them; correct the rows, and run `syncline dismiss URL restore-mismatch` at that node",
                file.display()
            );
            add(Finding::RESTORE_MISMATCH, what.into(), &hint);
        }
        if self.options.template.backup.is_none()
            && let Some(saved) = self.options.configured.iter().find(|it| it.backup.is_some())
            && self.manager.directory().live_count() > 0
        {
            let what = format!("{} is backed up, but the tenants are not", saved.name);
            add("no-backup", what, "add a [backup] section with `to`, and restart this node");
        }
        // One node speaks for the cluster.
        if !self.is_alone && !self.is_keeper() {
            return;
        }
        let is_planning = self.awaits_restore_plan();
        let text = |error: &Error| format!("{} ({})", error.message(), error.code());
        let view = lock(&self.fleet_backup);
        match view.keeper.as_ref().unwrap_or(&Keeper::default()) {
            Keeper { restore_error: Some(error), .. } if is_planning => {
                add(
                    "restoring",
                    format!("the restore cannot begin: {}", text(error)),
                    error.hint_text(),
                );
            }
            _ if is_planning => {
                let hint =
                    "this needs every node and the backup location; the log shows the progress";
                add("restoring", "looking for databases to restore".into(), hint);
            }
            Keeper { list_error: Some(error), .. } => {
                add(
                    "backup-list",
                    format!("the backup's list of databases: {}", text(error)),
                    error.hint_text(),
                );
            }
            Keeper { storing_since: Some(since), .. } if since.elapsed() >= SLOW_UPLOAD => {
                let what = "the backup's list of databases: the location does not answer";
                add("backup-list", what.into(), "check the backup location");
            }
            _ => {}
        }
        drop(view);

        if let Some((_, plan)) = self.restore_plan().filter(|(_, it)| !it.unlisted.is_empty()) {
            let folders = some_of(&Vec::from_iter(&plan.unlisted));
            let what = format!("not restored, because the backup does not list them: {folders}");
            add("backup-unlisted", what, UNLISTED_HINT);
        }
        let directory = self.manager.directory();
        let waiting = directory.live().filter(|(_, placed)| placed.record.is_restoring());
        let names: Vec<&String> = waiting.map(|(_, placed)| &placed.placement().name).collect();
        if !names.is_empty() {
            let all = directory.live_count();
            let what = format!(
                "restoring: {} of {all} placed databases are left: {}",
                names.len(),
                some_of(&names)
            );
            add(
                "restoring",
                what,
                "the others already serve clients; if one stays, the logs of its nodes say why",
            );
        }
    }
}
