//! `POST /v1/transactions`, and the route by which its coordinator reaches other nodes.
//!
//! ```text
//! {"databases": {"orders": [STMT, …], "stock": [{"condition": {…}, "stmt": STMT}, …]}}
//! {"databases": {"orders": {"results": […], "errors": […], "receipt": "…"}, "stock": {…}}}
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use hyper::{HeaderMap, StatusCode};
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::Peers;
use syncline_engine::{
    Database, Fence, Outcome, Phase, PhaseRequest, Requester, Rights, Session, Step, StepOutcome,
    TransactionPart, ensure_awaits,
};

use super::json::Json;
use super::program::{StoredSql, condition, statement};
use super::request::{Condition, from_json};
use super::surrogates::read_sql;
use crate::auth::grants::Scopes;
use crate::auth::principal::{Principal, SqlCaller};
use crate::http::body::read;
use crate::http::handler::{ApiRequest, panicked};
use crate::http::headers;
use crate::http::reply::{self, ApiResult};
use crate::http::shares::Priority;
use crate::node::Node;

#[derive(Deserialize)]
struct TransactionBody<'a> {
    #[serde(borrow, deserialize_with = "each_once")]
    databases: Statements<'a>,
}

type Statements<'a> = BTreeMap<String, Vec<&'a RawValue>>;

/// A map would silently drop the statements under a repeated name.
fn each_once<'de, D: Deserializer<'de>>(from: D) -> Result<Statements<'de>, D::Error> {
    struct EachOnce;
    impl<'de> Visitor<'de> for EachOnce {
        type Value = Statements<'de>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object with a list of statements for each database")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut all = Statements::new();
            while let Some((name, statements)) = map.next_entry()? {
                if all.insert(name, statements).is_some() {
                    return Err(serde::de::Error::custom("a database is named twice"));
                }
            }
            Ok(all)
        }
    }
    from.deserialize_map(EachOnce)
}

/// A batch's step, or a statement that may have a condition among its fields.
#[derive(Deserialize)]
struct Entry<'a> {
    condition: Option<Condition>,
    #[serde(borrow, default)]
    stmt: Option<&'a RawValue>,
}

impl Requester for Principal {
    /// By token: two tokens of one subject may have different scopes.
    fn identity(&self) -> Vec<u8> {
        [&[1], self.token().unwrap_or_default().as_bytes()].concat()
    }

    fn session(&self, database: &Database) -> Result<Session> {
        let (name, mut session) = (&database.options().name, database.session());
        ensure_may_write(self, name)?;
        session.set_caller(
            Rights::Write,
            Arc::new(SqlCaller { principal: self.clone(), database: name.clone() }),
        );
        Ok(session)
    }

    fn bearer<'a>(&'a self, _: &'a Peers) -> Option<&'a str> {
        self.token()
    }
}

fn ensure_may_write(principal: &Principal, name: &str) -> Result<()> {
    if principal.on(name).has(Scopes::WRITE) {
        Ok(())
    } else {
        Err(principal.denied(Scopes::WRITE, Some(name)))
    }
}

pub(crate) async fn answer(node: &Node, call: ApiRequest) -> ApiResult {
    let ApiRequest { head, body, principal, connection } = call;
    let body = read_sql(node, &head.headers, body).await?;
    let TransactionBody { databases } = from_json(&body.bytes)?;
    for name in databases.keys() {
        ensure_may_write(&principal, name)?;
        node.claim_connection(name, Priority::Normal, &connection)?;
        if !node.serves(name).await? {
            return Err(node.unknown(name, &principal));
        }
    }
    let mut parts =
        databases.keys().map(|name| part(&databases, name)).collect::<Result<Vec<_>>>()?;
    set_fence(&mut parts, &head.headers)?;
    let (coordinator, options) = (node.coordinator.clone(), headers::options(&head.headers)?);
    // In a task of its own, so that a client that disconnects leaves nothing prepared.
    let outcomes =
        tokio::spawn(
            async move { coordinator.run_for(Arc::new(principal), &parts, &options).await },
        )
        .await
        .map_err(|_| panicked())??;
    let mut json = Json::counted(&node.limits.buffers);
    json.raw(r#"{"databases":{"#);
    for (i, (name, outcome)) in databases.keys().zip(&outcomes).enumerate() {
        put_outcome(json.raw(if i > 0 { "," } else { "" }).put(name).raw(":"), outcome);
    }
    json.raw("}}");
    Ok(reply::full(StatusCode::OK, "application/json", json.finish(true)?))
}

fn part(all: &Statements<'_>, name: &str) -> Result<TransactionPart> {
    let number = |asked: &Condition| {
        let database = asked.database.as_deref().unwrap_or(name);
        let step =
            asked.step.filter(|step| all.get(database).is_some_and(|steps| *step < steps.len()));
        let before: usize = all
            .iter()
            .take_while(|(other, _)| *other != database)
            .map(|(_, steps)| steps.len())
            .sum();
        step.map(|step| before + step).ok_or_else(|| {
            Error::invalid(
                codes::TRANSACTION_INVALID,
                format!("a condition for {name} names no statement of {database}"),
            )
            .hint("count each database's statements from 0")
        })
    };
    let texts = StoredSql::new(Arc::default());
    let step = |raw: &&RawValue| {
        let entry: Entry<'_> = from_json(raw.get().as_bytes())?;
        let statement = statement(from_json(entry.stmt.unwrap_or(raw).get().as_bytes())?, &texts)?;
        Ok(Step {
            statement,
            condition: entry.condition.map(|it| condition(it, &number)).transpose()?,
        })
    };
    Ok(TransactionPart {
        database: name.into(),
        steps: all[name].iter().map(step).collect::<Result<_>>()?,
        fence: None,
    })
}

fn set_fence(parts: &mut [TransactionPart], headers: &HeaderMap) -> Result<()> {
    let Some(Fence { name, token }) = headers::fence(headers)? else { return Ok(()) };
    let (database, name) = name.split_once('/').unwrap_or_default();
    let part = parts.iter_mut().find(|part| part.database == database).ok_or_else(|| {
        Error::invalid(codes::LOCK_INVALID, "the lock names none of the transaction's databases").hint("write Syncline-Lock: DATABASE/NAME=TOKEN; that database's list of statements may be empty")
    })?;
    part.fence = Some(Fence { name: name.into(), token });
    Ok(())
}

fn put_outcome(json: &mut Json, outcome: &Outcome) {
    json.raw(r#"{"results":["#);
    for step in &outcome.steps {
        if let StepOutcome::Done(result) = step {
            json.comma().result(result)
        } else {
            json.comma().raw("null")
        };
    }
    json.raw(r#"],"errors":["#);
    for step in &outcome.steps {
        if let StepOutcome::Failed(error) = step {
            json.comma().error(error)
        } else {
            json.comma().raw("null")
        };
    }
    json.raw(r#"],"receipt":"#).put(&outcome.receipt.map(|receipt| receipt.to_string())).raw("}");
}

/// `POST /v1/databases/{db}/transaction`.
pub(crate) async fn answer_phase(node: &Node, database: &Database, call: ApiRequest) -> ApiResult {
    let body = read(&node.limits, &call.head.headers, call.body, node.limits.body).await?;
    let request: PhaseRequest = postcard::from_bytes(&body.bytes).map_err(|error| {
        Error::invalid(
            codes::REQUEST_INVALID,
            format!("the body is not a phase of a transaction: {error}"),
        )
        .hint("clients post to /v1/transactions")
    })?;
    let session = authorize_phase(node, database, &call.principal, &request).await?;
    Ok(reply::full(
        StatusCode::OK,
        "application/octet-stream",
        node.coordinator.answer(database, session, request).await,
    ))
}

/// A phase needs `write` on every database that it names. Only a prepared database's leader, which asks for the decision
/// with its node's token, does with `replicate`.
async fn authorize_phase(
    node: &Node,
    database: &Database,
    principal: &Principal,
    request: &PhaseRequest,
) -> Result<Session> {
    let here = database.options().name.as_str();
    let mut named = request.phase.databases();
    named.push(here);
    let has_on_all = |scope| named.iter().all(|name| principal.on(name).has(scope));
    if let Phase::Inquire(id) = &request.phase
        && request.key.is_none()
        && !has_on_all(Scopes::WRITE)
        && has_on_all(Scopes::REPLICATE)
    {
        // The question records a decision, so a consumer of the feed must not choose what it is about.
        let is_node = match node.databases.configured().get(&id.database) {
            Some(participant) => principal.is_node_of(participant),
            None => principal.everywhere().has(Scopes::REPLICATE),
        };
        if !is_node || !principal.is_node_of(database) {
            let participant = node.databases.own_copy(&id.database).await?;
            ensure_awaits(
                &participant.ok_or_else(|| node.unknown(&id.database, principal))?,
                id,
                here,
            )
            .await?;
        }
        return Ok(database.session());
    }
    for name in named {
        ensure_may_write(principal, name)?;
    }
    principal.session(database)
}
