//! The page `docs/reference/cli.md`, made from the arguments themselves.

use std::fmt::Write as _;

use clap::CommandFactory;

use super::command::Cli;

/// Renders the command-line reference.
pub fn reference() -> String {
    let mut out = String::from(HEAD);
    let mut command = Cli::command();
    command.build();
    for sub in command.get_subcommands_mut() {
        if sub.get_name() == "help" {
            continue;
        }
        section(&mut out, sub, "syncline");
    }
    out
}

fn section(out: &mut String, command: &mut clap::Command, parent: &str) {
    let name = format!("{parent} {}", command.get_name());
    // `backup` has subcommands, and also runs without one.
    if !command.is_subcommand_required_set() {
        let help = command.clone().disable_help_flag(true).render_long_help().to_string();
        let help: Vec<&str> = help.lines().map(str::trim_end).collect();
        let _ = write!(out, "\n## {name}\n\n```text\n{}\n```\n", help.join("\n").trim_end());
    }
    for sub in command.get_subcommands_mut().filter(|sub| sub.get_name() != "help") {
        section(out, sub, &name);
    }
}

const HEAD: &str = "# Command line

*Generated from the code (`crates/cli/src/cli/command.rs`); a test keeps it current.*

A node has a client address (`node.listen`, port 8080 by default) and an admin address (`node.admin_listen`, port 8079
by default). Each command below says which one it needs. If you leave the URL out, most commands read `SYNCLINE_URL`.
Without it, `shell` and the commands that show `[URL]`, which only read, look for the local node: in the folder of `init` that `SYNCLINE_DIR`
names or that you are in, which may be one node's, or else at the default ports, which `SYNCLINE__NODE__LISTEN` and `SYNCLINE__NODE__ADMIN_LISTEN` move.
`HOST:PORT` without a scheme means `https`, but on loopback `http` unless `SYNCLINE_DIR` lists that address. For `diff`,
`sync` and `backup`, it means a file.

To choose a database, write `http://HOST:PORT/NAME` or add `--database NAME`. If the two name different databases, the
option overrides the URL, and the command prints a note. Only `forward` prefers the URL. `status` checks the
whole node unless you pass `--database`. On a node with a single database, most commands need neither.

In a list of tables or columns, put an item that contains a comma in double quotes: `--types 'id=TEXT,\"net, EUR=REAL\"'`.

No argument takes a token: set `SYNCLINE_TOKEN`, or name a file with `SYNCLINE_TOKEN_FILE`. If `SYNCLINE_DIR` names
[the folder of `init`](../operate/deploy.md#run-commands), commands find the token, the CA certificate and the admin addresses.
`adopt` and `release` take a PostgreSQL URL, or find it in `SYNCLINE_BACKING`.

| exit code | meaning |
| --: | --- |
| 0 | yes, or done |
| 1 | no, different, unhealthy |
| 2 | usage, configuration, or an unreachable server |
| 3 | the outcome is unknown: check before you try again |
| 4 | a person must decide: fenced, diverged, restored |
| 5 | the storage failed; a restart is safe |

`syncline help CODE` prints the entry for an [error code](errors.md), and `syncline help ALERT` for an [alert](alerts.md).

With `--json` a command prints one object per line, `{\"type\": …}`.
";
