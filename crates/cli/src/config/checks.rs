//! Checks across keys: which values cannot be combined, why, and what to write instead.

use syncline_api::RESERVED;
use syncline_base::codes;
use syncline_base::error::Error;
use syncline_base::net::Address;
use syncline_base::net::http::Target;
use syncline_engine::{Role, Ship, WorkingCopy};
use syncline_protocol::acknowledge::Level;

use super::raw::{Origin, RawConfig};
use super::resolved::Config;
use super::sections::{Auth, Database, ListenAddress, Tls};
use super::{backup, cluster, keys, mirror};

/// Two policy values that exclude each other.
struct PolicyConflict {
    one: (&'static str, &'static str),
    other: (&'static str, &'static str),
    why: &'static str,
    instead: &'static str,
}

const POLICY_CONFLICTS: &[PolicyConflict] = &[
    PolicyConflict {
        one: ("acknowledge", "quorum"),
        other: ("order", "clock"),
        why: "a majority can only confirm an order that a leader assigns; under `clock` every writer orders by itself",
        instead: "write order = \"raft\" for a strict order, or acknowledge = \"disk\" for many writers",
    },
    PolicyConflict {
        one: ("topology", "ring"),
        other: ("ship", "shared"),
        why: "in a ring each node asks its neighbour; under `shared` all read one backing database",
        instead: "leave topology out, or write ship = \"pull\"",
    },
    PolicyConflict {
        one: ("topology", "mesh"),
        other: ("ship", "shared"),
        why: "in a mesh every node asks every other; under `shared` all read one backing database",
        instead: "leave topology out, or write ship = \"stream\"",
    },
    PolicyConflict {
        one: ("merge", "refuse"),
        other: ("order", "clock"),
        why: "many writers can conflict, and `refuse` cannot resolve conflicts",
        instead: "leave merge out",
    },
    PolicyConflict {
        one: ("preset", "leader"),
        other: ("ship", "shared"),
        why: "a leader and its followers share no database",
        instead: "leave ship out, or write stream, pull or push",
    },
    needs_own_disk("stream"),
    needs_own_disk("pull"),
    needs_own_disk("push"),
    needs_own_disk("queue"),
    needless_merge("last-writer"),
    needless_merge("versions"),
    needless_merge("rule"),
];

const fn needs_own_disk(ship: &'static str) -> PolicyConflict {
    PolicyConflict {
        one: ("ship", ship),
        other: ("preset", "readers"),
        why: "readers follow the shared backing database",
        instead: "leave ship out, or write preset = \"leader\"",
    }
}

const fn needless_merge(merge: &'static str) -> PolicyConflict {
    PolicyConflict {
        one: ("merge", merge),
        other: ("order", "leader"),
        why: "one writer has nothing to merge",
        instead: "leave merge out, or write order = \"clock\"",
    }
}

/// Checks the raw configuration for keys without effect and for unsupported policies.
pub(super) fn policy(written: &RawConfig) -> Vec<Error> {
    let databases = written.databases().iter();
    ineffective_keys(written).chain(databases.flat_map(|name| policy_of(written, name))).collect()
}

fn policy_of(written: &RawConfig, name: &str) -> Vec<Error> {
    let key = |rest: &str| format!("databases.{name}.{rest}");
    let conflicts: Vec<Error> = POLICY_CONFLICTS
        .iter()
        .filter(|rule| {
            let holds = |(part, value): (&str, &str)| written.text(&key(part)) == Some(value);
            holds(rule.one) && holds(rule.other)
        })
        .map(|rule| rule.error(name))
        .collect();
    if !conflicts.is_empty() {
        return conflicts;
    }
    let mut found: Vec<Error> = merge_without_writers(written, name).into_iter().collect();
    if written.text(&key("role")) == Some("follower")
        && written.text(&key("preset")) == Some("readers")
    {
        found.push(follower(written, &key("role")));
    }
    found
}

impl PolicyConflict {
    fn error(&self, name: &str) -> Error {
        let ((a, x), (b, y)) = (self.one, self.other);
        let message = format!("databases.{name}: {a} = {x:?} with {b} = {y:?}: {}", self.why);
        Error::invalid(codes::CONFIG_CONFLICT, message).hint(self.instead)
    }
}

/// Keys that apply only in one mode: (key, mode key, mode).
const MODE_KEYS: &[(&str, &str, &str)] = &[
    (keys::TLS_CERT, keys::TLS_MODE, "files"),
    (keys::TLS_KEY, keys::TLS_MODE, "files"),
    (keys::TOKENS_FILE, keys::AUTH_MODE, "tokens"),
    (keys::JWT_KEY, keys::AUTH_MODE, "jwt"),
    (keys::JWT_AUDIENCE, keys::AUTH_MODE, "jwt"),
];

/// Reports keys that the chosen mode ignores, because the operator probably relies on them.
fn ineffective_keys(written: &RawConfig) -> impl Iterator<Item = Error> {
    let ineffective_keys = |(key, mode, value): &&(&str, &str, &str)| {
        written.get(key).is_some() && written.text(mode) != Some(value)
    };
    MODE_KEYS.iter().filter(ineffective_keys).map(|(key, mode, value)| {
        let message = format!("{key} does nothing unless {mode} = {value:?}");
        conflict(message, &format!("remove it, or write {mode} = {value:?}"))
    })
}

/// What only the preset `writers` has.
fn merge_without_writers(written: &RawConfig, name: &str) -> Option<Error> {
    let path = |key: &str| key.replace('*', name);
    let has_section =
        [keys::MERGE_DEFAULT, keys::MERGE_COLUMNS, keys::SCHEMA_WRITER, keys::WRITER_NAME]
            .iter()
            .any(|key| written.is_explicit(&path(key)));
    let merges = has_section
        || matches!(written.text(&path(keys::MERGE)), Some("last-writer" | "versions" | "rule"));
    (merges && written.text(&path(keys::PRESET)) != Some("writers")).then(|| {
        conflict(
            format!("databases.{name}: one writer has nothing to merge"),
            "leave merge out, or write preset = \"writers\"",
        )
    })
}

fn follower(written: &RawConfig, key: &str) -> Error {
    let origin = written.get(key).map_or(Origin::Default, |setting| setting.origin.clone());
    let message = format!(
        "{key} = \"follower\" ({origin}): a follower keeps a durable copy of its own under the presets leader and quorum; under `readers` there is none"
    );
    Error::invalid(codes::CONFIG_CONFLICT, message)
        .hint("write role = \"reader\", or preset = \"leader\"")
}

/// Checks the resolved values against each other.
pub(super) fn relations(config: &Config) -> Vec<Error> {
    let mut found = check_exposed_addresses(config);
    found.extend(same_address(config));
    found.extend(cluster::check(config));
    found.extend(mirror::check(config));
    found.extend(backup::check(&config.databases, &config.written));
    found.extend(missing_advertise(config));
    found.extend(two_defaults(config));
    for (i, database) in config.databases.iter().enumerate() {
        found.extend(reserved(database));
        found.extend(unsupported_acknowledge(database));
        found.extend(forwarding_writer(database));
        found.extend(writers_without_foreign_keys(database));
        found.extend(latest_outside_cluster(config, database));
        found.extend(reader_without_backing(config, database));
        found.extend(timers(database));
        found.extend(peers(database));
        found.extend(peer_urls(database));
        found.extend(missing_queue(config, database));
        found.extend(shared_backing(database, &config.databases[..i]));
    }
    found
}

/// The same for a process that serves rows.
pub(super) fn node(config: &Config) -> Vec<Error> {
    unguarded_proxy(config).into_iter().chain(relations(config)).collect()
}

/// A gateway has one address and no databases.
pub(super) fn gateway(config: &Config) -> Vec<Error> {
    let mut found: Vec<Error> =
        check_exposed_address(config, keys::LISTEN, &config.node.listen).into_iter().collect();
    found.extend(unguarded_proxy(config));
    if config.written.get(keys::TLS_CA).is_some() {
        let what = "tls.ca: a gateway does not check client certificates yet";
        found.push(
            Error::invalid(codes::CONFIG_NOT_YET, what)
                .hint("remove it; use tokens to authenticate clients"),
        );
    }
    found
}

/// Whether the operator explicitly left authentication and TLS to a proxy or firewall.
fn is_protected_externally(config: &Config) -> bool {
    config.auth == Auth::None
        && config.written.is_explicit(keys::AUTH_MODE)
        && config.tls == Tls::External
}

fn conflict(message: String, hint: &str) -> Error {
    Error::invalid(codes::CONFIG_CONFLICT, message).hint(hint)
}

/// Refuses addresses that other machines can reach unprotected, unless the operator opted out.
fn check_exposed_addresses(config: &Config) -> Vec<Error> {
    let node = &config.node;
    let places = [
        (keys::LISTEN, &node.listen),
        (keys::ADMIN_LISTEN, &node.admin_listen),
        (keys::PEER_LISTEN, &node.peer_listen),
    ];
    places
        .into_iter()
        .filter_map(|(key, address)| check_exposed_address(config, key, address))
        .collect()
}

fn check_exposed_address(config: &Config, key: &str, address: &ListenAddress) -> Option<Error> {
    let is_guarded = config.tls != Tls::Off && config.auth != Auth::None;
    if address.is_loopback() || is_guarded || is_protected_externally(config) {
        return None;
    }
    let message = format!(
        "{key} = \"{address}\" is reachable from other machines, without authentication or without TLS"
    );
    Some(Error::invalid(codes::CONFIG_OPEN_DOOR, message).hint(
        "listen on 127.0.0.1; or write auth.mode = \"tokens\" and tls.mode = \"files\"; or, if a proxy or a firewall \
         stands in front, auth.mode = \"none\" and tls.mode = \"external\"",
    ))
}

/// Loopback protects nothing if a proxy brings other machines there. Only a proxy can make use of another host name.
pub(super) fn unguarded_proxy(config: &Config) -> Option<Error> {
    let node = &config.node;
    // `check_exposed_address` judges the other addresses.
    let is_local = node.listen.is_loopback() && node.peer_listen.is_loopback();
    if !is_local || config.written.is_explicit(keys::AUTH_MODE) {
        return None;
    }
    let urls = node.hosts.iter().map(|host| format!("http://{host}")).chain(node.advertise.clone());
    let remote = urls.filter_map(|url| Target::read(&url).ok()).find(|it| !it.is_loopback());
    let sign = match remote {
        _ if config.tls == Tls::External => "tls.mode is \"external\"".to_owned(),
        Some(target) => {
            format!("this node listens on loopback, but answers to the name {}", target.host)
        }
        None => return None,
    };
    let message = format!(
        "{sign}, so a proxy stands in front; without auth.mode, everyone who comes through it has every right"
    );
    Some(Error::invalid(codes::CONFIG_OPEN_DOOR, message).hint(
        "write auth.mode = \"tokens\"; or, if the proxy lets in only those whom you trust, auth.mode = \"none\"",
    ))
}

fn same_address(config: &Config) -> Option<Error> {
    let node = &config.node;
    let same = node.listen == node.admin_listen && node.listen.port != 0;
    same.then(|| {
        conflict(
            format!("node.listen and node.admin_listen are both {}", node.listen),
            "give operators a port of their own: they can do what clients must not",
        )
    })
}

/// A node can listen on `0.0.0.0`, but cannot advertise it.
fn missing_advertise(config: &Config) -> Option<Error> {
    let node = &config.node;
    let ip = node.listen.host.parse::<std::net::IpAddr>();
    let unspecified = ip.is_ok_and(|ip| ip.is_unspecified());
    (unspecified && node.advertise.is_none()).then(|| {
        let message =
            format!("node.listen = \"{}\" is not an address that others can reach", node.listen);
        Error::invalid(codes::CONFIG_MISSING, message).hint(
            "write node.advertise = \"http://NAME:PORT\", the address that clients and readers use",
        )
    })
}

fn two_defaults(config: &Config) -> Option<Error> {
    let defaults: Vec<&str> =
        config.databases.iter().filter(|db| db.default).map(|db| db.name.as_str()).collect();
    (defaults.len() > 1).then(|| {
        let message = format!("databases {} are all the default one", defaults.join(" and "));
        conflict(message, "set default = true for only one database")
    })
}

fn reserved(database: &Database) -> Option<Error> {
    RESERVED.contains(&database.name.to_ascii_lowercase().as_str()).then(|| {
        let message = format!("databases.{0}: /{0} is a path of the HTTP interface", database.name);
        Error::invalid(codes::CONFIG_DATABASE_NAME, message).hint("choose another name")
    })
}

fn unsupported_acknowledge(database: &Database) -> Option<Error> {
    let level = database.acknowledge;
    (level > Level::Disk && !database.own_disk).then(|| {
        conflict(
            format!(
                "databases.{}: acknowledge = {level} waits for copies that can confirm; under preset `readers` the shared backing database is the only durable one",
                database.name
            ),
            "write acknowledge = \"disk\": synced in the backing database, whatever happens to any process",
        )
    })
}

/// What the preset `leader` needs, and what only it can use.
fn peers(database: &Database) -> Option<Error> {
    let leads = database.role == Role::Writer;
    let (what, hint) = match () {
        () if !database.own_disk && !database.follow.is_empty() => (
            "`follow` is for a follower with a disk of its own",
            "write preset = \"leader\", or remove `follow`",
        ),
        () if !database.own_disk => return None,
        () if database.backing.file().is_none() => (
            "under preset `leader` each node keeps a SQLite file",
            "remove `backing`, or write preset = \"readers\": its nodes can be followed too",
        ),
        () if database.managed => return None,
        () if leads && database.working_copy == WorkingCopy::Memory => {
            ("a leader keeps its copy on disk", "remove `working_copy`")
        }
        () if !leads && database.follow.is_empty() && database.ship != Ship::Push => {
            ("a follower needs a node to follow", "write follow = [\"http://HOST:PORT\"]")
        }
        () => return None,
    };
    Some(conflict(format!("databases.{}: {what}", database.name), hint))
}

fn peer_urls(database: &Database) -> impl Iterator<Item = Error> {
    database.follow.iter().chain(&database.push_to).chain(&database.trusted_nodes).filter_map(
        |url| {
            let why = match Target::read(url) {
                Err(why) => why,
                Ok(Target { ca: Some(_), .. }) => "certificates to trust belong in tls.ca",
                Ok(Target { path, .. }) if path.is_empty() || path[1..] == database.name => {
                    return None;
                }
                Ok(_) => "a database has the same name on all of its nodes",
            };
            let message = format!(
                "databases.{}: {:?} is not the address of another node: {why}",
                database.name,
                Address::new(url)
            );
            Some(
                Error::invalid(codes::CONFIG_INVALID, message)
                    .hint("write \"http://HOST:PORT\" or \"https://HOST:PORT\""),
            )
        },
    )
}

fn missing_queue(config: &Config, database: &Database) -> Option<Error> {
    let key = keys::QUEUE.replace('*', &database.name);
    if database.writers.is_some()
        && database.queue.as_ref().is_some_and(|queue| !queue.has_offsets())
    {
        return Some(conflict(
            format!(
                "{key}: SQS orders each receiver's queue by itself, and many writers need one order"
            ),
            "use a node, NATS or Kafka",
        ));
    }
    ((database.ship == Ship::Queue || database.writers.is_some()) && config.written.get(&key).is_none()).then(|| {
        Error::invalid(codes::CONFIG_MISSING, format!("{key} is missing"))
            .hint("write the same on every node: queue = \"http://HOST:PORT\" for a queue on that node, or the URL of a broker")
    })
}

fn writers_without_foreign_keys(database: &Database) -> Option<Error> {
    (database.writers.is_some() && !database.foreign_keys).then(|| {
        let what =
            format!("databases.{}: many writers check foreign keys at every commit", database.name);
        conflict(what, "leave foreign_keys out")
    })
}

fn latest_outside_cluster(config: &Config, database: &Database) -> Option<Error> {
    let is_chosen = config.written.is_explicit(&keys::READ.replace('*', &database.name));
    (is_chosen && database.read == "latest" && !database.managed).then(|| {
        let what =
            format!("databases.{}.read: only a member of a cluster has latest", database.name);
        conflict(what, "leave read out, and send `Syncline-Read: linearizable` where you need it")
    })
}

fn forwarding_writer(database: &Database) -> Option<Error> {
    (database.role == Role::Writer && database.writer.is_some()).then(|| {
        let message = format!(
            "databases.{}: `writer` says where a reader forwards writes, and this node is the writer",
            database.name
        );
        conflict(message, "remove `writer`, or write role = \"reader\"")
    })
}

fn reader_without_backing(config: &Config, database: &Database) -> Option<Error> {
    let key = keys::BACKING.replace('*', &database.name);
    let missing = config.written.text(&key).is_none_or(str::is_empty);
    missing.then(|| {
        let message = format!("{key} is missing: a reader follows the database that the writer writes");
        Error::invalid(codes::CONFIG_MISSING, message).hint(
            "write what the writer has: backing = \"sqlite:PATH\", best as an absolute path, or \"postgres://…\"",
        )
    })
}

fn timers(database: &Database) -> Option<Error> {
    (database.full_every < database.check_every).then(|| {
        conflict(
            format!(
                "databases.{}: heal.full_every is shorter than heal.check_every, so every check would be a full one",
                database.name
            ),
            "make full_every the longer one; the defaults are 40s and 5m",
        )
    })
}

fn shared_backing(database: &Database, earlier: &[Database]) -> Option<Error> {
    let place = database.backing.to_string();
    let other = earlier.iter().find(|other| other.backing.to_string() == place);
    let other = other.filter(|_| !place.is_empty())?;
    let message = format!(
        "databases {} and {} have one backing database, {place}",
        other.name, database.name
    );
    Some(conflict(message, "give each database one of its own; a reader of it is another process"))
}
