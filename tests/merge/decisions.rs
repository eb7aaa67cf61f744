//! Operators who replay, resolve and discard. Each replay is checked against the rows that its client saw.

use std::collections::BTreeSet;

use crate::account::Acknowledged;
use crate::memory::{COUNTER, CUSTOMER, Memory, NAME, NOTE, ORIGIN, Rows, VISIT, values};
use crate::merge::backlog::{self, Listed};
use crate::merge::hazard::{Consent, Hazard, HazardKind};
use crate::merge::message::{Evidence, Operation, WriterBatch};
use crate::merge::progress::Progress;
use crate::merge::replay::Planner;
use crate::merge::state::{DISCARDED, REJECTED, rejected_id};
use crate::merge::tables::Tables;
use crate::support::random::Random;
use crate::twin::Edit;
use crate::world::Sql::{self, Delete, Insert};
use crate::world::World;

pub const SINGLE: Consent = Consent { is_single: true, is_forced: false };
pub const BULK: Consent = Consent { is_single: false, is_forced: false };

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Outcome {
    Replayed,
    Stopped(HazardKind),
    /// By a constraint, or because the entry is decided.
    Refused,
}

pub fn list(world: &mut World, w: usize) -> Vec<Listed> {
    world.commit(w, |_, tables| {
        let ids: Vec<i64> = tables.table(REJECTED).keys().map(|key| key.0).collect();
        backlog::arrange(ids, |key| Ok(tables.note(key)))
    })
}

/// Has a statement held by a conflict that is gone soon after, so that a replay can succeed.
pub fn lose_for_a_while(world: &mut World, w: usize, statement: Sql) {
    let other = (w + 1) % 3;
    let [takes, frees] = [Insert(CUSTOMER, 9, 9), Delete(CUSTOMER, 9)];
    world.write(other, &[takes], Evidence::default());
    world.publish(other, true);
    world.write(w, &[takes, frees, statement], Evidence::default());
    world.publish(w, true);
    world.write(other, &[frees], Evidence::default());
}

pub fn random_decision(world: &mut World, w: usize, random: &mut Random) {
    let listed = list(world, w);
    if listed.is_empty() {
        return;
    }
    let id = random.pick(&listed).id;
    // One time in three, a second writer decides too.
    for w in [w, (w + 1) % 3].into_iter().take(1 + usize::from(random.percent(33))) {
        match random.below(8) {
            0 => discard(world, w, &[id]),
            1 => discard(world, w, &[vec![id], backlog::dependents(&listed, id)].concat()),
            2 => resolve(world, w, id),
            3 | 4 => drop(replay(world, w, &[id], SINGLE)),
            _ => drop(replay_all(world, w, BULK)),
        }
    }
}

pub fn discard(world: &mut World, w: usize, ids: &[i64]) {
    let operations = ids.iter().copied().map(Operation::Discard).collect();
    world.submit(w, WriterBatch::default(), operations, Evidence::default());
}

/// Adds to a counter in place of the entry.
pub fn resolve(world: &mut World, w: usize, id: i64) {
    let mut batch = WriterBatch::default();
    let layout = world.tables(w).layout("counter").unwrap().unwrap();
    let table = batch.declare("counter", &layout.columns, &world.rules);
    let row = Operation::Row { table, before: None, after: Some(values(COUNTER, &[8, 1])) };
    world.submit(w, batch, vec![row, Operation::Discard(id)], Evidence::default());
}

pub fn replay_all(world: &mut World, w: usize, consent: Consent) -> Vec<Outcome> {
    let ids: Vec<i64> = list(world, w).iter().map(|it| it.id).collect();
    replay(world, w, &ids, consent)
}

pub fn replay(world: &mut World, w: usize, ids: &[i64], consent: Consent) -> Vec<Outcome> {
    world.commit(w, |_, _| Ok(()));
    let mut planner = Planner::load(world.tables(w)).unwrap();
    ids.iter().map(|id| replay_one(world, w, &mut planner, *id, consent)).collect()
}

fn replay_one(
    world: &mut World,
    w: usize,
    planner: &mut Planner,
    id: i64,
    consent: Consent,
) -> Outcome {
    let plan = match planner.plan(world.tables(w), id, &[]) {
        Ok(Some(plan)) => plan,
        Ok(None) => return Outcome::Refused,
        Err(error) => {
            assert_eq!(error.code(), crate::codes::MERGE_REFUSED);
            return Outcome::Refused;
        }
    };
    assert_eq!(plan.hazards, fresh_hazards(world.tables(w), id), "a new planner differs");
    if let Some(hazard) = plan.obstacle(consent) {
        return Outcome::Stopped(hazard.kind);
    }
    let before = world.tables(w).rows();
    if !world.submit(w, plan.batch.clone(), plan.operations.clone(), plan.evidence.clone()) {
        return Outcome::Refused;
    }
    planner.record(world.tables(w), &plan).unwrap();
    world.replays += 1;
    world.has_revived |= plan.hazards.iter().any(|it| it.kind == HazardKind::Revives);

    let after = world.tables(w).rows();
    let tables = world.tables(w);
    let progress = Progress::load(tables).unwrap();
    let lost: BTreeSet<i64> = [REJECTED, DISCARDED]
        .iter()
        .flat_map(|it| tables.table(it).keys().map(|key| key.0))
        .collect();
    let is_confirmed =
        |it: &Acknowledged| progress.knows(it.id) && !lost.contains(&rejected_id(it.id));
    let original = world.acknowledged.iter().find(|it| rejected_id(it.id) == id).unwrap();
    let mut edits = original.edits.clone();
    for kept in plan.superseded.iter().filter(|it| it.column == "name") {
        let (_, Some(old), Some(new)) = &mut edits[kept.operation] else { panic!("not an update") };
        let row = &before[&(CUSTOMER, old[0])];
        check_superseded(world, original, row, is_confirmed);
        assert_eq!(kept.current, values(CUSTOMER, row)[NAME]);
        let now = after.get(&(CUSTOMER, new[0])).filter(|it| it[ORIGIN] == row[ORIGIN]);
        assert!(now.is_none_or(|it| it[NAME] == row[NAME]), "{row:?} was taken back");
        new[NAME] = old[NAME];
    }
    check_rows_met(&edits, &before, consent);
    check_parents(&original.rows, &before, &after, &original.edits);
    Outcome::Replayed
}

/// A replay may leave a name alone only if the same writer wrote that name on top of the held transaction, and no other
/// writer has written one since the held transaction.
fn check_superseded(
    world: &World,
    held: &Acknowledged,
    row: &[i64],
    is_confirmed: impl Fn(&Acknowledged) -> bool,
) {
    let mut is_own = false;
    for other in &world.acknowledged {
        for edit in &other.edits {
            let (CUSTOMER, Some(old), Some(new)) = edit else { continue };
            let writes_name =
                old[NAME] != new[NAME] || (other.is_grouped && old[NOTE] != new[NOTE]);
            if !writes_name || (old[0], old[ORIGIN]) != (row[0], row[ORIGIN]) {
                continue;
            }
            is_own |= new[NAME] == row[NAME] && other.on_top_of.contains(&held.id);
            let is_rival = other.writer != held.writer && other.at > held.at && !other.is_ahead;
            assert!(!(is_rival && is_confirmed(other)), "another writer has written {row:?}");
        }
    }
    assert!(is_own, "{row:?} was not written on top of the held transaction");
}

fn fresh_hazards(tables: &mut Memory, id: i64) -> Vec<Hazard> {
    Planner::load(tables).unwrap().plan(tables, id, &[]).unwrap().unwrap().hazards
}

/// A replay changes only the customers that its client saw. In bulk, it also revives nothing and loses no value.
fn check_rows_met(edits: &[Edit], rows: &Rows, consent: Consent) {
    let mut touched = BTreeSet::new();
    for (table, old, new) in edits {
        let first = old.as_ref().filter(|old| touched.insert((*table, old[0])));
        touched.extend(new.as_ref().map(|new| (*table, new[0])));
        let Some(old) = first else { continue };
        let row = rows.get(&(*table, old[0]));
        if let (CUSTOMER, Some(row)) = (*table, row) {
            assert_eq!(row[ORIGIN], old[ORIGIN], "a replay has reached another row");
        }
        match (row, new) {
            _ if consent.is_single => {}
            (None, new) => assert!(new.is_none(), "a bulk replay has revived {old:?}"),
            (Some(row), None) => assert_eq!(row, old, "a bulk replay has deleted a changed row"),
            (Some(row), Some(new)) if *table == CUSTOMER && old[NAME] != new[NAME] => {
                assert!([old[NAME], new[NAME]].contains(&row[NAME]), "{row:?} was overwritten");
            }
            (Some(_), Some(_)) => {}
        }
    }
}

/// A visit that a replay has inserted, revived or given to a customer belongs to the customer that its client saw.
fn check_parents(seen: &Rows, before: &Rows, after: &Rows, edits: &[Edit]) {
    for (_, old, new) in edits.iter().filter(|edit| edit.0 == VISIT) {
        let Some(new) = new else { continue };
        let keeps_parent =
            old.as_ref().and_then(|old| Some([old[1], before.get(&(VISIT, old[0]))?[1]]));
        if keeps_parent.is_some_and(|parents| parents.contains(&new[1])) {
            continue;
        }
        let origin = |rows: &Rows| {
            rows.get(&(VISIT, new[0])).filter(|visit| visit[1] == new[1])?;
            Some(rows[&(CUSTOMER, new[1])][ORIGIN])
        };
        if let (Some(seen), Some(now)) = (origin(seen), origin(after)) {
            assert_eq!(seen, now, "a replay refers to another parent");
        }
    }
}
