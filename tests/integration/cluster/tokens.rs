//! Nodes of one cluster with different tokens files.

use std::fs;
use std::path::Path;

use syncline_api::{Entry, Grants, TokenFile, hash_of};

use crate::support::program::command;
use crate::support::voters::{QUORUM, Voters};
use crate::support::wait_until;

/// The token is its name.
fn add(file: &Path, name: &str) {
    let grants = Grants::parse("*:admin").unwrap();
    let entry = Entry { name: name.into(), grants, hash: hash_of(name), expires: None };
    TokenFile::at(file).add(&entry).unwrap();
}

/// What the command prints at node `i`.
fn said(voters: &Voters, i: usize, token: &str, words: &[&str]) -> String {
    let mut command = command(words);
    command.arg(format!("http://{}", voters.group.nodes[i].admin)).env("SYNCLINE_TOKEN", token);
    let output = command.output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// A token is revoked in one node's file, and another is added there. The operator forgets the other two files.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_revocation_at_one_node_holds_at_all_and_a_token_that_some_lack_is_a_finding() {
    let dir = tempfile::tempdir().unwrap();
    let files = ["a", "b", "c"].map(|name| dir.path().join(name));
    let configs = files.each_ref().map(|file| {
        add(file, "operator");
        add(file, "leaver");
        format!("lease = '1s'\n{QUORUM}[auth]\nmode = 'tokens'\ntokens_file = {file:?}\nnode_token = 'operator'\n")
    });
    let mut voters = Voters::configured(&configs.each_ref().map(String::as_str));
    voters.group.nodes.iter_mut().for_each(|node| node.start());
    let cluster_status = |voters: &Voters, token| said(voters, 2, token, &["cluster", "status"]);
    wait_until("it has formed", || cluster_status(&voters, "leaver").contains("all is well"));

    let mut revoke = command(&["token", "revoke", "leaver", "--file"]);
    assert!(revoke.arg(&files[0]).status().unwrap().success());
    add(&files[0], "newcomer");
    wait_until("the new token, and only that, is a finding", || {
        cluster_status(&voters, "operator").contains("other scopes or expiry: newcomer\n")
    });
    let is_refused = |voters: &Voters, i| said(voters, i, "leaver", &["status"]).contains("AUTH_");
    for i in voters.all() {
        wait_until("the revoked token is refused", || is_refused(&voters, i));
    }
    assert!(cluster_status(&voters, "newcomer").contains("AUTH_"), "a new token does not spread");

    for file in &files[1..] {
        add(file, "newcomer");
    }
    wait_until("the finding ends", || cluster_status(&voters, "operator").contains("all is well"));

    // Nobody is left to tell the node, and its own file still has the token.
    voters.all().for_each(|i| voters.kill(i));
    voters.group.nodes[2].start();
    wait_until("it serves", || said(&voters, 2, "operator", &["status"]).contains("node n2"));
    assert!(fs::read_to_string(&files[2]).unwrap().contains("\nleaver "));
    assert!(is_refused(&voters, 2));
}
