//! Notices a script without `--name` that may be the correction of an unfinished one.
//!
//! Such a script is known only by its text, so a corrected text would run again where the first one has succeeded.
//!
//! Left out: why a database lacks the previous script. It may have failed there, or never have been meant for it.

use std::collections::BTreeMap;

use syncline_base::{codes, quoting};

use super::attempt::Record;
use super::script::Script;
use crate::cli::comparison::counted;
use crate::cli::exit::{Exit, Failure};

/// What the selected databases have recorded of other scripts, by name.
#[derive(Default)]
pub(crate) struct History(BTreeMap<String, Spread>);

#[derive(Default)]
struct Spread {
    databases: usize,
    /// In RFC 3339, so that the order of texts is that of time.
    last_applied_at: String,
    /// One of these databases would run the new script.
    precedes_new_script: bool,
}

impl History {
    /// Adds the records of one database.
    pub fn add(&mut self, script: &Script, records: Vec<Record>) {
        let is_pending = records.iter().all(|record| record.name != script.name);
        for record in records.into_iter().filter(|record| record.name != script.name) {
            let spread = self.0.entry(record.name).or_default();
            spread.databases += 1;
            spread.precedes_new_script |= is_pending;
            if record.applied_at > spread.last_applied_at {
                spread.last_applied_at = record.applied_at;
            }
        }
    }

    /// Fails unless all `selected` databases are known to have the previous script, or `script` would not follow it anywhere.
    pub fn ensure_previous_is_finished(
        &self,
        script: &Script,
        selected: usize,
    ) -> Result<(), Failure> {
        // Times are in seconds, so several scripts may be the newest.
        let newest = self.0.values().map(|spread| &spread.last_applied_at).max();
        let mut previous =
            self.0.iter().filter(|(_, spread)| Some(&spread.last_applied_at) == newest);
        let Some((name, spread)) =
            previous.find(|(_, it)| it.precedes_new_script && it.databases < selected)
        else {
            return Ok(());
        };
        let message = format!(
            "nothing ran: the previous script, {name:?}, was found in only {} of {}, and this text may be its correction",
            spread.databases,
            counted(selected, "database")
        );
        let hint = format!(
            "if it is, add {}, which runs it only in the others; if it is a new script for all of them, add {}",
            quoting::command("--name {} --amend", &[name]),
            quoting::command("--name {}", &[&script.name])
        );
        Err(Failure::new(Exit::Decision, codes::SCRIPT_UNFINISHED, &message, &hint))
    }
}
