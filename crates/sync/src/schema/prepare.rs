//! The start of a round: pairs the tables, and checks that B can store A's rows.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use crate::endpoint::ddl::table_name;
use crate::endpoint::table::refuse_near_miss;
use crate::endpoint::{Endpoint, Engine, Table};

use super::bare;
use super::create;
use crate::event::{Event, Events};
use crate::give_way::interrupted;
use crate::guard::pause::Pauses;
use crate::guard::unequal_keys;
use crate::options::SyncOptions;
use crate::pair::central;
use crate::pair::estimate::estimate;
use crate::pair::{Mismatch, Pair, Pairs};
use crate::record::keep::StateStore;
use crate::sides::Sides;

/// How often B's schema is extended in a row while a migration keeps extending A's.
const MAX_EXTENSIONS: usize = 50;
const DDL_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Pairs the tables, creates those that are missing, and refuses or pauses those that could not end equal.
///
/// `before_create` receives B and the pairs before `--create` adds anything to B.
pub(crate) fn prepare(
    sides: &mut Sides<'_>,
    options: &SyncOptions,
    pauses: &mut Pauses,
    events: &mut Events<'_>,
    stop: &AtomicBool,
    mut before_create: impl FnMut(&mut dyn Endpoint, &Pairs, &mut Pauses) -> Result<()>,
) -> Result<Pairs> {
    let (mut pairs, mut mismatched) = pair_tables(sides, options, pauses)?;
    if wait_for_earlier_ddl(sides.b, &pairs, events, stop)? {
        (pairs, mismatched) = pair_tables(sides, options, pauses)?;
    }
    let mut warnings =
        central::check(sides.b, &pairs, &mut |table, error| pauses.refuse(table, error))?;
    let is_writing = options.create && !options.dry_run;
    let lacks_columns = pairs.pairs.iter().any(|pair| !pair.agreement.only_a.is_empty());
    if is_writing && (lacks_columns || !pairs.only_a.is_empty()) {
        StateStore::for_sync(sides, options)?.ensure_unfinished(sides.b)?;
    }
    for _ in 0..MAX_EXTENSIONS {
        let wanted = missing_in_b(&pairs, pauses);
        if is_writing && !wanted.is_empty() {
            before_create(sides.b, &pairs, pauses)?;
        }
        if create_tables(sides, &mut pairs, options, pauses, events)? && is_writing {
            (pairs, mismatched) = pair_tables(sides, options, pauses)?;
            let created =
                pairs.pairs.iter().filter(|pair| wanted.contains(&(pair.a.name.clone(), None)));
            if bare::strip(sides, &Vec::from_iter(created), options)? {
                (pairs, mismatched) = pair_tables(sides, options, pauses)?;
            }
        }
        // Columns come second, because an older site may have created the table at the same time.
        if add_columns(sides, &pairs, options, pauses, events)? && is_writing {
            (pairs, mismatched) = pair_tables(sides, options, pauses)?;
        }
        let missing = missing_in_b(&pairs, pauses);
        let has_grown = !missing.is_empty() && missing.is_disjoint(&wanted);
        if !(is_writing && options.pause_tables && has_grown) {
            break;
        }
    }
    if is_writing {
        refuse_still_missing(&pairs, pauses)?;
        create::labels(sides, &pairs.pairs, events)?;
    }
    pauses.leave_out(&mut pairs, mismatched)?;
    central::ignore_central_schema(sides.b, &options.selection, &mut pairs)?;
    warnings.extend(pairs.pairs.iter().filter_map(|it| super::types::text_warning(it, sides)));
    warn(warnings, &pairs, pauses, options, events);
    estimate(sides, &pairs, events);
    Ok(pairs)
}

/// Waits while B is adding a constraint or an index for a sync that has been killed. Returns whether it was.
fn wait_for_earlier_ddl(
    b: &mut dyn Endpoint,
    pairs: &Pairs,
    events: &mut Events<'_>,
    stop: &AtomicBool,
) -> Result<bool> {
    let mut has_waited = false;
    loop {
        let running = b.running_ddl()?;
        let is_altered = |pair: &&Pair| {
            let name = table_name(&pair.b.name, b.engine());
            running.iter().any(|sql| {
                ["ALTER TABLE", "ON"].iter().any(|it| sql.contains(&format!("{it} {name} ")))
            })
        };
        let Some(pair) = pairs.pairs.iter().find(is_altered) else { return Ok(has_waited) };
        if !std::mem::replace(&mut has_waited, true) {
            events(Event::Note(&format!(
                "waiting for B, which is still altering {} for another run",
                pair.name()
            )));
        }
        if stop.load(Ordering::Relaxed) {
            return Err(interrupted());
        }
        std::thread::sleep(DDL_POLL_INTERVAL);
    }
}

/// The tables, and the columns of tables, that B lacks. Paused tables do not count.
fn missing_in_b(pairs: &Pairs, pauses: &Pauses) -> BTreeSet<(String, Option<String>)> {
    let tables = pairs.only_a.iter().map(|table| (table.name.clone(), None));
    let columns = pairs.pairs.iter().flat_map(|pair| {
        pair.agreement.only_a.iter().map(|column| (pair.a.name.clone(), Some(column.clone())))
    });
    tables.chain(columns).filter(|(table, _)| !pauses.contains(table)).collect()
}

/// Pairs the tables, and checks the names in the options. Also returns B's tables whose columns do not match A's.
fn pair_tables(
    sides: &mut Sides<'_>,
    options: &SyncOptions,
    pauses: &mut Pauses,
) -> Result<(Pairs, Vec<Table>)> {
    let (mut pairs, mut mismatches) = options.selection.pair_leniently(sides.a, sides.b)?;
    if options.create && mismatches.iter().any(|it| it.cause.code() == codes::NO_SUCH_COLUMN) {
        let selection = create::without_missing_versions(sides, &options.selection)?;
        (pairs, mismatches) = selection.pair_leniently(sides.a, sides.b)?;
    }
    refuse_misspelled_excludes(&pairs, &mismatches, options)?;
    let mut mismatched = Vec::new();
    for mismatch in mismatches {
        pauses.refuse(&mismatch.name, mismatch.cause)?;
        mismatched.push(mismatch.b);
    }
    for table in &pairs.only_b {
        if options.selection.tables.iter().any(|name| name.eq_ignore_ascii_case(&table.name)) {
            let what = format!("{} has no table {}", sides.a.address(), table.name);
            let cause = Error::invalid(codes::MISSING_TABLE, what)
                .hint("name tables that A has; B's own tables are left as they are");
            pauses.refuse(&table.name, cause)?;
        }
    }
    Ok((pairs, mismatched))
}

/// A sync must not write a table that the user has tried to exclude.
fn refuse_misspelled_excludes(
    pairs: &Pairs,
    mismatches: &[Mismatch],
    options: &SyncOptions,
) -> Result<()> {
    let new = || pairs.only_a.iter().map(|table| table.name.as_str());
    let paired = pairs.pairs.iter().map(Pair::name);
    let written =
        Vec::from_iter(paired.chain(new()).chain(mismatches.iter().map(|it| it.name.as_str())));
    for name in &pairs.excludes_not_in_a {
        let is_spelled_well =
            options.allow_unknown_excludes || !pairs.unknown_excludes.contains(name);
        // B has the name, or A had it. Still, A may have the table in another schema by now.
        let is_moved =
            |table: &&str| table.split_once('.').is_some_and(|it| it.1.eq_ignore_ascii_case(name));
        let moved = Vec::from_iter(new().filter(is_moved));
        refuse_near_miss(
            "--exclude",
            name,
            if is_spelled_well { &moved } else { &written },
            "written",
        )?;
    }
    Ok(())
}

/// Whether B has refused a table, as opposed to failing as a whole.
fn is_refusal(error: &Error) -> bool {
    matches!(error.kind(), Kind::Invalid | Kind::Forbidden) && error.code() != codes::ENDPOINT_LOGIN
}

fn refuse_table(pauses: &mut Pauses, table: &str, error: Error) -> Result<()> {
    if is_refusal(&error) { pauses.refuse(table, error) } else { Err(error) }
}

/// Creates the tables that B lacks, or pauses them. Returns whether there were any.
fn create_tables(
    sides: &mut Sides<'_>,
    pairs: &mut Pairs,
    options: &SyncOptions,
    pauses: &mut Pauses,
    events: &mut Events<'_>,
) -> Result<bool> {
    let mut tables = std::mem::take(&mut pairs.only_a);
    tables.retain(|table| !pauses.contains(&table.name));
    if tables.is_empty() {
        return Ok(false);
    }
    let mut attempts = vec![tables];
    while let Some(tables) = attempts.pop() {
        let Err(error) = create::tables(sides, &tables, options, events) else { continue };
        // Under --follow, a table that B refuses must not keep unrelated tables out.
        let groups = create::related_groups(&tables);
        if options.create
            && options.pause_tables
            && error.kind() == Kind::Invalid
            && groups.len() > 1
        {
            attempts.extend(groups);
            continue;
        }
        for table in &tables {
            let cause = Error::new(error.kind(), error.code(), error.message().to_owned());
            refuse_table(pauses, &table.name, cause.hint(error.hint_text().to_owned()))?;
        }
    }
    Ok(true)
}

/// Adds the columns that B lacks, or pauses their tables. Returns whether any were added.
fn add_columns(
    sides: &mut Sides<'_>,
    pairs: &Pairs,
    options: &SyncOptions,
    pauses: &mut Pauses,
    events: &mut Events<'_>,
) -> Result<bool> {
    let mut has_added = false;
    for pair in &pairs.pairs {
        if pair.agreement.only_a.is_empty() || pauses.contains(pair.name()) {
            continue;
        }
        match create::columns(sides, pair, options, events) {
            Ok(()) => has_added = true,
            // A long report on the table keeps out its ALTER TABLE.
            Err(error)
                if error.code() == codes::ENDPOINT_BUSY && sides.b.engine() != Engine::Sqlite =>
            {
                let what = format!(
                    "{} in B cannot get the column {} while another session uses the table: {}",
                    pair.name(),
                    pair.agreement.only_a.join(", "),
                    error.message()
                );
                pauses.refuse(
                    pair.name(),
                    Error::retry(error.code(), what).hint(error.hint_text().to_owned()),
                )?;
            }
            Err(error) => refuse_table(pauses, pair.name(), error)?,
        }
    }
    Ok(has_added)
}

/// A's schema may have grown again while B's was being extended.
fn refuse_still_missing(pairs: &Pairs, pauses: &mut Pauses) -> Result<()> {
    const HINT: &str =
        "run the same command again; if the error remains, leave the table out with --exclude";
    for table in &pairs.only_a {
        let what = format!("B still has no table {} after --create", table.name);
        pauses.refuse(&table.name, Error::invalid(codes::MISSING_TABLE, what).hint(HINT))?;
    }
    for pair in pairs.pairs.iter().filter(|pair| !pair.agreement.only_a.is_empty()) {
        let what = format!(
            "{} in B still lacks {} after --create",
            pair.b.name,
            pair.agreement.only_a.join(", ")
        );
        pauses.refuse(pair.name(), Error::invalid(codes::COLUMNS_DIFFER, what).hint(HINT))?;
    }
    Ok(())
}

/// Reports B's warnings, and those about the options.
fn warn(
    mut warnings: Vec<String>,
    pairs: &Pairs,
    pauses: &Pauses,
    options: &SyncOptions,
    events: &mut Events<'_>,
) {
    warnings.extend(options.selection.warnings(pairs));
    for (table, limit) in
        options.max_delete_by_table.iter().filter(|(table, _)| !pauses.contains(table))
    {
        if !pairs.pairs.iter().any(|pair| pair.name().eq_ignore_ascii_case(table)) {
            warnings.push(format!(
                "the limit of {limit} for {table} has no effect: that table is not synced"
            ));
        }
    }
    for pair in pairs.pairs.iter().filter(|pair| pair.plan_a().version.is_none()) {
        warnings.extend(unequal_keys::warning(pair));
        let name = pair.name();
        let mut versions = options.selection.versions.iter();
        if let Some((_, column)) = versions.find(|(table, _)| table.eq_ignore_ascii_case(name)) {
            let cause = match pair.a.column(column) {
                Some(_) => "without a key that A and B have in common".to_owned(),
                None => format!("because A no longer has the column {column}"),
            };
            warnings.push(format!(
                "{name}: --version-column has no effect {cause}; every round compares all rows"
            ));
        }
    }
    warnings.iter().for_each(|warning| events(Event::Note(warning)));
}
