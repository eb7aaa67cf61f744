//! Which tables of two databases belong together, and how each pair is compared. `central` applies the rules for sites.

pub(crate) mod central;
pub(crate) mod estimate;
pub(crate) mod loops;
mod search_path;
pub(crate) mod shadows;
pub(crate) mod times;

use std::fmt;

use syncline_base::error::{Error, Result};
use syncline_base::{codes, quoting};
use xxhash_rust::xxh3::xxh3_64;

use crate::endpoint::agree::{Agreement, Wishes, agree};
use crate::endpoint::ddl::django;
use crate::endpoint::exact::Conventions;
use crate::endpoint::table::{is_meant, paired_names};
use crate::endpoint::{Endpoint, Engine, Plan, Skipped, SkippedKind, Table, exact};
use crate::sides::Side;

/// The tables, columns and rows to work on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selection {
    /// Only these; none: all.
    pub tables: Vec<String>,
    /// Not these.
    pub exclude: Vec<String>,
    /// Conditions, by table. A row must match all conditions of its table.
    pub filters: Vec<(String, String)>,
    /// Columns, as `table.column`; a table that is not named here has all.
    pub columns: Vec<String>,
    /// Version columns, by table.
    pub versions: Vec<(String, String)>,
}

/// Two tables that belong together.
#[derive(Debug, Clone)]
pub(crate) struct Pair {
    /// As A describes its own.
    pub a: Table,
    /// As B does.
    pub b: Table,
    /// How they are compared.
    pub agreement: Agreement,
    /// The name of this pair's saved state. It changes with the columns, types, filter and version column.
    pub slot: String,
}

impl Pair {
    /// The table's name, as A calls it.
    pub fn name(&self) -> &str {
        &self.a.name
    }

    /// Columns that one side computes. They are neither compared nor written.
    pub fn computed(&self) -> Vec<String> {
        let computed = |table: &Table| {
            let columns = table.columns.iter().filter(|column| column.generated);
            columns.map(|column| column.name.clone()).collect::<Vec<_>>()
        };
        let mut names = computed(&self.a);
        let is_new = |name: &String| !names.iter().any(|other| other.eq_ignore_ascii_case(name));
        let of_b: Vec<String> = computed(&self.b).into_iter().filter(is_new).collect();
        names.extend(of_b);
        names
    }

    /// B's stored columns that A lacks, if B is a central database. They do not count as a difference there.
    pub(super) fn central_columns(&self, b: &dyn Endpoint) -> Vec<String> {
        if b.site().is_none() {
            return Vec::new();
        }
        let stored = self.b.columns.iter().filter(|column| !column.generated);
        let names = stored.map(|column| &column.name);
        names.filter(|name| self.a.column(name).is_none()).cloned().collect()
    }

    /// The plan of side 0 (A) or 1 (B).
    pub fn plan(&self, side: usize) -> &Plan {
        if side == 0 { self.plan_a() } else { self.plan_b() }
    }

    pub(crate) fn plan_a(&self) -> &Plan {
        &self.agreement.a
    }

    pub(crate) fn plan_b(&self) -> &Plan {
        &self.agreement.b
    }

    pub(crate) fn plan_of(&self, side: Side) -> &Plan {
        self.plan(side as usize)
    }
}

/// All that belongs together, and what has no counterpart.
#[derive(Debug, Clone, Default)]
pub(crate) struct Pairs {
    /// Tables of both, by name.
    pub pairs: Vec<Pair>,
    /// Tables that only A has.
    pub only_a: Vec<Table>,
    /// Tables that only B has.
    pub only_b: Vec<Table>,
    /// What cannot be compared, by name.
    pub not_compared: Vec<NotCompared>,
    /// Excluded tables that neither side has.
    pub unknown_excludes: Vec<String>,
    /// Those, and the excluded tables that only B has.
    pub excludes_not_in_a: Vec<String>,
    /// A's tables that are left out because an extension owns them.
    pub of_extensions: Vec<String>,
}

/// What A and B contain, before anything is selected.
pub(super) struct Catalogues {
    pub engines: (Engine, Engine),
    conventions: Conventions,
    pub tables: [Vec<Table>; 2],
    pub not_compared: Vec<NotCompared>,
}

impl Catalogues {
    pub fn read(
        a: &mut dyn Endpoint,
        b: &mut dyn Endpoint,
        selection: &Selection,
    ) -> Result<Catalogues> {
        let mut tables = [a.tables()?, b.tables()?];
        search_path::check(a, b, &tables, selection)?;
        let has_old_forms = a.needs_old_forms() || b.needs_old_forms();
        if has_old_forms {
            // A column that offers no choice is read in its old form.
            for column in tables.iter_mut().flatten().flat_map(|table| &mut table.columns) {
                column.old_form = None;
            }
        }
        let is_django = tables.iter().flatten().any(|table| table.name == django::MIGRATIONS);
        Ok(Catalogues {
            engines: (a.engine(), b.engine()),
            conventions: Conventions { has_old_forms, is_django },
            tables,
            not_compared: not_compared(a.skipped()?, b.skipped()?),
        })
    }
}

/// A table that both sides have, but whose columns cannot be compared as requested.
pub(super) struct Mismatch {
    /// The table's name in A.
    pub name: String,
    pub b: Table,
    pub cause: Error,
}

/// Something with rows that was asked for, and cannot be compared.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NotCompared {
    /// Its name.
    pub name: String,
    /// What it is.
    pub kind: SkippedKind,
    /// Whether A has it, and whether B does.
    pub sides: [bool; 2],
}

impl NotCompared {
    /// Where it is, for display.
    pub(crate) fn place(&self) -> &'static str {
        match self.sides {
            [true, true] => "both",
            [true, false] => "A",
            _ => "B",
        }
    }
}

impl fmt::Display for NotCompared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: a {} in {}", self.name, self.kind, self.place())
    }
}

/// Whether A's table has a key, but the plan matches its rows by other columns.
pub(super) fn ignores_own_key(a: &Table, plan: &Plan) -> bool {
    let is_matched_by = |key: &Vec<String>| {
        key.len() == plan.key && plan.columns[..plan.key].iter().all(|c| key.contains(&c.name))
    };
    !a.key.is_empty() && !is_matched_by(&a.key) && !a.unique.iter().any(is_matched_by)
}

fn slot(table: &str, agreement: &Agreement) -> String {
    let plans = serde_json::to_vec(&(&agreement.a, &agreement.b)).unwrap_or_default();
    format!("{table}/{:016x}", xxh3_64(&plans))
}

impl Selection {
    /// Whether a table is selected. `names` are all tables of its side.
    pub(super) fn takes(&self, table: &str, names: &[&str]) -> bool {
        let is_it = |name: &String| is_meant(name, table, names);
        (self.tables.is_empty() || self.tables.iter().any(is_it)) && !self.exclude.iter().any(is_it)
    }

    fn wishes(&self, table: &str, names: &[&str]) -> Wishes {
        let of_table = |list: &[(String, String)]| -> Vec<String> {
            let entries = list.iter().filter(|(name, _)| is_meant(name, table, names));
            entries.map(|(_, value)| value.clone()).collect()
        };
        // The line breaks end any comments in the conditions.
        let and = |all, next| format!("({all}\n) AND ({next}\n)");
        let columns = self.columns.iter().filter_map(|column| {
            let (of, name) = column.rsplit_once('.')?;
            is_meant(of, table, names).then(|| name.to_owned())
        });
        let columns: Vec<String> = columns.collect();
        Wishes {
            columns: (!columns.is_empty()).then_some(columns),
            filter: of_table(&self.filters).into_iter().reduce(and),
            version: of_table(&self.versions).into_iter().next(),
        }
    }

    /// A warning for each entry that has no effect.
    pub(super) fn warnings(&self, pairs: &Pairs) -> Vec<String> {
        let mut warnings = Vec::new();
        for name in &pairs.unknown_excludes {
            let option = quoting::command("--exclude {}", &[&quoting::list([name])]);
            warnings.push(format!("{option} has no effect: neither side has that table"));
        }
        if !pairs.of_extensions.is_empty() {
            let names = pairs.of_extensions.join(", ");
            warnings.push(format!(
                "tables of extensions are left out unless --tables names them: {names}"
            ));
        }
        for table in self.columns.iter().filter(|entry| !entry.contains('.')) {
            let option = quoting::command("--columns {}", &[&quoting::list([table])]);
            warnings.push(format!("{option} has no effect: write TABLE.COLUMN"));
        }
        let tables = names(pairs.pairs.iter().map(|pair| &pair.a));
        for table in &tables {
            let mut versions = self.versions.iter().filter(|it| is_meant(&it.0, table, &tables));
            let Some((_, first)) = versions.next() else { continue };
            for (_, other) in versions.filter(|it| !it.1.eq_ignore_ascii_case(first)) {
                let option =
                    quoting::command("--version-column {}", &[&format!("{table}={other}")]);
                warnings.push(format!("{option} has no effect: {first} was given first"));
            }
        }
        warnings
    }

    fn unknown_excludes(&self, known: &[&Table], skipped: &[NotCompared]) -> Vec<String> {
        let is_known = |name: &str| {
            let name = name.to_ascii_lowercase();
            // Endpoints list neither internal tables nor the shadow tables of a virtual table.
            let is_skipped = |skipped: &NotCompared| {
                let rest = name.strip_prefix(&skipped.name.to_ascii_lowercase());
                rest.is_some_and(|rest| {
                    rest.is_empty() || skipped.kind.has_own_rows() && rest.starts_with(['_', '.'])
                })
            };
            name.is_empty()
                || name.starts_with("sqlite_")
                || name.starts_with("_syncline")
                || known.iter().any(|table| table.name.eq_ignore_ascii_case(&name))
                || skipped.iter().any(is_skipped)
        };
        self.exclude.iter().filter(|name| !is_known(name)).cloned().collect()
    }

    /// Whether the selection includes something that cannot be compared.
    fn asks_for(&self, skipped: &NotCompared) -> bool {
        let name = skipped.name.as_str();
        let mut tables_with_columns = self.columns.iter().filter_map(|c| c.rsplit_once('.'));
        let is_narrowed = skipped.kind == SkippedKind::HiddenColumns
            && tables_with_columns.any(|(table, _)| table.eq_ignore_ascii_case(name));
        self.takes(name, &[name]) && !is_narrowed
    }

    /// PostgreSQL's `x.t` and `public."x.t"` get one name, by which only one of them could be read.
    fn refuse_ambiguous(&self, sides: &[Vec<Table>; 2]) -> Result<()> {
        for (side, tables) in ["A", "B"].into_iter().zip(sides) {
            let mut names: Vec<&str> = tables.iter().map(|table| table.name.as_str()).collect();
            names.sort_unstable();
            if let Some(same) =
                names.windows(2).find(|it| it[0] == it[1] && self.takes(it[0], &names))
            {
                let what = format!(
                    "two tables in different schemas of {side} are both called {}",
                    same[0]
                );
                return Err(Error::invalid(codes::NAME_AMBIGUOUS, what)
                    .hint("rename one of the tables, or leave both out with --exclude"));
            }
        }
        Ok(())
    }

    /// Every named table must exist, so that a typo is not reported as "equal".
    fn refuse_unknown(&self, known: &[&Table], skipped: &[NotCompared]) -> Result<()> {
        let of_columns =
            self.columns.iter().map(|c| c.rsplit_once('.').map_or(c.as_str(), |c| c.0));
        let of_pairs = self.filters.iter().chain(&self.versions).map(|(table, _)| table.as_str());
        let named = self.tables.iter().map(String::as_str).chain(of_pairs).chain(of_columns);
        for name in named {
            if !known.iter().any(|table| table.name.eq_ignore_ascii_case(name)) {
                let mut names: Vec<&str> = known.iter().map(|table| table.name.as_str()).collect();
                names.sort_unstable();
                names.dedup();
                let names = if names.is_empty() { "none".into() } else { names.join(", ") };
                let skipped = skipped.iter().find(|s| s.name.eq_ignore_ascii_case(name));
                let but = skipped.map(|s| format!(" that can be compared ({s})"));
                let but = but.unwrap_or_default();
                let what = format!("neither side has a table {name}{but}");
                return Err(Error::invalid(codes::NO_SUCH_TABLE, what)
                    .hint(format!("the tables there are: {names}")));
            }
        }
        Ok(())
    }

    /// Pairs the tables of two endpoints by name, and then those whose names differ in case only.
    pub(super) fn pair_strictly(&self, catalogues: Catalogues) -> Result<Pairs> {
        let (pairs, mismatches) = self.pair_catalogues(catalogues)?;
        mismatches.into_iter().next().map_or(Ok(pairs), |mismatch| Err(mismatch.cause))
    }

    /// Like [`Self::pair_strictly`], but returns the tables that cannot be paired instead of failing.
    pub(super) fn pair_leniently(
        &self,
        a: &mut dyn Endpoint,
        b: &mut dyn Endpoint,
    ) -> Result<(Pairs, Vec<Mismatch>)> {
        self.pair_catalogues(Catalogues::read(a, b, self)?)
    }

    fn pair_catalogues(&self, catalogues: Catalogues) -> Result<(Pairs, Vec<Mismatch>)> {
        self.refuse_ambiguous(&catalogues.tables)?;
        let Catalogues { engines, conventions, tables: [of_a, of_b], mut not_compared } =
            catalogues;
        let known: Vec<&Table> = of_a.iter().chain(&of_b).collect();
        self.refuse_unknown(&known, &not_compared)?;
        let unknown_excludes = self.unknown_excludes(&known, &not_compared);
        let excludes_not_in_a = self.unknown_excludes(&known[..of_a.len()], &not_compared);
        not_compared.retain(|skipped| self.asks_for(skipped));
        let (pairs, mismatches) = self.pair_tables(engines, conventions, &of_a, &of_b)?;
        Ok((Pairs { not_compared, unknown_excludes, excludes_not_in_a, ..pairs }, mismatches))
    }

    fn pair_tables(
        &self,
        engines: (Engine, Engine),
        conventions: Conventions,
        a: &[Table],
        b: &[Table],
    ) -> Result<(Pairs, Vec<Mismatch>)> {
        let (all_of_a, all_of_b) = (names(a), names(b));
        let of_a: Vec<_> = a.iter().filter(|table| self.takes(&table.name, &all_of_a)).collect();
        let of_b: Vec<_> = b.iter().filter(|table| self.takes(&table.name, &all_of_b)).collect();
        let places = paired_names(&names(of_a.iter().copied()), &names(of_b.iter().copied()));
        let mut pairs = Pairs::default();
        let mut mismatches = Vec::new();
        // CREATE EXTENSION makes and fills such a table, and fails if a copy is in its way.
        let is_left_out = |table: &Table| table.is_of_extension() && self.tables.is_empty();
        for (table, place) in of_a.into_iter().zip(&places) {
            if is_left_out(table) {
                pairs.of_extensions.push(table.name.clone());
                continue;
            }
            let Some(other) = place.map(|place| of_b[place]) else {
                pairs.only_a.push(table.clone());
                continue;
            };
            let wishes = self.wishes(&table.name, &all_of_a);
            let mut agreement = match agree((engines.0, table), (engines.1, other), &wishes) {
                Ok(agreement) => agreement,
                Err(cause) => {
                    mismatches.push(Mismatch { name: table.name.clone(), b: other.clone(), cause });
                    continue;
                }
            };
            if agreement.a.is_multiset() || ignores_own_key(table, &agreement.a) {
                // A row's new version would be inserted beside its old one.
                (agreement.a.version, agreement.b.version) = (None, None);
            }
            exact::refine(&mut agreement, (engines.0, table), (engines.1, other));
            let slot = slot(&table.name, &agreement);
            exact::add_spellings(
                &mut agreement,
                (engines.0, table),
                (engines.1, other),
                conventions,
            );
            pairs.pairs.push(Pair { a: table.clone(), b: other.clone(), agreement, slot });
        }
        let only_b = (0..of_b.len()).filter(|place| !places.contains(&Some(*place)));
        pairs.only_b =
            only_b.map(|place| of_b[place]).filter(|it| !is_left_out(it)).cloned().collect();
        Ok((pairs, mismatches))
    }
}

fn not_compared(a: Vec<Skipped>, b: Vec<Skipped>) -> Vec<NotCompared> {
    let on = |sides| move |Skipped { name, kind }| NotCompared { name, kind, sides };
    let mut all: Vec<NotCompared> = a.into_iter().map(on([true, false])).collect();
    for skipped in b {
        match all.iter_mut().find(|s| s.name == skipped.name && s.kind == skipped.kind) {
            Some(on_a) => on_a.sides = [true, true],
            None => all.push(on([false, true])(skipped)),
        }
    }
    all
}

fn names<'t>(tables: impl IntoIterator<Item = &'t Table>) -> Vec<&'t str> {
    tables.into_iter().map(|table| table.name.as_str()).collect()
}
