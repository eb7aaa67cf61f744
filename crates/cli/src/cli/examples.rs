//! The end of each command's `--help`: which address the command needs, and examples.

use clap::Command;

const CLIENT: &str = "the node's client address (node.listen, port 8080 by default).";
const ADMIN: &str = "the node's admin address (node.admin_listen, port 8079 by default).";
const EITHER: &str =
    "the node's client address (port 8080 by default) or admin address (port 8079 by default).";
const SIDE: &str = "for a node, use its client address (node.listen, port 8080 by default).";
const POSTGRES: &str = "no node is contacted. Give the URL of the PostgreSQL database.";
const OFFLINE: &str = "no node is contacted.";

struct Row {
    /// The words after `syncline`.
    command: &'static str,
    address: &'static str,
    /// The purpose of each example, and its arguments.
    examples: &'static [(&'static str, &'static str)],
}

impl Row {
    fn example(&self, (purpose, arguments): &(&str, &str)) -> String {
        format!("  # {purpose}\n  syncline {} {arguments}", self.command).trim_end().to_owned()
    }
}

/// The end of the program's own help.
pub(crate) fn of_program() -> String {
    let address = "SQL goes to a node's client address (port 8080 by default), and administration to its\n\
                   admin address (port 8079 by default).";
    overview(address, |command| ["demo", "serve", "shell", "status"].contains(&command))
}

/// Adds the address and the examples to a command of the program, and to its subcommands.
pub(crate) fn add_to(command: Command) -> Command {
    let name = command.get_name().to_owned();
    append(command, &name).mut_subcommands(|subcommand| {
        let path = format!("{name} {}", subcommand.get_name());
        append(subcommand, &path)
    })
}

fn append(command: Command, path: &str) -> Command {
    let command = super::local_node::allow_missing_url(command, path);
    let is_subcommand = |other: &str| other.split(' ').next() == Some(path);
    let text = if let Some(row) = ROWS.iter().find(|row| row.command == path) {
        render(row.address, row.examples.iter().map(|example| row.example(example)))
    } else if let Some(first) = ROWS.iter().find(|row| is_subcommand(row.command)) {
        overview(first.address, is_subcommand)
    } else {
        return command;
    };
    let remark = command.get_after_help().map(|it| format!("{it}\n\n")).unwrap_or_default();
    command.after_help(format!("{remark}{text}"))
}

/// Shows the first example of each chosen command.
fn overview(address: &str, is_chosen: impl Fn(&str) -> bool) -> String {
    let rows = ROWS.iter().filter(|row| is_chosen(row.command));
    render(address, rows.map(|row| row.example(&row.examples[0])))
}

fn render(address: &str, examples: impl Iterator<Item = String>) -> String {
    format!("Address: {address}\n\nExamples:\n{}", examples.collect::<Vec<_>>().join("\n\n"))
}

const ROWS: &[Row] = &[
    Row {
        command: "demo",
        address: "starts nodes on the client ports 8080 to 8082 and the admin ports 8090 to 8092.",
        examples: &[
            ("Watch a writer and two readers", ""),
            ("Watch automatic failover, on other ports", "quorum --port 9000"),
            ("Watch an unchanged application survive the loss of its machine", "failover"),
        ],
    },
    Row {
        command: "init",
        address: "--node takes each node's client address (usually port 8080). No node is contacted.",
        examples: &[
            (
                "Set up a cluster of three nodes",
                "--out cluster --node a=https://db1:8080 b=https://db2:8080 c=https://db3:8080",
            ),
            (
                "Set up failover for an application with its own SQLite file",
                "--out cluster --mirror app.db --node a=https://m1:7080 b=https://m2:7080 c=https://m3:7080",
            ),
            (
                "Deploy to Kubernetes",
                "--out cluster --kubernetes shop --image registry.example/syncline:1",
            ),
            ("Add a read replica", "--out cluster --add --replica --node r=https://reports:8080"),
            ("Renew its certificates", "--out cluster --renew"),
        ],
    },
    Row {
        command: "serve",
        address: "listens on a client address (port 8080 by default) and an admin address (port 8079 by\n\
             default). --follow takes the other node's client address.",
        examples: &[
            ("Run a single node with the database `main`", "--data-dir data"),
            ("Run a node from a configuration file", "-c syncline.toml"),
            (
                "Replicate a node on this machine",
                "--data-dir b --follow http://127.0.0.1:8080 --listen 127.0.0.1:8180",
            ),
            (
                "Keep a copy that sqlite3 and other tools can read",
                "--data-dir b --follow http://127.0.0.1:8080 --listen 127.0.0.1:8180 --copy-file app.db",
            ),
        ],
    },
    Row {
        command: "shell",
        address: CLIENT,
        examples: &[
            ("Open an interactive SQL shell", "http://127.0.0.1:8080"),
            (
                "Print a query's result as CSV",
                "http://127.0.0.1:8080 --database shop --format csv -c 'SELECT * FROM orders'",
            ),
        ],
    },
    Row {
        command: "import",
        address: CLIENT,
        examples: &[
            (
                "Import a CSV file into a table",
                "http://127.0.0.1:8080 --csv orders.csv --table orders",
            ),
            ("Import JSON Lines", "http://127.0.0.1:8080 --jsonl events.jsonl --table events"),
            (
                "Import a whole SQLite file",
                "http://127.0.0.1:8080 --database shop --sqlite shop.db",
            ),
        ],
    },
    Row {
        command: "database create",
        address: ADMIN,
        examples: &[
            ("Create an empty database", "http://127.0.0.1:8079 tenant_1"),
            ("Create a copy of another database", "http://127.0.0.1:8079 tenant_2 --from tenant_1"),
        ],
    },
    Row {
        command: "database list",
        address: ADMIN,
        examples: &[(
            "List the databases whose names have a prefix",
            "http://127.0.0.1:8079 --prefix tenant_",
        )],
    },
    Row {
        command: "database move",
        address: ADMIN,
        examples: &[("Pin a database to three nodes", "http://127.0.0.1:8079 tenant_1 --to a,b,d")],
    },
    Row {
        command: "database drop",
        address: ADMIN,
        examples: &[(
            "Drop a database without being asked to confirm",
            "http://127.0.0.1:8079 tenant_1 --yes",
        )],
    },
    Row {
        command: "database undrop",
        address: ADMIN,
        examples: &[("Bring a dropped database back", "http://127.0.0.1:8079 tenant_1")],
    },
    Row {
        command: "database purge",
        address: ADMIN,
        examples: &[("Free the space of a dropped database", "http://127.0.0.1:8079 tenant_1")],
    },
    Row {
        command: "database run",
        address: ADMIN,
        examples: &[
            (
                "Migrate every tenant's database",
                "http://127.0.0.1:8079 --match 'tenant_*' --file migration.sql",
            ),
            (
                "Try the migration on one database first",
                "http://127.0.0.1:8079 --database tenant_1 --file migration.sql",
            ),
        ],
    },
    Row {
        command: "config check",
        address: OFFLINE,
        examples: &[("Check a file before you restart the node", "-c syncline.toml")],
    },
    Row {
        command: "config show",
        address: OFFLINE,
        examples: &[("See each setting and where it comes from", "-c syncline.toml")],
    },
    Row {
        command: "explain",
        address: OFFLINE,
        examples: &[
            ("See what a configuration guarantees", "-c syncline.toml"),
            (
                "See what a new configuration changes for one database",
                "-c new.toml --from old.toml --database shop",
            ),
        ],
    },
    Row {
        command: "token create",
        address: OFFLINE,
        examples: &[(
            "Let an application read and write one database",
            "app --scope shop:read,write --expires 90d -c syncline.toml",
        )],
    },
    Row {
        command: "token list",
        address: OFFLINE,
        examples: &[("List a node's tokens", "-c syncline.toml")],
    },
    Row {
        command: "token revoke",
        address: OFFLINE,
        examples: &[("Revoke the token named `app`", "app -c syncline.toml")],
    },
    Row {
        command: "adopt",
        address: POSTGRES,
        examples: &[
            ("Print the plan", "postgres://app@db1/shop"),
            ("Carry it out, except for one table", "postgres://app@db1/shop --exclude audit --yes"),
        ],
    },
    Row {
        command: "release",
        address: POSTGRES,
        examples: &[
            ("Print the plan", "postgres://app@db1/shop"),
            ("Carry it out", "postgres://app@db1/shop --yes"),
            (
                "Drop only the slot of a retired sync",
                "postgres://app@db1/shop --slot replica --yes",
            ),
        ],
    },
    Row {
        command: "status",
        address: ADMIN,
        examples: &[
            ("Show the local node's databases", ""),
            ("Watch one database", "http://127.0.0.1:8079 --database shop --watch"),
        ],
    },
    Row {
        command: "health",
        address: EITHER,
        examples: &[
            ("Check that the process is alive", "http://127.0.0.1:8080"),
            (
                "Check that one database accepts writes on this node",
                "http://127.0.0.1:8080 --database shop --role writer",
            ),
        ],
    },
    Row {
        command: "verify",
        address: ADMIN,
        examples: &[
            ("Check every row of a database", "http://127.0.0.1:8079 --database shop"),
            ("Check every copy of every database", "http://127.0.0.1:8079 --all"),
            (
                "Undo changes that were made outside Syncline",
                "http://127.0.0.1:8079 --database shop --repair",
            ),
        ],
    },
    Row {
        command: "cluster status",
        address: ADMIN,
        examples: &[("Show the nodes and leaders", "http://127.0.0.1:8079")],
    },
    Row {
        command: "cluster add",
        address: "URL is the admin address of a node in the cluster (port 8079 by default). NAME=URL has\n\
             the new node's client address (port 8080 by default).",
        examples: &[("Add the running node d", "http://127.0.0.1:8079 d=http://db4:8080")],
    },
    Row {
        command: "cluster remove",
        address: ADMIN,
        examples: &[("Remove the node c", "http://127.0.0.1:8079 c")],
    },
    Row {
        command: "cluster set",
        address: ADMIN,
        examples: &[
            (
                "Make writes wait for every copy",
                "http://127.0.0.1:8079 --database shop --acknowledge all",
            ),
            ("Prefer the nodes a and b as leaders", "http://127.0.0.1:8079 --prefer a,b"),
        ],
    },
    Row {
        command: "cluster drain",
        address: ADMIN,
        examples: &[(
            "Move databases off the node c before you remove it",
            "http://127.0.0.1:8079 c",
        )],
    },
    Row {
        command: "cluster recover",
        address: ADMIN,
        examples: &[
            ("Show what may be lost, and change nothing", "http://127.0.0.1:8079"),
            ("Continue with the copies that are left", "http://127.0.0.1:8079 --accept-loss"),
        ],
    },
    Row {
        command: "cluster reset",
        address: OFFLINE,
        examples: &[
            ("Clear the cluster state of a stopped node", "-c syncline.toml"),
            ("Form the cluster again without the lost node d", "-c syncline.toml --without d"),
        ],
    },
    Row {
        command: "promote",
        address: ADMIN,
        examples: &[
            ("Make this node the leader", "http://127.0.0.1:8079"),
            (
                "In a cluster, make the node b the leader of one database",
                "http://127.0.0.1:8079 --database shop --to b",
            ),
        ],
    },
    Row {
        command: "forward",
        address: SIDE,
        examples: &[(
            "Publish a database's commits to NATS",
            "http://127.0.0.1:8080 nats://127.0.0.1:4222 --database shop",
        )],
    },
    Row {
        command: "run",
        address: "no node is contacted outside a cluster, and no port is opened unless you set one.",
        examples: &[
            (
                "Run an application, and restore its file first if that is missing",
                "--mirror app.db --backup s3://backups/app -- ./server --port 8080",
            ),
            (
                "Hold each answer until the backup has its commits",
                "--mirror app.db --backup s3://backups/app --publish 80:3000 -- bin/rails server",
            ),
            ("Run one node of a cluster", "-c cluster/a --publish 80:3000 -- bin/rails server"),
        ],
    },
    Row {
        command: "backup",
        address: CLIENT,
        examples: &[
            ("Back up once to a folder", "http://127.0.0.1:8080 --to backups/main"),
            ("Back up a SQLite file once, without a node", "app.db --to backups/app"),
            (
                "Back up continuously to S3",
                "http://127.0.0.1:8080 --database shop --to s3://backups/shop --follow",
            ),
        ],
    },
    Row {
        command: "backup list",
        address: OFFLINE,
        examples: &[("Find out when a table was dropped", "backups/main --schema")],
    },
    Row {
        command: "backup keep",
        address: OFFLINE,
        examples: &[(
            "Keep production's history after a test node has written to its backup",
            "backups/main 00000002-5f0c1e7a9b3d4c68",
        )],
    },
    Row {
        command: "backup verify",
        address: OFFLINE,
        examples: &[
            ("Check that a backup can be restored", "backups/main"),
            ("Also check that it has a recent commit", "backups/main --max-age 10m"),
        ],
    },
    Row {
        command: "backup expire",
        address: OFFLINE,
        examples: &[("Keep only the last three days", "backups/main --keep-for 3d")],
    },
    Row {
        command: "restore",
        address: "--into takes a node's admin address (port 8079 by default) or its client address\n\
             (port 8080 by default). --to needs no node.",
        examples: &[
            ("Write the state of five minutes ago to a file", "backups/shop --at 5m --to shop.db"),
            (
                "Restore one table in a running database",
                "backups/shop --at 5m --into http://127.0.0.1:8079/shop --tables orders",
            ),
        ],
    },
    Row {
        command: "export",
        address: EITHER,
        examples: &[(
            "Save a database as a SQLite file",
            "http://127.0.0.1:8080 --database shop --to shop.db",
        )],
    },
    Row {
        command: "held list",
        address: ADMIN,
        examples: &[(
            "List the writes that were undone or not applied",
            "http://127.0.0.1:8079 --database shop",
        )],
    },
    Row {
        command: "held show",
        address: ADMIN,
        examples: &[
            ("Show the changes of entry 1", "http://127.0.0.1:8079 1"),
            ("Print a held transaction as SQL", "http://127.0.0.1:8079 5116180743698286 --sql"),
        ],
    },
    Row {
        command: "held replay",
        address: ADMIN,
        examples: &[
            ("Apply entry 1 again", "http://127.0.0.1:8079 1"),
            ("See which transactions can be replayed", "http://127.0.0.1:8079 --all --dry-run"),
            (
                "Replay them, with a value for a column that was added meanwhile",
                "http://127.0.0.1:8079 --all --set orders.gift=0",
            ),
        ],
    },
    Row {
        command: "held resolve",
        address: ADMIN,
        examples: &[(
            "Commit the statements of a file in place of a held transaction",
            "http://127.0.0.1:8079 5116180743698286 --sql fix.sql",
        )],
    },
    Row {
        command: "held discard",
        address: ADMIN,
        examples: &[
            ("Delete entry 1 permanently", "http://127.0.0.1:8079 1"),
            (
                "Delete a held transaction and all that build on it",
                "http://127.0.0.1:8079 5116180743698286 --dependents",
            ),
        ],
    },
    Row {
        command: "conflicts list",
        address: ADMIN,
        examples: &[(
            "List the columns that have conflicting values",
            "http://127.0.0.1:8079 --database shop",
        )],
    },
    Row {
        command: "conflicts show",
        address: ADMIN,
        examples: &[("Show each writer's value", "http://127.0.0.1:8079 4711")],
    },
    Row {
        command: "conflicts resolve",
        address: ADMIN,
        examples: &[
            ("Keep the value of the writer a", "http://127.0.0.1:8079 4711 --take a"),
            ("Set a new value", "http://127.0.0.1:8079 4711 --value shipped"),
        ],
    },
    Row {
        command: "resolve",
        address: ADMIN,
        examples: &[
            ("Accept a backing database that you restored", "http://127.0.0.1:8079 --keep backing"),
            (
                "Follow the other node's history",
                "http://127.0.0.1:8079 --database shop --keep peer",
            ),
        ],
    },
    Row {
        command: "lock",
        address: CLIENT,
        examples: &[
            (
                "Run a job unless another machine is running it",
                "http://127.0.0.1:8080 nightly -- ./report.sh",
            ),
            (
                "Wait up to five minutes for the lock",
                "http://127.0.0.1:8080 migration --database shop --wait 5m -- ./migrate.sh",
            ),
        ],
    },
    Row {
        command: "compact",
        address: ADMIN,
        examples: &[("Get space back after large deletes", "http://127.0.0.1:8079")],
    },
    Row {
        command: "dismiss",
        address: ADMIN,
        examples: &[(
            "Keep a tenant at fewer copies than the template has",
            "http://127.0.0.1:8079 few-copies --database archive",
        )],
    },
    Row {
        command: "end lock",
        address: ADMIN,
        examples: &[("Release a lock whose holder hangs", "http://127.0.0.1:8079 nightly")],
    },
    Row {
        command: "end transaction",
        address: ADMIN,
        examples: &[(
            "Roll back a transaction whose deciding database is lost",
            "http://127.0.0.1:8079 42 --database shop --abort",
        )],
    },
    Row {
        command: "diff",
        address: SIDE,
        examples: &[
            ("Compare two SQLite files", "a.db b.db"),
            (
                "Compare one table of a node with PostgreSQL",
                "http://127.0.0.1:8080/shop postgres://app@db1/shop --tables orders",
            ),
        ],
    },
    Row {
        command: "sync",
        address: SIDE,
        examples: &[
            ("See what would change in b.db", "a.db b.db --dry-run"),
            (
                "Keep a SQLite copy of a PostgreSQL database up to date",
                "postgres://app@db1/shop shop.db --create --follow",
            ),
            (
                "Follow MySQL by its log; add --finish to cut over",
                "mysql://app@db1/shop postgres://app@db2/shop --create --log",
            ),
        ],
    },
    Row {
        command: "sites",
        address: "no node is contacted. Give the central database, or the URL of its gateway.",
        examples: &[
            ("Check that every site has synced within ten minutes", "central.db --max-age 10m"),
            (
                "Approve the deletes that a site waits with",
                "central.db --site site=north --approve",
            ),
            ("Let a site move to another machine", "central.db --site site=north --release"),
            (
                "Retire a site and delete its rows",
                "central.db --site site=north --forget --delete-rows",
            ),
        ],
    },
    Row {
        command: "gateway",
        address: "listens on a client address (port 8080 by default), which you give to `diff` or `sync`.",
        examples: &[(
            "Serve a SQLite file for reading",
            "shop.db --listen 127.0.0.1:9000 --read-only",
        )],
    },
];
