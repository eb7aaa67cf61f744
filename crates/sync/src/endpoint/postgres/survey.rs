//! Answers a survey with one pipeline of queries.
//!
//! A probe is answered on its own if its plan has a filter, which must be validated first, or if its rows turn out to
//! need more than a single query: keys that PostgreSQL orders differently, or a highest version that is invalid.

use std::sync::Arc;

use syncline_base::error::Result;

use super::canonical::PostgresRenderer;
use super::read::TableReader;
use super::tuples::TupleFields;
use super::{PostgresEndpoint, describe};
use crate::endpoint::sort::check_ascending;
use crate::endpoint::survey::{Measure, Tally, answer};
use crate::endpoint::{Key, Plan, Probe, Range, Summary};

pub(super) fn survey(
    endpoint: &mut PostgresEndpoint,
    probes: &[Probe<'_>],
) -> Result<Vec<Summary>> {
    // A single range is digested on its own, so that its scan is remembered.
    if let [probe] = probes {
        return Ok(vec![answer(endpoint, probe)?]);
    }
    describe_and_pin(endpoint, probes)?;
    let plans: Vec<Plan> = probes.iter().map(selected_columns).collect();
    let relations = probes.iter().map(|probe| endpoint.readable(probe.plan));
    let relations = relations.collect::<Result<Vec<_>>>()?;
    let mut selects = Vec::new();
    let mut collectors = Vec::new();
    for (at, probe) in probes.iter().enumerate() {
        let (relation, plan) = (&*relations[at], &plans[at]);
        let reader = TableReader { relation, plan };
        if let Some(select) = reader.select_for(&probe.measure, &endpoint.unordered)? {
            selects.push(select);
            collectors.push(Collector {
                at,
                probe,
                plan,
                renderer: PostgresRenderer::new(plan, &relation.planned(plan)?),
                tally: Tally::new(probe),
                single: None,
                last_key: None,
                is_usable: true,
            });
        }
    }
    endpoint.session()?.copy_out_all(&selects, &mut |at, fields| collectors[at].add(fields))?;
    let mut summaries = vec![None; probes.len()];
    for collector in collectors.into_iter().filter(|collector| collector.is_usable) {
        summaries[collector.at] = Some(collector.single.unwrap_or(collector.tally.finish()));
    }
    let answers = summaries.into_iter().zip(probes);
    answers.map(|(summary, probe)| summary.map_or_else(|| answer(endpoint, probe), Ok)).collect()
}

fn selected_columns(probe: &Probe<'_>) -> Plan {
    match probe.measure {
        Measure::Newest => probe.plan.only_versions(),
        _ => probe.plan.clone(),
    }
}

fn describe_and_pin(endpoint: &mut PostgresEndpoint, probes: &[Probe<'_>]) -> Result<()> {
    let names = probes.iter().map(|probe| &probe.plan.table);
    let mut unknown: Vec<_> =
        names.filter(|name| !endpoint.relations.contains_key(*name)).collect();
    unknown.dedup();
    if unknown.len() > 1 {
        for relation in describe::relations(endpoint.session()?, None)? {
            endpoint.relations.entry(relation.table.name.clone()).or_insert(Arc::new(relation));
        }
    }
    let mut readable = Vec::new();
    for probe in probes {
        let relation = endpoint.relation(&probe.plan.table)?;
        // `readable` reports the other tables with a better error than pinning them would.
        if relation.planned(probe.plan)?.iter().all(|(_, storage)| storage.readable) {
            readable.push(relation);
        }
    }
    readable.dedup_by_key(|relation| relation.oid);
    endpoint.pin_all(&readable)
}

/// Receives the rows of one probe's query.
struct Collector<'a> {
    /// The probe's index.
    at: usize,
    probe: &'a Probe<'a>,
    /// The columns that the query selects.
    plan: &'a Plan,
    renderer: PostgresRenderer,
    tally: Tally<'a>,
    /// The answer, if a single row gives it.
    single: Option<Summary>,
    last_key: Option<Key>,
    /// False if the probe must be answered on its own after all.
    is_usable: bool,
}

impl Collector<'_> {
    fn add(&mut self, mut fields: TupleFields<'_>) -> Result<()> {
        if let Measure::Count = self.probe.measure {
            let count =
                fields.next().and_then(|bytes| bytes.try_into().ok()).map(u64::from_be_bytes);
            self.single = count.map(|rows| Summary { rows, ..Summary::default() });
            self.is_usable = count.is_some();
            return Ok(());
        }
        let (key, row) = self.renderer.render(&mut fields)?;
        let is_selected = match &self.probe.measure {
            Measure::Range(..) if self.plan.is_multiset() => true,
            Measure::Range(after, upto) => {
                self.is_usable &= check_ascending(self.plan, &mut self.last_key, key).is_ok();
                Range { after: after.clone(), upto: upto.clone() }.contains(key)
            }
            Measure::Since(from) | Measure::Split(from, _) => {
                self.plan.has_reached(row, from.as_deref(), false)?
            }
            Measure::Newest => {
                let key = self.plan.version_of(row)?;
                self.is_usable = key.is_some();
                self.single = Some(Summary { key, ..Summary::default() });
                false
            }
            Measure::Count | Measure::List(_) | Measure::NthKey(..) => false,
        };
        if is_selected { self.tally.add(key, row) } else { Ok(()) }
    }
}
