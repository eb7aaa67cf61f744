//! Becoming the leader: by promotion, or by an operator's decision between two histories.
//!
//! ```text
//! 1 ask ─► 2 seal ─► 3 plan again ─► 4 catch up from the furthest ─► 5 begin the term's first epoch
//! ```
//!
//! Once all followers of the newest roster are sealed, the old leader gets no more confirmations, and the furthest of
//! them has every write that it acknowledged. `order::promotion` has the argument in full.
//!
//! # Invariants
//!
//! - A refusal in step 1 records nothing at any node.
//! - Only views that were stated after the promise decide where the new term begins.
//! - Without `--accept-loss`, a promotion that cannot rule out the loss of an acknowledged write fails.
//! - The exception is a leader that may have acknowledged alone without its followers knowing. That is a caveat.
//! - With `--accept-loss`, a destination first reads its queue. Without it, other nodes have all that the queue has.
//! - A promotion may fail or crash at any step. Its promises stay, so repeating it takes a higher term.
//!
//! Callers hold the role lock. Left out: elections, which are in `candidacy`.

use std::time::Duration;

use syncline_base::change::Tag;
use syncline_base::change::member::{NodeView, Promise, Promotion, rank, term_of};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::order::promotion::{LossRisk, contacts, plan, rivals};
use syncline_transport::message::PeerRequest;

use super::transitions::{
    HELLO_TIMEOUT, ask, ensure_not_managed, lead, promotion_overtaken, seal, step_down,
    while_clients_wait,
};
use super::upstream::{become_new_member, known_urls};
use crate::database::{Database, Keep};
use crate::follow::follower::{Follower, no_copy};
use crate::options::{OnTimeout, Role, Ship};
use crate::replica::Replica;
use crate::replica::files::{current_number, random};
use crate::state::membership::PinnedSource;
use crate::state::{Shared, lock};

/// How long a node may take to be sealed. A leader finishes its open transactions first.
pub(crate) const SEAL_TIMEOUT: Duration = Duration::from_secs(40);

pub(crate) const FOREIGN_ROWS: &str =
    "another program or a failing disk has changed rows in this node's copy";

/// A promotion asks no more nodes than this.
const MAX_NODES_ASKED: usize = 256;

/// Polls without progress after which catching up is given up. An interrupt can end a poll early.
const MAX_IDLE_POLLS: usize = 3;

/// Which writes a promotion may give up.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LossPolicy {
    /// None that was acknowledged.
    Refuse,
    /// Those that only unreachable nodes have, or a separate promotion.
    Accept,
    /// All that this copy lacks: its history wins even if another node is further.
    KeepOwn,
}

impl LossPolicy {
    /// Fails if a plan has a `doubt` that the operator has not accepted.
    fn check(self, doubt: Option<&LossRisk>) -> Result<()> {
        match doubt {
            Some(doubt) if self == LossPolicy::Refuse => Err(loss_possible(doubt)),
            _ => Ok(()),
        }
    }
}

pub(super) fn not_on_disk() -> Error {
    Error::invalid(
        codes::LEADER_NEEDS_DISK,
        "a leader keeps its copy in a SQLite file on its own disk",
    )
    .hint("set working_copy = \"disk\" and leave backing out, or promote another follower")
}

/// Returns the caveats: why acknowledged writes may be lost, apart from the doubt that `accept_loss` overrides.
pub(crate) fn promote(database: &Database, accept_loss: bool) -> Result<Vec<String>> {
    let policy = if accept_loss { LossPolicy::Accept } else { LossPolicy::Refuse };
    take_lead(database, policy)
}

/// Promotes a leader again, because followers are sealed for a promotion that was interrupted without reaching it. They
/// confirm only a later term. Like any promotion it records nothing if it could lose a write, or if that candidate is
/// still at work.
pub(super) fn renew_leadership(database: &Database) -> Result<()> {
    let asked = discover_nodes(database.shared());
    let is_only_leader = asked[0].record.leads && asked[1..].iter().all(|node| !node.record.leads);
    if is_only_leader && !rivals(&asked).is_empty() {
        take_lead(database, LossPolicy::Refuse)?;
        tracing::info!(database = %database.options().name, "another node's promotion was interrupted: \
            this node remains the leader, in a new term");
    }
    Ok(())
}

fn take_lead(database: &Database, policy: LossPolicy) -> Result<Vec<String>> {
    let shared = database.shared();
    ensure_not_managed(shared)?;
    shared.serving.file().map_err(|_| no_copy())?;
    if !shared.is_on_disk() {
        return Err(not_on_disk());
    }

    if find_foreign_rows(database)? && policy == LossPolicy::Refuse {
        return Err(Error::diverged(codes::LOSS_POSSIBLE, FOREIGN_ROWS).hint(
            "promote another node, or repeat when this one has reached a leader and repaired its copy. With \
             --accept-loss it leads with those rows, until you run `syncline verify --repair` or `--adopt`",
        ));
    }

    let mut caveats = Vec::new();
    if policy == LossPolicy::Accept && shared.options.replication.ship == Ship::Queue {
        caveats.extend(database.with_follower(|follower| Ok(follower.read_queue_to_end()))?);
    }
    let unseen_writes = unseen_writes(shared);

    // Step 1. Plan before sealing, so that a promotion which would be refused stops no leader.
    let asked = discover_nodes(shared);
    ensure_no_cluster_runs(&asked)?;
    let first = plan(&asked);
    policy.check(first.doubt.as_ref())?;
    let was_follower = !asked[0].record.leads;
    // A mirror that works must not give way to one that cannot.
    if was_follower && asked.iter().any(|node| node.record.leads) {
        database.preset().order.ensure_source_exists(shared)?;
    }
    // Two operators can reach the same term at the same time. The tag tells their promotions apart.
    let promotion = Promotion { term: first.term, tag: Tag(random()?) };
    let promise = Promise { promotion, candidate: asked[0].contact.clone() };

    while_clients_wait(shared, || {
        // Step 2. From here on, the old leader can acknowledge nothing that the sealed views do not show.
        let sealed = seal_nodes(database, &asked, &promise, policy)?;

        // Step 3. Positions and rosters may have moved since step 1, and some nodes may not have been sealed.
        let mut plan = plan(&sealed);
        policy.check(plan.doubt.as_ref())?;
        if let Some(doubt) = &plan.doubt {
            tracing::warn!(database = %shared.options.name, "promoting with --accept-loss: {}", loss_possible(doubt).message());
        }
        let is_handed_over = sealed.iter().any(|node| node.contact.id == plan.roster.leader.id);
        if is_handed_over && plan.doubt.is_none() {
            caveats.clear();
        } else if plan.roster.is_synchronous {
            caveats.extend(unseen_writes.map(String::from));
        }
        if policy == LossPolicy::KeepOwn {
            plan.furthest = &sealed[0];
        }
        let mut roster = plan.roster.clone();
        lock(&shared.backup).has_accepted_loss |=
            plan.doubt.is_some() && policy != LossPolicy::KeepOwn;
        if plan.doubt.is_some() {
            // The operator has given up on the missing followers. They join again if they come back.
            let is_sealed = |id| sealed.iter().any(|node| node.contact.id == id);
            let missing = roster.followers.extract_if(.., |listed| !is_sealed(listed.contact.id));
            shared.membership.state().file.other_urls =
                missing.map(|listed| listed.contact.url).collect();
        }

        // Step 4. The furthest sealed node has every acknowledged write.
        let replica = take_replica(database, promotion, plan.furthest)?;

        // Step 5. The follower's thread has ended, so a node that cannot lead now has to restart.
        let stop_node = |error: &Error| shared.storage_failed(error);
        if was_follower {
            database.preset().order.take_over_source(shared).inspect_err(stop_node)?;
        }
        lead(database, replica, Some((promotion, roster))).inspect_err(stop_node)?;
        Ok(caveats)
    })
}

/// Whether a follower has rows that no commit wrote, which is then recorded as damage. A new leader would serve those
/// rows, and derive further rows from them.
pub(crate) fn find_foreign_rows(database: &Database) -> Result<bool> {
    let shared = database.shared();
    let may_have = database.role() == Role::Reader
        && (shared.options.copy_file.is_some() || shared.known_damage().is_some());
    let has_some = may_have && database.with_follower(Follower::has_foreign_rows)?;
    if has_some {
        shared.record_recount(Some(FOREIGN_ROWS.into()));
    }
    Ok(has_some)
}

/// A cluster never follows its read replica, so both would take writes. Any member may be about to be elected.
fn ensure_no_cluster_runs(asked: &[NodeView]) -> Result<()> {
    let is_member = |node: &&NodeView| {
        let (roster, id) = (&node.record.roster, node.contact.id);
        roster.granted.is_some() && (roster.leader.id == id || roster.lists(id))
    };
    let member = asked[1..].iter().find(is_member).filter(|_| !is_member(&&asked[0]));
    let Some(member) = member else { return Ok(()) };
    let message =
        format!("this copy belongs to a cluster, whose member {} is running", member.contact.name);
    Err(Error::invalid(codes::CLUSTER_MANAGED, message)
        .hint("promote a member of the cluster instead; to give the cluster up, first stop all of its nodes"))
}

/// Why the leader may have acknowledged writes alone, although the roster says that it waits for followers.
fn unseen_writes(shared: &Shared) -> Option<&'static str> {
    // A member file of release 0.4.0 does not record whether the leader degrades, so this node's setting counts too.
    let may_degrade = shared.membership.state().file.leader_may_degrade
        || shared.options.replication.on_timeout == OnTimeout::Degrade;
    if may_degrade {
        return Some(
            "under on_timeout = \"degrade\", the old leader may have gone on alone while its followers were away",
        );
    }
    lock(&shared.source.writer).is_none().then_some(
        "this node has not heard from the old leader since it started; if that leader's level was lowered \
         meanwhile, it has gone on alone",
    )
}

/// Catches up with the `furthest` sealed node, and ends this node's follower. If no node has a copy yet, it makes one.
pub(crate) fn take_replica(
    database: &Database,
    promotion: Promotion,
    furthest: &NodeView,
) -> Result<Replica> {
    debug_assert!(
        *database.shared().membership.changing_role.borrow(),
        "clients wait while the role changes"
    );
    let is_other = furthest.contact.id != database.shared().own_view().contact.id;
    let source = is_other.then(|| PinnedSource::of(&furthest.contact.url, furthest));
    // One task on the follower's thread does all of this, so that no poll moves the copy in between.
    let replica = database.with_follower(move |follower| {
        if let Some(source) = source {
            catch_up(follower, source)?;
        }
        // The source may have followed a rival meanwhile, and so brought this term or a later one into the copy.
        let shared = &follower.shared;
        let known = lock(&shared.lineage).last().map(|entry| term_of(entry.epoch));
        if known >= Some(promotion.term) || shared.own_view().promised() != Some(promotion) {
            return Err(promotion_interrupted("another node was promoted meanwhile"));
        }
        let replica = match follower.replica.take() {
            Some(replica) => replica,
            None => Replica::serve_copy(shared, current_number(&shared.options)?)?,
        };
        follower.ended = true;
        Ok(replica)
    })?;
    database.stop_follower();
    Ok(replica)
}

/// This node's view, and those of all durable copies of its database that it or they know of.
fn discover_nodes(shared: &Shared) -> Vec<NodeView> {
    let disputed = shared.membership.state().disputed.clone().map(|peer| peer.url);
    let mut views = vec![shared.own_view()];
    let mut urls = known_urls(shared, disputed);
    // This node's roster may be old. Each answer can name further nodes, so ask in rounds until none does.
    let mut asked = 0;
    while asked < urls.len().min(MAX_NODES_ASKED) {
        let answers = ask(shared, &urls[asked..], &PeerRequest::Hello, HELLO_TIMEOUT);
        asked = urls.len();
        for view in answers {
            // One node may answer at two addresses, and an address may serve another database by now.
            let is_new = views.iter().all(|known| known.contact.id != view.contact.id);
            if !is_new || view.lineage.0.first() != views[0].lineage.0.first() {
                continue;
            }
            for contact in contacts(&view) {
                if contact.url != shared.options.advertise && !urls.contains(&contact.url) {
                    urls.push(contact.url.clone());
                }
            }
            // A copy that is not durable has confirmed nothing, and can keep no promise.
            if view.is_durable {
                views.push(view);
            }
        }
    }
    views
}

/// Seals the nodes that were `asked`, of which this one is the first.
///
/// The leader is sealed first, so that the followers can still confirm its last writes. So are the candidates of open
/// promotions, which refuse while they are at work. If one of them became the leader after its followers had promised
/// this later term, it could acknowledge nothing.
fn seal_nodes(
    database: &Database,
    asked: &[NodeView],
    promise: &Promise,
    policy: LossPolicy,
) -> Result<Vec<NodeView>> {
    assert_eq!(asked[0].contact.id, promise.candidate.id, "a node promotes only itself");
    let shared = database.shared();
    let rivals = rivals(asked);
    let (first, rest): (Vec<&NodeView>, Vec<&NodeView>) =
        asked[1..].iter().partition(|node| node.record.leads || rivals.contains(&node.contact.id));
    let seal_those = |nodes: &[&NodeView]| {
        let urls: Vec<_> = nodes.iter().map(|node| node.contact.url.clone()).collect();
        let mut sealed = ask(shared, &urls, &PeerRequest::Seal(promise.clone()), SEAL_TIMEOUT);
        // Another data directory may answer at an address by now.
        sealed.retain(|node| asked[1..].iter().any(|known| known.contact.id == node.contact.id));
        sealed
    };

    let sealed_first = seal_those(&first);
    let is_sealed =
        |node: &NodeView| sealed_first.iter().any(|it| it.contact.id == node.contact.id);
    if policy == LossPolicy::Refuse
        && let Some(unsealed) = first.iter().find(|node| !is_sealed(node))
    {
        // A node whose disk turns out to have stalled stops answering, and then counts as dead.
        let url = std::slice::from_ref(&unsealed.contact.url);
        let still_answers = !ask(shared, url, &PeerRequest::Hello, HELLO_TIMEOUT).is_empty();
        let mut remaining = vec![shared.own_view()];
        remaining.extend(sealed_first.iter().chain(rest.iter().copied()).cloned());
        if still_answers || plan(&remaining).doubt.is_some() {
            // Sealing the followers now would stop a node that may go on to lead.
            return Err(seal_refused(unsealed));
        }
    }

    // This node comes before the other followers: if it has promised a rival, they stay free to confirm that one.
    let mut sealed = vec![seal(database, promise)?];
    sealed.extend(sealed_first);
    sealed.extend(seal_those(&rest));
    Ok(sealed)
}

fn seal_refused(node: &NodeView) -> Error {
    let name = &node.contact.name;
    if node.record.leads {
        let message = format!("the leader {name} answered, but did not hand over");
        return Error::diverged(codes::LOSS_POSSIBLE, message)
            .hint("repeat, or stop that node first. A mirror does not hand over while it cannot read its source: \
             check `syncline status` there, or give up the unread commits with --accept-loss");
    }
    promotion_overtaken()
}

/// Brings the replica to at least the position that `source` has stated, whatever the replica has itself.
fn catch_up(follower: &mut Follower, source: PinnedSource) -> Result<()> {
    let shared = follower.shared.clone();
    let position = source.position;
    // While `forced` is set, the follower fetches from this source alone, and does not judge its history.
    shared.membership.state().forced = Some(source);
    let mut idle_polls = 0;
    let caught_up = loop {
        let before = shared.position();
        let is_in_step = follower.poll().is_ok() && follower.is_in_step();
        if is_in_step && rank(shared.position()) >= rank(position) {
            break Ok(());
        }
        if shared.position() == before {
            idle_polls += 1;
        }
        if idle_polls >= MAX_IDLE_POLLS {
            break Err(promotion_interrupted(&shared.health().note));
        }
    };
    shared.membership.state().forced = None;
    caught_up
}

fn promotion_interrupted(why: &str) -> Error {
    Error::unavailable(codes::PROMOTION_BROKE_OFF, format!("this node could not catch up: {why}"))
        .hint("no write is lost; repeat the command, here or at another follower; if a commit of the former leader does not \
            apply, promote that node again, and run `syncline verify` there")
}

fn loss_possible(doubt: &LossRisk) -> Error {
    let why = match doubt {
        LossRisk::Missing(nodes) => {
            let names: Vec<_> = nodes.iter().map(|node| format!("{} ({})", node.name, node.url)).collect();
            format!("a write may have been confirmed only by a follower that is unreachable or has lost its disk: {}", names.join(", "))
        }
        LossRisk::NoFollowers => "the leader has not handed over, and this node has no list of followers to check for newer writes".into(),
        LossRisk::Asynchronous => "the leader has not handed over, and it acknowledged writes without waiting for a follower".into(),
        LossRisk::Cluster => "this copy belongs to a cluster, which may have accepted writes that this copy lacks".into(),
        LossRisk::Split(node) => format!("{} has writes from a separate promotion, which would be undone and held for review", node.name),
    };
    Error::diverged(codes::LOSS_POSSIBLE, format!("acknowledged writes may be lost: {why}")).hint(
        "start the missing nodes, check this node's token and its links to them, and repeat. If \
            they are gone, --accept-loss continues without the writes that only they have",
    )
}

/// Decides between this node's history and one that it has refused. The losing side is held.
pub(crate) fn resolve(database: &Database, keep: Keep) -> Result<()> {
    let shared = database.shared();
    let disputed = shared.membership.state().disputed.clone();
    let Some(peer) = disputed.filter(|_| keep != Keep::Backing) else {
        return Err(Error::invalid(
            codes::NOTHING_TO_RESOLVE,
            "this node has no such conflict with another node",
        )
        .hint("check `syncline status`; --keep takes node or peer, or source at a mirror"));
    };
    if keep == Keep::Node {
        ensure_not_managed(shared)?;
    }
    // Both outcomes start from a follower: one promotes it, and the other makes it catch up.
    if database.role() == Role::Writer {
        step_down(database)?;
    }
    if keep == Keep::Node {
        database.log_caveats(&take_lead(database, LossPolicy::KeepOwn)?);
        return Ok(());
    }
    database.with_follower(move |follower| {
        // This copy is about to undo commits that it has confirmed, so its old id must no longer vouch for them.
        become_new_member(&follower.shared, &peer.url)?;
        follower.shared.membership.state().redirect = Some(peer.url.clone());
        catch_up(follower, peer)?;
        // In a cluster the next fetch may stay open for a minute.
        follower.shared.membership.state().disputed = None;
        Ok(())
    })
}
