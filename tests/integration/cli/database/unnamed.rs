//! SQL that names no database. Stock clients send it for `http://host/acme`, so tenants must not meet in `main`.

use serde_json::json;

use super::{Single, assert_has, expect, program, sql};
use crate::support::client::{run, run_on};
use crate::support::process::{Node, answer, ask, request};
use crate::support::socket::Socket;
use crate::support::terminal::Terminal;
use crate::support::voters::{QUORUM, Voters};
use crate::support::wait_until;

const WARNING: &str = "refuse SQL whose URL names no database";
const INSERT: &str = "INSERT INTO t VALUES (1)";

/// A node whose only database is the default one, although its configuration does not say so.
fn with_implied_default() -> Single {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::new(dir.path(), "n0", "");
    let file = node.folder().join("syncline.toml");
    let config = std::fs::read_to_string(&file).unwrap();
    std::fs::write(file, config.replace("default = true\n", "")).unwrap();
    node.start();
    node.wait_ready();
    Single { node, dir }
}

#[track_caller]
fn assert_refused(node: &Node) {
    let statement = json!({"sql": INSERT});
    let batch = json!({"batch": {"steps": [{"stmt": statement}]}});
    for (path, body) in [
        ("/v2/pipeline", json!({"requests": [{"type": "execute", "stmt": statement}]})),
        ("/v3/cursor", batch.clone()),
        ("/v1/batch", batch),
        ("/v1/execute", json!({"stmt": statement})),
        ("/", json!({"statements": [INSERT]})),
    ] {
        let (_, answer) = request(node.listen, "POST", path, &body.to_string()).unwrap();
        assert_has(&answer, "DATABASE_MISSING");
        assert_has(&answer, "/main/");
    }
}

#[tokio::test]
async fn it_is_refused_while_tenants_exist_except_from_our_own_clients() {
    let Single { node, .. } = &mut with_implied_default();
    run(node.listen, "CREATE TABLE t (n)", &[]).unwrap();
    assert_has(&expect(0, node, "database create ADMIN acme", &[]), WARNING);
    assert!(!expect(0, node, "database create ADMIN globex", &[]).contains(WARNING));
    assert_refused(node);
    let address = node.listen.to_string();
    assert!(Socket::connect(&address, "/", "hrana3", None).await.is_err());
    assert!(Socket::connect(&address, "/main", "hrana3", None).await.is_ok());

    node.kill();
    node.start();
    node.wait_ready();
    assert_refused(node);
    run_on(node.listen, "main", INSERT, &[]).unwrap();
    expect(0, node, "shell CLIENTS -c", &[INSERT]);
    assert_eq!(sql(node, "main", "SELECT count(*) FROM t"), "2");

    expect(0, node, "database drop ADMIN acme --yes", &[]);
    expect(0, node, "database drop ADMIN globex --yes", &[]);
    assert_refused(node);
    expect(0, node, "database purge ADMIN acme --yes", &[]);
    expect(0, node, "database purge ADMIN globex --yes", &[]);
    run(node.listen, INSERT, &[]).unwrap();
}

/// A member on a new disk took its empty register for a cluster without tenants, and passed their writes to `main`.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_member_that_starts_learns_of_the_tenants_first() {
    let mut voters = Voters::configured(&[QUORUM; 3]).with_faults().started().with_table();
    voters.operate(0, "database create URL acme --yes");
    voters.kill(2);
    let folder = voters.group.nodes[2].folder();
    let config = std::fs::read(folder.join("syncline.toml")).unwrap();
    std::fs::remove_dir_all(folder).unwrap();
    std::fs::create_dir(folder).unwrap();
    std::fs::write(folder.join("syncline.toml"), config).unwrap();
    voters.cut(|from, to| from == 2 || to == 2);
    voters.start(2);
    let address = voters.group.nodes[2].listen;
    let body = json!({"statements": [INSERT]}).to_string();
    let mut waiting = Vec::new();
    for _ in 0..3 {
        waiting.push(ask(address, "POST", "/", &body).unwrap());
    }
    voters.cut(|_, _| false);
    for stream in waiting {
        assert_has(&answer(stream).unwrap().1, "the request names no database");
    }
    wait_until("it knows", || {
        run(address, INSERT, &[]).is_err_and(|it| it.contains("DATABASE_MISSING"))
    });
}

#[test]
fn a_default_that_is_written_out_stays() {
    let Single { node, .. } = &Single::start("");
    assert!(!expect(0, node, "database create ADMIN acme", &[]).contains(WARNING));
    run(node.listen, "CREATE TABLE t (n)", &[]).unwrap();
}

#[test]
fn the_first_tenant_is_asked_for_at_a_terminal() {
    let Single { node, .. } = &with_implied_default();
    for (answer, exit, listing_exit) in [("no\n", 1, 2), ("yes\n", 0, 0)] {
        let mut terminal = Terminal::start(program(node, "database create ADMIN acme", &[]));
        terminal.shows(WARNING);
        terminal.shows("Create acme?");
        terminal.types(answer);
        assert_eq!(terminal.ends().code(), Some(exit));
        expect(listing_exit, node, "database list ADMIN acme", &[]);
    }
    let mut second = Terminal::start(program(node, "database create ADMIN globex", &[]));
    assert!(second.ends().success());
}
