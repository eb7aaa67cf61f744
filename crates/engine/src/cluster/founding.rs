//! The first epoch of an application's file: which node's rows the cluster begins with.

use std::sync::atomic::AtomicBool;

use syncline_backup::Scratch;
use syncline_base::change::member::Contact;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_manager::report::Neighbour;

use crate::application::{Launch, build_first_copy};
use crate::database::Database;
use crate::options::Role;
use crate::replica::Replica;

/// What an election has to know about a database that mirrors a file.
pub(super) struct ApplicationFile {
    pub launch: Launch,
    /// Of the file that this node had before it was a member.
    pub hash: Option<u64>,
    /// The command's first file, unless this is that one.
    pub main: Option<Database>,
    pub declines: AtomicBool,
}

/// Finds two nodes whose files differ.
pub(super) fn first_start_conflict(database: &str, nodes: &[Neighbour]) -> Option<Error> {
    let mut files =
        nodes.iter().filter_map(|it| Some((&it.contact.name, it.copies.get(database)?.file_hash?)));
    let (one, hash) = files.next()?;
    let (other, _) = files.find(|(_, it)| *it != hash)?;
    let message = format!(
        "{one} and {other} have different files for {database}, so the cluster cannot begin"
    );
    Some(Error::diverged(codes::HISTORIES_UNRELATED, message).hint(
        "keep the file on one machine, and move it away on the others, with its -wal and -shm",
    ))
}

/// Fails unless each member has said which file it has. A member answers a candidate before its heartbeats say so, and
/// a first copy outranks every file, even one that an operator has chosen later.
pub(super) fn ensure_files_are_known(
    database: &str,
    members: &[Contact],
    nodes: &[Neighbour],
) -> Result<()> {
    let has_reported = |member: &Contact| {
        nodes.iter().any(|it| it.contact.name == member.name && it.copies.contains_key(database))
    };
    let Some(unknown) = members.iter().find(|it| !has_reported(it)) else { return Ok(()) };
    let message = format!("{} has not said yet whether it has a file for {database}", unknown.name);
    Err(Error::retry(codes::NOT_READY, message).hint("see the log of that node"))
}

impl ApplicationFile {
    /// None for the first file.
    pub fn leads_main(&self) -> Option<bool> {
        self.main.as_ref().map(|main| {
            main.role() == Role::Writer && !main.shared().membership.state().leadership.is_cut_off()
        })
    }

    /// Fails unless this node, which is the first of `nodes`, may begin the first epoch.
    pub fn ensure_may_found(&self, database: &str, nodes: &[Neighbour]) -> Result<()> {
        if let Some(conflict) = first_start_conflict(database, nodes) {
            return Err(conflict);
        }
        let has_rows = |node: &Neighbour| {
            node.copies
                .get(database)
                .is_some_and(|it| it.file_hash.is_some() || it.first_rank.is_some())
        };
        for node in &nodes[1..] {
            let why = match node.files() {
                Some(files) if Some(files) != nodes[0].files() => "mirrors other files",
                _ if has_rows(node) && !has_rows(&nodes[0]) => "has the rows",
                _ => continue,
            };
            let message =
                format!("{} {why}, so this node does not begin {database}", node.contact.name);
            return Err(Error::retry(codes::NOT_READY, message).hint("see the log of that node"));
        }
        Ok(())
    }

    /// Gives the candidate the first copy. A refusal stops the process, as it does a single `run`. Blocks on the location.
    pub fn found(&self, database: &Database) -> Result<()> {
        let scratch = Scratch::below(&database.scratch_folder()?)?;
        let built = build_first_copy(database.options(), &self.launch, &scratch.file("first"));
        let built = built.inspect_err(|error| match error.kind() {
            _ if error.code() == codes::BACKUP_IN_USE => {}
            Kind::Invalid => database.shared().stop(2, error.to_string()),
            Kind::Diverged | Kind::Corrupt => database.shared().stop(4, error.to_string()),
            _ => {}
        })?;
        database.with_follower(move |follower| {
            // Another candidate may have been quicker.
            if !follower.shared.own_view().is_empty() {
                return Ok(());
            }
            Replica::adopt_file(&follower.shared, &mut follower.replica, &built)
        })
    }
}

#[cfg(test)]
mod tests {
    use syncline_manager::report::CopyReport;

    use super::*;

    #[test]
    fn a_member_that_has_not_reported_may_have_another_file() {
        let members = ["a", "b"].map(|name| Contact { name: name.into(), ..Contact::default() });
        let mut nodes =
            members.clone().map(|contact| Neighbour { contact, ..Neighbour::default() });
        for node in 0..nodes.len() {
            let refusal = ensure_files_are_known("main", &members, &nodes).unwrap_err();
            assert!(refusal.message().starts_with(&members[node].name), "{refusal}");
            nodes[node].copies.insert_mut("main".into(), CopyReport::default());
        }
        ensure_files_are_known("main", &members, &nodes).unwrap();
    }
}
