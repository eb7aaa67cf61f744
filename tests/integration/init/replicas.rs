//! Read replicas from `init --add --replica`, and `serve --copy-file`.

use rusqlite::{Connection, OpenFlags};

use crate::support::init::Operator;
use crate::support::ports::Ports;
use crate::support::wait_until;

const THREE: &str = "--node a=https://db1:8080 b=https://db2:8080 c=https://db3:8080";
const ADD: &str = "syncline init --add --replica --out prod --node";

fn config(operator: &Operator, node: &str) -> toml::Table {
    operator.read(&format!("prod/{node}/syncline.toml")).parse().unwrap()
}

fn append(operator: &Operator, file: &str, text: &str) {
    std::fs::write(operator.path(file), operator.read(file) + text).unwrap();
}

/// Reads the file with plain SQLite.
fn wait_for_notes(operator: &Operator, file: &str, expected: &str) {
    wait_until(&format!("{file} has {expected}"), || {
        let found =
            Connection::open_with_flags(operator.path(file), OpenFlags::SQLITE_OPEN_READ_ONLY)
                .and_then(|file| {
                    file.query_row("SELECT group_concat(text) FROM notes", [], |row| row.get(0))
                });
        found.is_ok_and(|notes: String| notes == expected)
    });
}

/// The node is not restarted, and nobody edits a file.
#[test]
fn a_single_node_gets_a_replica_with_a_copy_file() {
    let ports = Ports::reserve(4);
    let [node, replica] = [1, 3].map(|index| format!("https://{}", ports.address(index)));
    let mut operator = Operator::new();
    operator.succeeds(&format!("syncline init --out prod --node main={node}"));
    operator.serve("syncline serve -c prod/main");
    operator.follow("export SYNCLINE_DIR=$PWD/prod");
    operator.waits_for(&format!("syncline health {node} --role writer"), "ok");
    operator.succeeds(
        "syncline shell -c \"CREATE TABLE notes (text); INSERT INTO notes VALUES ('a')\"",
    );

    let printed = operator.succeeds(&format!("{ADD} analyst={replica}"));
    operator.serve("syncline serve -c prod/analyst --copy-file app.db");
    operator.waits_for(printed.lines().last().unwrap(), "follower");
    wait_for_notes(&operator, "app.db", "a");
    operator.succeeds(&format!("syncline shell {replica} -c \"INSERT INTO notes VALUES ('b')\""));
    wait_for_notes(&operator, "app.db", "a,b");

    // A command without a URL is not meant for the replica, although its name comes first.
    assert!(operator.succeeds("syncline status").starts_with("node main"));
    let (exit, said) = operator
        .run(&format!("SYNCLINE_TOKEN=wrong syncline shell {replica} -c 'SELECT * FROM notes'"));
    assert!(exit != 0 && said.contains("AUTH_"), "{said}");
}

/// The replica starts while the first node that it lists leads, and that node is then killed.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_replica_has_no_vote_and_goes_on_after_a_failover() {
    let ports = Ports::reserve(8);
    let [a, b, c, r] = [1, 3, 5, 7].map(|index| format!("https://{}", ports.address(index)));
    let mut operator = Operator::new();
    operator.succeeds(&format!("syncline init --out prod --node a={a} b={b} c={c}"));
    for node in ["a", "b", "c"] {
        operator.serve(&format!("syncline serve -c prod/{node}"));
    }
    operator.follow("export SYNCLINE_DIR=$PWD/prod");
    operator.follow(&format!("syncline cluster status {a}"));
    operator.waits_for(&format!("syncline promote {a}"), "a is the leader");
    let write = |operator: &Operator, url: &str, text: &str| {
        let sql = format!(
            "CREATE TABLE IF NOT EXISTS notes (text PRIMARY KEY); REPLACE INTO notes VALUES ('{text}')"
        );
        operator.waits_for(&format!("syncline shell {url} -c \"{sql}\""), "1 row changed");
    };
    write(&operator, &a, "a");

    operator.succeeds(&format!("{ADD} reports={r}"));
    operator.serve("syncline serve -c prod/reports --copy-file app.db");
    wait_for_notes(&operator, "app.db", "a");
    let cluster = operator.waits_for(&format!("syncline cluster status {b}"), "all is well");
    assert!(!cluster.contains("reports"), "{cluster}");

    operator.kill_first();
    write(&operator, &r, "b");
    wait_for_notes(&operator, "app.db", "a,b");
    operator.waits_for(&format!("syncline health {r} --role reader"), "ok");
}

#[test]
fn a_replica_follows_each_database_of_the_cluster_and_gets_no_secret_of_theirs() {
    let operator = Operator::new();
    operator
        .succeeds(&format!("syncline init --out prod {THREE} --mirror app.db --mirror jobs.db"));
    let more = "max_size = '1GiB'\n[databases.own]\npreset = 'readers'\n[limits]\nstatement = '1m'\n\
        [backup]\nto = 'backups'\nkey_file = 'backup.key'\n";
    append(&operator, "prod/a/syncline.toml", more);
    operator.succeeds("printf '%064d' 7 > prod/a/backup.key");
    let printed = operator.succeeds(&format!("{ADD} r=https://reports:8080"));
    assert!(printed.contains("syncline serve -c r "), "{printed}");

    let follow = "follow = ['https://db1:8080', 'https://db2:8080', 'https://db3:8080']";
    let expected = format!("[main]\ndefault = true\n{follow}\n[jobs]\nmax_size = '1GiB'\n{follow}");
    let replica = config(&operator, "r");
    assert_eq!(replica["databases"].as_table(), Some(&expected.parse().unwrap()));
    assert_eq!(Vec::from_iter(replica.keys()), ["auth", "databases", "limits", "node", "tls"]);
    assert!(!operator.path("prod/r/backup.key").exists());
    operator.succeeds("syncline config check -c prod/r");
}

#[test]
fn later_nodes_neither_join_nor_follow_a_replica() {
    let operator = Operator::new();
    operator.succeeds(&format!("syncline init --out prod {THREE}"));
    // Its name comes first in the list.
    operator.succeeds(&format!("{ADD} 0=https://reports:8080"));
    operator.succeeds("syncline init --add --out prod --node d=https://db4:8080");
    operator.succeeds(&format!("{ADD} s=https://analyst:8080"));

    assert_eq!(config(&operator, "d")["databases"], config(&operator, "a")["databases"]);
    for node in ["d", "s"] {
        assert!(!operator.read(&format!("prod/{node}/syncline.toml")).contains("reports"));
    }
    assert_eq!(config(&operator, "s")["databases"]["main"]["follow"].as_array().unwrap().len(), 4);

    // It gets new tokens and certificates like any node.
    let certificate = operator.read("prod/0/node.pem");
    operator.succeeds("syncline token create web --scope main:read --dir prod");
    let renewed = operator.succeeds("syncline init --renew --out prod");
    assert!(renewed.contains("syncline cluster status https://db1:8079"), "{renewed}");
    assert_ne!(operator.read("prod/0/node.pem"), certificate);
    assert!(operator.read("prod/0/tokens").contains("web"));
}

#[test]
fn a_refused_replica_changes_nothing() {
    let operator = Operator::new();
    operator.succeeds("syncline init --out prod --node a=https://db1:8080");
    operator.succeeds(&format!("{ADD} r=https://reports:8080"));
    operator.succeeds("syncline init --out pods --kubernetes shop");
    operator.succeeds(&format!("syncline init --out tenants {THREE}"));
    operator.succeeds(r"sed -i '/^.databases.main/,$d' tenants/?/syncline.toml");
    let contents = || operator.succeeds("find . -type f | sort | xargs cksum");
    let before = contents();
    for (options, expected) in [
        ("--replica --out new --node s=https://s:8080", "--replica needs --add"),
        ("--replica --out prod --node s=https://s:8080", "--replica needs --add"),
        (
            "--add --replica --out prod --node r=https://reports:8080",
            "there is a node \"r\" already",
        ),
        ("--add --replica --out prod --node s=https://reports:8080", "it is in use"),
        ("--add --replica --out prod", "add --node"),
        ("--add --replica --out new --node s=https://s:8080", "INIT_FOLDER"),
        ("--add --replica --out pods", "is for Kubernetes"),
        ("--add --replica --out tenants --node s=https://s:8080", "no database for a replica"),
        // A node and its replica are no cluster.
        ("--add --out prod --node b=https://db2:8080", "--replica adds a read replica"),
    ] {
        operator.is_refused(&format!("syncline init {options}"), expected);
    }
    assert_eq!(contents(), before);
}

#[test]
fn a_replica_is_a_further_service_under_compose() {
    let operator = Operator::new();
    operator
        .succeeds("syncline init --compose --out prod && syncline init --add --replica --out prod");
    assert!(operator.read("prod/compose.yaml").contains("./d:/var/lib/syncline"));
    assert!(operator.succeeds("syncline config check -c prod/d").contains("follower of main"));
}

#[test]
fn the_flag_copy_file_names_each_mistake_and_overwrites_nothing() {
    let ports = Ports::reserve(6);
    let serve = |name: &str, index| {
        let (listen, admin) = (ports.address(index), ports.address(index - 1));
        format!("syncline serve --data-dir {name} --listen {listen} --admin-listen {admin}")
    };
    let (leader, follower) = (format!("http://{}", ports.address(1)), serve("b", 3));
    let mut operator = Operator::new();
    std::fs::write(operator.path("a.toml"), "[databases.crm]\n[databases.shop]\n").unwrap();
    operator.serve(&format!("{} -c a.toml", serve("a", 1)));
    operator.waits_for(&format!("syncline health {leader}/shop --role writer"), "ok");
    let rows = "CREATE TABLE notes (text); INSERT INTO notes VALUES ('a')";
    operator.succeeds(&format!("syncline shell {leader}/shop -c \"{rows}\""));

    operator.is_refused(&format!("{follower} --copy-file app.db"), "add --follow URL");
    operator.is_refused(&format!("{follower} -c a.toml --copy-file app.db"), "has crm, shop");
    let follow = format!("--follow {leader}/shop --copy-file");
    Connection::open(operator.path("mine.db")).unwrap().execute_batch(rows).unwrap();
    let mine = operator.succeeds("cksum mine.db*");
    operator.is_refused(&format!("{follower} {follow} mine.db"), "is not this node's copy");
    operator.is_refused(&format!("{follower} {follow} missing/app.db"), "create the folder");
    operator.is_refused(&format!("{follower} {follow} {leader}/crm"), "PATH_AMBIGUOUS");
    assert_eq!(operator.succeeds("cksum mine.db*"), mine);

    // The leader has no `main`. The corrected command works with the same data directory.
    let mut mistaken = Operator::new();
    let here = format!("cd {} &&", operator.path("").display());
    mistaken.serve(&format!("{here} {follower} --follow {leader} --copy-file app.db"));
    mistaken.waits_for("cat log", "--follow URL/NAME");
    drop(mistaken);
    assert!(!operator.path("app.db").exists());
    operator.serve(&format!("{follower} {follow} app.db"));
    wait_for_notes(&operator, "app.db", "a");
    operator.is_refused(&format!("{} {follow} app.db", serve("c", 5)), "is not this node's copy");
}
