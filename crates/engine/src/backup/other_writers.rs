//! What a node that does not lead has to do with the writers of its backup.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use subtle::ConstantTimeEq;
use syncline_backup::fleet::Lists;
use syncline_backup::origin::DatabaseId;
use syncline_backup::{Archive, Begun, BranchId, Place, RemoteNode, Survey};
use syncline_base::change::Lineage;
use syncline_base::change::member::{MemberId, NodeView, term_of};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::{Peers, run_blocking};
use syncline_transport::link::Link;
use syncline_transport::message::PeerRequest;

use crate::database::Database;
use crate::leader::introductions::address_proof;
use crate::state::backup_view::Host;
use crate::state::{Shared, lock};

/// A writer that accepts the connection may only be busy, so it gets this long to answer. Connecting has the client's
/// shorter timeout. If a running writer is taken for gone, its commits become a branch.
const SILENCE: Duration = Duration::from_secs(5);
/// A node looks for its own address in so many of the newest notes.
const MAX_NOTES_READ: usize = 64;
/// A running cluster may have some databases without a leader.
const MAX_DATABASES_ASKED: usize = 3;
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(3600);

/// The address of another node that has written the newest epoch or a standing branch, and still has this database.
pub(super) fn running_writer(database: &Database, survey: &Survey) -> Result<Option<String>> {
    let shared = database.shared();
    let mut epochs: Vec<BranchId> = survey.standing().map(|branch| branch.id).collect();
    epochs.extend(survey.announced().first());
    epochs.dedup();
    let mut urls = Vec::new();
    for id in epochs {
        urls.extend(survey.begun(id)?.and_then(|begun| trusted_address(shared, begun)));
    }
    urls.retain(|url| *url != shared.options.advertise);
    // A writer outside a cluster does not answer on a cluster's channels.
    let link = Link::new(&shared.options.key(), &shared.options.peers, None);
    let has_database = async |url: &String| {
        let answer = link.call::<NodeView>(url, &PeerRequest::Hello, SILENCE).await;
        let view = answer.inspect_err(|error| warn_if_refused(url, error)).ok()?;
        let is_same = DatabaseId::of(&view.lineage, "") == Some(survey.database);
        (is_same && !view.is_empty()).then(|| url.clone())
    };
    Ok(run_blocking(join_all(urls.iter().map(has_database))).into_iter().flatten().next())
}

/// A refusal must not stop a recovery: it may come from a proxy, or from an empty node that now has that address.
fn warn_if_refused(url: &str, error: &Error) {
    if error.code() == codes::PEER_REFUSED {
        tracing::warn!(
            %url, %error,
            "the backup's last writer may still be running: its address refuses this node; if this is a test \
             copy, stop it and set backup.restore_from in place of backup.to"
        );
    }
}

/// A request carries this node's token, which write access to a bucket must not reveal.
fn trusted_address(shared: &Shared, begun: Begun) -> Option<String> {
    let url = begun.address?;
    let is_proved = is_proved(&shared.options.peers, &url, begun.address_proof.as_deref());
    (is_proved || shared.may_dial(&url)).then_some(url)
}

fn is_proved(peers: &Peers, url: &str, proof: Option<&str>) -> bool {
    let proofs = address_proof(peers, url).zip(proof);
    proofs.is_some_and(|(own, noted)| own.as_bytes().ct_eq(noted.as_bytes()).into())
}

/// Fails if another node is found writing this database's backup.
pub(crate) fn ensure_not_in_use(database: &Database) -> Result<()> {
    let Some(archive) = database.options().own_archive()? else { return Ok(()) };
    let Some(survey) = Survey::unless_empty(archive)? else { return Ok(()) };
    running_writer(database, &survey)?
        .map_or(Ok(()), |url| Err(backup_in_use(&survey.archive.place, &url)))
}

/// A cluster keeps no lease, so a single `run` cannot know whether it still answers. A cluster's first start may restore
/// such a backup, and may go on with its `own` copy if that has written the newest epoch.
pub(crate) fn ensure_no_cluster_wrote(
    database: &Database,
    survey: &Survey,
    own: Option<&Lineage>,
) -> Result<()> {
    let Some(newest) = survey.announced().first().copied() else { return Ok(()) };
    let is_own = own.is_none_or(|own| own.0.iter().any(|it| BranchId::of(it) == newest));
    let view = lock(&database.shared().backup);
    if view.host == Host::Node || view.takes_over || (view.founds_cluster && is_own) {
        return Ok(());
    }
    drop(view);
    if !survey.begun(newest)?.is_some_and(|begun| begun.is_cluster_run) {
        return Ok(());
    }
    let message = format!("a cluster was the last to write to {}", survey.archive.place);
    Err(Error::diverged(codes::BACKUP_IN_USE, message).hint(
        "start this machine with the cluster's configuration and a new data directory. If that cluster is gone for good, run once with --wait 0",
    ))
}

/// Fails if the writer of a list still serves its databases. An idle database has no open copy that could say so.
pub(crate) fn ensure_list_is_abandoned(
    lists: &Lists,
    peers: &Peers,
    own_addresses: &[String],
) -> Result<()> {
    for list in lists.standing.values().filter(|it| !own_addresses.contains(&it.address)) {
        if peers.token().is_some()
            && !is_proved(peers, &list.address, list.address_proof.as_deref())
        {
            continue;
        }
        let writer =
            RemoteNode::new(vec![list.address.trim_end_matches('/').into()], peers.clone());
        let mut live = list.placements().filter(|it| !it.is_dropped()).take(MAX_DATABASES_ASKED);
        if live.any(|it| writer.serves(&it.name, SILENCE)) {
            return Err(backup_in_use(&lists.archive.place, &list.address));
        }
    }
    Ok(())
}

/// Whether a node with this node's address has led the history that stands.
pub(super) fn has_written(database: &Database, survey: &Survey) -> Result<bool> {
    let mut standing = survey.standing();
    let (Some(branch), None) = (standing.next(), standing.next()) else { return Ok(false) };
    let lineage = branch.lineage();
    for entry in lineage.0.iter().rev().take(MAX_NOTES_READ) {
        let address = survey.begun(BranchId::of(entry))?.and_then(|begun| begun.address);
        if address.as_ref() == Some(&database.options().advertise) {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) fn backup_in_use(place: &Place, url: &str) -> Error {
    let message =
        format!("this node has no copy, and {url}, which backs up to {place}, was found running");
    Error::unavailable(codes::BACKUP_IN_USE, message).hint(
        "for a test copy, set backup.restore_from in place of backup.to; to replace that node, stop \
         it and restart this one; to become its replica, name it in `follow`",
    )
}

/// Closes the claimed branches that this node wrote as a leader, once it follows a stored epoch.
///
/// The node may have restarted since it led, so it looks once for every epoch that it follows.
#[derive(Default)]
pub(super) struct ClaimCloser {
    followed: Option<BranchId>,
    /// None once the backup has been checked for that epoch.
    due: Option<Instant>,
    pause: Duration,
}

impl ClaimCloser {
    /// Call it regularly while the node follows. Blocks on the location.
    pub fn step(&mut self, database: &Database, archive: &Archive) {
        let me = database.shared().own_view();
        let entry = me.lineage.0.iter().rfind(|entry| entry.epoch == me.position.epoch);
        let Some(followed) = entry.map(BranchId::of) else { return };
        // Without a promotion, no leader has been replaced.
        let first_term = term_of(me.lineage.0[0].epoch);
        if term_of(followed.epoch) == first_term || me.contact.id == MemberId::default() {
            return;
        }
        if self.followed != Some(followed) {
            let due = Some(Instant::now() + FIRST_PAUSE);
            *self = ClaimCloser { followed: Some(followed), due, pause: FIRST_PAUSE };
        }
        if self.due.is_none_or(|due| Instant::now() < due) {
            return;
        }
        let writer = database.shared().merge_state().map(|state| state.writer_name());
        let id = DatabaseId::of(&me.lineage, &writer.unwrap_or_default()).expect("it has an epoch");
        let closed = archive.close_replaced(id, me.contact.id, followed);
        // The leader reports a conflict that remains, and a location that fails.
        let is_done = closed.unwrap_or_else(|error| {
            tracing::debug!(%error, "the backup's branches cannot be checked");
            false
        });
        self.pause = LONGEST_PAUSE.min(self.pause * 2);
        self.due = (!is_done).then(|| Instant::now() + self.pause);
    }
}
