//! The requests of `export`, `backup` and `restore --into`. Any node exports, and forwards the others to the leader.

use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use hyper::StatusCode;
use serde::de::DeserializeOwned;
use serde_json::json;
use syncline_backup::export::{Note, packed_file};
use syncline_backup::origin::BackupCall;
use syncline_backup::revert::{PauseAnswer, RevertRequest, UploadPiece};
use syncline_backup::{Scratch, scratch_failed};
use syncline_base::change::Version;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::run_blocking;
use syncline_engine::{Database, ListQuery, Role};
use syncline_transport::message::{decode, encode};
use tokio::sync::{mpsc, watch};

use super::auth::grants::Scopes;
use super::auth::principal::Principal;
use super::forward::WriterRequest;
use super::http::body::read;
use super::http::connection::ServerStage;
use super::http::handler::{ApiRequest, client_gone, on_database};
use super::http::params::{flag, query};
use super::http::reply::{self, ApiResult, Response};
use super::http::routes::Route;
use super::node::Node;

pub(super) const LARGEST_REQUEST: usize = 1 << 20;
const CHUNK_BYTES: u64 = 256 << 10;
const QUEUED_CHUNKS: usize = 4;
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
const NOTE_EVERY: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(3600);

/// `GET /v1/export`, in the format of [`syncline_backup::export`].
pub(super) async fn export(
    node: &Node,
    database: &Database,
    is_named: bool,
    call: &ApiRequest,
) -> ApiResult {
    if flag(&call.head.uri, "unambiguous")? && !is_named {
        ensure_no_tenants(node, database, &call.principal).await?;
    }
    database.shared().serving.file()?;
    database.shared().ensure_source_is_loaded()?;
    if let Some(version) = query(&call.head.uri, "version") {
        let invalid = |_| Error::invalid(codes::QUERY_INVALID, "version is a whole number");
        let version = Version(version.parse().map_err(invalid)?);
        // The file states its version, so the caller sees if the wait was in vain.
        let mut positions = database.watch();
        let reached = positions.wait_for(|position| position.version >= version);
        let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, reached).await;
    }
    let stale = (database.role() == Role::Reader).then(|| database.stale());
    let permit = node.snapshot_permit()?;
    let (sender, chunks) = mpsc::channel(QUEUED_CHUNKS);
    let (copied, progress) = watch::channel((0, 0));
    let database = database.clone();
    tokio::task::spawn_blocking(move || {
        let _permit = permit;
        // The client notices an error in the middle of the file by the file's checksum.
        if let Err(error) = send_file(&database, stale, copied, &sender) {
            let _ = sender.blocking_send(Note::Failed((&error).into()).encode().into());
        }
    });

    // Notes go on until the first chunk, also while an index is built and no row moves.
    let next = |(mut chunks, progress): (mpsc::Receiver<Bytes>, Option<watch::Receiver<_>>)| async {
        let Some(progress) = progress else { return Some((chunks.recv().await?, (chunks, None))) };
        match tokio::time::timeout(NOTE_EVERY, chunks.recv()).await {
            Ok(chunk) => Some((chunk?, (chunks, None))),
            Err(_) => {
                let (rows, of) = *progress.borrow();
                Some((Note::Copying { rows, of }.encode().into(), (chunks, Some(progress))))
            }
        }
    };
    let mut stage = node.stage.clone();
    let drains = async move { drop(stage.wait_for(|stage| *stage != ServerStage::Serving).await) };
    let body = stream::unfold((chunks, Some(progress)), next).take_until(drains);
    let mut response = reply::stream("application/zstd", body.boxed());
    reply::set_error_chunk(&mut response, |error| Note::Failed(error.into()).encode().into());
    Ok(response)
}

/// An export of the default database must not pass for one of the whole node.
async fn ensure_no_tenants(node: &Node, default: &Database, principal: &Principal) -> Result<()> {
    let may_see = |name: &str| principal.on(name).has(Scopes::ALL);
    // A single node may still be recording its copies.
    let confirmed = node.placed.confirm_list(may_see).await;
    let name = &default.options().name;
    let first = ListQuery { prefix: "", after: "", limit: 1, is_dropped: false, may_see: &may_see };
    if node.placed.get().is_none_or(|placed| placed.list(&first).is_empty()) {
        return confirmed.map_err(|why| {
            let message =
                format!("there may be tenants, which an export of {name} would leave out: {why}");
            Error::invalid(codes::DATABASE_MISSING, message)
                .hint(format!("add --database with {name}"))
        });
    }
    let message = format!("the node has tenants, which an export of {name} would leave out");
    Err(Error::invalid(codes::DATABASE_MISSING, message).hint(format!(
        "add --database with {name} or a name from `syncline database list`; a [backup] section saves all"
    )))
}

fn send_file(
    database: &Database,
    stale: Option<Duration>,
    copied: watch::Sender<(u64, u64)>,
    sender: &mpsc::Sender<Bytes>,
) -> Result<()> {
    let scratch = Scratch::below(&database.scratch_folder()?)?;
    let path = scratch.file("export.db");
    let position = database
        .copy_to(&path, &mut |rows, of| copied.send((rows, of)).map_err(|_| client_gone()))?;
    // Without a link to the leader, the client goes by this age alone. It must not vouch for what a failover can undo.
    let stale = stale.filter(|_| {
        run_blocking(database.wait_until_stable(position, Some(CATCH_UP_TIMEOUT))).is_ok()
    });
    let mut content = packed_file(&path, stale).map_err(scratch_failed)?;
    loop {
        let mut chunk = Vec::new();
        if (&mut content).take(CHUNK_BYTES).read_to_end(&mut chunk).map_err(scratch_failed)? == 0 {
            return Ok(());
        }
        sender.blocking_send(chunk.into()).map_err(|_| client_gone())?;
    }
}

/// A request that this node serves, or the leader's response to it.
enum Routed<T> {
    Here(T),
    Forwarded(Response),
}

async fn at_leader<T: DeserializeOwned>(
    node: &Node,
    database: &Database,
    path: &str,
    call: ApiRequest,
) -> Result<Routed<T>> {
    let body = read(&node.limits, &call.head.headers, call.body, LARGEST_REQUEST).await?;
    let request = decode(&body.bytes, LARGEST_REQUEST)?;
    if database.role() == Role::Writer {
        return Ok(Routed::Here(request));
    }
    let path = format!("/{}{path}", database.options().name);
    let request =
        WriterRequest::of(database, &call.principal, &call.head, path, body.bytes.clone());
    node.forwarder.relay(&request, node.limits.forward_wait).await.map(Routed::Forwarded)
}

/// `POST /v1/backup`.
pub(super) async fn read_log(node: &Node, database: &Database, call: ApiRequest) -> ApiResult {
    let request = match at_leader(node, database, "/v1/backup", call).await? {
        Routed::Here(request) => request,
        Routed::Forwarded(response) => return Ok(response),
    };
    let answer = on_database(database, move |database| match request {
        BackupCall::Read(request) => Ok(encode(&database.read_for_backup(&request)?)),
        BackupCall::Part(version, index) => {
            Ok(encode(&Bytes::from(database.part_for_backup(version, index)?)))
        }
        BackupCall::Leader => Ok(encode(&database.leader_info()?)),
        BackupCall::EnsureStillLeads => database.ensure_still_leads().map(|()| encode(&())),
        BackupCall::Heartbeat(heartbeat) => {
            Ok(encode(&database.record_backup_heartbeat(&heartbeat)?))
        }
        BackupCall::CatchUp => {
            run_blocking(database.catch_up_for_backup(CATCH_UP_TIMEOUT)).map(|()| encode(&()))
        }
    });
    Ok(reply::full(StatusCode::OK, "application/octet-stream", answer.await?))
}

/// `POST /v1/restore/upload`.
pub(super) async fn upload(node: &Node, database: &Database, call: ApiRequest) -> ApiResult {
    let piece: UploadPiece = match at_leader(node, database, "/v1/restore/upload", call).await? {
        Routed::Here(piece) => piece,
        Routed::Forwarded(response) => return Ok(response),
    };
    let uploads = node.uploads.clone();
    on_database(database, move |database| uploads.write(database, &piece)).await?;
    Ok(reply::json(StatusCode::OK, &json!({})))
}

/// `POST /v1/restore`.
pub(super) async fn restore(node: &Node, database: &Database, call: ApiRequest) -> ApiResult {
    if let Some(seconds) = query(&call.head.uri, "pause") {
        let invalid =
            |_| Error::invalid(codes::QUERY_INVALID, "pause is a whole number of seconds");
        return pause(node, database, seconds.parse().map_err(invalid)?, call).await;
    }
    let RevertRequest { upload, length, plan } =
        match at_leader(node, database, "/v1/restore", call).await? {
            Routed::Here(request) => request,
            Routed::Forwarded(response) => return Ok(response),
        };
    let _pause = node.pauses.take(database);
    let position = if length == 0 {
        database.confirm_reverted(plan).await?
    } else {
        let uploads = node.uploads.clone();
        let difference = on_database(database, move |it| uploads.take(it, upload, length)).await?;
        database.revert(plan, difference).await?
    };
    Ok(reply::json(StatusCode::OK, &json!({"position": position.to_string()})))
}

/// A pause commits nothing, so the audit log must not call it a restore.
pub(super) fn pause_event(route: Route, call: &ApiRequest) -> Option<&'static str> {
    let seconds = query(&call.head.uri, "pause").filter(|_| route == Route::Restore)?;
    Some(if seconds == "0" { "restore_resume" } else { "restore_pause" })
}

/// `POST /v1/restore?pause=SECONDS`. With 0, it ends the pause.
async fn pause(node: &Node, database: &Database, seconds: u64, call: ApiRequest) -> ApiResult {
    let path = format!("/v1/restore?pause={seconds}");
    let RevertRequest { plan, .. } = match at_leader(node, database, &path, call).await? {
        Routed::Here(request) => request,
        Routed::Forwarded(response) => return Ok(response),
    };
    if seconds == 0 {
        drop(node.pauses.take(database));
        return Ok(reply::json(StatusCode::OK, &json!({})));
    }
    let (stopped, changed_at) = database.pause_for_revert(plan).await?;
    node.pauses.begin(database, stopped, Duration::from_secs(seconds).min(LONGEST_PAUSE));
    Ok(reply::json(StatusCode::OK, &json!(PauseAnswer { changed_at: changed_at.map(|it| it.0) })))
}
