//! Creating and moving a database, and what all changes of a record share.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_manager::agreement::{TEMPLATE, differs_from_most, outvoted_key};
use syncline_manager::directory::{PlacedRecord, name_key};
use syncline_manager::duty::ElectionInput;
use syncline_manager::plan::{Availability, Planner, Site};
use syncline_manager::raft::Swap;
use syncline_manager::report::{Activity, Neighbour};
use syncline_manager::{check_reachable, unknown_node};
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::{Existence, PlacedId, Placement, is_name};

use super::{DatabaseEntry, MAX_CREATIONS, Operation, Patience, Placed, unknown_database};
use crate::cluster::operations::EFFECT_LEASES;
use crate::cluster::requests::FillSource;
use crate::replica::files::random;
use crate::state::lock;

const MAX_NAME_BYTES: usize = 64;
const MAX_COPIES: usize = 9;
/// A node that has not opened its copy of a new database after so many leases is replaced.
const FIRST_OPEN_LEASES: u32 = 3;

#[derive(Default)]
pub struct CreateRequest {
    pub copies: Option<usize>,
    /// The nodes to pin it to.
    pub to: Vec<String>,
    pub from: Option<FillSource>,
}

fn check_name(name: &str) -> Result<()> {
    if is_name(name) && name.len() <= MAX_NAME_BYTES {
        return Ok(());
    }
    let shown: String = name.chars().take(MAX_NAME_BYTES + 1).collect();
    Err(Error::invalid(
        codes::DATABASE_NAME_INVALID,
        format!("a database cannot be called {shown:?}"),
    )
    .hint(format!("use 1 to {MAX_NAME_BYTES} letters, digits, `_` and `-`")))
}

pub(super) fn name_taken(name: &str) -> Error {
    Error::diverged(codes::DATABASE_EXISTS, format!("there is a database {name:?} already"))
        .hint("choose another name, or drop that database first")
}

fn invalid_placement(message: String, hint: &str) -> Error {
    Error::invalid(codes::PLACEMENT_INVALID, message).hint(hint)
}

impl Placed {
    pub(super) fn effect_patience(&self) -> Patience {
        Patience::of(self.lease() * EFFECT_LEASES)
    }

    /// Makes this node's register current. Waits for a manager that is starting, or is replacing its leader.
    pub(super) async fn catch_up(&self, within: Duration) -> Result<()> {
        let patience = Patience::of(within);
        loop {
            let caught_up = match self.manager.ensure_majority() {
                Ok(()) => self.manager.catch_up().await,
                failed => failed,
            };
            if caught_up.is_ok() || !patience.pause().await {
                return caught_up;
            }
        }
    }

    pub(in crate::cluster) async fn prepare_change(&self) -> Result<()> {
        self.catch_up(5 * self.lease()).await?;
        self.manager.ensure_settings().await
    }

    /// The nodes of the cluster, as `plan` sees them.
    pub(super) fn sites(&self) -> Vec<Site> {
        let drained = self.manager.directory().settings().drained;
        let answered = self.manager.presence.answered();
        let mut sites = Vec::new();
        for node in self.manager.presence.nodes().into_iter().filter(|node| node.belongs()) {
            let is_outvoted =
                outvoted_key(&node, TEMPLATE).is_some() || node.has_unrecorded_settings();
            let name = node.contact.name;
            let silence = answered.get(&name).unwrap_or(&self.started).elapsed();
            let is_busy = node.is_leaving
                || node.is_replaced
                || node.traits.as_ref().is_none_or(|it| it.is_disk_low || it.is_disk_stalled);
            let availability = match node.answers {
                true if is_busy => Availability::Busy,
                true => Availability::Up,
                false if silence >= self.options.replace_after => Availability::Dead,
                false => Availability::Silent,
            };
            sites.push(Site {
                is_drained: drained.contains(&name),
                takes_copies: node.traits.as_ref().is_none_or(|it| it.takes_copies),
                zone: node.traits.map(|it| it.zone).unwrap_or_default(),
                is_voter: node.is_voter,
                is_outvoted,
                availability,
                name,
            });
        }
        sites.sort_by(|a, b| a.name.cmp(&b.name));
        sites
    }

    pub(super) fn planner(&self) -> Planner {
        // `sites` locks the directory, too.
        let sites = self.sites();
        let directory = self.manager.directory();
        Planner::new(sites, directory.live().map(|(_, it)| &it.placement().nodes[..]))
    }

    fn check_copies(&self, name: &str, copies: usize, level: Option<&str>) -> Result<()> {
        if !(1..=MAX_COPIES).contains(&copies) {
            let message = format!("a database cannot have {copies} copies");
            return Err(invalid_placement(message, &format!("ask for 1 to {MAX_COPIES}")));
        }
        if copies == 1 {
            return Ok(());
        }
        let level = level.map_or(Ok(self.options.template.acknowledge), str::parse)?;
        check_reachable(name, level, copies - 1)
    }

    /// Checks the nodes that an operator has chosen.
    fn check_nodes(
        &self,
        nodes: &[String],
        copies: Option<usize>,
        present: &[String],
    ) -> Result<()> {
        if nodes.iter().collect::<BTreeSet<_>>().len() < nodes.len() {
            return Err(invalid_placement(
                "a node is named twice".into(),
                "a node has one copy of a database",
            ));
        }
        if let Some(copies) = copies.filter(|copies| *copies != nodes.len()) {
            let message = format!("{copies} copies cannot be on {} nodes", nodes.len());
            return Err(invalid_placement(
                message,
                "name one node for each copy, or leave the number out",
            ));
        }
        let sites = self.sites();
        for name in nodes {
            let site =
                sites.iter().find(|site| site.name == *name).ok_or_else(|| unknown_node(name))?;
            if site.is_drained || !site.takes_copies {
                let message = format!("{name} is drained, or takes no copies");
                return Err(invalid_placement(message, "choose another node, or end its drain"));
            }
            if site.availability != Availability::Up && !present.contains(name) {
                let message = format!("{name} is down or stopping, or its disk is full or stalled");
                return Err(Error::unavailable(codes::TOO_FEW_MEMBERS, message)
                    .hint("choose another node, or try again when it is healthy"));
            }
        }

        // One of these nodes will lead, with its own settings.
        let neighbours = self.manager.presence.nodes();
        let key_of = |name: &String| {
            outvoted_key(neighbours.iter().find(|node| node.contact.name == *name)?, TEMPLATE)
        };
        let keys: Option<Vec<&String>> = nodes.iter().map(key_of).collect();
        if let Some([key, ..]) = keys.as_deref()
            && sites.iter().any(Site::agrees)
        {
            return Err(differs_from_most(&nodes[0], key));
        }
        Ok(())
    }

    /// A node records its settings just after it has joined. Until then, the majority may look different.
    async fn wait_for_node_settings(&self) {
        let is_awaited = |node: &Neighbour| node.answers && node.has_unrecorded_settings();
        let patience = Patience::of(self.lease());
        while self.manager.presence.nodes().iter().any(is_awaited) && patience.pause().await {}
    }

    fn choose_nodes(
        &self,
        id: PlacedId,
        request: &CreateRequest,
        copies: usize,
    ) -> Result<Vec<String>> {
        if !request.to.is_empty() {
            self.check_nodes(&request.to, request.copies, &[])?;
            return Ok(request.to.clone());
        }
        let nodes = self.planner().place(id, copies);
        if nodes.len() < copies {
            let message =
                format!("{copies} copies need as many nodes, and {} can take one", nodes.len());
            return Err(Error::unavailable(codes::TOO_FEW_MEMBERS, message)
                .hint("start or add nodes, or ask for fewer with --copies; nothing was created"));
        }
        Ok(nodes)
    }

    /// The id that all placements of this cluster have. The first database draws it.
    async fn cluster_id(&self) -> Result<u64> {
        let patience = Patience::of(3 * self.lease());
        loop {
            if let Some(id) = self.manager.directory().settings().id {
                return Ok(id);
            }
            // A cluster that was formed anew takes the id of the copies that it finds.
            let nodes = self.manager.presence.nodes();
            let has_unrecorded = |node: &Neighbour| {
                node.copies.values().any(|copy| matches!(copy.activity, Activity::Unrecorded(_)))
            };
            if !nodes.iter().any(has_unrecorded) || !patience.pause().await {
                break;
            }
        }
        self.settle_cluster_id(random()?).await
    }

    /// Records `proposed`, unless the cluster has an id. Returns the one that it has then.
    pub(super) async fn settle_cluster_id(&self, proposed: u64) -> Result<u64> {
        let settings = self.manager.change_settings(|it| it.id = it.id.or(Some(proposed))).await?;
        Ok(settings.id.expect("it was just set"))
    }

    /// Stores a record that is not dropped, and gives it its name. False if another change came first.
    pub(super) async fn record_with_name(
        &self,
        revision: u64,
        record: &EpochRecord,
    ) -> Result<bool> {
        let placement = record.placement.as_ref().expect("it is placed");
        let key = placement.key();
        // In this order: whatever takes the name after this revision makes the swap fail.
        let guard = name_key(&placement.name);
        let guard_revision = self.manager.revision(&guard);
        let holder = self.manager.directory().named(&placement.name).map(|(key, _)| key.clone());
        let nodes = self.manager.presence.nodes();
        let is_configured = nodes.iter().any(|node| node.copies.contains_key(&placement.name));
        match holder {
            Some(holder) if holder == key => return Ok(true),
            Some(_) => return Err(name_taken(&placement.name)),
            None if is_configured => return Err(name_taken(&placement.name)),
            None => self.finish_drops_before(placement).await?,
        }
        let with = Some(Box::new(Swap::new(&guard, guard_revision, &key)));
        match self
            .manager
            .submit_and_learn(Swap { with, ..Swap::new(&key, revision, record) })
            .await
        {
            Err(error) if error.code() == codes::EPOCH_OVERTAKEN => Ok(false),
            submitted => submitted.map(|_| true),
        }
    }

    /// Changes a record, as often as it takes. Returns it as it is afterwards.
    pub(in crate::cluster) async fn change_record(
        &self,
        key: &str,
        change: impl Fn(&mut EpochRecord) -> Result<()>,
    ) -> Result<EpochRecord> {
        let patience = self.effect_patience();
        loop {
            let (revision, before) = self.manager.record(key)?;
            let mut after = before.clone();
            change(&mut after)?;
            if after == before {
                return Ok(after);
            }
            // A change would make a candidate fail in its last step, so one that is at work gets a moment.
            if before.trying.is_some() && patience.began.elapsed() < self.lease() {
                patience.pause().await;
                continue;
            }
            if let Some(placement) = &mut after.placement {
                placement.serial += 1;
            }
            match self.manager.submit_and_learn(Swap::new(key, revision, &after)).await {
                Err(error) if error.code() == codes::EPOCH_OVERTAKEN && patience.pause().await => {}
                submitted => return submitted.map(|_| after),
            }
        }
    }

    /// The same for the placement of a database that is not dropped.
    pub(in crate::cluster) async fn change_placement(
        &self,
        key: &str,
        change: impl Fn(&mut Placement) -> Result<()>,
    ) -> Result<EpochRecord> {
        let change = |record: &mut EpochRecord| match &mut record.placement {
            Some(placement) if !placement.is_dropped() => change(placement),
            _ => Err(unknown_database(key)),
        };
        self.change_record(key, change).await
    }

    pub(super) fn ensure_below_limit(&self) -> Result<()> {
        if self.manager.directory().live_count() < self.options.limit {
            return Ok(());
        }
        let message = format!("there are {} databases already", self.options.limit);
        Err(Error::invalid(codes::DATABASES_FULL, message)
            .hint("drop some, or raise limits.databases"))
    }

    /// Returns when the database takes writes. After an error of another kind than `Unknown`, it does not exist.
    pub async fn create(
        self: &Arc<Self>,
        name: &str,
        request: CreateRequest,
    ) -> Result<DatabaseEntry> {
        check_name(name)?;
        let Ok(_creating) = self.creations.try_acquire() else {
            let message = format!("this node is creating {MAX_CREATIONS} databases already");
            return Err(Error::retry(codes::CREATIONS_FULL, message)
                .hint("try again when some of them are done"));
        };
        let default = if self.is_alone { 1 } else { self.options.copies };
        let copies = if request.to.is_empty() {
            request.copies.unwrap_or(default)
        } else {
            request.to.len()
        };
        self.check_copies(name, copies, None)?;
        self.prepare_change().await?;
        if self.lookup(name).await?.is_some() {
            return Err(name_taken(name));
        }
        self.ensure_below_limit()?;
        if !matches!(request.from, Some(FillSource::Backup { .. })) {
            self.ensure_no_backup_awaits(name).await?;
        }

        self.wait_for_node_settings().await;
        let id = PlacedId(random()?);
        let placement = Placement {
            name: name.into(),
            id,
            cluster: self.cluster_id().await?,
            serial: 1,
            existence: if request.from.is_some() { Existence::Filling } else { Existence::Live },
            copies,
            nodes: self.choose_nodes(id, &request, copies)?,
            is_pinned: !request.to.is_empty(),
            adopted_at: None,
            grows_in_cluster: self.is_alone && request.copies.is_none() && request.to.is_empty(),
            is_drop_pending: false,
            restore: None,
            kept_until: None,
            had_epoch: false,
            intended_copies: (request.copies.is_some() || !request.to.is_empty()).then_some(copies),
            is_backed_up: false,
            may_delete_held: false,
            tokens_since: self.tokens_since_creation(name, request.from.as_ref()),
            dropped_at: None,
            is_abandoned: false,
        };
        let key = placement.key();
        let mut record = EpochRecord { placement: Some(placement), ..EpochRecord::default() };
        if let Some(FillSource::Backup { place, at: None }) = &request.from {
            record.remarks.was_restored_behind = self.is_lagging_backup(name, place);
        }
        let patience = self.effect_patience();
        while !self
            .record_with_name(0, &record)
            .await
            .map_err(|error| outcome_unknown(name, error))?
        {
            if !patience.pause().await {
                return Err(name_taken(name));
            }
        }

        self.wait_for_first_epoch(&key).await?;
        if let Some(source) = request.from {
            self.fill_or_purge(&key, source).await?;
        }
        tracing::info!(database = key, "created");
        self.entry_of(&key)
    }

    async fn wait_for_first_epoch(&self, key: &str) -> Result<()> {
        let has_epoch = |placed: &PlacedRecord| placed.record.complete.is_some();
        let patience = self.effect_patience();
        let mut placed_at = Instant::now();
        while !self.manager.directory().placed.get(key).is_some_and(has_epoch) {
            self.ask(key);
            if patience.began.elapsed() >= self.lease() {
                let is_overdue = placed_at.elapsed() >= self.lease() * FIRST_OPEN_LEASES;
                let replaced = self.replace_failed_nodes(key, is_overdue).await;
                if replaced.map_err(|error| outcome_unknown(key, error))? {
                    placed_at = Instant::now();
                }
            }
            if patience.pause().await {
                continue;
            }
            // Without an epoch it has acknowledged nothing, so it can vanish.
            let purge = |record: &mut EpochRecord| {
                if let (None, Some(placement)) = (&record.complete, &mut record.placement) {
                    placement.abandon();
                }
                Ok(())
            };
            let (_, before) = self.manager.record(key)?;
            let record = self
                .change_record(key, purge)
                .await
                .map_err(|error| outcome_unknown(key, error))?;
            if record.complete.is_none() {
                let nodes = self.manager.presence.nodes();
                let input = ElectionInput { database: key, record: &before, nodes: &nodes };
                let why = input
                    .awaited_for_first_epoch()
                    .map(|node| format!(": {node} did not open its copy"));
                let message = format!("the database got no leader{}", why.unwrap_or_default());
                return Err(Error::unavailable(codes::TOO_FEW_MEMBERS, message)
                    .hint("nothing was created; `syncline cluster status` says what is wrong"));
            }
        }
        Ok(())
    }

    /// A node or its disk may have failed just before it was chosen. Until the first epoch, no copy has anything to lose.
    ///
    /// Returns whether the placement has changed.
    async fn replace_failed_nodes(&self, key: &str, is_overdue: bool) -> Result<bool> {
        let (_, before) = self.manager.record(key)?;
        let Some(placement) = &before.placement else { return Ok(false) };
        let Some(nodes) = self.without_failed_nodes(placement, is_overdue) else {
            return Ok(false);
        };
        let replace = |record: &mut EpochRecord| {
            if let (None, Some(current)) = (&record.complete, &mut record.placement)
                && current.serial == placement.serial
            {
                current.nodes.clone_from(&nodes);
            }
            Ok(())
        };
        Ok(self.change_record(key, replace).await?.placement != before.placement)
    }

    /// Other nodes for a new database, if some of its own have failed and can be replaced.
    fn without_failed_nodes(&self, placement: &Placement, is_overdue: bool) -> Option<Vec<String>> {
        let key = placement.key();
        let neighbours = self.manager.presence.nodes();
        let has_opened = |name: &str| {
            let node = neighbours.iter().find(|node| node.contact.name == name);
            node.and_then(|node| node.copies.get(&key)).is_some_and(|it| !it.activity.is_inactive())
        };
        let mut sites = self.sites();
        sites.retain(|site| {
            let is_late = is_overdue && placement.has(&site.name) && !has_opened(&site.name);
            !is_late && matches!(site.availability, Availability::Up | Availability::Busy)
        });

        let mut rest = placement.clone();
        rest.nodes.retain(|name| sites.iter().any(|site| site.name == *name));
        if placement.is_pinned || rest.nodes == placement.nodes {
            return None;
        }
        let nodes = Planner::new(sites, std::iter::empty()).resize(&rest, placement.copies);
        (nodes.len() == placement.copies).then_some(nodes)
    }

    /// Waits until this node's copy, if it has one, has stored the record. A single node has no other durable register.
    pub(super) async fn wait_until_stored(&self, key: &str) -> Result<()> {
        let patience = self.effect_patience();
        let serial =
            self.manager.directory().placed.get(key).map(|placed| placed.placement().serial);
        loop {
            let stored =
                lock(&self.copies).get(key).map(|copy| copy.stored_placement().map(|it| it.serial));
            if stored.is_none_or(|stored| stored >= serial) {
                return Ok(());
            }
            if !patience.pause().await {
                let error = Error::unavailable(
                    codes::DATA_DIR_UNAVAILABLE,
                    "this node has not stored its record",
                );
                return Err(outcome_unknown(key, error));
            }
        }
    }

    /// Records where a database should be, and returns before it has moved. Without nodes, the cluster chooses them.
    pub async fn move_to(
        self: &Arc<Self>,
        name: &str,
        to: Vec<String>,
        copies: Option<usize>,
        accept_loss: bool,
    ) -> Result<DatabaseEntry> {
        self.prepare_change().await?;
        self.wait_for_node_settings().await;
        let (key, placed) = self.lookup(name).await?.ok_or_else(|| unknown_database(name))?;
        let present = placed.placement();
        let wanted = if to.is_empty() { copies.unwrap_or(present.copies) } else { to.len() };
        self.check_copies(name, wanted, placed.record.acknowledge.as_deref())?;
        let mut nodes = to.clone();
        if to.is_empty() {
            nodes = self.planner().resize(present, wanted);
            if nodes.len() < wanted {
                let message =
                    format!("{wanted} copies need as many nodes, and {} can have one", nodes.len());
                return Err(Error::unavailable(codes::TOO_FEW_MEMBERS, message)
                    .hint("start or add nodes first"));
            }
        } else {
            self.check_nodes(&to, copies, &present.nodes)?;
        }
        if !accept_loss {
            let leaves = |node: &str| !nodes.iter().any(|it| it == node);
            self.ensure_nothing_local_only(Operation::Move, vec![key.clone()], leaves).await?;
        }
        // Only a record without copies loses its epoch, so this look from before the swap errs only towards refusing.
        let has_epoch = placed.record.complete.is_some();
        let change = |placement: &mut Placement| {
            if !has_epoch {
                ensure_no_node_leaves(placement, &nodes)?;
            }
            placement.expect_at_least(wanted, self.options.copies);
            placement.copies = wanted;
            placement.nodes.clone_from(&nodes);
            placement.is_pinned = !to.is_empty();
            Ok(())
        };
        self.change_placement(&key, change).await?;
        self.entry_of(&key)
    }

    pub(super) fn copy_timeout(&self) -> Duration {
        self.options.template.limits.schema_statement.max(Duration::from_secs(3600))
    }
}

/// Before the first epoch of a rebuilt register, only the placement says where the rows are. Other nodes would begin
/// that epoch with empty copies.
fn ensure_no_node_leaves(placement: &Placement, next: &[String]) -> Result<()> {
    let Some(node) = placement.nodes.iter().find(|node| !next.contains(node)) else {
        return Ok(());
    };
    let message = format!("{} has had no epoch yet, and {node} may have its data", placement.name);
    Err(Error::diverged(codes::LOSS_POSSIBLE, message).hint(
        "start its nodes, and move it when it has a leader; if one is gone, `syncline promote \
         --accept-loss` continues without it",
    ))
}

/// The error of a command with several steps, of which this one or an earlier one may have taken effect.
pub(super) fn outcome_unknown(name: &str, error: Error) -> Error {
    const HINT: &str = "look at `syncline database list`, and repeat it if it is still needed";
    if error.code() == codes::OUTCOME_UNKNOWN {
        return error.hint(HINT);
    }
    if error.kind() != Kind::Unavailable {
        return error;
    }
    let message = format!("the change of {name} may or may not take effect: {}", error.message());
    Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, message).hint(HINT)
}
