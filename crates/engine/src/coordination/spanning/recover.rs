//! Finishes the prepared parts that their coordinator has left.
//!
//! ```text
//! 1 Confirm at the participant ─► 2 Inquire at the decider ─► 3 Finish at the participant
//! ```
//!
//! The timeout decides only when to ask. A coordinator that is merely slow does no harm: if its `Decide` comes first, the
//! question finds "commit"; otherwise the question records "abort", and that `Decide` fails. Every step may be repeated.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use syncline_base::error::Result;
use syncline_protocol::order::placement::name_in;
use tokio::task::JoinHandle;

use super::message::{Phase, PhaseRequest, not_prepared};
use super::route::{Requester, Router, ThisNode};
use crate::database::Database;
use crate::state::lock;
use crate::write::prepared::{PreparedId, PreparedRow};

/// How long a prepared database waits for its coordinator.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(2);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

fn is_overdue(database: &Database) -> bool {
    lock(&database.shared().coordination.prepared_since)
        .is_some_and(|since| since.elapsed() >= COORDINATOR_TIMEOUT)
}

/// Fails unless this node's copy of the participant shows that the part has waited for `decider`, so that the
/// participant's leader would ask about it anyway.
pub async fn ensure_awaits(participant: &Database, id: &PreparedId, decider: &str) -> Result<()> {
    let now = participant.shared().now();
    let Some(row) = participant.blocking(Database::prepared).await? else {
        return Err(not_prepared(id.version));
    };
    let is_same_part = row.id == *id && name_in(&row.decider) == decider;
    // Half the time, since the row has the clock of another node.
    if is_same_part && now.since(row.at) >= COORDINATOR_TIMEOUT / 2 {
        return Ok(());
    }
    Err(not_prepared(id.version))
}

/// Recovers each overdue database in a task of its own, so that one missing decider holds up no other database. Ends
/// when the router is dropped.
pub(super) async fn watch(router: Weak<Router>) {
    let mut recoveries = HashMap::<String, JoinHandle<()>>::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(router) = router.upgrade() else { break };
        recoveries.retain(|_, task| !task.is_finished());
        for database in router.databases.open().into_iter().filter(is_overdue) {
            let recovery = recoveries.entry(database.options().key());
            recovery.or_insert_with(|| tokio::spawn(recover(router.clone(), database)));
        }
    }
    for task in recoveries.values() {
        task.abort();
    }
}

async fn recover(router: Arc<Router>, database: Database) {
    let Ok(Some(row)) = database.blocking(Database::prepared).await else { return };
    let name = &database.options().name;
    let id = row.id.version;
    match end(&router, &ThisNode, &database, row, None).await {
        Ok(committed) => {
            tracing::info!(database = %name, id, committed, "finished a prepared transaction without its coordinator")
        }
        Err(error) => {
            tracing::warn!(database = %name, id, %error, "writes wait for the decision of a prepared transaction");
            // `watch` starts no other recovery while this one lives, so this spaces the retries.
            tokio::time::sleep(COORDINATOR_TIMEOUT / 2).await;
        }
    }
}

/// Returns whether the part was committed. `fallback` applies only if the decider gives no answer.
pub(super) async fn end(
    router: &Router,
    requester: &dyn Requester,
    database: &Database,
    PreparedRow { id, decider, .. }: PreparedRow,
    fallback: Option<bool>,
) -> Result<bool> {
    let participant = &database.options().key();

    // The question overwrites this database's previous decision, which a failover could make it need again. Once this
    // prepared row is acknowledged, the end of the previous part is, too.
    router.send(participant, requester, request(Phase::Confirm(id.clone()))).await?;

    // The node asks in its own name: the requester may have no rights on the decider.
    let decision = router.send(&decider, &ThisNode, request(Phase::Inquire(id.clone()))).await;
    let commit = match (decision, fallback) {
        // A recorded decision outranks the operator, since other parts may have followed it.
        (Ok(reply), _) => reply.is_committed,
        (Err(_), Some(commit)) => commit,
        (Err(error), None) => {
            return Err(error.hint(format!(
                "bring {} back, or decide with `syncline end transaction` and --commit or --abort",
                name_in(&decider)
            )));
        }
    };

    router.send(participant, requester, request(Phase::Finish { id, commit })).await?;
    Ok(commit)
}

fn request(phase: Phase) -> PhaseRequest {
    PhaseRequest { phase, timeout: COORDINATOR_TIMEOUT, acknowledge: None, fence: None, key: None }
}
