//! The list of subcommands.

use clap::{Parser, Subcommand};

use super::{
    arguments, backup, cluster, compact, conflicts, database, diff, dismiss, end, examples,
    forward, gateway, held, help, import, init, lock, run, sites, sync, token,
};

/// Replicates SQLite databases, and compares and syncs SQLite, PostgreSQL and MySQL.
///
/// Exit codes: 0 yes or done; 1 no, different, unhealthy; 2 usage, configuration, unreachable;
/// 3 outcome unknown; 4 needs a decision; 5 storage failed (a restart is safe).
#[derive(Debug, Parser)]
#[command(name = "syncline", version, max_term_width = 100)]
#[command(help_template = help::template(&Command::augment_subcommands(clap::Command::default())))]
#[command(after_help = examples::of_program(), mut_subcommands = examples::add_to)]
pub struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// What to do.
#[derive(Debug, Subcommand)]
#[expect(clippy::large_enum_variant, reason = "a process has one")]
pub enum Command {
    /// Shows three nodes at work on real data.
    Demo(arguments::DemoArgs),
    /// Runs a node.
    Serve(arguments::ServeArgs),
    /// Runs SQL on a node.
    Shell(arguments::ShellArgs),
    /// When you wonder how a node is doing: shows its databases, and what needs attention.
    #[command(after_help = help::CHECKS)]
    Status(arguments::StatusArgs),
    /// When a probe or a script needs a yes or no: checks that a node is alive or ready.
    ///
    /// With a plain URL, the command checks only that the process answers. With /NAME at the end of the URL, it also
    /// checks that the node can serve that database. With --role, --max-stale or --database, it checks that the node's
    /// own copies are ready; /NAME or --database narrows that check to one database.
    #[command(after_help = help::CHECKS)]
    Health(arguments::HealthArgs),
    /// Explains what a configuration guarantees, and what each failure costs.
    Explain(arguments::ExplainArgs),
    /// Checks or shows a configuration.
    Config(arguments::ConfigArgs),
    /// Imports a CSV, JSON or SQLite file into a database.
    Import(import::ImportArgs),
    /// When a node's file may be damaged or changed: checks every row against its digest.
    #[command(after_help = help::CHECKS)]
    Verify(arguments::VerifyArgs),
    /// Shows, replays, resolves or discards writes that a node could not apply or had to undo.
    Held(held::HeldArgs),
    /// Makes a reader the writer, or a follower the leader.
    Promote(arguments::PromoteArgs),
    /// Shows or changes a cluster's nodes, or a leader's followers.
    Cluster(cluster::ClusterArgs),
    /// Creates, lists, moves and drops databases, and runs a script on many.
    Database(database::DatabaseCommand),
    /// When a database was restored or has two histories: chooses which side to keep.
    #[command(after_help = help::DECISIONS)]
    Resolve(arguments::ResolveArgs),
    /// Turns an existing PostgreSQL database into a backing database.
    Adopt(arguments::AdoptArgs),
    /// Removes Syncline's objects, or one slot, from PostgreSQL. The rows stay.
    Release(arguments::ReleaseArgs),
    /// When two databases should be equal: compares them, and lists the rows that differ.
    #[command(after_help = help::CHECKS)]
    Diff(diff::DiffArgs),
    /// Makes one database equal to another.
    Sync(sync::SyncArgs),
    /// Creates, lists or revokes the tokens of a node or gateway.
    Token(token::TokenArgs),
    /// Serves a database to remote `diff` and `sync`, transferring only what differs.
    Gateway(gateway::GatewayArgs),
    /// Publishes the commits of a node or a backing database to a queue.
    Forward(forward::ForwardArgs),
    /// Lists or decides the conflicts between many writers.
    Conflicts(conflicts::ConflictsArgs),
    /// Runs a command under a distributed lock, so that only one machine runs it at a time.
    Lock(lock::LockArgs),
    /// Ends a lock or a prepared transaction.
    End(end::EndArgs),
    /// Writes a consistent snapshot of a database to a plain SQLite file.
    Export(backup::ExportArgs),
    /// Backs a database up to a folder or a bucket, or lists or verifies a backup.
    Backup(backup::BackupArgs),
    /// Restores a backup to any point in time, as a file or into a running database.
    Restore(backup::RestoreArgs),
    /// Writes the configurations, certificates and tokens of a cluster.
    Init(init::InitArgs),
    /// Lists the sites that sync into a central database, with problems first.
    ///
    /// Exits with 1 if a site is overdue or has a problem, or if there is no site.
    Sites(sites::SitesArgs),
    /// Restores an application's SQLite file, runs the application, and backs it up.
    ///
    /// Forwards signals to the command, and works as a container's process 1. Exits with the command's code, but never
    /// with 0 while the backup lacks a commit.
    Run(run::RunArgs),
    /// Acknowledges a finding about a past or intended state, so that it ends.
    ///
    /// Without a database, the command acts on all that have the finding. A later loss, or a still lower setting, is
    /// reported again.
    Dismiss(dismiss::DismissArgs),
    /// Frees disk space: drops the log that all copies and the backup have, and vacuums every copy.
    ///
    /// Writes wait meanwhile. A subscriber of the change feed that is not connected may then need a snapshot.
    Compact(compact::CompactArgs),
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
