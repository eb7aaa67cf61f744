//! Databases that are created at run time, at `admin_listen`. Each request answers with a [`DatabaseEntry`].
//!
//! | request | does |
//! | --- | --- |
//! | `GET /v1/databases?prefix=&search=&after=&limit=&dropped=&sort=` | lists a page; `next` is the `after` of the following one |
//! | `GET /v1/databases/{db}` | shows one |
//! | `PUT /v1/databases/{db}` | creates it: `{"copies", "to", "from", "from_backup", "at"}`, all optional |
//! | `DELETE /v1/databases/{db}` | drops it |
//! | `POST …/undrop` | brings it back: `{"id"}` chooses among several |
//! | `POST …/purge` | deletes a dropped one now: `{"id"}` is needed if the name was reused |
//! | `POST …/move` | changes where it should be: `{"to", "copies"}` |
//!
//! A drop, a purge and a move also take `{"accept_loss": true}`.

use std::sync::Arc;

use hyper::StatusCode;
use serde::Deserialize;
use serde_json::json;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{CreateRequest, DatabaseEntry, FillSource, ListQuery, Placed};
use syncline_protocol::order::placement::is_key;

use super::admin::{read_added_options, read_options};
use super::auth::grants::Scopes;
use super::auth::principal::Principal;
use super::http::handler::ApiRequest;
use super::http::params::{flag, query};
use super::http::reply::{self, ApiResult};
use super::names::RESERVED;
use super::node::Node;

const LARGEST_PAGE: usize = 1000;

/// An order other than by name. Figures change between requests, so its pages are counted from the top.
struct Sort {
    figure: &'static str,
    skipped: usize,
}

impl Sort {
    fn of(sort: Option<&str>, after: &str) -> Result<Option<Sort>> {
        let Some(sort) = sort else { return Ok(None) };
        let invalid = |what: &str| Error::invalid(codes::QUERY_INVALID, what);
        let figure = DatabaseEntry::FIGURES.into_iter().find(|figure| *figure == sort);
        let figure = figure.ok_or_else(|| invalid("sort is size, writes or backup-age"))?;
        let skipped = if after.is_empty() { Ok(0) } else { after.parse() };
        let skipped =
            skipped.map_err(|_| invalid("after is the `next` of a page with the same sort"))?;
        Ok(Some(Sort { figure, skipped }))
    }
}

pub(super) async fn list(node: &Node, call: &ApiRequest) -> ApiResult {
    let uri = &call.head.uri;
    let (prefix, after) =
        (query(uri, "prefix").unwrap_or_default(), query(uri, "after").unwrap_or_default());
    let limit = query(uri, "limit").map_or(Some(LARGEST_PAGE), |limit| limit.parse().ok());
    let limit = limit.filter(|limit| (1..=LARGEST_PAGE).contains(limit)).ok_or_else(|| {
        Error::invalid(codes::QUERY_INVALID, format!("limit is a number from 1 to {LARGEST_PAGE}"))
    })?;
    let sort = Sort::of(query(uri, "sort").as_deref(), &after)?;
    let (after, listed) = if sort.is_some() { ("", usize::MAX) } else { (&*after, limit + 1) };
    let is_dropped = flag(uri, "dropped")?;
    let search = query(uri, "search").unwrap_or_default().to_ascii_lowercase();
    let may_see = |name: &str| {
        name.to_ascii_lowercase().contains(&search) && call.principal.on(name).has(Scopes::ALL)
    };

    let doubt =
        node.placed.confirm_list(|name| name.starts_with(&*prefix) && may_see(name)).await.err();

    // One more than the page tells whether another follows.
    let mut page = Vec::new();
    if let Some(placed) = node.placed.get() {
        page = placed.list(&ListQuery {
            prefix: &prefix,
            after,
            limit: listed,
            is_dropped,
            may_see: &may_see,
        });
    }
    let is_listed = |name: &&String| {
        !is_dropped && name.starts_with(&*prefix) && name.as_str() > after && may_see(name)
    };
    page.extend(
        node.databases
            .configured()
            .keys()
            .filter(is_listed)
            .map(|name| (name.clone(), configured(node, name))),
    );
    page.sort_by(|(a, _), (b, _)| a.cmp(b));
    page.truncate(listed);
    node.placed.add_usage(&node.databases, &mut page).await;
    let next = match sort {
        None => (page.len() > limit).then(|| page[limit - 1].0.clone()),
        Some(Sort { figure, skipped }) => {
            page.sort_by_key(|(_, entry)| entry.rank_by(figure));
            page.drain(..skipped.min(page.len()));
            (page.len() > limit).then(|| (skipped + limit).to_string())
        }
    };
    let databases: Vec<_> = page.into_iter().take(limit).map(|(_, entry)| entry).collect();
    let names = databases.iter().map(|entry| &entry.name);
    let administered: Vec<_> =
        names.filter(|name| call.principal.on(name).has(Scopes::ADMIN)).collect();
    Ok(reply::json(
        StatusCode::OK,
        &json!({
            "databases": databases, "next": next, "clients": node.advertise,
            "confirmed": doubt.is_none(), "doubt": doubt, "administered": administered,
            "default_is_provisional": node.is_default_provisional(),
        }),
    ))
}

fn configured(node: &Node, name: &str) -> DatabaseEntry {
    let entry = node.cluster.as_ref().and_then(|cluster| cluster.entry_of_configured(name));
    let own = || DatabaseEntry {
        copies: 1,
        nodes: vec![node.name().into()],
        members: vec![node.name().into()],
        ..DatabaseEntry::default()
    };
    DatabaseEntry { name: name.into(), state: "configured".into(), ..entry.unwrap_or_else(own) }
}

fn respond(status: StatusCode, entry: &DatabaseEntry) -> ApiResult {
    Ok(reply::json(status, &json!(entry)))
}

/// Where `name` would be, if it is a placed database.
fn placed<'a>(node: &'a Node, name: &str, principal: &Principal) -> Result<&'a Arc<Placed>> {
    if node.databases.configured().contains_key(name) {
        return Err(Error::invalid(
            codes::PLACEMENT_INVALID,
            format!("{name} is a database of the configuration"),
        )
        .hint("change it there; `syncline database create --from` makes a placed copy of it"));
    }
    node.placed.get().filter(|_| !is_key(name)).ok_or_else(|| node.unknown(name, principal))
}

pub(super) async fn show(node: &Node, name: &str, principal: &Principal) -> ApiResult {
    if node.databases.configured().contains_key(name) {
        return respond(StatusCode::OK, &configured(node, name));
    }
    respond(StatusCode::OK, &placed(node, name, principal)?.entry_named(name).await?)
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct CreateBody {
    copies: Option<usize>,
    to: Vec<String>,
    from: Option<String>,
    from_backup: Option<String>,
    at: Option<String>,
}

pub(super) async fn create(node: &Node, name: &str, call: ApiRequest) -> ApiResult {
    let principal = call.principal.clone();
    let body: CreateBody = read_options(node, call).await?;
    if RESERVED.contains(&name) {
        super::check_name(name)?;
    }
    if node.databases.configured().contains_key(name) {
        return Err(Error::diverged(
            codes::DATABASE_EXISTS,
            format!("the configuration has a database {name:?}"),
        )
        .hint("choose another name"));
    }
    let from = fill_source(&body, &principal)?;
    let request = CreateRequest { copies: body.copies, to: body.to, from };
    let is_first = node.is_default_provisional();
    let entry = node.placed.started().await?.create(name, request).await?;
    node.guard.outlast_predecessor(name).await;
    if is_first {
        tracing::warn!(
            "{name} is the first placed database: from now on, SQL must name its database in the URL"
        );
    }
    respond(StatusCode::CREATED, &entry)
}

fn fill_source(body: &CreateBody, principal: &Principal) -> Result<Option<FillSource>> {
    match (&body.from, &body.from_backup, &body.at) {
        (None, None, None) => Ok(None),
        (Some(source), None, None) => {
            super::check_name(source)?;
            if !principal.on(source).has(Scopes::REPLICATE) {
                return Err(principal.denied(Scopes::REPLICATE, Some(source)));
            }
            Ok(Some(FillSource::Database(source.clone())))
        }
        // The node reads that place with its own rights, so it could be any database's backup.
        (None, Some(_), _) if !principal.everywhere().has(Scopes::ADMIN) => {
            Err(principal.denied(Scopes::ADMIN, Some("*")))
        }
        (None, Some(place), at) => {
            let at = at.as_deref().map(str::parse).transpose().map_err(|()| {
                Error::invalid(codes::REQUEST_INVALID, "`at` is not a valid time")
                    .hint("write it in RFC 3339: 2026-01-31T12:00:00Z")
            })?;
            Ok(Some(FillSource::Backup { place: place.clone(), at }))
        }
        _ => Err(Error::invalid(codes::REQUEST_INVALID, "a database starts from one source")
            .hint("give `from`, or `from_backup` with or without `at`")),
    }
}

pub(super) async fn drop_database(node: &Node, name: &str, call: ApiRequest) -> ApiResult {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct DropBody {
        accept_loss: bool,
    }
    let placed = placed(node, name, &call.principal)?;
    let DropBody { accept_loss } = read_added_options(node, call).await?;
    respond(StatusCode::OK, &placed.drop_database(name, accept_loss).await?)
}

pub(super) async fn undrop(node: &Node, name: &str, call: ApiRequest) -> ApiResult {
    #[derive(Default, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct UndropBody {
        id: Option<String>,
    }
    let placed = placed(node, name, &call.principal)?;
    let UndropBody { id } = read_options(node, call).await?;
    respond(StatusCode::OK, &placed.undrop(name, id.as_deref()).await?)
}

pub(super) async fn purge(node: &Node, name: &str, call: ApiRequest) -> ApiResult {
    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct PurgeBody {
        id: Option<String>,
        accept_loss: bool,
    }
    let placed = placed(node, name, &call.principal)?;
    let PurgeBody { id, accept_loss } = read_options(node, call).await?;
    respond(StatusCode::OK, &placed.purge(name, id.as_deref(), accept_loss).await?)
}

pub(super) async fn move_database(node: &Node, name: &str, call: ApiRequest) -> ApiResult {
    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct MoveBody {
        to: Vec<String>,
        copies: Option<usize>,
        accept_loss: bool,
    }
    let placed = placed(node, name, &call.principal)?;
    let MoveBody { to, copies, accept_loss } = read_options(node, call).await?;
    respond(StatusCode::OK, &placed.move_to(name, to, copies, accept_loss).await?)
}
