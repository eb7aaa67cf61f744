//! Asks the nodes which acknowledged writes exist only there, before an operation gives up their copies.
//!
//! An open copy answers with `engine::local_only`, and a closed one with what it noted in its folder when it closed.
//!
//! | operation | asks | held entries count | the backup must be known to be complete |
//! | --- | --- | --- | --- |
//! | drop | all nodes | no: the files are kept | yes: no leader completes it afterwards |
//! | purge, expiry | all nodes | yes | yes |
//! | move, drain | the nodes that give up a copy | no: a copy with such entries is kept | no: the next leader goes on with it |
//! | removal of a node | that node, also about its unmanaged databases | yes | no |
//!
//! A node that is down cannot be asked. So a node also keeps a purged copy that has held entries, unless the purge has
//! accepted their loss.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use syncline_backup::incomplete::FINISH_TIMEOUT;
use syncline_base::change::member::term_of;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_manager::report::Neighbour;
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::{Existence, name_in};
use tokio::task::spawn_blocking;

use super::Placed;
use super::folder::Folder;
use crate::cluster::requests::NodeRequest;
use crate::database::Database;
use crate::local_only::{Lack, LocalOnly, OnFailure};
use crate::options::Role;

/// How long a node may take beyond the wait that it was asked for.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(50);
/// One request opens so many closed copies, so that they complete their backups.
const MAX_OPENED: usize = 8;
/// A message names so many obstacles.
const MAX_NAMED: usize = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::cluster) enum Operation {
    Drop,
    /// Also the expiry of a dropped database.
    Purge,
    /// Also a drain.
    Move,
    RemoveNode,
}

impl Operation {
    fn gives_up_held(self) -> bool {
        match self {
            Operation::Purge | Operation::RemoveNode => true,
            Operation::Drop | Operation::Move => false,
        }
    }

    fn ends_backup(self) -> bool {
        match self {
            Operation::Drop | Operation::Purge => true,
            Operation::Move | Operation::RemoveNode => false,
        }
    }
}

/// What a node says about its copy. It says nothing about one without rows.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::cluster) struct CopyAnswer {
    term: u64,
    /// The term for whose writes it can speak, because it leads it, or led it until it closed.
    led: Option<u64>,
    writes: Vec<LocalOnly>,
}

/// By key.
type Answers = BTreeMap<String, CopyAnswer>;

/// Why an operation cannot vouch for the writes of a database.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Obstacle {
    Writes {
        node: String,
        writes: LocalOnly,
    },
    /// The last leader is down, or was killed before it could note how far its backup was.
    BackupUnknown,
    NoAnswer {
        node: String,
    },
}

/// By key. No list is empty.
pub(super) type Obstacles = BTreeMap<String, Vec<Obstacle>>;

impl Obstacle {
    fn is_held(&self) -> bool {
        matches!(self, Obstacle::Writes { writes, .. } if writes.lack == Lack::Held)
    }
}

/// What is known about one database.
struct Evidence<'a> {
    record: &'a EpochRecord,
    has_backup: bool,
    answers: Vec<(&'a str, &'a CopyAnswer)>,
    /// Whether a node that is down may have rows.
    has_silent_copy: bool,
}

fn judge(operation: Operation, evidence: &Evidence<'_>) -> Vec<Obstacle> {
    let Evidence { record, answers, .. } = evidence;
    // No write is acknowledged in a term that is only being tried. A register that was rebuilt knows no term.
    let last_term = match &record.complete {
        Some(last) => last.promotion.term,
        None => answers.iter().map(|(_, answer)| answer.term).max().unwrap_or(0),
    };
    let is_last_leader = |answer: &CopyAnswer| answer.led >= Some(last_term);
    let is_settled = record.placement.as_ref().is_some_and(|it| match it.existence {
        Existence::Live => record.is_restoring(),
        Existence::Dropped(_) => it.is_backed_up,
        Existence::Filling | Existence::Purged => true,
    });

    let mut obstacles = Vec::new();
    for (node, answer) in answers {
        let counts = |writes: &&LocalOnly| match writes.lack {
            Lack::Held => operation.gives_up_held(),
            // A later leader has taken an earlier one's writes over.
            Lack::Unflushed | Lack::Unpublished | Lack::NotBackedUp => {
                is_last_leader(answer) && !is_settled
            }
        };
        for writes in answer.writes.iter().filter(counts) {
            obstacles.push(Obstacle::Writes { node: (*node).into(), writes: writes.clone() });
        }
    }
    let may_have_rows = evidence.has_silent_copy || !answers.is_empty();
    let needs_proof = operation.ends_backup() && evidence.has_backup && may_have_rows;
    if needs_proof && !is_settled && !answers.iter().any(|(_, answer)| is_last_leader(answer)) {
        obstacles.push(Obstacle::BackupUnknown);
    }
    obstacles
}

/// All obstacles in one sentence.
pub(super) fn describe(obstacles: &Obstacles) -> String {
    let mut parts = Vec::new();
    for (key, of_database) in obstacles {
        let name = name_in(key);
        parts.extend(of_database.iter().map(|obstacle| match obstacle {
            Obstacle::Writes { node, writes } => format!("{name} at {node}: {writes}"),
            Obstacle::BackupUnknown => {
                format!("{name}: no node that answers knows whether its backup is complete")
            }
            Obstacle::NoAnswer { node } => format!("{name}: {node} did not answer"),
        }));
    }
    let more = parts.len().saturating_sub(MAX_NAMED);
    parts.truncate(MAX_NAMED);
    parts.extend((more > 0).then(|| format!("and {more} more")));
    parts.join("; ")
}

/// Fails unless there are no obstacles. The operation has changed nothing yet.
pub(super) fn refuse(operation: Operation, obstacles: &Obstacles) -> Result<()> {
    if obstacles.is_empty() {
        return Ok(());
    }
    let next_step = match operation {
        Operation::Purge => {
            "`syncline database undrop` lets it complete its backup, and shows its held entries"
        }
        _ if obstacles.values().flatten().any(Obstacle::is_held) => {
            "replay or discard the entries with `syncline held` at that node, and repeat"
        }
        _ => "fix that cause, and repeat",
    };
    let message = format!("acknowledged writes may be lost: {}", describe(obstacles));
    Err(Error::diverged(codes::LOSS_POSSIBLE, message)
        .hint(format!("nothing was changed; {next_step}; --accept-loss goes on regardless")))
}

async fn answer_of_open(database: &Database, deadline: Instant) -> CopyAnswer {
    let leads = || (database.role() == Role::Writer).then(|| term_of(database.position().epoch));
    let led = leads();
    let waits = Lack::ALL.map(|it| database.wait_for_local_only(it, deadline, OnFailure::Retry));
    let writes = join_all(waits).await.into_iter().flatten().collect();
    // A leader that has stepped down meanwhile has stopped waiting.
    let led = led.filter(|_| led == leads());
    CopyAnswer { term: term_of(database.position().epoch), led, writes }
}

impl Placed {
    /// This node's answer for each of these copies. With a `wait`, it first lets the writes go where they should.
    pub(in crate::cluster) async fn answer_local_only(
        self: &Arc<Self>,
        keys: Vec<String>,
        wait: Duration,
    ) -> Option<Answers> {
        let deadline = Instant::now() + wait.min(FINISH_TIMEOUT);
        let (mut open, mut closed) = (Vec::new(), Vec::new());
        for key in keys {
            match self.hosted.get(&key) {
                Some(hosted) if hosted.report().is_empty => {}
                Some(hosted) => open
                    .push(async move { (key, answer_of_open(&hosted.database, deadline).await) }),
                None => closed.push(key),
            }
        }
        if !wait.is_zero() {
            closed.iter().take(MAX_OPENED).for_each(|key| drop(self.ask(key)));
        }
        let this = self.clone();
        let read = move || {
            let answers = closed.iter().map(|key| Some((key.clone(), this.answer_of_closed(key)?)));
            answers.flatten().collect::<Answers>()
        };
        let mut answers = spawn_blocking(read).await.ok()?;
        answers.extend(join_all(open).await);
        Some(answers)
    }

    /// Blocks on storage.
    fn answer_of_closed(&self, key: &str) -> Option<CopyAnswer> {
        let folder = Folder::of(&self.options.template.data_dir, key)?;
        let found = folder.read(&self.options);
        if !folder.has_record() || !found.has_data || found.is_empty {
            return None;
        }
        let backup = folder.backup_file().load().unwrap_or_default();
        let backup = backup.filter(|_| self.options.template.backup.is_some());
        let mut writes = Vec::from_iter(LocalOnly::held(found.held));
        if let Some(record) = backup.as_ref().filter(|record| !record.had_every_write()) {
            let what = match record.stored {
                Some(version) => format!("the backup lacks the commits after version {version}"),
                None => "the backup has no known restore point".into(),
            };
            let cause = record.finding.as_ref().map(|finding| finding.what.clone());
            writes.push(LocalOnly { lack: Lack::NotBackedUp, what, cause });
        }
        Some(CopyAnswer { term: found.term, led: backup.map(|record| record.term), writes })
    }

    /// Fails with `LOSS_POSSIBLE` if writes of these databases still exist only at one of the `leaving` nodes after a wait.
    pub(in crate::cluster) async fn ensure_nothing_local_only(
        self: &Arc<Self>,
        operation: Operation,
        keys: Vec<String>,
        leaving: impl Fn(&str) -> bool + Sync,
    ) -> Result<()> {
        refuse(operation, &self.wait_for_obstacles(operation, keys, &leaving).await)
    }

    /// Returns the obstacles that a bounded wait has not removed.
    pub(super) async fn wait_for_obstacles(
        self: &Arc<Self>,
        operation: Operation,
        mut keys: Vec<String>,
        is_asked: &(dyn Fn(&str) -> bool + Sync),
    ) -> Obstacles {
        let deadline = Instant::now() + FINISH_TIMEOUT;
        // The first round opens no copy.
        let mut wait = Duration::ZERO;
        loop {
            let obstacles = self.find_obstacles(operation, keys, is_asked, wait).await;
            let may_pass = |(key, of_database): (&String, &Vec<Obstacle>)| {
                let record = self.manager.record(key).map(|(_, record)| record).unwrap_or_default();
                let is_dropped = record.placement.is_some_and(|it| it.is_dropped());
                of_database.iter().any(|obstacle| match obstacle {
                    Obstacle::NoAnswer { .. } => true,
                    Obstacle::Writes { .. } | Obstacle::BackupUnknown => {
                        !is_dropped && !obstacle.is_held()
                    }
                })
            };
            wait = deadline.saturating_duration_since(Instant::now());
            if obstacles.is_empty() || wait <= PAUSE || !obstacles.iter().any(may_pass) {
                return obstacles;
            }
            keys = obstacles.into_keys().collect();
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Asks each node once.
    pub(super) async fn find_obstacles(
        self: &Arc<Self>,
        operation: Operation,
        keys: Vec<String>,
        is_asked: &(dyn Fn(&str) -> bool + Sync),
        wait: Duration,
    ) -> Obstacles {
        let mut nodes = self.manager.presence.nodes();
        nodes.retain(|node| node.belongs() && is_asked(&node.contact.name));
        let mut asking = Vec::new();
        for node in nodes.iter().filter(|node| node.answers) {
            let own = keys.iter().filter(|key| node.copies.contains_key(*key));
            asking.push(self.ask_node(node, own.cloned().collect(), wait));
        }
        let replies = join_all(asking).await;

        let mut obstacles = Obstacles::new();
        for key in keys {
            let record = self.manager.record(&key).map(|(_, record)| record).unwrap_or_default();
            let mut answers = Vec::new();
            let mut of_database = Vec::new();
            for (node, reply) in replies.iter().filter(|(it, _)| it.copies.contains_key(&key)) {
                let name = node.contact.name.as_str();
                match reply {
                    Some(reply) => answers.extend(reply.get(&key).map(|answer| (name, answer))),
                    None => of_database.push(Obstacle::NoAnswer { node: name.into() }),
                }
            }
            let has_silent_copy =
                nodes.iter().any(|it| !it.answers && record.needs_copy_at(&it.contact.name));
            let has_backup = self.has_backup(&record);
            let evidence = Evidence { record: &record, has_backup, answers, has_silent_copy };
            of_database.extend(judge(operation, &evidence));
            if !of_database.is_empty() {
                obstacles.insert(key, of_database);
            }
        }
        obstacles
    }

    async fn ask_node<'a>(
        self: &Arc<Self>,
        node: &'a Neighbour,
        keys: Vec<String>,
        wait: Duration,
    ) -> (&'a Neighbour, Option<Answers>) {
        let within = wait + ANSWER_TIMEOUT;
        let reply = if keys.is_empty() {
            Some(Answers::new())
        } else if node.contact.name == self.own_name() {
            tokio::time::timeout(within, self.answer_local_only(keys, wait)).await.ok().flatten()
        } else {
            let request = NodeRequest::LocalOnly { keys, wait };
            request
                .send::<Option<Answers>>(&self.manager, &node.contact, within)
                .await
                .ok()
                .flatten()
        };
        (node, reply)
    }

    /// Whether the node that led it last backs its databases up.
    pub(super) fn has_backup(&self, record: &EpochRecord) -> bool {
        let nodes = self.manager.presence.nodes();
        let leader = record.complete.as_ref().and_then(|last| {
            nodes.iter().find(|node| node.contact.name == last.leader.name)?.traits.as_ref()
        });
        leader.map_or(self.options.template.backup.is_some(), |traits| traits.has_backup)
    }

    /// The keys of all copies that a node reports.
    pub(in crate::cluster) fn keys_at(&self, name: &str) -> Vec<String> {
        let nodes = self.manager.presence.nodes();
        let named = nodes.iter().filter(|node| node.contact.name == name);
        let keys: BTreeSet<&String> = named.flat_map(|node| node.copies.keys()).collect();
        keys.into_iter().cloned().collect()
    }

    /// Fails with `LOSS_POSSIBLE` if writes of any database still exist only at the node `name` after a wait.
    pub(in crate::cluster) async fn ensure_nothing_only_at(
        self: &Arc<Self>,
        name: &str,
    ) -> Result<()> {
        let mut nodes = self.manager.presence.nodes();
        nodes.retain(|node| node.contact.name == name && node.answers && node.belongs());
        let Some(node) = nodes.first() else { return Ok(()) };
        let is_asked = |it: &str| it == name;
        let (mut obstacles, unmanaged) = tokio::join!(
            self.wait_for_obstacles(Operation::RemoveNode, self.keys_at(name), &is_asked),
            self.unmanaged_obstacles(node)
        );
        obstacles.extend(unmanaged);
        refuse(Operation::RemoveNode, &obstacles)
    }

    /// The same for the node's databases that the cluster does not manage. No record speaks for those.
    async fn unmanaged_obstacles(&self, node: &Neighbour) -> Obstacles {
        let name = &node.contact.name;
        let reply = if name == self.own_name() {
            Ok(self.answer_of_unmanaged().await)
        } else {
            let within = FINISH_TIMEOUT + ANSWER_TIMEOUT;
            NodeRequest::UnmanagedLocalOnly.send(&self.manager, &node.contact, within).await
        };
        let Ok(answers) = reply else {
            let silence = vec![Obstacle::NoAnswer { node: name.clone() }];
            return [("its other databases".into(), silence)].into();
        };
        let obstacle = |writes| Obstacle::Writes { node: name.clone(), writes };
        let lacking = answers.into_iter().filter(|(_, answer)| !answer.writes.is_empty());
        lacking.map(|(key, it)| (key, it.writes.into_iter().map(obstacle).collect())).collect()
    }

    /// This node's answer for each database that the cluster does not manage, after a wait.
    pub(in crate::cluster) async fn answer_of_unmanaged(&self) -> Answers {
        let deadline = Instant::now() + FINISH_TIMEOUT;
        let answers = self.hosted.unmanaged().into_iter().map(|database| async move {
            (database.options().name.clone(), answer_of_open(&database, deadline).await)
        });
        join_all(answers).await.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_base::change::Timestamp;
    use syncline_base::change::member::Promotion;
    use syncline_protocol::order::grant::Grant;
    use syncline_protocol::order::placement::Placement;

    const LAST_TERM: u64 = 5;

    fn answer(led: Option<u64>, lacks: &[Lack]) -> CopyAnswer {
        let writes = |lack: &Lack| LocalOnly { lack: *lack, what: String::new(), cause: None };
        CopyAnswer { term: LAST_TERM, led, writes: lacks.iter().map(writes).collect() }
    }

    fn obstacles(operation: Operation, is_backed_up: bool, all: &[CopyAnswer]) -> Vec<Obstacle> {
        let existence = Existence::Dropped(Timestamp(1));
        let promotion = Promotion { term: LAST_TERM, ..Promotion::default() };
        let record = EpochRecord {
            complete: Some(Grant { promotion, ..Grant::default() }),
            placement: Some(Placement { existence, is_backed_up, ..Placement::default() }),
            ..EpochRecord::default()
        };
        let answers = all.iter().map(|answer| ("a", answer)).collect();
        let evidence =
            Evidence { record: &record, has_backup: true, answers, has_silent_copy: false };
        judge(operation, &evidence)
    }

    #[test]
    fn only_the_last_leader_speaks_for_the_backup() {
        let former = || answer(Some(LAST_TERM - 1), &[Lack::NotBackedUp]);
        let last = answer(Some(LAST_TERM), &[]);
        assert_eq!(obstacles(Operation::Purge, false, &[former(), last]), []);
        assert_eq!(obstacles(Operation::Purge, false, &[former()]), [Obstacle::BackupUnknown]);
        assert_eq!(obstacles(Operation::RemoveNode, false, &[former()]), []);
    }

    #[test]
    fn a_drop_that_saw_a_complete_backup_needs_its_leader_no_more() {
        assert_eq!(obstacles(Operation::Purge, true, &[answer(None, &[])]), []);
        assert!(obstacles(Operation::Purge, true, &[answer(None, &[Lack::Held])])[0].is_held());
    }
}
