//! The `syncline` program, run as a command.

use std::ffi::OsString;
use std::process::{Command, Output};

pub const PROGRAM: &str = env!("CARGO_BIN_EXE_syncline");

/// The program of an earlier release, if `SYNCLINE_PREVIOUS` names one.
pub fn previous_version() -> Option<OsString> {
    std::env::var_os("SYNCLINE_PREVIOUS")
}

/// The program with these arguments, and without the variables by which a developer's shell could redirect it.
pub fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(PROGRAM);
    command.args(arguments);
    for name in ["URL", "TOKEN", "DIR", "BACKING", "A", "B"] {
        command.env_remove(format!("SYNCLINE_{name}"));
    }
    command
}

pub fn syncline(arguments: &[&str]) -> Output {
    command(arguments).output().unwrap()
}

/// The exit code of a command, and all that it printed.
pub fn exit_and_text(arguments: &[&str]) -> (i32, String) {
    let output = syncline(arguments);
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().expect("no signal ended it"), text)
}
