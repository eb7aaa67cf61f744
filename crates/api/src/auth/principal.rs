//! The caller of a request: a display name, an unforgeable identity, and its scopes.
//!
//! Streams, batons and sessions are bound to the identity. Scopes are looked up for each request, so a token that
//! loses a scope loses it in its open transaction, too.
//!
//! A scope on an exact name does not reach a tenant that has taken that name since the token was issued.
//!
//! Errors for a missing scope are made only here, so each one is audited.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock, Weak};

use hyper::header::HeaderValue;
use subtle::ConstantTimeEq;
use syncline_base::change::Timestamp;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_engine::{Caller, Database, PlacedHandle, Rights};
use syncline_protocol::order::placement::name_in;
use syncline_sync::endpoint::site::Site;

use super::audit::Audit;
use super::grants::{Grants, Scopes};

/// What two requests of one caller have in common.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Identity {
    /// An unauthenticated caller.
    Anyone,
    /// An unauthenticated caller that may only monitor.
    Onlooker,
    /// The holder of the token with this hash.
    Token([u8; 32]),
    /// The subject of a signed token.
    Subject(String),
}

#[derive(Debug)]
struct Account {
    name: String,
    identity: Identity,
    grants: Grants,
}

/// Who sent a request. Two are equal if they are the same caller.
#[derive(Debug, Clone)]
pub struct Principal {
    account: Arc<Account>,
    /// The header for forwarded requests.
    authorization: Option<HeaderValue>,
    /// The address that the request came from.
    from: Option<IpAddr>,
    audit: Audit,
    /// When its token was issued. One that does not say counts as older than every database.
    issued: Timestamp,
    /// Weak, because a database's session keeps its caller.
    placed: Weak<PlacedHandle>,
}

impl PartialEq for Principal {
    fn eq(&self, other: &Principal) -> bool {
        self.account.identity == other.account.identity
    }
}

impl Eq for Principal {}

impl Principal {
    /// The caller on a node without authentication: it has all scopes.
    pub(crate) fn anyone() -> Principal {
        static ANYONE: LazyLock<Principal> =
            LazyLock::new(|| Principal::new("anyone", Identity::Anyone, Grants::ALL));
        ANYONE.clone()
    }

    /// The caller on a node that has neither authentication nor an address that is meant to serve rows.
    pub(crate) fn onlooker() -> Principal {
        Principal::new("anyone", Identity::Onlooker, Grants::MONITOR)
    }

    /// An unauthenticated caller without scopes.
    pub(crate) fn anonymous() -> Principal {
        static STRANGER: LazyLock<Principal> =
            LazyLock::new(|| Principal::new("nobody", Identity::Anyone, Grants::default()));
        STRANGER.clone()
    }

    pub(crate) fn new(name: &str, identity: Identity, grants: Grants) -> Principal {
        let account = Account { name: name.to_owned(), identity, grants };
        Principal {
            account: Arc::new(account),
            authorization: None,
            from: None,
            audit: Audit::default(),
            issued: Timestamp(0),
            placed: Weak::new(),
        }
    }

    /// Keeps the token for forwarding and reauthorization.
    pub(crate) fn with_token(mut self, token: &str) -> Principal {
        self.authorization = HeaderValue::try_from(format!("Bearer {token}")).ok();
        // Keeps the token out of logs.
        self.authorization.iter_mut().for_each(|value| value.set_sensitive(true));
        self
    }

    pub(crate) fn issued_at(mut self, issued: Option<Timestamp>) -> Principal {
        self.issued = issued.unwrap_or(Timestamp(0));
        self
    }

    /// Sets who knows which names were used again.
    pub(crate) fn with_placed(mut self, placed: &Arc<PlacedHandle>) -> Principal {
        self.placed = Arc::downgrade(placed);
        self
    }

    pub(crate) fn with_address(mut self, from: Option<IpAddr>) -> Principal {
        self.from = from;
        self
    }

    /// Sets where its denials and schema changes are recorded.
    pub(crate) fn with_audit(mut self, audit: &Audit) -> Principal {
        self.audit = audit.clone();
        self
    }

    pub(crate) fn from(&self) -> Option<IpAddr> {
        self.from
    }

    pub(crate) fn name(&self) -> &str {
        &self.account.name
    }

    /// Bytes that stay the same across this caller's requests.
    pub(crate) fn identity(&self) -> Vec<u8> {
        match &self.account.identity {
            Identity::Anyone | Identity::Onlooker => vec![0],
            Identity::Token(hash) => [&[1], &hash[..]].concat(),
            Identity::Subject(name) => [&[2], name.as_bytes()].concat(),
        }
    }

    pub(crate) fn token(&self) -> Option<&str> {
        self.authorization.as_ref()?.to_str().ok()?.strip_prefix("Bearer ")
    }

    /// The `Authorization` header for forwarded requests.
    pub(crate) fn authorization(&self) -> Option<&HeaderValue> {
        self.authorization.as_ref()
    }

    /// The site to which its token is bound. Such a caller has no scopes on any database.
    pub(crate) fn site(&self) -> Option<&Site> {
        self.account.grants.site()
    }

    /// Its scopes on the rows of [`Self::site`].
    pub(crate) fn site_scopes(&self) -> Scopes {
        self.account.grants.site_scopes()
    }

    /// Audits an action that a site's token may not take, and returns its error.
    pub(crate) fn denied_to_site(&self, action: &str, hint: &str) -> Error {
        self.audit.denied(self, None, codes::AUTH_SITE);
        let site = self.site().map(Site::to_string).unwrap_or_default();
        let message = format!("this token is bound to {site}, and cannot {action}");
        Error::new(Kind::Forbidden, codes::AUTH_SITE, message).hint(hint.to_owned())
    }

    /// The scopes that it has on at least one database.
    pub(crate) fn anywhere(&self) -> Scopes {
        self.account.grants.anywhere()
    }

    /// Its scopes on every database.
    pub(crate) fn everywhere(&self) -> Scopes {
        self.account.grants.everywhere()
    }

    /// Its scopes on `database`.
    pub(crate) fn on(&self, database: &str) -> Scopes {
        let grants = &self.account.grants;
        if self.is_for_predecessor(database) {
            grants.by_wildcard(database)
        } else {
            grants.on(database)
        }
    }

    /// Whether its token has exactly this name.
    pub(crate) fn names(&self, database: &str) -> bool {
        self.account.grants.by_name(database).has(Scopes::ALL)
    }

    /// Whether its token has this name from a time when another database had it.
    fn is_for_predecessor(&self, database: &str) -> bool {
        let since = || self.placed.upgrade()?.get()?.tokens_since(name_in(database));
        self.names(database) && since().is_some_and(|since| self.issued < since)
    }

    /// Whether it has a node's authority over `database`. Where nodes have their own disks, that is `replicate`. Under
    /// `readers`, consumers of the feed have that scope too, so it takes `admin`, or the token that this node uses itself.
    pub(crate) fn is_node_of(&self, database: &Database) -> bool {
        let scopes = self.on(&database.options().name);
        if !scopes.has(Scopes::REPLICATE) {
            return false;
        }
        let has_our_token = match (self.token(), database.options().peers.token()) {
            (Some(theirs), Some(ours)) => theirs.as_bytes().ct_eq(ours.as_bytes()).into(),
            _ => false,
        };
        has_our_token || scopes.has(Scopes::ADMIN) || database.shared().membership.has_own_disk()
    }

    /// What its SQL may do in `database`.
    pub(crate) fn rights(&self, database: &str) -> Result<Rights> {
        let rights = self.on(database).rights();
        rights.ok_or_else(|| self.denied(Scopes::READ, Some(database)))
    }

    /// Audits a missing scope on a database (`*`: on all of them), and returns its error.
    pub(crate) fn denied(&self, wanted: Scopes, database: Option<&str>) -> Error {
        let mut error = out_of_scope(wanted, database);
        if database.is_some_and(|name| self.is_for_predecessor(name)) {
            error = error.hint(
                "the token may be meant for an earlier database of this name; make a new one with `syncline token \
                 create`, or sign one with the claim `iat`",
            );
        } else if self.account.identity == Identity::Onlooker {
            error = error.hint(
                "without tokens, this address shows only status and metrics; set auth.mode = \"tokens\", or add \
                 --listen to serve rows to all who can connect",
            );
        }
        self.audit.denied(self, database, error.code());
        error
    }
}

/// A caller of a database's SQL, as the engine knows it.
#[derive(Debug)]
pub(crate) struct SqlCaller {
    pub principal: Principal,
    pub database: String,
}

impl Caller for SqlCaller {
    fn identity(&self) -> Vec<u8> {
        self.principal.identity()
    }

    fn changed_schema(&self) {
        self.principal.audit.record_by(&self.principal, "schema", Some(&self.database), "ok");
    }

    fn denied(&self) {
        self.principal.audit.denied(&self.principal, Some(&self.database), codes::AUTH_SCOPE);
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
    Error::new(Kind::Forbidden, codes::AUTH_SCOPE, what).hint(
        "use a token that has it; `syncline token create NAME --scope DATABASE:SCOPE` makes one",
    )
}
