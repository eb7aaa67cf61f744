//! What a cluster says after an operator's mistakes.

use std::fs;

use crate::support::program::{command, exit_and_text, syncline};
use crate::support::retry;
use crate::support::voters::{QUORUM, Voters};

fn configuration(voters: &Voters, i: usize) -> String {
    voters.group.nodes[i].folder().join("syncline.toml").display().to_string()
}

fn edit(voters: &Voters, i: usize, old: &str, new: &str) {
    let file = configuration(voters, i);
    fs::write(&file, fs::read_to_string(&file).unwrap().replace(old, new)).unwrap();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_wrong_token_brings_no_advice_that_loses_writes() {
    let dir = tempfile::tempdir().unwrap();
    let create = |name: &str, scope: &str, file: &str| {
        let file = dir.path().join(file);
        let created = syncline(&[
            "token",
            "create",
            name,
            "--scope",
            scope,
            "--file",
            file.to_str().unwrap(),
        ]);
        String::from_utf8(created.stdout).unwrap().trim().to_owned()
    };
    let right = create("node", "*:replicate", "tokens");
    let wrong = create("node", "*:replicate", "others");
    let operator = create("operator", "*:admin", "tokens");
    let tokens = dir.path().join("tokens");
    let settings = format!(
        "{QUORUM}[auth]\nmode = 'tokens'\ntokens_file = {tokens:?}\nnode_token = '{right}'\n"
    );
    let mut voters = Voters::configured(&[&*settings; 3]);
    let admins: Vec<_> =
        voters.group.nodes.iter().map(|node| format!("http://{}", node.admin)).collect();
    let wait_said = |i: usize, part: &str| {
        retry(part, || {
            let mut status = command(&["cluster", "status", &admins[i]]);
            let said =
                String::from_utf8(status.env("SYNCLINE_TOKEN", &operator).output().unwrap().stdout)
                    .unwrap();
            assert!(
                !said.contains("--accept-loss")
                    && !said.contains("delete")
                    && !said.contains("reset"),
                "{said}"
            );
            if said.contains(part) { Ok(()) } else { Err(said) }
        });
    };
    for node in &mut voters.group.nodes {
        node.start();
    }
    wait_said(2, "all is well");
    voters.kill(2);
    edit(&voters, 2, &right, &wrong);
    voters.group.nodes[2].start();
    wait_said(2, "hint: set auth.node_token here");
    wait_said(0, "n2 cannot begin an epoch");
    retry("the others are not well", || {
        let status =
            command(&["status", &admins[0]]).env("SYNCLINE_TOKEN", &operator).output().unwrap();
        let said = String::from_utf8(status.stdout).unwrap();
        let is_told = said.contains("n2 answers, but does not connect to this node");
        if is_told && status.status.code() == Some(1) { Ok(()) } else { Err(said) }
    });
    wait_said(2, "no writes");
    wait_said(2, "too many tokens");
    wait_said(2, "hint: set auth.node_token here");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_node_of_another_cluster_is_not_taken_for_a_member() {
    let mut ours = Voters::configured(&[QUORUM; 3]).started();
    let mut theirs = Voters::configured(&[QUORUM; 3]).started();
    ours.kill(2);
    theirs.kill(2);
    let [new, old] = [&ours, &theirs].map(|voters| voters.group.nodes[2].listen.to_string());
    edit(&theirs, 2, &old, &new);
    theirs.start(2);
    let status = ours.wait_problem(0, "belongs to another cluster");
    assert!(!status.nodes[2].answers);
}

#[test]
fn a_database_that_the_cluster_does_not_replicate_is_named() {
    let single = "[databases.main]\npreset = 'readers'\nrole = 'writer'\n";
    let mut voters = Voters::configured(&[single; 3]);
    voters.start(0);
    let status = voters.wait_problem(0, "under the preset readers");
    assert_eq!(status.unmanaged, ["main"]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_problem_of_an_unmanaged_database_is_shown_by_name_at_any_node() {
    let mut voters = Voters::configured(&["[databases.own]\npreset = 'readers'\n", "", ""]);
    voters.all().for_each(|i| voters.start(i));
    for i in [0, 1] {
        crate::support::retry("the problem is shown", || {
            match voters.cli(i, "cluster status URL/own") {
                (1, said) if said.contains("under the preset readers") => Ok(()),
                (_, said) => Err(said),
            }
        });
    }
    voters.assert_refused(1, "cluster status URL/other", "DATABASE_UNKNOWN");
}

#[test]
fn a_second_database_that_takes_the_root_address_away_is_warned_of() {
    let voters = Voters::configured(&[QUORUM, &format!("{QUORUM}[databases.shop]\n"), ""]);
    let [one, two] = [0, 1].map(|i| configuration(&voters, i));
    let warns = |arguments: &[&str]| exit_and_text(arguments).1.contains("default = true");
    assert!(!warns(&["config", "check", "-c", &one]));
    assert!(
        warns(&["config", "check", "-c", &two]) && warns(&["explain", "-c", &two, "--from", &one])
    );
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_backup_under_the_name_of_a_copy_is_served_after_all_disks_were_lost() {
    let mut voters = Voters::configured(&[QUORUM; 3]).started().with_table();
    voters.insert(0, 1);
    voters.group.wait_equal();
    let follower = (voters.healthy() + 1) % 3;
    let files: Vec<_> = voters.all().flat_map(|i| voters.take_files(i)).collect();
    let copy = voters.group.nodes[follower].folder().join("main.copy-1.db");
    let backup: Vec<_> = files
        .iter()
        .filter(|(path, _)| path.to_str().unwrap().starts_with(copy.to_str().unwrap()))
        .collect();
    assert!(!backup.is_empty());
    for (path, bytes) in backup {
        fs::write(path, bytes).unwrap();
    }
    let voters = voters.started();
    for i in voters.all() {
        voters.wait_rows(i, &[1]);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_unknown_file_under_the_name_of_the_next_copy_is_kept() {
    let mut voters = Voters::configured(&[QUORUM; 3]).started().with_table();
    let follower = (voters.healthy() + 1) % 3;
    voters.wait_rows(follower, &[]);
    voters.kill(follower);
    let folder = voters.group.nodes[follower].folder().to_owned();
    fs::remove_file(folder.join("main.copy-1.db")).unwrap();
    fs::write(folder.join("main.copy-2.db"), "an operator's").unwrap();
    voters.start(follower);
    voters.wait_rows(follower, &[]);
    assert!(voters.copy_files(follower).iter().any(|(_, bytes)| bytes == b"an operator's"));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_node_without_the_backup_of_the_others_is_a_problem() {
    let backups = tempfile::tempdir().unwrap();
    let backed_up = format!("{QUORUM}\n[backup]\nto = {:?}\n", backups.path());
    let mut voters = Voters::steady(&[&backed_up, &backed_up, QUORUM]);
    voters.all().for_each(|i| voters.start(i));
    voters.create(0, "shop", &[2]);
    voters.wait(0, "both databases are named", |status| {
        status.problems.iter().any(|problem| {
            problem.what == "no backup is made while n2 leads"
                && problem.databases == ["main", "shop"]
        })
    });

    voters.kill(2);
    edit(&voters, 2, QUORUM, &backed_up);
    voters.start(2);
    voters.healthy();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn all_is_not_well_right_after_a_node_has_stopped() {
    let voters = Voters::configured(&[QUORUM; 3]).started();
    voters.group.nodes[1].signal(libc::SIGSTOP);
    voters.assert_refused(0, "cluster status URL", "n1 ");
}
