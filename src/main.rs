//! The `syncline` program: see `syncline help`.

use std::process::ExitCode;

use clap::Parser;
use syncline_cli::cli::{self, Cli, Failure};

#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;

#[cfg(feature = "mimalloc")]
mod allocator;

fn main() -> ExitCode {
    let outcome = match Cli::try_parse() {
        Ok(cli) => cli::run(cli.command),
        Err(error) if error.use_stderr() => {
            cli::help_on_topic(std::env::args_os()).unwrap_or_else(|| Err(error.into()))
        }
        Err(help) => help.exit(),
    };
    outcome.unwrap_or_else(Failure::report).into()
}
