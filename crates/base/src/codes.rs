//! Every error code, declared once: its name, its area, whether a retry can help, its meaning, and the usual next step.
//!
//! Write `codes::FENCED` where an error is made or matched, never the literal. The error itself has a message and a hint
//! for its own case. To add a code, add a row in alphabetical order, and write `docs/reference/errors.md` anew with
//! `SYNCLINE_WRITE_DOCS=1 ./test integration project::reference`.
//!
//! Left out: SQLite's result codes that only SQLite reports. They pass through under their own names.

use crate::error::Retry;

/// A row of the table.
pub struct Code {
    /// The code itself.
    pub name: &'static str,
    area: Area,
    pub retry: Retry,
    pub meaning: &'static str,
    pub hint: &'static str,
}

/// The section of the errors page in which a code stands.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Area {
    Commands,
    Security,
    Requests,
    Sql,
    Transactions,
    Replication,
    Backing,
    Tenants,
    Writers,
    Backups,
    Mirrors,
    Import,
    Sync,
    Machine,
}

const SECTIONS: [(Area, &str); 14] = [
    (Area::Commands, "Commands and configuration"),
    (Area::Security, "Tokens and TLS"),
    (Area::Requests, "Requests and connections"),
    (Area::Sql, "SQL"),
    (Area::Transactions, "Transactions, consistency and locks"),
    (Area::Replication, "Replication and clusters"),
    (Area::Backing, "Backing databases"),
    (Area::Tenants, "Tenants"),
    (Area::Writers, "Queues, multi-master and held writes"),
    (Area::Backups, "Backups"),
    (Area::Mirrors, "Mirrors"),
    (Area::Import, "Import"),
    (Area::Sync, "Diff, sync and sites"),
    (Area::Machine, "Files and the machine"),
];

/// Declares a constant for each row, and [`ALL`].
macro_rules! codes {
    ($($name:ident, area: $area:ident, retry: $retry:ident, $meaning:literal, $hint:literal;)*) => {
        $(
            #[doc = concat!("```text\n", $meaning, "\n```")]
            pub const $name: &str = stringify!($name);
        )*

        /// The codes that can reach a user.
        pub const ALL: &[Code] = &[$(
            Code { name: $name, area: Area::$area, retry: Retry::$retry, meaning: $meaning, hint: $hint }
        ),*];
    };
}

/// Whether a retry can help after this code. None for a code that is not declared, such as most of SQLite's.
pub fn retry_of(name: &str) -> Option<Retry> {
    ALL.iter().find(|code| code.name == name).map(|code| code.retry)
}

/// The page `docs/reference/errors.md`.
pub fn reference() -> String {
    let mut page = String::from(INTRODUCTION);
    for (area, heading) in SECTIONS {
        page += &format!("\n## {heading}\n\n");
        page += "| code | meaning | what to do next | retry |\n| --- | --- | --- | --- |\n";
        for Code { name, retry, meaning, hint, .. } in ALL.iter().filter(|code| code.area == area) {
            let anchor = format!("<a id=\"{}\"></a>", name.to_lowercase());
            page += &format!("| `{name}` {anchor} | {meaning} | {hint} | {} |\n", retry.as_str());
        }
    }
    page
}

const INTRODUCTION: &str = r#"# Errors

*Generated from the code; a test keeps it current.*

Every error has a stable code, a message and a hint. `syncline help CODE` prints a code's entry from this page. The entry
gives the usual case, so where an error's own hint or `retry` differs, follow the error.

Over HTTP, an error is `{"error": {"code", "message", "hint", "retry"}}`. `retry` says whether you may send the same
request again: `yes` (nothing happened), `no` (it will fail again), or `unknown` (it may have happened, so check first,
or send it again with the same `Idempotency-Key`). Inside a SQL answer, an error is `{"message", "code",
"extended_code"}`. Errors that SQLite itself reports keep SQLite's codes there (`SQLITE_CONSTRAINT` with
`SQLITE_CONSTRAINT_UNIQUE`), and most of those are not listed here.
"#;

// These stop a scan. The caller that started the scan catches them, so no user sees them.

/// The console's query has as many rows as it shows.
pub const ROWS_ENOUGH: &str = "ROWS_ENOUGH";
/// The reader of an endpoint's rows needs no more of them.
pub const READ_ENOUGH: &str = "READ_ENOUGH";
/// An endpoint's keys do not arrive in canonical order.
pub const KEYS_OUT_OF_ORDER: &str = "KEYS_OUT_OF_ORDER";

codes! {
    ACKNOWLEDGE_INVALID, area: Transactions, retry: No,
        "the text is not a level of acknowledgement",
        "write memory, disk, followers(N), all or quorum";
    ACKNOWLEDGE_UNAVAILABLE, area: Transactions, retry: No,
        "this database lacks what the requested level of acknowledgement needs",
        "ask for a level that its preset has";
    ADOPTED_ALREADY, area: Backing, retry: No,
        "the database is a backing database already",
        "start a writer on it; `syncline release` removes what Syncline has put there";
    ADOPT_CHANGED, area: Backing, retry: Yes,
        "a table was changed while it was being adopted",
        "run `syncline adopt` again, and review the new plan";
    ANSWER_STRANGE, area: Commands, retry: No,
        "the answer is not one that a node of this version gives",
        "check the address, and the node's version";
    ARGS_BOTH_POSITIONAL_AND_NAMED, area: Requests, retry: No,
        "the statement has both positional and named arguments",
        "use one of them";
    ARGS_INVALID, area: Requests, retry: No,
        "the arguments do not fit the statement's parameters, or one is not a value",
        "send one value for each parameter";
    ARGUMENT_INVALID, area: Commands, retry: No,
        "an argument of the command is malformed",
        "write it as the message shows";
    AUDIT_LOG, area: Security, retry: No,
        "the audit log cannot be opened",
        "node.audit_log names a file that this user can make and write";
    AUTH_RATE, area: Security, retry: Yes,
        "too many tokens from this address were wrong",
        "wait a minute; a valid token is still accepted";
    AUTH_REQUIRED, area: Security, retry: No,
        "the request has no valid token",
        "send Authorization: Bearer TOKEN; commands take it from SYNCLINE_TOKEN";
    AUTH_SCOPE, area: Security, retry: No,
        "the token lacks the scope that the request needs",
        "use a token that has it; `syncline token create NAME --scope DATABASE:SCOPE` makes one";
    AUTH_SITE, area: Security, retry: No,
        "the token is bound to a site, and may not do this",
        "use it only at a gateway, with the token's own --site and without --where";
    BACKING_CHANGING, area: Backing, retry: Yes,
        "other programs changed rows in the backing database while they were being adopted",
        "nothing was changed; try again, if possible while those programs do not write";
    BACKING_CONFLICT, area: Backing, retry: Yes,
        "the write conflicted with another transaction in PostgreSQL",
        "send it again";
    BACKING_CONSTRAINT, area: Backing, retry: No,
        "the write breaks a constraint in PostgreSQL",
        "change the request";
    BACKING_DIFFERS, area: Backing, retry: No,
        "this copy and the backing database differ",
        "with PostgreSQL, run `syncline verify`; with a file, start this node with working_copy = \"disk\", then `syncline verify --repair` or `--adopt`";
    BACKING_DIVERGED, area: Backing, retry: No,
        "the backing database no longer has the rows of this copy",
        "open it with working_copy = \"disk\", then `syncline verify` says what is different";
    BACKING_EMPTY, area: Backing, retry: Yes,
        "the backing database holds no Syncline database yet",
        "start a writer on it first";
    BACKING_FAILED, area: Backing, retry: Unknown,
        "PostgreSQL failed",
        "see the server's log";
    BACKING_GONE, area: Backing, retry: No,
        "the backing file of an existing database is missing, or it and its write-ahead log are empty",
        "put it back (a backup will do), or promote the reader with the highest version with --accept-loss; a reader without a copy begins an empty database";
    BACKING_LOCKED, area: Backing, retry: Yes,
        "another session of PostgreSQL holds a lock that is needed",
        "`SELECT * FROM pg_locks` on the server names it";
    BACKING_LOG_GONE, area: Backing, retry: No,
        "the write-ahead log (-wal) or its index (-shm) was removed or replaced while the database was open",
        "close programs such as sqlite3 that have the file open, then restart the node; if it reports a restore, `syncline resolve --keep node` recovers the commits from the write-ahead log; if on_restore is adopt, replay the held entries instead";
    BACKING_NOT_DURABLE, area: Backing, retry: No,
        "a setting of PostgreSQL lets it lose commits that it has confirmed",
        "turn that setting on, for the server and for this user and database";
    BACKING_OVERWRITTEN, area: Backing, retry: No,
        "the database file was overwritten while it was open: it no longer fits its log",
        "restart the node, which treats the file as a restored backup; then run `syncline resolve`";
    BACKING_POOLED, area: Backing, retry: Yes,
        "a connection pooler gives each transaction another session of PostgreSQL",
        "connect to PostgreSQL itself, or have the pooler keep a session for each connection (PgBouncer: pool_mode \
         = session)";
    BACKING_READ_ONLY, area: Backing, retry: Yes,
        "PostgreSQL takes no writes: it is a standby, or read only",
        "name the primary in the URL, or list all servers without target_session_attrs";
    BACKING_REFUSED, area: Backing, retry: No,
        "PostgreSQL refuses the login, a right or the schema",
        "check the URL and its password, the user's rights and the schema in the backing database";
    BACKING_REPLACED, area: Backing, retry: Yes,
        "another file was put in the backing file's place",
        "decide at the writer with `syncline resolve`; this reader resumes automatically";
    BACKING_UNAVAILABLE, area: Backing, retry: Yes,
        "the backing database cannot be reached",
        "nothing was done: try again";
    BACKING_UNREADABLE, area: Backing, retry: No,
        "the backing file cannot be read",
        "stop the node, put a backup in the file's place and start it again; or move the file away, and promote a reader that has a copy with --accept-loss";
    BACKUP_BRANCHED, area: Backups, retry: No,
        "several nodes have continued one backup with different commits",
        "`syncline backup list` shows the branches; restore one with --branch, or choose one for good \
         with `syncline backup keep`";
    BACKUP_DAMAGED, area: Backups, retry: No,
        "an object of a backup is not as it was written",
        "earlier points in time can still be restored; move the damaged object away, and a running \
         backup stores its rows again";
    BACKUP_EMPTY, area: Backups, retry: No,
        "the location holds no backup that can be restored",
        "check the backup location; with `[backup]`, each database is in a subfolder with its name";
    BACKUP_FOREIGN, area: Backups, retry: No,
        "the location holds the backup of another database, or of one that would start empty",
        "keep the data directory, and choose an empty backup location, one for each writer under the \
         preset `writers`; if you miss rows, `syncline restore LOCATION --to FILE` gets them from the \
         old backup";
    BACKUP_INCOMPLETE, area: Backups, retry: No,
        "an export, or the backup of a process that has stopped or of a dropped database, may lack acknowledged commits",
        "keep the database's files, fix the cause, and start this process again";
    BACKUP_INTERRUPTED, area: Backups, retry: Yes,
        "a snapshot was given up, because the leader changed or the backup stopped",
        "try again";
    BACKUP_IN_USE, area: Backups, retry: No,
        "an empty node, or a new `run`, does not start from a backup whose writer is still running; or another `run` has taken over",
        "for a test copy, set backup.restore_from in place of backup.to; to replace that node, stop it and \
         restart this one";
    BACKUP_KEY, area: Backups, retry: No,
        "the key file cannot be used, or is not the one with which the backup began",
        "use that key; a new key needs a new backup location";
    BACKUP_MISSING, area: Backups, retry: No,
        "a backup lacks an object, or commits between two objects",
        "`syncline backup list` shows what can be restored without it";
    BACKUP_PLACE_INVALID, area: Backups, retry: No,
        "the backup location is invalid, or the file is not a database",
        "write a folder, s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH";
    BACKUP_STALE, area: Backups, retry: No,
        "the backup's last commit is older than --max-age, or is dated in the future",
        "the backup has stopped, or the database is idle: `syncline status` at the leader shows which";
    BACKUP_SUPERSEDED, area: Backups, retry: No,
        "another history in the backup is ahead of this database, or conflicts with it",
        "`syncline backup list` shows who wrote each branch; stop the node that should not back up there, \
         and choose a branch with `syncline backup keep`";
    BACKUP_UNAVAILABLE, area: Backups, retry: Yes,
        "the backup's folder or bucket cannot be used",
        "check the backup location, its free space, and the credentials";
    BACKUP_UNLISTED, area: Backups, retry: No,
        "a backup has a placed database that its list of databases lacks, so it may have been dropped",
        "restore it with `syncline database create --from-backup`, or move its folder out of the location";
    BEHIND, area: Transactions, retry: Yes,
        "this copy has not reached the requested position yet",
        "try again in a moment, or ask the writer";
    BLOCKED, area: Sql, retry: No,
        "clients may not run this statement, or use this name",
        "leave it out; names that begin with syncline_ are Syncline's own";
    BODY_TIMEOUT, area: Requests, retry: Yes,
        "the request's body or the message did not arrive in time",
        "send it again";
    BODY_TOO_LARGE, area: Requests, retry: No,
        "the request is larger than the node, or a proxy before it, accepts",
        "send it in several requests";
    BODY_TRUNCATED, area: Requests, retry: No,
        "the request's body broke off",
        "change the request";
    BUFFERS_FULL, area: Requests, retry: Yes,
        "this node has no memory for another large request or answer now",
        "try again, or ask for less at once";
    CANDIDATE_BEHIND, area: Replication, retry: Yes,
        "the copy to be promoted is far behind another one, or must be repaired first",
        "wait until it has caught up";
    CAPTURE_UNKNOWN_TABLE, area: Sql, retry: No,
        "a row changed in a table that Syncline does not know",
        "this is a fault in Syncline: please report the statement";
    CASCADE_REFUSED, area: Sql, retry: Yes,
        "the change would cascade to rows that still refer to this one",
        "delete or change the rows that refer to it first";
    CLIENT_GONE, area: Requests, retry: No,
        "the client closed the stream",
        "open another one";
    CLIENT_SLOW, area: Requests, retry: No,
        "the client read the rows too slowly: the statement was stopped, and an open transaction rolled back",
        "read rows as they arrive, or request fewer at a time with LIMIT";
    CLOCK_AHEAD, area: Writers, retry: Yes,
        "this writer's clock is ahead of the queue's, so its writes would win over newer ones",
        "correct the clock here or at the queue; until then, write at another writer";
    CLOSE_FAILED, area: Machine, retry: Unknown,
        "a database could not be closed",
        "the process stops; a restart is safe";
    CLOSE_NOT_LAST, area: Requests, retry: No,
        "something follows `close` in the pipeline",
        "send `close` as the last request";
    CLOSING, area: Requests, retry: Yes,
        "the node or the database is shutting down",
        "try again, here or at another node";
    CLUSTER_MANAGED, area: Replication, retry: No,
        "the cluster's manager decides this database's leader and members",
        "use `syncline cluster` or `syncline promote`; to drop one database from a node, restart the node without \
         it";
    CLUSTER_NOT_UPGRADED, area: Replication, retry: Yes,
        "another node is too old for this, or has not reported its version",
        "upgrade and start every node, or remove one that is gone; from a release before 0.5.0, stop all nodes and upgrade them together, or go through 0.5.0";
    COLUMNS_DIFFER, area: Sync, retry: No,
        "a column is missing on one side, or its two types cannot be compared",
        "add the missing column, which --create does for B; otherwise change one of the two types, or leave the column out with --columns";
    COMMAND_FAILED, area: Commands, retry: No,
        "`run` or `lock` cannot start its command, or the command has failed in a cluster",
        "check the command's path and permissions, and its output in the log";
    COMMIT_TOO_LARGE, area: Sql, retry: No,
        "the transaction changes too much at once; under many writers the limit is 64 MiB",
        "write it in several transactions";
    COMMIT_UNDONE, area: Transactions, retry: Yes,
        "a commit that a read or the feed was showing was undone",
        "repeat the read, or request the changes after the last commit that you received completely";
    COMPACTED, area: Requests, retry: Yes,
        "the log no longer has the requested commits",
        "take a snapshot and follow from its position";
    CONDITION_INVALID, area: Requests, retry: No,
        "a step's condition names no step before it",
        "steps are counted from 0, and conditions look back";
    CONFIG_CONFLICT, area: Commands, retry: No,
        "two settings contradict each other",
        "change one of the two that the message names";
    CONFIG_DATABASE_NAME, area: Commands, retry: No,
        "the name cannot be that of a database",
        "choose another name";
    CONFIG_INVALID, area: Commands, retry: No,
        "a setting has a value that it cannot take",
        "correct it; `syncline config show` prints the keys and their defaults";
    CONFIG_MISSING, area: Commands, retry: No,
        "a setting that this configuration needs is missing",
        "add the key that the message names";
    CONFIG_NOT_YET, area: Commands, retry: No,
        "the configuration asks for something that Syncline cannot do yet",
        "leave that setting out";
    CONFIG_OPEN_DOOR, area: Commands, retry: No,
        "an address is reachable from other machines, without authentication or without TLS",
        "listen on 127.0.0.1; or write auth.mode = \"tokens\" and tls.mode = \"files\"; or, if a proxy or a \
         firewall stands in front, auth.mode = \"none\" and tls.mode = \"external\"";
    CONFIG_SYNTAX, area: Commands, retry: No,
        "the configuration is not TOML",
        "the file is TOML: [section] lines, then key = value lines";
    CONFIG_UNKNOWN_KEY, area: Commands, retry: No,
        "the configuration has an unknown key",
        "correct its spelling; `syncline config show` prints the keys";
    CONFIG_UNREADABLE, area: Commands, retry: No,
        "the configuration, or a file that it names, cannot be read",
        "check the file's name and permissions";
    CONFLICT_UNKNOWN, area: Writers, retry: No,
        "there is no such conflict",
        "`syncline conflicts list` shows the open conflicts";
    CONNECTIONS_FULL, area: Requests, retry: Yes,
        "all connections of this node are busy, or this database has its share of them",
        "try again; use keep-alive";
    CONTENT_TYPE_REFUSED, area: Security, retry: No,
        "text and form bodies are refused from web pages",
        "send Content-Type: application/json";
    COPY_FAILED, area: Replication, retry: Unknown,
        "this node's copy cannot be opened or replaced",
        "the process stops; a restart is safe";
    COPY_FILE_REFUSED, area: Replication, retry: No,
        "the copy cannot be kept at `copy_file`: another file is there, or the folder cannot be written",
        "choose another path, or move that file away";
    COPY_KEPT, area: Tenants, retry: No,
        "a copy that has moved away is not deleted, because it has held entries",
        "replay or discard them at that node with `syncline held --database`";
    COPY_LOST, area: Tenants, retry: No,
        "every node of a placed database has lost its files",
        "restore the database from its backup; `syncline cluster recover` lists all such databases";
    COPY_REPLACED, area: Replication, retry: Unknown,
        "the database's files were removed or replaced while they were open",
        "restart the node; stop it before you put a backup in place";
    CREATIONS_FULL, area: Tenants, retry: Yes,
        "the node is creating 64 databases already",
        "try again when some of them are done";
    CURSOR_EXISTS, area: Requests, retry: No,
        "a cursor with this id is open already",
        "use another id, or close it first";
    CURSOR_OPEN, area: Requests, retry: No,
        "a cursor of this stream is open",
        "close it first, or use another stream";
    CURSOR_UNKNOWN, area: Requests, retry: No,
        "no cursor with this id is open",
        "open another one";
    CUT_OVER_INCOMPLETE, area: Sync, retry: No,
        "`sync --finish` cannot prove that B has all rows and counters of A, or B would refuse the application's writes, or lose, change or expose data",
        "do not switch to B yet; correct what the message lists, or accept a named difference with --accept-difference, and run the same command again";
    DATABASES_FULL, area: Tenants, retry: No,
        "there are as many databases as `limits.databases` allows",
        "drop some, or raise the limit";
    DATABASE_AMBIGUOUS, area: Tenants, retry: No,
        "several databases have had this name",
        "choose one with --id; `syncline database list --dropped` shows the ids";
    DATABASE_ELSEWHERE, area: Tenants, retry: No,
        "this command is about a node's own copy, and this node has none",
        "ask at the admin address of a node that the hint names";
    DATABASE_EXISTS, area: Tenants, retry: No,
        "there is a database of this name already",
        "choose another name, or drop that database first";
    DATABASE_FULL, area: Tenants, retry: No,
        "the write would grow the database past its `max_size`, and its transaction was rolled back",
        "make room with DELETE or DROP, or raise `max_size`";
    DATABASE_IN_TRANSACTION, area: Transactions, retry: Yes,
        "a prepared transaction depends on the database, so it is not dropped",
        "try again; if it lasts, see `syncline end transaction`";
    DATABASE_MISSING, area: Commands, retry: No,
        "the node has several databases, and the command or request names none",
        "add --database, or end the URL with /NAME/, including the slash";
    DATABASE_NAME_INVALID, area: Tenants, retry: No,
        "the name is malformed, or is a path of the API",
        "choose another name";
    DATABASE_NAME_NOT_FREE, area: Tenants, retry: Yes,
        "nodes that do not answer may still serve a dropped database of this name",
        "start them, or stop them for good and remove them from the cluster";
    DATABASE_TWICE, area: Commands, retry: No,
        "two databases have the same name",
        "rename one";
    DATABASE_UNKNOWN, area: Tenants, retry: No,
        "the node has no such database, or no default one",
        "name one that it has; `syncline status` lists them";
    DATA_DIR, area: Machine, retry: No,
        "the data directory cannot be created",
        "choose another with --data-dir or node.data_dir";
    DATA_DIR_IN_USE, area: Machine, retry: No,
        "another process uses the data directory",
        "stop that node first, or give each node a data directory of its own";
    DATA_DIR_UNAVAILABLE, area: Machine, retry: Yes,
        "the data directory cannot be used",
        "check that the directory exists, and the owner and permissions of the directory and its files";
    DECISION_FORGOTTEN, area: Transactions, retry: No,
        "the deciding database had finished the transaction, but has since returned to an earlier state",
        "look at the other databases, then `syncline end transaction` with --commit or --abort";
    DEMO_FAILED, area: Commands, retry: No,
        "a step of the demo failed",
        "see the message";
    DISK_FULL, area: Machine, retry: Yes,
        "the disk is full",
        "free space where the message says; a node then resumes automatically";
    DISK_STALLED, area: Machine, retry: Yes,
        "this node's disk has stopped syncing",
        "nothing was written; send it to another node, and check that disk";
    DIVERGED, area: Replication, retry: No,
        "the history of a copy or a client has diverged from its source's",
        "a copy heals itself; a client of the feed undoes what came after the position in the message, or takes a \
         snapshot";
    DROP_PENDING, area: Tenants, retry: Unknown,
        "the drop is recorded, but nodes that do not answer may still serve the database",
        "they stop when they reach the cluster; the name is free then, or once they are removed";
    DROP_REFUSED, area: Sql, retry: No,
        "a DROP TABLE would delete or change rows of another table, and foreign keys are on only by default",
        "to keep those rows, rebuild the table with all its rows in one transaction, without renaming it first, or configure `foreign_keys = false`; to cascade, run `PRAGMA foreign_keys = ON` in the same session first";
    DURATION_INVALID, area: Commands, retry: No,
        "the text is not a duration",
        "write a number and a unit: 500ms, 2s, 5m, 1h or 7d";
    ENDPOINT_BUSY, area: Sync, retry: Yes,
        "another program holds the file, or has locked a table",
        "try again when the other program has finished its transaction";
    ENDPOINT_BYTES, area: Sync, retry: No,
        "a row or key in canonical form does not parse",
        "the gateway and its client must run the same version of syncline";
    ENDPOINT_CONFLICT, area: Sync, retry: Yes,
        "another transaction was in the way, or a table was altered or replaced during the comparison",
        "run the same command again";
    ENDPOINT_CORRUPT, area: Sync, retry: No,
        "a page of the SQLite file is corrupt",
        "PRAGMA integrity_check says more";
    ENDPOINT_FAILED, area: Sync, retry: Yes,
        "the server failed",
        "see the server's log";
    ENDPOINT_FORBIDDEN, area: Sync, retry: No,
        "the endpoint does not allow this: it is a node or read-only, or the user may not read or write a table",
        "name the source first; grant the privilege, or leave the table out with --exclude; load a node with `syncline import`";
    ENDPOINT_LOGIN, area: Sync, retry: No,
        "the login failed, or its password or token cannot be used",
        "check the user and the password, or the token";
    ENDPOINT_LOST, area: Sync, retry: Yes,
        "the connection to the endpoint was lost",
        "run the same command again to resume; completed work is kept";
    ENDPOINT_NOT_FOUND, area: Sync, retry: No,
        "the file, database or gateway does not exist, or is something else",
        "check the path or the URL";
    ENDPOINT_READ_ONLY, area: Sync, retry: Yes,
        "the server takes no writes",
        "if it is a replica, name the primary";
    ENDPOINT_STATEMENT, area: Sync, retry: No,
        "the database does not know a table or column, or does not understand the filter",
        "check that the table is unchanged, and that the filter is in that database's SQL";
    ENDPOINT_STORAGE, area: Sync, retry: Unknown,
        "the storage under the file failed",
        "check the disk";
    ENDPOINT_TIMEOUT, area: Sync, retry: Yes,
        "the server cancelled a statement",
        "send it again";
    ENDPOINT_TLS_REFUSED, area: Sync, retry: No,
        "the gateway could not prove its identity",
        "check that the gateway uses https; for a private CA, append ?ca=FILE to the URL";
    ENDPOINT_UNABLE, area: Sync, retry: Yes,
        "the server cannot do this now",
        "see its log, and run the same command again";
    ENDPOINT_UNKNOWN, area: Sync, retry: No,
        "this program does not know this kind of database, or was built without it",
        "write sqlite:PATH, a path, postgres://..., mysql://... or http(s)://... of a gateway or a node";
    ENDPOINT_UNREACHABLE, area: Sync, retry: Yes,
        "the endpoint cannot be reached",
        "check that it runs, and that this is its address";
    ENDPOINT_UNTRUSTED, area: Sync, retry: No,
        "the server's certificate is not trusted",
        "sslrootcert in the URL names a PEM file with the certificates to trust; sslmode=no-verify encrypts without checking the server";
    EPOCHS_EXHAUSTED, area: Replication, retry: No,
        "this leader has restarted a million times since its promotion",
        "promote a follower";
    EPOCH_CHANGED, area: Replication, retry: Yes,
        "the source entered another epoch during the request",
        "the follower asks again by itself";
    EPOCH_OVERTAKEN, area: Replication, retry: Yes,
        "another change of this database was recorded first",
        "look at `syncline cluster status`, and repeat if it is still needed";
    EXCLUDE_UNKNOWN, area: Commands, retry: No,
        "the table to exclude is not in the imported file, or in the first schema of the search_path",
        "write the name as the database has it, without quotes and without the schema";
    EXPORT_FAILED, area: Backups, retry: Yes,
        "an export did not arrive whole",
        "try again; the node's log may say more";
    FENCED, area: Replication, retry: No,
        "the position in the backing database is not as this writer left it",
        "another writer took over, or the database was restored from a backup: see `syncline status`";
    FILE_EXISTS, area: Commands, retry: No,
        "the file that is to be written exists, or a journal of it does",
        "choose another name";
    FOLLOWER_UNKNOWN, area: Replication, retry: No,
        "no such follower is listed",
        "`syncline cluster status` shows the list";
    FORMAT_CORRUPT, area: Machine, retry: No,
        "a stored commit does not parse",
        "`syncline verify` shows what is damaged; repair this copy from its source, or restore a backup if it is the only copy";
    FORMAT_UNKNOWN, area: Machine, retry: No,
        "a commit is in a format that this build does not read",
        "upgrade this node before the one that writes";
    FORWARD_SOURCE, area: Writers, retry: No,
        "the source cannot be forwarded",
        "give a node's URL, sqlite:PATH or a postgres:// URL";
    GATEWAY_GARBLED, area: Sync, retry: Yes,
        "the data between the gateway and its client was damaged",
        "try again; if the error persists, check for a proxy that alters the data";
    GATEWAY_LOST, area: Sync, retry: Yes,
        "the link to the gateway was down for too long, or the gateway restarted; the last batch may or may not have been written",
        "run the same command again: it compares first, and does what is still to be done";
    GATEWAY_REFUSED, area: Sync, retry: No,
        "a gateway or another node refused the request, with a code that cannot be passed on",
        "see the message";
    GATEWAY_SPOOL_FULL, area: Sync, retry: Yes,
        "the gateway has no room to store a request or a response",
        "try again; check that the gateway's TMPDIR is writable and has free space";
    GATEWAY_VERSION, area: Sync, retry: No,
        "the gateway and its client speak different protocols",
        "upgrade the gateway or its client, whichever is older";
    GENERATED_COLUMN_FAILS, area: Sql, retry: No,
        "a generated column cannot be computed for an existing row",
        "correct those rows first, or guard the expression with CASE";
    HEADER_INVALID, area: Requests, retry: No,
        "a header is not plain text",
        "change the request";
    HELD_UNKNOWN, area: Writers, retry: No,
        "nothing is held under this id",
        "`syncline held list` shows the ids";
    HELD_UNSETTLED, area: Writers, retry: Yes,
        "the writers are not known to agree, so another one may have applied the held transaction",
        "wait until `syncline status` shows that the writers agree, then run `syncline held list` again";
    HISTORIES_UNRELATED, area: Replication, retry: No,
        "two nodes have different histories of this database",
        "stop the node whose data you do not want, move this database's files out of its data directory, and start \
         it again";
    HISTORY_DISPUTED, area: Replication, retry: No,
        "another node was restored, was promoted separately, or has another database",
        "`syncline resolve --keep node` here makes this copy lead; `--keep peer` follows the other, and \
         keeps the writes that only this copy has as held entries";
    HOLDER_ALIVE, area: Replication, retry: No,
        "another process still holds this database or its data directory",
        "stop that process, or wait for its lease to end";
    HOLDER_STOPPED, area: Replication, retry: No,
        "another writer holds SQLite's write lock and does not release it",
        "that process was suspended during a commit: resume it or kill it, then try again";
    HOST_REFUSED, area: Security, retry: No,
        "the request's Host names another machine than this node",
        "use the advertised name, or add this one to node.hosts";
    IDEMPOTENCY_KEY_AMBIGUOUS, area: Transactions, retry: No,
        "one Idempotency-Key came with several requests that may write, or with a whole connection",
        "put the statements into one batch, or send each with its own key";
    IDEMPOTENCY_KEY_EXPIRED, area: Transactions, retry: No,
        "this Idempotency-Key has expired, so an earlier attempt may have been committed",
        "check whether the write has happened, and otherwise send it with a new key";
    IDEMPOTENCY_KEY_INVALID, area: Transactions, retry: No,
        "the Idempotency-Key is malformed",
        "write a name for the client and the number of its write: Idempotency-Key: checkout-7, 42";
    IDEMPOTENCY_KEY_REUSED, area: Transactions, retry: No,
        "this Idempotency-Key was already used for a different write, or by another caller",
        "use a new sequence number for each write, and a client name that no other client uses";
    IDEMPOTENCY_NEEDS_TRANSACTION, area: Transactions, retry: No,
        "a batch with an Idempotency-Key must be one transaction",
        "put BEGIN before its statements and COMMIT after them";
    IMPORT_COLUMNS, area: Import, retry: No,
        "the columns of the source do not fit the table or the arguments",
        "correct the names that the message shows";
    IMPORT_ELSEWHERE, area: Import, retry: No,
        "another process is running this import at the same time, or has removed its row from unfinished_imports",
        "let one of them run to its end";
    IMPORT_IN_TRANSACTION, area: Import, retry: No,
        "an import has transactions of its own",
        "COMMIT or ROLLBACK first";
    IMPORT_MALFORMED, area: Import, retry: No,
        "the source is empty, or has a line or row that cannot be imported",
        "correct it where the message says";
    IMPORT_NAME_TAKEN, area: Import, retry: No,
        "the table's name is Syncline's own",
        "choose another name";
    IMPORT_SOURCE_CHANGED, area: Import, retry: No,
        "the source does not begin with the rows that the interrupted import wrote",
        "resume with the same file and arguments; or start over: drop the tables that the import \
         created, then delete its rows from unfinished_imports";
    IMPORT_STOPPED, area: Import, retry: Yes,
        "the import was stopped before all rows were imported",
        "run the same command again to resume";
    IMPORT_TABLE_EXISTS, area: Import, retry: No,
        "the database has this table already",
        "import into an empty database, drop the table, or leave it out with --exclude";
    IMPORT_TITLE, area: Import, retry: No,
        "it is not clear which line of the file has the columns' names",
        "give the number of lines above the names with --skip; if each line is a single value, set --delimiter \
         to a character that the file does not contain";
    IMPORT_UNKNOWN_FUNCTION, area: Import, retry: No,
        "a trigger calls a function that the node lacks, so its table would refuse writes",
        "leave the trigger out with --exclude";
    IMPORT_UNREADABLE, area: Import, retry: No,
        "the source cannot be read",
        "check the file's name and permissions";
    IMPORT_VALUE_ALTERED, area: Import, retry: No,
        "a column would change a value, or fill in a missing key",
        "correct the line, or give the column's type with --types";
    IMPORT_VIRTUAL_TABLE, area: Import, retry: No,
        "the node cannot create a virtual table, or the file does not give its rows back",
        "leave it out with --exclude; if the node has its module, create and fill it there";
    INIT_CERTIFICATE, area: Commands, retry: No,
        "a certificate cannot be made, or would outlive the CA certificate",
        "check the host names in nodes.toml, or give fewer --days. To replace the CA, add the new CA to tls.ca on all nodes and clients, then replace each node's tls.cert and tls.key, and then remove the old CA";
    INIT_EXISTS, area: Commands, retry: No,
        "init would overwrite a file or a node's folder",
        "choose another folder with --out; --add adds a node, and --renew renews the certificates";
    INIT_FOLDER, area: Commands, retry: No,
        "the folder of init cannot be written, or a file in it is missing or damaged",
        "SYNCLINE_DIR, --out and --dir name the whole folder that `syncline init` wrote";
    INIT_NODES, area: Commands, retry: No,
        "a name, address, port or zone cannot be used, or the number of nodes is wrong",
        "give one node, or three or more, each as NAME=https://HOST:PORT";
    INTERNAL, area: Machine, retry: Unknown,
        "an internal error occurred in Syncline",
        "the log has the details; please report it";
    INTERRUPTED, area: Commands, retry: Yes,
        "the command was stopped; what it had written is complete and kept",
        "run the same command again to resume";
    IO, area: Machine, retry: No,
        "the system refused an operation of this command",
        "see the message";
    JSON_INVALID, area: Requests, retry: No,
        "the body is not the JSON that this route takes",
        "correct it as the message says";
    JWT_KEY, area: Security, retry: No,
        "the key for signed tokens cannot be used",
        "auth.jwt_key_file names a public key in PEM (`openssl pkey -in KEY -pubout`), or with HS256 a secret of at \
         least 32 bytes; auth.jwt_algorithm is EdDSA, ES256, RS256 or HS256";
    KEYS_COLLIDE, area: Sync, retry: No,
        "two keys become equal under the other side's type or collation",
        "correct one of the rows, change B's key column (to a binary collation, for text), or leave the table out with --exclude";
    KEYS_DIFFER, area: Sync, retry: No,
        "a table's keys differ, so an update would become a delete and an insert, and lose the row or reset columns that are not synced",
        "give B the key of A, or use --site if B collects several sources; --yes does not override this";
    KEY_REFUSED, area: Sync, retry: No,
        "the table's key would not tell its rows apart, or names a column twice",
        "make a new table with the key that you want, copy the rows, drop this one, and rename the new one";
    LAYOUT_UNKNOWN, area: Machine, retry: No,
        "the database has a layout that this build does not know",
        "open it with the version of Syncline that wrote it, or upgrade this one";
    LEADER_ALIVE, area: Replication, retry: Yes,
        "this node cannot reach the leader, but other members still confirm it",
        "check the network between this node and the leader";
    LEADER_NEEDS_DISK, area: Replication, retry: No,
        "a leader keeps its copy in a SQLite file on its own disk",
        "set working_copy = \"disk\" and leave backing out, or promote another follower";
    LEADER_UNCONFIRMED, area: Replication, retry: Yes,
        "no leader with enough followers confirms that this node's data is current",
        "try again, or read this node's copy, however old, with `Syncline-Read: any`; `syncline status` shows the followers";
    LEVEL_PENDING, area: Replication, retry: Unknown,
        "the level is recorded, but no epoch has begun with it yet",
        "`syncline cluster status` says what the database waits for";
    LIKE_STORED, area: Tenants, retry: No,
        "the schema uses LIKE in an index or a generated column, which cannot follow this stream's \
         case_sensitive_like",
        "write with PRAGMA case_sensitive_like = OFF, and use GLOB to distinguish upper and lower case";
    LISTEN, area: Commands, retry: No,
        "the node cannot listen on this address",
        "choose another address, or stop the process that has it";
    LIST_UNCONFIRMED, area: Tenants, retry: Yes,
        "the node is cut off, behind or removed, so it cannot confirm that its list of databases is complete",
        "use another node, or give `database run` the full names; `syncline cluster status` says what this node waits for";
    LOCKS_FULL, area: Transactions, retry: Yes,
        "this database has too many locks",
        "release some, or let them expire";
    LOCK_HELD, area: Transactions, retry: Yes,
        "another owner holds the lock",
        "try again later, or let the request wait for the lock";
    LOCK_INVALID, area: Transactions, retry: No,
        "the lock's name, owner, token, ttl or wait is not valid",
        "correct it as the message says";
    LOCK_LOST, area: Transactions, retry: Yes,
        "the token no longer holds the lock",
        "acquire it again; a longer ttl outlasts longer outages";
    LOCK_UNKNOWN, area: Transactions, retry: No,
        "the lock is not held",
        "`syncline status` lists the locks that are held";
    LOG_CORRUPT, area: Machine, retry: No,
        "a commit in the log is missing or incomplete",
        "readers heal by a full copy; `syncline verify` checks the rows themselves";
    LOG_UNAVAILABLE, area: Sync, retry: No,
        "`sync --log` cannot read the source's log: a setting or a right is missing, or this kind of source has no log",
        "run the statements that the message lists, or poll with `sync --follow`";
    LOG_UNDECODABLE, area: Sync, retry: Yes,
        "PostgreSQL cannot decode a record of its log, such as a huge value",
        "nothing: sync replaces its slot, and compares the tables";
    LOSS_POSSIBLE, area: Replication, retry: No,
        "the operation could lose acknowledged writes",
        "start the nodes that are down or fix what the message names, or repeat with --accept-loss";
    MANAGER_FAILED, area: Replication, retry: Unknown,
        "this node's voter has stopped",
        "check the data directory's disk, and restart the node";
    MANAGER_FILE_FAILED, area: Replication, retry: Unknown,
        "the manager's file cannot be read or written",
        "check space and permissions; if the file is damaged, `syncline cluster reset` on this node alone makes it \
         join again";
    MANAGER_UNAVAILABLE, area: Replication, retry: Yes,
        "the cluster's manager has not confirmed the change",
        "it needs more than half of the voters; `syncline cluster status` shows which answer";
    MARK_CORRUPT, area: Replication, retry: No,
        "the mark file, which records this node's last position to detect restores, is corrupt",
        "if this database was not restored, remove that file and start again";
    MARK_FAILED, area: Replication, retry: Unknown,
        "the mark file, which records this node's last position to detect restores, cannot be read or written",
        "check the data directory: space, permissions, and that it is on a healthy disk";
    MEMBER_FILE_FAILED, area: Replication, retry: Unknown,
        "the member file is damaged, or cannot be read or written",
        "check space and permissions in the data directory; move a damaged file away, but outside a cluster first configure a node that has a leader or followers as a follower";
    MEMBER_REFUSED, area: Replication, retry: No,
        "the node cannot join the cluster, or its address cannot be used",
        "correct what the message names; a member is written NAME=http://HOST:PORT";
    MEMBER_UNKNOWN, area: Replication, retry: No,
        "the cluster has no such voter",
        "`syncline cluster status` lists them";
    MERGE_REFUSED, area: Writers, retry: No,
        "the transaction conflicts with transactions that precede it in the writers' stream",
        "nothing was changed; resolve the conflict that the message names, and try again";
    MERGE_RULE_FAILED, area: Writers, retry: No,
        "a merge rule fails",
        "write last-writer, versions, sum, max, min, or SQL over `older` and `newer`";
    MERGE_STATE_BROKEN, area: Writers, retry: Yes,
        "this writer's tables do not match its merge state",
        "run `syncline verify` here; `syncline resolve --keep peer` takes another writer's rows";
    METHOD_NOT_ALLOWED, area: Requests, retry: No,
        "the route does not take this method",
        "use the method that the message names";
    METRICS_ELSEWHERE, area: Requests, retry: Yes,
        "the program that embeds Syncline records the metrics itself",
        "read them from that program";
    MIRROR_READ_ONLY, area: Mirrors, retry: No,
        "the database is the mirror of an application's file, and takes no writes",
        "write through the application";
    MISSING_TABLE, area: Sync, retry: No,
        "one side lacks a table; if A no longer has a table that was synced, B keeps its rows",
        "--create makes a table that B lacks, and --exclude leaves one out; if A dropped it on purpose, drop it in B too unless other sources use it";
    MOMENT_UNAVAILABLE, area: Backups, retry: No,
        "the backup does not have that point in time, a failover has undone it, or a wrong clock makes it ambiguous",
        "`syncline backup list` shows what can be restored";
    MYSQL_URL_INVALID, area: Sync, retry: No,
        "the MySQL URL cannot be read",
        "it reads mysql://USER:PASSWORD@HOST:PORT/DATABASE?sslmode=verify-full&sslrootcert=FILE";
    NAME_AMBIGUOUS, area: Sync, retry: No,
        "two tables of one side get the same name, because a table's own name contains a dot",
        "rename one of the tables, or leave both out with --exclude";
    NAME_RESERVED, area: Sql, retry: No,
        "a site would create a table or column whose name is reserved in the central database",
        "rename it in A, or leave the table out with --exclude";
    NAME_TOO_LONG, area: Sync, retry: No,
        "the name of a table or column is too long for B",
        "rename it in A, or leave the table out with --exclude";
    NAME_UNSUPPORTED, area: Backing, retry: No,
        "SQLite or the backing database cannot hold this name",
        "choose another name";
    NETWORK_FILE_SYSTEM, area: Machine, retry: No,
        "the SQLite backing file, or a mirror's source, is on a network file system",
        "put it on a local disk, or use a PostgreSQL backing database";
    NODE_NAME_INVALID, area: Commands, retry: No,
        "a node's name is missing, malformed or too long",
        "use letters, digits, `_`, `-` and `.`";
    NODE_OTHER, area: Replication, retry: No,
        "this node cannot make another node the writer",
        "give the admin address of the node to promote";
    NOTHING_TO_ADOPT, area: Backing, retry: No,
        "the database has no table to adopt",
        "a writer makes what it needs in an empty database: just start it";
    NOTHING_TO_RESOLVE, area: Replication, retry: No,
        "this database has no restore or dispute to resolve",
        "`syncline status` shows how it is doing";
    NOT_ADOPTED, area: Backing, retry: No,
        "the database has none of Syncline's tables",
        "check the user's search_path: Syncline looks only in its first schema";
    NOT_A_READER, area: Replication, retry: No,
        "this node is the writer: the others compare with it",
        "ask a reader, or look at its console";
    NOT_CONFIRMED, area: Commands, retry: No,
        "the command needs a confirmation, and changed nothing",
        "add --yes";
    NOT_FOUND, area: Requests, retry: No,
        "there is nothing at this path",
        "clients connect at `listen` (SQL at /v2/pipeline and /v3/pipeline, or below /DATABASE/), operators at \
         `admin_listen` (/v1/status, /metrics)";
    NOT_HERE, area: Sync, retry: No,
        "an endpoint in memory cannot create tables",
        "define them in the program";
    NOT_IMPLEMENTED, area: Requests, retry: No,
        "this request of the protocol is not known here",
        "change the request";
    NOT_READY, area: Requests, retry: Yes,
        "this node is still opening its databases, or has no copy or leader yet",
        "try again in a moment; GET /ready says when";
    NOT_SCHEMA_WRITER, area: Writers, retry: No,
        "only the schema writer changes the schema",
        "run migrations there, or change merge.schema_writer";
    NOT_WRITER, area: Replication, retry: Yes,
        "this node is not the writer of this database",
        "send it to the writer; `syncline status` names it";
    NOT_WRITERS, area: Writers, retry: No,
        "this database does not run under the preset writers here",
        "give the admin address of one of its writers";
    NO_CLUSTER, area: Replication, retry: No,
        "this node is in no cluster",
        "add a [cluster] section to its configuration";
    NO_FOLLOWERS, area: Replication, retry: No,
        "this node has no list of followers for this database",
        "`syncline status` shows its readers; `syncline serve --follow URL` starts a follower";
    NO_LEADER, area: Replication, retry: Yes,
        "this follower reaches no leader",
        "start the leader, or `syncline promote` a follower";
    NO_NODE_COPY, area: Replication, retry: No,
        "this node has no writer's copy from before the restore: it works directly on the file, was restarted without saving its in-memory copy, or was a reader",
        "keep the backing database; readers hold what they undo, and `syncline held replay` brings it back";
    NO_RANDOMNESS, area: Machine, retry: Yes,
        "the system gives the engine no random numbers",
        "wait: it may come back by itself";
    NO_SUCH_COLUMN, area: Sync, retry: No,
        "a column in --columns or --version-column is not on both sides",
        "name a column that both have, and that is not generated";
    NO_SUCH_TABLE, area: Sync, retry: No,
        "there is no table of this name",
        "name one of the tables that the message lists";
    OPEN_FAILED, area: Machine, retry: Unknown,
        "a database could not be opened",
        "the process stops; a restart is safe";
    ORIGIN_REFUSED, area: Security, retry: No,
        "a web page of an origin that is not listed may not use this node",
        "add the origin to node.origins, or call from a program";
    OTHER_SOURCE, area: Sync, retry: No,
        "a row would overwrite a row outside --where, in a table that another source has written",
        "sync each source with --site COLUMN=VALUE";
    OUTCOME_UNKNOWN, area: Transactions, retry: Unknown,
        "the write was not confirmed, and may or may not have happened",
        "ask with the receipt, or send it again with the same Idempotency-Key";
    OUTPUT_FAILED, area: Commands, retry: Unknown,
        "the output could not be written",
        "free space on the disk that receives the output";
    PARENT_HELD, area: Sync, retry: Yes,
        "the row refers to a held row",
        "resolve that row first";
    PARENT_MISSING, area: Sync, retry: Yes,
        "the row refers to one that does not exist",
        "the row that it refers to must be there first";
    PATH_AMBIGUOUS, area: Commands, retry: No,
        "a file or folder that would be created is named like a connection string, an unexpanded variable or `~`",
        "write the URL, the variable's value or the full path; if you do mean that name, put `./` in front of it";
    PEER_MESSAGE_INVALID, area: Replication, retry: No,
        "a message of another node cannot be read",
        "check that the address is that of a Syncline node of the same version";
    PEER_REFUSED, area: Replication, retry: Yes,
        "another node refused the request",
        "`syncline status` at that node says more";
    PEER_UNREACHABLE, area: Replication, retry: Yes,
        "another node cannot be reached",
        "check that the node runs at this address; if the leader is gone, `syncline promote` a follower";
    PLACEMENT_INVALID, area: Tenants, retry: No,
        "a database cannot be placed or led as asked",
        "the message says why";
    PORT_TAKEN, area: Commands, retry: No,
        "the demo cannot use its ports",
        "choose others: `syncline demo --port 9000` takes 9000 to 9002 and 9010 to 9012";
    POSITION_INVALID, area: Commands, retry: No,
        "the text is not a position",
        "a position reads EPOCH.VERSION.CHAIN: two decimal numbers and 32 hex digits";
    POSTGRES_NOT_BUILT, area: Backing, retry: No,
        "this build cannot speak to PostgreSQL",
        "build Syncline with its feature `postgres`, which is on by default";
    POSTGRES_TLS_REFUSED, area: Backing, retry: No,
        "PostgreSQL's certificate is not trusted",
        "`sslrootcert` in the URL names a PEM file with the certificates to trust";
    POSTGRES_URL_INVALID, area: Backing, retry: No,
        "the PostgreSQL URL cannot be read",
        "it reads postgres://USER@HOST:PORT/DATABASE?sslmode=verify-full&sslrootcert=FILE";
    PROMOTION_BROKE_OFF, area: Replication, retry: Yes,
        "this node could not catch up during its promotion",
        "no write is lost; repeat the command, here or at another follower";
    PROMOTION_OVERTAKEN, area: Replication, retry: Yes,
        "another promotion is under way or has completed",
        "look at `syncline status`, and repeat if no node leads";
    PURGE_PENDING, area: Tenants, retry: Unknown,
        "the purge is recorded, but some nodes may still have the files",
        "they delete the files when they reach the cluster";
    QUERY_INVALID, area: Requests, retry: No,
        "a parameter in the URL has a value that it cannot take",
        "correct it as the message says";
    QUEUE_FULL, area: Writers, retry: No,
        "this database stores too many topics",
        "name another node or database in `queue`";
    QUEUE_GAP, area: Writers, retry: Yes,
        "the queue does not have what this copy needs",
        "this node asks the nodes in `follow` for it";
    QUEUE_NOT_HOSTED, area: Writers, retry: No,
        "this node hosts no queues, because its node.host_queues is false",
        "name another node or a broker in `queue`";
    QUEUE_SILENT, area: Writers, retry: Yes,
        "the queue answers, but no forwarder publishes to it",
        "check that the leader or `syncline forward` runs, and uses the same queue and database name";
    QUEUE_UNAVAILABLE, area: Writers, retry: Yes,
        "the queue cannot be used",
        "check the broker, and its address and credentials in `queue`; this node keeps trying";
    QUEUE_URL_INVALID, area: Writers, retry: No,
        "this is not the address of a queue",
        "write http(s)://NODE, nats://HOST:4222, kafka://HOST:9092 or sqs://REGION/PREFIX";
    QUOTED_WORD_IN_USE, area: Sql, retry: No,
        "the schema uses the new column's name as a double-quoted string, whose meaning would change",
        "choose another name, or create that table or index again with the string in single quotes";
    RANDOM, area: Machine, retry: Yes,
        "the system gives no random bytes for a token or an id",
        "wait: it may come back by itself";
    READERS_BUSY, area: Requests, retry: Yes,
        "too many reads are waiting",
        "send fewer at once, or ask another node";
    READER_UNPROVED, area: Replication, retry: No,
        "the report does not prove that it comes from a copy of this database",
        "only nodes report; a reader of another database must be pointed at its own writer";
    READ_OPTION_INVALID, area: Transactions, retry: No,
        "Syncline-Read has an unknown option",
        "write any, latest, writer, linearizable, after=RECEIPT or max-stale=2s";
    REAL_INFINITE, area: Requests, retry: No,
        "a column holds an infinite number, which the protocol cannot represent",
        "ask for it as text, Inf or -Inf: CAST(x AS TEXT)";
    RECEIPT_FOREIGN, area: Transactions, retry: No,
        "the receipt is another writer's, or from before a restore or failover of this one",
        "send the receipt to the writer that issued it, or check for the rows";
    RECEIPT_INVALID, area: Transactions, retry: No,
        "the text is not a receipt",
        "send the Syncline-Receipt header of the write's response unchanged";
    REPAIR_IMPOSSIBLE, area: Replication, retry: No,
        "this writer cannot write the old rows back",
        "put the rows back in the backing database, or promote a reader that has them and repair there, \
         or accept the current rows with `verify --adopt`";
    REPLAY_CONFLICT, area: Writers, retry: Yes,
        "the held commit conflicts with the current data",
        "compare `syncline held show` with the current rows, write only what is still missing, then discard it";
    REPLAY_INVALID, area: Writers, retry: No,
        "the body is not that of a held commit",
        "use `syncline held replay`, which sends what is held";
    REPLAY_REFUSED, area: Writers, retry: No,
        "the writer refused the replay; the message has its code",
        "follow the writer's hint";
    REPLAY_STUCK, area: Writers, retry: Unknown,
        "the transaction of a replay could not be ended",
        "the process stops; a restart is safe";
    REQUEST_INVALID, area: Requests, retry: No,
        "the request lacks a field, or is not one that this route takes",
        "correct it as the message says";
    RESOLVE_FAILED, area: Replication, retry: Unknown,
        "the chosen copy cannot be put in place",
        "the process stops; a restart is safe";
    RESPONSE_TOO_LARGE, area: Requests, retry: No,
        "the answer is too large; what the request ran may have taken effect",
        "ask for fewer rows at a time, with LIMIT and a key to continue from";
    RESTORED, area: Replication, retry: No,
        "the backing database or a mirror's source was restored or replaced, and writing has stopped",
        "decide with `syncline resolve --keep node` or `--keep backing`, at a mirror `--keep source`; reads continue";
    RESTORE_INEXACT, area: Backups, retry: No,
        "`run` would restore a file that differs from what the application stored",
        "add --allow-inexact, or write the file with `syncline restore --to` and repair it";
    RESTORE_REFUSED, area: Backups, retry: No,
        "the restore was not confirmed, names an unknown table, or would harm data that it should not change",
        "nothing was restored; the message names the next step";
    RESTORE_STALE, area: Backups, retry: Yes,
        "the tables or their leader have changed since the preview of a restore",
        "nothing was restored; pause their writers, and run it again";
    ROLE_CHANGING, area: Replication, retry: Yes,
        "this node is changing its role",
        "try again in a moment";
    ROWID_SHADOWED, area: Sql, retry: No,
        "the table has no usable key, and its columns hide the rowid",
        "give it a primary key, or rename one of rowid, _rowid_ and oid";
    ROWS_INVALID, area: Backing, retry: No,
        "rows in the backing database do not fit the schema",
        "nothing was done: correct those rows in the backing database first";
    ROW_IN_TRANSIT, area: Sync, retry: Yes,
        "a large row is being sent in pieces, between the other rows",
        "wait; the row is written when all of it has arrived";
    ROW_MISSING, area: Replication, retry: No,
        "a row that must exist is missing from this copy",
        "`syncline verify` recounts this copy";
    ROW_REFUSED, area: Sync, retry: No,
        "B refuses a row, or would not keep it as it is",
        "look for a constraint, a narrower column, a trigger or a size limit in B";
    SAME_ENDPOINT, area: Sync, retry: No,
        "A and B are the same database",
        "name two different databases";
    SCHEMA_FILE_UNREADABLE, area: Commands, retry: No,
        "the file with the schema cannot be read",
        "name a SQLite database";
    SCHEMA_UNREADABLE, area: Sql, retry: No,
        "a table's definition cannot be read",
        "stop using this copy";
    SCRATCH_FAILED, area: Machine, retry: Yes,
        "a copy of the database cannot be written to a local folder",
        "check the folder, and that its disk has room";
    SCRIPT_CHANGED, area: Tenants, retry: No,
        "the database has run another text under this script's name",
        "restore the original script, give the new one a different --name, or add --amend if it is a correction";
    SCRIPT_ENCODING, area: Tenants, retry: No,
        "a line of the script is not UTF-8",
        "convert the script to UTF-8, for example with iconv, and write binary values as x'...'";
    SCRIPT_FOREIGN_KEYS, area: Tenants, retry: No,
        "the script ran with foreign keys off, and was rolled back because rows refer to missing ones",
        "`PRAGMA foreign_key_check` lists such rows; delete or correct them in the script, or skip the check with --no-foreign-key-check";
    SCRIPT_INVALID, area: Tenants, retry: No,
        "the script cannot be read, is empty, or cannot run as one transaction",
        "correct it where the message says";
    SCRIPT_UNFINISHED, area: Tenants, retry: No,
        "the script has no --name, and only some of the databases have run the previous one, so it may be a correction",
        "if it is, add --amend and the previous script's --name; otherwise give it a --name of its own";
    SECRET_FILE, area: Security, retry: No,
        "a secret's file cannot be used; a running node keeps the previous secret",
        "correct the file: it is read again by itself";
    SEQUENCE_INVALID, area: Sql, retry: No,
        "sqlite_sequence must have one row for a table, a name and an integer",
        "UPDATE the row that is there, or DELETE it first";
    SESSIONS_FULL, area: Sync, retry: Yes,
        "this gateway cannot begin another session: too many clients are in a round, or a request waited ten minutes for a database connection",
        "try again when another diff or sync has ended";
    SESSION_BUSY, area: Sync, retry: Yes,
        "this session is busy with another call",
        "try again when that one has ended";
    SESSION_EXPIRED, area: Sync, retry: Yes,
        "there is no such session: it idled for too long or was ended, the gateway restarted, or the node's copy was replaced",
        "run the same command again";
    SESSION_REPLACED, area: Sync, retry: Yes,
        "a newer sync of the same site has replaced this session",
        "run a site's syncs one after another, even for different tables, or combine them into one sync";
    SITE_BUSY, area: Sync, retry: Yes,
        "another copy of the source may still be syncing as this site",
        "give a clone its own --site; after a power loss, wait for two minutes plus --every";
    SITE_COLUMN, area: Sync, retry: No,
        "the site column is missing in a table of B, has an unsuitable type, or also exists in A; or the gateway does not serve the table",
        "name a text, integer or UUID column that only B has, or leave the table out with --exclude";
    SITE_EMPTY, area: Sync, retry: No,
        "in `syncline sites`: the site's database has no table to sync",
        "check the address of A at that site";
    SITE_KEYS, area: Sync, retry: No,
        "a primary, unique or cascading key in B does not keep the rows of different sites apart",
        "add the site column to the key that the message names, and keep SET NULL from changing that column";
    SITE_REQUIRED, area: Sync, retry: No,
        "the table in B holds the rows of sites, and the sync does not name a site by the same column",
        "pass --site COLUMN=VALUE, or leave the table out with --exclude";
    SITE_TAKEN, area: Sync, retry: No,
        "the site belongs to another source",
        "give a clone its own --site; after a move, stop the old sync and run `syncline sites B --site COLUMN=VALUE --release`";
    SITE_UNKNOWN, area: Sync, retry: No,
        "B has no record of this site",
        "`syncline sites B` lists the sites";
    SITE_VALUE, area: Sync, retry: No,
        "the site is malformed, or B cannot store its value or tell it from another site's",
        "write COLUMN=VALUE, and spell the value as B stores it";
    SLOT_UNKNOWN, area: Sync, retry: No,
        "`release --slot` found no replication slot of this name in the database",
        "`SELECT slot_name, database FROM pg_replication_slots` lists the slots";
    SNAPSHOTS_BUSY, area: Replication, retry: Yes,
        "this node is already sending its limit of snapshots to other nodes",
        "retry when one has finished";
    SNAPSHOTS_FULL, area: Requests, retry: Yes,
        "this node is already sending its limit of snapshots to clients of the feed",
        "try again when one of them is done";
    SORT_FAILED, area: Sync, retry: Yes,
        "rows could not be sorted in a temporary file",
        "free space in the directory for temporary files, or set TMPDIR to another one";
    SOURCE_DAMAGED, area: Replication, retry: No,
        "the source's rows or tables do not match its recorded digest or schema",
        "run `syncline verify` on the writer: rows were changed outside Syncline, or are corrupt";
    SOURCE_LOCKED, area: Mirrors, retry: Yes,
        "another process has locked a mirror's source",
        "the mirror tries again; the application must not use locking_mode = EXCLUSIVE";
    SOURCE_MISSING, area: Mirrors, retry: Yes,
        "a mirror's source does not exist, or is empty",
        "check mirror.source; the mirror waits for the file";
    SOURCE_NOT_SQLITE, area: Mirrors, retry: No,
        "a mirror's source is not a SQLite database, or is encrypted",
        "check mirror.source";
    SOURCE_NOT_WAL, area: Mirrors, retry: No,
        "a mirror's source is not in WAL mode",
        "run `PRAGMA journal_mode = WAL` on it once";
    SOURCE_OWNER, area: Mirrors, retry: No,
        "a mirror's source belongs to another user",
        "run the node as the file's owner";
    SOURCE_REPLACED, area: Mirrors, retry: Yes,
        "a mirror's source was replaced while it was open",
        "if it is another database, stop the application and move the old -wal and -shm files away";
    SOURCE_STILL_WRITTEN, area: Sync, retry: Yes,
        "`sync --finish` found a new write or an open writing transaction in the source; making PostgreSQL read-only does not stop existing sessions",
        "do not switch to B yet; stop every client that writes to A, and run the same command again";
    SOURCE_UNLOCKED, area: Mirrors, retry: Yes,
        "the application has lost its locks on a mirror's source, so the mirror does not open the file",
        "restart the application";
    SOURCE_UNREADABLE, area: Mirrors, retry: Yes,
        "a mirror cannot open or read its source",
        "let the node read and write the file and its directory";
    SPILL_FAILED, area: Machine, retry: Yes,
        "a large transaction could not be kept in a temporary file",
        "check the folder that the message names, set TMPDIR to another one, or write less in one transaction";
    SQLITE_BUSY, area: Sql, retry: Yes,
        "the database is busy or paused, or another transaction has changed what this one has seen (SQLITE_BUSY_SNAPSHOT)",
        "try again; if a transaction was open, run it again from the start";
    SQLITE_CONSTRAINT, area: Sql, retry: No,
        "the write breaks a constraint",
        "change the request";
    SQLITE_CORRUPT, area: Sql, retry: No,
        "a page or an index of the node's file is corrupt, or a virtual table is inconsistent",
        "`syncline verify` at that node checks the file, and names the next step";
    SQLITE_ERROR, area: Sql, retry: No,
        "SQLite refuses the statement",
        "change the request";
    SQLITE_INTERNAL, area: Sql, retry: No,
        "an internal error occurred in SQLite or Syncline",
        "please report it";
    SQLITE_READONLY, area: Sql, retry: No,
        "the statement writes, and this route, handle or transaction only reads",
        "send the write to the client address (`listen`), outside any read-only transaction";
    SQL_INVALID, area: Sql, retry: No,
        "the request has both `sql` and `sql_id`",
        "change the request";
    SQL_MANY_STATEMENTS, area: Sql, retry: No,
        "the SQL holds more than one statement",
        "send one at a time, a batch, or a sequence";
    SQL_NOT_STORED, area: Requests, retry: No,
        "no SQL is stored under this id",
        "store it on this stream first";
    SQL_NO_STATEMENT, area: Sql, retry: No,
        "the request holds no statement",
        "change the request";
    SQL_PARSE_ERROR, area: Sql, retry: No,
        "SQLite does not understand the statement",
        "change the request";
    SQL_STORE_TOO_LARGE, area: Requests, retry: Yes,
        "the streams of this node store too much SQL",
        "send the text with the request, or close texts that are not needed";
    SQL_STORE_TWICE, area: Requests, retry: No,
        "SQL is stored under this id already",
        "close it first, or use another id";
    SQL_TOO_LONG, area: Sql, retry: No,
        "the statement is over 2 GiB long",
        "change the request";
    STALE, area: Transactions, retry: Yes,
        "this copy may be older than the read allows",
        "allow more staleness with max-stale, read from another node, or send Syncline-Read: writer";
    STATEMENT_DEFECT, area: Sql, retry: No,
        "SQLite reported corruption for this statement, but the database is intact: the transaction was undone",
        "rewrite the statement, for example without assigning a key that the same table refers to";
    STATEMENT_MEMORY, area: Sql, retry: No,
        "the statement needed more memory than its limit, and was stopped",
        "work on fewer or smaller values at a time, or raise limits.statement_memory";
    STATEMENT_REFUSED, area: Sql, retry: No,
        "the database refuses a statement",
        "does the table still have these columns, and is the filter a condition in the server's SQL?";
    STATEMENT_TIMEOUT, area: Sql, retry: No,
        "the statement ran longer than its limit and was stopped",
        "narrow it, add an index, or raise limits.statement";
    STATE_CORRUPT, area: Machine, retry: No,
        "Syncline's own state in the database is missing or does not parse",
        "put the database back from a backup, or heal it from a reader";
    STATE_FILE, area: Sync, retry: No,
        "the state file cannot be used",
        "name a file of an earlier run, or one that does not exist yet, in a directory that may be written";
    STEP_REFUSED, area: Sync, retry: No,
        "a schema step or a prepared transaction does something that it may not, or gives another schema than at \
         its source",
        "no node writes such a step: find out who wrote to the database it came from";
    STOP_INCOMPLETE, area: Replication, retry: No,
        "a node has stopped with acknowledged writes that it could not flush or publish",
        "keep the data directory, fix the cause, and start this node again";
    STORAGE_FAILED, area: Machine, retry: Yes,
        "the storage failed, and this node is about to stop",
        "nothing of this was done; restart the node, or send it to another one";
    STREAMS_FULL, area: Requests, retry: Yes,
        "this connection, database or node has too many open streams",
        "close streams that are not needed, and try again";
    STREAM_BUSY, area: Requests, retry: Yes,
        "another request uses this baton now",
        "wait for its answer: it carries the next baton";
    STREAM_EXISTS, area: Requests, retry: No,
        "a stream with this id is open already",
        "use another id, or close it first";
    STREAM_EXPIRED, area: Requests, retry: No,
        "the stream's session has ended: it expired or lost its writer, its baton was used, or a load balancer sent the request to another node",
        "what it had not committed was rolled back; send ROLLBACK in a transaction, and otherwise begin again without a baton";
    STREAM_NEEDED, area: Requests, retry: Yes,
        "a rename or rebuild needs the writers' queue, which is unavailable",
        "nothing was renamed; repeat it when `syncline status` shows the queue as connected";
    STREAM_UNKNOWN, area: Requests, retry: No,
        "no stream with this id is open",
        "open the stream first, and check that opening it succeeded";
    SYNC_FINISHED, area: Sync, retry: No,
        "`sync --finish` has cut over from A to B, so another sync would undo the application's writes in B",
        "remove the sync; after a rehearsal, run `syncline sync A B --undo-finish` once";
    SYNC_NOT_TRUSTED, area: Sync, retry: Unknown,
        "the storage failed during this write",
        "restart the node, then ask with the receipt or repeat the write";
    SYNC_REPLACED, area: Sync, retry: No,
        "another `sync --log` with the same databases and tables has taken over",
        "run only one of them";
    SYNC_REVERSED, area: Sync, retry: No,
        "A is a copy of B, so this sync would overwrite the original",
        "name the original first; to change the direction, run the sync once with --yes, and without --follow or --log";
    TABLES_LEFT_OUT, area: Backing, retry: No,
        "some tables cannot be adopted, so nothing was changed",
        "leave them out with --exclude";
    TABLE_ADOPTED, area: Backing, retry: No,
        "overwriting an adopted table would recreate it, without its defaults, CHECKs, foreign keys and triggers",
        "change the rows back in PostgreSQL, or take them as they are (`verify --adopt`); after a restore, `resolve \
         --keep backing`, then `held replay`";
    TABLE_NOT_FOUND, area: Sync, retry: No,
        "there is no such table",
        ".tables lists them";
    TABLE_PAUSED, area: Sync, retry: No,
        "a table is not synced, because it refers to a paused table",
        "remove the cause that paused the other table; both tables then resume";
    TABLE_UNSUPPORTED, area: Backing, retry: No,
        "the table has more columns than PostgreSQL is sure to hold",
        "split the table";
    TARGET_CHANGED, area: Sync, retry: Yes,
        "B was restored, replaced or written by another sync while `sync --log` was running",
        "the sync reconnects and repairs B; if this repeats, stop the other sync";
    TEMP_OBJECT_LEFT, area: Sql, retry: No,
        "the transaction cannot commit while it has a TEMP table, index, view or trigger",
        "drop that object and commit again, or roll back";
    TERMINAL, area: Commands, retry: No,
        "the terminal cannot be used",
        "see the message";
    TEXT_NOT_UTF8, area: Sql, retry: No,
        "a text value is not valid UTF-8",
        "store bytes as a BLOB: bind them as a blob, or CAST(x AS BLOB)";
    THREAD_FAILED, area: Machine, retry: Yes,
        "no thread can be started",
        "raise the number of processes that this user may have (ulimit -u, TasksMax)";
    TLS_FILES, area: Security, retry: No,
        "the certificate or its key cannot be used",
        "tls.cert names the certificate chain and tls.key its private key, both in PEM";
    TOKENS_FILE, area: Security, retry: No,
        "the tokens file is not configured, cannot be read or written, or has a malformed line",
        "correct the file, or run the command as a user who may write it";
    TOKEN_EXISTS, area: Security, retry: Yes,
        "a token with this name exists already",
        "choose another name, or revoke that one first";
    TOKEN_EXPIRED, area: Security, retry: No,
        "the new token's expiry is in the past",
        "give a time in the future, such as 30d";
    TOKEN_NAME_INVALID, area: Security, retry: No,
        "the token's name is malformed",
        "use letters, digits, `_`, `-` and `.`";
    TOKEN_UNKNOWN, area: Security, retry: No,
        "there is no such token",
        "`syncline token list` shows them";
    TOO_FEW_MEMBERS, area: Replication, retry: No,
        "too few members or voters are ready, or would be left",
        "start or add a node first, or lower the level with `syncline cluster set`";
    TOO_MANY_DELETES, area: Sync, retry: No,
        "more rows would be deleted than --max-delete allows, or another source would overwrite them; a single run writes nothing, while --follow and --log postpone these changes",
        "check A with --dry-run or `syncline diff`; if the changes are intended, approve a site's with `syncline sites --approve`, or run once with --yes and without --follow or --log, or raise --max-delete";
    TOO_MANY_HELD, area: Sync, retry: No,
        "too many rows of a table could not be written",
        "the cause probably affects the whole table: compare its definitions on both sides";
    TRANSACTION_ABORTED, area: Transactions, retry: Yes,
        "the spanning transaction was aborted",
        "nothing was written; send it again";
    TRANSACTION_BUSY, area: Transactions, retry: Yes,
        "too many transactions are reading already",
        "end transactions soon; try again in a moment";
    TRANSACTION_ENDED, area: Transactions, retry: No,
        "the statement ended the whole transaction",
        "change the request";
    TRANSACTION_INVALID, area: Transactions, retry: No,
        "a spanning transaction has a statement or condition that it cannot run",
        "correct it as the message says";
    TRANSACTION_OPEN, area: Transactions, retry: No,
        "a script or program left a transaction open, which was rolled back",
        "end it with COMMIT";
    TRANSACTION_ROLLED_BACK, area: Transactions, retry: No,
        "the transaction was rolled back after an earlier error, or with a failed write that it had seen",
        "nothing of it was written; send ROLLBACK, and begin it again";
    TRANSACTION_TIMEOUT, area: Transactions, retry: Yes,
        "the transaction was rolled back: it was idle or open for too long, or this node stopped being the writer",
        "roll back, and begin it again";
    TRANSACTION_TOO_LARGE, area: Transactions, retry: No,
        "one database's part of a spanning transaction changes more than 8 MiB",
        "split the transaction";
    TRANSACTION_UNDECIDED, area: Transactions, retry: Yes,
        "a transaction over several databases has yet to be finished here",
        "try again; `syncline status` shows which database has to decide it";
    TRANSACTION_UNKNOWN, area: Transactions, retry: No,
        "no such transaction is prepared",
        "it may have ended by itself; see `syncline status`";
    TRANSFER_EXPIRED, area: Replication, retry: Yes,
        "the snapshot transfer has expired",
        "retry; the download reuses what it has received";
    TRANSFER_FAILED, area: Replication, retry: Yes,
        "the sending node cannot write a snapshot",
        "check that node's status and free disk space";
    TRANSFER_MALFORMED, area: Replication, retry: Yes,
        "a snapshot transfer contains data that does not parse",
        "retry; if it fails again, check that both nodes run the same version";
    TRIGGERS_ENABLED, area: Sync, retry: No,
        "B's triggers would run on the rows that `sync --log` copies, and repeat what A's triggers have done",
        "disable them until the cut-over, or in MySQL drop them; if they should run, pass --allow-triggers";
    TYPE_UNSUPPORTED, area: Backing, retry: No,
        "PostgreSQL has no type that holds this column",
        "declare it INTEGER, TEXT, VARCHAR(n), BLOB, REAL, BOOLEAN, NUMERIC(p, s), DATE, TIMESTAMP, UUID or JSON";
    UNCONFIRMED_FULL, area: Replication, retry: Yes,
        "this writer has 1 GiB of writes that the stream has not confirmed",
        "bring the queue back; `syncline status` says what is wrong with it";
    UNDONE, area: Transactions, retry: No,
        "the write with this receipt was undone",
        "the database was restored from a backup, or a follower without it was promoted; `syncline held \
         list` shows what is kept";
    UNDO_IMPOSSIBLE, area: Replication, retry: No,
        "this copy cannot undo its commits that far back",
        "this copy is rebuilt from its source";
    UNREACHABLE, area: Commands, retry: Unknown,
        "the node cannot be reached",
        "is the node running, and is this its address? `syncline serve` prints it";
    UPGRADE_DROPPED, area: Requests, retry: No,
        "a WebSocket handshake arrived without its Upgrade header",
        "let the proxy in between pass on Upgrade and Connection, over HTTP/1.1. In nginx, set `proxy_http_version 1.1`, `proxy_set_header Upgrade $http_upgrade` and `proxy_set_header Connection upgrade`";
    URL_INVALID, area: Commands, retry: No,
        "this is not the address of a gateway or of a node's database",
        "write http://HOST:PORT or https://HOST[:PORT], and ?ca=FILE for certificates of your own";
    VALUE_TAKEN, area: Sync, retry: Yes,
        "another row has this unique value already",
        "change or delete that row first";
    VALUE_UNSUPPORTED, area: Backing, retry: No,
        "PostgreSQL cannot hold a value, a default or a key of this table, or a node cannot compute a default",
        "change or supply the value that the message names";
    VERSION_TOO_OLD, area: Requests, retry: No,
        "the agreed version of the protocol lacks this request",
        "offer a later one in Sec-WebSocket-Protocol";
    VERSION_UNFIT, area: Sync, retry: No,
        "a column of this type cannot be the version",
        "name an integer, timestamp or rowversion column; without one, all rows are compared";
    VERSION_UNUSABLE, area: Sync, retry: No,
        "the version column's values have no order as they are compared",
        "name a column that is a number or a timestamp on both sides, or none";
    VIRTUAL_TABLE_UNSUPPORTED, area: Backing, retry: No,
        "PostgreSQL cannot hold a virtual table",
        "keep it in a SQLite backing database, or make an ordinary table of it";
    WAL_REFUSED, area: Backing, retry: No,
        "the file cannot use a write-ahead log",
        "a SQLite backing file must be on a local disk, not on a network file system";
    WEBSOCKET_INVALID, area: Requests, retry: No,
        "the request is not a WebSocket handshake",
        "connect with a WebSocket client (version 13, over HTTP/1.1)";
    WORKING_COPY_FAILED, area: Backing, retry: Unknown,
        "the working copy could not follow the backing database",
        "restart the node to reload its working copy";
    WORK_FILE_FAILED, area: Sync, retry: Yes,
        "the list of differences cannot be kept in a temporary file",
        "free space in the directory for temporary files, or set TMPDIR to another one";
    WRITERS_DIFFER, area: Writers, retry: No,
        "this writer could not take another writer's rows",
        "if that lasts, run `syncline resolve --keep peer` at the writer whose rows you want to replace";
    WRITERS_NEED_STREAM, area: Writers, retry: No,
        "many writers need disks of their own, and a queue that gives all of them one order",
        "use a node, NATS or Kafka; SQS orders each receiver's queue by itself";
    WRITERS_REFUSED, area: Writers, retry: No,
        "many writers cannot do this: a lock, a spanning transaction, `verify --adopt`, or a schema that they cannot merge",
        "change the schema, or use a database of the preset readers, leader, quorum or relay";
    WRITER_BUSY, area: Requests, retry: Yes,
        "too many writes are waiting",
        "send fewer at once, or raise limits.queue";
    WRITER_UNAVAILABLE, area: Replication, retry: Yes,
        "the writer is unknown, cannot be reached or does not answer; for `database create --from`, it cannot confirm that the copy has every acknowledged write",
        "see whether its process runs, and can be reached from this node";
    WRITE_HELD, area: Writers, retry: No,
        "the write, or the decision about a held entry, lost a conflict with another writer; the write or the entry is held",
        "read again and decide; `syncline held` shows, replays or discards it";
    WRONG_SQLITE, area: Machine, retry: No,
        "SQLite was linked without an option that Syncline needs",
        "link the SQLite that Syncline's build.rs compiles: no other library of the program may bring one before it";
}
