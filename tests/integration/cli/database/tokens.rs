//! Tokens whose scope is a prefix of names.

use super::{assert_has, finish, objects, program};
use crate::support::process::{Node, request};
use crate::support::program::command;
use crate::support::wait_until;

#[test]
fn a_prefix_lets_a_token_manage_those_names_and_no_others() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("tokens");
    let token = |name: &str, scope: &str| {
        let mut create = command(&["token", "create", name, "--scope", scope, "--file"]);
        let printed = create.arg(&file).output().unwrap().stdout;
        String::from_utf8(printed).unwrap().trim().to_owned()
    };
    let operator = token("operator", "*:admin");
    let signup = token("signup", "tenant_*:admin");
    let application = token("application", "tenant_*:write");
    let auth = format!("[auth]\nmode = \"tokens\"\ntokens_file = {file:?}\n");
    let mut node = Node::new(dir.path(), "n0", &auth);
    node.start();
    wait_until("it listens", || request(node.admin, "GET", "/health", "").is_ok());
    let run = |token: &str, line: &str, more: &[&str]| {
        let mut command = program(&node, line, more);
        command.env("SYNCLINE_TOKEN", token);
        finish(command)
    };
    wait_until("it is ready", || run(&operator, "health CLIENTS --role writer", &[]).0 == 0);

    assert_eq!(run(&operator, "database create ADMIN billing", &[]).0, 0);
    assert_eq!(run(&signup, "database create ADMIN tenant_1", &[]).0, 0);
    let migrated = run(&signup, "database run ADMIN --all", &["CREATE TABLE t (n)"]);
    assert_has(&migrated.1, "on 1 database: 1 applied");
    assert_eq!(run(&application, "shell CLIENTS/tenant_1 -c", &["INSERT INTO t VALUES (1)"]).0, 0);
    let listed = objects(&run(&application, "database list ADMIN --json", &[]).1);
    assert_eq!(listed.iter().map(|it| &it["name"]).collect::<Vec<_>>(), ["tenant_1"]);

    for (token, line) in [
        (&signup, "database create ADMIN other"),
        (&signup, "database create ADMIN tenant_2 --from billing"),
        (&signup, "database drop ADMIN billing --yes"),
        (&application, "database drop ADMIN tenant_1 --yes"),
        (&application, "database run ADMIN --all ANALYZE"),
        (&application, "shell CLIENTS/billing -c VALUES(1)"),
    ] {
        let (exit, text) = run(token, line, &[]);
        assert!(exit != 0 && text.contains("AUTH_SCOPE"), "{line}: {text}");
    }
}

/// A customer leaves, and another one gets the name. The first one's token must not open the second one's rows.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_token_with_an_exact_name_follows_its_tenant_and_not_the_name() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("tokens");
    let token = |name: &str, scope: &str| {
        let mut create = command(&["token", "create", name, "--scope", scope, "--file"]);
        String::from_utf8(create.arg(&file).output().unwrap().stdout).unwrap().trim().to_owned()
    };
    let operator = token("operator", "*:admin");
    let (first, prefix) = (token("first", "acme:admin"), token("prefix", "ac*:read"));
    let place = dir.path().join("place");
    let auth =
        format!("[auth]\nmode = \"tokens\"\ntokens_file = {file:?}\n[backup]\nto = {place:?}\n");
    let mut node = Node::new(dir.path(), "n0", &auth);
    let run = |node: &Node, token: &str, line: &str| {
        let mut command = program(node, line, &[]);
        command.env("SYNCLINE_TOKEN", token);
        finish(command)
    };
    let start = |node: &mut Node| {
        node.start();
        wait_until("it is ready", || run(node, &operator, "health CLIENTS --role writer").0 == 0);
    };
    let operate = |node: &Node, line: &str| {
        let (exit, text) = run(node, &operator, line);
        assert_eq!(exit, 0, "{line}: {text}");
    };
    let read = "shell CLIENTS/acme -c VALUES(1)";
    let export = dir.path().join("acme.db").display().to_string();
    start(&mut node);

    operate(&node, "database create ADMIN acme");
    operate(&node, "shell CLIENTS/acme -c CREATE/**/TABLE/**/t(n)");
    operate(&node, &format!("export CLIENTS/acme --to {export}"));
    operate(&node, "database drop ADMIN acme --yes");
    operate(&node, "database undrop ADMIN acme");
    assert_eq!(run(&node, &first, read).0, 0, "it is the same tenant");
    operate(&node, "database drop ADMIN acme --yes");
    operate(&node, "database purge ADMIN acme --yes");
    let mut folders =
        std::fs::read_dir(&place).unwrap().map(|it| it.unwrap().path().display().to_string());
    let own_backup = folders.find(|it| it.contains("/acme.")).unwrap();
    operate(&node, &format!("database create ADMIN acme --from-backup {own_backup}"));
    assert_eq!(run(&node, &first, read).0, 0, "the tenant is back");

    operate(&node, "database drop ADMIN acme --yes");
    operate(&node, "database purge ADMIN acme --yes");
    operate(&node, &format!("database create ADMIN acme --from-backup {export}"));
    assert_has(&run(&node, &first, read).1, "AUTH_SCOPE");

    operate(&node, "database drop ADMIN acme --yes");
    operate(&node, "database purge ADMIN acme --yes");
    let second = token("second", "acme:read");
    node.stop();
    start(&mut node);
    operate(&node, "database create ADMIN acme");
    node.stop();
    start(&mut node);
    for line in [read, "database drop ADMIN acme --yes"] {
        assert_has(&run(&node, &first, line).1, "AUTH_SCOPE");
    }
    assert_eq!([&second, &prefix].map(|token| run(&node, token, read).0), [0, 0]);
}
