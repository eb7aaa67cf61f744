//! Replays a held commit at the leader: once only, and without overwriting newer writes.
//!
//! The store compares each changed row with its before-image. But a step that drops a table or a column has no images of
//! what it destroys. Such a commit is replayed only if the log proves that its tables are as it found them:
//!
//! ```text
//! undone history   fork ── A ── B ── C        C drops t
//! this history     fork ── x ── A' ── y ── B' ── z
//! ```
//!
//! A and B must have been replayed in order, and x, y and z must not touch t. The key of each replay names the held
//! commit and its predecessor, so the proof follows those links back to the fork.
//!
//! Equal images do not prove that a key names the same row, either. `key_history` checks that.

use std::collections::{BTreeSet, HashMap};

use syncline_base::change::layout::is_system_table;
use syncline_base::change::{
    BodyReader, Chain, Change, Decoder, Position, Tag, Timestamp, Version,
};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::merge::hazard::{Consent, Hazard, HazardKind};
use syncline_protocol::merge::key_use::{KeyUse, Layouts};
use syncline_protocol::merge::tables::Tables;
use syncline_store::Source;
use syncline_store::sqlite::SqliteStore;

use super::key_history::{KeyHistory, body_of, read_changes, used_keys};
use super::leader::Leader;
use super::outline::{Decision, Outline, decided_before};
use super::unacknowledged::Unacknowledged;
use crate::state::commit_kind::CommitKind;

/// Other writes wait for a proof, so it reads no more of the log than this.
const MAX_PROOF_COMMITS: usize = 10_000;
const MAX_PROOF_BYTES: usize = 256 << 20;

/// What the node that holds a commit leaves to the leader.
#[derive(Clone, Copy)]
pub struct Recheck {
    /// Keys may have passed to other rows after this version, which has this epoch's tag. None if the commit uses no
    /// earlier row.
    pub after: Option<(Version, Tag)>,
    pub consent: Consent,
    /// The hash of the current rows that the operator has seen.
    pub preview: Option<u64>,
}

impl Default for Recheck {
    fn default() -> Recheck {
        Recheck {
            after: None,
            consent: Consent { is_single: true, is_forced: false },
            preview: None,
        }
    }
}

impl dyn Leader {
    /// Applies the entries of a commit as a new one, if everything is as it was before it.
    pub(crate) fn replay(&mut self, body: &[u8], recheck: Recheck) -> Result<Unacknowledged> {
        let outline = Outline::of(body)?;
        if was_replayed(self.store(), &outline)? {
            // The earlier replay may still be unacknowledged. The current position includes it.
            self.flush()?;
            self.confirm()?;
            return Ok(Unacknowledged::new(self.store().position(), false));
        }
        self.commit_without_side_effects(CommitKind::Replay, |draft| {
            let (head, previous) = (draft.store.position(), outline.link().map(|it| it.previous));
            ensure_drops_nothing_newer(draft.store, head, &outline, previous)?;
            ensure_related_tables_unchanged(draft.store, &outline, recheck.consent)?;
            ensure_same_rows(draft.store, body, &outline, recheck)?;
            // No preview shows the rows that would lose their parent, so its operator has not accepted those.
            let is_forced = recheck.consent.is_forced && recheck.preview.is_none();
            let consent = Consent { is_forced, ..recheck.consent };
            apply(draft.store, body, &outline, consent, draft.shared.now())?;
            // Its steps may have added foreign keys.
            if outline.has_steps {
                ensure_same_rows(draft.store, body, &outline, recheck)?;
            }
            Ok(())
        })
    }
}

/// Predicts replays, in a copy of the database that has no log of its own.
pub(crate) struct Rehearsal<'a> {
    pub copy: &'a mut SqliteStore,
    log: &'a mut dyn Source,
    /// The predecessor of each commit that has been applied to the copy.
    applied: HashMap<Chain, Chain>,
}

impl<'a> Rehearsal<'a> {
    /// The copy must have an open unit, and its triggers must be off.
    pub fn new(copy: &'a mut SqliteStore, log: &'a mut dyn Source) -> Rehearsal<'a> {
        Rehearsal { copy, log, applied: HashMap::new() }
    }

    /// Does what the leader would, except for checking the history of keys. A refusal leaves the copy unchanged.
    pub fn replay(&mut self, body: &[u8], consent: Consent, at: Timestamp) -> Result<()> {
        let outline = Outline::of(body)?;
        if was_replayed(self.copy, &outline)? {
            return Ok(());
        }
        let link = outline.link().expect("this node has added the key");
        let mut previous = link.previous;
        while let Some(earlier) = self.applied.get(&previous) {
            previous = *earlier;
        }
        let head = self.log.standing()?.position;
        ensure_drops_nothing_newer(self.log, head, &outline, Some(previous))?;

        let point = self.copy.begin_nested()?;
        let applied = apply(self.copy, body, &outline, consent, at);
        self.copy.end_nested(&point, applied.is_ok()).and(applied)?;
        self.applied.insert(link.chain, link.previous);
        Ok(())
    }
}

/// Fails if the commit was resolved instead, or was decided too long ago to tell how.
fn was_replayed(store: &mut SqliteStore, held: &Outline) -> Result<bool> {
    for key in held.keys.iter().rev() {
        if let Some((_, response)) = store.answered(key)? {
            let is_resolved = matches!(Decision::decode(&response), Some(Decision::Resolution(_)));
            return if is_resolved { Err(decided_before()) } else { Ok(true) };
        }
        if store.has_expired(key)? {
            return Err(decided_before());
        }
    }
    Ok(false)
}

fn apply(
    store: &mut SqliteStore,
    body: &[u8],
    held: &Outline,
    consent: Consent,
    at: Timestamp,
) -> Result<()> {
    // An application may run without foreign keys, so the operator can overrule their check.
    let mut is_waived = HazardKind::OtherRow.is_accepted(consent);
    // Rows cannot be checked one by one across a schema step, and a scan cannot tell earlier orphans from new ones.
    let touched = Vec::from_iter(held.touched.iter().map(String::as_str));
    let has_orphans =
        |store: &SqliteStore| store.table_with_orphans(&touched, true).map(|it| it.is_some());
    if held.has_steps && !is_waived {
        is_waived = has_orphans(store)?;
    }
    store.replay_entries(body, at).map_err(replay_conflict)?;
    if is_waived {
        return Ok(());
    }
    let keeps_references =
        if held.has_steps { !has_orphans(store)? } else { store.keeps_references_of(body)? };
    if keeps_references {
        return Ok(());
    }
    let message = "the transaction would leave a row whose foreign key refers to nothing";
    Err(hazard_refusal(&Hazard::new(HazardKind::OtherRow, message.into())))
}

pub(crate) fn ensure_same_rows(
    store: &mut SqliteStore,
    body: &[u8],
    held: &Outline,
    Recheck { after, consent, .. }: Recheck,
) -> Result<()> {
    let (Some((after, tag)), Some(version)) = (after, held.held_version()) else { return Ok(()) };
    let tables = store.table_names();
    let layouts: &mut Layouts<'_> = &mut |table| store.layout(table);
    let batch = read_changes(body, layouts, |_| true)?;
    let used =
        used_keys(&KeyUse::under(layouts, &batch.tables, &batch.transactions[0].operations)?);
    let mut history = KeyHistory::watching(&used, &tables, layouts)?;
    history.read(store, after, MAX_PROOF_BYTES)?;
    // The holder may have followed another history, whose versions say nothing about this one.
    if history.tag_at(after) != tag {
        history.forget();
    }
    let hazards = history.hazards(&used, after, version);
    let obstacle = hazards.iter().find(|hazard| !hazard.kind.is_accepted(consent));
    obstacle.map_or(Ok(()), |hazard| Err(hazard_refusal(hazard)))
}

pub(crate) fn hazard_refusal(hazard: &Hazard) -> Error {
    conflict(&hazard.message).hint(hazard.kind.name_and_hint().1)
}

pub(crate) fn conflict(why: &str) -> Error {
    let message = format!("the held commit conflicts with the current data: {why}");
    Error::new(Kind::Conflict, codes::REPLAY_CONFLICT, message)
}

/// `previous` is the chain that the held commit continued. A bare body does not name it.
fn ensure_drops_nothing_newer(
    log: &mut dyn Source,
    head: Position,
    held: &Outline,
    previous: Option<Chain>,
) -> Result<()> {
    ensure_unchanged(log, head, held, previous, held.dropped.clone())
}

/// A step has no images of two kinds of rows that it depends on: the children of a table that it drops and fills again, and
/// the rows that a new full-text table indexes.
fn ensure_related_tables_unchanged(
    store: &mut SqliteStore,
    held: &Outline,
    consent: Consent,
) -> Result<()> {
    if held.dropped.is_empty() && held.indexed.is_empty() {
        return Ok(());
    }
    let mut children = BTreeSet::new();
    for table in store.table_names().into_iter().filter(|it| !is_system_table(it)) {
        let Some(layout) = store.layout(&table)? else { continue };
        if layout.references.iter().any(|it| held.dropped.contains(&it.table.to_ascii_lowercase()))
        {
            children.insert(table.to_ascii_lowercase());
        }
    }
    let (head, previous) = (store.position(), held.link().map(|it| it.previous));
    for (tables, kind, what) in [
        (held.indexed.clone(), HazardKind::OtherRow, "indexes a table that may have changed since"),
        (children, HazardKind::PassesKey, "rebuilds a table that newer rows may refer to"),
    ] {
        if kind.is_accepted(consent) {
            continue;
        }
        ensure_unchanged(store, head, held, previous, tables).map_err(|error| {
            match error.code() {
                codes::REPLAY_CONFLICT => {
                    hazard_refusal(&Hazard::new(kind, format!("the transaction {what}")))
                }
                _ => error,
            }
        })?;
    }
    Ok(())
}

/// Proves from the log that no commit of this history has touched `tables` since the fork, except for replays in order.
fn ensure_unchanged(
    log: &mut dyn Source,
    head: Position,
    held: &Outline,
    previous: Option<Chain>,
    mut tables: BTreeSet<String>,
) -> Result<()> {
    let Some(first) = &tables.first().cloned() else { return Ok(()) };
    let unproven = || unsafe_drop(first, "the log does not prove that the table is as it was then");
    let mut wanted = previous.ok_or_else(unproven)?;
    held.add_former_names(&mut tables);

    if head.chain == wanted {
        return Ok(());
    }
    let mut bytes = 0;
    for before in (0..head.version.0).rev().take(MAX_PROOF_COMMITS).map(Version) {
        if log.chain_at(before)?.is_none() {
            break;
        }
        let commit = log.after(before, 1)?.into_iter().next();
        let commit = commit.filter(|it| it.version() == before.next()).ok_or_else(unproven)?;
        let Some(body) = body_of(log, &commit, MAX_PROOF_BYTES - bytes)? else { break };
        bytes += body.len();

        let newer = Outline::of(&body)?;
        if let Some(link) = newer.link().filter(|link| link.chain == wanted) {
            wanted = link.previous;
            newer.add_former_names(&mut tables);
        } else if let Some(table) = tables.intersection(&newer.touched).next() {
            let why = "the table has changed since, or an older entry was not replayed first";
            return Err(unsafe_drop(table, why));
        }
        if commit.header().previous == wanted {
            return Ok(());
        }
    }
    Err(unproven())
}

/// Refuses a replay that could destroy data which its transaction never saw.
pub(crate) fn unsafe_drop(table: &str, why: &str) -> Error {
    let message = format!("the held commit drops or rewrites {table:?}, but {why}");
    Error::new(Kind::Conflict, codes::REPLAY_CONFLICT, message).hint(
        "nothing was changed, because newer writes could be lost; compare `syncline held show` with the current \
         rows, make only the changes that you still need with SQL, then discard the entry",
    )
}

/// A malformed body is the sender's error, and must not count as damage to this copy.
pub(crate) fn check_sent(body: &[u8]) -> Result<()> {
    let wrong = |what: &str| {
        Error::invalid(codes::REPLAY_INVALID, format!("the body is not a held commit: {what}"))
            .hint("use `syncline held replay`, which sends what is held")
    };
    let (mut reader, mut decoder) = (BodyReader::default(), Decoder(body));
    let (mut before, mut after) = (Vec::new(), Vec::new());
    let mut changes = 0;
    while let Some(change) = reader.next(&mut decoder).map_err(|error| wrong(error.message()))? {
        if let Change::Row(row) = &change {
            row.values(&mut before, &mut after).map_err(|error| wrong(error.message()))?;
        }
        changes += 1;
    }
    if changes == 0 { Err(wrong("it holds no change")) } else { Ok(()) }
}

fn replay_conflict(error: Error) -> Error {
    if error.code() == codes::STEP_REFUSED {
        return Error::invalid(codes::STEP_REFUSED, error.message()).hint(error.hint_text());
    }
    match error.kind() {
        Kind::Diverged | Kind::Invalid => conflict(error.message()).hint(
            "compare `syncline held show` with the current rows; replay the entry alone with --force to overwrite \
             changed ones, or edit the output of `held show --sql` and pass it to `held resolve`, or discard the entry",
        ),
        _ => error,
    }
}
