//! Prints why a command has failed.

use super::output::note;
pub(crate) use crate::exit::Exit;
pub use crate::exit::{Failure, Outcome};

impl Failure {
    /// Prints the message and returns the exit code.
    pub fn report(self) -> Exit {
        note(&self.text);
        self.exit
    }
}

/// Clap quotes arguments, so its errors must be redacted like all others.
impl From<clap::Error> for Failure {
    fn from(error: clap::Error) -> Failure {
        Failure { exit: Exit::Usage, text: error.to_string().trim_end().to_owned() }
    }
}
