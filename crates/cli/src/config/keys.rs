//! The one declaration of each configuration key: path, kind, default, description and target field.
//!
//! Parsing, defaults, the check for unknown keys, `config show` and `docs/reference/config.md` all derive from this
//! table. In a path, `*` stands for the name of a database.

use super::sections::{ClusterSection, Database, Node, Template};
use super::typed::SettingReader;

/// What a key's value must look like.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Any text.
    Text,
    /// A file or folder.
    Path,
    /// `HOST:PORT`.
    Address,
    /// `http(s)://HOST:PORT`.
    Url,
    /// `true` or `false`.
    Bool,
    /// A whole number above zero.
    Count,
    /// `"40s"`.
    Duration,
    /// `"8MiB"`.
    Size,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// `["a", "b"]`; in the environment `a,b`.
    List,
    /// A word, or `{ followers = N }`.
    Acknowledge,
    /// `sqlite:PATH` or `postgres://…`.
    Backing,
    /// `{ a = "http://a:8080" }`; in the environment `a=http://a:8080,b=…`.
    Members,
    /// The URL of a queue.
    Queue,
    /// `{ "table.column" = "sum" }`, also in the environment.
    Rules,
}

/// A key of the configuration.
#[derive(Debug, Clone, Copy)]
pub struct Key {
    /// Its dotted path, e.g. `databases.*.heal.check_every`.
    pub path: &'static str,
    /// What its value must look like.
    pub kind: Kind,
    /// Its default as it would be written; `None` where there is none or it depends on others.
    pub default: Option<&'static str>,
    /// Its description in the reference.
    pub about: &'static str,
    /// Never shown; may also come from the file named by `KEY_file`.
    pub secret: bool,
}

const fn key(
    path: &'static str,
    kind: Kind,
    default: Option<&'static str>,
    about: &'static str,
) -> Key {
    Key { path, kind, default, about, secret: false }
}

const fn secret(path: &'static str, kind: Kind, about: &'static str) -> Key {
    Key { path, kind, default: None, about, secret: true }
}

use Kind::*;
use syncline_api::HttpLimits;
use syncline_base::spelling::distance;
use syncline_engine as engine;

/// Expands to [`KEYS`] and to one function per block that builds the block's struct.
///
/// In front of a key, `[.field]` names the field that it fills (the field's type selects the parser), and `[NAME]`
/// defines a constant with its path. `with` supplies the fields that have no key.
macro_rules! declare_keys {
    ($(fn $function:ident($read:ident $(, $argument:ident: $type:ty)?) -> $($target:ident)::+ {
        $([$(.$field:ident)? $($name:ident)?] $key:expr,)*
    } with { $($rest:tt)* })*) => {
        /// All keys, in display order.
        pub const KEYS: &[Key] = &[$($($key,)*)*];
        $($($(pub(crate) const $name: &str = $key.path;)?)*)*
        $(pub(super) fn $function($read: &mut SettingReader<'_> $(, $argument: $type)?) -> $($target)::+ {
            $($target)::+ { $($($field: $read.get($key.path),)?)* $($rest)* }
        })*
    };
}

declare_keys! {
    fn node(read) -> Node {
        [.name NODE_NAME] key("node.name", Text, None, "The node's name in status, receipts and leases. Default: the host name."),
        [.data_dir DATA_DIR] key("node.data_dir", Path, Some("syncline-data"), "Where the node keeps its own files: its id, its last positions, and disk copies."),
        [RELATIVE_TO] key("node.relative_to", Choice(&["working-directory", "file"]), Some("working-directory"), "The base directory of \
            relative paths in this file: keys whose value is a path, `KEY_file`, and a folder in \
            `backup.to` or `backup.restore_from`. With `file`, its folder can be moved, and commands that run in that folder \
            find a `syncline.toml` without `-c`."),
        [.listen LISTEN] key("node.listen", Address, Some("127.0.0.1:8080"), "The client address, for SQL and replication."),
        [.admin_listen ADMIN_LISTEN] key("node.admin_listen", Address, Some("127.0.0.1:8079"), "The admin address, for \
            status, metrics, held, verify, promote, resolve. If the default is taken, the node uses a \
            free port and logs it."),
        [.peer_listen PEER_LISTEN] key("node.peer_listen", Address, Some("127.0.0.1:8081"), "A further address for `follow`, `push_to` and `cluster.members` of other nodes, which serves nothing else. The node listens there only if this is set, under the preset `leader` or in a cluster."),
        [.advertise ADVERTISE] key("node.advertise", Url, None, "How others reach `listen`; published in the lease and in `base_url`. Default: this node's address in `cluster.members`, or else `http://` (with TLS by files `https://`) and `listen`."),
        [.hosts] key("node.hosts", List, Some(""), "Further names this node answers to in `Host`. Its own address and loopback are always among them."),
        [.audit_log AUDIT_LOG] key("node.audit_log", Path, None, "A file that also records administrative, schema \
            and token operations and failed logins, as JSON lines that only its owner can read. These \
            events always appear in the node's log."),
        [.host_queues] key("node.host_queues", Bool, Some("true"), "Whether other nodes may name this one as their `queue`. They need the scope `replicate` on their database."),
        [.zone] key("node.zone", Text, None, "The node's rack or availability zone. The copies of a \
            placed database, and the voters, are spread over zones."),
        [.takes_copies] key("node.takes_copies", Bool, Some("true"), "Whether the node may store copies \
            of placed databases (those created at run time). It accepts requests for them either way."),
        [.origins] key("node.origins", List, Some(""), "Origins whose web pages may use this node, such as `https://app.example`."),

        // `resolved` reads these by name, because the two modes decide which of them apply.
        [TLS_MODE] key("tls.mode", Choice(&["off", "files", "external"]), Some("off"), "`external`: a proxy in front terminates TLS, or the network is protected, so tokens may go to `http://` addresses. `files`: this process does, at `listen` and `admin_listen`."),
        [TLS_CERT] key("tls.cert", Path, None, "The certificate chain in PEM (with `files`). Read again \
            when it changes, and at SIGHUP."),
        [TLS_KEY] key("tls.key", Path, None, "Its private key in PEM (with `files`)."),
        [TLS_CA] key("tls.ca", Path, None, "The certificate authorities of other nodes, in PEM. Read again when it changes, and at SIGHUP. Default: the system's."),
        [AUTH_MODE] key("auth.mode", Choice(&["none", "tokens", "jwt"]), Some("none"), "How clients authenticate: not at all, with a token of `tokens_file`, or with one signed with `jwt_key`. Behind a proxy, you must set it."),
        [TOKENS_FILE] key("auth.tokens_file", Path, None, "Hashed tokens (with `tokens`), as `syncline token create` writes them. Read again when it changes, and at SIGHUP."),
        [JWT_KEY] secret("auth.jwt_key", Text, "The keys that verify signed tokens (with `jwt`): public keys in PEM, or secrets of `HS256` with a line `---` between them."),
        [JWT_ALGORITHM] key("auth.jwt_algorithm", Choice(&["EdDSA", "ES256", "RS256", "HS256"]), Some("EdDSA"), "The one algorithm that is accepted (with `jwt`)."),
        [JWT_AUDIENCE] key("auth.jwt_audience", Text, None, "Signed tokens must be for this audience (`aud`, with `jwt`). Default: they must name none."),
        [NODE_TOKEN] secret("auth.node_token", Text, "The token that this node sends to other nodes. It needs the scope `replicate`."),

        // `resolved` copies these to each database.
        [NODE_BACKUP_TO] key("backup.to", Text, None, "Backs up every database of this node, each under its name below this folder or bucket; a placed one under `NAME.ID`."),
        [] key("backup.every", Duration, None, "The default of each database's `backup.every`."),
        [] key("backup.keep_for", Duration, None, "The default of each database's `backup.keep_for`."),
        [] key("backup.key_file", Path, None, "The default of each database's `backup.key_file`."),
        [] key("backup.restore", Choice(&["never", "if-empty"]), None, "The default of each database's `backup.restore`. With `if-empty`, empty nodes also restore all placed databases."),
        [] key("backup.restore_from", Text, None, "Another node's `backup.to`. Each configured database takes its name below it as its `backup.restore_from`, and the placed databases that it lists are restored too."),
    } with { admin_may_move: !read.written.is_explicit(ADMIN_LISTEN) }

    fn cluster(read) -> ClusterSection {
        [.members MEMBERS] key("cluster.members", Members, None, "The first voters of a cluster, three or more: each `node.name` with the address at which the others reach it. The same on every node. Later changes are made with `syncline cluster`."),
        [.join JOIN] key("cluster.join", Url, None, "Instead of `members`: a node of a running cluster, which this node asks to be added. Separate several with commas."),
        [.lease CLUSTER_LEASE] key("cluster.lease", Duration, Some("1s"), "How long a database may have \
            no confirmed leader before another is elected. The same on every node, and at least 100ms. \
            With a mirror in the cluster, the default is 3s."),
        [.replace_after REPLACE_AFTER] key("cluster.replace_after", Duration, Some("10m"), "How long a node may be \
            unreachable before its copies of placed databases, and its vote, move to other nodes."),
    } with {}

    fn http_limits(read) -> HttpLimits {
        [.body REQUEST_LIMIT] key("limits.request", Size, Some("8MiB"), "The largest request body."),
        [.buffers] key("limits.buffers", Size, Some("256MiB"), "The total memory for large request bodies, results and responses in progress."),
        [.connections] key("limits.connections", Count, Some("4096"), "Open connections."),
        [.streams] key("limits.streams", Count, Some("4096"), "The maximum number of open streams (SQL sessions of clients)."),
        [.stream_idle IDLE_STREAM] key("limits.idle_stream", Duration, Some("10s"), "How long a stream may be idle in a \
            transaction. If you set it, it also ends HTTP streams outside a transaction, and none continues after a restart."),
        [.forward_wait FORWARD_WAIT] key("limits.forward_wait", Duration, Some("2s"), "How long a forwarded write waits for a writer to be known, and then for the reader's copy to show it. In a cluster the default is five leases."),
        [.drain] key("limits.drain", Duration, Some("10s"), "At shutdown: how long accepted requests may take. \
            Flushing, publishing and backing up the last writes then get the same time, but at least 5 s."),
    } with { ..HttpLimits::default() }

    fn engine_limits(read, http: &HttpLimits) -> engine::Limits {
        [.response_bytes] key("limits.response", Size, Some("10MiB"), "The largest answer."),
        [.response_rows] key("limits.response_rows", Count, Some("100000"), "The most rows in one answer."),
        [.statement] key("limits.statement", Duration, Some("5s"), "How long a statement may run."),
        [.statement_memory] key("limits.statement_memory", Size, Some("1GiB"), "How much memory a client's statement may \
            allocate, including up to 64 MiB for caches and sorts."),
        [.schema_statement] key("limits.schema_statement", Duration, Some("10m"), "How long a schema change may \
            run. It also applies to a transaction that contains one, and to that transaction's later \
            statements."),
        [.idle_transaction] key("limits.idle_transaction", Duration, Some("10s"), "How long a transaction may be idle."),
        [.contended_idle_transaction CONTENDED_IDLE] key("limits.contended_idle_transaction", Duration, Some("1s"), "How long \
            a transaction may be idle while others wait for the writer. Unless you set it, the transaction may stay idle \
            until a second before a waiting write would time out."),
        [.total_transaction] key("limits.total_transaction", Duration, Some("30s"), "How long a transaction may last."),
        [.busy_timeout] key("limits.busy_timeout", Duration, Some("5s"), "How long a write waits for the writer."),
        [.commit_bytes] key("limits.commit", Size, Some("4GiB"), "The largest commit."),
        [.queue] key("limits.queue", Count, Some("10000"), "How many writes may wait; one more is refused with `WRITER_BUSY`."),
    } with { buffers: http.buffers.clone(), ..engine::Limits::default() }

    fn template(read) -> Template {
        [.limit] key("limits.databases", Count, Some("10000"), "How many databases may be created at run time, in the whole cluster."),
        [.copies] key("template.copies", Count, Some("3"), "How many nodes have a database that is created at run time. A node without a cluster has the only copy."),
        [.acknowledge] key("template.acknowledge", Acknowledge, Some("quorum"), "The acknowledge level of a \
            database that is created at run time. With one copy it is at most `disk`."),
        [.transactions] key("template.transactions", Choice(&["serial", "concurrent"]), Some("serial"), "Like the key of the same name in `[databases.NAME]`."),
        [.read] key("template.read", Choice(&["latest", "any"]), Some("latest"), "Like the key of the same name in `[databases.NAME]`."),
        [.foreign_keys TEMPLATE_FOREIGN_KEYS] key("template.foreign_keys", Bool, Some("true"), "Like the key of the same name in `[databases.NAME]`."),
        [.read_connections] key("template.read_connections", Count, Some("4"), "Like the key of the same name in `[databases.NAME]`."),
        [.max_size] key("template.max_size", Size, None, "Like the key of the same name in `[databases.NAME]`. It applies to each database separately."),
        [.close_after] key("template.close_after", Duration, Some("1m"), "How long a database may be \
            idle before its copies are closed. The next request reopens them."),
        [.keep_open] key("template.keep_open", Count, Some("200"), "If clients use more databases than \
            this on a node within `close_after`, the least recently used ones are closed early."),
        [.keep_dropped] key("template.keep_dropped", Duration, Some("24h"), "How long a dropped database can be brought back."),
        [.keep_for] key("template.log.keep_for", Duration, Some("24h"), "How long commits stay in its log."),
        [.keep_size] key("template.log.keep_size", Size, Some("1GiB"), "How large its log may grow."),
    } with { backup: None }

    fn database(read) -> Database {
        [PRESET] key("databases.*.preset", Choice(&["readers", "leader", "quorum", "writers", "relay", "mirror"]), Some("readers"), "A named replication policy. With `follow` the default is `leader`; in a cluster it is `quorum`; with `mirror.source` it is `mirror`."),
        [.role ROLE] key("databases.*.role", Choice(&["writer", "reader", "leader", "follower"]), Some("writer"), "This node's role. Under \
            `leader` it applies at the first start, and a change to `leader` acts as `promote`. With \
            `follow` the default is `follower`. In a cluster the manager decides it."),
        [.backing BACKING] secret("databases.*.backing", Backing, "The backing database: `sqlite:PATH`, relative to `data_dir`, or `postgres://USER@HOST:PORT/DATABASE?sslmode=verify-full&sslrootcert=FILE`. Default for a writer: `sqlite:NAME.db`. Only its password is hidden."),
        [.working_copy] key("databases.*.working_copy", Choice(&["disk", "memory"]), Some("disk"), "Where the copy that serves SQL lives. A reader's disk copy is in `data_dir`."),
        [.copy_file COPY_FILE] key("databases.*.copy_file", Path, None, "Keeps this node's copy under this name, with mode 0640, for programs that read it with their own SQLite. Default: a file in `data_dir`, whose name changes at a rebuild."),
        [.writer] key("databases.*.writer", Url, None, "Where a reader forwards writes. Default: the \
            address that the current writer advertises, read from the backing database."),
        [.default DEFAULT] key("databases.*.default", Bool, None, "Whether clients reach this database \
            without `/NAME` in the URL. Default: true if it is the only database; once tenants exist, only for Syncline's own commands and drivers."),
        [ORDER] key("databases.*.order", Choice(&["leader", "manager", "raft", "clock", "source"]), Some("leader"), "What decides the order of writes."),
        [.acknowledge ACKNOWLEDGE] key("databases.*.acknowledge", Acknowledge, Some("disk"), "When a write is \
            reported as successful: `memory`, `disk`, `{ followers = N }`, `all` or `quorum`. Under \
            `leader` the default is one follower, and a promoted follower keeps its leader's level. \
            A mirror with `quorum` belongs to the cluster, and needs `syncline run --publish`."),
        [.ship SHIP] key("databases.*.ship", Choice(&["shared", "pull", "stream", "push", "queue"]), Some("shared"), "How commits reach other nodes. Under `leader` the default is `stream`."),
        [.follow FOLLOW] key("databases.*.follow", List, Some(""),
            "The nodes to replicate from. The follower uses the first one that is the leader or is connected to it."),
        [.queue QUEUE] secret("databases.*.queue", Queue, "The queue of the presets `relay` and `writers`: `http(s)://NODE[/DATABASE]`, `nats://HOST:4222`, `kafka://HOST:9092` or `sqs://REGION/PREFIX`. Under another preset, the node that leads publishes its commits there. Only credentials and parameters are hidden."),
        [.heartbeat] key("databases.*.heartbeat", Duration, Some("1s"), "How often an idle leader \
            publishes to `queue`, which bounds the staleness that an idle destination reports. The same \
            on every node. Less than 1s counts as 1s. Many writers do not use it."),
        [.trusted_nodes] key("databases.*.trusted_nodes", List, Some(""), "Nodes, besides those in `follow`, `push_to`, `writer` and `queue`, that may get this node's token when the queue names them. Each can confirm further ones."),
        [PULL_EVERY] key("databases.*.pull_every", Duration, Some("10s"), "Under `pull`: how often a follower polls for new commits."),
        [.push_to] key("databases.*.push_to", List, Some(""),
            "Followers with `ship = \"push\"`, which this node connects to."),
        [.on_timeout] key("databases.*.on_timeout", Choice(&["unknown", "degrade"]), Some("unknown"),
            "When too few followers confirm a write in time: fail it as unknown, or acknowledge at `disk` until they are back."),
        [TOPOLOGY] key("databases.*.topology", Choice(&["star", "ring", "mesh"]), Some("star"), "A label for the \
            replication topology. Each node's `follow` sets the actual topology."),
        [MERGE] key("databases.*.merge", Choice(&["refuse", "last-writer", "versions", "rule"]), Some("refuse"), "How conflicting writes are resolved."),
        [.transactions] key("databases.*.transactions", Choice(&["serial", "concurrent"]), Some("serial"),
            "Whether interactive write transactions run one at a time, or side by side as after `BEGIN CONCURRENT`. Concurrent ones may need a retry."),
        [.read READ] key("databases.*.read", Choice(&["latest", "any"]), Some("any"),
            "What a read sees that [asks for nothing](../develop/consistency.md#choose-how-fresh-a-read-must-be). \
            Under `quorum`, and for a cluster's mirror, the default is `latest`. Only a member of a cluster can have `latest`."),
        [.foreign_keys FOREIGN_KEYS] key("databases.*.foreign_keys", Bool, Some("true"),
            "Whether a new session enforces foreign keys, until its own `PRAGMA foreign_keys`. SQLite's default is `false`. \
            If you write `true` yourself, [`DROP TABLE` may cascade](sql.md#dropping-or-rebuilding-a-table). The same on every node."),
        [.flush_every] key("databases.*.flush_every", Duration, Some("100ms"), "Under `memory`: how long a commit may wait for its sync."),
        [.on_restore] key("databases.*.on_restore", Choice(&["stop", "adopt"]), Some("stop"), "What to do when the backing \
            database was restored to an older state: stop writing until you run `syncline resolve`, or \
            accept the restored data."),
        [.format_upgrade] key("databases.*.format_upgrade", Choice(&["auto", "now", "never"]), Some("auto"), "When to switch to format 2, \
            which replicates hidden rowids: when the schema depends on them, immediately, or never. The switch \
            cannot be undone. `never` also keeps the log uncompressed."),
        [.lease] key("databases.*.lease", Duration, Some("10s"), "How long the writer's lease lasts without renewal."),
        [.read_connections] key("databases.*.read_connections", Count, Some("4"), "Read connections, each with a thread."),
        [.max_size] key("databases.*.max_size", Size, None, "How large the tables and indexes may grow. Past it, a write that needs \
            more space fails with [`DATABASE_FULL`](tenants.md#size). The same on every node. Default: no limit."),
        [MERGE_DEFAULT] key("databases.*.merge.default", Choice(&["last-writer", "versions"]), Some("versions"), "Under `writers`: the rule of columns that have none of their own. Unless you set it, their conflicts need no decision, and expire after `log.keep_for`."),
        [MERGE_COLUMNS] key("databases.*.merge.columns", Rules, None, "Under `writers`: `last-writer`, `versions`, `sum`, `max`, `min`, or SQL over `older` and `newer`."),
        [MERGE_TOGETHER] key("databases.*.merge.together", List, None, "Under `writers`: columns that win or lose as one, as `TABLE.COLUMN,COLUMN`. `TABLE.*` is the whole row."),
        [SCHEMA_WRITER] key("databases.*.merge.schema_writer", Text, None, "Under `writers`: the only writer that may change the schema. Default: each may."),
        [WRITER_NAME] key("databases.*.merge.name", Text, None, "Under `writers`: this writer's name, which its followers share. Default: the `node.name` of its first leader."),
        [MIRROR_SOURCE] key("databases.*.mirror.source", Path, None, "The application's SQLite file, which must be in WAL mode: `sqlite:PATH` or `PATH`. A follower leaves it alone until it is promoted. Under `run`, the main file is that of the database `main`, or else the first one."),
        [MIRROR_RELATIVE_TO] key("databases.*.mirror.relative_to", Choice(&["node", "working-directory"]), Some("node"), "The base directory of a relative `mirror.source`: that of `node.relative_to`, or the working directory, which the command of `run` shares."),
        [MIRROR_EXCLUDE] key("databases.*.mirror.exclude", List, Some(""), "The tables to leave out."),
        [MIRROR_EVERY] key("databases.*.mirror.every", Duration, Some("10ms"), "The minimum time between two \
            reads of the file. The application's transactions between them become one commit."),
        [MIRROR_LINGER] key("databases.*.mirror.linger", Duration, Some("1s"), "How long the file stays open after the application has closed it. Each reopening reads the whole file, so raise it if the application connects for each request. `run` decides by itself, unless this exceeds a second."),
        [MIRROR_MAX_DELETE] key("databases.*.mirror.max_delete", Text, Some("20%"), "If a file that was emptied, or whose history is uncertain, lacks more than this share of all rows, or this number of rows, the mirror waits for `syncline resolve`."),
        [.check_every] key("databases.*.heal.check_every", Duration, Some("40s"), "How often a reader polls the backing database when nothing wakes it."),
        [.full_every] key("databases.*.heal.full_every", Duration, Some("5m"), "How often a copy checks \
            all its rows against its digest. Applying new commits restarts this timer, but the check is \
            never delayed beyond four times this interval."),
        [.full] key("databases.*.heal.full", Choice(&["compare", "always"]), Some("compare"), "Whether the periodic \
            check rebuilds the copy only when it differs from its source, or always."),
        [.keep_for LOG_KEEP_FOR] key("databases.*.log.keep_for", Duration, Some("24h"), "How long commits stay in the log. Unless you set it, a `copy_file` keeps only those that somebody lacks."),
        [.keep_size] key("databases.*.log.keep_size", Size, Some("10GiB"), "How large the log may grow, even if a reader still needs it."),
        [.reader_expiry READER_EXPIRY] key("databases.*.log.reader_expiry", Duration, Some("1h"), "How long the log is kept for \
            a reader that has stopped reporting. Under `relay` the default is 30d. Under `writers` it \
            is 24h, and a writer that is silent for so long expires."),
        [BACKUP_TO] key("databases.*.backup.to", Text, None, "Where the leader keeps a continuous backup: a folder, `s3://BUCKET/PATH`, `gs://BUCKET/PATH` or `az://CONTAINER/PATH`. Default: the database's name below `backup.to`."),
        [BACKUP_EVERY] key("databases.*.backup.every", Duration, Some("1s"), "How far the backup may be behind. Each interval with a commit costs one request."),
        [BACKUP_KEEP_FOR] key("databases.*.backup.keep_for", Duration, Some("7d"), "The retention period: how far back in time you can restore."),
        [BACKUP_KEY_FILE] key("databases.*.backup.key_file", Path, None, "Encrypts the backup with the key in this file, of 32 bytes or more. It cannot be restored without that key."),
        [BACKUP_RESTORE] key("databases.*.backup.restore", Choice(&["never", "if-empty"]), Some("never"), "Whether a database of which no copy exists starts from the backup. With `never`, it refuses to start beside one."),
        [BACKUP_RESTORE_FROM] key("databases.*.backup.restore_from", Text, None, "A backup that is only read, for a drill or a clone. \
            A database of which no copy exists starts from it, even without `restore`. `key_file` decrypts it. `to` is then \
            optional, and must be another location."),
    } with {
        // `resolved` fills in the backups, here and in the template.
        backup: None,
        restore_from: None,
        mirror: read.get(MIRROR_SOURCE),
        name: read.database.into(),
        writers: (read.written.text(&PRESET.replace('*', read.database)) == Some("writers")).then(|| read.get(MERGE)),
        own_disk: read.get::<String>(PRESET) != "readers",
        mirrored: read.written.text(&PRESET.replace('*', read.database)) == Some("mirror"),
        managed: read.written.is_managed(read.database),
        names_preset: read.written.is_explicit(&PRESET.replace('*', read.database)),
        inherit_acknowledge: !read.written.is_explicit(&ACKNOWLEDGE.replace('*', read.database)),
    }
}

/// Every key with its path, in display order. Database keys are repeated for each of `databases`.
pub(super) fn expand(databases: &[String]) -> impl Iterator<Item = (&'static Key, String)> {
    let global = of_database(false).map(|key| (key, key.path.to_owned()));
    global.chain(
        databases
            .iter()
            .flat_map(|name| of_database(true).map(move |key| (key, key.path.replace('*', name)))),
    )
}

/// Finds the key at `path`. Any database name matches `*`.
pub(crate) fn find(path: &str) -> Option<&'static Key> {
    let pattern = pattern(path);
    KEYS.iter().find(|key| key.path == pattern)
}

/// Finds the secret key whose `_file` form is `path`.
pub(crate) fn find_secret_file(path: &str) -> Option<&'static Key> {
    let base = path.strip_suffix("_file")?;
    find(base).filter(|key| key.secret)
}

/// Whether `path` has keys below it.
pub(crate) fn is_section(path: &str) -> bool {
    let pattern = pattern(path) + ".";
    KEYS.iter().any(|key| key.path.starts_with(&pattern))
}

/// `path` with `*` for the name of its database.
fn pattern(path: &str) -> String {
    match path.strip_prefix("databases.") {
        Some(rest) => format!("databases.*{}", &rest[rest.find('.').unwrap_or(rest.len())..]),
        None => path.into(),
    }
}

/// The per-database keys if `wanted`, else the global ones.
pub(crate) fn of_database(wanted: bool) -> impl Iterator<Item = &'static Key> {
    KEYS.iter().filter(move |key| key.path.starts_with("databases.") == wanted)
}

/// The known key or section most like an unknown one: first by its last word, then as a whole.
pub(crate) fn nearest(path: &str) -> Option<String> {
    let database = path.strip_prefix("databases.").and_then(|rest| rest.split('.').next());
    let named = |known: &str| known.replace('*', database.unwrap_or("NAME"));
    let wanted = last_word(path);
    let score = |known: &str| (distance(wanted, last_word(known)), distance(path, known));
    let known = KEYS.iter().flat_map(|key| prefixes(key.path)).map(named);
    let ((far, _), best) = known.map(|known| (score(&known), known)).min()?;
    (far <= wanted.chars().count().div_ceil(3)).then_some(best)
}

fn last_word(path: &str) -> &str {
    path.rsplit('.').next().unwrap_or(path)
}

/// `a`, `a.b` and `a.b.c` of `a.b.c`.
fn prefixes(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('.').map(|(at, _)| &path[..at]).chain([path])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_finds_its_key() {
        assert_eq!(find("databases.orders.heal.full").unwrap().default, Some("compare"));
        assert_eq!(find("node.listen").unwrap().kind, Address);
        assert!(find("node").is_none());
        assert!(find("databases.*.heal.full.more").is_none());
        assert!(find_secret_file("auth.jwt_key_file").is_some());
        assert!(find_secret_file("node.name_file").is_none(), "a name is no secret");
    }

    #[test]
    fn a_section_is_what_has_keys_below_it() {
        for path in ["node", "databases", "databases.main", "databases.main.heal"] {
            assert!(is_section(path), "{path}");
        }
        for path in ["node.listen", "nodes", "databases.main.healing"] {
            assert!(!is_section(path), "{path}");
        }
    }

    #[test]
    fn the_nearest_key_is_named_and_only_if_it_is_near() {
        for (wrong, right) in [
            ("node.listn", "node.listen"),
            ("databases.main.check_every", "databases.main.heal.check_every"),
            ("databases.main.heal.check_evry", "databases.main.heal.check_every"),
            ("limits.statment", "limits.statement"),
            ("listen", "node.listen"),
            ("nodes", "node"),
        ] {
            assert_eq!(nearest(wrong).as_deref(), Some(right), "{wrong}");
        }
        assert_eq!(nearest("node.colour"), None);
    }

    #[test]
    fn edits_are_counted() {
        for (a, b, edits) in [("", "abc", 3), ("kitten", "sitting", 3), ("same", "same", 0)] {
            assert_eq!(distance(a, b), edits);
        }
    }
}
