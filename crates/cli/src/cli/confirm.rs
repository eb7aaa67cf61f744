//! Asks the operator before a command destroys something.

use std::io::IsTerminal;

use super::exit::{Exit, Failure};
use super::output::note;

/// Whether the operator types yes. Without a terminal it fails with `code`, and a message that begins with `unchanged`.
pub(crate) fn ask(question: &str, code: &str, unchanged: &str) -> Result<bool, Failure> {
    if !std::io::stdin().is_terminal() {
        let message = format!("{unchanged}, because there is no terminal at which to ask");
        return Err(Failure::new(Exit::Decision, code, &message, "add --yes"));
    }
    note(format_args!("{question} Type yes:"));
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    Ok(answer.trim().eq_ignore_ascii_case("yes"))
}
