//! The command line. Each command has a module with a `run` function, a group in `help`, and a row in `examples`.
//!
//! All commands share the exit codes of [`Exit`]. Results go to standard output and everything else to standard error,
//! both through `output`, because `println!` panics on a closed pipe.

#![deny(clippy::print_stdout, clippy::print_stderr)]

mod admin;
mod adopt;
mod arguments;
mod backup;
mod cluster;
mod command;
mod compact;
mod comparison;
mod config_file;
mod configure;
mod confirm;
mod conflicts;
mod container;
mod database;
mod demo;
mod diff;
mod dismiss;
mod end;
mod examples;
mod exit;
mod explain;
mod followers;
mod forward;
mod gateway;
mod held;
mod help;
mod import;
mod init;
mod local_node;
mod lock;
mod log;
mod mirror;
mod new_path;
mod output;
mod plain_links;
mod proxy;
mod queues;
mod reference;
mod replica_login;
mod run;
mod runtime;
mod security;
mod serve;
mod shell;
mod shutdown;
mod sites;
mod sql_file;
mod status;
mod supervisor;
mod sync;
mod sync_file;
mod target;
mod token;
mod topic;
mod verify;
mod wait;
mod watch;

use rustix::fs::Mode;
use rustix::process::umask;

pub use command::{Cli, Command};
pub use exit::{Failure, Outcome};
pub use reference::reference;
#[doc(hidden)]
pub use topic::{alerts_reference, help_on_topic};

/// Runs a command to its end.
pub fn run(command: Command) -> Outcome {
    // For libraries that use the process-wide TLS provider.
    let _ = syncline_base::net::crypto_provider().install_default();
    if matches!(command, Command::Diff(_) | Command::Sync(_) | Command::Sites(_)) {
        log::print_warnings();
    }
    // Nearly every file that a command creates has rows, so only this user may read it.
    let callers_umask = umask(Mode::RWXG | Mode::RWXO);
    // `init` gives each file its own mode, and `lock` creates none but starts the caller's program.
    if matches!(command, Command::Init(_) | Command::Lock(_)) {
        umask(callers_umask);
    }
    match command {
        Command::Demo(arguments) => demo::run(&arguments),
        Command::Init(arguments) => init::run(&arguments),
        Command::Serve(arguments) => serve::run(&arguments),
        Command::Run(arguments) => run::run(&arguments, callers_umask),
        Command::Shell(arguments) => shell::run(&arguments),
        Command::Status(arguments) => status::run(&arguments),
        Command::Health(arguments) => status::health(&arguments),
        Command::Explain(arguments) => explain::run(&arguments),
        Command::Config(arguments) => configure::run(&arguments),
        Command::Import(arguments) => import::run(&arguments),
        Command::Verify(arguments) => runtime::block_on(verify::run(&arguments)),
        Command::Held(arguments) => held::run(&arguments),
        Command::Promote(arguments) => cluster::promote(&arguments),
        Command::Cluster(arguments) => cluster::run(&arguments),
        Command::Database(arguments) => database::run(&arguments),
        Command::Resolve(arguments) => admin::resolve(&arguments),
        Command::Adopt(arguments) => adopt::adopt(&arguments),
        Command::Release(arguments) => adopt::release(&arguments),
        Command::Diff(arguments) => diff::run(&arguments),
        Command::Sync(arguments) => sync::run(&arguments),
        Command::Sites(arguments) => sites::run(&arguments),
        Command::Token(arguments) => token::run(&arguments),
        Command::Gateway(arguments) => gateway::run(&arguments),
        Command::Forward(arguments) => forward::run(&arguments),
        Command::Conflicts(arguments) => conflicts::run(&arguments),
        Command::Lock(arguments) => lock::run(&arguments),
        Command::Export(arguments) => backup::export(&arguments),
        Command::Backup(arguments) => backup::backup(&arguments),
        Command::Restore(arguments) => backup::restore(&arguments),
        Command::End(arguments) => end::run(&arguments),
        Command::Compact(arguments) => compact::run(&arguments),
        Command::Dismiss(arguments) => dismiss::run(&arguments),
    }
}

/// Validates a file for `sync -c` and returns its number of syncs.
pub fn check_sync_file(file: &std::path::Path) -> syncline_base::error::Result<usize> {
    sync_file::count(file)
}
