//! Databases that are created at run time: `/v1/databases` at `admin_listen`.

use hyper::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::json;
use syncline_engine::DatabaseEntry;

use super::{Client, Result};

/// All pages of `GET /v1/databases`.
#[derive(Debug, Clone)]
pub struct DatabaseList {
    /// By name.
    pub databases: Vec<DatabaseEntry>,
    /// The address at which the node takes SQL.
    pub clients: String,
}

#[derive(Deserialize)]
struct Page {
    databases: Vec<DatabaseEntry>,
    next: Option<String>,
    clients: String,
    confirmed: bool,
    doubt: Option<String>,
    #[serde(default)]
    default_is_provisional: bool,
}

/// Whether a list has all databases.
pub enum ListEvidence {
    Confirmed,
    /// With the node's reason.
    Doubted(String),
}

/// How a database starts. By default it is empty, and placed as the template says.
#[derive(Debug, Clone, Default, Serialize)]
pub struct NewDatabase {
    /// How many nodes have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copies: Option<usize>,
    /// The nodes to which it is pinned.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub to: Vec<String>,
    /// The database of which it is a copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The backup from which it is restored, as the node reaches it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_backup: Option<String>,
    /// The moment of that backup, in RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
}

impl Client {
    /// The databases whose names begin with `prefix`, and on which the token has a scope.
    pub async fn databases(&self, prefix: &str) -> Result<DatabaseList> {
        Ok(self.list_with_evidence(prefix, false).await?.0)
    }

    /// The same for dropped databases that can still be brought back.
    pub async fn dropped_databases(&self, prefix: &str) -> Result<DatabaseList> {
        Ok(self.list_with_evidence(prefix, true).await?.0)
    }

    pub async fn list_with_evidence(
        &self,
        prefix: &str,
        dropped: bool,
    ) -> Result<(DatabaseList, ListEvidence)> {
        let query = format!("prefix={}&dropped={dropped}", encode(prefix));
        let mut evidence = ListEvidence::Confirmed;
        let mut databases = Vec::new();
        let mut path = format!("/v1/databases?{query}");
        loop {
            let page: Page = self.get(&path).await?;
            databases.extend(page.databases);
            if !page.confirmed {
                evidence = ListEvidence::Doubted(page.doubt.unwrap_or_default());
            }
            match page.next {
                Some(next) => path = format!("/v1/databases?{query}&after={}", encode(&next)),
                None => return Ok((DatabaseList { databases, clients: page.clients }, evidence)),
            }
        }
    }

    /// Whether creating `name` would make the node refuse SQL that names no database.
    #[doc(hidden)]
    pub async fn would_end_default(&self, name: &str) -> Result<bool> {
        let page: Page =
            self.get(&format!("/v1/databases?prefix={}&limit=1", encode(name))).await?;
        Ok(page.default_is_provisional)
    }

    /// The database of this name.
    pub async fn database(&self, name: &str) -> Result<DatabaseEntry> {
        self.manage(Method::GET, &path(name), String::new()).await
    }

    /// Creates a database, and returns when it takes writes.
    pub async fn create_database(&self, name: &str, new: &NewDatabase) -> Result<DatabaseEntry> {
        self.manage(Method::PUT, &path(name), json!(new).to_string()).await
    }

    /// Drops a database. Its entry says until when it can be brought back.
    pub async fn drop_database(&self, name: &str, accept_loss: bool) -> Result<DatabaseEntry> {
        let body = json!({"accept_loss": accept_loss});
        self.manage(Method::DELETE, &path(name), body.to_string()).await
    }

    /// Brings a dropped database back. `id` chooses among several of this name.
    pub async fn undrop_database(&self, name: &str, id: Option<&str>) -> Result<DatabaseEntry> {
        let body = id.map_or(json!({}), |id| json!({"id": id}));
        self.manage(Method::POST, &format!("{}/undrop", path(name)), body.to_string()).await
    }

    /// Deletes the files of a dropped database now. A name that was reused needs the `id`.
    pub async fn purge_database(
        &self,
        name: &str,
        id: Option<&str>,
        accept_loss: bool,
    ) -> Result<DatabaseEntry> {
        let body = json!({"id": id, "accept_loss": accept_loss});
        self.manage(Method::POST, &format!("{}/purge", path(name)), body.to_string()).await
    }

    /// Pins a database to the nodes `to`, or unpins it if there are none. Returns before the copies have moved.
    pub async fn move_database(
        &self,
        name: &str,
        to: &[String],
        copies: Option<usize>,
        accept_loss: bool,
    ) -> Result<DatabaseEntry> {
        let mut body = json!({"accept_loss": accept_loss});
        if !to.is_empty() {
            body["to"] = json!(to);
        }
        if let Some(copies) = copies {
            body["copies"] = json!(copies);
        }
        self.manage(Method::POST, &format!("{}/move", path(name)), body.to_string()).await
    }

    async fn manage(&self, method: Method, path: &str, body: String) -> Result<DatabaseEntry> {
        let url = format!("{}{path}", self.endpoint.base);
        self.send(method, &url, body).await
    }
}

fn path(name: &str) -> String {
    format!("/v1/databases/{}", encode(name))
}

/// Percent-encodes a name, so that a `/`, `?` or `#` in a mistyped one cannot address another database.
pub(super) fn encode(name: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    utf8_percent_encode(name, ESCAPED).to_string()
}
