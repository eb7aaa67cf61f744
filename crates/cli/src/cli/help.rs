//! The program's `--help`, with the commands in groups. Clap can only list them under one heading.

use std::fmt::Write as _;

use clap::builder::Styles;

/// Each heading with its commands, in the order in which a new user needs them.
const GROUPS: &[(&str, &[&str])] = &[
    ("Start", &["demo", "init", "serve", "shell", "import", "database"]),
    ("Configure", &["config", "explain", "token", "adopt", "release"]),
    ("Monitor", &["status", "health", "verify", "dismiss", "compact"]),
    ("Replicate", &["cluster", "promote", "forward"]),
    ("Back up", &["run", "backup", "restore", "export"]),
    ("Recover", &["held", "conflicts", "resolve"]),
    ("Locks and transactions", &["lock", "end"]),
    ("Compare and sync, without a node", &["diff", "sync", "gateway", "sites"]),
];

/// The help template for the subcommands of `program`.
pub(crate) fn template(program: &clap::Command) -> String {
    let styles = Styles::default();
    let header = styles.get_header();
    let literal = styles.get_literal();

    let mut out = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (heading, names) in GROUPS {
        let _ = writeln!(out, "\n{header}{heading}:{header:#}");
        for name in *names {
            let about = program.find_subcommand(name).and_then(clap::Command::get_about);
            let about = about.map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(out, "  {literal}{name:<9}{literal:#}  {about}");
        }
    }
    let _ = writeln!(out, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    out.push_str("\n`syncline help COMMAND` describes a command. `syncline help CODE` explains an error code, such as\n\
         FENCED, and `syncline help ALERT` an alert, such as SynclineNodeDown.");
    out
}

/// For the help of each command that gives a verdict.
pub(crate) const CHECKS: &str = "\
Which check answers your question:
  health          Does the node answer, and is it ready? For probes.
  status          Does anything at this node need attention? `cluster status` asks all nodes.
  verify          Does a node's copy still hold the rows that were committed?
  diff            Do two databases hold the same rows, and which differ?
  backup verify   Can the backup be restored?";

/// For the help of each command that records a decision.
pub(crate) const DECISIONS: &str = "\
Which decision is asked of you:
  resolve             A whole database was restored or has two histories. Keep one side.
  held resolve        One transaction was undone or rejected. Commit your SQL in its place.
  conflicts resolve   Two writers have changed the same value. Keep one value.
  backup keep         Two nodes have written to one backup. Keep one branch.";
