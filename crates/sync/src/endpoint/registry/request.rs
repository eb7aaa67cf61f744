//! The registry's requests and replies, as they travel to a gateway.

use serde::{Deserialize, Serialize};

use super::approval::WaitingChanges;
use super::ownership::{Claim, Verdict};
use super::record::{SiteRecord, SiteReport};
use crate::endpoint::site::Site;
use crate::endpoint::site::retire::Step;

/// A request of [`Endpoint::registry`](crate::endpoint::Endpoint::registry).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RegistryRequest(pub Operation);

/// The reply to a [`RegistryRequest`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RegistryReply(pub(super) serde_json::Value);

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    /// Lists one site, or all sites.
    List(Option<Site>),
    Claim(Site, Claim),
    Report(Site, SiteReport),
    /// Lets the next source that claims the site have it.
    Release(Site),
    /// Removes the site's record. Its rows stay.
    Forget(Site),
    /// Approves the changes that wait for the site's delete guard, and returns them.
    Approve(Site),
    /// Accepts that the site no longer fills this table or `TABLE.COLUMN`. Returns whether the site has reported that.
    Acknowledge(Site, String),
    /// Lists the central constraints that hold rows of one site, or of any site.
    Obstacles(Option<Site>),
    /// One step of deleting the site's rows.
    Retire(Site, Step),
}

impl Operation {
    /// `None` stands for all sites.
    pub(crate) fn site(&self) -> Option<&Site> {
        match self {
            Operation::List(site) | Operation::Obstacles(site) => site.as_ref(),
            Operation::Claim(site, _)
            | Operation::Report(site, _)
            | Operation::Release(site)
            | Operation::Approve(site)
            | Operation::Acknowledge(site, _)
            | Operation::Retire(site, _)
            | Operation::Forget(site) => Some(site),
        }
    }

    pub fn writes(&self) -> bool {
        !matches!(self, Operation::List(_) | Operation::Obstacles(_))
    }

    /// The event's name in a gateway's audit log, if the operation is an operator's decision.
    pub fn audited(&self) -> Option<&'static str> {
        match self {
            Operation::Release(_) => Some("site_release"),
            Operation::Approve(_) => Some("site_approve"),
            Operation::Acknowledge(..) => Some("site_acknowledge"),
            Operation::Forget(_) | Operation::Retire(_, Step::Finish) => Some("site_forget"),
            Operation::Retire(_, Step::Start) => Some("site_delete_rows"),
            Operation::Retire(_, Step::Preview | Step::Delete { .. }) | Operation::Obstacles(_) => {
                None
            }
            Operation::List(_) | Operation::Claim(..) | Operation::Report(..) => None,
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct SiteList {
    /// B's clock, in seconds of Unix time.
    pub now: u64,
    pub sites: Vec<SiteRecord>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ClaimReply {
    pub verdict: Verdict,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub approved: Vec<WaitingChanges>,
}
