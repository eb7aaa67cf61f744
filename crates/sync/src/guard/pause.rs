//! Pauses the tables that cannot be synced, so that `--follow` can continue with the others.
//!
//! A pause is not stored. Every call of [`crate::sync_once`] begins with all tables and finds the causes again, so a
//! table resumes as soon as its cause is gone. Only the causes that take long to find are remembered for a while
//! (`obstacles`). If a cause appears during the round, the round starts again without that table.
//!
//! - A table that refers to a paused table is paused too, because its new rows may lack their parents.
//! - A table that a paused table refers to postpones its deletes, because the paused table may still need those rows.
//! - While the delete guard pauses a table, all tables postpone their deletes, because A may be the wrong database.
//!   An unattended guard leaves its tables in the round instead, and decides itself which changes wait.

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::finding::Finding;

use crate::endpoint::{Engine, Range, Table};

use super::unreadable::locate;
use crate::compare::key_collisions::refuse_collisions;
use crate::compare::totals;
use crate::contention::is_unreadable;
use crate::contention::{has_server, is_contention, locked_in};
use crate::job::TableJob;
use crate::job::permit::Permit;
use crate::options::SyncOptions;
use crate::pair::{Pair, Pairs};
use crate::sides::Sides;

/// How often a round starts again after a rejected statement. Each step of a migration can cause one.
const MAX_RESTARTS: usize = 10;

/// The finding about a table that a round left out.
pub(crate) fn paused_table(table: &str, cause: &Error) -> Finding {
    let finding = Finding::new(cause.code(), cause.message(), cause.hint_text()).about(table);
    finding.or_hint("fix that cause, or leave the table out with --exclude")
}

/// The paused tables of one call of [`crate::sync_once`].
pub(crate) struct Pauses {
    is_enabled: bool,
    /// A site's single run has met a locked or unreadable table. It syncs the other tables before it fails.
    fails_at_end: bool,
    causes: Vec<(String, Error)>,
    /// The tables that an unattended guard has paused.
    pub guarded: Vec<(String, Error)>,
    /// The tables that paused tables refer to, directly or not.
    parents: Vec<String>,
    /// The next round must look for the deletes that were postponed.
    pub must_catch_up: bool,
    /// Whether [`Self::leave_out`] has failed because all tables are paused.
    pub is_total: bool,
}

impl Pauses {
    pub fn new(options: &SyncOptions) -> Pauses {
        Pauses {
            is_enabled: options.pause_tables && !options.dry_run,
            fails_at_end: false,
            causes: Vec::new(),
            guarded: Vec::new(),
            parents: Vec::new(),
            must_catch_up: !options.pause_tables,
            is_total: false,
        }
    }

    pub fn causes(&self) -> &[(String, Error)] {
        &self.causes
    }

    /// The tables that are paused for more than a passing lock, other than by the delete guard.
    pub fn unsyncable(&self) -> Vec<String> {
        let is_passing = |cause: &Error| {
            is_contention(cause)
                || matches!(cause.code(), codes::TABLE_PAUSED | codes::TOO_MANY_DELETES)
        };
        self.causes
            .iter()
            .filter(|(_, cause)| !is_passing(cause))
            .map(|(table, _)| table.clone())
            .collect()
    }

    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Pauses a table. Returns the error instead if the sync does not pause tables.
    pub fn refuse(&mut self, table: &str, cause: Error) -> Result<()> {
        let is_obstacle = is_contention(&cause)
            || is_unreadable(&cause)
            || matches!(cause.code(), codes::TABLE_PAUSED | codes::ENDPOINT_FORBIDDEN);
        if !(self.is_enabled || self.fails_at_end && is_obstacle) {
            return Err(cause);
        }
        if !self.contains(table) {
            self.causes.push((table.to_owned(), cause));
        }
        Ok(())
    }

    /// Fails with the first cause, if a single run has left a table out.
    pub fn finish(&self) -> Result<()> {
        match self.causes.first().filter(|_| self.fails_at_end) {
            Some((table, cause)) => Err(cause.duplicate().with_table(table)),
            None => Ok(()),
        }
    }

    pub fn contains(&self, table: &str) -> bool {
        self.causes.iter().any(|(name, _)| name == table)
    }

    /// Whether a paused table refers to this table, directly or not.
    pub fn is_parent(&self, table: &str) -> bool {
        self.parents.iter().any(|name| name == table)
    }

    /// Lists the paused tables. Those that have `vanished` from A are reported, but affect no other table.
    pub fn report(&self, vanished: Vec<Finding>) -> Vec<Finding> {
        let paused = self
            .causes
            .iter()
            .chain(&self.guarded)
            .map(|(table, cause)| paused_table(table, cause));
        let is_new = |vanished: &Finding| self.is_enabled && !self.contains(&vanished.subject);
        paused.chain(vanished.into_iter().filter(is_new)).collect()
    }

    /// Runs a round, and starts it again whenever it fails after pausing another table.
    pub fn run<T>(
        &mut self,
        sides: &mut Sides<'_>,
        options: &SyncOptions,
        mut round: impl FnMut(&mut Sides<'_>, &mut Pauses) -> Result<T>,
    ) -> Result<T> {
        let mut restarts = 0;
        let mut has_retried_forbidden = false;
        let is_single_run_of_site =
            !self.is_enabled && !options.dry_run && sides.b.site().is_some();
        loop {
            match round(sides, self) {
                Err(error) if error.code() == codes::TABLE_PAUSED => {}
                Err(error) if self.is_total => return Err(error),
                Err(error)
                    if self.is_enabled
                        && restarts < MAX_RESTARTS
                        && is_rejected_statement(&error) =>
                {
                    // Either a migration ran during the round, or a condition names a column that is gone.
                    restarts += 1;
                    self.probe(sides, options, |pair| pair.plan_a().filter.is_some())?;
                }
                Err(error)
                    if (self.is_enabled || is_single_run_of_site)
                        && error.code() == codes::ENDPOINT_FORBIDDEN =>
                {
                    self.fails_at_end = is_single_run_of_site;
                    if let Some(table) = error.table().filter(|table| !self.contains(table)) {
                        self.refuse(table, error.duplicate())?;
                        continue;
                    }
                    // A migration may have created a table without granting SELECT on it.
                    let paused = self.causes.len();
                    self.probe(sides, options, |_| true)?;
                    if self.causes.len() == paused {
                        if has_retried_forbidden {
                            return Err(error);
                        }
                        // The privilege may have been granted just before the probe.
                        has_retried_forbidden = true;
                    }
                }
                Err(error) if self.is_enabled && error.code() == codes::KEYS_COLLIDE => {
                    self.pause_colliding(sides, options, error)?;
                }
                Err(error) if is_unreadable(&error) => {
                    let cause = locate(sides, &options.selection, |table| self.contains(table))?;
                    let Some(cause) = cause else { return Err(error) };
                    let table = cause.table().expect("the table was found").to_owned();
                    self.fails_at_end = is_single_run_of_site;
                    self.refuse(&table, cause)?;
                }
                Err(error)
                    if (self.is_enabled || is_single_run_of_site)
                        && restarts < MAX_RESTARTS
                        && is_contention(&error)
                        && has_server(sides) =>
                {
                    self.fails_at_end = is_single_run_of_site;
                    let paused = self.causes.len();
                    match error.table() {
                        Some(table) => self.refuse(table, error.duplicate())?,
                        None => self.probe(sides, options, |_| true)?,
                    }
                    if self.causes.len() == paused && is_single_run_of_site {
                        return Err(error);
                    }
                    restarts += usize::from(self.causes.len() == paused);
                }
                result => return result,
            }
        }
    }

    /// Pauses the table whose keys collide. A gateway's error names the table only in its message, so this reads
    /// the tables that the message mentions one by one.
    fn pause_colliding(
        &mut self,
        sides: &mut Sides<'_>,
        options: &SyncOptions,
        error: Error,
    ) -> Result<()> {
        let (pairs, _) = options.selection.pair_leniently(sides.a, sides.b)?;
        for pair in &pairs.pairs {
            let is_mentioned = |table: &Table| error.message().contains(&table.name);
            if self.contains(pair.name()) || !(is_mentioned(&pair.a) || is_mentioned(&pair.b)) {
                continue;
            }
            sides.both(|end, _| end.begin_apart())?;
            let checked =
                refuse_collisions(sides.a, pair).and_then(|()| totals(sides, pair, &Range::ALL));
            sides.both(|end, _| end.end())?;
            match checked {
                Err(cause) if cause.code() == codes::KEYS_COLLIDE => {
                    return self.refuse(pair.name(), cause);
                }
                checked => checked?,
            };
        }
        // The rows have been corrected meanwhile, so the next round will succeed.
        Err(Error::retry(codes::ENDPOINT_CONFLICT, error.message().to_owned())
            .hint(error.hint_text().to_owned()))
    }

    /// Ends the round if one of its tables was paused, so that [`Self::run`] starts it again.
    pub fn restart_if_paused(&self, jobs: &[TableJob<'_>]) -> Result<()> {
        match jobs.iter().find(|job| self.contains(job.pair.name())) {
            Some(job) => Err(table_paused(format!("{} was paused", job.pair.name()))),
            None => Ok(()),
        }
    }

    /// Reads one key of each suspected table, and pauses the tables that cannot be read.
    fn probe(
        &mut self,
        sides: &mut Sides<'_>,
        options: &SyncOptions,
        is_suspect: fn(&Pair) -> bool,
    ) -> Result<()> {
        let (pairs, _) = options.selection.pair_leniently(sides.a, sides.b)?;
        for pair in pairs.pairs.iter().filter(|pair| is_suspect(pair)) {
            let probed = sides.both(|end, side| match end.nth_key(pair.plan_of(side), None, 1) {
                // A lock in SQLite is on the whole file.
                Err(error)
                    if error.code() == codes::ENDPOINT_BUSY && end.engine() != Engine::Sqlite =>
                {
                    Err(locked_in(side, pair, &error))
                }
                probed => probed,
            });
            match probed {
                Err(error)
                    if is_rejected_statement(&error)
                        || error.code() == codes::ENDPOINT_FORBIDDEN
                        || error.code() == codes::ENDPOINT_BUSY && error.table().is_some() =>
                {
                    self.refuse(pair.name(), error)?;
                }
                probed => drop(probed?),
            }
        }
        Ok(())
    }

    /// Removes the paused tables and their children from `pairs`. Returns the first cause if no table is left.
    ///
    /// `unpaired` are B's descriptions of the paused tables that have no pair.
    pub fn leave_out(&mut self, pairs: &mut Pairs, mut unpaired: Vec<Table>) -> Result<()> {
        while let Some((child, parent)) = self.next_child(&pairs.pairs) {
            self.refuse(
                child,
                table_paused(format!("{child} refers to the paused table {parent}")),
            )?;
        }
        let paused = pairs.pairs.extract_if(.., |pair| self.contains(pair.name()));
        unpaired.extend(paused.map(|pair| pair.b));
        if pairs.pairs.is_empty() && !self.causes.is_empty() {
            self.is_total = true;
            let (table, cause) = &self.causes[0];
            return Err(cause.duplicate().with_table(table));
        }
        self.parents = ancestors(unpaired.iter().collect(), &Vec::from_iter(&pairs.pairs));
        Ok(())
    }

    /// A running table that refers to a paused one, and the name of the latter.
    fn next_child<'p>(&self, pairs: &'p [Pair]) -> Option<(&'p str, String)> {
        pairs.iter().filter(|pair| !self.contains(pair.name())).find_map(|pair| {
            let mut paused = self.causes.iter().map(|(name, _)| name);
            let parent =
                paused.find(|name| refers_to(&pair.a, name) || refers_to(&pair.b, name))?;
            Some((pair.name(), parent.clone()))
        })
    }

    /// Decides which tables may delete rows, and which must be compared in full to find their postponed deletes.
    pub fn apply(&mut self, jobs: &mut [TableJob<'_>]) {
        let is_guarded =
            self.causes.iter().any(|(_, cause)| cause.code() == codes::TOO_MANY_DELETES);
        for job in jobs {
            if is_guarded || self.is_parent(job.pair.name()) {
                job.permit = Permit::NoDeletes;
            }
            if self.must_catch_up && job.may_delete() && job.kept.postponed {
                job.kept = job.kept.unknown();
                job.position = job.kept.clone();
            }
        }
    }
}

/// MySQL's endpoint has a code of its own for an unknown table or column.
pub(crate) fn is_rejected_statement(error: &Error) -> bool {
    matches!(error.code(), codes::ENDPOINT_STATEMENT | codes::STATEMENT_REFUSED)
}

fn refers_to(child: &Table, parent: &str) -> bool {
    child.foreign_keys.iter().any(|key| key.parent.eq_ignore_ascii_case(parent))
}

/// The names of the pairs that `children` refer to in A or B, directly or not.
pub(super) fn ancestors<'t>(mut children: Vec<&'t Table>, pairs: &[&'t Pair]) -> Vec<String> {
    let mut names = Vec::new();
    while let Some(child) = children.pop() {
        for Pair { a, b, .. } in pairs {
            if (refers_to(child, &a.name) || refers_to(child, &b.name)) && !names.contains(&a.name)
            {
                names.push(a.name.clone());
                children.extend([a, b]);
            }
        }
    }
    names
}

fn table_paused(message: String) -> Error {
    Error::invalid(codes::TABLE_PAUSED, message).hint("both tables resume together")
}
