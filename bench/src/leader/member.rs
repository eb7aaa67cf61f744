//! A leader or follower, with its data directory.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::node::{Node, exchange, free_address, get, wait_until};
use crate::{Result, Settings, workload};

/// The leader acknowledges without waiting for a follower.
pub const DISK: &str = "acknowledge = 'disk'";
/// The leader waits for one follower's sync.
pub const CONFIRMED: &str = "acknowledge = { followers = 1 }";

/// The time limit of a step that moves a whole table or backlog.
pub const LONG: Duration = Duration::from_secs(600);
/// The time limit of any other step.
pub const SHORT: Duration = Duration::from_secs(30);

/// A running leader or follower.
pub struct Member {
    pub node: Node,
    pub files: Files,
}

/// What a node needs to start, or to start again.
pub struct Files {
    pub dir: TempDir,
    pub name: String,
    config: String,
}

impl Files {
    /// `node` and `database` are further lines of those sections of the configuration.
    pub fn new(settings: &Settings, node: &str, database: &str) -> Result<Self> {
        let dir = settings.fresh_dir()?;
        let name = dir.path().file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        let config = format!(
            "[node]\nname = '{name}'\n{node}\n[limits]\nstatement = '10m'\n\
             [databases.main]\n{database}\n"
        );
        Ok(Files { dir, name, config })
    }

    /// Starts the node and waits until it is ready. If the node exits, the error has its log.
    pub fn start(self, settings: &Settings) -> Result<Member> {
        self.start_at(settings, free_address()?)
    }

    /// The same at an address that other nodes know already.
    pub fn start_at(self, settings: &Settings, address: SocketAddr) -> Result<Member> {
        let mut node = Node::spawn_at(address, settings, self.dir.path(), Some(&self.config))?;
        // A new leader is not ready before its follower has started.
        let (child, ready) =
            (&mut node.process.0, get(node.address, "/v1/databases/main/position"));
        wait_until("a node to be ready", LONG, || match child.try_wait()? {
            Some(_) => Ok(true),
            None => exchange(node.address, ready.as_bytes()).map(|_| true),
        })?;
        match child.try_wait()? {
            Some(_) => Err(std::fs::read_to_string(self.dir.path().join("log"))?.into()),
            None => Ok(Member { node, files: self }),
        }
    }
}

impl Member {
    /// Starts a leader with further lines in `[node]` and in `[databases.main]`.
    pub fn leader(settings: &Settings, node: &str, database: &str) -> Result<Self> {
        Files::new(settings, node, &format!("preset = 'leader'\nrole = 'leader'\n{database}"))?
            .start(settings)
    }

    /// Starts a streaming follower of `source` on an empty directory.
    pub fn follower(settings: &Settings, source: SocketAddr) -> Result<Self> {
        let database =
            format!("preset = 'leader'\nrole = 'follower'\nfollow = ['http://{source}']");
        Files::new(settings, "", &database)?.start(settings)
    }

    /// Starts a leader and its follower, both with the empty table.
    pub fn pair(settings: &Settings, acknowledge: &str) -> Result<(Self, Self)> {
        let leader = Member::leader(settings, "", acknowledge)?;
        let follower = Member::follower(settings, leader.node.address)?;
        leader.create(0)?;
        follower.catch_up_with(&leader)?;
        Ok((leader, follower))
    }

    /// Stops the node in order.
    pub fn stop(self) -> Result<Files> {
        self.node.process.terminate()?;
        Ok(self.files)
    }

    /// Creates the table with so many rows. Their text is random, because the transport
    /// would compress equal rows to almost nothing.
    pub fn create(&self, rows: u64) -> Result<()> {
        const BATCH: u64 = 50_000;
        self.node.sql(&[workload::CREATE])?;
        for done in (0..rows).step_by(BATCH as usize) {
            let size = BATCH.min(rows - done);
            self.node.sql(&[&format!(
                "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {size}) \
                 INSERT INTO bench (client, body) SELECT i % 256, hex(randomblob(50)) FROM n"
            )])?;
        }
        Ok(())
    }

    /// Asks for a resource of the database.
    pub fn get(&self, resource: &str) -> Result<String> {
        let request = get(self.node.address, &format!("/v1/databases/main/{resource}"));
        exchange(self.node.address, request.as_bytes())
    }

    /// The named fields of the copy's position, joined with points.
    pub fn position(&self, fields: &[&str]) -> Result<String> {
        let position: Value = serde_json::from_str(&self.get("position")?)?;
        let texts: Option<Vec<_>> = fields.iter().map(|field| position[field].as_str()).collect();
        Ok(texts.ok_or_else(|| format!("no {fields:?} in {position}"))?.join("."))
    }

    /// The copy's version.
    pub fn version(&self) -> Result<u64> {
        Ok(self.position(&["version"])?.parse()?)
    }

    /// Waits until this copy has what the leader has now.
    pub fn catch_up_with(&self, leader: &Member) -> Result<()> {
        let head = leader.version()?;
        wait_until("the follower to catch up", LONG, || Ok(self.version()? >= head))
    }

    /// Fails unless this copy ends with the same rows as the leader, which must be idle.
    pub fn ensure_equals(&self, leader: &Member) -> Result<()> {
        let fields = ["version", "chain", "digest"];
        wait_until("equal copies", SHORT, || {
            Ok(self.position(&fields)? == leader.position(&fields)?)
        })
    }

    /// The rungs of HEAL that the node has used since it started.
    pub fn rungs(&self) -> Result<String> {
        let metrics = self.node.metrics()?;
        let is_used =
            |line: &&str| line.starts_with("syncline_heal_total") && !line.ends_with(" 0");
        let used = metrics.lines().filter(is_used);
        let rungs = used.filter_map(|line| line.split_once("rung=\"")?.1.split('"').next());
        Ok(rungs.collect::<Vec<_>>().join(", "))
    }
}
