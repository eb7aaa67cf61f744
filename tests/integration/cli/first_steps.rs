//! What a newcomer meets: commands without an address, the wrong port, and a configuration that is not read.

use std::fs;

use serde_json::json;

use super::import::{node, said};
use crate::support::init::Operator;
use crate::support::peers::Site;
use crate::support::ports::Ports;
use crate::support::process::{execute, request};
use crate::support::program::{command, exit_and_text};
use crate::support::terminal::Terminal;
use crate::support::wait_until;

#[test]
fn only_commands_that_read_find_the_local_node() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path());
    let run = |line: &str| {
        let mut program = command(&Vec::from_iter(line.split(' ')));
        program.env("SYNCLINE__NODE__LISTEN", format!("0.0.0.0:{}", node.listen.port()));
        program.env("SYNCLINE__NODE__ADMIN_LISTEN", node.admin.to_string());
        let output = program.current_dir(&dir).output().unwrap();
        (output.status.code().unwrap(), said(&output))
    };
    let without_scheme = format!("shell localhost:{}/main -c VALUES(7)", node.listen.port());
    for line in [
        "shell -c VALUES(7)",
        "status",
        "health",
        "verify",
        "held list",
        "database list",
        "export --to e.db",
        &without_scheme,
    ] {
        let (code, text) = run(line);
        assert_eq!(code, 0, "{line}: {text}");
    }

    for line in [
        "verify --repair",
        "verify --adopt",
        "promote",
        "resolve --keep node",
        "import --sqlite e.db",
    ] {
        let (code, text) = run(line);
        assert!(code == 2 && text.contains("required arguments"), "{line}: {text}");
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_folder_of_init_leads_to_a_running_node_and_an_unformed_cluster_says_so() {
    let mut operator = Operator::new();
    let ports = Ports::reserve(6);
    let mut init = "syncline init --out prod".to_owned();
    for (name, index) in ["a", "b", "c"].into_iter().zip(0..) {
        let (client, admin) = (ports.address(index), ports.address(index + 3).port());
        init += &format!(" --node {name}=https://{client} --admin-port {name}={admin}");
    }
    operator.succeeds(&init);
    operator.serve("syncline serve -c prod/b");
    operator.waits_for("SYNCLINE_DIR=prod syncline health", "ok");
    operator.waits_for("cd prod && syncline status; true", "node b");
    assert!(operator.run("cd prod && syncline health").1.contains("does not answer, so this is"));
    let moved = format!("SYNCLINE__NODE__LISTEN={}", ports.address(0));
    assert_ne!(operator.run(&format!("cd prod && {moved} syncline health")).0, 0);
    assert_ne!(operator.run("cd prod/a && syncline health").0, 0);
    assert!(operator.run("cd prod/b && syncline status").1.contains("node b"));
    let alone =
        "cp -r prod/b copy && cd copy && SYNCLINE_TOKEN=$(cat ../prod/admin.token) syncline status";
    assert!(operator.run(alone).1.contains("node b"));
    let port = ports.address(1).port();
    for sql in ["SELECT 1", "CREATE TABLE t (a)"] {
        let (_, text) =
            operator.run(&format!("SYNCLINE_DIR=prod syncline shell localhost:{port} -c '{sql}'"));
        assert!(text.contains("the cluster has not formed yet"), "{text}");
    }
}

#[test]
fn the_wrong_port_names_the_right_one() {
    let site = Site::new();
    let leader = site.leader("");
    let (client, admin) = (leader.listen.to_string(), leader.admin.to_string());
    let names_client = format!("at its client address, port {}", leader.listen.port());
    let names_admin = format!("at its admin address, port {}", leader.admin.port());
    let admin_url = format!("http://{admin}");
    for (arguments, expected) in [
        (&["shell", &admin, "-c", "SELECT 1"][..], &names_client),
        (&["diff", &admin_url, &admin_url], &names_client),
        (&["status", &client], &names_admin),
    ] {
        let (code, text) = exit_and_text(arguments);
        assert!(code == 2 && text.contains(expected), "{arguments:?}: {text}");
    }
    let mut follower = site.node("f", &format!("follow = {admin_url:?}"));
    follower.start();
    wait_until("the follower logs the right port", || follower.logged().contains(&names_client));
}

#[test]
fn a_single_node_explains_what_was_asked_of_it_by_mistake() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path());
    let (_, text) = exit_and_text(&["cluster", "status", &node.admin.to_string()]);
    assert!(text.contains("this node is in no cluster"), "{text}");
    let (code, text) = exit_and_text(&["status", &format!("{}/nope", node.admin)]);
    assert!(code == 0 && text.contains("warning: the URL names the database \"nope\""), "{text}");
    assert!(!exit_and_text(&["status", &format!("{}/main", node.admin)]).1.contains("warning"));
    let body = json!({"stmt": {"sql": "SELECT ?", "args": [1]}}).to_string();
    let (status, text) = request(node.listen, "POST", "/v1/execute", &body).unwrap();
    assert!(status == 400 && text.contains("an argument lacks its type"), "{text}");

    let log = node.logged();
    let first = log.lines().next().unwrap();
    assert!(
        first.contains("with the configuration /") && first.contains("data directory /"),
        "{first}"
    );
}

#[test]
fn config_check_warns_of_a_skipped_file_and_of_a_backup_in_the_data_directory() {
    let operator = Operator::new();
    fs::write(operator.path("syncline.toml"), "not TOML").unwrap();
    for line in ["syncline config check", "syncline config show", "syncline explain"] {
        assert!(
            operator
                .succeeds(line)
                .contains("warning: syncline.toml in the working directory is not read")
        );
    }
    let check = |to: &str| {
        let variables = format!("SYNCLINE__NODE__DATA_DIR=data SYNCLINE__BACKUP__TO=$PWD/{to}");
        operator.succeeds(&format!("{variables} syncline config check"))
    };
    assert!(check("data/backups").contains("inside the data directory"));
    assert!(!check("database-backups").contains("inside the data directory"));
}

#[test]
#[ignore = "it needs enough rows to take a while: ./test --ci"]
fn long_commands_show_a_total_a_rate_and_the_time_left() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path());
    execute(node.listen, "CREATE TABLE t (id INTEGER PRIMARY KEY, a, b, c, d)", &[]).unwrap();
    for _ in 0..40 {
        let sql = "INSERT INTO t (a, b, c, d) SELECT value, 2, 3, 4 FROM generate_series(1, 20000)";
        execute(node.listen, sql, &[]).unwrap();
    }
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let (backup, file) = (path("backup"), path("restored.db"));
    assert_eq!(
        exit_and_text(&["backup", &format!("http://{}", node.listen), "--to", &backup]).0,
        0
    );
    for arguments in [
        &["verify", &node.admin.to_string()][..],
        &["backup", "verify", &backup],
        &["restore", &backup, "--to", &file],
        &["diff", &file, &path("copy.db")],
    ] {
        let mut terminal = Terminal::start(command(arguments));
        for text in [" of 800,", " s left, ", "/s"] {
            terminal.shows(text);
        }
        assert!(terminal.ends().success(), "{arguments:?}");
        if arguments[0] == "restore" {
            fs::copy(&file, path("copy.db")).unwrap();
        }
    }
}
