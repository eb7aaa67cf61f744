//! `syncline lock`, and the examples of its page.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::support::peers::{Peer, Site};
use crate::support::program::PROGRAM;
use crate::support::trio::{numbers, operate};
use crate::support::wait_until;

fn lock(node: &Peer, flags: &[&str], script: &str) -> Child {
    let mut command = Command::new(PROGRAM);
    // Under `nohup` or in the background, the tests inherit ignored signals.
    let heed_signals = || {
        for signal in [libc::SIGHUP, libc::SIGQUIT] {
            // SAFETY: it restores the default action.
            unsafe { libc::signal(signal, libc::SIG_DFL) };
        }
        Ok(())
    };
    // SAFETY: the closure only makes system calls.
    unsafe { command.pre_exec(heed_signals) }
        .args(["lock", &node.url(), "job"])
        .args(flags)
        .args(["--", "sh", "-c", script])
        .current_dir(node.folder())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap()
}

/// Returns once the command runs, and has a child of its own.
fn holding(node: &Peer) -> Child {
    let mut child =
        lock(node, &["--ttl", "3s", "--wait", "30s"], "sleep 600 & echo $SYNCLINE_LOCK; wait");
    BufReader::new(child.stdout.as_mut().unwrap())
        .lines()
        .next()
        .unwrap()
        .unwrap()
        .parse::<u128>()
        .unwrap();
    child
}

/// Reads to the end of its output, so it returns only when the command's children are gone too.
fn exit_code(child: Child) -> i32 {
    child.wait_with_output().unwrap().status.code().unwrap()
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn commands_take_turns_and_give_their_exit_codes() {
    let site = Site::new();
    let node = site.start("a", "");
    let all = [10, 11, 12, 13, 14].map(|code| {
        lock(
            &node,
            &["--wait", "1m"],
            &format!("mkdir inside && sleep 0.1 && rmdir inside && exit {code}"),
        )
    });
    assert_eq!(all.map(exit_code), [10, 11, 12, 13, 14]);
    let holder = holding(&node);
    wait_until("it was renewed", || node.status()["locks"][0]["age_ms"].as_u64() > Some(3500));
    assert_eq!(exit_code(lock(&node, &[], "exit 9")), 1);
    // SAFETY: it only sends a signal, to a child of this test.
    unsafe { libc::kill(holder.id() as i32, libc::SIGTERM) };
    assert_eq!(exit_code(holder), 128 + libc::SIGTERM);
    assert_eq!(exit_code(lock(&node, &[], "exit 9")), 9);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_command_ends_when_the_lock_is_taken_or_cannot_be_renewed() {
    let site = Site::new();
    let node = site.start("a", "");
    let holder = holding(&node);
    operate(&node, "end lock URL job");
    assert_eq!(exit_code(holder), 4);
    let holder = holding(&node);
    node.signal(libc::SIGSTOP);
    assert_eq!(exit_code(holder), 4);
}

/// The commands in a page's console blocks, without their output.
fn commands_of(page: &str) -> Vec<String> {
    let mut commands = Vec::new();
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        let Some(first) = line.strip_prefix("$ ") else { continue };
        let mut command = first.to_owned();
        while is_unfinished(&command) {
            command.push('\n');
            command.push_str(lines.next().expect("the command ends"));
        }
        commands.push(command);
    }
    commands
}

fn is_unfinished(command: &str) -> bool {
    let in_here_document = command.contains("<<'END'") && !command.ends_with("\nEND");
    let in_quotes = ['"', '\''].iter().any(|quote| command.matches(*quote).count() % 2 == 1);
    in_here_document || in_quotes
}

/// `tests/manual` runs the page once. It also promises that the job and the checkout are safe to repeat.
#[test]
fn the_examples_of_the_page_work_even_when_run_five_times() {
    if ["curl", "jq"].iter().any(|tool| Command::new(tool).arg("--version").output().is_err()) {
        eprintln!("skipped: curl or jq is not installed");
        return;
    }
    let site = Site::new();
    let node = site.start("a", "[databases.orders]\n[databases.stock]");
    let path = format!(
        "{}:{}",
        Path::new(PROGRAM).parent().unwrap().display(),
        std::env::var("PATH").unwrap()
    );
    let page = include_str!("../../../docs/develop/locks.md");
    let commands = commands_of(&page.replace("http://127.0.0.1:8080", &node.url()));
    for (marker, times) in [("CREATE TABLE", 1), ("report.sh", 5), ("checkout, 42", 5)] {
        for command in commands.iter().filter(|command| command.contains(marker)) {
            for _ in 0..times {
                let status = Command::new("sh")
                    .args(["-ec", command])
                    .env("PATH", &path)
                    .env("no_proxy", "*")
                    .current_dir(node.folder())
                    .status()
                    .unwrap();
                assert!(status.success(), "{command}");
            }
        }
    }
    assert_eq!(numbers(&node, "main", "SELECT count(*) FROM reports"), [1]);
    assert_eq!(numbers(&node, "orders", "SELECT balance FROM accounts"), [70]);
    assert_eq!(numbers(&node, "stock", "SELECT count FROM items"), [3]);
}

#[test]
fn no_process_of_the_job_outlives_a_holder_that_gets_a_signal() {
    let site = Site::new();
    let node = site.start("a", "");
    for signal in [libc::SIGHUP, libc::SIGQUIT, libc::SIGKILL] {
        let holder = holding(&node);
        // SAFETY: it only sends a signal, to a child of this test.
        unsafe { libc::kill(holder.id() as i32, signal) };
        let reading = std::thread::spawn(|| holder.wait_with_output().unwrap());
        wait_until("every process has closed the output", || reading.is_finished());
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_job_goes_on_while_one_of_the_addresses_answers() {
    let site = Site::new();
    let a = site.leader("acknowledge = 'disk'");
    let b = site.follower("b", &a, "");
    let urls = format!("{},{}", b.url(), a.url());
    let job = format!("kill -STOP {}; sleep 4; exit 7", b.pid());
    let arguments = ["lock", &urls, "job", "--ttl", "3s", "--wait", "30s", "--", "sh", "-c", &job];
    assert_eq!(
        Command::new(PROGRAM).args(arguments).stdin(Stdio::null()).status().unwrap().code(),
        Some(7)
    );
}
