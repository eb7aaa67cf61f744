//! `backup list`, `backup verify` and `restore` for the parent location of all backups of a node or a cluster.

use std::path::Path;
use std::time::Duration;

use serde_json::json;
use syncline_backup::fleet::{
    Fate, Lists, Member, PreparedParts, Trace, cut_together, folder_of, name_in_folder,
    placement_of,
};
use syncline_backup::restore::{Moment, ensure_free};
use syncline_backup::{self as backup, Archive, Catalog, Place, Scratch};
use syncline_base::change::{Clock, SystemClock};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::order::placement::{Existence, name_in};

use super::arguments::{PlaceArgs, RestoreArgs};
use super::report::{print_problem, publish_file, with_progress};
use crate::cli::comparison::counted;
use crate::cli::exit::{Exit, Outcome};
use crate::cli::output::{note, print_line, short, size};

#[derive(Clone, Copy, PartialEq)]
enum State {
    Configured,
    Placed,
    Dropped,
    Unlisted,
}

impl State {
    const ALL: [State; 4] = [State::Configured, State::Placed, State::Dropped, State::Unlisted];

    fn as_str(self) -> &'static str {
        match self {
            State::Configured => "configured",
            State::Placed => "placed",
            State::Dropped => "dropped",
            State::Unlisted => "unlisted",
        }
    }
}

pub(super) struct Parent<'a> {
    arguments: &'a PlaceArgs,
    /// Sorted by folder.
    databases: Vec<(String, State)>,
    problems: Vec<Error>,
}

impl<'a> Parent<'a> {
    /// None unless the location has backups or a list below it, and no backup of its own.
    pub fn find(arguments: &'a PlaceArgs) -> Result<Option<Parent<'a>>> {
        let archive =
            Archive::open(&Place::parse(&arguments.place)?, arguments.key_file.as_deref())?;
        let Some(mut folders) = archive.nested_backups()? else { return Ok(None) };
        let mut parent = Parent { arguments, databases: Vec::new(), problems: Vec::new() };
        match Lists::load(&archive) {
            Ok(lists) => {
                if let Err(conflict) = lists.records() {
                    parent.problems.push(conflict);
                } else if lists.standing.len() > 1 {
                    parent.problems.push(lists.conflict("come from several clusters"));
                }
                for placement in lists.merged().values().map(placement_of) {
                    let folder = folder_of(placement);
                    if placement.existence == Existence::Live {
                        folders.remove(&folder);
                        parent.databases.push((folder, State::Placed));
                    } else if placement.is_dropped() && folders.remove(&folder) {
                        parent.databases.push((folder, State::Dropped));
                    }
                }
                for folder in lists.settled().filter_map(|it| folders.take(it)) {
                    parent.databases.push((folder, State::Dropped));
                }
            }
            Err(error) => parent.note_problem(error)?,
        }
        for folder in folders {
            let state = name_in_folder(&folder).map_or(State::Configured, |_| State::Unlisted);
            parent.databases.push((folder, state));
        }
        parent.databases.sort_by(|one, other| one.0.cmp(&other.0));
        parent.note_unlisted();
        Ok((!parent.databases.is_empty() || !parent.problems.is_empty()).then_some(parent))
    }

    /// An unlisted folder is no problem once a listed database has its name.
    fn note_unlisted(&mut self) {
        let names = |state| {
            let folders = self.databases.iter().filter(move |it| it.1 == state);
            folders.filter_map(|it| name_in_folder(&it.0))
        };
        let unlisted =
            names(State::Unlisted).filter(|name| names(State::Placed).all(|it| it != *name));
        let count = unlisted.count();
        if count > 0 {
            let message = format!(
                "a restore leaves out {}, since no list says which of them are dropped",
                counted(count, "unlisted folder")
            );
            self.problems.push(Error::invalid(codes::BACKUP_UNLISTED, message).hint(
                "upgraded nodes store the list by themselves; if the nodes are lost, use `syncline \
                 database create --from-backup` for each database that you need",
            ));
        }
    }

    fn has_namesake(&self, folder: &str) -> bool {
        let mut others = self.databases.iter().filter(|it| it.1 == State::Placed && it.0 != folder);
        others.any(|it| name_in_folder(&it.0) == name_in_folder(folder))
    }

    /// Fails if the error would recur for every other database.
    fn note_problem(&mut self, error: Error) -> Result<()> {
        if matches!(error.kind(), Kind::Unavailable | Kind::Retry) {
            return Err(error);
        }
        self.problems.push(error);
        Ok(())
    }

    fn catalog(&self, folder: &str) -> Result<Catalog> {
        let place = Place::parse(&Place::below(&self.arguments.place, folder))?;
        Catalog::load(Archive::open(&place, self.arguments.key_file.as_deref())?)
    }

    pub fn list(self) -> Outcome {
        self.check_each("restorable", |_| Ok(Vec::new()))
    }

    /// Idle databases have old commits, so `max_age` applies to the latest commit of all.
    pub fn verify(mut self, max_age: Option<Duration>) -> Outcome {
        let json = self.arguments.json;
        if let Some(age) = max_age {
            let catalogs = self.databases.iter().filter_map(|it| self.catalog(&it.0).ok());
            let latest = catalogs.max_by_key(|catalog| catalog.history.ends_at());
            self.problems
                .extend(latest.and_then(|it| it.ensure_recent(age, SystemClock.now()).err()));
        }
        let scratch = tempfile::env::temp_dir();
        self.check_each("intact", |catalog| {
            Ok(with_progress(json, |progress| backup::verify(catalog, &scratch, progress))?
                .problems)
        })
    }

    /// Prints a line for each database. `good` is the word for one in which `check` finds no problem.
    fn check_each(
        mut self,
        good: &str,
        check: impl Fn(&mut Catalog) -> Result<Vec<Error>>,
    ) -> Outcome {
        let width = self.databases.iter().map(|it| it.0.len()).max().unwrap_or_default();
        for (folder, state) in self.databases.clone() {
            let mut line = json!({
                "type": "database", "name": name_in_folder(&folder).unwrap_or(&folder),
                "folder": folder, "state": state.as_str(),
            });
            let mut text = "not restored".to_owned();
            if state != State::Dropped {
                let checked = self.catalog(&folder).and_then(|mut catalog| {
                    let version = catalog.find(Moment::Newest)?;
                    let at = catalog.history.ends_at().filter(|at| at.0 > 0);
                    let bytes = catalog.listing.bytes();
                    line["last_version"] = json!(version.0);
                    line["to"] = json!(at.map(|at| at.to_string()));
                    line["bytes"] = json!(bytes);
                    let time = at.map(|at| format!(" of {}", short(at))).unwrap_or_default();
                    text = format!("{good} up to version {version}{time}, {}", size(bytes));
                    check(&mut catalog)
                });
                let problems = checked.unwrap_or_else(|error| vec![error]);
                line["whole"] = json!(problems.is_empty());
                for problem in problems {
                    text = problem.code().into();
                    self.note_problem(problem)?;
                }
            }
            if self.arguments.json {
                print_line(line)?;
            } else {
                print_line(format_args!("{folder:width$}  {:10}  {text}", state.as_str()))?;
            }
        }
        self.conclude()
    }

    fn conclude(self) -> Outcome {
        for problem in &self.problems {
            print_problem(problem, self.arguments.json)?;
        }
        let is_whole = self.problems.is_empty();
        let mut summary = json!({"type": "summary", "whole": is_whole});
        let mut counts = Vec::new();
        for state in State::ALL {
            let count = self.databases.iter().filter(|it| it.1 == state).count();
            summary[state.as_str()] = json!(count);
            if count > 0 {
                counts.push(format!("{count} {}", state.as_str()));
            }
        }
        if self.arguments.json {
            print_line(summary)?;
        } else {
            let all = counted(self.databases.len(), "database");
            let problems = match self.problems.len() {
                0 => "no problems".into(),
                count => counted(count, "problem"),
            };
            print_line(format_args!("{all}: {}; {problems}", counts.join(", ")))?;
        }
        Ok(if is_whole { Exit::Yes } else { Exit::No })
    }

    /// Writes each database that exists to `NAME.db` in the folder `target`.
    pub fn restore(mut self, arguments: &RestoreArgs, target: &Path) -> Outcome {
        if arguments.position.is_some() || arguments.branch.is_some() {
            let message = "--position and --branch apply to one database";
            let error = Error::invalid(codes::MOMENT_UNAVAILABLE, message);
            return Err(error.hint("use --at, or append that database's folder").into());
        }
        let file_of = |key: &str| target.join(format!("{}.db", name_in(key)));
        let mut members = Vec::new();
        for (folder, state) in self.databases.clone() {
            let key = match state {
                State::Configured => folder.clone(),
                // `find` has noted the conflict.
                State::Placed if self.has_namesake(&folder) => continue,
                State::Placed => folder.replace('.', "@"),
                State::Dropped | State::Unlisted => continue,
            };
            ensure_free(&file_of(&key))?;
            let read = self.catalog(&folder).and_then(|mut catalog| {
                let version = catalog.find(arguments.moment())?;
                Trace::read(catalog, version)
            });
            let trace = read.map(Some).or_else(|error| self.note_problem(error).map(|()| None))?;
            members.push(Member { key, trace, fate: Fate::Lost });
        }
        let cut = cut_together(&members, PreparedParts::Discarded, target)?;
        for mismatch in cut.mismatches {
            let error = Error::diverged(codes::BACKUP_MISSING, mismatch);
            self.problems.push(error.hint("check the rows of both databases"));
        }

        let json = self.arguments.json;
        let mut exit = Exit::Yes;
        for (Member { key, trace, .. }, version) in members.into_iter().zip(cut.versions) {
            let Some(mut trace) = trace else { continue };
            let name = name_in(&key);
            if version < trace.wanted {
                note(format_args!(
                    "{name}: versions {} to {} are left out, to keep a transaction over several databases whole",
                    version.next(),
                    trace.wanted
                ));
            }
            if json {
                print_line(json!({"type": "moment", "database": name, "version": version.0}))?;
            } else {
                print_line(format_args!("{name}: the restore point is after version {version}"))?;
            }
            if arguments.dry_run {
                continue;
            }
            let scratch = Scratch::below(target)?;
            let path = scratch.file("moment.db");
            match with_progress(json, |progress| trace.catalog.build(version, &path, progress)) {
                Ok(store) => {
                    if publish_file(store, &file_of(&key), json)? == Exit::Decision {
                        exit = Exit::Decision;
                    }
                }
                Err(error) => self.note_problem(error)?,
            }
        }
        self.conclude().map(|found| if found == Exit::Yes { exit } else { found })
    }
}
