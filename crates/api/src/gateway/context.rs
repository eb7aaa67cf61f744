//! What the calls of one session share.

use std::sync::Arc;

use syncline_sync::endpoint::site::Site;
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::wire::Call;
use syncline_sync::endpoint::wire::log::{LogCall, LogRequest};

use super::log::LogSession;
use super::served::ServedTables;
use crate::auth::audit::Audit;
use crate::auth::principal::Principal;

/// The state of a session between its requests. A gateway keeps thousands of these, so keep it small.
pub(super) struct SessionContext {
    pub access: Access,
    /// The site to whose rows every call is limited.
    pub site: Option<Site>,
    /// The sender of the running request, with the scopes that its token has now.
    pub principal: Principal,
    pub audit: Audit,
    /// While this is set, a session without a site keeps its database connection.
    pub has_snapshot: bool,
    /// Set once the session is accepted as its site's writer. The site's older writing sessions then run no more requests.
    pub is_site_writer: bool,
    pub served: Arc<ServedTables>,
    /// The names in the latest listing, if the gateway does not serve all tables and a call has needed them.
    pub listed_tables: Vec<String>,
    /// A larger row must travel with its batch, where the limit on requests applies after compression.
    pub max_upload_bytes: u64,
    /// Only a node's sessions have a log.
    pub log: Option<Box<LogSession>>,
}

impl SessionContext {
    pub fn new(
        access: Access,
        site: Option<Site>,
        principal: Principal,
        audit: Audit,
    ) -> SessionContext {
        SessionContext {
            access,
            site,
            principal,
            audit,
            has_snapshot: false,
            is_site_writer: false,
            served: Arc::default(),
            listed_tables: Vec::new(),
            max_upload_bytes: 0,
            log: None,
        }
    }

    /// Records how a call that is about to run affects the session.
    pub fn record(&mut self, call: &Call) {
        match call {
            Call::Begin | Call::BeginApart => self.has_snapshot = true,
            Call::Log { request: LogRequest(LogCall::Begin { .. }) } => self.has_snapshot = true,
            Call::End | Call::Registry { .. } => self.has_snapshot = false,
            Call::Apply { .. } | Call::ApplyTogether { .. } | Call::Make { .. }
                if self.access == Access::Write =>
            {
                self.has_snapshot = false;
                self.is_site_writer = true;
            }
            _ => {}
        }
    }
}
