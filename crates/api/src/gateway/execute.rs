//! One call of a session: from its frames, through the endpoint, to the frames of its response.

use std::collections::BTreeMap;

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_sync::endpoint::registry::{Operation, RegistryRequest};
use syncline_sync::endpoint::site::SiteView;
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::wire::unchanged::{CatalogueUpdate, tag};
use syncline_sync::endpoint::wire::upload::{RowId, decode_reference};
use syncline_sync::endpoint::wire::{self, Call, Frame, Kind as FrameKind, RowsWriter, USUAL};
use syncline_sync::endpoint::{Applied, Batch, Endpoint, Horizon, Key, Plan, Range, Row, Sink};

use super::context::SessionContext;
use super::decode::{malformed, parsed};
use super::reply::Reply;
use super::uploads::OwnUploads;

/// Runs one request. `endpoint` is the whole database, also in a site's session.
pub(super) fn answer(
    endpoint: &mut dyn Endpoint,
    context: &mut SessionContext,
    uploads: &mut OwnUploads<'_>,
    frames: &[Frame],
    reply: &mut Reply,
) -> Result<()> {
    let (first, parts) = frames.split_first().ok_or_else(malformed)?;
    let call = parsed(first).ok_or_else(malformed)?;
    match &context.site {
        Some(site) => run(&mut SiteView::new(endpoint, site), context, uploads, call, parts, reply),
        None if needs_latest_snapshot(endpoint, context, &call) => {
            context.log.as_ref().expect("it is a node's session").begin_snapshot(endpoint)?;
            let answered = run(endpoint, context, uploads, call, parts, reply);
            answered.and(endpoint.end())
        }
        None => run(endpoint, context, uploads, call, parts, reply),
    }
}

/// Whether the call looks at a cluster's data outside a snapshot. It then gets one of its own, or a member that lags
/// could report that nothing has changed.
fn needs_latest_snapshot(
    endpoint: &mut dyn Endpoint,
    context: &SessionContext,
    call: &Call,
) -> bool {
    let reads_data = matches!(
        call,
        Call::CatalogueIfChanged { .. }
            | Call::Survey { .. }
            | Call::Read { .. }
            | Call::Rows { .. }
            | Call::Since { .. }
            | Call::Digest { .. }
            | Call::Newest { .. }
            | Call::Count { .. }
            | Call::NthKey { .. }
            | Call::Counters
    );
    reads_data
        && context.log.as_ref().is_some_and(|log| log.reads_latest())
        && endpoint.sqlite_connection().is_some_and(|it| it.is_autocommit())
}

fn run(
    endpoint: &mut dyn Endpoint,
    context: &mut SessionContext,
    uploads: &mut OwnUploads<'_>,
    call: Call,
    parts: &[Frame],
    reply: &mut Reply,
) -> Result<()> {
    let access = context.access;
    super::access::authorize_call(context, &call)?;
    super::served::check_call(endpoint, context, &call)?;
    context.record(&call);
    if streams_under_a_lock(endpoint, context, &call)? {
        reply.stop_waiting_for_client();
    }
    match call {
        Call::VirtualTables => reply.json(&context.served.virtual_tables(endpoint)?),
        Call::CatalogueIfChanged { known } => {
            reply.json(&CatalogueUpdate::new(context.served.catalogue(endpoint)?, &known))
        }
        Call::StateIfChanged { prefix, known } => {
            let entries: BTreeMap<_, _> =
                context.served.state(endpoint, &prefix)?.into_iter().collect();
            reply.json(&(tag(&entries) != known).then_some(entries))
        }
        Call::Survey { request } => reply.json(&super::survey::answer(endpoint, context, request)?),
        Call::Begin if access == Access::Write => reply.json(&endpoint.begin()?),
        // A snapshot lasts as long as the client and its link please, so it must not block the source's writers.
        Call::Begin | Call::BeginApart => match &context.log {
            Some(log) if log.reads_latest() => {
                log.begin_snapshot(endpoint)?;
                reply.json(&Horizon::Serial)
            }
            _ => reply.json(&endpoint.begin_apart()?),
        },
        Call::SnapshotWarning => reply.json(&endpoint.snapshot_warning()?),
        Call::End => reply.json(&endpoint.end()?),
        Call::Read { plan } => {
            let ranges = ranges(parts)?;
            rows(reply, |sink| endpoint.read(&plan, &ranges, sink))
        }
        Call::Rows { plan } => {
            let keys = keys(parts)?;
            rows(reply, |sink| endpoint.rows(&plan, &keys, sink))
        }
        Call::Since { plan, strict } => {
            let version = keys(parts)?.pop();
            rows(reply, |sink| endpoint.since(&plan, version.as_deref(), strict, sink))
        }
        Call::Digest { plan, bits } => digest(endpoint, &plan, bits, parts, reply),
        Call::Newest { plan } => {
            let newest: Vec<Key> = endpoint.newest(&plan)?.into_iter().collect();
            reply.put(FrameKind::Keys, &wire::encode_keys(&newest))
        }
        Call::Count { plan } => reply.json(&endpoint.count(&plan)?),
        Call::NthKey { plan, n } => {
            let after = keys(parts)?.pop();
            let nth = endpoint.nth_key(&plan, after.as_ref(), n)?;
            reply.put(FrameKind::Keys, &wire::encode_keys(&Vec::from_iter(nth)))
        }
        Call::Apply { plan, state } => {
            may_write(access)?;
            let (puts, deletes) = (puts(&plan, parts, uploads)?, keys(parts)?);
            let batch = Batch { plan: &plan, puts: &puts, deletes: &deletes, state: &state };
            let applied = endpoint.apply(&batch)?;
            uploads.record_written();
            reply.json(&applied)
        }
        Call::ApplyTogether { plans, states } => {
            may_write(access)?;
            reply.json(&apply_together(endpoint, &plans, &states, parts, uploads)?)
        }
        Call::Upload { row, offset } => reply.json(&upload(context, uploads, row, offset, parts)?),
        Call::Registry { request: RegistryRequest(Operation::Obstacles(site)) } => {
            reply.json(&context.served.obstacles(endpoint, site.as_ref())?)
        }
        Call::Registry { request } => {
            if request.0.writes() {
                may_write(access)?;
            }
            let answer = endpoint.registry(&request);
            if let Some(event) = request.0.audited() {
                let outcome = answer.as_ref().map_or_else(Error::code, |_| "ok");
                context.audit.record_by(&context.principal, event, None, outcome);
            }
            reply.json(&answer?)
        }
        Call::Log { request } => {
            context.log.as_mut().ok_or_else(has_no_log)?.answer(endpoint, request.0, reply)
        }
        Call::Identities => {
            let mirrored = context.log.as_ref().and_then(|log| log.mirrored_file());
            reply.json(&Vec::from_iter(endpoint.identities()?.into_iter().chain(mirrored)))
        }
        Call::Counters => reply.json(&context.served.counters(endpoint)?),
        Call::AdvanceCounters { counters } => {
            change_schema(context, reply, || endpoint.advance_counters(&counters))
        }
        Call::DropOrderIndexes { tables } => {
            change_schema(context, reply, || endpoint.drop_order_indexes(&tables))
        }
        Call::Detailed { tables } => reply.json(&endpoint.detailed(tables)?),
        Call::CreateStatements { tables } => reply.json(&endpoint.create_statements(&tables)?),
        Call::AddColumnStatement { table, column } => {
            reply.json(&endpoint.add_column_statement(&table, &column)?)
        }
        Call::Make { tables } => change_schema(context, reply, || endpoint.make(&tables)),
        Call::AddColumns { additions } => {
            change_schema(context, reply, || endpoint.add_columns(&additions))
        }
        Call::AddIndex { table, index } => {
            change_schema(context, reply, || endpoint.add_index(&table, &index))
        }
        Call::Warnings { tables } => reply.json(&endpoint.warnings(&tables)?),
    }
}

/// Whether the call sends rows outside a snapshot, from a file whose readers block its writers.
fn streams_under_a_lock(
    endpoint: &mut dyn Endpoint,
    context: &SessionContext,
    call: &Call,
) -> Result<bool> {
    let sends_rows = matches!(call, Call::Read { .. } | Call::Rows { .. } | Call::Since { .. });
    Ok(sends_rows && !context.has_snapshot && endpoint.snapshot_warning()?.is_some())
}

fn change_schema(
    context: &SessionContext,
    reply: &mut Reply,
    change: impl FnOnce() -> Result<()>,
) -> Result<()> {
    may_write(context.access)?;
    let changed = change();
    let outcome = changed.as_ref().map_or_else(Error::code, |()| "ok");
    context.audit.record_by(&context.principal, "schema", None, outcome);
    reply.json(&changed?)
}

/// Returns how many bytes of the row have arrived, or `None` to decline it.
fn upload(
    context: &SessionContext,
    uploads: &OwnUploads<'_>,
    row: RowId,
    offset: u64,
    parts: &[Frame],
) -> Result<Option<u64>> {
    let is_node = context.log.is_some();
    if is_node {
        return Ok(None);
    }
    may_write(context.access)?;
    if row.bytes > context.max_upload_bytes {
        return Ok(None);
    }
    let pieces = of_kind(parts, FrameKind::RowPiece).map(|part| &part.payload[..]);
    uploads.all.receive(&uploads.owner, row, offset, pieces)
}

fn has_no_log() -> Error {
    Error::invalid(codes::LOG_UNAVAILABLE, "A is a gateway, which does not serve its database's log")
        .hint("name the database directly as A, or poll with --follow instead of --log; B may be a gateway")
}

fn may_write(access: Access) -> Result<()> {
    match access {
        Access::Write => Ok(()),
        Access::Read => {
            let what = "this session only reads";
            Err(Error::new(Kind::Forbidden, codes::ENDPOINT_FORBIDDEN, what)
                .hint("rows are written to B, the second endpoint"))
        }
    }
}

fn rows(reply: &mut Reply, read: impl FnOnce(&mut Sink<'_>) -> Result<()>) -> Result<()> {
    let mut writer = RowsWriter::default();
    read(&mut |key, row| match writer.push(key, row) {
        Some(payload) => reply.put(FrameKind::Rows, &payload),
        None => Ok(()),
    })?;
    writer.finish().map_or(Ok(()), |payload| reply.put(FrameKind::Rows, &payload))
}

/// Chunks of ranges, as many ranges in a frame as make it a usual one.
fn digest(
    endpoint: &mut dyn Endpoint,
    plan: &Plan,
    bits: u32,
    parts: &[Frame],
    reply: &mut Reply,
) -> Result<()> {
    let digests = endpoint.digest(plan, &ranges(parts)?, bits)?;
    let mut from = 0;
    let mut chunks = 0;
    for (i, range) in digests.iter().enumerate() {
        chunks += range.len();
        if chunks > USUAL / 16 || i + 1 == digests.len() {
            reply.put(FrameKind::Chunks, &wire::encode_chunks(&digests[from..=i]))?;
            (from, chunks) = (i + 1, 0);
        }
    }
    Ok(())
}

/// Each batch has the frames of an `Apply` call, which end with its keys.
fn apply_together(
    endpoint: &mut dyn Endpoint,
    plans: &[Plan],
    states: &[Vec<(String, Option<String>)>],
    parts: &[Frame],
    uploads: &mut OwnUploads<'_>,
) -> Result<Vec<Applied>> {
    let mut changes = Vec::new();
    for frames in parts.split_inclusive(|part| part.kind == FrameKind::Keys) {
        let plan = plans.get(changes.len()).ok_or_else(malformed)?;
        changes.push((puts(plan, frames, uploads)?, keys(frames)?));
    }
    if changes.len() != plans.len() || states.len() != plans.len() {
        return Err(malformed());
    }
    let mut batches = Vec::new();
    for ((plan, state), (puts, deletes)) in plans.iter().zip(states).zip(&changes) {
        batches.push(Batch { plan, puts, deletes, state });
    }
    let applied = endpoint.apply_together(&batches)?;
    uploads.record_written();
    Ok(applied)
}

fn of_kind(parts: &[Frame], kind: FrameKind) -> impl Iterator<Item = &Frame> {
    parts.iter().filter(move |part| part.kind == kind)
}

fn ranges(parts: &[Frame]) -> Result<Vec<Range>> {
    let part = of_kind(parts, FrameKind::Ranges).next().ok_or_else(malformed)?;
    let ranges = wire::decode_ranges(&part.payload)?;
    let ascend =
        ranges.windows(2).all(|pair| pair[0].upto.is_some() && pair[0].upto <= pair[1].after);
    if ascend { Ok(ranges) } else { Err(malformed()) }
}

fn keys(parts: &[Frame]) -> Result<Vec<Key>> {
    let part = of_kind(parts, FrameKind::Keys).next().ok_or_else(malformed)?;
    wire::decode_keys(&part.payload)
}

fn puts(plan: &Plan, parts: &[Frame], uploads: &mut OwnUploads<'_>) -> Result<Vec<(Key, Row)>> {
    let mut puts = Vec::new();
    for part in parts {
        if part.kind == FrameKind::Columns {
            wire::decode_columns(plan, &part.payload, &mut puts)?;
        } else if part.kind == FrameKind::Rows {
            wire::decode_rows(&part.payload, |key, row| {
                puts.push((key.to_vec(), row.to_vec()));
                Ok(())
            })?;
        } else if part.kind == FrameKind::UploadedRow {
            let (key, row) = decode_reference(&part.payload)?;
            puts.push((key, uploads.read(row)?));
        }
    }
    Ok(puts)
}
