//! Who asks: a name for people, an identity that nobody can take, and what it may do.
//!
//! Streams, batons and sessions are bound to the identity; what may be done is looked up anew with each
//! request, so that a token that lost a scope has lost it for its open transaction, too.
//!
//! Whoever lacks a scope is told so here, and nowhere else: so it is written down each time.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

use hyper::header::HeaderValue;

use super::audit::Audit;
use super::grants::{Grants, Scopes};
use crate::engine::{Caller, Rights};
use crate::error::{Error, Kind, Result};

/// What two requests of one caller have in common.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Identity {
    /// Nobody in particular: nobody is asked who they are.
    Anyone,
    /// Whoever has the token with this hash.
    Token([u8; 32]),
    /// Whom a signed token names.
    Subject(String),
}

#[derive(Debug)]
struct Who {
    name: String,
    identity: Identity,
    grants: Grants,
}

/// Who sent a request. Two are equal if they are the same caller.
#[derive(Debug, Clone)]
pub(crate) struct Principal {
    who: Arc<Who>,
    /// What was shown: goes with what is forwarded.
    shown: Option<HeaderValue>,
    /// The address that the request came from.
    from: Option<IpAddr>,
    /// Where it is written down what it did.
    audit: Audit,
}

impl PartialEq for Principal {
    fn eq(&self, other: &Principal) -> bool {
        self.who.identity == other.who.identity
    }
}

impl Eq for Principal {}

impl Principal {
    /// Nobody in particular, who may do everything: nobody is asked who they are.
    pub fn anyone() -> Principal {
        static ANYONE: LazyLock<Principal> =
            LazyLock::new(|| Principal::new("anyone", Identity::Anyone, Grants::ALL));
        ANYONE.clone()
    }

    /// Nobody in particular, who may do nothing.
    pub fn stranger() -> Principal {
        static STRANGER: LazyLock<Principal> =
            LazyLock::new(|| Principal::new("nobody", Identity::Anyone, Grants::default()));
        STRANGER.clone()
    }

    /// A caller.
    pub fn new(name: &str, identity: Identity, grants: Grants) -> Principal {
        let who = Who { name: name.to_owned(), identity, grants };
        Principal { who: Arc::new(who), shown: None, from: None, audit: Audit::default() }
    }

    /// Remembers the token that it showed, for what is forwarded.
    pub fn showing(mut self, token: &str) -> Principal {
        self.shown = HeaderValue::try_from(format!("Bearer {token}")).ok();
        // So that no log ever has it.
        self.shown.iter_mut().for_each(|value| value.set_sensitive(true));
        self
    }

    /// Remembers where the request came from.
    pub fn coming_from(mut self, from: Option<IpAddr>) -> Principal {
        self.from = from;
        self
    }

    /// Writes down what it is denied, and what its SQL does.
    pub fn watched_by(mut self, audit: &Audit) -> Principal {
        self.audit = audit.clone();
        self
    }

    /// Where the request came from.
    pub fn from(&self) -> Option<IpAddr> {
        self.from
    }

    /// As people call it.
    pub fn name(&self) -> &str {
        &self.who.name
    }

    /// The token that it showed.
    pub fn token(&self) -> Option<&str> {
        self.shown.as_ref()?.to_str().ok()?.strip_prefix("Bearer ")
    }

    /// The header with which it speaks to another node.
    pub fn authorization(&self) -> Option<&HeaderValue> {
        self.shown.as_ref()
    }

    /// Its scopes on every database.
    pub fn everywhere(&self) -> Scopes {
        self.who.grants.everywhere()
    }

    /// Its scopes on `database`.
    pub fn on(&self, database: &str) -> Scopes {
        self.who.grants.on(database)
    }

    /// What its SQL may do in `database`.
    pub fn rights(&self, database: &str) -> Result<Rights> {
        let rights = self.on(database).rights();
        rights.ok_or_else(|| self.denied(Scopes::READ, Some(database)))
    }

    /// The error of a caller that lacks a scope, on a database or (`*`) on all of them; it is written down.
    pub fn denied(&self, wanted: Scopes, database: Option<&str>) -> Error {
        let error = out_of_scope(wanted, database);
        self.audit.denied(self, database, error.code());
        error
    }
}

/// A caller of a database's SQL, as the engine knows it.
#[derive(Debug)]
pub(crate) struct Asking {
    pub principal: Principal,
    pub database: String,
}

impl Caller for Asking {
    fn identity(&self) -> Vec<u8> {
        match &self.principal.who.identity {
            Identity::Anyone => vec![0],
            Identity::Token(hash) => [&[1], &hash[..]].concat(),
            Identity::Subject(name) => [&[2], name.as_bytes()].concat(),
        }
    }

    fn changed_schema(&self) {
        self.principal.audit.by(&self.principal, "schema", Some(&self.database), "ok");
    }

    fn denied(&self) {
        self.principal.audit.denied(&self.principal, Some(&self.database), "AUTH_SCOPE");
    }
}

fn out_of_scope(wanted: Scopes, database: Option<&str>) -> Error {
    let words = wanted.to_string().replace(',', " or ");
    let place = match database {
        Some("*") => "all databases".to_owned(),
        Some(name) => format!("the database {name:?}"),
        None => "this database".to_owned(),
    };
    let what = format!("this needs the scope {words} on {place}");
    Error::new(Kind::Forbidden, "AUTH_SCOPE", what).hint(
        "show a token that has it; `syncline token create NAME --scope DATABASE:SCOPE` makes one",
    )
}
