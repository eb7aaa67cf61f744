//! Verifies any node's copy of a database, because an operator knows only one node's admin address.

use std::time::Duration;

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::wire_error::WireError;
use syncline_manager::unknown_node;
use syncline_protocol::heal::recount::VerifyReport;
use tokio::task::spawn_blocking;

use super::node::Cluster;
use super::requests::NodeRequest;
use crate::database::verify::VerifyMode;
use crate::state::task::closing;

/// The other node reads its whole copy.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(3600);

/// The position, whether all agreed, and the findings.
pub(super) type SentReport = (String, bool, Vec<String>);

impl Cluster {
    /// Reports on the copy at `node`, and repairs nothing.
    pub async fn verify_at(&self, node: &str, database: &str) -> Result<VerifyReport> {
        let manager = &self.0.manager;
        if node == manager.contact.name {
            return self.verify_here(database).await;
        }
        let nodes = manager.presence.nodes();
        let other =
            nodes.iter().find(|it| it.contact.name == node).ok_or_else(|| unknown_node(node))?;
        if !other.answers {
            return Err(Error::unavailable(codes::NOT_READY, format!("{node} does not answer"))
                .hint("start that node, and verify again"));
        }
        let request = NodeRequest::Verify { database: database.into() };
        let answer: Result<SentReport, WireError> =
            request.send(manager, &other.contact, VERIFY_TIMEOUT).await?;
        let (position, equal, findings) = answer.map_err(WireError::into_error)?;
        Ok(VerifyReport { position: position.parse()?, equal, findings })
    }

    pub(super) async fn verify_for_peer(&self, database: &str) -> Result<SentReport, WireError> {
        let report = self.verify_here(database).await.map_err(|error| WireError::from(&error))?;
        Ok((report.position.to_string(), report.equal, report.findings))
    }

    async fn verify_here(&self, name: &str) -> Result<VerifyReport> {
        let configured =
            self.0.hosted.configured(name).filter(|it| it.options().placed_id.is_none());
        let database = match configured {
            Some(database) => database,
            None => self.0.placed.open_here(name).await?,
        };
        spawn_blocking(move || database.verify(VerifyMode::Report)).await.map_err(|_| closing())?
    }
}
