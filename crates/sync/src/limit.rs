//! The delete guard's rules, as pure functions.
//!
//! An explicit limit judges each table by itself. Without one, a sync that nobody watches is judged by size, so that a
//! small table may replace its rows as often as it likes:
//!
//! | If the changes | then these wait |
//! | --- | --- |
//! | delete over 20 rows, and over a fifth of all rows | all deletes and updates, because A may be the wrong database |
//! | delete over 100 rows of a table, and leave less than half of its smallest size of the week | that table's deletes |
//! | update over a fifth of a table, while deletes wait or A lacks a table | that table's updates |
//!
//! Once a table's deletes wait, its new rows do not count, and its updates count like deletes. If A reuses the missing
//! keys, the updates wait too. New rows would otherwise end the stop, or overwrite the very rows that it keeps.

use syncline_base::max_delete::MaxDelete;

use crate::endpoint::registry::approval::WaitingChanges;
use crate::options::SyncOptions;
use crate::record::sizes::TableSize;

pub(crate) const A_FIFTH: MaxDelete = MaxDelete::Percent(20.0);
/// So few deletes never suggest that A is the wrong database.
const FEW_ROWS: u64 = 20;
/// A table may always shrink by this many rows.
const SHRINK_ROWS: u64 = 100;
/// A busy table goes on deleting while a person decides, so an approval tolerates one part in this many more.
const APPROVAL_TOLERANCE: u64 = 20;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum DeleteLimit {
    /// `--yes`.
    Off,
    Exact(MaxDelete),
    BySize,
}

impl DeleteLimit {
    pub fn of(table: &str, options: &SyncOptions) -> DeleteLimit {
        let own = options.max_delete_by_table.iter().find(|it| it.0.eq_ignore_ascii_case(table));
        match own {
            _ if options.yes => DeleteLimit::Off,
            Some((_, limit)) => DeleteLimit::Exact(*limit),
            None if options.unattended_guard => DeleteLimit::BySize,
            None => DeleteLimit::Exact(options.max_delete),
        }
    }

    /// Whether the guard may stop a table that loses `deletes` of its `rows`. It stops no round without such a table.
    pub fn may_stop(self, deletes: u64, rows: u64) -> bool {
        match self {
            DeleteLimit::Off => false,
            DeleteLimit::Exact(limit) => limit.exceeded_by(deletes, rows),
            DeleteLimit::BySize => A_FIFTH.exceeded_by(deletes, rows),
        }
    }

    /// Whether `changed` of `rows` rows are the `approved` ones, and no more than a busy table adds meanwhile.
    fn tolerates(self, approved: u64, changed: u64, rows: u64) -> bool {
        let more = changed.saturating_sub(approved);
        more <= approved / APPROVAL_TOLERANCE
            || self == DeleteLimit::BySize && more <= FEW_ROWS
            || !self.may_stop(changed, rows)
            || !self.may_stop(more, rows.saturating_sub(approved))
    }

    /// The deletes that an approval leaves for a table, if it covers the changes that wait there.
    pub fn approve(self, waiting: &WaitingChanges, approval: &[WaitingChanges]) -> Option<u64> {
        let approved = approval.iter().find(|approved| approved.table == waiting.table);
        // B may have made some of the deletes already.
        let deletes = approved
            .map_or(0, |it| it.deletes.saturating_sub(it.rows.saturating_sub(waiting.rows)));
        let more_updates = waiting.updates.saturating_sub(approved.map_or(0, |it| it.updates));
        let is_covered = self.tolerates(deletes, waiting.deletes, waiting.rows)
            && DeleteLimit::BySize.tolerates(0, more_updates, waiting.rows);
        is_covered.then_some(deletes)
    }
}

/// What a round would do to one table of B. Under `--log`, these are the sums of a comparison so far.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Case<'s> {
    pub limit: DeleteLimit,
    pub size: &'s TableSize,
    /// B's rows before the changes.
    pub rows: u64,
    /// B's rows after the changes.
    pub rows_left: u64,
    pub deletes: u64,
    pub updates: u64,
    /// Without a key, an update is a delete and an insert.
    pub is_keyless: bool,
    /// The deletes that a person has approved for this comparison.
    pub approved: Option<u64>,
}

impl Case<'_> {
    /// B's rows, without those that have arrived since a stop.
    pub fn old_rows(&self) -> u64 {
        self.size.stopped.map_or(self.rows, |stopped| stopped.rows)
    }

    /// Rows that come and go during a stop add to the deletes, but no more than the old rows can be lost.
    pub fn lost_rows(&self) -> u64 {
        self.size.stopped.map_or(self.deletes, |it| it.rows.min(self.deletes + self.updates))
    }

    fn is_overwritten(&self) -> bool {
        let reuses_keys = self.size.stopped.is_some_and(|it| self.deletes < it.deletes);
        match self.is_keyless {
            true => self.rows_left > 0 && A_FIFTH.exceeded_by(self.deletes, self.rows_left),
            false => {
                A_FIFTH.exceeded_by(self.updates, self.rows) || reuses_keys && self.updates > 0
            }
        }
    }

    fn exceeded_limit(&self) -> Option<MaxDelete> {
        let is_allowed = match self.approved {
            Some(approved) => self.limit.tolerates(approved, self.deletes, self.rows),
            None if self.is_judged_by_size() => true,
            None => {
                !self.limit.may_stop(self.deletes, self.rows)
                    && !self.limit.may_stop(self.lost_rows(), self.old_rows())
            }
        };
        match self.limit {
            _ if is_allowed => None,
            DeleteLimit::Exact(limit) => Some(limit),
            DeleteLimit::BySize | DeleteLimit::Off => Some(A_FIFTH),
        }
    }

    fn is_judged_by_size(&self) -> bool {
        self.limit == DeleteLimit::BySize && self.approved.is_none()
    }

    fn shrinks(&self, now: u64) -> bool {
        let rows_left = match self.size.stopped {
            Some(stopped) => stopped.rows.saturating_sub(self.lost_rows()),
            None => self.rows_left,
        };
        self.lost_rows() > SHRINK_ROWS && rows_left * 2 < self.size.smallest(self.old_rows(), now)
    }
}

/// Why a table's changes wait.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Stop {
    OverLimit(MaxDelete),
    /// The round would lose over a fifth of all rows, and this table over a fifth of its own.
    WrongDatabase,
    Shrinks,
    Overwrites,
}

impl Stop {
    /// Whether all tables wait.
    pub fn is_total(self) -> bool {
        matches!(self, Stop::OverLimit(_) | Stop::WrongDatabase)
    }
}

/// What the guard knows beyond the tables of the round.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Circumstances {
    /// B's rows in the paused tables.
    pub paused_rows: u64,
    /// A lacks a table, or the deletes of a table wait that this round cannot judge.
    pub is_suspect: bool,
    /// Seconds of Unix time.
    pub now: u64,
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Verdict {
    /// With the index of the table. A table that shrinks may also be overwritten.
    pub stops: Vec<(usize, Stop)>,
    /// The rows of all tables that have no limit of their own.
    pub all_rows: u64,
}

impl Verdict {
    /// Whether a stop concerns all tables.
    pub fn is_total(&self) -> bool {
        self.stops.iter().any(|(_, stop)| stop.is_total())
    }
}

pub(crate) fn judge(cases: &[Case<'_>], circumstances: Circumstances) -> Verdict {
    let Circumstances { paused_rows, is_suspect, now } = circumstances;
    let sized = || cases.iter().enumerate().filter(|(_, case)| case.is_judged_by_size());
    let unlimited = cases.iter().filter(|case| case.limit == DeleteLimit::BySize);
    let all_rows = (sized().filter_map(|(_, case)| case.size.stopped?.all_rows).max())
        .unwrap_or_else(|| paused_rows + unlimited.map(Case::old_rows).sum::<u64>());
    let lost_rows: u64 = sized().map(|(_, case)| case.lost_rows()).sum();
    let is_wrong_database = lost_rows > FEW_ROWS && A_FIFTH.exceeded_by(lost_rows, all_rows);

    let mut verdict = Verdict { stops: Vec::new(), all_rows };
    for (at, case) in cases.iter().enumerate() {
        let is_sized = case.is_judged_by_size();
        if let Some(limit) = case.exceeded_limit() {
            verdict.stops.push((at, Stop::OverLimit(limit)));
        } else if is_sized && is_wrong_database && case.lost_rows() * 5 > case.old_rows() {
            verdict.stops.push((at, Stop::WrongDatabase));
        } else if is_sized && case.shrinks(now) {
            verdict.stops.push((at, Stop::Shrinks));
        }
    }
    // After a total stop, all updates wait anyway.
    if !verdict.is_total() && (is_suspect || !verdict.stops.is_empty()) {
        let overwritten = sized().filter(|(_, case)| case.is_overwritten());
        verdict.stops.extend(overwritten.map(|(at, _)| (at, Stop::Overwrites)));
    }
    verdict
}

/// The first table whose rows another source would replace. That source's updates count like deletes.
///
/// A standby or a newer export of the same data must pass. So an explicit limit is no stricter than the default here,
/// and a few rows of a small table pass unless they are much of the whole.
pub(crate) fn replaced_table(cases: &[Case<'_>], now: u64) -> Option<usize> {
    let mut cases = cases.to_vec();
    for case in &mut cases {
        case.rows_left = case.rows_left.saturating_sub(case.updates);
        case.deletes += std::mem::take(&mut case.updates);
    }
    let all_rows = cases.iter().map(|case| case.rows).sum();
    let is_much = A_FIFTH.exceeded_by(cases.iter().map(|case| case.deletes).sum(), all_rows);
    let stops = judge(&cases, Circumstances { now, ..Circumstances::default() }).stops;
    stops.into_iter().map(|(at, _)| at).find(|at| {
        let Case { deletes, rows, .. } = cases[*at];
        A_FIFTH.exceeded_by(deletes, rows) && (deletes > FEW_ROWS || is_much)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::sizes::StoppedSize;

    const DAY: u64 = 24 * 3600;

    /// Each table is its rows, deletes, inserts and updates.
    fn cases<'s>(tables: &[[u64; 4]], first: &'s TableSize, rest: &'s TableSize) -> Vec<Case<'s>> {
        let case = |(at, &[rows, deletes, inserts, updates]): (usize, &[u64; 4])| Case {
            limit: DeleteLimit::BySize,
            size: if at == 0 { first } else { rest },
            rows,
            rows_left: rows + inserts - deletes,
            deletes,
            updates,
            is_keyless: false,
            approved: None,
        };
        tables.iter().enumerate().map(case).collect()
    }

    fn stops(tables: &[[u64; 4]], first: &TableSize, now: u64) -> Vec<(usize, Stop)> {
        let circumstances = Circumstances { now, ..Circumstances::default() };
        judge(&cases(tables, first, &TableSize::default()), circumstances).stops
    }

    #[test]
    fn the_guard_judges_size_and_not_churn() {
        const LARGE: [u64; 4] = [10_000, 0, 0, 0];
        for (tables, expected) in [
            (&[[20, 20, 0, 0]][..], &[][..]),
            (&[[21, 21, 0, 0]], &[(0, Stop::WrongDatabase)]),
            (&[[1000, 200, 0, 0]], &[]),
            (&[[1000, 201, 201, 0]], &[(0, Stop::WrongDatabase)]),
            (
                &[[15, 15, 0, 0], [15, 3, 0, 0], [9, 9, 0, 0]],
                &[(0, Stop::WrongDatabase), (2, Stop::WrongDatabase)],
            ),
            (&[[500, 500, 500, 0], LARGE], &[]),
            (&[[100, 100, 0, 0], LARGE], &[]),
            (&[[101, 101, 0, 0], LARGE], &[(0, Stop::Shrinks)]),
            (&[[1000, 500, 0, 0], [10_000, 0, 0, 10_000]], &[]),
            (&[[1000, 501, 0, 0], [10_000, 0, 0, 2000]], &[(0, Stop::Shrinks)]),
            (
                &[[1000, 501, 0, 0], [10_000, 0, 0, 2001]],
                &[(0, Stop::Shrinks), (1, Stop::Overwrites)],
            ),
        ] {
            assert_eq!(stops(tables, &TableSize::default(), 0), expected, "{tables:?}");
        }
    }

    #[test]
    fn a_table_may_return_to_a_size_of_the_last_week() {
        let mut size = TableSize::default();
        size.grow_from(10, DAY);
        let tables = [[1000, 995, 0, 0], [10_000, 0, 0, 0]];
        assert_eq!(stops(&tables, &size, 8 * DAY), []);
        assert_eq!(stops(&tables, &size, 9 * DAY), [(0, Stop::Shrinks)]);
    }

    #[test]
    fn neither_new_rows_nor_reused_keys_end_a_stop() {
        let mut size = TableSize::default();
        size.stopped = Some(StoppedSize { rows: 1000, deletes: 400, all_rows: Some(1500) });
        for first in [[9000, 400, 0, 0], [1000, 0, 0, 400]] {
            assert_eq!(stops(&[first, [50_000, 0, 0, 0]], &size, 0), [(0, Stop::WrongDatabase)]);
        }
        assert_eq!(stops(&[[1000, 0, 0, 10], [500, 0, 0, 500]], &size, 0), []);
    }

    #[test]
    fn a_shrunk_table_keeps_its_rows_and_does_not_stop_the_others() {
        let mut size = TableSize::default();
        size.stopped = Some(StoppedSize { rows: 400, deletes: 400, all_rows: None });
        let reused = stops(&[[400, 399, 0, 1], [10_000, 0, 0, 0]], &size, 0);
        assert_eq!(reused, [(0, Stop::Shrinks), (0, Stop::Overwrites)]);
        let busy = stops(&[[9400, 9000, 0, 1], [10_000, 0, 0, 0]], &size, 0);
        assert_eq!(busy, [(0, Stop::Shrinks)]);
    }

    #[test]
    fn a_table_with_its_own_limit_counts_on_neither_side() {
        let size = TableSize::default();
        for (tables, is_stopped) in [
            ([[9000, 9000, 0, 0], [100, 5, 0, 0]], false),
            ([[9000, 0, 0, 0], [100, 30, 0, 0]], true),
        ] {
            let mut cases = cases(&tables, &size, &size);
            cases[0].limit = DeleteLimit::Exact(MaxDelete::Percent(100.0));
            assert_eq!(judge(&cases, Circumstances::default()).is_total(), is_stopped);
        }
    }

    #[test]
    fn an_approval_covers_its_counts_and_what_a_busy_site_adds() {
        let changes = |table: &str, rows, deletes, updates| WaitingChanges {
            table: table.into(),
            rows,
            deletes,
            updates,
        };
        let approval = [changes("orders", 1000, 600, 10)];
        for (waiting, is_covered) in [
            (changes("orders", 1000, 600, 10), true),
            (changes("orders", 1002, 603, 14), true),
            (changes("orders", 1000, 700, 10), false),
            (changes("orders", 1000, 600, 300), false),
            (changes("orders", 400, 300, 0), false),
            (changes("prices", 500, 0, 500), false),
            (changes("cart", 6, 2, 1), true),
        ] {
            let approved = DeleteLimit::BySize.approve(&waiting, &approval);
            assert_eq!(approved.is_some(), is_covered, "{waiting:?}");
        }
    }
}
