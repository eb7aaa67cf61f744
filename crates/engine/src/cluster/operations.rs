//! What operators and other nodes ask of a node in a cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use syncline_base::change::Position;
use syncline_base::change::member::Contact;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::http::Target;
use syncline_base::wire_error::WireError;
use syncline_base::{codes, quoting};
use syncline_manager::agreement::differs_from_most;
use syncline_manager::duty::ElectionInput;
use syncline_manager::raft::Swap;
use syncline_manager::report::Neighbour;
use syncline_manager::{MANAGER, check_reachable, from_json, to_json, unknown_node};
use syncline_protocol::acknowledge::Level;
use syncline_protocol::order::grant::{EpochRecord, Grant, Mandate};
use syncline_protocol::order::placement::{Placement, is_key, name_in};
use syncline_transport::message::{Carrier, refused};
use tokio::task::spawn_blocking;

use super::hosted::Hosted;
use super::node::Cluster;
use super::requests::{CopyDetail, CopyDetails, NODE, NodeRequest};
use crate::options::Role;
use crate::state::lock;
use crate::state::task::closing;

/// A candidate may have to load a whole copy.
const PROMOTE_TIMEOUT: Duration = Duration::from_secs(3600);

/// How many leases an operator's command waits for its next effect.
pub(super) const EFFECT_LEASES: u32 = 10;
/// However long the lease is, a frozen peer must not delay `cluster status` until that command times out.
const MAX_INSPECT_WAIT: Duration = Duration::from_secs(10);

/// The operator gets the code and kind that `node` would have given directly.
fn promotion_failed(node: &str, mut error: WireError) -> Error {
    if error.code == codes::LOSS_POSSIBLE {
        return Error::diverged(codes::LOSS_POSSIBLE, error.message).hint(error.hint);
    }
    if error.kind().is_none() {
        return refused(node, error.message).hint(error.hint);
    }
    error.message = format!("{node} refused the request: {}", error.message);
    error.into_error()
}

/// The removal has committed, so this error must not claim that nothing was done.
fn drain_not_ended(node: &str, cause: &Error) -> Error {
    let message =
        format!("{node} was removed, but its name may still be drained: {}", cause.message());
    Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, message)
        .hint("if you add a node of this name again, run `syncline cluster drain --undo` for it")
}

impl Cluster {
    /// Answers one call on a channel.
    pub async fn answer(&self, recipient: &str, request: &[u8]) -> Result<Bytes> {
        match recipient {
            MANAGER => Box::pin(self.0.manager.answer(request)).await,
            NODE => match from_json(request)? {
                NodeRequest::Inspect => Ok(to_json(&Box::pin(self.details()).await)),
                NodeRequest::Tokens => Ok(to_json(&*self.0.tokens.own())),
                NodeRequest::Halves { cuts } => {
                    Ok(to_json(&Box::pin(self.0.placed.own_halves(cuts)).await?))
                }
                NodeRequest::Usage { keys } => Ok(to_json(&self.own_usage(keys).await)),
                NodeRequest::Versions { keys } => Ok(to_json(&self.stored_versions(keys).await)),
                NodeRequest::Memories { keys } => Ok(to_json(&self.0.manager.memories_of(&keys))),
                NodeRequest::Verify { database } => {
                    Ok(to_json(&Box::pin(self.verify_for_peer(&database)).await))
                }
                NodeRequest::PreparedParts => Ok(to_json(&self.0.placed.prepared_parts().await)),
                NodeRequest::LocalOnly { keys, wait } => {
                    Ok(to_json(&Box::pin(self.0.placed.answer_local_only(keys, wait)).await))
                }
                NodeRequest::UnmanagedLocalOnly => {
                    Ok(to_json(&Box::pin(self.0.placed.answer_of_unmanaged()).await))
                }
                NodeRequest::Fill { key, source } => {
                    let filled = Box::pin(self.0.placed.fill(&key, source)).await;
                    Ok(to_json(&filled.as_ref().map_err(WireError::from)))
                }
                NodeRequest::Promote { database, accept_loss } => {
                    let promoted = Box::pin(self.promote_here(&database, accept_loss)).await;
                    Ok(to_json(
                        &promoted.as_ref().map(Position::to_string).map_err(WireError::from),
                    ))
                }
            },
            database => {
                let hosted = match self.0.hosted.get(database) {
                    Some(hosted) => hosted,
                    None if is_key(database) => {
                        Box::pin(self.0.placed.open_for_peer(database)).await?
                    }
                    None => self.hosted(database)?,
                };
                hosted.database.answer_peer(request, Carrier::Channel).await
            }
        }
    }

    pub(super) async fn details(&self) -> CopyDetails {
        let mut details = CopyDetails::new();
        for hosted in self.0.hosted.all() {
            let obstacle = lock(&hosted.obstacle).as_ref().map(WireError::from);
            let version = hosted.database.position().version.0;
            let application = hosted.database.application_status();
            details.insert(
                hosted.key().into(),
                CopyDetail { version, obstacle, application, ..CopyDetail::default() },
            );
        }
        for (key, trouble) in self.0.placed.obstacles() {
            details.entry(key).or_default().trouble = Some(trouble);
        }
        details.entry(NODE.into()).or_default().findings = Some(self.findings_report());
        details.entry(NODE.into()).or_default().is_searching = self.0.manager.is_searching();
        // What a status has reported must not be lost with this node's disk.
        self.0.placed.record_backup_lags().await;
        details
    }

    /// What the register calls the database of this name.
    async fn key_of(&self, database: &str) -> Result<String> {
        if self.0.hosted.get(database).is_some() {
            return Ok(database.into());
        }
        Ok(self.0.placed.key_of(database).await?.unwrap_or_else(|| database.into()))
    }

    pub(super) async fn details_at(&self, node: &Contact) -> Result<CopyDetails> {
        NodeRequest::Inspect.send(&self.0.manager, node, self.lease().min(MAX_INSPECT_WAIT)).await
    }

    /// Makes `node`, or else this one, the leader of `database`. Writes wait meanwhile.
    ///
    /// Fails with `LOSS_POSSIBLE` if too few members answer to vouch for every acknowledged write, unless `accept_loss`.
    pub async fn promote(
        &self,
        database: &str,
        node: Option<&str>,
        accept_loss: bool,
    ) -> Result<Position> {
        let manager = &self.0.manager;
        let name = node.unwrap_or(&manager.contact.name);
        let nodes = manager.nodes();
        let voter =
            nodes.iter().find(|node| node.name == name).ok_or_else(|| unknown_node(name))?;
        let database = &self.key_of(database).await?;
        if !accept_loss {
            self.ensure_is_first_file(database)?;
            self.ensure_not_taken_back(database, name)?;
        } else if is_key(database) {
            self.0.placed.replace_silent_nodes(database, name).await?;
        }
        if is_key(database) {
            self.0
                .placed
                .change_placement(database, |placement| put_first(placement, name))
                .await?;
        }
        if name == manager.contact.name {
            return self.promote_here(database, accept_loss).await;
        }
        let request = NodeRequest::Promote { database: database.into(), accept_loss };
        let response =
            manager.channels.forward(&voter.url, NODE, &to_json(&request), PROMOTE_TIMEOUT).await?;
        match from_json::<Result<String, WireError>>(&response)? {
            Ok(position) => position.parse(),
            Err(error) => Err(promotion_failed(name, error)),
        }
    }

    /// The leader of a command's first file would take a further one back.
    fn ensure_is_first_file(&self, database: &str) -> Result<()> {
        let main = self.0.hosted.get(database).and_then(|it| it.application.as_ref()?.main.clone());
        let Some(main) = main else { return Ok(()) };
        let main = &main.options().name;
        Err(Error::invalid(
            codes::PLACEMENT_INVALID,
            format!("{database} has the same leader as {main}"),
        )
        .hint(format!("promote {main}, and the command moves with all its files")))
    }

    /// Refuses a promotion that another member would undo at once: a preferred one, or one with the majority's settings.
    fn ensure_not_taken_back(&self, database: &str, candidate: &str) -> Result<()> {
        let (_, mut record) = self.0.manager.record(database)?;
        let Some(last) = &mut record.complete else { return Ok(()) };
        let Some(member) = last.members.iter().find(|member| member.name == candidate) else {
            return Ok(());
        };
        last.leader = member.clone();
        // The placement follows the promotion, and does not undo it.
        record.placement = None;
        let nodes = self.0.manager.presence.nodes();
        let input = ElectionInput { database, record: &record, nodes: &nodes };
        if let Some(key) = input.node(candidate).and_then(|node| input.barring_key(node)) {
            return Err(differs_from_most(candidate, key));
        }
        let Some(better) = input.better_leader() else { return Ok(()) };
        let message = format!(
            "{} is preferred, and would take {} back",
            better.contact.name,
            name_in(database)
        );
        Err(Error::invalid(codes::PLACEMENT_INVALID, message)
            .hint("change that with `syncline cluster set --prefer`"))
    }

    async fn promote_here(&self, database: &str, accept_loss: bool) -> Result<Position> {
        // Holding it keeps a placed copy open.
        let mut _open = None;
        if is_key(database) {
            _open = Some(self.0.placed.open_here(database).await?);
        }
        let (hosted, began) = (self.hosted(database)?, Instant::now());
        self.wait_for_voters().await;
        let mandate = if accept_loss { Mandate::AcceptLoss } else { Mandate::Planned };
        loop {
            let (candidate, manager) = (hosted.clone(), self.0.manager.clone());
            let ((revision, record), nodes) = (manager.record(database)?, manager.presence.nodes());
            let situation = ElectionInput { database, record: &record, nodes: &nodes };
            let is_recorded = record
                .complete
                .as_ref()
                .is_some_and(|last| last.leader.name == manager.contact.name);
            if hosted.database.role() == Role::Writer && is_recorded && situation.is_confirmed() {
                return Ok(hosted.database.position());
            }
            let may_have_data =
                |node: &&Neighbour| !node.answers && record.needs_copy_at(&node.contact.name);
            if let Some(silent) = nodes.iter().find(may_have_data)
                && record.complete.is_none()
                && !accept_loss
            {
                let message = format!(
                    "{database} has had no epoch yet, and {}, which is down, may have its data",
                    silent.contact.name
                );
                return Err(Error::diverged(codes::LOSS_POSSIBLE, message)
                    .hint("start that node, or repeat with --accept-loss"));
            }
            let candidacy = hosted.candidacy(situation, revision, mandate);
            let stood = spawn_blocking(move || candidate.stand(&manager, candidacy))
                .await
                .map_err(|_| closing())?;
            self.0.hosted.has_news.notify_one();
            // The copies that replace the lost ones take a moment to open.
            let awaits_copies = |error: &Error| {
                accept_loss && is_key(database) && error.code() == codes::TOO_FEW_MEMBERS
            };
            match stood {
                // Another change is under way, or this node's copy of the register lags.
                Err(error)
                    if (error.kind() == Kind::Retry || awaits_copies(&error))
                        && began.elapsed() < self.lease() * EFFECT_LEASES =>
                {
                    tokio::time::sleep(self.lease() / 20).await;
                }
                Err(error) => return Err(error),
                Ok(()) => {
                    self.wait_for_further_files(&hosted).await;
                    return Ok(hosted.database.position());
                }
            }
        }
    }

    /// The supervisor stands for the further files of a command as soon as this node leads the first.
    async fn wait_for_further_files(&self, promoted: &Hosted) {
        let deadline = Instant::now() + self.lease() * EFFECT_LEASES;
        let is_awaited =
            |it: &Arc<Hosted>| it.application.is_some() && it.database.role() != Role::Writer;
        while promoted.application.is_some()
            && self.0.hosted.all().iter().any(is_awaited)
            && Instant::now() < deadline
        {
            tokio::time::sleep(self.lease() / 100).await;
        }
    }

    /// A node that has just started answers requests before it has exchanged heartbeats with the voters. It would take
    /// them for down, and refuse a promotion.
    pub(super) async fn wait_for_voters(&self) {
        let manager = &self.0.manager;
        let deadline = Instant::now() + self.lease();
        while Instant::now() < deadline {
            if manager.has_majority() && manager.awaited_voters().is_empty() {
                return;
            }
            tokio::time::sleep(self.lease() / 50).await;
        }
    }

    /// Adds the running node `name` at `url`, as a voter unless there are five. It becomes a member of each of its databases when it has caught up.
    pub async fn add(&self, name: &str, url: &str) -> Result<()> {
        let target = Target::read(url).map_err(|why| {
            Error::invalid(
                codes::MEMBER_REFUSED,
                format!("the address of {name} cannot be used: {why}"),
            )
            .hint("write NAME=http://HOST:PORT")
        })?;
        self.0.manager.add(name, &target.origin()).await
    }

    /// Takes a node out of the cluster. Each of its databases then begins an epoch without it.
    ///
    /// Without `accept_loss`, fails with `LOSS_POSSIBLE` if the node runs, and acknowledged writes exist only there.
    pub async fn remove(&self, name: &str, accept_loss: bool) -> Result<()> {
        let (manager, placed) = (&self.0.manager, &self.0.placed);
        self.ensure_removable(name)?;
        if !accept_loss {
            placed.ensure_nothing_only_at(name).await?;
            // Other nodes may have failed during that wait.
            self.ensure_removable(name)?;
        }
        manager.remove(name).await?;
        // A later node of this name starts afresh.
        if manager.directory().settings().drained.contains(name) {
            let ended = manager.change_settings(|settings| _ = settings.drained.remove(name)).await;
            ended.map_err(|error| drain_not_ended(name, &error))?;
        }
        Ok(())
    }

    /// Fails unless the manager and every database can go on without this node.
    fn ensure_removable(&self, name: &str) -> Result<()> {
        let manager = &self.0.manager;
        let nodes = manager.presence.nodes();
        let all = manager.nodes();
        all.iter().find(|node| node.name == name).ok_or_else(|| unknown_node(name))?;
        let stays = |other: &str| other != name && all.iter().any(|node| node.name == other);
        let voters: Vec<_> =
            nodes.iter().filter(|node| node.is_voter && stays(&node.contact.name)).collect();
        if 2 * voters.iter().filter(|node| node.answers).count() <= voters.len() {
            return Err(Error::invalid(
                codes::TOO_FEW_MEMBERS,
                format!("without {name}, too few voters would answer to form a majority"),
            )
            .hint("start or remove the silent voters first"));
        }
        if nodes.iter().any(|node| node.contact.name == name && node.answers) {
            self.ensure_copies_are_dispensable(name, stays)?;
        }
        for (database, record) in self.records() {
            let Some(last) = &record.complete else { continue };
            let database = name_in(&database);
            let is_member = last.members.iter().any(|member| member.name == name);
            if record.placement.is_some() && !is_member {
                continue;
            }
            match last.members.iter().filter(|member| stays(&member.name)).count() {
                0 => {
                    return Err(Error::invalid(
                        codes::TOO_FEW_MEMBERS,
                        format!("{name} has the only copy of {database}"),
                    )
                    .hint(if record.placement.is_some() {
                        "move the database first; if that node's disk is gone, run `syncline database drop`, \
                         repeat this command, and then run `syncline database create --from-backup`"
                    } else { "add a node with this database first" }));
                }
                // It stays a member until another node has its copy.
                _ if record.placement.is_some() => {}
                members => check_reachable(
                    database,
                    record.acknowledge.as_ref().unwrap_or(&last.acknowledge).parse()?,
                    members - 1,
                )?,
            }
        }
        Ok(())
    }

    /// For a node that still runs. Once removed it no longer learns the register, so it could not hand its copies over.
    fn ensure_copies_are_dispensable(
        &self,
        name: &str,
        stays: impl Fn(&str) -> bool,
    ) -> Result<()> {
        let directory = self.0.manager.directory();
        let placed = directory.live().filter(|(_, it)| it.record.needs_copy_at(name)).count();
        if placed > 0 {
            let message = format!("{name} has copies of {placed} placed databases");
            let drain = quoting::command("syncline cluster drain URL {}", &[&name]);
            return Err(Error::invalid(codes::TOO_FEW_MEMBERS, message)
                .hint(format!("move them away first: `{drain}`")));
        }
        // A dropped database has no leader, so a drain leaves its copies where they are.
        for dropped in directory.dropped().filter(|it| it.record.needs_copy_at(name)) {
            let last = dropped.record.complete.as_ref();
            if !last.is_some_and(|last| last.can_go_on_with(|member| stays(&member.name))) {
                let message = format!(
                    "without {name}, the dropped database {} could not be brought back",
                    dropped.placement().name
                );
                return Err(Error::invalid(codes::TOO_FEW_MEMBERS, message).hint(
                    "wait until it expires, or undrop it until it has moved; `syncline database purge` deletes it for good",
                ));
            }
        }
        Ok(())
    }

    /// Says which nodes should lead `database`, the best first. Without a database, it is for all that have no such list.
    pub async fn prefer(&self, database: Option<&str>, nodes: &[String]) -> Result<()> {
        let manager = &self.0.manager;
        let known = manager.nodes();
        if let Some(unknown) =
            nodes.iter().find(|name| known.iter().all(|node| node.name != **name))
        {
            return Err(unknown_node(unknown));
        }
        let Some(database) = database else {
            return manager
                .change_settings(|settings| settings.prefer = nodes.to_vec())
                .await
                .map(drop);
        };
        manager.ensure_settings().await?;
        let key = self.key_of(database).await?;
        if manager.revision(&key) == 0 {
            self.hosted(&key)?;
        }
        let change = |record: &mut EpochRecord| {
            record.prefer = nodes.to_vec();
            Ok(())
        };
        self.0.placed.change_record(&key, change).await.map(drop)
    }

    /// Changes a database's acknowledge level behind a new epoch. With none, the leader's configuration counts again.
    pub async fn set_acknowledge(&self, database: &str, level: Option<Level>) -> Result<()> {
        let manager = &self.0.manager;
        let database = &self.key_of(database).await?;
        let is_file = self.0.hosted.get(database).is_some_and(|it| it.application.is_some());
        if is_file && level.is_some_and(|level| level < Level::Quorum) {
            let message =
                format!("{database} mirrors an application, whose answers wait for a majority");
            return Err(
                Error::invalid(codes::CONFIG_CONFLICT, message).hint("leave the level at quorum")
            );
        }
        let (revision, record) = manager.record(database)?;
        match (&record.complete, level) {
            (None, _) => drop(self.hosted(database)?),
            (Some(last), Some(level)) => check_reachable(database, level, last.members.len() - 1)?,
            (Some(_), None) => {}
        }
        let acknowledge = level.map(|level| level.to_string());
        let is_same = record.acknowledge == acknowledge;
        let mut wanted = EpochRecord { acknowledge: acknowledge.clone(), ..record };
        wanted.remarks.is_level_intended &= is_same;
        if let Err(error) = manager.submit_and_learn(Swap::new(database, revision, &wanted)).await {
            // If a response was lost, the retry can be overtaken by the epoch that this very change started.
            let is_recorded = error.code() == codes::EPOCH_OVERTAKEN
                && manager.record(database)?.1.acknowledge == acknowledge;
            if !is_recorded {
                return Err(error);
            }
        }
        let (Some(level), began) = (acknowledge, Instant::now()) else { return Ok(()) };
        while manager
            .record(database)?
            .1
            .complete
            .is_none_or(|Grant { acknowledge, .. }| acknowledge != level)
        {
            if began.elapsed() > self.lease() * EFFECT_LEASES {
                return Err(Error::new(
                    Kind::Unknown,
                    codes::LEVEL_PENDING,
                    format!(
                        "{level} is recorded for {database}, but no epoch has begun with it yet"
                    ),
                )
                .hint("`syncline cluster status` says what the database waits for"));
            }
            tokio::time::sleep(self.lease() / 50).await;
        }
        Ok(())
    }

    /// The records of the databases that a node has, or that a silent member may have.
    pub(super) fn records(&self) -> BTreeMap<String, Arc<EpochRecord>> {
        let (manager, nodes) = (&self.0.manager, self.0.manager.presence.nodes());
        let is_configured = |name: &&String| !is_key(name) && !name.starts_with('/');
        let mut names: Vec<_> =
            manager.register.borrow().keys().filter(is_configured).cloned().collect();
        let reported = nodes.iter().flat_map(|node| node.copies.keys()).filter(is_configured);
        names.extend(reported.filter(|name| manager.revision(name) == 0).cloned());
        let if_hosted = |name: String| {
            let (_, record) = manager.record(&name).ok()?;
            let is_member = |node: &str| {
                record
                    .complete
                    .iter()
                    .flat_map(|last| &last.members)
                    .any(|member| member.name == node)
            };
            let is_hosted = nodes.iter().any(|node| {
                node.copies.contains_key(&name) || (!node.answers && is_member(&node.contact.name))
            });
            is_hosted.then(|| (name, Arc::new(record)))
        };
        let mut records: BTreeMap<_, _> = names.into_iter().filter_map(if_hosted).collect();
        records.extend(
            manager.directory().live().map(|(key, placed)| (key.clone(), placed.record.clone())),
        );
        records
    }
}

/// Makes `node` the one that should lead.
fn put_first(placement: &mut Placement, node: &str) -> Result<()> {
    let Some(place) = placement.nodes.iter().position(|name| name == node) else {
        let message = format!("{} is not placed on {node}", placement.name);
        return Err(Error::invalid(codes::PLACEMENT_INVALID, message)
            .hint("`syncline database move` puts a copy there"));
    };
    placement.nodes[..=place].rotate_right(1);
    Ok(())
}
