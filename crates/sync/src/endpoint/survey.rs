//! Surveys: small questions about many tables, which a remote endpoint answers in one round trip.
//!
//! Every answer is computed from the rows when the question is asked. Nothing is remembered between surveys.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use syncline_base::change::Digest;
use syncline_base::codes;
use syncline_base::error::Result;

use super::{Endpoint, Key, Plan, Range, hex_key, reached_end, stop_reading};

/// The most rows that [`Measure::List`] returns.
pub(crate) const MAX_LISTED: usize = 100_000;
/// The number of versions from [`Summary::recent_from`] to the newest one.
const RECENT_VERSIONS: usize = 16;

/// A question about one table.
#[derive(Debug, Clone)]
pub struct Probe<'a> {
    pub plan: &'a Plan,
    pub measure: Measure,
}

/// What a probe asks for. A version of `None` is below all versions.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Measure {
    /// `rows` and `digest` of the keys above the first key, up to the second.
    Range(#[serde(with = "hex_key")] Option<Key>, #[serde(with = "hex_key")] Option<Key>),
    /// `rows` and `digest` from this version on.
    Since(#[serde(with = "hex_key")] Option<Key>),
    /// `rows` and `digest` from the first version up to the second, `newer` and `key` for the rows above the second,
    /// and `recent_from`.
    Split(#[serde(with = "hex_key")] Option<Key>, #[serde(with = "hex_key")] Option<Key>),
    /// `listed` from this version on. `rows` exceeds [`MAX_LISTED`] if the list is incomplete.
    List(#[serde(with = "hex_key")] Option<Key>),
    /// `rows` of the table.
    Count,
    /// `key` is the result of [`Endpoint::newest`].
    Newest,
    /// `key` is the result of [`Endpoint::nth_key`].
    NthKey(#[serde(with = "hex_key")] Option<Key>, usize),
}

impl Measure {
    pub(crate) fn range(range: &Range) -> Measure {
        Measure::Range(range.after.clone(), range.upto.clone())
    }

    pub fn needs_version(&self) -> bool {
        matches!(self, Measure::Since(_) | Measure::Split(..) | Measure::List(_) | Measure::Newest)
    }
}

/// The answer to a [`Probe`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    pub(crate) rows: u64,
    pub(crate) digest: Digest,
    /// The number of rows above the split.
    pub(crate) newer: u64,
    /// The key or version that was asked for. For a split, the lowest version above the split.
    #[serde(with = "hex_key")]
    pub(crate) key: Option<Key>,
    /// The lowest of the last few versions.
    #[serde(with = "hex_key")]
    pub(crate) recent_from: Option<Key>,
    pub(crate) listed: Vec<ListedRow>,
}

/// A row's key, its version, and the lower half of its hash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ListedRow(
    #[serde(with = "hex_key::required")] pub Key,
    #[serde(with = "hex_key")] pub Option<Key>,
    pub u64,
);

/// Builds a summary from the rows that a probe selects.
pub(super) struct Tally<'a> {
    probe: &'a Probe<'a>,
    summary: Summary,
    highest_versions: BTreeSet<Key>,
}

impl<'a> Tally<'a> {
    pub fn new(probe: &'a Probe<'a>) -> Tally<'a> {
        Tally { probe, summary: Summary::default(), highest_versions: BTreeSet::new() }
    }

    pub fn add(&mut self, key: &[u8], row: &[u8]) -> Result<()> {
        let (plan, summary) = (self.probe.plan, &mut self.summary);
        if let Measure::Split(_, split) = &self.probe.measure {
            let version = plan.version_of(row)?;
            self.highest_versions.extend(version.clone());
            if self.highest_versions.len() > RECENT_VERSIONS {
                self.highest_versions.pop_first();
            }
            if version > *split {
                summary.newer += 1;
                summary.key = summary.key.take().into_iter().chain(version).min();
                return Ok(());
            }
        }
        let hash = plan.hash(row);
        summary.rows += 1;
        summary.digest += hash;
        if let Measure::List(_) = self.probe.measure {
            if summary.listed.len() == MAX_LISTED {
                return Err(stop_reading());
            }
            summary.listed.push(ListedRow(key.to_vec(), plan.version_of(row)?, hash.0 as u64));
        }
        Ok(())
    }

    pub fn finish(mut self) -> Summary {
        Summary { recent_from: self.highest_versions.pop_first(), ..self.summary }
    }
}

/// Answers one probe with the endpoint's other methods.
pub(crate) fn answer<E: Endpoint + ?Sized>(endpoint: &mut E, probe: &Probe<'_>) -> Result<Summary> {
    match answer_once(endpoint, probe) {
        // The endpoint has learned that it must sort.
        Err(error) if error.code() == codes::KEYS_OUT_OF_ORDER => answer_once(endpoint, probe),
        summary => summary,
    }
}

fn answer_once<E: Endpoint + ?Sized>(endpoint: &mut E, probe: &Probe<'_>) -> Result<Summary> {
    let plan = probe.plan;
    let mut summary = Summary::default();
    match &probe.measure {
        Measure::Range(after, upto) => {
            let range = Range { after: after.clone(), upto: upto.clone() };
            for chunk in endpoint.digest(plan, &[range], 64)?.iter().flatten() {
                summary.rows += chunk.rows;
                summary.digest += chunk.digest;
            }
        }
        Measure::Since(from) | Measure::Split(from, _) | Measure::List(from) => {
            let mut tally = Tally::new(probe);
            let mut add = |key: &[u8], row: &[u8]| tally.add(key, row);
            reached_end(endpoint.since(plan, from.as_deref(), false, &mut add))?;
            summary = tally.finish();
        }
        Measure::Count => match endpoint.count(plan)? {
            Some(rows) => summary.rows = rows,
            None => endpoint.read(&plan.only_key(), &[Range::ALL], &mut |_, _| {
                summary.rows += 1;
                Ok(())
            })?,
        },
        Measure::Newest => summary.key = endpoint.newest(plan)?,
        Measure::NthKey(after, n) => summary.key = endpoint.nth_key(plan, after.as_ref(), *n)?,
    }
    Ok(summary)
}
