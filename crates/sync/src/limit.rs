//! The delete guard's rules, which polling and `--log` share.
//!
//! ```text
//!   within --max-delete? ── no ─▶ within the day's allowance? ── no ─▶ approved at the centre? ── no ─▶ wait
//! ```
//!
//! The allowance is for small tables, in which a few deletes are a large share. Only the default limit of an unattended
//! sync has it.

use syncline_base::error::Error;
use syncline_base::max_delete::MaxDelete;
use syncline_base::{codes, quoting};

use crate::endpoint::registry::approval::WaitingChanges;
use crate::endpoint::site::Site;
use crate::options::SyncOptions;
use crate::pair::Pair;
use crate::record::position::Losses;

const DAY_SECONDS: u64 = 24 * 3600;
/// The rows that a table may lose in a day.
const DAILY_ROWS: u64 = 100;
/// A table of at most this many rows may lose all of them.
const TINY_TABLE_ROWS: u64 = 20;
/// A busy table goes on deleting while a person decides, so an approval tolerates one part in this many more.
const APPROVAL_TOLERANCE: u64 = 20;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum DeleteLimit {
    /// `--yes`.
    Off,
    Exact(MaxDelete),
    WithAllowance(MaxDelete),
}

impl DeleteLimit {
    pub fn of(pair: &Pair, options: &SyncOptions) -> DeleteLimit {
        match options
            .max_delete_by_table
            .iter()
            .find(|(table, _)| table.eq_ignore_ascii_case(pair.name()))
        {
            _ if options.yes => DeleteLimit::Off,
            Some((_, limit)) => DeleteLimit::Exact(*limit),
            None if options.unattended_guard => DeleteLimit::WithAllowance(options.max_delete),
            None => DeleteLimit::Exact(options.max_delete),
        }
    }

    /// Whether B may lose `deletes` of its `rows` without a question.
    pub fn allows(self, deletes: u64, rows: u64, losses: Option<Losses>, now: u64) -> bool {
        match self {
            DeleteLimit::Off => true,
            DeleteLimit::Exact(limit) => !limit.exceeded_by(deletes, rows),
            DeleteLimit::WithAllowance(limit) => {
                let day = Losses::after(losses, deletes, rows, now);
                let left = rows.saturating_sub(deletes);
                let keeps_half = day.most_rows <= TINY_TABLE_ROWS || left * 2 >= day.most_rows;
                !limit.exceeded_by(deletes, rows) || day.deleted <= DAILY_ROWS && keeps_half
            }
        }
    }

    /// The rule once A is suspected to be the wrong database. New rows in A that reuse the missing keys turn deletes into
    /// updates, so both count. `rows` must not include the rows that have arrived since the stop.
    pub fn allows_from_suspect(
        self,
        deletes_and_updates: u64,
        rows: u64,
        losses: Option<Losses>,
        now: u64,
    ) -> bool {
        !matches!(self, DeleteLimit::WithAllowance(_))
            || self.allows(deletes_and_updates, rows, losses, now)
    }

    /// Whether `deletes` of `rows` rows are the `approved` ones, and no more than a busy table adds meanwhile.
    pub fn allows_beyond(self, approved: u64, deletes: u64, rows: u64) -> bool {
        let (DeleteLimit::Exact(limit) | DeleteLimit::WithAllowance(limit)) = self else {
            return true;
        };
        let more = deletes.saturating_sub(approved);
        more <= approved / APPROVAL_TOLERANCE
            || !limit.exceeded_by(more, rows.saturating_sub(approved))
    }

    /// `what` names the deletes, `effect` says what happens meanwhile, and `remedy` how to allow them without a centre.
    pub fn refusal(self, what: &str, effect: &str, site: Option<&Site>, remedy: &str) -> Error {
        let (DeleteLimit::Exact(limit) | DeleteLimit::WithAllowance(limit)) = self else {
            unreachable!("--yes refuses nothing");
        };
        let what = format!("{what}, more than --max-delete {limit}; {effect}");
        let remedy = match site {
            Some(site) => format!(
                "run `{}` at the centre",
                quoting::command("syncline sites B --site {} --approve", &[site])
            ),
            None => remedy.to_owned(),
        };
        Error::diverged(codes::TOO_MANY_DELETES, what).hint(format!(
            "check with `syncline diff` or --dry-run; if the deletions are intended, {remedy}"
        ))
    }
}

impl Losses {
    /// The day's losses once `deletes` more of `rows` rows are gone.
    pub(crate) fn after(before: Option<Losses>, deletes: u64, rows: u64, now: u64) -> Losses {
        let day = before.filter(|day| now.abs_diff(day.since) < DAY_SECONDS);
        let day = day.unwrap_or(Losses { since: now, deleted: 0, most_rows: 0 });
        Losses { deleted: day.deleted + deletes, most_rows: day.most_rows.max(rows), ..day }
    }
}

/// What a site's guard asks its centre, and the answer.
#[derive(Default)]
pub(crate) struct GuardDialogue {
    /// The changes that wait for the guard after the last round.
    pub waiting: Vec<WaitingChanges>,
    /// The tables that the guard had stopped when it last saw them.
    pub stopped: Vec<String>,
    /// The tables that could not be synced when the guard last let a round pass.
    pub unsyncable: Vec<String>,
    /// The changes that a person has approved.
    pub approved: Vec<WaitingChanges>,
}

impl GuardDialogue {
    /// The approved deletes of a table that B still has to make, now that it has `rows` rows.
    pub fn approved_deletes(&self, table: &str, rows: u64) -> u64 {
        let approved = self.approved.iter().find(|approved| approved.table == table);
        approved.map_or(0, |it| it.deletes.saturating_sub(it.rows.saturating_sub(rows)))
    }

    /// Whether the approval covers a table's changes, apart from the few that the application has made since.
    pub fn covers(
        &self,
        waiting: &WaitingChanges,
        limit: DeleteLimit,
        losses: Option<Losses>,
        now: u64,
    ) -> bool {
        let WaitingChanges { table, rows, deletes, updates } = waiting;
        let approved = self.approved_deletes(table, *rows);
        let covers_deletes = limit.allows(*deletes, *rows, losses, now)
            || limit.allows_beyond(approved, *deletes, *rows);
        let approved = self.approved.iter().find(|approved| approved.table == *table);
        let more = updates.saturating_sub(approved.map_or(0, |approved| approved.updates));
        let ordinary = DeleteLimit::WithAllowance(SyncOptions::default().max_delete);
        !self.approved.is_empty() && covers_deletes && ordinary.allows(more, *rows, None, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULT: DeleteLimit = DeleteLimit::WithAllowance(MaxDelete::Percent(20.0));

    #[test]
    fn a_table_may_lose_a_hundred_rows_but_not_its_larger_half() {
        for (deletes, rows, is_allowed) in [
            (2, 6, true),
            (20, 20, true),
            (10, 21, true),
            (11, 21, false),
            (100, 200, true),
            (101, 400, false),
            (200, 1000, true),
            (201, 1000, false),
        ] {
            assert_eq!(DEFAULT.allows(deletes, rows, None, 0), is_allowed, "{deletes} of {rows}");
        }
    }

    #[test]
    fn the_deletes_of_a_day_add_up() {
        let sixty = Some(Losses::after(None, 60, 300, 1000));
        assert!(!DEFAULT.allows(60, 240, sixty, 2000));
        assert!(DEFAULT.allows(60, 240, sixty, 1000 + DAY_SECONDS));
        let half = Some(Losses::after(None, 20, 40, 1000));
        assert!(!DEFAULT.allows(20, 20, half, 2000), "the table was not tiny this morning");
    }

    #[test]
    fn an_approval_covers_its_counts_and_what_a_busy_site_adds() {
        let changes = |table: &str, rows, deletes, updates| WaitingChanges {
            table: table.into(),
            rows,
            deletes,
            updates,
        };
        let dialogue = GuardDialogue {
            approved: vec![changes("orders", 1000, 600, 10)],
            ..GuardDialogue::default()
        };
        for (waiting, is_covered) in [
            (changes("orders", 1000, 600, 10), true),
            (changes("orders", 1002, 603, 14), true),
            (changes("orders", 1000, 700, 10), false),
            (changes("orders", 1000, 600, 300), false),
            (changes("orders", 400, 300, 0), false),
            (changes("prices", 500, 0, 500), false),
            (changes("cart", 6, 2, 1), true),
        ] {
            assert_eq!(dialogue.covers(&waiting, DEFAULT, None, 0), is_covered, "{waiting:?}");
        }
    }
}
