//! The second step: applies defaults and parses the raw values.

use std::path::{Path, PathBuf};
use std::time::Duration;

use syncline_api::Jwt;
use syncline_base::error::Error;
use syncline_base::net::Peers;
use syncline_base::net::http::Target;
use syncline_base::net::plain_link::PlainLinks;
use syncline_engine::{
    ClusterOptions, DatabaseOptions, PlacedOptions, Replication, Role, Ship, leader_wait,
};

use super::raw::{Origin, Raw, RawConfig};
use super::sections::{Auth, ClusterSection, Database, Limits, Node, Secret, Template, Tls};
use super::typed::SettingReader;
use super::{backup, keys, mirror, units};

/// A resolved configuration, with all defaults applied and all checks passed.
#[derive(Debug, Clone)]
pub struct Config {
    /// `[node]`
    pub node: Node,
    /// `[tls]`
    pub tls: Tls,
    /// `[auth]`
    pub auth: Auth,
    /// The token and trusted certificates for requests to other nodes.
    pub peers: Peers,
    /// `[cluster]`, if it names members or a node to join.
    pub cluster: Option<ClusterSection>,
    /// `[limits]`
    pub limits: Limits,
    /// `[databases.*]`, in the order in which they were written.
    pub databases: Vec<Database>,
    /// `[template]`
    pub template: Template,
    /// The raw settings, including defaults.
    pub written: RawConfig,
}

impl Config {
    /// The options of this node's part in its cluster. `advertise` is known only once the node listens.
    pub fn cluster_options(&self, advertise: &str) -> Option<ClusterOptions> {
        let ClusterSection { members, join, lease, .. } = self.cluster.clone()?;
        let own = || Target::read(advertise).map_or(advertise.into(), |target| target.origin());
        let (node, data_dir) = (self.node.name.clone(), self.node.data_dir.clone());
        Some(ClusterOptions {
            url: members.get(&node).cloned().unwrap_or_else(own),
            node,
            data_dir,
            members,
            join,
            lease,
            peers: self.peers.clone(),
        })
    }

    /// The options of the databases that are created at run time.
    pub(crate) fn placed_options(&self, advertise: &str) -> PlacedOptions {
        let template = &self.template;
        let options = DatabaseOptions {
            node: self.node.name.clone(),
            advertise: advertise.into(),
            acknowledge: template.acknowledge,
            transactions: template.transactions,
            foreign_keys: template.foreign_keys,
            reads_latest: template.read == "latest",
            explicit_foreign_keys: self.written.is_explicit(keys::TEMPLATE_FOREIGN_KEYS),
            readers: template.read_connections,
            log_keep_for: template.keep_for,
            log_keep_size: template.keep_size,
            max_size: template.max_size,
            backup: template.backup.clone(),
            restore_from: backup::node_source(&self.written),
            peers: self.peers.clone(),
            limits: self.limits.engine.clone(),
            ..DatabaseOptions::leader(&self.node.data_dir)
        };
        let configured = self.databases.iter().filter(|it| it.managed || self.cluster.is_none());
        PlacedOptions {
            configured: configured.map(|it| it.options(self, advertise, false)).collect(),
            template: options,
            copies: template.copies,
            close_after: template.close_after,
            keep_open: template.keep_open,
            max_open: syncline_api::copies_that_fit(self.databases.len()),
            keep_dropped: template.keep_dropped,
            replace_after: self
                .cluster
                .as_ref()
                .map_or(Duration::MAX, |cluster| cluster.replace_after),
            limit: template.limit,
            zone: self.node.zone.clone(),
            takes_copies: self.node.takes_copies,
        }
    }
}

impl Database {
    /// Its followers, and whom it follows.
    pub fn replication(&self) -> Replication {
        let origins = |urls: &[String]| {
            urls.iter().filter_map(|url| Some(Target::read(url).ok()?.origin())).collect()
        };
        Replication {
            own_disk: self.own_disk,
            // Writers find each other through the stream, and their followers follow them directly.
            follow: if self.writers.is_some() && self.role == Role::Writer {
                Vec::new()
            } else {
                origins(&self.follow)
            },
            ship: if self.writers.is_some() && self.ship == Ship::Queue {
                Ship::Stream
            } else {
                self.ship
            },
            queue: self.queue.clone(),
            heartbeat: self.heartbeat,
            trusted_nodes: origins(&self.trusted_nodes),
            writers: self.writers.clone(),
            mirror: self.mirror.clone(),
            push_to: origins(&self.push_to),
            on_timeout: self.on_timeout,
            returns_to_readers: self.names_preset && !self.own_disk && self.role == Role::Writer,
            inherit_acknowledge: self.inherit_acknowledge
                && self.own_disk
                && self.mirror.is_none()
                && self.role == Role::Reader,
        }
    }

    /// The engine's options. `advertise` is known only once the node listens.
    pub fn options(&self, config: &Config, advertise: &str, take_over: bool) -> DatabaseOptions {
        DatabaseOptions {
            name: self.name.clone(),
            node: config.node.name.clone(),
            data_dir: config.node.data_dir.clone(),
            advertise: advertise.into(),
            role: self.role,
            backing: self.backing.clone(),
            working_copy: self.working_copy,
            copy_file: self.copy_file.clone(),
            writer: self.writer.clone(),
            acknowledge: self.acknowledge,
            flush_every: self.flush_every,
            check_every: self.check_every,
            full_every: self.full_every,
            full: self.full,
            on_restore: self.on_restore,
            log_keep_for: self.keep_for,
            explicit_log_keep_for: config
                .written
                .is_explicit(&keys::LOG_KEEP_FOR.replace('*', &self.name)),
            log_keep_size: self.keep_size,
            max_size: self.max_size,
            reader_expiry: self.reader_expiry,
            lease: self.lease,
            take_over,
            replication: self.replication(),
            backup: self.backup.clone(),
            restore_from: self.restore_from.clone(),
            format_upgrade: self.format_upgrade,
            transactions: self.transactions,
            foreign_keys: self.foreign_keys,
            reads_latest: self.read == "latest",
            explicit_foreign_keys: config
                .written
                .is_explicit(&keys::FOREIGN_KEYS.replace('*', &self.name)),
            readers: self.read_connections,
            peers: config.peers.clone(),
            limits: config.limits.engine.clone(),
            ..DatabaseOptions::writer(PathBuf::new())
        }
    }
}

/// Fills in the defaults, so that all later steps read one table.
pub(super) fn fill_defaults(written: &mut RawConfig, host: &str) {
    let names = written.databases().to_vec();
    for name in &names {
        mirror::fill_defaults(written, name);
        fill_writers_defaults(written, name);
        fill_leader_defaults(written, name, host);
        backup::fill_defaults(written, name);
    }
    if written.has_cluster() {
        // A forwarded write outlasts a failover.
        let lease = written
            .text(keys::CLUSTER_LEASE)
            .or(keys::find(keys::CLUSTER_LEASE).and_then(|key| key.default));
        if let Some(lease) = lease.and_then(units::duration).filter(|lease| !lease.is_zero()) {
            written
                .set_default(keys::FORWARD_WAIT.into(), units::show_duration(leader_wait(lease)));
        }
    }
    for (key, path) in keys::expand(&names) {
        if let Some(default) = key.default.filter(|_| {
            key.path != keys::MERGE_DEFAULT
                && !key.path.starts_with("databases.*.backup.")
                && !mirror::SETTINGS.contains(&key.path)
                && (!key.path.starts_with("cluster.") || written.has_cluster())
        }) {
            written.set_default(path, default.into());
        }
    }
    written.set_default(keys::NODE_NAME.into(), host.into());
    for name in &names {
        let path = |key: &str| key.replace('*', name);
        written.set_default(path(keys::DEFAULT), (names.len() == 1).to_string());
        if matches!(written.text(&path(keys::ROLE)), Some("writer" | "leader")) {
            written.set_default(path(keys::BACKING), format!("sqlite:{name}.db"));
        }
    }
}

fn fill_writers_defaults(written: &mut RawConfig, name: &str) {
    let path = |key: &str| key.replace('*', name);
    if written.text(&path(keys::ORDER)) == Some("clock") {
        written.set_default(path(keys::PRESET), "writers".into());
    }
    if written.text(&path(keys::PRESET)) != Some("writers") {
        return;
    }
    let rule = if written.text(&path(keys::MERGE)) == Some("last-writer") {
        "last-writer"
    } else {
        "versions"
    };
    let own = match written.is_managed(name) {
        true => [(keys::ORDER, "manager"), (keys::ROLE, "follower"), (keys::ACKNOWLEDGE, "quorum")],
        false => [(keys::ORDER, "clock"), (keys::ROLE, "writer"), (keys::ACKNOWLEDGE, "disk")],
    };
    for (key, value) in
        [(keys::MERGE, rule), (keys::MERGE_DEFAULT, rule), (keys::READER_EXPIRY, "24h")]
            .into_iter()
            .chain(own)
    {
        written.set_default(path(key), value.into());
    }
}

/// The defaults that differ under the preset `leader`, which `follow` implies, and in a cluster.
fn fill_leader_defaults(written: &mut RawConfig, name: &str, host: &str) {
    let path = |key: &str| key.replace('*', name);
    let is_empty = |raw: &Raw| {
        matches!(raw, Raw::List(urls) if urls.is_empty())
            || matches!(raw, Raw::Text(url) if url.is_empty())
    };
    if let Some(follow) = written.get(&path(keys::FOLLOW)).filter(|follow| !is_empty(&follow.raw)) {
        // Followers that are started by flags alone often share a machine.
        let port = written.text(keys::LISTEN).and_then(|listen| listen.rsplit(':').next());
        if let (Origin::Flag(_), Some(port)) = (&follow.origin, port) {
            written.set_default(keys::NODE_NAME.into(), format!("{host}-{port}"));
        }
        written.set_default(path(keys::PRESET), "leader".into());
        written.set_default(path(keys::ROLE), "follower".into());
    }
    if written.is_managed(name) {
        written.set_default(path(keys::PRESET), "quorum".into());
        written.set_default(path(keys::ORDER), "manager".into());
        written.set_default(path(keys::ROLE), "follower".into());
    }
    if written.text(&path(keys::PRESET)) == Some("quorum") {
        written.set_default(path(keys::ACKNOWLEDGE), "quorum".into());
        written.set_default(path(keys::READ), "latest".into());
    }
    if written.text(&path(keys::PRESET)) == Some("relay") {
        written.set_default(path(keys::SHIP), "queue".into());
        written.set_default(path(keys::ACKNOWLEDGE), "disk".into());
        written.set_default(path(keys::READER_EXPIRY), "30d".into());
    }
    if matches!(
        written.text(&path(keys::PRESET)),
        Some("leader" | "quorum" | "relay" | "writers" | "mirror")
    ) {
        written.set_default(path(keys::SHIP), "stream".into());
        written.set_default(path(keys::ACKNOWLEDGE), "followers(1)".into());
        written.set_default(path(keys::BACKING), format!("sqlite:{name}.db"));
    }
}

/// Parses every value into its type.
pub(super) fn resolve(written: RawConfig, problems: &mut Vec<Error>) -> Config {
    let mut read =
        SettingReader { written: &written, problems, database: "", data_dir: Path::new("") };
    // The first step has applied it, so it is only validated.
    read.get::<String>(keys::RELATIVE_TO);
    let mut node = keys::node(&mut read);
    let cluster = written.has_cluster().then(|| keys::cluster(&mut read));
    if let Some(url) = cluster.as_ref().and_then(|cluster| cluster.members.get(&node.name)) {
        node.hosts.extend(Target::read(url).map(|target| target.host));
        if !written.is_explicit(keys::ADVERTISE) && !written.is_explicit(keys::PEER_LISTEN) {
            node.advertise = Some(url.clone());
        }
    }
    let (tls, auth) = (tls(&mut read), auth(&mut read));
    let token = written.text(keys::NODE_TOKEN).filter(|token| !token.is_empty());
    let token_file = written.secret_file(keys::NODE_TOKEN);
    let peers = Peers::with_token_file(token.map(String::from), token_file, read.get(keys::TLS_CA));
    let plain_links = if tls == Tls::External { PlainLinks::Allowed } else { PlainLinks::Refused };
    let peers = peers.with_plain_links(plain_links);
    let http = keys::http_limits(&mut read);
    let mut limits = Limits { engine: keys::engine_limits(&mut read, &http), http };
    limits.http.explicit_stream_idle = written.is_explicit(keys::IDLE_STREAM);
    limits.engine.explicit_contended_idle = written.is_explicit(keys::CONTENDED_IDLE);
    read.data_dir = &node.data_dir;
    let mut databases = Vec::new();
    for name in written.databases() {
        read.database = name;
        // These only select a preset or its defaults, so they are validated but not stored.
        for key in [keys::ORDER, keys::TOPOLOGY, keys::MERGE] {
            read.get::<String>(key);
        }
        let mut database = keys::database(&mut read);
        database.backup = backup::of_database(&mut read);
        database.restore_from = backup::restore_source(&mut read);
        databases.push(database);
    }
    read.database = "*";
    let mut template = keys::template(&mut read);
    template.backup = backup::of_node(&mut read);
    Config { node, tls, auth, peers, cluster, limits, databases, template, written }
}

fn tls(read: &mut SettingReader<'_>) -> Tls {
    match read.get::<String>(keys::TLS_MODE).as_str() {
        "external" => Tls::External,
        "files" => Tls::Files { cert: read.file(keys::TLS_CERT), key: read.file(keys::TLS_KEY) },
        _ => Tls::Off,
    }
}

fn auth(read: &mut SettingReader<'_>) -> Auth {
    match read.get::<String>(keys::AUTH_MODE).as_str() {
        "tokens" => Auth::Tokens(read.file(keys::TOKENS_FILE)),
        "jwt" => jwt(read),
        _ => Auth::None,
    }
}

/// Validates the key now, so that an unusable one fails the start and not the first login.
fn jwt(read: &mut SettingReader<'_>) -> Auth {
    let algorithm: String = read.get(keys::JWT_ALGORITHM);
    let key = Secret(read.written.text(keys::JWT_KEY).unwrap_or_default().to_owned());
    if key.0.is_empty() {
        read.missing(keys::JWT_KEY, "give it by auth.jwt_key_file, or choose another mode");
    } else if let Err(error) = Jwt::new(&algorithm, &key.0) {
        read.problems.push(error);
    }
    let audience = read.written.text(keys::JWT_AUDIENCE).map(str::to_owned);
    Auth::Jwt { algorithm, key, audience }
}
