//! Nodes that run from the folders.

use std::fs;
use std::io::Write;
use std::net::SocketAddr;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::support::init::{Operator, commands_in, commands_of};
use crate::support::ports::Ports;
use crate::support::tls::HttpsClient;
use crate::support::{repository, wait_until};

fn client(operator: &Operator, token: &str) -> HttpsClient {
    let token = operator.read(token).trim().to_owned();
    HttpsClient { trusted: operator.read("prod/ca.pem"), token, host: "127.0.0.1" }
}

fn served_certificate(client: &HttpsClient, node: SocketAddr) -> CertificateDer<'static> {
    let mut stream = client.connect(node);
    stream.flush().unwrap();
    stream.conn.peer_certificates().unwrap()[0].clone()
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_page_starts_a_cluster_adds_a_node_and_renews_its_certificates() {
    let ports = Ports::reserve(8);
    let nodes = [1, 3, 5, 7].map(|index| ports.address(index));
    let mut operator = Operator::new();
    let follow = |operator: &mut Operator, heading| {
        for mut line in commands_of(heading) {
            for (port, node) in [8080, 8180, 8280, 8380].iter().zip(nodes) {
                line = line.replace(&format!("127.0.0.1:{port}"), &node.to_string());
            }
            operator.follow(&line);
        }
    };
    let status = format!("syncline cluster status https://{}", nodes[0]);

    follow(&mut operator, "Start");
    operator.waits_for(&status, "all is well");
    follow(&mut operator, "Run commands");
    let web = client(&operator, "web.token");
    for node in &nodes[..3] {
        wait_until("the node takes the token", || {
            web.execute(*node, "SELECT * FROM notes").is_ok()
        });
    }
    let anonymous = HttpsClient { token: String::new(), ..web.clone() };
    assert!(anonymous.execute(nodes[0], "SELECT 1").unwrap_err().contains("AUTH_REQUIRED"));
    web.execute(nodes[2], "INSERT INTO notes VALUES ('before')").unwrap();

    follow(&mut operator, "Add a node");
    operator.waits_for(&status, ", d at ");
    wait_until("the new node has the row and the token", || {
        web.execute(nodes[3], "SELECT * FROM notes").is_ok_and(|it| it[0][0]["value"] == "before")
    });

    let old = nodes.map(|node| served_certificate(&web, node));
    follow(&mut operator, "Renew the certificates");
    for ((name, node), old) in ["a", "b", "c", "d"].iter().zip(nodes).zip(old) {
        let new = CertificateDer::from_pem_file(operator.path(&format!("prod/{name}/node.pem")));
        let new = new.unwrap();
        assert_ne!(new, old);
        wait_until("the node serves the new one", || served_certificate(&web, node) == new);
    }
    operator.waits_for(&status, "all is well");
    web.execute(nodes[3], "INSERT INTO notes VALUES ('after')").unwrap();

    operator.succeeds("syncline token revoke web");
    for node in nodes {
        wait_until("the token is refused", || {
            web.execute(node, "SELECT 1").is_err_and(|it| it.contains("AUTH_"))
        });
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_page_on_tenants_works_on_a_cluster_from_init() {
    let ports = Ports::reserve(6);
    let [a, b, c] = [1, 3, 5].map(|index| format!("https://{}", ports.address(index)));
    let mut operator = Operator::new();
    operator.succeeds(&format!("syncline init --out prod --node a={a} b={b} c={c}"));
    ["a", "b", "c"]
        .iter()
        .for_each(|node| operator.serve(&format!("syncline serve -c prod/{node}")));
    operator.follow("export SYNCLINE_DIR=$PWD/prod");
    operator.follow(&format!("syncline cluster status {a}"));

    // The cluster takes the place of the page's single node.
    let commands = commands_in(&fs::read_to_string(repository("docs/setups/tenants.md")).unwrap());
    for line in commands.iter().filter(|line| !line.starts_with("syncline serve")) {
        operator.follow(
            &line.replace("http://127.0.0.1:8079", &b).replace("http://127.0.0.1:8080", &c),
        );
    }
    operator.succeeds(&format!("syncline shell {a}/tenant_2 -c 'SELECT * FROM notes'"));
}

#[test]
fn folders_that_were_moved_serve_from_any_working_directory() {
    // Adjacent client ports leave no room for an admin port between them.
    let ports = Ports::reserve(6);
    let [a, b, c] = [3, 4, 5].map(|index| ports.port(index));
    let mut operator = Operator::new();
    operator.succeeds(&format!(
        "syncline init --out prod --node a=https://localhost:{a} b=https://127.0.0.1:{b} c=https://127.0.0.1:{c}"
    ));
    operator.succeeds("mkdir other && mv prod/a prod/b prod/c other && mv prod 'my cluster'");
    operator.serve("cd other/a && syncline serve");
    operator.serve("syncline serve --config other/b/syncline.toml");
    operator.serve("cd other/a && syncline serve -c ../c");

    operator.follow("export SYNCLINE_DIR='my cluster'");
    for url in [format!("localhost:{a}"), format!("127.0.0.1:{b}"), format!("127.0.0.1:{c}")] {
        operator.follow(&format!("syncline cluster status https://{url}"));
    }
    for node in ["a", "b", "c"] {
        assert!(operator.path(&format!("other/{node}/data/node-id")).exists(), "{node}");
    }
}

#[test]
fn the_printed_commands_start_the_nodes() {
    let ports = Ports::reserve(2);
    let mut operator = Operator::new();
    let url = format!("https://{}", ports.address(1));
    let printed = operator.succeeds(&format!("syncline init --node a={url} --out \"it's here\""));
    let (_, next) = printed.split_once("Next:\n").unwrap();
    let [serve, export, status] = next.lines().map(str::trim).collect::<Vec<_>>()[..] else {
        panic!("{printed}")
    };
    operator.follow(serve);
    operator.follow(export);
    operator.waits_for(status, "main");
}

/// The replica is started as in the README. It must not need the operator's token.
#[test]
fn a_replica_follows_a_single_node_with_the_folder_alone() {
    let ports = Ports::reserve(4);
    let [node, listen, admin] = [1, 2, 3].map(|index| ports.address(index));
    let mut operator = Operator::new();
    operator.succeeds(&format!("syncline init --node a=https://{node} --out prod"));
    operator.serve("syncline serve -c prod/a");
    operator.follow("export SYNCLINE_DIR=prod");
    operator.waits_for(&format!("syncline health https://{node} --role writer"), "ok");
    let rows = "CREATE TABLE users (name); INSERT INTO users VALUES ('Ada')";
    operator.succeeds(&format!("syncline shell https://{node} -c \"{rows}\""));

    operator.succeeds("rm prod/admin.token");
    operator.serve(&format!(
        "syncline serve --follow https://{node} --data-dir b --listen {listen} --admin-listen {admin}"
    ));
    operator.waits_for(&format!("syncline shell http://{listen} -c 'SELECT * FROM users'"), "Ada");
    // The replica does not lend its token to its clients.
    let (exit, said) =
        operator.run(&format!("syncline shell http://{listen} -c 'DELETE FROM users'"));
    assert!(exit != 0 && said.contains("AUTH_REQUIRED"), "{said}");
}

#[test]
fn only_the_paths_in_the_file_start_from_its_folder() {
    let operator = Operator::new();
    operator.succeeds("syncline init --node a=https://a --out prod");
    let more = "[backup]\nto = 'backups'\n[databases.main.backup]\nto = 's3://bucket/main'\n";
    let config = operator.read("prod/a/syncline.toml") + more;
    std::fs::write(operator.path("prod/a/syncline.toml"), config).unwrap();
    let shown = operator.succeeds("SYNCLINE__NODE__DATA_DIR=here syncline config show -c prod/a");
    for part in ["/prod/a/backups\"", "to = \"s3://bucket/main\"", "data_dir = \"here\""] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
}

#[test]
fn another_configuration_in_the_working_directory_counts_only_when_it_is_named() {
    let operator = Operator::new();
    let config = "[node]\nname = 'unrelated'\ndata_dir = 'here'\n";
    std::fs::write(operator.path("syncline.toml"), config).unwrap();
    assert!(!operator.succeeds("syncline config show").contains("unrelated"));
    assert!(operator.succeeds("syncline config show -c .").contains("data_dir = \"here\""));

    // One of `init` with a typing error must not give a node without tokens.
    std::fs::write(operator.path("syncline.toml"), "[node\nrelative_to = 'file'").unwrap();
    operator.is_refused("syncline config check", "CONFIG_SYNTAX");
    std::fs::write(operator.path("syncline.toml"), "[node]\nrelative_to = 'files'").unwrap();
    operator.is_refused("syncline config check", "CONFIG_INVALID");
}
