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
