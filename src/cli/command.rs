//! The list of subcommands.

use clap::{Parser, Subcommand};

use super::{arguments, diff, gateway, import, sync, token};

/// Keeps SQL tables in step: across processes, servers and datacenters.
///
/// Exit codes: 0 yes or done; 1 no, different, unhealthy; 2 usage, configuration, unreachable;
/// 3 outcome unknown; 4 needs a decision; 5 storage failed (a restart is safe).
#[derive(Debug, Parser)]
#[command(name = "syncline", version, max_term_width = 100)]
pub struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Shows a writer and two readers at work on real data.
    Demo(arguments::Demo),
    /// Runs a node.
    Serve(arguments::Serve),
    /// Runs SQL on a node.
    Shell(arguments::Shell),
    /// Shows how a node and its databases are doing.
    Status(arguments::Status),
    /// Asks whether a node is alive, or may be used.
    Health(arguments::Health),
    /// Says what a configuration promises, and what each failure costs.
    Explain(arguments::Explain),
    /// Checks or shows a configuration.
    Config(arguments::Config),
    /// Brings the rows of a CSV file, or all of a SQLite file, into a database.
    Import(import::Import),
    /// Recounts every row of a copy and compares.
    Verify(arguments::Verify),
    /// Shows, replays or discards what a copy could not apply or had to undo.
    Held(arguments::Held),
    /// Makes a reader the writer.
    Promote(arguments::Promote),
    /// Decides a restore: which side to keep.
    Resolve(arguments::Resolve),
    /// Makes a backing database of a PostgreSQL database that has tables already.
    Adopt(arguments::Adopt),
    /// Removes every trace of Syncline from a PostgreSQL database. The rows stay.
    Release(arguments::Release),
    /// Says whether two databases are equal, and which rows are not.
    Diff(diff::Diff),
    /// Makes one database equal to another.
    Sync(sync::Sync),
    /// Makes, lists or revokes the tokens of a node or gateway.
    Token(token::Token),
    /// Stands beside a database, so that `diff` and `sync` elsewhere reach it over a thin line.
    Gateway(gateway::Gateway),
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_arguments_do_not_contradict_each_other() {
        Cli::command().debug_assert();
    }
}
